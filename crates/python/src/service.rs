//! Hands the calls of other members to Python.

use futures_util::{StreamExt, stream};
use headcount::{Call, Node};
use headcount_arbiter::Elections;
use pyo3::prelude::*;
use tokio::sync::mpsc;

use crate::call::Scope;
use crate::error::invalid;
use crate::fork::ProcessBound;
use crate::source::Source;

const ENDED: &str = "its handler has ended; call serve again in a running event loop";

type Answer = Result<Vec<u8>, String>;

/// The way back to a caller.
#[pyclass(frozen, module = "headcount._native")]
pub(crate) struct Reply(ProcessBound<mpsc::Sender<Answer>>);

/// The calls of a service, until it is replaced or the node stops.
pub(crate) fn serve(node: Node, service: String) -> PyResult<Source> {
    if service == Elections::SERVICE {
        return Err(invalid("service", format!("the voters use {service:?}; choose another name")));
    }
    let (calls, mut received) = mpsc::channel(64);
    node.try_serve(service, move |call: Call| {
        let calls = calls.clone();
        async move {
            let (reply, mut answer) = mpsc::channel::<Answer>(1);
            calls.send((call, reply)).await.map_err(|_| ENDED)?;
            answer.recv().await.ok_or(ENDED)?.map(Into::into)
        }
    });
    let calls = stream::poll_fn(move |context| received.poll_recv(context))
        .filter(|(_, reply)| std::future::ready(!reply.is_closed()))
        .map(|(call, reply)| {
            let scope = Scope(call.scope());
            let caller = call.caller.map(|name| name.to_string());
            (call.body, caller, scope, Reply(ProcessBound::new(reply)))
        });
    Ok(Source::stream(calls.take_until(async move { node.stopped().await })))
}

// Sending fails only if the caller has given up, or has its answer.
#[pymethods]
impl Reply {
    fn send(&self, body: &[u8]) -> PyResult<()> {
        let _ = self.0.get()?.try_send(Ok(body.to_vec()));
        Ok(())
    }

    fn fail(&self, text: String) -> PyResult<()> {
        let _ = self.0.get()?.try_send(Err(text));
        Ok(())
    }

    /// Ready once nobody waits for the answer.
    fn closed(&self) -> PyResult<Source> {
        let reply = self.0.get()?.clone();
        Ok(Source::stream(stream::once(async move { reply.closed().await })))
    }
}
