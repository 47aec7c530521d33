//! Where a command gets a view from: an agent, or any node.

use futures_util::future::BoxFuture;
use headcount::Reader;
use headcount::inspector::DoubtView;
use headcount::member::Ban;
use headcount::view::{MemberView, RemoteDocument, View};
use hyper::Method;
use hyper::body::Bytes;

use crate::api::absent::AbsentPeers;
use crate::api::change::BanView;
use crate::api::error::Code;
use crate::api::health::AgentHealth;
use crate::api::restarts::ReleaseView;
use crate::api::versions::VersionedView;
use crate::api::vitals::{ViewWithVitals, Vitals};
use crate::assessment::partition;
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
        Ok(self.view_with_vitals().await?.view)
    }

    pub(crate) async fn view_with_vitals(&self) -> Result<ViewWithVitals, Failure> {
        match self {
            Source::Agent(agent) => {
                let found: ViewWithVitals = agent.get("/v1/view").await?;
                // Commands print the same with `--node`, which cannot tell the absent peers.
                Ok(ViewWithVitals { absent_peers: AbsentPeers::default(), ..found })
            }
            Source::Node(node) => {
                let found = node.inspect().await?;
                Ok(ViewWithVitals {
                    view: found.view,
                    vitals: Vitals(found.vitals),
                    doubt: found.doubt,
                    absent_peers: AbsentPeers::default(),
                })
            }
        }
    }

    /// The view and the health, with the same problems, and the node's doubt.
    pub(crate) async fn view_and_health(
        &self,
    ) -> Result<(View, AgentHealth, Option<DoubtView>), Failure> {
        let (view, mut health, doubt) = match self {
            // The view comes first, so that the level covers every failure that the view lists.
            Source::Agent(agent) => {
                let found = self.view_with_vitals().await?;
                (found.view, agent.get("/v1/health").await?, found.doubt)
            }
            Source::Node(node) => {
                let found = node.inspect().await?;
                (
                    found.view,
                    AgentHealth {
                        cluster: found.health,
                        warnings: Vec::new(),
                        findings: Vec::new(),
                        period_s: Some(found.period_s),
                        notes: found.notes,
                        remembered_peers: Vec::new(),
                    },
                    found.doubt,
                )
            }
        };
        health.cluster.problems.clone_from(&view.problems);
        Ok((view, health, doubt))
    }

    /// The view and the node's notes, to be printed as text. Notes are no problems, so a failed
    /// request for them counts as none.
    pub(crate) async fn view_and_notes(&self) -> Result<(View, Vec<String>), Failure> {
        let (mut view, notes) = match self {
            Source::Agent(agent) => {
                let view = self.view().await?;
                let health = agent.get::<AgentHealth>("/v1/health").await;
                (view, health.map(|health| health.notes).unwrap_or_default())
            }
            Source::Node(node) => {
                let found = node.inspect().await?;
                (found.view, found.notes)
            }
        };
        self.suggest_in(&mut view);
        Ok((view, notes))
    }

    pub(crate) async fn bans(&self) -> Result<Vec<BanView>, Failure> {
        let view =
            |Ban { name, until_ms, reason }| BanView { name: name.to_string(), until_ms, reason };
        match self {
            Source::Agent(agent) => agent.get("/v1/bans").await,
            Source::Node(node) => Ok(node.inspect().await?.bans.into_iter().map(view).collect()),
        }
    }

    /// What a member of `view` sees. Also fails if that member does not answer. An agent asks only
    /// live members.
    pub(crate) async fn view_of(&self, view: &View, name: &str) -> Result<RemoteDocument, Failure> {
        match self {
            Source::Agent(agent) => {
                agent.view_of(name).await.map_err(|failure| with_partition(failure, view, name))
            }
            Source::Node(node) => node.view_of(view, name).await,
        }
    }

    /// As [`Source::view_of`], with the version vector.
    pub(crate) async fn versioned_view_of(
        &self,
        view: &View,
        name: &str,
    ) -> Result<VersionedView, Failure> {
        match self {
            Source::Agent(agent) => {
                let answer = agent.get(&format!("{}/view", member_path(name))).await;
                answer.map_err(|failure| with_partition(failure, view, name))
            }
            Source::Node(node) => node.versioned_view_of(view, name).await,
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
        self.for_reader(|reader| view.problems.iter_mut().for_each(|it| reader.adapt(it)));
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
    ) -> BoxFuture<'a, Option<VersionedView>> {
        match self {
            Source::Agent(_) => {
                Box::pin(async { self.versioned_view_of(view, &member.name).await.ok() })
            }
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
    match (failure, member.and(partition(view))) {
        (Failure::Input(text), Some(_)) => Failure::Input(format!(
            "{text}. It may be behind a network partition: use --node instead, which asks it from this host"
        )),
        (failure, _) => failure,
    }
}
