use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use sha2::{Digest, Sha256};

use crate::comment;
use crate::keyring::{KeyList, KeyListError};

/// Every ticket begins with this text. The number is the version of the format.
const PREFIX: &str = "hc1_";

const CHECKSUM_BYTES: usize = 4;

/// A shorter word that begins like a ticket is a placeholder, such as `hc1_...`.
const ENCODED_CHARS_MIN: usize = 40;

/// A join token: one line of text with the cluster's name, seeds and encryption keys.
///
/// Keep a ticket secret, because anyone who has it can read the keys.
///
/// A ticket consists of the prefix `hc1_` and a base64url-encoded payload. The payload contains, in
/// order:
///
/// 1. One line with the cluster's name.
/// 2. One line with the seeds, separated by spaces.
/// 3. One line per key, and the line `plain` if unencrypted traffic is accepted.
/// 4. A checksum: the first 4 bytes of the SHA-256 hash of all these lines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ticket {
    /// The name of the cluster.
    pub cluster: String,
    /// Members to join through, each as `host:port`.
    pub seeds: Vec<String>,
    /// The cluster's encryption keys.
    pub keys: KeyList,
}

/// An error from parsing a ticket (join token). The error never contains any part of the ticket.
#[derive(Clone, PartialEq, Eq, thiserror::Error)]
pub enum TicketError {
    /// The text does not start with `hc1_`, the prefix of every ticket (join token).
    #[error(
        "is not a ticket; `headcount ticket --new --cluster NAME --seed HOST:PORT` prints one, which begins with {PREFIX}"
    )]
    NotATicket,
    /// The ticket (join token) is damaged: some characters are wrong or missing.
    #[error("is damaged or incomplete; copy the whole line")]
    Damaged,
    /// The list of encryption keys in the ticket (join token) is invalid.
    #[error("has an invalid list of keys, which {0}")]
    Keys(#[from] KeyListError),
    /// The text has a second ticket (join token) that differs from the first.
    #[error(
        "is followed by another ticket; keep one, and put `#` before the other. For a ticket with two keys, use \
         `headcount ticket --from FILE --key-file KEYS`"
    )]
    Several,
}

/// Shows the message, because `?` in `main` prints this form.
impl std::fmt::Debug for TicketError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

impl Ticket {
    /// The ticket as text. This reveals the keys.
    pub fn to_text(&self) -> String {
        let mut text = format!("{}\n{}\n", self.cluster, self.seeds.join(" "));
        self.keys.keys.iter().for_each(|key| text.push_str(&format!("{}\n", key.to_text())));
        if self.keys.plain {
            text.push_str("plain\n");
        }
        let checksum = Sha256::digest(&text);
        let bytes = [text.as_bytes(), &checksum[..CHECKSUM_BYTES]].concat();
        format!("{PREFIX}{}", URL_SAFE_NO_PAD.encode(bytes))
    }
}

impl FromStr for Ticket {
    type Err = TicketError;

    fn from_str(text: &str) -> Result<Ticket, TicketError> {
        let lines = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let text = lines.collect::<Vec<_>>().join("\n");
        // A pasted ticket may be quoted, or follow `HEADCOUNT_TICKET=`.
        let (_, encoded) = text.split_once(PREFIX).ok_or(TicketError::NotATicket)?;
        let ticket = decode_first(encoded)?;
        if has_other_ticket(encoded, &ticket) { Err(TicketError::Several) } else { Ok(ticket) }
    }
}

/// Decodes the ticket at the start of `text`, which lacks the prefix.
fn decode_first(text: &str) -> Result<Ticket, TicketError> {
    decode(first_word(text)).or_else(|error| {
        // Mail programs wrap long lines.
        let joined: String = text.split_whitespace().collect();
        decode(joined.trim_end_matches(['"', '\''])).map_err(|_| error)
    })
}

fn first_word(text: &str) -> &str {
    text.split(|c: char| c.is_whitespace() || c == '"' || c == '\'').next().unwrap_or_default()
}

