//! Asks any node over its gossip port, without joining its cluster.
//!
//! Only TCP is used. `diff`, `rtt`, `view --census`, `wait --converged` and the web UI connect to
//! each member directly, also to members that are listed as down. If the user gives no cluster
//! name, an unencrypted node tells its own, and counts a rejected frame.
//!
//! Commands print the same as with an agent, except for these:
//!
//! - If a problem's description could contain a path or a secret, the problem is shown without that
//!   text. The node's log has the text.
//! - `report`, and `events` without `--follow`, omit changes of leaders, and cover only the 1,024
//!   members with the most recent events. For any other member, use `report --member`.
//! - `events --follow` and `ui` poll twice a second, so they miss changes that are undone between
//!   two polls. They report changes of members, partitions, isolation, health and quorum. Other
//!   events need an agent.
//! - `state` has no `watch`, and writes only to shared maps.

use std::io::ErrorKind::BrokenPipe;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use std::time::Duration;

use futures_util::future::BoxFuture;
use headcount::internal::inspector::{
    Done, HistoryDocument, InspectError, Inspection, Inspector, Order, Pages,
};
use headcount::internal::operation::{Command, Entry, Outcome};
use headcount::internal::text::{clean, shell_word};
use headcount::keys::Ticket;
use headcount::view::{MemberView, RemoteDocument, View};
use headcount::{Builder, Node};

use crate::api::restarts::ReleaseView;
use crate::api::{DEFAULT_CLUSTER, KEYS_VARIABLE, TICKET_VARIABLE};
use crate::assessment::State;
use crate::client::connect::resolve;
use crate::client::survey::{Asker, DOWN_DEADLINE};
use crate::client::{CHANGE_DEADLINE, DEADLINE};
use crate::failure::Failure;
use crate::input::{self, variable};
use crate::show::terminal::remark;

/// How long another member may take to tell its view.
const MEMBER_DEADLINE: Duration = Duration::from_secs(3);

/// The node to inspect, and the name and keys of its cluster.
///
/// The variables are read only with `--node`, so that those meant for an agent on this host change
/// no other command.
#[derive(Clone, clap::Args)]
pub(crate) struct NodeArgs {
    /// Asks the node at this gossip address, such as one embedded in a service, without joining its
    /// cluster
    #[arg(long, value_name = "HOST:PORT", value_parser = input::node)]
    node: Option<String>,

    /// With --node: the name of the cluster. Default: HEADCOUNT_CLUSTER, that of the ticket, that
    /// of an unencrypted node, or headcount
    #[arg(long, value_name = "NAME", requires = "node")]
    cluster: Option<String>,

    /// With --node: the file with the cluster's ticket; - reads the standard input. Default:
    /// HEADCOUNT_TICKET_FILE, or the ticket in HEADCOUNT_TICKET
    #[arg(long, value_name = "FILE", requires = "node")]
    ticket_file: Option<PathBuf>,

    /// With --node: the file with the cluster's keys. Default: HEADCOUNT_KEY_FILE, or the keys in
    /// HEADCOUNT_KEYS
    #[arg(long, value_name = "FILE", requires = "node")]
    key_file: Option<PathBuf>,
}

/// A node that is inspected.
pub(crate) struct NodeClient {
    /// For the cluster that the user has named, or else for the default one.
    initial: Inspector,
    /// For the cluster that has answered first. Set from the start if the user has given a name or
    /// keys.
    settled: OnceLock<Inspector>,
    address: String,
    /// The flags that select this node, for commands that the output suggests.
    pub(crate) flags: String,
}

impl NodeArgs {
    /// Reads the keys. `None` without `--node`.
    ///
    /// # Errors
    /// The ticket or the keys are invalid, or cannot be read.
    pub(crate) async fn open(&self) -> Result<Option<NodeClient>, Failure> {
        let Some(address) = self.node.clone() else { return Ok(None) };
        let settings = self.settings()?;
        let initial =
            inspector(settings.as_ref().unwrap_or(&Node::builder(DEFAULT_CLUSTER))).await?;
        if let Some(warning) = initial.key_warning() {
            remark(&format!("warning: {warning}"));
        }
        let settled = settings.map_or_else(OnceLock::new, |_| initial.clone().into());
        Ok(Some(NodeClient { initial, settled, address, flags: self.flags() }))
    }

