//! Calls: each runs at most once, only on the member that it names, and ends in time with a
//! truthful result.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use headcount::{CallError, CallFailure, Node};
use tokio::time::{Instant, sleep, timeout};

use crate::SECOND;
use crate::hosts::Process;
use crate::members::is_host;
use crate::setup::Random;
use crate::world::{World, ensure, numbers, value};

const SERVICES: [&str; 8] = ["echo", "echo", "echo", "relay", "stuck", "fail", "panic", "unknown"];

/// All calls by their number. Each handler holds a clone.
#[derive(Clone, Default)]
pub(crate) struct Log(Arc<Mutex<Vec<Record>>>);

#[derive(Debug)]
struct Record {
    caller: String,
    /// The members that may run the handler, each with how often it did.
    runs: BTreeMap<String, usize>,
    runs_max: usize,
    /// A member ran the handler that must not, or was told a wrong caller.
    fault: Option<String>,
}

impl Log {
    fn records(&self) -> MutexGuard<'_, Vec<Record>> {
        self.0.lock().expect("no handler panics with the lock")
    }

    /// Returns the body of a new call.
    pub(crate) fn begin(&self, caller: &Node, members: &[&str], bytes: usize) -> Bytes {
        let runs = members.iter().map(|member| (member.to_string(), 0)).collect();
        let mut records = self.records();
        records.push(Record { caller: caller.name().to_owned(), runs, runs_max: 1, fault: None });
        value([records.len() - 1, 0], bytes)
    }

    fn limit_runs(&self, body: &[u8], runs_max: usize) {
        self.records()[numbers(body)[0]].runs_max = runs_max;
    }

    fn record_run(&self, member: &str, call: &headcount::Call) {
        let record = &mut self.records()[numbers(&call.body)[0]];
        let knows_caller = call.caller.as_ref().is_some_and(|name| name.as_str() == record.caller);
        match record.runs.get_mut(member) {
            Some(runs) if knows_caller => *runs += 1,
            _ => record.fault = Some(format!("ran on {member}, called by {:?}", call.caller)),
        }
    }

    pub(crate) fn check(&self, world: &World) {
        for record in self.records().iter() {
            let is_right =
                record.fault.is_none() && record.runs.values().all(|it| *it <= record.runs_max);
            ensure!(world, Calls, is_right, "{record:?}");
        }
    }

    pub(crate) fn is_freed(&self) -> bool {
        Arc::strong_count(&self.0) == 1
    }
}

pub(crate) fn serve(world: &World, process: &Process) {
    for service in SERVICES[2..7].iter().copied().filter(|_| world.setup.has_calls) {
        let (log, node) = (world.calls.clone(), process.node.clone());
        process.node.try_serve(service, move |call| {
            log.record_run(node.name(), &call);
            let (log, node) = (log.clone(), node.clone());
            async move {
                match service {
                    "stuck" => std::future::pending().await,
                    "fail" => Err("as asked".to_owned()),
                    // Unlike `panic!`, this prints nothing.
                    "panic" => std::panic::resume_unwind(Box::new(())),
                    "relay" => {
                        let caller = call.caller.as_ref().map_or("", |name| name.as_str());
                        let _ = node.call(caller, "echo", log.begin(&node, &[caller], 0)).await;
                        Ok(call.body)
                    }
                    _ => Ok(call.body),
                }
            }
        });
    }
}

/// Whether a result may come from this service.
fn is_truthful(service: &str, body: &Bytes, result: &Result<Bytes, CallError>) -> bool {
    match result {
        Ok(answer) => ["echo", "relay"].contains(&service) && answer == body,
        Err(CallError::Service { failure: CallFailure::Failed(text), .. }) => {
            service == "fail" && text == "as asked"
        }
        Err(CallError::Service { failure: CallFailure::Panicked, .. }) => service == "panic",
        Err(CallError::Service { .. }) => service == "unknown",
        Err(_) => true,
    }
}

