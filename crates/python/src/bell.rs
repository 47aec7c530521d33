//! Wakes a Python thread without the GIL.

use std::io::{Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Mutex, Weak};
use std::task::Wake;

use pyo3::prelude::*;

use crate::fork::lock;

/// A descriptor that becomes readable when a source should be polled again.
#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Bell(Arc<Pair>);

struct Pair {
    reader: UnixStream,
    writer: UnixStream,
    /// The keys of the sources that rang. The socket holds one byte while there are any.
    rung: Mutex<Vec<u64>>,
}

#[pymethods]
impl Bell {
    #[new]
    fn new() -> PyResult<Bell> {
        let (reader, writer) = UnixStream::pair()?;
        reader.set_nonblocking(true)?;
        Ok(Bell(Arc::new(Pair { reader, writer, rung: Mutex::default() })))
    }

    fn fileno(&self) -> RawFd {
        self.0.reader.as_raw_fd()
    }

    /// Takes the keys of the sources that rang.
    fn take(&self) -> Vec<u64> {
        let mut rung = lock(&self.0.rung);
        // Fails only if none did.
        let _ = (&self.0.reader).read(&mut [0]);
        std::mem::take(&mut rung)
    }
}

/// The bells of all threads and event loops that wait for one source.
pub(crate) struct Waiters {
    pub(crate) key: u64,
    bells: Mutex<Vec<Weak<Pair>>>,
}

impl Waiters {
    pub(crate) fn new(key: u64) -> Waiters {
        Waiters { key, bells: Mutex::default() }
    }

    pub(crate) fn add(&self, bell: &Bell) {
        let mut bells = lock(&self.bells);
        let bell = Arc::downgrade(&bell.0);
        bells.retain(|known| known.strong_count() > 0 && !known.ptr_eq(&bell));
        bells.push(bell);
    }
}

impl Wake for Waiters {
    fn wake(self: Arc<Self>) {
        let bells = std::mem::take(&mut *lock(&self.bells));
        for pair in bells.iter().filter_map(Weak::upgrade) {
            let mut rung = lock(&pair.rung);
            if rung.is_empty() {
                // The socket is empty, and its other end is open.
                let _ = (&pair.writer).write_all(&[0]);
            }
            rung.push(self.key);
        }
    }
}
