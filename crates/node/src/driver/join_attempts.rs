//! Join attempts under way, one per seed address, and the callers waiting for their outcome.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_swim::{SeedError, StreamId, StreamOpen};
use headcount_wire::RefuseCode;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use super::seed_search::{NextSeeds, SeedSearch};
use crate::discovery::seeds::ResolvedSeeds;
use crate::problem::seeds::{SeedProblems, seed_is_itself};
use crate::problem::{LogFields, Problem, ProblemKind, ProblemReporter};
use crate::shared::command::SeedAnswer;
use crate::transport::cause::Cause;
use crate::transport::udp::canonical;

/// Log filters name this released target, which differs from the module path.
const LOG_TARGET: &str = "headcount::join_attempts";

/// At most this many failing seeds are remembered. Failures of further seeds are logged at debug
/// level only.
const FAILING_MAX: usize = 1_024;

/// The search keeps at most this many attempts open. Each needs a file descriptor.
const ATTEMPTS_MAX: usize = 256;

/// A seed that has sent no further frame for this time does not keep the search from widening. The path may drop large
/// packets.
const STALL_TIME: Duration = Duration::from_millis(400);

/// A seed counts as this node itself once this many connections in a row have led here. A load balancer with one other
/// member behind it does that once in 256 times.
const SELF_ANSWERS: u32 = 8;

#[derive(Debug)]
pub(crate) struct JoinAttempts {
    /// This node's own addresses: bound and advertised.
    own: [SocketAddr; 2],
    /// An attempt without an answer ends after this time.
    attempt_timeout: Duration,
    open: BTreeMap<SocketAddr, Attempt>,
    search: SeedSearch,
    /// The seeds that fail, and why. The first failure of each is logged.
    problems: SeedProblems,
    /// Why streams have failed since the last call of [`JoinAttempts::expire`].
    causes: BTreeMap<SocketAddr, Option<Cause>>,
    /// Seeds through which this node last reached itself, and how often in a row. They are still tried: behind a
    /// load balancer's address, another member may answer next time.
    reached_self: BTreeMap<SocketAddr, u32>,
    joined: bool,
    /// Not ready before it sees this many members.
    expected: usize,
    /// It has seen so many.
    complete: bool,
    /// A seed has let this node in, or it began the cluster.
    let_in: bool,
    /// When this node first knew another member.
    first_peer: Option<Instant>,
    /// A seed has refused this node.
    refused: bool,
    /// The only seed, if it is an IP address. This node begins a cluster if that becomes its own address.
    only_seed: Option<SocketAddr>,
    /// This node begins a cluster if its seeds all lead to itself.
    may_found: bool,
    /// For how long it looks for the peers of its last run before that. `None`: it knows of none.
    old_peers_time: Option<Duration>,
    /// When this node begins a cluster, unless it finds the peers of its last run before.
    alone_at: Option<Instant>,
    /// Reports that it found none of them.
    alone: Option<ProblemReporter>,
}

#[derive(Debug)]
struct Attempt {
    until: Instant,
    /// The seed has accepted the connection, so its table may be on the way.
    is_connected: bool,
    stream: Option<StreamId>,
    /// When the last frame arrived. A frame shows that the seed is a node and no other server.
    last_frame: Option<Instant>,
    waiting: Vec<UnboundedSender<SeedAnswer>>,
}

impl JoinAttempts {
    pub(crate) fn new(
        bound: SocketAddr,
        advertised: SocketAddr,
        attempt_timeout: Duration,
        random_seed: u64,
    ) -> JoinAttempts {
        JoinAttempts {
            own: [bound, advertised],
            attempt_timeout,
            open: BTreeMap::new(),
            search: SeedSearch::new(random_seed),
            problems: SeedProblems::default(),
            causes: BTreeMap::new(),
            reached_self: BTreeMap::new(),
            joined: false,
            expected: 0,
            complete: true,
            let_in: false,
            first_peer: None,
            refused: false,
            only_seed: None,
            may_found: false,
            old_peers_time: None,
            alone_at: None,
            alone: None,
        }
    }

    pub(crate) fn set_only_seed(&mut self, seed: Option<SocketAddr>) {
        self.only_seed = seed;
    }

    pub(crate) fn set_bound(&mut self, bound: SocketAddr) {
        self.problems.loopback = bound.ip().is_loopback().then_some(bound);
    }

