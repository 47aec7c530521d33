//! `headcount leaders`: the leader of each group, the lag of its replicas, and what the group waits
//! for.

use headcount::Problem;
use headcount::internal::{ProblemKind, Reader};
use headcount::view::View;

use crate::api::groups::GroupView;
use crate::api::leaders::LeaderView;
use crate::assessment::Distrust;
use crate::client::Agent;
use crate::failure::Failure;
use crate::output;
use crate::show::format::moment;
use crate::show::terminal::Terminal;
use crate::show::{summary, table};

/// The kinds of the agent's problems that concern leaders, and are not among the warnings of a
/// group or a leader.
const PROBLEMS: [ProblemKind; 5] = [
    ProblemKind::NoLeader,
    ProblemKind::Voters,
    ProblemKind::NoQuorum,
    ProblemKind::CannotLead,
    ProblemKind::HookWarning,
];

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    /// Prints JSON
    #[arg(long)]
    json: bool,

    /// With --json, prints the groups that have positions or are paused: lag, and the hosts that
    /// they wait for
    #[arg(long, requires = "json")]
    groups: bool,
}

/// Lists the leaders.
///
/// # Errors
/// No agent answers, or it lists a leader that it may have lost contact with.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    if args.groups {
        return output::json(&args.agent.get::<Vec<GroupView>>("/v1/groups").await?);
    }
    let leaders: Vec<LeaderView> = args.agent.get("/v1/leaders").await?;
    let view: View = args.agent.get("/v1/view").await?;
    let distrust = Distrust::of(&view).map(|distrust| {
        format!("WARNING: {}, so this list may be out of date", distrust.sentence(&view))
    });
    let is_unsure = distrust.is_some() && leaders.iter().any(|it| it.member != view.node);
    if args.json {
        output::json(&leaders)?;
        if let Some(distrust) = &distrust {
            output::note(distrust);
        }
    } else {
        let groups: Vec<GroupView> = args.agent.get("/v1/groups").await?;
        let warnings =
            warnings(&leaders, &groups, &view.problems, Reader::Agent(&args.agent.flags()));
        print(&leaders, &groups, distrust.into_iter().chain(warnings))?;
    }
    if is_unsure { Err(Failure::Reported) } else { Ok(()) }
}

fn warnings(
    leaders: &[LeaderView],
    groups: &[GroupView],
    problems: &[Problem],
    reader: Reader<'_>,
) -> Vec<String> {
    // The agent's problems are a moment older than its groups and leaders.
    let is_shown = |problem: &Problem| {
        problem.group.as_ref().is_some_and(|name| {
            groups.iter().any(|it| it.group == *name && it.finding.is_some())
                || leaders.iter().any(|it| it.group == *name)
        })
    };
    let problems = problems
        .iter()
        .filter(|problem| PROBLEMS.iter().any(|kind| kind.matches(problem)) && !is_shown(problem));
    let of_groups = groups.iter().filter_map(|group| group.finding.clone());
    let findings = of_groups.chain(leaders.iter().filter_map(LeaderView::warning));
    findings.chain(problems.cloned()).map(|it| summary::warning(&it, reader)).collect()
}

fn print(
    leaders: &[LeaderView],
    groups: &[GroupView],
    mut warnings: impl Iterator<Item = String>,
) -> Result<(), Failure> {
    let terminal = Terminal::now();
    let rows = leaders.iter().map(|LeaderView { group, member, token, since_ms, .. }| {
        vec![group.clone(), member.clone(), token.to_string(), moment(*since_ms)]
    });
    if !leaders.is_empty() {
        output::line(&table::fit(["group", "leader", "token", "since"], rows, &terminal))?;
    } else if groups.iter().all(|group| !group.paused || group.leader.is_none()) {
        output::line("no group has a leader")?;
    }
    let rows: Vec<_> = groups.iter().flat_map(GroupView::rows).collect();
    if !rows.is_empty() {
        output::line(&format!("\n{}", table::fit(GroupView::COLUMNS, rows, &terminal)))?;
    }
    warnings.try_for_each(|warning| output::line(&terminal.wrap(&warning, 2)))
}
