//! What the rounds know of one other process.

use std::sync::Arc;
use std::time::Duration;

use headcount_state::{Serving, Status, Time};
use headcount_swim::Member;
use headcount_wire::keys::{KeyHolder, RecordVersion};

/// The generation and the attributes' counter. A drain does not change the incarnation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Version(pub(super) u64, pub(super) u32);

impl Version {
    pub(super) fn of(member: &Member) -> Version {
        let version = member.attributes_version();
        Version(version.life.generation, version.counter)
    }
}

impl From<Option<RecordVersion>> for Version {
    fn from(version: Option<RecordVersion>) -> Version {
        version.map_or_default(|version| Version(version.generation, version.counter))
    }
}

impl From<Version> for Option<RecordVersion> {
    fn from(Version(generation, counter): Version) -> Option<RecordVersion> {
        Some(RecordVersion { generation, counter })
    }
}

pub(super) struct Peer {
    pub(super) member: Arc<Member>,
    pub(super) is_selected: bool,
    /// The last version at which it took keys.
    pub(super) claim: Option<Version>,
    /// The last version at which it took no keys, and had no entry.
    pub(super) empty: Option<Version>,
    /// When this node last saw it stop serving.
    pub(super) drained_at: Time,
    pub(super) failed_at: Option<Time>,
    /// Since when this node goes on without it: after its end or its verdict, or alone.
    pub(super) out_since: Option<Time>,
    pub(super) overrides: Overrides,
    pub(super) asking: Asking,
    /// While it may need entries of this node: its last question, or when it got a reason to ask.
    pub(super) asked_at: Option<Time>,
    /// Only this node's drain has given it that reason.
    pub(super) asks_for_drain: bool,
    /// The number of its last question.
    pub(super) last_number: u64,
    /// It may hold keys without having asked this node.
    pub(super) has_gone_on: bool,
}

/// When one of the two nodes last held keys without the other.
#[derive(Default)]
pub(super) struct Overrides {
    pub(super) own: Option<Time>,
    /// The value of `own` that the peer knows.
    pub(super) told: Option<Time>,
    /// On the peer's clock, in microseconds.
    pub(super) heard_us: u64,
}

/// This node's questions to the peer.
#[derive(Default)]
pub(super) struct Asking {
    /// The last round that has included the peer.
    pub(super) round: u64,
    /// Its reply in that round has not counted yet.
    pub(super) is_unheard: bool,
    /// The holders that it has named in that round. `None` until it replies.
    pub(super) named: Option<Vec<KeyHolder>>,
    /// It has not released this node in that round.
    pub(super) owes_release: bool,
    /// It may hide a page until the next question.
    pub(super) needs_confirmation: bool,
    pub(super) silent_since: Option<Time>,
    pub(super) open: Option<Open>,
    pub(super) next_at: Time,
    pub(super) pause: Duration,
    pub(super) page_bytes: u32,
    /// The number of the last question whose page this node has kept.
    pub(super) kept: u64,
    pub(super) undecodable: Vec<u32>,
}

/// A question without a reply.
#[derive(Clone, Copy)]
pub(super) struct Open {
    pub(super) number: u64,
    pub(super) sent: Time,
    pub(super) serves: bool,
    pub(super) wants_page: bool,
    pub(super) tells: Option<Time>,
}

impl Peer {
    /// `held_at`: when this node last held keys, which it did without knowing this process.
    pub(super) fn new(member: Arc<Member>, held_at: Option<Time>) -> Peer {
        Peer {
            member,
            is_selected: false,
            claim: None,
            empty: None,
            drained_at: Time::ZERO,
            failed_at: None,
            out_since: None,
            overrides: Overrides { own: held_at, ..Overrides::default() },
            asking: Asking::default(),
            asked_at: None,
            asks_for_drain: false,
            last_number: 0,
            has_gone_on: false,
        }
    }

    pub(super) fn version(&self) -> Version {
        Version::of(&self.member)
    }

    pub(super) fn is_out(&self) -> bool {
        self.out_since.is_some()
    }

    pub(super) fn has_ended(&self) -> bool {
        self.member.status() == Status::Left || self.member.is_proven_dead()
    }

    /// Release 0.3.0 neither asks nor answers.
    pub(super) fn is_old(&self) -> bool {
        !self.member.asks_for_keys()
    }

    pub(super) fn serves(&self) -> bool {
        self.is_selected && self.member.serving() == Serving::Serving
    }

    pub(super) fn takes_keys(&self) -> bool {
        self.serves() && !self.is_out()
    }

    pub(super) fn may_have_entries(&self) -> bool {
        !self.is_out() && !self.is_old() && self.claim > self.empty
    }

    pub(super) fn is_draining(&self) -> bool {
        !self.serves() && self.may_have_entries()
    }

    /// `serves`: whether this node does.
    pub(super) fn is_awaited(&self, serves: bool) -> bool {
        self.asking.is_unheard || serves && (self.asking.owes_release || self.is_draining())
    }

    pub(super) fn enlist(&mut self, round: u64) {
        if !self.is_out()
            && !self.is_old()
            && std::mem::replace(&mut self.asking.round, round) != round
        {
            let asking = &mut self.asking;
            (asking.is_unheard, asking.owes_release, asking.named) = (true, true, None);
        }
    }

    /// Something replaces the peer's release.
    pub(super) fn stop_waiting(&mut self) {
        let asking = &mut self.asking;
        (asking.is_unheard, asking.owes_release, asking.needs_confirmation) = (false, false, false);
        (asking.silent_since, asking.open) = (None, None);
        if !self.serves() {
            self.empty = self.empty.max(self.claim);
        }
    }

    /// When this node last held keys without the peer. `held_at`: when it last held any.
    pub(super) fn overridden_at(&self, held_at: Option<Time>) -> Option<Time> {
        let while_out = held_at.filter(|at| self.out_since.is_some_and(|since| since <= *at));
        while_out.max(self.overrides.own)
    }
}
