//! Evicts, unbans and forgets members, and sets parameters, through an agent or any node.

use std::time::Duration;

use headcount::config::Detector;
use headcount::internal::ForgetOutcome;
use headcount::internal::inspector::{Done, Order};
use headcount::internal::operation::{Command, Outcome};
use headcount::view::View;
use hyper::Method;

use crate::api::change::{Evict, Forget, ForgetPreview, NewParameters, ParametersView, Unban};
use crate::client::source::Source;
use crate::client::{CHANGE_DEADLINE, escape};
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

    /// Returns the detector and the detection time in seconds that hold then.
    pub(crate) async fn set_parameters(
        &self,
        detector: Option<Detector>,
        detection_time: Option<Duration>,
    ) -> Result<(String, f64), Failure> {
        let detector = detector.map(|detector| detector.as_str().to_owned());
        match self {
            Source::Agent(agent) => {
                let detection_time =
                    detection_time.map(|it| humantime::format_duration(it).to_string());
                let new = NewParameters { detector, detection_time };
                let set: ParametersView = agent.change(Method::PUT, "/v1/parameters", &new).await?;
                Ok((set.detector, set.detection_time_s))
            }
            Source::Node(node) => {
                let command = Command::Set { detector, detection_time };
                let (outcome, _) = node.operate(&command, Vec::new(), CHANGE_DEADLINE).await?;
                let Outcome::Set { detector, detection_time, warning } = outcome else {
                    return Err(node.unexpected());
                };
                if let Some(warning) = warning {
                    crate::output::note(&format!("warning: {warning}"));
                }
                Ok((detector, detection_time.as_secs_f64()))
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
        match self {
            Source::Agent(agent) => {
                let path = format!("/v1/forget/{}", escape(name));
                Ok(agent.get::<ForgetPreview>(&path).await?.outcome)
            }
            Source::Node(node) => {
                let done = node.order(&Order::TryForget(name.to_owned())).await?;
                Ok(outcomes(done).pop().unwrap_or(ForgetOutcome::Unknown))
            }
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
