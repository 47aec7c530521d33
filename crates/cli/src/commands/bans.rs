//! `headcount evict`, `unban`, `bans` and `forget`: who may be a member.

use std::collections::BTreeSet;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use headcount::ProblemKind;
use headcount::text::shell_operand;
use headcount::view::{ReportView, View};
use headcount_wire::MAX_BANS;
use hyper::Method;

use crate::api::absent::Absence;
use crate::api::change::{BanView, Evict, Forget, Unban};
use crate::api::error::Code;
use crate::api::health::AgentHealth;
use crate::api::vitals::ViewWithVitals;
use crate::assessment::State;
use crate::client::{Agent, DEADLINE};
use crate::commands::confirm::Consent;
use crate::failure::Failure;
use crate::show::format::plural;
use crate::show::table;
use crate::show::terminal::{Terminal, say};
use crate::{input, output};

/// How long `headcount forget` bans a name in a cluster with older releases: long enough for all
/// members to notice.
const FORGET_FOR: Duration = Duration::from_secs(60);

/// The reason of such a ban.
const FORGET_REASON: &str = "forgotten";

/// How often `headcount forget --all-down` looks for room in a full list of bans.
const BANS_POLL: Duration = Duration::from_secs(5);

/// This many of the longest names fit the body of a request.
const NAMES_PER_REQUEST: usize = 7;

/// The flags of `headcount evict`.
#[derive(clap::Args)]
pub(crate) struct EvictArgs {
    #[command(flatten)]
    agent: Agent,

    #[command(flatten)]
    consent: Consent,

    /// Name of the member
    #[arg(value_parser = input::name)]
    name: String,

    /// How long the name stays out
    #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = input::duration)]
    duration: Duration,

    /// Why, for other operators
    #[arg(long, default_value = "")]
    reason: String,
}

/// The flags of `headcount forget`.
#[derive(clap::Args)]
pub(crate) struct ForgetArgs {
    #[command(flatten)]
    agent: Agent,

    #[command(flatten)]
    consent: Consent,

    /// Name of the member
    #[arg(value_parser = input::name, required_unless_present = "all_down")]
    name: Option<String>,

    /// Forgets every member that is down, and every expected peer that the agent has seen fail
    #[arg(long, conflicts_with = "name")]
    all_down: bool,
}

/// The flags of `headcount unban`.
#[derive(clap::Args)]
pub(crate) struct UnbanArgs {
    #[command(flatten)]
    agent: Agent,

    /// Name of the member
    #[arg(value_parser = input::name)]
    name: String,
}

/// The flags of `headcount bans`.
#[derive(clap::Args)]
pub(crate) struct BansArgs {
    #[command(flatten)]
    agent: Agent,

    /// Prints one JSON document
    #[arg(long)]
    json: bool,
}

/// Removes a member and keeps its name out.
///
/// # Errors
/// No agent answers, or it refuses.
pub(crate) async fn evict(args: EvictArgs) -> Result<(), Failure> {
    let EvictArgs { agent, consent, name, duration, reason } = args;
    let duration = humantime::format_duration(duration).to_string();
    let view: View = agent.get("/v1/view").await?;
    if is_live(&view, &name) {
        consent.ask(&format!("{name} is up, and will be removed and kept out for {duration}"))?;
    } else if !view.members.iter().any(|member| member.name == name) {
        consent.ask(&format!(
            "no member is called {name}, and the name will be kept out for {duration}"
        ))?;
    }
    let request = Evict { name, duration, reason };
    let Evict { name, duration, .. } = agent.send(Method::POST, "/v1/evict", &request).await?;
    let flags = agent.flags();
    let word = shell_operand(&name);
    say(&format!("{name} stays out for {duration}; `headcount unban{flags} {word}` lets it in"))
}

