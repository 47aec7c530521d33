//! Calls of one member to another, for what is built on the cluster: see [`Node::call`].

use std::convert::Infallible;
use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use headcount_state::Name;
use headcount_wire::{CallFailure, Request};

use crate::error::{CallError, NodeError};
use crate::kept::Kept;
use crate::node::Node;
use crate::request::Reply;
use crate::service::{Call, Service};

impl Node {
    /// Answers the calls of other members to a service. Another service of this name is replaced. The answer must come
    /// within ten periods, and at least five seconds are left for it. It may go on after its caller has given up.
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

    /// As [`Node::serve`], for a service that needs the name of its caller or can fail. The caller gets the text of
    /// the error as [`CallFailure::Failed`].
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

    /// Calls a service of a member: see [`Node::serve`]. The call and its answer are as safe as all messages of this
    /// cluster. It takes two round trips, and may have had an effect even if no answer comes. At most 4 MiB. Cancel
    /// safe.
    ///
    /// # Errors
    /// [`NodeError::UnknownMember`], [`NodeError::NoAnswer`], or [`NodeError::Stopped`] if the node has stopped.
    pub async fn call(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, NodeError> {
        Ok(self.try_call(member, service, body).await?)
    }

    /// As [`Node::call`], with an error from which a program can tell the causes apart.
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn try_call(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, CallError> {
        self.call_over(None, member, service, body.into()).await
    }

    /// Calls a service as [`Node::call`] does, over a connection that stays open for the next such call. So calls in
    /// quick succession take one round trip each, and less work. The service may get a call twice: use this only for
    /// what may be repeated.
    ///
    /// # Errors
    /// As [`Node::call`].
    pub async fn call_repeatable(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, NodeError> {
        Ok(self.try_call_repeatable(member, service, body).await?)
    }

    /// As [`Node::call_repeatable`], with the error of [`Node::try_call`].
    ///
    /// # Errors
    /// See [`CallError`].
    pub async fn try_call_repeatable(
        &self,
        member: &str,
        service: &str,
        body: impl Into<Bytes>,
    ) -> Result<Bytes, CallError> {
        self.call_over(Some(self.kept()), member, service, body.into()).await
    }

    async fn call_over(
        &self,
        kept: Option<&Kept>,
        member: &str,
        service: &str,
        body: Bytes,
    ) -> Result<Bytes, CallError> {
        let failed = |failure| CallError::Service {
            member: member.to_owned(),
            service: service.to_owned(),
            failure,
        };
        if member == self.name() {
            let call = Call { caller: Name::new(member).ok(), body };
            return self.services().answer(service, call).await.map_err(failed);
        }
        let request = Request::Call { service: service.to_owned(), body };
        match self.ask(kept, member, &request).await? {
            Reply::Body(body) => Ok(body.into()),
            Reply::Failure(failure) => Err(failed(failure)),
            Reply::Closed => Err(CallError::Closed { member: member.to_owned() }),
        }
    }
}
