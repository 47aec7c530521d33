//! The comments in a list of keys.
//!
//! `headcount keygen` prints `KEY # id`. When such lines are joined with commas, or a file lacks
//! its last line break, the first comment runs over all later items.
//!
//! So after `KEY # id`, another key counts if it follows directly or after a comma without spaces.
//! Any other key in a comment is ignored with a warning, as are `plain` and `revoked`. A line that
//! starts with `#` gets no warning. If the keys in comments would make the list invalid, as with a
//! repeated or a seventh key, they are all ignored with a warning.

use crate::key::Key;

/// Surrounds an item. `docker --env-file` and similar tools do not strip quotes as a shell does.
pub(crate) const PADDING: [char; 5] = [' ', '\t', '\r', '"', '\''];

/// The length of a key in base64, without its final `=`.
const KEY_CHARS: usize = 43;

/// Nearly all keys have this many capital letters. Paths and hashes rarely do.
const CAPITALS_MIN: usize = 6;

/// Splits a line into its items and its comment, which starts with the `#`.
pub(crate) fn split(line: &str) -> (&str, &str) {
    line.split_at(line.find('#').unwrap_or(line.len()))
}

/// The keys that follow `KEY # id` directly or after a bare comma, and the rest of the comment.
pub(crate) fn joined_keys(line: &str) -> (Vec<Key>, &str) {
    let (items, mut rest) = split(line);
    let last_item = items.rsplit(',').next().unwrap_or_default();
    let first = last_item.trim_matches(PADDING).parse::<Key>().ok();
    let mut keys = Vec::new();
    while let Some((key, after)) =
        keys.last().or(first.as_ref()).and_then(|previous| next_key(previous, rest))
    {
        keys.push(key);
        rest = after;
    }
    (keys, rest)
}

/// The key that is joined to `previous` in the `text` after it, and the text after the new key.
fn next_key<'a>(previous: &Key, text: &'a str) -> Option<(Key, &'a str)> {
    let text = match text.trim_start_matches(' ').strip_prefix(&format!("# {}", previous.id())) {
        Some(text) => text.trim_prefix(','),
        None => text.strip_prefix(',')?,
    };
    let end = text.find(|character| !is_in_key(character)).unwrap_or(text.len());
    let (key, rest) = text.split_at(end);
    Some((key.parse().ok()?, rest))
}

/// Whether a comment seems to hold a key, `plain` or `revoked`.
pub(crate) fn has_item(comment: &str) -> bool {
    let words = comment.split(|character| !is_in_key(character));
    let mut parts = comment.split([',', '#']).map(|part| part.trim_matches(PADDING));
    words.flat_map(|word| word.split_inclusive('=')).any(ends_with_key)
        || parts.any(|part| is_keyword(part) || after_id(part).is_some_and(is_keyword))
}

fn is_in_key(character: char) -> bool {
    character.is_ascii_alphanumeric() || "+/=".contains(character)
}

/// Without a line break, a key directly follows the last word of a comment.
fn ends_with_key(word: &str) -> bool {
    let bare = word.trim_end_matches('=');
    let end = bare.len().checked_sub(KEY_CHARS).and_then(|start| bare.get(start..));
    end.is_some_and(|end| {
        let capitals = end.bytes().filter(u8::is_ascii_uppercase).count();
        end.parse::<Key>().is_ok() && (word.ends_with('=') || capitals >= CAPITALS_MIN)
    })
}

fn is_keyword(text: &str) -> bool {
    let text = text.trim_matches(PADDING);
    let revoked = text.strip_prefix("revoked");
    text.eq_ignore_ascii_case("plain")
        || revoked.is_some_and(|id| u8::from_str_radix(id.trim(), 16).is_ok())
}

fn after_id(text: &str) -> Option<&str> {
    let (id, rest) = text.split_at_checked(2)?;
    u8::from_str_radix(id, 16).is_ok().then_some(rest)
}

#[cfg(test)]
mod tests {
    use crate::KeyList;
    use crate::keyring::tests::{key, list};

    fn bare(byte: u8) -> String {
        key(byte).to_text()
    }

    fn line(byte: u8) -> String {
        format!("{} # {}", bare(byte), key(byte).id())
    }

    fn assert_parsed(text: &str, keys: &[u8], warns: bool) {
        let (parsed, warning) = KeyList::parse_with_warning(text).unwrap();
        assert_eq!((parsed, warning.is_some()), (list(keys), warns), "{text}");
    }

    #[test]
    fn a_key_counts_after_the_id_of_the_previous_key() {
        let [a, b, c] = [1, 2, 3].map(line);
        for text in [
            format!("{a},{b},{c}"),
            format!("{a}{b}{c}"),
            format!("{a}{b}\r\n{c}"),
            format!("{a},{},{}", bare(2), bare(3)),
            format!("{},{b},{c}", bare(1)),
            format!("\"{a},{b},{}\"", bare(3)),
            format!("{a},{b},{c}").replace('=', ""),
        ] {
            assert_parsed(&text, &[1, 2, 3], false);
        }
    }

    #[test]
    fn any_other_item_in_a_comment_is_ignored_with_a_warning() {
        let [a, b] = [1, 2].map(line);
        let keywords = [",plain", "plain", " Plain", " # plain", ",revoked 3f", "revoked 3f"];
        for rest in keywords {
            assert_parsed(&format!("{a}{rest}"), &[1], true);
            assert_parsed(&format!("{a},{b}{rest}"), &[1, 2], true);
        }
        assert_parsed(&format!("{a},{},plain", bare(2)), &[1, 2], true);
        for gap in [", ", " ", "# ", ",# ", ",,", " old", ",plain,"] {
            assert_parsed(&format!("{a}{gap}{b}"), &[1], true);
        }
        for comment in ["old,", "old", "00,", "00"] {
            let text = format!("{} # {comment}{b}", bare(1));
            assert_parsed(&text, &[1], true);
            assert_parsed(&text.replace('=', ""), &[1], true);
        }
    }

    #[test]
    fn prose_and_a_line_that_is_commented_out_get_no_warning() {
        let [a, b, c] = [1, 2, 3].map(line);
        for rest in [
            format!("\n# {b},{c}\n  # plain"),
            ", since the plain days; the old key is revoked".to_owned(),
            format!(" sha256 {}", "c0".repeat(32)),
            " /etc/headcount/secrets/production/cluster/keys".to_owned(),
            " # aé, 鍵".to_owned(),
        ] {
            assert_parsed(&format!("{a}{rest}"), &[1], false);
        }
    }

    #[test]
    fn joined_keys_that_would_make_a_list_invalid_are_ignored_with_a_warning() {
        let [a, b] = [1, 2].map(line);
        assert_parsed(&format!("{a},{a}"), &[1], true);
        assert_parsed(&format!("{a},{b}\n{b}"), &[1, 2], true);
        let seven = Vec::from_iter((0..7).map(line)).join(",");
        assert_parsed(&seven, &[0], true);
        let warning = KeyList::parse_with_warning(&seven).unwrap().1.unwrap();
        assert!(warning.contains("has 7 keys"), "{warning}");
    }

    #[test]
    fn the_warning_names_every_line_and_no_key() {
        let text = format!("{}, {}\n#\n{},plain", line(1), line(2), line(3));
        let warning = KeyList::parse_with_warning(&text).unwrap().1.unwrap();
        assert!(warning.contains("line 1 and line 3"), "{warning}");
        assert!((1..=3).all(|byte| !warning.contains(&bare(byte)[..8])), "{warning}");
    }
}
