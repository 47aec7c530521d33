//! Reads and replaces the state file, and refuses files that belong to somebody else.

use std::fs::{File, TryLockError};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use headcount_state::Name;
use serde_json::Value;

use super::{Saved, SavedPeer, VERSION};
use crate::base::error::NodeError;
use crate::base::task::spawn_blocking;
use crate::diagnosis::{Problem, ProblemKind};
use crate::files::replace::{self, Draft};

/// No state file is this large.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The state file of a node.
#[derive(Debug)]
pub(crate) struct StateFile {
    path: PathBuf,
    /// Where the path led when it was read. A link that changes later may lead to a file that was
    /// never checked.
    target: PathBuf,
    /// See [`replace::resolve_with_owner`].
    owner: Option<u32>,
    /// The file at the path, with a shared lock that tells other processes that this node runs.
    held: Option<File>,
    /// The format of the file at the path, while that is a newer one. Nothing may replace it.
    newer_version: Option<u64>,
}

impl StateFile {
    pub(crate) fn new(path: PathBuf) -> StateFile {
        StateFile { target: path.clone(), path, owner: None, held: None, newer_version: None }
    }

    /// Where the path led when it was read, and the owner that files there must keep.
    pub(crate) fn target(&self) -> (PathBuf, Option<u32>) {
        (self.target.clone(), self.owner)
    }

    /// Reads the file, if there is one. A damaged state file is reported and ignored. A file of a
    /// newer format is ignored too, and set aside before the first write. The file of another
    /// member is taken over with a warning that ends with `takeover_note`: it comes from a machine
    /// image or a renamed host.
    ///
    /// # Errors
    /// The file cannot be read, belongs to another cluster or a running node, or is not a state
    /// file. It must not be replaced then.
    pub(crate) async fn read(
        &mut self,
        cluster: &str,
        name: &Name,
        takeover_note: Option<&str>,
    ) -> Result<Saved, NodeError> {
        let cluster = cluster.to_owned();
        let name = name.to_string();
        let fresh = Saved { version: VERSION, cluster, name, ..Saved::default() };
        let path = self.path.display();
        let problem = |problem: String| NodeError::setting("state_file", &path, problem);

        let file = self.path.clone();
        let read = spawn_blocking(move || {
            replace::resolve_with_owner(&file)
                .map(|(target, owner)| (read_bounded(&target), target, owner))
        })
        .await;
        let read = read.map_err(io::Error::other).flatten().and_then(|(read, target, owner)| {
            self.target = target;
            self.owner = owner;
            read
        });
        let (file, text, is_in_use) = match read {
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(fresh),
            Err(error) => return Err(problem(format!("cannot be read: {error}"))),
        };
        self.held = Some(file);

        match serde_json::from_slice::<Saved>(&text) {
            Ok(Saved { cluster, name, .. }) if cluster != fresh.cluster => Err(problem(format!(
                "belongs to the member {name} of the cluster {cluster}; give each node its own file, or \
                 delete this one if the cluster has a new name (with Compose: `docker compose down`); saved maps \
                 stay with the old name, so export them first"
            ))),
            Ok(Saved { name, .. }) if name != fresh.name && is_in_use => Err(problem(format!(
                "belongs to the member {name}, which is running; give each node its own file"
            ))),
            Ok(mut saved) if saved.version == VERSION => {
                if saved.name != fresh.name {
                    saved.inherited = true;
                    saved.overrides = None;
                    saved.former_name = Name::new(&saved.name).ok();
                    let note = takeover_note.map(|note| format!("; {note}")).unwrap_or_default();
                    let (old, new) = (std::mem::replace(&mut saved.name, fresh.name), &saved.name);
                    // Not a `Problem`: the next write has the new name.
                    tracing::event!(
                        tracing::Level::WARN,
                        %path,
                        "the state file is that of {old:?}, as after a rename or in a machine image; {new:?} takes the \
                         file over, and joins as a new member{note}"
                    );
                }

                // An earlier release kept no names.
                if saved.known.is_empty() {
                    saved.known =
                        saved.peers.iter().copied().map(SavedPeer::without_name).collect();
                }
                Ok(saved)
            }
            unreadable => {
                self.newer_version = newer_version(&fresh, &text, is_in_use);
                if self.newer_version.is_some() {
                    return Ok(fresh);
                }
                if unreadable.is_err() && !could_have_written(&fresh, &text, is_in_use) {
                    return Err(problem(
                        "is not a state file, and would be overwritten; choose another path, or remove the file".to_owned(),
                    ));
                }
                let error = unreadable.err().map(|error| error.to_string());
                // Not a `Problem`: the next write replaces the file.
                tracing::event!(
                    tracing::Level::WARN,
                    %path,
                    error = error.as_deref().unwrap_or("its version is invalid"),
                    "state file cannot be understood; this node starts without it"
                );
                Ok(fresh)
            }
        }
    }

