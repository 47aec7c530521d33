//! The side of the rounds that asks.

use std::time::Duration;

use headcount_state::{MemberId, Name, Time};
use headcount_swim::Members;
use headcount_wire::keys::{KeyHolder, KeyQuestion, KeyReply};

use super::Rounds;
use super::peer::{Open, Peer, Version};

/// How long a peer may hold a question, unless the detection time is short.
const HOLD_MAX: Duration = Duration::from_secs(1);

/// The pause after a failed question or a refused page. It doubles.
const PAUSE_MIN: Duration = Duration::from_millis(20);

/// Pages begin small, because a page must arrive before its call ends. They grow after each quick one.
const PAGE_BYTES_MIN: u32 = 64 << 10;
const PAGE_BYTES_MAX: u32 = 2 << 20;

/// The end of a question.
pub(in crate::ownership) enum Outcome<'a> {
    /// With the positions of the values in the page that this node cannot decode.
    Reply(&'a KeyReply, Vec<u32>),
    /// The peer has no map or runner of this group. It asks when it starts one.
    Absent,
    Failed,
}

/// Whether the list has this member, at the named version or a later one.
pub(super) fn lists(members: Option<&Members>, holder: &KeyHolder) -> bool {
    let member = MemberId::from_u64(holder.id).and_then(|id| members?.shared(id));
    member.is_some_and(|member| Version::of(member) >= holder.version.into())
}

impl Rounds {
    /// How long a peer may hold a question.
    pub(in crate::ownership) fn hold_time(&self) -> Duration {
        HOLD_MAX.min(self.detection_time / 2)
    }

    /// How long a question may take: the peer waits for this node's record, for its own entries, and for
    /// the transfer of its writes.
    pub(in crate::ownership) fn question_time(&self) -> Duration {
        self.hold_time() * 3 + self.detection_time
    }

    fn needs_question(&self, peer: &Peer) -> bool {
        let must_tell = peer.is_selected && peer.overrides.told < peer.overrides.own;
        let asks = self.term.is_some() && peer.is_awaited(self.serves());
        peer.member.is_live()
            && !peer.is_old()
            && (asks || peer.asking.needs_confirmation || must_tell)
    }

    /// A live peer that has kept this node's keys waiting for longer than a verdict takes.
    pub(in crate::ownership) fn overdue_peer(&self) -> Option<&Name> {
        let is_overdue = |since: Time| self.now.since(since) >= self.detection_time;
        let mut awaited = self.peers.values().filter(|peer| self.serves() && peer.is_awaited(true));
        Some(awaited.find(|peer| peer.asking.silent_since.is_some_and(is_overdue))?.member.name())
    }

    /// When the next question is due.
    pub(in crate::ownership) fn next_question_at(&self) -> Option<Time> {
        let peers =
            self.peers.values().filter(|it| it.asking.open.is_none() && self.needs_question(it));
        peers.map(|peer| peer.asking.next_at).min()
    }

    /// Whether the reply to this question is still wanted.
    pub(in crate::ownership) fn is_open(&self, peer: MemberId, number: u64) -> bool {
        self.peers
            .get(&peer)
            .and_then(|peer| peer.asking.open)
            .is_some_and(|it| it.number == number)
    }

    /// The questions that are due, without their group. Each peer gets one at a time.
    pub(in crate::ownership) fn take_questions(&mut self) -> Vec<(Name, KeyQuestion)> {
        let is_due = |peer: &Peer| {
            peer.asking.open.is_none()
                && peer.asking.next_at <= self.now
                && self.needs_question(peer)
        };
        let due =
            Vec::from_iter(self.peers.values().filter(|it| is_due(it)).map(|it| it.member.id()));
        if due.is_empty() {
            return Vec::new();
        }
        let common = KeyQuestion {
            asker_instance: self.instance().map_or(0, |instance| instance.as_u64()),
            version: self.version().into(),
            serves: self.serves(),
            holders_hash: self.holders_hash(),
            ..KeyQuestion::default()
        };
        due.into_iter().filter_map(|peer| self.question(peer, &common)).collect()
    }

