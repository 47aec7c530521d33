//! What a node does at regular times, whether or not anything happens.
//!
//! ```text
//!   once per period             reports isolation, partitions, heals, agreement, health and nearly full parts
//!   when a record expires       forgets it
//! ```

use headcount_state::{MemberId, OwnChange, Time};

use crate::contact::{isolation, silence_limit};
use crate::detector::FailureDetector;
use crate::engine::Engine;
use crate::event::Event;
use crate::lifecycle::LifeCycle;
use crate::shared::context::own_record;
use crate::spread::dissemination::Priority;
use crate::timers::Timer;
use crate::view::agreement::AGREEMENT_PERIODS;

/// A node that was out of contact yields its name for this many periods. It learns of a successor
/// from its first table exchange, which takes far less.
const YIELD_PERIODS: u32 = 30;

impl Engine {
    /// Runs before every input. If this node has heard nobody for longer than graveyards last, its
    /// table may show members as alive that the others have long forgotten as dead. It drops them
    /// before it sends anything.
    pub(in crate::engine) fn wake(&mut self, now: Time) {
        if let Some(stall) = self.detector.stall(now, &self.shared.timers) {
            self.isolation.postpone(&self.shared, now);
            if self.has_observers() {
                self.detect(now, |detector, cx| detector.quarantine(cx, stall));
            }
        }
        let silence = now.since(self.shared.last_heard);
        if silence > silence_limit(&self.shared.config) {
            self.expect_successor(now);
        }
        if silence >= self.shared.config.limits.grave_ttl && !self.shared.peers.is_empty() {
            self.forget_stale_members(now);
        }
    }

    /// This node has stalled, is isolated, or misses half of the members. Another process may have
    /// replaced it.
    fn expect_successor(&mut self, now: Time) {
        self.shared.table.expect_successor(now + self.shared.config.period * YIELD_PERIODS);
    }

    /// Starts over as the only member, and joins again as a newcomer. The addresses of the others
    /// are still contacted.
    fn forget_stale_members(&mut self, now: Time) {
        let was_displaced = own_record(&self.shared.table).is_none();
        self.met_others = false;
        self.shared.last_heard = now;
        self.shared.outbox.clear();
        self.abandon_streams();
        self.spread.clear();
        self.shared.pings.clear();
        self.detect(now, FailureDetector::stop_judging);
        for id in self.shared.table.drop_stale_records(now) {
            LifeCycle::forget(self, id);
            self.member_forgotten(now, id);
        }
        match was_displaced {
            true => self.own_changed(now, OwnChange::Returned),
            false => self.broadcast(now, self.shared.table.own_id(), Priority::Urgent),
        }
        self.update_timers(now);
    }

    fn member_forgotten(&mut self, now: Time, id: MemberId) {
        self.view.accusations.drop_member(id);
        self.view.replacements.record_dropped(id);
        self.detect(now, |detector, cx| detector.follow_report(cx, id));
        self.events.push_back(Event::Forgotten(id));
    }

    /// Once per period: checks whether this node is isolated, and reports what has changed in its
    /// view.
    pub(in crate::engine) fn check_view(&mut self, now: Time) {
        let period = self.shared.config.period;
        self.shared.at(now).repeat_after(Timer::ViewCheck, period);
        isolation::schedule_check(&mut self.shared.at(now));

        self.check_isolation(now);
        if let Some(tunnel) = self.host_contact.count_period(&self.shared, now) {
            self.host_contact.ping_hosts(&mut self.shared.at(now), tunnel);
        }
        let (live, missing) = self.shared.independent_members();
        if missing >= live {
            self.expect_successor(now);
        }

        self.follow_confirmation(now);
        self.expire_parameter_difference(now);
        self.facts.members.expire(now, self.shared.config.missing_ttl);

        self.report_partitions(now, silence_limit(&self.shared.config));
        if self.detect(now, FailureDetector::watch_name_owner) {
            self.forget_stale_members(now);
        }

        // Older heartbeats are of no use: claims older than `check_age` are verified in any case.
        let lately = (self.shared.config.longest_period() * AGREEMENT_PERIODS)
            .max(self.shared.config.check_age);
        self.shared.heartbeats.forget_before(now - lately);
        self.view.strangers.expire(now, self.shared.config.exchange_interval);

        self.report_agreement(now);
        self.report_health(now);
        self.report_datagrams(now);

        self.detect(now, |detector, cx| detector.expire_loss_scores(cx));
        self.detect(now, FailureDetector::follow_reach);
        self.detect(now, |detector, cx| detector.follow_damping(cx));
        for id in self.view.recovery.end_due(now) {
            self.report(id, Event::RecoveryEnded);
        }

        self.outlive_ban(now);
        self.enforce_bans(now);
        self.follow_wills(now);
        self.follow_wall_clock(now);
        self.report_capacity_warnings();
    }

    fn check_isolation(&mut self, now: Time) {
        let (_, missing) = self.shared.independent_members();
        let cx = self.shared.at(now);
        let has_probed_in_vain = self.detector.has_probed_in_vain(&cx);
        let misses_others = || missing > 0 || self.reconnect.misses_seed(&cx);
        self.shared.isolated = self.isolation.is_isolated(&cx, has_probed_in_vain, misses_others);

        if self.shared.isolated {
            self.events.extend(self.isolation.report());
        } else {
            self.detect(now, FailureDetector::end_isolation);
        }
    }

    /// Forgets expired records.
    pub(in crate::engine) fn expire(&mut self, now: Time) {
        for id in self.shared.table.expiring(now) {
            if let Some(member) = self.member(id) {
                self.shared.lost.keep(member.without_record());
            }
        }
        let expired = self.shared.table.expire(now);
        for id in expired.forgotten {
            LifeCycle::forget(self, id);
            self.member_forgotten(now, id);
        }
        if let Some(change) = expired.own {
            self.own_changed(now, change);
        }
    }
}
