//! Carries out the commands of the prompt.

use headcount::Node;
use headcount::internal::text::escape_controls;
use headcount::view::RemoteDocument;
use headcount::view::{HealthView, View};

use crate::agent::handlers::error::Refusal;
use crate::assessment::versions::Versions;
use crate::assessment::vitals;
use crate::commands::versions::{self, VectorCensus};
use crate::commands::{explain, health, members};
use crate::local::action::{find, find_range, invalid, wrong_state};
use crate::local::cluster::{Cluster, NAMES_WIDTH};
use crate::local::command::{Command, HELP};
use crate::local::network::{FIRST_SIDE, HostId};
use crate::local::shared::SharedCluster;
use crate::show::names::ranges;
use crate::show::table::aligned;
use crate::show::terminal::Terminal;

/// Returns the reply to a command.
///
/// # Errors
/// The command does not apply to a node that it names.
pub(crate) async fn execute(command: Command, cluster: &SharedCluster) -> Result<String, Refusal> {
    let terminal = Terminal::now();

    Ok(match command {
        Command::Nothing | Command::Quit => String::new(),
        Command::Help => HELP.to_owned(),
        Command::Views => {
            let views = cluster.lock().await.views();
            let links = if views.is_partitioned() { Vec::new() } else { views.cut_links() };
            let links = links.iter().map(|link| format!("\n{}", terminal.wrap(link, 2)));
            views.text(&terminal) + &String::from_iter(links)
        }
        Command::Doctor { observer } => {
            health::problems(&view_of(&*cluster.lock().await, observer.as_deref())?, &terminal)
        }
        Command::Versions { observer } => {
            version_vectors(&*cluster.lock().await, observer.as_deref(), &terminal).await?
        }
        Command::Nodes => node_table(&*cluster.lock().await),
        Command::Act(action) => cluster.perform(action).await?,
        Command::Tag { nodes, tags } => {
            let cluster = cluster.lock().await;
            let nodes = all_running(&cluster, &nodes)?;
            for node in &nodes {
                node.change_tags(tags.iter().map(|(key, value)| (key, Some(value)))).await?;
            }
            format!("tagged {}", names(&nodes))
        }
        Command::Serve { nodes, serving } => {
            let cluster = cluster.lock().await;
            let nodes = all_running(&cluster, &nodes)?;
            for node in &nodes {
                node.set_serving(serving).await?;
            }
            format!("set {} to {}", names(&nodes), serving.as_str())
        }
        Command::Link { nodes, change } => cluster.change_links(&nodes, change).await?,
        Command::Cut { one, other } => cluster.cut(&one, &other).await?,
        Command::Health { observer } => {
            let cluster = cluster.lock().await;
            let node = observer_of(&cluster, observer.as_deref())?;
            let view = View::of(node);
            health::text(&HealthView::of(node), &view, "", &terminal)
        }
        Command::Members { observer } => {
            members::overview(&view_of(&*cluster.lock().await, observer.as_deref())?, &terminal)
        }
        Command::Explain { member, observer } => {
            let cluster = cluster.lock().await;
            let view = view_of(&cluster, observer.as_deref())?;
            // A member that joined from outside has no slot.
            let name = find(&cluster, &member).map_or(&member, |host| &cluster.slots()[host].name);
            let member = view.members.iter().find(|it| it.name == *name).ok_or_else(|| {
                let message = format!("{} knows no member {}", view.node, escape_controls(name));
                invalid(message, "type members for a list")
            })?;
            explain::without_checks(member, vitals(name, &view), &view, &terminal)
        }
    })
}

fn running(cluster: &Cluster, host: HostId) -> Result<&Node, Refusal> {
    let slot = &cluster.slots()[host];
    slot.running().ok_or_else(|| wrong_state(&slot.name, slot.state))
}

fn all_running<'a>(cluster: &'a Cluster, names: &[String]) -> Result<Vec<&'a Node>, Refusal> {
    let mut hosts = std::collections::BTreeSet::new();
    for name in names {
        hosts.extend(find_range(cluster, name)?);
    }
    hosts.into_iter().map(|host| running(cluster, host)).collect()
}

fn names(nodes: &[&Node]) -> String {
    ranges(nodes.iter().map(|node| node.name()), NAMES_WIDTH)
}

fn view_of(cluster: &Cluster, observer: Option<&str>) -> Result<View, Refusal> {
    observer_of(cluster, observer).map(View::of)
}

/// The named node, or the first node that runs.
fn observer_of<'a>(cluster: &'a Cluster, observer: Option<&str>) -> Result<&'a Node, Refusal> {
    match observer {
        Some(name) => running(cluster, find(cluster, name)?),
        None => cluster
            .running()
            .next()
            .ok_or_else(|| invalid("no node runs".to_owned(), "restart one")),
    }
}

/// The version vector of the named node, or the comparison of those of all running nodes.
async fn version_vectors(
    cluster: &Cluster,
    observer: Option<&str>,
    terminal: &Terminal,
) -> Result<String, Refusal> {
    if let Some(name) = observer {
        let node = running(cluster, find(cluster, name)?)?;
        return Ok(versions::table(&versions_at(node).await?, terminal));
    }
    let mut census = VectorCensus::default();
    for slot in cluster.slots() {
        match slot.running() {
            Some(node) => census.add(&slot.name, versions_at(node).await?),
            None if slot.process().is_some() => census.add_silent(&slot.name),
            None => {}
        }
    }
    Ok(census.compare().text(terminal))
}

async fn versions_at(node: &Node) -> Result<Versions, Refusal> {
    Ok(RemoteDocument::new(&node.view_of(node.name()).await?, node).versions)
}

fn node_table(cluster: &Cluster) -> String {
    let rows = cluster.slots().iter().enumerate().map(|(host, slot)| {
        let side = cluster.network().hosts().side(host);
        let side = if side == FIRST_SIDE { String::new() } else { side.to_string() };
        let state = slot.state.words().to_owned();
        vec![slot.name.clone(), state, slot.address.to_string(), side, link_faults(cluster, host)]
    });
    aligned(["node", "state", "address", "partition", "link"].map(str::to_owned).to_vec(), rows)
}

/// The loss, the delay and the cut links of a host.
fn link_faults(cluster: &Cluster, host: HostId) -> String {
    let hosts = cluster.network().hosts();
    let cut: Vec<&str> = hosts.cut_from(host).map(|other| &*cluster.slots()[other].name).collect();
    let cut = (!cut.is_empty()).then(|| format!("cut from {}", ranges(cut, NAMES_WIDTH)));
    let impairment = Some(hosts.link(host)).filter(|link| !link.is_none());
    impairment.map(|link| link.to_string()).into_iter().chain(cut).collect::<Vec<_>>().join(", ")
}
