//! How a scenario was written, so that errors and settings refer to the file and not to the Rust
//! types.
//!
//! A file may list all kinds of faults under `[[faults]]`. Those that [`Fault`](super::Fault) lacks
//! move to the end of `extra_faults` when the file is read.

use serde::Deserialize;
use toml::de::{DeArray, DeTable, DeValue, Deserializer, Error, ValueDeserializer};
use toml::{Table, Value};

use crate::scenario::check::{PathStep, Wrong, show_path};
use crate::scenario::fault::read::is_extra;
use crate::scenario::{ExtraFault, Scenario};

#[derive(Clone, Debug, Default)]
pub(crate) struct Written {
    /// The number of nodes before the first setting was applied.
    pub(super) nodes: Option<usize>,
    /// The positions in `[[faults]]` of the faults that have moved, in ascending order.
    moved: Vec<usize>,
}

/// Two spellings of one scenario are equal.
impl PartialEq for Written {
    fn eq(&self, _: &Written) -> bool {
        true
    }
}

impl Written {
    /// Separates the faults that stay from those that move.
    fn split<T>(
        &mut self,
        faults: impl IntoIterator<Item = T>,
        moves: fn(&T) -> Option<bool>,
    ) -> (Vec<T>, Vec<T>) {
        let (mut staying, mut moving) = (Vec::new(), Vec::new());
        for (position, fault) in faults.into_iter().enumerate() {
            if moves(&fault) == Some(true) {
                self.moved.push(position);
                moving.push(fault);
            } else {
                staying.push(fault);
            }
        }
        (staying, moving)
    }

    /// Moves the faults of a serialized scenario back to where they were written.
    pub(super) fn restore(&self, table: &mut Table) {
        let Some(Value::Array(extra)) = table.get_mut("extra_faults") else { return };
        let moved = extra.split_off(extra.len().saturating_sub(self.moved.len()));
        if let Value::Array(faults) = table.entry("faults").or_insert(Value::Array(Vec::new())) {
            for (position, fault) in self.moved.iter().zip(moved) {
                faults.insert(faults.len().min(*position), fault);
            }
        }
    }
}

impl Scenario {
    /// Reads a text without checking its values. An error has its position in the text.
    pub(super) fn deserialize_text(text: &str) -> Result<Scenario, Error> {
        let mut root = DeTable::parse(text)?;
        let mut written = Written::default();
        let mut moving = Vec::new();
        if let Some(DeValue::Array(faults)) =
            root.get_mut().get_mut("faults").map(|it| it.get_mut())
        {
            let staying;
            (staying, moving) = written.split(std::mem::replace(faults, DeArray::new()), |fault| {
                let fields = fault.get_ref().as_table()?;
                Some(is_extra(fields.get("kind")?.get_ref().as_str()?, |key| {
                    Some(fields.get(key)?.get_ref().as_str().unwrap_or(""))
                }))
            });
            *faults = staying.into_iter().collect();
        }
        let mut scenario = Scenario { written, ..Scenario::deserialize(Deserializer::from(root))? };
        for fault in moving {
            scenario.extra_faults.push(ExtraFault::deserialize(ValueDeserializer::from(fault))?);
        }
        Ok(scenario)
    }

    /// Reads a table without checking its values.
    pub(super) fn deserialize_table(mut table: Table) -> Result<Scenario, Error> {
        let mut written = Written::default();
        let mut moving = Vec::new();
        if let Some(Value::Array(faults)) = table.get_mut("faults") {
            (*faults, moving) = written.split(std::mem::take(faults), |fault| {
                Some(is_extra(fault.get("kind")?.as_str()?, |key| {
                    Some(fault.get(key)?.as_str().unwrap_or(""))
                }))
            });
        }
        let mut scenario = Scenario { written, ..table.try_into()? };
        for fault in moving {
            scenario.extra_faults.push(fault.try_into()?);
        }
        Ok(scenario)
    }

    /// Gives an error about a fault the path under which that fault was written.
    pub(super) fn as_written(&self, mut wrong: Wrong) -> Wrong {
        self.restore_path(&mut wrong.path);
        wrong
    }

    /// The path by which settings address an item of the `list` `faults` or `extra_faults`.
    pub(crate) fn fault_path(&self, list: &'static str, index: usize) -> String {
        let mut path = [PathStep::Key(list), PathStep::Item(index)];
        self.restore_path(&mut path);
        show_path(&path)
    }

    fn restore_path(&self, path: &mut [PathStep]) {
        let moved = &self.written.moved;
        match path {
            [PathStep::Key("faults"), PathStep::Item(index), ..] => {
                *index = moved.iter().fold(*index, |index, at| index + usize::from(*at <= index));
            }
            [PathStep::Key(list @ "extra_faults"), PathStep::Item(index), ..] => {
                let number = (*index + moved.len()).checked_sub(self.extra_faults.len());
                if let Some(position) = number.and_then(|number| moved.get(number)) {
                    (*list, *index) = ("faults", *position);
                }
            }
            _ => {}
        }
    }

    /// The number of nodes that the scenario was written for, if a setting has changed it.
    pub(crate) fn written_for(&self) -> Option<usize> {
        self.written.nodes.filter(|nodes| *nodes != self.nodes)
    }
}
