//! `headcount publish`: sends an event to all subscribers of a topic.

use std::ffi::OsString;
use std::io::{self, IsTerminal};

use hyper::Method;

use super::payload::{self, STDIN};
use crate::api::messaging::{self, PublishAnswer};
use crate::client::{Agent, DEADLINE, escape};
use crate::failure::Failure;
use crate::output;

const AFTER_HELP: &str = "\
Exits with 1 if the cluster has other members, and none has confirmed the
message within 3 s. The agent still delivers the message if it reaches them
later.";

#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    /// The topic
    #[arg(value_parser = messaging::topic)]
    topic: String,

    /// The message, up to 64,000 bytes. Default: the standard input, unless that is a terminal
    text: Option<OsString>,

    /// Prints JSON
    #[arg(long)]
    json: bool,
}

/// # Errors
/// The agent refuses the message, or no peer has confirmed it.
pub(crate) async fn run(Args { agent, topic, text, json }: Args) -> Result<(), Failure> {
    let text = text.or_else(|| (!io::stdin().is_terminal()).then(|| STDIN.into()));
    let agent = agent.socket_only()?;
    let message = payload::read(text.unwrap_or_default())?;
    let path = format!("/v1/topics/{}", escape(&topic));
    let answer: PublishAnswer = agent.request(Method::POST, &path, message, 2 * DEADLINE).await?;
    let (text, result) = match answer {
        PublishAnswer { confirmed: true, .. } => ("published, and a peer has the message", Ok(())),
        PublishAnswer { peers: 0, .. } => {
            ("published, but no peer has the message: this agent knows no other member", Ok(()))
        }
        PublishAnswer { .. } => (
            "published, but no peer has the message yet; it may still arrive, so see `headcount health` before you repeat it",
            Err(Failure::Reported),
        ),
    };
    if json { output::json(&answer) } else { output::line(text) }.and(result)
}
