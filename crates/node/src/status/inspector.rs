//! Reads the view of any node over its gossip port, or gives it an order, without joining its
//! cluster.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use headcount_seal::stream::Preamble;
use headcount_seal::{KeyList, Keyring, Sealer};
use headcount_state::{KeyIds, MemberId, Time, is_control};
use headcount_swim::Member;
use headcount_wire::{
    ClusterId, DecodeError, Frame, FrameMessage, Heartbeat, Process, Refusal, Request,
    RequestHeader, Target, ViewMessage, frame_length,
};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};

use crate::base::error::NodeError;
use crate::base::release::is_too_old;
use crate::base::task::BoxedCall;
use crate::handle::builder::Builder;
use crate::handle::changes::Changed;
use crate::published::remote_view::RemoteView;
use crate::rpc::request::{Reply, read_reply};
pub use crate::status::operator::Pages;
pub use crate::status::view::details::BanView;
use crate::status::view::details::Details;
pub use crate::status::view::history::{FailureView, HistoryDocument};
use crate::status::view::orders::OrderResult;
pub use crate::status::view::orders::{Done, Order};
use crate::status::view::{HealthView, KeysView, QuorumView, RemoteDocument, View, versions};
use crate::transport::connection::{
    Connection, ConnectionError, KeyMismatch, StreamKeys, key_names,
};
use crate::transport::lookup::lookup;
use crate::transport::udp::without_delay;

/// An inspector has no clock. Ages count back from this time, which is later than any of them is
/// long.
const NOW: Time = Time::from_micros(1 << 60);

/// The pause after a node had no room for another inspector.
pub(super) const BUSY_PAUSE: Duration = Duration::from_millis(100);

/// A node waits only briefly for the first encrypted message, so a request is sent in small ones.
const PART_BYTES: usize = 4_096;

/// The name and the keys of a cluster, with which its nodes can be inspected.
#[derive(Clone, Debug)]
pub struct Inspector {
    pub(super) cluster: String,
    keys: StreamKeys,
    /// The same without `plain`. `None` if no other key was given.
    encrypting: Option<StreamKeys>,
    /// See [`Inspector::with_history`].
    history: Option<String>,
    /// See [`Inspector::order`].
    order: Option<String>,
    key_warning: Option<String>,
}

/// What a node has told an inspector.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Inspection {
    /// Its status, without the absent peers, and without the texts that may hold secrets.
    pub view: View,
    /// The records of its member table, sorted by name.
    pub records: Vec<Member>,
    /// The health of its cluster.
    pub health: HealthView,
    /// The bans that it knows of.
    pub bans: Vec<BanView>,
    /// The voters that it hears.
    pub quorum: QuorumView,
    /// `None` without [`Inspector::with_history`].
    pub history: Option<HistoryDocument>,
    order_result: Option<OrderResult>,
}

impl Inspection {
    /// Which live members have which encryption keys.
    pub fn keys(&self) -> KeysView {
        KeysView::of_live(self.records.iter().filter(|member| member.is_live()).collect())
    }

    /// The view as an agent shows that of another member.
    pub fn into_document(self) -> RemoteDocument {
        let View { node, joined, view_id, members, contacts, .. } = self.view;
        let versions = versions::vector(&self.records);
        RemoteDocument { node, joined, view_id, members, contacts, versions }
    }
}

