//! What a member may do with the entries of its saved copy of the maps.
//!
//! A peer forgets its oldest deletions. Its *horizon*, a part of its [`Span`], is the time before which
//! it has done so. A copy that was last current before a horizon may hold entries that were deleted
//! since. So a member *withholds* its copy until the driver has checked it against its peers.
//! Withheld entries count in comparisons, so that the member fetches only the difference.

use crate::message::Message;
use crate::shared::Origin;
use crate::span::Span;
use crate::store::Store;

/// One step shows this many entries, because the store is locked meanwhile.
const SHOWN_PER_STEP: usize = 1_024;

/// Where a member stands with its saved copy of the maps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum SavedCopy {
    /// The copy may be foreign, and the store has none of its entries.
    HeldBack,
    /// The driver is passing the entries to the store.
    Loading,
    /// The store has the entries, and sends them to no peer.
    Withheld {
        /// Whether readers see them.
        is_shown: bool,
    },
    /// The entries are like all others, or there is no copy.
    #[default]
    Released,
}

impl SavedCopy {
    /// Whether the copy may have entries that readers do not see.
    pub fn is_hidden(self) -> bool {
        !matches!(self, SavedCopy::Withheld { is_shown: true } | SavedCopy::Released)
    }

    /// Whether the copy may have entries that comparisons do not find.
    pub(super) fn is_unread(self) -> bool {
        matches!(self, SavedCopy::HeldBack | SavedCopy::Loading)
    }
}

impl Store {
    /// Where this member stands with its saved copy.
    pub fn saved_copy(&self) -> SavedCopy {
        self.saved_copy
    }

    /// Before a state that is not [hidden](SavedCopy::is_hidden), call [`Store::show_saved`] to its
    /// end.
    pub fn set_saved_copy(&mut self, saved_copy: SavedCopy) {
        self.saved_copy = saved_copy;
    }

    /// The last Unix time in milliseconds at which the saved copy had its cluster's data, or 0.
    pub fn saved_ms(&self) -> u64 {
        self.saved_ms
    }

    /// Sets [`Store::saved_ms`].
    pub fn set_saved_ms(&mut self, unix_ms: u64) {
        self.saved_ms = unix_ms;
    }

    /// The span of this member's entries, including the withheld ones.
    pub fn span(&self) -> Span {
        self.span
    }

    /// The span for a peer that has all entries that this member sends. `None` while it withholds some.
    pub fn span_to_pass(&self) -> Option<Span> {
        (!self.is_withholding()).then_some(self.span)
    }

    /// Records that this member has all entries of a peer or of a log with this span.
    pub fn inherit(&mut self, span: Span) {
        self.span = self.span.join(span);
    }

    /// Adds this member's horizon and span to a reply. `has_data`: whether it has received its
    /// cluster's data. Otherwise it may lack an entry that nobody has deleted.
    pub fn tell_horizon(&self, has_data: bool, reply: &mut Message) {
        reply.more |= self.saved_copy.is_unread();
        reply.is_complete = has_data && self.saved_copy == SavedCopy::Released;
        reply.horizon_ms = Some(match reply.is_complete {
            true => self.span.forgotten_before_ms,
            false if self.saved_copy.is_unread() => 0,
            false => self.span.forgotten_before_ms.min(self.saved_ms),
        });
        reply.span = Some(self.span);
    }

    /// Drops those of these entries that are still withheld. Returns their number.
    pub fn drop_withheld(&mut self, ids: &[u64]) -> usize {
        let withheld = Vec::from_iter(ids.iter().filter(|id| self.is_withheld(**id)));
        withheld.iter().for_each(|id| self.drop_entry(**id));
        withheld.len()
    }

    /// Lets readers see some saved entries, from the id `first` on. Returns the id for the next call,
    /// or `None` at the end.
    pub fn show_saved(&mut self, first: u64) -> Option<u64> {
        self.shared.show(first, SHOWN_PER_STEP, &mut self.last_change)
    }

    pub(super) fn is_withheld(&self, id: u64) -> bool {
        self.is_withholding() && self.shared.origin(id) == Some(Origin::Saved)
    }

    pub(super) fn is_withholding(&self) -> bool {
        self.saved_copy != SavedCopy::Released
    }
}
