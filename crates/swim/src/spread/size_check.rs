//! Checks whether the network lets this node's largest datagrams through.
//!
//! ```text
//!   every half hour, and after a larger datagram   a ping that is padded to that size ── an ack ──> all is well
//!   no ack                                         again at the next exchanges ── 5 lost, while others pass ──> reported
//! ```
//! A network with a smaller MTU may drop large datagrams silently. Streams then carry the tables,
//! more slowly.

use std::time::Duration;

use headcount_state::{MemberId, Time};
use headcount_wire::MIN_BUDGET;

use crate::shared::context::Context;
use crate::shared::pings::Purpose;
use crate::shared::transfer_budget::RECORD_BYTES;

const INTERVAL: Duration = Duration::from_secs(30 * 60);

/// A table of this size is tested before it is sent, so that a small MTU is known before it delays
/// a repair.
const LARGE_TABLE_BYTES: usize = 1_024;

/// The network drops large datagrams if this many large pings in a row get lost.
const LOST_MAX: u32 = 5;

/// The state of the check.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SizeCheck {
    /// The largest datagram that this node has sent.
    sent_bytes: usize,
    /// The size of the last large ping that was answered.
    acked_bytes: usize,
    /// When that size is tested again.
    due: Time,
    /// The earliest time of the next large ping. Exchanges are frequent during a catch-up.
    next_ping: Time,
    /// Large pings lost in a row.
    lost: u32,
}

impl SizeCheck {
    pub(crate) fn datagram_sent(&mut self, bytes: usize) {
        self.sent_bytes = self.sent_bytes.max(bytes);
    }

    /// Pings a member with a large datagram, if that is due.
    pub(super) fn ping_if_due(&mut self, cx: &mut Context<'_>, peer: MemberId) {
        let table_bytes = cx.table.live_len() * RECORD_BYTES as usize;
        let expected_bytes = if table_bytes >= LARGE_TABLE_BYTES { table_bytes } else { 0 };
        let bytes = self.sent_bytes.max(expected_bytes).min(cx.config.datagram_budget);
        let is_tested = bytes <= self.acked_bytes && cx.now < self.due;
        let small_datagrams_pass = !cx.isolated && !cx.needs_stream(peer);
        // Every IP network must carry the smallest budget.
        if bytes > MIN_BUDGET && !is_tested && small_datagrams_pass && self.next_ping <= cx.now {
            self.next_ping = cx.now + cx.config.exchange_interval / 2;
            // A late ack counts too, because a slow link takes long for a large datagram.
            cx.ping(peer, Purpose::Size(bytes), cx.config.period, cx.config.detection_time);
        }
    }

    pub(crate) fn ping_acked(&mut self, now: Time, bytes: usize) {
        *self = SizeCheck { acked_bytes: bytes, due: now + INTERVAL, lost: 0, ..*self };
    }

    /// A large ping was lost, while small ones pass. True once, when that has happened often
    /// enough.
    pub(crate) fn ping_lost(&mut self) -> bool {
        self.lost = self.lost.saturating_add(1);
        self.lost == LOST_MAX
    }

    pub(crate) fn loses_large_datagrams(&self) -> bool {
        self.lost >= LOST_MAX
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shared::SharedState;
    use crate::shared::fixture::{START, after, id, shared_state};

    fn pinged_bytes(check: &mut SizeCheck, shared: &mut SharedState, ms: u64) -> Option<usize> {
        check.ping_if_due(&mut shared.at(after(ms)), id(1));
        shared.outbox.pop()?.padded_bytes
    }

    #[test]
    fn the_largest_datagram_or_a_large_table_is_tested_unless_the_node_is_isolated() {
        let tested = |members, sent_bytes, isolated| {
            let (mut check, mut shared) = (SizeCheck::default(), shared_state(members));
            shared.isolated = isolated;
            check.datagram_sent(sent_bytes);
            check.datagram_sent(1);
            pinged_bytes(&mut check, &mut shared, 0)
        };
        assert_eq!([512, 513].map(|bytes| tested(2, bytes, false)), [None, Some(513)]);
        assert_eq!(
            [15, 16, 30].map(|members| tested(members, 0, false)),
            [None, Some(1_024), Some(1_400)]
        );
        assert_eq!(tested(2, 513, true), None);
    }

    #[test]
    fn a_size_is_tested_until_it_is_acked_and_then_every_half_hour() {
        let (mut check, mut shared) = (SizeCheck::default(), shared_state(16));
        let mut pings = |check: &mut SizeCheck, ms| pinged_bytes(check, &mut shared, ms).is_some();
        assert_eq!([0, 1_999, 2_000].map(|ms| pings(&mut check, ms)), [true, false, true]);
        check.ping_acked(after(2_000), 1_023);
        assert!(pings(&mut check, 4_000));
        check.ping_acked(after(4_000), 1_024);
        assert_eq!([1_803_999, 1_804_000].map(|ms| pings(&mut check, ms)), [false, true]);
    }

    #[test]
    fn five_losses_in_a_row_are_reported_once() {
        let mut check = SizeCheck::default();
        for lost in 1..=6 {
            assert_eq!((check.ping_lost(), check.loses_large_datagrams()), (lost == 5, lost >= 5));
        }
        check.ping_acked(START, 1_024);
        assert!(!check.loses_large_datagrams());
    }
}
