//! Why an `OwnedMap` drops a value.

use std::sync::atomic::AtomicU64;

macro_rules! reasons {
    ($($variant:ident $label:literal $cause:literal,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum DropReason {
            $($variant,)*
        }

        impl DropReason {
            pub(crate) const ALL: &[DropReason] = &[$(DropReason::$variant,)*];

            pub(crate) fn label(self) -> &'static str {
                match self {
                    $(DropReason::$variant => $label,)*
                }
            }

            pub(crate) fn cause(self) -> &'static str {
                match self {
                    $(DropReason::$variant => $cause,)*
                }
            }
        }
    };
}

reasons! {
    Overridden "overridden" "a peer has held keys without this node",
    PeerEnded "peer_ended" "a peer that may have held their keys has ended or fallen silent",
    NotFetched "not_fetched" "their new owner has not confirmed them in time",
    InUse "in_use" "they were still in use 3 s after their keys had moved",
    TooLarge "too_large" "each exceeds 4 MiB, and so cannot move; keep less in one value",
    Unreadable "unreadable" "they cannot be encoded, or their new owner cannot decode them",
    OldRelease "old_release" "a member of release 0.3.0 may have held their keys",
    Moved "moved" "their keys have moved, and the map has no `on_move`",
    NoOwner "no_owner" "no member takes keys",
    Stopped "stopped" "the node has stopped",
}

/// The dropped values of all maps of a node, by reason.
pub(crate) type DropCounts = [AtomicU64; DropReason::ALL.len()];
