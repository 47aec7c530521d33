//! Carries out the commands that a node's handles send to the driver.

use std::net::SocketAddr;

use headcount_seal::KeyList;
use headcount_state::{OwnAttributes, Time};
use headcount_swim::SeedError;
use tokio::sync::mpsc;

use super::Driver;
use crate::shared::command::{Command, SeedAnswer};
use crate::stats::Parameters;
use crate::transport::Transport;

impl<T: Transport> Driver<T> {
    pub(super) fn handle_command(&mut self, command: Command) {
        let now = self.clock.now();
        match command {
            Command::Join { seed, reply } => self.join(now, seed, reply),
            Command::SetSeeds(seeds) => self.seeds.replace(seeds),
            Command::SetAttributes(change, reply) => {
                // The caller may have stopped waiting.
                let _ = reply.send(self.engine.set_own(now, change));
            }
            Command::SetLoad(percent) => self.engine.set_load(percent),
            Command::SetParameters { detector, detection_time, reply } => {
                let result = self.engine.set_parameters(now, detector, detection_time);
                let parameters = result.map(|()| Parameters::of(self.engine.config()));
                let _ = reply.send(parameters.map_err(headcount_swim::Error::from));
            }
            // The callers may have stopped waiting.
            Command::Evict { name, duration, reason, reply } => {
                let seconds = duration.as_secs();
                tracing::info!(
                    member = %name, seconds, reason,
                    "an operator evicts {name} through this node, for {seconds} s"
                );
                let _ = reply.send(self.engine.evict(now, name, duration, reason));
            }
            Command::Unban(name, reply) => {
                tracing::info!(member = %name, "an operator lets {name} return through this node");
                let _ = reply.send(self.engine.unban(now, &name));
            }
            Command::Forget(names, reply) => {
                let forgotten = self.engine.forget_members(now, names);
                self.silent_peers.forget(&forgotten);
                let shared = &self.answers.shared;
                self.seeds.drop_old_peers(&self.old_peers.forget(
                    &forgotten,
                    &mut self.engine,
                    now,
                    shared,
                ));
                if !forgotten.is_empty() {
                    if self.old_peers.is_empty() {
                        self.join_attempts.end_old_peers_problem();
                    }
                    let names =
                        forgotten.iter().map(|name| name.as_str()).collect::<Vec<_>>().join(", ");
                    tracing::info!("an operator forgets {names} through this node");
                }
                let _ = reply.send(forgotten);
            }
            Command::PublishPersistent(reply) => {
                self.publisher.publish_persistent(
                    &self.engine,
                    now,
                    &self.sealing.key_fingerprints,
                );
                let _ = reply.send(());
            }
            Command::DoubtfulSettings(reply) => _ = reply.send(self.engine.doubtful_settings()),
            Command::BorrowSettings(facts) => self.engine.borrow_doubtful_settings(now, &facts),
            Command::SetKeys(keys) => self.set_keys(now, &keys),
            Command::Census(reply) => {
                self.census_replies.push(reply);
                self.engine.take_census(now);
            }
            Command::SendStoreNews(to, news) => self.engine.send_store_news(to, news),
            Command::Leave(reply) => {
                self.departure.started = true;
                self.departure.waiting.push(reply);
                self.engine.leave(now);
                self.reply_to_leave_calls();
            }
            Command::Barrier(reply) => _ = reply.send(()),
            // Handled where the task waits.
            Command::Shutdown => {}
            #[cfg(feature = "testing")]
            Command::Freeze(_) => {}
        }
    }

    fn join(&mut self, now: Time, seed: SocketAddr, reply: mpsc::UnboundedSender<SeedAnswer>) {
        if self.departure.started {
            let leaving = SeedError::Unreachable("this node is leaving".to_owned());
            // The caller may have stopped waiting.
            let _ = reply.send((seed, Err(leaving)));
        } else if self.address_watch.is_waiting() {
            let waiting = "this node has no address to advertise yet".to_owned();
            let _ = reply.send((seed, Err(SeedError::Unreachable(waiting))));
        } else if self.join_attempts.begin(seed, Some(reply)) {
            self.engine.join(now, seed);
        }
    }

    fn set_keys(&mut self, now: Time, keys: &KeyList) {
        let ids = keys.ids();
        tracing::info!(keys = %ids, "this node has other keys now: {ids}");
        self.sealing.replace(now, keys);
        self.kept.clear();
        // The record has room for the keys.
        let _ = self.engine.set_own(now, OwnAttributes::Keys(keys.ids()));
        self.sealing.choose_key(now, self.engine.table());
    }
}
