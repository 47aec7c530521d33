//! Follows an agent, and publishes the selection of its last view that can be trusted.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use headcount::view::View;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::alone::{self, KeptPeers};
use super::ended::{EndedPeers, KeptSelection};
use super::evicted::Evicted;
use super::fail_open::{AgentInfo, Exceptions, FailOpen};
use super::recent::RecentViews;
use super::restarts::Restarts;
use super::selection::{Selection, Selector};
use super::trust::Trust;
use crate::api::change::ParametersView;
use crate::assessment::is_alone_by_network_fault;
use crate::assessment::{Absence, absent_for};
use crate::client::Agent;
use crate::client::stream::Stream;
use crate::failure::Failure;
use crate::runner::log::Condition;
use crate::show::format::plural;

/// Time between attempts while the agent is absent or untrusted, or members are held. These may end
/// without an event.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// The view is read this often even without events.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Upper limit of the pause between two reads of the view.
const PAUSE_MAX: Duration = Duration::from_millis(500);

/// A message names at most this many members.
const NAMES_MAX: usize = 5;

#[derive(Clone)]
pub(super) struct Latest {
    pub(super) selection: Arc<Selection>,
    pub(super) changed_at: Instant,
}

/// `None` until the first view. It is marked as changed only if the selection differs.
pub(super) type Selections = watch::Receiver<Option<Latest>>;

pub(super) fn start(
    agent: Agent,
    selector: Selector,
    handled: watch::Receiver<BTreeSet<String>>,
    has_earlier_file: bool,
) -> Selections {
    let (sender, receiver) = watch::channel(None);
    tokio::spawn(async move {
        let event = Notify::new();
        tokio::join!(
            read_events(&agent, &event),
            read_views(&agent, &event, selector, handled, sender, has_earlier_file)
        );
    });
    receiver
}

async fn read_events(agent: &Agent, event: &Notify) {
    loop {
        if let Ok(mut stream) = Stream::open(agent, "/v1/events?failed_within=0s", None).await {
            while stream.next().await.is_some() {
                event.notify_one();
            }
        }
        // The next read logs why the agent is absent. If it only has too many readers, this turns
        // into polling.
        event.notify_one();
        sleep(RETRY_INTERVAL).await;
    }
}

async fn read_views(
    agent: &Agent,
    event: &Notify,
    selector: Selector,
    handled: watch::Receiver<BTreeSet<String>>,
    sender: watch::Sender<Option<Latest>>,
    has_earlier_file: bool,
) {
    let mut waiting = Condition::default();
    let mut addresses = Condition::default();
    let (mut holding, mut failing) = (Condition::default(), Condition::default());
    let mut trust = Trust::new(selector.unreachable_as_failed);
    let mut fail_open = FailOpen::default();
    let mut views = RecentViews::default();
    let mut kept_peers = KeptPeers::default();
    let mut keeping = Condition::default();
    let mut kept_selection: Option<KeptSelection> = None;
    let mut evicted = Evicted::default();
    let (mut restarts, mut restarting) = (Restarts::default(), Condition::default());

    loop {
        let begun = Instant::now();
        let mut needed = handled.borrow().clone();
        needed.extend(trust.peers().cloned());
        needed.extend(sender.borrow().iter().flat_map(|it| it.selection.members.keys().cloned()));
        let mut read = read_view(agent, &selector, &mut views, &needed).await;
        if let Ok(Reading { view, .. }) = &mut read {
            restarts.follow(view, begun);
            evicted.follow(agent, view, &needed).await;
        }
        let read = read.map_err(|failure| failure.message().unwrap_or_default().to_owned());

        let read = read.and_then(|read| {
            let Reading { view, is_alone, ended, .. } = &read;
            trust.release(ended);
            kept_peers.release(ended.names());
            if *is_alone
                && has_earlier_file
                && sender.borrow().is_none()
                && alone::keeps_file(view, selector.fails_open)
            {
                return Err(format!(
                    "{} hears none of its peers, so the file stays for up to 10 minutes",
                    view.node
                ));
            }
            trust.check(view, begun).inspect_err(|_| {
                // An untrusted view cannot tell whether the restarting members are over half.
                let ended = ended.without(|name| {
                    selector.fails_open
                        && restarts.contains(name)
                        && !evicted.names().contains(name)
                });
                if let Some(mut rest) =
                    kept_selection.as_mut().and_then(|it| it.update(&ended, view))
                {
                    selector.explain(&mut rest, evicted.names());
                    sender.send_if_modified(|latest| replace(latest, Arc::new(rest), begun));
                }
            })?;
            Ok(read)
        });

        let interval = match read {
            Ok(Reading { mut view, is_alone, gone_peers, agent_info, .. }) => {
                waiting.clear("the agent answers, and its view can be trusted");
                kept_peers.release(&gone_peers);
                let kept = kept_peers.apply(&mut view, is_alone, &selector, begun);
                if !selector.fails_open {
                    report_kept(&mut keeping, &kept);
                }

                let restarted = match selector.fails_open {
                    true => restarts.put_back(&mut view, &selector, evicted.names()),
                    false => Vec::new(),
                };
                report_restarting(&mut restarting, &restarted);

                let kept = [kept, restarted].concat();
                let forgotten = trust.forgotten().filter(|member| !kept.contains(&member.name));
                let mut selection = selector.select(view, forgotten);
                let exceptions = agent_info
                    .map(|agent_info| fail_open.narrow(&mut selection, &agent_info, begun));
                let exceptions = exceptions.unwrap_or_default();
                selector.explain(&mut selection, evicted.names());
                report_addresses(&mut addresses, &selection.without_address);
                report_exceptions(&mut holding, &mut failing, &exceptions);
                let selection = Arc::new(selection);
                kept_selection = Some(KeptSelection::new(selection.clone()));
                sender.send_if_modified(|latest| replace(latest, selection, begun));
                if exceptions.held.is_empty() && kept.is_empty() {
                    POLL_INTERVAL
                } else {
                    RETRY_INTERVAL
                }
            }
            Err(problem) => {
                waiting.report(format!("waiting: {problem}"));
                RETRY_INTERVAL
            }
        };

        // The view of a large cluster is expensive, so the agent spends at most half of its time on
        // it.
        sleep(begun.elapsed().min(PAUSE_MAX)).await;
        let _ = timeout(interval, event.notified()).await;
    }
}

