//! Tests of the shared state.

mod catch_up;
mod cost;
mod cursors;
mod lifetimes;
mod messages;
mod model;
mod pair;
mod put_all;
mod room;
mod saved;
mod sources;
mod store;
mod suppliers;
