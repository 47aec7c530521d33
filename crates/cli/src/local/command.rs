//! The commands of the prompt: their syntax, their help and their completion.

use headcount::Serving;
use headcount::internal::text::escape_controls;

use crate::local::action::{Action, Verb};
use crate::local::impairment::LinkChange;
use crate::{input, tag};

const SEPARATORS: [char; 3] = [' ', '\t', ','];

/// Completion and the errors about usage read this text too.
pub(crate) const HELP: &str = "\
kill NODE...              ends the process, as kill -9 does; also: crash
power-off NODE...         turns the host off: nothing answers
pause NODE... [DURATION]  stops the process, as SIGSTOP does; also: freeze
resume NODE...            lets a paused process continue
leave NODE...             leaves the cluster gracefully, and ends the process
restart NODE...           starts a new process with the same name
add                       starts one more node
partition NODE...         separates these nodes from all others
cut NODE NODE             cuts the link between two nodes, or two ranges
loss NODE... PERCENT      drops a share of their packets, as in loss n3 60%
delay NODE... DURATION    delays their packets in each direction
heal                      ends all partitions, cuts, packet loss and delays
tag NODE... KEY=VALUE...  sets tags, and keeps the others
drain NODE...             tells the cluster to send these nodes no work
undrain NODE...           lets drained nodes serve again
health [NODE]             shows the cluster's health and the links of a node
doctor [NODE]             lists the problems that a node reports
members [NODE]            lists the view of NODE, or of the first running node
explain MEMBER [NODE]     tells why a member has its status in that view
views                     shows who sees whom
versions [NODE]           compares all version vectors, or lists that of NODE
nodes                     lists the nodes, with their states and addresses
help                      shows this list; Tab completes commands and names
quit                      stops the cluster, as Ctrl-C does
For example: kill n5, pause n3 2s, partition n1 n3-n5, cut n1-n2 n4-n5";

/// A typed line.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Nothing,
    Act(Action),
    Tag { nodes: Vec<String>, tags: Vec<(String, String)> },
    Serve { nodes: Vec<String>, serving: Serving },
    Link { nodes: Vec<String>, change: LinkChange },
    Cut { one: String, other: String },
    Health { observer: Option<String> },
    Doctor { observer: Option<String> },
    Members { observer: Option<String> },
    Explain { member: String, observer: Option<String> },
    Views,
    Versions { observer: Option<String> },
    Nodes,
    Help,
    Quit,
}

impl Command {
    pub(crate) fn parse(line: &str) -> Result<Command, String> {
        let line = line.trim().replacen("power off", "power-off", 1);
        let (name, rest) = line.split_once(SEPARATORS).unwrap_or((&line, ""));
        let name = main_name(name);
        let mut words = words_of(rest);

        Ok(match (name, words.len()) {
            ("", 0) => Command::Nothing,
            ("views", 0) => Command::Views,
            ("versions", 0 | 1) => Command::Versions { observer: words.pop() },
            ("nodes", 0) => Command::Nodes,
            ("help", 0) => Command::Help,
            ("quit", 0) => Command::Quit,
            ("members", 0 | 1) => Command::Members { observer: words.pop() },
            ("explain", 1 | 2) => {
                Command::Explain { member: words.remove(0), observer: words.pop() }
            }
            ("health", 0 | 1) => Command::Health { observer: words.pop() },
            ("doctor", 0 | 1) => Command::Doctor { observer: words.pop() },
            ("cut", 2) => Command::Cut { one: words.remove(0), other: words.remove(0) },
            ("loss", _) => link(name, words, LinkChange::loss)?,
            ("delay", _) => link(name, words, LinkChange::delay)?,
            ("drain", 1..) => Command::Serve { nodes: words, serving: Serving::Draining },
            ("undrain", 1..) => Command::Serve { nodes: words, serving: Serving::Serving },
            ("tag", _) => tag(rest)?,
            ("views", _) => {
                return Err(
                    "views takes no nodes; for one node's view, type members NODE".to_owned()
                );
            }
            _ => Command::Act(action(Verb::named(name).ok_or_else(|| misuse(name))?, words)?),
        })
    }
}

/// The name under which the help lists a command.
fn main_name(name: &str) -> &str {
    match name {
        "view" => "views",
        "?" => "help",
        "exit" => "quit",
        "crash" => "kill",
        "freeze" => "pause",
        "join" => "add",
        "power_off" => "power-off",
        name => name,
    }
}

fn words_of(text: &str) -> Vec<String> {
    text.split(SEPARATORS).filter(|word| !word.is_empty()).map(str::to_owned).collect()
}

fn action(verb: Verb, mut nodes: Vec<String>) -> Result<Action, String> {
    // No name of a node begins with a digit.
    let start = nodes.iter().position(|word| word.starts_with(|c: char| c.is_ascii_digit()));
    let duration = start.filter(|_| verb == Verb::Pause).map(|at| nodes.split_off(at).join(" "));
    Ok(Action { verb, nodes, duration: duration.as_deref().map(input::duration).transpose()? })
}

