//! `headcount subscribe`: prints the events of a topic, or runs a command for each.
//!
//! A subscription begins when the command reports `subscribed`, which can take 3 s. Keep
//! subscribers running instead of starting them often, because a new subscription contacts every
//! live member to learn which messages were published before it began.
//!
//! # Lost messages
//! | report | cause |
//! |---|---|
//! | `missed` | The subscriber was cut off or too slow, and the messages are gone. |
//! | `gap` | Messages may be lost. The subscriber has reconnected to its agent, a member has failed, or a member has left or restarted while it was out of reach. |
//! | `skipped` | A publisher was out of reach when the subscription began. Its stored messages may be older than the subscription, so they are not delivered. |
//!
//! A loss is not reported in three cases:
//!
//! - The publisher sends messages during a network outage, and leaves the cluster less than one
//!   protocol period after the outage. The subscriber's agent sees a graceful leave, and so assumes
//!   that all messages were delivered.
//! - The subscriber is connected, but the publisher leaves before it has delivered its messages.
//!   Only the publisher's log shows this loss.
//! - The subscriber's agent never learns of the publisher.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::pin::pin;
use std::time::Duration;

use hyper::Method;
use tokio::sync::broadcast::{self, error::RecvError};
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::connection::Connection;
use super::handler::{Handler, HandlerArgs, STOP_TIME, Subject, Trigger};
use super::payload;
use crate::api::messaging::{self, TopicEvent};
use crate::client::{Agent, escape};
use crate::failure::Failure;
use crate::log_queue;
use crate::output;
use crate::runner::log::say;
use crate::runner::{self, Command};
use crate::show::format::{list, plural};
use crate::signals::Signals;

/// At most this many events wait for the command or the standard output. Then the oldest are
/// dropped and counted.
const QUEUE_MAX: usize = 256;

/// How long the exit waits for the standard output, or for the kill of a command.
const EXIT_TIME: Duration = Duration::from_secs(1);

const AFTER_HELP: &str = "\
The command gets the message on its standard input, and HEADCOUNT_TOPIC and
HEADCOUNT_SENDER. One command runs at a time, in order, and is not retried.
Earlier messages are never delivered.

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
    let connection = Connection::new(agent.clone(), Method::GET, path);

    let mut signals = Signals::listen()?;
    log_queue::start(log_queue::Format::Text)?;
    let (stop_time, unfinished) = match command {
        Some(_) => (STOP_TIME, "killed the running command"),
        None => (EXIT_TIME, "dropped the waiting messages, because the standard output is blocked"),
    };

    let subscriber = Subscriber {
        command: command.map(Command::escaping_output),
        handler: Handler::new(agent, args.handler.format, Subject::Topic(args.topic.clone())),
        json: args.json,
        handled: 0,
    };
    let (queue, events) = broadcast::channel(QUEUE_MAX);
    let (stop, stopped) = oneshot::channel();
    let receiver = tokio::spawn(receive(connection, queue, args.topic, args.json));
    // In a task of its own, so that a blocked standard output cannot delay the exit.
    let mut work = tokio::spawn(subscriber.run(events, stopped));

    tokio::select! {
        result = &mut work => {
            result.map_err(|error| Failure::Unmet(error.to_string()))??;
            return receiver.await.unwrap_or(Err(Failure::Reported));
        }
        signal = signals.next() => say(&format!("{signal}: stopping")),
    }

    receiver.abort();
    drop(stop);
    let has_finished = tokio::select! {
        finished = timeout(stop_time, &mut work) => finished.is_ok(),
        _ = signals.next() => false,
    };
    if !has_finished {
        // This kills a running command.
        work.abort();
        let _ = timeout(EXIT_TIME, work).await;
        say(unfinished);
    }
    Ok(())
}

/// An event, with the member of the agent that has sent it.
type Queued = (TopicEvent, String);

