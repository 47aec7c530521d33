//! Headcount's authenticated encryption. Only processes that have a key of the cluster can read or
//! produce its traffic. To *seal* is to encrypt and authenticate; to *open* is to verify and
//! decrypt.
//!
//! This crate is a building block of [`headcount`](https://docs.rs/headcount), and is not meant for
//! direct use.
//!
//! - [`KeyList`] is a parsed key file. [`Keyring`] holds the keys that a running node uses.
//! - [`Sealer`] seals and opens the datagrams of one process.
//! - [`stream`] has the handshake of a stream, and encrypts what follows.
//! - [`Ticket`] is a join token: the cluster's name, seeds and keys in one line.
//!
//! All cryptography comes from the crates `aes-gcm-siv`, `hkdf`, `sha2` and `snow`.
//! `docs/security.md` has the threat model. The modules `datagram`, `stream` and `ticket` specify
//! the formats.
//!
//! This crate does no I/O, and reads no clock. Only the handshakes draw random numbers.
//!
//! It is a layer around the engine, so that a review covers one small crate, and a transport that
//! encrypts can leave it out.

#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
mod cipher;
mod comment;
mod datagram;
mod key;
mod keyring;
mod replay;
pub mod stream;
mod ticket;

pub use datagram::{Refused, SEAL_BYTES_MAX, Sealer};
pub use key::{Key, KeyError};
pub use keyring::{KeyList, KeyListError, Keyring, RETIRED_FOR};
pub use ticket::{Ticket, TicketError};
