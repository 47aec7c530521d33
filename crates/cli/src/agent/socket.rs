//! The unix socket of the HTTP API. Only the agent's user and root can open it.

use std::fs::{self, DirBuilder, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};

use rustix::fs::Mode;
use rustix::process::umask;
use tokio::net::{UnixListener, UnixStream};

use crate::agent::options::HttpAddress;
use crate::api::DEFAULT_HTTP;
use crate::failure::Failure;

/// A listening socket and its file.
pub(crate) struct Socket {
    pub(crate) listener: UnixListener,
    pub(crate) file: SocketFile,
}

/// The file of a socket. Dropping it removes the file.
pub(crate) struct SocketFile {
    path: PathBuf,
    inode: u64,
}

/// Whether the option turns the socket off.
///
/// # Errors
/// The HTTP port is off too.
pub(super) fn is_off(path: Option<&Path>, http: HttpAddress) -> Result<bool, Failure> {
    let is_off = path.is_some_and(|path| path.as_os_str().eq_ignore_ascii_case("off"));
    if is_off && http == HttpAddress::Off {
        let problem = "nobody could reach this agent with --http off too; remove one of the two";
        return Err(Failure::input("socket: off", problem));
    }
    Ok(is_off)
}

impl Socket {
    /// Opens the socket at `path`, or at one of the default paths if there is no `path`.
    ///
    /// The default paths are for the agent that the program asks by default. So an agent with
    /// another HTTP port does not use them.
    ///
    /// # Errors
    /// `path` cannot be used, or the agent would have neither a socket nor an HTTP port.
    pub(crate) async fn open(
        path: Option<&Path>,
        http: HttpAddress,
        default_paths: &[PathBuf],
    ) -> Result<Option<Socket>, Failure> {
        let error = |path: &Path, error: io::Error| {
            let problem = match error.kind() {
                ErrorKind::AddrInUse => "it is in use; stop the agent there, or".to_owned(),
                _ => format!("{error};"),
            };
            let subject = format!("socket: cannot listen on {}", path.display());
            Failure::input(subject, format!("{problem} choose another path with --socket"))
        };

        if is_off(path, http)? {
            return Ok(None);
        }
        if let Some(path) = path {
            return Socket::bind(path).await.map(Some).map_err(|problem| error(path, problem));
        }
        if !matches!(http, HttpAddress::Off | HttpAddress::At(DEFAULT_HTTP)) {
            return Ok(None);
        }

        for path in default_paths {
            match Socket::bind(path).await {
                Ok(socket) => return Ok(Some(socket)),
                // Do not try the next path: client commands would reach the agent that has this
                // one.
                Err(in_use) if in_use.kind() == ErrorKind::AddrInUse => {
                    return Err(error(path, in_use));
                }
                Err(error) => {
                    tracing::debug!(parent: crate::agent::log::node(), path = %path.display(), %error, "no socket here")
                }
            }
        }

        if http == HttpAddress::Off {
            let problem = "nobody could reach this agent, because it cannot create a default socket \
                           either; add --socket PATH, or remove --http off";
            return Err(Failure::input("http: off", problem));
        }
        Ok(None)
    }

    /// Opens the socket at `path`. Replaces the file of an agent that was killed.
    async fn bind(path: &Path) -> io::Result<Socket> {
        if let Some(directory) = path.parent() {
            // Fails if the directory exists. After any other error, the bind fails too.
            // Other users may search it, so that their commands notice when the socket is gone.
            let _ = DirBuilder::new().mode(0o755).create(directory);
        }
        let kind = UnixStream::connect(path).await.err().map(|error| error.kind());
        if kind == Some(ErrorKind::PermissionDenied) {
            // The bind would report a path in use, and the next default path would not be tried.
            return Err(ErrorKind::PermissionDenied.into());
        }
        // Connecting to a file that is not a socket is refused too, and such a file must not be
        // removed.
        let refused = kind == Some(ErrorKind::ConnectionRefused);
        if refused && fs::symlink_metadata(path)?.file_type().is_socket() {
            fs::remove_file(path)?;
        }
        // Without the umask, other users could connect before the mode is set.
        let previous = umask(Mode::RWXG | Mode::RWXO);
        let listener = UnixListener::bind(path);
        umask(previous);
        let listener = listener?;
        let inode = fs::symlink_metadata(path)?.ino();
        let file = SocketFile { path: path.to_owned(), inode };
        fs::set_permissions(path, Permissions::from_mode(0o600))?;
        Ok(Socket { listener, file })
    }
}

impl SocketFile {
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        // Somebody may have removed the file, and another agent may use the path now.
        if fs::symlink_metadata(&self.path).is_ok_and(|file| file.ino() == self.inode) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paths(directories: &[&Path]) -> Vec<PathBuf> {
        directories.iter().map(|directory| directory.join("headcount/agent.sock")).collect()
    }

    async fn opened(http: HttpAddress, defaults: &[PathBuf]) -> Option<PathBuf> {
        let socket = Socket::open(None, http, defaults).await.expect("a socket or a port");
        socket.map(|socket| socket.file.path().to_owned())
    }

    #[tokio::test]
    async fn the_first_default_path_that_can_be_created_is_used() {
        let dir = tempfile::tempdir().expect("a directory");
        let defaults = paths(&[Path::new("/no/such/directory"), dir.path()]);
        let default = HttpAddress::At(DEFAULT_HTTP);
        assert_eq!(opened(default, &defaults).await.as_ref(), Some(&defaults[1]));
        assert_eq!(opened(HttpAddress::Off, &defaults).await.as_ref(), Some(&defaults[1]));
        let other_port = HttpAddress::At(([127, 0, 0, 1], 8947).into());
        assert_eq!(opened(other_port, &defaults).await, None);
    }

    #[tokio::test]
    async fn a_default_path_in_use_is_an_error_because_the_program_would_ask_the_other_agent() {
        let dir = tempfile::tempdir().expect("a directory");
        let defaults = paths(&[dir.path()]);
        let _living = Socket::bind(&defaults[0]).await.expect("it is free");
        for http in [HttpAddress::Off, HttpAddress::At(DEFAULT_HTTP)] {
            let refused = Socket::open(None, http, &defaults).await.err();
            let text = refused.as_ref().and_then(Failure::message).expect("it is in use");
            assert!(text.contains("--socket"), "{text}");
        }
        UnixStream::connect(&defaults[0]).await.expect("the first agent still listens");
    }

    #[tokio::test]
    async fn an_agent_with_neither_a_socket_nor_a_port_is_refused() {
        let refused = Socket::open(None, HttpAddress::Off, &[]).await.err();
        let text = refused.as_ref().and_then(Failure::message).expect("nobody could reach it");
        assert!(text.contains("--socket PATH"), "{text}");
    }

    #[tokio::test]
    async fn an_agent_removes_only_its_own_socket_file() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("agent.sock");
        fs::write(&path, "a document").expect("written");
        assert!(Socket::bind(&path).await.is_err());
        assert_eq!(fs::read_to_string(&path).expect("it is still there"), "a document");
        fs::remove_file(&path).expect("removed");

        let first = Socket::bind(&path).await.expect("it is free");
        fs::remove_file(&path).expect("removed");
        let second = Socket::bind(&path).await.expect("it is free");
        drop(first);
        assert!(path.exists(), "the first agent removed the socket of the second");
        drop(second);
        assert!(!path.exists());
    }
}
