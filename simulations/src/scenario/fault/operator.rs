//! What operators do to their nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::Serving;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::scenario::write::is_default;
use crate::util::{duration, named};

node_faults! {
    /// Nodes change their own attributes, once or repeatedly.
    #[derive(Default)]
    UpdateFault {
        /// Time between two changes. Default: only one change.
        #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
        interval: Option<Duration>,
        /// Tags to set; others stay. `{n}` in a value is the number of the change, from 1.
        #[serde(default, skip_serializing_if = "is_default")]
        tags: BTreeMap<String, String>,
        /// The serving state: `starting`, `serving`, `draining` or `not_serving`.
        #[serde(default, with = "serving", skip_serializing_if = "is_default")]
        serving: Option<Serving>,
    }
}

node_faults! {
    /// Nodes write [keys](headcount_store) that all others read, once or repeatedly.
    WriteFault {
        /// Time between two writes. Default: only one.
        #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
        interval: Option<Duration>,
        /// How many keys each node has. Default 1.
        #[serde(default = "one")]
        keys: usize,
        /// How many keys each write changes, in rotation. Default 1.
        #[serde(default = "one")]
        batch: usize,
        /// The length of each value. Default 100.
        #[serde(default = "hundred")]
        bytes: usize,
        /// Deletes the keys instead of writing them.
        #[serde(default, skip_serializing_if = "is_default")]
        delete: bool,
        /// Whether the keys are entries of a map that all nodes write.
        #[serde(default, skip_serializing_if = "is_default")]
        shared: bool,
    }
}

impl Default for WriteFault {
    fn default() -> WriteFault {
        WriteFault {
            at: Duration::ZERO,
            until: None,
            nodes: Vec::new(),
            random: 0,
            interval: None,
            keys: one(),
            batch: one(),
            bytes: hundred(),
            delete: false,
            shared: false,
        }
    }
}

fn one() -> usize {
    1
}

fn hundred() -> usize {
    100
}

/// Nodes get other seeds. Running nodes use them from now on; later processes join through them.
/// At time zero this happens before the first start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct SeedsFault {
    /// When.
    #[serde(with = "duration")]
    pub at: Duration,
    /// The nodes, by label. No label and no `random`: all nodes, also those that join later.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nodes: Vec<String>,
    /// How many more nodes to pick at random, running or not.
    #[serde(default, skip_serializing_if = "is_default")]
    pub random: usize,
    /// The seeds: addresses, as in `"10.9.9.9:7946"`, or labels, for the current addresses of
    /// nodes.
    pub seeds: Vec<String>,
}

mod serving {
    use super::*;

    pub(super) fn deserialize<'de, D>(input: D) -> Result<Option<Serving>, D::Error>
    where
        D: Deserializer<'de>,
    {
        const NAMES: [&str; 4] = ["starting", "serving", "draining", "not_serving"];
        named::one_of(input, &NAMES)?.parse().map(Some).map_err(D::Error::custom)
    }

    pub(super) fn serialize<S>(serving: &Option<Serving>, output: S) -> Result<S::Ok, S::Error>
    where
        S: Serializer,
    {
        serving.map(Serving::as_str).serialize(output)
    }
}
