//! `GET /v1/links`: how the members see each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use futures_util::future::BoxFuture;
use headcount::Node;
use headcount::view::{LinkView, MemberView, RemoteDocument, View};
use serde::Serialize;
use tokio::sync::Mutex;
use tokio::time::Instant;
use utoipa::ToSchema;

use super::App;
use super::read::VIEW_DEADLINE;
use crate::assessment::{State as MemberState, is_unreachable};
use crate::client::survey::{Answer, Asker, DOWN_DEADLINE, Survey};

/// At most this many members appear. A larger matrix is too large to read.
const MEMBERS_MAX: usize = 64;

/// An answer serves all clients for this time, so that they cannot load the cluster.
const CACHE_TTL: Duration = Duration::from_secs(5);

/// The last answer. The lock makes simultaneous clients share one round of questions.
#[derive(Default)]
pub(crate) struct Links(Mutex<Option<(Instant, LinksView)>>);

/// How the members see each other, as they say themselves.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub(crate) struct LinksView {
    /// Name of the node that asked.
    node: String,
    /// Number of live members.
    live: usize,
    /// Age of this answer, in seconds.
    age_s: f64,
    /// What each member says.
    reports: Vec<LinkReportView>,
    /// Names of the live members that did not answer.
    silent: Vec<String>,
    /// Whether the views of the members that were asked have converged, in words for people.
    summary: String,
}

/// What one member says of the others.
#[derive(Clone, Debug, Serialize, ToSchema)]
struct LinkReportView {
    /// Name of the member.
    node: String,
    /// Hash of the live members in its view.
    view_id: String,
    /// The other members, those in trouble first.
    links: Vec<SeenView>,
}

/// How one member sees another.
#[derive(Clone, Debug, Serialize, ToSchema)]
struct SeenView {
    /// Name of the other member.
    name: String,
    /// The status that it has in the first one's view. Null if it is unknown there.
    status: Option<String>,
    /// Whether it is alive there, but the first member is known not to reach it.
    unreachable: bool,
    /// Round-trip time of pings, in milliseconds. Null if it was not measured lately.
    latency_ms: Option<f64>,
    /// Mean difference between successive round trips. Null if it was not measured lately.
    jitter_ms: Option<f64>,
    /// Share of the last pings that were lost, 0 to 1. Null without pings.
    loss: Option<f32>,
    /// Number of these pings.
    samples: u32,
}

/// How the members see each other: asks up to 64 of them for their views and links
#[utoipa::path(get, path = "/v1/links", responses((status = 200, body = LinksView)))]
pub(super) async fn links(State(app): State<Arc<App>>) -> Json<LinksView> {
    let node = &app.node;
    Json(app.links.get(async { ask(node, &View::of(node)).await }).await)
}

impl Asker for Node {
    fn ask<'a>(
        &'a self,
        _: &'a View,
        member: &'a MemberView,
    ) -> BoxFuture<'a, Option<RemoteDocument>> {
        Box::pin(async move {
            let view = self.view_of(&member.name).await.ok()?;
            Some(RemoteDocument::new(&view, self))
        })
    }

    fn reaches_down_members(&self) -> bool {
        false
    }
}

impl Links {
    /// The last answer if it is fresh, or else that of `ask`.
    pub(crate) async fn get(&self, ask: impl Future<Output = LinksView>) -> LinksView {
        let mut last = self.0.lock().await;
        if let Some((at, view)) = last.as_ref().filter(|(at, _)| at.elapsed() < CACHE_TTL) {
            return LinksView { age_s: at.elapsed().as_secs_f64(), ..view.clone() };
        }
        let view = ask.await;
        *last = Some((Instant::now(), view.clone()));
        view
    }
}

