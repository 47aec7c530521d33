//! Streams between nodes. Frames arrive in order. Packet loss delays them, but never drops them.
//!
//! ```text
//! opener                      acceptor
//!   Open        ------------>   accepts, or answers Refused; a silent host answers nothing
//!   (connected) <------------ Opened
//!   Frame...    <----------->   Frame...
//!   Close       <----------->   Close       after all frames; Reset when a process ends
//! ```
//! Each direction is a queue. While the path is cut, its first segment is retried, and all others
//! wait.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use headcount_state::Time;
use headcount_swim::{StreamEnd, StreamId, StreamOpen, StreamStep};

use crate::checkers::traffic::PacketKind;
use crate::network::{FIRST_RETRY, Fate, PREFIX_BYTES, SegmentKind};
use crate::record;
use crate::scenario::Protocol;
use crate::simulation::action::{Action, Segment, Side, StreamAction};
use crate::simulation::world::World;

/// Longest retransmission timeout of a segment.
const LONGEST_RETRY: Duration = Duration::from_secs(3);

const OPENER: Side = 0;
const ACCEPTOR: Side = 1;

/// Stands for a host without a node. Segments to it vanish.
const NOWHERE: usize = usize::MAX;

#[derive(Debug)]
struct End {
    node: usize,
    /// The engine's id of the stream. `None` before it is accepted and after it is closed.
    id: Option<StreamId>,
    receiving: bool,
    inbox: VecDeque<Bytes>,
    finished: bool,
    outbox: VecDeque<Segment>,
    retry_after: Duration,
    retry_armed: bool,
    /// When the last segment from here arrives. No later segment arrives earlier.
    last_arrival: Time,
}

impl End {
    fn new(node: usize, id: Option<StreamId>) -> End {
        End {
            node,
            id,
            receiving: false,
            inbox: VecDeque::new(),
            finished: false,
            outbox: VecDeque::new(),
            retry_after: FIRST_RETRY,
            retry_armed: false,
            last_arrival: Time::ZERO,
        }
    }
}

#[derive(Debug)]
struct Stream {
    to: SocketAddr,
    ends: [End; 2],
}

#[derive(Debug)]
pub(crate) struct Streams {
    open: BTreeMap<u64, Stream>,
    opened: u64,
    /// Longest lifetime of a stream.
    deadline: Duration,
}

impl Streams {
    /// Streams live for at most ten protocol periods, but at least five seconds.
    pub(crate) fn new(period: Duration) -> Streams {
        let deadline = (period * 10).max(Duration::from_secs(5));
        Streams { open: BTreeMap::new(), opened: 0, deadline }
    }

    fn end(&mut self, stream: u64, side: Side) -> Option<&mut End> {
        self.open.get_mut(&stream).map(|stream| &mut stream.ends[side])
    }

    /// Removes a stream that is closed at both ends.
    fn sweep(&mut self, stream: u64) {
        let done = |end: &End| end.id.is_none() && end.outbox.is_empty();
        if self.open.get(&stream).is_some_and(|stream| stream.ends.iter().all(done)) {
            self.open.remove(&stream);
        }
    }

    pub(crate) fn connect(&mut self, world: &mut World, node: usize, open: StreamOpen) {
        let stream = self.opened;
        self.opened += 1;
        let to = world.destination(node, open.to, Protocol::Tcp);
        let owner = world.owner_of(to);
        world.recorder.stream_wanted(world.now, node, owner, stream);
        let owner = owner.unwrap_or(NOWHERE);
        let ends = [End::new(node, Some(open.id)), End::new(owner, None)];
        self.open.insert(stream, Stream { to, ends });
        self.arm_deadline(world, node, stream, OPENER);
        self.push_segment(world, stream, OPENER, Segment::Open);
    }

    /// Handles an action at one end of a stream.
    pub(crate) fn handle(&mut self, world: &mut World, action: StreamAction) {
        match action {
            StreamAction::Arrive { stream, side, segment } => {
                self.arrive(world, stream, side, segment);
                self.sweep(stream);
            }
            StreamAction::Retry { stream, side } => {
                if let Some(end) = self.end(stream, side) {
                    end.retry_armed = false;
                    self.pump(world, stream, side);
                }
            }
            StreamAction::Deadline { stream, side } => {
                let timed_out = StreamEnd::Failed("timed out".to_owned());
                self.break_end(world, stream, side, timed_out);
                if let Some(end) = self.end(stream, side) {
                    end.outbox.clear();
                    self.push_segment(world, stream, side, Segment::Reset);
                }
                self.sweep(stream);
            }
        }
    }

