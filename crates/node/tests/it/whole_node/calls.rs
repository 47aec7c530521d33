//! Calls: each runs at most once, only on the member that it names, and ends in time with a
//! truthful result.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use headcount::{CallError, CallFailure, Node};
use tokio::time::{Instant, sleep, timeout};

use super::world::{Process, World};
use super::{SECOND, numbers, value};

/// No call takes longer, whatever happens.
const CALL_TIME_MAX: Duration = Duration::from_secs(60);

const SERVICES: [&str; 8] = ["echo", "echo", "echo", "relay", "stuck", "fail", "panic", "unknown"];

/// All calls by their number. Each handler holds a clone.
#[derive(Clone, Default)]
pub(super) struct Log(Arc<Mutex<Vec<Record>>>);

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
        self.0.lock().expect("no check has failed")
    }

    /// Returns the body of a new call.
    fn begin(&self, caller: &Node, members: &[&str], bytes: usize) -> Bytes {
        let runs = members.iter().map(|member| (member.to_string(), 0)).collect();
        let mut records = self.records();
        records.push(Record { caller: caller.name().to_owned(), runs, runs_max: 1, fault: None });
        value([records.len() - 1, 0], bytes)
    }

    fn limit_runs(&self, body: &[u8], runs_max: usize) {
        self.records()[numbers(body)[0]].runs_max = runs_max;
    }

    /// A handler cannot fail the test itself, because the node catches its panics.
    fn record_run(&self, member: &str, call: &headcount::Call) {
        let record = &mut self.records()[numbers(&call.body)[0]];
        let knows_caller = call.caller.as_ref().is_some_and(|name| name.as_str() == record.caller);
        match record.runs.get_mut(member) {
            Some(runs) if knows_caller => *runs += 1,
            _ => record.fault = Some(format!("ran on {member}, called by {:?}", call.caller)),
        }
    }

    pub(super) fn check(&self) {
        for (number, Record { runs, runs_max, fault, .. }) in self.records().iter().enumerate() {
            assert_eq!(*fault, None, "call {number} to {runs:?}");
            assert!(runs.values().all(|runs| runs <= runs_max), "call {number} ran {runs:?}");
        }
    }

    pub(super) fn check_freed(&self) {
        assert_eq!(Arc::strong_count(&self.0), 1, "handlers outlive their stopped node");
    }
}

pub(super) fn serve(world: &World, process: &Process) {
    for service in ["echo", "relay", "stuck", "fail", "panic"] {
        let (log, node) = (world.calls.clone(), process.node.clone());
        process.node.try_serve(service, move |call| {
            log.record_run(node.name(), &call);
            let (log, node) = (log.clone(), node.clone());
            async move {
                match service {
                    "stuck" => match std::future::pending::<Infallible>().await {},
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
        Err(CallError::Service { failure, .. }) => match failure {
            CallFailure::Failed(text) => service == "fail" && text == "as asked",
            CallFailure::Panicked => service == "panic",
            _ => service == "unknown",
        },
        Err(_) => true,
    }
}

/// Calls the name of any process, also one that has long been replaced at its address.
pub(super) fn call_any(world: &mut World, caller: &Process) {
    let recent = world.pick(world.processes.len().min(8));
    let member = world.processes[world.processes.len() - 1 - recent].node.name().to_owned();
    // A call to the own node has no time limit unless the caller sets one.
    let (service, kind) = (SERVICES[world.pick(8)], world.pick(3));
    let kind = if member == caller.node.name() { 0 } else { kind };
    let (log, node) = (world.calls.clone(), caller.node.clone());
    let body = log.begin(&node, &[&member], [0, 0, 100_000][world.pick(3)]);
    world.spawn(async move {
        let call = async {
            match kind {
                0 => node.try_call_within(&member, service, body.clone(), SECOND).await,
                1 => node.try_call(&member, service, body.clone()).await,
                _ => {
                    log.limit_runs(&body, 2);
                    node.try_call_repeatable(&member, service, body.clone()).await
                }
            }
        };
        let limit = if kind == 0 { SECOND * 11 / 10 } else { CALL_TIME_MAX };
        let result = timeout(limit, call).await.expect("a call ends in time");
        assert!(is_truthful(service, &body, &result), "{service} of {member}: {result:?}");
        if result.is_err_and(|error| !error.may_have_run()) {
            log.limit_runs(&body, 0);
        }
    });
}

/// Calls all live members. Returns how many gave an answer.
async fn call_members(log: Log, node: Node, service: &str) -> usize {
    let (members, start) = (node.members(), Instant::now());
    let live = || members.iter().filter(|member| member.is_live());
    let names: Vec<&str> = live().map(|member| member.name().as_str()).collect();
    let body = log.begin(&node, &names, 0);
    let results = node.call_all(live(), service, body.clone(), SECOND).await;
    assert!(start.elapsed() < SECOND * 11 / 10 && results.len() == names.len());
    assert!(results.values().all(|result| is_truthful(service, &body, result)), "{results:?}");
    results.values().filter(|result| result.is_ok()).count()
}

pub(super) fn call_all(world: &mut World, caller: &Process) {
    let call = call_members(world.calls.clone(), caller.node.clone(), SERVICES[world.pick(8)]);
    world.spawn(async { _ = call.await });
}

/// Makes many calls to a handler that never answers.
pub(super) fn flood(world: &mut World, caller: &Process, count: usize) {
    let member = world.any_process();
    for _ in 0..count {
        let (log, node, member) = (world.calls.clone(), caller.node.clone(), Arc::clone(&member));
        let body = log.begin(&node, &[member.node.name()], 0);
        world.spawn(async move {
            let call = node.try_call_within(member.node.name(), "stuck", body.clone(), 5 * SECOND);
            if !call.await.expect_err("it never answers").may_have_run() {
                log.limit_runs(&body, 0);
            }
        });
    }
}

/// On a healthy network, other services answer at once although more calls are stuck than a node
/// has room for.
pub(super) async fn answer_while_handlers_are_stuck(world: &mut World) {
    let caller = world.any_process();
    flood(world, &caller, 300);
    sleep(SECOND).await;
    let running = world.running();
    for caller in &running {
        let start = Instant::now();
        let answers = call_members(world.calls.clone(), caller.node.clone(), "relay").await;
        assert_eq!(answers, running.len(), "answers to {caller}");
        assert!(start.elapsed() < SECOND / 10, "{caller} waited for {:?}", start.elapsed());
    }
}
