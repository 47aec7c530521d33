//! Divides a node's connections for requests among classes of traffic, so that no class can starve
//! another.
//!
//! Membership has streams of its own. The application's connections are sized to leave room for
//! everything else under a limit of 1,024 open files.

use std::ops::Index;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};

use headcount_wire::Request;

use crate::base::stats::CallStats;
use crate::diagnosis::{ProblemKind, RecurringFault, ReportedProblems};

/// The name of the voters' service, in the agent and in all examples of every release.
const VOTER_SERVICE: &str = "arbiter";

/// The service at which a member asks a peer to release sharded keys.
pub(crate) const KEYS_SERVICE: &str = "(headcount keys)";

/// An application call takes one slot per this many bytes of its body, so that the slots also bound
/// memory.
const SLOT_BYTES: usize = 256 << 10;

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

    /// The limit on requests in flight in each direction, excluding the extra slots for nested
    /// calls.
    pub(crate) fn slots(self) -> usize {
        match self {
            Class::Application => 192,
            Class::Leases => 144,
            Class::Internal => 48,
            Class::Keys => 32,
        }
    }

    /// The number of slots that a request takes.
    pub(crate) fn weight(self, request: &Request) -> usize {
        match (self, request) {
            (Class::Application, Request::Call { body, .. }) => {
                body.len().div_ceil(SLOT_BYTES).max(1)
            }
            _ => 1,
        }
    }

    /// The limit on incoming connections that stay open for another request.
    pub(crate) fn idle_max(self) -> usize {
        match self {
            Class::Application => 128,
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
