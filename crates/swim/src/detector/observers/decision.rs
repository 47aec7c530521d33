//! What follows a round of questions about a silent member: a pure function of the evidence and the
//! time.
//!
//! # Rules
//! D is the detection time.
//!
//! - A member is suspected only after D/2.
//!   - Why: A brief stall causes no gossip.
//!   - Test:
//!     `a_crashed_member_is_suspected_after_half_of_the_detection_time_and_failed_after_all_of_it`.
//!   - Note: `lost_ping.rs` computes that time.
//! - A member fails at once if two members see its port refuse.
//!   - Why: Its process is gone.
//!   - Test: `kill-first-noticed-by-a-non-observer`.
//! - A lone node needs refusals that go on for D.
//!   - Why: All firewalls may reload at once.
//!   - Test: `blast-radius-mass-kill`.
//!   - Note: Without fast crash detection, its verdict comes after about D plus three periods.

use std::time::Duration;

use headcount_state::{Reason, Time};

use crate::detector::timing::Timing;

/// The port of the member refuses streams, and no firewall explains that.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Refusal {
    pub(super) since: Time,
    pub(super) latest: Time,
    /// Until then the pings after the refusal may be answered.
    pub(super) pinged_until: Time,
    /// Enough of these pings were lost to rule out chance.
    pub(super) is_silent: bool,
    /// Another member saw the port refuse too.
    pub(super) is_witnessed: bool,
    /// A member that keeps the will objects: it would have seen the process end.
    pub(super) is_disputed: bool,
    /// This node has heard no member since, or the cluster has only two.
    pub(super) has_nobody_to_ask: bool,
}

/// Everything that the decision depends on, after a round in which nobody vouched.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Findings {
    pub(super) may_accuse: bool,
    /// Another member confirmed the silence.
    pub(super) is_confirmed: bool,
    /// The cluster has two members, so nobody can confirm anything.
    pub(super) is_pair: bool,
    pub(super) is_suspected: bool,
    pub(super) is_last_round: bool,
    pub(super) refusal: Option<Refusal>,
    /// From when the member may be suspected, and from when it may be declared failed.
    pub(super) suspect_at: Time,
    pub(super) fail_at: Time,
    /// How long another round would take.
    pub(super) round_time: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Decision {
    /// Decide again at this time, on the same answers.
    Wait(Time),
    /// Ask a few members again at this time.
    AskAgain(Time),
    /// Ask all members a period later, when this node may trust its view again.
    Postpone,
    /// Nobody answered: repeat the questions a period later.
    Insist,
    Drop,
    Suspect,
    Fail(Reason),
}

pub(super) fn decide(findings: &Findings, now: Time, timing: &Timing) -> Decision {
    let Findings { is_confirmed, is_last_round, refusal, suspect_at, fail_at, .. } = *findings;

    // A closed port need not wait for the detection time.
    if let Some(refusal) = refusal {
        if now < refusal.pinged_until {
            return Decision::Wait(refusal.pinged_until);
        }
        if refusal.is_silent && refusal.is_witnessed && !refusal.is_disputed {
            return Decision::Fail(Reason::Refused);
        }
        // If all firewalls reject for a moment, each node is alone with refusing ports. So the
        // refusals must go on.
        let is_current = now.since(refusal.latest) < timing.detection_time;
        if refusal.is_silent && refusal.has_nobody_to_ask && !is_confirmed && is_current {
            let lasting = refusal.since + timing.detection_time;
            return match refusal.latest >= lasting {
                true => Decision::Fail(Reason::Refused),
                false if now < lasting => Decision::AskAgain(lasting.min(now + timing.period)),
                false => Decision::AskAgain(now + timing.period),
            };
        }
    }

    // Silence proves nothing while the fault may be here. A suspicion that the cluster knows of
    // still needs an end.
    if !findings.may_accuse {
        return if findings.is_suspected { Decision::Postpone } else { Decision::Drop };
    }
    if !is_confirmed && !findings.is_pair {
        return Decision::Insist;
    }

    if is_last_round && now >= fail_at {
        let is_refused = refusal.is_some_and(|refusal| refusal.is_disputed);
        return Decision::Fail(if is_refused { Reason::Refused } else { Reason::Silent });
    }
    if is_last_round && fail_at <= now + findings.round_time {
        // An answer moved the deadline a little. That is worth no new round.
        return Decision::Wait(fail_at);
    }

    // A brief pause ends before the cluster hears of it.
    if now < suspect_at { Decision::AskAgain(suspect_at) } else { Decision::Suspect }
}

#[cfg(test)]
mod tests {
    use super::Decision::{AskAgain, Drop, Fail, Insist, Postpone, Suspect, Wait};
    use super::*;

    #[test]
    fn the_decision_follows_from_the_findings_and_the_time() {
        let (at, secs) = (|secs: u64| Time::from_millis(secs * 1_000), Duration::from_secs);
        let timing = Timing { period: secs(1), detection_time: secs(5) };
        let silent = Findings {
            may_accuse: true,
            is_confirmed: true,
            suspect_at: at(3),
            fail_at: at(6),
            round_time: secs(1),
            ..Findings::default()
        };
        let last = Findings { is_last_round: true, is_suspected: true, ..silent };
        let unconfirmed = Findings { is_confirmed: false, ..last };
        let suppressed = Findings { may_accuse: false, ..unconfirmed };
        let closed = Refusal { pinged_until: at(1), is_silent: true, ..Refusal::default() };
        let witnessed = Refusal { is_witnessed: true, ..closed };
        let disputed = Refusal { is_disputed: true, ..witnessed };
        let lone = Refusal { has_nobody_to_ask: true, ..closed };
        let with = |refusal, findings| Findings { refusal: Some(refusal), ..findings };
        for (findings, now, decision) in [
            (silent, 2, AskAgain(at(3))),
            (silent, 3, Suspect),
            (silent, 9, Suspect),
            (last, 4, Suspect),
            (last, 5, Wait(at(6))),
            (last, 6, Fail(Reason::Silent)),
            (unconfirmed, 9, Insist),
            (Findings { is_pair: true, ..unconfirmed }, 6, Fail(Reason::Silent)),
            (Findings { may_accuse: false, ..silent }, 9, Drop),
            (Findings { may_accuse: false, ..last }, 9, Postpone),
            (with(witnessed, silent), 0, Wait(at(1))),
            (with(witnessed, silent), 1, Fail(Reason::Refused)),
            (with(closed, silent), 1, AskAgain(at(3))),
            (with(disputed, silent), 1, AskAgain(at(3))),
            (with(disputed, last), 6, Fail(Reason::Refused)),
            (with(lone, unconfirmed), 1, AskAgain(at(2))),
            (with(Refusal { latest: at(5), ..lone }, suppressed), 5, Fail(Reason::Refused)),
            (with(Refusal { latest: at(2), ..lone }, suppressed), 5, AskAgain(at(6))),
            (with(lone, suppressed), 5, Postpone),
        ] {
            assert_eq!(decide(&findings, at(now), &timing), decision, "{findings:?} at {now} s");
        }
    }
}
