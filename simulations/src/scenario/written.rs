//! How a scenario was written, so that errors and settings refer to the file.
//!
//! A file may have a second list of faults, `extra_faults`, which is appended to `faults`.

use std::ops::Range;

use serde::Deserialize;
use toml::de::{DeTable, Deserializer, Error, ValueDeserializer};
use toml::{Table, Value};

use crate::scenario::check::{PathStep, Wrong};
use crate::scenario::{Fault, Scenario};

pub(super) const SECOND_LIST: &str = "extra_faults";

#[derive(Clone, Debug, Default)]
pub(crate) struct Written {
    /// The number of nodes before the first setting was applied.
    pub(super) nodes: Option<usize>,
    /// The numbers of the faults that come from the second list.
    appended: Range<usize>,
}

/// Two spellings of one scenario are equal.
impl PartialEq for Written {
    fn eq(&self, _: &Written) -> bool {
        true
    }
}

impl Written {
    /// Gives a serialized scenario its second list back.
    pub(super) fn restore(&self, table: &mut Table) {
        if let Some(Value::Array(faults)) = table.get_mut("faults")
            && !self.appended.is_empty()
        {
            let second = faults.split_off(self.appended.start.min(faults.len()));
            table.insert(SECOND_LIST.to_owned(), second.into());
        }
    }

    /// The index in the second list of the fault with this number, if it comes from there.
    pub(super) fn second_index(&self, number: usize) -> Option<usize> {
        self.appended.contains(&number).then(|| number - self.appended.start)
    }
}

impl Scenario {
    /// Reads a text without checking its values. An error has its position in the text.
    pub(super) fn deserialize_text(text: &str) -> Result<Scenario, Error> {
        let mut root = DeTable::parse(text)?;
        let second = root.get_mut().remove(SECOND_LIST).map(ValueDeserializer::from);
        Scenario::deserialize(Deserializer::from(root))?.append(second)
    }

    /// Reads a table without checking its values.
    pub(super) fn deserialize_table(mut table: Table) -> Result<Scenario, Error> {
        let second = table.remove(SECOND_LIST);
        table.try_into::<Scenario>()?.append(second)
    }

    fn append<'de, D: serde::Deserializer<'de>>(
        mut self,
        second: Option<D>,
    ) -> Result<Scenario, D::Error> {
        let first = self.faults.len();
        self.faults.extend(second.map(Vec::<Fault>::deserialize).transpose()?.unwrap_or_default());
        self.written.appended = first..self.faults.len();
        Ok(self)
    }

    /// Gives an error about a fault the path under which that fault was written.
    pub(super) fn as_written(&self, mut wrong: Wrong) -> Wrong {
        if let [PathStep::Key(list @ "faults"), PathStep::Item(number), ..] = &mut wrong.path[..]
            && let Some(index) = self.written.second_index(*number)
        {
            (*list, *number) = (SECOND_LIST, index);
        }
        wrong
    }

    /// The metric that a rule means by `extra_fault_N_*`. There, N counts only the extra faults,
    /// beginning with those of the second list.
    pub(crate) fn extra_fault_metric(&self, name: &str) -> Option<String> {
        let (index, rest) = name.strip_prefix("extra_fault_")?.split_once('_')?;
        let appended = &self.written.appended;
        let others = (0..self.faults.len()).filter(|number| !appended.contains(number));
        let is_extra = |number: &usize| matches!(self.faults.get(*number), Some(Fault::Extra(_)));
        let number = appended.clone().chain(others).filter(is_extra).nth(index.parse().ok()?)?;
        Some(format!("fault_{number}_{rest}"))
    }

    /// The number of nodes that the scenario was written for, if a setting has changed it.
    pub(crate) fn written_for(&self) -> Option<usize> {
        self.written.nodes.filter(|nodes| *nodes != self.nodes)
    }
}
