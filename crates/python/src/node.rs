//! A running node.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;

use futures_util::{StreamExt, stream};
use headcount::Doubt;
use headcount::NodeError;
use headcount::internal::{ForgetOutcome, NodeInternals};
use headcount::member::Tags;
use headcount::ownership::OwnershipChanges;
use headcount_arbiter::Elections;
use pyo3::prelude::*;

use crate::call::{Request, Scope};
use crate::error::{check_running, duration, invalid, of_node};
use crate::fork::{ProcessBound, lock};
use crate::heartbeat::{Reliability, reliabilities};
use crate::jobs::{self, Jobs};
use crate::lead::{self, LeaderRow};
use crate::members::{EventRow, Members, Row};
use crate::options::{Options, serving, with_ports};
use crate::ownership::{Assignment, Change, Ownership, with_tags};
use crate::runtime::{handle, spawn};
use crate::seed_port::SeedPorts;
use crate::service;
use crate::source::{Source, Value};
use crate::store::Store;

#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Node {
    node: ProcessBound<headcount::Node>,
    elections: ProcessBound<Option<Elections>>,
    /// Taken when the node stops.
    seed_ports: ProcessBound<Mutex<SeedPorts>>,
}

impl Node {
    pub(crate) async fn new(
        node: headcount::Node,
        seed_ports: SeedPorts,
        options: &Options,
    ) -> PyResult<Node> {
        match lead::elections(&node, options).await {
            Ok(elections) => Ok(Node {
                node: ProcessBound::new(node),
                elections: ProcessBound::new(elections),
                seed_ports: ProcessBound::new(Mutex::new(seed_ports)),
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

    fn ownership_changes(
        &self,
        tags: Tags,
        go_on_alone_after: Option<f64>,
    ) -> PyResult<OwnershipChanges> {
        let mut changes = self.running()?.watch_ownership(with_tags(tags));
        if let Some(seconds) = go_on_alone_after {
            changes = changes.go_on_alone_after(duration("go_on_alone_after", seconds)?);
        }
        Ok(changes)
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

    fn bound(&self) -> PyResult<(String, u16)> {
        let bound = self.node.get()?.bound();
        Ok((bound.ip().to_string(), bound.port()))
    }

    fn is_running(&self) -> bool {
        self.running().is_ok()
    }

    fn is_ready(&self) -> bool {
        self.node.get().is_ok_and(headcount::Node::is_ready)
    }

    fn is_ready_with_data(&self) -> bool {
        self.node.get().is_ok_and(headcount::Node::is_ready_with_data)
    }

    fn doubt(&self) -> Option<&'static str> {
        self.node.get().map_or(Some(Doubt::Excluded), headcount::Node::doubt).map(Doubt::as_str)
    }

    fn owns(&self, key: &[u8], tags: Tags) -> bool {
        self.node.get().is_ok_and(|node| node.owns(key, with_tags(tags)))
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

    fn assignment(&self, tags: Tags) -> PyResult<Assignment> {
        Ok(Assignment(self.node.get()?.assignment(with_tags(tags))))
    }

    fn watch_assignment(&self, tags: Tags) -> PyResult<Source> {
        Ok(Source::stream(self.running()?.watch_assignment(with_tags(tags)).map(Change)))
    }

    fn watch_ownership(&self, tags: Tags, go_on_alone_after: Option<f64>) -> PyResult<Source> {
        Ok(Source::stream(self.ownership_changes(tags, go_on_alone_after)?.map(Ownership)))
    }

    /// `grace` is only checked, so that a wrong value fails before any job starts.
    fn run_jobs(
        &self,
        keys: jobs::Keys,
        tags: Tags,
        require_quorum: bool,
        go_on_alone_after: Option<f64>,
        grace: f64,
    ) -> PyResult<(Jobs, Source)> {
        let grace = duration("grace", grace)?;
        let mut changes = self.ownership_changes(tags, go_on_alone_after)?;
        if require_quorum {
            changes = changes.require_quorum();
        }
        jobs::run(self.node.get()?.clone(), changes, keys, grace)
    }

    fn ready(&self) -> PyResult<Source> {
        self.run(|node| async move { node.ready().await })
    }

    fn ready_with_data(&self) -> PyResult<Source> {
        self.run(|node| async move { node.ready_with_data().await })
    }

    fn catching_up(&self) -> PyResult<Source> {
        self.run(|node| async move { Ok(node.catching_up().await) })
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
        let seeds = with_ports(&seeds)?;
        self.run(|node| async move { node.set_seeds(seeds).await })
    }

    fn forget(&self, name: String) -> PyResult<Source> {
        let node = self.running()?.clone();
        spawn(async move {
            let forgotten = node.forget_with_outcomes(vec![name]).await.map_err(of_node)?;
            forgotten.result.into_iter().try_for_each(|(name, outcome)| match outcome {
                ForgetOutcome::Forgotten => Ok(()),
                ForgetOutcome::Unknown => Err(of_node(NodeError::UnknownMember(name))),
                ForgetOutcome::Live => {
                    let problem =
                        format!("{name} is live; stop it, wait until it has failed, or call evict");
                    Err(invalid("member", problem))
                }
            })
        })
    }

    fn evict(&self, name: String, seconds: f64, reason: String) -> PyResult<Source> {
        let time = duration("duration", seconds)?;
        self.run(|node| async move { node.evict(&name, time, reason).await })
    }

    fn call(
        &self,
        to: String,
        service: String,
        body: &[u8],
        repeatable: bool,
        scope: Option<&Scope>,
    ) -> PyResult<Source> {
        Request::new(service, body, scope).send(self.running()?.clone(), to, repeatable)
    }

    fn call_all(
        &self,
        to: BTreeSet<String>,
        service: String,
        body: &[u8],
        timeout: f64,
        scope: Option<&Scope>,
    ) -> PyResult<Source> {
        let deadline = duration("timeout", timeout)?;
        Request::new(service, body, scope).send_to_all(self.running()?.clone(), to, deadline)
    }

    fn call_each(
        &self,
        to: BTreeSet<String>,
        service: String,
        body: &[u8],
        timeout: f64,
        scope: Option<&Scope>,
    ) -> PyResult<Source> {
        let deadline = duration("timeout", timeout)?;
        Ok(Request::new(service, body, scope).send_to_each(self.running()?, to, deadline))
    }

    fn serve(&self, service: String) -> PyResult<Source> {
        service::serve(self.running()?.clone(), service)
    }

    fn campaign(&self, group: &str, lease: f64, fitness: i64) -> PyResult<Source> {
        let elections = self.elections.get()?.as_ref();
        lead::campaign(self.running()?.clone(), elections, group, lease, fitness)
    }

    fn leader(&self, group: &str) -> PyResult<Option<LeaderRow>> {
        Ok(headcount_lead::leader(self.node.get()?, group).map(lead::row))
    }

    fn ask_to_resign(&self, group: &str) -> PyResult<Option<LeaderRow>> {
        let asked = headcount_lead::ask_to_resign(self.running()?, group);
        Ok(asked.map_err(crate::error::limit)?.map(lead::row))
    }

    /// Leaves within a time, if one is given, and stops. This goes on if the caller is cancelled.
    /// Yields whether the last writes were delivered.
    fn stop(&self, leave_within: Option<f64>) -> PyResult<Source> {
        let deadline = leave_within.map(|seconds| duration("timeout", seconds)).transpose()?;
        let node = self.node.get()?.clone();
        let elections = self.elections.get()?.clone();
        let seed_ports = std::mem::take(&mut *lock(self.seed_ports.get()?));
        let stopping = handle()?.spawn(async move {
            let mut writes_delivered = false;
            if let Some(deadline) = deadline.filter(|_| node.condition().running) {
                node.note_stop_signal();
                if let Some(elections) = elections {
                    elections.hand_over().await;
                }
                writes_delivered = node.leave(deadline).await.writes_delivered;
            }
            node.shutdown().await;
            seed_ports.close().await;
            writes_delivered
        });
        spawn(async { Ok(stopping.await.unwrap_or(false)) })
    }
}