fn link(
    name: &str,
    mut nodes: Vec<String>,
    parse: fn(&str) -> Result<LinkChange, String>,
) -> Result<Command, String> {
    let start = nodes.iter().position(|word| !word.starts_with(char::is_alphabetic));
    let value = nodes.split_off(start.filter(|at| *at > 0).ok_or_else(|| misuse(name))?);
    Ok(Command::Link { nodes, change: parse(&value.join(" "))? })
}

/// Only blanks separate tags, since a value may have commas.
fn tag(text: &str) -> Result<Command, String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let first_tag =
        words.iter().position(|word| word.contains('=')).ok_or_else(|| misuse("tag"))?;
    let (nodes, tags) = words.split_at(first_tag);
    let parse = |word: &&str| match tag::ambiguity(word, tag::Place::Word) {
        Some(problem) => Err(format!("{word:?} {problem}")),
        None => {
            let tag = tag::unchecked(word).map_err(|_| misuse("tag"))?;
            tag::check_key(&tag.0).map(|()| tag)
        }
    };
    let tags = tags.iter().map(parse).collect::<Result<_, _>>()?;
    let nodes = words_of(&nodes.join(" "));
    (!nodes.is_empty()).then_some(Command::Tag { nodes, tags }).ok_or_else(|| misuse("tag"))
}

/// The name and the usage of each command.
fn usages() -> impl Iterator<Item = (&'static str, &'static str)> {
    HELP.lines().filter_map(|line| Some((line.split_once(' ')?.0, line.split_once("  ")?.0)))
}

fn misuse(name: &str) -> String {
    match usages().find(|(known, _)| *known == name) {
        Some((_, usage)) if usage == name => format!("{name} takes no further words"),
        Some((_, usage)) => format!("write {usage}"),
        None => format!("{} is not a command; type help for a list", escape_controls(name)),
    }
}

/// Where the last word of `typed` begins, and the commands or `names` that can replace it.
pub(crate) fn completions(typed: &str, names: &[String]) -> (usize, Vec<String>) {
    let start = typed.rfind(SEPARATORS).map_or(0, |at| at + 1);
    let (before, word) = typed.split_at(start);
    let takes_names = |command| usages().any(|(name, usage)| name == command && usage != name);
    let all: Vec<&str> = match before.split_whitespace().next().map(main_name) {
        None => usages().map(|(name, _)| name).collect(),
        Some(command) if takes_names(command) => names.iter().map(String::as_str).collect(),
        Some(_) => Vec::new(),
    };
    (start, all.into_iter().filter(|it| it.starts_with(word)).map(|it| format!("{it} ")).collect())
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_command_takes_names_with_spaces_or_commas_and_a_pause_takes_a_duration() {
        let act = |verb, nodes: &[&str], seconds: Option<u64>| {
            let nodes = nodes.iter().map(|name| (*name).to_owned()).collect();
            Ok(Command::Act(Action { verb, nodes, duration: seconds.map(Duration::from_secs) }))
        };
        assert_eq!(Command::parse(" partition n4, n5"), act(Verb::Partition, &["n4", "n5"], None));
        assert_eq!(Command::parse("power off n1"), act(Verb::PowerOff, &["n1"], None));
        assert_eq!(Command::parse("pause n1 n2 3s"), act(Verb::Pause, &["n1", "n2"], Some(3)));
        assert_eq!(Command::parse("pause n1 1m 30s"), act(Verb::Pause, &["n1"], Some(90)));
        assert!(Command::parse("pause n1 3").unwrap_err().contains("with its unit"));
        assert!(Command::parse("fly").unwrap_err().contains("type help"));
    }

    #[test]
    fn the_help_lists_every_action() {
        for (_, name) in Verb::ALL {
            assert!(
                HELP.lines().any(|line| line.starts_with(name) || line.ends_with(name)),
                "{name}"
            );
        }
    }

    #[test]
    fn extra_and_missing_words_are_refused() {
        for (line, hint) in [
            ("view n1", "members NODE"),
            ("exit n1", "quit takes no further words"),
            ("nodes n1", "no further words"),
            ("members n1 n2", "members [NODE]"),
            ("explain", "explain MEMBER [NODE]"),
            ("drain", "drain NODE..."),
            ("cut n1", "cut NODE NODE"),
            ("cut n1 n2 n3", "cut NODE NODE"),
            ("loss 5%", "loss NODE... PERCENT"),
            ("loss n1 0.5", "60%"),
            ("loss n1 101%", "100%"),
            ("delay n1", "delay NODE... DURATION"),
            ("delay n1 1h", "10s"),
            ("tag a=b", "KEY=VALUE"),
            ("tag n1 a=b c", "KEY=VALUE"),
        ] {
            assert!(Command::parse(line).unwrap_err().contains(hint), "{line}");
        }
    }

    #[test]
    fn commands_are_completed_and_then_names() {
        let names = ["n1", "n2", "mine"].map(str::to_owned);
        for (typed, start, expected) in
            [(" res", 1, "resume restart "), ("crash n3,n", 9, "n1 n2 "), ("heal ", 5, "")]
        {
            let (at, words) = completions(typed, &names);
            assert_eq!((at, &*words.concat()), (start, expected));
        }
    }
}
