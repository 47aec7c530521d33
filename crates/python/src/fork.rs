//! A forked child has the memory and the descriptors of its parent's nodes, but not their thread.

use std::os::fd::AsRawFd;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, MutexGuard, PoisonError, mpsc};
use std::time::Duration;
use std::{fs, process};

use pyo3::prelude::*;
use tokio::net::UnixDatagram;
use tokio::runtime::Handle;

use crate::error::ForkedError;

/// The nodes go on after this time even if the fork hangs, so that none is declared failed.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A fork waits this long for the nodes to pause.
const PAUSE_TIMEOUT: Duration = Duration::from_secs(5);

/// Hold the guard only while no Python code can run, since that may fork.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A value that a forked child neither uses nor drops: either could act on the parent's sockets.
pub(crate) struct ProcessBound<T> {
    value: Option<T>,
    process: u32,
}

impl<T> ProcessBound<T> {
    pub(crate) fn new(value: T) -> ProcessBound<T> {
        ProcessBound { value: Some(value), process: process::id() }
    }

    pub(crate) fn get(&self) -> PyResult<&T> {
        self.value.as_ref().filter(|_| self.process == process::id()).ok_or_else(|| {
            ForkedError::new_err(format!(
                "this node runs in process {}, and a fork does not copy it; start a node in each worker, \
                 such as in gunicorn's post_worker_init or Celery's worker_process_init",
                self.process
            ))
        })
    }
}

impl<T> Drop for ProcessBound<T> {
    fn drop(&mut self) {
        if self.process != process::id() {
            std::mem::forget(self.value.take());
        }
    }
}

/// Keeps the runtime's thread between two tasks until it is dropped. The thread holds no lock
/// there, and has registered every socket that it has opened.
#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Pause {
    /// The inodes of the sockets of all nodes. Empty on systems without `/proc`.
    #[pyo3(get)]
    sockets: Vec<u64>,
    _until_dropped: ProcessBound<mpsc::Sender<()>>,
}

impl Pause {
    pub(crate) fn new(runtime: &Handle, epoll: Option<&Epoll>) -> Pause {
        let ((paused, has_paused), (resume, resumed)) = (mpsc::channel(), mpsc::channel());
        runtime.spawn(async move {
            let _ = paused.send(());
            let _ = resumed.recv_timeout(PAUSE_MAX);
        });
        let _ = has_paused.recv_timeout(PAUSE_TIMEOUT);
        let sockets = epoll.map(|epoll| watched(&epoll.0)).unwrap_or_default();
        Pause { sockets, _until_dropped: ProcessBound::new(resume) }
    }
}

/// The file in which Linux lists what a runtime waits for: see proc_pid_fdinfo(5). A wrapper of the
/// transport would miss the sockets that a transport keeps to itself, and streams that are still
/// connecting.
pub(crate) struct Epoll(PathBuf);

impl Epoll {
    /// `None` on other systems.
    pub(crate) fn of(runtime: &Handle) -> Option<Epoll> {
        let _entered = runtime.enter();
        let marker = UnixDatagram::unbound().ok()?;
        let descriptor = marker.as_raw_fd();
        let inode = fs::metadata(format!("/proc/self/fd/{descriptor}")).ok()?.ino();
        let mut files = fs::read_dir("/proc/self/fdinfo").ok()?.flatten().map(|file| file.path());
        files.find(|file| watched(file).contains(&inode)).map(Epoll)
    }
}

/// The inodes in lines such as `tfd: 4 events: 1f data: 4 pos:0 ino:1b1e01 sdev:c`.
fn watched(file: &Path) -> Vec<u64> {
    let text = fs::read_to_string(file).unwrap_or_default();
    let words =
        text.lines().filter(|line| line.starts_with("tfd:")).flat_map(str::split_whitespace);
    words.filter_map(|word| u64::from_str_radix(word.strip_prefix("ino:")?, 16).ok()).collect()
}
