//! Changes the parameters of the cluster, and reports older members that ignore the change.
//!
//! Releases before 0.1.8 silently keep their parameters if the new ones exceed their `missing_ttl`
//! or `tombstone_ttl`. Only the window of their view shows that: it is ten periods long, or as long
//! as their uptime if that is shorter.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount_state::Name;
use headcount_swim::Detector;
use headcount_wire::{Request, ViewMessage};
use serde_json::Value;
use tokio::time::sleep;

use super::{Node, WeakNode};
use crate::error::NodeError;
use crate::problem::{Problem, ProblemKind, ProblemReporter};
use crate::rpc::client::Delivery;
use crate::shared::command::Command;
use crate::stats::Parameters;
use crate::task::BoxedCall;

const WINDOW_PERIODS: u32 = 10;

/// Each answer has a whole member table, so at most this many members are asked.
const ASKED_MAX: usize = 256;

/// The pause between two rounds of questions. A member has two rounds to adopt the change.
const ROUND_INTERVAL: Duration = Duration::from_secs(8);
const ANSWER_DEADLINE: Duration = Duration::from_secs(2);

impl Node {
    /// Changes the failure detector and the detection time of the whole cluster.
    ///
    /// The detection time is how long a member may be silent before it is declared failed: 800 ms
    /// to 150 s. If that time changes, the protocol period becomes a fifth of it, limited to
    /// between 200 ms and 5 s.
    ///
    /// The change applies to this node at once, and to other members within a few protocol periods.
    /// Members that join later adopt it too. Suspicion timers restart. After a restart of the whole
    /// cluster, the configured settings apply again, unless a member has a
    /// [state file](crate::Builder::state_file). Returns the new settings.
    ///
    /// # Errors
    /// [`NodeError::Protocol`] if the time is out of range; nothing has changed then.
    /// [`NodeError::Stopped`] if the node has stopped.
    pub async fn set_parameters(
        &self,
        detector: Detector,
        detection_time: Duration,
    ) -> Result<Parameters, NodeError> {
        self.set_parameters_boxed(detector, detection_time).await
    }

    fn set_parameters_boxed(
        &self,
        detector: Detector,
        detection_time: Duration,
    ) -> BoxedCall<'_, Result<Parameters, NodeError>> {
        Box::pin(async move {
            let earlier_period = self.parameters().period;
            let parameters = self
                .execute(|reply| Command::SetParameters { detector, detection_time, reply })
                .await??;
            if parameters.period != earlier_period {
                let members = self.members();
                let hosts = members.live().filter(|member| {
                    !members.is_session(member) && member.name().as_str() != self.name()
                });
                let names = hosts.take(ASKED_MAX).map(|member| member.name().clone()).collect();
                self.spawn(follow_adoption(
                    self.downgrade(),
                    parameters.period,
                    names,
                    self.problem_reporter(),
                ));
            }
            Ok(parameters)
        })
    }

    /// What a member tells an inspector besides its table. `None` if it does not answer.
    async fn details_of(&self, name: &Name) -> Option<Value> {
        let delivery = Delivery {
            deadline: Some(ANSWER_DEADLINE),
            wants_details: true,
            ..Delivery::default()
        };
        let reply = self.requester().ask(name.as_str(), Request::View, delivery).await.ok()?;
        let details = ViewMessage::decode(&reply).ok()?.details.unwrap_or_default();
        Some(serde_json::from_str(&details).unwrap_or_default())
    }
}

/// Runs until each of these members has adopted the period or is gone, or until the period changes
/// again.
async fn follow_adoption(
    node: WeakNode,
    period: Duration,
    mut names: Vec<Name>,
    reporter: ProblemReporter,
) {
    let expected_s = (period * WINDOW_PERIODS).as_secs_f64();
    let mut windows_s: BTreeMap<Name, f64> = BTreeMap::new();

    while !names.is_empty() {
        sleep(ROUND_INTERVAL).await;

        let mut behind = Vec::new();
        for name in std::mem::take(&mut names) {
            let is_current =
                |node: &Node| node.shared().is_running() && node.parameters().period == period;
            let Some(node) = node.upgrade().filter(is_current) else { return };
            if node.members().get(name.as_str()).is_none_or(|member| !member.is_live()) {
                continue;
            }

            if let Some(details) = node.details_of(&name).await {
                // A release that sends `period_s` reports unusable parameters itself.
                let window_s =
                    details["view"]["window_s"].as_f64().filter(|_| details["period_s"].is_null());
                let Some(window_s) = window_s.filter(|seconds| (seconds - expected_s).abs() > 0.01)
                else {
                    continue;
                };
                // A window that still grows is the uptime.
                if windows_s.insert(name.clone(), window_s) == Some(window_s) {
                    behind.push(name.clone());
                }
            }
            names.push(name);
        }

        reporter.set(behind.first().map(|first| {
            let more = if behind.len() > 1 { format!(" and {} more", behind.len() - 1) } else { String::new() };
            let message = format!("the last `set` has no effect at {first}{more}");
            let remedy = "before 0.1.8, a member ignores values above its --missing-ttl or --tombstone-ttl; upgrade it, or \
                          restart it with longer ones";
            Problem::public(ProblemKind::ParametersDiffer, message, remedy)
        }));
    }
}
