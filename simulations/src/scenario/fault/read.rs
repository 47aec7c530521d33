//! Reads a fault. A `kind` may also have the name that `headcount local` uses.

use std::collections::BTreeMap;

use serde::de::Error;
use serde::{Deserialize, Deserializer};
use toml::{Table, Value};

use crate::scenario::{ExtraFaultKind, Fault};

impl<'de> Deserialize<'de> for Fault {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Fault, D::Error> {
        // Formats other than TOML have null.
        let fields = BTreeMap::<String, Option<Value>>::deserialize(input)?;
        let present = fields.into_iter().filter_map(|(key, value)| Some((key, value?)));
        fault(present.collect()).map_err(D::Error::custom)
    }
}

fn fault(mut fields: Table) -> Result<Fault, String> {
    if is_extra(&fields) {
        return extra_fault(fields);
    }
    if let Some(kind) = fields.get_mut("kind").filter(|kind| !kind.is_str()) {
        // Treat the value as an unknown name, because only that error lists the valid kinds.
        *kind = kind.to_string().into();
    }

    let kind = match fields.get("kind").and_then(Value::as_str) {
        Some("kill") => Some("crash"),
        Some("pause") => Some("freeze"),
        Some("power-off" | "power_off" | "power off") => {
            if *fields.entry("silent").or_insert(true.into()) == false.into() {
                return Err("a power-off is always silent; use the kind `kill`".to_owned());
            }
            Some("crash")
        }
        Some("add") => {
            fields.entry("count").or_insert(1.into());
            Some("join")
        }
        Some("tag") => Some("update"),
        Some(kind @ ("drain" | "undrain")) => {
            let state = if kind == "drain" { "draining" } else { "serving" };
            if *fields.entry("serving").or_insert(state.into()) != state.into() {
                return Err(format!("this kind always sets `{state}`; use the kind `update`"));
            }
            Some("update")
        }
        Some("partition") => {
            if let Some(nodes) = fields.remove("nodes")
                && fields.insert("sides".to_owned(), vec![nodes].into()).is_some()
            {
                let example = r#"sides = [["n0-n1"], ["n2"]]"#;
                return Err(format!(
                    "has both `nodes` and `sides`; list all sides, as in {example}"
                ));
            }
            None
        }
        Some("loss") => {
            if !fields.contains_key("rate")
                && let Some(rate) = fields.remove("loss")
            {
                fields.insert("rate".to_owned(), rate);
            }
            None
        }
        Some(end @ ("heal" | "resume")) => {
            return Err(format!("`{end}` is not a fault; set `until` in the fault that it ends"));
        }
        _ => None,
    };

    fields.extend(kind.map(|kind| ("kind".to_owned(), kind.into())));
    Fault::deserialize(Value::Table(fields)).map_err(|error| {
        let Some((start, kinds)) = error.message().split_once("one of `crash`,") else {
            return error.message().to_owned();
        };
        let aliases = "`add`, `tag`, `drain`, `undrain`, `kill`, `power-off`, `pause`";
        let extra = ExtraFaultKind::names().collect::<Vec<_>>().join("`, `");
        format!("{start}one of {aliases}, `crash`,{}, `{extra}`", kinds.trim_end())
    })
}

fn extra_fault(fields: Table) -> Result<Fault, String> {
    fields.try_into().map(Fault::Extra).map_err(|error| error.message().to_owned())
}

/// Whether these are the fields of a [`Fault::Extra`].
fn is_extra(fields: &Table) -> bool {
    let text_of = |key| fields.get(key).map(|value: &Value| value.as_str().unwrap_or(""));
    // A time in `from` or `to` is a mistake for `at` or `until`, which the error of the plain fault
    // lists.
    let has_key =
        |key| text_of(key).is_some_and(|text| crate::util::duration::parse(text).is_err());
    let kind = text_of("kind").unwrap_or("").replace([' ', '-'], "_");
    ExtraFaultKind::names().any(|name| name == kind)
        || (matches!(&*kind, "loss" | "latency") && (has_key("from") || has_key("to")))
}

/// The problem of an invalid fault, and the field that has it, if one does. Serde loses the
/// position of an error within a tagged enum, so each field is read by itself.
pub(in crate::scenario) fn problem(fields: &Table) -> Option<(Option<&str>, String)> {
    let read = if is_extra(fields) { extra_fault } else { fault };
    let whole = read(fields.clone()).err()?;
    let alone = |key: &str| {
        let part = fields.iter().filter(|(name, _)| *name == key || *name == "kind");
        let part = part.map(|(name, value)| (name.clone(), value.clone()));
        read(part.collect()).err().filter(|problem| !problem.starts_with("missing field"))
    };
    let mut keys = ["kind"].into_iter().chain(fields.keys().map(String::as_str));
    Some(keys.find_map(|key| Some((Some(key), alone(key)?))).unwrap_or((None, whole)))
}
