//! Encryption keys, and tickets (join tokens).
//!
//! All members share one key of 32 random bytes. A process without the key can neither read nor
//! send cluster traffic. `docs/security.md` describes key rotation in a running cluster.
//!
//! ```
//! use headcount::keys::{self, KeyList, Ticket};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let keys = KeyList { keys: vec![keys::generate()?], ..KeyList::default() };
//! // A DNS name that lists all instances. Fixed addresses go stale when hosts are replaced.
//! let seeds = vec!["orders.internal:7946".to_owned()];
//! let ticket = Ticket { cluster: "orders".to_owned(), seeds, keys };
//! // Give this text to every node. Keep it secret.
//! let text = ticket.to_text();
//! let builder = headcount::Node::builder("orders").ticket(&text).bootstrap_expect(1);
//! # assert_eq!(text.parse(), Ok(ticket));
//! # Ok(())
//! # }
//! ```

use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

pub use headcount_seal::{Key, KeyError, KeyList, KeyListError, Ticket, TicketError};
pub use headcount_state::{KeyId, KeyIds};
use tokio::sync::mpsc;
use tracing::Dispatch;
use tracing::subscriber::NoSubscriber;

use crate::base::error::NodeError;
use crate::base::random::random;
use crate::base::task::spawn_blocking;
use crate::base::text;
use crate::diagnosis::{ProblemKind, ProblemReporter};
use crate::published::command::Command;

/// How often the key file is read, to notice a change.
const FILE_INTERVAL: Duration = Duration::from_secs(2);

/// A key file is at most this large.
const FILE_BYTES_MAX: u64 = 64 * 1024;

/// The hashes of the key lists whose warning has been logged. The set belongs to the process,
/// because an agent and each of its sessions read the same list, and read a file again and again.
static WARNED: Mutex<Vec<u64>> = Mutex::new(Vec::new());

/// Draws a new key from the random number generator of the operating system.
///
/// # Errors
/// [`NodeError::Randomness`] if the generator fails.
pub fn generate() -> Result<Key, NodeError> {
    random().map(Key::from_bytes)
}

/// Where a node gets its keys from.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeySettings {
    pub(crate) ticket: Option<Secret>,
    pub(crate) keys: Option<Secret>,
    pub(crate) file: Option<PathBuf>,
    pub(crate) plain: bool,
}

/// A text that is not shown in logs.
#[derive(Clone)]
pub(crate) struct Secret(pub(crate) String);

impl std::fmt::Debug for Secret {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("..")
    }
}

impl KeySettings {
    /// The ticket, if there is one.
    ///
    /// # Errors
    /// The ticket is invalid, or belongs to another cluster.
    pub(crate) fn ticket(&self, cluster: &str) -> Result<Option<Ticket>, NodeError> {
        let Some(Secret(text)) = &self.ticket else { return Ok(None) };
        let ticket: Ticket =
            text.parse().map_err(|error: TicketError| secret("ticket", error.to_string()))?;
        if ticket.cluster != cluster {
            let problem = format!(
                "is not the cluster of the ticket, which is {:?}; use that name, or another ticket",
                ticket.cluster
            );
            return Err(NodeError::setting("cluster", cluster, problem));
        }
        Ok(Some(ticket))
    }

    /// Whether the node is sure to refuse unencrypted traffic. A pipe can be read only once, and
    /// may say `plain`.
    pub(crate) async fn refuse_plain(&self, cluster: &str) -> bool {
        if self.file.as_ref().is_some_and(|path| !path.is_file()) {
            return false;
        }
        // The start reports any error.
        matches!(self.list(self.ticket(cluster).unwrap_or_default()).await, Ok(Some(list)) if !list.plain)
    }

    /// The keys to start with. `None`: the settings say nothing about keys. A key file wins over
    /// other keys, because it can change while the node runs.
    ///
    /// # Errors
    /// The keys are invalid, or the file cannot be read.
    pub(crate) async fn list(&self, ticket: Option<Ticket>) -> Result<Option<KeyList>, NodeError> {
        self.list_with_warning(ticket).await.map(|(keys, _)| keys)
    }

    /// As [`KeySettings::list`], with the warning about comments, for a caller that has no log.
    pub(crate) async fn list_with_warning(
        &self,
        ticket: Option<Ticket>,
    ) -> Result<(Option<KeyList>, Option<String>), NodeError> {
        let parsed = if let Some(path) = &self.file {
            Some(read(path).await?)
        } else if let Some(Secret(text)) = &self.keys {
            Some(parse(text).map_err(|error| secret("key list", error.to_string()))?)
        } else {
            ticket.map(|ticket| (ticket.keys, None))
        };
        let (keys, warning) = parsed.unzip();
        match keys {
            Some(_) if self.plain => {
                let problem = "excludes the setting `plain`; remove one of the two, or, to accept both \
                               while the cluster changes, add the line `plain` to the keys";
                Err(secret("ticket or key", problem.to_owned()))
            }
            None if self.plain => Ok((Some(KeyList::plain()), None)),
            keys => Ok((keys, warning.flatten())),
        }
    }
}

