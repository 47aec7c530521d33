//! The tasks that each serve one connection: they carry frames to and from the driver, or answer
//! requests.
//!
//! A stream task knows nothing of the protocol. It asks the driver for the next [`StreamStep`],
//! carries it out, and asks again.

pub(crate) mod faults;
pub(crate) mod incoming;
pub(crate) mod inspections;
mod operations;
mod outgoing;
mod unauthenticated;

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use headcount_seal::stream::Preamble;
use headcount_swim::{StreamEnd, StreamId, StreamOpen, StreamStep};
use headcount_wire::{Will, frame_length, is_request};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use self::faults::{Dialled, Outcome};
use self::incoming::Answers;
use self::outgoing::Outgoing;
use self::unauthenticated::{Place, Unproven};
use crate::base::task::boxed;
use crate::rpc::capacity::{Capacity, PerClass};
use crate::rpc::dial::Dial;
use crate::rpc::pool::Kept;
use crate::rpc::request::{self, StreamLimits, timed_out};
use crate::transport::Transport;
use crate::transport::cause::{Cause, Failure};
use crate::transport::connection::{Connection, ConnectionError, StreamKeys};

/// At most this many open streams in each direction. Further streams are refused and counted. Joins
/// may open 256 more.
const STREAMS_MAX: usize = 128;

/// A message from a stream task to the driver.
#[derive(Debug)]
pub(crate) enum StreamInput<S> {
    /// The stream to this address is open.
    Opened(SocketAddr),
    /// A peer opened a stream, and has a key of this node if one is needed.
    Accepted { from: SocketAddr, connection: Connection<S> },
    /// A member has a request.
    Requested { from: SocketAddr, connection: Connection<S> },
    /// A member gives its will.
    Will(Will, Connection<S>),
    /// A peer opened a stream, and cannot use it.
    Rejected { from: SocketAddr, error: ConnectionError },
    /// The task is ready for the next step.
    Next { id: StreamId, reply: oneshot::Sender<StreamStep> },
    /// A frame arrived, and the task is ready for the next step.
    Frame { id: StreamId, frame: Vec<u8>, reply: oneshot::Sender<StreamStep> },
    /// The stream ended before the engine closed it. `to` is the address, if this node has opened
    /// the stream.
    Ended { id: StreamId, to: Option<SocketAddr>, end: Failure },
    /// A stream or a request of this node is over.
    Dialled(Dialled),
}

type Connecting<S> = Pin<Box<dyn Future<Output = io::Result<S>> + Send>>;

/// The stream tasks and the channel of their messages. Dropping this ends them all.
///
/// The channel needs no bound: each task has at most one request and its end in it.
#[derive(Debug)]
pub(crate) struct Streams<S> {
    opened: JoinSet<()>,
    /// Connections whose peers have not shown a key yet.
    proving: JoinSet<()>,
    unproven: Unproven,
    accepted: JoinSet<()>,
    /// Connections for the requests of this node. Each is idle, or its request holds a slot.
    asked: PerClass<(JoinSet<()>, Outgoing)>,
    /// Connections for the requests of other members. [`Answers`] bounds their number.
    answered: JoinSet<()>,
    to_driver: mpsc::UnboundedSender<StreamInput<S>>,
    inputs: mpsc::UnboundedReceiver<StreamInput<S>>,
    limits: StreamLimits,
    capacity: Capacity,
}

