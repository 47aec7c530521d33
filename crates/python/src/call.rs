//! Calls from Python to other members.

use std::collections::BTreeSet;
use std::time::Duration;

use headcount::{CallError, CallScope, Node, NodeError};
use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;

use crate::error::of_call;
use crate::runtime::spawn;
use crate::source::Source;

/// Marks the calls that a handler makes. They have capacity of their own, so that handlers cannot deadlock.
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
            answer.map(Vec::from).map_err(of_call)
        }))
    }

    pub(crate) fn send_to_all(
        self,
        node: Node,
        names: BTreeSet<String>,
        deadline: Duration,
    ) -> PyResult<Source> {
        spawn(within(self.scope, async move {
            let (mut members, mut outcomes) = (Vec::new(), Vec::new());
            for name in names {
                match node.member(&name) {
                    Some(member) => members.push(member),
                    None => outcomes
                        .push((name.clone(), Outcome(Err(NodeError::UnknownMember(name).into())))),
                }
            }
            for (name, answer) in node.call_all(&members, &self.service, self.body, deadline).await
            {
                if let Err(CallError::Node(NodeError::Stopped)) = answer {
                    return Err(of_call(NodeError::Stopped.into()));
                }
                outcomes.push((name.to_string(), Outcome(answer.map(Vec::from))));
            }
            Ok(outcomes)
        }))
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
