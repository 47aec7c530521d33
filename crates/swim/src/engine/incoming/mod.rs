//! What arrives from other members: datagrams, frames, and the facts and proofs that they carry.

pub(crate) mod facts;
mod frames;
mod newcomer;
mod parameters;
mod receive;
mod tunnel;
mod wills;
