//! One call to several members: see [`Node::call_all`] and [`Node::call_each`].

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures_core::Stream;
use headcount_state::Name;
use headcount_swim::Member;
use tokio::task::JoinSet;

use crate::base::error::{CallError, NodeError};
use crate::base::task::boxed;
use crate::handle::Node;
use crate::rpc::client::Delivery;
use crate::rpc::service::CallScope;

impl Node {
    /// Calls `service` on all `members` concurrently, using [`Node::try_call_within`], and returns
    /// one result per member. Returns when all members have answered or the deadline passes. The
    /// result for a member that has not answered is [`NodeError::NoAnswer`], although its handler
    /// may have run. The result is [`CallError::Overloaded`] if the call could not start because
    /// too many calls were in flight. Cancel safe.
    ///
    /// `Members::with_tag` also selects members that are draining. To call only those that take
    /// work, filter `Members::serving` instead.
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
        let names = names_of(members);
        let body = body.into();
        async move {
            let mut calls = self.start_calls(names, service, &body, deadline);
            let mut results = BTreeMap::new();
            while let Some((name, result)) = poll_fn(|context| calls.poll_next(context)).await {
                results.insert(name, result);
            }
            results
        }
    }

    /// Calls `service` on all `members` concurrently like [`Node::call_all`], but yields each
    /// member's result as it arrives. Use this to go on after the first answer or after a majority,
    /// so that a stalled member causes no delay.
    ///
    /// The calls start at once. If you drop the [`CallResults`], the remaining calls go on until
    /// they are answered or the deadline passes, and their results are discarded. So a write that
    /// stops at a majority still reaches the other members. The calls do not keep the node running.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # use std::time::Duration;
    /// # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").tag("role", "cache").start().await?;
    /// # node.serve("get", |_| async { "paid".into() });
    /// let assignment = node.assignment(|member| member.tags().get("role").is_some_and(|role| role == "cache"));
    /// let mut results = node.call_each(assignment.replicas("order-7", 2), "get", "order-7", Duration::from_secs(1));
    /// while let Some((member, result)) = results.next().await {
    ///     if let Ok(value) = result {
    ///         println!("{member} answered first: {value:?}");
    ///         break;
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn call_each<'a>(
        &self,
        members: impl IntoIterator<Item = &'a Member>,
        service: &str,
        body: impl Into<Bytes>,
        deadline: Duration,
    ) -> CallResults {
        CallResults(self.start_calls(names_of(members), service, &body.into(), deadline))
    }

    fn start_calls(
        &self,
        names: BTreeSet<Name>,
        service: &str,
        body: &Bytes,
        deadline: Duration,
    ) -> Calls {
        let mut tasks = JoinSet::new();
        for name in names.iter().cloned() {
            if name.as_str() == self.name() {
                let call = self.call_own_service(service, body.clone(), Some(deadline));
                tasks.spawn_on(boxed(async { (name, call.await) }), self.runtime());
                continue;
            }
            let requester = Arc::clone(&self.inner.requester);
            let (service, body) = (service.to_owned(), body.clone());
            let delivery = Delivery { deadline: Some(deadline), ..Delivery::default() };
            let call = CallScope::current().run(async move {
                let result = requester.call(name.as_str(), &service, body, delivery).await;
                (name, result)
            });
            tasks.spawn_on(boxed(call), self.runtime());
        }
        Calls { tasks, without_result: names }
    }
}

fn names_of<'a>(members: impl IntoIterator<Item = &'a Member>) -> BTreeSet<Name> {
    members.into_iter().map(|member| member.name().clone()).collect()
}

/// The results of [`Node::call_each`]: one for each member, in the order of their arrival.
///
/// Dropping this does not cancel the remaining calls.
#[derive(Debug)]
#[non_exhaustive]
pub struct CallResults(Calls);

impl CallResults {
    /// The next member's name and result; `None` after the last one. Cancel safe.
    pub async fn next(&mut self) -> Option<(Name, Result<Bytes, CallError>)> {
        poll_fn(|context| self.0.poll_next(context)).await
    }
}

impl Stream for CallResults {
    type Item = (Name, Result<Bytes, CallError>);

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.0.poll_next(context)
    }
}

impl Drop for CallResults {
    fn drop(&mut self) {
        self.0.tasks.detach_all();
    }
}

type MemberResult = (Name, Result<Bytes, CallError>);

/// Dropping this cancels the calls.
#[derive(Debug)]
struct Calls {
    tasks: JoinSet<MemberResult>,
    without_result: BTreeSet<Name>,
}

impl Calls {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<MemberResult>> {
        while let Some(joined) = ready!(self.tasks.poll_join_next(context)) {
            if let Ok((name, result)) = joined {
                self.without_result.remove(&name);
                return Poll::Ready(Some((name, result)));
            }
        }
        // A task has no result if the node's runtime has shut down.
        Poll::Ready(self.without_result.pop_first().map(|it| (it, Err(NodeError::Stopped.into()))))
    }
}
