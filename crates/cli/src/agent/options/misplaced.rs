//! Finds settings below the header `[tag]` of a configuration file. TOML makes each of them a tag.

use toml::{Table, Value};

use crate::agent::options::Options;

/// Settings that are no key of the file, although an operator may write them there.
const SECRETS: [&str; 2] = ["keys", "ticket"];

/// Settings without an underscore that hold a secret, or without which the agent is unsafe.
const NO_TAGS: [&str; 6] = ["keys", "ticket", "check", "arbiter", "voter", "seed"];

/// A warning about the keys below `[tag]` that are named like settings. `file` is the parsed
/// `text`.
///
/// # Errors
/// Such a key is hardly meant as a tag. The error has no value, because that may be a secret.
pub(super) fn check(text: &str, file: &Table) -> Result<Option<String>, String> {
    let tags = file.get("tag").and_then(Value::as_table);
    let tags = tags.filter(|_| text.lines().any(is_tag_header)).into_iter().flat_map(Table::keys);
    let (refused, doubtful): (Vec<&str>, Vec<&str>) = tags
        .map(String::as_str)
        .filter(|key| is_setting(key))
        .partition(|key| NO_TAGS.contains(key) || key.contains(['_', '-']));

    if let Some(first) = refused.first() {
        let secret = match refused.iter().any(|key| SECRETS.contains(key)) {
            true => ". Put a key or a ticket into the file of key_file or ticket_file",
            false => "",
        };
        return Err(format!(
            "these settings stand below [tag], so all members would see them as tags: {}; move them above [tag], or \
             replace [tag] with one line, as in tag = {{ {first} = \"VALUE\" }}{secret}",
            refused.join(", ")
        ));
    }
    Ok((!doubtful.is_empty()).then(|| {
        format!(
            "these settings stand below [tag] in the configuration file, so they are only tags, which all members see: \
             {}; move them above [tag], or write real tags as tag = {{ KEY = \"VALUE\" }}",
            doubtful.join(", ")
        )
    }))
}

pub(super) fn is_setting(key: &str) -> bool {
    let key = key.replace('-', "_");
    let flags = <Options as clap::Args>::augment_args(clap::Command::new("agent"));
    SECRETS.contains(&&*key) || flags.get_arguments().any(|flag| flag.get_id() == &*key)
}

fn is_tag_header(line: &str) -> bool {
    let before_comment = line.split('#').next().unwrap_or_default();
    before_comment.replace([' ', '\t', '"', '\''], "") == "[tag]"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(text: &str) -> Option<String> {
        let warning = check(text, &text.parse().expect("TOML")).expect("no refusal")?;
        Some(warning.split([':', ';']).nth(1)?.trim().to_owned())
    }

    #[test]
    fn only_settings_below_the_header_are_named() {
        for header in ["[tag]", " [ tag ] # roles", "[\"tag\"]"] {
            let text = format!("name = 'a'\n{header}\nrole = 'x'\nstate = 's'\nzone = 'east'");
            assert_eq!(named(&text).as_deref(), Some("state, zone"));
        }
        for text in ["[tag]\nrole = 'x'", "tag = { zone = 'x' }", "# [tag]\ntag.zone = 'x'", ""] {
            assert_eq!(named(text), None, "{text}");
        }
    }

    #[test]
    fn a_setting_that_may_hold_a_secret_is_refused_without_its_value() {
        for key in NO_TAGS.into_iter().chain(["check_header", "check-header", "key_file"]) {
            let text = format!("[tag]\n{key} = 'hunter2'");
            let error = check(&text, &text.parse().unwrap()).unwrap_err();
            assert!(error.contains(&format!("tag = {{ {key} =")) && !error.contains("hunter2"));
            assert_eq!(named(&format!("tag = {{ {key} = 'x' }}")), None);
        }
        assert_eq!(named("[tag]\nmy_role = 'x'"), None);
    }
}
