//! A subscription that never delivers a message from before its start.
//!
//! Messages carry no time, and the store's subscription skips only those that this node already
//! has. That is not enough for an agent that has just restarted or is cut off: it gets the last 64
//! messages of each member later. So this subscription first fetches a member's keys from that
//! member, and skips all its messages up to then. Only a process that has started after the
//! subscription needs no fetch.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt;
use headcount::internal::StoreInternals;
use headcount::store::{Changes, Published};
use headcount::{Member, Members, Name, Node};
use headcount_state::Time;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::departures::{CHECK_INTERVAL, Departures};
use super::services::handler_time;
use crate::agent::handlers::feed::unix_ms;
use crate::api::messaging::{Payload, TopicEvent};

/// At most this many members are asked at once, which leaves connections for other requests.
const FETCHES_MAX: usize = 32;

/// The pause after a fetch that has failed.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The subscription begins after this time, even if some members have not answered.
const START_DEADLINE: Duration = Duration::from_secs(3);

/// A start time that is further in the future comes from a wrong clock, and proves nothing.
const CLOCK_SKEW_MS: u64 = 1_000;

pub(super) struct Subscription {
    node: Node,
    messages: Changes<Published>,
    members: watch::Receiver<Members>,
    departures: Departures,
    /// When departures are reported next. A partition causes many at once.
    report_at: Instant,
    started: Time,
    /// `None` once the subscriber has been told of the start.
    start_deadline: Option<Instant>,
    /// The members whose further messages are new.
    current: BTreeSet<Name>,
    fetching: BTreeSet<Name>,
    /// Each task returns a member's name, and whether this node has all its earlier messages.
    fetches: JoinSet<(Name, bool)>,
    turns: Arc<Semaphore>,
    ready: VecDeque<TopicEvent>,
}

impl Subscription {
    pub(super) fn new(node: &Node, topic: &str) -> Subscription {
        let members = node.watch();
        let departures = Departures::new(node, members.borrow().clone());
        let mut subscription = Subscription {
            node: node.clone(),
            messages: node.store().subscribe_with_old_messages(topic),
            members,
            departures,
            report_at: Instant::now(),
            started: node.now(),
            start_deadline: Some(Instant::now() + START_DEADLINE),
            current: Name::new(node.name()).into_iter().collect(),
            fetching: BTreeSet::new(),
            fetches: JoinSet::new(),
            turns: Arc::new(Semaphore::new(FETCHES_MAX)),
            ready: VecDeque::new(),
        };
        subscription.follow_members();
        subscription
    }

    /// The next event. `None` once the node has stopped.
    pub(super) async fn next(&mut self) -> Option<TopicEvent> {
        loop {
            let has_begun = |at: &mut Instant| self.fetching.is_empty() || *at <= Instant::now();
            if self.start_deadline.take_if(has_begun).is_some() {
                return Some(TopicEvent::Subscribed { member: self.node.name().to_owned() });
            }
            let start_deadline = self.start_deadline;
            if start_deadline.is_none() && !self.ready.is_empty() {
                return self.ready.pop_front();
            }

            tokio::select! {
                biased;
                Some(Ok((name, has_all))) = self.fetches.join_next() => {
                    self.read(None);
                    self.fetching.remove(&name);
                    if has_all {
                        self.current.insert(name);
                    } else {
                        // The member may have returned meanwhile.
                        self.follow_members();
                    }
                }
                () = sleep_until(self.report_at) => self.report_departures(),
                changed = self.members.changed() => {
                    changed.ok()?;
                    self.follow_members();
                }
                () = sleep_until(start_deadline.unwrap_or_else(Instant::now)), if start_deadline.is_some() => {}
                message = self.messages.next() => self.read(Some(message?)),
            }
        }
    }

    fn report_departures(&mut self) {
        self.report_at = Instant::now() + CHECK_INTERVAL;
        let members = self.departures.take();
        if !members.is_empty() {
            self.read(None);
            self.ready.push_back(TopicEvent::Gap { members });
        }
    }

    /// Starts to fetch from the live members that are not current.
    fn follow_members(&mut self) {
        let members = self.members.borrow_and_update().clone();
        self.departures.follow(&members);
        // Unread messages of a member that is gone are still new.
        if self.current.len() > 2 * members.len() {
            self.read(None);
            self.current.retain(|name| members.get(name.as_str()).is_some());
        }
        for member in members.others() {
            let name = member.name();
            if self.current.contains(name) || self.fetching.contains(name) {
                continue;
            }
            if self.has_started_later(member, unix_ms()) {
                self.current.insert(name.clone());
            } else {
                self.fetching.insert(name.clone());
                self.fetches.spawn(fetch(self.node.clone(), name.clone(), Arc::clone(&self.turns)));
            }
        }
    }

    /// A generation begins as the start time of the process in Unix milliseconds, and each
    /// refutation adds only one.
    fn has_started_later(&self, member: &Member, now_ms: u64) -> bool {
        // The wall clock may have been corrected since the start.
        let age_ms = self.node.now().as_millis().saturating_sub(self.started.as_millis());
        let since_start = now_ms.saturating_sub(age_ms)..now_ms + CLOCK_SKEW_MS;
        // The age of the member's record depends on no wall clock, but begins anew with each
        // refutation.
        since_start.contains(&member.life().generation) && member.since() >= self.started
    }

