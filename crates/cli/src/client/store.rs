//! Reads and writes the store, through an agent or any node.

use std::sync::mpsc;
use std::time::Duration;

use headcount::internal::inspector::Pages;
use headcount::internal::operation::{Command, Entry, MapId, Outcome, decode_entry, encode_entry};
use headcount::internal::{FIRST_SYNC_TIMEOUT, SharedEntry};
use http_body_util::BodyExt;
use hyper::Method;
use hyper::body::Bytes;
use tokio::task::spawn_blocking;

use super::list::Sink;
use super::node::NodeClient;
use super::source::Source;
use super::{Agent, DEADLINE, escape, note_doubt, suggested_command};
use crate::api::DELIVERY_DEADLINE;
use crate::api::backup::{MapEntry, RestoreBatch};
use crate::api::error::Code;
use crate::api::state::{BatchOutcome, EntryBatch, KeyValue, MapSummary};
use crate::failure::Failure;
use crate::output;

const READ_DEADLINE: Duration = DEADLINE.saturating_add(FIRST_SYNC_TIMEOUT);
const WRITE_DEADLINE: Duration = DEADLINE.saturating_add(DELIVERY_DEADLINE);

const ENTRIES_PATH: &str = "/v1/map-entries";

/// The parameter with the lifetime of a map. More parameters may follow.
pub(crate) fn lifetime_parameter(map: &MapId) -> String {
    map.lifetime.map(|time| format!("lifetime={}ms&", time.as_millis())).unwrap_or_default()
}

/// The path of one key, or of all. More parameters may follow.
fn path(map: Option<&MapId>, key: Option<&str>) -> String {
    let key = key.map(|key| format!("/{}", escape(key))).unwrap_or_default();
    match map {
        Some(map) => format!("/v1/maps/{}{key}?{}", escape(&map.name), lifetime_parameter(map)),
        None => format!("/v1/state{key}?"),
    }
}

/// Without a map, a method concerns the keys of members. With `requires_data`, an answer that may be
/// incomplete is a failure instead of a warning.
impl Source {
    pub(crate) async fn maps(&self, requires_data: bool) -> Result<Vec<MapSummary>, Failure> {
        let node = match self {
            Source::Agent(agent) => {
                return agent.store_reader().requiring_data(requires_data).get("/v1/maps").await;
            }
            Source::Node(node) => node,
        };
        let (maps, doubt) = node.maps().await?;
        node.note_doubt(doubt, requires_data).map(|()| maps)
    }

    /// As [`Source::maps`], without a warning if the answer may be incomplete.
    pub(crate) async fn known_maps(&self) -> Result<Vec<MapSummary>, Failure> {
        match self {
            Source::Agent(agent) => {
                let body =
                    agent.exchange(Method::GET, "/v1/maps", Bytes::new(), READ_DEADLINE).await?;
                serde_json::from_slice(&body).map_err(|error| Failure::input("/v1/maps", error))
            }
            Source::Node(node) => Ok(node.maps().await?.0),
        }
    }

    /// Passes the keys of one moment to `sink`, on another thread.
    pub(crate) async fn list<S: Sink<KeyValue>>(
        &self,
        map: Option<&MapId>,
        prefix: &str,
        requires_data: bool,
        sink: S,
    ) -> Result<S, Failure> {
        let node = match self {
            Source::Agent(agent) => {
                let path = format!("{}prefix={}", path(map, None), escape(prefix));
                return agent.store_reader().requiring_data(requires_data).list(&path, sink).await;
            }
            Source::Node(node) => node,
        };
        let command = Command::List { map: map.cloned(), prefix: prefix.to_owned() };
        let (Outcome::List { doubt }, pages) = node.read(&command).await? else {
            return Err(node.unexpected());
        };
        node.note_doubt(doubt, requires_data)?;
        let key_value = |Entry { member, key, value, .. }| {
            let member = Some(member).filter(|member| !member.is_empty());
            KeyValue { member, ..KeyValue::new(None, &key, &value) }
        };
        node.download(pages, key_value, sink).await
    }