    /// Returns the problem if the file could not be written.
    pub(super) async fn check_writable(&mut self, saved: &Saved) -> Option<Problem> {
        if let Err(problem) = self.set_newer_aside().await {
            return Some(problem);
        }
        self.run(saved, write_draft).await.err()
    }

    /// Replaces the file. Returns the problem if that fails.
    pub(super) async fn write(&mut self, saved: &Saved) -> Option<Problem> {
        if let Err(problem) = self.set_newer_aside().await {
            return Some(problem);
        }
        replace::close_on_windows(&mut self.held);
        let owner = self.owner;
        self.run(saved, move |saved, path| replace(saved, path, owner))
            .await
            .map(|file| self.held = Some(file))
            .err()
    }

    /// Frees the path, if it has a file of a newer format.
    #[expect(clippy::result_large_err, reason = "the file operation costs far more")]
    async fn set_newer_aside(&mut self) -> Result<(), Problem> {
        let Some(version) = self.newer_version else { return Ok(()) };
        let cause = format!(
            "the state file {} has format {version}, and this release knows formats up to {VERSION}",
            self.path.display()
        );
        replace::close_on_windows(&mut self.held);
        let target = self.target.clone();
        let renamed = spawn_blocking(move || replace::rename_to_unused(&target)).await;
        match renamed.map_err(io::Error::other).flatten() {
            // Not a `Problem`: the next write makes a new file.
            Ok(unused) => tracing::event!(
                tracing::Level::WARN,
                "{cause}; this node has renamed the file to {}, and starts without it",
                unused.display()
            ),
            // An operator has moved the file.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => {
                let message = format!(
                    "{cause}. This node cannot rename the file, so it runs without it and saves no state: {error}"
                );
                let remedy = "move the file away, or start the newer release again";
                return Err(ProblemKind::StateFile.private(message, remedy));
            }
        }
        self.newer_version = None;
        Ok(())
    }

    /// Runs `write` on a thread that may block.
    #[expect(clippy::result_large_err, reason = "the file operation costs far more")]
    async fn run<T: Send + 'static>(
        &self,
        saved: &Saved,
        write: impl FnOnce(&Saved, &Path) -> io::Result<T> + Send + 'static,
    ) -> Result<T, Problem> {
        let saved = saved.clone();
        let path = self.target.clone();
        let result = spawn_blocking(move || write(&saved, &path)).await;
        result.map_err(io::Error::other).flatten().map_err(|error| {
            let message = format!(
                "this node cannot write its state file {}, so it may not find its cluster after a restart: {error}",
                self.path.display()
            );
            let remedy = replace::mount_remedy(&error)
                .unwrap_or("make sure that the folder exists, is writable and has room");
            ProblemKind::StateFile.private(message, remedy)
        })
    }
}

/// The version of a file that this node may take, if it is newer than [`VERSION`]. The other fields
/// may have any form, and the file may be cut short.
fn newer_version(saved: &Saved, text: &[u8], is_in_use: bool) -> Option<u64> {
    let version = match serde_json::from_slice::<Value>(text) {
        // Unrelated files have a `version` too.
        Ok(file) if file["cluster"] != saved.cluster => None,
        Ok(file) if is_in_use && file["name"] != saved.name => None,
        Ok(file) => file["version"].as_u64(),
        Err(_) if could_have_written(saved, text, is_in_use) => {
            let value = text.split(|byte| *byte == b':').nth(1)?.trim_ascii_start();
            let digits = value.split(|byte| !byte.is_ascii_digit()).next()?;
            str::from_utf8(digits).ok()?.parse().ok()
        }
        Err(_) => None,
    };
    version.filter(|version| *version > VERSION.into())
}

