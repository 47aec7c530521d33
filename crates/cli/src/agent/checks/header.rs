//! A header of HTTP checks.

use headcount::internal::text;
use hyper::header::{CONTENT_LENGTH, HeaderName, HeaderValue, TRANSFER_ENCODING};

/// `Debug` does not show the value.
pub(crate) type Header = (HeaderName, HeaderValue);

/// Parses `Name: value`. The error repeats no part of it, because it may hold a token.
pub(crate) fn header(text: &str) -> Result<Header, String> {
    let invalid = || "is not a header; write NAME: VALUE, for example Host: example.org".to_owned();
    let (name, value) = text::clean(text).split_once(':').ok_or_else(invalid)?;
    let name: HeaderName = name.trim().parse().map_err(|_| invalid())?;
    if [CONTENT_LENGTH, TRANSFER_ENCODING].contains(&name) {
        return Err("describes a body, which a check does not send; remove it".to_owned());
    }
    let mut value = HeaderValue::from_str(value.trim())
        .map_err(|_| "has a line break or another control character; remove it")?;
    value.set_sensitive(true);
    Ok((name, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neither_a_header_nor_its_error_shows_the_value() {
        for (text, hint) in [
            ("X-Token: secret", "x-token"),
            ("secret", "NAME: VALUE"),
            ("Bearer secret: 1", "NAME: VALUE"),
            (": secret", "NAME: VALUE"),
            ("X-Token: secret\r\nHost: other", "line break"),
            ("Content-Length: secret", "body"),
        ] {
            let shown = format!("{:?}", header(text));
            assert!(shown.contains(hint) && !shown.contains("secret"), "{text}: {shown}");
        }
    }
}
