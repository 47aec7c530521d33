//! The compact form of a datagram, for frames whose own header names the sender.
//!
//! It is the payload without the sender and the sequence number of its heartbeat:
//!
//! ```text
//!   datagram   header | heartbeat: sender, sequence number, rest | body | updates
//!   compact             heartbeat:                          rest | body | updates
//! ```

use prost::Message;

use crate::cluster::ClusterId;
use crate::error::DecodeError;
use crate::header::{self, HEADER_BYTES};
use crate::proto;
use crate::target::Target;

/// The protobuf key of `Datagram.heartbeat`: field 1, with a length.
const HEARTBEAT_KEY: u8 = 0x0a;

/// Appends the compact form of `datagram` to `compact`. Returns the sequence number.
///
/// # Errors
/// [`DecodeError`] if this crate did not encode the datagram. Then `compact` is unchanged.
pub fn to_compact(datagram: &[u8], compact: &mut Vec<u8>) -> Result<u32, DecodeError> {
    let payload = datagram.get(HEADER_BYTES..).ok_or(DecodeError::TooShort)?;
    let (heartbeat, rest) = split(payload).ok_or(DecodeError::invalid("heartbeat"))?;
    join(proto::Heartbeat { id: 0, process: 0, seq: 0, ..heartbeat }, rest, compact);
    Ok(heartbeat.seq)
}

/// Replaces the contents of `datagram` with the datagram whose compact form is `compact`.
///
/// # Errors
/// [`DecodeError`] if `compact` does not begin with a heartbeat.
pub fn from_compact(
    cluster: ClusterId,
    sender: Target,
    seq: u32,
    compact: &[u8],
    datagram: &mut Vec<u8>,
) -> Result<(), DecodeError> {
    let (heartbeat, rest) = split(compact).ok_or(DecodeError::invalid("heartbeat"))?;
    let proto::Target { id, process } = sender.to_proto();
    datagram.clear();
    header::begin(cluster, datagram);
    join(proto::Heartbeat { id, process, seq, ..heartbeat }, rest, datagram);
    header::write_checksum(cluster, datagram);
    Ok(())
}

/// Splits a payload into its leading heartbeat and the other fields, which stay encoded.
fn split(payload: &[u8]) -> Option<(proto::Heartbeat, &[u8])> {
    let mut rest = payload.strip_prefix(&[HEARTBEAT_KEY])?;
    let heartbeat = proto::Heartbeat::decode_length_delimited(&mut rest).ok()?;
    Some((heartbeat, rest))
}

/// The reverse of [`split`]. Appends to `bytes`.
fn join(heartbeat: proto::Heartbeat, rest: &[u8], bytes: &mut Vec<u8>) {
    bytes.push(HEARTBEAT_KEY);
    // Encoding fails only for lack of room, and a `Vec` grows.
    let _ = heartbeat.encode_length_delimited(bytes);
    bytes.extend_from_slice(rest);
}
