//! Turns what the trackers of the view notice into events.

use std::net::IpAddr;
use std::time::Duration;

use headcount_health::Agreement;
use headcount_state::{Attributes, Change, ChangeKind, Life, MemberId, Status, Time, Version};
use headcount_wire::{Hello, Target};

use crate::detector::records::link::DatagramPath;
use crate::engine::Engine;
use crate::event::Event;
use crate::lifecycle::Part;
use crate::member::Member;
use crate::shared::hosts::is_other_host;
use crate::view::partition::IsolationEnd;

/// The verdicts against this node that it has refuted. Gossip repeats each of them.
#[derive(Debug, Default)]
pub(in crate::engine) struct RefutedVerdicts {
    /// The life and the incarnation of the latest verdict.
    latest: Option<(Life, u32)>,
    is_new: bool,
}

impl RefutedVerdicts {
    pub(in crate::engine) fn add(&mut self, verdict: Version) {
        let verdict = (verdict.life(), verdict.incarnation());
        if self.latest.is_none_or(|latest| verdict > latest) {
            self.is_new = true;
            self.latest = Some(verdict);
        }
    }
}

impl Engine {
    /// Asks every live member for its view id. [`Event::Census`] reports the answers. Does nothing
    /// if a census is under way.
    pub fn take_census(&mut self, now: Time) {
        self.wake(now);
        self.view.census.begin(&mut self.shared.at(now));
    }

    /// Whether this node has refuted a verdict that it has failed, since the last call.
    pub fn take_refuted_failure(&mut self) -> bool {
        std::mem::take(&mut self.refuted_verdicts.is_new)
    }

    /// Reports each partition when it begins and when it heals.
    pub(in crate::engine) fn report_partitions(&mut self, now: Time, quiet: Duration) {
        let live = self.shared.table.live_len();
        if let Some(lost) = self.view.losses.review(&self.shared, now) {
            self.events.push_back(Event::CutOff { lost, of: live + lost });
        }
        self.shared.lost.expire(now, self.shared.config.missing_ttl);
        let healed = self.shared.lost.take_healed(now, quiet);
        let missing = self.shared.lost.len() + self.detector.silent_members();
        let reached = self.view.isolation_end.take_returned(now, quiet);
        if let Some((returned, missing)) = healed.or(reached.map(|returned| (returned, missing))) {
            self.view.isolation_end = IsolationEnd::default();
            self.events.push_back(Event::Healed { returned, missing });
        }
    }

    pub(in crate::engine) fn report_capacity_warnings(&mut self) {
        for part in self.occupancy() {
            let Part { name, len, bound } = part;
            if self.view.capacity_warnings.becomes_full(part) {
                self.events.push_back(Event::NearlyFull { what: name, len, bound });
            }
        }
    }

    pub(in crate::engine) fn report_agreement(&mut self, now: Time) {
        let agreement @ Agreement { agree, heard, .. } = self.agreement(now);
        if self.view.agreement.has_changed(agreement) {
            self.events.push_back(match agreement.is_complete() {
                true => Event::Agreed { heard },
                false => Event::Diverged { agree, heard },
            });
        }
    }

    pub(in crate::engine) fn report_health(&mut self, now: Time) {
        let usual_strain = self.detector.usual_strain(now, self.shared.config.detection_time);
        self.update_replacements(now);
        let current = self.current_health_level(now);
        if let Some(from) = self.view.health.follow(&self.shared, now, current, usual_strain) {
            self.events.push_back(Event::HealthChanged { from, health: self.cluster_health() });
        }
        let own_warning = self.own_warning(now);
        for (id, warning) in self.view.health.newly_degrading(&self.shared.at(now), own_warning) {
            self.report(id, |member| Event::Degrading { member, warning });
        }
        for id in self.view.health.newly_steady(&self.shared.at(now)) {
            self.events.extend(self.member(id).filter(Member::is_live).map(Event::Steady));
        }
    }

