//! The history file. Events are appended as lines. From time to time the file is rewritten with
//! their sums. All functions here may block.
//!
//! - The file is compacted at each start, and whenever it has grown.
//! - Unreadable lines are skipped, and the original file is kept as
//!   `FILE.unreadable-<Unix milliseconds>`.
//! - A file with no history line in its first 128 KiB stays unchanged, unless it is empty, torn, or
//!   up to 16 MiB of zeros. The node starts without that file, and reports the problem
//!   `history_file`.
//! - If writes to the file fail, the history continues in memory.

use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};

use headcount_analytics::History;

use super::line::{Line, LineError, VERSION};
use crate::base::clock::unix_millis;
use crate::base::error::NodeError;
use crate::files::replace::{self, Draft};

/// Longest line in bytes. 64 events of a member with the longest name take a sixth of it.
const LINE_MAX_BYTES: usize = 64 << 10;

/// The file may grow by this many bytes, or by its own size if that is more, before it is
/// rewritten.
const GROWTH_MIN_BYTES: u64 = 1 << 20;

/// A file without a history line in this many bytes at its start is unrelated. There is room for a
/// damaged line and a whole one.
const SAMPLE_BYTES: u64 = 2 * LINE_MAX_BYTES as u64;

/// A larger file that begins with zeros, such as a disk image, is unrelated.
const ZEROED_MAX_BYTES: u64 = 16 << 20;

/// How a history file begins.
const HEAD_START: &[u8] = br#"{"line":"head","version":"#;

/// An open history file, locked against other processes.
#[derive(Debug)]
pub(super) struct HistoryFile {
    path: PathBuf,
    /// See [`replace::resolve_with_owner`].
    owner: Option<u32>,
    cluster: String,
    /// `None`: there was none, and the disk took no new one. On Windows, also after a failed
    /// rewrite.
    file: Option<File>,
    /// It may have lines that are not in the history, so a copy is kept before it is replaced.
    has_unread_lines: bool,
    size_bytes: u64,
    /// The file is rewritten when it is larger than this.
    size_max_bytes: u64,
}

/// The contents of a history file.
#[derive(Debug, Default)]
struct FileContents {
    history: History,
    lines: u64,
    /// Number of unreadable lines.
    unreadable: u64,
    /// What is wrong with the first unreadable line.
    first_error: Option<String>,
    /// The last line is incomplete, because the process died while writing it.
    torn: bool,
    /// The cluster that the file belongs to.
    cluster: Option<String>,
}

impl HistoryFile {
    /// Opens or creates the file and reads it. If it has unreadable lines, a warning is logged and
    /// a copy of the file is kept. All other lines are used. On a full or read-only disk it is
    /// written later. Returns `None` for an unrelated file, which stays unchanged.
    ///
    /// # Errors
    /// If the file cannot be used, is in use by another node, or belongs to another cluster. The
    /// file is then unchanged.
    pub(super) fn open(
        path: &Path,
        cluster: &str,
    ) -> Result<Option<(HistoryFile, History)>, NodeError> {
        let problem = |problem: String| NodeError::setting("history_file", path.display(), problem);
        let cannot = |what: &'static str| {
            move |error: io::Error| {
                let remedy =
                    replace::mount_remedy(&error).unwrap_or("use a file in a writable folder");
                problem(format!("cannot be {what}: {error}; {remedy}"))
            }
        };

        // A device or a pipe. Links such as `/dev/stdout` have no target that could be opened.
        if path.metadata().is_ok_and(|it| !it.is_file() && !it.is_dir()) {
            return Ok(None);
        }
        // With the resolved path, a rewrite keeps a symbolic link intact, and replaces the locked
        // file even if a link has changed since.
        let (target, owner) = replace::resolve_with_owner(path)
            .map_err(|error| problem(format!("cannot be opened: {error}")))?;

        let file = match replace::open_private(
            &target,
            OpenOptions::new().read(true).append(true).create(true),
        ) {
            // It can still be read.
            Err(error) if is_disk_fault(&error) => open_to_read(&target).ok(),
            opened => Some(opened.map_err(cannot("opened"))?),
        };
        if file.as_ref().is_some_and(|file| !lock(file, path)) {
            let used = "is in use by another process; give each node a file of its own";
            return Err(problem(used.to_owned()));
        }
        if let Some(file) = &file
            && is_unrelated(file).map_err(cannot("read"))?
        {
            return Ok(None);
        }

