//! Divides a node's connections for requests among classes of traffic, so that no class can starve
//! another.
//!
//! Membership has streams of its own. The application's connections are sized to leave room for
//! everything else under a limit of 1,024 open files, and grow with each further 1,024.

use std::ops::Index;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use headcount_wire::Request;

use crate::base::stats::CallStats;
use crate::diagnosis::{ProblemKind, RecurringFault, ReportedProblems};

/// The name of the voters' service, in the agent and in all examples of every release.
const VOTER_SERVICE: &str = "arbiter";

/// The service at which a member asks a peer to release sharded keys.
pub(crate) const KEYS_SERVICE: &str = "(headcount keys)";

/// At the least capacity, an application call takes one slot per this many bytes of its body, so that
/// the slots also bound memory.
const SLOT_BYTES: usize = 256 << 10;

/// Only a call with at most this body gains from a larger capacity. It arrives in one piece, so it takes
/// none of the receiver's permits for reading large requests.
const SMALL_BYTES: usize = 8 << 10;

/// The least capacity needs this limit of open files.
const OPEN_FILES_PER_SCALE: u64 = 1_024;

const SCALE_MAX: u64 = 5;

/// A traffic class. Each class has its own slots and connections.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Class {
    /// Calls of the application, and requests for views.
    Application,
    /// Calls to voters.
    Leases,
    /// Store requests, and incoming calls from other voters. Candidates' calls depend on the calls
    /// between voters, so the two must not compete for slots.
    Internal,
    /// Questions about sharded keys. They come in bursts, wait in turn, and are no overload.
    Keys,
}

impl Class {
    pub(crate) fn of_service(service: &str) -> Class {
        match service {
            VOTER_SERVICE => Class::Leases,
            KEYS_SERVICE => Class::Keys,
            _ => Class::Application,
        }
    }
}

/// How many requests and connections the classes of a node may have. It holds the *scale*: the factor
/// by which the application's slots exceed those of the least capacity.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Capacity(u8);

impl Capacity {
    /// That of a transport without sockets, and of release 0.3.0.
    pub(crate) const LEAST: Capacity = Capacity(1);

    /// For a node with sockets.
    pub(crate) fn of_process() -> Capacity {
        Capacity::for_open_files(cfg_select! {
            unix => {
                rustix::process::getrlimit(rustix::process::Resource::Nofile).current.unwrap_or(u64::MAX)
            }
            _ => { 0 }
        })
    }

    fn for_open_files(limit: u64) -> Capacity {
        Capacity((limit / OPEN_FILES_PER_SCALE).clamp(1, SCALE_MAX) as u8)
    }

    /// The reply to a ping.
    pub(crate) fn encode(self) -> Bytes {
        vec![self.0].into()
    }

    pub(crate) fn decode(reply: &[u8]) -> Capacity {
        Capacity(reply.first().copied().unwrap_or_default().max(1))
    }

    pub(crate) fn scale(self, class: Class) -> usize {
        if class == Class::Application { self.0.into() } else { 1 }
    }

    /// The limit on requests in flight in each direction, excluding the extra slots for nested
    /// calls.
    pub(crate) fn slots(self, class: Class) -> usize {
        match class {
            Class::Application => 192 * self.scale(class),
            Class::Leases => 144,
            Class::Internal => 48,
            Class::Keys => 32,
        }
    }

    /// The number of this node's slots that a request to or from `peer` takes. Only small requests
    /// gain from a larger capacity, and only as far as both nodes have it. So the slots hold no
    /// more bytes at a larger scale.
    pub(crate) fn weight(self, class: Class, request: &Request, peer: Capacity) -> usize {
        let (own, common) = (self.scale(class), self.min(peer).scale(class));
        match (class, request) {
            (Class::Application, Request::Call { body, .. }) if body.len() > SMALL_BYTES => {
                body.len().div_ceil(SLOT_BYTES) * own
            }
            _ => own.div_ceil(common),
        }
    }

    /// The limit on incoming connections that stay open for another request.
    pub(crate) fn idle_max(self, class: Class) -> usize {
        match class {
            Class::Application => 128 * self.scale(class),
            Class::Leases => 64,
            Class::Internal => 32,
            Class::Keys => 0,
        }
    }
}

/// A value for each class.
#[derive(Debug)]
pub(crate) struct PerClass<T>([T; 4]);

impl<T> PerClass<T> {
    pub(crate) fn new(value: impl FnMut(Class) -> T) -> PerClass<T> {
        PerClass([Class::Application, Class::Leases, Class::Internal, Class::Keys].map(value))
    }

    pub(crate) fn get_mut(&mut self, class: Class) -> &mut T {
        &mut self.0[class as usize]
    }
}

impl<T> Index<Class> for PerClass<T> {
    type Output = T;

    fn index(&self, class: Class) -> &T {
        &self.0[class as usize]
    }
}

