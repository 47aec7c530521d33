//! `--fail-open`: which members to list if the local agent may be the one that is cut off, or if
//! none serves.
//!
//! Evidence drops a member at once: it has left, its serving state says so, or its crash is proven.
//! Silence does not, because the far side of a partition is silent too. A silent member that stays
//! listed is *held*.
//!
//! - A listed member that leaves, drains, restarts as `starting`, fails its check, or is proven
//!   dead is dropped at once. The exception is a [restart of most agents](super::restarts).
//! - A member that is unreachable, or has failed without proof, is normally dropped at once too. It
//!   is held for up to one detection time while another member is suspect, or while the agent hears
//!   few of its peers.
//! - While more than half of the matching members are suspect, unreachable or failed, such a member
//!   is held for longer. It is dropped two detection times after that outage ends, or after ten
//!   minutes.
//!
//! `watch` logs held members. A held member that returns stays listed throughout its recovery.
//!
//! In a partition, members fail one by one. So once most members are silent, those that failed
//! within the last two detection times return to the file.
//!
//! A refused connection alone is no proof of a crash, because it may come from a firewall. If no
//! member serves, the file lists the live members whose check fails, but never those that are
//! draining or starting. `--allow-empty` and `--status` turn the default of failing open off.

use std::collections::BTreeMap;
use std::time::Duration;

use headcount::view::{MemberView, View};
use tokio::time::Instant;

use super::selection::{FORGOTTEN, Selection};
use crate::assessment::{State, is_peer, is_refused};
use crate::filter::is_serving;

pub(super) const HOLD_MAX: Duration = Duration::from_secs(600);

/// Members fail one by one when a partition begins, and return one by one when it heals. Either may
/// take this many detection times.
const SPREAD_FACTOR: u32 = 2;

/// A connected agent hears at least half of its peers within a detection time, or half of this many
/// in a large cluster.
const PEERS_IN_CONTACT: usize = 6;

/// What the agent knows in addition to its view.
pub(super) struct AgentInfo {
    pub(super) detection_time: Duration,
    pub(super) proven_dead: Vec<String>,
    /// The agent hears none of several peers, which is an outage however many sessions it has.
    pub(super) is_alone: bool,
}

/// The names of the members that are listed although they do not serve.
#[derive(Default)]
pub(super) struct Exceptions {
    pub(super) held: Vec<String>,
    pub(super) failing: Vec<String>,
}

#[derive(Default)]
pub(super) struct FailOpen {
    /// The listed members, and since when each is held. `None` before the first view.
    listed: Option<BTreeMap<String, Option<Instant>>>,
    outage: Option<Outage>,
    /// The generation of each member that is proven dead. An agent loses its proofs when it
    /// restarts.
    proven_dead: BTreeMap<String, u64>,
}

/// A time in which more than half of the members are silent.
#[derive(Clone, Copy)]
struct Outage {
    seen_at: Instant,
    /// The same for all members. If their holds ended one by one, the file would be left with the
    /// last member.
    hold_until: Instant,
}

