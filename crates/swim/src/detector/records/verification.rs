//! The state of the verification of a claim. `../verification.rs` takes it from step to step.

use std::time::Duration;

use headcount_state::{Reason, Update};

use crate::shared::pings::Via;

/// The most pings of a verification, one a period.
pub(crate) const PINGS: u32 = 3;

/// Pings if there was time to refute the claim, one after the other.
const BRIEF_PINGS: u32 = 2;

/// Pings if the link is said to be bad: some of them get through.
const LINK_PINGS: u32 = 10;

/// How long a verification takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Length {
    Full,
    /// There was time to refute the claim.
    Brief,
    /// Nothing disputes the claim. The verification becomes a full one if any member refutes an
    /// accusation.
    BriefUnlessDisputed,
}

/// The verification of one claim.
#[derive(Clone, Debug)]
pub(crate) struct Verification {
    pub(crate) claim: Update,
    pings: u32,
    /// Acks of the member. Only they count: a member that cannot receive still sends.
    acks: u32,
    pub(crate) length: Length,
    /// A stall of this node has postponed the verdict.
    is_postponed: bool,
}

impl Verification {
    pub(crate) fn new(claim: Update, length: Length) -> Verification {
        Verification { claim, pings: 0, acks: 0, length, is_postponed: false }
    }

    /// Forgets the pings and acks so far.
    pub(crate) fn restart(&mut self) {
        self.pings = 0;
        self.acks = 0;
        self.length = Length::Full;
    }

    /// A stream says nothing about lost datagrams.
    pub(crate) fn count_ack(&mut self, via: Via) {
        self.acks += u32::from(via != Via::Stream || !self.is_for(Reason::Link));
    }

    /// Whether the latest ping also goes through relays.
    pub(crate) fn uses_relays(&self) -> bool {
        self.pings > 1 && !self.is_for(Reason::Link)
    }

    pub(crate) fn is_for(&self, reason: Reason) -> bool {
        self.claim.evidence.is_some_and(|evidence| evidence.reason == reason)
    }

    /// A stall postpones only the verdict, and only once, or a node that keeps stalling would
    /// accept no death.
    pub(crate) fn try_postpone(&mut self) -> bool {
        self.pings >= self.pings_max() && !std::mem::replace(&mut self.is_postponed, true)
    }

    fn pings_max(&self) -> u32 {
        match (self.is_for(Reason::Link), self.length) {
            (true, _) => LINK_PINGS,
            (false, Length::Brief | Length::BriefUnlessDisputed) => BRIEF_PINGS,
            (false, Length::Full) => PINGS,
        }
    }

    /// Whether the acks contradict the claim.
    pub(crate) fn is_alive(&self) -> bool {
        let wanted = if self.is_for(Reason::Link) { LINK_PINGS / 2 } else { 1 };
        self.acks >= wanted
    }

    /// Counts the next ping, and returns how long it gets. `None` if it is time to judge. The
    /// second ping follows the first after `answer_time`.
    pub(crate) fn next_ping(
        &mut self,
        period: Duration,
        answer_time: Duration,
        refuses: bool,
    ) -> Option<Duration> {
        // A member that neither answers nor accepts streams is dead. Unless others say the same,
        // relays are asked first.
        let enough = if self.is_for(Reason::Refused) { 1 } else { 2 };
        let is_dead = self.pings >= enough && refuses && !self.is_alive();
        if self.pings >= self.pings_max() || is_dead {
            return None;
        }
        self.pings += 1;
        self.is_postponed = false;
        let interval = if self.is_for(Reason::Link) { period / 2 } else { period };
        Some(if self.pings == 1 || self.length != Length::Full { answer_time } else { interval })
    }
}

#[cfg(test)]
mod tests {
    use headcount_state::Status;

    use super::*;
    use crate::shared::fixture::claim;

    #[test]
    fn a_verification_takes_three_periods_unless_it_is_brief_or_the_port_refuses() {
        let waits_ms = |length, refuses| {
            let claim = Update::claim(claim(1, Status::Failed));
            let mut open = Verification::new(claim, length);
            let (period, answer_time) = (Duration::from_secs(1), Duration::from_millis(200));
            let waits = std::iter::from_fn(|| open.next_ping(period, answer_time, refuses));
            waits.map(|wait| wait.as_millis()).collect::<Vec<_>>()
        };
        assert_eq!(waits_ms(Length::Full, false), [200, 1_000, 1_000]);
        assert_eq!(waits_ms(Length::Full, true), [200, 1_000]);
        assert_eq!(waits_ms(Length::Brief, false), [200, 200]);
    }
}
