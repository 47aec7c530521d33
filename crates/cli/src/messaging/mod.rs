//! Events and queries for scripts: `headcount publish`, `subscribe`, `serve` and `call`.

pub(crate) mod call;
mod connection;
mod handler;
mod payload;
pub(crate) mod publish;
pub(crate) mod serve;
pub(crate) mod subscribe;
