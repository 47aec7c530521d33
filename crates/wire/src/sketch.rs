use headcount_reconcile::Symbol;
use prost::length_delimiter_len as varint_bytes;

use crate::datagram::{Body, MAX_BUDGET, MIN_BUDGET};
use crate::error::DecodeError;
use crate::header::HEADER_BYTES;
use crate::heartbeat::MAX_HEARTBEAT_BYTES;
use crate::proto;

/// The bytes of one coded symbol: its three sums, little endian.
pub const SYMBOL_BYTES: usize = 12;

/// The bytes of one requested key.
const KEY_BYTES: usize = 4;

/// The most bytes of a 32-bit varint field, including its field key.
const MAX_NUMBER_BYTES: usize = 6;

/// Consecutive coded symbols of the sender's live records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SketchPart {
    /// The index of the first symbol in this part, from 0.
    pub first: u32,
    /// The number of live records in the sender's table.
    pub live: u32,
    /// The symbols.
    pub symbols: Vec<Symbol>,
}

/// The number of symbols that always fit a datagram of `budget` bytes, next to the largest
/// heartbeat.
///
/// Clamps the budget like [`DatagramBuilder::new`](crate::DatagramBuilder::new).
pub fn sketch_room(budget: usize) -> usize {
    max_items(SYMBOL_BYTES, 2 * MAX_NUMBER_BYTES, body_room(budget))
}

/// The number of requested keys that always fit a datagram of `budget` bytes without updates, next
/// to the largest heartbeat.
///
/// Clamps the budget like [`DatagramBuilder::new`](crate::DatagramBuilder::new).
pub fn wants_room(budget: usize) -> usize {
    max_items(KEY_BYTES, 0, body_room(budget))
}

/// The number of symbols or requested keys that a body can have within `room` bytes. Unlimited for
/// bodies that have neither.
pub(crate) fn items_within(body: &Body, room: usize) -> usize {
    let field_bytes = |value: u32| if value == 0 { 0 } else { 1 + varint_bytes(value as usize) };
    match body {
        Body::Sketch(SketchPart { first, live, .. }) => {
            max_items(SYMBOL_BYTES, field_bytes(*first) + field_bytes(*live), room)
        }
        Body::Wants { .. } => max_items(KEY_BYTES, 0, room),
        _ => usize::MAX,
    }
}

fn body_room(budget: usize) -> usize {
    budget.clamp(MIN_BUDGET, MAX_BUDGET) - HEADER_BYTES - MAX_HEARTBEAT_BYTES
}

/// The number of items that fit a body of `room` bytes. Each item takes `item_bytes`, and the other
/// fields of the body take `other_bytes`.
fn max_items(item_bytes: usize, other_bytes: usize, room: usize) -> usize {
    let field = |content: usize| 1 + varint_bytes(content) + content;
    let mut count = room / item_bytes;
    // Keys and lengths take only a few bytes, so this takes one or two steps.
    while count > 0 && field(other_bytes + field(count * item_bytes)) > room {
        count -= 1;
    }
    count
}

pub(crate) fn from_proto(sketch: &proto::Sketch) -> Result<SketchPart, DecodeError> {
    let symbols = from_bytes(&sketch.symbols)?;
    Ok(SketchPart { first: sketch.first, live: sketch.live, symbols })
}

pub(crate) fn from_bytes(bytes: &[u8]) -> Result<Vec<Symbol>, DecodeError> {
    let (symbols, rest) = bytes.as_chunks::<SYMBOL_BYTES>();
    let symbols = symbols.iter().map(symbol).collect();
    if rest.is_empty() { Ok(symbols) } else { Err(DecodeError::invalid("sketch.symbols")) }
}

pub(crate) fn to_bytes(symbols: &[Symbol]) -> Vec<u8> {
    symbols.iter().flat_map(|symbol| symbol.sums()).flat_map(u32::to_le_bytes).collect()
}

fn symbol(&[a, b, c, d, e, f, g, h, i, j, k, l]: &[u8; SYMBOL_BYTES]) -> Symbol {
    Symbol::new([[a, b, c, d], [e, f, g, h], [i, j, k, l]].map(u32::from_le_bytes))
}
