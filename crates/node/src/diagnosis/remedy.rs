//! Remedies as text and commands, and their sentences for each reader.

use std::net::SocketAddr;
use std::ops::Add;

use serde::{Deserialize, Serialize};

use crate::base::text::{redact, shell_operand};

/// Who reads a remedy. The flags select the reader's agent or node, and each begins with a space.
#[derive(Clone, Copy, Debug)]
pub enum Reader<'a> {
    /// A program, or the author of a service. Commands get no flags.
    Embedder,
    /// The user of an agent.
    Agent(&'a str),
    /// A user of `--node`, who may have no agent.
    Node(&'a str),
}

/// What to do about a finding. Build it with `+` from texts and [`Part`]s.
#[derive(Clone, Debug, Default)]
pub struct Remedy(Vec<Part>);

/// A piece of a remedy: a text, and then perhaps a command that must reach the node of the finding.
/// A command for another host is plain text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = RemedyPart))]
#[serde(default)]
pub struct Part {
    /// The words before the command.
    #[serde(skip_serializing_if = "String::is_empty")]
    text: String,
    /// The subcommand of `headcount`, with its options.
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
    /// The name that the command takes, without quotes.
    #[serde(skip_serializing_if = "Option::is_none")]
    operand: Option<String>,
    /// The command needs `--node`, with this address unless the reader knows a better one.
    #[serde(skip_serializing_if = "Option::is_none")]
    node: Option<String>,
    /// The command needs an agent. A reader without one gets these words instead of this part.
    #[serde(skip_serializing_if = "Option::is_none")]
    without_agent: Option<String>,
    /// The method of `Node` that does the same as the command.
    #[serde(skip_serializing_if = "Option::is_none")]
    method: Option<String>,
}

impl Part {
    /// A command that takes `--agent` and `--node`.
    pub fn command(command: impl Into<String>) -> Part {
        Part { command: Some(command.into()), ..Part::default() }
    }

    /// Adds the name of a member or a group.
    #[must_use]
    pub fn operand(self, name: &str) -> Part {
        Part { operand: Some(name.to_owned()), ..self }
    }

    pub(crate) fn after(self, words: &str) -> Part {
        Part { text: words.to_owned(), ..self }
    }

    pub(crate) fn at_node(self, address: SocketAddr) -> Part {
        Part { node: Some(address.to_string()), ..self }
    }

    /// The command takes only `--agent`. The words `before` introduce it, and a user of `--node`
    /// reads `instead` in place of both.
    #[must_use]
    pub fn needs_agent(self, before: &str, instead: &str) -> Part {
        Part { text: before.to_owned(), without_agent: Some(instead.to_owned()), ..self }
    }

    /// Names the method of `Node` that a service without an agent can call.
    #[must_use]
    pub fn or_method(self, method: &str) -> Part {
        Part { method: Some(method.to_owned()), ..self }
    }

    fn render(&self, reader: Reader<'_>) -> String {
        let Some(command) = &self.command else { return self.text.clone() };
        let flags = match (reader, &self.without_agent, &self.node) {
            (Reader::Node(_), Some(words), _) => return words.clone(),
            // The node's own address lacks the keys, and any forwarded port, that the user has
            // given.
            (Reader::Node(flags), None, _) | (Reader::Agent(flags), _, None) => flags.to_owned(),
            (_, _, Some(address)) => format!(" --node {address}"),
            (Reader::Embedder, _, None) => String::new(),
        };
        let arguments = match self.operand.as_deref() {
            None => flags,
            Some(name) if name.starts_with('-') => format!("{flags} {}", shell_operand(name)),
            Some(name) => format!(" {}{flags}", shell_operand(name)),
        };
        format!("{}`headcount {command}{arguments}`", self.text)
    }
}

/// The sentence that these parts make for a reader.
pub(super) fn render(parts: &[Part], reader: Reader<'_>) -> String {
    let sentence = String::from_iter(parts.iter().map(|part| part.render(reader)));
    match (reader, parts.iter().find(|part| part.without_agent.is_some())) {
        (Reader::Node(_), Some(Part { method, .. })) => {
            let method = method.as_ref().map(|it| format!(", or `Node::{it}` in the service"));
            let method = method.unwrap_or_default();
            format!("{sentence} (not possible with --node: use an agent{method})")
        }
        _ => sentence,
    }
}

impl Remedy {
    /// The parts, without keys and tickets. Empty without a command, because every reader then gets
    /// the same sentence.
    pub(super) fn into_parts(mut self) -> Vec<Part> {
        if self.0.iter().all(|part| part.command.is_none()) {
            return Vec::new();
        }
        for Part { text, command, operand, .. } in &mut self.0 {
            for text in [Some(text), command.as_mut(), operand.as_mut()].into_iter().flatten() {
                *text = redact(text).into_owned();
            }
        }
        self.0
    }

    /// The sentence for a reader.
    pub fn render(&self, reader: Reader<'_>) -> String {
        render(&self.0, reader)
    }
}

impl From<Part> for Remedy {
    fn from(part: Part) -> Remedy {
        Remedy(vec![part])
    }
}

impl From<String> for Remedy {
    fn from(text: String) -> Remedy {
        Part { text, ..Part::default() }.into()
    }
}

impl From<&str> for Remedy {
    fn from(text: &str) -> Remedy {
        text.to_owned().into()
    }
}

impl<T: Into<Remedy>> Add<T> for Remedy {
    type Output = Remedy;

    fn add(mut self, more: T) -> Remedy {
        self.0.extend(more.into().0);
        self
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_gets_the_flags_of_its_reader() {
        let explain = |name| Remedy::from(Part::command("explain").operand(name));
        let census = Part::command("view --census").at_node(([10, 0, 0, 1], 1).into());
        for (remedy, expected) in [
            (Remedy::from("`headcount doctor` there"), ["`headcount doctor` there"; 3]),
            (
                explain("b"),
                ["`headcount explain b`", "`headcount explain b -a`", "`headcount explain b -n`"],
            ),
            (
                explain("-x"),
                [
                    "`headcount explain -- -x`",
                    "`headcount explain -a -- -x`",
                    "`headcount explain -n -- -x`",
                ],
            ),
            (
                explain("a -- b"),
                [
                    "`headcount explain 'a -- b'`",
                    "`headcount explain 'a -- b' -a`",
                    "`headcount explain 'a -- b' -n`",
                ],
            ),
            (
                census.into(),
                [
                    "`headcount view --census --node 10.0.0.1:1`",
                    "`headcount view --census --node 10.0.0.1:1`",
                    "`headcount view --census -n`",
                ],
            ),
        ] {
            let readers = [Reader::Embedder, Reader::Agent(" -a"), Reader::Node(" -n")];
            assert_eq!(readers.map(|reader| remedy.render(reader)), expected);
        }
    }

    #[test]
    fn with_node_a_command_that_needs_an_agent_is_put_into_words() {
        let undrain = Part::command("undrain").needs_agent("run ", "undrain it");
        let remedy = Remedy::from(undrain.or_method("set_serving")) + " later";
        assert_eq!(remedy.render(Reader::Agent(" -a")), "run `headcount undrain -a` later");
        assert_eq!(
            remedy.render(Reader::Node(" -n")),
            "undrain it later (not possible with --node: use an agent, or `Node::set_serving` in the service)"
        );
    }
}
