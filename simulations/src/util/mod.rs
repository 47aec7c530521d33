//! Random numbers, durations as text, and compact collections.

pub(crate) mod bit_set;
pub(crate) mod duration;
pub(crate) mod fraction;
pub(crate) mod id_map;
pub(crate) mod named;
pub(crate) mod pair_map;
pub(crate) mod random;
pub(crate) mod table;

/// The values in ascending order.
pub(crate) fn sorted(values: impl IntoIterator<Item = f64>) -> Vec<f64> {
    let mut sorted: Vec<f64> = values.into_iter().collect();
    sorted.sort_by(f64::total_cmp);
    sorted
}
