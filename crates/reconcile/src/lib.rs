//! Rateless set reconciliation: two peers find how their sets differ, at a cost that depends on the
//! number of differences, not on the size of the sets.
//!
//! This crate is meant for users, and works without a node.
//!
//! 1. Each entry of a set becomes an element: a key, and a mark for its version
//!    ([`SketchElement`]).
//! 2. A sketch adds the elements up in coded symbols ([`Sketch`]). An element's key decides which
//!    symbols contain it.
//! 3. The receiver subtracts its own symbols. Elements that both sets have cancel out.
//! 4. A peeling decoder recovers the rest, one element after another ([`Decoder`]). The receiver
//!    asks for further symbols until the decoder is done.
//!
//! The scheme is that of Yang, Gilad and Alizadeh, "Practical Rateless Set Reconciliation" (SIGCOMM
//! 2024). There a changed version counts as two differences. Here it counts as one, because symbols
//! are sums in a prime field.

#![doc(test(attr(allow(unused), deny(unused_must_use))))]

mod decoder;
mod field;
mod mapping;
mod sketch;

pub use decoder::Decoder;
pub use field::PRIME;
pub use sketch::{SKETCH_SYMBOLS_MAX, Sketch, SketchElement, Symbol};

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
