//! The HTTP server of a local cluster: the routes under `/local`, the web UI, and the API of each
//! node.
//!
//! - If the node whose view the web UI shows stops, the web UI moves to the first running node and
//!   stays there. A command that the web UI suggests acts on the node that is shown: its `--agent`
//!   is a separate loopback port of that node.
//! - The web UI shows a fault before the nodes detect it, as in "n4 is powered off, but n1 reports:
//!   all 5 members are up".
//! - The arrow keys, Home and End move between the nodes, and Space selects one.
//! - The web UI, the prompt's `views` and `GET /local` share one verdict on views. Cuts or 100 %
//!   loss that leave no path between some running nodes count as a partition. Under other faults of
//!   links, the views can be equal, and the summary names the fault: "converged, but 1 link is
//!   cut".
//!
//! - `GET /local` returns `nodes`, `views` and `link_fault`. Each node has `name`, `state`,
//!   `address`, `side`, `cut_from`, `loss_percent`, `delay_ms` and `view_id`. A `state` is
//!   `running`, `paused`, `powered_off`, `killed` or `left`. `views` is as in the JSON of `sim
//!   run`. `link_fault` describes the cuts, loss or delays in words, or is null.
//! - `GET /local/views` returns the views as a text table.
//! - `GET /local/nodes/NAME/PATH` is `GET /PATH` of a running or paused node.
//! - `POST /local/kill`, `/power-off`, `/pause`, `/resume`, `/leave`, `/restart` and `/partition`
//!   act on `{"nodes": ["n1", "n3-n5"]}`. `/pause` also takes `"for": "2s"`. `/crash` means
//!   `/kill`, and `/freeze` means `/pause`.
//! - `POST /local/add` starts a node, and `POST /local/heal` ends all network faults.
//!
//! An action returns the fields of `GET /local` and a `message`, 404 for an unknown node, or 409 if
//! a node is in the wrong state. Unlike the agent's routes, these routes accept a request with an
//! `Origin` header, if that header names this server. The first running node answers all other
//! routes.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::Bytes;
use axum::extract::{DefaultBodyLimit, Path, Request, State};
use axum::handler::Handler;
use axum::http::{HeaderValue, Uri};
use axum::middleware::{from_fn, map_response};
use axum::response::{IntoResponse, Response};
use axum::routing::{any_service, get, post};
use axum::{Json, Router};
use headcount::Node;
use headcount::view::show_id;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::agent::arbiter::AgentArbiter;
use crate::agent::handlers::error::{self, BODY_BYTES, Refusal};
use crate::agent::listen::listen;
use crate::agent::{DEFAULT_SESSIONS, Sessions, hosts, http, page};
use crate::api::error::Code;
use crate::assessment::Views;
use crate::input;
use crate::local::action::{self, Action, Verb};
use crate::local::cluster::{self, Cluster};
use crate::local::network::{HostId, Power};
use crate::local::outcome::millis;
use crate::local::shared::SharedCluster;
use crate::show::terminal::Terminal;

/// The header whose address a node puts into the commands that its web UI suggests.
const PAGE_ADDRESS: &str = "headcount-page-address";

/// What the handlers share.
#[derive(Clone)]
pub(crate) struct Server {
    cluster: SharedCluster,
    /// The API of each process that has been asked something.
    apis: Arc<Mutex<BTreeMap<HostId, NodeApi>>>,
    /// The HTTP port of each node that the web UI has shown. See [`Server::own_port`].
    ports: Arc<Mutex<BTreeMap<HostId, SocketAddr>>>,
    /// Closes these ports.
    stop: watch::Sender<bool>,
}

#[derive(Clone)]
struct NodeApi {
    node: Node,
    router: Router,
    sessions: Sessions,
    /// Ends its event streams. `POST /v1/leave` sets it too.
    stop: watch::Sender<bool>,
}

/// The answer to `GET /local`. Its fields are stable.
#[derive(Serialize)]
struct ClusterDocument {
    nodes: Vec<NodeDocument>,
    views: Views,
    /// The cuts, packet loss or delays in words.
    link_fault: Option<String>,
}

#[derive(Serialize)]
struct NodeDocument {
    name: String,
    state: cluster::State,
    address: SocketAddr,
    /// A partition separates nodes with different numbers.
    side: usize,
    /// The nodes to which its link is cut.
    cut_from: Vec<String>,
    loss_percent: u8,
    delay_ms: u64,
    /// Null unless the node runs.
    view_id: Option<String>,
}

