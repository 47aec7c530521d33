//! Finds members that answer datagrams while the streams to them keep failing.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{MemberId, Status, rough_duration};
use headcount_swim::Engine;
use tokio::time::Instant;

use crate::base::clock::Clock;
use crate::diagnosis::{Problem, ProblemKind, ProblemReporter};
use crate::transport::meter::{Meter, PACKET_BYTES};

/// The faults of at most this many addresses are remembered.
const ADDRESSES_MAX: usize = 64;

/// Failures are a problem once they have lasted this many periods.
const LASTING_PERIODS: u32 = 15;

/// A fault is over when no stream has failed for this many stream timeouts.
const QUIET_TIMEOUTS: u32 = 3;

/// What became of a stream that this node opened.
#[derive(Debug)]
pub(crate) struct Dialled {
    pub(crate) to: SocketAddr,
    pub(crate) began: Instant,
    pub(crate) outcome: Outcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    /// No connection opened, for this reason.
    NotOpened(String),
    /// The connection opened, and then timed out before any large packet arrived.
    Stalled,
    /// The connection opened. The size of the largest message, or part of a message, that is known
    /// to have arrived.
    Opened { largest_bytes: usize },
}

impl Outcome {
    /// The outcome of a connection that timed out although the peer needs no time to answer.
    pub(crate) fn of_timeout(meter: &Meter) -> Outcome {
        if meter.has_received_large_packet() || meter.stalls_at().is_some() {
            Outcome::Opened { largest_bytes: meter.received_bytes() }
        } else {
            Outcome::Stalled
        }
    }
}

#[derive(Debug)]
pub(crate) struct StreamFaults {
    faults: BTreeMap<SocketAddr, Fault>,
    quiet: Duration,
    problem: ProblemReporter,
}

/// Streams to one member that failed one after the other, in the same way.
#[derive(Debug)]
struct Fault {
    member: MemberId,
    latest: Outcome,
    count: u32,
    since: Instant,
    last: Instant,
}

impl Fault {
    fn is_stall(&self) -> bool {
        matches!(self.latest, Outcome::Stalled)
    }
}

impl StreamFaults {
    pub(crate) fn new(stream_timeout: Duration, problem: ProblemReporter) -> StreamFaults {
        StreamFaults { faults: BTreeMap::new(), quiet: stream_timeout * QUIET_TIMEOUTS, problem }
    }

    pub(crate) fn record(&mut self, dialled: Dialled, engine: &Engine, clock: Clock) {
        let Dialled { to, began, outcome } = dialled;
        if let Outcome::Opened { largest_bytes } = outcome {
            // Small messages pass an MTU black hole.
            let is_over = |fault: &Fault| !fault.is_stall() || largest_bytes > PACKET_BYTES;
            if self.faults.get(&to).is_some_and(is_over) {
                self.faults.remove(&to);
            }
            return;
        }
        // The streams to a silent member fail too. That is for the failure detector to judge.
        let lately = clock.at(began) - engine.config().longest_period();
        let mut heard = engine.contacts().filter(|(_, heard)| heard.at >= lately).map(|(id, _)| id);
        let Some(member) = heard.find(|id| engine.table().peer_address(*id) == Some(to)) else {
            return;
        };
        let new = Fault { member, latest: outcome, count: 1, since: began, last: Instant::now() };
        let has_room = self.faults.len() < ADDRESSES_MAX;
        match self.faults.get_mut(&to) {
            // One outage, or one pause of this process, ends all streams that are open.
            Some(old) if began < old.last => {}
            Some(old) if old.member == member && old.is_stall() == new.is_stall() => {
                *old = Fault { count: old.count.saturating_add(1), since: old.since, ..new };
            }
            Some(old) => *old = new,
            None if has_room => _ = self.faults.insert(to, new),
            None => {}
        }
    }

    /// Forgets the faults that are over, and reports the one that has lasted longest.
    pub(crate) fn report(&mut self, now: Instant, engine: &Engine) {
        self.faults.retain(|address, fault| {
            let record = engine.table().get(fault.member);
            let is_there = record.is_some_and(|record| {
                record.claim.status() == Status::Alive && record.attributes.address == *address
            });
            is_there && now.saturating_duration_since(fault.last) < self.quiet
        });
        let span = engine.config().period * LASTING_PERIODS;
        // A member that is heard but answers no ping has a larger problem, which `unreachable`
        // reports. Connections over a lossy link fail too, and opening a port would not help.
        let answers = |fault: &Fault| {
            engine.member(fault.member).is_some_and(|it| !it.is_unreachable())
                && engine.lossy_links().all(|(id, _)| id != fault.member)
        };
        let lasts =
            |fault: &Fault| fault.count > 1 && fault.last - fault.since >= span && answers(fault);
        let lasting = || self.faults.iter().filter(|(_, fault)| lasts(fault));
        let longest = lasting().min_by_key(|(_, fault)| fault.since);
        self.problem.set(longest.and_then(|(address, fault)| {
            let name = &engine.table().get(fault.member)?.attributes.name;
            Some(problem(*address, fault, lasting().count() - 1).about(name))
        }));
    }
}

