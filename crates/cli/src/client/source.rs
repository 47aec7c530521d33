//! Where a command gets a view from: an agent, or any node.

use headcount::member::Ban;
use headcount::view::{RemoteDocument, View};

use crate::api::change::BanView;
use crate::api::health::AgentHealth;
use crate::api::restarts::ReleaseView;
use crate::api::versions::VersionedView;
use crate::api::vitals::{ViewWithVitals, Vitals};
use crate::client::node::{NodeArgs, NodeClient, health_of_table};
use crate::client::{Agent, member_path};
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
            return Ok(Source::Agent(self.agent.clone()));
        };
        // To clap, the variable would conflict with --node just as the flag does.
        if self.agent.typed_address().is_some() {
            return Err(Failure::input("--agent and --node", "exclude each other; remove one"));
        }
        Ok(Source::Node(Box::new(node)))
    }
}

impl Source {
    pub(crate) async fn view(&self) -> Result<View, Failure> {
        match self {
            Source::Agent(agent) => agent.get("/v1/view").await,
            Source::Node(node) => Ok(node.inspect().await?.view),
        }
    }

    pub(crate) async fn view_with_vitals(&self) -> Result<ViewWithVitals, Failure> {
        match self {
            Source::Agent(agent) => agent.get("/v1/view").await,
            Source::Node(node) => {
                let found = node.inspect().await?;
                Ok(ViewWithVitals { view: found.view, vitals: Vitals(found.vitals) })
            }
        }
    }

    pub(crate) async fn view_and_health(&self) -> Result<(View, AgentHealth), Failure> {
        match self {
            // The view comes first, so that the level covers every failure that the view lists.
            Source::Agent(agent) => Ok((self.view().await?, agent.get("/v1/health").await?)),
            Source::Node(node) => {
                let found = node.inspect().await?;
                let cluster = found.health.unwrap_or_else(|| health_of_table(&found.view));
                Ok((found.view, AgentHealth { cluster, warnings: Vec::new() }))
            }
        }
    }

    pub(crate) async fn bans(&self) -> Result<Vec<BanView>, Failure> {
        let view =
            |Ban { name, until_ms, reason }| BanView { name: name.to_string(), until_ms, reason };
        match self {
            Source::Agent(agent) => agent.get("/v1/bans").await,
            Source::Node(node) => Ok(node.inspect().await?.bans.into_iter().map(view).collect()),
        }
    }

    /// What a member of `view` sees. Also fails if that member is not live, or does not answer.
    pub(crate) async fn view_of(&self, view: &View, name: &str) -> Result<RemoteDocument, Failure> {
        match self {
            Source::Agent(agent) => agent.view_of(name).await,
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
            Source::Agent(agent) => agent.get(&format!("{}/view", member_path(name))).await,
            Source::Node(node) => node.versioned_view_of(view, name).await,
        }
    }

    /// The release that a live member runs. `None`: 0.1.2 or older.
    pub(crate) async fn release_of(
        &self,
        view: &View,
        name: &str,
    ) -> Result<Option<String>, Failure> {
        let agent = match self {
            Source::Agent(agent) => agent,
            Source::Node(node) => return node.release_of(view, name).await,
        };
        match agent.get_if_known(&format!("{}/release", member_path(name))).await? {
            Some(ReleaseView { release }) => Ok(release),
            None if name == view.node => Ok(None),
            None => Err(Failure::Unmet("the agent runs a release that cannot ask".to_owned())),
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