    /// The operator has chosen this node's port, so its seeds may use the same port.
    pub(crate) fn set_chosen_port(&mut self, port: u16) {
        self.problems.own_port = Some(port);
    }

    pub(crate) fn set_may_found(&mut self, may_found: bool) {
        self.may_found = may_found;
    }

    /// This node looks for the peers of its last run for this time, before it begins a cluster.
    pub(crate) fn look_for_old_peers(&mut self, time: Duration, reporter: ProblemReporter) {
        (self.old_peers_time, self.alone) = (Some(time), Some(reporter));
    }

    /// No seed leads to another node, so this node begins a cluster.
    pub(crate) fn has_no_other_seeds(&mut self) {
        match self.old_peers_time {
            Some(time) => _ = self.alone_at.get_or_insert(Instant::now() + time),
            None => {
                tracing::info!(target: LOG_TARGET, "this node has no other seeds, so it starts a cluster of one");
                self.set_founder();
            }
        }
    }

    /// Begins a cluster if no peer of the last run was found in time.
    pub(crate) fn begin_alone(&mut self, now: Instant) {
        if self.alone_at.is_some_and(|at| at <= now) {
            self.alone_at = None;
            if !self.joined {
                let message = "no peer of the last run answers, and there are no other seeds, so this node is a cluster of \
                               one until they do";
                let remedy =
                    "start them, or stop this node and delete its state file if they are gone";
                if let Some(alone) = &self.alone {
                    alone.set(Some(Problem::public(ProblemKind::OldPeersSilent, message, remedy)));
                }
                self.set_founder();
            }
        }
    }

    /// The seeds that do not let this node in.
    pub(crate) fn problems(&self) -> &SeedProblems {
        &self.problems
    }

    /// Takes the seeds whose names do not resolve.
    pub(crate) fn set_unresolved(&mut self, unresolved: Vec<Problem>) {
        self.problems.unresolved = unresolved;
    }

    /// This node begins a cluster.
    fn set_founder(&mut self) {
        (self.joined, self.let_in) = (true, true);
    }

    /// The node is part of a new cluster only when it sees this many members.
    pub(crate) fn expect_members(&mut self, expected: usize) {
        (self.expected, self.complete) = (expected, expected <= 1);
    }

    /// This node sees so many live members, itself included. They do not know it if its seeds refuse it.
    pub(crate) fn sees_members(&mut self, live: usize) {
        if live > 1 && !self.joined && (self.let_in || !self.refused) {
            // A seed names itself before it sends its table.
            let since = *self.first_peer.get_or_insert_with(Instant::now);
            let awaits_table = self.open.values().any(|attempt| attempt.is_connected);
            self.joined = !awaits_table || since.elapsed() >= self.attempt_timeout;
        }
        self.complete |= live >= self.expected;
        self.problems.too_few = (self.joined && !self.complete).then_some((live, self.expected));
        if live > 1 {
            self.end_old_peers_problem();
        }
    }

    /// This node has found a member, or an operator has forgotten all peers of its last run.
    pub(crate) fn end_old_peers_problem(&mut self) {
        if let Some(alone) = self.alone.take() {
            alone.set(None);
        }
    }

    /// Whether this node has ever been part of its cluster.
    pub(crate) fn has_joined(&self) -> bool {
        self.joined && self.complete
    }

    pub(crate) fn set_advertised(&mut self, address: SocketAddr) {
        self.own[1] = address;
        if !self.joined && self.only_seed.is_some_and(|seed| self.is_self(seed)) {
            self.has_no_other_seeds();
        }
    }

    /// Whether `seed` is an address of this node.
    pub(crate) fn is_self(&self, seed: SocketAddr) -> bool {
        let (seed, [bound, _]) = (canonical(seed), self.own);
        let is_loopback = bound.ip().is_unspecified() && seed.ip().is_loopback();
        self.own.contains(&seed) || is_loopback && seed.port() == bound.port()
    }

    /// Forgets the problems of all addresses but these.
    pub(crate) fn retain_problems(&mut self, addresses: &[SocketAddr]) {
        self.problems.failing.retain(|seed, _| addresses.contains(seed));
    }