/// The answers of the agent.
struct Reading {
    view: View,
    /// Never true for a `watch` that is meant to report failures.
    is_alone: bool,
    /// The peers that the agent has stopped expecting. Failing open may still hold them.
    gone_peers: BTreeSet<String>,
    ended: EndedPeers,
    /// Only for a `watch` that fails open.
    agent_info: Option<AgentInfo>,
}

async fn read_view(
    agent: &Agent,
    selector: &Selector,
    views: &mut RecentViews,
    needed: &BTreeSet<String>,
) -> Result<Reading, Failure> {
    let selects_down = selector.filter.has_status() && selector.filter.admits_down();
    let view: View = match selects_down {
        true => agent.get("/v1/view").await?,
        false => views.read(agent, needed).await?,
    };
    let is_alone =
        is_alone_by_network_fault(&view) && !selects_down && !selector.unreachable_as_failed;

    let ended = EndedPeers::new(&view.absent_peers, &view, selects_down);
    let mut gone_peers: BTreeSet<_> =
        view.doubt.iter().flat_map(|it| it.gone_peers.clone()).collect();
    if !selector.fails_open {
        gone_peers.extend(absent_for(&[Absence::Refused], &view.absent_peers).cloned());
        return Ok(Reading { view, is_alone, gone_peers, ended, agent_info: None });
    }

    let ParametersView { detection_time_s, .. } = agent.get("/v1/parameters").await?;
    let detection_time = Duration::from_millis(u64::from((detection_time_s * 1e3) as u32));
    let path = format!("/v1/proven-dead?{}", views.query());
    let mut proven_dead: Vec<String> = agent.get(&path).await?;
    proven_dead
        .extend(view.members.iter().filter(|it| ended.contains(it)).map(|it| it.name.clone()));
    Ok(Reading {
        view,
        is_alone,
        gone_peers,
        ended,
        agent_info: Some(AgentInfo { detection_time, proven_dead, is_alone }),
    })
}

/// Returns whether the selection has changed.
fn replace(latest: &mut Option<Latest>, selection: Arc<Selection>, read_at: Instant) -> bool {
    let same = latest.take().filter(|old| old.selection.is_equivalent(&selection));
    let changed_at = same.as_ref().map_or(read_at, |old| old.changed_at);
    *latest = Some(Latest { selection, changed_at });
    same.is_none()
}

fn report_addresses(condition: &mut Condition, names: &[String]) {
    if names.is_empty() {
        return condition.clear("every matching member has a valid address");
    }
    condition.report(format!(
        "leaving out {}: the tag of --address-tag is missing or invalid, or has a loopback address of another \
         host; set it to IP:PORT or :PORT",
        members(names)
    ));
}

fn report_kept(keeping: &mut Condition, names: &[String]) {
    match names {
        [] => keeping.clear("no silent member is kept any more"),
        names => keeping.report(format!(
            "keeping {} for up to 10 minutes: the agent has lost contact with all its peers; run `headcount doctor`",
            members(names)
        )),
    }
}

fn report_restarting(restarting: &mut Condition, names: &[String]) {
    match names {
        [] => restarting.clear("no restarting member is kept any more"),
        names => restarting.report(format!(
            "keeping {} for up to a minute (--fail-open): most agents restart together",
            members(names)
        )),
    }
}

fn report_exceptions(holding: &mut Condition, failing: &mut Condition, exceptions: &Exceptions) {
    match &exceptions.held[..] {
        [] => holding.clear("no member is held any more"),
        names => holding.report(format!(
            "holding {} for up to 10 minutes (--fail-open): the silence may be a network partition; run \
             `headcount health`",
            members(names)
        )),
    }
    match &exceptions.failing[..] {
        [] => failing.clear("no member with a failing check is listed any more"),
        names => failing.report(format!(
            "no member serves, so listing {} with a failing check (--fail-open)",
            members(names)
        )),
    }
}

/// For example `2 members (a, b)`.
fn members(names: &[String]) -> String {
    let shown = names[..names.len().min(NAMES_MAX)].join(", ");
    let more = if names.len() > NAMES_MAX { ", ..." } else { "" };
    format!("{} ({shown}{more})", plural(names.len() as u64, "member"))
}