    pub(super) fn reads_standard_input(&self) -> bool {
        self.ticket_file.as_deref() == Some(Path::new("-"))
    }

    /// The settings as an agent would take them: flags override variables, and files override
    /// texts. `None` if there are none.
    fn settings(&self) -> Result<Option<Builder>, Failure> {
        let path = |flag: &Option<PathBuf>, name: &str| {
            flag.clone().or_else(|| variable(name).map(|path| clean(&path).into()))
        };
        let ticket = match path(&self.ticket_file, "HEADCOUNT_TICKET_FILE") {
            Some(path) => {
                Some(input::read_ticket(&path).map_err(|it| Failure::input("ticket_file", it))?)
            }
            None => variable(TICKET_VARIABLE),
        };

        let of_ticket = ticket.as_ref().and_then(|ticket| ticket.parse::<Ticket>().ok());
        let cluster = self.cluster.clone().or_else(|| variable("HEADCOUNT_CLUSTER"));
        let cluster = cluster.or(of_ticket.map(|ticket| ticket.cluster));
        let keys = variable(KEYS_VARIABLE);
        let key_file = path(&self.key_file, "HEADCOUNT_KEY_FILE");
        if cluster.is_none() && ticket.is_none() && keys.is_none() && key_file.is_none() {
            return Ok(None);
        }

        let mut settings = Node::builder(cluster.unwrap_or_else(|| DEFAULT_CLUSTER.to_owned()));
        if let Some(ticket) = ticket {
            settings = settings.ticket(ticket);
        }
        if let Some(keys) = keys {
            settings = settings.keys(keys);
        }
        if let Some(file) = key_file {
            settings = settings.key_file(file);
        }
        Ok(Some(settings))
    }

    fn flags(&self) -> String {
        let flags = [
            ("node", self.node.as_deref()),
            ("cluster", self.cluster.as_deref()),
            ("ticket-file", self.ticket_file.as_deref().and_then(Path::to_str)),
            ("key-file", self.key_file.as_deref().and_then(Path::to_str)),
        ];
        let flag =
            |(name, value): (&str, Option<&str>)| Some(format!(" --{name} {}", shell_word(value?)));
        flags.into_iter().filter_map(flag).collect()
    }
}

async fn inspector(settings: &Builder) -> Result<Inspector, Failure> {
    Inspector::new(settings).await.map_err(|error| Failure::Input(error.to_string()))
}

impl NodeClient {
    fn inspector(&self) -> &Inspector {
        self.settled.get().unwrap_or(&self.initial)
    }

    /// Asks the node what it knows.
    ///
    /// # Errors
    /// The node does not answer, accepts none of the keys, or is too old.
    pub(super) async fn inspect(&self) -> Result<Inspection, Failure> {
        let resolved = resolve("node", &self.address).await?;
        let is_settled = self.settled.get().is_some();
        let found = match self.inspector().inspect_at(&resolved, DEADLINE).await {
            Err(InspectError::OtherCluster { found, .. }) if !is_settled => {
                let adopted = inspector(&Node::builder(found)).await?;
                self.settled.get_or_init(|| adopted).inspect_at(&resolved, DEADLINE).await
            }
            found => found,
        };
        let found = found.map_err(|error| failure(&self.address, &error))?;
        // A command that keeps asking must notice if another cluster takes over the address.
        self.settled.get_or_init(|| self.initial.clone());
        Ok(found)
    }

    /// Has the node change its cluster. Warns if the change may still be lost.
    ///
    /// # Errors
    /// The node does not answer, refuses, or is too old.
    pub(super) async fn order(&self, order: &Order) -> Result<Done, Failure> {
        if self.settled.get().is_none() {
            self.inspect().await?;
        }
        let resolved = resolve("node", &self.address).await?;
        let changed = self.inspector().order(&resolved, order, CHANGE_DEADLINE).await;
        let changed = changed.map_err(|error| failure(&self.address, &error))?;
        if let Some(warning) = changed.warning {
            crate::output::note(&format!("warning: {warning}"));
        }
        Ok(changed.result)
    }