impl FailOpen {
    /// Reduces a selection of all matching members that have not left to those that the file lists.
    pub(super) fn narrow(
        &mut self,
        selection: &mut Selection,
        agent_info: &AgentInfo,
        now: Instant,
    ) -> Exceptions {
        let Selection { view, members, .. } = selection;
        let is_proven = |member: &&MemberView| {
            agent_info.proven_dead.contains(&member.name)
                || self.proven_dead.get(&member.name) == Some(&member.generation)
        };
        let down = members.values().map(|member| &member.view).filter(|member| is_down(member));
        self.proven_dead =
            down.filter(is_proven).map(|it| (it.name.clone(), it.generation)).collect();
        let spread_s = (agent_info.detection_time * SPREAD_FACTOR).as_secs_f64();
        // Members that are long gone say nothing about the network now.
        members.retain(|name, member| {
            let member = &member.view;
            // A crash soon after other crashes gets no proof, but the host refuses connections. So
            // may a firewall. Such a member therefore counts in the first view, and until a
            // partition would have been detected.
            let has_crashed = is_refused(member) && self.listed.is_some();
            let recent_s = if has_crashed { spread_s } else { HOLD_MAX.as_secs_f64() };
            let is_recent = member.status != FORGOTTEN && member.since_s < recent_s;
            let is_listed = self.listed.as_ref().is_some_and(|listed| listed.contains_key(name));
            !is_down(member) || (!self.proven_dead.contains_key(name) && (is_recent || is_listed))
        });
        let pool: Vec<_> = members.values().map(|member| &member.view).collect();
        let is_outage = self.holds_for_outage(&pool, agent_info, now);
        let none_serves = !pool.iter().any(|it| !is_down(it) && is_serving(it));
        let may_be_cut_off = may_be_cut_off(view, agent_info.detection_time);

        let mut listed = BTreeMap::new();
        let mut exceptions = Exceptions::default();
        for member in pool {
            let is_failing = member.serving == "not_serving";
            if member.serving != "serving" && !(is_failing && none_serves) {
                continue;
            }
            let name = member.name.clone();
            if !is_down(member) && !member.unreachable && !member.recovering {
                exceptions.failing.extend(is_failing.then(|| name.clone()));
                listed.insert(name, None);
                continue;
            }
            // No outage of the network hides a session from its own agent.
            if agent_info.is_alone && is_down(member) && !is_peer(member, view) {
                continue;
            }
            let held_since = match self.listed.as_ref().map(|listed| listed.get(&name)) {
                Some(Some(held_since)) => *held_since,
                // A `watch` that starts during an outage assumes that the member was listed before.
                None if is_outage => None,
                // The member was dropped just before the outage was detected.
                Some(None) if is_outage && is_down(member) && member.since_s < spread_s => None,
                _ => continue,
            };
            let since = held_since.unwrap_or(now);
            let is_held = match is_silent(member) {
                true => may_be_cut_off && now < since + agent_info.detection_time,
                false => held_since.is_some() && now < since + HOLD_MAX,
            };
            if is_outage || is_held {
                exceptions.held.push(name.clone());
                listed.insert(name, Some(since));
            }
        }
        members.retain(|name, _| listed.contains_key(name));
        self.listed = Some(listed);
        exceptions
    }

    /// Records whether most members are silent. Returns whether that outage keeps them listed.
    fn holds_for_outage(
        &mut self,
        pool: &[&MemberView],
        &AgentInfo { detection_time, is_alone, .. }: &AgentInfo,
        now: Instant,
    ) -> bool {
        self.outage.take_if(|outage| now >= outage.seen_at + detection_time * SPREAD_FACTOR);
        if is_alone || 2 * pool.iter().filter(|member| is_silent(member)).count() > pool.len() {
            // A restart of `watch` does not extend the hold.
            let down = pool.iter().filter(|member| self.listed.is_none() && is_down(member));
            let ages = down.filter_map(|member| Duration::try_from_secs_f64(member.since_s).ok());
            let left = HOLD_MAX.saturating_sub(ages.min().unwrap_or_default());
            let hold_until = self.outage.map_or(now + left, |outage| outage.hold_until);
            self.outage = Some(Outage { seen_at: now, hold_until });
        }
        self.outage.is_some_and(|outage| now < outage.hold_until)
    }
}

/// Whether further failures may follow. A small side of a partition fails the other side in rounds,
/// and between two rounds no member is suspect. But the agent has not heard the remaining members
/// either.
fn may_be_cut_off(view: &View, detection_time: Duration) -> bool {
    // The first verdict can come a period, or a fifth of the detection time, early.
    let lately_s = detection_time.as_secs_f64() * 0.8;
    let heard = view.contacts.iter().filter(|contact| contact.heard_s < lately_s).count();
    2 * heard < view.live.saturating_sub(1).min(PEERS_IN_CONTACT)
        || view.members.iter().any(|member| State::of(member) == State::Suspect)
}

