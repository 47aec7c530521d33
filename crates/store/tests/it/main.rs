//! Tests of the shared state.

mod cost;
mod messages;
mod model;
mod pair;
mod room;
mod sources;
mod store;
