//! Futures and streams for Python.
//!
//! Python's own thread polls them. So there is no second queue: an item stays in its stream until a
//! reader takes it, a cancelled reader loses none, and a slow reader sees what a slow reader sees
//! in Rust.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};

use futures_util::stream::{self, BoxStream, Stream, StreamExt};
use pyo3::IntoPyObjectExt;
use pyo3::exceptions::PyEOFError;
use pyo3::prelude::*;
use tokio::runtime::Handle;
use tokio::task::JoinHandle;

use crate::bell::{Bell, Waiters};
use crate::error::HeadcountError;
use crate::fork::{ProcessBound, lock};

/// A result that becomes a Python object on Python's thread.
type Item = Box<dyn FnOnce(Python<'_>) -> PyResult<Py<PyAny>> + Send>;

pub(crate) trait Value: for<'py> IntoPyObject<'py> + Send + 'static {}

impl<T: for<'py> IntoPyObject<'py> + Send + 'static> Value for T {}

fn item(result: PyResult<impl Value>) -> Item {
    Box::new(|py| result?.into_py_any(py))
}

/// A stream. A future is a stream of one item.
#[pyclass(frozen, generic, module = "headcount._native")]
pub(crate) struct Source {
    items: ProcessBound<Mutex<BoxStream<'static, Item>>>,
    waiters: Arc<Waiters>,
}

/// A task that ends when this is dropped.
struct Task<T>(JoinHandle<T>);

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Source {
    /// The stream is polled outside the runtime, so it must use no timers or sockets.
    pub(crate) fn stream(values: impl Stream<Item: Value> + Send + 'static) -> Source {
        Source::try_stream(values.map(Ok))
    }

    /// As [`Source::stream`], but raises each error to the reader.
    pub(crate) fn try_stream<V: Value>(
        results: impl Stream<Item = PyResult<V>> + Send + 'static,
    ) -> Source {
        Source::new(results.map(item).boxed())
    }

    /// Runs a future until it ends or the source is closed.
    pub(crate) fn spawn(
        runtime: &Handle,
        future: impl Future<Output = PyResult<impl Value>> + Send + 'static,
    ) -> Source {
        Source::spawn_boxed(runtime, Box::pin(async { item(future.await) }))
    }

    fn spawn_boxed(runtime: &Handle, future: Pin<Box<dyn Future<Output = Item> + Send>>) -> Source {
        let mut task = Task(runtime.spawn(future));
        let ended = poll_fn(move |context| Pin::new(&mut task.0).poll(context));
        let bug = |error| HeadcountError::new_err(format!("{error}; please report this bug"));
        let ended = async move { ended.await.unwrap_or_else(|it| item(Err::<(), _>(bug(it)))) };
        Source::new(stream::once(ended).boxed())
    }

    fn new(items: BoxStream<'static, Item>) -> Source {
        static KEYS: AtomicU64 = AtomicU64::new(0);
        let waiters = Arc::new(Waiters::new(KEYS.fetch_add(1, Ordering::Relaxed)));
        Source { items: ProcessBound::new(Mutex::new(items.fuse().boxed())), waiters }
    }

    fn waker(&self) -> Waker {
        Arc::clone(&self.waiters).into()
    }
}

#[pymethods]
impl Source {
    #[getter]
    fn key(&self) -> u64 {
        self.waiters.key
    }

    /// The next item in a tuple. If there is none yet, `bell` rings later. Raises `EOFError` at the
    /// end.
    fn poll(&self, py: Python<'_>, bell: Option<&Bell>) -> PyResult<Option<(Py<PyAny>,)>> {
        let items = self.items.get()?;
        if let Some(bell) = bell {
            self.waiters.add(bell);
        }
        let polled = lock(items).poll_next_unpin(&mut Context::from_waker(&self.waker()));
        match polled {
            Poll::Ready(Some(item)) => Ok(Some((item(py)?,))),
            Poll::Ready(None) => Err(PyEOFError::new_err(())),
            Poll::Pending => Ok(None),
        }
    }

    /// Ends the stream, or cancels the future.
    fn close(&self) {
        if let Ok(items) = self.items.get() {
            *lock(items) = stream::empty().boxed();
            self.waker().wake();
        }
    }
}
