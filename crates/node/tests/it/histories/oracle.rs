//! Decides from what the test did, and from none of the node's rules, whether a node must doubt.
//!
//! A node must doubt if it has no sign that a peer has ended, and has heard nobody for a detection
//! time (a period more if it is awake) or reached nobody for three. It must not doubt if it has
//! long reached a peer, or could see every peer end. Otherwise either answer is right.

use std::time::Duration;

use headcount::Doubt;
use headcount::config::Detector;
use tokio::time::Instant;

use super::world::{Host, Knowledge, Link, Pair, World, name};
use super::wrong::Wrong;
use super::{BAN, DETECTION, PERIOD, SAMPLE, SETTLE};

impl World {
    /// Updates the truth, after the present state has lasted for `time`.
    pub(super) fn observe(&mut self, time: Duration) {
        for host in 0..self.hosts.len() {
            for peer in self.peers(host) {
                self.pairs[host][peer] = self.next_pair(host, peer, time);
                let last = &mut self.hosts[host].last_contact;
                *last = self.pairs[host][peer].last_connected.max(*last);
                if self.is_awake(peer) && self.passes(peer, host) {
                    self.hosts[host].last_heard = Some(Instant::now());
                }
            }
        }
    }

    fn next_pair(&self, host: usize, peer: usize, time: Duration) -> Pair {
        let mut pair = self.pairs[host][peer];
        let reaches = self.is_awake(host) && self.is_open(host, peer);
        let is_connected = reaches && self.is_awake(peer);
        // The test cannot foresee flap damping. It only ever excuses a node.
        let is_excluded = |it| self.node(it).doubt() == Some(Doubt::Excluded);
        let is_steady = is_connected && !is_excluded(host) && !is_excluded(peer);
        let is_banned = self.is_banned(host) || self.is_banned(peer);
        let is_closed = reaches && !self.runs(peer) && !is_excluded(host);

        pair.connected =
            if is_steady && !is_banned { pair.connected + time } else { Duration::ZERO };
        pair.closed = if is_closed { pair.closed + time } else { Duration::ZERO };
        pair.last_connected = is_connected.then(Instant::now).or(pair.last_connected);
        pair.was_cut |= !self.is_open(host, peer);
        pair.was_rejected |= pair.link == Link::Rejects;
        pair.has_stalled |= self.hosts[host].is_frozen
            && self.is_awake(peer)
            && pair.last_connected.is_some_and(|at| at.elapsed() >= DETECTION);

        let hears = |it| self.passes(it, host) && (it == peer || self.runs(it));
        let may_get_news = self.runs(host) && self.peers(host).any(hears);
        let is_forgotten = self.hosts[host].is_forgotten || self.hosts[peer].is_forgotten;
        match pair.knowledge {
            _ if pair.connected >= SETTLE && (!is_forgotten || self.lists(host, peer)) => {
                pair.knowledge = Knowledge::Runs;
                pair = Pair {
                    was_cut: false,
                    was_rejected: false,
                    has_met: true,
                    has_left: false,
                    has_stalled: false,
                    ..pair
                };
            }
            Knowledge::Runs
                if may_get_news
                    && (!self.runs(peer)
                        || self.is_banned(peer)
                        || !pair.has_met && is_connected) =>
            {
                pair.knowledge = Knowledge::Unsure;
            }
            Knowledge::Unsure if pair.closed >= SETTLE && !pair.was_cut => {
                pair.knowledge = Knowledge::Ended(Instant::now());
                pair.has_only_refused = self.hosts[peer].has_crashed || !pair.has_left;
                pair.has_refused_lone_process = self.pairs[host].iter().all(|pair| !pair.has_met);
            }
            // The peer may return after its ban.
            Knowledge::Ended(_) if self.runs(peer) && !self.is_banned(peer) => {
                pair.knowledge = Knowledge::Unsure;
            }
            _ => {}
        }
        pair
    }

