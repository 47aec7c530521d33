//! What an operator can ask of any node over its gossip port, beyond its view and the orders.

use std::time::Duration;

use bytes::Bytes;
use headcount_store::{MapName, SharedEntry};
use headcount_swim::Detector;
pub use headcount_wire::OperationEntry as Entry;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::task::yield_now;

use crate::base::error::NodeError;
use crate::handle::Node;
use crate::presence::doubt::Doubt;
use crate::store::{DeliveryError, Error, SharedMap, Store};

/// How long a write waits until it can survive a crash of the node.
pub const DELIVERY_DEADLINE: Duration = Duration::from_secs(3);

/// A shared map.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct MapId {
    /// Its name.
    pub name: String,
    /// How long its entries live.
    pub lifetime: Option<Duration>,
}

impl From<&MapId> for MapName {
    fn from(map: &MapId) -> MapName {
        MapName::new(map.name.as_str(), map.lifetime)
    }
}

impl From<&MapName> for MapId {
    fn from(map: &MapName) -> MapId {
        let lifetime = (map.lifetime_s > 0).then(|| Duration::from_secs(map.lifetime_s.into()));
        MapId { name: map.name.to_string(), lifetime }
    }
}

/// An entry of [`Command::Export`] or [`Command::Restore`], as it is sent.
pub fn encode_entry(SharedEntry { map, key, written_ms, value }: &SharedEntry) -> Entry {
    Entry {
        member: String::new(),
        key: key.to_string(),
        value: value.as_deref().unwrap_or_default().to_vec(),
        map: map.name.to_string(),
        lifetime_s: map.lifetime_s,
        written_ms: *written_ms,
        is_deletion: value.is_none(),
    }
}

/// The reverse of [`encode_entry`].
pub fn decode_entry(entry: Entry) -> SharedEntry {
    SharedEntry {
        map: MapName { name: entry.map.into(), lifetime_s: entry.lifetime_s },
        key: entry.key.into(),
        written_ms: entry.written_ms,
        value: (!entry.is_deletion).then(|| entry.value.into()),
    }
}

/// A command. Without a map, it concerns the keys of members.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Command {
    /// Lists the shared maps.
    Maps,
    /// Lists the entries whose keys begin with `prefix`.
    List { map: Option<MapId>, prefix: String },
    /// Lists the one entry with this key. The default member is the node.
    Get { map: Option<MapId>, member: Option<String>, key: String },
    /// Writes the value of the request's entry, or deletes the key if there is none.
    Write { map: MapId, key: String },
    /// Writes the request's entries, and waits for all writes of the node.
    Import { map: MapId },
    /// Lists the entries of all shared maps with their timestamps, or none if it has a doubt.
    Export,
    /// As `Import`, for entries that name their maps and timestamps, and for deletions.
    Restore,
    /// Changes the parameters of the cluster. `None` keeps one.
    Set { detector: Option<String>, detection_time: Option<Duration> },
    /// See [`Node::catching_up`].
    CatchingUp,
}

impl Command {
    /// Whether a node takes the command only over an encrypted connection.
    pub fn needs_key(&self) -> bool {
        !matches!(self, Command::CatchingUp)
    }

    /// Whether the command changes the store or the cluster.
    pub fn is_change(&self) -> bool {
        matches!(
            self,
            Command::Write { .. } | Command::Import { .. } | Command::Restore | Command::Set { .. }
        )
    }
}

/// The result of a [`Command`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Outcome {
    /// Each map with the number of its entries. A `doubt` says why the list may be incomplete.
    Maps { maps: Vec<(MapId, usize)>, doubt: Option<String> },
    /// The entries follow.
    List { doubt: Option<String> },
    /// The store has its cluster's data, and the key is absent from the map or from this member.
    Absent { member: String, doubt: Option<String> },
    /// The entries are written. A `warning` says why they may be lost.
    Written {
        warning: Option<String>,
        /// A later import may find them safe.
        is_delivering: bool,
        /// The node is the only host, and saves no maps.
        is_only_copy: bool,
        /// Changes when the node restarts.
        process: String,
        /// The remaining capacity of all shared maps.
        room_bytes: usize,
        /// The time by which the node dates and expires entries. 0 from release 0.3.0.
        #[serde(default)]
        unix_ms: u64,
    },
    /// The parameters now. A `warning` says why the change may be lost.
    Set { detector: String, detection_time: Duration, warning: Option<String> },
    /// What the node waits for, if anything.
    CatchingUp(Option<String>),
    /// The command is invalid, for this reason.
    Invalid(String),
    /// The node cannot do this now, for this reason.
    Unavailable(String),
}