    /// Takes the addresses of all seeds after a full round of DNS lookups, without the peers of the last run. Logs one
    /// warning if they all lead to this node.
    pub(crate) fn check_seeds(&mut self, seeds: &[SocketAddr]) {
        let is_self = |seed: &SocketAddr| {
            self.is_self(*seed) || self.reached_self.get(seed) == Some(&SELF_ANSWERS)
        };
        let resolved = self.problems.unresolved.is_empty();
        let alone = !self.joined && resolved && !seeds.is_empty() && seeds.iter().all(is_self);
        self.problems.none_listed =
            resolved && seeds.is_empty() && !self.joined && self.old_peers_time.is_none();
        if alone && self.may_found {
            return self.has_no_other_seeds();
        }
        let alone = alone && self.old_peers_time.is_none();
        if alone && !self.problems.only_self {
            seed_is_itself().log(LogFields::default());
        }
        self.problems.only_self = alone;
    }

    /// Lets the search try the fresh addresses, which include none of this node.
    pub(crate) fn update_search(&mut self, mut seeds: ResolvedSeeds) {
        seeds.fresh.retain(|seed| !self.open.contains_key(seed));
        self.search.update(Instant::now(), &seeds);
    }

    /// When the search widens, if it is under way.
    pub(crate) fn search_due(&self) -> Option<Instant> {
        self.search.due()
    }

    /// Begins the next attempts of the search, and returns the seeds to contact. See [`SeedSearch::take`].
    pub(crate) fn begin_next(
        &mut self,
        now: Instant,
        members: impl Iterator<Item = SocketAddr>,
        heard: impl Iterator<Item = (SocketAddr, SocketAddr)>,
    ) -> NextSeeds {
        let mut last_frames = self.open.values().filter_map(|attempt| attempt.last_frame);
        let is_answered = last_frames.any(|arrival| now < arrival + STALL_TIME);
        let room = ATTEMPTS_MAX - self.extra_streams();
        let mut seeds = self.search.take(now, room, is_answered, members, heard);
        seeds.joins.retain(|seed| self.begin(*seed, None));
        seeds
    }

    /// Attempts may open this many streams beyond the usual limit, so that silent seeds keep no other stream out.
    pub(crate) fn extra_streams(&self) -> usize {
        self.open.len().min(ATTEMPTS_MAX)
    }

    /// Adds a caller to the attempt with `seed`. Returns true if the attempt is new, so that the
    /// engine must start it.
    pub(crate) fn begin(
        &mut self,
        seed: SocketAddr,
        waiting: Option<UnboundedSender<SeedAnswer>>,
    ) -> bool {
        if self.is_self(seed) {
            reply(waiting, seed, &Err(SeedError::Myself));
            return false;
        }
        let new = !self.open.contains_key(&seed);
        let until = Instant::now() + self.attempt_timeout;
        let attempt = self.open.entry(seed).or_insert_with(|| Attempt {
            until,
            is_connected: false,
            stream: None,
            last_frame: None,
            waiting: Vec::new(),
        });
        attempt.waiting.retain(|waiting| !waiting.is_closed());
        attempt.waiting.extend(waiting);
        new
    }

    /// The engine wants a stream, which may be that of an attempt.
    pub(crate) fn dialling(&mut self, open: StreamOpen) {
        if let Some(attempt) = self.open.get_mut(&open.to) {
            attempt.stream.get_or_insert(open.id);
        }
    }

    /// A frame has arrived on this stream.
    pub(crate) fn answered(&mut self, id: StreamId) {
        if let Some(attempt) = self.open.values_mut().find(|attempt| attempt.stream == Some(id)) {
            attempt.last_frame = Some(Instant::now());
        }
    }

    /// A stream to this address has failed. If it was a join, the engine reports that next, also without an attempt here.
    pub(crate) fn stream_failed(&mut self, to: SocketAddr, cause: Option<Cause>) {
        self.causes.insert(to, cause);
    }

    /// A stream to this address has opened.
    pub(crate) fn connected(&mut self, to: SocketAddr) {
        if let Some(attempt) = self.open.get_mut(&to) {
            attempt.is_connected = true;
        }
    }

    /// A connection to `seed` has led to this node. Returns true if the attempt goes on with a new connection.
    pub(crate) fn retries_after_reaching_self(&mut self, seed: SocketAddr) -> bool {
        if self.reached_self.len() >= FAILING_MAX && !self.reached_self.contains_key(&seed) {
            return false;
        }
        let answers = self.reached_self.entry(seed).or_default();
        *answers = (*answers + 1).min(SELF_ANSWERS);
        *answers < SELF_ANSWERS
    }

