//! What operators change for the whole cluster, parameters and bans, and how the engine follows.

use std::sync::Arc;
use std::time::Duration;

use headcount_state::{MemberId, Name, Standing, Status, Time, Trust, Update};
use headcount_wire::{Ban, Hello, Parameters};

use crate::config::{Config, ConfigError, Detector};
use crate::detector::FailureDetector;
use crate::engine::Engine;
use crate::event::Event;
use crate::ground::context::own_record;
use crate::ground::transfer_budget::TransferBudget;
use crate::settings::bans::BanError;

impl Engine {
    /// The current parameters of the cluster and their epoch, as this node knows them.
    pub fn parameters(&self) -> Parameters {
        self.settings.parameters(&self.ground.config)
    }

    /// Changes the parameters of the cluster: at this node now, and at the other members within a
    /// few periods. The period becomes a fifth of the detection time, but at least 200 ms and at
    /// most 5 s.
    ///
    /// # Errors
    /// [`ConfigError`] if the detection time is out of range, or shorter than five round trips on
    /// this node's links. Then nothing changes.
    pub fn set_parameters(
        &mut self,
        now: Time,
        detector: Detector,
        detection_time: Duration,
    ) -> Result<(), ConfigError> {
        self.wake(now);
        let round_trip = self.detector.round_trip_max();
        let cx = &mut self.ground.at(now);
        let config = self.settings.change(cx, detector, detection_time, round_trip)?;
        self.adopt(now, config);
        self.update_timers(now);
        Ok(())
    }

    /// The bans of the cluster, as this node knows them.
    pub fn bans(&self) -> &[Ban] {
        self.settings.bans()
    }

    /// The epoch of the bans and the parameters.
    pub fn epoch(&self) -> u32 {
        self.parameters().epoch
    }

    /// Starts with the bans of an earlier run. Call it on a new engine. A cluster that runs has newer ones.
    pub fn restore_bans(&mut self, now: Time, bans: Vec<Ban>, epoch: u32) {
        if !bans.is_empty() {
            self.settings.restore_bans(bans, epoch);
            self.enforce_bans(now);
        }
    }

    /// Starts with the bans and with [`Engine::settings_to_store`] of an earlier run. Call it on a new engine.
    #[doc(hidden)]
    pub fn restore_settings(
        &mut self,
        now: Time,
        bans: Vec<Ban>,
        (epoch, parameters): (u32, Option<Parameters>),
    ) {
        if let Some(config) = self.settings.restore(&self.ground.config, epoch, bans, parameters) {
            self.adopt(now, config);
        }
        self.enforce_bans(now);
        self.update_timers(now);
    }

    /// The epoch of the bans, and the parameters if they are to be stored with it.
    #[doc(hidden)]
    pub fn settings_to_store(&self) -> (u32, Option<Parameters>) {
        self.settings.to_store(&self.ground.config)
    }

    /// Removes a member from the cluster and keeps its name out for a while: at this node now, and at
    /// the others within a few periods. Replaces an earlier ban of the name.
    ///
    /// # Errors
    /// [`BanError`]: the list is full, or the reason is invalid.
    pub fn evict(
        &mut self,
        now: Time,
        name: Name,
        duration: Duration,
        reason: String,
    ) -> Result<(), BanError> {
        self.wake(now);
        self.settings.ban(&mut self.ground.at(now), name, duration, reason)?;
        self.enforce_bans(now);
        self.update_timers(now);
        Ok(())
    }

    /// Lifts the ban of a name. Returns whether there was one.
    pub fn unban(&mut self, now: Time, name: &Name) -> bool {
        self.wake(now);
        let changed = self.settings.unban(&mut self.ground.at(now), name);
        if changed {
            self.enforce_bans(now);
            self.update_timers(now);
        }
        changed
    }

    /// The peer answered this node's hello. Takes its parameters and bans if they are newer.
    ///
    /// # Errors
    /// Why this node cannot use them.
    pub(super) fn learn_settings(
        &mut self,
        now: Time,
        hello: &Hello,
        newcomer: bool,
    ) -> Result<(), String> {
        let bans = self.bans().to_vec();
        if let Some(config) = self.settings.learn_from(&self.ground.at(now), hello, newcomer)? {
            self.adopt(now, config);
        }
        if self.bans() != bans {
            self.enforce_bans(now);
        }
        Ok(())
    }

    /// Continues with another configuration, as if this node had started with it. The member table
    /// stays.
    fn adopt(&mut self, now: Time, config: Config) {
        let same = config == *self.ground.config;
        self.ground.config = Arc::new(config);
        if same {
            return;
        }
        self.detect(now, |detector, cx| {
            detector.stop_judging(cx);
            detector.reconfigure(cx);
        });
        self.ground.table_budget = TransferBudget::new(self.ground.config.period, now);
        self.spread.reconfigure(&self.ground.config, now);
        self.begin(now);
        self.leases.check_leases_soon(&mut self.ground.at(now));
        if !self.has_observers() {
            self.rejoin(now);
        }
        if self.ground.table.is_member() {
            self.detect(now, FailureDetector::resume_judging);
        }
        self.events.push_back(Event::ParametersChanged {
            detector: self.ground.config.detector,
            detection_time: self.ground.config.detection_time,
            period: self.ground.config.period,
            by: self.parameters().changed_by.and_then(|id| Some(self.member(id)?.name().clone())),
        });
    }

    /// Begins a new life if others hold this one as evicted and there is no ban: it was lifted before this node heard
    /// of it, or ended later by their clocks.
    pub(super) fn outlive_ban(&mut self, now: Time) {
        if self.settings.eviction_lacks_ban(&self.ground.at(now))
            && let Some(own) = own_record(&self.ground.table)
        {
            let ended = Update::claim(own.claim.with_status(Status::Left));
            self.apply_with(now, &ended, Trust::Accept);
        }
    }

    /// Drops bans that are over, ends the lives of banned members, and lets this node return if its own
    /// ban is over.
    pub(super) fn enforce_bans(&mut self, now: Time) {
        self.settings.expire_bans(&self.ground.at(now));
        let banned: Vec<MemberId> = self.bans().iter().map(|ban| ban.name.id()).collect();
        for id in banned {
            self.ground.lost.forget_lost(id);
            self.leases.forget_member(&self.ground.config, id);
            self.ground.table.drop_address(id);
            let record = self.ground.table.get(id).map(|record| record.claim);
            if let Some(claim) = record.filter(|claim| claim.status() < Status::Left) {
                let evicted = Update::claim(claim.with_status(Status::Evicted));
                self.apply_with(now, &evicted, Trust::Accept);
            }
        }
        if self.ground.table.standing() == Standing::Evicted
            && !self.settings.is_banned(self.ground.table.own_id())
            && let Some(change) = self.ground.table.end_eviction(now)
        {
            self.own_changed(now, change);
        }
    }
}
