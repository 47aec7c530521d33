//! What a user can do to a running local cluster. The prompt and the HTTP API share these actions.

use std::ops::RangeInclusive;
use std::time::Duration;

use axum::http::StatusCode;
use headcount::internal::text::escape_controls;
use humantime::format_duration;

use crate::agent::handlers::error::Refusal;
use crate::api::LEAVE_DEADLINE;
use crate::api::error::Code;
use crate::local::cluster::{Cluster, NAMES_WIDTH, NODES_MAX, Slot, State};
use crate::local::network::{FIRST_SIDE, HostId, Hosts};
use crate::show::names::ranges;

/// The kind of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verb {
    Kill,
    PowerOff,
    Pause,
    Resume,
    Leave,
    Restart,
    Add,
    Partition,
    Heal,
}

impl Verb {
    /// Each name is both a command and the end of a path. The second name of a verb is that of
    /// scenario files.
    pub(crate) const ALL: [(Verb, &'static str); 11] = [
        (Verb::Kill, "kill"),
        (Verb::Kill, "crash"),
        (Verb::PowerOff, "power-off"),
        (Verb::Pause, "pause"),
        (Verb::Pause, "freeze"),
        (Verb::Resume, "resume"),
        (Verb::Leave, "leave"),
        (Verb::Restart, "restart"),
        (Verb::Add, "add"),
        (Verb::Partition, "partition"),
        (Verb::Heal, "heal"),
    ];

    pub(crate) fn named(name: &str) -> Option<Verb> {
        Verb::ALL.into_iter().find(|(_, known)| *known == name).map(|(verb, _)| verb)
    }

    fn name(self) -> &'static str {
        Verb::ALL.into_iter().find(|(verb, _)| *verb == self).map_or("", |(_, name)| name)
    }

    fn applies_to(self, state: State) -> bool {
        match self {
            Verb::Kill | Verb::PowerOff => matches!(state, State::Running | State::Paused),
            Verb::Pause | Verb::Leave => state == State::Running,
            Verb::Resume => state == State::Paused,
            Verb::Restart | Verb::Add | Verb::Partition | Verb::Heal => true,
        }
    }
}

/// A request of the user.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Action {
    pub(crate) verb: Verb,
    pub(crate) nodes: Vec<String>,
    /// The length of a pause. `None`: until `resume`.
    pub(crate) duration: Option<Duration>,
}

impl Action {
    /// The hosts of the named nodes, each once.
    ///
    /// # Errors
    /// The action is incomplete, or does not apply to one of the nodes.
    pub(crate) fn hosts(&self, cluster: &Cluster) -> Result<Vec<HostId>, Refusal> {
        let verb = self.verb.name();
        match (matches!(self.verb, Verb::Add | Verb::Heal), self.nodes.is_empty()) {
            (true, false) => return Err(invalid(format!("{verb} takes no nodes"), "name none")),
            (false, true) => {
                return Err(invalid(format!("{verb} needs a node"), &name_one_of(cluster)));
            }
            _ => {}
        }
        if self.duration.is_some() && self.verb != Verb::Pause {
            return Err(invalid(format!("{verb} takes no duration"), "only pause has one"));
        }
        let mut hosts = Vec::new();
        for name in &self.nodes {
            for host in find_range(cluster, name)? {
                let Slot { name, state, .. } = &cluster.slots()[host];
                if !self.verb.applies_to(*state) {
                    return Err(wrong_state(name, *state));
                }
                hosts.push(host);
            }
        }
        hosts.sort_unstable();
        hosts.dedup();
        Ok(hosts)
    }

