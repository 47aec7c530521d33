//! Records runs: events, readable traces, traffic and summaries. The [`Recorder`] is off by
//! default, and then costs one check per call.

mod attribute_spread;
mod entry;
mod message;
mod names;
pub(crate) mod observed_event;
pub(crate) mod run_summary;
mod traffic;
mod update_spread;

use headcount_state::{AttributesVersion, MemberId, Table, Time};
use headcount_swim::{Engine, Event, StreamEnd};
use headcount_wire::ClusterId;

use crate::ground_truth::{Ending, GroundTruth};
use crate::network::PREFIX_BYTES;
use crate::network::{DropReason, Fate};
use crate::scenario::{ScenarioError, only_label};

pub use entry::{Entry, EntryKind};
pub use message::{CarriedClaim, Message};
pub use traffic::{Second, Traffic};

use attribute_spread::Spread;
use entry::ARRIVES;
use message::Decoded;
pub(crate) use names::Names;
use traffic::Meter;
use update_spread::{Received, SpreadReport, UpdateSpread};

pub use attribute_spread::AttributeChange;
pub(crate) use observed_event::Journal;
pub use observed_event::{EventKind, ObservedEvent};
pub use run_summary::{MembershipChange, MembershipChangeKind, RunSummary, Step, Timeline};

/// Selects what is recorded.
///
/// - `node` alone: everything that this node sends, receives and reports.
/// - `member` alone: all messages and events about this member. Claims about others are left out.
/// - Both: the union.
/// - Neither: the events of all nodes, without messages.
///
/// Process starts, process ends and faults are included unless they concern other nodes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selection {
    /// The node, by label: `n3` or `n3#2`.
    pub node: Option<String>,
    /// The member, by name: `n3`.
    pub member: Option<String>,
    /// Start of the recording. Default: the start of the run.
    pub from: Time,
    /// End of the recording. Default: the end of the run.
    pub to: Time,
}

impl Default for Selection {
    fn default() -> Selection {
        Selection { node: None, member: None, from: Time::ZERO, to: Time::MAX }
    }
}

/// Receives everything that happens, if recording is on.
#[derive(Debug, Default)]
pub(crate) struct Recorder(Option<Box<Recording>>);

#[derive(Debug)]
pub(crate) struct Recording {
    cluster: ClusterId,
    names: Names,
    log: Option<Log>,
    meter: Option<Meter>,
    spread: Option<Spread>,
    updates: Option<UpdateSpread>,
}

#[derive(Debug)]
struct Log {
    node: Option<String>,
    member: Option<MemberId>,
    from: Time,
    to: Time,
    entries: Vec<Entry>,
}

/// A stream, seen from one of its ends.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoint {
    pub(crate) stream: u64,
    pub(crate) node: usize,
    pub(crate) peer: usize,
}