    /// Closes all streams of a process that has ended. Its peers see a reset if its host still
    /// runs.
    pub(crate) fn reset_all(&mut self, world: &mut World, node: usize) {
        let ends = self.open.iter().flat_map(|(stream, s)| {
            let here = |side: &Side| s.ends[*side].node == node && s.ends[*side].id.is_some();
            [OPENER, ACCEPTOR].into_iter().filter(here).map(|side| (*stream, side))
        });
        let ends: Vec<(u64, Side)> = ends.collect();
        for (stream, side) in ends {
            if let Some(end) = self.end(stream, side) {
                end.id = None;
                end.outbox.clear();
            }
            if !world.nodes[node].silent {
                self.push_segment(world, stream, side, Segment::Reset);
            }
            self.sweep(stream);
        }
    }

    fn arrive(&mut self, world: &mut World, stream: u64, side: Side, segment: Segment) {
        let Some(end) = self.end(stream, side) else { return };
        match segment {
            Segment::Open => self.accept(world, stream),
            Segment::Opened => self.drive(world, stream, side),
            Segment::Frame(bytes) => {
                end.inbox.push_back(bytes);
                if end.receiving {
                    self.drive(world, stream, side);
                }
            }
            Segment::Close => {
                end.finished = true;
                if end.receiving {
                    self.drive(world, stream, side);
                }
            }
            Segment::Refused => self.break_end(world, stream, side, StreamEnd::Refused),
            Segment::Reset => {
                let reset = StreamEnd::Failed("connection reset by peer".to_owned());
                self.break_end(world, stream, side, reset);
            }
        }
    }

    fn accept(&mut self, world: &mut World, stream: u64) {
        let Some(wanted) = self.open.get(&stream) else { return };
        let to = wanted.to;
        let opener = wanted.ends[OPENER].node;
        let node = wanted.ends[ACCEPTOR].node;
        let source = world.translations.source(world.now, opener, node, Protocol::Tcp);
        let mut from = source.address(world.nodes[opener].address);
        from.set_port(EPHEMERAL_FIRST + (stream % EPHEMERAL_COUNT) as u16);
        let refused = world.refuses_stream(opener, node);
        let host = &mut world.nodes[node];
        let listening = host.address == to && !refused;
        let Some(running) = host.running.as_mut().filter(|_| listening) else {
            if !host.silent || refused {
                self.push_segment(world, stream, ACCEPTOR, Segment::Refused);
            }
            return;
        };
        let id = running.engine.stream_accepted(running.clock.local(world.now), from);
        if let Some(end) = self.end(stream, ACCEPTOR) {
            end.id = id;
        }
        self.push_segment(world, stream, ACCEPTOR, Segment::Opened);
        if id.is_some() {
            self.arm_deadline(world, node, stream, ACCEPTOR);
            self.drive(world, stream, ACCEPTOR);
        } else {
            self.push_segment(world, stream, ACCEPTOR, Segment::Close);
        }
    }

    /// Lets the engine drive one end until it waits for a frame or closes the stream.
    fn drive(&mut self, world: &mut World, stream: u64, side: Side) {
        let now = world.now;
        loop {
            let Some(peer) = self.end(stream, 1 - side).map(|end| end.node) else { return };
            let Some(end) = self.end(stream, side) else { return };
            let (Some(id), node) = (end.id, end.node) else { return };
            let Some(running) = world.nodes[node].running.as_mut() else { return };

            end.receiving = false;
            let seen_from = record::Endpoint { stream, node, peer };
            let local = running.clock.local(now);
            match running.engine.stream_next(local, id) {
                StreamStep::Send(bytes) => {
                    world.checkers.sent(now, node, PacketKind::Frame, bytes.len());
                    world.recorder.frame_sent(now, seen_from, &bytes);
                    self.push_segment(world, stream, side, Segment::Frame(bytes));
                }
                StreamStep::Receive => {
                    if let Some(frame) = end.inbox.pop_front() {
                        world.trace.add(b'f', now, stream, node as u64, &frame);
                        world.recorder.frame_received(now, seen_from, &frame);
                        let body = frame.get(PREFIX_BYTES..).unwrap_or_default();
                        if let Some(checker) = &mut world.checkers.completeness {
                            checker.probes.frame_received(now, running.process, body);
                        }
                        if let Some(marks) = &mut world.checkers.marks {
                            marks.frame_received(
                                running.engine.config().cluster,
                                running.process,
                                body,
                            );
                        }
                        running.engine.stream_frame(local, id, body);
                    } else if end.finished {
                        end.id = None;
                        running.engine.stream_closed(local, id, StreamEnd::Finished);
                        self.push_segment(world, stream, side, Segment::Close);
                    } else {
                        end.receiving = true;
                        return;
                    }
                }
                StreamStep::Close => {
                    end.id = None;
                    self.push_segment(world, stream, side, Segment::Close);
                }
            }
        }
    }

