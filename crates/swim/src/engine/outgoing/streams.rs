//! Streams: which to open, the frames to send, and what follows from a stream's end.

use std::net::SocketAddr;

use headcount_state::Time;
use headcount_wire::{FactsMessage, Frame, FrameMessage, Hello, RefuseCode};

use crate::engine::Engine;
use crate::event::{Event, SeedError};
use crate::facts::members::Scope;
use crate::logging;
use crate::shared::hosts::has_only_own_sessions;
use crate::shared::streams::Role;
use crate::stream_protocol::Step;
use crate::stream_protocol::end::Ended;
use crate::transport::{StreamEnd, StreamId, StreamOpen, StreamStep};

impl Engine {
    /// The next stream that the driver must open.
    pub fn poll_stream(&mut self) -> Option<StreamOpen> {
        self.shared.streams.next_to_open()
    }

    /// What to do next with an open stream.
    pub fn stream_next(&mut self, now: Time, id: StreamId) -> StreamStep {
        let step = self.next_step(now, id);
        match &step {
            StreamStep::Send(bytes) => self.shared.stats.stream_bytes_sent += bytes.len() as u64,
            StreamStep::Receive => {}
            StreamStep::Close => {
                self.end_stream(now, id, None);
                self.update_timers(now);
            }
        }
        step
    }

    /// A stream could not be opened, or ended before the engine closed it.
    pub fn stream_closed(&mut self, now: Time, id: StreamId, end: StreamEnd) {
        let error = match end {
            StreamEnd::Refused => SeedError::Refused,
            StreamEnd::Finished => {
                SeedError::Unreachable("the peer closed the connection too early".to_owned())
            }
            StreamEnd::NoCommonKey(problem) => SeedError::NoCommonKey(problem),
            StreamEnd::OtherProtocol => {
                let problem = "another protocol is spoken there; use the member's gossip port, not its HTTP port";
                SeedError::Foreign(problem.to_owned())
            }
            StreamEnd::Failed(reason) => SeedError::Unreachable(reason),
        };
        self.end_stream(now, id, Some(error));
        self.update_timers(now);
    }

    /// Tries once to join through `seed`. [`Event::Seed`] reports the result.
    pub fn join(&mut self, now: Time, seed: SocketAddr) {
        self.wake(now);
        // Without peers, there is nobody to gossip the new members to.
        let skip_gossip = self.shared.peers.is_empty();
        let role = Role::Join { seed, redirects: 0, skip_gossip };
        if !self.shared.streams.connect(role, seed) {
            let result = Err(SeedError::Unreachable("too many streams are open".to_owned()));
            self.events.push_back(Event::Seed { address: seed, result });
        }
    }

    fn next_step(&mut self, now: Time, id: StreamId) -> StreamStep {
        let step = self.stream_handlers.next_step(&mut self.shared.at(now), id);
        let (frame, datagrams, facts) = match step {
            Step::Receive => return StreamStep::Receive,
            Step::Close => return StreamStep::Close,
            Step::Chunk => {
                let heartbeat = self.heartbeat(now, true);
                let chunk =
                    self.stream_handlers.next_chunk(&mut self.shared.at(now), id, &heartbeat);
                return chunk.map_or(StreamStep::Close, StreamStep::Send);
            }
            Step::Hello(hello) => {
                let parameters = Some(self.facts.settings.parameters_to_send());
                let unix_ms = self.view.wall_clock.own_time_ms(hello.unix_ms);
                let facts = match self.shared.streams.get(id) {
                    Some((Role::Serve, _)) => {
                        self.facts.answer(now, &FactsMessage::default(), Scope::All)
                    }
                    _ => self.facts.summary(now),
                };
                let hello = Hello { parameters, unix_ms, ..hello };
                (Frame::Hello(hello), Vec::new(), Some(facts))
            }
            Step::Fetch(ping, cursor) => {
                (ping, Vec::new(), Some(self.facts.request(now, cursor, self.own_scope())))
            }
            Step::Page(ack, page) => (ack, Vec::new(), Some(*page)),
            Step::Tunnel(frame, datagrams) => (frame, datagrams, None),
            Step::Frame(frame) => (frame, Vec::new(), None),
        };

        logging::frame_sent(&frame, self.shared.streams.get(id).map(|(_, address)| address));
        let mut message = FrameMessage::new(self.heartbeat(now, true), frame);
        message.datagrams = datagrams;
        message.facts = facts;
        StreamStep::Send(message.encode(self.shared.config.cluster))
    }

    /// Ends a stream. `error` is `None` if it did its job.
    pub(in crate::engine) fn end_stream(
        &mut self,
        now: Time,
        id: StreamId,
        error: Option<SeedError>,
    ) {
        if let Some((role, address)) = self.shared.streams.get(id)
            && matches!(role, Role::Join { .. } | Role::Exchange { .. })
            && error.is_some()
            && !self.stream_handlers.knows_peer(id)
        {
            self.reconnect.stream_unanswered(now, address);
        }

        match self.stream_handlers.end(&mut self.shared.at(now), id, error) {
            Some(Ended::Joined { seed }) if !self.met_others && self.shared.table.is_member() => {
                let detail =
                    "the seed is not a member, and knows none; join through another".to_owned();
                let result = Err(SeedError::Rejected { code: RefuseCode::Leaving, detail });
                self.events.push_back(Event::Seed { address: seed, result });
            }
            Some(Ended::Joined { seed }) => {
                self.spread.catch_up_after_join(&mut self.shared.at(now));
                let result = Ok(self.shared.table.live_len());
                self.events.push_back(Event::Seed { address: seed, result });
            }
            Some(Ended::JoinFailed { seed, error }) => {
                self.events.push_back(Event::Seed { address: seed, result: Err(error) });
                if has_only_own_sessions(&self.shared.table) {
                    self.reconnect.retry_seeds_soon(&mut self.shared.at(now));
                }
            }
            Some(Ended::Contacted { address, member }) => {
                let is_news = self.shared.table.mark_refused(address, member);
                if member.is_none() {
                    self.reconnect.refused(&mut self.shared.at(now), address, is_news);
                }
            }
            Some(Ended::ExchangeFailed { peer, address }) => {
                self.spread.stream_exchange_failed(&mut self.shared.at(now), peer, address);
            }
            Some(Ended::ProbeRefused { nonce }) if self.has_observers() => {
                self.detect(now, |detector, cx| detector.stream_refused(cx, nonce));
            }
            Some(Ended::ProbeRefused { .. }) | None => {}
        }
    }

    /// Ends all streams. The driver notices at the next step of each stream.
    pub(in crate::engine) fn abandon_streams(&mut self) {
        self.stream_handlers.clear();
        for role in self.shared.streams.take_all() {
            if let Role::Join { seed, .. } = role {
                let reason = "this node was isolated for too long, and starts over".to_owned();
                let result = Err(SeedError::Unreachable(reason));
                self.events.push_back(Event::Seed { address: seed, result });
            }
        }
    }
}