impl Recorder {
    /// Switches recording on. `nodes` are the labels and names so far.
    pub(crate) fn start<'a>(
        &mut self,
        cluster: ClusterId,
        nodes: impl Iterator<Item = (&'a str, &'a str)>,
    ) -> &mut Recording {
        self.0.get_or_insert_with(|| {
            let names = Names::of(nodes);
            Box::new(Recording {
                cluster,
                names,
                log: None,
                meter: None,
                spread: None,
                updates: None,
            })
        })
    }

    pub(crate) fn take_entries(&mut self) -> Vec<Entry> {
        let log = self.0.as_mut().and_then(|recording| recording.log.as_mut());
        log.map(|log| std::mem::take(&mut log.entries)).unwrap_or_default()
    }

    pub(crate) fn traffic(&self, now: Time) -> Traffic {
        let meter = self.0.as_ref().and_then(|recording| recording.meter.as_ref());
        meter.map(|meter| meter.traffic(now)).unwrap_or_default()
    }

    pub(crate) fn watched_changes(&self) -> &[AttributeChange] {
        let spread = self.0.as_ref().and_then(|recording| recording.spread.as_ref());
        spread.map_or(&[], Spread::changes)
    }

    pub(crate) fn search_tables(&mut self, now: Time, engines: &[Option<&Engine>]) {
        if let Some(spread) = self.spread() {
            spread.search_tables(now, engines);
        }
    }

    fn spread(&mut self) -> Option<&mut Spread> {
        self.0.as_mut()?.spread.as_mut()
    }

    pub(crate) fn followed_updates(&self, truth: &GroundTruth) -> Vec<SpreadReport> {
        let reports = |it: &Recording| Some(it.updates.as_ref()?.reports(truth, &it.names));
        self.0.as_deref().and_then(reports).unwrap_or_default()
    }

    pub(crate) fn observe(&mut self, truth: &GroundTruth, event: &ObservedEvent) {
        if let Some(updates) = self.0.as_mut().and_then(|it| it.updates.as_mut()) {
            updates.observe(truth, event);
        }
    }

    pub(crate) fn node_added(&mut self, label: &str, name: &str) {
        let Some(recording) = self.0.as_mut() else { return };
        recording.names.add(label, name);
        recording.meter.iter_mut().for_each(Meter::add_node);
    }

    /// `to` is `None` if no node ever had the address.
    pub(crate) fn datagram_sent(
        &mut self,
        at: Time,
        node: usize,
        to: Option<usize>,
        bytes: &[u8],
        fate: Fate,
    ) {
        let Some(recording) = self.0.as_mut() else { return };
        recording.meter.iter_mut().for_each(|meter| meter.sent(at, node, bytes.len()));
        recording.count_copies(bytes, Decoded::datagram);

        if let (Some(updates), Some(to), Fate::Pass | Fate::Deliver(_)) =
            (&mut recording.updates, to, fate)
        {
            updates.sent(at, node, to, bytes);
        }

        recording.message(at, (node, to), bytes, Decoded::datagram, |names, message| {
            EntryKind::Sent {
                to: to.map(|to| names.node(to)),
                bytes: bytes.len(),
                fate: match (to, fate) {
                    (None, _) => DropReason::NobodyThere.as_str(),
                    (_, Fate::Drop(reason)) => reason.as_str(),
                    (_, Fate::Pass | Fate::Deliver(_)) => ARRIVES,
                },
                after_s: match (to, fate) {
                    (Some(_), Fate::Deliver(delivery)) => delivery.after.as_secs_f64(),
                    _ => 0.0,
                },
                message,
            }
        });
    }

    pub(crate) fn datagram_received(
        &mut self,
        at: Time,
        node: usize,
        from: usize,
        bytes: &[u8],
        corrupt: bool,
    ) {
        let Some(recording) = self.0.as_mut() else { return };
        if let Some(updates) = &mut recording.updates {
            updates.received(at, Received { node, from, is_frame: false, bytes: bytes.to_vec() });
        }
        recording.message(at, (node, Some(node)), bytes, Decoded::datagram, |names, message| {
            let from = names.node(from);
            let bytes = bytes.len();
            EntryKind::Received { from, bytes, corrupt, message }
        });
    }

    pub(crate) fn stream_wanted(&mut self, at: Time, node: usize, to: Option<usize>, stream: u64) {
        let Some(recording) = self.0.as_mut() else { return };
        recording.of_node(at, node, |names| {
            let to = to.map(|to| names.node(to));
            EntryKind::StreamWanted { to, stream }
        });
    }

    /// `frame` includes its length prefix.
    pub(crate) fn frame_sent(&mut self, at: Time, end: Endpoint, frame: &[u8]) {
        let Some(recording) = self.0.as_mut() else { return };
        let (bytes, Endpoint { stream, node, peer }) = (frame.len(), end);
        recording.meter.iter_mut().for_each(|meter| meter.sent(at, node, bytes));
        let body = frame.get(PREFIX_BYTES..).unwrap_or_default();
        recording.count_copies(body, Decoded::frame);
        recording.message(at, (node, Some(peer)), body, Decoded::frame, |names, message| {
            EntryKind::FrameSent { to: names.node(peer), stream, bytes, message }
        });
    }

    /// `frame` includes its length prefix.
    pub(crate) fn frame_received(&mut self, at: Time, end: Endpoint, frame: &[u8]) {
        let Some(recording) = self.0.as_mut() else { return };
        let (bytes, Endpoint { stream, node, peer }) = (frame.len(), end);
        let body = frame.get(PREFIX_BYTES..).unwrap_or_default();
        if let Some(updates) = &mut recording.updates {
            updates
                .received(at, Received { node, from: peer, is_frame: true, bytes: body.to_vec() });
        }
        recording.message(at, (node, Some(node)), body, Decoded::frame, |names, message| {
            EntryKind::FrameReceived { from: names.node(peer), stream, bytes, message }
        });
    }

    pub(crate) fn stream_broke(&mut self, at: Time, node: usize, stream: u64, how: &StreamEnd) {
        let Some(recording) = self.0.as_mut() else { return };
        recording.of_node(at, node, |_| EntryKind::StreamBroke {
            stream,
            how: match how {
                StreamEnd::Finished => "closed".to_owned(),
                StreamEnd::Refused => "refused".to_owned(),
                StreamEnd::OtherProtocol => "another protocol".to_owned(),
                StreamEnd::NoCommonKey(why) | StreamEnd::Failed(why) => why.clone(),
            },
        });
    }

    pub(crate) fn event(&mut self, at: Time, node: usize, event: &Event) {
        let Some(recording) = self.0.as_mut() else { return };
        let member = event.member();
        let about = observed_event::subject(event);
        recording.entry(at, Some(node), Concerns::Member(about), |names| EntryKind::Event {
            event: event.name(),
            about: about.map(|about| names.member(about)),
            generation: member.map(|member| member.life().generation),
            incarnation: member.map(|member| member.incarnation()),
            accuser: member.and_then(|m| m.accuser()).map(|accuser| names.member(accuser)),
            reason: member.and_then(|m| m.evidence()).map(|evidence| evidence.reason.as_str()),
        });
    }

    pub(crate) fn changed(&mut self, at: Time, member: MemberId, version: AttributesVersion) {
        self.spread().into_iter().for_each(|spread| spread.changed(at, member, version));
    }

    pub(crate) fn tags_changed(
        &mut self,
        truth: &GroundTruth,
        at: Time,
        process: usize,
        version: AttributesVersion,
    ) {
        if let Some(updates) = self.0.as_mut().and_then(|it| it.updates.as_mut()) {
            updates.tags_changed(truth, at, process, version);
        }
    }

    /// A node has reported a member, so it may have new attributes of it.
    pub(crate) fn attributes_seen(
        &mut self,
        truth: &GroundTruth,
        event: &ObservedEvent,
        table: &Table,
    ) {
        let (Some(recording), Some(member)) = (self.0.as_mut(), event.subject) else { return };
        let Some(version) = table.get(member).map(|record| record.attributes.version) else {
            return;
        };
        if let Some(spread) = &mut recording.spread {
            spread.note_version(event.at, event.observer, member, version);
        }
        if let Some(updates) = &mut recording.updates {
            updates.observe_attributes(truth, event, version);
        }
    }

    pub(crate) fn started(&mut self, at: Time, node: usize, member: MemberId) {
        let Some(recording) = self.0.as_mut() else { return };
        recording.entry(at, Some(node), Concerns::Member(Some(member)), |_| EntryKind::Started);
    }

    pub(crate) fn stopped(&mut self, at: Time, node: usize, member: MemberId, how: Ending) {
        let Some(recording) = self.0.as_mut() else { return };
        let how = match how {
            Ending::Crashed => "crashed",
            Ending::Left => "left",
        };
        let what = |_: &Names| EntryKind::Stopped { how };
        recording.entry(at, Some(node), Concerns::Member(Some(member)), what);
    }

    pub(crate) fn fault_begins(
        &mut self,
        at: Time,
        fault: usize,
        kind: &'static str,
        nodes: &[usize],
    ) {
        let Some(recording) = self.0.as_mut() else { return };
        recording.entry(at, None, Concerns::Nodes(nodes), |names| {
            let nodes = nodes.iter().map(|node| names.node(*node)).collect();
            EntryKind::FaultBegins { fault, kind, nodes }
        });
    }

    pub(crate) fn fault_ends(
        &mut self,
        at: Time,
        fault: usize,
        kind: &'static str,
        nodes: &[usize],
    ) {
        let Some(recording) = self.0.as_mut() else { return };
        let what = |_: &Names| EntryKind::FaultEnds { fault, kind };
        recording.entry(at, None, Concerns::Nodes(nodes), what);
    }
}