    /// If this host must have a doubt now, the error to report without one.
    fn must_doubt(&self, host: usize) -> Option<Wrong> {
        let Host { started, last_contact, last_heard, is_frozen, .. } = self.hosts[host];
        let last_contact = last_contact?;
        let is_heard = |peer| self.is_awake(peer) && self.passes(peer, host);
        let is_new = last_contact < started?;
        let since = last_contact.max(started?).elapsed();
        let patience = if is_frozen { DETECTION } else { DETECTION + PERIOD };
        let still_hears = last_heard.is_some_and(|at| at.elapsed() <= patience + SAMPLE);
        if still_hears && since <= 3 * DETECTION + SAMPLE && last_heard >= started {
            return None;
        }

        let trusts_firewall = !self.setup.has_wills() && !self.hosts[host].sessions.is_empty();
        let since_ban = self.hosts[host].evicted.and_then(|at| at.elapsed().checked_sub(BAN));
        let has_just_returned = since_ban.is_some_and(|time| time <= DETECTION + 2 * PERIOD);
        let kind = |peer: usize| match self.pairs[host][peer] {
            pair if pair.knowledge != Knowledge::Runs => None,
            pair if pair.was_rejected && !pair.has_met => Some(Wrong::RestartBehindFirewall),
            pair if pair.last_connected? + PERIOD < last_contact => Some(Wrong::LastOfItsSide),
            pair if pair.was_rejected && trusts_firewall => {
                Some(Wrong::SessionsBehindFirewallWithoutWills)
            }
            _ if has_just_returned => Some(Wrong::BanEndsBehindCut),
            _ if is_frozen => Some(Wrong::NoDoubtAfterStall),
            pair if pair.was_rejected => Some(Wrong::NoDoubtBehindFirewall),
            _ if self.peers(host).any(is_heard) => Some(Wrong::NoDoubtBehindOneWayCut),
            _ if is_new => Some(Wrong::NoDoubtAfterRestart),
            _ => Some(Wrong::NoDoubtBehindCut),
        };
        self.peers(host).filter_map(kind).min()
    }

    /// If this host must have no doubt now, the error to report for a doubt.
    fn must_not_doubt(&self, host: usize) -> Option<Wrong> {
        if self.steady_peers(host).next().is_some() {
            return Some(Wrong::DoubtInContact);
        }
        let Host { started, last_contact, .. } = self.hosts[host];
        let has_ended = |it: usize| matches!(self.pairs[host][it].knowledge, Knowledge::Ended(_));
        let is_settled = started?.elapsed() > DETECTION + 2 * PERIOD;
        if !is_settled || !self.peers(host).all(has_ended) {
            return None;
        }

        // A node with other seeds waits for them.
        let has_met = self.pairs[host].iter().any(|pair| pair.has_met);
        if self.setup.has_other_seeds(host)
            && !has_met
            && self.node(host).doubt() == Some(Doubt::Joining)
        {
            return None;
        }

        let refused = || self.pairs[host].iter().filter(|pair| pair.has_only_refused);
        let lacks_wills = !self.setup.has_wills();
        let lists_dead_peer =
            self.peers(host).any(|peer| !self.runs(peer) && self.lists(host, peer));
        Some(match last_contact < started {
            // The state file keeps that doubt, and a cut hides the closed port.
            true if lacks_wills && refused().any(|pair| pair.was_cut) => {
                Wrong::SurvivorWithoutWills
            }
            true if self.pairs[host]
                .iter()
                .any(|pair| pair.has_refused_lone_process && pair.was_cut) =>
            {
                Wrong::UnsavedRefusal
            }
            true => Wrong::DoubtOfRestartedSurvivor,
            false if lacks_wills && refused().next().is_some() => Wrong::SurvivorWithoutWills,
            false if refused().any(|pair| pair.has_stalled) => Wrong::CrashAfterLongStall,
            false if lists_dead_peer && self.node(host).condition().isolated => {
                Wrong::DeadPeerStaysLive
            }
            false => Wrong::DoubtOfSurvivor,
        })
    }

    fn lists(&self, host: usize, peer: usize) -> bool {
        self.node(host).member(&name(peer)).is_some_and(|it| it.is_live())
    }

    fn steady_peers(&self, host: usize) -> impl Iterator<Item = usize> {
        self.peers(host).filter(move |peer| {
            let pair = self.pairs[host][*peer];
            pair.connected >= SETTLE && pair.knowledge == Knowledge::Runs
        })
    }

    pub(super) fn check(&mut self, host: usize) {
        let required = self.must_doubt(host);
        let forbidden = self.must_not_doubt(host);
        assert!(required.is_none() || forbidden.is_none(), "{:#?}", self.log);
        self.samples[usize::from(required.is_some()) + 2 * usize::from(forbidden.is_some())] += 1;

        let node = self.node(host);
        let is_in_contact = forbidden == Some(Wrong::DoubtInContact);
        let is_apart = is_in_contact && node.members().live_len() == 1;
        let wrong = match node.doubt() {
            Some(Doubt::Excluded) => None,
            _ if is_apart => Some(Wrong::NeverMeetsPeer),
            Some(_) if is_in_contact && self.setup.detector == Detector::Lifeguard => {
                Some(Wrong::DoubtInContactWithLifeguard)
            }
            Some(_) => forbidden,
            None => required,
        };
        wrong.into_iter().for_each(|wrong| self.report(host, wrong));
    }

    pub(super) fn report(&mut self, host: usize, wrong: Wrong) {
        if self.wrong.insert(wrong) {
            let members = self.node(host).members();
            let members = members.iter().map(|it| format!("{} {:?}", it.name(), it.status()));
            let members = Vec::from_iter(members).join(", ");
            self.note(format!("  {wrong:?} at {host}: {:?}; {members}", self.node(host).doubt()));
        }
    }
}
