//! `headcount view`: whether all members see the same.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use headcount::view::{CensusView, View};
use hyper::Method;
use serde::Serialize;
use tokio::time::{Instant, timeout_at};

use crate::api::versions::{VersionedView, Versions};
use crate::client::source::{Source, SourceArgs};
use crate::commands::versions::{self, Comparison, VectorCensus};
use crate::failure::Failure;
use crate::output;
use crate::show::convergence::Evidence;
use crate::show::format::{list_some, plural};
use crate::show::state::State;
use crate::show::summary::{agreement, heading_with};
use crate::show::terminal::Terminal;
use crate::show::verdict::is_sure;
use crate::show::views::{Seen, Views};

/// Deadline for a census. Longer than the agent's own deadline for it.
const CENSUS_DEADLINE: Duration = Duration::from_secs(15);

/// This many members are asked for their views at a time.
const ASKED_AT_ONCE: usize = 16;

/// Members that have not told their views after this time count as silent.
const COLLECT_DEADLINE: Duration = Duration::from_secs(30);

/// A census names at most this many members that differ, and as many that are silent.
const NAMES_MAX: usize = 16;

/// The flags of `headcount view`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    source: SourceArgs,

    /// Asks every live member for its view and shows who sees whom, instead of comparing only with recently
    /// contacted peers. Exits with 1 if a live member is silent or lists other live members
    #[arg(long)]
    census: bool,

    /// Prints the node's version vector. With --census, shows whether the vector of each member is equal, behind, ahead
    /// or concurrent, and the versions that differ
    #[arg(long)]
    versions: bool,

    /// Prints one JSON document, with the members
    #[arg(long)]
    json: bool,
}

/// The output of `--json`.
#[derive(Serialize)]
struct Document<'a> {
    #[serde(flatten)]
    view: &'a View,
    #[serde(skip_serializing_if = "Option::is_none")]
    views: Option<&'a Views>,
    #[serde(skip_serializing_if = "Option::is_none")]
    versions: Option<Versions>,
    #[serde(skip_serializing_if = "Option::is_none")]
    vectors: Option<Comparison<'a>>,
}

/// Prints how many members hold the same view as a node.
///
/// # Errors
/// The source does not answer, it is not part of its cluster, or a census found other views or silent members.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let source = args.source.open().await?;
    let mut view = if args.census { with_census(&source).await? } else { source.view().await? };
    let versions = if args.versions { own_versions(&source, &view).await? } else { None };
    let (mut views, mut vectors) = (None, None);
    if args.census {
        if let Some(own) = &versions {
            vectors.insert(VectorCensus::default()).add(&view.node, own.clone());
        }
        let deadline = Instant::now() + COLLECT_DEADLINE;
        let (all, census) = collect_with_vectors(&source, &view, deadline, vectors.as_mut()).await;
        view.census.get_or_insert(census);
        views = Some(all);
    }
    let census = views.as_ref().zip(view.census.as_ref());
    let vectors = vectors.as_ref().map(VectorCensus::compare);
    if args.json {
        output::json(&Document { view: &view, views: views.as_ref(), versions, vectors })?;
    } else {
        let terminal = Terminal::now();
        let verdict = if args.census { String::new() } else { verdict(&source, &view).await };
        let heading = heading_with(&view, &verdict, &terminal);
        let id = format!("view {} of {}", view.view_id, view.node);
        let id = view.joined.then(|| terminal.wrap(&id, 2));
        let table = census.map(|(views, census)| format!("\n{}", table(views, census, &terminal)));
        let versions = versions.map(|own| match vectors {
            Some(all) => format!("\n{}", all.text(&terminal)),
            None => format!("\n{}", versions::table(&own, &terminal)),
        });
        output::line(
            &[Some(heading), id, table, versions]
                .into_iter()
                .flatten()
                .collect::<Vec<_>>()
                .join("\n"),
        )?;
    }
    let is_wrong =
        census.is_some_and(|(views, census)| census.differ > 0 || evidence(views, census).silent);
    if is_sure(&view) && !is_wrong { Ok(()) } else { Err(Failure::Reported) }
}

/// The version vector of the node that holds `view`. An agent that is no live member tells none, and the heading says why.
async fn own_versions(source: &Source, view: &View) -> Result<Option<Versions>, Failure> {
    match source.versioned_view_of(view, &view.node).await {
        Ok(own) if own.versions.0.is_empty() => {
            Err(Failure::Unmet("the agent is too old to tell versions; try --node".to_owned()))
        }
        Err(_) if !is_sure(view) => Ok(None),
        own => own.map(|own| Some(own.versions)),
    }
}

/// The view, with an agent's own census. That one uses datagrams, so it also counts members that TCP does not reach.
async fn with_census(source: &Source) -> Result<View, Failure> {
    match source {
        Source::Agent(agent) => {
            agent.ask(Method::GET, "/v1/view?census=true", CENSUS_DEADLINE).await
        }
        Source::Node(_) => source.view().await,
    }
}

/// The verdict without `--census`. A difference in the sample may be ten periods old, so an agent asks again.
async fn verdict(source: &Source, view: &View) -> String {
    if view.agree < view.of
        && matches!(source, Source::Agent(_))
        && let Ok(View { census: Some(census), .. }) = with_census(source).await
        && census.silent == 0
    {
        let agree = census.agree.saturating_sub(1);
        return agreement(agree, agree + census.differ, view);
    }
    agreement(view.agree, view.of, view)
}

