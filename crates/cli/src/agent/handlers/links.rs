//! `GET /v1/links`: how the members see each other.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::State;
use futures_util::future::join_all;
use headcount::view::{LinkView, RemoteDocument, View};
use serde::Serialize;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use utoipa::ToSchema;

use super::App;
use super::read::VIEW_DEADLINE;
use crate::show::state;
use crate::show::verdict::is_unreachable;
use crate::show::views::{Seen, Views};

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
    let view_of = |name: String| async move {
        let view = timeout(VIEW_DEADLINE, node.view_of(&name)).await.ok()?.ok()?;
        Some(RemoteDocument::new(&view, node))
    };
    Json(app.links.get(async { ask(&View::of(node), view_of).await }).await)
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

/// Asks the live members of `view` for theirs. `view_of` gives `None` for a member that does not answer.
pub(crate) async fn ask<F>(view: &View, view_of: impl Fn(String) -> F) -> LinksView
where
    F: Future<Output = Option<RemoteDocument>>,
{
    let mut shown: Vec<_> =
        view.members.iter().map(|it| (state::State::of(it), &*it.name)).collect();
    shown.retain(|(state, _)| *state != state::State::Left);
    shown.sort_unstable();
    // Members that are down cannot answer, so up to half of the matrix is reserved for live members.
    let down = shown.iter().filter(|(state, _)| !state.is_live()).count();
    let down_max = MEMBERS_MAX - view.live.min(MEMBERS_MAX / 2);
    shown.drain(down.min(down_max)..down);
    shown.truncate(MEMBERS_MAX);
    let names: Vec<&str> = shown.iter().map(|(_, name)| *name).collect();
    let live = shown.iter().filter(|(state, _)| state.is_live()).map(|(_, name)| *name);
    let live: Vec<&str> = live.collect();
    let asked: Vec<F> = live.iter().map(|name| view_of((*name).to_owned())).collect();
    let answers = join_all(asked).await;
    let (mut reports, mut silent) = (Vec::new(), Vec::new());
    let mut views = Views::default();
    for (name, answer) in live.into_iter().zip(answers) {
        if let Some(answer) = answer {
            views.add(name, answer.members.iter().map(Seen::from));
            reports.push(report(&answer, &names, &unreachable_from(name, view)));
        } else {
            views.add_silent(name, "no answer");
            silent.push(name.to_owned());
        }
    }
    let summary = views.summary(views.evidence_of_sample());
    LinksView { node: view.node.clone(), live: view.live, age_s: 0.0, reports, silent, summary }
}

/// The members that `reporter` cannot reach. Its answer omits this, but it gossips some of their names.
fn unreachable_from<'a>(reporter: &str, view: &'a View) -> BTreeSet<&'a str> {
    let members = view.members.iter().filter(|member| match reporter == view.node {
        true => is_unreachable(member, view),
        false => member.unreachable_from.iter().any(|name| name == reporter),
    });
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
