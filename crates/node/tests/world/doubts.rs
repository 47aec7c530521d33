//! Decides from what the history did, and from none of the node's rules, whether a node must doubt.
//!
//! A node must doubt if it has no sign that a peer has ended, and has heard nobody for a detection
//! time (a period more if it is awake) or reached nobody for three. It must not doubt if it has
//! long reached a peer, or could see every peer end. Otherwise either answer is right.

use std::time::Duration;

use headcount::Doubt;
use headcount::config::Detector;
use headcount::internal::Link;
use tokio::time::Instant;

use crate::SECOND;
use crate::hosts::Process;
use crate::setup::Seeds;
use crate::world::{SAMPLE, World};
use crate::wrong::Wrong;

/// The longest eviction of a host. Some end within their history.
pub(crate) const BAN: Duration = Duration::from_secs(40);

/// A crash may lose what a node has learned in this time.
const SAVE: Duration = Duration::from_secs(10);

/// What a host has had the chance to learn about a peer.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Knowledge {
    #[default]
    Unsure,
    Runs,
    Ended(Instant),
}

/// The truth about one host and one peer.
#[derive(Clone, Copy, Debug, Default)]
struct Pair {
    knowledge: Knowledge,
    /// For how long both have been awake, with a healthy link.
    connected: Duration,
    last_connected: Option<Instant>,
    /// For how long the host has been able to see that the peer's port is closed.
    closed: Duration,
    /// A cut may have hidden the peer's end from this process.
    was_cut: bool,
    was_rejected: bool,
    /// This process has had the time to meet the peer, since its start or its last ban.
    has_met: bool,
    /// Any process of this host has.
    has_ever_met: bool,
    /// The peer has left while the host ran, and they have not met since.
    has_left: bool,
    /// The peer could remove the host for a stall or an eviction, and they have not met since.
    has_stalled: bool,
    /// Only the closed port has shown the peer's end.
    has_only_refused: bool,
    /// The process that saw the closed port had met no peer.
    has_refused_lone_process: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Host {
    /// The last process has ended without a leave.
    has_crashed: bool,
    /// The host and its peers may lack each other's address.
    is_strange: bool,
    last_stalled: Option<Instant>,
    /// When its latest ban ends.
    ban_end: Option<Instant>,
    /// When the host could last exchange anything with another.
    last_contact: Option<Instant>,
    /// When the host could last receive from another.
    last_heard: Option<Instant>,
}

pub(crate) struct Truth {
    hosts: Vec<Host>,
    pairs: Vec<Vec<Pair>>,
    /// A replaced host may still be expected under its former name.
    has_former_hosts: bool,
    observed: Instant,
}

/// How a host is at this moment.
#[derive(Clone, Copy, Default)]
struct Now {
    runs: bool,
    is_awake: bool,
    is_leaving: bool,
    is_excluded: bool,
    is_banned: bool,
}

impl Truth {
    pub(crate) fn new(size: usize) -> Truth {
        let (hosts, pairs) = (vec![Host::default(); size], vec![vec![Pair::default(); size]; size]);
        Truth { hosts, pairs, has_former_hosts: false, observed: Instant::now() }
    }

    fn peers(&self, host: usize) -> impl Iterator<Item = usize> + use<> {
        (0..self.hosts.len()).filter(move |peer| *peer != host)
    }

