//! Sorts and collections that take little machine code. For Headcount's own crates.
//!
//! The standard library compiles 5 to 20 KiB of sorting code for each comparison, and for each type
//! that is collected into a `BTreeMap` or `BTreeSet`. That enlarges every program that embeds a
//! node. These functions share one sort, which allocates and is somewhat slower. Use them where the
//! input is small, or where the code runs rarely.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

/// Like [`slice::sort`].
pub fn sort<T: Ord>(items: &mut [T]) {
    sort_by(items, T::cmp);
}

/// Like [`slice::sort_by`], and also stable.
pub fn sort_by<T>(items: &mut [T], compare: impl Fn(&T, &T) -> Ordering) {
    let swaps = sorting_swaps(items.len(), &|one, other| compare(&items[one], &items[other]));
    for (place, other) in swaps.into_iter().enumerate() {
        items.swap(place, other);
    }
}

/// Like [`slice::sort_by_key`], and also stable.
pub fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    sort_by(items, |one, other| key(one).cmp(&key(other)));
}

/// The distinct items in ascending order. Unlike a `BTreeSet`, this needs no tree code for the
/// type.
pub fn sorted_distinct<T: Ord>(items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items);
    sort(&mut items);
    items.dedup();
    items
}

/// Like `collect`: the last entry with a key wins.
pub fn map_of<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, V> {
    let mut map = BTreeMap::new();
    map.extend(entries);
    map
}

/// Like `collect`.
pub fn set_of<T: Ord>(items: impl IntoIterator<Item = T>) -> BTreeSet<T> {
    let mut set = BTreeSet::new();
    set.extend(items);
    set
}

/// For each place in turn, the place to swap it with. Empty if the items are already sorted.
fn sorting_swaps(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }

    let mut sources: Vec<usize> = (0..len).collect();
    sources.sort_by(|one, other| compare(*one, *other));
    for place in 0..len {
        // An item that began before this place has been swapped away since.
        while sources[place] < place {
            sources[place] = sources[sources[place]];
        }
    }
    sources
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_short_list_is_sorted_as_by_the_standard_library() {
        for len in 0..=6 {
            for digits in 0..5_usize.pow(len) {
                let item = |place| (digits / 5_usize.pow(place) % 5, place);
                let mut items: Vec<_> = (0..len).map(item).collect();
                let mut expected = items.clone();
                expected.sort_by_key(|(key, _)| *key);
                sort_by_key(&mut items, |(key, _)| *key);
                assert_eq!(items, expected);
            }
        }
    }

    #[test]
    fn items_with_equal_keys_keep_their_order() {
        let mut items: Vec<u32> = (0..100).map(|number| number * 37 % 100).collect();
        let mut expected = items.clone();
        expected.sort_by_key(|item| item % 7);
        sort_by_key(&mut items, |item| item % 7);
        assert_eq!(items, expected);
    }

    #[test]
    fn repeated_items_are_listed_once() {
        assert_eq!(sorted_distinct([3, 1, 3, 2, 1]), [1, 2, 3]);
    }
}
