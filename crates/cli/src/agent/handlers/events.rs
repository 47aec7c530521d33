//! `GET /v1/events`: what happens, as server-sent events.
//!
//! The snapshot and the events give a client the member list. The event `missing` adds a member
//! that had failed before this agent learned of it. A failed member stays listed for
//! `--missing-ttl`, whether that ends before or after the event `forgotten`. Only the event
//! `removed` ends the listing.
//!
//! The event `leader` has the fields `group` and `leader`. The event `doubt_changed` has the
//! agent's new doubt, or `null`, in the field `doubt`. The snapshot lacks that field.

use std::sync::Arc;
use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::Response;
use headcount::internal::ViewInternals;
use headcount::view::{MemberView, View};
use headcount::{Event, Events, Node};
use headcount_lead::{Leader, LeaderChanges};
use serde::Serialize;
use serde_json::json;
use tokio::sync::watch;

use super::App;
use super::error::Refusal;
use super::feed::{CHANGES_KEPT, Changes, EventId, Source, unix_ms};
use super::pieces::Pieces;
use super::read::{RecentQuery, failed_within};
use crate::api::leaders::LeaderView;

/// Events that only answer this agent's own requests. Clients do not get them.
const NOT_SENT: [&str; 4] = ["snapshot", "seed", "census", "departed"];

/// An event of the node, as a document.
pub(super) struct Change {
    name: &'static str,
    json: Arc<str>,
}

/// What happens in the cluster, as server-sent events. The first is a snapshot of the view
#[utoipa::path(
    get,
    path = "/v1/events",
    params(RecentQuery, ("Last-Event-ID" = Option<String>, Header, description = "Continues after this event")),
    responses((status = 200, body = String, content_type = "text/event-stream"))
)]
pub(super) async fn events(
    State(app): State<Arc<App>>,
    Query(query): Query<RecentQuery>,
    headers: HeaderMap,
) -> Result<Response, Refusal> {
    let source =
        NodeEvents { node: app.node.clone(), failed_within: failed_within(query.failed_within)? };
    app.events.follow(&app, &headers, source)
}

struct NodeEvents {
    node: Node,
    /// Applies to snapshots.
    failed_within: Duration,
}

#[derive(Serialize)]
struct Snapshot {
    at_ms: u64,
    event: &'static str,
    missed: u64,
    view: View,
}

impl Source for NodeEvents {
    type Change = Change;

    fn record(&self, changes: watch::Sender<Changes<Change>>) {
        tokio::spawn(record(self.node.clone(), self.node.events(), changes));
    }

