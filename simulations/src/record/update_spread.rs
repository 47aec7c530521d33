//! How the news of a join, a failure, a leave or a tag change travels: when each node learned it,
//! from whom, and by which route.
//!
//! A node has learned an update when its engine reports the event. The source is the first message
//! that the node received at that instant and that carries the update. Without such a message, the
//! node observed it itself.

use std::collections::{BTreeMap, BTreeSet};

use headcount_state::{AttributesVersion, MemberId, Status, Time, Update};
use headcount_wire::{Body, ClusterId, DatagramMessage, Frame, FrameMessage, TablePart};
use serde::Serialize;
use xxhash_rust::xxh3::xxh3_64;

use crate::ground_truth::{Ending, GroundTruth, Process};
use crate::record::names::Names;
use crate::record::{EventKind, ObservedEvent};

/// At most this many updates are reported, and at most this many of each kind are followed.
const UPDATES_MAX: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Kind {
    Crash,
    Leave,
    Join,
    /// A running process was declared failed, as behind a partition.
    Silence,
    Tags,
}

/// How an update reached a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Route {
    Observation,
    Gossip,
    /// Piggybacked on a ping, an ack or another message of the failure detector.
    Ping,
    /// Anti-entropy, or the tables of a join.
    Exchange,
}

/// One update, and its way through the cluster. Nodes are indices.
#[derive(Debug, Serialize)]
pub(crate) struct SpreadReport {
    kind: Kind,
    member: String,
    /// The node of the member.
    node: usize,
    /// When the process started, ended or changed its tags. For a silence, when it was first
    /// declared failed.
    at_us: u64,
    /// The other nodes that ran at that time.
    audience: Vec<usize>,
    /// In order of time.
    arrivals: Vec<Arrival>,
}

#[derive(Clone, Copy, Debug, Serialize)]
struct Arrival {
    node: usize,
    at_us: u64,
    from: Option<usize>,
    route: Route,
}

#[derive(Debug)]
struct Followed {
    subject: Process,
    at: Time,
    /// For a tag change, the first version of the attributes that has it.
    version: Option<AttributesVersion>,
    informed: BTreeSet<usize>,
    arrivals: Vec<Arrival>,
}

impl Followed {
    fn new(subject: Process, at: Time, version: Option<AttributesVersion>) -> Followed {
        Followed { subject, at, version, informed: BTreeSet::new(), arrivals: Vec::new() }
    }

    fn arrived(&mut self, event: &ObservedEvent, from: Option<usize>, route: Route) {
        self.informed.insert(event.observer);
        self.arrivals.push(Arrival {
            node: event.observer,
            at_us: event.at.as_micros(),
            from,
            route,
        });
    }
}

/// A message that a node has received.
#[derive(Debug)]
pub(super) struct Received {
    pub(super) node: usize,
    pub(super) from: usize,
    pub(super) is_frame: bool,
    pub(super) bytes: Vec<u8>,
}

/// What a datagram or a frame says.
struct Content {
    route: Route,
    sender: MemberId,
    updates: Vec<Update>,
}

/// Follows the first updates of each kind.
#[derive(Debug)]
pub(super) struct UpdateSpread {
    cluster: ClusterId,
    /// Of the joins that form the cluster, only the last one is followed.
    initial_nodes: usize,
    /// By kind, and then by process and generation, or by process and the number of the tag change.
    followed: BTreeMap<Kind, BTreeMap<(usize, u64), Followed>>,
    /// The messages that arrived at `now`. They are decoded only when needed.
    received: Vec<Received>,
    now: Time,
    /// Hashes of the datagrams in flight that answer a table exchange. On the wire they look like
    /// gossip.
    exchange_answers: BTreeSet<u64>,
}

impl UpdateSpread {
    pub(super) fn new(cluster: ClusterId, initial_nodes: usize) -> UpdateSpread {
        UpdateSpread {
            cluster,
            initial_nodes,
            followed: BTreeMap::new(),
            received: Vec::new(),
            now: Time::ZERO,
            exchange_answers: BTreeSet::new(),
        }
    }

    pub(super) fn received(&mut self, at: Time, message: Received) {
        self.advance(at);
        self.received.push(message);
    }

