//! Marks the rules that a test can switch off. Without the feature `planted-bugs`, there are no
//! switches, and each condition is the constant `true`.

#[cfg(feature = "planted-bugs")]
pub(crate) use crate::planted::Rules;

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
