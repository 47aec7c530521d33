//! Where a command gets a view from: an agent, or any node.

use std::collections::BTreeMap;
use std::io::{Stdin, stdin};

use futures_util::future::BoxFuture;
use headcount::internal::Reader;
use headcount::internal::inspector::BanView;
use headcount::internal::operation::{Command, Outcome};
use headcount::view::{HealthView, KeysView, MemberView, QuorumView, RemoteDocument, View};
use hyper::Method;
use hyper::body::Bytes;

use crate::api::error::Code;
use crate::api::restarts::{CaughtUp, ReleaseView};
use crate::assessment::sure_keys;
use crate::client::node::{NodeArgs, NodeClient};
use crate::client::survey::Asker;
use crate::client::{Agent, DEADLINE, member_path};
use crate::failure::Failure;

/// The flags that choose the source.
#[derive(Clone, clap::Args)]
pub(crate) struct SourceArgs {
    #[command(flatten)]
    agent: Agent,

    #[command(flatten)]
    node: NodeArgs,
}

/// The source of a view. Each method fails if the source does not answer.
pub(crate) enum Source {
    Agent(Agent),
    Node(Box<NodeClient>),
}

impl SourceArgs {
    /// The standard input, for the data of a command.
    ///
    /// # Errors
    /// The ticket comes from there.
    pub(crate) fn standard_input(&self) -> Result<Stdin, Failure> {
        let problem = "the data comes from the standard input too; pass one of them as a file";
        match self.node.reads_standard_input() {
            true => Err(Failure::input("--ticket-file -", problem)),
            false => Ok(stdin()),
        }
    }

    /// # Errors
    /// Both sources are named, or the keys for `--node` are invalid.
    pub(crate) async fn open(&self) -> Result<Source, Failure> {
        let Some(node) = self.node.open().await? else {
            return Ok(Source::Agent(Agent { offers_node: true, ..self.agent.clone() }));
        };
        // To clap, the variable would conflict with --node just as the flag does.
        if self.agent.typed_address().is_some() {
            return Err(Failure::input("--agent and --node", "exclude each other; remove one"));
        }
        Ok(Source::Node(Box::new(node)))
    }
}

impl Source {
    /// The view, to be printed as text.
    pub(crate) async fn view_for_text(&self) -> Result<View, Failure> {
        let mut view = self.view().await?;
        self.suggest_in(&mut view);
        Ok(view)
    }

    pub(crate) async fn view(&self) -> Result<View, Failure> {
        match self {
            Source::Agent(agent) => {
                // Commands print the same with `--node`, which gets no absent peers.
                Ok(View { absent_peers: BTreeMap::new(), ..agent.get("/v1/view").await? })
            }
            Source::Node(node) => Ok(node.inspect().await?.view),
        }
    }

    /// The view and the health, with the same problems.
    pub(crate) async fn view_and_health(&self) -> Result<(View, HealthView), Failure> {
        match self {
            // The view comes first, so that the level covers every failure that the view lists.
            Source::Agent(agent) => {
                let view = self.view().await?;
                let problems = view.problems.clone();
                Ok((view, HealthView { problems, ..agent.get("/v1/health").await? }))
            }
            Source::Node(node) => node.inspect().await.map(|found| (found.view, found.health)),
        }
    }

    pub(crate) async fn bans(&self) -> Result<Vec<BanView>, Failure> {
        match self {
            Source::Agent(agent) => agent.get("/v1/bans").await,
            Source::Node(node) => Ok(node.inspect().await?.bans),
        }
    }

    pub(crate) async fn quorum(&self) -> Result<QuorumView, Failure> {
        match self {
            Source::Agent(agent) => agent.get("/v1/quorum").await,
            Source::Node(node) => Ok(node.inspect().await?.quorum),
        }
    }

