//! Streams: the driver's calls, and what follows from the frames that a stream handler receives.

use std::net::SocketAddr;

use headcount_state::{MemberId, Time, Update};
use headcount_wire::{FactsMessage, Frame, FrameMessage, Hello, Purpose, Refuse, RefuseCode};

use crate::engine::Engine;
use crate::engine::apply::SenderNeeds;
use crate::engine::receive::Source;
use crate::event::{Event, SeedError};
use crate::facts::members::Scope;
use crate::facts::older;
use crate::logging;
use crate::shared::hosts::has_only_own_sessions;
use crate::shared::pings::Via;
use crate::shared::streams::Role;
use crate::stream_protocol::end::Ended;
use crate::stream_protocol::{Received, Step};
use crate::transport::{StreamEnd, StreamId, StreamOpen, StreamStep};

impl Engine {
    /// The next stream that the driver must open.
    pub fn poll_stream(&mut self) -> Option<StreamOpen> {
        self.shared.streams.next_to_open()
    }

    /// A peer opened a stream to this node. `None` if too many streams are open: drop the
    /// connection.
    pub fn stream_accepted(&mut self, now: Time, from: SocketAddr) -> Option<StreamId> {
        self.wake(now);
        let id = self.shared.streams.insert(Role::Serve, from);
        self.shared.stats.streams_refused += u64::from(id.is_none());
        id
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

    /// A frame has arrived on a stream. `frame` does not include its length prefix.
    pub fn stream_frame(&mut self, now: Time, id: StreamId, frame: &[u8]) {
        self.wake(now);
        self.shared.stats.stream_bytes_received += frame.len() as u64;
        let Some((role, address)) = self.shared.streams.get(id) else { return };
        match FrameMessage::decode(self.shared.config.cluster, frame, Some(&self.attributes)) {
            Ok(message) => {
                logging::frame_received(
                    &self.shared.table,
                    &message.frame,
                    message.heartbeat.sender.id,
                    address,
                );
                self.hear_frame(now, role, address, &message);
                self.receive_frame(now, id, address, message);
            }
            Err(error) => {
                self.count_refused(&error);
                if let Some(error) =
                    self.stream_handlers.invalid_frame(&self.shared.at(now), id, frame, &error)
                {
                    self.end_stream(now, id, Some(error));
                }
            }
        }
        self.update_timers(now);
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
                let bans = self.facts.settings.bans_to_send(self.clocks(now));
                let unix_ms = self.view.wall_clock.own_time_ms(hello.unix_ms);
                let facts = match self.shared.streams.get(id) {
                    Some((Role::Serve, _)) => {
                        self.facts.answer(now, &FactsMessage::default(), Scope::All)
                    }
                    _ => self.facts.summary(now),
                };
                let hello = Hello { parameters, bans, unix_ms, ..hello };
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
        (message.datagrams, message.facts) = (datagrams, facts);
        StreamStep::Send(message.encode(self.shared.config.cluster))
    }

    /// Takes note of the sender of a frame.
    fn hear_frame(&mut self, now: Time, role: Role, address: SocketAddr, frame: &FrameMessage) {
        let sender = frame.heartbeat.sender;
        self.reconnect.heard(address, sender, self.shared.own);
        if sender == self.shared.own {
            return;
        }
        if self.hear(now, &frame.heartbeat) {
            self.detector.count_verifying_ack(sender.id, Via::Stream);
            // A connection may take so long to open that its ping has been given up.
            if matches!(frame.frame, Frame::Ack { not_me: false, .. }) {
                self.shared.at(now).measure_stream(sender.id);
                self.detect(now, |detector, cx| detector.member_answered(cx, sender.id));
            }
        }
        if let Frame::Hello(hello) = &frame.frame {
            self.compare_clocks(now, sender.id, hello);
            if role == Role::Serve && hello.own.is_none() {
                self.hear_namesake(now, sender, address.ip());
            }
        }
    }

    fn receive_frame(
        &mut self,
        now: Time,
        id: StreamId,
        address: SocketAddr,
        message: FrameMessage,
    ) {
        let FrameMessage { heartbeat, frame, datagrams, facts, .. } = message;
        let (datagrams, facts) = (datagrams.as_slice(), facts.as_ref());
        match self.stream_handlers.receive(&self.shared.at(now), id, heartbeat.sender, frame) {
            Received::Nothing => {}
            Received::Caller(hello) => {
                let is_established =
                    facts.map_or(older::is_established(&heartbeat), |it| it.is_established);
                self.meet(now, heartbeat.sender.id, hello.own.as_ref(), is_established);
                self.apply_from_stream(now, id, heartbeat.sender.id, &hello.own);
                if hello.purpose == Purpose::Join {
                    self.detector.joined_with(&self.shared.at(now), &hello);
                }
                self.stream_handlers.admit(&mut self.shared.at(now), id, &hello);
            }
            Received::Welcome { hello, newcomer } => {
                if self.is_joining(id) {
                    let epoch_ms = hello.parameters.map(|it| u64::from(it.epoch) * 1_000);
                    self.admit_times(now, generations(&hello.own).chain(epoch_ms));
                }
                let is_ahead = heartbeat.epoch > self.epoch();
                match self.learn_from_hello(now, &heartbeat, &hello, facts, newcomer) {
                    Err(reason) if newcomer => {
                        return self.end_stream(now, id, Some(SeedError::Parameters(reason)));
                    }
                    // The exchange continues with this node's own parameters.
                    learned => self.shared.stats.parameters_refused += u64::from(learned.is_err()),
                }
                self.apply_from_stream(now, id, heartbeat.sender.id, &hello.own);
                if let Some(facts) = facts {
                    self.fetch_after_hello(now, &heartbeat, address, facts, is_ahead);
                }
                if newcomer {
                    self.detector.joined_with(&self.shared.at(now), &hello);
                }
            }
            Received::Refusal(Refuse { code, detail, others }) => {
                for other in &others {
                    self.apply_from_stream(now, id, heartbeat.sender.id, [other]);
                    if code == RefuseCode::NameInUse
                        && let Some(change) = self.shared.table.supersede(now, other)
                    {
                        self.own_changed(now, change);
                    }
                }
                if code == RefuseCode::Other {
                    self.lower_generation(now);
                }
                self.end_stream(now, id, Some(SeedError::Rejected { code, detail }));
            }
            Received::Updates(mut updates) => {
                let stale = updates
                    .extract_if(.., |update| self.is_stale_session(heartbeat.sender.id, update))
                    .count();
                self.shared.stats.claims_refused += stale as u64;
                if self.is_joining(id) {
                    self.admit_times(now, generations(&updates));
                    for update in updates.iter().filter(|update| older::lists_missing(update)) {
                        if self.shared.table.get(update.claim.id).is_none() {
                            self.merge_member_fact(now, update);
                        }
                    }
                }
                let is_older = older::is_older(&self.shared.table, heartbeat.sender.id);
                if self.is_joining(id) || is_older {
                    updates.retain(|update| !older::only_lists_missing(&self.shared.table, update));
                }
                self.apply_from_stream(now, id, heartbeat.sender.id, &updates);
                if is_older && self.is_joining(id) && self.stream_handlers.has_received_all(id) {
                    self.record_source(now, &heartbeat);
                }
            }
            Received::Ping { not_me } => {
                if let Some(request) = facts {
                    let page = self.answer_fetch(now, heartbeat.sender.id, request);
                    return self.stream_handlers.add_page(id, page);
                }
                if !not_me {
                    self.detector.pinged(now);
                }
                let answers = self.answer_tunneled(now, address, heartbeat.sender.id, datagrams);
                self.stream_handlers.add_answers(id, answers);
            }
            Received::TunnelAck => {
                self.end_stream(now, id, None);
                self.receive_tunneled(now, Source::Server(address), heartbeat.sender.id, datagrams);
            }
            Received::Page(cursor) => {
                self.end_stream(now, id, None);
                if let Some(page) = facts {
                    self.receive_page(now, &heartbeat, address, cursor, page);
                }
            }
            Received::Ack(ack) => {
                self.end_stream(now, id, None);
                self.receive_ack(now, &heartbeat, &ack, 0);
            }
            Received::End(error) => self.end_stream(now, id, error),
        }
    }

    /// Whether this node has asked for all that a newcomer needs on this stream.
    fn is_joining(&self, id: StreamId) -> bool {
        let role = self.shared.streams.get(id).map(|(role, _)| role);
        matches!(role, Some(Role::Join { .. } | Role::Exchange { purpose: Purpose::Join, .. }))
    }

    /// A cluster keeps the generations and the epoch that it admitted while its clocks were far ahead. A newcomer admits
    /// them too, if the clocks are right by now.
    fn admit_times(&mut self, now: Time, times_ms: impl Iterator<Item = u64>) {
        let table = &mut self.shared.table;
        if let Some(latest) = times_ms.max().filter(|latest| *latest > table.max_generation(now))
            && self.view.wall_clock.difference_ms() == 0
        {
            table.admit_time(now, latest);
        }
    }

    /// A peer may have refused this node for a generation from a clock that has been corrected since.
    fn lower_generation(&mut self, now: Time) {
        let unix_ms = self.view.wall_clock.own_time_ms(self.shared.table.unix_millis(now));
        if let Some(change) = self.shared.table.lower_generation(now, unix_ms) {
            self.own_changed(now, change);
        }
    }

    fn apply_from_stream<'a>(
        &mut self,
        now: Time,
        id: StreamId,
        sender: MemberId,
        updates: impl IntoIterator<Item = &'a Update>,
    ) {
        let skip_gossip =
            matches!(self.shared.streams.get(id), Some((Role::Join { skip_gossip: true, .. }, _)));
        self.spread.set_muted(skip_gossip);
        for update in updates {
            let before = logging::before_merge(&self.shared.table, update.claim.id);
            if self.apply_update(now, update) == SenderNeeds::Correction {
                self.stream_handlers.outdated(id, update.claim.id);
            }
            logging::after_merge(&self.shared.table, update.claim.id, before, sender);
        }
        self.spread.set_muted(false);
    }

    /// Ends a stream. `error` is `None` if it did its job.
    fn end_stream(&mut self, now: Time, id: StreamId, error: Option<SeedError>) {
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
    pub(super) fn abandon_streams(&mut self) {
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

fn generations<'a>(updates: impl IntoIterator<Item = &'a Update>) -> impl Iterator<Item = u64> {
    updates.into_iter().map(|update| update.claim.life().generation)
}