    pub(in crate::engine) fn report_datagrams(&mut self, now: Time) {
        let lately = now - self.shared.config.detection_time * 2;
        for (id, datagrams) in self.detector.changed_datagrams(lately) {
            let Some(member) = self.member(id).filter(Member::is_live) else { continue };
            self.events.push_back(match datagrams {
                DatagramPath::Open => Event::DatagramsPass(member),
                DatagramPath::OutgoingLost => Event::DatagramsLost { member, outgoing: true },
                DatagramPath::IncomingLost => Event::DatagramsLost { member, outgoing: false },
            });
        }
    }

    /// A datagram came from a process that is no live member here.
    pub(in crate::engine) fn hear_stranger(&mut self, now: Time, sender: Target, from: IpAddr) {
        if sender.id == self.shared.own.id {
            self.hear_namesake(now, sender, from);
        } else if self.view.strangers.hear_failed(&self.shared.at(now), sender, from) {
            self.report(sender.id, |member| Event::StillHeard { member, from });
        }
    }

    pub(in crate::engine) fn hear_namesake(&mut self, now: Time, sender: Target, by: IpAddr) {
        if self.view.strangers.hear_namesake(&self.shared.at(now), sender, by) {
            self.report(sender.id, |member| Event::NameWanted { member, by });
        }
    }

    pub(in crate::engine) fn compare_clocks(&mut self, now: Time, peer: MemberId, hello: &Hello) {
        let attributes = hello.own.as_ref().and_then(|own| own.attributes.as_ref());
        if attributes.is_none_or(|attributes| is_other_host(&self.shared.table, attributes)) {
            self.view.wall_clock.compare(&self.shared.at(now), peer, hello.unix_ms);
            self.report_clock();
        }
    }

    /// Once per period.
    pub(in crate::engine) fn follow_wall_clock(&mut self, now: Time) {
        if let Some(unix_ms) = self.view.wall_clock.follow(&mut self.shared.at(now)) {
            self.shared.table.set_unix_millis(now, unix_ms);
        }
        self.report_clock();
    }

    fn report_clock(&mut self) {
        if let Some(ahead) = self.view.wall_clock.take_new_difference() {
            let by = Duration::from_millis(ahead.unsigned_abs());
            self.events.push_back(Event::ClockDiffers { by, behind: ahead > 0 });
        }
    }

    /// Reports what the kind of a change does not tell. The member had `status` and `attributes`
    /// before.
    pub(in crate::engine) fn report_further_change(
        &mut self,
        change: Change,
        status: Status,
        attributes: &Attributes,
    ) {
        let Change { id, kind } = change;
        let Some(record) = self.shared.table.get(id) else { return };

        let has_left = |status| matches!(status, Status::Left | Status::Evicted);
        match kind {
            ChangeKind::Suspected | ChangeKind::Refuted | ChangeKind::Renewed => {
                // A new generation publishes the same values under a new version.
                let version = record.attributes.version;
                if version != attributes.version
                    && **record.attributes != (Attributes { version, ..attributes.clone() })
                {
                    self.report(id, Event::Updated);
                }
            }
            ChangeKind::DeadUpdated if id == self.shared.own.id => self.report_own_record(),
            ChangeKind::DeadUpdated => match (has_left(status), has_left(record.claim.status())) {
                (false, true) => self.report(id, Event::Left),
                // Peers remember an old leave as closed, so that status is no evidence of a
                // failure.
                (true, false) if record.claim.status() == Status::Closed => {
                    self.report(id, Event::Left)
                }
                (true, false) => self.report(id, Event::Failed),
                _ => {}
            },
            _ => {}
        }
    }

    /// Reports a change of this node's status or attributes. Applications take `Failed` and `Left`
    /// to be about a peer, so the event is always `Updated`.
    pub(in crate::engine) fn report_own_record(&mut self) {
        self.report(self.shared.table.own_id(), Event::Updated);
    }

    /// Emits an event about a member, if the table has it.
    pub(in crate::engine) fn report(&mut self, id: MemberId, event: impl FnOnce(Member) -> Event) {
        self.events.extend(self.member(id).map(event));
    }
}
