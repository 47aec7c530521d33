//! Calls of one member to another, for what is built on the cluster: see [`Node::call`].

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use headcount_state::Name;
use headcount_wire::CallFailure;
use tokio::sync::oneshot;
use tokio::time::sleep;

use crate::base::error::{CallError, NodeError};
use crate::base::task::BoxedCall;
use crate::handle::Node;
use crate::rpc::client::{Delivery, too_late};
use crate::rpc::service::{Call, CallScope, Service};

impl Node {
    /// Registers the handler for a service that members can call. Replaces any previous handler for
    /// that service.
    ///
    /// Each call has a time limit of ten protocol periods or five seconds, whichever is longer. The
    /// handler is cancelled, at any `await`, when that time is over or the node stops. A caller
    /// that gives up earlier does not cancel the handler. If this node calls its own service, the
    /// handler may run past the limit while the caller is still waiting. A handler that has
    /// panicked still receives later calls.
    ///
    /// The handler is dropped when the node stops. A handler that captures a [`Node`] keeps the
    /// node running until [`Node::shutdown`]. Capture a [`WeakNode`](crate::WeakNode) to avoid
    /// that.
    ///
    /// ```
    /// # #[tokio::main(flavor = "current_thread")]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// # let node = headcount::Node::builder("doc").name("a").bind("127.0.0.1:0").start().await?;
    /// node.serve("length", |text| async move { text.len().to_string().into() });
    /// assert_eq!(node.call("a", "length", "four").await?, "4");
    /// # Ok(())
    /// # }
    /// ```
    pub fn serve<A>(
        &self,
        service: impl Into<String>,
        answer: impl Fn(Bytes) -> A + Send + Sync + 'static,
    ) where
        A: Future<Output = Bytes> + Send + 'static,
    {
        self.try_serve(service, move |call| {
            let answer = answer(call.body);
            async { Ok::<_, Infallible>(answer.await) }
        });
    }

    /// Registers a service handler like [`Node::serve`], but the handler also receives the caller's
    /// name and can return an error. The caller receives the error's text as
    /// [`CallFailure::Failed`].
    pub fn try_serve<A, E>(
        &self,
        service: impl Into<String>,
        answer: impl Fn(Call) -> A + Send + Sync + 'static,
    ) where
        A: Future<Output = Result<Bytes, E>> + Send + 'static,
        E: fmt::Display,
    {
        let answer: Service = Arc::new(move |call| {
            let answer = answer(call);
            Box::pin(async { answer.await.map_err(|error| CallFailure::Failed(error.to_string())) })
        });
        self.services().insert(service.into(), answer);
    }

    /// For the agent: removes the handler of a service. Its running calls go on.
    pub(crate) fn stop_serving(&self, service: &str) {
        self.services().remove(service);
    }

    /// Calls a service that `member` has registered with [`Node::serve`], and returns the reply.
    /// The request can be up to 4 MiB long, and is encrypted like all cluster traffic. The handler
    /// runs at most once, and [may have run](NodeError::may_have_run) even if no reply arrives. The
    /// call fails early if the member is declared failed. Only the named member runs the call, even
    /// if another member has taken its address. Cancel safe.
    ///
    /// If too many calls are in flight, this call waits for a free slot. The wait is limited to ten
    /// protocol periods or five seconds, whichever is longer. [`Node::try_call`] lists all limits.
    ///
    /// # Errors
    /// [`NodeError::UnknownMember`], [`NodeError::NoAnswer`], or [`NodeError::Stopped`] if the node
    /// has stopped.
    pub async fn call(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, NodeError> {
        Ok(self.try_call(member, service, body).await?)
    }

    /// Calls a service of a member like [`Node::call`], but returns a [`CallError`], which
    /// distinguishes the causes of a failure. Prefer this method.
    ///
    /// # Limits
    /// These limits apply to all methods that make calls. A node's calls to itself do not count as
    /// calls in flight.
    ///
    /// | what | limit |
    /// |---|---|
    /// | a request | 4 MiB |
    /// | an answer | 64 MiB |
    /// | time for a handler | 10 protocol periods, at least 5 s; 10 s by default |
    /// | time that a call waits for a slot | the same |
    /// | time for the whole call, unless you set a deadline | the same, plus the time to connect; 13 s by default |
    /// | calls in flight between two members, for one service | 128 |
    /// | calls in flight at a node, in each direction | 171 for one service, 171 for one peer, 192 in all |
    /// | bytes of requests in flight at a node, in each direction | 52 MiB, and 5 MiB more for each level of nested calls |
    /// | bytes of large requests that a node is still reading | 64 MiB |
    ///
    /// The limits on calls in flight are those of a process that may open 1,024 files. Each further
    /// 1,024 add as many again, up to five times the numbers. That applies to requests of up to
    /// 8 KiB. A caller uses the larger limits at most as far as its peer has them too, which it asks
    /// when its first call has to wait. A node with a custom transport keeps the numbers of the table.
    ///
    /// A larger request keeps the limits of the table, and counts as one call for each 256 KiB. That
    /// gives the limit in bytes.
    /// Answers take no slots. The limits for one service and one peer shrink as the node fills up,
    /// so that a stuck handler or a dead member cannot take all slots. Calls made by a handler have
    /// slots of their own: see [`CallScope`].
    ///
    /// # Overload
    /// A call that exceeds a limit at either end waits for a slot, and keeps its request in memory.
    /// Waiting calls are normally served in order. If they keep expiring or being cancelled, the
    /// node serves last those calls that are likely to be abandoned. A call that has too little
    /// time left for any answer then fails with [`CallError::Overloaded`].
    ///
    /// [`Node::stats`] counts the calls that have waited. After a second of waiting,
    /// [`Node::problems`] reports `overloaded`.
    ///
    /// # Connections
    /// Opening an encrypted connection takes two round trips, so the first call to a member can
    /// miss a short deadline. The connection still opens, and later calls reuse it. Calls use at
    /// most 160 sockets, plus 576 for each 1,024 files of the limit, up to 3,040. Membership,
    /// the key-value store and the voters have separate capacity.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn try_call(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, CallError> {
        self.deliver(member, service, body.into(), Delivery::default()).await
    }

