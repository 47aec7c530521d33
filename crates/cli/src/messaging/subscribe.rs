//! `headcount subscribe`: prints the events of a topic, or runs a command for each.

use std::ffi::OsString;
use std::time::Duration;

use hyper::Method;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::connection::Connection;
use super::handler::{Handler, HandlerArgs, Subject, Trigger};
use super::payload;
use crate::api::messaging::{self, TopicEvent};
use crate::client::{Agent, escape};
use crate::failure::Failure;
use crate::log_queue;
use crate::runner::log::say;
use crate::runner::{self, Command};
use crate::signals::Signals;

/// At most this many events wait for the command or the standard output. Then the oldest are dropped and counted.
const QUEUE_MAX: usize = 256;

const AFTER_HELP: &str = "\
The command gets the message on its standard input, and HEADCOUNT_TOPIC and HEADCOUNT_SENDER. One
command runs at a time, in order, and is not retried. Earlier messages are never delivered.

Example:
  headcount subscribe deploy -- runuser -u deploy -- ./deploy";

#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    /// The topic
    #[arg(value_parser = messaging::topic)]
    topic: String,

    /// Prints each message, and each notice of lost messages, as one line of JSON
    #[arg(long, conflicts_with = "command")]
    json: bool,

    #[command(flatten)]
    handler: HandlerArgs,

    /// After this time the command is killed. Default: no limit
    #[arg(long, value_name = "DURATION", value_parser = runner::time_limit, requires = "command")]
    command_timeout: Option<Duration>,

    /// Program to run for each message, with its arguments. No shell is involved
    #[arg(last = true)]
    command: Vec<OsString>,
}

/// Handles messages until SIGINT or SIGTERM.
///
/// # Errors
/// The command cannot run, or the agent refuses the subscription.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let agent = args.agent.socket_only()?;
    let command = Command::new(&args.command, args.command_timeout.unwrap_or(Duration::MAX))?;
    let is_strict = command.is_some() && !args.handler.allow_plain;
    let path = format!("/v1/topics/{}?require_encryption={is_strict}", escape(&args.topic));
    let connection = Connection::open(agent.clone(), Method::GET, path).await?;
    let mut signals = Signals::listen()?;
    log_queue::start(log_queue::Format::Text)?;
    let subscriber = Subscriber {
        command: command.map(Command::escaping_output),
        handler: Handler::new(agent, args.handler.format, Subject::Topic(args.topic.clone())),
        topic: args.topic,
        json: args.json,
        member: String::new(),
        handled: 0,
    };
    // In a task of its own, so that a blocked standard output cannot delay the exit.
    let mut work = tokio::spawn(subscriber.run(connection));
    tokio::select! {
        result = &mut work => result.map_err(|error| Failure::Unmet(error.to_string()))?,
        signal = signals.next() => {
            say(&format!("{signal}: stopping"));
            // This kills a running command.
            work.abort();
            let _ = timeout(Duration::from_secs(1), work).await;
            Ok(())
        }
    }
}

/// Keeps reading while a command runs, because the agent closes a connection that is not read.
async fn receive(
    mut connection: Connection,
    queue: broadcast::Sender<TopicEvent>,
) -> Result<(), Failure> {
    let mut was_subscribed = false;
    loop {
        let event = connection.next().await?;
        // Sending fails only during the exit.
        if matches!(event, TopicEvent::Subscribed { .. })
            && std::mem::replace(&mut was_subscribed, true)
        {
            let _ = queue.send(TopicEvent::Gap);
        }
        let _ = queue.send(event);
    }
}

struct Subscriber {
    topic: String,
    json: bool,
    command: Option<Command>,
    handler: Handler,
    /// The member of the agent.
    member: String,
    handled: u64,
}

impl Subscriber {
    async fn run(mut self, connection: Connection) -> Result<(), Failure> {
        let (queue, mut events) = broadcast::channel(QUEUE_MAX);
        let mut receiver = JoinSet::new();
        receiver.spawn(receive(connection, queue));
        loop {
            match events.recv().await {
                Ok(event) => self.handle(event).await?,
                Err(RecvError::Lagged(count)) => {
                    self.handle(TopicEvent::Missed { member: None, count }).await?
                }
                Err(RecvError::Closed) => break,
            }
        }
        receiver.join_next().await.and_then(Result::ok).unwrap_or(Err(Failure::Reported))
    }

    async fn handle(&mut self, event: TopicEvent) -> Result<(), Failure> {
        if self.json {
            return payload::print_json(&event);
        }
        match event {
            TopicEvent::Subscribed { member } => {
                say(&format!("subscribed to {} at {member}", self.topic));
                self.member = member;
            }
            TopicEvent::Message { member, payload } => {
                self.deliver(member, payload.into_bytes()).await?
            }
            TopicEvent::Missed { member: Some(member), count } => {
                say(&format!("missed {count} messages of {member}, on this or other topics"));
            }
            TopicEvent::Missed { member: None, count } => {
                say(&format!(
                    "missed {count} messages, because more than {QUEUE_MAX} were waiting"
                ));
            }
            TopicEvent::Skipped { member, count } => {
                say(&format!(
                    "skipped {count} messages of {member} that may be older than this subscription"
                ));
            }
            TopicEvent::Gap => {
                say("possible gap: messages from the time without a connection are lost")
            }
        }
        Ok(())
    }

    async fn deliver(&mut self, sender: String, payload: Vec<u8>) -> Result<(), Failure> {
        let Some(command) = &self.command else { return payload::print(&sender, &payload) };
        self.handled += 1;
        let trigger =
            Trigger { number: self.handled, receiver: self.member.clone(), sender, payload };
        let (variables, input) = self.handler.prepare(trigger).await;
        if let Err(problem) = command.run(variables, input).await {
            say(&problem);
        }
        runner::reap_orphans();
        Ok(())
    }
}