    fn question(&mut self, id: MemberId, common: &KeyQuestion) -> Option<(Name, KeyQuestion)> {
        let r#override = self.override_of(id);
        let peer = self.peers.get_mut(&id)?;
        let (serves, waits) =
            (common.serves, self.term.is_some() && peer.is_awaited(common.serves));
        let wants_page = waits && serves && self.has_heard_all;
        self.last_number += 1;
        let (asking, number) = (&mut peer.asking, self.last_number);
        asking.open =
            Some(Open { number, sent: self.now, serves, wants_page, tells: peer.overrides.own });
        asking.needs_confirmation |= wants_page;
        asking.page_bytes = asking.page_bytes.max(PAGE_BYTES_MIN);
        let question = KeyQuestion {
            peer_instance: peer.member.life().instance.as_u64(),
            number,
            kept: asking.kept,
            undecodable: asking.undecodable.clone(),
            waits,
            silence_us: asking
                .silent_since
                .map_or(0, |since| self.now.as_micros().saturating_sub(since.as_micros())),
            page_bytes: if wants_page { asking.page_bytes } else { 0 },
            r#override,
            ..common.clone()
        };
        Some((peer.member.name().clone(), question))
    }

    /// Returns whether this node keeps the page of the reply.
    pub(in crate::ownership) fn hear(
        &mut self,
        id: MemberId,
        number: u64,
        outcome: Outcome<'_>,
    ) -> bool {
        let (now, hold_time, serves) = (self.now, self.hold_time(), self.serves());
        let Some(peer) = self.peers.get_mut(&id) else { return false };
        let Some(open) = peer.asking.open.take_if(|open| open.number == number) else {
            return false;
        };
        let (reply, undecodable) = match outcome {
            Outcome::Reply(reply, undecodable) => (reply, undecodable),
            Outcome::Absent => {
                peer.overrides.told = open.tells;
                peer.stop_waiting();
                return false;
            }
            Outcome::Failed => {
                let limit = if peer.is_awaited(serves) { hold_time } else { self.detection_time };
                peer.asking.pause = (peer.asking.pause * 2).max(PAUSE_MIN).min(limit);
                (peer.asking.next_at, peer.asking.page_bytes) = (now + peer.asking.pause, 0);
                return false;
            }
        };
        let has_page = !reply.page.is_empty();
        peer.overrides.told = open.tells;
        (peer.asking.silent_since, peer.asking.needs_confirmation) = (None, has_page);

        let round = self.round;
        self.hear_override(id, reply.r#override);
        self.hear_holders(&reply.holders);
        let is_current = self.round == round && self.term.is_some();
        let owns_page = reply.page.iter().all(|value| self.permit.owns(&value.key));
        let Some(peer) = self.peers.get_mut(&id).filter(|_| is_current) else { return false };
        let keeps_page = has_page && owns_page && peer.is_awaited(serves);

        peer.asking.named = Some(reply.holders.clone());
        if reply.is_released && open.serves {
            peer.asking.owes_release = false;
            // Another map of the group may serve, with another selection.
            let version = Version::from(reply.version);
            if !reply.serves || version == peer.version() && !peer.serves() {
                peer.empty = peer.empty.max(Some(version));
            }
        }

        self.has_had_entry |= keeps_page;
        let asking = &mut peer.asking;
        let is_refused = has_page && !keeps_page;
        asking.pause = if is_refused {
            (asking.pause * 2).max(PAUSE_MIN).min(hold_time)
        } else {
            Duration::ZERO
        };
        if keeps_page {
            (asking.kept, asking.undecodable) = (number, undecodable);
            if now.since(open.sent) < hold_time / 2 {
                asking.page_bytes = PAGE_BYTES_MAX.min(asking.page_bytes * 4);
            }
        }
        // Otherwise the questions only show the peer that this node still waits.
        let goes_on = if open.wants_page { !reply.is_released } else { self.has_heard_all };
        let is_awaited = peer.is_awaited(serves);
        peer.asking.next_at =
            now + if goes_on || !is_awaited { peer.asking.pause } else { hold_time };
        keeps_page
    }

    fn hear_holders(&mut self, holders: &[KeyHolder]) {
        for holder in holders {
            if let Some(peer) = MemberId::from_u64(holder.id).and_then(|id| self.peers.get_mut(&id))
            {
                peer.claim = peer.claim.max(Some(holder.version.into()));
            }
        }
    }
}
