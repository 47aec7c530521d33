//! Changes the parameters of the cluster, unless an older member would ignore them.

use std::time::Duration;

use headcount_swim::Detector;
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::Node;
use crate::error::NodeError;
use crate::shared::command::Command;
use crate::stats::Parameters;

/// Earlier releases silently ignore parameters that exceed their lifetimes, instead of raising those lifetimes.
const FIRST_RAISING_RELEASE: [u32; 3] = [0, 1, 8];

/// The limits on asking members for their releases.
const ASKED_AT_ONCE: usize = 16;
const ANSWER_DEADLINE: Duration = Duration::from_secs(3);

impl Node {
    /// Changes the failure detector and the detection time of the whole cluster.
    ///
    /// The detection time is how long a member may be silent before it is declared failed: 800 ms to 150 s. If that time
    /// changes, the protocol period becomes a fifth of it, limited to between 200 ms and 5 s.
    ///
    /// The change applies to this node at once, and to other members within a few protocol periods. Members that join
    /// later adopt it too. Suspicion timers restart. After a restart of the whole cluster, the configured settings
    /// apply again, unless a member has a [state file](crate::Builder::state_file). Returns the new settings.
    ///
    /// # Errors
    /// [`NodeError::Protocol`] if the time is out of range; nothing has changed then.
    /// [`NodeError::Setting`] if it exceeds this node's [`missing_ttl`](crate::Builder::missing_ttl), and a live member
    /// may run a release that would ignore it.
    /// [`NodeError::Stopped`] if the node has stopped.
    pub async fn set_parameters(
        &self,
        detector: Detector,
        detection_time: Duration,
    ) -> Result<Parameters, NodeError> {
        if self.execute(|reply| Command::RaisesLifetimes(detection_time, reply)).await?
            && let Some(member) = self.older_member().await
        {
            let problem = format!(
                "is too long for --missing-ttl or --tombstone-ttl, so releases before 0.1.8 would ignore it, and {member}; \
         upgrade or evict that member, or raise those settings on all members"
            );
            return Err(NodeError::setting(
                "detection_time",
                format!("{detection_time:?}"),
                problem,
            ));
        }
        Ok(self
            .execute(|reply| Command::SetParameters { detector, detection_time, reply })
            .await??)
    }

    /// Describes a live member that may run a release before [`FIRST_RAISING_RELEASE`].
    async fn older_member(&self) -> Option<String> {
        let members = self.members();
        let hosts = members
            .live()
            .filter(|member| !member.is_session() && member.name().as_str() != self.name());
        let (mut names, mut asked) =
            (Vec::from_iter(hosts.map(|member| member.name().clone())), JoinSet::new());
        loop {
            while asked.len() < ASKED_AT_ONCE
                && let Some(name) = names.pop()
            {
                let node = self.clone();
                let ask = async move {
                    match timeout(ANSWER_DEADLINE, node.view_of(name.as_str())).await {
                        Ok(Ok(view)) => is_older(view.release.as_deref())
                            .then(|| format!("{name} runs such a release")),
                        _ => Some(format!("{name} does not answer which release it runs")),
                    }
                };
                asked.spawn_on(ask, self.runtime());
            }
            if let Ok(Some(older)) = asked.join_next().await? {
                return Some(older);
            }
        }
    }
}

fn is_older(release: Option<&str>) -> bool {
    let numbers = release
        .unwrap_or_default()
        .split(['.', '-'])
        .map_while(|number| number.parse::<u32>().ok());
    numbers.lt(FIRST_RAISING_RELEASE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn releases_are_compared_by_their_numbers() {
        assert!([None, Some("0.1.7")].into_iter().all(is_older));
        assert!(!["0.1.8", "0.1.10", "0.2.0-rc.1"].map(Some).into_iter().any(is_older));
    }
}
