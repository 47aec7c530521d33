//! Follows an agent, and publishes the selection of its last view that can be trusted.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::time::{Instant, sleep, timeout};

use super::log::Condition;
use super::selection::{Selection, Selector};
use super::trust::Trust;
use crate::client::Agent;
use crate::client::stream::Stream;
use crate::show::format::plural;

/// Time between attempts while the agent is absent or in doubt. The end of a doubt may have no event.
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

pub(super) fn start(agent: Agent, selector: Selector) -> Selections {
    let (sender, receiver) = watch::channel(None);
    tokio::spawn(async move {
        let event = Notify::new();
        tokio::join!(read_events(&agent, &event), read_views(&agent, &event, selector, sender));
    });
    receiver
}

async fn read_events(agent: &Agent, event: &Notify) {
    loop {
        if let Ok(mut stream) = Stream::open(agent, "/v1/events", None).await {
            while stream.next().await.is_some() {
                event.notify_one();
            }
        }
        // The next read logs why the agent is absent. If it only has too many readers, this turns into polling.
        event.notify_one();
        sleep(RETRY_INTERVAL).await;
    }
}

async fn read_views(
    agent: &Agent,
    event: &Notify,
    selector: Selector,
    sender: watch::Sender<Option<Latest>>,
) {
    let (mut waiting, mut addresses) = (Condition::default(), Condition::default());
    let mut trust = Trust::default();
    loop {
        let begun = Instant::now();
        let view = agent.get("/v1/view").await;
        let view = view.map_err(|failure| failure.message().unwrap_or_default().to_owned());
        let interval = match view.and_then(|view| trust.check(&view, begun).map(|()| view)) {
            Ok(view) => {
                waiting.clear("the agent answers, and is part of its cluster");
                let selection = selector.select(view, trust.forgotten());
                report_addresses(&mut addresses, &selection.without_address);
                sender.send_if_modified(|latest| replace(latest, selection, begun));
                POLL_INTERVAL
            }
            Err(problem) => {
                waiting.report(format!("waiting: {problem}"));
                RETRY_INTERVAL
            }
        };
        // The view of a large cluster is expensive, so the agent spends at most half of its time on it.
        sleep(begun.elapsed().min(PAUSE_MAX)).await;
        let _ = timeout(interval, event.notified()).await;
    }
}

/// Returns whether the selection has changed.
fn replace(latest: &mut Option<Latest>, selection: Selection, read_at: Instant) -> bool {
    let same = latest.take().filter(|old| old.selection.is_equivalent(&selection));
    let changed_at = same.as_ref().map_or(read_at, |old| old.changed_at);
    *latest = Some(Latest { selection: Arc::new(selection), changed_at });
    same.is_none()
}

fn report_addresses(condition: &mut Condition, names: &[String]) {
    if names.is_empty() {
        return condition.clear("every matching member has a valid address");
    }
    condition.report(format!(
        "leaving out {} ({}{}): the tag of --address-tag is missing or invalid; set it to IP:PORT or :PORT",
        plural(names.len() as u64, "member"),
        names[..names.len().min(NAMES_MAX)].join(", "),
        if names.len() > NAMES_MAX { ", ..." } else { "" },
    ));
}
