//! Calls from Python to other members.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::{FutureExt, StreamExt, stream};
use headcount::{CallError, CallScope, Member, Name, Node, NodeError};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;

use crate::error::of_call;
use crate::runtime::spawn;
use crate::source::Source;

/// Marks the calls that a handler makes. They have capacity of their own, so that handlers cannot
/// deadlock.
#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Scope(pub(crate) CallScope);

async fn within<T>(scope: Option<CallScope>, call: impl Future<Output = T>) -> T {
    match scope {
        Some(scope) => scope.run(call).await,
        None => call.await,
    }
}

/// What is sent, and from which handler.
pub(crate) struct Request {
    service: String,
    body: Vec<u8>,
    scope: Option<CallScope>,
}

impl Request {
    pub(crate) fn new(service: String, body: &[u8], scope: Option<&Scope>) -> Request {
        Request { service, body: body.to_vec(), scope: scope.map(|scope| scope.0) }
    }

    pub(crate) fn send(self, node: Node, to: String, repeatable: bool) -> PyResult<Source> {
        spawn(within(self.scope, async move {
            let answer = match repeatable {
                true => node.try_call_repeatable(&to, &self.service, self.body).await,
                false => node.try_call(&to, &self.service, self.body).await,
            };
            answer.map_err(of_call)
        }))
    }

    pub(crate) fn send_to_all(
        self,
        node: Node,
        names: BTreeSet<String>,
        deadline: Duration,
    ) -> PyResult<Source> {
        spawn(within(self.scope, async move {
            let (members, mut outcomes) = find(&node, names);
            for result in node.call_all(&members, &self.service, self.body, deadline).await {
                outcomes.push(outcome(result)?);
            }
            Ok(outcomes)
        }))
    }

    pub(crate) fn send_to_each(
        self,
        node: &Node,
        names: BTreeSet<String>,
        deadline: Duration,
    ) -> Source {
        let (members, unknown) = find(node, names);
        let start = async { node.call_each(&members, &self.service, self.body, deadline) };
        // The future only enters the scope, and never waits.
        let results = stream::iter(within(self.scope, start).now_or_never()).flatten();
        Source::try_stream(stream::iter(unknown).map(Ok).chain(results.map(outcome)))
    }
}

/// Returns the members with these names, and an outcome for each unknown name.
fn find(node: &Node, names: BTreeSet<String>) -> (Vec<Member>, Vec<(String, Outcome)>) {
    let (mut members, mut unknown) = (Vec::new(), Vec::new());
    for name in names {
        match node.member(&name) {
            Some(member) => members.push(member),
            None => {
                unknown.push((name.clone(), Outcome(Err(NodeError::UnknownMember(name).into()))))
            }
        }
    }
    (members, unknown)
}

/// Fails if this node has stopped, because that is not the result of one member.
fn outcome(
    (name, answer): (Name, Result<impl Into<Vec<u8>>, CallError>),
) -> PyResult<(String, Outcome)> {
    match answer {
        Err(stopped @ CallError::Node(NodeError::Stopped)) => Err(of_call(stopped)),
        answer => Ok((name.to_string(), Outcome(answer.map(Into::into)))),
    }
}

/// Becomes the answer, or an exception that is not raised.
struct Outcome(Result<Vec<u8>, CallError>);

impl<'py> IntoPyObject<'py> for Outcome {
    type Target = PyAny;
    type Output = Bound<'py, PyAny>;
    type Error = PyErr;

    fn into_pyobject(self, py: Python<'py>) -> PyResult<Self::Output> {
        match self.0 {
            Ok(answer) => answer.into_bound_py_any(py),
            Err(error) => of_call(error).into_bound_py_any(py),
        }
    }
}
