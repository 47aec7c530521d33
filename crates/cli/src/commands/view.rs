//! `headcount view`: whether all members see the same.

use std::time::Duration;

use headcount::view::{CensusView, View};
use hyper::Method;

use crate::client::{Agent, DEADLINE};
use crate::commands::diff;
use crate::failure::Failure;
use crate::output;
use crate::show::format::{list_some, plural};
use crate::show::summary::heading;
use crate::show::terminal::Terminal;
use crate::show::verdict::is_sure;

/// Deadline for a census. Longer than the agent's own deadline for it.
const CENSUS_DEADLINE: Duration = Duration::from_secs(15);

/// At most this many other views are compared with that of the agent.
const COMPARED_MAX: usize = 3;

/// The flags of `headcount view`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    /// Asks every live member for its view, instead of comparing only with recently contacted peers
    #[arg(long)]
    census: bool,

    /// Prints one JSON document, with the members
    #[arg(long)]
    json: bool,
}

/// Prints how many members hold the same view as the agent.
///
/// # Errors
/// No agent answers, it is not part of its cluster, or a census found other views.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    let (path, deadline) = match args.census {
        true => ("/v1/view?census=true", CENSUS_DEADLINE),
        false => ("/v1/view", DEADLINE),
    };
    let view: View = args.agent.ask(Method::GET, path, deadline).await?;
    let terminal = Terminal::now();
    if args.json {
        output::json(&view)?;
    } else {
        let heading = heading(&view, &terminal);
        let id = view.joined.then(|| format!("view {} of {}", view.view_id, view.node));
        let census = view.census.as_ref().map(|census| terminal.wrap(&describe(census), 2));
        let lines = [Some(heading), id, census].into_iter().flatten();
        output::line(&lines.collect::<Vec<_>>().join("\n"))?;
        let differing = view.census.iter().flat_map(|census| &census.differing);
        for name in differing.take(COMPARED_MAX) {
            // The member may answer no longer.
            let views = tokio::try_join!(
                diff::view_of(&args.agent, &view.node),
                diff::view_of(&args.agent, name)
            );
            if let Ok((own, other)) = views {
                output::line(&diff::text(&own, &other, &terminal))?;
            }
        }
    }
    let differ = view.census.as_ref().is_some_and(|census| census.differ > 0);
    if is_sure(&view) && !differ { Ok(()) } else { Err(Failure::Reported) }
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
