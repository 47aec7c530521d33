//! Checks that a node shows an unreachable member as reachable again only after that member's own
//! ack.
//!
//! One ack is enough here, because one ack rightly ends the mark of a silent member. The engine's
//! own tests cover the five acks that a lossy link needs.

use std::collections::BTreeMap;

use headcount_state::MemberId;
use headcount_wire::{Body, ClusterId, DatagramMessage, Frame, FrameMessage};

use crate::checkers::wording::plural;
use crate::checkers::{Finding, NodeId, Violations, text};
use crate::record::{EventKind, ObservedEvent};

#[derive(Debug, Default)]
pub(crate) struct Marks {
    /// By the number of a process: the members that it shows as unreachable, and that have sent it
    /// no ack since.
    unanswered: BTreeMap<usize, Vec<MemberId>>,
    ended: u64,
    violations: Violations,
}

impl Marks {
    pub(crate) fn observe(&mut self, event: &ObservedEvent) {
        let ObservedEvent { at, observer, process, kind, subject: Some(member), .. } = *event
        else {
            return;
        };
        match kind {
            EventKind::Unreachable => self.unanswered.entry(process).or_default().push(member),
            EventKind::Reachable => {
                self.ended += 1;
                if self.remove(process, member) {
                    self.violations.add(|| {
                        text!(
                            "at {at}, ",
                            NodeId(observer),
                            " shows ",
                            member,
                            " as reachable without an ack"
                        )
                    });
                }
            }
            // A mark belongs to one process of a live member.
            EventKind::Failed | EventKind::Left | EventKind::Restarted | EventKind::Forgotten => {
                self.remove(process, member);
            }
            _ => {}
        }
    }

    pub(crate) fn datagram_received(&mut self, cluster: ClusterId, process: usize, bytes: &[u8]) {
        if self.unanswered.contains_key(&process)
            && let Ok(datagram) = DatagramMessage::decode(cluster, bytes, None)
            && let Body::Ack { responder: None, not_me: false, .. } = datagram.body
        {
            self.remove(process, datagram.heartbeat.sender.id);
        }
    }

    /// `frame` does not include its length prefix.
    pub(crate) fn frame_received(&mut self, cluster: ClusterId, process: usize, frame: &[u8]) {
        if self.unanswered.contains_key(&process)
            && let Ok(frame) = FrameMessage::decode(cluster, frame, None)
        {
            if let Frame::Ack { not_me: false, .. } = frame.frame {
                self.remove(process, frame.heartbeat.sender.id);
            }
            for datagram in &frame.datagrams {
                self.datagram_received(cluster, process, datagram);
            }
        }
    }

    /// Returns whether the process still waited for an ack of the member.
    fn remove(&mut self, process: usize, member: MemberId) -> bool {
        let Some(members) = self.unanswered.get_mut(&process) else { return false };
        let was_unanswered = members.extract_if(.., |id| *id == member).count() > 0;
        if members.is_empty() {
            self.unanswered.remove(&process);
        }
        was_unanswered
    }

    /// `None` if no member has become reachable again.
    pub(crate) fn finish(&self) -> Option<Finding> {
        let expected = "an unreachable member to become reachable only after its own ack";
        let times = plural(self.ended, "time");
        let fine = format!("an unreachable member became reachable {times}, never without its ack");
        (self.ended > 0).then(|| self.violations.check("reachable_after_ack", expected, &fine))
    }
}

#[cfg(test)]
mod tests {
    use headcount_wire::{DatagramBuilder, Heartbeat, Target};

    use super::*;
    use crate::ground_truth::fixture::{life, member};
    use crate::record::observed_event::fixture::event;

    fn datagram(sender: usize, body: &Body) -> Vec<u8> {
        let heartbeat = Heartbeat {
            sender: Target::of(member(sender), life(sender)),
            seq: 1,
            view: 0,
            sync: 0,
            dead: 0,
            vitals: None,
            clock: None,
            epoch: 0,
            grade: 0,
            store: 0,
        };
        DatagramBuilder::new(ClusterId::of("test"), 1_400, &heartbeat, body).finish().to_vec()
    }

    #[test]
    fn only_the_members_own_ack_ends_a_mark_each_time() {
        let ack = |responder| Body::Ack { nonce: 1, responder, not_me: false };
        let relayed = ack(Some(Target::of(member(1), life(1))));
        for (received, violations) in [
            (datagram(1, &ack(None)), 1),
            (datagram(2, &ack(None)), 2),
            (datagram(2, &relayed), 2),
            (datagram(1, &Body::Ping { nonce: 1, target: None }), 2),
        ] {
            let mut marks = Marks::default();
            marks.observe(&event(1, 0, EventKind::Unreachable, 1));
            marks.datagram_received(ClusterId::of("test"), 0, &received);
            marks.observe(&event(2, 0, EventKind::Reachable, 1));
            marks.observe(&event(3, 0, EventKind::Unreachable, 1));
            marks.observe(&event(4, 0, EventKind::Reachable, 1));
            assert_eq!(marks.violations.count(), violations);
        }
    }
}