    /// `node` has sent a datagram that will arrive at `to`.
    pub(super) fn sent(&mut self, at: Time, node: usize, to: usize, bytes: &[u8]) {
        self.advance(at);
        let asked = self.received.last().filter(|it| (it.node, it.from) == (node, to));
        let datagram =
            asked.and_then(|asked| DatagramMessage::decode(self.cluster, &asked.bytes, None).ok());
        if datagram.is_some_and(|it| route_of(&it.body) == Route::Exchange) {
            self.exchange_answers.insert(xxh3_64(bytes));
        }
    }

    fn advance(&mut self, at: Time) {
        if std::mem::replace(&mut self.now, at) == at {
            return;
        }
        for message in self.received.drain(..) {
            self.exchange_answers.remove(&xxh3_64(&message.bytes));
        }
    }

    pub(super) fn observe(&mut self, truth: &GroundTruth, event: &ObservedEvent) -> Option<()> {
        self.advance(event.at);
        let life = event.life?;
        let number = truth.number(life.instance)?;
        let subject = *truth.process(number)?;

        let (kind, at) = match (event.kind, subject.ended) {
            (EventKind::Joined | EventKind::Restarted, _) if number + 1 >= self.initial_nodes => {
                (Kind::Join, subject.started)
            }
            (EventKind::Left, Some((at, Ending::Left))) => (Kind::Leave, at),
            (EventKind::Failed, Some((at, Ending::Crashed))) => (Kind::Crash, at),
            (EventKind::Failed, None) => (Kind::Silence, event.at),
            _ => return None,
        };

        // Only a silence can happen to one process again.
        let key = (number, if kind == Kind::Silence { life.generation } else { 0 });
        let of_kind = self.followed.get(&kind);
        let (at, is_news) = match of_kind.and_then(|all| all.get(&key)) {
            Some(followed) => (followed.at, !followed.informed.contains(&event.observer)),
            None => (at, of_kind.is_none_or(|all| all.len() < UPDATES_MAX)),
        };
        if !is_news || !is_in_audience(truth.process(event.process)?, &subject, at) {
            return None;
        }

        let tells = |Update { claim, .. }: &Update| {
            let is_live = matches!(claim.status(), Status::Alive | Status::Suspect);
            claim.life().instance == life.instance && is_live == (kind == Kind::Join)
        };
        // Every message proves that its sender runs.
        let (from, route) = self.source(event.observer, |content| {
            content.updates.iter().any(tells)
                || (kind == Kind::Join && content.sender == subject.member)
        });

        let new = || Followed::new(subject, at, None);
        let followed = self.followed.entry(kind).or_default().entry(key).or_insert_with(new);
        followed.arrived(event, from, route);
        Some(())
    }

    pub(super) fn tags_changed(
        &mut self,
        truth: &GroundTruth,
        at: Time,
        process: usize,
        version: AttributesVersion,
    ) {
        let changes = self.followed.entry(Kind::Tags).or_default();
        if let Some(subject) = truth.process(process).filter(|_| changes.len() < UPDATES_MAX) {
            changes.insert(
                (process, changes.len() as u64),
                Followed::new(*subject, at, Some(version)),
            );
        }
    }

    /// The observer of `event` has this version of the subject's attributes, and so all earlier tag
    /// changes.
    pub(super) fn observe_attributes(
        &mut self,
        truth: &GroundTruth,
        event: &ObservedEvent,
        version: AttributesVersion,
    ) -> Option<()> {
        self.advance(event.at);
        let member = event.subject?;
        let process = truth.number(event.life?.instance)?;
        let observer = truth.process(event.process)?;
        let is_news = |change: &Followed| {
            change.version.is_none_or(|changed| changed <= version)
                && !change.informed.contains(&event.observer)
                && is_in_audience(observer, &change.subject, change.at)
        };
        let keys = (process, 0)..(process + 1, 0);
        self.followed.get(&Kind::Tags)?.range(keys.clone()).find(|(_, change)| is_news(change))?;
        let tells = |update: &Update| {
            update.claim.id == member
                && update.attributes.as_ref().is_some_and(|it| it.version == version)
        };
        let (from, route) =
            self.source(event.observer, |content| content.updates.iter().any(tells));
        let changes = self.followed.get_mut(&Kind::Tags)?.range_mut(keys);
        for (_, change) in changes.filter(|(_, change)| is_news(change)) {
            change.arrived(event, from, route);
        }
        Some(())
    }