        let contents = file.as_ref().map(FileContents::read).transpose().map_err(cannot("read"))?;
        let contents = contents.unwrap_or_default();
        if let Some(other) = contents.cluster.as_ref().filter(|other| *other != cluster) {
            let foreign = format!("belongs to the cluster {other:?}; use another file");
            return Err(problem(foreign));
        }

        // The rewrite may have to wait for room on the disk.
        file.iter().for_each(replace::make_private);
        let mut opened = HistoryFile {
            path: replace::with_canonical_folder(&target).unwrap_or(target),
            owner,
            cluster: cluster.to_owned(),
            has_unread_lines: file.is_none() || contents.unreadable > 0,
            file,
            size_bytes: 0,
            size_max_bytes: 0,
        };
        contents.log_damage(path);
        match opened.rewrite(&contents.history) {
            // The writer tries again, and reports it.
            Err(error) if is_disk_fault(&error) => {}
            written => written.map_err(cannot("written"))?,
        }

        tracing::info!(
            path = %path.display(),
            lines = contents.lines,
            members = contents.history.members().len(),
            "history file read"
        );
        Ok(Some((opened, contents.history)))
    }

    /// Appends lines. With `sync`, waits until they are on disk.
    pub(super) fn append(&mut self, lines: &str, sync: bool) -> io::Result<()> {
        let Some(file) = &mut self.file else { return Err(io::ErrorKind::NotFound.into()) };
        // The next start would report a partial line as damage. After an error, the whole file is
        // rewritten.
        let length = file.metadata()?.len();
        file.write_all(lines.as_bytes()).inspect_err(|_| _ = file.set_len(length))?;
        self.size_bytes += lines.len() as u64;
        if sync { file.sync_data() } else { Ok(()) }
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Whether the disk has taken nothing yet.
    pub(super) fn is_unwritten(&self) -> bool {
        self.size_bytes == 0
    }

    /// Whether the file has grown so large that it must be rewritten.
    pub(super) fn is_large(&self) -> bool {
        self.size_bytes > self.size_max_bytes
    }

    /// Rewrites the file. The new file replaces the old one only when it is complete, so a crash
    /// leaves one of them whole.
    pub(super) fn rewrite(&mut self, history: &History) -> io::Result<()> {
        let fresh = Draft::new(&self.path, Draft::PRIVATE)?;
        let mut out = BufWriter::new(&fresh.file);
        let head = Line::Head { version: VERSION, cluster: self.cluster.clone() };
        out.write_all(head.text().as_bytes())?;
        out.write_all(Line::Sum(history.save()).text().as_bytes())?;
        for member in history.save_members() {
            out.write_all(Line::Member(member).text().as_bytes())?;
        }
        out.into_inner()?;
        fresh.set_owner(self.owner);
        // Missing support for locks was logged when the file was opened.
        let _ = fresh.file.try_lock();

        // On Windows, the lock would also prevent the copy.
        replace::close_on_windows(&mut self.file);
        let needs_copy = self.has_unread_lines && self.path.exists();
        // The file may have appeared after the start.
        if needs_copy && is_unrelated(&open_to_read(&self.path)?)? {
            return Err(io::Error::other("it is not a history file"));
        }
        let file = if needs_copy { self.replace_and_keep_copy(fresh)? } else { fresh.commit()? };

        self.has_unread_lines = false;
        let _ = replace::sync_folder_of(&self.path);
        self.size_bytes = file.metadata()?.len();
        self.file = Some(file);
        self.size_max_bytes =
            self.size_bytes.saturating_mul(2).max(self.size_bytes.saturating_add(GROWTH_MIN_BYTES));
        Ok(())
    }

    /// Copies the file, unchanged, to a new name beside it, and then replaces it. If either step
    /// fails, the copy is removed, because the next attempt makes another.
    fn replace_and_keep_copy(&self, fresh: Draft) -> io::Result<File> {
        let mut name = self.path.clone().into_os_string();
        name.push(format!(".unreadable-{}", unix_millis()));
        let copy = PathBuf::from(name);
        let replaced = copy_without_links(&self.path, &copy).and_then(|()| fresh.commit());
        match replaced {
            // Not a `Problem`: it happens once.
            Ok(_) => {
                tracing::event!(tracing::Level::WARN, copy = %copy.display(), "kept a copy of the history file")
            }
            Err(_) => _ = fs::remove_file(&copy),
        }
        replaced
    }
}

fn open_to_read(target: &Path) -> io::Result<File> {
    replace::open_resolved(target, OpenOptions::new().read(true))
}

