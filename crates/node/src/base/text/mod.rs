//! Text files and values as people save and type them.

mod address;
mod advertised;
mod ambiguous;
mod redact;

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use encoding_rs::UTF_8;

pub(crate) use address::join;
pub use address::{Address, DEFAULT_BIND, DEFAULT_PORT, host_port, with_defaults};
pub use advertised::{Advertised, Network};
pub use ambiguous::ambiguity;
pub use redact::{redact, spare};

/// Reads a text file of at most `bytes_max` bytes. Accepts UTF-8, and UTF-16 with its byte-order
/// mark. All line breaks become `\n`.
///
/// # Errors
/// The file cannot be read, is too large, or has another encoding.
pub fn read(path: &Path, bytes_max: u64) -> io::Result<String> {
    decode(File::open(path)?, bytes_max)
}

/// Like [`read`], from an open file.
///
/// # Errors
/// As [`read`].
pub fn decode(source: impl Read, bytes_max: u64) -> io::Result<String> {
    let mut bytes = Vec::new();
    source.take(bytes_max + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > bytes_max {
        let problem = format!("it has more than {} KiB; is it the right file?", bytes_max / 1024);
        return Err(io::Error::new(io::ErrorKind::FileTooLarge, problem));
    }
    let (text, encoding, has_errors) = UTF_8.decode(&bytes);
    let text = with_line_feeds(&text);
    let cause = if has_errors {
        let before = text.split(char::REPLACEMENT_CHARACTER).next().unwrap_or_default();
        format!("line {} has invalid bytes", before.split('\n').count())
    } else if text.trim_start().lines().next().is_some_and(|line| line.contains('\0')) {
        "it has NUL bytes, like UTF-16 without a byte-order mark".to_owned()
    } else {
        return Ok(text);
    };
    let problem = format!("it is not {} text: {cause}; save it as UTF-8", encoding.name());
    Err(io::Error::new(io::ErrorKind::InvalidData, problem))
}

/// Like [`decode`], but bytes that are no text become U+FFFD.
pub fn decode_lossy(bytes: &[u8]) -> String {
    with_line_feeds(&UTF_8.decode(bytes).0)
}

fn with_line_feeds(text: &str) -> String {
    text.replace("\r\n", "\n").replace('\r', "\n")
}

/// Like [`read`], for TOML. Web pages indent with no-break spaces, which TOML refuses and nobody
/// sees. They become blanks, up to the first quote of each line.
///
/// # Errors
/// As [`read`].
pub fn read_toml(path: &Path, bytes_max: u64) -> io::Result<String> {
    decode_toml(File::open(path)?, bytes_max)
}

/// Like [`read_toml`], from an open file.
pub fn decode_toml(source: impl Read, bytes_max: u64) -> io::Result<String> {
    let text = decode(source, bytes_max)?;
    // After three quotes, any line may be part of a string.
    let strings = ["\"\"\"", "'''"].into_iter().filter_map(|quotes| text.find(quotes)).min();
    let (lines, rest) = text.split_at(strings.unwrap_or(text.len()));
    let lines = lines.split_inclusive('\n').map(|line| {
        let (bare, quoted) = line.split_at(line.find(['"', '\'']).unwrap_or(line.len()));
        bare.replace('\u{a0}', " ") + quoted
    });
    Ok(lines.collect::<String>() + rest)
}

/// A value without the blanks and the pair of quotes around it.
pub fn clean(value: &str) -> &str {
    let value = value.trim();
    let unquoted = |quote| value.strip_circumfix(quote, quote).map(str::trim);
    unquoted('"').or_else(|| unquoted('\'')).unwrap_or(value)
}

/// The items of a list, with commas, blanks or line breaks between them. `#` begins a comment.
pub fn items(text: &str) -> impl Iterator<Item = &str> {
    let lines = text.lines().map(|line| line.split('#').next().unwrap_or_default());
    let items = lines.flat_map(|line| line.split(|c: char| c == ',' || c.is_whitespace()));
    items.map(clean).filter(|item| !item.is_empty())
}

/// The quotes and brackets of a list in another syntax, such as JSON.
pub const LIST_MARKS: [char; 6] = ['"', '\'', '[', ']', '{', '}'];

/// A name as one word of a command that a message suggests.
pub fn shell_word(name: &str) -> String {
    match name.chars().all(|c| c.is_alphanumeric() || "-_.:/@+,".contains(c)) {
        true => name.to_owned(),
        false => format!("'{}'", name.replace('\'', r"'\''")),
    }
}

/// A name as the last argument of a command that a message suggests. It cannot be taken for a flag.
pub fn shell_operand(name: &str) -> String {
    format!("{}{}", if name.starts_with('-') { "-- " } else { "" }, shell_word(name))
}

/// A text that a terminal shows as it is, instead of obeying it.
pub fn escape_controls(text: &str) -> String {
    escape_controls_except(text, &[])
}

/// Like [`escape_controls`], but the characters in `kept` stay.
pub fn escape_controls_except(text: &str, kept: &[char]) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_control() && !kept.contains(&character) {
            true => escaped.extend(character.escape_default()),
            false => escaped.push(character),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    const BYTES_MAX: u64 = 1024;

    #[test]
    fn a_text_is_the_same_in_each_encoding() {
        let text = "10.0.0.5:7946 # größte";
        let utf16 = |bytes: fn(u16) -> [u8; 2]| -> Vec<u8> {
            "\u{feff}".encode_utf16().chain(text.encode_utf16()).flat_map(bytes).collect()
        };
        let (little, big) = (utf16(u16::to_le_bytes), utf16(u16::to_be_bytes));
        let marked = [b"\xef\xbb\xbf", text.as_bytes()].concat();
        for bytes in [text.as_bytes(), &marked, &little, &big] {
            assert_eq!(decode(bytes, BYTES_MAX).expect("readable"), text);
        }
    }

    #[test]
    fn bytes_that_are_no_text_are_refused_with_the_cause() {
        let unmarked = "not UTF-8 text: it has NUL bytes, like UTF-16 without a byte-order mark";
        for (bytes, cause) in [
            (&b"a\r\nb\rgr\xf6\xdfte"[..], "not UTF-8 text: line 3 has invalid bytes"),
            (b"\xff\xfea\0b", "not UTF-16LE text: line 1 has invalid bytes"),
            (b"a\0", unmarked),
            (b"\0a", unmarked),
            (b"\n\0a\0", unmarked),
            // A Cyrillic letter and a blank.
            (b"\x30\x04 \0", unmarked),
        ] {
            let error = decode(bytes, BYTES_MAX).expect_err(cause);
            assert_eq!(error.to_string(), format!("it is {cause}; save it as UTF-8"));
        }
    }

    #[test]
    fn a_comment_ends_at_any_line_break_and_may_contain_anything() {
        let text = decode(&b"# one\ra:1\r\n# \0\nb:2"[..], BYTES_MAX).expect("readable");
        assert_eq!(items(&text).collect::<Vec<_>>(), ["a:1", "b:2"]);
    }

    #[test]
    fn no_break_spaces_in_toml_are_blanks_outside_of_strings() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "~a =~'b~c'\nd~= '''\n~'''".replace('~', "\u{a0}")).expect("written");
        let text = read_toml(file.path(), BYTES_MAX).expect("readable");
        assert_eq!(text.replace('\u{a0}', "~"), " a = 'b~c'\nd = '''\n~'''");
    }

    #[test]
    fn a_file_that_is_too_large_is_refused_instead_of_cut() {
        assert!(decode(&[b'a'; 1024][..], BYTES_MAX).is_ok());
        let error = decode(&[b'a'; 1025][..], BYTES_MAX).expect_err("too large");
        assert!(error.to_string().contains("more than 1 KiB"), "{error}");
    }

    #[test]
    fn a_list_has_commas_blanks_or_lines() {
        let text = "a:1, b:2 # first\r\n# none\n\"c:3\",\n\n d:4 'e:5'";
        assert_eq!(items(text).collect::<Vec<_>>(), ["a:1", "b:2", "c:3", "d:4", "e:5"]);
    }
}
