//! `headcount events`: what happened lately, and what happens.

use std::collections::BTreeMap;
use std::time::{Duration, SystemTime};

use headcount::internal::inspector::FailureView;
use headcount::view::{AccusationView, MemberReport, MemberView, View};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use crate::api::leaders::LeaderView;
use crate::assessment::State;
use crate::client::changes::Polled;
use crate::client::node::NodeClient;
use crate::client::source::{Source, SourceArgs};
use crate::client::stream::{RETRY_FOR, follow};
use crate::failure::Failure;
use crate::output;
use crate::show::format::{moment, plural};
use crate::show::state::{reason, reason_of};
use crate::show::summary::heading;
use crate::show::table;
use crate::show::terminal::Terminal;

/// At most this many past events are listed for people.
const EVENTS_MAX: usize = 50;

const REPORT_PATH: &str = "/v1/report?events=true";

/// With `--node`, `--follow` asks for the view at this interval.
const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The flags of `headcount events`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Prints events as they happen, until Ctrl-C. With --node, it polls twice a second, and misses
    /// shorter changes
    #[arg(long, short)]
    follow: bool,

    /// Prints one JSON document per line
    #[arg(long)]
    json: bool,
}

/// Prints what happened to the members lately, or what happens from now on.
///
/// # Errors
/// The source does not answer.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let show = |data: &str| show(data, &source, args.json);
    match &source {
        _ if !args.follow => past(&source, args.json).await,
        Source::Agent(agent) => follow(agent, "/v1/events", show).await,
        Source::Node(node) => poll(node, show).await,
    }
}

/// Prints the view of a node, and then its changes. Waits for a node that restarts.
async fn poll(
    node: &NodeClient,
    show: impl Fn(&str) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let unix_ms = || SystemTime::UNIX_EPOCH.elapsed().map_or(0, |time| time.as_millis() as u64);
    let mut before = Polled::of(node).await?;
    let snapshot =
        json!({"at_ms": unix_ms(), "event": "snapshot", "missed": 0, "view": before.view});
    show(&snapshot.to_string())?;
    let mut lost_at: Option<Instant> = None;
    loop {
        output::stop_if_closed()?;
        sleep(POLL_INTERVAL).await;
        match Polled::of(node).await {
            Ok(after) => {
                for event in after.events_since(&before, unix_ms()) {
                    show(&event.to_string())?;
                }
                (before, lost_at) = (after, None);
            }
            Err(Failure::NoAnswer(_)) if lost_at.is_none() => {
                output::note("the node does not answer; trying again");
                lost_at = Some(Instant::now());
            }
            Err(Failure::NoAnswer(_)) if lost_at.is_some_and(|at| at.elapsed() < RETRY_FOR) => {}
            Err(failure) => return Err(failure),
        }
    }
}

/// The part of a report that has the events.
#[derive(Deserialize)]
struct Report {
    members: Vec<MemberReport>,
    /// The number of events that the agent has left out.
    #[serde(default)]
    earlier_events: usize,
}

/// An event of the past.
struct Past<'a> {
    at_ms: u64,
    name: &'a str,
    event: String,
    /// The member as it is now, if it is still listed.
    member: Option<&'a MemberView>,
    /// Whether the member has been down since this event.
    is_down: bool,
    /// The reason of a failure.
    accusation: Option<AccusationView>,
}

impl<'a> Past<'a> {
    /// The events of all members and leaders, oldest first.
    fn all(
        report: &'a Report,
        failures: &[FailureView],
        leaders: &'a [LeaderView],
        view: &'a View,
    ) -> Vec<Past<'a>> {
        let members: BTreeMap<_, _> = view.members.iter().map(|it| (&it.name, it)).collect();
        let failures: BTreeMap<_, _> =
            failures.iter().map(|it| ((&it.name, it.at_ms), it)).collect();

