//! Marks the rules that a test can switch off. Without the feature `planted-bugs`, there are no
//! switches, and each condition is the constant `true`.

#[cfg(feature = "planted-bugs")]
mod planted;
#[cfg(feature = "planted-bugs")]
pub use planted::Rules;

#[cfg(not(feature = "planted-bugs"))]
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {}

/// Whether a rule holds.
#[cfg(feature = "planted-bugs")]
macro_rules! holds {
    ($rules:expr, $rule:ident) => {
        $rules.$rule
    };
}

#[cfg(not(feature = "planted-bugs"))]
macro_rules! holds {
    ($rules:expr, $rule:ident) => {{
        let _ = $rules;
        true
    }};
}

pub(crate) use holds;

/// The owner keeps this many tombstones, and more if it has many keys.
const DELETIONS_KEPT: usize = 1_024;

#[cfg(not(feature = "planted-bugs"))]
impl Rules {
    pub(crate) fn deletions_kept(self) -> usize {
        DELETIONS_KEPT
    }
}