    /// The sender and the route of the message from which `node` has just learned an update.
    fn source(&self, node: usize, carries: impl Fn(&Content) -> bool) -> (Option<usize>, Route) {
        let mut messages = self.received.iter().filter(|message| message.node == node);
        let found = messages.find_map(|message| {
            Some((Some(message.from), self.contents(message).into_iter().find(&carries)?.route))
        });
        found.unwrap_or((None, Route::Observation))
    }

    /// The content of a message, after that of the datagrams that it tunnels.
    fn contents(&self, message: &Received) -> Vec<Content> {
        if !message.is_frame {
            return self.datagram(&message.bytes).into_iter().collect();
        }
        let Ok(FrameMessage { heartbeat, frame, datagrams: tunnelled, .. }) =
            FrameMessage::decode(self.cluster, &message.bytes, None)
        else {
            return Vec::new();
        };
        let (route, updates) = match frame {
            Frame::Hello(hello) => (Route::Exchange, hello.own.into_iter().collect()),
            Frame::Refuse(refuse) => (Route::Exchange, refuse.others),
            Frame::Chunk { updates, .. } => (Route::Exchange, updates),
            Frame::Ping { .. } | Frame::Ack { .. } => (Route::Ping, Vec::new()),
        };
        let own = Content { route, sender: heartbeat.sender.id, updates };
        tunnelled.iter().filter_map(|bytes| self.datagram(bytes)).chain([own]).collect()
    }

    fn datagram(&self, bytes: &[u8]) -> Option<Content> {
        let datagram = DatagramMessage::decode(self.cluster, bytes, None).ok()?;
        let route = match route_of(&datagram.body) {
            Route::Gossip if self.exchange_answers.contains(&xxh3_64(bytes)) => Route::Exchange,
            route => route,
        };
        Some(Content { route, sender: datagram.heartbeat.sender.id, updates: datagram.updates })
    }

    /// The earliest updates of each kind, in equal numbers as far as possible, in order of time.
    pub(super) fn reports(&self, truth: &GroundTruth, names: &Names) -> Vec<SpreadReport> {
        let mut ranked = Vec::new();
        for (kind, of_kind) in &self.followed {
            let mut of_kind: Vec<&Followed> =
                of_kind.values().filter(|it| !it.arrivals.is_empty()).collect();
            of_kind.sort_by_key(|followed| followed.at);
            ranked.extend(of_kind.into_iter().enumerate().map(|(rank, it)| (rank, *kind, it)));
        }
        ranked.sort_by_key(|(rank, kind, _)| (*rank, *kind));
        ranked.truncate(UPDATES_MAX);
        ranked.sort_by_key(|(_, _, followed)| followed.at);
        let report = |(_, kind, followed): (usize, Kind, &Followed)| {
            let Followed { subject, at, arrivals, .. } = followed;
            let audience = truth.processes().iter().filter(|it| is_in_audience(it, subject, *at));
            SpreadReport {
                kind,
                member: names.member(subject.member),
                node: subject.node,
                at_us: at.as_micros(),
                audience: audience.map(|process| process.node).collect(),
                arrivals: arrivals.clone(),
            }
        };
        ranked.into_iter().map(report).collect()
    }
}

/// Whether a process of another member ran at `at`. Later processes get the update with their first
/// table.
fn is_in_audience(process: &Process, subject: &Process, at: Time) -> bool {
    let runs = process.started <= at && process.ended.is_none_or(|(ended, _)| ended > at);
    runs && process.member != subject.member
}

fn route_of(body: &Body) -> Route {
    match body {
        // A table round sends parts that ask for no reply.
        Body::Gossip { table: None | Some(TablePart { complete: false, reply: false }) }
        | Body::Store(_) => Route::Gossip,
        Body::Gossip { table: Some(_) }
        | Body::Compare
        | Body::Sketch(_)
        | Body::More { .. }
        | Body::Wants { .. } => Route::Exchange,
        Body::Ping { .. }
        | Body::Ack { .. }
        | Body::PingReq { .. }
        | Body::Nack { .. }
        | Body::Query { .. }
        | Body::Opinion { .. } => Route::Ping,
    }
}
