//! A peeling decoder: recovers the differences of two tables from their coded symbols.
//!
//! ```text
//!   symbol           0        1      2
//!   theirs - mine    a+b+c    a      c         symbol 1 is pure: recover a, subtract it everywhere
//!                    b+c      .      c         symbol 2 is pure: recover c
//!                    b        .      .         symbol 0 is pure: recover b
//!                    .        .      .         all symbols are zero: complete
//! ```
//! Symbols come from the network and may hold anything. Decoding always ends, and recovers at most
//! one element per symbol.

use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};

use crate::mapping::Mapping;
use crate::sketch::{SKETCH_SYMBOLS_MAX, SketchElement, Symbol};

/// A sketch that is too short doubles below this many symbols, and grows by an eighth beyond.
const DOUBLE_BELOW: usize = 1_500;

/// Recovers the difference of two sets from their coded symbols.
///
/// All symbols must come from the same two sets. When a table changes between two batches, decoding
/// has to start anew.
#[derive(Clone, Debug, Default)]
pub struct Decoder {
    /// The differences of the symbols received so far, minus the recovered elements.
    remainders: Vec<Symbol>,
    /// How many remainders are not zero.
    unsolved: usize,
    recovered: Vec<SketchElement>,
    /// Each recovered element, with the next symbol to subtract it from.
    pending: BinaryHeap<Reverse<(Mapping, SketchElement)>>,
    broken: bool,
}

impl Decoder {
    /// A decoder without symbols.
    pub fn new() -> Decoder {
        Decoder::default()
    }

    /// Adds the next symbols of both sets, up to the end of the shorter slice.
    ///
    /// Ignores symbols beyond [`SKETCH_SYMBOLS_MAX`] in total, and all symbols once the decoder is
    /// broken.
    pub fn extend(&mut self, theirs: &[Symbol], mine: &[Symbol]) {
        let room = SKETCH_SYMBOLS_MAX - self.remainders.len();
        for (theirs, mine) in theirs.iter().zip(mine).take(room) {
            if self.broken {
                return;
            }
            self.add(theirs.minus(*mine));
        }
    }

    /// The differences recovered so far, in no particular order: at most one per symbol.
    ///
    /// Each mark is the mark there minus the mark here, where an absent element has mark 0. The
    /// differences are reliable only once the decoder is complete. Even then an element is wrong
    /// with probability 2^-32.
    pub fn found(&self) -> &[SketchElement] {
        &self.recovered
    }

    /// The number of symbols received.
    pub fn len(&self) -> usize {
        self.remainders.len()
    }

    /// Whether no symbol was received yet.
    pub fn is_empty(&self) -> bool {
        self.remainders.is_empty()
    }

    /// Whether all differences are recovered: every remainder is zero. Symbol 0 contains every
    /// element, so no difference can hide in later symbols.
    pub fn is_complete(&self) -> bool {
        !self.remainders.is_empty() && self.unsolved == 0 && !self.broken
    }

    /// How many symbols to have next if the decoder is not complete: twice as many, and an eighth
    /// more once there are 1,500. `None` if further symbols do not help, because there are too many
    /// differences, or the decoder is broken.
    pub fn next_len(&self) -> Option<usize> {
        let len = self.len();
        let growth = if len < DOUBLE_BELOW { len.max(1) } else { len / 8 };
        (len < SKETCH_SYMBOLS_MAX && !self.broken).then(|| (len + growth).min(SKETCH_SYMBOLS_MAX))
    }

    /// Whether the symbols contradict each other. Further symbols do not help.
    pub fn is_broken(&self) -> bool {
        self.broken
    }

    fn add(&mut self, mut symbol: Symbol) {
        let at = self.remainders.len();
        while let Some(mut next) = self.pending.peek_mut() {
            let Reverse((mapping, element)) = &mut *next;
            if mapping.symbol() > at {
                break;
            }
            symbol = symbol.minus(Symbol::of(*element));
            mapping.advance();
        }
        self.remainders.push(symbol);
        self.unsolved += usize::from(!symbol.is_zero());
        if symbol.is_pure() {
            self.peel(at);
        }
    }

