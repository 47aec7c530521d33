//! The one type of finding. Its public name is `Problem`, also for a warning or a note.

use std::collections::BTreeMap;
use std::fmt;
use std::net::SocketAddr;

use serde::{Deserialize, Serialize};
use tracing::field::display;

use super::kind::ProblemKind;
use super::remedy::{Part, Reader, Remedy, render};
use crate::base::text::redact;

/// How serious a finding is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[serde(rename_all = "snake_case")]
#[non_exhaustive]
pub enum Severity {
    /// Nothing is wrong now, but a later operation will fail. A note changes no exit code.
    Note,
    /// The present state of a group of leaders, which becomes a problem if it lasts.
    Warning,
    /// Something is wrong now.
    #[default]
    #[serde(other)]
    Problem,
}

impl Severity {
    fn is_problem(&self) -> bool {
        *self == Severity::Problem
    }
}

/// A problem, and what to do about it. Notes and warnings have this type too.
#[derive(Clone, Debug, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
#[non_exhaustive]
pub struct Problem {
    /// A stable identifier for the kind of problem, in snake case, such as `maps_full`.
    pub kind: String,
    /// The member or seed that the problem concerns. `None` if the problem concerns the node
    /// itself, or the whole cluster.
    pub about: Option<String>,
    /// The full description in one sentence: what is wrong, followed by the remedy if a remedy is
    /// known.
    pub text: String,
    /// What is wrong.
    pub message: String,
    /// How to fix the problem. `None` if there is no advice beyond the `message` field.
    pub remedy: Option<String>,
    /// The failed members of this problem whose places live members have taken: the name of each,
    /// and the name of its successor. Such members do not lower the health level. Absent from JSON
    /// if empty.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub replaced_by: BTreeMap<String, String>,
    /// How serious this finding is. Absent from JSON for a problem.
    #[serde(default, skip_serializing_if = "Severity::is_problem")]
    pub severity: Severity,
    /// The group of leaders that this finding concerns. Absent from JSON if there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The remedy in parts, so that a client can add its flags to the commands. Absent unless the
    /// remedy has a command for this node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    remedy_parts: Vec<Part>,
    /// See [`ProblemKind::public`].
    #[serde(skip)]
    pub(crate) has_no_secrets: bool,
}

/// A problem equals its copy from JSON, which lacks the private mark.
impl PartialEq for Problem {
    fn eq(&self, other: &Problem) -> bool {
        let Problem { kind, about, text, message, remedy, replaced_by, severity, group, .. } = self;
        (kind, about, text, message, remedy)
            == (&other.kind, &other.about, &other.text, &other.message, &other.remedy)
            && (replaced_by, severity, group) == (&other.replaced_by, &other.severity, &other.group)
    }
}

impl Problem {
    /// The kinds of all problems that a node or `headcount agent` can report. Notes have other kinds.
    ///
    /// `docs/operations.md` says what each kind means. The exact conditions of some kinds are:
    ///
    /// - `address_lost`: the advertised address has left this host, and the node has no other to
    ///   take.
    /// - `cannot_lead`: this member's keys leave no room to announce it as a leader, or the lease
    ///   requests of an embedded candidate keep failing.
    /// - `check_not_run`: the service check keeps its last result.
    /// - `clock`: this node's clock differs from most peers' clocks by more than a minute.
    /// - `congested`: this node has been withholding messages for 30 periods.
    /// - `cut_off`: a tenth of the cluster, on at least two hosts, fell silent together, or the
    ///   cause of the health level is `cut_off`.
    /// - `damped`: also ends with `undrain` or a restart of the member.
    /// - `flapping`: ends three minutes after the member's last return.
    /// - `isolated`: if no other member is left, this ends once no member is missing and no
    ///   configured seed is silent, apart from this node's own address.
    /// - `keys_differ`: a member has been behind for 20 s. That member tells a slow transfer from
    ///   blocked TCP (`no_streams`) and from an MTU black hole (`mtu`). These three end at most
    ///   30 s after their cause.
    /// - `keys_waiting`: sharded keys have waited for a live member for over a detection time.
    /// - `local_address`: this node advertises a loopback or link-local address to other hosts, or
    ///   waits for an address that matches `--advertise`.
    /// - `lossy_link`: one or two outages do not count, however long they are. The problem ends
    ///   after 12 acks in a row, or 48 periods without any ack.
    /// - `maps_full`: shared maps have less than 1 MiB of space left.
    /// - `mtu`: pings of the size of this node's largest datagrams are lost (with the default
    ///   detector), or transfers to a member stall before any large packet. A lower datagram budget
    ///   helps only in the first case.
    /// - `no_datagrams`: at a TCP-only node, this means that the member uses another transport.
    /// - `no_streams`: a member answers pings, but no TCP connection to it has opened for 15
    ///   periods.
    /// - `none_serving`: every live member is `draining` or `not_serving`. A minority does not
    ///   report it while a missing server may still run.
    /// - `not_admitted`: within the last 10 s, the agent has refused a user on its HTTP port.
    /// - `old_release`: a live member runs a release before the previous one, or has no protocol
    ///   version in common with this node. Only `doctor` sees a member of 0.2.0.
    /// - `overloaded`: within the last 30 s, calls from or to this node found no room. The text
    ///   names the service.
    /// - `parameters_differ`: two clusters with members of 0.3.0 have merged, or this release
    ///   cannot use the cluster's detector, period or detection time.
    /// - `seed_silent`: also if the seed closes the connection.
    /// - `state_file`: also if the file has a newer format and cannot be renamed. The node then
    ///   saves no state until the file is moved.
    /// - `table_full`: the member table is 70 % full.
    /// - `voters`: voters are silent, stopped, behind with their log, too slow for the shortest
    ///   lease, or have different lists.
    pub const KINDS: &[&str] = ProblemKind::PROBLEMS;

