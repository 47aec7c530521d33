//! Bytes that a connection has received, and that nobody has taken yet.

use std::io;

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};

/// Each read has room for this many bytes, so that a small message takes one system call.
const READ_BYTES_MIN: usize = 1024;

/// The buffer asks for at most this much room beyond the bytes that have arrived, so that a false
/// length prefix cannot cause a large allocation.
const GROWTH_BYTES_MAX: usize = 256 << 10;

/// A shorter message is copied, so that whoever keeps it does not keep a much larger buffer.
const SHARED_BYTES_MIN: usize = 4 * READ_BYTES_MIN;

/// A buffer that frees its memory whenever it becomes empty.
#[derive(Debug, Default)]
pub(super) struct Received(BytesMut);

impl Received {
    pub(super) fn new(bytes: &[u8]) -> Received {
        Received(bytes.into())
    }

    pub(super) fn bytes(&self) -> &[u8] {
        &self.0
    }

    /// Prepares the buffer to hold `length` bytes in all.
    pub(super) fn reserve(&mut self, length: usize) {
        self.0.reserve(length.saturating_sub(self.0.len()).min(GROWTH_BYTES_MAX));
    }

    /// Appends `length` bytes, which `write` fills in. Appends nothing if it fails.
    pub(super) fn append<E>(
        &mut self,
        length: usize,
        write: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let start = self.0.len();
        self.0.resize(start + length, 0);
        write(&mut self.0[start..]).inspect_err(|_| self.0.truncate(start))
    }

    /// Reads until the buffer has at least `length` bytes. Returns false if the stream ends while
    /// the buffer is empty. Cancel safe.
    pub(super) async fn fill(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        length: usize,
    ) -> io::Result<bool> {
        while self.0.len() < length {
            // With spare room, a short read tells tokio that the socket is empty, which saves a
            // system call.
            if self.0.capacity() <= length {
                self.reserve(length + READ_BYTES_MIN);
            }
            if stream.read_buf(&mut self.0).await? == 0 {
                return self.ended();
            }
        }
        Ok(true)
    }

    /// The result of a read when the stream has ended.
    pub(super) fn ended(&self) -> io::Result<bool> {
        if self.0.is_empty() { Ok(false) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }

    /// Removes the first `length` bytes, which the buffer must have.
    pub(super) fn discard(&mut self, length: usize) {
        self.0.advance(length);
        if self.0.is_empty() {
            self.0 = BytesMut::new();
        }
    }

    /// Removes and returns the first `length` bytes, which the buffer must have.
    pub(super) fn take(&mut self, length: usize) -> Bytes {
        if length >= SHARED_BYTES_MIN && length == self.0.len() {
            return std::mem::take(&mut self.0).freeze();
        }
        let bytes = Bytes::copy_from_slice(&self.0[..length]);
        self.discard(length);
        bytes
    }
}