/// `fs::copy` would write through a link that another user has put at the new name.
fn copy_without_links(from: &Path, to: &Path) -> io::Result<()> {
    let (mut original, mut copy) = (open_to_read(from)?, Draft::new(to, Draft::PRIVATE)?);
    io::copy(&mut original, &mut copy.file)?;
    copy.commit().map(drop)
}

/// Whether the file holds something other than a history. A file that a crash has left empty,
/// zeroed or with an incomplete first line counts as a history.
fn is_unrelated(file: &File) -> io::Result<bool> {
    let metadata = file.metadata()?;
    if !metadata.is_file() {
        return Ok(true);
    }
    let is_history_line =
        |line: &[u8]| line.starts_with(HEAD_START) || serde_json::from_slice::<Line>(line).is_ok();
    let sample = read_without_zeros(file, SAMPLE_BYTES)?;
    if sample.trim_ascii().split(|byte| *byte == b'\n').any(is_history_line) {
        return Ok(false);
    }
    Ok(metadata.len() > ZEROED_MAX_BYTES
        || !HEAD_START.starts_with(read_without_zeros(file, ZEROED_MAX_BYTES)?.trim_ascii()))
}

/// Reads the start of the file, and rewinds it.
fn read_without_zeros(mut file: &File, limit_bytes: u64) -> io::Result<Vec<u8>> {
    let mut start = Vec::new();
    file.take(limit_bytes).read_to_end(&mut start)?;
    file.rewind()?;
    start.retain(|byte| *byte != 0);
    Ok(start)
}

/// Locks the file. Returns false if another process has the lock.
fn lock(file: &File, path: &Path) -> bool {
    let locked = file.try_lock();
    // Some file systems do not support locks.
    if let Err(TryLockError::Error(error)) = &locked {
        tracing::info!(
            path = %path.display(),
            %error,
            "cannot lock the history file; make sure that no other node uses it"
        );
    }
    !matches!(locked, Err(TryLockError::WouldBlock))
}

/// Whether the disk is full or read-only. That passes.
fn is_disk_fault(error: &io::Error) -> bool {
    use io::ErrorKind::{QuotaExceeded, ReadOnlyFilesystem, StorageFull};
    matches!(error.kind(), QuotaExceeded | ReadOnlyFilesystem | StorageFull)
}

impl FileContents {
    fn read(file: &File) -> io::Result<FileContents> {
        let mut contents = FileContents::default();
        let mut reader = BufReader::new(file);
        let mut line = Vec::new();

        loop {
            line.clear();
            let most = LINE_MAX_BYTES as u64 + 1;
            if reader.by_ref().take(most).read_until(b'\n', &mut line)? == 0 {
                return Ok(contents);
            }
            contents.lines += 1;

            let ended = line.last() == Some(&b'\n');
            if !ended && line.len() > LINE_MAX_BYTES {
                reader.skip_until(b'\n')?;
                contents.add_line_error(LineError::TooLong(LINE_MAX_BYTES));
                continue;
            }

            match serde_json::from_slice::<Line>(&line).map_err(LineError::from) {
                Ok(Line::Head { version: VERSION, cluster }) if contents.lines == 1 => {
                    contents.cluster = Some(cluster);
                }
                Ok(Line::Head { version, .. }) if contents.lines == 1 => {
                    contents.add_error(format!(
                        "the file has version {version}; only version {VERSION} can be read"
                    ));
                    return Ok(contents);
                }
                _ if contents.lines == 1 && ended => {
                    contents.add_error("the file does not begin like a history file".to_owned());
                    return Ok(contents);
                }
                Err(_) if !ended => contents.torn = true,
                Ok(line) => {
                    if let Err(error) = line.apply(&mut contents.history) {
                        contents.add_line_error(error);
                    }
                }
                Err(error) => contents.add_line_error(error),
            }
        }
    }

    fn log_damage(&self, path: &Path) {
        if self.unreadable > 0 {
            // Not a `Problem`: damage is told once, and the file is rewritten.
            tracing::event!(
                tracing::Level::WARN,
                path = %path.display(),
                unreadable = self.unreadable,
                of = self.lines,
                first_error = self.first_error.as_deref(),
                "history file has unreadable lines; they are skipped, and a copy of it is kept"
            );
        } else if self.torn {
            tracing::event!(
                tracing::Level::WARN,
                path = %path.display(),
                "history file ends with an incomplete line, which is skipped"
            );
        }
    }