    /// Carries out the action on its [hosts](Action::hosts). Returns what was done, and what to
    /// expect.
    ///
    /// # Errors
    /// A node cannot start.
    pub(crate) async fn apply(
        &self,
        cluster: &mut Cluster,
        hosts: &[HostId],
    ) -> Result<String, Refusal> {
        for host in hosts.iter().copied() {
            match self.verb {
                Verb::Kill => _ = cluster.kill(host).await,
                Verb::PowerOff => cluster.power_off(host),
                Verb::Pause => cluster.pause(host),
                Verb::Resume => cluster.resume(host),
                Verb::Leave => _ = cluster.leave(host, LEAVE_DEADLINE).await,
                Verb::Restart => cluster.restart(host).await?,
                Verb::Add | Verb::Partition | Verb::Heal => {}
            }
        }

        let names = ranges(hosts.iter().map(|host| &*cluster.slots()[*host].name), NAMES_WIDTH);
        Ok(match self.verb {
            Verb::Kill => format!("killed {names}: peers find the ports closed"),
            Verb::PowerOff => format!("powered off {names}: peers get no answer at all"),
            Verb::Pause => match self.duration {
                Some(duration) => format!("paused {names} for {}", format_duration(duration)),
                None => format!("paused {names} until resumed"),
            },
            Verb::Resume => format!("resumed {names}"),
            Verb::Leave => format!("{names} left the cluster gracefully"),
            Verb::Restart => format!("restarted {names}"),
            Verb::Add => add(cluster).await?,
            Verb::Partition => {
                cluster.network().partition(hosts);
                format!("partitioned {names} from all other nodes")
            }
            Verb::Heal => heal(cluster),
        })
    }
}

async fn add(cluster: &mut Cluster) -> Result<String, Refusal> {
    if cluster.slots().len() == NODES_MAX {
        let message = format!("a local cluster has at most {NODES_MAX} nodes");
        let remedy = "simulate a larger one with `headcount sim run`";
        return Err(Refusal::explained(StatusCode::CONFLICT, Code::Refused, message, remedy));
    }
    let host = cluster.add().await?;
    let slot = &cluster.slots()[host];
    Ok(format!("added {} at {}", slot.name, slot.address))
}

fn heal(cluster: &Cluster) -> String {
    let network = cluster.network();
    let any_host = |has_fault: fn(&Hosts, HostId) -> bool| {
        (0..cluster.slots().len()).any(|host| has_fault(&network.hosts(), host))
    };
    let healed = [
        any_host(|hosts, host| hosts.side(host) != FIRST_SIDE).then_some("healed all partitions"),
        any_host(|hosts, host| hosts.cut_from(host).next().is_some())
            .then_some("restored all cut links"),
        any_host(|hosts, host| !hosts.link(host).is_none())
            .then_some("ended all packet loss and delays"),
    ];
    network.heal();
    let healed: Vec<&str> = healed.into_iter().flatten().collect();
    match healed.is_empty() {
        true => "there is no partition to heal".to_owned(),
        false => healed.join(", and "),
    }
}

/// The hosts of one node, or of a range such as `n3-n5`.
pub(crate) fn find_range(cluster: &Cluster, text: &str) -> Result<RangeInclusive<HostId>, Refusal> {
    let ends =
        text.split_once('-').filter(|(first, last)| number(first).and(number(last)).is_some());
    let (first, last) = ends.unwrap_or((text, text));
    let (first, last) = (find(cluster, first)?, find(cluster, last)?);
    Ok(first.min(last)..=first.max(last))
}

/// The number in the name of a node, so that `n5` means `n05`.
fn number(name: &str) -> Option<usize> {
    name.strip_prefix('n')?.parse().ok()
}

/// The host of the node with this name.
///
/// # Errors
/// This program has not started such a node.
pub(crate) fn find(cluster: &Cluster, name: &str) -> Result<HostId, Refusal> {
    cluster.slots().iter().position(|slot| number(&slot.name) == number(name)).ok_or_else(|| {
        let shown = escape_controls(name);
        let message = match cluster.running().any(|node| node.member(name).is_some()) {
            true => format!("{shown} joined from outside, so this program does not control it"),
            false => format!("no node is called {shown}"),
        };
        Refusal::not_found(Code::UnknownMember, message, &name_one_of(cluster))
    })
}

/// Refuses a request that needs the node in another state.
pub(crate) fn wrong_state(name: &str, state: State) -> Refusal {
    let remedy = match state {
        State::Running => "only a paused node can resume",
        State::Paused => "resume it first",
        _ => "restart it first",
    };
    let message = format!("{name} is {}", state.words());
    Refusal::explained(StatusCode::CONFLICT, Code::Refused, message, remedy)
}

pub(crate) fn invalid(message: String, remedy: &str) -> Refusal {
    Refusal::explained(StatusCode::BAD_REQUEST, Code::InvalidRequest, message, remedy)
}

fn name_one_of(cluster: &Cluster) -> String {
    format!("name one of {}", ranges(cluster.slots().iter().map(|slot| &*slot.name), NAMES_WIDTH))
}