    /// Recovers the element of the pure symbol `first`, and of all symbols that become pure by it.
    fn peel(&mut self, first: usize) {
        let mut candidates = BTreeSet::from([first]);
        while let Some(at) = candidates.pop_first() {
            let Some(element) = self.recover(at) else { continue };
            // In a true difference each element solves one symbol for good.
            if self.recovered.len() == self.remainders.len() {
                self.broken = true;
                return;
            }
            self.recovered.push(element);
            let subtrahend = self.remainders[at];
            let mut mapping = Mapping::of(element.key);
            while let Some(remainder) = self.remainders.get_mut(mapping.symbol()) {
                self.unsolved -= usize::from(!remainder.is_zero());
                *remainder = remainder.minus(subtrahend);
                self.unsolved += usize::from(!remainder.is_zero());
                if remainder.is_pure() {
                    candidates.insert(mapping.symbol());
                }
                mapping.advance();
            }
            self.pending.push(Reverse((mapping, element)));
        }
    }

    /// The element of a pure symbol, if its key is really mapped to this symbol.
    fn recover(&self, at: usize) -> Option<SketchElement> {
        let element = self.remainders[at].pure_element()?;
        Mapping::of(element.key).until(at + 1).any(|symbol| symbol == at).then_some(element)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    use super::*;
    use crate::field::{PRIME, plus};
    use crate::sketch::Sketch;

    fn sketch(all: &[SketchElement]) -> Sketch {
        let mut sketch = Sketch::default();
        sketch.grow(SKETCH_SYMBOLS_MAX, all.iter().copied());
        sketch
    }

    /// `len` elements with different keys.
    fn random(seed: u64, len: usize) -> Vec<SketchElement> {
        let mut generator = Xoshiro256PlusPlus::seed_from_u64(seed);
        let mut keys = BTreeSet::new();
        while keys.len() < len {
            keys.insert(generator.random_range(0..PRIME));
        }
        keys.iter()
            .map(|key| SketchElement { key: *key, mark: generator.random_range(1..PRIME) })
            .collect()
    }

    fn sorted(elements: &[SketchElement]) -> Vec<SketchElement> {
        let mut elements = elements.to_vec();
        elements.sort_unstable();
        elements
    }

    /// The same differences, seen from the other table.
    fn negated(elements: &[SketchElement]) -> Vec<SketchElement> {
        elements
            .iter()
            .map(|element| SketchElement { mark: PRIME - element.mark, ..*element })
            .collect()
    }

    fn symbol_of(key: u32) -> Symbol {
        Symbol::of(SketchElement { key, mark: 1 })
    }

    /// Adds one symbol after another until the decoder is complete.
    fn decode(theirs: &Sketch, mine: &Sketch) -> Decoder {
        let mut decoder = Decoder::new();
        for (theirs, mine) in theirs.symbols().iter().zip(mine.symbols()) {
            decoder.extend(&[*theirs], &[*mine]);
            if decoder.is_complete() {
                break;
            }
        }
        decoder
    }

    #[expect(clippy::print_stdout, reason = "`-- --nocapture` shows the figures")]
    fn print(line: &str) {
        println!("{line}");
    }

    /// The mean number of symbols per difference, for `len` differences.
    fn mean_overhead(len: usize, runs: u64) -> f64 {
        let mut symbols = 0;
        for seed in 0..runs {
            let decoder = decode(&sketch(&random(seed, len)), &sketch(&[]));
            assert!(decoder.is_complete());
            symbols += decoder.len();
        }
        symbols as f64 / (len as f64 * runs as f64)
    }

    #[test]
    fn the_overhead_matches_the_published_one() {
        for (differences, runs, least, most) in [
            (1, 100, 1.0, 1.0),
            (2, 2_000, 1.3, 1.75),
            (3, 2_000, 1.5, 1.8),
            (4, 2_000, 1.55, 1.8),
            (5, 2_000, 1.55, 1.8),
            (10, 500, 1.5, 1.75),
            (30, 200, 1.4, 1.7),
            (100, 60, 1.35, 1.6),
            (300, 30, 1.33, 1.5),
            (1_000, 20, 1.33, 1.45),
        ] {
            let overhead = mean_overhead(differences, runs);
            print(&format!("{differences:5} differences: {overhead:.3} symbols each"));
            assert!((least..=most).contains(&overhead), "{differences} differences: {overhead}");
        }
    }

    #[test]
    fn common_elements_cost_nothing() {
        let all = random(7, 10_040);
        let (here, there) = (sketch(&all[..10_015]), sketch(&all[15..]));
        let large = decode(&there, &here);
        let small = decode(&sketch(&all[10_015..]), &sketch(&all[..15]));
        let different = [negated(&all[..15]), all[10_015..].to_vec()].concat();
        assert_eq!(sorted(large.found()), sorted(&different));
        assert_eq!((large.found(), large.len()), (small.found(), small.len()));
    }

    #[test]
    fn a_changed_mark_is_one_difference() {
        let here = random(9, 1_000);
        let mut there = here.clone();
        there[500].mark = plus(there[500].mark, 77);
        let decoder = decode(&sketch(&there), &sketch(&here));
        assert_eq!(decoder.found(), [SketchElement { key: here[500].key, mark: 77 }]);
        assert_eq!(decoder.len(), 1);
    }

    #[test]
    fn one_symbol_shows_that_two_sets_are_equal() {
        let sketch = sketch(&random(1, 50));
        let decoder = decode(&sketch, &sketch);
        assert_eq!((decoder.len(), decoder.found()), (1, [].as_slice()));
        assert!(decoder.is_complete());
        assert!(!Decoder::new().is_complete(), "no symbol was received yet");
    }

    #[test]
    fn more_elements_than_symbols_break_the_decoder_for_good() {
        let mut in_both = (0..).filter(|key| Mapping::of(*key).until(2).eq([0, 1]));
        let (a, b) = (in_both.next().map(symbol_of), in_both.next().map(symbol_of));
        let (a, b) = (a.unwrap(), b.unwrap());
        let both = a.plus(b);
        // Symbol 0 lacks b. Subtracting the recovered b makes it appear there, to be recovered
        // again.
        let mut decoder = Decoder::new();
        decoder.extend(&[a, both], &[Symbol::default(); 2]);
        assert!(decoder.is_broken() && !decoder.is_complete());
        decoder.extend(&[a; 5], &[a; 5]);
        assert!(decoder.is_broken() && !decoder.is_complete());
        assert_eq!((decoder.len(), decoder.found().len()), (2, 2));
    }

    #[test]
    fn a_sketch_that_is_too_short_grows_until_its_bound() {
        let noise: Vec<Symbol> = (1..5_000).map(|n| Symbol::new([n, 0, 1])).collect();
        let mut decoder = Decoder::new();
        let mut lens = Vec::new();
        while let Some(len) = decoder.next_len() {
            decoder.extend(&noise[decoder.len()..len], &vec![Symbol::default(); len]);
            lens.push(len);
        }
        assert_eq!(lens[..5], [1, 2, 4, 8, 16]);
        assert_eq!(lens[lens.len() - 3..], [3_280, 3_690, SKETCH_SYMBOLS_MAX]);
    }

    #[test]
    fn symbols_beyond_the_bound_are_ignored() {
        let mut decoder = Decoder::new();
        let (theirs, mine) = (vec![Symbol::new([1, 1, 0]); 5_000], [Symbol::default(); 5_000]);
        decoder.extend(&theirs, &mine);
        decoder.extend(&theirs, &mine);
        assert_eq!((decoder.len(), decoder.is_broken()), (SKETCH_SYMBOLS_MAX, false));
        assert!(!decoder.is_complete());
    }

    #[test]
    fn an_element_in_a_symbol_that_its_key_does_not_map_to_is_not_recovered() {
        let unmapped = (0..).find(|key| Mapping::of(*key).until(2).eq([0])).unwrap();
        let mut decoder = Decoder::new();
        decoder.extend(&[Symbol::default(), symbol_of(unmapped)], &[Symbol::default(); 2]);
        assert_eq!(decoder.found(), []);
        assert!(!decoder.is_complete());
    }

    #[test]
    fn differences_among_100_000_elements_cost_the_same() {
        let all = random(3, 100_000);
        let here = sketch(&all);
        for differences in [1, 30, 1_000] {
            let mut there = here.clone();
            all[..differences].iter().for_each(|element| there.take(*element));
            let decoder = decode(&there, &here);
            assert_eq!(sorted(decoder.found()), sorted(&negated(&all[..differences])));
            let (symbols, bytes) = (decoder.len(), decoder.len() * 12);
            print(&format!("{differences:5} of 100,000 differ: {symbols} symbols, {bytes} bytes"));
        }
    }

    /// Empty symbols, pure ones in the right and in the wrong place, and noise.
    fn any_symbol() -> impl Strategy<Value = Symbol> {
        prop_oneof![
            Just(Symbol::default()),
            (0..12_u32).prop_map(symbol_of),
            (0..12_u32, 0..12_u32).prop_map(|(a, b)| symbol_of(a).plus(symbol_of(b))),
            any::<[u32; 3]>().prop_map(Symbol::new),
        ]
    }

    proptest! {
        #[test]
        fn decoding_garbage_ends_within_its_bounds(
            symbols in prop::collection::vec(any_symbol(), 0..200), batch in 1..50_usize,
        ) {
            let mut decoder = Decoder::new();
            for batch in symbols.chunks(batch) {
                decoder.extend(batch, &vec![Symbol::default(); batch.len()]);
                prop_assert!(decoder.found().len() <= decoder.len());
                prop_assert!(!(decoder.is_complete() && decoder.is_broken()));
            }
            prop_assert!(decoder.len() <= symbols.len());
            let unsolved = decoder.remainders.iter().filter(|symbol| !symbol.is_zero()).count();
            prop_assert_eq!(decoder.unsolved, unsolved);
        }

        #[test]
        fn the_size_of_the_batches_does_not_matter(
            seed in any::<u64>(), len in 0..40_usize, batch in 1..50_usize,
        ) {
            let (theirs, mine) = (sketch(&random(seed, len)), sketch(&[]));
            let mut at_once = Decoder::new();
            at_once.extend(&theirs.symbols()[..120], mine.symbols());
            let mut in_batches = Decoder::new();
            for batch in theirs.symbols()[..120].chunks(batch) {
                in_batches.extend(batch, mine.symbols());
            }
            prop_assert_eq!(at_once.len(), in_batches.len());
            prop_assert_eq!(at_once.found(), in_batches.found());
            prop_assert_eq!(at_once.remainders, in_batches.remainders);
        }

        #[test]
        fn the_difference_of_any_two_sets_is_recovered(
            seed in any::<u64>(), both in 0..100_usize, here in 0..60_usize, there in 0..60_usize,
        ) {
            let all = random(seed, both + here + there);
            let mine = sketch(&all[..both + here]);
            let theirs = sketch(&[&all[..both], &all[both + here..]].concat());
            let decoder = decode(&theirs, &mine);
            prop_assert!(decoder.is_complete());
            let only_here = negated(&all[both..both + here]);
            let different = [only_here, all[both + here..].to_vec()].concat();
            prop_assert_eq!(sorted(decoder.found()), sorted(&different));
        }
    }
}
