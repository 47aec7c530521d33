use headcount_state::{KeyId, KeyIds};
use headcount_swim::{Member, Members};
use serde::{Deserialize, Serialize};

/// At most this many names are listed per key.
const NAMES_MAX: usize = 8;

/// The state of key rotation: which encryption keys the live members hold, and which keys they use
/// to encrypt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeysView {
    /// Number of live members.
    pub live: usize,
    /// Each encryption key that at least one live member holds. The id `plain` stands for no
    /// encryption.
    pub keys: Vec<KeyView>,
}

/// The rollout status of one encryption key: how many members have the key, and how many encrypt
/// with it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct KeyView {
    /// The id of the key, or `plain` for no encryption.
    pub id: String,
    /// Number of live members that have the key.
    pub members: usize,
    /// Number of live members that encrypt their outgoing traffic with this key.
    pub used_by: usize,
    /// Names of up to eight live members that do not have this key.
    pub missing_on: Vec<String>,
    /// Whether the key is safe to remove: no live member encrypts with it, and all live members
    /// share another key.
    pub removable: bool,
}

impl KeysView {
    /// Summarizes the encryption keys of the given members.
    pub fn of(members: &Members) -> KeysView {
        KeysView::of_live(members.live().collect())
    }

    pub(crate) fn of_live(live: Vec<&Member>) -> KeysView {
        let mut ids: Vec<KeyId> =
            live.iter().flat_map(|member| member.keys().as_slice().to_vec()).collect();
        ids.sort_unstable();
        ids.dedup();
        let has = |id: KeyId| live.iter().filter(move |member| member.keys().contains(id));
        let common: Vec<KeyId> =
            ids.iter().copied().filter(|id| has(*id).count() == live.len()).collect();
        let sends_with = |keys: KeyIds| {
            let shared = keys.as_slice().iter().find(|id| common.contains(id));
            shared.copied().unwrap_or(keys.preferred())
        };
        let keys = ids.iter().map(|id| {
            let used_by = live.iter().filter(|member| sends_with(member.keys()) == *id).count();
            let without = live.iter().filter(|member| !member.keys().contains(*id));
            KeyView {
                id: id.to_string(),
                members: has(*id).count(),
                used_by,
                missing_on: without
                    .take(NAMES_MAX)
                    .map(|member| member.name().to_string())
                    .collect(),
                removable: used_by == 0 && common.iter().any(|other| other != id),
            }
        });
        KeysView { live: live.len(), keys: keys.collect() }
    }
}
