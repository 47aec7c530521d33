//! What operators change for the whole cluster: parameters, bans and missing members.

use std::time::Duration;

use headcount_state::Name;
use headcount_swim::Detector;
use serde::{Deserialize, Serialize};
use tokio::time::{sleep, timeout};

use super::Node;
use crate::base::error::NodeError;
use crate::base::stats::Parameters;
use crate::base::task::BoxedCall;
use crate::presence::doubt::Doubt;
use crate::published::command::Command;

/// The longest wait for the disk and for a peer.
const WAIT_MAX: Duration = Duration::from_secs(3);

/// The bounds of the pause between two pings.
const PAUSE_MIN: Duration = Duration::from_millis(5);
const PAUSE_MAX: Duration = Duration::from_millis(200);

const NOT_SHARED: &str = "no other member has confirmed the change yet; keep this one running";
const NOT_SAVED: &str =
    "the change is not in the state file of this member; see its log or `headcount doctor`";

/// The result of a change that has been made.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Changed<T> {
    /// What the change has done.
    pub result: T,
    /// Why the change may still be lost.
    pub warning: Option<String>,
}

/// What `forget` has made of a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ForgetOutcome {
    /// The member no longer counts as missing, and its address is not contacted.
    Forgotten,
    /// The member is live, and stays.
    Live,
    /// This node knows nothing of the name.
    Unknown,
}

