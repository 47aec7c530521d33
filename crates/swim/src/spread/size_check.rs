//! Checks whether the network lets the largest datagrams through.
//!
//! ```text
//!   every half hour   a ping that is filled up with claims ── an ack ──> all is well
//!   no ack            again at the next exchanges ── 5 lost, while other pings pass ──> reported
//! ```
//! A network with a smaller MTU may drop them without a word. Streams then carry the tables, slower.

use std::time::Duration;

use headcount_state::{MemberId, Time};

use crate::shared::context::Context;
use crate::shared::pings::Purpose;
use crate::spread::Spread;

const INTERVAL: Duration = Duration::from_secs(30 * 60);

/// A smaller table does not fill a datagram, so no large ones are sent.
const MEMBERS_MIN: usize = 16;

/// The number of claims in a large ping. The datagram is full before they run out.
const CLAIMS: usize = 64;

/// The network drops large datagrams if this many large pings in a row get lost.
const LOST_MAX: u32 = 5;

/// The state of the check.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct SizeCheck {
    /// When the next large ping is due.
    due: Time,
    /// Large pings lost in a row.
    lost: u32,
}

impl Spread {
    /// Pings a member with a large datagram, if that is due.
    pub(super) fn check_size(&mut self, cx: &mut Context<'_>, peer: MemberId) {
        if cx.now < self.size_check.due || cx.table.live_len() < MEMBERS_MIN {
            return;
        }
        let claims: Vec<MemberId> =
            cx.table.live().take(CLAIMS).map(|record| record.id()).collect();
        let period = cx.config.period;

        if let Some(ping) = cx.prepare_ping(peer, Purpose::Size, period, period) {
            cx.send_ping(ping, claims);
        }
    }

    pub(crate) fn large_ping_acked(&mut self, now: Time) {
        self.size_check = SizeCheck { due: now + INTERVAL, lost: 0 };
    }

    /// A large ping was lost, while small ones pass. True once, when that has happened often enough.
    pub(crate) fn large_ping_lost(&mut self) -> bool {
        self.size_check.lost = self.size_check.lost.saturating_add(1);
        self.size_check.lost == LOST_MAX
    }

    pub(crate) fn loses_large_datagrams(&self) -> bool {
        self.size_check.lost >= LOST_MAX
    }
}
