//! Values with ETags, and conditional writes, for both the keys of members and shared maps.

use axum::body::Bytes;
use axum::http::header::{CONTENT_TYPE, ETAG, IF_MATCH, IF_NONE_MATCH};
use axum::http::{HeaderMap, StatusCode};
use axum::response::IntoResponse;

use super::error::Refusal;
use crate::api::error::Code;

/// A value, as it was written.
pub(super) fn answer(value: Bytes, etag: String) -> impl IntoResponse {
    ([(CONTENT_TYPE, "application/octet-stream".to_owned()), (ETAG, etag)], value)
}

/// Evaluates `If-Match` and `If-None-Match` (RFC 9110, section 13.1) for a key with this ETag.
pub(super) fn check(headers: &HeaderMap, key: &str, etag: Option<String>) -> Result<(), Refusal> {
    let names_it = |header| {
        let values = headers.get_all(header).iter().filter_map(|value| value.to_str().ok());
        let mut tags = values.flat_map(|value| value.split(',')).map(str::trim);
        etag.as_deref().is_some_and(|etag| tags.any(|tag| tag == "*" || tag == etag))
    };
    if (!headers.contains_key(IF_MATCH) || names_it(IF_MATCH)) && !names_it(IF_NONE_MATCH) {
        return Ok(());
    }
    let text = match &etag {
        Some(etag) => format!("{key} has the ETag {etag} now; read it again"),
        None => format!("there is no key {key} now; create it without If-Match"),
    };
    Err(Refusal::new(StatusCode::PRECONDITION_FAILED, Code::PreconditionFailed, text))
}