/// Each name with its outcome, in the order of the request.
type ForgetOutcomes = Vec<(String, ForgetOutcome)>;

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
    /// The method returns once the [state file](crate::Builder::state_file) and another host have
    /// the change, which takes a few round trips. After 3 s, or at once if this node is alone and
    /// expects peers, it logs a warning and returns too. Call it within a tokio runtime.
    ///
    /// # Errors
    /// [`NodeError::Protocol`] if the time is out of range; nothing has changed then.
    /// [`NodeError::Stopped`] if the node has stopped.
    pub async fn set_parameters(
        &self,
        detector: Detector,
        detection_time: Duration,
    ) -> Result<Parameters, NodeError> {
        Ok(self.set_parameters_with_warning(detector, detection_time).await?.result)
    }

    /// Removes a member from the cluster, and bans its name for `duration`. The ban survives
    /// network partitions and restarts of the member. All members learn of the ban within a few
    /// protocol periods. Members that join later learn of it too. The ban is lost only if all nodes
    /// stop and no node has a state file.
    ///
    /// The evicted process keeps running, and reports
    /// [`Standing::Evicted`](crate::health::Standing::Evicted). It rejoins when the ban expires, or
    /// after [`Node::unban`]. Once evicted, a failed member no longer lowers the cluster's health.
    ///
    /// The method returns once the [state file](crate::Builder::state_file) and another host have
    /// the change, which takes a few round trips. After 3 s, or at once if this node is alone and
    /// expects peers, it logs a warning and returns too. Call it within a tokio runtime.
    ///
    /// # Errors
    /// [`NodeError::Name`] if the name is invalid, [`NodeError::Ban`] if the member cannot be
    /// evicted, or [`NodeError::Stopped`] if the node has stopped. Nothing has changed in these
    /// cases.
    pub async fn evict(
        &self,
        name: &str,
        duration: Duration,
        reason: impl Into<String>,
    ) -> Result<(), NodeError> {
        self.evict_with_warning(name, duration, reason.into()).await.map(drop)
    }

    /// Lifts the ban on an evicted member, so that the member can rejoin. Returns false if `name`
    /// is not banned. Waits as [`Node::evict`] does.
    ///
    /// # Errors
    /// [`NodeError::Name`] or [`NodeError::Stopped`].
    pub async fn unban(&self, name: &str) -> Result<bool, NodeError> {
        Ok(self.unban_with_warning(name).await?.result)
    }

    /// Makes the whole cluster forget the named failed members, so that they no longer lower the
    /// cluster's health. Returns the names that were forgotten. Live and unknown names are ignored.
    /// No member contacts the addresses of forgotten members any more, unless they are seeds. A
    /// peer from a [state file](crate::Builder::state_file) is a seed until it is forgotten through
    /// the node that has the file, or until that node's next start. Waits as [`Node::evict`] does.
    ///
    /// A member that has left may still be taken back for five minutes. To prevent that, evict it.
    ///
    /// # Errors
    /// [`NodeError::Name`] or [`NodeError::Stopped`].
    pub async fn forget(&self, names: &[impl AsRef<str>]) -> Result<Vec<Name>, NodeError> {
        let names = names.iter().map(|name| name.as_ref().to_owned()).collect();
        let outcomes = self.forget_with_outcomes(names).await?.result.into_iter();
        let forgotten = outcomes.filter(|(_, outcome)| *outcome == ForgetOutcome::Forgotten);
        forgotten.map(|(name, _)| Ok(Name::new(&name)?)).collect()
    }

    /// As [`Node::set_parameters`], and also returns the warning.
    pub(crate) fn set_parameters_with_warning(
        &self,
        detector: Detector,
        detection_time: Duration,
    ) -> BoxedCall<'_, Result<Changed<Parameters>, NodeError>> {
        Box::pin(async move {
            let set = |reply| Command::SetParameters { detector, detection_time, reply };
            let result = self.execute(set).await??;
            Ok(Changed { result, warning: self.secure_change().await })
        })
    }

    /// As [`Node::evict`], and also returns the warning.
    pub(crate) fn evict_with_warning<'a>(
        &'a self,
        name: &'a str,
        duration: Duration,
        reason: String,
    ) -> BoxedCall<'a, Result<Changed<()>, NodeError>> {
        Box::pin(async move {
            let name = Name::new(name)?;
            self.execute(|reply| Command::Evict { name, duration, reason, reply }).await??;
            Ok(Changed { result: (), warning: self.secure_change().await })
        })
    }

    /// As [`Node::unban`], and also returns the warning.
    pub(crate) fn unban_with_warning<'a>(
        &'a self,
        name: &'a str,
    ) -> BoxedCall<'a, Result<Changed<bool>, NodeError>> {
        Box::pin(async move {
            let name = Name::new(name)?;
            let was_banned = self.execute(|reply| Command::Unban(name, reply)).await?;
            let warning = if was_banned { self.secure_change().await } else { None };
            Ok(Changed { result: was_banned, warning })
        })
    }

    /// As [`Node::forget`], with the outcome for each name, and the warning.
    pub(crate) fn forget_with_outcomes(
        &self,
        names: Vec<String>,
    ) -> BoxedCall<'_, Result<Changed<ForgetOutcomes>, NodeError>> {
        Box::pin(async move {
            let checked = names.iter().map(|name| Name::new(name)).collect::<Result<_, _>>()?;
            let unknown = self.unknown_among(&names);
            // The engine may still have the address of a name that no list shows.
            let not_live = self.execute(|reply| Command::Forget(checked, reply)).await?;
            let outcome = |name: &String| match not_live.iter().any(|it| it.as_str() == name) {
                false => ForgetOutcome::Live,
                true if unknown.contains(name) => ForgetOutcome::Unknown,
                true => ForgetOutcome::Forgotten,
            };
            let result = Vec::from_iter(names.iter().map(|name| (name.clone(), outcome(name))));
            let has_changed =
                result.iter().any(|(_, outcome)| *outcome == ForgetOutcome::Forgotten);
            let warning = if has_changed { self.secure_change().await } else { None };
            Ok(Changed { result, warning })
        })
    }

    /// What [`Node::forget`] would make of this name now.
    pub(crate) fn forget_outcome(&self, name: &str) -> ForgetOutcome {
        if self.member(name).is_some_and(|member| member.is_live()) {
            ForgetOutcome::Live
        } else if self.unknown_among(&[name.to_owned()]).is_empty() {
            ForgetOutcome::Forgotten
        } else {
            ForgetOutcome::Unknown
        }
    }

    /// The names that are neither listed, nor peers from the state file, nor in the history.
    fn unknown_among(&self, names: &[String]) -> Vec<String> {
        let reading = self.inner.shared.read();
        let listing = reading.listing();
        let is_listed = |name: &&String| listing.get(name).is_some();
        let mut unknown = Vec::from_iter(names.iter().filter(|name| !is_listed(name)).cloned());
        if !unknown.is_empty() {
            let absent = reading.presence.absent_peers(&reading.members);
            let remembered = reading.presence.remembered_peers(&reading.members);
            let history = self.reliability().members;
            unknown.retain(|name| {
                !absent.contains_key(name)
                    && !remembered.contains(name)
                    && history.iter().all(|member| member.name.as_str() != name)
            });
        }
        unknown
    }

    /// Waits until the state file and another host have the last change. Otherwise logs and returns
    /// a warning.
    async fn secure_change(&self) -> Option<String> {
        let saving = timeout(WAIT_MAX, self.inner.shared.saves.write());
        let (is_saved, is_shared) = tokio::join!(saving, self.share_change(WAIT_MAX));
        let warning = match (is_shared, is_saved.unwrap_or(false)) {
            (true, true) => return None,
            (true, false) => NOT_SAVED.to_owned(),
            (false, true) => NOT_SHARED.to_owned(),
            (false, false) => format!("{NOT_SHARED}, and {NOT_SAVED}"),
        };
        // Not a `Problem`: the causes are reported as problems.
        tracing::event!(parent: self.span(), tracing::Level::WARN, "{warning}");
        Some(warning)
    }

    /// Returns whether another host has the last change within `time`, or none is expected.
    pub(super) async fn share_change(&self, time: Duration) -> bool {
        let shared = &self.inner.shared;
        let sharing = async {
            let mut pause = PAUSE_MIN;
            loop {
                let doubt = shared.doubt();
                if !shared.knows_other_host() {
                    return doubt.is_none();
                }
                match self.execute(Command::ShareChange).await {
                    // The commands are the remedies of a node that is alone, so they do not wait
                    // there.
                    Ok(false) if !matches!(doubt, Some(Doubt::Alone { .. })) => sleep(pause).await,
                    is_shared => return is_shared.unwrap_or(false),
                }
                pause = PAUSE_MAX.min(pause * 2);
            }
        };
        timeout(time, sharing).await.unwrap_or(false)
    }
}