    /// Ends an attempt and replies to its callers.
    pub(crate) fn end(&mut self, seed: SocketAddr, result: &Result<usize, SeedError>) {
        if is_refusal(result) && !self.let_in {
            // Members that it has learned of do not count: they do not know this node.
            (self.joined, self.refused) = (false, true);
        }
        match result {
            Ok(members) => {
                let again = self.problems.failing.remove(&seed).is_none() && self.let_in;
                (self.joined, self.let_in) = (true, true);
                self.reached_self.remove(&seed);
                if again {
                    tracing::debug!(target: LOG_TARGET, peer = %seed, members, "joined through {seed} again");
                } else {
                    tracing::info!(target: LOG_TARGET, peer = %seed, members, "joined the cluster through {seed}");
                }
            }
            Err(SeedError::Myself) => {
                tracing::debug!(target: LOG_TARGET, peer = %seed, "seed is this node itself; trying others");
            }
            Err(error) => {
                let cause = self.causes.remove(&seed).flatten();
                let failing = &mut self.problems.failing;
                let (known, room) = (failing.contains_key(&seed), failing.len() < FAILING_MAX);
                if known || room {
                    failing.insert(seed, (error.clone(), cause));
                }
                if known || !room {
                    tracing::debug!(target: LOG_TARGET, peer = %seed, "still cannot join through {seed}: {error}");
                } else if self.has_joined() {
                    let problem = self.problems.of_seed(seed, error, cause).text;
                    tracing::info!(target: LOG_TARGET, peer = %seed, "cannot join through {seed}, and tries again: {problem}");
                } else {
                    // In the log, the address alone would not say what it is about.
                    self.problems
                        .of_seed(seed, error, cause)
                        .about(format!("cannot join through {seed}, and tries again"))
                        .log(LogFields { peer: Some(seed), ..LogFields::default() });
                }
            }
        }
        if let Some(attempt) = self.open.remove(&seed) {
            self.search.attempt_ended(seed, result.is_ok());
            reply(attempt.waiting, seed, result);
        }
    }

    /// Ends attempts that have timed out.
    pub(crate) fn expire(&mut self, now: Instant) {
        self.causes.clear();
        let expired: Vec<SocketAddr> =
            self.open.iter().filter(|(_, a)| a.until <= now).map(|(seed, _)| *seed).collect();
        for seed in expired {
            self.end(seed, &Err(SeedError::Unreachable("the attempt timed out".to_owned())));
        }
    }
}

/// Whether a seed refused this node for good: its clock or its protocol version is wrong.
fn is_refusal(result: &Result<usize, SeedError>) -> bool {
    let Err(SeedError::Rejected { code, .. }) = result else { return false };
    matches!(code, RefuseCode::Protocol | RefuseCode::Other)
}

fn reply(
    waiting: impl IntoIterator<Item = UnboundedSender<SeedAnswer>>,
    seed: SocketAddr,
    result: &Result<usize, SeedError>,
) {
    for waiting in waiting {
        // The caller may have stopped waiting.
        let _ = waiting.send((seed, result.clone()));
    }
}

#[cfg(test)]
mod tests {
    use std::iter::empty;

    use super::*;
    use crate::driver::event_log::tests::logged;
    use crate::driver::publisher::tests::engine;
    use crate::problem::ReportedProblems;
    use headcount_state::Time;
    use tokio::sync::mpsc::unbounded_channel;

    fn at(text: &str) -> SocketAddr {
        text.parse().expect("an address")
    }

    fn join_attempts() -> JoinAttempts {
        JoinAttempts::new(at("0.0.0.0:7"), at("10.0.0.1:7"), Duration::from_secs(5), 0)
    }

    fn searching(seeds: u16) -> JoinAttempts {
        let mut attempts = join_attempts();
        let all: Vec<SocketAddr> =
            (1..=seeds).map(|port| at(&format!("10.0.0.2:{port}"))).collect();
        let (fresh, configured) = (all.clone(), all.clone());
        attempts.update_search(ResolvedSeeds {
            all,
            configured,
            fresh,
            unresolved: Vec::new(),
            complete: true,
        });
        attempts
    }

