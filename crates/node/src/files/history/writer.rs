use headcount_analytics::History;
use tokio::task::JoinHandle;

use super::SharedHistory;
use super::file::HistoryFile;
use crate::base::task::spawn_blocking;
use crate::diagnosis::{ProblemKind, ProblemReporter};

/// At most this many bytes of lines wait while the disk is busy. Beyond that they are dropped, and
/// the whole file is rewritten from memory, which loses nothing.
const PENDING_BYTES_MAX: usize = 1 << 20;

/// Writes lines to the file, one batch at a time, on threads that may block.
#[derive(Debug)]
pub(super) struct Writer {
    /// The file; `None` while a batch is being written, or after a write has panicked.
    file: Option<HistoryFile>,
    writing: Option<JoinHandle<(HistoryFile, std::io::Result<()>)>>,
    pending: String,
    sync: bool,
    /// Lines are missing in the file, so it must be rewritten.
    rewrite: bool,
    /// The last write failed. The next attempt waits for [`Writer::sync`].
    failed: bool,
    reporter: ProblemReporter,
}

impl Writer {
    pub(super) fn new(file: HistoryFile, reporter: ProblemReporter) -> Writer {
        let rewrite = file.is_unwritten();
        Writer {
            file: Some(file),
            writing: None,
            pending: String::new(),
            sync: false,
            rewrite,
            failed: false,
            reporter,
        }
    }

    /// Queues a line.
    pub(super) fn push_line(&mut self, line: &str) {
        if self.pending.len() + line.len() > PENDING_BYTES_MAX {
            self.pending.clear();
            self.rewrite = true;
        }
        // A rewrite includes this line.
        if !self.rewrite {
            self.pending.push_str(line);
        }
    }

    /// Requests that all lines so far are synced to disk. Also retries after a failed write.
    pub(super) fn sync(&mut self) {
        self.sync = true;
        self.failed = false;
    }

    /// Starts to write the queued lines, unless a batch is being written.
    pub(super) fn start_write(&mut self, shared: &SharedHistory) {
        let nothing = self.pending.is_empty() && !self.rewrite && !self.sync;
        if self.failed || nothing {
            return;
        }
        let Some(mut file) = self.file.take() else { return };
        let lines = std::mem::take(&mut self.pending);
        let sync = std::mem::take(&mut self.sync);
        let rewrite = std::mem::take(&mut self.rewrite) || file.is_large();
        let history: Option<History> = rewrite.then(|| shared.history());
        self.writing = Some(spawn_blocking(move || {
            let written = match history {
                Some(history) => file.rewrite(&history),
                None => file.append(&lines, sync),
            };
            (file, written)
        }));
    }

    /// Waits until the current batch is written; forever if there is none. Cancel safe.
    pub(super) async fn written(&mut self) {
        let Some(writing) = self.writing.as_mut() else { return std::future::pending().await };
        let ended = writing.await;
        self.writing = None;
        let problem = match ended {
            Ok((file, Ok(()))) => {
                self.file = Some(file);
                None
            }
            Ok((file, Err(error))) => {
                self.rewrite = true;
                self.failed = true;
                let path = self.file.insert(file).path().display();
                let message = format!(
                    "this node cannot write its history file {path}, and tries again every minute: {error}"
                );
                Some((message, "make sure that the disk is writable and has room"))
            }
            // The runtime is shutting down, or the write panicked. The file handle is lost.
            Err(error) => {
                Some((format!("the history file is closed: {error}"), "restart this node"))
            }
        };
        self.reporter
            .set(problem.map(|(what, remedy)| ProblemKind::HistoryFile.private(what, remedy)));
    }

    /// Writes all remaining lines and syncs them to disk.
    pub(super) async fn finish(mut self, shared: &SharedHistory) {
        self.sync();
        while self.writing.is_some() {
            self.written().await;
        }
        self.sync();
        self.start_write(shared);
        if self.writing.is_some() {
            self.written().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::ReportedProblems;
    use crate::files::history::OpenedHistory;

    #[tokio::test]
    async fn a_file_that_cannot_be_written_is_a_problem_until_it_can() {
        let (folder, problems) = (tempfile::tempdir().unwrap(), ReportedProblems::default());
        let opened = OpenedHistory::open(Some(folder.path().join("history")), "c").await.unwrap();
        let mut writer = Writer::new(opened.file.unwrap(), problems.reporter());
        writer.rewrite = true;
        let mut write = async || {
            writer.sync();
            writer.start_write(&opened.shared);
            writer.written().await;
        };
        std::fs::remove_dir_all(&folder).unwrap();
        write().await;
        assert_eq!(problems.list()[0].kind, "history_file");
        std::fs::create_dir(&folder).unwrap();
        write().await;
        assert_eq!(problems.list(), []);
        assert!(folder.path().join("history").exists(), "it is rewritten after the failure");
    }

    #[tokio::test]
    async fn dropped_lines_cause_a_rewrite_which_is_retried_only_at_the_next_sync() {
        let (folder, problems) = (tempfile::tempdir().unwrap(), ReportedProblems::default());
        let opened = OpenedHistory::open(Some(folder.path().join("history")), "c").await.unwrap();
        let mut writer = Writer::new(opened.file.unwrap(), problems.reporter());
        // Appending would still succeed.
        std::fs::remove_dir_all(&folder).unwrap();
        writer.push_line(&" ".repeat(PENDING_BYTES_MAX + 1));
        writer.start_write(&opened.shared);
        writer.written().await;
        assert_eq!(problems.list().len(), 1);
        writer.start_write(&opened.shared);
        assert!(writer.writing.is_none());
        std::fs::create_dir(&folder).unwrap();
        writer.finish(&opened.shared).await;
        assert!(folder.path().join("history").exists());
    }
}
