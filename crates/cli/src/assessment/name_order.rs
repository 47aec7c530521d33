//! The order in which names of members are listed.

/// A key that sorts `n2` before `n10`: the name without its final number, that number, and the
/// name.
pub(crate) fn natural(name: &str) -> (&str, Option<u64>, &str) {
    let stem = name.trim_end_matches(|char: char| char.is_ascii_digit());
    (stem, name[stem.len()..].parse().ok(), name)
}

pub(crate) fn sorted<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<&'a str> {
    let mut names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    names.sort_by_cached_key(|name| natural(name));
    names
}
