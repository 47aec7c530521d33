//! `headcount leaders`: who leads, how far the others are, and what a group waits for.

use crate::api::groups::GroupView;
use crate::api::leaders::LeaderView;
use crate::client::Agent;
use crate::failure::Failure;
use crate::output;
use crate::show::format::moment;
use crate::show::table;
use crate::show::terminal::Terminal;

#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    agent: Agent,

    /// Prints JSON
    #[arg(long)]
    json: bool,

    /// With --json, prints the groups that have positions or are paused: lag, and the hosts that they wait for
    #[arg(long, requires = "json")]
    groups: bool,
}

/// Lists the leaders.
///
/// # Errors
/// No agent answers.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    if args.groups {
        return output::json(&args.agent.get::<Vec<GroupView>>("/v1/groups").await?);
    }
    let leaders: Vec<LeaderView> = args.agent.get("/v1/leaders").await?;
    if args.json {
        return output::json(&leaders);
    }
    let groups: Vec<GroupView> = args.agent.get_if_known("/v1/groups").await?.unwrap_or_default();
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
    let warnings = groups.into_iter().filter_map(|group| group.warning);
    let mut warnings = warnings.chain(leaders.iter().filter_map(LeaderView::warning));
    warnings.try_for_each(|warning| output::line(&terminal.wrap(&warning, 2)))
}
