//! Join attempts under way, one per seed address, and the callers waiting for their outcome.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_swim::{SeedError, StreamId, StreamOpen};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::Instant;

use super::choice::{NextSeeds, SeedSearch};
use crate::diagnosis::seeds::{SeedProblems, pass_through_seed, seed_is_itself};
use crate::diagnosis::{LogFields, Problem};
use crate::presence::SeedList;
use crate::published::command::SeedAnswer;
use crate::seeds::interfaces;
use crate::seeds::resolver::ResolvedSeeds;
use crate::transport::cause::Cause;
use crate::transport::lookup::SeedNames;
use crate::transport::udp::canonical;

/// At most this many failing seeds are remembered. Failures of further seeds are logged at debug
/// level only.
const FAILING_MAX: usize = 1_024;

/// The search keeps at most this many attempts open. Each needs a file descriptor.
const ATTEMPTS_MAX: usize = 256;

/// A seed that has sent no further frame for this time does not keep the search from widening. The
/// path may drop large packets.
const STALL_TIME: Duration = Duration::from_millis(400);

/// A seed counts as this node itself once this many connections in a row have led here. A load
/// balancer with one other member behind it does that once in 256 times.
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
    /// Seeds through which this node last reached itself, and how often in a row. They are still
    /// tried: behind a load balancer's address, another member may answer next time.
    reached_self: BTreeMap<SocketAddr, u32>,
    /// A seed has accepted the connection of an attempt from alone. This outlasts the attempt,
    /// because a stalled seed reads the request when it resumes, and then contacts this node.
    is_introduced: bool,
    /// The last input was a frame of no attempt, as when a member joins through this node.
    has_other_frame: bool,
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
    /// A caller asked for this attempt while the node knew no other host, and the store has not
    /// begun to catch up since.
    is_from_alone: bool,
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
            is_introduced: false,
            has_other_frame: false,
        }
    }

    pub(crate) fn set_bound(&mut self, bound: SocketAddr) {
        self.problems.loopback = bound.ip().is_loopback().then_some(bound);
    }

    /// The operator has chosen this node's port, so its seeds may use the same port.
    pub(crate) fn set_chosen_port(&mut self, port: u16) {
        self.problems.own_port = Some(port);
    }

    /// The seeds that do not let this node in.
    pub(crate) fn problems(&self) -> &SeedProblems {
        &self.problems
    }

    /// Takes the seeds whose names do not resolve.
    pub(crate) fn set_unresolved(&mut self, unresolved: Vec<Problem>) {
        self.problems.unresolved = unresolved;
    }

    pub(crate) fn set_names(&mut self, names: SeedNames) {
        let own = names.0.iter().filter(|(_, listed)| listed.iter().any(|it| self.leads_here(*it)));
        self.problems.own_names = SeedNames(own.cloned().collect());
        self.problems.names = names;
    }

    /// Takes the members that this node sees, and the larger number that a new cluster waits for.
    pub(crate) fn report_too_few(&mut self, too_few: Option<(usize, usize)>) {
        self.problems.too_few = too_few;
    }

    /// Whether a seed has accepted the connection, so that its table may be on the way.
    pub(crate) fn awaits_table(&self) -> bool {
        self.open.values().any(|attempt| attempt.is_connected)
    }

    pub(crate) fn set_advertised(&mut self, address: SocketAddr) {
        self.own[1] = address;
    }

    /// Whether `seed` is an address of this node.
    pub(crate) fn is_self(&self, seed: SocketAddr) -> bool {
        let seed = canonical(seed);
        let [bound, _] = self.own;
        let is_loopback = bound.ip().is_unspecified() && seed.ip().is_loopback();
        self.own.contains(&seed) || is_loopback && seed.port() == bound.port()
    }

    /// Forgets the problems of all addresses but these.
    pub(crate) fn retain_problems(&mut self, addresses: &[SocketAddr]) {
        self.problems.failing.retain(|seed, _| addresses.contains(seed));
    }

    /// Takes the addresses of all seeds after a full round of DNS lookups, without the peers of the
    /// last run.
    pub(crate) fn classify(&self, seeds: &[SocketAddr]) -> SeedList {
        let is_self = |seed: &SocketAddr| self.leads_here(*seed) || self.is_other_family(*seed);
        // A pass-through balancer says nothing about other members.
        let are_all_balancers = seeds.iter().all(|seed| self.problems.pass_through.contains(seed));
        if !self.problems.unresolved.is_empty() || !seeds.iter().all(is_self) {
            SeedList::Others
        } else if seeds.is_empty() {
            SeedList::Empty
        } else if are_all_balancers {
            SeedList::Others
        } else {
            SeedList::OnlySelf
        }
    }

    /// Finds the pass-through balancers among the seeds that have led to this node, and logs new
    /// ones.
    pub(crate) fn find_pass_through(&mut self, seeds: &[SocketAddr], is_routine: bool) {
        let is_balancer = |seed: &SocketAddr| {
            self.leads_here(*seed) && !self.is_self(*seed) && interfaces::is_pass_through(*seed)
        };
        let found = Vec::from_iter(seeds.iter().copied().filter(is_balancer));
        let new =
            found.iter().filter(|seed| !is_routine && !self.problems.pass_through.contains(seed));
        new.for_each(|seed| pass_through_seed(*seed).log(LogFields::default()));
        self.problems.pass_through = found;
    }

    fn leads_here(&self, seed: SocketAddr) -> bool {
        self.is_self(seed) || self.reached_self.get(&seed) == Some(&SELF_ANSWERS)
    }

    /// Whether `seed` is an address of this host, and its name gives this node in the other IP
    /// family. The node may listen on only one of them.
    fn is_other_family(&self, seed: SocketAddr) -> bool {
        let mut siblings = self.problems.names.listing(seed).flat_map(|(_, addresses)| addresses);
        siblings.any(|other| other.is_ipv4() != seed.is_ipv4() && self.leads_here(*other))
            && interfaces::is_present(seed)
    }

    /// Takes the kind of the seed list if that is a problem. Logs one warning if all seeds lead to
    /// this node.
    pub(crate) fn report_seeds(&mut self, problem: Option<SeedList>) {
        let only_self = problem == Some(SeedList::OnlySelf);
        if only_self && !self.problems.only_self {
            seed_is_itself().log(LogFields::default());
        }
        self.problems.only_self = only_self;
        self.problems.none_listed = problem == Some(SeedList::Empty);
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

    /// Begins the next attempts of the search, and returns the seeds to contact. See
    /// [`SeedSearch::take`].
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

    /// Attempts may open this many streams beyond the usual limit, so that silent seeds keep no
    /// other stream out.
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
            is_from_alone: false,
        });
        attempt.waiting.retain(|waiting| !waiting.is_closed());
        attempt.waiting.extend(waiting);
        new
    }

    /// A caller has asked for the attempt with `seed` while this node knows no other host.
    pub(crate) fn mark_from_alone(&mut self, seed: SocketAddr) {
        if let Some(attempt) = self.open.get_mut(&seed) {
            attempt.is_from_alone = true;
        }
    }

    /// Call this after each input. Returns true, once, if a marked attempt may have brought another
    /// host.
    pub(crate) fn take_join_from_alone(&mut self, knows_other_host: bool) -> bool {
        let has_other_frame = std::mem::take(&mut self.has_other_frame);
        let mut marked = self.open.values().filter(|attempt| attempt.is_from_alone);
        if !knows_other_host {
            self.is_introduced |= marked.any(|attempt| attempt.is_connected);
            return false;
        }

        // The cluster's datagrams can bring the first host before the seed's first frame does.
        let is_found = std::mem::take(&mut self.is_introduced) && !has_other_frame;
        let has_joined = is_found || marked.any(|attempt| attempt.last_frame.is_some());
        if has_joined {
            self.open.values_mut().for_each(|attempt| attempt.is_from_alone = false);
        }
        has_joined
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
        } else {
            self.has_other_frame = true;
        }
    }

    /// A stream to this address has failed. If it was a join, the engine reports that next, also
    /// without an attempt here.
    pub(crate) fn stream_failed(&mut self, to: SocketAddr, cause: Option<Cause>) {
        self.causes.insert(to, cause);
    }

    /// A stream to this address has opened.
    pub(crate) fn connected(&mut self, to: SocketAddr) {
        if let Some(attempt) = self.open.get_mut(&to) {
            attempt.is_connected = true;
        }
    }

    /// A connection to `seed` has led to this node. Returns true if the attempt goes on with a new
    /// connection.
    pub(crate) fn retries_after_reaching_self(&mut self, seed: SocketAddr) -> bool {
        if self.reached_self.len() >= FAILING_MAX && !self.reached_self.contains_key(&seed) {
            return false;
        }
        let answers = self.reached_self.entry(seed).or_default();
        *answers = (*answers + 1).min(SELF_ANSWERS);
        *answers < SELF_ANSWERS
    }

    /// Ends an attempt and replies to its callers. `is_routine`: this node has its cluster already,
    /// so the result is logged at a lower level.
    pub(crate) fn end(
        &mut self,
        seed: SocketAddr,
        result: &Result<usize, SeedError>,
        is_routine: bool,
    ) {
        match result {
            Ok(members) => {
                let again = self.problems.failing.remove(&seed).is_none() && is_routine;
                self.reached_self.remove(&seed);
                if again {
                    tracing::debug!(peer = %seed, members, "joined through {seed} again");
                } else {
                    tracing::info!(peer = %seed, members, "joined the cluster through {seed}");
                }
            }
            Err(SeedError::Myself) => {
                tracing::debug!(peer = %seed, "seed is this node itself; trying others");
            }
            Err(error) => {
                let cause = self.causes.remove(&seed).flatten();
                let failing = &mut self.problems.failing;
                let known = failing.contains_key(&seed);
                let room = failing.len() < FAILING_MAX;
                if known || room {
                    failing.insert(seed, (error.clone(), cause));
                }

                if known || !room {
                    tracing::debug!(peer = %seed, "still cannot join through {seed}: {error}");
                } else if is_routine {
                    let problem = self.problems.of_seed(seed, error, cause).text;
                    tracing::info!(peer = %seed, "cannot join through {seed}, and tries again: {problem}");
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
            if attempt.is_from_alone && !matches!(result, Err(SeedError::Unreachable(_))) {
                self.is_introduced = false;
            }
            self.search.attempt_ended(seed, result.is_ok());
            reply(attempt.waiting, seed, result);
        }
    }

    /// Ends attempts that have timed out.
    pub(crate) fn expire(&mut self, now: Instant, is_routine: bool) {
        self.causes.clear();
        let expired: Vec<SocketAddr> =
            self.open.iter().filter(|(_, a)| a.until <= now).map(|(seed, _)| *seed).collect();
        for seed in expired {
            self.end(
                seed,
                &Err(SeedError::Unreachable("the attempt timed out".to_owned())),
                is_routine,
            );
        }
    }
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
    use std::assert_matches;
    use std::iter::empty;

    use super::*;
    use crate::driver::event_log::tests::logged;
    use crate::driver::publisher::tests::engine;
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
            names: SeedNames::default(),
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
        join_attempts.end(at("10.0.0.2:7"), &Ok(3), false);
        assert_eq!(first_reply.recv().await, Some((at("10.0.0.2:7"), Ok(3))));
        assert_eq!(second_reply.recv().await, Some((at("10.0.0.2:7"), Ok(3))));
        assert!(join_attempts.begin(at("10.0.0.2:7"), None), "the next one is another attempt");
    }

    #[tokio::test]
    async fn a_node_does_not_join_through_itself() {
        let mut join_attempts = join_attempts();
        for own in ["10.0.0.1:7", "127.0.0.1:7", "[::1]:7", "[::ffff:10.0.0.1]:7"] {
            let (sender, mut replies) = unbounded_channel();
            assert!(!join_attempts.begin(at(own), Some(sender)));
            assert_matches!(replies.recv().await, Some((_, Err(SeedError::Myself))));
        }
        assert!(join_attempts.begin(at("127.0.0.1:8"), None));
    }

    #[test]
    fn a_warning_is_logged_once_all_seeds_are_known_to_be_this_node() {
        let mut join_attempts = join_attempts();
        let (balancer, other) = (at("10.0.0.9:7"), at("10.0.0.2:7"));
        assert_eq!(join_attempts.classify(&[at("10.0.0.1:7"), balancer]), SeedList::Others);
        let retries = (0..20).filter(|_| join_attempts.retries_after_reaching_self(balancer));
        assert_eq!(retries.count(), 7);
        join_attempts.end(balancer, &Err(SeedError::Myself), false);
        assert_eq!(join_attempts.classify(&[at("10.0.0.1:7"), balancer, other]), SeedList::Others);
        assert!(join_attempts.begin(balancer, None), "another member may answer there next time");
        let seeds = join_attempts.classify(&[at("10.0.0.1:7"), balancer]);
        let mut check = || logged(|_, _| join_attempts.report_seeds(Some(seeds)));
        assert_eq!([check().len(), check().len()], [1, 0]);
        assert!(join_attempts.problems.only_self);
    }

    #[tokio::test(start_paused = true)]
    async fn an_attempt_without_an_answer_times_out() {
        let (sender, mut replies) = unbounded_channel();
        let mut join_attempts = join_attempts();
        join_attempts.begin(at("10.0.0.2:7"), Some(sender));
        join_attempts.expire(Instant::now(), false);
        assert!(replies.try_recv().is_err());
        tokio::time::advance(Duration::from_secs(5)).await;
        join_attempts.expire(Instant::now(), false);
        assert_matches!(replies.recv().await, Some((_, Err(SeedError::Unreachable(_)))));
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
            attempts.end(seed(port), &Err(error("old")), false);
            assert_eq!(attempts.retries_after_reaching_self(seed(port)), port < 1_024);
        }
        assert_eq!(attempts.problems.failing.len(), 1_024);
        assert!(attempts.retries_after_reaching_self(seed(0)));
        attempts.end(seed(0), &Err(error("new")), false);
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
            let mut end = |is_routine| {
                logged(|_, _| attempts.end(at("10.0.0.2:7"), result, is_routine)).concat()
            };
            let line = end(level == "INFO");
            assert!(line.starts_with(level) && line.contains("peer=10.0.0.2:7"), "{line}");
            assert_eq!(end(true), "");
        }
    }

    #[tokio::test]
    async fn only_the_table_of_a_connected_seed_is_awaited() {
        let mut attempts = join_attempts();
        attempts.begin(at("10.0.0.2:7"), None);
        assert!(!attempts.awaits_table());
        attempts.connected(at("10.0.0.2:7"));
        assert!(attempts.awaits_table());
    }

    #[tokio::test]
    async fn a_join_from_alone_counts_once_and_before_the_first_frame() {
        let seed = at("10.0.0.2:7");
        let mut attempts = join_attempts();
        attempts.begin(seed, None);
        attempts.mark_from_alone(seed);
        attempts.connected(seed);
        let taken = [false, true, true].map(|knows_host| attempts.take_join_from_alone(knows_host));
        assert_eq!(taken, [false, true, false]);
    }

    #[test]
    fn a_list_of_seeds_is_empty_only_if_all_names_resolve() {
        let mut attempts = join_attempts();
        assert_eq!(attempts.classify(&[]), SeedList::Empty);
        attempts.set_unresolved(vec![Problem::custom("dns", "no answer")]);
        assert_eq!(attempts.classify(&[]), SeedList::Others);
    }
}
