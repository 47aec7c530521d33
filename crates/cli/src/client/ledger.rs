//! Requests about a group that the agent passes on to the voters.

use std::time::Duration;

use hyper::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::{Agent, escape};
use crate::failure::Failure;

impl Agent {
    /// Sends a `report` or an `order` to the arbiter.
    pub(crate) async fn ask_voters<T: DeserializeOwned>(
        &self,
        group: &str,
        kind: &str,
        request: &impl Serialize,
        deadline: Duration,
    ) -> Result<T, Failure> {
        let path = format!("/ledgers/{}/{kind}", escape(group));
        Ok(self.send_for(Method::POST, &path, request, deadline).await?)
    }
}
