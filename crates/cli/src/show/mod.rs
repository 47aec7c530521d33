//! Text, tables and pages for people.

pub(crate) mod command;
mod convergence;
pub(crate) mod format;
pub mod html;
mod link;
pub(crate) mod names;
pub(crate) mod overview;
mod reflow;
pub(crate) mod state;
pub(crate) mod summary;
pub mod table;
pub(crate) mod terminal;
mod views;
