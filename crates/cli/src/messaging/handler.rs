//! What the command of `subscribe` or `serve` gets. A payload reaches it only on the standard
//! input.
//!
//! The command gets the sender's name in `HEADCOUNT_SENDER`. This name is not authenticated. If the
//! command fails, `subscribe` or `serve` logs the failure. The caller of a query sees the failure
//! too, but the publisher of an event does not.
//!
//! `subscribe` and `serve` wait while their agent is not running. On SIGTERM they drop and log the
//! work that has not started. They give running commands 30 s to finish, and then kill them. A
//! second signal kills the commands at once.
//!
//! # Serf's handlers
//! With `--format serf`, the command gets the `SERF_` variables. If the payload is not empty, the
//! command's input ends with a newline. The command's standard error is part of its answer.
//!
//! - `SERF_USER_LTIME` and `SERF_QUERY_LTIME` are local counters that start at 1 in each process,
//!   so do not compare them between hosts.
//! - `SERF_SELF_ROLE` and `SERF_TAG_*` contain the agent's tags. Every admitted user can change
//!   these tags, so treat the variables as untrusted input.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::client::Agent;
use crate::runner::serf;

/// After SIGINT or SIGTERM, running commands have this time to finish. A second signal ends it.
pub(super) const STOP_TIME: Duration = Duration::from_secs(30);

/// The flags that `subscribe` and `serve` share.
#[derive(clap::Args)]
pub(super) struct HandlerArgs {
    /// What the command gets: the payload as it is, or the variables and input of a Serf handler
    #[arg(long, default_value = "raw", requires = "command")]
    pub(super) format: Format,

    /// Runs the command even in an unencrypted cluster, where anybody who reaches a gossip port can
    /// trigger it
    #[arg(long, requires = "command")]
    pub(super) allow_plain: bool,
}

#[derive(Clone, Copy, PartialEq, clap::ValueEnum)]
pub(super) enum Format {
    Raw,
    Serf,
}

/// What the command handles, with its name.
pub(super) enum Subject {
    Topic(String),
    Service(String),
}

/// Prepares the runs of a command.
pub(super) struct Handler {
    agent: Agent,
    format: Format,
    subject: Subject,
    /// As the agent has last given them.
    tags: Mutex<BTreeMap<String, String>>,
}

/// One message or call.
pub(super) struct Trigger {
    /// Counts from 1 in this process. It takes the place of Serf's Lamport time.
    pub(super) number: u64,
    /// The member of the agent.
    pub(super) receiver: String,
    pub(super) sender: String,
    pub(super) payload: Vec<u8>,
}

impl Handler {
    pub(super) fn new(agent: Agent, format: Format, subject: Subject) -> Handler {
        Handler { agent, format, subject, tags: Mutex::default() }
    }

    /// The variables and the standard input of a run.
    pub(super) async fn prepare(&self, trigger: Trigger) -> (Vec<(String, String)>, Vec<u8>) {
        let Trigger { number, receiver, sender, mut payload } = trigger;
        let (name, own, [event, serf_name, serf_time]) = match &self.subject {
            Subject::Topic(name) => {
                (name, "HEADCOUNT_TOPIC", ["user", "SERF_USER_EVENT", "SERF_USER_LTIME"])
            }
            Subject::Service(name) => {
                (name, "HEADCOUNT_SERVICE", ["query", "SERF_QUERY_NAME", "SERF_QUERY_LTIME"])
            }
        };
        let mut variables =
            vec![(own.to_owned(), name.clone()), ("HEADCOUNT_SENDER".to_owned(), sender)];
        if self.format == Format::Serf {
            variables.extend(serf::variables(event, &receiver, &self.tags().await));
            variables.push((serf_name.to_owned(), name.clone()));
            variables.push((serf_time.to_owned(), number.to_string()));
            // As in Serf, an empty payload stays empty.
            if payload.last().is_some_and(|last| *last != b'\n') {
                payload.push(b'\n');
            }
        }
        (variables, payload)
    }

    /// A queued message is also handled while the agent is away, with the last tags that are known.
    async fn tags(&self) -> BTreeMap<String, String> {
        let fresh = self.agent.get("/v1/tags").await;
        let mut tags = self.tags.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok(fresh) = fresh {
            *tags = fresh;
        }
        tags.clone()
    }
}