/// Why a node cannot be inspected.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum InspectError {
    /// The connection was refused.
    #[error("nothing listens there")]
    Refused,
    /// The host name does not resolve, or the connection failed.
    #[error("{0}")]
    Io(io::Error),
    /// The deadline has passed.
    #[error("no answer within {0:?}")]
    Silent(Duration),
    /// The node had no room until the deadline.
    #[error("it is busy with other requests")]
    Busy,
    /// The process closed the connection without a reply.
    #[error(
        "it closed the connection: its cluster is not called {0:?}, or it is no node, or it is stopping"
    )]
    Closed(String),
    /// The node is not encrypted, and belongs to another cluster.
    #[error("its cluster is not called {expected:?}, but {found:?}")]
    OtherCluster {
        /// The inspector's cluster.
        expected: String,
        /// The node's cluster.
        found: String,
    },
    /// The process answered with HTTP.
    #[error("this is an HTTP port, not a gossip port")]
    Http,
    /// The node accepts none of the inspector's keys.
    #[error("{0}")]
    Keys(String),
    /// The command needs a key, and the inspector has none. Nothing was sent.
    #[error("this command needs the cluster's key, and no key was given")]
    NoKey,
    /// The node has closed the connection before the end of its answer.
    #[error("its answer broke off")]
    BrokeOff,
    /// The reply lacks details, because the node's release is too old. Has that release, if the
    /// reply tells it.
    #[error("it runs {}; upgrade it", .0.as_ref().map_or("an old release".to_owned(), |it| format!("release {it}")))]
    OldRelease(Option<String>),
    /// The node has refused an order, and changed nothing.
    #[error("{0}")]
    OrderRefused(String),
    /// The reply cannot be decoded.
    #[error("its answer is invalid: {0}")]
    Invalid(String),
}

/// Shows the message, because `?` in `main` prints this form.
impl std::fmt::Debug for InspectError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

impl Inspector {
    /// Takes the cluster's name and the keys from the settings of a node. Without keys, it inspects
    /// unencrypted nodes.
    ///
    /// # Errors
    /// The ticket or the keys are invalid, or cannot be read.
    pub async fn new(settings: &Builder) -> Result<Inspector, NodeError> {
        Inspector::new_boxed(settings).await
    }