    #[tokio::test(start_paused = true)]
    async fn a_seed_that_stalls_after_a_frame_holds_the_search_only_briefly() {
        for times_ms in [[250, 500], [0, 400]] {
            let mut attempts = searching(99);
            let first = attempts.begin_next(Instant::now(), empty(), empty()).joins;
            let to = *first.first().unwrap();
            let id = engine().stream_accepted(Time::ZERO, to).unwrap();
            attempts.dialling(StreamOpen { id, to });
            attempts.answered(id);
            assert!(attempts.open[&to].last_frame.is_some());
            let after = |millis| Instant::now() + Duration::from_millis(millis);
            let later = times_ms
                .map(|millis| attempts.begin_next(after(millis), empty(), empty()).joins.len());
            assert_eq!((first.len(), later), (3, [0, 12]));
        }
    }

    #[tokio::test]
    async fn callers_for_one_seed_share_one_attempt() {
        let (first, mut first_reply) = unbounded_channel();
        let (second, mut second_reply) = unbounded_channel();
        let mut join_attempts = join_attempts();
        assert!(join_attempts.begin(at("10.0.0.2:7"), Some(first)));
        assert!(!join_attempts.begin(at("10.0.0.2:7"), Some(second)));
        join_attempts.end(at("10.0.0.2:7"), &Ok(3));
        assert_eq!(first_reply.recv().await, Some((at("10.0.0.2:7"), Ok(3))));
        assert_eq!(second_reply.recv().await, Some((at("10.0.0.2:7"), Ok(3))));
        assert!(join_attempts.has_joined());
        assert!(join_attempts.begin(at("10.0.0.2:7"), None), "the next one is another attempt");
    }

    #[test]
    fn a_refused_node_has_not_joined_although_it_knows_members() {
        let mut join_attempts = join_attempts();
        let refused =
            SeedError::Rejected { code: RefuseCode::Other, detail: "a wrong clock".to_owned() };
        join_attempts.sees_members(2);
        join_attempts.end(at("10.0.0.2:7"), &Err(refused.clone()));
        join_attempts.sees_members(2);
        assert!(!join_attempts.has_joined());
        join_attempts.end(at("10.0.0.3:7"), &Ok(3));
        join_attempts.end(at("10.0.0.2:7"), &Err(refused));
        assert!(join_attempts.has_joined(), "the clock of that seed is wrong");
    }

    #[tokio::test]
    async fn a_node_does_not_join_through_itself() {
        let mut join_attempts = join_attempts();
        for own in ["10.0.0.1:7", "127.0.0.1:7", "[::1]:7", "[::ffff:10.0.0.1]:7"] {
            let (sender, mut replies) = unbounded_channel();
            assert!(!join_attempts.begin(at(own), Some(sender)));
            assert!(matches!(replies.recv().await, Some((_, Err(SeedError::Myself)))));
        }
        assert!(join_attempts.begin(at("127.0.0.1:8"), None));
        assert!(!join_attempts.has_joined());
    }

