//! Finds suggested commands and their parts in a text. A quoted name is never taken for such a
//! part.

use std::ops::Range;

/// The byte offsets at which `pattern` begins in a command, outside single quotes.
pub(crate) fn unquoted(command: &str, pattern: &str) -> impl Iterator<Item = usize> {
    let mut is_quoted = false;
    command.char_indices().filter_map(move |(at, char)| {
        is_quoted ^= char == '\'' && (is_quoted || !command[..at].ends_with('\\'));
        (!is_quoted && command[at..].starts_with(pattern)).then_some(at)
    })
}

/// Adds flags, each of which begins with a space, at the end of a command or before its `--`.
pub(crate) fn with_flags(command: &str, flags: &str) -> String {
    let (options, operands) =
        command.split_at(unquoted(command, " -- ").next().unwrap_or(command.len()));
    format!("{options}{flags}{operands}")
}

/// The places of the commands between backticks. A backtick of a name in the prose around them
/// begins none.
pub(crate) fn in_backticks(text: &str) -> Vec<Range<usize>> {
    let mut commands: Vec<Range<usize>> = Vec::new();
    for (at, _) in text.match_indices('`') {
        if commands.last().is_some_and(|last| at <= last.end)
            || !(at == 0 || text[..at].ends_with([' ', '(', '\n']))
        {
            continue;
        }
        let (start, rest) = (at + 1, &text[at + 1..]);
        let length = unquoted(rest, "`").next().filter(|end| !rest[..*end].ends_with([' ', '(']));
        // The apostrophe of such a name could hide the start of a real command.
        let length = length
            .filter(|end| rest.starts_with("headcount ") || !rest[..*end].contains(" `headcount "));
        commands.extend(length.map(|length| start..start + length));
    }
    commands
}

#[cfg(test)]
mod tests {
    use headcount::internal::text::shell_operand;
    use headcount::internal::{Part, Reader, Remedy};

    use super::*;
    use crate::show::terminal::Terminal;

    const NAMES: [&str; 11] = [
        "n1",
        "-x",
        "a -- b",
        "a --node b",
        "a: headcount b",
        "a  b",
        "a' --b",
        "`a",
        "`it's",
        "`headcount set",
        "a\\",
    ];

    /// The arguments that a shell finds in a pasted command.
    fn arguments(command: &str) -> String {
        let script = format!("headcount() {{ printf '<%s>' \"$@\"; }}\n{command}");
        let output = std::process::Command::new("sh").args(["-c", &script]).output().unwrap();
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    }

    #[test]
    fn no_width_and_no_name_changes_a_suggested_command() {
        for (name, width) in
            NAMES.into_iter().flat_map(|name| [20, 36, 44, 60].map(|width| (name, width)))
        {
            let terminal = Terminal { width, height: Some(24), colour: false };
            let bare = format!("headcount explain {}", shell_operand(name));
            let command = with_flags(&bare, " --agent h:1");
            let expected = if name == "-x" {
                "<explain><--agent><h:1><--><-x>".to_owned()
            } else {
                format!("<explain><{name}><--agent><h:1>")
            };
            let line = terminal.reflow(&format!("next: {command}"), 2);
            assert_eq!(arguments(&line["next:".len()..]), expected, "{line}");
            let explain = Part::command("explain").operand(name);
            let remedy = Remedy::from(format!("restart {name}, or run ")) + explain + " there";
            let remedy = remedy.render(Reader::Agent(" --agent h:1"));
            let wrapped = terminal.wrap(&remedy, 2);
            assert!(wrapped.contains(&format!("`{command}`")), "{wrapped}");
        }
    }
}
