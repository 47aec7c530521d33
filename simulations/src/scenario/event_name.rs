//! Event rules as a file writes them. They can name events that [`EventKind`] lacks, because that
//! enum cannot grow.

use headcount_swim::Event;
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use toml::Value;

use super::write::is_default;
use super::{EventRule, Scenario};
use crate::record::EventKind;
use crate::util::named;

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub(crate) enum EventName {
    Kind(EventKind),
    /// One of [`Event::NAMES`].
    Name(&'static str),
}

/// Why a simulation never emits this event.
fn why_absent(name: &str) -> Option<&'static str> {
    match name {
        "snapshot" | "gap" => Some("it belongs to a program's subscription; remove the rule"),
        "missing" | "removed" => Some(
            "it comes from the node runtime, which is not simulated; use `failed` or `forgotten`",
        ),
        "doubt_changed" => {
            Some("it comes from the node runtime, which is not simulated; use `isolated`")
        }
        "census" => Some("no simulated node asks for a census; use `converge_within`"),
        _ => None,
    }
}

impl<'de> Deserialize<'de> for EventName {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<EventName, D::Error> {
        let (value, kind) = (Value::deserialize(input)?, named::variant::<Value, EventKind>);
        let error = match kind(value.clone()) {
            Ok(kind) => return Ok(EventName::Kind(kind)),
            Err(error) => error,
        };
        let Ok(name) = named::one_of(value, Event::NAMES) else {
            let is_further =
                |name: &&str| why_absent(name).is_none() && kind((*name).into()).is_err();
            let further = Vec::from_iter(Event::NAMES.iter().copied().filter(is_further));
            return Err(D::Error::custom(format!(
                "{}, `{}`",
                error.message(),
                further.join("`, `")
            )));
        };
        match why_absent(name) {
            Some(why) => Err(D::Error::custom(format!("a simulation never emits `{name}`: {why}"))),
            None => Ok(EventName::Name(name)),
        }
    }
}

/// An [`EventRule`] for any event.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(rename = "EventRule", expecting = "struct EventRule", deny_unknown_fields)]
pub(crate) struct WrittenRule {
    pub(crate) kind: EventName,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) about: Option<Vec<String>>,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) at_least: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    pub(crate) at_most: Option<u64>,
    #[serde(
        default = "super::expect::all",
        deserialize_with = "crate::util::fraction::deserialize"
    )]
    pub(crate) share: f64,
}

impl WrittenRule {
    /// The rules in their public form, and the events of those that have the kind `Other` there.
    pub(super) fn split(rules: Vec<WrittenRule>) -> (Vec<EventRule>, Vec<EventName>) {
        let (mut public, mut names) = (Vec::new(), Vec::new());
        for WrittenRule { kind: name, about, at_least, at_most, share } in rules {
            let kind = if let EventName::Kind(kind) = name { kind } else { EventKind::Other };
            names.extend((kind == EventKind::Other).then_some(name));
            public.push(EventRule { kind, about, at_least, at_most, share });
        }
        // Such a scenario equals one that was built in Rust.
        if names.iter().all(|name| matches!(name, EventName::Kind(_))) {
            names.clear();
        }
        (public, names)
    }
}

impl Scenario {
    /// The reverse of [`WrittenRule::split`].
    pub(crate) fn event_rules(&self) -> Vec<WrittenRule> {
        let mut names = self.other_events.iter().copied();
        let written = |EventRule { kind, about, at_least, at_most, share }| {
            let name = (kind == EventKind::Other).then(|| names.next()).flatten();
            WrittenRule {
                kind: name.unwrap_or(EventName::Kind(kind)),
                about,
                at_least,
                at_most,
                share,
            }
        };
        self.expect.events.iter().cloned().map(written).collect()
    }
}
