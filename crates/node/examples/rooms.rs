//! A service with state in memory: it counts the messages of each chat room on the room's owner, and
//! hands the count over when the room moves. Run it in several terminals:
//!
//! ```sh
//! cargo run -p headcount --example rooms -- a 127.0.0.1:7946 127.0.0.1:8080
//! cargo run -p headcount --example rooms -- b 127.0.0.1:7950 127.0.0.1:8081
//! curl -X POST 127.0.0.1:8080/rooms/lobby   # also GET, and /ready
//! ```
//!
//! On several hosts, give each member the same `HEADCOUNT_TICKET`, with a DNS name that lists all
//! instances, also those that are not ready:
//!
//! ```sh
//! export HEADCOUNT_TICKET=$(headcount ticket --new --cluster rooms --seed rooms.internal:7946)
//! ```
//!
//! A deploy keeps all counts. A crash resets those of one member, and a long stall or a partition
//! resets them up to twice, so load and save in a database what must last. Run at least three members:
//! a member that hears no peer refuses all requests, and drops its rooms (docs/alone.md). While two
//! members cannot reach each other, neither can open a new room.
//!
//! 1. When a room moves, its old owner keeps a *copy*, and asks the new owner to load the room.
//! 2. To load a room, its owner asks all workers for their copies, and takes the latest.
//! 3. The old owner deletes its copy only when the new owner confirms, because any answer can be lost.

use std::collections::btree_map::{BTreeMap, Entry};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use std::{env, error::Error, io};

use axum::extract::{Path, State};
use axum::http::{Method, StatusCode};
use axum::{Router, routing::get};
use bytes::Bytes;
use headcount::ownership::OwnedMap;
use headcount::{Builder, Call, Event, Events, Member, Node, NodeError, Serving};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

const COPY_TIME: Duration = Duration::from_secs(1);
const CALL_TIME: Duration = Duration::from_secs(3);
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Longer than the detection of a dead owner takes.
const REQUEST_TIME: Duration = Duration::from_secs(15);
const HAND_OVER_TIME: Duration = Duration::from_secs(20);

/// Leaves most of the node's calls to the requests.
const HAND_OVERS_MAX: usize = 32;

type Failure = Box<dyn Error + Send + Sync>;

/// Later versions of a room are greater.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Room {
    changed: Duration,
    messages: u64,
}

#[derive(Clone)]
pub(crate) struct Rooms {
    node: Node,
    owned: OwnedMap<Room>,
    copies: Arc<Mutex<Copies>>,
    hand_overs: Arc<Semaphore>,
}

/// The rooms that have moved away, until their owners confirm.
struct Copies {
    rooms: BTreeMap<String, Room>,
    events: Events,
}

/// Agents and other services are members too, but must get no rooms.
fn is_worker(member: &Member) -> bool {
    member.tags().get("role").is_some_and(|role| role == "worker")
}

impl Rooms {
    /// The node gets no rooms until [`Rooms::serve`].
    pub(crate) fn configure(builder: Builder) -> Builder {
        builder.tag("role", "worker").serving(Serving::Starting)
    }

    pub(crate) fn new(node: &Node) -> Rooms {
        let rooms = Rooms {
            node: node.clone(),
            owned: node.watch_ownership(is_worker).into_map(),
            copies: Arc::new(Mutex::new(Copies { rooms: BTreeMap::new(), events: node.events() })),
            hand_overs: Arc::new(Semaphore::new(HAND_OVERS_MAX)),
        };
        let [counter, giver, mover] = [(); 3].map(|()| rooms.clone());
        node.try_serve("rooms.count", move |call| counter.clone().count_here(call));
        node.try_serve("rooms.copy", move |call| giver.clone().give_copy(call));
        rooms.owned.on_move(move |name, room| mover.keep_copy(name, room));
        rooms
    }

    pub(crate) async fn serve(&self) -> Result<(), NodeError> {
        self.node.ready_with_data().await?;
        self.node.set_serving(Serving::Serving).await
    }

    /// Adds to the messages of a room on its owner, and returns their number.
    pub(crate) async fn count(&self, name: &str, added: u64) -> Result<u64, Failure> {
        let (request, end) = (json!((name, added)).to_string(), Instant::now() + REQUEST_TIME);
        while Instant::now() < end {
            let owner = self.owned.owner(name).ok_or("the room has no owner; see the log")?;
            let call =
                self.node.try_call_within(owner.name(), "rooms.count", request.clone(), CALL_TIME);
            match call.await {
                Ok(answer) if !answer.is_empty() => return Ok(serde_json::from_slice(&answer)?),
                Err(error) if added > 0 && error.may_have_run() => return Err(error.into()),
                _ => sleep(RETRY_PAUSE).await,
            }
        }
        Err("the room's owner does not answer, or cannot load it".into())
    }

    /// An empty answer says that nothing was counted, as while the member lists differ.
    async fn count_here(self, call: Call) -> Result<Bytes, Failure> {
        let (name, added): (String, u64) = serde_json::from_slice(&call.body)?;
        let Ok(mut room) = self.owned.get_or_load(&name, || self.load(&name)).await else {
            return Ok(Bytes::new());
        };
        if added > 0 {
            let changed = SystemTime::now().duration_since(UNIX_EPOCH)?.max(room.changed);
            *room = Room { changed, messages: room.messages.saturating_add(added) };
        }
        Ok(room.messages.to_string().into())
    }