fn secret(field: &'static str, problem: String) -> NodeError {
    NodeError::Secret { field, problem }
}

/// Parses a list of keys, and logs its warning once.
fn parse(text: &str) -> Result<(KeyList, Option<String>), KeyListError> {
    let (keys, warning) = KeyList::parse_with_warning(text)?;
    if let Some(warning) = &warning {
        let mut hasher = DefaultHasher::new();
        // A dry run has no log, and must not use up the warning.
        let has_log = !tracing::dispatcher::get_default(Dispatch::is::<NoSubscriber>);
        (text, has_log).hash(&mut hasher);
        if is_first_warning(hasher.finish()) {
            // Not a `Problem`: the comment may be intended.
            tracing::event!(tracing::Level::WARN, "{warning}");
        }
    }
    Ok((keys, warning))
}

fn is_first_warning(hash: u64) -> bool {
    let mut warned = WARNED.lock().unwrap_or_else(PoisonError::into_inner);
    let is_first = !warned.contains(&hash);
    if is_first {
        warned.push(hash);
    }
    is_first
}

/// Reads a key file.
///
/// # Errors
/// The file cannot be read or is invalid. The error names the file and the line, never a key.
async fn read(path: &Path) -> Result<(KeyList, Option<String>), NodeError> {
    let problem = |problem: String| NodeError::setting("key_file", path.display(), problem);
    let file = path.to_owned();
    let read = spawn_blocking(move || read_file(&file)).await;
    let text = read.map_err(|error| secret("key file", format!("cannot be read: {error}")))??;
    parse(&text).map_err(|error| problem(error.to_string()))
}

/// The text of a key file. Blocks.
///
/// # Errors
/// The file cannot be read, or is no text.
pub(crate) fn read_file(path: &Path) -> Result<String, NodeError> {
    text::read(path, FILE_BYTES_MAX).map_err(|error| {
        let (path, mut problem) = unreadable(path, &error);
        if error.kind() == io::ErrorKind::InvalidData {
            problem = format!("{problem}; {}", Key::FORM);
        }
        NodeError::setting("key_file", path, problem)
    })
}

/// The path to show, and the problem, for a key file or a ticket file that cannot be read. If there
/// is no such file, the path may be the secret itself, so only its existing folder is shown.
pub(crate) fn unreadable(path: &Path, error: &io::Error) -> (String, String) {
    let problem = format!("cannot be read: {error}");
    if path.symlink_metadata().is_ok() {
        return (path.display().to_string(), problem);
    }
    let folder = path.ancestors().find(|folder| folder.is_dir()).unwrap_or(Path::new("."));
    let remedy = match error.kind() {
        io::ErrorKind::PermissionDenied => "let this user open that folder",
        _ => "give the path of a file",
    };
    let problem =
        format!("{problem}; {remedy}. The rest of this value is hidden, as it may be a secret");
    (folder.join("...").display().to_string(), problem)
}

/// Reads the key file again and again, and tells the driver of keys other than `current`. Ends with
/// the node.
pub(crate) async fn watch(
    path: PathBuf,
    mut current: KeyList,
    commands: mpsc::WeakSender<Command>,
    reporter: ProblemReporter,
) {
    loop {
        tokio::time::sleep(FILE_INTERVAL).await;
        let Some(commands) = commands.upgrade() else { return };
        let problem = match read(&path).await {
            Ok((keys, _)) if keys == current => None,
            Ok((keys, _)) => {
                current.clone_from(&keys);
                // Fails only if the driver has ended.
                let _ = commands.send(Command::SetKeys(keys)).await;
                None
            }
            Err(error) => {
                let message =
                    format!("this node keeps its keys, and would not start again: {error}");
                Some(ProblemKind::KeyFile.private(message, "restore the file"))
            }
        };
        reporter.set(problem);
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use crate::diagnosis::ReportedProblems;

    #[tokio::test(start_paused = true)]
    async fn a_key_file_that_changed_while_the_node_started_is_noticed() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let key = Key::from_bytes([2; Key::BYTES]);
        std::fs::write(file.path(), key.to_text()).expect("it is written");
        let (commands, mut queue) = mpsc::channel(1);
        let old = KeyList { keys: vec![Key::from_bytes([1; Key::BYTES])], ..KeyList::default() };
        let reporter = ReportedProblems::default().reporter();
        tokio::spawn(watch(file.path().to_owned(), old, commands.downgrade(), reporter));
        let command = tokio::time::timeout(FILE_INTERVAL * 2, queue.recv()).await;
        assert_matches!(&command, Ok(Some(Command::SetKeys(keys))) if keys.keys == [key]);
    }
}
