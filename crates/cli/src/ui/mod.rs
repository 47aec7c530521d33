//! `headcount ui`: the agent's web UI, for any node. It serves the paths that the page requests,
//! and no others.

mod events;
mod poll;

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::routing::get;
use axum::{Json, Router, middleware};
use headcount::internal::Reader;
use headcount::view::RemoteDocument;
use tokio::sync::watch;

use crate::agent::handlers::error::Refusal;
use crate::agent::handlers::links::{self, LinksView};
use crate::agent::page::view::PageView;
use crate::agent::{hosts, http, page};
use crate::api::error::{Code, ErrorView};
use crate::client::changes::Polled;
use crate::client::node::NodeArgs;
use crate::failure::Failure;
use crate::signals::Signals;
use crate::{input, output};
use poll::Poller;

/// The flags of `headcount ui`.
#[derive(clap::Args)]
pub(crate) struct Args {
    #[command(flatten)]
    node: NodeArgs,

    /// Loopback address of the web UI; port 0 picks a free port
    #[arg(long, value_name = "IP:PORT", default_value = "127.0.0.1:0", value_parser = input::address)]
    http: SocketAddr,
}

/// Serves the web UI until a signal comes.
///
/// # Errors
/// The node does not answer at the start, or the address cannot be used.
pub(crate) async fn run(args: Args) -> Result<(), Failure> {
    if !args.http.ip().is_loopback() {
        let problem =
            "is not a loopback address, and the web UI has no login; use ssh -L from other hosts";
        return Err(Failure::input(format!("--http {}", args.http), problem));
    }
    let Some(node) = args.node.open().await? else {
        let problem =
            "is missing; give the gossip address of a node. An agent serves the web UI itself";
        return Err(Failure::input("--node", problem));
    };
    // A wrong address or key shows here, and not only as an empty page.
    let name = Polled::of(&node).await?.view.node;
    let listener = http::bind("http", args.http)?;
    let address = listener.local_addr().map_err(|error| Failure::input("http", error))?;
    let mut signals = Signals::listen()?;
    let stop = watch::Sender::new(false);
    let _server = http::serve(listener, routes(Poller::new(node)), &stop);
    output::line(&format!("http://{address} shows the view of {name}; Ctrl-C stops it"))?;
    output::stop_if_closed()?;
    signals.next().await;
    Ok(())
}

fn routes(poller: Poller) -> Router {
    Router::new()
        .route("/page/view", get(view))
        .route("/v1/events", get(events::events))
        .route("/v1/links", get(links))
        .route("/v1/members/{name}/view", get(view_of))
        .with_state(Arc::new(poller))
        .merge(page::files())
        .layer(middleware::from_fn(hosts::only_addresses))
}

async fn view(State(poller): State<Arc<Poller>>) -> Result<Json<PageView>, Refusal> {
    let mut view = poller.view().await.map_err(no_answer)?.view.clone();
    view.problems.iter_mut().for_each(|problem| Reader::Node(&poller.node.flags).adapt(problem));
    Ok(Json(PageView::new(view, &[])))
}

async fn links(State(poller): State<Arc<Poller>>) -> Result<Json<LinksView>, Refusal> {
    let polled = poller.view().await.map_err(no_answer)?;
    Ok(Json(poller.links.get(links::ask(&poller.node, &polled.view)).await))
}

async fn view_of(
    State(poller): State<Arc<Poller>>,
    Path(name): Path<String>,
) -> Result<Json<RemoteDocument>, Refusal> {
    let view = poller.view().await.map_err(no_answer)?;
    let other = poller.node.view_of(&view.view, &name).await;
    other.map(Json).map_err(|failure| no_answer(failure.message().unwrap_or_default().to_owned()))
}

fn no_answer(message: String) -> Refusal {
    let error = ErrorView { code: Code::NoAnswer, message, remedy: None };
    Refusal { status: StatusCode::BAD_GATEWAY, error }
}
