//! The fields of JSON documents.

use serde_json::Value;

/// The fields of a view as JSON, sorted. Without `census`, which is only there on request.
pub(crate) const VIEW_FIELDS: [&str; 13] = [
    "agree",
    "cluster",
    "contacts",
    "differing_at_most",
    "failed_lately",
    "joined",
    "live",
    "members",
    "node",
    "of",
    "problems",
    "view_id",
    "window_s",
];

/// The keys of a JSON object, sorted.
pub(crate) fn keys(object: &Value) -> Vec<&str> {
    let mut keys: Vec<&str> =
        object.as_object().expect("an object").keys().map(String::as_str).collect();
    keys.sort_unstable();
    keys
}