/// Whether `text` has a ticket other than `known` outside its comments, even a damaged one.
fn has_other_ticket(text: &str, known: &Ticket) -> bool {
    let text = Vec::from_iter(text.lines().map(|line| comment::split(line).0)).join("\n");
    // The prefix can occur within the payload by chance.
    let begins_word =
        |at: usize| !text[..at].ends_with(|c: char| c.is_alphanumeric() || "-_".contains(c));
    text.match_indices(PREFIX).filter(|(at, _)| begins_word(*at)).any(|(at, _)| {
        let rest = &text[at + PREFIX.len()..];
        decode_first(rest)
            .map_or(first_word(rest).len() >= ENCODED_CHARS_MIN, |other| other != *known)
    })
}

fn decode(encoded: &str) -> Result<Ticket, TicketError> {
    let bytes = URL_SAFE_NO_PAD.decode(encoded).map_err(|_| TicketError::Damaged)?;
    let (text, checksum) =
        bytes.split_last_chunk::<CHECKSUM_BYTES>().ok_or(TicketError::Damaged)?;
    if !Sha256::digest(text).starts_with(checksum) {
        return Err(TicketError::Damaged);
    }
    let text = std::str::from_utf8(text).map_err(|_| TicketError::Damaged)?;
    let mut parts = text.splitn(3, '\n');
    let (Some(cluster), Some(seeds), Some(keys)) = (parts.next(), parts.next(), parts.next())
    else {
        return Err(TicketError::Damaged);
    };
    Ok(Ticket {
        cluster: cluster.to_owned(),
        seeds: seeds.split_whitespace().map(str::to_owned).collect(),
        keys: keys.parse()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keyring::tests::list;

    fn ticket() -> Ticket {
        let seeds = vec!["10.0.0.5:7946".to_owned(), "[fd00::1]:7946".to_owned()];
        Ticket { cluster: "my orders".to_owned(), seeds, keys: list(&[1, 2]) }
    }

    #[test]
    fn a_ticket_survives_as_text() {
        assert_eq!(ticket().to_text().parse(), Ok(ticket()));
        let migrating = Ticket { keys: KeyList { plain: true, ..list(&[1]) }, ..ticket() };
        assert_eq!(format!(" {}\n", migrating.to_text()).parse(), Ok(migrating));
    }

    #[test]
    fn a_ticket_is_parsed_despite_shell_syntax_comments_and_line_breaks() {
        let text = ticket().to_text();
        let (one, two) = text.split_at(72);
        for copied in [
            format!("HEADCOUNT_TICKET={text} headcount agent"),
            format!("export HEADCOUNT_TICKET='{text}'\n"),
            format!("# shop\r\n\"{text}\"\r\n"),
            format!("{one}\n{two}\n"),
            format!("# was hc1_old\nTICKET='{text}' headcount agent"),
            format!("TICKET=\"{text}\" headcount agent"),
        ] {
            assert_eq!(copied.parse(), Ok(ticket()), "{copied}");
        }
    }

    #[test]
    fn a_second_ticket_is_refused_unless_it_is_equal_or_in_a_comment() {
        let first = ticket().to_text();
        let other = Ticket { keys: list(&[3]), ..ticket() }.to_text();
        let damaged = &other[..other.len() - 1];
        for rest in [format!("\n{other}"), format!("\nTICKET='{other}'"), format!(" {damaged}")] {
            assert_eq!(format!("{first}{rest}\n").parse::<Ticket>(), Err(TicketError::Several));
        }
        for rest in [format!("\n{first}"), format!(" # was {other}"), "\nlike hc1_...".to_owned()] {
            assert_eq!(format!("{first}{rest}\n").parse(), Ok(ticket()), "{rest}");
        }
    }

    #[test]
    fn every_truncated_or_altered_ticket_is_refused() {
        let text = ticket().to_text();
        for end in PREFIX.len()..text.len() {
            assert_eq!(text[..end].parse::<Ticket>(), Err(TicketError::Damaged), "{end}");
            let other = if text.as_bytes()[end] == b'A' { "B" } else { "A" };
            let altered = format!("{}{other}{}", &text[..end], &text[end + 1..]);
            assert_eq!(altered.parse::<Ticket>(), Err(TicketError::Damaged), "{end}");
        }
        assert_eq!("10.0.0.5:7946".parse::<Ticket>(), Err(TicketError::NotATicket));
    }
}
