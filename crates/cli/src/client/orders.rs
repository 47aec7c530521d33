//! Evicts, unbans and forgets members, through an agent or any node.

use std::time::Duration;

use headcount::ForgetOutcome;
use headcount::inspector::{Done, Order};
use headcount::view::View;
use hyper::Method;

use crate::api::absent::AbsentPeers;
use crate::api::change::{Evict, Forget, Forgotten, Unban};
use crate::api::vitals::ViewWithVitals;
use crate::client::source::Source;
use crate::failure::Failure;

impl Source {
    /// The view, and the peers that the node expects or has expected.
    pub(crate) async fn view_and_absent_peers(&self) -> Result<(View, AbsentPeers), Failure> {
        match self {
            Source::Agent(agent) => {
                let ViewWithVitals { view, absent_peers, .. } = agent.get("/v1/view").await?;
                Ok((view, absent_peers))
            }
            Source::Node(node) => {
                let found = node.inspect().await?;
                Ok((found.view, AbsentPeers(found.absent_peers)))
            }
        }
    }

    pub(crate) async fn evict(
        &self,
        name: String,
        duration: Duration,
        reason: String,
    ) -> Result<(), Failure> {
        match self {
            Source::Agent(agent) => {
                let duration = humantime::format_duration(duration).to_string();
                let request = Evict { name, duration, reason };
                agent.change::<Evict>(Method::POST, "/v1/evict", &request).await.map(drop)
            }
            Source::Node(node) => {
                node.order(&Order::Evict { name, duration, reason }).await.map(drop)
            }
        }
    }

    /// Also fails if the name is not banned.
    pub(crate) async fn unban(&self, name: String) -> Result<(), Failure> {
        match self {
            Source::Agent(agent) => {
                agent.change::<Unban>(Method::POST, "/v1/unban", &Unban { name }).await.map(drop)
            }
            Source::Node(node) => match node.order(&Order::Unban(name.clone())).await? {
                Done::Unbanned(true) => Ok(()),
                _ => Err(Failure::Input(format!(
                    "there is no ban of {name}; `headcount bans{}` lists all",
                    node.flags
                ))),
            },
        }
    }

    /// Returns the outcome for each name.
    pub(crate) async fn forget(&self, names: &[String]) -> Result<Vec<ForgetOutcome>, Failure> {
        let agent = match self {
            Source::Agent(agent) => agent,
            Source::Node(node) => {
                return match node.order(&Order::Forget(names.to_vec())).await? {
                    Done::Forgotten(outcomes) => Ok(outcomes),
                    _ => Err(Failure::NoAnswer("the node has answered another command".to_owned())),
                };
            }
        };
        let request = Forget { names: names.to_vec() };
        let answer: Forgotten =
            agent.change(Method::POST, "/v1/forget?outcomes=true", &request).await?;
        let outcome = |name: &String| match answer.outcomes.as_ref().and_then(|all| all.get(name)) {
            Some(outcome) => *outcome,
            // An agent of 0.1.12 only omits the live members.
            None if answer.names.contains(name) => ForgetOutcome::Forgotten,
            None => ForgetOutcome::Live,
        };
        Ok(names.iter().map(outcome).collect())
    }
}