    fn next_pair(&self, world: &World, all: &[Now], host: usize, peer: usize) -> Pair {
        let (mut pair, links, time) =
            (self.pairs[host][peer], world.links.borrow(), self.observed.elapsed());
        let (own, other, settle) = (all[host], all[peer], world.settle_time());
        let is_open = [links[host][peer], links[peer][host]] == [Link::default(); 2];
        let is_connected = own.is_awake && is_open && other.is_awake;
        // The test cannot foresee flap damping. It only ever excuses a node.
        let is_steady = is_connected
            && [own, other].iter().all(|it| !it.is_excluded && !it.is_banned && !it.is_leaving);
        let is_closed = own.is_awake && is_open && !other.runs && !own.is_excluded;

        pair.connected = if is_steady { pair.connected + time } else { Duration::ZERO };
        pair.closed = if is_closed { pair.closed + time } else { Duration::ZERO };
        pair.last_connected = is_connected.then(Instant::now).or(pair.last_connected);
        pair.was_cut |= !is_open;
        pair.was_rejected |= links[host][peer].rejects;
        pair.has_met &= !own.is_banned;
        pair.has_stalled |= own.is_banned;
        pair.has_stalled |= own.runs
            && !own.is_awake
            && other.is_awake
            && pair.last_connected.is_some_and(|at| {
                at.elapsed() >= world.setup.detection_times[host].min(4 * SECOND)
            });

        let hears = |it: usize| !links[it][host].cut && (it == peer || all[it].runs);
        let may_get_news = own.runs && self.peers(host).any(hears);
        let is_strange =
            !pair.has_ever_met || self.hosts[host].is_strange || self.hosts[peer].is_strange;
        let may_touch = own.is_awake && other.is_awake && !links[peer][host].cut;
        let has_news =
            !other.runs || other.is_leaving || other.is_banned || !pair.has_met && may_touch;
        // After a restart, a peer that the DNS name has dropped counts as stopped.
        let is_unlisted = !other.runs && world.setup.seeds == Seeds::Name { lists_stopped: false };
        match pair.knowledge {
            _ if pair.connected >= settle && (!is_strange || lists(world, host, peer)) => {
                let (knowledge, has_met, has_ever_met) = (Knowledge::Runs, true, true);
                pair = Pair { knowledge, has_met, has_ever_met, was_cut: false, ..pair };
                (pair.was_rejected, pair.has_left, pair.has_stalled) = (false, false, false);
            }
            Knowledge::Runs if is_unlisted && !pair.has_met => pair.knowledge = Knowledge::Unsure,
            Knowledge::Runs if may_get_news && has_news => pair.knowledge = Knowledge::Unsure,
            Knowledge::Unsure if pair.closed >= settle && !pair.was_cut => {
                pair.knowledge = Knowledge::Ended(Instant::now());
                pair.has_only_refused = self.hosts[peer].has_crashed || !pair.has_left;
                pair.has_refused_lone_process = self.pairs[host].iter().all(|pair| !pair.has_met);
            }
            // The peer may return after its ban.
            Knowledge::Ended(_) if other.runs && (!other.is_banned || lists(world, host, peer)) => {
                pair.knowledge = Knowledge::Unsure
            }
            _ => {}
        }
        pair
    }

    /// If this process must have a doubt now, what to report without one.
    fn must_doubt(&self, world: &World, process: &Process) -> Option<Wrong> {
        let (host, started, detection) =
            (process.host, process.started, world.detection_time.get());
        let Host { last_contact, last_heard, last_stalled, ban_end, .. } = self.hosts[host];
        let (last_contact, period) = (last_contact?, detection / 5);
        let patience = if process.is_awake() { detection + period } else { detection };
        let still_hears =
            last_heard.is_some_and(|at| at >= started && at.elapsed() <= patience + SAMPLE);
        if still_hears && last_contact.max(started).elapsed() <= 3 * detection + SAMPLE {
            return None;
        }

        let is_heard = |peer| {
            world.process(peer).is_some_and(|it| it.is_awake())
                && !world.links.borrow()[peer][host].cut
        };
        let trusts_firewall = !world.setup.has_wills() && !process.sessions.borrow().is_empty();
        let has_just_returned = ban_end.is_some_and(|end| end.elapsed() <= detection + 2 * period);
        let kind = |peer: usize| match self.pairs[host][peer] {
            pair if pair.knowledge != Knowledge::Runs => None,
            pair if pair.was_rejected && !pair.has_met => Some(Wrong::RestartBehindFirewall),
            pair if pair.last_connected? + period < last_contact => Some(Wrong::LastOfItsSide),
            pair if pair.was_rejected && trusts_firewall => {
                Some(Wrong::SessionsBehindFirewallWithoutWills)
            }
            _ if has_just_returned => Some(Wrong::BanEndsBehindCut),
            _ if !process.is_awake() => Some(Wrong::NoDoubtAfterStall),
            _ if last_stalled.is_some_and(|at| at.elapsed() <= detection) => {
                Some(Wrong::OldPacketsAfterStall)
            }
            pair if pair.was_rejected => Some(Wrong::NoDoubtBehindFirewall),
            _ if self.peers(host).any(is_heard) => Some(Wrong::NoDoubtBehindOneWayCut),
            _ if last_contact < started => Some(Wrong::NoDoubtAfterRestart),
            _ => Some(Wrong::NoDoubtBehindCut),
        };
        self.peers(host).filter_map(kind).min()
    }

