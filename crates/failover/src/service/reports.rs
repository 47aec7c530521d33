//! What the arbiter is told about the service, and what follows from its advice.

use std::time::Duration;

use headcount_lead::ledger::{Advice, Outlook, Report};
use headcount_lead::{Campaign, Token, lease_margin};
use headcount_state::Time;

use super::{CHECKS_FAILED, Demotion, Gauge, Role, Service};
use crate::action::{Action, Hook, Leader};
use crate::duty::Duty;
use crate::retry::Retry;

/// A report that a failover may depend on is repeated after this part of a lease.
const RETRY: u32 = 20;

/// Any other report is repeated after this time.
const CALM_RETRY: Duration = Duration::from_secs(1);

/// One report is under way at a time, so that no advice is older than the one before.
#[derive(Debug, Default)]
pub(super) struct Reports {
    pub(super) advice: Option<Advice>,
    /// The last report, without its age.
    sent: Option<Report>,
    /// When the one without an answer was sent.
    asked: Option<Time>,
    at: Time,
    pause_id: u64,
}

impl Reports {
    /// Reports again at once.
    pub(super) fn hurry(&mut self) {
        self.sent = None;
    }

    pub(super) fn has_told_handover(&self) -> bool {
        self.asked.is_none() && self.sent.as_ref().is_some_and(|report| report.hands_over)
    }
}

impl Service {
    /// Reports when that is due, or something has changed.
    pub(super) fn report(&mut self, now: Time) {
        let has_ended = self.stops.is_some() && matches!(self.role, Role::Candidate { .. });
        if self.reports.asked.is_some() || has_ended {
            return;
        }
        let acts = self.running.as_ref().is_some_and(|it| it.hook != Hook::Position(None));
        if let Some(advice) = &self.reports.advice
            && advice.is_paused == self.duty.is_paused()
            && !(advice.is_paused && acts)
        {
            self.reports.pause_id = advice.pause_id;
        }
        let mut report = self.describe(now);
        if self.reports.sent.as_ref() != Some(&report) || self.is_due(now, self.reports.at) {
            (self.reports.sent, self.reports.asked) = (Some(report.clone()), Some(now));
            report.age = self.gauge.last.map(|it| now.since(it.at)).unwrap_or_default();
            self.next.push_back(Action::Report(report));
        }
    }

    fn describe(&self, now: Time) -> Report {
        let mut report = Report::default();
        (report.term, report.lease) = (self.claim.candidate.term, self.rules.lease);
        report.rule.clone_from(&self.rules.replication);
        match self.role {
            Role::Candidate { stands_at } => {
                report.stands = now >= stands_at && self.is_fit && self.may_stand()
            }
            Role::Leader { token, is_promoted: true } => report.leads = Some(token),
            _ => {}
        }
        if let Some(measured) = self.gauge.last {
            report.position = Some(measured.position);
            report.is_founder = measured.is_primary && self.duty == Duty::New;
            report.sealed =
                self.vacancy().filter(|it| Some(*it) == self.gauge.round && !measured.is_primary);
        }
        report.hands_over = self.hands_over;
        report.is_active = self.duty == Duty::Active;
        (report.is_paused, report.pause_id) = (self.duty.is_paused(), self.reports.pause_id);
        report
    }

    /// The round of the vacant seat, if the service must be sealed for it.
    pub(super) fn vacancy(&self) -> Option<u64> {
        let Outlook::Vacant(round) = self.reports.advice.as_ref()?.outlook else { return None };
        let is_ready = self.duty == Duty::Active && self.demotion.is_done;
        (is_ready && self.rules.replication.is_some()).then_some(round)
    }

    /// The answer to the last report, or a text for the log.
    pub fn advised(&mut self, now: Time, advice: Result<Advice, String>) {
        let Some(asked) = self.reports.asked.take() else { return };
        self.listens_until = None;
        let has_positions = self.rules.replication.is_some();
        let advice = match advice {
            Ok(advice) => advice,
            Err(problem) => {
                self.reports.at =
                    now + if has_positions { self.rules.lease / RETRY } else { CALM_RETRY };
                // Otherwise claims are enough, as with agents and voters of the first release.
                if has_positions {
                    self.complain(now, "report", &format!("no answer about the group: {problem}"));
                }
                return;
            }
        };
        self.told.remove("report");
        self.reports.at = now + advice.report_in;
        self.change_duty(now, asked, &advice);
        self.release_unused_seat(now, &advice);
        if has_positions {
            // Gossip may name an earlier leader, which a sealed service must never follow.
            let leader = match &advice.outlook {
                Outlook::Held(member, token) => {
                    Some(Leader { member: member.clone(), token: *token })
                }
                _ => None,
            };
            self.hands_over &= leader.is_none();
            if leader != self.leader {
                (self.leader, self.follow) = (leader, Retry::default());
            }
        }
        self.reports.advice = Some(advice);
    }

    fn change_duty(&mut self, now: Time, asked: Time, advice: &Advice) {
        let pause = match self.role {
            Role::Leader { token, is_promoted: true } if advice.outlook == Outlook::Own(token) => {
                Some(Duty::Paused(Some((self.claim.candidate.term, token))))
            }
            Role::Candidate { .. } if self.seat.is_none() => Some(Duty::Paused(None)),
            // A promotion or a demotion is finished first.
            _ => None,
        };
        if let Some(pause) = pause.filter(|_| advice.is_paused) {
            (self.duty, self.seat) = (pause, None);
        } else if self.duty.is_paused() {
            self.resume(now, asked, advice);
        } else if advice.outlook != Outlook::New && !advice.is_next {
            self.duty = Duty::Active;
        }
    }

    /// No lease expires during a pause, so the voters' log would name a demoted service as the leader until the end.
    fn release_unused_seat(&mut self, now: Time, advice: &Advice) {
        let Outlook::Own(token) = advice.outlook else { return };
        // Another process of this member may hold the seat. `is_next` means that it was granted to this term.
        let is_own = self.ended == Some(token) || advice.is_next;
        let is_unused = self.duty == Duty::Paused(None) && self.demotion.is_done;
        if is_own && is_unused && self.releasing.is_none() {
            self.releasing = Some(now + self.rules.lease);
            self.next.push_back(Action::Release(token));
        }
    }

    fn resume(&mut self, now: Time, asked: Time, advice: &Advice) {
        self.told.remove("pause");
        self.next.push_back(Action::Say("the pause is over".to_owned()));
        let is_new = advice.outlook == Outlook::New && self.rules.replication.is_some();
        self.duty = if is_new { Duty::New } else { Duty::Active };
        (self.check_at, self.gauge) = (now, Gauge::default());
        match self.role {
            Role::Leader { token, .. } if !is_new => {
                let lease = self.rules.lease;
                let until = match advice.outlook == Outlook::Own(token) {
                    true if advice.resumes => asked + (lease - lease_margin(lease)),
                    true => self.campaign.deadline().unwrap_or(now),
                    false => now,
                };
                self.withdraw(now);
                self.campaign = Campaign::resume(self.claim.clone(), token, until.max(now));
                self.failed_checks = 0;
                self.note_seat();
            }
            // Anything may have been done to the service.
            _ => {
                self.withdraw(now);
                // The seat of the old term may have been released during the pause.
                self.claim.candidate.term = self.claim.candidate.term.wrapping_add(1);
                self.campaign = Campaign::new(self.claim.clone());
                self.role = Role::Candidate { stands_at: now };
                (self.demotion, self.followed) = (Demotion::default(), Token(0));
                self.failed_checks = CHECKS_FAILED;
            }
        }
    }
}