impl<S: AsyncRead + AsyncWrite + Send + Unpin + 'static> Streams<S> {
    pub(crate) fn new(limits: StreamLimits, capacity: Capacity, kept: &Kept) -> Streams<S> {
        let outgoing =
            || Outgoing { kept: kept.clone(), room: Arc::default(), limit: limits.total };
        let (to_driver, inputs) = mpsc::unbounded_channel();
        Streams {
            opened: JoinSet::new(),
            proving: JoinSet::new(),
            unproven: Unproven::new(limits.dial),
            accepted: JoinSet::new(),
            asked: PerClass::new(|_| (JoinSet::new(), outgoing())),
            answered: JoinSet::new(),
            to_driver,
            inputs,
            limits,
            capacity,
        }
    }

    /// The next message of any stream task. Cancel safe; never `None` while `self` exists.
    pub(crate) async fn next(&mut self) -> Option<StreamInput<S>> {
        self.inputs.recv().await
    }

    /// Opens a stream to a peer. Returns false if too many are open: `extra` more than the usual
    /// limit.
    pub(crate) fn open<T: Transport<Stream = S>>(
        &mut self,
        open: StreamOpen,
        keys: StreamKeys,
        transport: &T,
        extra: usize,
    ) -> bool {
        let to_driver = self.to_driver.clone();
        let limits = self.limits;
        let connect = self.dial(open.to, keys, transport);
        let began = Instant::now();
        let run = async move {
            let task = StreamTask::new(open.id, Some(open.to), to_driver.clone());
            let outcome = match connect.await {
                Ok(stream) => {
                    task.send(StreamInput::Opened(open.to));
                    task.run(stream, limits.total, limits.total).await
                }
                Err(end) => {
                    task.end_with(end.clone());
                    Outcome::NotOpened(request::describe(end.end))
                }
            };
            // Fails only if the driver has ended.
            let _ = to_driver.send(StreamInput::Dialled(Dialled { to: open.to, began, outcome }));
        };
        spawn(&mut self.opened, STREAMS_MAX + extra, run)
    }

    /// The time before which no connection should be accepted, unless an input comes first.
    pub(crate) fn full_until(&mut self) -> Option<Instant> {
        self.unproven.full_until()
    }

    /// Takes a connection from a peer. [`StreamInput::Accepted`] or [`StreamInput::Rejected`]
    /// follows.
    ///
    /// A peer that sends nothing keeps nobody out: it ends after a short timeout, or when many
    /// others come. Returns true if such a connection was closed for this one.
    pub(crate) fn accept(
        &mut self,
        from: SocketAddr,
        incoming: impl Future<Output = io::Result<S>> + Send + 'static,
        keys: StreamKeys,
    ) -> bool {
        let to_driver = self.to_driver.clone();
        let dial = self.limits.dial;
        let prove = |place: Place| async move {
            let accept = async {
                let mut connection = Connection::accept(&keys, incoming.await?).await?;
                let first = connection.first_bytes().await?;
                Ok((first, connection))
            };

            let accepted = match timeout(dial, accept).await {
                Ok(Ok((first, connection))) if is_request(first) => {
                    StreamInput::Requested { from, connection }
                }
                Ok(Ok((_, connection))) => StreamInput::Accepted { from, connection },
                Ok(Err(error)) => StreamInput::Rejected { from, error },
                Err(_) => {
                    let error = io::Error::from(io::ErrorKind::TimedOut).into();
                    StreamInput::Rejected { from, error }
                }
            };

            // Before the driver wakes up, so that it finds the room.
            drop(place);
            // Fails only if the driver has ended.
            let _ = to_driver.send(accepted);
        };

        reap(&mut self.proving);
        self.unproven.add(|place| self.proving.spawn(boxed(prove(place))))
    }

    /// Serves an accepted stream. Returns false if too many are open.
    pub(crate) fn serve(&mut self, id: StreamId, connection: Connection<S>) -> bool {
        let task = StreamTask::new(id, None, self.to_driver.clone());
        let limits = self.limits;
        // A short timeout for the first frame, so that silent connections do not keep others out.
        let task = async move { _ = task.run(connection, limits.dial, limits.total).await };
        spawn(&mut self.accepted, STREAMS_MAX, task)
    }

    /// Opens a connection within the dial timeout.
    fn dial<T: Transport<Stream = S>>(
        &self,
        to: SocketAddr,
        keys: StreamKeys,
        transport: &T,
    ) -> impl Future<Output = Result<Connection<S>, Failure>> + Send + 'static + use<S, T> {
        let limit = self.limits.dial;
        let attempt = |_| Box::pin(transport.connect(to)) as Connecting<S>;
        let attempts: Vec<_> = keys.order().iter().map(attempt).collect();
        async move {
            let is_connected = AtomicBool::new(false);
            let attempts = attempts.into_iter().map(|attempt| async {
                attempt.await.inspect(|_| is_connected.store(true, Ordering::Relaxed))
            });
            match timeout(limit, Connection::open(&keys, Vec::from_iter(attempts))).await {
                Ok(connected) => connected.map_err(Failure::from),
                Err(_) if is_connected.load(Ordering::Relaxed) => {
                    Err(Cause::SentNothing.after(limit))
                }
                Err(_) => Err(timed_out("the connection did not open", limit).into()),
            }
        }
    }

    /// Sends a request over a new connection.
    pub(crate) fn ask<T: Transport<Stream = S>>(
        &mut self,
        dial: Dial,
        keys: StreamKeys,
        transport: &T,
    ) {
        let to = dial.to.address;
        let class = dial.to.class;
        let to_driver = self.to_driver.clone();
        let connect = self.dial(to, keys, transport);
        let began = Instant::now();
        // Fails only if the driver has ended.
        let report =
            move |outcome| _ = to_driver.send(StreamInput::Dialled(Dialled { to, began, outcome }));
        let (tasks, outgoing) = self.asked.get_mut(class);
        reap(tasks);
        if tasks.len() >= self.capacity.slots(class) {
            outgoing.room.notify_one();
        }
        let connect = async { connect.await.map_err(|failure| failure.end) };
        tasks.spawn(boxed(outgoing.clone().run(dial, connect, report)));
    }

    /// Answers the requests of a member.
    pub(crate) fn answer(
        &mut self,
        from: SocketAddr,
        connection: Connection<S>,
        answers: Arc<Answers>,
    ) {
        let total = self.limits.total;
        let to_driver = self.to_driver.clone();
        reap(&mut self.answered);
        self.answered.spawn(boxed(async move {
            if let Some((will, connection)) = answers.answer_all(connection, from, total).await {
                // Fails only if the driver has ended.
                let _ = to_driver.send(StreamInput::Will(will, connection));
            }
        }));
    }
}

