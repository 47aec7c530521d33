//! Finds settings below the header `[tag]` of a configuration file. TOML makes each of them a tag.

use toml::Table;

use crate::agent::options::Options;

/// Settings that are no key of the file, although an operator may write them there.
const SECRETS: [&str; 2] = ["keys", "ticket"];

/// A warning about the keys below `[tag]` that are named like settings. `file` is the parsed
/// `text`.
pub(super) fn warning(text: &str, file: &Table) -> Option<String> {
    let tags = file.get("tag")?.as_table().filter(|_| text.lines().any(is_tag_header))?;
    let keys = Vec::from_iter(tags.keys().map(String::as_str).filter(|key| is_setting(key)));
    let secret = match keys.iter().any(|key| SECRETS.contains(key)) {
        true => {
            "; a key or ticket there is no longer secret, so replace it, and use key_file or ticket_file"
        }
        false => "",
    };
    (!keys.is_empty()).then(|| {
        format!(
            "these settings stand below [tag] in the configuration file, so they are only tags, which all members see: \
             {}; move them above [tag], or write real tags as tag = {{ KEY = \"VALUE\" }}{secret}",
            keys.join(", ")
        )
    })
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
        let warning = warning(text, &text.parse().expect("TOML"))?;
        Some(warning.split([':', ';']).nth(1)?.trim().to_owned())
    }

    #[test]
    fn only_settings_below_the_header_are_named() {
        for header in ["[tag]", " [ tag ] # roles", "[\"tag\"]"] {
            let text = format!(
                "name = 'a'\n{header}\nrole = 'x'\nstate = 's'\nlog-level = 'info'\nticket = 't'"
            );
            assert_eq!(named(&text).as_deref(), Some("log-level, state, ticket"));
        }
        for text in ["[tag]\nrole = 'x'", "tag = { zone = 'x' }", "# [tag]\ntag.zone = 'x'", ""] {
            assert_eq!(named(text), None, "{text}");
        }
    }
}
