//! Keeps misplaced encryption keys and tickets out of messages.
//!
//! Errors, problems and the logs of the agent and of Python show `[secret]` in place of text that
//! has the form of a key or a ticket. If a key file or a ticket file does not exist, the error
//! shows only the existing folder of its path.
//!
//! # Limits
//! - A key that is passed as a member's name or as a tag is published to the cluster, if its text
//!   is a valid name or tag.
//! - Members' names and the replies of handlers are not redacted, with one exception: an error
//!   message may hide a name that looks like a key.
//! - If a handler or a hook prints a key, the key can appear in logs, failure messages and
//!   warnings. Only tickets are redacted there, because a key looks like a hash that a command may
//!   print on purpose. A node's problems show neither keys nor tickets.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Mutex, MutexGuard, PoisonError};

const REPLACEMENT: &str = "[secret]";

const TICKET_PREFIX: &str = "hc1_";

/// A shorter text after the prefix is a placeholder, and has no room for a key.
const TICKET_CHARS_MIN: usize = 16;

/// The length of a key in base64, without the padding.
const KEY_CHARS: usize = 43;

/// A padded word of this length may be a key that has lost its first characters.
const CUT_KEY_CHARS_MIN: usize = 32;

/// A key ends with one of these characters, because its last two bits are zero.
const LAST_KEY_CHARS: &[u8] = b"AEIMQUYcgkosw048";

/// All but one in 10,000 keys have this many letters of each case. Names, paths and hexadecimal
/// hashes rarely do.
const LETTERS_PER_CASE_MIN: usize = 6;

/// Beyond this many spared words, all are forgotten. Those that are still in use are soon spared
/// again.
const SPARED_MAX: usize = 1 << 15;

/// The ends of the words that [`redact`] leaves alone. The set belongs to the process, because
/// errors and log lines are redacted far from any member table.
static SPARED: Mutex<BTreeSet<Box<str>>> = Mutex::new(BTreeSet::new());

/// Declares that a text has no misplaced key: it is a member's name, or what a user's hook has
/// printed. A ticket is never spared, because nothing else has its form.
pub fn spare(text: &str) {
    for word in secrets(text).filter(|word| !text[word.start..].starts_with(TICKET_PREFIX)) {
        let mut spared = spared();
        if spared.len() >= SPARED_MAX {
            spared.clear();
        }
        spared.insert(end_of(&text[word]).into());
    }
}

fn spared() -> MutexGuard<'static, BTreeSet<Box<str>>> {
    SPARED.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The start of a secret depends on the text before it, such as a colour code.
fn end_of(secret: &str) -> &str {
    &secret[secret.len().saturating_sub(CUT_KEY_CHARS_MIN)..]
}

/// Replaces everything that has the form of an encryption key or of a ticket, unless it was
/// [spared](spare).
pub fn redact(text: &str) -> Cow<'_, str> {
    let mut redacted = String::new();
    let mut copied = 0;
    for secret in secrets(text).filter(|word| !spared().contains(end_of(&text[word.clone()]))) {
        redacted.extend([&text[copied..secret.start], REPLACEMENT]);
        copied = secret.end;
    }
    if copied == 0 { Cow::Borrowed(text) } else { Cow::Owned(redacted + &text[copied..]) }
}

fn secrets(text: &str) -> impl Iterator<Item = Range<usize>> {
    std::iter::successors(first_secret(text), |last| {
        first_secret(&text[last.end..]).map(|next| last.end + next.start..last.end + next.end)
    })
}

fn first_secret(text: &str) -> Option<Range<usize>> {
    let bytes = text.as_bytes();
    let mut start = 0;
    while start < bytes.len() {
        let end = start + run_length(&bytes[start..], b"+/");
        if let Some(secret) = ticket_at(bytes, end).or_else(|| key_in(bytes, start..end)) {
            return Some(secret);
        }
        start = end + 1;
    }
    None
}

/// The number of leading letters, digits and `symbols`.
fn run_length(bytes: &[u8], symbols: &[u8]) -> usize {
    bytes.iter().take_while(|byte| byte.is_ascii_alphanumeric() || symbols.contains(byte)).count()
}