    fn add_line_error(&mut self, error: LineError) {
        let text = format!("line {} {error}", self.lines);
        self.add_error(text);
    }

    fn add_error(&mut self, text: String) {
        self.unreadable += 1;
        self.first_error.get_or_insert(text);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_analytics::{HistoryReport, What};
    use headcount_state::Name;

    const DAY: u64 = 86_400_000;

    fn member(name: &str) -> Name {
        Name::new(name).expect("a name")
    }

    fn open(path: &Path) -> (HistoryFile, History) {
        HistoryFile::open(path, "test").expect("it opens").expect("a history file")
    }

    /// Writes a file in which a joined and failed, and b joined.
    fn written(folder: &Path) -> (PathBuf, HistoryReport) {
        let path = folder.join("history");
        let (mut file, mut history) = open(&path);
        for (at_ms, name, what) in
            [(0, "a", What::Joined), (1_000, "a", What::Failed), (2_000, "b", What::Joined)]
        {
            let line = Line::event(at_ms, &member(name), None, what);
            line.apply(&mut history).expect("its own");
            file.append(&line.text(), false).expect("written");
        }
        (path, history.report(DAY))
    }

    fn read(path: &Path) -> HistoryReport {
        open(path).1.report(DAY)
    }

    #[test]
    fn a_failed_replacement_leaves_neither_a_copy_nor_a_draft() {
        let folder = tempfile::tempdir().expect("a folder");
        let (file, _) = open(&written(folder.path()).0);
        // No file can have so long a name.
        let draft =
            Draft::new(&folder.path().join("x".repeat(300)), Draft::PRIVATE).expect("a draft");
        assert!(file.replace_and_keep_copy(draft).is_err());
        assert_eq!(fs::read_dir(&folder).expect("a folder").count(), 1);
    }

    #[cfg(unix)]
    #[test]
    fn a_rewrite_does_not_follow_a_changed_link_to_another_folder() {
        let [links, first, second] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let current = links.path().join("current");
        std::os::unix::fs::symlink(&first, &current).unwrap();
        let (mut file, history) = open(&written(&current).0);
        fs::remove_file(&current).unwrap();
        std::os::unix::fs::symlink(&second, &current).unwrap();
        file.rewrite(&history).unwrap();
        assert_eq!(fs::read_dir(&second).unwrap().count(), 0);
    }

    fn copies(folder: &Path) -> Vec<PathBuf> {
        let entries =
            fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("one").path());
        entries.filter(|path| path.to_string_lossy().contains(".unreadable-")).collect()
    }

    fn add(path: &Path, bytes: &[u8]) {
        let mut file = OpenOptions::new().append(true).open(path).expect("it is there");
        file.write_all(bytes).expect("written");
    }

