//! The header that tells a client why an answer may be incomplete.

use std::sync::Arc;

use axum::extract::State;
use axum::http::{HeaderValue, Uri};
use axum::response::Response;
use headcount::Doubt;

use super::App;
use crate::api::DOUBT_HEADER;

/// The paths of the key-value store begin with these.
const STORE_PATHS: [&str; 2] = ["/v1/state", "/v1/map"];

pub(super) async fn add_header(
    State(app): State<Arc<App>>,
    uri: Uri,
    mut response: Response,
) -> Response {
    let uses_store = STORE_PATHS.iter().any(|prefix| uri.path().starts_with(prefix));
    let of_store =
        || (uses_store && !app.node.store().is_synchronized()).then_some("synchronizing");
    if let Some(reason) = app.node.doubt().map(Doubt::as_str).or_else(of_store) {
        response.headers_mut().insert(DOUBT_HEADER, HeaderValue::from_static(reason));
    }
    response
}
