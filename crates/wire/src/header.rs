//! The fixed header before every payload. It lets receivers refuse junk and frames of other
//! clusters before they decode any protobuf. Stream frames have their length before the header.
//!
//! ```text
//!           0       1        2              10           14
//! [length] | magic | format | cluster id   | checksum   | payload ...
//!  u32 BE  |  'H'  |   1    | u64 LE       | u32 LE     | protobuf
//! ```

use bytes::{Buf, Bytes};
use prost::Message;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::cluster::ClusterId;
use crate::error::DecodeError;

/// The size of the header.
pub(crate) const HEADER_BYTES: usize = 14;

/// The size of the length before a stream frame.
pub(crate) const LENGTH_BYTES: usize = 4;

/// The first byte of every frame.
pub const MAGIC: u8 = b'H';

const FORMAT_PLAIN: u8 = 1;

const CHECKSUM_AT: usize = 10;

/// The initial buffer size. Header, heartbeat, body and a few claims fit.
const INITIAL_BYTES: usize = 256;

/// Checks the header of `frame` and returns the payload.
pub(crate) fn open(cluster: ClusterId, frame: &[u8]) -> Result<&[u8], DecodeError> {
    let Some((mut header, payload)) = frame.split_at_checked(HEADER_BYTES) else {
        return Err(DecodeError::TooShort);
    };
    if header.get_u8() != MAGIC {
        return Err(DecodeError::NotHeadcount);
    }
    let format = header.get_u8();
    if format != FORMAT_PLAIN {
        return Err(DecodeError::UnknownFormat(format));
    }
    let theirs = header.get_u64_le();
    if theirs != cluster.as_u64() {
        return Err(DecodeError::ForeignCluster(theirs));
    }
    if header.get_u32_le() != checksum(cluster, payload) {
        return Err(DecodeError::Checksum);
    }
    Ok(payload)
}

/// Builds a frame in a single pass.
///
/// Protobuf messages can be concatenated field by field. So adding an update only appends its
/// bytes, and nothing is encoded twice.
#[derive(Clone, Debug)]
pub(crate) struct FrameWriter {
    cluster: ClusterId,
    bytes: Vec<u8>,
    header_at: usize,
}

impl FrameWriter {
    /// A writer for a datagram.
    pub(crate) fn datagram(cluster: ClusterId) -> FrameWriter {
        FrameWriter::new(cluster, 0)
    }

    /// A writer for a stream frame, with room for its length.
    pub(crate) fn stream(cluster: ClusterId) -> FrameWriter {
        FrameWriter::new(cluster, LENGTH_BYTES)
    }

    fn new(cluster: ClusterId, header_at: usize) -> FrameWriter {
        let mut bytes = Vec::with_capacity(INITIAL_BYTES);
        bytes.resize(header_at, 0);
        begin(cluster, &mut bytes);
        FrameWriter { cluster, bytes, header_at }
    }

    /// The size so far, including the header, without the length of a stream frame.
    pub(crate) fn len(&self) -> usize {
        self.bytes.len() - self.header_at
    }

    /// Appends the fields that are set in `part`.
    pub(crate) fn append(&mut self, part: &impl Message) {
        // Encoding fails only for lack of room, and a `Vec` grows.
        let _ = part.encode(&mut self.bytes);
    }

    /// Appends `part` if the frame stays within `limit` bytes. Returns whether it fits.
    pub(crate) fn append_within(&mut self, part: &impl Message, limit: usize) -> bool {
        let before = self.bytes.len();
        self.append(part);
        let fits = self.len() <= limit;
        if !fits {
            self.bytes.truncate(before);
        }
        fits
    }

    /// Writes checksum and length, and returns the bytes to send.
    pub(crate) fn finish(mut self) -> Bytes {
        let length = u32::try_from(self.len()).unwrap_or(u32::MAX);
        let (before, frame) = self.bytes.split_at_mut(self.header_at);
        before.copy_from_slice(&length.to_be_bytes()[..before.len()]);
        write_checksum(self.cluster, frame);
        // Copying frees the unused part of the buffer while the frame waits to be sent.
        Bytes::copy_from_slice(&self.bytes)
    }
}

/// Appends a header. Its checksum is still missing.
pub(crate) fn begin(cluster: ClusterId, bytes: &mut Vec<u8>) {
    bytes.extend_from_slice(&[MAGIC, FORMAT_PLAIN]);
    bytes.extend_from_slice(&cluster.as_u64().to_le_bytes());
    bytes.extend_from_slice(&[0; 4]);
}

/// Writes the checksum of a complete frame into its header.
pub(crate) fn write_checksum(cluster: ClusterId, frame: &mut [u8]) {
    let (header, payload) = frame.split_at_mut(HEADER_BYTES);
    header[CHECKSUM_AT..].copy_from_slice(&checksum(cluster, payload).to_le_bytes());
}

/// The low 32 bits of XXH3-64 over the payload, seeded with the cluster id.
fn checksum(cluster: ClusterId, payload: &[u8]) -> u32 {
    xxh3_64_with_seed(payload, cluster.as_u64()) as u32
}
