//! How long a connection for requests lives, and what it reports.

use headcount_state::{Instance, MemberId};
use headcount_wire::{EncodedRequest, STAYS_OPEN_BIT};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::sync::mpsc::unbounded_channel;
use tokio::time::timeout;

use super::*;
use crate::net::streams::Streams;
use crate::net::streams::tests::{connection, plain_keys};
use crate::rpc::admission::{Lane, Slots};
use crate::rpc::attempt::Answer;
use crate::rpc::capacity::{Capacity, Class};
use crate::rpc::request::StreamLimits;
use crate::testing::Network;
use crate::transport::Transport;
use crate::transport::meter::Meter;

const SECOND: Duration = Duration::from_secs(1);

fn outgoing() -> Outgoing {
    Outgoing { kept: Kept::default(), room: Arc::default(), limit: SECOND * 10 }
}

fn encoded(bytes: &[u8]) -> EncodedRequest {
    EncodedRequest { rest: bytes.to_vec().into(), ..EncodedRequest::default() }
}

/// A request of one byte.
fn request(is_call: bool) -> (Dial, Answer) {
    let (slots, lane) = (Slots::new(48, 1), Lane { service: "s".into(), peer: None, depth: 0 });
    let (attempt, _, answer) =
        Attempt::new(encoded(b"r"), Arc::new(slots.try_take(lane, 1).unwrap()));
    let (address, instance) = (([127, 0, 0, 1], 1).into(), Instance::from_u64(1).unwrap());
    let keep_alive = is_call.then(|| KeepAlive {
        ping: encoded(b"p"),
        member: MemberId::of("b"),
        slots,
        dials: unbounded_channel().0.downgrade(),
        predecessor: None,
        has_impatient_callers: false,
        idle_share: 1,
    });
    let to = Destination { address, instance, class: Class::Internal };
    (Dial { to, attempt, keep_alive, transfer: None }, answer)
}

async fn answer_each_byte(mut peer: DuplexStream) {
    while peer.read_u8().await.is_ok() {
        peer.write_u32(STAYS_OPEN_BIT).await.unwrap();
    }
}

/// Connects to a silent peer in two seconds. Returns the seconds until the task ends, and its
/// report.
async fn ask_silent_peer(dial: Dial) -> (u64, Option<Outcome>) {
    let ((connection, _peer), start, mut outcome) = (connection().await, Instant::now(), None);
    let connect = async {
        sleep(SECOND * 2).await;
        Ok(connection)
    };
    outgoing().run(dial, connect, |it| outcome = Some(it)).await;
    (start.elapsed().as_secs(), outcome)
}

#[tokio::test(start_paused = true)]
async fn only_a_call_outlasts_its_caller_and_only_other_requests_report_a_stall() {
    const OPENED: Option<Outcome> = Some(Outcome::Opened { largest_bytes: 0 });
    for (is_call, deadline_s, expected) in [
        (true, 1, (2 + 3, OPENED)),
        (true, 4, (4 + 3, OPENED)),
        (true, 60, (12, OPENED)),
        (false, 1, (1, None)),
        (false, 4, (4, None)),
        (false, 60, (12, Some(Outcome::Stalled))),
    ] {
        let (dial, answer) = request(is_call);
        tokio::spawn(timeout(SECOND * deadline_s, answer));
        assert_eq!(ask_silent_peer(dial).await, expected, "{is_call} {deadline_s}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_upload_waits_three_times_as_long_for_its_reply() {
    for (bytes, seconds) in [(32_768, 10), (32_769, 30)] {
        let (mut dial, _answer) = request(false);
        (dial.attempt.request, dial.transfer) = (encoded(&vec![0; bytes]), Some(Meter::default()));
        assert_eq!(ask_silent_peer(dial).await.0, 2 + seconds);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_that_fails_to_open_after_a_second_marks_its_lane_as_stuck() {
    for (time, is_stuck) in [(SECOND / 2, false), (SECOND, true)] {
        let (dial, _answer) = request(true);
        let slot = Arc::clone(&dial.attempt.slot);
        let connect = async {
            sleep(time).await;
            Err::<Connection<DuplexStream>, _>(StreamEnd::Refused)
        };
        outgoing().run(dial, connect, drop).await;
        assert_eq!(slot.is_stuck(), is_stuck);
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_on_a_20_second_old_connection_opens_one_replacement_which_closes_it() {
    let (outgoing, (sender, mut dials)) = (outgoing(), unbounded_channel());
    let open = |dial, (connection, peer): (Connection<DuplexStream>, DuplexStream)| {
        tokio::spawn(answer_each_byte(peer));
        let report = |outcome| assert_eq!(outcome, Outcome::Opened { largest_bytes: 1 });
        tokio::spawn(outgoing.clone().run(dial, async { Ok(connection) }, report))
    };
    let ((mut dial, _answer), start) = (request(true), Instant::now());
    dial.keep_alive.as_mut().unwrap().dials = sender.downgrade();
    let old = open(dial, connection().await);
    for (pause_s, successors) in [(19, 0), (1, 1), (1, 1)] {
        sleep(SECOND * pause_s).await;
        let (Dial { to, attempt, .. }, answer) = request(true);
        assert!(outgoing.kept.send(to, attempt));
        answer.await.unwrap().unwrap();
        assert_eq!(dials.len(), successors);
    }
    let successor = open(dials.try_recv().unwrap(), connection().await);
    for (task, end_s) in [(old, 21), (successor, 21 + 30)] {
        task.await.unwrap();
        assert_eq!(start.elapsed().as_secs(), end_s);
    }
}

#[tokio::test(start_paused = true)]
async fn a_connection_beyond_the_slots_of_its_class_closes_the_one_that_was_idle_longest() {
    let network = Network::new(0);
    let [server, client] = [1, 2].map(|port| network.bind(([127, 0, 0, 1], port).into()));
    let mut streams =
        Streams::new(StreamLimits::for_period(SECOND), Capacity::LEAST, &Kept::default());
    let mut peers = Vec::new();
    for _ in 0..48 + 2 {
        let (dial, answer) = request(true);
        streams.ask(dial, plain_keys(), &client);
        peers.push(tokio::spawn(answer_each_byte(server.accept().await.unwrap().0.await.unwrap())));
        answer.await.unwrap().unwrap();
    }
    assert_eq!(Vec::from_iter((0..peers.len()).filter(|it| peers[*it].is_finished())), [0, 1]);
}

#[tokio::test(start_paused = true)]
async fn an_answer_of_more_than_64_mib_is_not_read() {
    for (length, expected) in [(64 << 20, "no answer came"), ((64 << 20) + 1, "too long")] {
        let ((dial, answer), (connection, mut peer)) = (request(true), connection().await);
        peer.write_u32(length).await.unwrap();
        outgoing().run(dial, async { Ok(connection) }, drop).await;
        let error = request::describe(answer.await.unwrap().unwrap_err());
        assert!(error.contains(expected), "{error}");
    }
}