fn is_down(member: &MemberView) -> bool {
    member.status == FORGOTTEN || State::of(member) == State::Down
}

fn is_silent(member: &MemberView) -> bool {
    is_down(member) || member.unreachable || State::of(member) == State::Suspect
}

#[cfg(test)]
mod tests {
    use headcount::view::{AccusationView, ContactView};

    use super::*;
    use crate::show::summary::tests::{member, view};
    use crate::watch::selection::Selector;

    fn member_in_state(name: char, state: char) -> MemberView {
        let with = |status| MemberView { since_s: 0.0, ..member(&name.to_string(), status) };
        let serving =
            |serving: &str, status| MemberView { serving: serving.into(), ..with(status) };
        match state {
            '+' | 'Q' => with("alive"),
            '?' => with("suspect"),
            'F' | 'K' | 'X' => with("failed"),
            '9' => MemberView { since_s: 540.0, ..with("failed") },
            'P' => {
                let reason = Some("refused".to_owned());
                let refused =
                    AccusationView { by: None, reason, last_ack_s: None, confirmed_by: Vec::new() };
                MemberView { since_s: 20.0, accusation: Some(refused), ..with("failed") }
            }
            'O' => MemberView { since_s: 3_600.0, ..with("failed") },
            'U' => MemberView { unreachable: true, ..with("alive") },
            'R' => MemberView { recovering: true, ..with("alive") },
            'L' => with("left"),
            'D' => serving("draining", "alive"),
            'd' => serving("draining", "failed"),
            'S' => serving("starting", "alive"),
            'C' => serving("not_serving", "alive"),
            'c' => serving("not_serving", "failed"),
            _ => unreachable!("{state}"),
        }
    }

    /// Each step is `SECOND STATES LISTED`, with one state for each of the members a, b, c and so
    /// on. The detection time is 5 s. The agent has proof for `K`, and has forgotten `X`. The ports
    /// of `P` are closed. `Q` is alive, but the agent has not heard it for 5 s.
    fn assert_steps(steps: &str) {
        let (mut fail_open, start) = (FailOpen::default(), Instant::now());
        let selector = Selector { fails_open: true, ..Selector::default() };
        for step in steps.split(", ") {
            let words: Vec<_> = step.split(' ').collect();
            let states = || ('a'..).zip(words[1].chars());
            let members = |is_forgotten| {
                let states = states().filter(move |it| (it.1 == 'X') == is_forgotten);
                states.map(|(name, state)| member_in_state(name, state)).collect::<Vec<_>>()
            };
            let live = states()
                .filter(|(name, state)| State::of(&member_in_state(*name, *state)).is_live());
            let contacts = Vec::from_iter(live.map(|(name, state)| {
                let heard_s = if state == 'Q' { 5.0 } else { 1.0 };
                ContactView { name: name.into(), heard_s, load: None, warning: 0, link: None }
            }));
            let view = View { live: contacts.len() + 1, contacts, ..view(members(false)) };
            let mut selection = selector.select(view, members(true).iter());
            let proven_dead = states().filter(|it| it.1 == 'K').map(|it| it.0.into()).collect();
            let agent_info =
                AgentInfo { detection_time: Duration::from_secs(5), proven_dead, is_alone: false };
            let now = start + Duration::from_secs(words[0].parse().unwrap());
            fail_open.narrow(&mut selection, &agent_info, now);
            let listed: String = selection.members.into_keys().collect();
            assert_eq!(listed, words[2].replace('-', ""), "at {step} of {steps}");
        }
    }

    /// Steps that show the same, every 5 s between two times.
    fn stays(from_s: u64, to_s: u64, shown: &str) -> String {
        let steps: Vec<_> = (from_s..=to_s).step_by(5).map(|s| format!("{s} {shown}")).collect();
        steps.join(", ")
    }

    #[test]
    fn evidence_drops_a_member_at_once() {
        assert_steps("0 ++++++ abcdef, 1 +LDSCK a");
        assert_steps("0 ++++ abcd, 1 KKK+ d");
        assert_steps("0 +++D abc, 1 FFFd abc, 2 KFFd bc");
    }