/// Keeps reading while a command runs, because the agent closes a connection that is not read.
/// Notices for the log bypass the queue, where they could be dropped or take the room of messages.
async fn receive(
    mut connection: Connection,
    queue: broadcast::Sender<Queued>,
    topic: String,
    json: bool,
) -> Result<(), Failure> {
    let mut own = None;
    loop {
        let event = connection.next().await?;
        let has_reconnected = match &event {
            TopicEvent::Subscribed { member } => own.replace(member.clone()).is_some(),
            _ => false,
        };
        let gap = has_reconnected.then(|| TopicEvent::Gap { members: BTreeSet::new() });
        for event in gap.into_iter().chain([event]) {
            match notice(&event, &topic) {
                Some(text) if !json => say(&text),
                // Sending fails only during the exit.
                _ => drop(queue.send((event, own.clone().unwrap_or_default()))),
            }
        }
    }
}

/// The line in the log for an event that is not a message.
fn notice(event: &TopicEvent, topic: &str) -> Option<String> {
    Some(match event {
        TopicEvent::Message { .. } => return None,
        TopicEvent::Subscribed { member } => format!("subscribed to {topic} at {member}"),
        TopicEvent::Missed { member, count } => {
            format!("missed {count} messages of {}, on this or other topics", member.as_ref()?)
        }
        TopicEvent::Skipped { member, count } => {
            format!("skipped {count} messages of {member} that may be older than this subscription")
        }
        TopicEvent::Gap { members } if members.is_empty() => {
            "possible gap: messages from the time without a connection are lost".to_owned()
        }
        TopicEvent::Gap { members } => format!(
            "possible gap: the last messages of {} may be lost, after a failure, or a leave or restart out of reach",
            list(&Vec::from_iter(members.iter().cloned()))
        ),
    })
}

struct Subscriber {
    json: bool,
    command: Option<Command>,
    handler: Handler,
    handled: u64,
}

impl Subscriber {
    /// Handles events until the queue closes. No command starts once the sender of `stopped` is
    /// dropped.
    async fn run(
        mut self,
        mut events: broadcast::Receiver<Queued>,
        mut stopped: oneshot::Receiver<()>,
    ) -> Result<(), Failure> {
        let has_command = self.command.is_some();
        loop {
            let received = tokio::select! {
                biased;
                _ = &mut stopped, if has_command => {
                    report_dropped(events.len());
                    return Ok(());
                }
                received = events.recv() => received,
            };

            let (event, own) = match received {
                Ok(queued) => queued,
                Err(RecvError::Lagged(count)) => {
                    (TopicEvent::Missed { member: None, count }, String::new())
                }
                Err(RecvError::Closed) => return Ok(()),
            };

            let mut handling = pin!(self.handle(event, own));
            tokio::select! {
                biased;
                handled = &mut handling => handled?,
                _ = &mut stopped, if has_command => {
                    // Before the wait, which a supervisor may cut short.
                    report_dropped(events.len());
                    say(&format!("the running command has {STOP_TIME:?} to finish, or until a second signal"));
                    return handling.await;
                }
            }
        }
    }

    async fn handle(&mut self, event: TopicEvent, receiver: String) -> Result<(), Failure> {
        match event {
            event if self.json => payload::print_json(&event)?,
            TopicEvent::Message { member, payload } => {
                self.deliver(member, receiver, payload.into_bytes()).await?
            }
            TopicEvent::Missed { count, .. } => {
                say(&format!(
                    "missed {count} messages, because more than {QUEUE_MAX} were waiting"
                ));
            }
            _ => {}
        }
        output::stop_if_closed()
    }

    async fn deliver(
        &mut self,
        sender: String,
        receiver: String,
        payload: Vec<u8>,
    ) -> Result<(), Failure> {
        let Some(command) = &self.command else { return payload::print(&sender, &payload) };
        self.handled += 1;
        let trigger = Trigger { number: self.handled, receiver, sender, payload };
        let (variables, input) = self.handler.prepare(trigger).await;
        if let Err(problem) = command.run(variables, input).await {
            say(&problem);
        }
        Ok(())
    }
}

fn report_dropped(count: usize) {
    if count > 0 {
        say(&format!("dropped {}", plural(count as u64, "waiting message")));
    }
}