/// Runs a task, if fewer than `most` of its kind run. Returns whether it does.
fn spawn(
    tasks: &mut JoinSet<()>,
    most: usize,
    task: impl Future<Output = ()> + Send + 'static,
) -> bool {
    reap(tasks);
    let room = tasks.len() < most;
    if room {
        tasks.spawn(boxed(task));
    }
    room
}

fn reap(tasks: &mut JoinSet<()>) {
    while let Some(done) = tasks.try_join_next() {
        if let Err(error) = done
            && error.is_panic()
        {
            // Not a `Problem`: it concerns one stream, which is over.
            tracing::event!(tracing::Level::ERROR, %error, "stream task panicked; its stream is closed");
        }
    }
}

/// One stream task. Dropping it reports its end to the driver.
struct StreamTask<S> {
    id: StreamId,
    to: Option<SocketAddr>,
    to_driver: mpsc::UnboundedSender<StreamInput<S>>,
    /// The end to report on drop, for example after a panic. `None` if the driver closed the stream
    /// itself.
    end: Option<Failure>,
}

impl<S> Drop for StreamTask<S> {
    fn drop(&mut self) {
        if let Some(end) = self.end.take() {
            // Fails only if the driver has ended.
            let _ = self.to_driver.send(StreamInput::Ended { id: self.id, to: self.to, end });
        }
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> StreamTask<S> {
    fn new(
        id: StreamId,
        to: Option<SocketAddr>,
        to_driver: mpsc::UnboundedSender<StreamInput<S>>,
    ) -> StreamTask<S> {
        StreamTask {
            id,
            to,
            to_driver,
            end: Some(StreamEnd::Failed("the stream task has ended early".to_owned()).into()),
        }
    }

    /// Carries frames until the driver closes the stream. `first` is the timeout for the peer's
    /// first frame, `total` that for the whole stream.
    async fn run(mut self, mut stream: Connection<S>, first: Duration, total: Duration) -> Outcome {
        let deadline = Instant::now() + total;
        let mut largest_bytes = 0;

        match timeout_at(deadline, self.carry_frames(&mut stream, first, &mut largest_bytes)).await
        {
            Ok(Ok(())) => {
                self.end = None;
                stream.close().await;
                Outcome::Opened { largest_bytes }
            }
            Ok(Err(end)) => {
                self.end_with(end);
                let has_timed_out = Instant::now() >= deadline;
                if has_timed_out {
                    Outcome::of_timeout(stream.meter())
                } else {
                    Outcome::Opened { largest_bytes: 0 }
                }
            }
            Err(_) => {
                let what = match largest_bytes {
                    _ if stream.meter().has_received_large_packet() => Cause::TooSlow,
                    0 => Cause::SentNothing,
                    _ => Cause::NotFinished,
                };
                self.end_with(what.after(total));
                Outcome::of_timeout(stream.meter())
            }
        }
    }

    /// Carries out steps until the driver closes the stream. `largest_bytes` follows the frames
    /// received.
    async fn carry_frames(
        &self,
        stream: &mut Connection<S>,
        first: Duration,
        largest_bytes: &mut usize,
    ) -> Result<(), Failure> {
        let mut is_first = true;
        let mut step = self.request_step(|id, reply| StreamInput::Next { id, reply }).await;
        loop {
            step = match step {
                StreamStep::Send(bytes) => {
                    stream.write_all(&bytes).await?;
                    self.request_step(|id, reply| StreamInput::Next { id, reply }).await
                }
                StreamStep::Receive => {
                    let frame = if is_first {
                        let frame = timeout(first, read_frame(stream)).await;
                        frame.map_err(|_| Cause::SentNothing.after(first))??
                    } else {
                        read_frame(stream).await?
                    };
                    is_first = false;
                    *largest_bytes = frame.len().max(*largest_bytes);
                    self.request_step(|id, reply| StreamInput::Frame { id, frame, reply }).await
                }
                StreamStep::Close => return Ok(()),
            };
        }
    }

    /// Sends a message and returns the driver's reply. The step is [`StreamStep::Close`] if the
    /// driver has ended.
    async fn request_step(
        &self,
        input: impl FnOnce(StreamId, oneshot::Sender<StreamStep>) -> StreamInput<S>,
    ) -> StreamStep {
        let (reply, step) = oneshot::channel();
        self.send(input(self.id, reply));
        step.await.unwrap_or(StreamStep::Close)
    }

    fn send(&self, input: StreamInput<S>) {
        // Fails only if the driver has ended.
        let _ = self.to_driver.send(input);
    }

    /// Ends the task and reports `end` to the driver.
    fn end_with(mut self, end: Failure) {
        self.end = Some(end);
    }
}

async fn read_frame<S>(stream: &mut Connection<S>) -> Result<Vec<u8>, Failure>
where
    S: AsyncRead + AsyncWrite + Unpin,
{
    let mut prefix = [0; 4];
    if !stream.read_exact(&mut prefix).await? {
        return Err(StreamEnd::Finished.into());
    }
    if let Some(Preamble::Refusal(count)) = Preamble::decode(prefix) {
        return Err(stream.refused(count).await.into());
    }
    let Ok(length) = frame_length(prefix) else { return Err(StreamEnd::OtherProtocol.into()) };
    let mut frame = vec![0; length];
    match stream.read_exact(&mut frame).await? {
        true => Ok(frame),
        false => Err(ConnectionError::Io(io::ErrorKind::UnexpectedEof.into()).into()),
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;
    use headcount_seal::{KeyList, Keyring, Sealer};
    use headcount_state::{MemberId, Time};
    use headcount_wire::ClusterId;
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};

    use self::unauthenticated::UNPROVEN_MAX;
    use crate::driver::publisher::tests::engine;

    fn stream_id() -> StreamId {
        let peer = SocketAddr::from(([127, 0, 0, 1], 9));
        engine().stream_accepted(Time::ZERO, peer).expect("there is room")
    }

    pub(super) fn plain_keys() -> StreamKeys {
        let keyring = Keyring::new(ClusterId::of("tests"), &KeyList::plain());
        StreamKeys::of(&Sealer::new(keyring, MemberId::of("a")))
    }

    /// A plain connection, and the peer's end of it.
    pub(super) async fn connection() -> (Connection<DuplexStream>, DuplexStream) {
        let (own, peer) = duplex(64 << 10);
        (Connection::open(&plain_keys(), [async { Ok(own) }]).await.unwrap(), peer)
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_peer_is_dropped_after_the_dial_timeout_or_when_many_others_come() {
        let limits = StreamLimits::for_period(Duration::from_secs(1));
        let (from, start) = (SocketAddr::from(([127, 0, 0, 1], 9)), Instant::now());
        let mut streams = Streams::new(limits, Capacity::LEAST, &Kept::default());
        let mut silent = Vec::new();
        for number in 0..=128 {
            let (own, peer) = duplex(1);
            silent.push(peer);
            assert_eq!(streams.accept(from, async { Ok(own) }, plain_keys()), number == 128);
        }
        assert_eq!(silent[0].read(&mut [0]).await.unwrap(), 0);
        assert_eq!(start.elapsed(), Duration::ZERO, "the oldest made room");
        for _ in 0..UNPROVEN_MAX {
            assert_matches!(streams.next().await, Some(StreamInput::Rejected { .. }));
            assert_eq!(start.elapsed(), limits.dial);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn silent_peers_delay_further_connections_only_once() {
        let limits = StreamLimits::for_period(Duration::from_secs(1));
        let mut streams = Streams::<DuplexStream>::new(limits, Capacity::LEAST, &Kept::default());
        let (from, start) = (SocketAddr::from(([127, 0, 0, 1], 9)), Instant::now());
        for _ in 0..UNPROVEN_MAX * 4 {
            if let Some(until) = streams.full_until() {
                tokio::time::sleep_until(until).await;
            }
            streams.accept(from, std::future::pending(), plain_keys());
        }
        assert_eq!(start.elapsed(), Duration::from_secs(1));
        tokio::time::sleep(limits.total).await;
        for _ in 0..UNPROVEN_MAX {
            assert!(!streams.accept(from, std::future::pending(), plain_keys()));
        }
        assert!(streams.full_until().is_some(), "after the flood, a burst waits again");
    }

    #[tokio::test]
    async fn a_plain_connection_that_ends_within_a_read_fails_at_every_length() {
        for (sent, wanted) in (4..8).flat_map(|sent| (1..10).map(move |wanted| (sent, wanted))) {
            let (own, mut peer) = duplex(64);
            peer.write_all(&vec![0; sent]).await.unwrap();
            drop(peer);
            let mut own = Connection::accept(&plain_keys(), own).await.unwrap();
            let read = own.read_exact(&mut vec![1; wanted]).await;
            assert_eq!(read.ok(), (wanted <= sent).then_some(true), "{wanted} of {sent}");
        }
    }

    #[tokio::test]
    async fn the_driver_learns_of_a_panicked_stream_task() {
        let (to_driver, mut inputs) = mpsc::unbounded_channel();
        let (id, mut tasks) = (stream_id(), JoinSet::new());
        let task = StreamTask::<DuplexStream>::new(id, None, to_driver);
        let dying = async move {
            let _task = task;
            panic!("on purpose");
        };
        assert!(spawn(&mut tasks, STREAMS_MAX, dying));
        let told = inputs.recv().await;
        assert_matches!(told, Some(StreamInput::Ended { id: ended, .. }) if ended == id);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stream_that_stops_ends_at_its_timeout_and_reports_how_far_it_got() {
        let frame = |length: u32| [&length.to_be_bytes()[..], &vec![0; length as usize]].concat();
        let prefix = |length: u32| length.to_be_bytes().to_vec();
        let (secs, opened) =
            (Duration::from_secs, |largest_bytes| Outcome::Opened { largest_bytes });
        for (sent, first_s, end_s, reason, outcome) in [
            (prefix(65_537), 3, 0, None, opened(0)),
            (prefix(65_536), 3, 3, Some(Cause::SentNothing), opened(0)),
            (Vec::new(), 10, 10, Some(Cause::SentNothing), Outcome::Stalled),
            (Vec::new(), 11, 10, Some(Cause::SentNothing), Outcome::Stalled),
            (frame(100), 3, 10, Some(Cause::NotFinished), Outcome::Stalled),
            (frame(2_000), 3, 10, Some(Cause::TooSlow), opened(2_004)),
        ] {
            let ((own, mut peer), start) = (connection().await, Instant::now());
            let (to_driver, mut inputs) = mpsc::unbounded_channel();
            peer.write_all(&sent).await.unwrap();
            let task = StreamTask::new(stream_id(), None, to_driver);
            let task = tokio::spawn(task.run(own, secs(first_s), secs(10)));
            let end = loop {
                match inputs.recv().await.unwrap() {
                    StreamInput::Next { reply, .. } | StreamInput::Frame { reply, .. } => {
                        reply.send(StreamStep::Receive).unwrap();
                    }
                    StreamInput::Ended { end, .. } => break end,
                    other => panic!("{other:?}"),
                }
            };
            assert_eq!(end.cause, reason, "{end:?}");
            assert_eq!((start.elapsed(), task.await.unwrap()), (secs(end_s), outcome), "{end:?}");
        }
    }
}