    #[test]
    fn a_proof_that_the_agent_has_lost_counts_until_the_member_returns() {
        assert_steps("0 +++++ abcde, 1 KKK++ de, 2 FFF++ de, 3 FFFF+ e");
        assert_steps("0 + a, 1 K -, 2 + a, 3 F a");
    }

    #[test]
    fn a_member_with_closed_ports_stops_counting_unless_it_is_held() {
        assert_steps("0 +++ abc, 1 F++ bc, 21 PF+ c");
        assert_steps("0 +++ abc, 1 FF+ abc, 21 PP+ abc");
        assert_steps("0 PP+ abc, 1 PP+ abc");
    }

    #[test]
    fn silent_members_are_held_while_they_are_more_than_half() {
        assert_steps("0 + a, 1 F a");
        assert_steps("0 ++ ab, 1 FU ab");
        assert_steps("0 ++ ab, 1 F+ b");
        assert_steps("0 +++ abc, 1 F?+ abc, 9 FF+ abc");
        assert_steps("0 +++ abc, 1 U++ bc");
        assert_steps("0 ++++ abcd, 1 FUX+ abcd");
        assert_steps("0 ++++ abcd, 1 FF++ cd");
    }

    #[test]
    fn a_dropped_member_returns_only_if_it_failed_just_before_the_others() {
        assert_steps("0 ++++ abcd, 1 F+++ bcd, 2 F??+ abcd");
        assert_steps("0 ++++ abcd, 1 F+++ bcd, 541 9FF+ bcd");
    }

    #[test]
    fn members_that_are_gone_do_not_count() {
        assert_steps("0 +++OOOX abc, 1 F++OOOX bc");
        assert_steps("0 ++LLKK ab, 1 FFLLKK ab");
    }

    #[test]
    fn a_drop_waits_one_detection_time_while_another_member_is_suspect() {
        assert_steps("0 ++++ abcd, 1 F?++ abcd, 5 F?++ abcd, 6 F?++ bcd");
        assert_steps("0 ++++ abcd, 1 F?++ abcd, 2 F+++ bcd");
    }

    #[test]
    fn a_drop_waits_one_detection_time_while_the_agent_hears_few_peers() {
        assert_steps("0 ++++ abcd, 5 FFQQ abcd, 6 FF?? abcd, 20 FFFF abcd");
        assert_steps("0 ++++ abcd, 5 FFQQ abcd, 10 FFQQ cd");
        assert_steps("0 ++++ abcd, 5 F++Q bcd");
    }

    #[test]
    fn held_members_stay_while_a_partition_heals_and_through_their_recovery() {
        assert_steps(
            "0 ++++ abcd, 1 FFFF abcd, 2 RFFF abcd, 3 +RFF abcd, 11 +++R abcd, 30 +++R abcd",
        );
        assert_steps("0 ++++ abcd, 1 FFFF abcd, 2 ++FF abcd, 11 ++FF ab");
        assert_steps("0 ++ ab, 1 R+ b");
    }

    #[test]
    fn a_real_loss_is_accepted_after_ten_minutes_for_all_members_at_once() {
        let held = stays(5, 600, "FFF+ abcd");
        assert_steps(&format!("0 ++++ abcd, 1 F??+ abcd, {held}, 601 999+ d, 602 999+ d"));
    }

    #[test]
    fn a_restarted_watcher_continues_a_hold() {
        assert_steps("0 FFF+O abcd");
        assert_steps("0 F?++ bcd");
        assert_steps(&format!("{}, 60 999+ d", stays(0, 55, "999+ abcd")));
    }

    #[test]
    fn live_members_with_a_failing_check_are_listed_if_none_serves() {
        assert_steps("0 C a");
        assert_steps("0 CCC+ d, 1 CCCC abcd, 2 CCCc abc, 3 C+Cc b");
        assert_steps("0 CDSL a, 1 DDSL -");
        assert_steps("0 CCC abc, 1 ccC abc");
    }
}
