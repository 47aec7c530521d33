//! The task that spreads keys. It has no part in the protocol: the driver sends and receives for
//! it, and drops what comes too fast.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headcount_state::{Instance, MemberId, Name, Status};
use headcount_store::{Message, Output};
use headcount_swim::{Event, Member, Members, StoreInput, follow_members};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::diagnosis::{Problem, ProblemKind};
use crate::published::Shared;
use crate::published::events::Events;
use crate::store::map_notes::MapNotes;
use crate::store::{Store, behind};

/// The timer when nothing is due. A timer cannot wait for ever.
const IDLE: Duration = Duration::from_secs(3_600);

/// While a member may be behind, the task checks this often whether that is so.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A node that has been ready for this long and has no peers has nothing to catch up with.
const ALONE_AFTER: Duration = Duration::from_secs(10);

/// With less room than this, the shared maps count as full.
const MAPS_ROOM_MIN_BYTES: usize = 1 << 20;

/// After a reply with this many updates, other tasks get their turn.
const LARGE_PAGE_UPDATES: usize = 1_024;

pub(crate) struct StoreTask {
    pub(crate) name: Name,
    pub(crate) store: Store,
    pub(crate) shared: Arc<Shared>,
    pub(crate) inputs: mpsc::Receiver<StoreInput>,
    pub(crate) events: Events,
    /// Requests without a reply, by peer.
    pub(crate) requests: JoinSet<(MemberId, Option<Message>)>,
    pub(crate) notes_unsaved_maps: bool,
}

impl StoreTask {
    /// Runs until the node stops.
    pub(crate) async fn run(mut self) {
        let maps = self.shared.problems.reporter();
        let lagging = self.shared.problems.reporter();
        let mut notes = MapNotes::new(&self.shared.problems, self.notes_unsaved_maps);
        let mut pause = CHECK_INTERVAL;
        let mut ready_since = None;
        let mut catching_up_since = None;
        let mut followed = None;
        let mut status_due = self.store.sync().next_status_change();

        loop {
            let due = self.store.replica.lock().poll_timeout();
            let latest = Instant::now() + pause;
            let latest = status_due.map_or(latest, |at: Instant| at.min(latest));
            let due = due.map_or(latest, |at| self.store.replica.clock.instant(at).min(latest));
            let now = || self.store.replica.clock.now();
            let mut merged_updates = 0;
            tokio::select! {
                // The order never depends on chance, so that tests repeat themselves. Datagrams
                // come late, because peers can send them without end.
                biased;
                event = self.events.next() => match event {
                    Some(event) => {
                        match &event {
                            Event::Snapshot(members) | Event::Gap { members, .. } => {
                                members.others().for_each(|member| self.store.sync().meet_host(member));
                            }
                            _ => event.member().into_iter().for_each(|it| self.store.sync().meet_host(it)),
                        }
                        self.store.replica.change(|store| follow_members(store, &event));
                        if brings_peer_within_reach(&event) {
                            self.store.restart_spreading();
                        }
                        // Some readers follow tags and serving states, which the store does not
                        // hold.
                        self.store.replica.wake_readers();
                    }
                    None => break,
                },
                Some(Ok((peer, reply))) = self.requests.join_next() => {
                    self.store.replica.downloads().end(peer, reply.as_ref());
                    merged_updates = reply.as_ref().map_or(0, |reply| reply.updates.len());
                    self.store.replica.change(|store| store.answered(now(), peer, reply.as_ref()));
                }
                Some(input) = self.inputs.recv() => self.store.replica.change(|store| input.pass_to(store, now())),
                () = self.store.replica.work.notified() => {}
                () = sleep_until(due) => {}
            }

            self.follow_instance();
            self.store.sync().limit_old_messages();
            if self.store.sync().is_provisional() && self.shared.knows_other_host() {
                self.store.sync().catch_up();
            }
            self.follow_hosts(&mut followed);

            let now = self.store.replica.change(|store| {
                let now = self.store.replica.set_time(store);
                store.tick(now);
                now
            });
            self.send();
            maps.set(self.full_maps());
            let has_unchecked_maps = notes.check(&self.store);

            let lag = self.store.replica.lock().lag(now);
            let has_caught_up = self.store.replica.lock().has_caught_up();
            if !has_caught_up && self.shared.is_ready() {
                self.complete_if_alone(*ready_since.get_or_insert_with(Instant::now));
            } else if has_caught_up && !self.store.sync().is_provisional() {
                // A later join restarts the catch-up just before it publishes the new members. The
                // node must not count as alone in that moment.
                ready_since = None;
            }

            // An isolated node reports that as its problem, and cannot know whether any keys
            // differ.
            let is_catching_up = !has_caught_up
                && !self.shared.read().report.isolated
                && self.shared.knows_other_host();
            catching_up_since =
                is_catching_up.then(|| catching_up_since.unwrap_or_else(Instant::now));
            let catching_up = catching_up_since.map_or(Duration::ZERO, |since| since.elapsed());

            let progress = self.store.replica.downloads().progress();
            let is_fetching = progress.is_some() || !self.requests.is_empty();
            let may_lack_keys = !has_caught_up || self.store.sync().is_provisional();
            let needs_check = lag.is_some() || may_lack_keys || is_fetching || has_unchecked_maps;
            pause = if needs_check { CHECK_INTERVAL } else { IDLE };
            lagging.set(behind::problem(&self.name, lag, progress, catching_up));

            // First, so that no change falls between the two.
            status_due = self.store.sync().next_status_change();
            self.store.sync().start_comparisons();
            self.store.sync().publish_status();

            // The next step is due at once, and the protocol may run on this thread.
            if merged_updates >= LARGE_PAGE_UPDATES
                || self.store.replica.lock().has_expired_entries(now)
            {
                tokio::task::yield_now().await;
            }
        }
    }

