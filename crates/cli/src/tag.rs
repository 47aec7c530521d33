//! The syntax of tags in flags, filters, variables and files: `KEY=VALUE`.

use headcount::internal::{RESTART_TAG, SESSION_TAG, text};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters of a tag that a query escapes.
const IN_QUERY: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'=').remove(b',').remove(b'-').remove(b'_').remove(b'.');

/// Where a tag was written. The advice in an error has the same syntax.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place {
    Flag,
    Word,
    /// A list in a configuration file.
    File,
    Query,
}

impl Place {
    fn spell(self, tags: &[String]) -> String {
        let (spell, separator): (fn(&str) -> String, &str) = match self {
            Place::Flag => (|tag| format!("--tag {}", word(tag)), " "),
            Place::Word => (word, " "),
            Place::File => return format!("{tags:?}"),
            Place::Query => (|tag| format!("tag={}", utf8_percent_encode(tag, IN_QUERY)), "&"),
        };
        Vec::from_iter(tags.iter().map(|tag| spell(tag))).join(separator)
    }
}

/// Parses the value of `--tag`.
pub(crate) fn of_flag(text: &str) -> Result<(String, String), String> {
    parse(text, Place::Flag).and_then(|tag| check_key(&tag.0).map(|()| tag))
}

/// Parses a tag that follows no flag.
pub(crate) fn of_word(text: &str) -> Result<(String, String), String> {
    unchecked(text).and_then(|tag| check_key(&tag.0).map(|()| tag))
}

/// Parses an item of a list in a configuration file.
pub(crate) fn of_file(text: &str) -> Result<(String, String), String> {
    parse(text, Place::File).and_then(|tag| check_key(&tag.0).map(|()| tag))
}

/// Parses a tag whose key may be reserved, as in a filter.
pub(crate) fn unchecked(text: &str) -> Result<(String, String), String> {
    parse(text, Place::Word)
}

/// Refuses the key of a tag that no user may set, because it changes how others treat the member.
pub(crate) fn check_key(key: &str) -> Result<(), String> {
    let purpose = match key {
        SESSION_TAG => "HTTP sessions",
        RESTART_TAG => "agents that restart",
        _ => return Ok(()),
    };
    Err(format!("the tag {key} is reserved for {purpose}; use another key"))
}

/// Checks the value of `--tag` in a filter, which may be only a key.
pub(crate) fn filter(text: &str) -> Result<String, String> {
    // A library may set any key, so a filter takes brackets within a key.
    if text::clean(text).starts_with(text::LIST_MARKS) {
        return Err(marked_key(text, Place::Flag));
    }
    ambiguity(text, Place::Flag).map_or_else(|| Ok(text.to_owned()), Err)
}

fn parse(text: &str, place: Place) -> Result<(String, String), String> {
    let (key, value) =
        key_and_value(text).ok_or("is not a tag; write key=value, for example role=api")?;
    if key.contains(text::LIST_MARKS) {
        return Err(marked_key(text, place));
    }
    ambiguity(text, place).map_or_else(|| Ok((key.to_owned(), text::clean(value).to_owned())), Err)
}

fn marked_key(text: &str, place: Place) -> String {
    let mut tags = of_other_syntax(text);
    tags.retain(|tag| !tag.is_empty());
    let tags = if tags.is_empty() { "key=value".to_owned() } else { place.spell(&tags) };
    format!("has a quote or a bracket in its key; write {tags}")
}

/// How to write the list of a variable, if it is in another syntax.
pub(crate) fn corrected_list(text: &str) -> Option<String> {
    let list = text::clean(text);
    if separate(list).iter().any(|tag| has_marked_key(tag)) {
        return Some(of_other_syntax(text).join(","));
    }
    let parts = split(list);
    let has_blank_in_key =
        |part: &&str| key_and_value(part).is_some_and(|(key, _)| key.contains(' '));
    if parts.iter().any(has_blank_in_key) {
        return Some("commas between the tags, and no blank in a key".to_owned());
    }
    let is_ambiguous = |part: &str| split_at_blanks(text::clean(part)).len() > 1;
    parts.iter().any(|part| is_ambiguous(part)).then(|| {
        let several = Vec::from_iter(separate(list).iter().map(|tag| protected(tag))).join(",");
        let kept = parts
            .iter()
            .map(|part| if is_ambiguous(part) { quoted(part) } else { part.trim().to_owned() });
        format!("{several}, or {} to keep the blank in the value", Vec::from_iter(kept).join(","))
    })
}