/// The ticket whose prefix ends with the byte at this index.
fn ticket_at(bytes: &[u8], underscore: usize) -> Option<Range<usize>> {
    let (before, payload) = bytes.split_at_checked(underscore + 1)?;
    let start = before.strip_suffix(TICKET_PREFIX.as_bytes())?.len();
    let length = run_length(payload, b"-_");
    // A host name may begin like a ticket, but has no capitals.
    let has_capitals = payload[..length].iter().any(u8::is_ascii_uppercase);
    (length >= TICKET_CHARS_MIN && has_capitals).then(|| start..before.len() + length)
}

/// The key at the end of a word of base64 characters. Only a key with its padding may follow a
/// path.
fn key_in(bytes: &[u8], word: Range<usize>) -> Option<Range<usize>> {
    let key = word.start.max(word.end.saturating_sub(KEY_CHARS))..word.end;
    if key.len() < CUT_KEY_CHARS_MIN {
        return None;
    }
    let has_enough = |is_case: fn(&u8) -> bool| {
        bytes[key.clone()].iter().filter(|byte| is_case(byte)).count() >= LETTERS_PER_CASE_MIN
    };
    let is_random = has_enough(u8::is_ascii_uppercase) && has_enough(u8::is_ascii_lowercase);
    let is_whole = key.len() == KEY_CHARS;
    if bytes.get(key.end) == Some(&b'=') {
        let is_assignment = bytes.get(key.end + 1).is_some_and(u8::is_ascii_alphanumeric);
        return (is_random || is_whole && !is_assignment).then(|| key.start..key.end + 1);
    }
    // In a quoted text, the letter of an escape such as `\n` may precede the key.
    let stands_alone = key == word || bytes[..key.start - 1].ends_with(b"\\");
    (is_whole && is_random && stands_alone && LAST_KEY_CHARS.contains(&bytes[key.end - 1]))
        .then_some(key)
}

#[cfg(test)]
mod tests {
    use headcount_seal::{Key, KeyList, Ticket};
    use rand::rngs::Xoshiro256PlusPlus;
    use rand::{RngExt, SeedableRng};

    use super::*;

    #[test]
    fn keys_and_tickets_are_replaced_in_every_surrounding() {
        let mut rng = Xoshiro256PlusPlus::seed_from_u64(1);
        for _ in 0..200 {
            let key = Key::from_bytes(rng.random());
            let keys = KeyList { keys: vec![key.clone()], ..KeyList::default() };
            let ticket = Ticket { cluster: "c".to_owned(), seeds: Vec::new(), keys }.to_text();
            let key = key.to_text();
            for secret in [&key, &key[..43], &key[3..], &ticket, &ticket[..50]] {
                for form in ["@", "\"@\"", "--keys=@", "é@é", "@,@", "@:7946", "[\n  '@'\n]"] {
                    assert_eq!(redact(&form.replace('@', secret)), form.replace('@', REPLACEMENT));
                }
            }
            for secret in [&key, &key[..43], &ticket] {
                assert_eq!(redact(&format!("a\\n{secret}")), "a\\n[secret]");
            }
            for secret in [&key, &ticket] {
                assert_eq!(redact(&format!("/etc/headcount/{secret}")), "/etc/headcount/[secret]");
            }
        }
        assert_eq!(redact(&Key::from_bytes([0; Key::BYTES]).to_text()), REPLACEMENT);
    }

    #[test]
    fn names_paths_and_hashes_stay() {
        for text in [
            "",
            "HEADCOUNT_TICKET=hc1_... headcount agent",
            "which begins with hc1_",
            "hc1_headcount-agent_1:7946",
            "/var/lib/headcount/production/orders/state1",
            "/Users/Alice/Library/Headcount/orders/state",
            "/var/lib/headcount/production/orders/shard/zone=east",
            "/Users/JohnSmith/Projects/MyApp/DevEU/keys",
            "/mnt/SSD/Kubernetes/PROD/headcount/agent.toml",
            "OrderProcessingServiceEUWestPrimaryNode01",
            "b9178e0c4d05c667a0fbf8f4c51ec7b2fd034d0e",
            "orders-7d9f8b6c5d-x2x4z.orders.default.svc.cluster.local",
        ] {
            assert_eq!(redact(text), text);
        }
    }
}