    /// If this process must have no doubt now, what to report for a doubt.
    fn must_not_doubt(&self, world: &World, process: &Process) -> Option<Wrong> {
        let (host, is_joining) = (process.host, process.node.doubt() == Some(Doubt::Joining));
        let pairs = || self.peers(host).map(|peer| self.pairs[host][peer]);
        if is_joining && world.setup.bootstrap_expect > 1 {
            return None;
        }
        if pairs()
            .any(|pair| pair.connected >= world.settle_time() && pair.knowledge == Knowledge::Runs)
        {
            return Some(Wrong::DoubtInContact);
        }
        let is_settled = process.started.elapsed() > world.detection_time.get() * 7 / 5;
        let have_ended = pairs().all(|pair| matches!(pair.knowledge, Knowledge::Ended(_)));
        // A node with other seeds waits for them.
        let has_other_seeds = process.seeds.iter().any(|seed| *seed != process.node.address())
            || world.setup.seeds == Seeds::Name { lists_stopped: true };
        let awaits_seeds = is_joining && has_other_seeds && pairs().all(|pair| !pair.has_met);
        if !is_settled || !have_ended || self.has_former_hosts || awaits_seeds {
            return None;
        }

        let refused = || pairs().filter(|pair| pair.has_only_refused);
        let lacks_wills = !world.setup.has_wills();
        let lists_dead_peer =
            self.peers(host).any(|peer| world.process(peer).is_none() && lists(world, host, peer));
        Some(match self.hosts[host].last_contact < Some(process.started) {
            // The state file keeps that doubt, and a cut hides the closed port.
            true if lacks_wills && refused().any(|pair| pair.was_cut) => {
                Wrong::SurvivorWithoutWills
            }
            true if pairs().any(|pair| pair.has_refused_lone_process && pair.was_cut) => {
                Wrong::UnsavedRefusal
            }
            true => Wrong::DoubtOfRestartedSurvivor,
            false if lacks_wills && refused().next().is_some() => Wrong::SurvivorWithoutWills,
            false if refused().any(|pair| pair.has_stalled) => Wrong::CrashAfterLongStall,
            false if lists_dead_peer && process.node.condition().isolated => {
                Wrong::DeadPeerStaysLive
            }
            false => Wrong::DoubtOfSurvivor,
        })
    }
}

fn lists(world: &World, host: usize, peer: usize) -> bool {
    let name = &world.hosts.borrow()[peer].name;
    world.process(host).and_then(|it| it.node.member(name)).is_some_and(|member| member.is_live())
}

/// Updates the truth. Call it before and after each change of a host or a link.
pub(crate) fn observe(world: &World) {
    let truth = &mut *world.doubts.borrow_mut();
    let now = |host: usize| {
        let is_banned = truth.hosts[host].ban_end.is_some_and(|end| Instant::now() < end);
        world.process(host).map_or(Now { is_banned, ..Now::default() }, |process| Now {
            runs: true,
            is_awake: process.is_awake(),
            is_leaving: process.is_leaving.get(),
            is_excluded: process.node.doubt() == Some(Doubt::Excluded),
            is_banned,
        })
    };
    let all = Vec::from_iter((0..world.setup.size).map(now));
    for host in 0..all.len() {
        for peer in truth.peers(host) {
            truth.pairs[host][peer] = truth.next_pair(world, &all, host, peer);
            // Packets that are under way arrive later.
            let [inward, outward] =
                [(peer, host), (host, peer)].map(|(from, to)| world.links.borrow()[from][to]);
            let lag = |link: Link| link.delay + SECOND * u32::from(link.bytes_per_s.is_some());
            let Host { last_contact, last_heard, last_stalled, .. } = &mut truth.hosts[host];
            *last_stalled =
                (all[host].runs && !all[host].is_awake).then(Instant::now).or(*last_stalled);
            if all[peer].is_awake && !inward.cut {
                *last_heard = Some(Instant::now() + lag(inward)).max(*last_heard);
                let is_contact = all[host].is_awake && !outward.cut;
                *last_contact = is_contact
                    .then(|| Instant::now() + lag(inward) + lag(outward))
                    .max(*last_contact);
            }
        }
    }
    truth.observed = Instant::now();
}

pub(crate) fn check_all(world: &World) {
    observe(world);
    for process in world.running().iter().filter(|it| it.is_awake() && !it.is_leaving.get()) {
        check(world, process);
    }
}

pub(crate) fn check(world: &World, process: &Process) {
    let (truth, node) = (world.doubts.borrow(), &process.node);
    let forbidden = truth.must_not_doubt(world, process);
    let is_in_contact = forbidden == Some(Wrong::DoubtInContact);
    let wrong = match node.doubt() {
        Some(Doubt::Excluded) => None,
        _ if is_in_contact && node.members().live_len() == 1 => Some(Wrong::NeverMeetsPeer),
        Some(_) if is_in_contact && world.setup.detector == Detector::Lifeguard => {
            Some(Wrong::DoubtInContactWithLifeguard)
        }
        Some(_) => forbidden,
        None => truth.must_doubt(world, process),
    };
    if let Some(wrong) = wrong.filter(|wrong| !world.report.borrow().found.contains(wrong)) {
        let members = Vec::from_iter(
            node.members().iter().map(|it| format!("{} {}", it.name(), it.status())),
        );
        world.report(
            wrong,
            format!("{process} has the doubt {:?}, and lists {members:?}", node.doubt()),
        );
    }
}

pub(crate) fn started(world: &World, process: &Process, has_file: bool) {
    let (host, is_restart) = (process.host, process.number >= world.setup.size);
    if is_restart && !has_file {
        lose_memory(world, host, false);
    }
    let truth = &mut *world.doubts.borrow_mut();
    let has_founded = process.node.doubt().is_none() && process.node.members().live_len() == 1;
    for peer in truth.peers(host) {
        let pair = &mut truth.pairs[host][peer];
        *pair = Pair { was_cut: false, has_met: false, has_stalled: false, ..*pair };
        let wrong =
            if pair.has_left { Wrong::FoundsBesidePeerThatLeft } else { Wrong::FoundsBesidePeer };
        let was_met = pair.knowledge == Knowledge::Runs || pair.has_left;
        if truth.pairs[peer][host].knowledge != Knowledge::Runs {
            truth.pairs[peer][host].knowledge = Knowledge::Unsure;
        }
        let is_open =
            !world.links.borrow()[host][peer].cut && !world.links.borrow()[peer][host].cut;
        let is_near = world.process(peer).is_some_and(|it| it.is_awake()) && is_open;
        if is_near
            && has_founded
            && was_met
            && !truth.hosts[peer].is_strange
            && !truth.hosts[host].is_strange
        {
            world.report(wrong, format!("{process} beside host {peer}"));
        }
    }
}

/// A process is about to stop.
pub(crate) fn ended(world: &World, process: &Process, has_crashed: bool) {
    // A shutdown thaws the node, which then answers the pings that have waited.
    let was_stalled = !process.stall.take().is_empty();
    observe(world);
    let (truth, host) = (&mut *world.doubts.borrow_mut(), process.host);
    truth.hosts[host].has_crashed = has_crashed;
    for peer in truth.peers(host) {
        let stays = world.process(peer).is_some_and(|it| !it.is_leaving.get());
        truth.pairs[peer][host].has_left |= stays && process.is_leaving.get();
        let knowledge = &mut truth.pairs[host][peer].knowledge;
        if has_crashed
            && matches!(knowledge, Knowledge::Ended(at) if was_stalled || at.elapsed() <= SAVE)
        {
            *knowledge = Knowledge::Unsure;
        }
    }
}

/// The peers of a host may drop its address.
pub(crate) fn lose_address(world: &World, host: usize) {
    world.doubts.borrow_mut().hosts[host].is_strange = true;
}

/// A host no longer has the state file of its last run.
pub(crate) fn lose_memory(world: &World, host: usize, is_replaced: bool) {
    let truth = &mut *world.doubts.borrow_mut();
    truth.hosts[host].is_strange = true;
    truth.has_former_hosts |= is_replaced;
    for peer in truth.peers(host) {
        truth.pairs[host][peer] = Pair::default();
        if is_replaced {
            truth.pairs[peer][host] = Pair::default();
        }
    }
}

/// An operator begins to evict a host.
pub(crate) fn evicted(world: &World, host: usize, time: Duration) {
    let host = &mut world.doubts.borrow_mut().hosts[host];
    host.is_strange = true;
    host.ban_end = Some(Instant::now() + time).max(host.ban_end);
}

pub(crate) fn was_evicted(world: &World, host: usize) -> bool {
    world.doubts.borrow().hosts[host].ban_end.is_some()
}

/// An operator has evicted or forgotten a peer through this host, or has tried to.
pub(crate) fn removed(world: &World, host: usize, peer: usize, has_succeeded: bool) {
    let pair = &mut world.doubts.borrow_mut().pairs[host][peer];
    pair.has_only_refused = false;
    pair.knowledge =
        if has_succeeded { Knowledge::Ended(Instant::now()) } else { Knowledge::Unsure };
}
