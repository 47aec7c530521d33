//! Bans: members that an operator keeps out of the cluster.
//!
//! ```text
//!   evict    one node adds a ban ── a larger epoch in its acks ──> the others fetch the list, as they do
//!                                                                  with parameters
//!   ban      each node ends the life of the member in its own table, and every later one as it comes
//!   end      by time, or by an operator: the member takes a new generation and is back
//! ```
//! No node believes another that a member was evicted. It only believes the list.

use std::time::Duration;

use headcount_state::{MemberId, Name, Time};
use headcount_wire::{Ban, MAX_BAN_REASON_BYTES, MAX_BANS};

use crate::ground::context::Context;
use crate::settings::Settings;

/// Why a member cannot be evicted. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum BanError {
    /// There are too many bans.
    #[error("there are {MAX_BANS} bans already; lift one first")]
    TooMany,
    /// The reason is too long or has control characters.
    #[error("the reason has control characters, or more than {MAX_BAN_REASON_BYTES} bytes")]
    Reason,
}

/// A ban reaches its member within this many periods.
const BAN_PERIODS: u32 = 5;

impl Settings {
    pub(crate) fn bans(&self) -> &[Ban] {
        &self.bans
    }

    pub(crate) fn is_banned(&self, id: MemberId) -> bool {
        self.bans.iter().any(|ban| ban.name.id() == id)
    }

    pub(crate) fn restore_bans(&mut self, bans: Vec<Ban>, epoch: u32) {
        (self.bans, self.epoch) = (bans, epoch);
    }

    /// Adds a ban, or replaces that of the name.
    pub(crate) fn ban(
        &mut self,
        cx: &mut Context<'_>,
        name: Name,
        duration: Duration,
        reason: String,
    ) -> Result<(), BanError> {
        let duration_ms = u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let until_ms = cx.table.unix_millis(cx.now).saturating_add(duration_ms);
        let ban = Ban { name, until_ms, reason };
        if !ban.is_valid() {
            return Err(BanError::Reason);
        }
        let others = self.bans.iter().filter(|known| known.name != ban.name);
        if others.count() >= MAX_BANS {
            return Err(BanError::TooMany);
        }
        self.bans.retain(|known| known.name != ban.name);
        self.ended.retain(|known| known.name != ban.name);
        self.bans.push(ban);
        self.raise_epoch(cx);
        Ok(())
    }

    /// Returns whether the name had a ban.
    pub(crate) fn unban(&mut self, cx: &mut Context<'_>, name: &Name) -> bool {
        let lists = [&mut self.bans, &mut self.ended];
        let lifted =
            lists.map(|list| list.extract_if(.., |ban| ban.name == *name).count()) != [0, 0];
        if lifted {
            self.raise_epoch(cx);
        }
        lifted
    }

    /// Adds the bans of a peer with the same epoch. The two lists differ only in what a clock has ended, and that clock
    /// may have been wrong.
    pub(super) fn complete_bans(&mut self, theirs: &[Ban]) {
        for ban in theirs {
            if self.bans.len() < MAX_BANS && !self.is_banned(ban.name.id()) {
                self.bans.push(ban.clone());
            }
        }
    }

    pub(crate) fn expire_bans(&mut self, cx: &Context<'_>) {
        let unix_ms = cx.table.unix_millis(cx.now);
        let ended: Vec<Ban> = self.bans.extract_if(.., |ban| ban.until_ms <= unix_ms).collect();
        self.ended.retain(|known| ended.iter().all(|ban| ban.name != known.name));
        self.ended.extend(ended);
        self.ended.retain(|ban| ban.until_ms > unix_ms.saturating_sub(self.leads.over_any_ms));
    }

    /// The bans for a hello. It includes those that have ended by this node's time but not by a peer's. Otherwise a change
    /// on a host whose clock is ahead would lift them on all hosts.
    pub(crate) fn bans_to_send(&self, cx: &Context<'_>) -> Vec<Ban> {
        let earliest_ms = cx.table.unix_millis(cx.now).saturating_sub(self.leads.over_any_ms);
        let may_last = |ban: &&Ban| ban.until_ms > earliest_ms && !self.is_banned(ban.name.id());
        self.bans.iter().chain(self.ended.iter().filter(may_last)).take(MAX_BANS).cloned().collect()
    }

    /// Others say that this life was evicted, though this node knows of no ban.
    pub(crate) fn expect_own_ban(&mut self, now: Time) {
        self.own_ban_expected_since.get_or_insert(now);
    }

    /// True once if the expected ban has not arrived in time.
    pub(crate) fn eviction_lacks_ban(&mut self, cx: &Context<'_>) -> bool {
        let patience = cx.config.period * BAN_PERIODS;
        let overdue = self.own_ban_expected_since.take_if(|since| cx.now.since(*since) >= patience);
        overdue.is_some() && !self.is_banned(cx.table.own_id())
    }
}
