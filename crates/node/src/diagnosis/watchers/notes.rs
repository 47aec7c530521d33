//! Finds the [notes](crate::diagnosis::notes) of a node.
//!
//! - `no_seed` comes late, especially in a large cluster, because a node makes no extra attempts
//!   for it. The node waits until, at each configured seed, the first and the latest unanswered
//!   connection are at least `--tombstone-ttl` apart. A seed with another cluster name or key
//!   counts as unanswered, and the peers of a state file are not configured seeds. A node that is
//!   itself a seed has the note only while it has no peer.
//! - `unheard_seed` needs a node that has begun a new cluster and saves no maps.
//! - `voter_left`: a node that starts more than `--tombstone-ttl` after the voter has left has the
//!   problem `unknown_voter` instead.

use std::net::SocketAddr;
use std::time::Duration;

use headcount_state::{Name, Status, Time};
use headcount_swim::{Electorate, Engine, Found};

use super::Check;
use crate::diagnosis::notes::{self, Seed};
use crate::diagnosis::{Problem, ProblemReporter, ReportedProblems};
use crate::transport::lookup::SeedNames;

/// A voter that has left is noted after this time. An ordinary restart is shorter.
const VOTER_LEFT_AFTER: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub(crate) struct NoteWatch {
    /// The addresses of the configured seeds, which may include this node's own.
    seeds: Vec<SocketAddr>,
    /// The seeds from the time of the start that have given no sign so far. `None` if this node
    /// saves its maps: the members behind such a seed then keep theirs in a restart too.
    unheard: Option<Vec<SocketAddr>>,
    /// The fingerprints of the ticket's keys, if a key file overrides those keys.
    ticket_keys: Option<Vec<String>>,
    /// When each absent voter has left. The table drops that record after a tombstone time.
    /// Sorted by name. A B-tree's code would make every program larger.
    left_voters: Vec<(Name, Time, ProblemReporter)>,
    problems: ReportedProblems,
    of_lost_seeds: ProblemReporter,
    of_unheard_seeds: ProblemReporter,
    of_ticket: ProblemReporter,
}

impl NoteWatch {
    pub(super) fn new(
        saves_maps: bool,
        ticket_keys: Option<Vec<String>>,
        problems: &ReportedProblems,
    ) -> NoteWatch {
        NoteWatch {
            seeds: Vec::new(),
            unheard: (!saves_maps).then(Vec::new),
            ticket_keys,
            left_voters: Vec::new(),
            problems: problems.clone(),
            of_lost_seeds: problems.reporter(),
            of_unheard_seeds: problems.reporter(),
            of_ticket: problems.reporter(),
        }
    }

    /// Takes the configured seeds, sorted. Those that are listed after the decision between a new
    /// and a running cluster are new hosts, and do not count as unheard.
    pub(crate) fn set_seeds(&mut self, seeds: &[SocketAddr], engine: &Engine, names: &SeedNames) {
        let is_undecided = engine.found() == Found::Unknown;
        let is_ipv4 = engine.table().own_attributes().address.is_ipv4();
        // A name lists a host in both IP families, and this node may reach only its own.
        let is_in_other_family = |seed: SocketAddr| {
            let mut siblings = names.listing(seed).flat_map(|(_, addresses)| addresses);
            seed.is_ipv4() != is_ipv4 && siblings.any(|other| other.is_ipv4() == is_ipv4)
        };
        if let Some(unheard) = &mut self.unheard {
            unheard.retain(|seed| seeds.binary_search(seed).is_ok());
            let new = seeds.iter().filter(|seed| self.seeds.binary_search(seed).is_err());
            unheard.extend(new.filter(|seed| is_undecided && !is_in_other_family(**seed)));
        }
        seeds.clone_into(&mut self.seeds);
    }

    /// A process has answered at a seed's address, perhaps with a refusal.
    pub(crate) fn heard_seed(&mut self, seed: SocketAddr) {
        self.unheard.iter_mut().for_each(|unheard| unheard.retain(|other| *other != seed));
    }

    pub(super) fn check(&mut self, engine: &mut Engine, check: &Check<'_>) {
        let Check { now, own_names, .. } = *check;
        self.of_lost_seeds.set(self.on_lost_seeds(engine, check));
        let is_founder = engine.found() == Found::NewCluster;
        let unheard = is_founder.then(|| self.on_unheard_seeds(engine, now, own_names));
        self.of_unheard_seeds.set(unheard.flatten());

        let is_stale = |keys: &Vec<String>| !keys.iter().any(|key| check.keys.contains(key));
        self.of_ticket
            .set(self.ticket_keys.as_ref().is_some_and(is_stale).then(notes::stale_ticket));

        self.follow_voters(engine);
        for (voter, left, reporter) in &self.left_voters {
            reporter.set((now.since(*left) >= VOTER_LEFT_AFTER).then(|| notes::voter_left(voter)));
        }
    }

    fn follow_voters(&mut self, engine: &Engine) {
        let Electorate::Voters(voters) = &engine.config().electorate else { return };
        let table = engine.table();
        for voter in voters.iter().filter(|voter| voter.id() != table.own_id()) {
            let Some(record) = table.get(voter.id()) else { continue };
            let place = self.left_voters.binary_search_by(|(name, ..)| name.cmp(voter));
            match (place, record.claim.status() == Status::Left) {
                (Ok(place), true) => self.left_voters[place].1 = record.since,
                (Ok(place), false) => _ = self.left_voters.remove(place),
                (Err(place), true) => {
                    let left = (voter.clone(), record.since, self.problems.reporter());
                    self.left_voters.insert(place, left);
                }
                (Err(_), false) => {}
            }
        }
    }

    fn on_lost_seeds(&self, engine: &mut Engine, check: &Check<'_>) -> Option<Problem> {
        let lost = engine.lost_seeds(check.now);
        if lost.is_empty() || !check.is_ready {
            return None;
        }
        // The peers have this node as a seed, and this node has them to bring it back.
        let is_seed = self.seeds.iter().any(|seed| (check.is_self)(*seed));
        let has_peer = check.members.other_hosts().next().is_some();
        // For a lone node, a name that does not list it is just the name of another host.
        let names = if has_peer { check.names } else { check.own_names };
        (!(is_seed && has_peer)).then(|| notes::no_seed(&with_names(&lost, names)))
    }

    /// Unless this node has joined a running cluster, one may run behind a silent seed.
    pub(crate) fn on_unheard_seeds(
        &mut self,
        engine: &mut Engine,
        now: Time,
        names: &SeedNames,
    ) -> Option<Problem> {
        let unheard = self.unheard.as_mut().filter(|unheard| !unheard.is_empty())?;
        if engine.found() == Found::RunningCluster {
            return None;
        }
        let silent = engine.silent_seeds(now);
        unheard.retain(|seed| silent.binary_search(seed).is_ok());
        (!unheard.is_empty()).then(|| notes::unheard_seed(&with_names(unheard, names)))
    }
}

fn with_names(seeds: &[SocketAddr], names: &SeedNames) -> Vec<Seed> {
    seeds.iter().map(|seed| (*seed, names.host_of(*seed).map(str::to_owned))).collect()
}
