//! Warns before a bounded part is full.

use std::collections::BTreeSet;

use crate::lifecycle::Part;

/// The bounded parts that have been reported as nearly full.
#[derive(Clone, Debug, Default)]
pub(crate) struct CapacityWarnings {
    reported: BTreeSet<&'static str>,
}

impl CapacityWarnings {
    /// True once when a part reaches 70 % of its bound, and again only after it was below half.
    pub(crate) fn becomes_full(&mut self, part: Part) -> bool {
        let Part { name, len, bound } = part;
        if !self.reported.is_empty() && len * 2 < bound {
            self.reported.remove(name);
        }
        len * 10 >= bound * 7 && self.reported.insert(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_is_reported_as_nearly_full_once_until_it_was_below_half() {
        let mut warnings = CapacityWarnings::default();
        let reported = [69, 70, 90, 60, 75, 49, 70]
            .map(|len| warnings.becomes_full(Part { name: "outbox", len, bound: 100 }));
        assert_eq!(reported, [false, true, false, false, false, false, true]);
    }
}