/// Asks the members of `view` for their views, those in trouble first.
pub(crate) async fn ask(asker: &dyn Asker, view: &View) -> LinksView {
    let names = shown(view);
    let sample = BTreeSet::from_iter(names.iter().copied());
    // The other side of a partition may be asked only after the first answers.
    let second_round = if asker.reaches_down_members() { DOWN_DEADLINE } else { Duration::ZERO };
    let mut survey =
        Survey::new(asker, view, Some(&sample), Instant::now() + VIEW_DEADLINE + second_round);
    survey.ask_down_members();
    let report_of =
        |answer: &RemoteDocument| report(answer, &names, &unreachable_from(answer, view));
    let mut reports = vec![report_of(&own_document(view))];
    let mut silent = Vec::new();
    while let Some(Answer { name, view }) = survey.next().await {
        match view {
            Some(answer) => reports.push(report_of(&answer)),
            None => silent.push(name),
        }
    }
    let place = |name: &String| names.iter().position(|shown| shown == name);
    reports.sort_by_key(|report| place(&report.node));
    silent.sort_by_key(place);
    let summary = survey.views.summary(survey.views.evidence_of_sample());
    LinksView { node: view.node.clone(), live: view.live, age_s: 0.0, reports, silent, summary }
}

/// The names of the members in the matrix: first those that are down, beginning with the latest
/// failure.
fn shown(view: &View) -> Vec<&str> {
    let key = |member: &MemberView| {
        let state = MemberState::of(member);
        (state, if state.is_live() { 0 } else { member.since_s as u64 })
    };
    let mut shown: Vec<_> = view.members.iter().map(|it| (key(it), &*it.name)).collect();
    shown.retain(|((state, _), _)| *state != MemberState::Left);
    shown.sort_unstable();
    // Members that are down rarely answer, so up to half of the matrix is reserved for live
    // members.
    let down = shown.iter().filter(|((state, _), _)| !state.is_live()).count();
    let down_max = MEMBERS_MAX - view.live.min(MEMBERS_MAX / 2);
    shown.drain(down.min(down_max)..down);
    // The node itself always reports, so it needs a place.
    if let Some(own) = shown.iter().skip(MEMBERS_MAX).position(|(_, name)| *name == view.node) {
        shown.swap(MEMBERS_MAX - 1, MEMBERS_MAX + own);
    }
    shown.into_iter().take(MEMBERS_MAX).map(|(_, name)| name).collect()
}

fn own_document(view: &View) -> RemoteDocument {
    let View { node, joined, view_id, members, contacts, .. } = view.clone();
    RemoteDocument { node, joined, view_id, members, contacts, ..RemoteDocument::default() }
}

/// The members that the holder of `answer` cannot reach. An answer to an agent omits this, but
/// gossip has some of them.
fn unreachable_from<'a>(answer: &'a RemoteDocument, view: &'a View) -> BTreeSet<&'a str> {
    let reported = view.members.iter().filter(|member| match answer.node == view.node {
        true => is_unreachable(member, view),
        false => member.unreachable_from.contains(&answer.node),
    });
    let members = reported.chain(answer.members.iter().filter(|member| member.unreachable));
    members.map(|member| member.name.as_str()).collect()
}

fn report(view: &RemoteDocument, names: &[&str], unreachable: &BTreeSet<&str>) -> LinkReportView {
    let status: BTreeMap<&str, &str> =
        view.members.iter().map(|member| (member.name.as_str(), member.status.as_str())).collect();
    let links: BTreeMap<&str, &LinkView> = view
        .contacts
        .iter()
        .filter_map(|contact| Some((contact.name.as_str(), contact.link.as_ref()?)))
        .collect();
    let seen = |name: &&str| {
        let link = links.get(name);
        SeenView {
            name: (*name).to_owned(),
            status: status.get(name).map(|status| (*status).to_owned()),
            unreachable: status.get(name) == Some(&"alive") && unreachable.contains(name),
            latency_ms: link.and_then(|link| link.latency_ms),
            jitter_ms: link.filter(|link| link.latency_ms.is_some()).map(|link| link.jitter_ms),
            loss: link.map(|link| link.loss),
            samples: link.map_or(0, |link| link.samples),
        }
    };
    let others = names.iter().filter(|name| **name != view.node);
    LinkReportView {
        node: view.node.clone(),
        view_id: view.view_id.clone(),
        links: others.map(seen).collect(),
    }
}
