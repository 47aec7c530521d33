//! Events as sentences, for logs and people: what happened, and what to do about it.

use std::fmt;
use std::time::Duration;

use headcount_health::{Basis, ClusterHealth, HealthLevel};
use headcount_state::{Evidence, Reason, rough_duration};

use super::Event;
use crate::member::Member;

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.member() {
            Some(member) => self.about_member(f, member),
            None => self.about_cluster(f),
        }
    }
}

impl Event {
    fn about_member(&self, f: &mut fmt::Formatter<'_>, member: &Member) -> fmt::Result {
        let (name, address, port) = (member.name(), member.address(), member.address().port());
        match self {
            Event::Joined(_) => write!(f, "{name} joined at {address}"),
            Event::Updated(_) if !member.is_live() => {
                write!(f, "{name} lists itself as {}", member.status())
            }
            Event::Updated(_) => {
                let serving = member.serving().as_str().replace('_', " ");
                write!(f, "{name} was updated: {serving}, at {address}")?;
                if !member.zone().is_empty() {
                    write!(f, ", zone {}", member.zone())?;
                }
                let mut tags = member.tags().iter();
                tags.try_for_each(|(key, value)| write!(f, ", {key}={value}"))
            }
            Event::Suspected(_) => write!(f, "{name} is suspect{}", Cause(member)),
            Event::Refuted(_) => write!(f, "{name} refuted the suspicion"),
            Event::Failed(_) => write!(f, "{name} failed{}", Cause(member)),
            Event::Recovered(_) => write!(f, "{name} is back after a failure"),
            Event::Restarted(_) => write!(f, "{name} restarted as a new process at {address}"),
            Event::NameTaken { from, .. } => write!(
                f,
                "the process at {address} took the name {name} from the one at {from}; if both run, \
                 rename one of them"
            ),
            Event::NameWanted { by, .. } => write!(
                f,
                "another process at {by} has the name {name} and waits for it; if both run, stop or \
                 rename one of them"
            ),
            Event::Displaced(_) => write!(
                f,
                "the live process at {address} has this node's name {name}; if both run, stop or \
                 rename one of them"
            ),
            Event::RecoveryEnded(_) if member.damped_until().is_some() => {
                write!(f, "{name} has failed repeatedly, so it is damped and takes no work yet")
            }
            Event::RecoveryEnded(_) => write!(f, "{name} is stable again and may receive work"),
            Event::Unreachable(_) => write!(f, "this node cannot reach {name}"),
            Event::Reachable(_) => write!(f, "this node reaches {name} again"),
            Event::ReachabilityChanged(_) => match member.unreachable_from().len() {
                0 => write!(f, "all members reach {name} again"),
                1 => write!(f, "1 member cannot reach {name}"),
                count => write!(f, "{count} members cannot reach {name}"),
            },
            Event::Left(_) => write!(f, "{name} left"),
            Event::Degrading { warning, .. } => {
                write!(f, "{name} is degrading: early warning {warning} %")
            }
            Event::Steady(_) => write!(f, "{name} is no longer degrading"),
            Event::DatagramsLost { outgoing: true, .. } => write!(
                f,
                "UDP from this node to {name} gets lost, and TCP arrives; open port {port} for UDP there"
            ),
            Event::DatagramsLost { .. } => write!(
                f,
                "UDP from {name} to this node gets lost, and TCP arrives; open the ports of both for UDP, \
                 and use one family of addresses"
            ),
            Event::DatagramsPass(_) => write!(f, "UDP passes between this node and {name} again"),
            Event::StillHeard { from, .. } => write!(
                f,
                "{name} failed, but still sends from {from}: either it is waiting to rejoin, or \
                 nobody can reach it at {address}"
            ),
            _ => write!(f, "{}: {name}", self.name()),
        }
    }

