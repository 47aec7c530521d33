//! The who-sees-whom table: the views of many nodes, with equal views in one row.

mod text;
