//! The problems of a whole cluster: a likely partition, and no member that serves.

use super::ProblemKind;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_health::MissingCause;
use headcount_state::{Serving, Status};
use headcount_swim::{ClusterHealth, HealthLevel, Member};

use crate::base::listing::Listing;
use crate::diagnosis::{Part, Problem, Remedy};

/// The remedy for a member that has fallen silent together with others. If both sides of a
/// partition forgot each other's members, both would be healthy, and nothing would report the split
/// any more.
pub(super) fn silent_together() -> Remedy {
    Remedy::from("several members fell silent together, so check for a network partition first; if")
        + restart_or_forget()
}

fn restart_or_forget() -> Remedy {
    Remedy::from(" they are really dead, restart them or run ") + Part::command("forget --all-down")
}

/// The verdicts of one partition are at most this many detection times apart.
const VERDICT_GAP_MAX: u32 = 4;

/// A message names at most this many zones.
const ZONES_MAX: usize = 3;

/// Whether a partition is likely. `lost_together` of the missing members fell silent together.
pub(crate) fn is_cut_off(health: &ClusterHealth, lost_together: usize) -> bool {
    lost_together.min(health.missing) >= 2 || health.cause == Some(MissingCause::CutOff)
}

/// A likely partition, as the node at `address` sees it.
pub(super) fn of_partition(
    health: &ClusterHealth,
    lost_together: usize,
    listing: &Listing,
    address: SocketAddr,
) -> Option<Problem> {
    if !is_cut_off(health, lost_together) {
        return None;
    }
    // That number follows the returns only once per period.
    let lost_together = lost_together.min(health.missing);
    if lost_together < 2 {
        let finding = "members do not answer this node, and no other member confirms their failure";
        return Some(cut_off(finding, address));
    }
    let zones = match lost_zones(listing).as_slice() {
        [] => String::new(),
        [zone] => format!(", and zone {zone} is gone or cut off"),
        zones if zones.len() > ZONES_MAX => {
            format!(", and {} zones are gone or cut off", zones.len())
        }
        zones => format!(", and the zones {} are gone or cut off", zones.join(", ")),
    };
    Some(cut_off(&format!("{lost_together} members fell silent together{zones}"), address))
}

/// The problem of a likely partition, for which `finding` is the evidence.
fn cut_off(finding: &str, address: SocketAddr) -> Problem {
    let remedy = Remedy::from("check the network first: on a host that reaches all members, ")
        + Part::command("view --census").at_node(address)
        + " (with the cluster's keys, if any) finds silent members that still run. If"
        + restart_or_forget();
    ProblemKind::CutOff.public(format!("{finding}: probably a network partition"), remedy)
}

/// The zones that have failed members and no live member.
fn lost_zones(listing: &Listing) -> Vec<&str> {
    let failed = listing.iter().filter(|member| member.status() == Status::Failed);
    let mut zones = BTreeSet::new();
    zones.extend(failed.map(Member::zone).filter(|zone| !zone.is_empty()));
    for member in listing.recorded.live() {
        zones.remove(member.zone());
    }
    zones.into_iter().collect()
}

/// Whether a failed member may be behind a partition that has silenced at least two hosts. Unlike
/// the problem `cut_off`, this also holds for a small part of the cluster, and at a node that has
/// started since.
pub(super) fn fell_silent_with_others(
    member: &Member,
    listing: &Listing,
    detection_time: Duration,
) -> bool {
    let missing = &listing.missing;
    let gap = detection_time * VERDICT_GAP_MAX;
    missing.may_run(member) && missing.silent_hosts(member.since() - gap..=member.since() + gap) > 1
}

/// No live member serves, or is about to.
///
/// A minority stays quiet while a missing server may still run. If the servers are really dead, all
/// survivors have a critical health level, which raises its own alert.
pub(super) fn of_serving(health: &ClusterHealth, listing: &Listing) -> Option<Problem> {
    let Listing { recorded: members, missing, .. } = listing;
    let mut draining = 0;
    for member in members.live() {
        match member.serving() {
            Serving::Serving | Serving::Starting => return None,
            state => draining += usize::from(state == Serving::Draining),
        }
    }
    let silent = || missing.members().iter().filter(|member| missing.may_run(member));
    let is_minority =
        health.level >= HealthLevel::Critical && members.live_len() <= silent().count();
    if is_minority && silent().any(|member| member.serving() == Serving::Serving) {
        return None;
    }
    let not_serving = members.live_len() - draining;
    let message = format!("no member takes work: {draining} draining, {not_serving} not serving");
    let remedy = match draining {
        0 => Remedy::from("repair the services of the members"),
        _ => {
            let undrain = Part::command("undrain").needs_agent(", as with ", "");
            Remedy::from("end the drain of a member") + undrain.or_method("set_serving")
        }
    };
    Some(ProblemKind::NoneServing.public(message, remedy))
}
