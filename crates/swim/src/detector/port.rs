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
//! evidence. When a closed port turns out to be filtered, all open ones are unknown again.
//!
//! A broken stream is no evidence: a firewall that reloads its rules resets the streams of the living.

use std::net::SocketAddr;

use headcount_state::{Instance, Time};

/// A process, and the address at which it listens.
pub(crate) type Listener = (Instance, SocketAddr);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum State {
    #[default]
    Unknown,
    PresumedOpen,
    Open,
    NeverOpen,
    Closed(Time),
    Filtered,
}

/// What streams have shown about the port of one peer.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Port {
    /// The state says nothing about another process or address.
    listener: Option<Listener>,
    state: State,
}

impl Port {
    /// Whether the listener answered its latest stream.
    pub(crate) fn is_open(&self, listener: Listener) -> bool {
        self.state_of(listener) == State::Open
    }

    /// Since when the port refuses streams, if that is evidence.
    pub(crate) fn closed_since(&self) -> Option<Time> {
        match self.state {
            State::Closed(since) => Some(since),
            _ => None,
        }
    }

    /// The listener joined through this node, or this node through it.
    pub(crate) fn joined(&mut self, listener: Listener) {
        if self.state_of(listener) == State::Unknown {
            *self = Port { listener: Some(listener), state: State::PresumedOpen };
        }
    }

    /// The listener answered a ping over a stream.
    pub(crate) fn answered(&mut self, listener: Listener) {
        *self = Port { listener: Some(listener), state: State::Open };
    }

    /// The port refused a stream. `reported`: another member saw it close.
    pub(crate) fn refused(&mut self, now: Time, listener: Listener, reported: bool) {
        let state = match self.state_of(listener) {
            known @ (State::Closed(_) | State::Filtered) => known,
            State::Unknown | State::NeverOpen if !reported => State::NeverOpen,
            _ => State::Closed(now),
        };
        *self = Port { listener: Some(listener), state };
    }

    /// A frame of the peer arrived, so its process runs. True if that reveals a new firewall.
    pub(crate) fn process_heard(&mut self) -> bool {
        let was_closed = self.closed_since().is_some();
        if was_closed || self.state == State::NeverOpen {
            self.state = State::Filtered;
        }
        was_closed
    }

    /// A new firewall may cover this port too. It has to answer again before its refusal counts.
    pub(crate) fn doubt(&mut self) {
        if matches!(self.state, State::PresumedOpen | State::Open) {
            self.state = State::Unknown;
        }
    }

    fn state_of(&self, listener: Listener) -> State {
        if self.listener == Some(listener) { self.state } else { State::Unknown }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(process: u64) -> Listener {
        (Instance::from_u64(process).expect("not zero"), ([127, 0, 0, 1], 7).into())
    }

    fn refusal_counts(port: &mut Port, reported: bool) -> bool {
        port.refused(Time::ZERO, listener(1), reported);
        port.closed_since().is_some()
    }

    #[test]
    fn a_refusal_counts_after_a_join_or_an_answer_of_the_same_process() {
        for contact in [Port::joined, Port::answered] {
            for (process, counts) in [(1, true), (2, false)] {
                let mut port = Port::default();
                contact(&mut port, listener(process));
                assert_eq!(refusal_counts(&mut port, false), counts);
            }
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
        port.answered(listener(1));
        assert!(refusal_counts(&mut port, false));
        assert!(port.process_heard());
        port.joined(listener(1));
        assert!(!refusal_counts(&mut port, true));
        port.answered(listener(1));
        assert!(refusal_counts(&mut port, false));
    }
}
