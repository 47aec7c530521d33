//! Connects the rounds of one map or job runner to its node.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use headcount_state::Time;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::task::coop::unconstrained;
use tracing::{Level, Span};

use super::history::History;
use super::lock;
use super::own_keys::OwnershipChanges;
use super::rounds::{Rounds, Sight, Step};
use super::term::Term;
use crate::base::task::{boxed, message_of};
use crate::published::Shared;
use crate::published::drops::DropReason;
use crate::rpc::client::Requester;

pub(super) struct Holder {
    state: Mutex<State>,
    has_values: bool,
    /// Notified at each event, and at each change of any map or runner of this node.
    pub(super) changed: Arc<Notify>,
    /// Every poll of the stream uses this waker, which notifies `changed`.
    waker: Waker,
    pub(super) shared: Arc<Shared>,
    pub(super) requester: Arc<Requester>,
    pub(super) span: Span,
    /// They end with the holder.
    tasks: Mutex<JoinSet<()>>,
}

struct State {
    changes: OwnershipChanges,
    term: Option<Arc<Term>>,
    /// Counts the terms.
    terms: u64,
    rounds: Rounds,
    history: Arc<History>,
}

struct Signal(Arc<Notify>);

impl Wake for Signal {
    fn wake(self: Arc<Self>) {
        self.0.notify_waiters();
    }
}

impl Holder {
    pub(super) fn new(
        changes: OwnershipChanges,
        has_values: bool,
        changed: Arc<Notify>,
        requester: Arc<Requester>,
    ) -> Holder {
        let mut rounds = Rounds::new(changes.own(), changes.requires_quorum());
        if !has_values {
            rounds.expect_entries();
        }
        let permit = Arc::clone(rounds.permit());
        let history =
            Arc::new(History { permit, term: None, first: 0, steps: Vec::new(), has_ended: false });
        Holder {
            has_values,
            waker: Waker::from(Arc::new(Signal(Arc::clone(&changed)))),
            changed,
            shared: Arc::clone(changes.shared()),
            requester,
            span: changes.span().clone(),
            tasks: Mutex::default(),
            state: Mutex::new(State { changes, term: None, terms: 0, rounds, history }),
        }
    }

