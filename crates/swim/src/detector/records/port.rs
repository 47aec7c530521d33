//! The stream port of a peer, and whether its refusal says that the process is gone.
//!
//! ```text
//!   unknown ── join ──> presumed open ── answer over a stream ──> open <── answer over a stream ──┐
//!      │ refused             │ refused                             │ refused                      │
//!      v                     v                                     │                              │
//!   never open ─────────> closed <─────────────────────────────────┘                              │
//!      │   another member    │                                                                    │
//!      │   saw it close      │                                                                    │
//!      └─────────────────────┴── the process is heard all the same ──> filtered ──────────────────┘
//! ```
//! A host refuses streams for a process that has ended, but so does a firewall. Only *closed* is
//! evidence. When a closed port turns out to be filtered, all open and closed ones are unknown
//! again.
//!
//! A broken stream is no evidence: a firewall that reloads its rules resets the streams of the
//! living.
//!
//! # Rules of the detector `observers`
//! - A firewall on one port makes all ports unconfirmed.
//!   - Why: It may cover them too.
//!   - Test: `after_a_firewall_is_found_on_one_port_a_refusal_of_another_fails_no_member`.
//!   - Note: `../inputs.rs` applies this to the other ports.

use headcount_state::Time;

/// What streams have shown about the port of one peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Port {
    #[default]
    Unknown,
    PresumedOpen,
    Open,
    NeverOpen,
    /// With the times of the first and the latest refusal.
    Closed(Time, Time),
    Filtered,
}

impl Port {
    /// Whether the peer answered its latest stream.
    pub(crate) fn is_open(self) -> bool {
        self == Port::Open
    }

    /// When the port refused its first and its latest stream, if that is evidence.
    pub(crate) fn refusals(self) -> Option<(Time, Time)> {
        let Port::Closed(first, latest) = self else { return None };
        Some((first, latest))
    }

    /// The peer joined through this node, or this node through it.
    pub(crate) fn joined(&mut self) {
        if *self == Port::Unknown {
            *self = Port::PresumedOpen;
        }
    }

    /// The peer answered a ping over a stream.
    pub(crate) fn answered(&mut self) {
        *self = Port::Open;
    }

    /// The port refused a stream. `reported`: another member saw it close.
    pub(crate) fn refused(&mut self, now: Time, reported: bool) {
        *self = match *self {
            Port::Closed(first, _) => Port::Closed(first, now),
            Port::Filtered => Port::Filtered,
            Port::Unknown | Port::NeverOpen if !reported => Port::NeverOpen,
            _ => Port::Closed(now, now),
        };
    }

    /// A frame of the peer arrived, so its process runs. True if that reveals a new firewall.
    pub(crate) fn process_heard(&mut self) -> bool {
        let was_closed = self.refusals().is_some();
        if was_closed || *self == Port::NeverOpen {
            *self = Port::Filtered;
        }
        was_closed
    }

    /// A new firewall may cover this port too. It has to answer again before its refusal counts.
    pub(crate) fn require_answer(&mut self) {
        if matches!(self, Port::PresumedOpen | Port::Open | Port::Closed(..)) {
            *self = Port::Unknown;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal_counts(port: &mut Port, reported: bool) -> bool {
        port.refused(Time::ZERO, reported);
        port.refusals().is_some()
    }

    #[test]
    fn a_refusal_counts_after_a_join_or_an_answer() {
        for contact in [Port::joined, Port::answered] {
            let mut port = Port::default();
            contact(&mut port);
            assert!(refusal_counts(&mut port, false));
        }
    }

    #[test]
    fn the_refusal_of_an_unknown_port_counts_only_if_another_member_saw_it_close() {
        let mut port = Port::default();
        assert!(!refusal_counts(&mut port, false));
        assert!(refusal_counts(&mut port, true));
    }

    #[test]
    fn a_port_that_refuses_while_its_process_runs_is_no_evidence_until_it_answers() {
        let mut port = Port::default();
        port.answered();
        assert!(refusal_counts(&mut port, false));
        assert!(port.process_heard());
        port.joined();
        assert!(!refusal_counts(&mut port, true));
        port.answered();
        assert!(refusal_counts(&mut port, false));
    }
}