    fn new_boxed(settings: &Builder) -> BoxedCall<'_, Result<Inspector, NodeError>> {
        Box::pin(async move {
            let cluster = settings.cluster.clone();
            let ticket = settings.keys.ticket(&cluster)?;
            let (keys, key_warning) = settings.keys.list_with_warning(ticket).await?;
            let keys = keys.unwrap_or_else(KeyList::plain);
            let stream_keys = |keys: &KeyList| {
                let keyring = Keyring::new(ClusterId::of(&cluster), keys);
                // The id matters only for datagrams, and an inspector sends none.
                StreamKeys::of(&Sealer::new(keyring, MemberId::of("inspector")))
            };
            let encrypting = KeyList { plain: false, ..keys.clone() };
            let encrypting = (!keys.keys.is_empty()).then(|| stream_keys(&encrypting));
            let keys = stream_keys(&keys);
            Ok(Inspector { cluster, keys, encrypting, history: None, order: None, key_warning })
        })
    }

    /// An inspector that opens only encrypted connections.
    pub(super) fn encrypting(&self) -> Result<Inspector, InspectError> {
        Ok(Inspector { keys: self.encrypting.clone().ok_or(InspectError::NoKey)?, ..self.clone() })
    }

    /// The warning about an item that a comment in the list of keys hides.
    pub fn key_warning(&self) -> Option<&str> {
        self.key_warning.as_deref()
    }

    /// An inspector that also asks for a node's history of one member, or of all members.
    pub fn with_history(&self, member: Option<&str>) -> Inspector {
        Inspector { history: Some(member.unwrap_or_default().to_owned()), ..self.clone() }
    }

    /// As [`Inspector::inspect`], at an address that may belong to a stranger by now. It does not
    /// ask for the name of another cluster, because the stranger would count that as a rejected
    /// frame.
    ///
    /// # Errors
    /// See [`InspectError`].
    pub async fn inspect_own_cluster(
        &self,
        address: SocketAddr,
        deadline: Duration,
    ) -> Result<Inspection, InspectError> {
        self.read_view(ClusterId::of(&self.cluster), &[address], deadline).await
    }

    /// Asks the node at `address` (`host:port`) what it knows. The deadline includes the lookup.
    /// Cancel safe.
    ///
    /// # Errors
    /// See [`InspectError`].
    pub async fn inspect(
        &self,
        address: &str,
        deadline: Duration,
    ) -> Result<Inspection, InspectError> {
        let begun = Instant::now();
        let slow =
            |_| Err(io::Error::new(io::ErrorKind::TimedOut, "no answer from the name server"));
        let found = timeout(deadline, lookup(address)).await.unwrap_or_else(slow);
        let left = deadline.saturating_sub(begun.elapsed());
        match self.inspect_at(&found.map_err(InspectError::Io)?, left).await {
            Err(InspectError::Silent(_)) => Err(InspectError::Silent(deadline)),
            result => result,
        }
    }

    /// As [`Inspector::inspect`], at the first of these addresses that accepts a connection.
    ///
    /// # Errors
    /// See [`InspectError`].
    pub async fn inspect_at(
        &self,
        addresses: &[SocketAddr],
        deadline: Duration,
    ) -> Result<Inspection, InspectError> {
        let begun = Instant::now();
        let result = self.read_view(ClusterId::of(&self.cluster), addresses, deadline).await;
        if !matches!(result, Err(InspectError::Closed(_))) {
            return result;
        }
        let left = deadline.saturating_sub(begun.elapsed());
        match timeout(left, self.cluster_name(addresses, left)).await {
            Ok(Some(found)) if found != self.cluster => {
                Err(InspectError::OtherCluster { expected: self.cluster.clone(), found })
            }
            _ => result,
        }
    }

    /// Has the node at the first of these addresses change its cluster. The node must be of this
    /// inspector's cluster.
    ///
    /// # Errors
    /// See [`InspectError`]. After `Silent`, `Closed` and `Io`, the change may have been made.
    pub async fn order(
        &self,
        addresses: &[SocketAddr],
        order: &Order,
        deadline: Duration,
    ) -> Result<Changed<Done>, InspectError> {
        let order = Some(serde_json::to_string(order).map_err(invalid)?);
        let cluster = ClusterId::of(&self.cluster);
        let found =
            Inspector { order, ..self.clone() }.read_view(cluster, addresses, deadline).await?;
        // A release that does not know orders sends only its view.
        let result = found.order_result.ok_or(InspectError::OldRelease(found.view.release))?;
        result.map_err(InspectError::OrderRefused)
    }

    /// Finds out the name of a node's cluster.
    ///
    /// The name is in the node's view, but a request for the view needs the cluster's id. So this
    /// first sends a ping with a wrong id. The node refuses the ping without reading its body, and
    /// the header of the refusal has the right id.
    ///
    /// This does not work with an encrypted node of another cluster, because the handshake already
    /// needs the right id.
    fn cluster_name<'a>(
        &'a self,
        addresses: &'a [SocketAddr],
        deadline: Duration,
    ) -> BoxedCall<'a, Option<String>> {
        Box::pin(async move {
            let no_cluster = ClusterId::from_u64(0);
            let mut connection = self.open(addresses).await.ok()?;
            connection.write_all(&empty_ping().encode(no_cluster)).await.ok()?;
            let prefix = connection.first_bytes().await.ok()?;
            let mut frame = vec![0; prefix.len() + frame_length(prefix).ok()?];
            connection.read_exact(&mut frame).await.ok()?;
            let refusal = FrameMessage::decode(no_cluster, &frame[prefix.len()..], None);
            let Err(DecodeError::ForeignCluster(id)) = refusal else { return None };
            let found = self.read_view(ClusterId::from_u64(id), addresses, deadline).await.ok()?;
            Some(found.view.cluster)
        })
    }

    async fn open(
        &self,
        addresses: &[SocketAddr],
    ) -> Result<Connection<TcpStream>, ConnectionError> {
        let attempts: Vec<_> = (0..self.keys.order().len()).map(|_| connect(addresses)).collect();
        Connection::open(&self.keys, attempts).await
    }

    fn read_view<'a>(
        &'a self,
        cluster: ClusterId,
        addresses: &'a [SocketAddr],
        deadline: Duration,
    ) -> BoxedCall<'a, Result<Inspection, InspectError>> {
        Box::pin(async move {
            let mut too_late = InspectError::Silent(deadline);
            let reply = timeout(deadline, async {
                loop {
                    match self.ask(cluster, addresses).await {
                        Err(InspectError::Busy) => too_late = InspectError::Busy,
                        reply => return reply,
                    }
                    sleep(BUSY_PAUSE).await;
                }
            });
            let reply = reply.await;
            self.decode(&reply.map_err(|_| too_late)??)
        })
    }

    async fn ask(
        &self,
        cluster: ClusterId,
        addresses: &[SocketAddr],
    ) -> Result<Vec<u8>, InspectError> {
        let mut header = RequestHeader::default();
        header.is_inspection = true;
        header.history.clone_from(&self.history);
        header.order.clone_from(&self.order);
        Ok(self.send(addresses, &Request::View.encode(cluster, &header)).await?.0.into())
    }

    /// Sends an encoded request. Returns the first reply, and the connection.
    pub(super) async fn send(
        &self,
        addresses: &[SocketAddr],
        request: &[u8],
    ) -> Result<(Bytes, Connection<TcpStream>), InspectError> {
        let exchange = async {
            let mut connection = self.open(addresses).await?;
            for part in request.chunks(PART_BYTES) {
                connection.write_all(part).await?;
            }
            let first = connection.first_bytes().await?;
            if let Some(Preamble::Refusal(count)) = Preamble::decode(first) {
                connection.read(first.len()).await?;
                return Err(connection.refused(count).await);
            }
            if &first == b"HTTP" {
                return Ok(Err(InspectError::Http));
            }
            Ok(match read_reply(&mut connection).await?.0 {
                Reply::Body(reply) => Ok((reply, connection)),
                Reply::Refused(Refusal::Overloaded) => Err(InspectError::Busy),
                _ => Err(InspectError::Invalid("it is no view".to_owned())),
            })
        };
        exchange.await.map_err(|error| self.explain(error))?
    }

    fn explain(&self, error: ConnectionError) -> InspectError {
        match error {
            ConnectionError::Keys(keys) => InspectError::Keys(self.wrong_keys(keys)),
            ConnectionError::OtherProtocol => invalid("another protocol is spoken there"),
            ConnectionError::Io(error) => match error.kind() {
                io::ErrorKind::ConnectionRefused => InspectError::Refused,
                io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset => {
                    InspectError::Closed(self.cluster.clone())
                }
                _ => InspectError::Io(error),
            },
        }
    }

    fn wrong_keys(&self, keys: KeyMismatch) -> String {
        let own = key_names(keys.own);
        let theirs = key_names(keys.theirs);
        let cluster = &self.cluster;
        if keys.has_same_id() {
            format!(
                "it rejects {own}: its cluster is not called {cluster:?}, or its key is another with that id"
            )
        } else if keys.own == KeyIds::PLAIN {
            format!("it is encrypted with {theirs}, and no key was given")
        } else if keys.theirs == KeyIds::PLAIN {
            "it is not encrypted, and a key was given".to_owned()
        } else {
            format!("wrong key: it has {theirs}, not {own}")
        }
    }

    fn decode(&self, reply: &[u8]) -> Result<Inspection, InspectError> {
        let ViewMessage { reply, details, .. } = ViewMessage::decode(reply).map_err(invalid)?;
        let RemoteView { members: records, release, .. } =
            RemoteView::new(reply, details.as_deref(), NOW);

        let details = details.ok_or(InspectError::OldRelease(None))?;
        let mut details: Value = serde_json::from_str(&details).map_err(invalid)?;
        replace_controls(&mut details);
        let mut details: Details =
            serde_json::from_value(details).map_err(|error| match release.as_deref() {
                Some(release) if !is_too_old(release) => invalid(error),
                _ => InspectError::OldRelease(release.clone()),
            })?;
        details.complete(&records, NOW);
        let Details { view, health, bans, quorum, history, order_result, .. } = details;
        Ok(Inspection { view, records, health, bans, quorum, history, order_result })
    }
}

