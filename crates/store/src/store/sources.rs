//! Which peers a member may ask for data, after failures and during a long transfer.
//!
//! A member cannot tell whether its own link or its source makes a transfer slow. So it sends a
//! hedged request to a second peer, and continues with the faster peer. That wastes bandwidth if
//! its own link is slow, so hedging backs off.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::{MemberId, Time};

/// The bounds of the exponential backoff after a failed request to a peer.
const PAUSE_MIN: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(8);

#[derive(Clone, Debug, Default)]
pub(super) struct Sources {
    /// The live peers whose last request failed, with the time of the failure and the backoff.
    failed: BTreeMap<MemberId, (Time, Duration)>,
    /// The last peer that completed a range transfer with new data.
    last_finished: Option<MemberId>,
    /// When a second source was last asked.
    last_hedge: Time,
}

impl Sources {
    pub(super) fn may_ask(&self, now: Time, peer: MemberId) -> bool {
        self.failed.get(&peer).is_none_or(|(at, pause)| now.since(*at) >= *pause)
    }

    pub(super) fn record_failure(&mut self, now: Time, peer: MemberId) {
        let pause = self.failed.get(&peer).map_or(PAUSE_MIN, |(_, last)| PAUSE_MAX.min(*last * 2));
        self.failed.insert(peer, (now, pause));
    }

    /// Ends the backoff, because the peer has replied, returned, restarted or died.
    pub(super) fn forget_failures(&mut self, peer: MemberId) {
        self.failed.remove(&peer);
    }

    pub(super) fn record_finished(&mut self, peer: MemberId) {
        self.last_finished = Some(peer);
    }

    /// Chooses a second source for a transfer that `began` long ago, once for each doubling of the
    /// transfer's age.
    pub(super) fn choose_hedge(
        &mut self,
        now: Time,
        began: Time,
        offered: MemberId,
        is_idle: impl Fn(&MemberId) -> bool,
    ) -> Option<MemberId> {
        if now.since(self.last_hedge) < self.last_hedge.since(began) {
            return None;
        }
        let mut peers = self.last_finished.take().into_iter().chain([offered]);
        let peer = peers.find(|peer| is_idle(peer) && !self.failed.contains_key(peer))?;
        self.last_hedge = now;
        Some(peer)
    }
}
