//! Checks a withheld copy of the maps against the horizons of the peers.

use std::cmp::Reverse;
use std::collections::BTreeSet;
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
    /// A peer is still reading its own copy, which may be newer, or only some peers have replied.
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
    let Some((before_ms, witnesses)) = witnesses(horizons) else { return Verdict::NoAnswer };
    let is_current = before_ms <= saved_ms;
    let is_own_horizon = witnesses.iter().any(|it| it.told_ms.is_none());
    // This node has its own horizon from the source, so a current copy needs no reply from there.
    let needs_source = awaits_source && !(is_own_horizon && is_current);
    if waits && (needs_source || has_reader) {
        return Verdict::TooEarly;
    }
    if is_current {
        return Verdict::Outdated(Vec::new());
    }
    match lacked_by_all(&store, before_ms, &witnesses).await {
        Some(ids) => Verdict::Outdated(ids),
        None if is_patient && witnesses.len() > 1 => Verdict::TooEarly,
        None => Verdict::NoAnswer,
    }
}

/// The latest horizon, and the peers that must all lack an entry from before it. A peer that has told
/// its horizon is enough. One that has told none may be empty, and would then lack every entry.
fn witnesses<Peer>(mut horizons: Vec<Horizon<Peer>>) -> Option<(u64, Vec<Horizon<Peer>>)> {
    horizons.sort_by_key(|it| Reverse((it.before_ms, it.has_data)));
    let &Horizon { before_ms, told_ms, .. } = horizons.first()?;
    match told_ms {
        Some(_) => horizons.truncate(1),
        None => horizons.retain(|it| it.has_data || it.told_ms.is_none()),
    }
    Some((before_ms, horizons))
}

async fn lacked_by_all(store: &Store, before_ms: u64, witnesses: &[Horizon]) -> Option<Vec<u64>> {
    let (first, others) = witnesses.split_first()?;
    let mut ids = lacked(store, before_ms, first).await?;
    for witness in others {
        if ids.is_empty() {
            break;
        }
        let also: BTreeSet<u64> = lacked(store, before_ms, witness).await?.into_iter().collect();
        ids.retain(|id| also.contains(id));
    }
    Some(ids)
}

async fn ask_with_horizon(store: &Store, peer: &Member, request: Message) -> Option<Message> {
    store.ask(peer.id(), Message { horizon_ms: Some(0), ..request }).await
}

/// The ids of the withheld entries from before the horizon, of which a peer has no version.
async fn lacked(
    store: &Store,
    before_ms: u64,
    Horizon { peer, told_ms, .. }: &Horizon,
) -> Option<Vec<u64>> {
    let Some(mut entries) = HandOver::of_withheld(&store.lock(), before_ms) else {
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
    fn a_peer_that_tells_no_horizon_does_not_decide_alone() {
        let silent = |peer| Horizon { peer, before_ms: 9, told_ms: None, has_data: false };
        let told =
            |peer, ms, has_data| Horizon { peer, before_ms: ms, told_ms: Some(ms), has_data };
        let names = |horizons: Vec<Horizon<&'static str>>| {
            let (before_ms, witnesses) = witnesses(horizons).unwrap();
            (before_ms, witnesses.into_iter().map(|it| it.peer).collect::<Vec<_>>())
        };

        assert_eq!(names(vec![silent("a"), silent("b")]), (9, vec!["a", "b"]));
        let mixed = vec![told("full", 5, true), told("empty", 0, false), silent("a")];
        assert_eq!(names(mixed), (9, vec!["a", "full"]));
        assert_eq!(names(vec![silent("a"), told("later", 12, false)]), (12, vec!["later"]));
    }
}
