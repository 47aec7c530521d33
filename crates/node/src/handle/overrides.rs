//! An agent's access to its [overrides](crate::published::overrides).

use std::time::Duration;

use headcount_state::Tags;
use tokio::time::timeout;

use super::Node;
use crate::base::error::NodeError;

/// The longest wait of a command for the disk.
const SAVE_WAIT_MAX: Duration = Duration::from_secs(1);

impl Node {
    /// Whether an operator has drained this agent, in this process or in one that has crashed.
    pub(crate) fn is_drained_by_request(&self) -> bool {
        self.inner.shared.overrides().is_drained
    }

    pub(crate) fn set_drained_by_request(&self, is_drained: bool) {
        self.inner.shared.change_overrides(|overrides| overrides.is_drained = is_drained);
    }

    /// Applies a new configuration to the tags that it changes. The other tags stay as they are.
    pub(crate) async fn configure_tags(&self, configured: Tags) -> Result<(), NodeError> {
        let changes = self.inner.shared.overrides().tag_changes(&configured);
        self.change_tags(changes).await?;
        self.inner.shared.change_overrides(|overrides| overrides.configured_tags = configured);
        Ok(())
    }

    /// A graceful stop begins. Later changes are not saved either.
    pub(crate) fn end_overrides(&self) {
        self.inner.shared.change_overrides(|overrides| overrides.boot_id.clear());
    }

    /// Waits briefly until the task of the state file has tried to write the overrides. That task
    /// reports a failure itself.
    pub(crate) async fn overrides_saved(&self) {
        let shared = &self.inner.shared;
        let mut attempted = shared.attempted_overrides.subscribe();
        let saved = attempted.wait_for(|attempted| *attempted == shared.overrides().to_save());
        let _ = timeout(SAVE_WAIT_MAX, saved).await;
    }
}
