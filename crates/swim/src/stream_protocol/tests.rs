//! Two stream handlers that talk to each other, without an engine.

use std::net::SocketAddr;

use headcount_state::{Attributes, ProtocolRange, Table};
use headcount_wire::{Frame, FrameMessage, RefuseCode};

use crate::event::SeedError;
use crate::shared::SharedState;
use crate::shared::fixture::{START, attributes, heartbeat, shared_state, shared_state_of};
use crate::shared::streams::Role;
use crate::stream_protocol::end::Ended;
use crate::stream_protocol::{Received, Step, StreamHandlers};
use crate::transport::StreamId;

/// One end of a stream.
struct End {
    shared: SharedState,
    handlers: StreamHandlers,
    stream: StreamId,
    /// The number of records in each chunk that arrived.
    chunks: Vec<usize>,
    refused: Option<RefuseCode>,
}

fn seed() -> SocketAddr {
    attributes(0, 1).address
}

fn join() -> Role {
    Role::Join { seed: seed(), redirects: 0, skip_gossip: true }
}

impl End {
    fn new(mut shared: SharedState, role: Role) -> End {
        let stream = shared.streams.insert(role, seed()).expect("room");
        End {
            shared,
            handlers: StreamHandlers::default(),
            stream,
            chunks: Vec::new(),
            refused: None,
        }
    }

    /// Passes one frame to the other end. False if there is none.
    fn send(&mut self, to: &mut End) -> bool {
        let cx = &mut self.shared.at(START);
        let frame = match self.handlers.next_step(cx, self.stream) {
            Step::Receive | Step::Close => return false,
            Step::Hello(hello) => Frame::Hello(hello),
            Step::Frame(frame)
            | Step::Tunnel(frame, _)
            | Step::Fetch(frame, _)
            | Step::Page(frame, _) => frame,
            Step::Chunk => {
                let chunk =
                    self.handlers.next_chunk(cx, self.stream, &heartbeat(0)).expect("a chunk");
                FrameMessage::decode(cx.config.cluster, &chunk[4..], None).expect("a frame").frame
            }
        };
        match to.handlers.receive(&to.shared.at(START), to.stream, cx.own, frame) {
            Received::Caller(hello) => {
                to.handlers.admit(&mut to.shared.at(START), to.stream, &hello)
            }
            Received::Updates(updates) => to.chunks.push(updates.len()),
            Received::Refusal(refuse) => to.refused = Some(refuse.code),
            _ => {}
        }
        true
    }

    fn end(&mut self, error: Option<SeedError>) -> Option<Ended> {
        self.handlers.end(&mut self.shared.at(START), self.stream, error)
    }
}

#[test]
fn a_join_that_breaks_off_resumes_behind_the_last_record() {
    let mut caller = End::new(shared_state_of(5_000, []), join());
    let mut server = End::new(shared_state(2_000), Role::Serve);
    while caller.chunks.is_empty() && (caller.send(&mut server) || server.send(&mut caller)) {}
    let error = SeedError::Unreachable("reset".to_owned());
    assert_eq!(caller.end(Some(error.clone())), Some(Ended::JoinFailed { seed: seed(), error }));

    caller.stream = caller.shared.streams.insert(join(), seed()).expect("room");
    let mut server = End::new(shared_state(2_000), Role::Serve);
    while caller.send(&mut server) || server.send(&mut caller) {}
    assert_eq!(caller.chunks.iter().sum::<usize>(), 2_000, "each record once");
    assert_eq!(caller.end(None), Some(Ended::Joined { seed: seed() }));
}

#[test]
fn a_server_refuses_while_it_leaves_or_its_budget_is_spent() {
    let (mut leaving, mut busy) = (shared_state(3), shared_state(3));
    leaving.leaving = true;
    busy.table_budget.take_table(START, 1_000_000);
    for (shared, code) in [(leaving, RefuseCode::Leaving), (busy, RefuseCode::Busy)] {
        let mut caller = End::new(shared_state_of(9, []), join());
        let mut server = End::new(shared, Role::Serve);
        while caller.send(&mut server) || server.send(&mut caller) {}
        assert_eq!((caller.refused, caller.chunks.len()), (Some(code), 0));
    }
}

#[test]
fn a_server_admits_only_a_caller_that_supports_protocol_version_2() {
    for (min, max, refused) in [(1, 1, Some(RefuseCode::Protocol)), (1, 2, None), (2, 3, None)] {
        let mut shared = shared_state_of(9, []);
        let own = Attributes { protocol: ProtocolRange { min, max }, ..attributes(9, 1) };
        shared.table = Table::new(own, shared.config.limits, START);
        let mut caller = End::new(shared, join());
        let mut server = End::new(shared_state(3), Role::Serve);
        while caller.send(&mut server) || server.send(&mut caller) {}
        assert_eq!((caller.refused, caller.chunks.is_empty()), (refused, refused.is_some()));
    }
}

#[test]
fn a_newcomer_continues_with_the_member_to_which_it_was_redirected() {
    let mut caller = End::new(shared_state_of(9, [2]), join());
    let busy = SeedError::Rejected { code: RefuseCode::Busy, detail: String::new() };
    assert_eq!(caller.end(Some(busy)), None);
    let next = caller.shared.streams.next_to_open().expect("another stream");
    assert_eq!(next.to, attributes(2, 1).address);
}
