//! The drain and the tags that an operator has given a running agent. The state file keeps them for
//! the case that the agent crashes.
//!
//! They count only in the same boot and under the same name. Otherwise a former primary would boot
//! with the tag of a primary. A graceful stop clears them.

use std::collections::BTreeMap;

use headcount_state::Tags;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Overrides {
    /// Empty if nothing is to be kept: in an embedded node, on a system without a boot id, and from
    /// the beginning of a graceful stop.
    pub(crate) boot_id: String,
    pub(crate) is_drained: bool,
    pub(crate) configured_tags: Tags,
    pub(crate) tags: Tags,
}

impl Overrides {
    /// The state of a node that starts with its configuration.
    pub(crate) fn none(boot_id: String, tags: Tags) -> Overrides {
        Overrides { boot_id, is_drained: false, configured_tags: tags.clone(), tags }
    }

    /// What the state file must have.
    pub(crate) fn to_save(&self) -> Option<Overrides> {
        let has_any = self.is_drained || self.tags != self.configured_tags;
        (has_any && !self.boot_id.is_empty()).then(|| self.clone())
    }

    /// How a new configuration changes the tags: it wins for each tag that differs from the old one.
    pub(crate) fn tag_changes(&self, configured: &Tags) -> BTreeMap<String, Option<String>> {
        let keys = self.configured_tags.keys().chain(configured.keys());
        let changed = keys.filter(|key| self.configured_tags.get(*key) != configured.get(*key));
        changed.map(|key| (key.clone(), configured.get(key).cloned())).collect()
    }

    /// Continues with the overrides of a crashed process, if it ran in the same boot.
    pub(crate) fn resumed(&self, crashed: &Overrides) -> Option<Overrides> {
        let mut tags = crashed.tags.clone();
        for (key, value) in crashed.tag_changes(&self.configured_tags) {
            match value {
                Some(value) => tags.insert(key, value),
                None => tags.remove(&key),
            };
        }
        let resumed = Overrides { is_drained: crashed.is_drained, tags, ..self.clone() };
        resumed.to_save().filter(|_| crashed.boot_id == self.boot_id)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(text: &str) -> Tags {
        let pairs = text.split(' ').filter_map(|tag| tag.split_once('='));
        pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect()
    }

    #[test]
    fn overrides_count_in_their_boot_and_yield_to_a_changed_configuration() {
        let crashed = Overrides {
            tags: tags("a=set b=set c=set e=set"),
            ..Overrides::none("boot".to_owned(), tags("a=1 b=1 c=1 d=1"))
        };
        let resumed = |boot_id: &str| {
            let started = Overrides::none(boot_id.to_owned(), tags("a=1 b=2 d=1 f=2"));
            started.resumed(&crashed).map(|it| it.tags)
        };
        assert_eq!(resumed("boot"), Some(tags("a=set b=2 e=set f=2")));
        assert_eq!([resumed("next boot"), resumed("")], [None, None]);
    }
}