    /// Closes one end, and tells its engine why.
    fn break_end(&mut self, world: &mut World, stream: u64, side: Side, how: StreamEnd) {
        let Some(end) = self.end(stream, side) else { return };
        let (Some(id), node) = (end.id.take(), end.node) else { return };
        world.recorder.stream_broke(world.now, node, stream, &how);
        if let Some(running) = world.nodes[node].running.as_mut() {
            running.engine.stream_closed(running.clock.local(world.now), id, how);
        }
    }

    /// Resets a stream in the network: both ends see it break.
    fn cut_stream(&mut self, world: &mut World, stream: u64) {
        for side in [OPENER, ACCEPTOR] {
            if let Some(end) = self.end(stream, side) {
                end.outbox.clear();
                let arrival = StreamAction::Arrive { stream, side, segment: Segment::Reset };
                let node = end.node;
                world.queue.push(world.now, Action::Stream(node, Box::new(arrival)));
            }
        }
    }

    fn arm_deadline(&mut self, world: &mut World, node: usize, stream: u64, side: Side) {
        let deadline = StreamAction::Deadline { stream, side };
        world.queue.push(world.now + self.deadline, Action::Stream(node, Box::new(deadline)));
    }

    fn push_segment(&mut self, world: &mut World, stream: u64, side: Side, segment: Segment) {
        if let Some(end) = self.end(stream, side) {
            end.outbox.push_back(segment);
            self.pump(world, stream, side);
        }
    }

    /// Sends the queued segments of one end, in order, until the path drops one.
    fn pump(&mut self, world: &mut World, stream: u64, side: Side) {
        let Some(open) = self.open.get_mut(&stream) else { return };
        let (from, to) = (open.ends[side].node, open.ends[1 - side].node);
        let end = &mut open.ends[side];

        if to == NOWHERE {
            end.outbox.clear();
        }
        if end.retry_armed {
            return;
        }

        while let Some(segment) = end.outbox.pop_front() {
            let kind = segment.kind();
            let is_inbound = side == OPENER && !world.nodes[to].silent;
            if kind == SegmentKind::Body
                && (world.network.breaks_stream(from, to)
                    || (is_inbound && world.network.firewalls.rejects(to, Protocol::Tcp, true)))
            {
                self.cut_stream(world, stream);
                return;
            }

            let bytes = if let Segment::Frame(frame) = &segment { frame.len() } else { 0 };
            let fate = world.network.segment_fate(from, to, kind, FIRST_RETRY).and_then(|| {
                world.network.bottlenecks.segment_fate(world.now, (from, to), bytes, self.deadline)
            });
            let delay = match fate {
                Fate::Drop(_) => {
                    end.outbox.push_front(segment);
                    end.retry_armed = true;
                    let at = world.now + end.retry_after;
                    end.retry_after = (end.retry_after * 2).min(LONGEST_RETRY);
                    let retry = StreamAction::Retry { stream, side };
                    world.queue.push(at, Action::Stream(from, Box::new(retry)));
                    return;
                }
                Fate::Deliver(delivery) => delivery.after,
                Fate::Pass => Duration::ZERO,
            };

            end.retry_after = FIRST_RETRY;
            end.last_arrival = end.last_arrival.max(world.now + delay);
            let arrival = StreamAction::Arrive { stream, side: 1 - side, segment };
            world.queue.push(end.last_arrival, Action::Stream(to, Box::new(arrival)));
        }
    }
}

/// The first ephemeral port. Nodes never listen on these ports.
const EPHEMERAL_FIRST: u16 = 32_768;
const EPHEMERAL_COUNT: u64 = 28_000;
