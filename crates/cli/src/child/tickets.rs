//! Keeps tickets out of the output of a command, which arrives in pieces and need not be text.
//!
//! A ticket has the same form as in `headcount::internal::text::redact`. Keys stay, because hashes look like
//! them.

const PREFIX: &[u8] = b"hc1_";
const REPLACEMENT: &[u8] = b"[secret]";

/// A shorter text after the prefix is a placeholder.
const PAYLOAD_BYTES_MIN: usize = 16;

/// At most this many bytes are kept because they may belong to a ticket.
const HELD_BYTES_MAX: usize = 4_096;

/// Passes one stream on to `log`, with its tickets replaced.
pub(crate) fn without_tickets(log: fn(&[u8])) -> impl FnMut(&[u8]) + Clone + Send + 'static {
    let mut filter = Filter::new(log);
    move |bytes: &[u8]| filter.write(bytes)
}

/// Replaces the tickets in a whole text. Call it before cutting the text, which could split a
/// ticket.
pub(crate) fn redact_tickets(text: &str) -> String {
    let mut redacted = Vec::with_capacity(text.len());
    Filter::new(|bytes: &[u8]| redacted.extend_from_slice(bytes)).write(text.as_bytes());
    String::from_utf8_lossy_owned(redacted)
}

/// Moves a cut back to the start of the ticket that it would split. Without its prefix, a ticket is
/// not redacted.
pub(super) fn cut_before_ticket(bytes: &[u8], cut: usize) -> usize {
    let word = (0..cut).rev().take(HELD_BYTES_MAX).take_while(|at| is_payload(bytes[*at]));
    word.filter(|at| bytes[*at..].starts_with(PREFIX)).min().unwrap_or(cut)
}

fn is_payload(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || b"-_".contains(&byte)
}

#[derive(Clone, Copy)]
enum State {
    /// This many bytes of the prefix have been read.
    Prefix(usize),
    /// A host name may begin like a ticket, but has no capitals.
    Undecided {
        length: usize,
        has_capitals: bool,
    },
    Ticket,
}

/// Passes a stream on with its tickets replaced. Dropping the filter ends the stream.
#[derive(Clone)]
pub(super) struct Filter<F: FnMut(&[u8])> {
    pass_on: F,
    state: State,
    held: Vec<u8>,
}

impl<F: FnMut(&[u8])> Filter<F> {
    pub(super) fn new(pass_on: F) -> Filter<F> {
        Filter { pass_on, state: State::Prefix(0), held: Vec::new() }
    }

    pub(super) fn write(&mut self, bytes: &[u8]) {
        let mut out = Vec::with_capacity(bytes.len());
        for byte in bytes {
            self.state = self.step(*byte, &mut out);
        }

        // A part of the prefix is no secret, and ordinary output that ends with `h` must not wait.
        if matches!(self.state, State::Prefix(_)) || self.held.len() > HELD_BYTES_MAX {
            out.append(&mut self.held);
        }
        if !out.is_empty() {
            (self.pass_on)(&out);
        }
    }

    /// Passes on the word that is held back. The rest of a ticket that it begins is still replaced.
    pub(super) fn flush(&mut self) {
        if !self.held.is_empty() {
            (self.pass_on)(&std::mem::take(&mut self.held));
        }
    }

    fn step(&mut self, byte: u8, out: &mut Vec<u8>) -> State {
        let next = match self.state {
            State::Ticket if is_payload(byte) => return State::Ticket,
            State::Undecided { length, has_capitals } if is_payload(byte) => {
                let length = length.saturating_add(1);
                let has_capitals = has_capitals || byte.is_ascii_uppercase();
                if length >= PAYLOAD_BYTES_MIN && has_capitals {
                    self.held.clear();
                    out.extend_from_slice(REPLACEMENT);
                    return State::Ticket;
                }
                State::Undecided { length, has_capitals }
            }
            State::Prefix(read) if PREFIX[read..] == [byte] => {
                State::Undecided { length: 0, has_capitals: false }
            }
            State::Prefix(read @ 1..) if PREFIX[read] == byte => State::Prefix(read + 1),
            _ => {
                out.append(&mut self.held);
                State::Prefix(usize::from(PREFIX[0] == byte))
            }
        };
        self.held.push(byte);
        next
    }
}

impl<F: FnMut(&[u8])> Drop for Filter<F> {
    fn drop(&mut self) {
        self.flush();
    }
}