    /// Has the node carry out a command.
    ///
    /// # Errors
    /// The node does not answer, refuses, or is too old, or a key is missing.
    pub(super) async fn operate(
        &self,
        command: &Command,
        entries: Vec<Entry>,
        deadline: Duration,
    ) -> Result<(Outcome, Pages), Failure> {
        let resolved = resolve("node", &self.address).await?;
        match self.inspector().operate(&resolved, command, entries, deadline).await {
            Ok((Outcome::Invalid(text), _)) => Err(Failure::Input(text)),
            Ok((Outcome::Unavailable(text), _)) => Err(Failure::NoAnswer(text)),
            Err(error @ (InspectError::Silent(_) | InspectError::BrokeOff))
                if command.is_change() =>
            {
                Err(self.interrupted(&error))
            }
            Err(InspectError::Io(error)) if command.is_change() && error.kind() == BrokenPipe => {
                Err(self.interrupted(&InspectError::Io(error)))
            }
            answer => answer.map_err(|error| self.failure(&error)),
        }
    }

    fn interrupted(&self, error: &InspectError) -> Failure {
        Failure::NoAnswer(format!(
            "node {}: {error}; the change may have been made; check the node and the link, and try again",
            self.address
        ))
    }

    pub(super) fn failure(&self, error: &InspectError) -> Failure {
        failure(&self.address, error)
    }

    pub(super) fn unexpected(&self) -> Failure {
        self.failure(&InspectError::Invalid("it does not fit the command".to_owned()))
    }

    /// The node's history of one member, or of all members. Call it after a request for the view,
    /// which finds the cluster's name. Says on the standard error if members are omitted.
    ///
    /// # Errors
    /// The node does not answer.
    pub(crate) async fn history(&self, member: Option<&str>) -> Result<HistoryDocument, Failure> {
        let resolved = resolve("node", &self.address).await?;
        let found = self.inspector().with_history(member).inspect_at(&resolved, DEADLINE).await;
        let history = found
            .and_then(|it| it.history.ok_or(InspectError::Invalid("it has no history".to_owned())))
            .map_err(|error| failure(&self.address, &error))?;
        if history.omitted > 0 {
            remark(&format!(
                "note: the node sends only the members with the latest events; `headcount report --member NAME{}` shows any of the other {}",
                self.flags, history.omitted
            ));
        }
        Ok(history)
    }

    /// What a member of `view` sees. This client asks that member itself, even if it is listed as
    /// down.
    ///
    /// # Errors
    /// The member is unknown or has left, or does not answer.
    pub(crate) async fn view_of(&self, view: &View, name: &str) -> Result<RemoteDocument, Failure> {
        Ok(self.inspect_member(view, name).await?.into_document())
    }

    /// The release that a live member of `view` runs, and its voters. `None` if it does not answer.
    pub(super) async fn release_of(&self, view: &View, member: &MemberView) -> Option<ReleaseView> {
        let found = match member.name == view.node {
            true => Ok(self.inspect().await.ok()?),
            false => self.inspector().inspect(&member.address.to_string(), MEMBER_DEADLINE).await,
        };
        match found {
            Ok(found) if found.view.node == member.name => {
                Some(ReleaseView::new(found.view.release, found.view.voters))
            }
            Err(InspectError::OldRelease(release)) => Some(ReleaseView::new(release, None)),
            _ => None,
        }
    }

    async fn inspect_member(&self, view: &View, name: &str) -> Result<Inspection, Failure> {
        // The node may be reachable here only through a forwarded port, not at its own address.
        if name == view.node {
            return self.inspect().await;
        }
        let Some(member) = view.members.iter().find(|member| member.name == name) else {
            let remedy = format!("`headcount members --all{}` lists all", self.flags);
            return Err(Failure::Input(format!("no member is called {name}; {remedy}")));
        };
        self.ask_member(view, member).await
    }

    async fn inspect_down(&self, member: &MemberView) -> Option<Inspection> {
        self.inspector().inspect_own_cluster(member.address, DOWN_DEADLINE).await.ok()
    }

