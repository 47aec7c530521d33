//! Starts a node. If Python cancels the start too late, the node leaves in the background.

use std::time::Duration;

use pyo3::prelude::*;
use tokio::runtime::Handle;
use tokio::sync::watch;

use crate::bind;
use crate::fork::ProcessBound;
use crate::node::Node;
use crate::options::Options;
use crate::runtime::{handle, leaving, spawn};
use crate::source::Source;

/// The node has written nothing, so it needs no long deadline.
const LEAVE_TIME: Duration = Duration::from_secs(3);

#[pyfunction]
pub(crate) fn start(#[pyo3(from_py_with = Options::read)] options: Options) -> PyResult<Source> {
    let (runtime, leaving) = (handle()?, leaving()?);
    spawn(async move {
        // Such a node may have the port or the name.
        leaving.closed().await;
        let (node, seed_ports) = bind::start(&options).await?;
        let member = Member { node: node.clone(), runtime, leaving };
        let guard = LeaveOnDrop(Some(ProcessBound::new(member)));
        Ok(Started(Node::new(node, seed_ports, &options).await?, guard))
    })
}

/// Ready once the nodes of all cancelled starts have left.
#[pyfunction]
pub(crate) fn cancelled_starts() -> PyResult<Source> {
    let leaving = leaving()?;
    spawn(async move {
        leaving.closed().await;
        Ok(())
    })
}

/// A node that Python has not taken yet.
struct Started(Node, LeaveOnDrop);

impl<'py> IntoPyObject<'py> for Started {
    type Target = Node;
    type Output = Bound<'py, Node>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Bound<'py, Node>> {
        let Started(node, mut guard) = self;
        Bound::new(py, node).inspect(|_| guard.0 = None)
    }
}

/// Peers may know the node already, and would take its end for a crash.
struct LeaveOnDrop(Option<ProcessBound<Member>>);

#[derive(Clone)]
struct Member {
    node: headcount::Node,
    runtime: Handle,
    leaving: watch::Sender<()>,
}

impl Drop for LeaveOnDrop {
    fn drop(&mut self) {
        let Some(Ok(member)) = self.0.as_ref().map(ProcessBound::get) else { return };
        let Member { node, runtime, leaving } = member.clone();
        let is_leaving = leaving.subscribe();
        runtime.spawn(async move {
            node.leave(LEAVE_TIME).await;
            node.shutdown().await;
            drop(is_leaving);
        });
    }
}