    pub(crate) async fn keys(&self) -> Result<KeysView, Failure> {
        match self {
            Source::Agent(agent) => agent.get("/v1/keys").await,
            Source::Node(node) => node.inspect().await.map(|it| sure_keys(it.keys(), &it.view)),
        }
    }

    /// What the source waits for before a rolling restart may go on. Call it after a request for the
    /// view, which finds the cluster's name.
    pub(crate) async fn catching_up(&self) -> Result<Option<String>, Failure> {
        match self {
            Source::Agent(agent) => {
                let CaughtUp { caught_up, reason } = agent.get("/v1/caught-up").await?;
                Ok((!caught_up).then(|| reason.unwrap_or_default()))
            }
            Source::Node(node) => {
                match node.operate(&Command::CatchingUp, Vec::new(), DEADLINE).await? {
                    (Outcome::CatchingUp(reason), _) => Ok(reason),
                    _ => Err(node.unexpected()),
                }
            }
        }
    }

    /// What a member of `view` sees. Also fails if that member does not answer. An agent asks only
    /// live members.
    pub(crate) async fn view_of(&self, view: &View, name: &str) -> Result<RemoteDocument, Failure> {
        match self {
            Source::Agent(agent) => {
                let answer = agent.get(&format!("{}/view", member_path(name))).await;
                answer.map_err(|failure| with_partition(failure, view, name))
            }
            Source::Node(node) => node.view_of(view, name).await,
        }
    }

    /// The release that a live member runs, and its voters. `None` if the member does not answer.
    /// Fails only if the agent is too old to ask.
    pub(crate) async fn release_of(
        &self,
        view: &View,
        member: &MemberView,
    ) -> Result<Option<ReleaseView>, Failure> {
        let agent = match self {
            Source::Agent(agent) => agent,
            Source::Node(node) => return Ok(node.release_of(view, member).await),
        };
        let path = format!("{}/release", member_path(&member.name));
        match agent.request(Method::GET, &path, Bytes::new(), DEADLINE).await {
            Err(error) if error.code == Some(Code::UnknownPath) => Err(error.into()),
            answer => Ok(answer.ok()),
        }
    }

    /// Makes the commands in the remedies of `view` reach the same node.
    pub(crate) fn suggest_in(&self, view: &mut View) {
        let findings = view.problems.iter_mut().chain(&mut view.notes);
        self.for_reader(|reader| findings.for_each(|finding| reader.adapt(finding)));
    }

    /// Renders something for the user of this source.
    pub(crate) fn for_reader<T>(&self, render: impl FnOnce(Reader<'_>) -> T) -> T {
        match self {
            Source::Agent(agent) => render(Reader::Agent(&agent.flags())),
            Source::Node(node) => render(Reader::Node(&node.flags)),
        }
    }

    /// The flags that a suggested command needs to reach the same node. Each begins with a space.
    pub(crate) fn flags(&self) -> String {
        match self {
            Source::Agent(agent) => agent.flags(),
            Source::Node(node) => node.flags.clone(),
        }
    }
}

impl Asker for Source {
    fn ask<'a>(
        &'a self,
        view: &'a View,
        member: &'a MemberView,
    ) -> BoxFuture<'a, Option<RemoteDocument>> {
        match self {
            Source::Agent(_) => Box::pin(async { self.view_of(view, &member.name).await.ok() }),
            Source::Node(node) => node.ask(view, member),
        }
    }

    fn reaches_down_members(&self) -> bool {
        matches!(self, Source::Node(_))
    }
}

/// Adds to an agent's refusal to ask a member that this member may be behind a partition.
fn with_partition(failure: Failure, view: &View, name: &str) -> Failure {
    let member =
        view.members.iter().find(|member| member.name == name && member.status == "failed");
    match failure {
        Failure::Input(text) if member.is_some() && view.condition().cut_off => {
            Failure::Input(format!(
                "{text}. It may be behind a network partition: use --node instead, which asks it from this host"
            ))
        }
        failure => failure,
    }
}