/// Lets an evicted member return.
///
/// # Errors
/// No agent answers, or there is no ban.
pub(crate) async fn unban(args: UnbanArgs) -> Result<(), Failure> {
    let UnbanArgs { agent, name } = args;
    let Unban { name } = agent.send(Method::POST, "/v1/unban", &Unban { name }).await?;
    say(&format!("{name} may return"))
}

/// Lists the bans.
///
/// # Errors
/// No agent answers.
pub(crate) async fn bans(args: BansArgs) -> Result<(), Failure> {
    let bans: Vec<BanView> = args.agent.get("/v1/bans").await?;
    if args.json {
        return output::json(&bans);
    }
    if bans.is_empty() {
        return say("nobody is evicted");
    }
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let rest = |until_ms| Duration::from_millis(until_ms).saturating_sub(now).as_secs();
    let row = |ban: &BanView| {
        let rest = Duration::from_secs(rest(ban.until_ms));
        vec![ban.name.clone(), humantime::format_duration(rest).to_string(), ban.reason.clone()]
    };
    let titles = ["name", "ends in", "reason"];
    output::line(&table::fit(titles, bans.iter().map(row), &Terminal::now()))
}

/// Ends the record of a dead member, so that it no longer counts as missing.
///
/// # Errors
/// No agent answers, or the member is alive or unknown.
pub(crate) async fn forget(args: ForgetArgs) -> Result<(), Failure> {
    let ForgetArgs { agent, consent, name, all_down: _ } = args;
    let Some(name) = name else {
        forget_all_down(&agent, &consent).await?;
        return suggest_remaining(&agent).await;
    };

    let ViewWithVitals { view, absent_peers, .. } = agent.get("/v1/view").await?;
    if is_live(&view, &name) {
        let problem = "is up; `headcount evict` removes live members, and bans them for an hour. \
                       If the member's host is dead, add `--for 1s`, so that the member can rejoin \
                       after a reboot";
        return Err(Failure::input(format!("member {name}"), problem));
    }

    let is_member = view.members.iter().any(|member| member.name == name);
    // An older agent names a member without a record only in its problems, whose list may be cut
    // short.
    let is_missing = view.problems.iter().any(|problem| {
        problem.about.as_ref() == Some(&name) || problem.is(ProblemKind::MoreMembers)
    });
    let reasons = [Absence::Silent, Absence::Saved, Absence::Refused, Absence::Dead];
    let is_absent = absent_peers.names(&reasons).any(|peer| *peer == name);
    if !is_member && !is_missing && !is_absent && !is_remembered(&agent, &name).await? {
        let problem =
            format!("is unknown; `headcount doctor{}` lists missing members", agent.flags());
        return Err(Failure::input(format!("member {name}"), problem));
    }

    consent.ask(&format!("{name} will no longer count as missing, and its history ends"))?;
    if forget_names(&agent, std::slice::from_ref(&name)).await?.is_empty() {
        let problem = format!(
            "has just returned, or older members need a ban of it and all {MAX_BANS} bans are in use; see \
             `headcount members{0}` and `headcount bans{0}`",
            agent.flags()
        );
        return Err(Failure::input(format!("member {name}"), problem));
    }
    say(&format!("{name} is forgotten{}", ban_notice(&agent).await?))
}

/// A member that is no longer missing may appear in the history or in the state file. Its address
/// may still be contacted.
async fn is_remembered(agent: &Agent, name: &str) -> Result<bool, Failure> {
    let report: ReportView = agent.get("/v1/report").await?;
    let health: AgentHealth = agent.get("/v1/health").await?;
    Ok(report.members.iter().any(|member| member.name == name)
        || health.remembered_peers.iter().any(|peer| peer == name))
}

