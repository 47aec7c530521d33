//! Text, tables and pages for people.

pub(crate) mod command;
pub(crate) mod convergence;
pub(crate) mod format;
pub mod html;
pub(crate) mod link;
pub(crate) mod names;
mod reflow;
pub(crate) mod state;
pub(crate) mod summary;
pub mod table;
pub(crate) mod terminal;
pub(crate) mod verdict;
pub(crate) mod views;