fn problem(address: SocketAddr, fault: &Fault, others: usize) -> Problem {
    let span = rough_duration(fault.last - fault.since);
    let others = match others {
        0 => String::new(),
        1 => ", and streams to 1 other member fail too".to_owned(),
        _ => format!(", and streams to {others} other members fail too"),
    };
    match &fault.latest {
        Outcome::NotOpened(reason) => ProblemKind::NoStreams.public(format!(
                "it answers pings, but no connection to {address} has opened for {span} ({reason}){others}"
            ),
            format!(
                "check that firewalls let TCP reach port {}, or large values and calls do not arrive; a very slow \
                 link also causes timeouts",
                address.port()
            ),
        ),
        _ => ProblemKind::Mtu.public(format!(
                "it answers pings and accepts connections, but transfers have stalled for {span}{others}: the \
                 network probably drops large packets (an MTU black hole)"
            ),
            "lower the MTU of the hosts' interfaces, or let ICMP \"packet too big\" messages pass",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::diagnosis::ReportedProblems;
    use crate::driver::publisher::tests::engine_with_peers;

    const SECOND: Duration = Duration::from_secs(1);
    const CLOSED: Outcome = Outcome::NotOpened(String::new());
    const STALLED: Outcome = Outcome::Stalled;

    /// The problem `quiet_s` after these streams to each peer, which are given with their first and
    /// last second. The peers answer until second 100.
    async fn problem_after(
        peers: u16,
        streams: &[(u32, u32, Outcome)],
        quiet_s: u32,
    ) -> Option<Problem> {
        let (clock, start, problems) =
            (Clock::start(), Instant::now(), ReportedProblems::default());
        let engine = engine_with_peers(peers, clock.now() + SECOND * 100);
        let mut faults = StreamFaults::new(SECOND * 10, problems.reporter());
        for (began_s, ended_s, outcome) in streams {
            tokio::time::sleep_until(start + SECOND * *ended_s).await;
            for member in engine.members() {
                let (to, began) = (member.address(), start + SECOND * *began_s);
                faults.record(Dialled { to, began, outcome: outcome.clone() }, &engine, clock);
            }
        }
        faults.report(Instant::now() + SECOND * quiet_s, &engine);
        problems.list().pop()
    }

    #[tokio::test(start_paused = true)]
    async fn successive_failures_of_one_kind_are_a_problem_after_15_periods_if_the_member_answers()
    {
        for (streams, expected) in [
            ([(0, 3, CLOSED), (3, 15, CLOSED)], Some("no_streams")),
            ([(0, 3, STALLED), (9, 15, STALLED)], Some("mtu")),
            ([(0, 3, CLOSED), (9, 14, CLOSED)], None),
            ([(0, 3, CLOSED), (9, 15, STALLED)], None),
            ([(0, 20, CLOSED), (1, 21, CLOSED)], None),
            ([(90, 93, CLOSED), (101, 105, CLOSED)], Some("no_streams")),
            ([(90, 93, CLOSED), (102, 105, CLOSED)], None),
        ] {
            let kind = problem_after(1, &streams, 0).await.map(|it| it.kind);
            assert_eq!(kind.as_deref(), expected, "{streams:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_problem_ends_with_a_stream_that_disproves_it_or_after_three_quiet_timeouts() {
        for (failure, largest_bytes, quiet_s, lasts) in [
            (CLOSED, 0, 0, false),
            (STALLED, 1_501, 0, false),
            (STALLED, 1_500, 29, true),
            (STALLED, 1_500, 30, false),
        ] {
            let opened = Outcome::Opened { largest_bytes };
            let streams = [(0, 3, failure.clone()), (9, 15, failure), (15, 15, opened)];
            assert_eq!(problem_after(1, &streams, quiet_s).await.is_some(), lasts, "{streams:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn one_problem_counts_the_faults_of_up_to_64_members() {
        for (peers, expected) in
            [(1, "15 s: "), (2, " 1 other member "), (65, " 63 other members ")]
        {
            let problem =
                problem_after(peers, &[(0, 3, STALLED), (9, 15, STALLED)], 0).await.unwrap();
            assert!(problem.text.contains(expected), "{problem}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_remedy_for_failed_connections_names_firewalls_and_then_a_slow_link() {
        let problem = problem_after(1, &[(0, 3, CLOSED), (3, 15, CLOSED)], 0).await.unwrap();
        let text = problem.to_string();
        assert!(
            text.split_once("firewalls").is_some_and(|it| it.1.contains("slow link")),
            "{text}"
        );
    }
}
