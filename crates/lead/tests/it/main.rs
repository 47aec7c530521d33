//! Leadership over a store in memory, and a model of groups whose members compete.

mod lead;
mod ledger;
mod model;
