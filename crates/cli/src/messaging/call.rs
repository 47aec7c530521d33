//! `headcount call`: sends a query to the selected members, and prints their answers.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::Duration;

use headcount::internal::text::escape_controls;
use hyper::Method;

use super::payload;
use crate::api::messaging::{self, CallEvent};
use crate::client::stream::Stream;
use crate::client::{Agent, escape};
use crate::failure::Failure;
use crate::filter::Filter;
use crate::output;

const AFTER_HELP: &str = "\
Without --status, the members that are up or suspect are asked, including this
one. Answers go to the standard output as they arrive, and the rest to the
standard error. Exits with 0 only if all asked members have answered, and at
least one was asked.

Example:
  headcount call version --tag role=web";

#[derive(clap::Args)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    /// The name that the members serve
    #[arg(value_parser = messaging::service)]
    name: String,

    /// The request, up to 64,000 bytes, or - for the standard input. Default: empty
    text: Option<OsString>,

    #[command(flatten)]
    filter: Filter,

    /// How long to wait for the answers. Default: the time limit of a handler, normally 10s
    #[arg(long, value_name = "DURATION", value_parser = messaging::call_timeout)]
    timeout: Option<Duration>,

    /// Prints one line of JSON with the asked members, and one with each result
    #[arg(long)]
    json: bool,
}

/// # Errors
/// The agent refuses the call, or not all members have answered.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let agent = args.agent.socket_only()?;
    let request = payload::read(args.text.unwrap_or_default())?;
    let timeout = args.timeout.map(|time| ("timeout", format!("{}ns", time.as_nanos())));
    let parameters = args.filter.to_query().into_iter().chain(timeout);
    let query: Vec<_> =
        parameters.map(|(name, value)| format!("{name}={}", escape(&value))).collect();
    let path = format!("/v1/services/{}/call?{}", escape(&args.name), query.join("&"));
    let mut stream = Stream::request(&agent, Method::POST, &path, request).await?;
    let mut summary = Summary::default();
    while let Some(event) = stream.next_json::<CallEvent>().await {
        summary.record(&event);
        match event {
            event if args.json => payload::print_json(&event)?,
            CallEvent::Answer { member, payload } => {
                payload::print(&member, &payload.into_bytes())?
            }
            _ => {}
        }
    }
    if !args.json {
        summary.lines().for_each(|line| output::note(&escape_controls(&line)));
    }
    summary.result()
}

#[derive(Default)]
struct Summary {
    /// `None` until the agent has named the members.
    asked: Option<usize>,
    waiting: BTreeSet<String>,
    answered: usize,
    failed: Vec<String>,
    timed_out: Vec<String>,
    no_handler: Vec<String>,
    down: Vec<String>,
    left_out: Vec<String>,
    warning: Option<String>,
}

impl Summary {
    fn record(&mut self, event: &CallEvent) {
        let member = match event {
            CallEvent::Asked { members, down, left_out, warning } => {
                self.asked = Some(members.len());
                (self.waiting, self.down) = (members.clone(), down.clone());
                (self.left_out, self.warning) = (left_out.clone(), warning.clone());
                return;
            }
            CallEvent::Answer { member, .. } => {
                self.answered += 1;
                member
            }
            CallEvent::Failed { member, error } => {
                self.failed.push(format!("failed: {member}: {error}"));
                member
            }
            CallEvent::TimedOut { member } => {
                self.timed_out.push(member.clone());
                member
            }
            CallEvent::NoHandler { member } => {
                self.no_handler.push(member.clone());
                member
            }
        };
        self.waiting.remove(member);
    }

    fn lines(&self) -> impl Iterator<Item = String> {
        let lists = [
            ("timed out", &self.timed_out),
            ("no such handler", &self.no_handler),
            ("down, and not asked", &self.down),
            ("unreachable or recovering, and not asked", &self.left_out),
        ];
        let lists =
            lists.into_iter().filter(|(_, names)| !names.is_empty()).map(|(title, names)| {
                let sorted: BTreeSet<_> = names.iter().map(String::as_str).collect();
                format!("{title}: {}", Vec::from_iter(sorted).join(", "))
            });
        let total = self.asked.filter(|asked| *asked > 0);
        let total = total.map(|asked| format!("{} of {asked} answered", self.answered));
        self.failed.iter().cloned().chain(lists).chain(self.warning.clone()).chain(total)
    }

    fn result(&self) -> Result<(), Failure> {
        match self.asked.filter(|_| self.waiting.is_empty()) {
            None => Err(Failure::NoAnswer(
                "the agent has ended the connection before all results came; the handlers may have run".to_owned(),
            )),
            Some(0) => Err(Failure::Unmet(
                "no member is selected; `headcount members` takes the same filters".to_owned(),
            )),
            Some(asked) if asked == self.answered => Ok(()),
            Some(_) => Err(Failure::Reported),
        }
    }
}