    /// Like [`Node::try_call`], but with a deadline for the whole call. If too many calls are in
    /// flight, the call first waits for a free slot, and this wait counts towards the deadline. The
    /// handler has a separate time limit (10 s by default), which a longer deadline does not
    /// extend.
    ///
    /// # Errors
    /// [`CallError::Overloaded`] if the call gets no slot before its deadline, or under sustained
    /// overload gets one too late for even the fastest answer. If the deadline expires at any other
    /// stage, the error is [`NodeError::NoAnswer`], and [`CallError::may_have_run`] tells whether
    /// the request was sent.
    pub async fn try_call_within(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
        deadline: Duration,
    ) -> Result<Bytes, CallError> {
        let delivery = Delivery { deadline: Some(deadline), ..Delivery::default() };
        self.deliver(member, service, body.into(), delivery).await
    }

    /// Like [`Node::call`], but retries on a new connection if a pooled connection fails. The
    /// handler may then run twice, so use this only for idempotent requests.
    ///
    /// # Errors
    /// The same as for [`Node::call`].
    pub async fn call_repeatable(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, NodeError> {
        Ok(self.try_call_repeatable(member, service, body).await?)
    }

    /// Like [`Node::call_repeatable`], but returns a [`CallError`], which distinguishes the causes
    /// of a failure.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn try_call_repeatable(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, CallError> {
        let delivery = Delivery { is_repeatable: true, ..Delivery::default() };
        self.deliver(member, service, body.into(), delivery).await
    }

    fn deliver<'a>(
        &'a self,
        member: &'a str,
        service: &'a str,
        body: Bytes,
        delivery: Delivery,
    ) -> BoxedCall<'a, Result<Bytes, CallError>> {
        Box::pin(async move {
            if member != self.name() {
                return self.requester().call(member, service, body, delivery).await;
            }
            self.call_own_service(service, body, delivery.deadline).await
        })
    }

    /// Starts the handler at once: the call needs no connection, and so no room. The future does
    /// not keep the node running.
    pub(super) fn call_own_service(
        &self,
        service: &str,
        body: Bytes,
        deadline: Option<Duration>,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        let (member, service) = (self.name().to_owned(), service.to_owned());
        let call = Call { caller: Name::new(&member).ok(), body, scope: CallScope::current() };
        let answer = self.spawn_handler(service.clone(), call);
        let timer = deadline.map(|deadline| (deadline, self.requester().sleep(deadline)));
        let (calls, name) = (Arc::clone(&self.requester().calls), service.clone());
        let result = async move {
            let answer = match timer {
                None => answer.await,
                Some((deadline, timer)) => tokio::select! {
                    biased;
                    answer = answer => answer,
                    () = timer => return Err(CallError::no_answer(&member, too_late(deadline))),
                },
            };
            let answer = answer.map_err(|_| NodeError::Stopped)?;
            answer.map_err(|failure| CallError::Service { member, service, failure })
        };
        async move {
            let counted = calls.outgoing.begin_outgoing(&name);
            let result = result.await;
            counted.end(result.as_ref().err());
            result
        }
    }

    /// Runs a handler in a task of its own, so that it outlives its caller as a remote one does.
    fn spawn_handler(
        &self,
        service: String,
        call: Call,
    ) -> oneshot::Receiver<Result<Bytes, CallFailure>> {
        let (mut reply, answer) = oneshot::channel();
        let services = self.services().clone();
        let shared = Arc::clone(self.shared());
        let running = self.requester().calls.running.begin();
        let limit = self.requester().handler_time();
        self.spawn(async move {
            let _running = running;
            let answer = tokio::select! {
                biased;
                () = shared.stopped() => None,
                answer = services.answer(&service, call) => answer,
                _ = async { tokio::join!(sleep(limit), reply.closed()) } => None,
            };
            // The caller may have stopped waiting.
            let _ = answer.map(|answer| reply.send(answer));
        });
        answer
    }
}