fn has_marked_key(text: &str) -> bool {
    key_and_value(text).is_some_and(|(key, _)| key.contains(text::LIST_MARKS))
}

/// The tags of a list with brackets or quotes, such as a JSON array. Their values keep both.
fn of_other_syntax(text: &str) -> Vec<String> {
    let inner = text::clean(text);
    let text = if inner.starts_with(text::LIST_MARKS) { inner } else { text.trim() };
    let list = text.strip_circumfix('[', ']').or_else(|| text.strip_circumfix('{', '}'));
    let list = list.unwrap_or(text).trim();

    // Only commas and blanks may stand between quoted items.
    let quoted_items = |quote: char| {
        let mut between = list.split(quote).step_by(2);
        let is_separator = |c: char| c == ',' || c.is_whitespace();
        let items = list.split(quote).skip(1).step_by(2).map(str::to_owned);
        between.all(|text| text.chars().all(is_separator)).then(|| Vec::from_iter(items))
    };
    let separate_items = || match key_and_value(list) {
        // The marks are in the first value, as with JSON.
        Some((key, value)) if !key.contains(text::LIST_MARKS) && value.starts_with(['[', '{']) => {
            vec![list.to_owned()]
        }
        _ => separate(list).iter().map(|item| text::clean(item).to_owned()).collect(),
    };
    let items = opening_quote(list).and_then(quoted_items);
    let without_marks = |item: String| match item.split_once('=') {
        Some((key, value)) => protected(&format!("{}={value}", key.replace(text::LIST_MARKS, ""))),
        None => item.replace(text::LIST_MARKS, ""),
    };
    items.unwrap_or_else(separate_items).into_iter().map(without_marks).collect()
}

/// A tag that stays one tag in a list.
fn protected(tag: &str) -> String {
    let is_one = split(tag).len() == 1 && split_at_blanks(tag).len() == 1;
    if is_one { tag.to_owned() } else { quoted(tag) }
}

/// A tag with its value in quotes.
fn quoted(tag: &str) -> String {
    let (key, value) = key_and_value(tag).unwrap_or((tag, ""));
    let quote = if value.contains('"') { '\'' } else { '"' };
    format!("{key}={quote}{value}{quote}")
}

fn opening_quote(text: &str) -> Option<char> {
    text.chars().next().filter(|first| matches!(first, '"' | '\''))
}

fn key_and_value(text: &str) -> Option<(&str, &str)> {
    let (key, value) = text::clean(text).split_once('=')?;
    Some((key.trim(), value.trim())).filter(|(key, _)| !key.is_empty())
}

/// Why a text may be one tag or several, with both spellings. A plain list, as in `ports=80,443`,
/// is one value.
pub(crate) fn ambiguity(text: &str, place: Place) -> Option<String> {
    key_and_value(text)?;
    let tags = match place {
        // A program encodes the blanks of one value, and does not quote them.
        Place::Query => group(split(text::clean(text))),
        Place::Flag | Place::Word | Place::File => separate(text::clean(text)),
    };
    if tags.len() > 1
        && text.trim().starts_with(['"', '\''])
        && tags.iter().any(|tag| has_marked_key(tag))
    {
        return Some(marked_key(text, place));
    }
    (tags.len() > 1).then(|| {
        let (several, one) = (place.spell(&tags), place.spell(&[quoted(text)]));
        format!("is ambiguous; give several tags separately, as in {several}, or put one value in quotes, as in {one}")
    })
}