/// An outcome, and the entries of a list as they were at one moment.
pub(crate) type Answer = (Outcome, Box<dyn Iterator<Item = Entry> + Send>);

impl From<Error> for Outcome {
    fn from(error: Error) -> Outcome {
        match error {
            Error::Leaving | Error::Stopped => Outcome::Unavailable(error.to_string()),
            _ => Outcome::Invalid(error.to_string()),
        }
    }
}

/// A list copies keys under the store's lock, on a thread that the protocol may need too. So lists
/// take turns, and the protocol runs before each.
#[derive(Debug, Default)]
pub(crate) struct Turns(Mutex<()>);

impl Turns {
    pub(crate) async fn take(&self) {
        let _turn = self.0.lock().await;
        yield_now().await;
    }
}

pub(crate) fn without_entries(outcome: Outcome) -> Answer {
    (outcome, Box::new(std::iter::empty()))
}

pub(crate) async fn carry_out(
    node: &Node,
    command: Command,
    entries: Vec<Entry>,
    turns: &Turns,
) -> Answer {
    let store = node.store().holder();
    let open = |MapId { name, lifetime }| store.map(name, lifetime);
    without_entries(match command {
        Command::List { map, prefix } => return list(node, map.map(open), &prefix, turns).await,
        Command::Get { map, member, key } => return get(node, map.map(open), member, key).await,
        Command::Export => {
            store.first_sync().await;
            match export(node, || turns.take()).await {
                Ok(entries) => {
                    let entries = entries.map(|entry| encode_entry(&entry));
                    return (Outcome::List { doubt: None }, Box::new(entries));
                }
                Err(doubt) => Outcome::List { doubt: Some(doubt) },
            }
        }
        Command::Maps => {
            store.first_sync().await;
            turns.take().await;
            let id = |map: &SharedMap| MapId { name: map.name().into(), lifetime: map.lifetime() };
            let doubt = doubt(node);
            Outcome::Maps {
                maps: store.maps().iter().map(|it| (id(it), it.len())).collect(),
                doubt,
            }
        }
        Command::Write { .. } | Command::Import { .. } | Command::Restore
            if node.has_stop_signal() =>
        {
            Error::Leaving.into()
        }
        Command::Write { map, key } => {
            let value = entries.into_iter().next().map(|entry| entry.value.into());
            write(node, &open(map), &key, value).await.unwrap_or_else(Outcome::from)
        }
        Command::Import { map } if map.lifetime == Some(Duration::ZERO) => {
            Error::ZeroLifetime.into()
        }
        Command::Import { map } => {
            let map = MapName::from(&map);
            let entry = |entry| SharedEntry { map: map.clone(), ..decode_entry(entry) };
            write_batch(node, entries.into_iter().map(entry).collect()).await
        }
        Command::Restore => {
            write_batch(node, entries.into_iter().map(decode_entry).collect()).await
        }
        Command::Set { detector, detection_time } => set(node, detector, detection_time).await,
        Command::CatchingUp => {
            Outcome::CatchingUp(node.catching_up().await.or_else(|| node.agent_waits_for()))
        }
    })
}

/// Why the store may lack keys. Read it before the keys.
fn doubt(node: &Node) -> Option<String> {
    let of_store = || (!node.store().holder().is_synchronized()).then_some("synchronizing");
    node.doubt().map(Doubt::as_str).or_else(of_store).map(str::to_owned)
}

fn entry(member: &str, key: &str, value: Bytes) -> Entry {
    Entry {
        member: member.to_owned(),
        key: key.to_owned(),
        value: value.into(),
        ..Entry::default()
    }
}

