//! The changes that an operator can ask of a node over its gossip port, and their results.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::base::error::NodeError;
use crate::handle::Node;
use crate::handle::changes::{Changed, ForgetOutcome};

/// A change of the cluster.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Order {
    /// See [`Node::evict`].
    Evict {
        /// The member.
        name: String,
        /// For how long it is banned.
        duration: Duration,
        /// Why.
        reason: String,
    },
    /// See [`Node::unban`].
    Unban(String),
    /// See [`Node::forget`].
    Forget(Vec<String>),
    /// Changes nothing, and tells what `Forget` would make of this name.
    TryForget(String),
    /// Changes nothing, and tells the absent peers, which an inspector without the right to forget
    /// them does not get.
    ListAbsent,
}

/// What an [`Order`] has done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Done {
    /// The name is banned.
    Evicted,
    /// Whether the name was banned.
    Unbanned(bool),
    /// The outcome for each name.
    Forgotten(Vec<ForgetOutcome>),
    /// See [`View::absent_peers`](super::View::absent_peers).
    Absent(BTreeMap<String, String>),
}

/// The error says why nothing has changed.
pub(crate) type OrderResult = Result<Changed<Done>, String>;

/// Carries out an order in JSON, if its sender has a key of the cluster or is on this host.
pub(crate) async fn carry_out(node: &Node, order: &str, is_trusted: bool) -> OrderResult {
    if !is_trusted {
        return Err(
            "without encryption, it takes changes only from its own host; run the command there"
                .to_owned(),
        );
    }
    let order = serde_json::from_str(order)
        .map_err(|_| "it does not know this command; upgrade it".to_owned())?;
    change(node, order).await.map_err(|error| error.to_string())
}

async fn change(node: &Node, order: Order) -> Result<Changed<Done>, NodeError> {
    let (result, warning) = match order {
        Order::Evict { name, duration, reason } => {
            (Done::Evicted, node.evict_with_warning(&name, duration, reason).await?.warning)
        }
        Order::Unban(name) => {
            let Changed { result, warning } = node.unban_with_warning(&name).await?;
            (Done::Unbanned(result), warning)
        }
        Order::TryForget(name) => (Done::Forgotten(vec![node.forget_outcome(&name)]), None),
        Order::ListAbsent => {
            let reading = node.shared().read();
            (Done::Absent(reading.presence.absent_peers(&reading.members)), None)
        }
        Order::Forget(names) => {
            let Changed { result, warning } = node.forget_with_outcomes(names).await?;
            (Done::Forgotten(result.into_iter().map(|(_, outcome)| outcome).collect()), warning)
        }
    };
    Ok(Changed { result, warning })
}
