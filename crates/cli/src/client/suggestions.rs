//! Makes the commands that a node suggests reach that node. JSON keeps the node's own texts.

use headcount::Problem;

use crate::show::command::{in_backticks, unquoted, with_flags};

/// The suggested commands that take `--agent` and `--node`. A remedy names `doctor`, `lead` and
/// `agent` only for use on another host, so they are in neither list.
const READING: [&str; 6] = ["explain", "health", "members", "report", "rtt", "view"];

/// The suggested commands that take only `--agent`.
const AGENT_ONLY: [&str; 7] = ["evict", "forget", "leaders", "resume", "set", "unban", "undrain"];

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
                // The first two releases send the remedy as part of the message.
                None => {
                    problem.text = self.add_to(&problem.text);
                    problem.message = self.add_to(&problem.message);
                }
            }
        }
    }

    /// Adds the flags to each command in backticks that takes them, and says if a command needs an
    /// agent instead.
    pub(crate) fn add_to(self, text: &str) -> String {
        let mut result = String::new();
        let mut copied = 0;
        let mut note = String::new();
        for place in in_backticks(text) {
            let command = &text[place.clone()];
            let Some(arguments) = command.strip_prefix("headcount ") else { continue };
            let name = arguments.split(' ').next().unwrap_or_default();
            let (is_reading, is_agent_only) = (READING.contains(&name), AGENT_ONLY.contains(&name));
            let (command, flags) = match (self, unquoted(command, " --node ").next()) {
                // The node's own address lacks the keys, and any forwarded port, that the user has
                // given.
                (Flags::Node(flags), Some(at)) if is_reading => (&command[..at], flags),
                (Flags::Node(flags), None) if is_reading => (command, flags),
                (Flags::Agent(flags), None) if is_reading || is_agent_only => (command, flags),
                _ => (command, ""),
            };
            result.extend([&text[copied..place.start], &with_flags(command, flags)]);
            copied = place.end;
            if is_agent_only && matches!(self, Flags::Node(_)) {
                note = format!(" (`{name}` needs an agent)");
            }
        }
        result + &text[copied..] + &note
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
                "`headcount view --census -n`, or `headcount forget b` (`forget` needs an agent)",
            ),
        ] {
            assert_eq!(Flags::Agent(" -a").add_to(text), with_agent);
            assert_eq!(Flags::Node(" -n").add_to(text), with_node);
        }
    }

    #[test]
    fn the_lists_match_the_flags_of_the_commands() {
        let program = crate::Cli::command();
        for command in READING.iter().chain(&AGENT_ONLY) {
            let arguments = || program.find_subcommand(command).unwrap().get_arguments();
            let takes = |flag| arguments().any(|argument| argument.get_long() == Some(flag));
            assert_eq!(
                (takes("agent"), takes("node")),
                (true, READING.contains(command)),
                "{command}"
            );
        }
    }
}