/// What the tables of the members and the census of their view ids prove together.
fn evidence(views: &Views, census: &CensusView) -> Evidence {
    let tables = views.evidence();
    // A member that fails while the census waits for it is in none of the census's counts.
    let has_heard_all = census.silent == 0 && census.agree + census.differ >= views.live_len();
    Evidence {
        views: tables.views.max(1 + census.other_views),
        // The tables prove no partition if the census has found a view that they lack.
        separated: tables.separated && tables.views > census.other_views,
        silent: tables.silent && !has_heard_all,
        ..tables
    }
}

/// The table, and what only the census has found.
fn table(views: &Views, census: &CensusView, terminal: &Terminal) -> String {
    let evidence = evidence(views, census);
    let table = views.text_with(evidence, terminal);
    let has_heard_more = !evidence.silent && !views.unheard().is_empty();
    if views.distinct() == 1 && (census.differ > 0 || has_heard_more) {
        return format!("{table}\n{}", terminal.wrap(&describe(census), 2));
    }
    table
}

/// Asks every other member that is live in `view` for its view. The census compares their ids with that of `view`.
pub(crate) async fn collect(
    source: &Source,
    view: &View,
    deadline: Instant,
) -> (Views, CensusView) {
    collect_with_vectors(source, view, deadline, None).await
}

/// As [`collect`], and adds the version vectors of the other members to `vectors`.
async fn collect_with_vectors(
    source: &Source,
    view: &View,
    deadline: Instant,
    mut vectors: Option<&mut VectorCensus>,
) -> (Views, CensusView) {
    let mut views = Views::default();
    views.add(&view.node, view.members.iter().map(Seen::from));
    let others = view.members.iter().filter(|it| it.name != view.node && State::of(it).is_live());
    let asked = others.map(|member| async move {
        (&member.name, timeout_at(deadline, source.versioned_view_of(view, &member.name)).await)
    });
    let mut answers = stream::iter(asked).buffer_unordered(ASKED_AT_ONCE);
    let (mut agree, mut other_ids) = (1, BTreeSet::new());
    let (mut differing, mut unheard) = (BTreeSet::new(), BTreeSet::new());
    while let Some((name, answer)) = answers.next().await {
        let Ok(Ok(VersionedView { view: other, versions })) = answer else {
            if let Some(vectors) = &mut vectors {
                vectors.add_silent(name);
            }
            views.add_silent(name, "no answer");
            unheard.insert(name);
            continue;
        };
        if let Some(vectors) = &mut vectors {
            vectors.add(name, versions);
        }
        views.add(name, other.members.iter().map(Seen::from));
        if other.view_id == view.view_id {
            agree += 1;
        } else {
            other_ids.insert(other.view_id);
            differing.insert(name);
        }
    }
    let some = |names: &BTreeSet<&String>| names.iter().take(NAMES_MAX).copied().cloned().collect();
    let census = CensusView {
        agree,
        differ: differing.len(),
        other_views: other_ids.len(),
        silent: unheard.len(),
        differing: some(&differing),
        unheard: some(&unheard),
    };
    (views, census)
}

/// The result of a census.
fn describe(census: &CensusView) -> String {
    let CensusView { agree, differ, other_views, silent, differing, unheard } = census;
    let all = agree + differ + silent;
    let mut text = match agree == &all {
        true if all == 1 => "census: there is no other member".to_owned(),
        true => format!("census: all {} hold this view", plural(all as u64, "member")),
        false => format!("census: {agree} of {all} members hold this view"),
    };
    if *differ > 0 {
        let hold = if *differ == 1 { "holds" } else { "hold" };
        let views = match other_views {
            1 => "another view".to_owned(),
            count => format!("{count} other views"),
        };
        text += &format!("; {} {hold} {views}", list_some(differing, *differ));
    }
    if *silent > 0 {
        text += &format!("; {} did not answer", list_some(unheard, *silent));
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::member;

    #[test]
    fn a_member_is_silent_only_if_it_answers_in_neither_way() {
        let mut views = Views::default();
        views.add("a", [member("a", "alive"), member("b", "alive")].iter().map(Seen::from));
        views.add_silent("b", "no answer");
        for (agree, differ, silent, verdict) in [
            (2, 0, 0, "1 view among 1 node: converged\n"),
            (1, 1, 0, "2 views among 1 node: still converging\n"),
            (1, 0, 1, "1 view among 1 node: convergence unknown, no view from b\n"),
            (1, 0, 0, "1 view among 1 node: convergence unknown, no view from b\n"),
        ] {
            let (differing, unheard) = (Vec::new(), Vec::new());
            let census =
                CensusView { agree, differ, other_views: differ, silent, differing, unheard };
            let text = table(&views, &census, &Terminal::PLAIN);
            assert!(text.starts_with(verdict), "{text}");
            assert_eq!(text.contains("\ncensus: "), agree + differ == 2, "{text}");
        }
    }

    #[test]
    fn a_census_names_differing_and_silent_members() {
        let result = CensusView {
            agree: 7,
            differ: 3,
            other_views: 2,
            silent: 1,
            differing: vec!["a".to_owned(), "b".to_owned()],
            unheard: vec!["c".to_owned()],
        };
        let expected = "census: 7 of 11 members hold this view; a, b and 1 more hold 2 other views; \
                        c did not answer";
        assert_eq!(describe(&result), expected);
        let one = CensusView {
            differ: 1,
            other_views: 1,
            silent: 0,
            differing: vec!["a".to_owned()],
            unheard: Vec::new(),
            ..result
        };
        assert_eq!(describe(&one), "census: 7 of 8 members hold this view; a holds another view");
    }
}
