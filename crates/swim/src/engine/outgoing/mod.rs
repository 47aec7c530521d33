//! What this node sends. Datagrams and frames are encoded only when the driver asks for them.

mod streams;
mod transmit;
