//! The page's stream of events, made from the differences between successive views. A change that is undone between
//! two polls is not seen.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::State;
use axum::response::IntoResponse;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures_util::{StreamExt, stream};
use headcount::view::MemberView;
use serde_json::json;
use tokio::time::sleep;

use super::poll::{CACHE_TTL, Poller};
use crate::agent::handlers::feed::{UNBUFFERED, unix_ms};
use crate::show::state::reason_of;

/// The stream ends when the node does not answer. The page then says so, and connects again.
pub(super) async fn events(State(poller): State<Arc<Poller>>) -> impl IntoResponse {
    let first = poller.view().await.ok();
    let snapshot = json!({"at_ms": unix_ms(), "missed": 0}).to_string();
    let snapshot = Event::default().event("snapshot").data(snapshot);
    let batches = stream::unfold((poller, first), |(poller, before)| async move {
        let before = before?;
        sleep(CACHE_TTL).await;
        let after = poller.view().await.ok()?;
        let batch = changes(&before.members, &after.members);
        Some((stream::iter(batch), (poller, Some(after))))
    });
    let events = stream::iter([snapshot]).chain(batches.flatten());
    (UNBUFFERED, Sse::new(events.map(Ok::<_, Infallible>)).keep_alive(KeepAlive::default()))
}

fn changes(before: &[MemberView], after: &[MemberView]) -> Vec<Event> {
    let before: BTreeMap<&str, &MemberView> = before.iter().map(|it| (&*it.name, it)).collect();
    let at_ms = unix_ms();
    let event = |(index, member): (usize, &MemberView)| {
        let (kind, what) = change(before.get(&*member.name).copied(), member)?;
        let why = member.accusation.as_ref().map(|it| format!(": {}", reason_of(member, it)));
        let text = format!("{} {what}{}", member.name, why.unwrap_or_default());
        let data = json!({"event": kind, "at_ms": at_ms, "text": text, "member": member});
        Some(Event::default().id(format!("{at_ms}-{index}")).event(kind).data(data.to_string()))
    };
    after.iter().enumerate().filter_map(event).collect()
}

/// The name of the event that leads from one record of a member to the next, and its words.
fn change(before: Option<&MemberView>, after: &MemberView) -> Option<(&'static str, &'static str)> {
    let is_updated = |it: &MemberView| it.tags != after.tags || it.serving != after.serving;
    match (before.map(|it| it.status.as_str()), after.status.as_str()) {
        (None | Some("left"), "alive") => Some(("joined", "joined")),
        (Some("failed"), "alive") => Some(("recovered", "returned")),
        (Some(_), "alive") if before.is_some_and(|it| it.generation != after.generation) => {
            Some(("restarted", "restarted"))
        }
        (Some("suspect"), "alive") => Some(("refuted", "refuted the suspicion")),
        (Some("alive"), "alive") if before.is_some_and(is_updated) => {
            Some(("updated", "changed its tags or serving state"))
        }
        (Some(was), is) if was == is => None,
        (_, "suspect") => Some(("suspected", "is suspect")),
        (_, "failed") => Some(("failed", "is down")),
        (_, "left") => Some(("left", "left")),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::member;

    #[test]
    fn each_change_of_a_member_has_its_event() {
        let kind = |before: Option<&str>, after: &MemberView| {
            change(before.map(|status| member("a", status)).as_ref(), after).map(|(kind, _)| kind)
        };
        for (before, after, expected) in [
            (None, "alive", Some("joined")),
            (Some("alive"), "alive", None),
            (Some("alive"), "suspect", Some("suspected")),
            (Some("suspect"), "alive", Some("refuted")),
            (Some("alive"), "failed", Some("failed")),
            (Some("failed"), "failed", None),
            (Some("failed"), "alive", Some("recovered")),
            (Some("alive"), "left", Some("left")),
        ] {
            assert_eq!(kind(before, &member("a", after)), expected, "{before:?} to {after}");
        }
        let restarted = MemberView { generation: 8, ..member("a", "alive") };
        assert_eq!(kind(Some("alive"), &restarted), Some("restarted"));
        let draining = MemberView { serving: "draining".to_owned(), ..member("a", "alive") };
        assert_eq!(kind(Some("alive"), &draining), Some("updated"));
    }
}
