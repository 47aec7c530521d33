//! Decodes a text file of any size as a stream.

use std::io::{self, BufRead, BufReader, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use encoding_rs::{Decoder, DecoderResult, UTF_8};
use headcount::store::Limits;

/// The longest text of one entry. JSON can take six bytes for one byte of a value.
const ENTRY_BYTES_MAX: usize = 1 << 20;

/// Yields UTF-8, from UTF-8 or from UTF-16 with its byte-order mark. Fails if one entry has too much
/// text, which the parser would hold in memory.
pub(super) struct Text {
    source: Box<dyn BufRead>,
    /// `None` at the end.
    decoder: Option<Decoder>,
    /// The parser's caller sets this to 0 after each entry.
    pub(super) entry_bytes: Arc<AtomicUsize>,
}

impl Text {
    /// The buffer also ensures that each read has room for a whole character.
    pub(super) fn buffered(source: Box<dyn BufRead>) -> BufReader<Text> {
        let decoder = Some(UTF_8.new_decoder());
        BufReader::new(Text { source, decoder, entry_bytes: Arc::default() })
    }
}

impl Read for Text {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while let Some(decoder) = &mut self.decoder {
            let bytes = self.source.fill_buf()?;
            let is_end = bytes.is_empty();
            let (result, read, written) =
                decoder.decode_to_utf8_without_replacement(bytes, buffer, is_end);
            self.source.consume(read);

            if let DecoderResult::Malformed(..) = result {
                let problem =
                    format!("it is not {} text; save it as UTF-8", decoder.encoding().name());
                self.decoder = None;
                return Err(io::Error::new(io::ErrorKind::InvalidData, problem));
            }
            if is_end {
                self.decoder = None;
            }
            if self.entry_bytes.fetch_add(written, Ordering::Relaxed) > ENTRY_BYTES_MAX {
                let max = Limits::default().value_bytes;
                let problem = format!("an entry is too long; a value may have {max} bytes");
                return Err(io::Error::new(io::ErrorKind::FileTooLarge, problem));
            }
            if written > 0 {
                return Ok(written);
            }
        }
        Ok(0)
    }
}
