//! Sorts that compile quickly, and run somewhat slower than those of the standard library.
//!
//! The standard library compiles its sort once for each comparison, and once for each iterator that is collected into a
//! `BTreeMap`. That lengthens the build of every program that embeds a node. These functions share one sort.

use std::cmp::Ordering;
use std::collections::BTreeMap;

/// Like [`slice::sort_by`], and also stable.
pub(crate) fn sort_by<T>(items: &mut Vec<T>, compare: impl Fn(&T, &T) -> Ordering) {
    let order = sorted_indices(items.len(), &|one, other| compare(&items[one], &items[other]));
    let mut unsorted: Vec<Option<T>> = items.drain(..).map(Some).collect();
    items.extend(order.into_iter().filter_map(|index| unsorted[index].take()));
}

/// Like [`slice::sort_by_key`], and also stable.
pub(crate) fn sort_by_key<T, K: Ord>(items: &mut Vec<T>, key: impl Fn(&T) -> K) {
    sort_by(items, |one, other| key(one).cmp(&key(other)));
}

/// Like `collect`: the last entry with a key wins.
pub(crate) fn map_of<K: Ord, V>(entries: impl IntoIterator<Item = (K, V)>) -> BTreeMap<K, V> {
    let mut map = BTreeMap::new();
    map.extend(entries);
    map
}

fn sorted_indices(len: usize, compare: &dyn Fn(usize, usize) -> Ordering) -> Vec<usize> {
    let mut indices: Vec<usize> = (0..len).collect();
    indices.sort_by(|one, other| compare(*one, *other));
    indices
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_with_equal_keys_keep_their_order() {
        let mut items: Vec<u32> = (0..100).map(|number| number * 37 % 100).collect();
        let mut expected = items.clone();
        expected.sort_by_key(|item| item % 7);
        sort_by_key(&mut items, |item| item % 7);
        assert_eq!(items, expected);
    }
}