/// Nodes and members that an entry concerns, besides its own node.
enum Concerns<'a> {
    /// No others.
    Nobody,
    /// This member; `None` for events about no single member.
    Member(Option<MemberId>),
    /// These nodes; all if empty.
    Nodes(&'a [usize]),
}

impl Recording {
    pub(crate) fn select(&mut self, selection: Selection) -> Result<(), ScenarioError> {
        let member = selection.member.as_deref().map(|label| only_label("member", label));
        let member = member.transpose()?.map(|(name, _)| MemberId::of(&name));
        let node = selection.node.as_deref().map(|label| only_label("node", label));
        let node = node.transpose()?.map(|(_, label)| label);
        let Selection { from, to, .. } = selection;
        let log = Log { node, member, from, to, entries: Vec::new() };
        self.log = Some(log);
        Ok(())
    }

    pub(crate) fn measure_traffic(&mut self, nodes: usize) {
        let mut meter = Meter::default();
        (0..nodes).for_each(|_| meter.add_node());
        self.meter = Some(meter);
    }

    pub(crate) fn watch_changes(&mut self) {
        self.spread = Some(Spread::default());
    }

    pub(crate) fn follow_updates(&mut self, initial_nodes: usize) {
        self.updates = Some(UpdateSpread::new(self.cluster, initial_nodes));
    }