/// Counts delayed and refused requests, and reports overload as a problem.
#[derive(Debug)]
pub(crate) struct Overload {
    waited: AtomicU64,
    overloaded: AtomicU64,
    refused: AtomicU64,
    banned: AtomicU64,
    sending: Mutex<RecurringFault>,
    receiving: Mutex<RecurringFault>,
}

impl Overload {
    pub(crate) fn new(problems: &ReportedProblems) -> Overload {
        Overload {
            waited: AtomicU64::new(0),
            overloaded: AtomicU64::new(0),
            refused: AtomicU64::new(0),
            banned: AtomicU64::new(0),
            sending: Mutex::new(RecurringFault::new(problems)),
            receiving: Mutex::new(RecurringFault::new(problems)),
        }
    }

    pub(crate) fn stats(&self) -> CallStats {
        CallStats {
            waited: self.waited.load(Ordering::Relaxed),
            overloaded: self.overloaded.load(Ordering::Relaxed),
            refused: self.refused.load(Ordering::Relaxed),
            banned: self.banned.load(Ordering::Relaxed),
        }
    }

    /// Counts an outgoing request that has begun to wait for capacity.
    pub(crate) fn waits(&self) {
        self.waited.fetch_add(1, Ordering::Relaxed);
    }

    /// Reports that an outgoing request has waited too long for capacity.
    pub(crate) fn waits_long(&self, member: &str, service: &str) {
        if service == KEYS_SERVICE {
            return;
        }
        self.sending.lock().unwrap_or_else(PoisonError::into_inner).report(|| {
            let message = format!("calls to its service {service} find no room");
            let remedy = "make fewer calls at once, or find out why they take long";
            ProblemKind::Overloaded.public(message, remedy).about(member)
        });
    }

    /// Counts and reports an outgoing request that was shed, or that ended while it waited for
    /// capacity.
    pub(crate) fn gave_up(&self, member: &str, service: &str) {
        self.overloaded.fetch_add(1, Ordering::Relaxed);
        self.waits_long(member, service);
    }

    /// Counts the refusal of a banned caller. Reports no problem, because the caller reports its
    /// own eviction.
    pub(crate) fn refused_banned(&self) {
        self.banned.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts the refusal of an inspector. Reports no problem, because no member is affected.
    pub(crate) fn refused_inspector(&self) {
        self.refused.fetch_add(1, Ordering::Relaxed);
    }

    /// Records the refusal of an incoming request for lack of capacity. `service` is `None` if the
    /// request was not read.
    pub(crate) fn refused(&self, service: Option<&str>) {
        self.refused.fetch_add(1, Ordering::Relaxed);
        if service == Some(KEYS_SERVICE) {
            return;
        }
        let mut fault = self.receiving.lock().unwrap_or_else(PoisonError::into_inner);
        fault.occurred(Default::default(), || {
            let (message, remedy) = match service {
                Some(service) => (
                    format!("this node has no room for more calls to its service {service:.64}"),
                    "find out why its handlers take long, or spread the calls over more members",
                ),
                None => (
                    "this node receives too many large calls at once".to_owned(),
                    "send fewer or smaller ones",
                ),
            };
            ProblemKind::Overloaded.public(message, remedy)
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_small_calls_between_two_large_nodes_gain_from_more_open_files() {
        for (open_files, peers_files, body_bytes, in_flight) in [
            (0, u64::MAX, 100, 192),
            (2_047, u64::MAX, 100, 192),
            (2_048, u64::MAX, 100, 384),
            (u64::MAX, u64::MAX, 100, 960),
            (u64::MAX, 2_048, 100, 320),
            (u64::MAX, 1_024, 100, 192),
            (u64::MAX, u64::MAX, 9 << 10, 192),
            (u64::MAX, u64::MAX, 1 << 20, 48),
        ] {
            let [own, peer] = [open_files, peers_files].map(Capacity::for_open_files);
            let call = Request::Call { service: String::new(), body: vec![0; body_bytes].into() };
            let weight = own.weight(Class::Application, &call, Capacity::decode(&peer.encode()));
            assert_eq!(own.slots(Class::Application) / weight, in_flight, "{own:?} {peer:?}");
            assert_eq!(
                (own.slots(Class::Leases), own.weight(Class::Leases, &call, peer)),
                (144, 1)
            );
        }
    }

    #[test]
    fn a_caller_never_sends_more_than_its_peer_has_room_for() {
        let class = Class::Application;
        let pairs =
            (1..=5).flat_map(|caller| (1..=5).map(move |callee| [caller, callee].map(Capacity)));
        for [caller, callee] in pairs {
            for kib in [0, 8, 9, 60, 100, 256, 300] {
                let call =
                    Request::Call { service: String::new(), body: vec![0; kib << 10].into() };
                let in_flight = |own: Capacity| own.slots(class) / own.weight(class, &call, callee);
                let allowed = in_flight(Capacity::LEAST)..=in_flight(callee);
                assert!(allowed.contains(&in_flight(caller)), "{caller:?} {callee:?} {kib}");
            }
        }
    }
}