    /// Passes the entries of all shared maps to `sink`, on another thread. Fails if the source may
    /// lack the cluster's data.
    pub(crate) async fn export<S: Sink<MapEntry>>(&self, sink: S) -> Result<S, Failure> {
        let node = match self {
            Source::Agent(agent) => {
                return agent.store_reader().requiring_data(true).list(ENTRIES_PATH, sink).await;
            }
            Source::Node(node) => node,
        };
        let (Outcome::List { doubt }, pages) = node.read(&Command::Export).await? else {
            return Err(node.unexpected());
        };
        node.note_doubt(doubt, true)?;
        node.download(pages, |entry| MapEntry::from(&decode_entry(entry)), sink).await
    }

    /// Also fails if the key is absent. The default member is the source's.
    pub(crate) async fn value(
        &self,
        map: Option<&MapId>,
        member: Option<String>,
        key: &str,
    ) -> Result<Bytes, Failure> {
        let node = match self {
            Source::Agent(agent) => {
                let is_own_key = member.is_none() && map.is_none();
                let agent = if is_own_key { agent.clone() } else { agent.store_reader() };
                let member = member.map(|member| format!("member={}", escape(&member)));
                let path = path(map, Some(key)) + &member.unwrap_or_default();
                return agent.exchange(Method::GET, &path, Bytes::new(), DEADLINE).await;
            }
            Source::Node(node) => node,
        };
        match node.read(&Command::Get { map: map.cloned(), member, key: key.to_owned() }).await? {
            (Outcome::List { .. }, mut pages) => {
                let entry = pages.next().await.map_err(|error| node.failure(&error))?.pop();
                Ok(entry.ok_or_else(|| node.unexpected())?.value.into())
            }
            (Outcome::Absent { member, doubt }, _) => {
                node.note_doubt(doubt, false)?;
                let (holder, code) = match map {
                    Some(map) => (format!("the map {}", map.name), Code::UnknownEntry),
                    None => (member, Code::UnknownKey),
                };
                let remedy = suggested_command(code, &node.flags).unwrap_or_default();
                Err(Failure::Input(format!("{holder} has no key {key}; {remedy}")))
            }
            _ => Err(node.unexpected()),
        }
    }

    /// Writes an entry, or deletes it. Waits until that can survive a crash of the source, and warns
    /// otherwise.
    pub(crate) async fn write_entry(
        &self,
        map: &MapId,
        key: &str,
        value: Option<Bytes>,
    ) -> Result<(), Failure> {
        let node = match self {
            Source::Agent(agent) => {
                let path = path(Some(map), Some(key)) + "wait=true";
                return agent.write(&path, value, WRITE_DEADLINE).await;
            }
            Source::Node(node) => node,
        };
        let command = Command::Write { map: map.clone(), key: key.to_owned() };
        let entry = value.map(|value| Entry { value: value.into(), ..Entry::default() });
        match node.operate(&command, Vec::from_iter(entry), WRITE_DEADLINE).await?.0 {
            // The only host's operator has chosen that it saves no maps.
            Outcome::Written { warning: Some(warning), is_only_copy: false, .. } => {
                output::note(&format!("warning: the change is made, but may be lost: {warning}"));
                Ok(())
            }
            Outcome::Written { .. } => Ok(()),
            _ => Err(node.unexpected()),
        }
    }

    /// Writes a key of the agent's member, or deletes it.
    pub(crate) async fn write_own_key(
        &self,
        key: &str,
        value: Option<Bytes>,
        duration: Option<Duration>,
    ) -> Result<(), Failure> {
        let Source::Agent(agent) = self else {
            let problem = "a service owns the keys of its member; pass --map to change a shared map, or \
                           let the service call `Store::set`";
            return Err(Failure::input("--node", problem));
        };
        let time = duration.map(|time| format!("for={}ms", time.as_millis()));
        agent.write(&(path(None, Some(key)) + &time.unwrap_or_default()), value, DEADLINE).await
    }

    /// Writes the values of entries to one map, and waits a moment until all writes of the source are
    /// safe.
    pub(crate) async fn import(
        &self,
        map: &MapId,
        entries: &[SharedEntry],
    ) -> Result<BatchOutcome, Failure> {
        let agent = match self {
            Source::Agent(agent) => agent,
            Source::Node(node) => {
                return node.write_batch(&Command::Import { map: map.clone() }, entries).await;
            }
        };
        let key_value = |entry: &SharedEntry| {
            KeyValue::new(None, &entry.key, entry.value.as_deref().unwrap_or_default())
        };
        let batch = EntryBatch { entries: entries.iter().map(key_value).collect() };
        Ok(agent.send_for(Method::POST, &path(Some(map), None), &batch, WRITE_DEADLINE).await?)
    }