    /// While the store catches up, looks for its first other host. `followed` holds the members of
    /// the last call.
    fn follow_hosts(&self, followed: &mut Option<Members>) {
        if self.store.replica.lock().has_caught_up() {
            *followed = None;
            return;
        }
        let members = self.shared.members();
        if !followed.as_ref().is_some_and(|known| known.shares_list_with(&members)) {
            self.store.sync().note_first_host();
            *followed = Some(members);
        }
    }

    /// Failed hosts count as peers while this node may be cut off from them.
    fn complete_if_alone(&self, ready_since: Instant) {
        let own = self.store.replica.lock().owner().member;
        let members = self.shared.members();
        let may_be_cut_off = self.shared.doubt().is_some();
        let is_peer = |member: &Member| {
            member.id() != own
                && !members.is_session(member)
                && (member.is_live() || (may_be_cut_off && member.status() != Status::Left))
        };
        if ready_since.elapsed() >= ALONE_AFTER
            && !self.shared.directory.iter().any(|it| is_peer(&it))
        {
            self.store.sync().complete_alone(may_be_cut_off);
        }
    }

    fn full_maps(&self) -> Option<Problem> {
        let room = self.store.map_room_bytes();
        (room < MAPS_ROOM_MIN_BYTES).then(|| {
            let message = format!(
                "the shared maps have room for only {} KiB more, and refuse writes beyond that",
                room / 1024
            );
            let remedy = "delete entries, or use maps with a lifetime";
            ProblemKind::MapsFull.public(message, remedy)
        })
    }

    /// A process that was cloned or resumed may get another instance.
    fn follow_instance(&self) {
        let instance = self.store.inner.instance.load(Ordering::Relaxed);
        if let Some(instance) = Instance::from_u64(instance) {
            self.store.replica.change(|store| store.set_own_instance(instance));
        }
    }

    fn send(&mut self) {
        while let Some(output) = self.store.replica.change(headcount_store::Store::poll_output) {
            match output {
                Output::Tell(peer, message) => {
                    if !self.store.replica.link.tell(peer, &message) {
                        self.store.count_dropped();
                    }
                }
                Output::Ask(peer, message) => {
                    let store = self.store.clone();
                    let meter = self.store.replica.downloads().begin(peer);
                    self.requests.spawn(async move {
                        (peer, store.replica.ask_metered(peer, message, meter).await)
                    });
                }
            }
        }
    }
}

/// Whether the event may concern a peer that has missed this node's writes.
fn brings_peer_within_reach(event: &Event) -> bool {
    matches!(
        event,
        Event::Joined(_)
            | Event::Recovered(_)
            | Event::Restarted(_)
            | Event::Refuted(_)
            | Event::Reachable(_)
            | Event::Reconnected
            | Event::Returned
            | Event::Gap { .. }
    )
}

impl Drop for StoreTask {
    fn drop(&mut self) {
        self.store.close();
    }
}
