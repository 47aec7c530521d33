//! Large answers, encoded and sent in pieces. The protocol runs on the same threads, and gets its
//! turn between them.

use std::convert::Infallible;

use axum::body::{Body, Bytes};
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use futures_util::{Stream, StreamExt, stream};
use serde::Serialize;

/// A piece ends with the item that reaches this size.
const PIECE_BYTES: usize = 64 << 10;

/// A text whose pieces are encoded on demand.
pub(super) type Pieces = Box<dyn Iterator<Item = Bytes> + Send>;

pub(super) fn whole(text: String) -> Pieces {
    Box::new(std::iter::once(Bytes::from(text)))
}

/// A JSON array between two texts.
pub(super) fn array<T: Serialize>(
    before: &str,
    items: impl Iterator<Item = T> + Send + 'static,
    after: String,
) -> Pieces {
    let mut items = items.enumerate();
    let mut next_piece = Some(format!("{before}[").into_bytes());
    Box::new(std::iter::from_fn(move || {
        let mut piece = next_piece.take()?;
        for (index, item) in items.by_ref() {
            piece.extend((index > 0).then_some(b','));
            // Fails only for a map whose keys are no strings, and there is none.
            serde_json::to_writer(&mut piece, &item).ok()?;
            if piece.len() >= PIECE_BYTES {
                next_piece = Some(Vec::new());
                return Some(Bytes::from(piece));
            }
        }

        piece.push(b']');
        piece.extend_from_slice(after.as_bytes());
        Some(Bytes::from(piece))
    }))
}

/// Answers with a JSON array. An answer that is shorter than a piece has a `Content-Length`.
pub(super) fn list<T: Serialize>(items: impl Iterator<Item = T> + Send + 'static) -> Response {
    let mut pieces = array("", items, String::new());
    let first = pieces.next().unwrap_or_default();
    let body = if first.len() < PIECE_BYTES {
        Body::from(first)
    } else {
        body(stream::iter(std::iter::once(first).chain(pieces)))
    };
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}

/// A body that yields whenever it has produced [`PIECE_BYTES`].
pub(super) fn body(pieces: impl Stream<Item = Bytes> + Send + 'static) -> Body {
    let mut produced_bytes = 0;
    Body::from_stream(pieces.then(move |piece| {
        produced_bytes += piece.len();
        let must_yield = produced_bytes >= PIECE_BYTES;
        produced_bytes %= PIECE_BYTES;
        async move {
            if must_yield {
                yield_to_protocol().await;
            }
            Ok::<_, Infallible>(piece)
        }
    }))
}

/// Lets the runtime poll its sockets and timers. A plain `yield_now` ends at its second poll, and
/// hyper may poll again without returning to the runtime.
pub(super) async fn yield_to_protocol() {
    // Fails only if the runtime shuts down.
    let _ = tokio::spawn(tokio::task::yield_now()).await;
}