    /// Reads all messages that have arrived, beginning with `first`.
    fn read(&mut self, mut first: Option<Published>) {
        let mut skipped: BTreeMap<Name, u64> = BTreeMap::new();
        let mut skip = |member, count| {
            let total = skipped.entry(member).or_default();
            *total = total.saturating_add(count);
        };

        while let Some(item) = first.take().or_else(|| self.messages.next().now_or_never()?) {
            let (Published::Message { member, .. } | Published::Missed { member, .. }) = &item;
            // The keys of a new member can arrive before the next snapshot of the members.
            let is_new = self.current.contains(member)
                || self
                    .node
                    .member(member.as_str())
                    .is_some_and(|it| self.has_started_later(&it, unix_ms()));
            match item {
                Published::Message { member, content } if is_new => {
                    let member = member.to_string();
                    let payload = Payload::new(&content);
                    self.ready.push_back(TopicEvent::Message { member, payload });
                }
                Published::Missed { member, count } if is_new => {
                    let member = Some(member.to_string());
                    self.ready.push_back(TopicEvent::Missed { member, count });
                }
                Published::Message { member, .. } => skip(member, 1),
                Published::Missed { member, count } => skip(member, count),
            }
        }

        let report = |(member, count): (Name, u64)| TopicEvent::Skipped {
            member: member.to_string(),
            count,
        };
        self.ready.extend(skipped.into_iter().map(report));
    }
}

/// Asks a member for its keys for as long as it is live. Returns whether this node has them.
async fn fetch(node: Node, name: Name, turns: Arc<Semaphore>) -> (Name, bool) {
    let mut in_cluster_since = Instant::now();
    while node.members().get(name.as_str()).is_some_and(Member::is_live) {
        let turn = turns.acquire().await;
        let limit = handler_time(&node);
        if timeout(limit, node.store().refresh_from(&name)).await == Ok(true) {
            return (name, true);
        }
        drop(turn);
        if node.condition().isolated {
            in_cluster_since = Instant::now();
        } else if in_cluster_since.elapsed() >= 2 * limit {
            // The member is live after the detection time, so only the direct path is broken, and
            // gossip has delivered its keys.
            return (name, true);
        }
        sleep(RETRY_INTERVAL).await;
    }
    (name, false)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use headcount::testing::Cluster;

    use super::*;
    use crate::api::LEAVE_DEADLINE;

    const SECOND: Duration = Duration::from_secs(1);

    /// The events of a subscription within half a minute, after `subscribed`.
    async fn collect(mut subscription: Subscription) -> Vec<TopicEvent> {
        let mut events = Vec::new();
        let read = async {
            while let Some(event) = subscription.next().await {
                events.push(event);
            }
        };
        let _ = timeout(30 * SECOND, read).await;
        events.split_off(1)
    }

    /// What n0 gets if it is cut off for `outage`, while n3 publishes a message and leaves.
    async fn after_leave(outage: Duration, restarts: bool) -> Vec<TopicEvent> {
        let mut cluster = Cluster::start(4).await;
        let events = tokio::spawn(collect(Subscription::new(cluster.node("n0"), "t")));
        sleep(5 * SECOND).await;
        let heals_at = Instant::now() + outage;
        if !outage.is_zero() {
            cluster.cut(["n0"], ["n1", "n2", "n3"]);
        }
        cluster.node("n3").store().publish("t", "x").unwrap();
        cluster.node("n3").leave(LEAVE_DEADLINE).await;
        cluster.kill("n3").await;
        if restarts {
            sleep(SECOND / 10).await;
            cluster.add("n3", |builder| builder).await;
        }
        sleep_until(heals_at).await;
        cluster.heal();
        events.await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_leave_or_a_restart_causes_a_gap_only_during_an_outage() {
        for restarts in [false, true] {
            let events = after_leave(Duration::ZERO, restarts).await;
            assert_matches!(&events[..], [TopicEvent::Message { .. }]);
            for seconds in [3, 8, 15] {
                let events = after_leave(seconds * SECOND, restarts).await;
                let is_gap = |it: &TopicEvent| matches!(it, TopicEvent::Gap { members } if members.contains("n3"));
                assert!(events.iter().any(is_gap), "{seconds} s, {restarts}: {events:?}");
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_clock_step_makes_no_old_member_look_new() {
        let mut cluster = Cluster::start(2).await;
        sleep(10 * SECOND).await;
        let subscription = Subscription::new(cluster.node("n0"), "t");
        sleep(10 * SECOND).await;
        cluster.add("n2", |builder| builder).await;
        cluster.agreement().await;
        // The wall clock steps to this time after the member's start.
        let looks_new = |name: &str, uptime_ms: u64| {
            let member = cluster.node("n0").member(name).unwrap();
            subscription.has_started_later(&member, member.life().generation + uptime_ms)
        };
        assert!(looks_new("n2", 1_000));
        assert!(!looks_new("n2", 600_000), "only its record is new, as after a refutation");
        assert!(!looks_new("n1", 1_000), "its record is older than the subscription");
    }

    #[tokio::test(start_paused = true)]
    async fn a_crash_causes_one_gap() {
        let mut cluster = Cluster::start(3).await;
        let subscription = Subscription::new(cluster.node("n0"), "t");
        cluster.kill("n2").await;
        let events = collect(subscription).await;
        assert_matches!(&events[..], [TopicEvent::Gap { .. }]);
    }

    #[tokio::test(start_paused = true)]
    async fn messages_that_are_gone_before_their_publisher_is_reached_are_counted() {
        let cluster = Cluster::start(3).await;
        cluster.cut(["n0"], ["n1", "n2"]);
        let events = tokio::spawn(collect(Subscription::new(cluster.node("n0"), "t")));
        let store = cluster.node("n1").store();
        store.publish("t", "x").unwrap();
        sleep(6 * SECOND).await;
        (0..64).for_each(|_| store.publish("other", "x").unwrap());
        cluster.heal();
        let events = events.await.unwrap();
        assert_matches!(&events[..], [TopicEvent::Skipped { count: 1, .. }]);
    }
}