    /// Asks another member than the node that holds `view`.
    async fn ask_member(&self, view: &View, member: &MemberView) -> Result<Inspection, Failure> {
        let name = member.name.as_str();
        match State::of(member) {
            State::Left => {
                return Err(Failure::Input(format!("{name} has left; only live members answer")));
            }
            State::Down => {
                return self
                    .inspect_down(member)
                    .await
                    .filter(|found| still_runs(member, view, &found.view))
                    .ok_or_else(|| {
                        Failure::Input(format!(
                            "{name} is listed as down, and has not answered this host as a member"
                        ))
                    });
            }
            _ => {}
        }
        let address = member.address.to_string();
        let problem = match self.inspector().inspect(&address, MEMBER_DEADLINE).await {
            Ok(found) if found.view.node == name => return Ok(found),
            Ok(found) => format!("another member, {}, is there", found.view.node),
            Err(error @ InspectError::OldRelease(_)) => return Err(failure(&address, &error)),
            Err(error) => error.to_string(),
        };
        Err(Failure::NoAnswer(format!(
            "{name} does not answer at {address}: {problem}; with --node, this host must reach each member by TCP"
        )))
    }
}

impl Asker for NodeClient {
    fn ask<'a>(
        &'a self,
        view: &'a View,
        member: &'a MemberView,
    ) -> BoxFuture<'a, Option<RemoteDocument>> {
        Box::pin(async move {
            if State::of(member) != State::Down {
                return self.ask_member(view, member).await.ok().map(Inspection::into_document);
            }
            let found = self.inspect_down(member).await?;
            let is_outside = found.view.node == member.name && !found.view.joined;
            (is_outside || still_runs(member, view, &found.view)).then(|| found.into_document())
        })
    }

    fn reaches_down_members(&self) -> bool {
        true
    }
}

/// Whether `answer`, from the address of a member that is down in `view`, shows that the member
/// still runs in a part of that cluster. A process that waits to rejoin does not, nor does one that
/// has started another cluster of the same name.
fn still_runs(member: &MemberView, view: &View, answer: &View) -> bool {
    let listed = |name: &str| answer.members.iter().find(|it| it.name == name);
    let is_same_life = listed(&member.name).is_some_and(|own| own.generation == member.generation);
    answer.node == member.name && answer.joined && (is_same_life || listed(&view.node).is_some())
}

fn failure(address: &str, error: &InspectError) -> Failure {
    let remedy = match error {
        InspectError::Keys(_) => {
            let remedy = "give the name and keys of its cluster, if it has any: --ticket-file, --key-file, \
                          --cluster, or their variables";
            return Failure::Input(format!("node {address}: {error}; {remedy}"));
        }
        InspectError::NoKey => {
            let remedy = "pass --ticket-file, or --key-file and --cluster; a cluster without a key \
                          takes it only through an agent";
            return Failure::Input(format!("node {address}: {error}; {remedy}"));
        }
        InspectError::Http => {
            return Failure::Input(format!("node {address}: {error}; for an agent, use --agent"));
        }
        InspectError::OldRelease(_) | InspectError::OrderRefused(_) => {
            return Failure::Input(format!("node {address}: {error}"));
        }
        InspectError::Closed(_) => "pass --cluster the name of its cluster, or check the address",
        InspectError::OtherCluster { .. } => "pass --cluster that name, or check the address",
        InspectError::Busy | InspectError::BrokeOff => "try again, or ask another node",
        InspectError::Silent(_) => "check that its process runs, and that TCP reaches this port",
        _ => "pass --node the gossip address of a running node",
    };
    Failure::NoAnswer(format!("node {address}: {error}; {remedy}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::show::summary::tests::{member, view};

    #[test]
    fn only_a_joined_member_of_the_same_cluster_proves_that_it_still_runs() {
        let (down, source) = (member("b", "failed"), view(Vec::new()));
        for case in 0..16 {
            let [has_name, joined, is_same_life, lists_source] =
                [1, 2, 4, 8].map(|bit| case & bit != 0);
            let own =
                MemberView { generation: if is_same_life { 7 } else { 8 }, ..member("b", "alive") };
            let members = [own].into_iter().chain(lists_source.then(|| member("n1", "failed")));
            let node = if has_name { "b" } else { "c" }.to_owned();
            let answer = View { node, joined, ..view(members.collect()) };
            assert_eq!(still_runs(&down, &source, &answer), [7, 11, 15].contains(&case), "{case}");
        }
    }
}
