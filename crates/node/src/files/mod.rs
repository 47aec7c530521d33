//! The files of a node: its keys, its state and its history. The maps file is in `store/saving/`.

pub(crate) mod history;
pub mod keys;
pub mod replace;
pub(crate) mod state_file;