/// The tags of a text in which each `KEY=` after a comma or a blank begins a tag.
fn separate(text: &str) -> Vec<String> {
    group(split(text).into_iter().flat_map(split_at_blanks))
}

/// Adds each part without `KEY=` to the value before it.
fn group<'a>(parts: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    let mut tags: Vec<String> = Vec::new();
    for part in parts {
        match tags.last_mut().filter(|_| key_and_value(part).is_none()) {
            Some(tag) => tag.extend([",", part]),
            None => tags.push(part.trim().to_owned()),
        }
    }
    tags
}

/// Splits a text at each blank that is before `KEY=` in a value, and outside its quotes.
fn split_at_blanks(mut text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    while let Some(blank) = first_blank_before_key(text) {
        parts.push(&text[..blank]);
        text = text[blank..].trim_start();
    }
    parts.push(text);
    parts
}

fn first_blank_before_key(text: &str) -> Option<usize> {
    let (_, value) = text.split_once('=')?;
    let opening = opening_quote(value.trim_start());
    let separates = |blank: &usize| {
        let (before, after) = (value[..*blank].trim(), value[*blank..].trim_start());
        let quotes = |quote: char| before.matches(quote).count();
        match (opening, opening_quote(after)) {
            // `"a=1" "b=2"` without its outer quotes.
            (None, Some(quote)) => {
                before.ends_with(quote) && quotes(quote) == 1 && begins_with_key(&after[1..])
            }
            (Some(quote), _) => {
                quotes(quote) > 1
                    && before.ends_with(quote)
                    && begins_with_key(after.trim_start_matches(quote))
            }
            (None, None) => quotes('"') % 2 == 0 && begins_with_key(after),
        }
    };
    let blank = value.match_indices(char::is_whitespace).map(|(blank, _)| blank).find(separates)?;
    Some(text.len() - value.len() + blank)
}

/// Not for a URL with a query, a comparison, or the padding of Base64.
fn begins_with_key(text: &str) -> bool {
    let rest = text.trim_start_matches(|c: char| c.is_alphanumeric() || "_-./:".contains(c));
    let has_value =
        |value: &str| value.starts_with(|first: char| first != '=' && !first.is_whitespace());
    !text.starts_with(['-', '=']) && rest.strip_prefix('=').is_some_and(has_value)
}

/// A tag as one word of a shell command.
fn word(tag: &str) -> String {
    let without_equals = tag.replace('=', "_");
    if text::shell_word(&without_equals) == without_equals {
        tag.to_owned()
    } else {
        text::shell_word(tag)
    }
}

/// Splits a text at each comma that is not in a quoted value.
pub(crate) fn split(mut text: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    while let Some(comma) = first_comma(text) {
        parts.push(&text[..comma]);
        text = &text[comma + 1..];
    }
    parts.push(text);
    parts
}

