//! The who-sees-whom table: the views of many nodes, with equal views in one row.

mod json;
#[cfg(test)]
mod tests;
mod text;