    /// Creates an application-defined problem, to be reported with a [`ProblemReporter`](crate::ProblemReporter). The
    /// `kind` argument is an identifier in snake case. The `text` argument says what is wrong. Add
    /// advice with [`Problem::with_remedy`]. In both texts, anything that has the form of an
    /// encryption key or a ticket is replaced.
    pub fn custom(kind: &str, text: impl Into<String>) -> Problem {
        let text = redact(&text.into()).into_owned();
        Problem {
            kind: kind.to_owned(),
            about: None,
            message: text.clone(),
            text,
            remedy: None,
            replaced_by: BTreeMap::new(),
            severity: Severity::Problem,
            group: None,
            remedy_parts: Vec::new(),
            has_no_secrets: false,
        }
    }

    /// Sets the remedy: advice on how to fix this problem.
    #[must_use]
    pub fn with_remedy(self, remedy: impl Into<String>) -> Problem {
        let mut problem = Problem { remedy_parts: Vec::new(), has_no_secrets: false, ..self };
        problem.set_remedy(redact(&remedy.into()).into_owned());
        problem
    }

    fn set_remedy(&mut self, remedy: String) {
        self.text = format!("{}; {remedy}", self.message);
        self.remedy = Some(remedy);
    }

    /// Marks the texts as [public](ProblemKind::public).
    pub(crate) fn without_secrets(self) -> Problem {
        Problem { has_no_secrets: true, ..self }
    }

    pub(crate) fn replacing(self, replaced_by: BTreeMap<String, String>) -> Problem {
        Problem { replaced_by, ..self }
    }

    pub(crate) fn about(self, about: impl ToString) -> Problem {
        Problem { about: Some(redact(&about.to_string()).into_owned()), ..self }
    }

    /// Writes the warning about this finding.
    pub(crate) fn log(&self, fields: LogFields<'_>) {
        let LogFields { peer, direction, error } = fields;
        if self.severity == Severity::Note {
            return tracing::event!(tracing::Level::WARN, note = %self.kind, "{self}");
        }
        let peer = peer.map(display);
        let error = error.map(display);
        tracing::event!(tracing::Level::WARN, problem = %self.kind, peer, direction, error, "{self}");
    }
}

impl ProblemKind {
    /// The kind of a finding. `None` if it is the application's, or that of a later release.
    pub fn of(finding: &Problem) -> Option<ProblemKind> {
        ProblemKind::parse(&finding.kind)
    }

    /// Whether a finding is of this kind.
    pub fn matches(self, finding: &Problem) -> bool {
        finding.kind == self.as_str()
    }

    /// A finding of this kind, without a remedy. Its texts may quote a path, a file or the output of
    /// a command, so they are not sent to inspectors.
    pub fn finding(self, message: impl Into<String>) -> Problem {
        let is_note = ProblemKind::NOTES.contains(&self.as_str());
        let severity = if is_note { Severity::Note } else { Severity::Problem };
        Problem { severity, ..Problem::custom(self.as_str(), message) }
    }

    /// As [`ProblemKind::finding`], with a remedy.
    pub fn private(self, message: impl Into<String>, remedy: impl Into<Remedy>) -> Problem {
        let remedy = remedy.into();
        let finding = self.finding(message).with_remedy(remedy.render(Reader::Embedder));
        Problem { remedy_parts: remedy.into_parts(), ..finding }
    }

    /// As [`ProblemKind::private`], for texts that hold nothing but names, addresses and numbers.
    /// Inspectors get only such texts.
    pub fn public(self, message: impl Into<String>, remedy: impl Into<Remedy>) -> Problem {
        self.private(message, remedy).without_secrets()
    }
}

impl Reader<'_> {
    /// Rewrites `remedy` and `text` for this reader.
    pub fn adapt(self, finding: &mut Problem) {
        if !finding.remedy_parts.is_empty() {
            finding.set_remedy(render(&finding.remedy_parts, self));
        }
    }
}

/// The subject and what is wrong with it, as one sentence.
impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.about {
            Some(about) => write!(f, "{about}: {}", self.text),
            None => f.write_str(&self.text),
        }
    }
}

/// Fields of a log line, for programs.
#[derive(Debug, Default)]
pub(crate) struct LogFields<'a> {
    pub(crate) peer: Option<SocketAddr>,
    pub(crate) direction: Option<&'a str>,
    pub(crate) error: Option<&'a std::io::Error>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_reads_as_a_sentence() {
        let problem = ProblemKind::Failed.private("failed 2 s ago", "restart it").about("orders-1");
        assert_eq!(problem.to_string(), "orders-1: failed 2 s ago; restart it");
        assert_eq!(Problem::custom("late", "it is late").to_string(), "it is late");
    }

    #[test]
    fn json_has_the_message_and_the_remedy_beside_the_text() {
        let problem = ProblemKind::Late.private("a; b is late", "wake 'a; b'");
        let json = serde_json::json!({
            "kind": "late", "about": null, "text": "a; b is late; wake 'a; b'",
            "message": "a; b is late", "remedy": "wake 'a; b'",
        });
        assert_eq!(serde_json::to_value(&problem).unwrap(), json);
        assert_eq!(serde_json::from_value::<Problem>(json).unwrap(), problem);
    }
}
