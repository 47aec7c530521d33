//! Text, tables and pages for people.

pub(crate) mod command;
pub(crate) mod format;
pub mod html;
pub(crate) mod names;
pub(crate) mod overview;
mod reflow;
pub(crate) mod state;
pub(crate) mod summary;
pub mod table;
pub(crate) mod terminal;
mod views;