/// The answer to an action.
#[derive(Serialize)]
struct ActionDocument {
    message: String,
    #[serde(flatten)]
    cluster: ClusterDocument,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct ActionBody {
    nodes: Vec<String>,
    #[serde(rename = "for")]
    duration: Option<String>,
}

impl ClusterDocument {
    fn of(cluster: &Cluster) -> ClusterDocument {
        let views = cluster.views();
        let link_fault = cluster.link_fault();
        let hosts = cluster.network().hosts();
        let nodes = cluster.slots().iter().enumerate().map(|(host, slot)| NodeDocument {
            name: slot.name.clone(),
            state: slot.state,
            address: slot.address,
            side: hosts.side(host),
            cut_from: hosts.cut_from(host).map(|peer| cluster.slots()[peer].name.clone()).collect(),
            loss_percent: hosts.link(host).loss_percent,
            delay_ms: millis(hosts.link(host).delay),
            view_id: slot.running().map(|node| show_id(node.members().view_id())),
        });
        ClusterDocument { nodes: nodes.collect(), views, link_fault }
    }
}

impl Server {
    pub(crate) fn new(cluster: SharedCluster) -> Server {
        let stop = watch::Sender::new(false);
        Server { cluster, apis: Arc::default(), ports: Arc::default(), stop }
    }

    pub(crate) fn routes(&self) -> Router {
        let local = Router::new()
            .route("/local", get(describe))
            .route("/local/views", get(views))
            .route("/local/{action}", post(act))
            .route("/local/nodes/{name}/{*path}", get(ask_named))
            .layer(DefaultBodyLimit::max(BODY_BYTES))
            .layer(from_fn(hosts::only_own_origin))
            .layer(map_response(error::as_json));
        let routes = local.fallback(ask_first).with_state(self.clone());
        routes.merge(page::local_files()).layer(from_fn(hosts::only_addresses))
    }

    /// Ends all event streams, and makes all sessions leave.
    pub(crate) async fn stop(&self) {
        self.stop.send_replace(true);
        let apis = std::mem::take(&mut *self.apis());
        for api in apis.into_values() {
            api.end().await;
        }
    }

    /// An address at which only this node answers, also after a restart. The cluster's address
    /// reaches the first running node, which may be on another side of a partition.
    ///
    /// The port opens on first use, because a large cluster has few file descriptors to spare.
    fn own_port(&self, host: HostId) -> std::io::Result<SocketAddr> {
        // No code panics while it holds the lock.
        let mut ports = self.ports.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(address) = ports.get(&host) {
            return Ok(*address);
        }
        let listener = listen(SocketAddr::from((Ipv4Addr::LOCALHOST, 0)))?;
        let address = listener.local_addr()?;
        let routes = Router::new().fallback(ask_host).with_state((self.clone(), host));
        http::serve(listener, routes.layer(from_fn(hosts::only_addresses)), &self.stop);
        ports.insert(host, address);
        Ok(address)
    }

    /// The API of a node that runs or is paused.
    async fn api_of(&self, host: HostId) -> Result<Router, Refusal> {
        let cluster = self.cluster.lock().await;
        let slot = &cluster.slots()[host];
        let node = slot.process().ok_or_else(|| action::wrong_state(&slot.name, slot.state))?;
        Ok(self.api(&cluster, host, node))
    }

    /// The API of a node, as an agent has it.
    fn api(&self, cluster: &Cluster, host: HostId, node: &Node) -> Router {
        let mut apis = self.apis();
        let is_current = |api: &&NodeApi| api.node.condition().running && !*api.stop.borrow();
        if let Some(api) = apis.get(&host).filter(is_current) {
            return api.router.clone();
        }
        let api = NodeApi::new(cluster, node);
        apis.insert(host, api.clone());
        let router = api.router.clone();
        let network = cluster.network().clone();
        let shared = self.cluster.clone();
        tokio::spawn(async move {
            let mut stop = api.stop.subscribe();
            tokio::select! {
                _ = stop.wait_for(|stop| *stop) => {}
                () = api.node.stopped() => {}
                () = network.until(|hosts| hosts.power(host) == Power::Off) => {}
            }
            shared.lock().await.stop_if_left(host).await;
            api.end().await;
        });
        router
    }