    /// As [`Source::import`], for entries of any map with their timestamps, and for deletions.
    pub(crate) async fn restore(&self, entries: &[SharedEntry]) -> Result<BatchOutcome, Failure> {
        match self {
            Source::Agent(agent) => {
                let batch = RestoreBatch::new(entries);
                Ok(agent.send_for(Method::POST, ENTRIES_PATH, &batch, WRITE_DEADLINE).await?)
            }
            Source::Node(node) => node.write_batch(&Command::Restore, entries).await,
        }
    }
}

impl Agent {
    async fn write(
        &self,
        path: &str,
        value: Option<Bytes>,
        deadline: Duration,
    ) -> Result<(), Failure> {
        let method = if value.is_some() { Method::PUT } else { Method::DELETE };
        self.exchange(method, path, value.unwrap_or_default(), deadline).await.map(drop)
    }

    async fn exchange(
        &self,
        method: Method,
        path: &str,
        body: Bytes,
        deadline: Duration,
    ) -> Result<Bytes, Failure> {
        let request = hyper::Request::builder().method(method).uri(path).body(body.into());
        let request = request.map_err(|error| Failure::input(path, error))?;
        let (address, response) = self.open(request, deadline).await?;
        let body = response.into_body().collect().await;
        let body = body.map_err(|error| Failure::NoAnswer(format!("agent {address}: {error}")))?;
        Ok(body.to_bytes())
    }
}

impl NodeClient {
    /// The maps, and why they may be incomplete.
    async fn maps(&self) -> Result<(Vec<MapSummary>, Option<String>), Failure> {
        let (Outcome::Maps { maps, doubt }, _) = self.read(&Command::Maps).await? else {
            return Err(self.unexpected());
        };
        let summary = |(MapId { name, lifetime }, entries)| MapSummary {
            map: name,
            lifetime_s: lifetime.map(|lifetime| lifetime.as_secs()),
            entries,
        };
        Ok((maps.into_iter().map(summary).collect(), doubt))
    }

    async fn write_batch(
        &self,
        command: &Command,
        entries: &[SharedEntry],
    ) -> Result<BatchOutcome, Failure> {
        let entries = entries.iter().map(encode_entry).collect();
        match self.operate(command, entries, WRITE_DEADLINE).await?.0 {
            Outcome::Written { warning, is_delivering, process, room_bytes, unix_ms, .. } => {
                Ok(BatchOutcome {
                    warning,
                    delivering: is_delivering,
                    process,
                    room_bytes,
                    unix_ms,
                })
            }
            _ => Err(self.unexpected()),
        }
    }

    async fn read(&self, command: &Command) -> Result<(Outcome, Pages), Failure> {
        self.operate(command, Vec::new(), READ_DEADLINE).await
    }

    fn note_doubt(&self, doubt: Option<String>, requires_data: bool) -> Result<(), Failure> {
        doubt.map_or(Ok(()), |doubt| note_doubt("node", &doubt, &self.flags, requires_data))
    }

    /// The download does not wait for a slow sink, such as a pager, because the node would close the
    /// connection.
    async fn download<T: 'static, S: Sink<T>>(
        &self,
        mut pages: Pages,
        convert: fn(Entry) -> T,
        mut sink: S,
    ) -> Result<S, Failure> {
        let (sender, received) = mpsc::channel::<Vec<Entry>>();
        let passing = spawn_blocking(move || {
            received.into_iter().flatten().try_for_each(|entry| sink.push(convert(entry)))?;
            Ok::<S, Failure>(sink)
        });
        let download = async move {
            loop {
                let page = pages.next().await.map_err(|error| self.failure(&error))?;
                if page.is_empty() || sender.send(page).is_err() {
                    return Ok(());
                }
            }
        };
        let downloaded = download.await;
        let sink = passing.await.map_err(std::io::Error::other)??;
        downloaded.map(|()| sink)
    }
}