    /// Adds an entry that concerns only its own node.
    fn of_node(&mut self, at: Time, node: usize, what: impl FnOnce(&Names) -> EntryKind) {
        self.entry(at, Some(node), Concerns::Nobody, what);
    }

    fn entry(
        &mut self,
        at: Time,
        node: Option<usize>,
        concerns: Concerns<'_>,
        what: impl FnOnce(&Names) -> EntryKind,
    ) {
        let Some(log) = self.log.as_mut().filter(|log| log.from <= at && at <= log.to) else {
            return;
        };

        let names = &self.names;
        let is_viewer = |node: usize| log.node.as_ref().is_some_and(|l| *l == names.node(node));
        let is_member = |node: usize| {
            log.member.is_some_and(|member| MemberId::of(base(&names.node(node))) == member)
        };
        let everybody = log.node.is_none() && log.member.is_none();
        let selected = match concerns {
            _ if node.is_some_and(is_viewer) => true,
            Concerns::Nobody => false,
            Concerns::Member(about) => everybody || (about.is_some() && about == log.member),
            Concerns::Nodes(nodes) => {
                let touches = |node: &usize| is_viewer(*node) || is_member(*node);
                everybody || nodes.is_empty() || nodes.iter().any(touches)
            }
        };

        if selected {
            let node = node.map(|node| names.node(node));
            log.entries.push(Entry { at_s: at.as_secs_f64(), node, what: what(names) });
        }
    }

    /// Counts the watched changes that a sent message carries.
    fn count_copies(
        &mut self,
        bytes: &[u8],
        decode: impl FnOnce(&[u8], ClusterId, &Names) -> Decoded,
    ) {
        let Some(spread) = self.spread.as_mut().filter(|spread| !spread.changes().is_empty())
        else {
            return;
        };
        let decoded = decode(bytes, self.cluster, &self.names);
        decoded.updates.iter().for_each(|update| spread.sent(update));
    }

    /// Adds an entry for a message that goes to `to`. It concerns the node that handles it, and
    /// every member that it mentions.
    fn message(
        &mut self,
        at: Time,
        (node, to): (usize, Option<usize>),
        bytes: &[u8],
        decode: impl FnOnce(&[u8], ClusterId, &Names) -> Decoded,
        what: impl FnOnce(&Names, Message) -> EntryKind,
    ) {
        let Some(log) = self.log.as_mut().filter(|log| log.from <= at && at <= log.to) else {
            return;
        };
        let label = self.names.node(node);
        let viewer = log.node.as_ref() == Some(&label);
        if !viewer && log.member.is_none() {
            return;
        }
        let recipient = to.and_then(|to| self.names.member_at(to));
        let decoded = decode(bytes, self.cluster, &self.names).sent_to(recipient, &self.names);
        let message = match log.member {
            _ if viewer => Some(decoded.with_all_claims(&self.names)),
            Some(member) => decoded.about(member, &self.names),
            None => None,
        };
        if let Some(message) = message {
            let what = what(&self.names, message);
            log.entries.push(Entry { at_s: at.as_secs_f64(), node: Some(label), what });
        }
    }
}

/// The name in a label, without the number of a namesake.
fn base(label: &str) -> &str {
    label.split_once('#').map_or(label, |(name, _)| name)
}
