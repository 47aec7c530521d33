//! Polls the node on behalf of all open pages. While none is open, the node is not asked.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::Instant;

use crate::agent::handlers::links::Links;
use crate::client::changes::Polled;
use crate::client::node::NodeClient;

/// An answer serves all pages for this time.
pub(super) const CACHE_TTL: Duration = Duration::from_millis(500);

/// The view of the node, or why there is none.
type Answer = Result<Arc<Polled>, String>;

pub(super) struct Poller {
    pub(super) node: NodeClient,
    pub(super) links: Links,
    /// The lock makes simultaneous requests share one answer.
    last: Mutex<Option<(Instant, Answer)>>,
}

impl Poller {
    pub(super) fn new(node: NodeClient) -> Poller {
        Poller { node, links: Links::default(), last: Mutex::default() }
    }

    pub(super) async fn view(&self) -> Answer {
        let mut last = self.last.lock().await;
        if let Some((_, answer)) = last.as_ref().filter(|(at, _)| at.elapsed() < CACHE_TTL) {
            return answer.clone();
        }
        let answer = Polled::of(&self.node).await.map(Arc::new);
        let answer = answer.map_err(|failure| failure.message().unwrap_or_default().to_owned());
        *last = Some((Instant::now(), answer.clone()));
        answer
    }
}