fn empty_ping() -> FrameMessage {
    let process = Process::from_u32(0);
    let heartbeat = Heartbeat {
        sender: Target { id: MemberId::of("inspector"), process },
        seq: 0,
        view: 0,
        sync: 0,
        dead: 0,
        vitals: None,
        clock: None,
        epoch: 0,
        grade: 0,
        store: 0,
    };
    FrameMessage::new(heartbeat, Frame::Ping { nonce: 0, target: process })
}

async fn connect(addresses: &[SocketAddr]) -> io::Result<TcpStream> {
    TcpStream::connect(addresses).await.map(without_delay)
}

pub(super) fn invalid(error: impl ToString) -> InspectError {
    InspectError::Invalid(error.to_string())
}

/// The texts of a document go to a terminal, and anybody can answer at an unencrypted address.
pub(super) fn replace_controls(value: &mut Value) {
    match value {
        Value::String(text) if text.contains(is_control) => *text = text.replace(is_control, "?"),
        Value::Array(items) => items.iter_mut().for_each(replace_controls),
        Value::Object(fields) => fields.values_mut().for_each(replace_controls),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn only_an_inspector_that_asks_for_the_history_gets_it() {
        let settings = crate::Node::builder("c").name("a").bind("127.0.0.1:0");
        let node = settings.clone().start().await.unwrap();
        let plain = Inspector::new(&settings).await.unwrap();
        for (inspector, has_history) in [(plain.with_history(None), true), (plain, false)] {
            let found = inspector.inspect_at(&[node.address()], Duration::from_secs(30)).await;
            assert_eq!(found.unwrap().history.is_some(), has_history);
        }
    }

    #[tokio::test]
    async fn a_reply_that_lacks_details_is_refused_with_its_release() {
        let settings = crate::Node::builder("c").name("a").bind("127.0.0.1:0");
        let node = settings.clone().start().await.unwrap();
        let inspector = Inspector::new(&settings).await.unwrap();
        let reply = inspector.ask(ClusterId::of("c"), &[node.address()]).await.unwrap();
        for (release, expected) in [
            (None, "it runs an old release; upgrade it"),
            (Some("0.1.7"), "it runs release 0.1.7; upgrade it"),
            (Some(crate::base::release::PREVIOUS), "its answer is invalid: missing field `view`"),
        ] {
            let mut message = ViewMessage::decode(&reply).unwrap();
            message.details = release.map(|release| json!({ "release": release }).to_string());
            assert_eq!(inspector.decode(&message.encode()).unwrap_err().to_string(), expected);
        }
    }

    #[tokio::test]
    async fn details_mean_the_same_inside_the_view_and_beside_it() {
        let settings = crate::Node::builder("c").name("a").bind("127.0.0.1:0").voters(["a"]);
        let node = settings.clone().start().await.unwrap();
        let inspector = Inspector::new(&settings).await.unwrap();
        let reply = inspector.ask(ClusterId::of("c"), &[node.address()]).await.unwrap();
        let beside = inspector.decode(&reply).unwrap();
        assert!(beside.view.release.is_some() && beside.view.voters.is_some());

        let mut message = ViewMessage::decode(&reply).unwrap();
        let mut details: Value = serde_json::from_str(&message.details.unwrap()).unwrap();
        for (parent, fields) in [
            ("view", &["release", "vitals", "doubt", "voters"][..]),
            ("health", &["period_s", "notes"]),
        ] {
            for field in fields {
                details[parent][field] = details.as_object_mut().unwrap().remove(*field).unwrap();
            }
        }
        message.details = Some(details.to_string());
        let inside = inspector.decode(&message.encode()).unwrap();
        assert_eq!(json!([inside.view, inside.health]), json!([beside.view, beside.health]));
    }

    #[test]
    fn no_text_of_a_document_keeps_a_control_character() {
        let mut document = json!({"problems": [{"text": "a\u{1b}[2Jb", "number": 1}]});
        replace_controls(&mut document);
        assert_eq!(document, json!({"problems": [{"text": "a?[2Jb", "number": 1}]}));
    }
}
