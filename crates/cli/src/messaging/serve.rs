//! `headcount serve`: answers queries with the output of a command.
//!
//! `serve` waits until the command's standard output is closed. A background process that the
//! command starts keeps it open, unless its output is redirected. The query name `arbiter` and
//! names that begin with `headcount.` are reserved.

use std::ffi::OsString;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use futures_util::StreamExt;
use futures_util::stream::unfold;
use hyper::Method;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

use super::connection::Connection;
use super::handler::{Format, Handler, HandlerArgs, STOP_TIME, Subject, Trigger};
use crate::api::messaging::{self, ANSWER_BYTES, HandlerEvent, IncomingCall};
use crate::client::{Agent, escape};
use crate::failure::Failure;
use crate::log_queue;
use crate::runner::log::say;
use crate::runner::{self, Command};
use crate::show::format::plural;
use crate::signals::Signals;

const AFTER_HELP: &str = "\
The command gets the request on its standard input, and HEADCOUNT_SERVICE and
HEADCOUNT_SENDER. Its standard output, up to 1 MiB, is the answer. The call
fails unless the command exits with 0. A call has ten protocol periods and at
least 5s, normally 10s. The command is killed half a second before that. Use
`headcount subscribe` for longer jobs.

Example:
  headcount serve version -- runuser -u nobody -- cat /srv/app/VERSION";

#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    /// The name to serve
    #[arg(value_parser = messaging::service)]
    name: String,

    #[command(flatten)]
    handler: HandlerArgs,

    /// At most this many commands run at once. Further calls wait until their time is over
    #[arg(long, value_name = "COUNT", default_value = "4", value_parser = clap::value_parser!(u8).range(1..=128))]
    max_commands: u8,

    /// Kills the command after this time, if the call's own time limit is not shorter
    #[arg(long, value_name = "DURATION", value_parser = runner::time_limit)]
    command_timeout: Option<Duration>,

    /// Program to run for each call, with its arguments. No shell is involved
    #[arg(last = true, required = true)]
    command: Vec<OsString>,
}

struct Server {
    agent: Agent,
    command: Command,
    handler: Handler,
    turns: Semaphore,
}

/// Answers calls until SIGINT or SIGTERM.
///
/// # Errors
/// The command cannot run, or the agent refuses the handler.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let agent = args.agent.socket_only()?;
    let HandlerArgs { format, allow_plain } = args.handler;
    let command = Command::new(&args.command, args.command_timeout.unwrap_or(Duration::MAX))?;
    let command =
        command.ok_or_else(|| Failure::input("command", "is missing; write it after --"))?;
    let command = if format == Format::Serf { command.merging_output() } else { command };

    let path =
        format!("/v1/services/{}/serve?require_encryption={}", escape(&args.name), !allow_plain);
    let connection = Connection::new(agent.clone(), Method::POST, path);
    let mut signals = Signals::listen()?;
    log_queue::start(log_queue::Format::Text)?;

    let server = Arc::new(Server {
        handler: Handler::new(agent.clone(), format, Subject::Service(args.name.clone())),
        agent,
        command: command.escaping_output(),
        turns: Semaphore::new(args.max_commands.into()),
    });

    // As a stream, a reconnection goes on when another branch below is taken.
    let mut events = Box::pin(unfold(connection, |mut it| async { Some((it.next().await, it)) }));
    // The node limits the calls in flight, and each task ends with the time of its call.
    let mut calls = JoinSet::new();
    let mut own = String::new();
    let mut number = 0;
    // The connection stays open during the stop, because the agent fails all calls when it closes.
    let mut stop_by = None;

    let result = loop {
        if stop_by.is_some() && calls.is_empty() {
            break Ok(());
        }
        tokio::select! {
            Some(event) = events.next() => match event {
                Ok(HandlerEvent::Serving { member }) => {
                    say(&format!("serving {} at {member}", args.name));
                    own = member;
                }
                Ok(HandlerEvent::Call(call)) => {
                    number += 1;
                    calls.spawn(Arc::clone(&server).answer(call, number, own.clone()));
                }
                Err(failure) => break Err(failure),
            },
            Some(_) = calls.join_next() => {}
            signal = signals.next() => {
                if stop_by.replace(Instant::now() + STOP_TIME).is_some() {
                    break Ok(());
                }
                say(&format!("{signal}: stopping"));
                server.turns.close();
            }
            () = sleep_until(stop_by.unwrap_or_else(Instant::now)), if stop_by.is_some() => break Ok(()),
        }
    };

    if !calls.is_empty() {
        say(&format!("killed the commands of {}", plural(calls.len() as u64, "unanswered call")));
    }
    // This kills the running commands.
    calls.shutdown().await;
    result
}

impl Server {
    async fn answer(self: Arc<Server>, call: IncomingCall, number: u64, receiver: String) {
        let IncomingCall { id, member, deadline_ms, payload } = call;
        let sender = member.unwrap_or_default();
        let trigger =
            Trigger { number, receiver, sender: sender.clone(), payload: payload.into_bytes() };
        let (failed, body) = match self.run(trigger, deadline_ms).await {
            Ok(output) => (false, output),
            Err(problem) => {
                say(&format!("call of {sender}: {problem}"));
                (true, problem.into_bytes())
            }
        };
        let path = format!("/v1/answers/{}?failed={failed}", escape(&id));
        if let Err(error) = self.agent.send_bytes(Method::PUT, &path, body.into()).await {
            let failure = Failure::from(error);
            say(&format!(
                "the answer to {sender} is lost: {}",
                failure.message().unwrap_or_default()
            ));
        }
    }

    async fn run(&self, trigger: Trigger, deadline_ms: u64) -> Result<Vec<u8>, String> {
        // The agent runs on this host, so it has the same clock.
        let time_left = || {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
            Duration::from_millis(deadline_ms).saturating_sub(now)
        };
        let turn = timeout(time_left(), self.turns.acquire()).await;
        if matches!(turn, Ok(Err(_))) {
            return Err("the call was dropped, because the handler is stopping".to_owned());
        }
        let (variables, input) = self.handler.prepare(trigger).await;
        let time_left = time_left();
        if turn.is_err() || time_left.is_zero() {
            return Err("the command was not started, because the call's time was over before its turn (--max-commands)".to_owned());
        }
        self.command.output(variables, input, time_left, ANSWER_BYTES).await
    }
}
