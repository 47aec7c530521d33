//! The variables that Serf gives to every handler.

use std::collections::BTreeMap;

/// For a kind of event, at the member with this name and these tags.
pub(crate) fn variables(
    event: &str,
    name: &str,
    tags: &BTreeMap<String, String>,
) -> Vec<(String, String)> {
    let role = tags.get("role").map_or("", String::as_str);
    let fixed = [("SERF_EVENT", event), ("SERF_SELF_NAME", name), ("SERF_SELF_ROLE", role)];
    let tags = tags.iter().map(|(key, value)| {
        let key = key.to_uppercase().replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        (format!("SERF_TAG_{key}"), value.as_str())
    });
    let all = fixed.map(|(name, value)| (name.to_owned(), value)).into_iter().chain(tags);
    // No process starts with a null character in its environment.
    all.map(|(name, value)| (name, value.replace('\0', ""))).collect()
}