/// Whether the text begins as a file that this node may take does, in any version. A crash may cut
/// a file short or zero it.
fn could_have_written(saved: &Saved, text: &[u8], is_in_use: bool) -> bool {
    let Saved { cluster, name, .. } = saved;
    let [cluster, name] = [cluster, name].map(|it| Value::from(it.as_str()));
    let name = if is_in_use { name.to_string() } else { String::new() };
    let header = format!(r#"{{"version":,"cluster":{cluster},"name":{name}"#);
    let counts = |byte: &u8| !(byte.is_ascii_whitespace() || byte.is_ascii_digit() || *byte == 0);
    let mut pairs = text.iter().copied().filter(counts).zip(header.bytes().filter(counts));
    let is_blank = text.iter().all(|byte| *byte == 0 || byte.is_ascii_whitespace());
    is_blank || text.starts_with(b"{") && pairs.all(|(found, expected)| found == expected)
}

/// Returns the file with its lock, its contents, and whether a running node had a lock on it.
fn read_bounded(path: &Path) -> io::Result<(File, Vec<u8>, bool)> {
    // Opening a pipe would block, and the next write would replace a device.
    let metadata = std::fs::metadata(path)?;
    if !metadata.is_file() || metadata.len() > FILE_BYTES_MAX {
        return Err(io::Error::other("it is not a state file; choose another path"));
    }
    let file = File::open(path)?;
    let mut text = Vec::new();
    let is_in_use = matches!(file.try_lock(), Err(TryLockError::WouldBlock));
    // Not every file system has locks.
    let _ = (file.unlock(), file.try_lock_shared());
    (&file).take(FILE_BYTES_MAX).read_to_end(&mut text)?;
    Ok((file, text, is_in_use))
}

fn write_draft(saved: &Saved, path: &Path) -> io::Result<Draft> {
    let mut draft = Draft::new(path, Draft::PRIVATE)?;
    draft.file.write_all(&serde_json::to_vec_pretty(saved)?)?;
    Ok(draft)
}

/// Returns the new file with its lock.
fn replace(saved: &Saved, path: &Path, owner: Option<u32>) -> io::Result<File> {
    let draft = write_draft(saved, path)?;
    draft.set_owner(owner);
    let _ = draft.file.try_lock_shared();
    draft.commit().inspect(|_| _ = replace::sync_folder_of(path))
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use tempfile::NamedTempFile;

    use super::*;

    async fn read(path: &Path, cluster: &str, name: &str) -> Result<Saved, String> {
        let (mut file, name) = (StateFile::new(path.to_owned()), Name::new(name).unwrap());
        file.read(cluster, &name, None).await.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_damaged_file_is_ignored_and_that_of_another_cluster_is_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("state");
        let mut saved = read(&path, "c", "a").await.expect("none yet");
        saved.generation = 7;
        replace(&saved, &path, None).expect("written");
        assert_eq!(read(&path, "c", "a").await.expect("readable"), saved);
        let error = read(&path, "d", "a").await.expect_err("not its own");
        assert!(error.contains("the member a of the cluster c"), "{error}");
        let text = std::fs::read(&path).expect("readable");
        std::fs::write(&path, &text[..text.len() / 2]).expect("written");
        for name in ["a", "b"] {
            assert_eq!(read(&path, "c", name).await.expect("ignored").generation, 0);
        }
        assert!(read(&path, "d", "a").await.is_err());
    }

    #[test]
    fn a_file_at_all_limits_is_small_enough_to_be_read() {
        use serde_json::json;
        // Each quotation mark takes two bytes.
        let (text, max, ms) = (|bytes| "\"".repeat(bytes), u64::MAX, 9_999_999_999_999_u64);
        let claim = format!("{ms} {max} {}", u32::MAX);
        let address = SocketAddr::from(([u16::MAX; 8], u16::MAX));
        let peer = json!({ "name": text(255), "address": address, "lost_ms": ms, "zone": text(32), "claim": claim });
        let ban = json!({
            "name": text(255), "until_ms": max, "reason": text(100), "stamp_ms": ms, "epoch": u32::MAX,
            "keep_until_ms": max,
        });
        let life = json!({ "member": max, "generation": ms, "instance": max });
        let left = vec![format!("{max} {ms} {claim}"); 16_384];
        let list = json!({ "bans": vec![&ban; 1_024], "older_bans": vec![&ban; 64], "left": left });
        let replacement = json!({ "failed": life, "successor": max });
        let file = json!({
            "version": 1, "cluster": text(255), "name": text(255), "generation": ms, "epoch": u32::MAX,
            "peers": vec![address; 128], "known": vec![&peer; 128], "bans": vec![&ban; 64], "ended": vec![life; 256],
            "facts": { "ordinary": list },
            "replacements": vec![replacement; super::super::REPLACEMENTS_MAX],
        });
        let mut saved: Saved = serde_json::from_value(file).expect("a state file");
        saved.members = Some(vec![saved.known[0].clone(); super::super::MEMBERS_MAX]);
        let bytes = serde_json::to_vec_pretty(&saved).expect("JSON").len() as u64;
        assert!((FILE_BYTES_MAX / 2..FILE_BYTES_MAX).contains(&bytes), "{bytes}");
    }

    #[tokio::test]
    async fn another_member_takes_the_file_unless_a_node_uses_it_or_the_cluster_differs() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("state");
        let saved = Saved { generation: 7, ..read(&path, "c", "a").await.expect("none yet") };
        let mut writer = StateFile::new(path.clone());
        assert_eq!(writer.write(&saved).await, None);
        assert!(read(&path, "c", "b").await.is_err(), "its writer runs");
        let mut reader = StateFile::new(path.clone());
        reader.read("c", &Name::new("a").unwrap(), None).await.expect("its own");
        drop(writer);
        assert!(read(&path, "c", "b").await.is_err(), "its reader runs");
        drop(reader);
        assert!(read(&path, "other", "b").await.is_err());
        assert_eq!(
            read(&path, "c", "b").await,
            Ok(Saved {
                name: "b".to_owned(),
                inherited: true,
                former_name: Name::new("a").ok(),
                ..saved
            })
        );
    }

    #[tokio::test]
    async fn only_a_blank_file_or_the_beginning_of_a_state_file_may_be_overwritten() {
        let file = NamedTempFile::new().unwrap();
        for (text, is_taken) in [
            ("\0\0 \n", true),
            ("{ \"version\": 12\0\0", true),
            ("1234\n", false),
            ("{\"port\": 1}", false),
            ("{\"version\": 2, \"port\": 1}", false),
            ("{\"version\": 2, \"cluster\": \"other\"}", false),
        ] {
            std::fs::write(&file, text).unwrap();
            assert_eq!(read(file.path(), "c", "a").await.is_ok(), is_taken, "{text:?}");
        }
        file.as_file().set_len(FILE_BYTES_MAX + 1).unwrap();
        for path in [file.path(), tempfile::tempdir().unwrap().path()] {
            let error = read(path, "c", "a").await.unwrap_err();
            assert!(error.contains("cannot be read: it is not a state file"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_file_of_a_newer_format_is_set_aside_beside_the_earlier_ones() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("state");
        let texts = [
            r#"{"version": 2, "cluster": "c", "name": "a", "generation": 7, "peers": [], "epoch": 0, "bans": []}"#,
            r#"{"version": 2, "cluster": "c", "name": "a", "generation": "7"}"#,
            r#"{"cluster": "c", "member": {}, "version": 5000000000}"#,
            r#"{"version": 12, "cluster": "c", "na"#,
        ];
        for text in texts {
            std::fs::write(&path, text).unwrap();
            let mut file = StateFile::new(path.clone());
            let saved = file.read("c", &Name::new("a").unwrap(), None).await.expect(text);
            assert_eq!(saved.generation, 0);
            assert_eq!([file.write(&saved).await, file.write(&saved).await], [None, None]);
            assert_eq!(read(&path, "c", "a").await, Ok(saved));
        }
        for (number, text) in (1..).zip(texts) {
            let unused = folder.path().join(format!("state.unused-{number}"));
            assert_eq!(std::fs::read_to_string(unused).unwrap(), text);
        }
        assert_eq!(folder.path().read_dir().unwrap().count(), texts.len() + 1);
    }

    #[tokio::test]
    async fn a_file_of_a_newer_format_that_cannot_be_renamed_stays_until_it_is_moved() {
        let folder = tempfile::tempdir().unwrap();
        // The file system allows no longer name.
        let path = folder.path().join("s".repeat(255));
        let text = r#"{"version": 2, "cluster": "c"}"#;
        std::fs::write(&path, text).unwrap();
        let mut file = StateFile::new(path.clone());
        let saved = file.read("c", &Name::new("a").unwrap(), None).await.unwrap();
        for problem in [file.check_writable(&saved).await, file.write(&saved).await] {
            assert!(problem.unwrap().text.contains("cannot rename the file"));
        }
        assert_eq!(std::fs::read_to_string(&path).unwrap(), text);

        std::fs::rename(&path, folder.path().join("moved")).unwrap();
        assert_eq!(file.write(&saved).await, None);
        assert!(path.exists());
    }

    #[tokio::test]
    async fn peers_without_names_are_read_unless_the_file_has_another_version() {
        let path = NamedTempFile::new().unwrap().into_temp_path();
        let fresh = read(&path, "c", "a").await.unwrap();
        for (version, known) in [(VERSION, 1), (VERSION + 1, 0)] {
            let peers = vec![([127, 0, 0, 1], 1).into()];
            replace(&Saved { version, peers, ..fresh.clone() }, &path, None).unwrap();
            assert_eq!(read(&path, "c", "a").await.unwrap().known.len(), known);
        }
    }
}
