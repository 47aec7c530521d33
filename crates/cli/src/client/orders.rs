//! Evicts, unbans and forgets members, through an agent or any node.

use std::time::Duration;

use headcount::internal::ForgetOutcome;
use headcount::internal::inspector::{Done, Order};
use headcount::view::{HealthView, ReportView, View};
use hyper::Method;
use hyper::body::Bytes;

use crate::api::change::{Evict, Forget, ForgetPreview, Unban};
use crate::api::error::Code;
use crate::assessment::State;
use crate::client::source::Source;
use crate::client::{Agent, DEADLINE, escape};
use crate::failure::Failure;

impl Source {
    /// The view, and the peers that the node expects or has expected.
    pub(crate) async fn view_with_absent_peers(&self) -> Result<View, Failure> {
        match self {
            Source::Agent(agent) => agent.get("/v1/view").await,
            Source::Node(node) => {
                let mut view = node.inspect().await?.view;
                match node.order(&Order::ListAbsent).await {
                    Ok(Done::Absent(peers)) => view.absent_peers = peers,
                    // A node that takes no orders is an error only if there is something to forget.
                    Ok(_) | Err(Failure::Input(_)) => {}
                    Err(failure) => return Err(failure),
                }
                Ok(view)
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

    /// What [`Source::forget`] would make of a name.
    pub(crate) async fn forget_outcome(&self, name: &str) -> Result<ForgetOutcome, Failure> {
        let agent = match self {
            Source::Agent(agent) => agent,
            Source::Node(node) => {
                let done = node.order(&Order::TryForget(name.to_owned())).await?;
                return Ok(outcomes(done).pop().unwrap_or(ForgetOutcome::Unknown));
            }
        };
        let path = format!("/v1/forget/{}", escape(name));
        match agent.request::<ForgetPreview>(Method::GET, &path, Bytes::new(), DEADLINE).await {
            Err(error) if error.code == Some(Code::UnknownPath) => guess_outcome(agent, name).await,
            answer => Ok(answer?.outcome),
        }
    }

    /// Returns how many of the names are forgotten.
    pub(crate) async fn forget(&self, names: &[String]) -> Result<usize, Failure> {
        let names = names.to_vec();
        match self {
            Source::Agent(agent) => {
                let answer: Forget =
                    agent.change(Method::POST, "/v1/forget", &Forget { names }).await?;
                Ok(answer.names.len())
            }
            Source::Node(node) => {
                let outcomes = outcomes(node.order(&Order::Forget(names)).await?).into_iter();
                Ok(outcomes.filter(|outcome| *outcome == ForgetOutcome::Forgotten).count())
            }
        }
    }
}

fn outcomes(done: Done) -> Vec<ForgetOutcome> {
    if let Done::Forgotten(outcomes) = done { outcomes } else { Vec::new() }
}

/// For an agent of 0.1.12, which tells no outcome.
async fn guess_outcome(agent: &Agent, name: &str) -> Result<ForgetOutcome, Failure> {
    let view: View = agent.get("/v1/view").await?;
    let member = view.members.iter().find(|member| member.name == name);
    if member.is_some_and(|member| State::of(member).is_live()) {
        return Ok(ForgetOutcome::Live);
    }
    let report: ReportView = agent.get("/v1/report").await?;
    let health: HealthView = agent.get("/v1/health").await?;
    let is_known = member.is_some()
        || view.absent_peers.contains_key(name)
        || report.members.iter().any(|member| member.name == name)
        || health.remembered_peers.iter().any(|peer| peer == name);
    Ok(if is_known { ForgetOutcome::Forgotten } else { ForgetOutcome::Unknown })
}
