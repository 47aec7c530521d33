//! One call to several members.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use headcount_state::Name;
use headcount_swim::Member;
use tokio::task::JoinSet;

use crate::error::{CallError, NodeError};
use crate::node::Node;
use crate::service::CallScope;

impl Node {
    /// Calls a service of each of `members` at the same time, as [`Node::try_call_within`] does, and returns one result
    /// per member. Returns as soon as all have answered, and at the latest at the deadline. A member that has not
    /// answered by then gets [`NodeError::NoAnswer`], and its call may still have had an effect. A call
    /// that found no room gets [`CallError::Overloaded`]. Cancel safe.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::time::Duration;
    /// # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").tag("role", "cache").start().await?;
    /// node.serve("flush", |_| async { "flushed".into() });
    /// let members = node.members();
    /// let results = node.call_all(members.with_tag("role", "cache"), "flush", "", Duration::from_secs(2)).await;
    /// for (member, result) in &results {
    ///     println!("{member}: {result:?}");
    /// }
    /// # assert!(results.len() == 1 && results.values().all(Result::is_ok));
    /// # Ok(())
    /// # }
    /// ```
    pub fn call_all<'a>(
        &self,
        members: impl IntoIterator<Item = &'a Member>,
        service: &str,
        body: impl Into<Bytes>,
        deadline: Duration,
    ) -> impl Future<Output = BTreeMap<Name, Result<Bytes, CallError>>> + Send {
        // Collected outside the future, so that the future is `Send` whatever the iterator is.
        let (names, body): (BTreeSet<Name>, Bytes) =
            (members.into_iter().map(|member| member.name().clone()).collect(), body.into());
        async move {
            let (mut calls, scope) = (JoinSet::new(), CallScope::current());
            for name in names.iter().cloned() {
                let (node, service, body) = (self.clone(), service.to_owned(), body.clone());
                let call = scope.run(async move {
                    let result =
                        node.try_call_within(name.as_str(), &service, body, deadline).await;
                    (name, result)
                });
                calls.spawn_on(call, self.runtime());
            }
            // A task has no result if the node's runtime has shut down.
            let stopped = |name| (name, Err(NodeError::Stopped.into()));
            let mut results: BTreeMap<_, _> = names.into_iter().map(stopped).collect();
            while let Some(result) = calls.join_next().await {
                results.extend(result.ok());
            }
            results
        }
    }
}
