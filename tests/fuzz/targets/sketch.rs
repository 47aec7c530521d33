//! The sketch decoder terminates on any symbols, and a complete result explains all of them.

#![no_main]

use headcount_fuzz::seed;
use headcount_reconcile::{Decoder, Sketch, SketchElement, Symbol};

libfuzzer_sys::fuzz_target!(
    init: seed("sketch", [0, 1, 2, 5, 20, 100].map(encoded)),
    |input: &[u8]| check(input)
);

/// A sketch of a set with `elements` elements.
fn sketch(elements: u32, symbols: usize) -> Sketch {
    let mut sketch = Sketch::default();
    sketch.grow(symbols, (1..=elements).map(|mark| SketchElement { key: mark * 7_919, mark }));
    sketch
}

fn encoded(elements: u32) -> Vec<u8> {
    let sketch = sketch(elements, 2 * elements as usize + 4);
    sketch.symbols().iter().flat_map(Symbol::sums).flat_map(u32::to_le_bytes).collect()
}

fn check(input: &[u8]) {
    let sums: Vec<u32> = input.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect();
    let theirs: Vec<Symbol> = sums.as_chunks().0.iter().copied().map(Symbol::new).collect();
    let mut mine = sketch(2, theirs.len());
    let mut decoder = Decoder::new();
    decoder.extend(&theirs, mine.symbols());
    assert!(decoder.found().len() <= decoder.len());
    if decoder.is_complete() {
        decoder.found().iter().for_each(|difference| mine.add(*difference));
        assert_eq!(mine.symbols()[..decoder.len()], theirs[..decoder.len()]);
    }
}
