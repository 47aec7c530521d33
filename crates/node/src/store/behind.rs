//! Reports a member whose keys or shared maps stay behind those of its peers.

use std::time::Duration;

use headcount_state::{Name, rough_duration};
use headcount_store::Lag;

use crate::diagnosis::{Problem, ProblemKind};
use crate::store::downloads::Progress;

/// Catching up for this long is a problem. A new cluster needs about half as long.
const BEHIND_AFTER: Duration = Duration::from_secs(20);

const CHECK_LINK: &str = "wait for the transfer, or give this member a faster link or less data";
const CHECK_NETWORK: &str = "check that the network carries full-size packets (MTU) and TCP, and that all members \
                             have the same limit for their keys";
const CHECK_PEERS: &str = "check that it reaches its peers over TCP, and that all members have the same limit for \
                           their keys";

/// The problem of this node, or else of a peer. `catching_up` is how long this node has had live
/// peers without having caught up.
pub(super) fn problem(
    own: &Name,
    lag: Option<Lag>,
    progress: Option<Progress>,
    catching_up: Duration,
) -> Option<Problem> {
    let lags_itself = lag.as_ref().is_some_and(|lag| lag.member == *own);
    let is_late = catching_up >= BEHIND_AFTER;
    let progress = progress.filter(|it| lags_itself || is_late || it.duration() >= BEHIND_AFTER);
    let (member, message, remedy) = if let Some(progress) = progress {
        (own.clone(), progress.to_string(), CHECK_LINK)
    } else if is_late && !lags_itself {
        let time = rough_duration(catching_up);
        let message = format!("it has not caught up with the keys and shared maps after {time}");
        (own.clone(), message, CHECK_PEERS)
    } else {
        let Lag { member, owner, duration, .. } = lag?;
        let what = owner.map_or("a shared map".to_owned(), |owner| format!("the keys of {owner}"));
        let message = format!(
            "changes to {what} have not reached it for {}, although small messages do",
            rough_duration(duration)
        );
        // Only the member that is behind knows whether large packets arrive.
        let remedy = if lags_itself { CHECK_NETWORK } else { "run `headcount doctor` there" };
        (member, message, remedy)
    };
    Some(ProblemKind::KeysDiffer.public(message, remedy).about(member))
}
