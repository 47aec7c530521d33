//! The shutdown of a node.

use std::time::Duration;

use tokio::time::timeout;

use crate::base::task::BoxedCall;
use crate::handle::Node;
use crate::published::command::Command;

/// Upper bound of a shutdown, even if the driver hangs.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

impl Node {
    /// Waits until the node has stopped for any reason and its port is free. Cancel safe.
    pub async fn stopped(&self) {
        self.inner.shared.stopped().await;
    }

    /// Stops the node, frees its port, and writes its state, maps and history files. Takes at most 5
    /// seconds. Call [`Node::leave`] first, or peers will declare this node failed. Call this
    /// method within a tokio runtime.
    pub async fn shutdown(&self) {
        self.shutdown_boxed().await
    }

    fn shutdown_boxed(&self) -> BoxedCall<'_, ()> {
        Box::pin(async move {
            let stopped = async {
                // Fails only if the driver has already ended.
                let _ = self.command(Command::Shutdown).await;
                self.inner.shared.stopped().await;
                let mut written = self.inner.written.clone();
                while written.changed().await.is_ok() {}
            };
            if timeout(SHUTDOWN_TIMEOUT, stopped).await.is_err() {
                self.inner.driver.abort();
            }
        })
    }
}