fn first_comma(text: &str) -> Option<usize> {
    let comma = text.find(',')?;
    let value = text[..comma].split_once('=').map_or("", |(_, value)| value.trim_start());
    let after_opening = comma - value.len() + 1;
    let quote = value.chars().next().filter(|first| matches!(first, '"' | '\''));
    let closing = quote.and_then(|quote| Some(after_opening + text[after_opening..].find(quote)?));
    closing.map_or(Some(comma), |closing| Some(closing + text[closing..].find(',')?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tag_is_a_key_and_a_value() {
        for (text, key, value) in [
            ("role=api=2", "role", "api=2"),
            ("role=", "role", ""),
            ("role = api", "role", "api"),
            ("'role=the api'", "role", "the api"),
            ("ports=80,443", "ports", "80,443"),
            (r#"note=say "a" [b] <= c"#, "note", r#"say "a" [b] <= c"#),
            (r#"command="run a=1""#, "command", "run a=1"),
            (
                r#"a=say "x b=1" --c=2 http://d/?e=3 ZA=="#,
                "a",
                r#"say "x b=1" --c=2 http://d/?e=3 ZA=="#,
            ),
            ("auth=Basic dXNlcjpwYXM=", "auth", "Basic dXNlcjpwYXM="),
            (r#"json={"a": "b=c"}"#, "json", r#"{"a": "b=c"}"#),
            (r#"m='it's "x" a=1'"#, "m", r#"it's "x" a=1"#),
            (r#"dn="CN=a,O=b""#, "dn", "CN=a,O=b"),
            (r#"'dn = "CN=ä,O=b"'"#, "dn", "CN=ä,O=b"),
            (r#"json='["a=1","b=2"]'"#, "json", r#"["a=1","b=2"]"#),
        ] {
            assert_eq!(of_flag(text), Ok((key.to_owned(), value.to_owned())));
            assert_eq!(filter(text).as_deref(), Ok(text));
        }
        assert!(of_flag("=api").is_err() && of_flag("role").is_err() && filter("role").is_ok());
    }

    #[test]
    fn a_key_with_a_quote_or_a_bracket_is_refused() {
        for text in [
            r#"["role=api","rack=3"]"#,
            "{role=api, rack=3}",
            r#""role"=api,"rack"=3"#,
            r#""role=api" "rack=3""#,
        ] {
            for problem in [of_flag(text).expect_err(text), filter(text).expect_err(text)] {
                assert!(problem.ends_with("write --tag role=api --tag rack=3"), "{problem}");
            }
        }
        assert!(of_word(r#"a[0]={"x":1}"#).is_err_and(|it| it.ends_with(r#"'a0={"x":1}'"#)));
        assert!(filter("labels[app]=a").is_ok());
    }

    #[test]
    fn a_corrected_list_keeps_the_values() {
        for (text, corrected) in [
            (r#"["a=1",b=2]"#, "a=1,b=2"),
            (r#"j={"a":1,"b":"c=d"}"#, r#"j='{"a":1,"b":"c=d"}'"#),
            (
                "a=1,b=2 x:c=3",
                r#"a=1,b=2,x:c=3, or a=1,b="2 x:c=3" to keep the blank in the value"#,
            ),
            ("ports=80,443 rack=3", "commas between the tags, and no blank in a key"),
            (r#"["dn=CN=a,O=b", "url=http://[::1]:80"]"#, r#"dn="CN=a,O=b",url=http://[::1]:80"#),
            (
                "type=html; charset=utf-8",
                r#"type=html;,charset=utf-8, or type="html; charset=utf-8" to keep the blank in the value"#,
            ),
        ] {
            assert_eq!(corrected_list(text).as_deref(), Some(corrected));
        }
        assert_eq!(ambiguity("type=html; charset=utf-8", Place::Query), None);
    }

    #[test]
    fn a_tag_that_may_be_several_is_refused_with_both_spellings() {
        for (text, several, one) in [
            ("role=api,rack=3", "--tag role=api --tag rack=3,", r#"--tag 'role="api,rack=3"'"#),
            ("'a=1,2, b=3'", "--tag a=1,2 --tag b=3,", r#"--tag 'a="1,2, b=3"'"#),
            (r#"a="x",b="y""#, r#"--tag 'a="x"' --tag 'b="y"',"#, r#""x",b="y""#),
            ("role=api  rack=3", "--tag role=api --tag rack=3,", r#"--tag 'role="api  rack=3"'"#),
            (r#"a="x y" b=1"#, r#"--tag 'a="x y"' --tag b=1,"#, r#""x y" b=1"#),
            (r#"a="x,b=y"#, "--tag b=y,", r#""x,b=y"#),
        ] {
            let problem = of_flag(text).expect_err(text);
            assert!(problem.contains(several) && problem.contains(one), "{problem}");
            assert_eq!(filter(text), Err(problem));
        }
        let problem = ambiguity("a=1,b=2", Place::Query).expect("ambiguous");
        assert!(problem.contains("tag=a=1&tag=b=2") && problem.contains("tag=a=%221,b=2%22"));
        let problem = ambiguity("dn=CN=a b,O=c+d", Place::Query).expect("ambiguous");
        assert!(problem.ends_with("tag=dn=%22CN=a%20b,O=c%2Bd%22"), "{problem}");
    }
}
