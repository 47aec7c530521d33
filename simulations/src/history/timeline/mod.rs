//! Tells a history: as lines for people, and as items for programs.

mod faults;
mod items;
mod lines;
mod numbers;
mod reactions;

pub(crate) use faults::Setting;
pub(crate) use items::{Item, item};
pub use lines::TimelineLine;
pub(crate) use lines::lines;
