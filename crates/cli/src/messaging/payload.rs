//! Reads payloads from the user, and prints those of other members. They are any bytes.

use std::ffi::OsString;
use std::io::{self, Read};
use std::os::unix::ffi::OsStringExt;

use hyper::body::Bytes;
use serde::Serialize;

use crate::api::messaging::PAYLOAD_BYTES;
use crate::failure::Failure;
use crate::output;

/// The argument that stands for the standard input.
pub(super) const STDIN: &str = "-";

/// The bytes of an argument, or of the standard input.
pub(super) fn read(text: OsString) -> Result<Bytes, Failure> {
    let mut bytes = text.into_vec();
    if bytes == STDIN.as_bytes() {
        bytes.clear();
        let read = io::stdin().take(PAYLOAD_BYTES as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|error| Failure::input("standard input", error))?;
    }
    if bytes.len() > PAYLOAD_BYTES {
        let problem =
            format!("exceeds {PAYLOAD_BYTES} bytes; send a reference to the data, such as a URL");
        return Err(Failure::input("payload", problem));
    }
    Ok(bytes.into())
}

/// Prints each line of a payload after the name of its member, so that no member can print a line
/// for another.
pub(super) fn print(member: &str, payload: &[u8]) -> Result<(), Failure> {
    let text = output::escaped(payload);
    let lines = text.trim_suffix('\n').split('\n');
    let member = output::escaped(member.as_bytes());
    output::raw(&lines.map(|line| format!("{member}: {line}\n")).collect::<String>())
}

/// Prints one line of JSON. JSON allows some control characters in strings, so those are escaped
/// here.
pub(super) fn print_json(event: &impl Serialize) -> Result<(), Failure> {
    let text = serde_json::to_string(event).map_err(io::Error::from)?;
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        match character.is_control() {
            true => line.push_str(&format!("\\u{:04x}", u32::from(character))),
            false => line.push(character),
        }
    }
    output::line(&line)
}
