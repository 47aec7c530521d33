//! The task that spreads keys. It has no part in the protocol: the driver sends and receives for it, and drops what
//! comes too fast.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use headcount_state::{Instance, MemberId, rough_duration};
use headcount_store::{Lag, Message, Output};
use headcount_swim::{StoreInput, follow_members};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::events::Events;
use crate::problem::Problem;
use crate::shared::Shared;
use crate::store::Store;

/// The timer when nothing is due. A timer cannot wait for ever.
const IDLE: Duration = Duration::from_secs(3_600);

/// While a member lags, the task checks this often whether it still does.
const LAG_INTERVAL: Duration = Duration::from_secs(1);

/// With less room than this, the shared maps count as full.
const MAPS_ROOM_MIN_BYTES: usize = 1 << 20;

pub(crate) struct StoreTask {
    pub(crate) store: Store,
    pub(crate) shared: Arc<Shared>,
    pub(crate) inputs: mpsc::Receiver<StoreInput>,
    pub(crate) events: Events,
    /// Requests without a reply, by peer.
    pub(crate) requests: JoinSet<(MemberId, Option<Message>)>,
}

impl StoreTask {
    /// Runs until the node stops.
    pub(crate) async fn run(mut self) {
        if self.shared.is_ready() {
            // This node begins a cluster.
            self.store.change(headcount_store::Store::set_complete);
        }
        let maps = self.shared.problems.reporter();
        let (lagging, mut pause) = (self.shared.problems.reporter(), IDLE);
        loop {
            let (due, latest) = (self.store.lock().poll_timeout(), Instant::now() + pause);
            let due = due.map_or(latest, |at| self.store.inner.clock.instant(at).min(latest));
            let now = || self.store.inner.clock.now();
            tokio::select! {
                event = self.events.next() => match event {
                    Some(event) => {
                        self.store.change(|store| follow_members(store, &event));
                        // Some readers follow tags and serving states, which the store does not hold.
                        self.store.wake_readers();
                    }
                    None => break,
                },
                Some(input) = self.inputs.recv() => self.store.change(|store| input.pass_to(store, now())),
                Some(Ok((peer, reply))) = self.requests.join_next() => {
                    self.store.change(|store| store.answered(now(), peer, reply.as_ref()));
                }
                () = self.store.inner.work.notified() => {}
                () = sleep_until(due) => {}
            }
            self.follow_instance();
            let (now, unix_ms) = (self.store.inner.clock.now(), self.store.unix_ms());
            self.store.change(|store| {
                store.set_unix_time(now, unix_ms);
                store.tick(now);
            });
            self.send();
            maps.set(self.full_maps());
            let lag = self.store.lock().lag(now);
            pause = if lag.is_some() { LAG_INTERVAL } else { IDLE };
            lagging.set(lag.map(keys_differ));
        }
    }

    fn full_maps(&self) -> Option<Problem> {
        let room = self.store.lock().shared_room_bytes();
        (room < MAPS_ROOM_MIN_BYTES).then(|| {
            let text = format!(
                "the shared maps have room for only {} KiB more, and refuse writes beyond that; delete entries, or \
                 use maps with a lifetime",
                room / 1024
            );
            Problem::new("maps_full", text)
        })
    }

    /// A process that was cloned or resumed may get another instance.
    fn follow_instance(&self) {
        let instance = self.store.inner.instance.load(Ordering::Relaxed);
        if let Some(instance) = Instance::from_u64(instance) {
            self.store.change(|store| store.set_own_instance(instance));
        }
    }

    fn send(&mut self) {
        while let Some(output) = self.store.change(headcount_store::Store::poll_output) {
            match output {
                Output::Tell(peer, message) => self.store.inner.link.tell(peer, &message),
                Output::Ask(peer, message) => {
                    let store = self.store.clone();
                    self.requests.spawn(async move { (peer, store.ask(peer, message).await) });
                }
            }
        }
    }
}

fn keys_differ(Lag { member, owner, duration, .. }: Lag) -> Problem {
    let what = owner.map_or("a shared map".to_owned(), |owner| format!("the keys of {owner}"));
    let text = format!(
        "changes to {what} have not reached it for {}, although small messages do; check that the network carries \
         full-size packets (MTU) and TCP, and that all members have the same limit for their keys",
        rough_duration(duration)
    );
    Problem::new("keys_differ", text).about(member)
}

impl Drop for StoreTask {
    fn drop(&mut self) {
        self.store.close();
    }
}