/// The entries of all shared maps, with their timestamps. Awaits `turn` before each step of the copy.
///
/// # Errors
/// Why the node may lack its cluster's data.
pub async fn export<F: Future<Output = ()>>(
    node: &Node,
    turn: impl Fn() -> F,
) -> Result<Box<dyn Iterator<Item = SharedEntry> + Send>, String> {
    doubt(node).map_or(Ok(()), Err)?;
    let entries = node.store().holder().copy_maps(turn).await;
    doubt(node).map_or(Ok(entries), Err)
}

async fn list(node: &Node, map: Option<SharedMap>, prefix: &str, turns: &Turns) -> Answer {
    let store = node.store().holder();
    store.first_sync().await;
    let outcome = Outcome::List { doubt: doubt(node) };
    if let Some(map) = map {
        let entries = map.prefix_in_steps(prefix, || turns.take()).await;
        return (outcome, Box::new(entries.map(|(key, value)| entry("", &key, value))));
    }
    turns.take().await;
    let keys = store.prefix(prefix).into_iter();
    (outcome, Box::new(keys.map(|(member, key, value)| entry(member.as_str(), &key, value))))
}

async fn get(node: &Node, map: Option<SharedMap>, member: Option<String>, key: String) -> Answer {
    let store = node.store().holder();
    let member = member.unwrap_or_else(|| node.name().to_owned());
    let is_own = map.is_none() && member == node.name();
    let read = || map.as_ref().map_or_else(|| store.get(&member, &key), |map| map.get(&key));
    if !is_own && read().is_none() {
        store.first_sync().await;
    }
    let is_complete = is_own || store.is_synchronized();
    match read() {
        Some(value) => (Outcome::List { doubt: None }, Box::new([entry("", &key, value)].into_iter())),
        None if is_complete => {
            without_entries(Outcome::Absent { member, doubt: doubt(node).filter(|_| !is_own) })
        }
        None => without_entries(Outcome::Unavailable(
            "this node does not have the cluster's data, so it cannot tell whether the key exists; \
             try again, ask another node, or run `headcount doctor`"
                .to_owned(),
        )),
    }
}

async fn write(
    node: &Node,
    map: &SharedMap,
    key: &str,
    value: Option<Bytes>,
) -> Result<Outcome, Error> {
    map.put_or_delete(key, value)?;
    Ok(written(node, map.store(), map.entry_delivered(key, DELIVERY_DEADLINE).await.err()))
}

async fn write_batch(node: &Node, entries: Vec<SharedEntry>) -> Outcome {
    let store = node.store().holder();
    if let Err(error) = store.put_all(entries) {
        return error.into();
    }
    // The handle of any map waits for the writes to all maps.
    written(node, store, store.map("", None).delivered(DELIVERY_DEADLINE).await.err())
}

fn written(node: &Node, store: &Store, error: Option<DeliveryError>) -> Outcome {
    Outcome::Written {
        warning: error.map(|error| error.to_string()),
        is_delivering: error == Some(DeliveryError::TimedOut),
        is_only_copy: error == Some(DeliveryError::OnlyCopy),
        process: node.own().map(|own| own.life().instance.to_string()).unwrap_or_default(),
        room_bytes: store.map_room_bytes(),
        unix_ms: store.unix_ms(),
    }
}

async fn set(node: &Node, detector: Option<String>, detection_time: Option<Duration>) -> Outcome {
    let now = node.parameters();
    let Some(detector) = detector.map_or(Some(now.detector), |it| Detector::from_name(&it)) else {
        return Outcome::Invalid("this node does not know that detector; upgrade it".to_owned());
    };
    let time = detection_time.unwrap_or(now.detection_time);
    match node.set_parameters_with_warning(detector, time).await {
        Ok(set) => Outcome::Set {
            detector: set.result.detector.as_str().to_owned(),
            detection_time: set.result.detection_time,
            warning: set.warning,
        },
        Err(error @ NodeError::Stopped) => Outcome::Unavailable(error.to_string()),
        Err(error) => Outcome::Invalid(error.to_string()),
    }
}