    fn snapshot(&self, event: EventId, missed: u64) -> Pieces {
        let (view, members) = View::with_lazy_members(&self.node, self.failed_within);
        let text =
            serde_json::to_string(&Snapshot { at_ms: unix_ms(), event: "snapshot", missed, view });
        // Fails only for a map whose keys are no strings, and there is none.
        let text = text.unwrap_or_default();
        // The quotes of the field's name occur in no string, where they would be escaped.
        let (before, after) = text.split_once(r#""members":[]"#).unwrap_or_default();
        event.with_array(Some("snapshot"), (&format!(r#"{before}"members":"#), after), members)
    }

    fn change(&self, event: EventId, Change { name, json }: &Change) -> Pieces {
        event.with_json(Some(name), json)
    }
}

/// Records changes until the node stops. Each becomes a document once, whatever the number of
/// readers.
async fn record(node: Node, events: Events, changes: watch::Sender<Changes<Change>>) {
    let mut leaders = LeaderChanges::new(&node);
    let record_leaders = async {
        while let Some((group, leader)) = leaders.next().await {
            let change = leader_change(&group, leader);
            changes.send_modify(|changes| changes.push(change));
        }
    };
    tokio::join!(record_events(&node, events, &changes), record_leaders);
}

async fn record_events(node: &Node, mut events: Events, changes: &watch::Sender<Changes<Change>>) {
    while let Some(event) = events.next().await {
        let mut batch = vec![event];
        batch.extend(std::iter::from_fn(|| events.try_next()).take(CHANGES_KEPT - 1));
        let mut members = MemberView::of_events(node, &batch).into_iter();
        let at_ms = unix_ms();
        let documents: Vec<_> = batch
            .iter()
            .map(|event| match event {
                Event::Missing(name) => (event, MemberView::of(node, name.as_str())),
                _ => (event, event.member().and_then(|_| members.next())),
            })
            .filter(|(event, _)| !NOT_SENT.contains(&event.name()))
            .map(|(event, member)| (event, document(event, member, at_ms)))
            .collect();
        changes.send_modify(|changes| {
            for (event, json) in documents {
                match event {
                    Event::Gap { missed, .. } => changes.skip(*missed),
                    _ => changes.push(Change { name: event.name(), json }),
                }
            }
        });
    }
}

fn leader_change(group: &str, leader: Option<Leader>) -> Change {
    let text = match &leader {
        Some(Leader { member, token, .. }) => format!("{member} leads {group} with token {token}"),
        None => format!("nobody leads {group}"),
    };
    let name = "leader";
    let leader = leader.map(LeaderView::from);
    let document = json!({
        "event": name, "at_ms": unix_ms(), "text": text, "group": group, "leader": leader, "member": null,
    });
    Change { name, json: document.to_string().into() }
}

fn document(event: &Event, member: Option<MemberView>, at_ms: u64) -> Arc<str> {
    let mut document = json!(event);
    document["at_ms"] = at_ms.into();
    document["text"] = event.to_string().into();
    document["member"] = json!(member);
    if let Event::Suspected(member) | Event::Failed(member) = event
        && let Some(evidence) = member.evidence()
    {
        document["reason"] = evidence.reason.as_str().into();
    }
    document.to_string().into()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use headcount::Serving;
    use headcount::testing::Cluster;
    use serde_json::Value;
    use tokio::time::sleep;

    use super::*;

    const NAMES: [&str; 6] = ["n0", "n1", "n2", "n3", "n4", "n5"];
    const SECOND: Duration = Duration::from_secs(1);

    /// The last state of each member in these documents.
    fn mirror(members: impl IntoIterator<Item = Value>) -> BTreeMap<String, [Value; 5]> {
        let state = |it: &Value| {
            ["status", "address", "tags", "zone", "serving"].map(|key| it[key].clone())
        };
        members
            .into_iter()
            .filter(Value::is_object)
            .map(|it| (it["name"].to_string(), state(&it)))
            .collect()
    }

    fn listed(node: &Node) -> Vec<Value> {
        node.members().iter().map(|member| json!(member)).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_snapshot_is_the_view_in_pieces() {
        let mut cluster = Cluster::new(0);
        for number in 0..150 {
            cluster.add(&format!("n{number}"), |it| it.tag("long", "x".repeat(250))).await;
        }
        cluster.agreement().await;
        let node = cluster.node("n0");
        let source = NodeEvents { node: node.clone(), failed_within: Duration::MAX };
        let pieces = Vec::from_iter(source.snapshot(Changes::<()>::default().event(1), 0));
        assert_eq!(pieces.len(), 2);

        let text = String::from_utf8(pieces.concat()).unwrap();
        let document: Value = serde_json::from_str(text.split_once("data: ").unwrap().1).unwrap();
        assert_eq!(document["view"]["members"], json!(View::of(node).members));
        assert_eq!(document["view"]["node"], "n0");
    }

    #[tokio::test(start_paused = true)]
    async fn the_feed_reports_changes_made_during_cuts_and_stalls() {
        for seed in 0..3 {
            let mut cluster = Cluster::new(seed);
            for name in NAMES {
                cluster.add(name, |it| it).await;
            }
            cluster.agreement().await;
            let follow = |node: &Node| {
                let (recorder, changes) = watch::channel(Changes::default());
                NodeEvents { node: node.clone(), failed_within: Duration::ZERO }.record(recorder);
                (node.clone(), listed(node), changes)
            };
            let feeds: Vec<_> = cluster.nodes().map(follow).collect();
            let compare = || {
                for (node, snapshot, changes) in &feeds {
                    let changes = changes.borrow();
                    let reported = |only: Option<&str>| {
                        let all = (1..).map_while(|number| changes.get(number));
                        let chosen = all.filter(|it| only.is_none_or(|name| it.name == name));
                        let members = chosen.map(|change| {
                            serde_json::from_str::<Value>(&change.json).unwrap()["member"].take()
                        });
                        mirror(snapshot.iter().cloned().chain(members))
                    };
                    let actual = mirror(listed(node));
                    assert_eq!(reported(None), actual, "seed {seed}, {}", node.name());
                    // Other events also carry the attributes, and would hide a missing update.
                    for (name, [_status, attributes @ ..]) in reported(Some("updated")) {
                        assert_eq!(attributes, actual[&name][1..], "seed {seed}, {}", node.name());
                    }
                }
            };
            for name in &NAMES[1..] {
                cluster.cut([name], NAMES);
                if *name == "n5" {
                    cluster.freeze("n0").await;
                }
                sleep(SECOND * 3 / 2).await;
                cluster.node(name).set_serving(Serving::Draining).await.unwrap();
                cluster.node(name).set_tag("port", "1").await.unwrap();
                sleep(SECOND * 3 / 2).await;
                cluster.heal();
                cluster.thaw("n0");
                sleep(SECOND * 6).await;
                compare();
            }
            cluster.node("n4").leave(SECOND).await;
            sleep(SECOND).await;
            compare();
        }
    }
}
