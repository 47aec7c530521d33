//! A running node.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures_util::{StreamExt, stream};
use headcount::NodeError;
use pyo3::prelude::*;
use tokio::sync::Semaphore;

use crate::error::{check_running, duration, of_call, of_node};
use crate::fork::{ProcessBound, lock};
use crate::heartbeat::{Reliability, reliabilities};
use crate::lead::{self, LeaderRow, NodeArbiter};
use crate::members::{EventRow, Members, Row};
use crate::options::{Options, serving};
use crate::runtime::{handle, spawn};
use crate::source::{Source, Value};
use crate::store::Store;
use crate::{bind, service};

/// Further calls wait. A node refuses requests beyond twice this number, also those that renew a lease.
const CALLS_MAX: usize = 64;

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Node {
    node: ProcessBound<headcount::Node>,
    /// Taken when the node stops, so that a voter frees its directory.
    arbiter: ProcessBound<Mutex<Option<Arc<NodeArbiter>>>>,
    calls: Arc<Semaphore>,
}

#[pyfunction]
pub(crate) fn start(#[pyo3(from_py_with = Options::read)] options: Options) -> PyResult<Source> {
    spawn(async move { Node::new(bind::start(&options).await?, &options).await })
}

impl Node {
    pub(crate) async fn new(node: headcount::Node, options: &Options) -> PyResult<Node> {
        match NodeArbiter::start(&node, options).await {
            Ok(arbiter) => Ok(Node {
                node: ProcessBound::new(node),
                arbiter: ProcessBound::new(Mutex::new(arbiter.map(Arc::new))),
                calls: Arc::new(Semaphore::new(CALLS_MAX)),
            }),
            Err(error) => {
                node.shutdown().await;
                Err(error)
            }
        }
    }

    fn running(&self) -> PyResult<&headcount::Node> {
        let node = self.node.get()?;
        check_running(node).map(|()| node)
    }

    fn run<T: Value, F>(&self, command: impl FnOnce(headcount::Node) -> F) -> PyResult<Source>
    where
        F: Future<Output = Result<T, NodeError>> + Send + 'static,
    {
        let command = command(self.running()?.clone());
        spawn(async { command.await.map_err(of_node) })
    }
}

#[pymethods]
impl Node {
    fn cluster(&self) -> PyResult<&str> {
        Ok(self.node.get()?.cluster())
    }

    fn name(&self) -> PyResult<&str> {
        Ok(self.node.get()?.name())
    }

    fn address(&self) -> PyResult<String> {
        Ok(self.node.get()?.address().to_string())
    }

    fn is_running(&self) -> bool {
        self.running().is_ok()
    }

    fn is_ready(&self) -> bool {
        self.node.get().is_ok_and(headcount::Node::is_ready)
    }

    fn members(&self) -> PyResult<Members> {
        Ok(Members(self.node.get()?.members()))
    }

    fn own(&self) -> PyResult<Option<Row>> {
        Ok(self.node.get()?.own().as_ref().map(Row::of))
    }

    fn store(&self) -> PyResult<Store> {
        Ok(Store(ProcessBound::new(self.node.get()?.clone())))
    }

    fn health(&self) -> PyResult<(String, usize, usize, usize, Option<&'static str>)> {
        let it = self.node.get()?.health();
        let cause = it.cause.map(|cause| cause.as_str());
        Ok((it.level.to_string(), it.present, it.suspect, it.missing, cause))
    }

    fn quorum(&self) -> PyResult<(bool, &'static str, usize, usize, Vec<String>)> {
        let it = self.node.get()?.quorum();
        Ok((it.is_majority(), it.basis().as_str(), it.heard(), it.of(), it.silent().to_vec()))
    }

    fn problems(&self) -> PyResult<Vec<(String, Option<String>, String)>> {
        Ok(self.node.get()?.problems().into_iter().map(|it| (it.kind, it.about, it.text)).collect())
    }

    fn reliability(&self) -> PyResult<Vec<(String, Reliability)>> {
        Ok(reliabilities(self.node.get()?.reliability()))
    }

    fn events(&self) -> PyResult<Source> {
        Ok(Source::stream(self.running()?.events().map(EventRow::of)))
    }

    fn watch(&self) -> PyResult<Source> {
        let mut watch = self.running()?.watch();
        watch.mark_changed();
        Ok(Source::stream(stream::unfold(watch, |mut watch| async {
            watch.changed().await.ok()?;
            let members = Members(watch.borrow_and_update().clone());
            Some((members, watch))
        })))
    }

    fn ready(&self) -> PyResult<Source> {
        self.run(|node| async move { node.ready().await })
    }

    fn wait_for(&self, count: usize) -> PyResult<Source> {
        self.run(|node| async move { node.wait_for(count).await.map(Members) })
    }

    fn set_tags(&self, tags: BTreeMap<String, String>) -> PyResult<Source> {
        self.run(|node| async move { node.set_tags(tags).await })
    }

    fn change_tags(&self, changes: BTreeMap<String, Option<String>>) -> PyResult<Source> {
        self.run(|node| async move { node.change_tags(changes).await })
    }

    fn set_serving(&self, state: &str) -> PyResult<Source> {
        let state = serving(state)?;
        self.run(|node| async move { node.set_serving(state).await })
    }

    fn set_seeds(&self, seeds: Vec<String>) -> PyResult<Source> {
        self.run(|node| async move { node.set_seeds(seeds).await })
    }

    fn call(&self, to: String, service: String, body: &[u8], repeatable: bool) -> PyResult<Source> {
        let (node, body) = (self.running()?.clone(), body.to_vec());
        let calls = Arc::clone(&self.calls);
        spawn(async move {
            let _permit = if to == node.name() { None } else { calls.acquire().await.ok() };
            let answer = match repeatable {
                true => node.try_call_repeatable(&to, &service, body).await,
                false => node.try_call(&to, &service, body).await,
            };
            answer.map(Vec::from).map_err(of_call)
        })
    }

    fn serve(&self, service: String) -> PyResult<Source> {
        service::serve(self.running()?.clone(), service)
    }

    fn campaign(&self, group: &str, lease: f64, fitness: i64) -> PyResult<Source> {
        let arbiter = lock(self.arbiter.get()?).clone();
        lead::campaign(self.running()?.clone(), arbiter, group, lease, fitness)
    }

    fn leader(&self, group: &str) -> PyResult<Option<LeaderRow>> {
        Ok(headcount_lead::leader(self.node.get()?, group).map(lead::row))
    }

    fn ask_to_resign(&self, group: &str) -> PyResult<Option<LeaderRow>> {
        let asked = headcount_lead::ask_to_resign(self.running()?, group);
        Ok(asked.map_err(crate::error::limit)?.map(lead::row))
    }

    /// Leaves within a time, if one is given, and stops. This goes on if the caller is cancelled.
    fn stop(&self, leave_within: Option<f64>) -> PyResult<Source> {
        let deadline = leave_within.map(|seconds| duration("timeout", seconds)).transpose()?;
        let (node, arbiter) = (self.node.get()?.clone(), lock(self.arbiter.get()?).take());
        let stopping = handle()?.spawn(async move {
            if let Some(deadline) = deadline {
                if let Some(arbiter) = &arbiter {
                    arbiter.hand_over().await;
                }
                node.leave(deadline).await;
            }
            drop(arbiter);
            node.shutdown().await;
        });
        spawn(async { Ok(stopping.await.is_ok()) })
    }
}