    pub(super) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        let runtime = lock(&self.state).changes.runtime().clone();
        lock(&self.tasks).spawn_on(boxed(task), &runtime);
    }

    /// Follows the node first, so it notices a loss even if no other task has run since a stall.
    pub(super) fn read(&self) -> Arc<History> {
        let state = &mut *lock(&self.state);
        self.follow(state);
        Arc::clone(&state.history)
    }

    /// Follows the node, and returns the time until the next check is due. `None` once the holder has
    /// ended.
    pub(super) fn check(&self) -> Option<Duration> {
        let state = &mut *lock(&self.state);
        self.follow(state);
        (!state.history.has_ended).then(|| state.changes.check_at().since(self.shared.now()))
    }

    /// What the last reading has found. It may be a moment old, so it allows no use of a value.
    pub(super) fn last_read(&self) -> Arc<History> {
        Arc::clone(&lock(&self.state).history)
    }

    /// Asks the present rounds. `None` once the holder has ended.
    pub(super) fn look<R>(&self, look: impl FnOnce(&mut Rounds) -> R) -> Option<R> {
        let state = &mut *lock(&self.state);
        self.follow(state);
        (!state.history.has_ended).then(|| look(&mut state.rounds))
    }

    /// Gives the rounds an input. Also returns the history just after it.
    pub(super) fn change<R>(
        &self,
        change: impl FnOnce(&mut Rounds) -> R,
    ) -> Option<(R, Arc<History>)> {
        let state = &mut *lock(&self.state);
        self.follow(state);
        let result = (!state.history.has_ended).then(|| change(&mut state.rounds))?;
        state.rounds.advance();
        self.publish(state);
        Some((result, Arc::clone(&state.history)))
    }

    /// Takes all keys away for good.
    pub(super) fn end(&self) {
        self.end_locked(&mut lock(&self.state));
    }

    /// All entries have seen the steps before this one.
    pub(super) fn forget_before(&self, end: usize) {
        let state = &mut *lock(&self.state);
        let history = Arc::make_mut(&mut state.history);
        history.steps.drain(..end - history.first);
        history.first = end;
    }

    /// Waits for a notification of `changed`, or until a time. Any executor can poll it.
    pub(super) async fn wait(&self, changed: impl Future<Output = ()>, until: Option<Time>) {
        wait(&self.requester, changed, until.map(|at| at.since(self.shared.now()))).await;
    }

    fn follow(&self, state: &mut State) {
        if state.history.has_ended {
            return;
        }
        match catch_unwind(AssertUnwindSafe(|| self.follow_node(state))) {
            Ok(true) => self.publish(state),
            Ok(false) => self.end_locked(state),
            Err(panic) => {
                // Not a `Problem`: only a change of the program ends it.
                tracing::event!(
                    parent: &self.span,
                    Level::ERROR,
                    panic = message_of(&*panic),
                    "the function that selects the members has panicked, so all jobs end and all values \
                     are dropped; this node keeps its keys until it drains or leaves"
                );
                self.end_locked(state);
            }
        }
    }

    /// Reads the stream to its present end. Returns false if the node has stopped.
    fn follow_node(&self, state: &mut State) -> bool {
        let State { changes, term, terms, rounds, history } = state;
        loop {
            // Otherwise tokio would hide events from a task that has used up its budget.
            let next =
                pin!(unconstrained(poll_fn(|context| changes.poll_with_term(context, term))));
            let step = match next.poll(&mut Context::from_waker(&self.waker)) {
                Poll::Ready(None) => return false,
                Poll::Ready(step) => step,
                Poll::Pending => None,
            };
            let reading = self.shared.read();
            let (now, is_last) = (reading.now(), step.is_none());
            if is_last && rounds.touch(now, &reading.members) {
                return true;
            }
            if history.term.as_ref().map(Arc::as_ptr) != term.as_ref().map(Arc::as_ptr) {
                Arc::make_mut(history).term.clone_from(term);
                *terms += 1;
            }
            rounds.follow(Sight {
                now,
                members: &reading.members,
                select: changes.select(),
                term: term.as_ref().map(|_| *terms),
                goes_on_alone: term.is_some() && changes.goes_on_alone(),
                detection_time: reading.report.parameters.detection_time,
                kept: step.and_then(|step| step.kept),
            });
            // A new term, a question or a timer may be due.
            self.changed.notify_waiters();
            if is_last {
                return true;
            }
        }
    }

    fn publish(&self, State { rounds, history, .. }: &mut State) {
        for peer in rounds.skipped.drain(..) {
            // Not a `Problem`: the wait is over.
            tracing::event!(
                parent: &self.span,
                Level::WARN,
                member = %peer,
                "{peer} is live, but has not answered for three detection times, so this node takes its \
                 keys without that member's release; check the link between the two"
            );
        }
        if !rounds.steps.is_empty() || !Arc::ptr_eq(rounds.permit(), &history.permit) {
            let history = Arc::make_mut(history);
            history.permit = Arc::clone(rounds.permit());
            history.steps.extend(rounds.steps.drain(..).filter(|_| self.has_values));
            self.changed.notify_waiters();
        }
    }

    fn end_locked(&self, state: &mut State) {
        if !state.history.has_ended {
            state.rounds = Rounds::new(state.changes.own(), false);
            state.rounds.steps.push(Step::Outdated(DropReason::Stopped));
            Arc::make_mut(&mut state.history).has_ended = true;
            self.publish(state);
        }
    }
}

/// As [`Holder::wait`], for a task that must not keep its holder alive.
pub(super) async fn wait(
    requester: &Requester,
    changed: impl Future<Output = ()>,
    time: Option<Duration>,
) {
    let Some(time) = time else { return changed.await };
    tokio::select! {
        // A timer panics once the node's runtime has shut down, which also ends the events.
        biased;
        () = changed => {}
        () = requester.sleep(time) => {}
    }
}