    fn apis(&self) -> MutexGuard<'_, BTreeMap<HostId, NodeApi>> {
        // No code panics while it holds the lock.
        self.apis.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl NodeApi {
    fn new(cluster: &Cluster, node: &Node) -> NodeApi {
        let sessions =
            Sessions::start(node.clone(), cluster.template(), false, DEFAULT_SESSIONS.into());
        let reason = "a local cluster has no leader election; start agents".to_owned();
        let stop = watch::Sender::new(false);
        let contest = AgentArbiter::none(node, reason);
        let router = http::routes_of(node, sessions.clone(), contest, stop.clone());
        NodeApi { node: node.clone(), router, sessions, stop }
    }

    async fn end(self) {
        self.stop.send_replace(true);
        self.sessions.leave().await;
    }
}

async fn describe(State(server): State<Server>) -> Json<ClusterDocument> {
    Json(ClusterDocument::of(&*server.cluster.lock().await))
}

async fn views(State(server): State<Server>) -> String {
    server.cluster.lock().await.views().text(&Terminal::PLAIN) + "\n"
}

async fn act(
    State(server): State<Server>,
    Path(name): Path<String>,
    body: Bytes,
) -> Result<Json<ActionDocument>, Refusal> {
    let verb = Verb::named(&name).ok_or_else(|| {
        let remedy = format!("use {}", Verb::ALL.map(|(_, name)| name).join(", "));
        Refusal::not_found(Code::UnknownPath, format!("there is no action {name}"), &remedy)
    })?;
    let ActionBody { nodes, duration } = match body.trim_ascii() {
        [] => ActionBody::default(),
        body => error::object(body).map_err(|mut refusal| {
            refusal.error.remedy = Some(r#"send {"nodes": ["n1"]}"#.to_owned());
            refusal
        })?,
    };
    let duration = duration.as_deref().map(input::duration).transpose();
    let duration = duration.map_err(|problem| Refusal::invalid(format!("for: {problem}")))?;
    let message = server.cluster.perform(Action { verb, nodes, duration }).await?;
    let cluster = ClusterDocument::of(&*server.cluster.lock().await);
    Ok(Json(ActionDocument { message, cluster }))
}

/// Passes a request on to the node that its path names.
async fn ask_named(
    State(server): State<Server>,
    Path((name, _)): Path<(String, String)>,
    mut request: Request,
) -> Result<Response, Refusal> {
    let host = action::find(&*server.cluster.lock().await, &name)?;
    let api = server.api_of(host).await?;
    if let Some(address) = request.headers_mut().get_mut(PAGE_ADDRESS) {
        let own = server.own_port(host).map_err(|error| {
            Refusal::unavailable(format!("cannot open an HTTP port for {name}: {error}"))
        })?;
        *address = HeaderValue::try_from(own.to_string()).map_err(Refusal::invalid)?;
    }
    // The rest of the path as it was sent, since a key may contain an escaped slash.
    let whole = request.uri().path_and_query().map_or("", |path| path.as_str());
    let rest = whole.splitn(5, '/').nth(4).unwrap_or_default();
    *request.uri_mut() = format!("/{rest}").parse::<Uri>().map_err(Refusal::invalid)?;
    Ok(pass_on(api, request).await)
}

/// Passes a request on to the node at whose own port it has arrived.
async fn ask_host(
    State((server, host)): State<(Server, HostId)>,
    request: Request,
) -> Result<Response, Refusal> {
    Ok(pass_on(server.api_of(host).await?, request).await)
}

/// Passes a request on to the first running node, so that clients keep working whichever nodes are
/// stopped.
async fn ask_first(State(server): State<Server>, request: Request) -> Response {
    let api = {
        let cluster = server.cluster.lock().await;
        let mut slots = cluster.slots().iter().enumerate();
        slots.find_map(|(host, slot)| Some(server.api(&cluster, host, slot.running()?)))
    };
    match api {
        Some(api) => pass_on(api, request).await,
        None => Refusal::unavailable("no node of the local cluster runs; restart or resume one")
            .into_response(),
    }
}

async fn pass_on(api: Router, mut request: Request) -> Response {
    // The extensions hold this server's path parameters, which the node's routes would mistake for
    // their own.
    request.extensions_mut().clear();
    Handler::call(any_service(api), request, ()).await
}