        let mut all = Vec::new();
        for history in &report.members {
            let name = &history.name;
            let member = members.get(&history.name).copied();
            let last_failure = history.events.iter().rposition(|event| event.event == "failed");
            for (index, event) in history.events.iter().enumerate() {
                let down =
                    member.filter(|it| State::of(it) == State::Down && last_failure == Some(index));
                let failure =
                    failures.get(&(name, event.at_ms)).filter(|_| event.event == "failed");
                let recorded = failure.map(|failure| AccusationView {
                    by: None,
                    reason: Some(failure.reason.clone()),
                    last_ack_s: Some(failure.last_ack_s),
                    confirmed_by: Vec::new(),
                });
                all.push(Past {
                    at_ms: event.at_ms,
                    name,
                    event: event.event.clone(),
                    member,
                    is_down: down.is_some(),
                    accusation: recorded.or_else(|| down?.accusation.clone()),
                });
            }
        }

        all.extend(leaders.iter().map(|leader| Past {
            at_ms: leader.since_ms,
            name: &leader.member,
            event: format!("leads {}", leader.group),
            member: None,
            is_down: false,
            accusation: None,
        }));
        all.sort_by_key(|past| (past.at_ms, past.name));
        all
    }

    fn text(&self) -> String {
        let in_words =
            |why| self.member.map_or_else(|| reason(why), |member| reason_of(member, why));
        match self.accusation.as_ref().map(in_words) {
            Some(reason) => format!("{}: {reason}", self.event),
            // Unlike after `headcount forget`, the member may still be missing.
            None if self.event == "forgotten" => "no longer gossiped".to_owned(),
            None => self.event.clone(),
        }
    }

    fn document(&self) -> Value {
        let Past { at_ms, name, event, .. } = self;
        let down = self.member.filter(|_| self.is_down);
        let member = down.map_or_else(|| json!({ "name": name }), |member| json!(member));
        let text = format!("{name} {}", self.text());
        let mut document =
            json!({ "event": event, "at_ms": at_ms, "text": text, "member": member });
        if let Some(reason) = self.accusation.as_ref().and_then(|it| it.reason.as_deref()) {
            document["reason"] = reason.into();
        }
        document
    }
}

async fn past(source: &Source, as_json: bool) -> Result<(), Failure> {
    let view = source.view_for_text().await?;
    let (report, failures, leaders): (Report, Vec<FailureView>, Vec<LeaderView>) = match source {
        Source::Agent(agent) => (
            match as_json {
                true => agent.get(REPORT_PATH).await?,
                false => agent.get(&format!("{REPORT_PATH}&last={EVENTS_MAX}")).await?,
            },
            agent.get("/v1/failures").await?,
            agent.get("/v1/leaders").await?,
        ),
        Source::Node(node) => {
            let history = node.history(None).await?;
            let report = Report { members: history.report.members, earlier_events: 0 };
            (report, history.failures, Vec::new())
        }
    };

    let events = Past::all(&report, &failures, &leaders, &view);
    if as_json {
        return events.iter().try_for_each(|past| output::line(&past.document().to_string()));
    }

    let terminal = Terminal::now();
    output::line(&heading(&view, &terminal))?;
    let left_out = events.len().saturating_sub(EVENTS_MAX);
    let earlier = left_out + report.earlier_events;
    if earlier > 0 {
        let events = plural(earlier as u64, "event");
        output::line(&format!("{events} before these: add --json"))?;
    }

    let rows = events.iter().skip(left_out);
    let rows = rows.map(|past| {
        let event =
            if past.event == "failed" { State::Down.cell(past.text()) } else { past.text().into() };
        vec![moment(past.at_ms).into(), past.name.into(), event]
    });
    let titles = ["time", "member", "event"].map(table::Cell::from).to_vec();
    output::line(&table::fit_cells(
        &[titles].into_iter().chain(rows).collect::<Vec<_>>(),
        &terminal,
    ))
}

fn show(data: &str, source: &Source, as_json: bool) -> Result<(), Failure> {
    if as_json {
        return output::line(data);
    }
    let event: Value = serde_json::from_str(data).unwrap_or_default();
    let terminal = Terminal::now();
    let at = moment(event["at_ms"].as_u64().unwrap_or_default());
    if let Ok(mut view) = serde_json::from_value::<View>(event["view"].clone()) {
        source.suggest_in(&mut view);
        if let Some(missed @ 1..) = event["missed"].as_u64() {
            output::line(&format!("{at}  {} missed", plural(missed, "event")))?;
        }
        return output::line(&heading(&view, &terminal));
    }
    let text = event["text"].as_str().unwrap_or_default();
    output::line(&terminal.wrap(&format!("{at}  {text}"), at.len() + 2))
}
