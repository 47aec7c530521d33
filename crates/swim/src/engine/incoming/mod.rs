//! What arrives from other members: datagrams, frames, and the facts and proofs that they carry.

mod facts;
mod frames;
mod newcomer;
mod parameters;
mod receive;
mod sharing;
mod tunnel;
mod wills;