pub(crate) fn act(world: &Rc<World>, caller: &Process, random: &mut Random) {
    // Also the name of a process that has long been replaced at its address.
    let processes = world.processes.borrow();
    let member = &processes[processes.len() - 1 - random.below(processes.len().min(8))];
    let (node, member, service) =
        (caller.node.clone(), member.node.name().to_owned(), random.pick(&SERVICES));
    let (kind, bytes) = (random.below(3), random.pick(&[0, 0, 100_000]));
    match random.below(26) {
        0 => flood(world, &node, &member, 60),
        1..4 => world.spawn(async move |world| _ = call_all(world, &node, service).await),
        _ => {
            world.spawn(async move |world| call(world, &node, &member, service, kind, bytes).await)
        }
    }
}

async fn call(world: &World, node: &Node, member: &str, service: &str, kind: usize, bytes: usize) {
    // A call to the own node has no time limit unless the caller sets one.
    let kind = if member == node.name() { 0 } else { kind };
    let body = world.calls.begin(node, &[member], bytes);
    let call = async {
        match kind {
            0 => node.try_call_within(member, service, body.clone(), SECOND).await,
            1 => node.try_call(member, service, body.clone()).await,
            _ => {
                world.calls.limit_runs(&body, 2);
                node.try_call_repeatable(member, service, body.clone()).await
            }
        }
    };
    let result =
        timeout(if kind == 0 { SECOND * 11 / 10 } else { 4 * world.settle_time() }, call).await;
    let is_right = result.as_ref().is_ok_and(|result| is_truthful(service, &body, result));
    ensure!(
        world,
        Calls,
        is_right,
        "{service} of {member}, by {}: {:?}",
        node.name(),
        result.as_ref().map(|it| it.as_ref().err())
    );
    if result.is_ok_and(|result| result.is_err_and(|error| !error.may_have_run())) {
        world.calls.limit_runs(&body, 0);
    }
}

/// Calls all live hosts. Returns how many gave an answer.
async fn call_all(world: &World, node: &Node, service: &str) -> usize {
    let (members, began) = (node.members(), Instant::now());
    let live = || members.live().filter(|member| is_host(member));
    let names: Vec<&str> = live().map(|member| member.name().as_str()).collect();
    let body = world.calls.begin(node, &names, 0);
    let results = node.call_all(live(), service, body.clone(), SECOND).await;
    let is_whole = began.elapsed() < SECOND * 11 / 10 && results.len() == names.len();
    let is_right = results.values().all(|result| is_truthful(service, &body, result));
    ensure!(world, Calls, is_whole && is_right, "{service} of all: {results:?}");
    results.values().flatten().count()
}

/// Makes many calls to a handler that never answers.
fn flood(world: &Rc<World>, caller: &Node, member: &str, count: usize) {
    for _ in 0..count {
        let (node, member) = (caller.clone(), member.to_owned());
        world.spawn(async move |world| {
            let body = world.calls.begin(&node, &[&member], 0);
            let result = node.try_call_within(&member, "stuck", body.clone(), 5 * SECOND).await;
            if !result.expect_err("it never answers").may_have_run() {
                world.calls.limit_runs(&body, 0);
            }
        });
    }
}

/// In a healthy cluster, other services answer at once although more calls are stuck than a node has
/// room for.
pub(crate) async fn answer_beside_stuck(world: &Rc<World>, all: &[Rc<Process>]) {
    flood(world, &all[0].node, all[1].node.name(), 300);
    sleep(SECOND).await;
    for caller in all {
        let began = Instant::now();
        let answers = call_all(world, &caller.node, "relay").await;
        let is_quick = answers == all.len() && began.elapsed() < SECOND / 10;
        ensure!(
            world,
            Calls,
            is_quick,
            "{caller} has {answers} answers after {:?}",
            began.elapsed()
        );
    }
}