    #[test]
    fn a_warning_is_logged_once_all_seeds_are_known_to_be_this_node() {
        let mut join_attempts = join_attempts();
        let (balancer, other) = (at("10.0.0.9:7"), at("10.0.0.2:7"));
        join_attempts.check_seeds(&[]);
        join_attempts.check_seeds(&[at("10.0.0.1:7"), balancer]);
        assert!(!join_attempts.problems.only_self);
        let retries = (0..20).filter(|_| join_attempts.retries_after_reaching_self(balancer));
        assert_eq!(retries.count(), 7);
        join_attempts.end(balancer, &Err(SeedError::Myself));
        join_attempts.check_seeds(&[at("10.0.0.1:7"), balancer, other]);
        assert!(!join_attempts.problems.only_self);
        assert!(join_attempts.begin(balancer, None), "another member may answer there next time");
        let mut check = || logged(|_, _| join_attempts.check_seeds(&[at("10.0.0.1:7"), balancer]));
        assert_eq!([check().len(), check().len()], [1, 0]);
        assert!(join_attempts.problems.only_self);
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_without_an_answer_times_out() {
        let (sender, mut replies) = unbounded_channel();
        let mut join_attempts = join_attempts();
        join_attempts.begin(at("10.0.0.2:7"), Some(sender));
        join_attempts.expire(Instant::now());
        assert!(replies.try_recv().is_err());
        tokio::time::advance(Duration::from_secs(5)).await;
        join_attempts.expire(Instant::now());
        assert!(matches!(replies.recv().await, Some((_, Err(SeedError::Unreachable(_))))));
    }

    #[tokio::test(start_paused = true)]
    async fn the_search_keeps_at_most_256_attempts_open() {
        let mut attempts = searching(600);
        for second in 0..6 {
            attempts.begin_next(Instant::now() + Duration::from_secs(second), empty(), empty());
        }
        assert_eq!(attempts.open.len(), 256);
    }

    #[test]
    fn at_most_1024_failing_seeds_are_remembered_while_they_are_seeds() {
        let (mut attempts, seed) =
            (join_attempts(), |port| SocketAddr::from(([10, 0, 0, 2], port)));
        let error = |text: &str| SeedError::Unreachable(text.to_owned());
        for port in 0..1_030 {
            attempts.end(seed(port), &Err(error("old")));
            assert_eq!(attempts.retries_after_reaching_self(seed(port)), port < 1_024);
        }
        assert_eq!(attempts.problems.failing.len(), 1_024);
        assert!(attempts.retries_after_reaching_self(seed(0)));
        attempts.end(seed(0), &Err(error("new")));
        attempts.retain_problems(&[seed(0)]);
        assert_eq!(attempts.problems.failing, [(seed(0), (error("new"), None))].into());
    }

    #[test]
    fn only_changes_of_a_seed_are_logged_and_a_failure_is_a_warning_only_before_the_join() {
        let (mut attempts, down) =
            (join_attempts(), Err(SeedError::Unreachable("down".to_owned())));
        for (result, level) in
            [(&down, "WARN"), (&Ok(2), "INFO"), (&down, "INFO"), (&Ok(2), "INFO")]
        {
            let mut end = || logged(|_, _| attempts.end(at("10.0.0.2:7"), result)).concat();
            let line = end();
            assert!(line.starts_with(level) && line.contains("peer=10.0.0.2:7"), "{line}");
            assert_eq!(end(), "");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_knows_a_peer_waits_for_the_table_of_a_connected_seed_until_the_timeout() {
        let mut attempts = join_attempts();
        attempts.begin(at("10.0.0.2:7"), None);
        attempts.connected(at("10.0.0.2:7"));
        for second in 0..=5 {
            attempts.sees_members(2);
            assert_eq!(attempts.has_joined(), second == 5);
            tokio::time::advance(Duration::from_secs(1)).await;
        }
    }

    #[test]
    fn too_few_members_are_a_problem_from_the_join_until_all_were_seen_once() {
        let mut attempts = join_attempts();
        attempts.expect_members(3);
        for (live, too_few) in [(1, None), (2, Some((2, 3))), (3, None), (2, None)] {
            attempts.sees_members(live);
            assert_eq!(attempts.problems().too_few, too_few);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_node_that_is_its_only_seed_starts_a_cluster_after_waiting_for_former_peers() {
        let (mut attempts, second) = (join_attempts(), Duration::from_secs(1));
        attempts.set_only_seed(Some(at("10.0.0.2:7")));
        attempts.look_for_old_peers(second * 5, ReportedProblems::default().reporter());
        for (address, after_s, has_begun) in
            [("10.0.0.3:7", 9, false), ("10.0.0.2:7", 4, false), ("10.0.0.2:7", 5, true)]
        {
            attempts.set_advertised(at(address));
            attempts.begin_alone(Instant::now() + second * after_s);
            assert_eq!(attempts.has_joined(), has_begun);
        }
    }

    #[test]
    fn an_empty_list_of_seeds_is_a_problem_only_if_all_names_resolve_and_the_node_has_not_joined() {
        let is_problem = |seeds: &[SocketAddr], prepare: fn(&mut JoinAttempts)| {
            let mut attempts = join_attempts();
            prepare(&mut attempts);
            attempts.check_seeds(seeds);
            attempts.problems.none_listed
        };
        assert!(is_problem(&[], |_| {}));
        assert!(!is_problem(&[at("10.0.0.2:7")], |_| {}));
        assert!(!is_problem(&[], |it| it.set_unresolved(vec![Problem::custom("dns", "no answer")])));
        assert!(!is_problem(&[], |it| it.sees_members(2)));
    }
}