    fn about_cluster(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Snapshot(members) => {
                write!(f, "{} members, {} of them live", members.len(), members.live_len())
            }
            Event::Gap { missed, members } => {
                write!(f, "{missed} events missed; {} members are live", members.live_len())
            }
            Event::Forgotten(id) => write!(f, "the record of the dead member {id} was dropped"),
            Event::Missing(name) => write!(f, "{name} is missing after an earlier failure"),
            Event::Removed(name) => write!(f, "{name} is no longer listed"),
            Event::CutOff { lost, of } => {
                write!(f, "{lost} of {of} members were lost at once: probably a network partition")
            }
            // One member may have been paused.
            Event::Healed { returned: 1, .. } => {
                f.write_str("a lost member is back, and has not restarted")
            }
            Event::Healed { returned, missing } => {
                let lost = returned + missing;
                write!(f, "the partition healed: {returned} of {lost} lost members are back")
            }
            Event::HealthChanged { from, health } => {
                let ClusterHealth { level, present, missing, .. } = health;
                let of = present + missing;
                write!(
                    f,
                    "cluster health went from {from} to {level}: {present} of {of} members are up"
                )?;
                match *level < HealthLevel::of(*present, of) {
                    true => {
                        f.write_str("; members that are replaced or may be restarting do not count")
                    }
                    false => Ok(()),
                }
            }
            Event::ParametersChanged { detector, detection_time, period, by } => {
                write!(
                    f,
                    "cluster parameters: detector {}, detection time {detection_time:?}, period {period:?}",
                    detector.as_str()
                )?;
                by.as_ref().map_or(Ok(()), |by| write!(f, ", changed by {by}"))
            }
            Event::Agreed { heard } => {
                write!(f, "{heard} of {heard} recently contacted peers have the same view")
            }
            Event::Diverged { agree, heard } => {
                write!(f, "{agree} of {heard} recently contacted peers have the same view")
            }
            Event::QuorumChanged { verdict, quorum } => {
                let (heard, of) = (quorum.heard, quorum.of);
                let counted = match quorum.basis {
                    Basis::Voters => "voters heard",
                    Basis::ExpectedSize => "expected members heard",
                    Basis::Learned => "known members are up",
                };
                write!(f, "quorum: {}, {heard} of {of} {counted}", verdict.as_str())?;
                match quorum.excess {
                    0 => Ok(()),
                    excess => write!(
                        f,
                        "; {excess} more members than expected: let some leave, or restart all nodes with a \
                         larger expected size"
                    ),
                }
            }
            Event::Census(census) => write!(
                f,
                "census: {} members agree, {} differ, {} are silent",
                census.agree, census.differ, census.silent
            ),
            _ => self.about_this_node(f),
        }
    }

    fn about_this_node(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Event::Isolated => f.write_str("this node has no contact with any other member; check its network"),
            Event::Reconnected => f.write_str("this node is in contact with other members again"),
            Event::DoubtChanged { doubt: Some(doubt) } => write!(f, "this node is in doubt: {doubt}"),
            Event::DoubtChanged { doubt: None } => f.write_str("this node is no longer in doubt"),
            Event::Returned => f.write_str("this node is a member again"),
            Event::Evicted => f.write_str(
                "an operator evicted this node; it can rejoin when the eviction expires",
            ),
            Event::ClockDiffers { by, behind } => {
                let side = if *behind { "behind" } else { "ahead of" };
                write!(
                    f,
                    "this node's clock is {} {side} those of its peers; correct the one that is wrong",
                    rough_duration(*by)
                )
            }
            Event::LargeDatagramsLost { bytes } => write!(
                f,
                "datagrams of up to {bytes} bytes get lost, and small ones arrive; correct the MTU of the \
                 network, or choose a smaller datagram budget"
            ),
            Event::WillUsed => f.write_str(
                "fast crash detection wrongly declared this node dead, and stays off for it until it restarts; if a \
                 proxy carries the traffic between members, set --will off",
            ),
Event::NotReached { address } => write!(
                f,
                "no member reaches this node at {address}, although it receives their packets; advertise \
                 another address, or open the port in the firewall"
            ),
            Event::BackingOff { reason, wait } => write!(
                f,
                "this node was declared failed ({reason}); it rejoins once its links have been good for \
                 {:.0} s: check its network and its machine",
                wait.as_secs_f64()
            ),
            Event::Seed { address, result: Ok(members) } => {
                write!(f, "joined through {address}: {members} members known")
            }
            Event::Seed { address, result: Err(error) } => {
                write!(f, "did not join through {address}: {error}")
            }
            Event::Departed { acknowledged } => {
                write!(f, "{acknowledged} peers acknowledged that this node left")
            }
            Event::NearlyFull { what, len, bound } => {
                write!(f, "nearly full: {what}, {len} of {bound}")
            }
            _ => f.write_str(self.name()),
        }
    }
}

/// Why a member is suspect or failed, after a colon. Empty if nobody said.
struct Cause<'a>(&'a Member);

impl fmt::Display for Cause<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0.evidence() {
            None => Ok(()),
            Some(Evidence { reason: Reason::Refused, .. }) if self.0.is_session() => {
                f.write_str(": its session expired, or its agent is gone")
            }
            Some(Evidence { reason: Reason::Refused, .. }) => f.write_str(": its process is gone"),
            Some(Evidence { reason: Reason::Link, .. }) => f.write_str(": its link loses too much"),
            Some(Evidence { last_ack_age: Duration::ZERO, .. }) => f.write_str(": it is silent"),
            Some(Evidence { last_ack_age, .. }) => {
                write!(f, ": silent for {:.1} s", last_ack_age.as_secs_f64())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_quorum_has_voters_only_if_they_are_configured() {
        for basis in [Basis::Voters, Basis::ExpectedSize, Basis::Learned] {
            let quorum = headcount_health::QuorumCount::lost(basis, 3);
            let text = Event::QuorumChanged { verdict: quorum.verdict(Default::default()), quorum }
                .to_string();
            assert_eq!(text.contains("voters"), basis == Basis::Voters, "{text}");
        }
    }

    #[test]
    fn a_wrong_clock_is_told_in_a_fitting_unit() {
        let text = Event::ClockDiffers { by: Duration::from_secs(730 * 24 * 3_600), behind: true }
            .to_string();
        assert!(text.starts_with("this node's clock is 730 days behind"), "{text}");
    }
}