/// With older releases, each forgotten member takes one of a limited number of bans, so a long list
/// waits for bans to end.
async fn forget_all_down(agent: &Agent, consent: &Consent) -> Result<(), Failure> {
    let mut pending = down(agent).await?;
    if pending.is_empty() {
        return say("no member is down");
    }

    let members = plural(pending.len() as u64, "member");
    consent.ask(&format!("{members} will no longer count as missing, and their history ends"))?;

    let mut forgotten = 0;
    let mut last_progress = Instant::now();
    loop {
        // A member that has returned in the meantime must not be evicted.
        pending = &pending & &down(agent).await?;
        for names in Vec::from_iter(pending.clone()).chunks(NAMES_PER_REQUEST) {
            let names = forget_names(agent, names).await?;
            if names.is_empty() {
                break;
            }
            for name in names {
                pending.remove(&name);
                (forgotten, last_progress) = (forgotten + 1, Instant::now());
            }
        }

        let done = plural(forgotten, "member");
        if pending.is_empty() {
            return say(&format!("forgot {done}{}", ban_notice(agent).await?));
        }

        let progress = format!("forgot {done}, {} to go", pending.len());
        if last_progress.elapsed() > FORGET_FOR * 2 {
            return Err(Failure::Unmet(format!(
                "{progress}: all {MAX_BANS} bans stay in use; see `headcount bans{}`, and lift some with `unban`",
                agent.flags()
            )));
        }
        output::note(&format!("{progress}; waiting for one of the {MAX_BANS} bans to end"));
        tokio::time::sleep(BANS_POLL).await;
    }
}

/// The names of the members that are down. An agent that is alone expects them even after their
/// records have expired.
async fn down(agent: &Agent) -> Result<BTreeSet<String>, Failure> {
    let ViewWithVitals { view, absent_peers, .. } = agent.get("/v1/view").await?;
    let down = view.members.iter().filter(|member| State::of(member) == State::Down);
    let silent = absent_peers.names(&[Absence::Silent]).filter(|name| !is_live(&view, name));
    Ok(down.map(|member| &member.name).chain(silent).cloned().collect())
}

/// A peer from the state file may run behind a partition or a firewall, so the operator must name
/// it.
async fn suggest_remaining(agent: &Agent) -> Result<(), Failure> {
    let ViewWithVitals { absent_peers, .. } = agent.get("/v1/view").await?;
    absent_peers.names(&[Absence::Saved, Absence::Refused]).try_for_each(|name| {
        let flags = agent.flags();
        let word = shell_operand(name);
        say(&format!("{name} is a former peer, and may still run; if it is gone, run `headcount forget{flags} {word}`"))
    })
}

/// Returns the names that are forgotten. An agent of release 0.1.3 or older bans as many as it has
/// room for.
async fn forget_names(agent: &Agent, names: &[String]) -> Result<Vec<String>, Failure> {
    let request = Forget { names: names.to_vec() };
    match agent.send_for(Method::POST, "/v1/forget", &request, DEADLINE).await {
        Ok(Forget { names }) => return Ok(names),
        Err(error) if error.code == Some(Code::UnknownPath) => {}
        Err(error) => return Err(error.into()),
    }
    let bans: Vec<BanView> = agent.get("/v1/bans").await?;
    let names = &names[..names.len().min(MAX_BANS.saturating_sub(bans.len()))];
    for name in names {
        let duration = humantime::format_duration(FORGET_FOR).to_string();
        let request = Evict { name: name.clone(), duration, reason: FORGET_REASON.to_owned() };
        let _: Evict = agent.send(Method::POST, "/v1/evict", &request).await?;
    }
    Ok(names.to_vec())
}

/// Tells the operator if older members have needed bans.
async fn ban_notice(agent: &Agent) -> Result<&'static str, Failure> {
    let bans: Vec<BanView> = agent.get("/v1/bans").await?;
    let has_banned = bans.iter().any(|ban| ban.reason == FORGET_REASON);
    Ok(if has_banned { "; a forgotten member may return after a minute" } else { "" })
}

fn is_live(view: &View, name: &str) -> bool {
    view.members.iter().any(|member| member.name == name && State::of(member).is_live())
}
