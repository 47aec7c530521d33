//! Checks a withheld copy of the maps against the horizons of the peers.

use std::time::Duration;

use headcount_store::{HandOver, Item, Message};
use headcount_swim::{Found, Member};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout_at};

use crate::store::Store;

/// This many peers are asked.
const PEERS: usize = 8;

/// After the first reply, the other peers get this long, plus twice the time of that reply.
const LATE_REPLY_TIME: Duration = Duration::from_secs(2);

/// The same, once a running cluster has replied. Its members agree on their horizon.
const LATE_REPLY_TIME_IN_CLUSTER: Duration = Duration::from_millis(50);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The entries with these ids may have been deleted. All others can be released.
    Outdated(Vec<u64>),
    /// A peer is still reading its own copy, which may be newer.
    TooEarly,
    NoAnswer,
}

/// What a peer has replied.
struct Horizon<Peer = Member> {
    peer: Peer,
    before_ms: u64,
    /// `None` if the peer runs release 0.2.0.
    told_ms: Option<u64>,
    has_data: bool,
}

/// `is_patient`: whether to wait for a peer that may know better than those that have replied.
pub(super) async fn check(store: Store, is_patient: bool) -> Verdict {
    let (source, saved_ms, own_ms) = {
        let store = store.lock();
        let source = store.catch_up_source().filter(|_| store.has_caught_up());
        // Release 0.2.0 tells no horizon, but this node has fetched the cluster's tombstones.
        (source, store.saved_ms(), source.map_or(0, |_| store.horizon_ms()))
    };
    let mut peers = store.nearest_peers();
    peers.sort_by_key(|peer| Some(peer.id()) != source);
    let mut awaits_source = peers.first().is_some_and(|peer| Some(peer.id()) == source);
    let ask = |peer: Member| {
        let store = store.clone();
        async move { Some((ask_with_horizon(&store, &peer, Message::default()).await?, peer)) }
    };
    let mut requests: JoinSet<_> = peers.into_iter().take(PEERS).map(ask).collect();

    let began = Instant::now();
    let mut deadline: Option<Instant> = None;
    let (mut horizons, mut has_reader, mut has_cluster) = (Vec::new(), false, false);
    loop {
        // The link bounds each request.
        let next = match deadline {
            Some(deadline) => timeout_at(deadline, requests.join_next()).await.unwrap_or(None),
            None => requests.join_next().await,
        };
        let Some(next) = next else { break };
        let Ok(Some((reply, peer))) = next else { continue };

        let is_source = Some(peer.id()) == source;
        awaits_source &= !is_source;
        has_reader |= reply.more;
        let shares_horizon = reply.horizon_ms.is_none() && is_source;
        has_cluster |=
            store.found() == Found::RunningCluster && (reply.is_complete || shares_horizon);
        let late = if has_cluster { LATE_REPLY_TIME_IN_CLUSTER } else { LATE_REPLY_TIME };
        let end = Instant::now() + late + began.elapsed() * 2;
        deadline = Some(deadline.map_or(end, |deadline| deadline.min(end)));
        let before_ms = reply.horizon_ms.unwrap_or(own_ms);
        let has_data = reply.is_complete || is_source;
        horizons.push(Horizon { peer, before_ms, told_ms: reply.horizon_ms, has_data });
    }

    let waits = is_patient && !has_cluster;
    match latest(horizons) {
        None => Verdict::NoAnswer,
        Some(_) if waits && awaits_source => Verdict::NoAnswer,
        Some(_) if waits && has_reader => Verdict::TooEarly,
        Some(latest) if latest.before_ms <= saved_ms => Verdict::Outdated(Vec::new()),
        Some(latest) => lacked(&store, &latest).await.map_or(Verdict::NoAnswer, Verdict::Outdated),
    }
}

/// The horizon that decides. A peer that has told none may be empty, and would then lack every entry.
/// It only counts if no peer that has the data has replied.
fn latest<Peer>(horizons: Vec<Horizon<Peer>>) -> Option<Horizon<Peer>> {
    let any_has_data = horizons.iter().any(|horizon| horizon.has_data);
    horizons
        .into_iter()
        .filter(|horizon| horizon.has_data || horizon.told_ms.is_some() || !any_has_data)
        .max_by_key(|horizon| (horizon.before_ms, horizon.has_data))
}

async fn ask_with_horizon(store: &Store, peer: &Member, request: Message) -> Option<Message> {
    store.ask(peer.id(), Message { horizon_ms: Some(0), ..request }).await
}

/// The ids of the withheld entries from before a peer's horizon, of which it has no version.
async fn lacked(
    store: &Store,
    Horizon { peer, before_ms, told_ms, .. }: &Horizon,
) -> Option<Vec<u64>> {
    let Some(mut entries) = HandOver::of_withheld(&store.lock(), *before_ms) else {
        return Some(Vec::new());
    };
    // A peer that has restarted since its first reply may lack everything.
    let ask = async |request| {
        let reply = ask_with_horizon(store, peer, request).await?;
        let life = store.inner.shared.member(peer.name().as_str())?.life();
        (life.instance == peer.life().instance && reply.horizon_ms >= *told_ms).then_some(reply)
    };
    let comparison = store.lock().comparison();
    let reply = ask(comparison).await?;
    entries.skip_equal(&mut store.lock(), &reply);

    let mut ids = Vec::new();
    loop {
        let Some(request) = entries.next_request(&store.lock(), None) else { return Some(ids) };
        let absent = ask(request).await?.held.into_iter().filter(|held| held.revision == 0);
        ids.extend(
            absent.map(|held| held.item).filter(|it| matches!(it, Item::Entry(_))).map(Item::id),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_that_tells_no_horizon_only_decides_if_no_peer_with_the_data_has_replied() {
        let silent = || Horizon { peer: "silent", before_ms: 9, told_ms: None, has_data: false };
        let source = || Horizon { peer: "source", before_ms: 5, told_ms: Some(5), has_data: true };
        let later = Horizon { peer: "later", before_ms: 7, told_ms: Some(7), has_data: false };

        assert_eq!(latest(vec![silent(), source()]).unwrap().peer, "source");
        assert_eq!(latest(vec![silent(), source(), later]).unwrap().peer, "later");
        assert_eq!(latest(vec![silent()]).unwrap().peer, "silent");
    }
}