    /// Without a copy, all workers must answer, because any of them may have one.
    async fn load(&self, name: &str) -> Result<Room, Failure> {
        let members = self.node.members();
        let workers = members.others().filter(|member| member.is_live() && is_worker(member));
        let mut latest = self.copies().rooms.get(name).copied();
        let answers = self.node.call_all(workers, "rooms.copy", name.to_owned(), COPY_TIME).await;
        for answer in answers.values().flatten() {
            latest = latest.max(serde_json::from_slice(answer)?);
        }
        let is_new = answers.values().all(Result::is_ok);
        Ok(latest.or(is_new.then(Room::default)).ok_or("a worker does not answer")?)
    }

    /// An empty answer makes the load fail, because this member may still change the room.
    async fn give_copy(self, call: Call) -> Result<Bytes, Failure> {
        let name = str::from_utf8(&call.body)?;
        if self.owned.owner(name).map(|owner| owner.name().clone()) != call.caller {
            return Ok(Bytes::new());
        }
        // Waits for the room's last request, after which `on_move` makes the copy.
        if let Some(room) = self.owned.remove(name).await {
            // The room has come back meanwhile.
            self.keep_copy(name, room);
        }
        Ok(json!(self.copies().rooms.get(name)).to_string().into())
    }

    fn keep_copy(&self, name: &str, room: Room) {
        self.copies().rooms.insert(name.to_owned(), room);
        tokio::spawn(self.clone().hand_over(name.to_owned(), room));
    }

    async fn hand_over(self, name: String, room: Room) {
        let _turn = self.hand_overs.acquire().await;
        while self.copies().rooms.get(&name) == Some(&room) {
            let is_confirmed = self.count(&name, 0).await.is_ok();
            if !is_confirmed {
                sleep(RETRY_PAUSE).await;
            } else if let Entry::Occupied(copy) = self.copies().rooms.entry(name.clone())
                && *copy.get() == room
            {
                copy.remove();
            }
        }
    }

    /// A doubt ends all copies, because the peers may have gone on without this member.
    fn copies(&self) -> MutexGuard<'_, Copies> {
        let mut copies = self.copies.lock().unwrap_or_else(PoisonError::into_inner);
        let mut is_void = self.node.doubt().is_some();
        while let Some(event) = copies.events.try_next() {
            is_void |= matches!(event, Event::DoubtChanged { .. } | Event::Gap { .. });
        }
        if is_void {
            copies.rooms.clear();
        }
        copies
    }

    /// Gives all rooms away, unless no other worker serves.
    pub(crate) async fn drain(&self) {
        _ = self.node.set_serving(Serving::Draining).await;
        let has_successor = || self.owned.owner("").is_some();
        let handed_over = async {
            while !(self.owned.is_empty() && self.copies().rooms.is_empty()) && has_successor() {
                sleep(RETRY_PAUSE).await;
            }
        };
        if timeout(HAND_OVER_TIME, handed_over).await.is_err() {
            eprintln!("warning: some rooms were not handed over in time, and are lost");
        }
    }
}

async fn room(
    (State(rooms), method, Path(name)): (State<Rooms>, Method, Path<String>),
) -> Result<String, (StatusCode, String)> {
    match rooms.count(&name, u64::from(method == Method::POST)).await {
        Ok(messages) => Ok(format!("{messages}\n")),
        Err(error) => Err((StatusCode::SERVICE_UNAVAILABLE, format!("{error}\n"))),
    }
}

/// For load balancers. It fails while this node is in doubt.
async fn ready(State(rooms): State<Rooms>) -> StatusCode {
    if rooms.owned.takes_requests() { StatusCode::OK } else { StatusCode::SERVICE_UNAVAILABLE }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    tracing_subscriber::fmt().with_writer(io::stderr).init();
    let [name, gossip, http] = <[String; 3]>::try_from(Vec::from_iter(env::args().skip(1)))
        .or(Err("usage: rooms NAME GOSSIP_ADDRESS HTTP_ADDRESS"))?;
    let mut sigterm = signal(SignalKind::terminate())?;
    let listener = tokio::net::TcpListener::bind(http).await?;

    let builder = match env::var("HEADCOUNT_TICKET") {
        Ok(ticket) => Node::builder("rooms").ticket(ticket).bootstrap_expect(1),
        Err(_) => Node::builder("rooms").seeds(["127.0.0.1:7946"]),
    };
    let node = Rooms::configure(builder).name(name).bind(gossip).start().await?;
    let rooms = Rooms::new(&node);

    let routes = Router::new()
        .route("/rooms/{name}", get(room).post(room))
        .route("/ready", get(ready))
        .with_state(rooms.clone());
    let (close, closed) = tokio::sync::oneshot::channel::<()>();
    let server = axum::serve(listener, routes).with_graceful_shutdown(async { _ = closed.await });
    let server = tokio::spawn(server.into_future());

    let result = tokio::select! {
        Err(error) = rooms.serve() => Err(error.into()),
        _ = sigterm.recv() => Ok(()),
        _ = tokio::signal::ctrl_c() => Ok(()),
        () = node.stopped() => Err("the node has stopped; see the log".into()),
    };

    // Load balancers get a second to notice that /ready fails.
    tokio::join!(rooms.drain(), sleep(Duration::from_secs(1)));
    drop(close);
    _ = timeout(CALL_TIME, server).await;
    node.leave(Duration::from_secs(33)).await;
    node.shutdown().await;
    result
}