    #[test]
    fn a_written_history_is_read_back_unchanged() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, report) = written(folder.path());
        assert_eq!(report.members.len(), 2);
        assert_eq!(read(&path), report);
        assert_eq!(read(&path), report, "after a rewrite");
        assert_eq!(copies(folder.path()), [""; 0].map(PathBuf::from));
    }

    #[test]
    fn a_file_that_was_unwritable_at_the_start_gets_the_whole_history_later() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, _) = written(folder.path());
        let history = open(&path).1;
        let path = folder.path().join("late");
        let late = || HistoryFile {
            path: path.clone(),
            owner: None,
            cluster: "test".to_owned(),
            file: None,
            has_unread_lines: true,
            size_bytes: 0,
            size_max_bytes: 0,
        };
        assert!(late().is_unwritten() && late().append("x", false).is_err());
        late().rewrite(&history).expect("written");
        assert_eq!(read(&path), history.report(DAY));
        assert_eq!(copies(folder.path()).len(), 0);
        late().rewrite(&History::default()).expect("written");
        let copies_kept = copies(folder.path());
        assert_eq!(copies_kept.len(), 1, "what nobody has read is not lost");
        assert_eq!(read(&copies_kept[0]), history.report(DAY));
        fs::write(&path, "unrelated").expect("written");
        late().rewrite(&history).expect_err("an unrelated file is not replaced");
    }

    #[test]
    fn an_empty_zeroed_or_torn_file_begins_a_new_history() {
        let zeroed = "\0".repeat(3 * LINE_MAX_BYTES);
        for text in ["", "\n", &zeroed, "{\"li\0\0", r#"{"line":"head","version":1,"clu"#] {
            let folder = tempfile::tempdir().expect("a folder");
            let path = folder.path().join("history");
            fs::write(&path, text).expect("written");
            assert_eq!(read(&path).members.len(), 0);
            assert!(fs::read(&path).expect("it is there").starts_with(HEAD_START));
        }
    }

    #[test]
    fn an_incomplete_last_line_is_skipped() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, report) = written(folder.path());
        add(&path, b"{\"line\":\"event\",\"at_ms\":3000,\"mem");
        assert_eq!(read(&path), report);
        let line = Line::event(4_000, &member("b"), None, What::Failed).text();
        add(&path, line.as_bytes());
        assert_eq!(read(&path).cluster.totals.failures, 2, "the next line is a line of its own");
        assert_eq!(copies(folder.path()).len(), 0);
    }

    #[test]
    fn unreadable_lines_are_skipped_and_a_copy_of_the_file_is_kept() {
        let long = vec![b'x'; LINE_MAX_BYTES * 3];
        let broken: [&[u8]; 6] = [
            b"nonsense",
            b"{\"line\":\"event\",\"at_ms\":-3,\"member\":\"a\",\"event\":\"failed\"}",
            b"{\"line\":\"event\",\"at_ms\":3,\"member\":\"a\",\"event\":\"exploded\"}",
            b"{\"line\":\"event\",\"at_ms\":3,\"member\":\"\",\"event\":\"failed\"}",
            b"\xff\xfe",
            &long,
        ];
        for bytes in broken {
            let folder = tempfile::tempdir().expect("a folder");
            let (path, _) = written(folder.path());
            add(&path, bytes);
            add(&path, b"\n");
            add(&path, Line::event(4_000, &member("b"), None, What::Failed).text().as_bytes());
            let whole = fs::read(&path).expect("it is there");
            assert_eq!(read(&path).cluster.totals.failures, 2, "what follows is read");
            let copies_kept = copies(folder.path());
            assert_eq!(copies_kept.len(), 1);
            assert_eq!(fs::read(&copies_kept[0]).expect("it is there"), whole);
            assert_eq!(read(&path).cluster.totals.failures, 2);
            assert_eq!(copies(folder.path()).len(), 1, "it is whole now");
        }
    }

    #[test]
    fn a_copy_is_kept_of_a_file_of_another_version_or_with_a_damaged_head() {
        let damaged =
            format!("nonsense\n{}", Line::event(0, &member("a"), None, What::Joined).text());
        for text in ["{\"line\":\"head\",\"version\":2,\"cluster\":\"test\"}\n{}\n", &damaged] {
            let folder = tempfile::tempdir().expect("a folder");
            let path = folder.path().join("history");
            fs::write(&path, text).expect("written");
            assert_eq!(read(&path).members.len(), 0);
            let copies_kept = copies(folder.path());
            assert_eq!(fs::read_to_string(&copies_kept[0]).expect("it is there"), text);
        }
    }

    #[test]
    fn the_error_for_an_unusable_file_names_the_setting_and_the_remedy() {
        let folder = tempfile::tempdir().expect("a folder");
        let (path, _) = written(folder.path());
        let refused = |path: &Path, cluster: &str| {
            HistoryFile::open(path, cluster).expect_err("it cannot be").to_string()
        };
        let foreign = refused(&path, "other");
        assert!(foreign.contains("belongs to the cluster \"test\""), "{foreign}");
        let open = open(&path);
        let used = refused(&path, "test");
        assert!(used.contains("another process"), "{used}");
        drop(open);
        let missing = refused(&folder.path().join("no/such"), "test");
        assert!(
            missing.starts_with("history_file: ") && missing.contains("writable folder"),
            "{missing}"
        );
        refused(folder.path(), "test");
    }

    #[test]
    fn a_large_file_is_rewritten_and_stays_locked() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("history");
        let (mut file, mut history) = open(&path);
        let mut round = 0;
        while !file.is_large() {
            round += 1;
            let line = Line::event(round, &member("a"), None, What::Suspected);
            line.apply(&mut history).expect("its own");
            file.append(&line.text(), false).expect("written");
        }
        let before = fs::metadata(&path).expect("it is there").len();
        assert!((GROWTH_MIN_BYTES..2 * GROWTH_MIN_BYTES).contains(&before), "{before}");
        file.rewrite(&history).expect("written");
        assert!(fs::metadata(&path).expect("it is there").len() < GROWTH_MIN_BYTES / 50);
        assert!(HistoryFile::open(&path, "test").is_err(), "the new one is locked too");
        drop(file);
        assert_eq!(read(&path), history.report(DAY));
    }
}
