//! Makes the commands that a node suggests reach that node. JSON keeps the node's own texts.

use headcount::Problem;

use crate::show::command::{in_backticks, unquoted, with_flags};

/// The suggested commands that take `--agent` and `--node`. A remedy names `doctor`, `lead` and
/// `agent` only for use on another host, so they are in neither list.
const WITH_NODE: [&str; 9] =
    ["evict", "explain", "forget", "health", "members", "report", "rtt", "unban", "view"];

/// The suggested commands that take only `--agent`.
const AGENT_ONLY: [&str; 4] = ["leaders", "resume", "set", "undrain"];

/// The methods of `Node` with which a service does what such a command does.
const METHODS: [(&str, &str); 2] = [("set", "set_parameters"), ("undrain", "set_serving")];

/// The flags that select an agent or a node. Each begins with a space.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Flags<'a> {
    Agent(&'a str),
    Node(&'a str),
}

impl Flags<'_> {
    pub(crate) fn add_to_problems(self, problems: &mut [Problem]) {
        for problem in problems {
            match &problem.remedy {
                Some(remedy) => *problem = problem.clone().with_remedy(self.add_to(remedy)),
                // A problem without a remedy may have commands in its message.
                None => {
                    problem.text = self.add_to(&problem.text);
                    problem.message = self.add_to(&problem.message);
                }
            }
        }
    }

    /// Adds the flags to each command in backticks that takes them. With `--node`, a command that
    /// needs an agent is put into words instead.
    pub(crate) fn add_to(self, text: &str) -> String {
        let mut result = String::new();
        let mut copied = 0;
        let mut agent_only = Vec::new();
        for place in in_backticks(text) {
            let command = &text[place.clone()];
            let Some(arguments) = command.strip_prefix("headcount ") else { continue };
            let name = arguments.split(' ').next().unwrap_or_default();
            let takes_node = WITH_NODE.contains(&name);
            let is_agent_only = AGENT_ONLY.contains(&name);

            if is_agent_only && matches!(self, Flags::Node(_)) {
                result += &text[copied..place.start - 1];
                result = with_words(&result, arguments);
                copied = place.end + 1;
                agent_only.push(name);
                continue;
            }

            let (command, flags) = match (self, unquoted(command, " --node ").next()) {
                // The node's own address lacks the keys, and any forwarded port, that the user has
                // given.
                (Flags::Node(flags), Some(at)) if takes_node => (&command[..at], flags),
                (Flags::Node(flags), None) if takes_node => (command, flags),
                (Flags::Agent(flags), None) if takes_node || is_agent_only => (command, flags),
                _ => (command, ""),
            };
            result.extend([&text[copied..place.start], &with_flags(command, flags)]);
            copied = place.end;
        }
        result + &text[copied..] + &how_to_act(&agent_only)
    }
}

/// Continues the sentence `before` with what the command with these arguments does.
fn with_words(before: &str, arguments: &str) -> String {
    // A sentence that names the command as its means has already said what to do.
    if let Some(goal) = before.strip_suffix(" with ") {
        return goal.strip_suffix(", as").unwrap_or(goal).to_owned();
    }

    let action =
        if arguments.contains(' ') { arguments.to_owned() } else { format!("{arguments} it") };
    match before.strip_suffix("run ") {
        Some(before) => format!("{before}{action}"),
        None if before.is_empty() || before.ends_with("; ") => {
            format!("{before}a request to {action}")
        }
        None => format!("{before}{action}"),
    }
}

/// Says who can do what these commands do. Empty if there are none.
fn how_to_act(commands: &[&str]) -> String {
    if commands.is_empty() {
        return String::new();
    }
    let methods = METHODS.iter().filter(|(command, _)| commands.contains(command));
    let methods = Vec::from_iter(methods.map(|(_, method)| format!("`Node::{method}`")));
    match methods.join(" and ").as_str() {
        "" => " (not possible with --node: use an agent)".to_owned(),
        methods => {
            format!(" (not possible with --node: use an agent, or {methods} in the service)")
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn a_suggested_command_gets_the_flags_that_it_takes() {
        for (text, with_agent, with_node) in [
            ("check it", "check it", "check it"),
            (
                "`headcount members` lists them",
                "`headcount members -a` lists them",
                "`headcount members -n` lists them",
            ),
            (
                "`headcount explain -- -x`",
                "`headcount explain -a -- -x`",
                "`headcount explain -n -- -x`",
            ),
            (
                r"`headcount explain 'a'\''` -- b'`",
                r"`headcount explain 'a'\''` -- b' -a`",
                r"`headcount explain 'a'\''` -- b' -n`",
            ),
            ("`headcount doctor` there", "`headcount doctor` there", "`headcount doctor` there"),
            (
                "`headcount view --census --node h:1`, or `headcount forget b`",
                "`headcount view --census --node h:1`, or `headcount forget b -a`",
                "`headcount view --census -n`, or `headcount forget b -n`",
            ),
        ] {
            assert_eq!(Flags::Agent(" -a").add_to(text), with_agent);
            assert_eq!(Flags::Node(" -n").add_to(text), with_node);
        }
    }

    #[test]
    fn with_node_a_command_that_needs_an_agent_is_put_into_words() {
        for (text, words, means) in [
            (
                "change the cluster with `headcount set --detector swim`, or upgrade",
                "change the cluster, or upgrade",
                ", or `Node::set_parameters` in the service",
            ),
            (
                "end the drain of a member, as with `headcount undrain`",
                "end the drain of a member",
                ", or `Node::set_serving` in the service",
            ),
            (
                "run `headcount undrain` when it may get work",
                "undrain it when it may get work",
                ", or `Node::set_serving` in the service",
            ),
            ("end that with `headcount resume db`", "end that", ""),
        ] {
            let expected = format!("{words} (not possible with --node: use an agent{means})");
            assert_eq!(Flags::Node(" -n").add_to(text), expected);
        }
    }

    #[test]
    fn the_lists_match_the_flags_of_the_commands() {
        let program = crate::Cli::command();
        for command in WITH_NODE.iter().chain(&AGENT_ONLY) {
            let arguments = || program.find_subcommand(command).unwrap().get_arguments();
            let takes = |flag| arguments().any(|argument| argument.get_long() == Some(flag));
            assert_eq!(
                (takes("agent"), takes("node")),
                (true, WITH_NODE.contains(command)),
                "{command}"
            );
        }
    }
}
