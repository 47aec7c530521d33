//! What is wrong at a node or in its cluster, as far as the node can tell, and what to do about it.

use super::ProblemKind;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use headcount_heartbeat::LinkCondition;
use headcount_state::{MemberId, Name, Reason, Standing, Status, Time, rough_duration};
use headcount_swim::{ClusterHealth, Member, Members};

use crate::base::listing::Listing;
use crate::base::stats::{Condition, Part};
use crate::base::text;
use crate::diagnosis::seeds::SeedProblems;
use crate::diagnosis::{Part as RemedyPart, Problem, Remedy, cluster};
use crate::presence::quorum::{Basis, Quorum};

/// At most this many members are named one by one.
const MEMBERS_MAX: usize = 16;

/// Fewer lost pings do not show that a link keeps losing packets.
const LOST_PINGS_MIN: f32 = 3.0;

/// Names that have quotes or blanks around them, probably by accident. They stay as they are,
/// because other members know them so.
pub(crate) fn of_names(cluster: &str, member: &str) -> Vec<Problem> {
    let names = [("cluster", cluster, "all members"), ("member", member, "it")];
    let quoted = names.into_iter().filter(|(_, name, _)| text::clean(name) != *name);
    let problem = |(what, name, who)| {
        let clean = text::clean(name);
        let message =
            format!("the name of this {what} is {name:?}, with quotes or blanks around it");
        let remedy = format!("if that is an accident, restart {who} with {clean:?}");
        ProblemKind::QuotedName.public(message, remedy)
    };
    quoted.map(problem).collect()
}

/// The members whose processes seem to run, by their addresses.
type ByAddress<'a> = BTreeMap<SocketAddr, Vec<&'a Name>>;

/// What a node knows when it is asked for its problems.
pub(crate) struct Diagnosis<'a> {
    pub(crate) name: &'a Name,
    pub(crate) tcp_only: bool,
    pub(crate) condition: Condition,
    pub(crate) members: &'a Members,
    pub(crate) seeds: &'a SeedProblems,
    /// What the parts of the node report.
    pub(crate) reported: &'a [Problem],
    pub(crate) parts: &'a [Part],
    /// `None` until voters have had the time to answer.
    pub(crate) quorum: Option<Quorum>,
    /// The milliseconds that are left, and the reason, of this node's own ban.
    pub(crate) ban: Option<(u64, String)>,
    /// Has the missing members.
    pub(crate) listing: &'a Listing,
    /// When the rejoin back-off of this node ends, if its link stays as it is.
    pub(crate) rejoins_at: Option<Time>,
    pub(crate) address: SocketAddr,
    pub(crate) health: ClusterHealth,
    /// How many of the missing members fell silent together, if they are enough for a partition.
    pub(crate) lost_together: usize,
    /// Sorted by id.
    pub(crate) lossy_links: &'a [(MemberId, LinkCondition)],
    /// Includes the growth of an adaptive period.
    pub(crate) detection_time: Duration,
    pub(crate) now: Time,
}

impl Diagnosis<'_> {
    pub(crate) fn problems(&self) -> Vec<Problem> {
        self.listing.iter().for_each(|member| text::spare(member.name().as_str()));

        let mut problems = Vec::new();
        problems.extend(self.of_process());
        problems.extend(self.of_standing());
        let is_joining = !self.condition.ready && self.condition.standing == Standing::Member;
        problems.extend(self.seeds.list(is_joining, self.reported));
        problems.extend(self.of_host());

        if self.condition.ready {
            let Diagnosis { health, lost_together, listing, address, .. } = *self;
            problems.extend(cluster::of_partition(&health, lost_together, listing, address));
            problems.extend(cluster::of_serving(&health, listing));
        }
        problems.extend_from_slice(self.reported);
        problems.extend(self.parts.iter().filter_map(of_table));
        if let Some(quorum) = self.quorum.as_ref().filter(|_| self.condition.ready) {
            problems.extend(self.of_voters(quorum));
            problems.extend(of_quorum(quorum));
        }

        let at = self.members_by_address();
        // Live members come first, and then the latest failures.
        let mut members: Vec<&Member> = self.members.iter().collect();
        members.sort_by_key(|member| (!member.is_live()).then(|| Reverse(member.since())));
        let listed = members.into_iter().filter_map(|member| {
            let problem = of_shared_address(member, &at).or_else(|| self.of_damped(member));
            problem
                .map(|it| it.about(member.name()))
                .or_else(|| self.of_member(member, &at))
                .or_else(|| self.of_flapping(member))
                .or_else(|| self.of_lossy_link(member))
        });
        let listed: Vec<Problem> = listed.collect();

        let more = (listed.len() + self.listing.expired_len()).saturating_sub(MEMBERS_MAX);
        // Replaced members come last, so that they crowd out no other member.
        let (replaced, listed): (Vec<_>, Vec<_>) =
            listed.into_iter().partition(|problem| !problem.replaced_by.is_empty());
        let named = listed.into_iter().chain(self.of_missing(false, &at));
        let named = named.chain(replaced).chain(self.of_missing(true, &at));
        problems.extend(named.take(MEMBERS_MAX));

        if more > 0 {
            problems.push(self.of_more_members(more, &problems));
        }
        problems
    }

    /// Sums up the members that have no problem among `named`.
    fn of_more_members(&self, more: usize, named: &[Problem]) -> Problem {
        let replaced = self.listing.replaced().map(|(old, new)| (old.to_string(), new.to_string()));
        let mut replaced_by = BTreeMap::from_iter(replaced);
        for name in named.iter().flat_map(|problem| problem.replaced_by.keys()) {
            replaced_by.remove(name);
        }
        let message = match replaced_by.len() {
            0 => format!("{more} more members have problems"),
            count => format!("{more} more members have problems, including {count} replaced"),
        };
        let remedy = Remedy::from(RemedyPart::command("members")) + " lists them";
        ProblemKind::MoreMembers.public(message, remedy).replacing(replaced_by)
    }

    fn of_process(&self) -> Option<Problem> {
        let Condition { running, stalled, last_tick, .. } = self.condition;
        if !running {
            return Some(
                ProblemKind::Stopped.public("the node has stopped", "restart its process"),
            );
        }
        stalled.then(|| {
            let message = format!("the protocol has not run for {:.1} s", last_tick.as_secs_f64());
            let remedy = "do not block the async runtime, and give the process more CPU time";
            ProblemKind::Stalled.public(message, remedy)
        })
    }

    fn of_standing(&self) -> Option<Problem> {
        let owner = self.members.get(self.name.as_str()).map(|owner| owner.address());
        let name = self.name;
        match self.condition.standing {
            Standing::Displaced { .. } => {
                let owner = owner.map_or_else(String::new, |address| format!(" at {address}"));
                let message = format!("another live process{owner} has the name {name}");
                Some(
                    ProblemKind::Displaced
                        .public(message, "if both run, stop or rename one of them"),
                )
            }
            Standing::Evicted => {
                let (left_ms, why) = self.ban.clone().unwrap_or_default();
                let left = rough_duration(Duration::from_millis(left_ms));
                let why = if why.is_empty() { why } else { format!(" ({why})") };
                let message = format!("an operator evicted this node for another {left}{why}");
                let remedy = Remedy::from(RemedyPart::command("unban").operand(name.as_str()))
                    + " lets it return";
                Some(ProblemKind::Evicted.public(message, remedy))
            }
            Standing::BackingOff if !self.condition.not_reached => {
                let left = rough_duration(self.rejoins_at.unwrap_or(self.now).since(self.now));
                let message = format!(
                    "this node was declared failed because its link loses packets; if the link stays as it is, it rejoins in {left}"
                );
                let remedy = "it rejoins once its links are good, so check its network and the load of its machine";
                Some(ProblemKind::BackingOff.public(message, remedy))
            }
            _ => None,
        }
    }

    fn of_host(&self) -> Vec<Problem> {
        let Condition { not_reached, isolated, late, clock_difference_ms, .. } = self.condition;
        let mut problems = Vec::new();

        if not_reached {
            let own = self.members.get(self.name.as_str()).map(|own| own.address().to_string());
            let message = format!(
                "no member reaches this node at its address {}, although it receives their packets",
                own.unwrap_or_default()
            );
            let protocols = if self.tcp_only { "TCP" } else { "UDP and TCP" };
            let remedy = format!("advertise another address, or open the port for {protocols}");
            problems.push(ProblemKind::NotReached.public(message, remedy));
        }
        let own = self.members.get(self.name.as_str()).filter(|_| !not_reached);
        problems.extend(own.and_then(|own| of_own_address(own, self.members)));

        if isolated {
            let message = "this node has no contact with any other member";
            problems.push(ProblemKind::Isolated.public(message, "check its network"));
        }

        if late {
            let remedy = "give it or its machine more CPU time";
            problems.push(ProblemKind::Late.public("this process wakes up late", remedy));
        }

        if self.condition.loses_large_datagrams {
            let message = "large datagrams get lost and small ones arrive";
            let remedy = "correct the MTU of the network, or start the agents with a lower --datagram-budget, such as 1200 for an MTU of 1280";
            problems.push(ProblemKind::Mtu.public(message, remedy));
        }

        if clock_difference_ms != 0 {
            let side = if clock_difference_ms > 0 { "behind" } else { "ahead of" };
            let by = rough_duration(Duration::from_millis(clock_difference_ms.unsigned_abs()));
            let message = format!("the clock of this node is {by} {side} those of its peers");
            problems.push(ProblemKind::Clock.public(message, "correct the one that is wrong"));
        }

        problems
    }

    /// Configured voters that match no member.
    fn of_voters(&self, quorum: &Quorum) -> impl Iterator<Item = Problem> {
        let unknown = quorum
            .silent()
            .iter()
            .filter(|voter| quorum.basis() == Basis::Voters && self.listing.get(voter).is_none());
        unknown.take(MEMBERS_MAX).map(|voter| {
            let mut names = self.members.iter().map(|member| member.name().as_str());
            let remedy = match names.find(|name| is_same_host(name, voter)) {
                Some(name) => format!("if it is the member {name:?}, write exactly that name"),
                None => "start it, or correct its name".to_owned(),
            };
            let message = format!("the voter {voter:?} matches no member");
            let remedy = format!("{remedy} in the voters of all members");
            ProblemKind::UnknownVoter.public(message, remedy)
        })
    }

    fn members_by_address(&self) -> ByAddress<'_> {
        let mut names = ByAddress::new();
        for member in self.members.iter().filter(|member| seems_to_run(member)) {
            names.entry(member.address()).or_default().push(member.name());
        }
        names
    }

    fn of_damped(&self, member: &Member) -> Option<Problem> {
        let left = rough_duration(member.damped_until()?.since(self.now));
        let message = format!(
            "it has failed repeatedly, so it is damped and takes no work for another {left}"
        );
        let remedy = "find out why it stalls or loses its network; on an agent, `headcount undrain` \
                      ends the damping";
        Some(ProblemKind::Damped.public(message, remedy))
    }

    fn of_flapping(&self, member: &Member) -> Option<Problem> {
        let message = "it has failed and returned at least four times, and is not damped";
        let remedy = "check its network and the load of its machine";
        member
            .is_flapping(self.now)
            .then(|| ProblemKind::Flapping.public(message, remedy).about(member.name()))
    }

    fn of_lossy_link(&self, member: &Member) -> Option<Problem> {
        let place = self.lossy_links.binary_search_by_key(&member.id(), |(id, _)| *id).ok()?;
        let message = describe_loss(self.lossy_links[place].1)?;
        let remedy = "check the network and the load of both hosts, starting with the host that has the most lossy links";
        member
            .is_live()
            .then(|| ProblemKind::LossyLink.public(message, remedy).about(member.name()))
    }

    fn of_member(&self, member: &Member, at: &ByAddress<'_>) -> Option<Problem> {
        if member.name() == self.name {
            // A node that has lost its name reports that as its standing.
            let is_owner = self.condition.standing == Standing::Member;
            return of_namesake(member, "this node's").filter(|_| is_owner);
        }
        let problem = match member.status() {
            Status::Failed => self.of_failed(member, at),
            Status::Alive | Status::Suspect => of_live(member, self.members, self.tcp_only)?,
            _ => return None,
        };
        Some(problem.about(member.name()))
    }

    /// Members that failed so long ago that their records are gone: either the replaced ones or the
    /// others.
    fn of_missing(&self, are_replaced: bool, at: &ByAddress<'_>) -> impl Iterator<Item = Problem> {
        let missing = &self.listing.missing;
        let gone = self.listing.expired();
        let gone = gone.filter(move |it| missing.successor_of(it.id()).is_some() == are_replaced);
        gone.map(|it| {
            let mut problem = self.of_failed(it, at).about(it.name());
            ProblemKind::Missing.as_str().clone_into(&mut problem.kind);
            problem
        })
    }

    fn of_failed(&self, member: &Member, at: &ByAddress<'_>) -> Problem {
        let (name, address) = (member.name(), member.address());
        let ago = rough_duration(self.now.since(member.since()));
        let forget = RemedyPart::command("forget").operand(name.as_str());

        if let Some(host) = member.heard_from() {
            let message = format!(
                "failed {ago} ago, but still sends from {host}: nobody reaches it at {address}, or its links are bad"
            );
            return ProblemKind::FailedButHeard
                .public(message, "`headcount doctor` there tells which");
        }

        if let Some(successor) = self.listing.missing.successor_of(member.id()) {
            let message = format!("failed {ago} ago: replaced by {successor} at {address}");
            let remedy = Remedy::from(forget) + " removes it from the list";
            let replaced_by = BTreeMap::from([(name.to_string(), successor.to_string())]);
            return ProblemKind::Failed.public(message, remedy).replacing(replaced_by);
        }

        if let Some(occupant) = at.get(&address).and_then(|names| names.first()) {
            let message = format!("failed {ago} ago: another process answers at {address}");
            let restart =
                format!("{occupant} has its address now: restart {name} at another address, or ");
            let remedy = Remedy::from(restart) + forget + format!(" if {occupant} has replaced it");
            return ProblemKind::Failed.public(message, remedy);
        }

        let (why, remedy) = match member.evidence().map(|evidence| evidence.reason) {
            Some(Reason::Refused) if member.is_session() => {
                ("its session expired, or its agent is gone".to_owned(), "renew the session")
            }
            Some(Reason::Refused) => ("its process is gone".to_owned(), "restart it"),
            Some(Reason::Link) => ("its link loses too much".to_owned(), "check its network"),
            _ => (format!("nothing answers at {address}"), "check its machine and its network"),
        };
        let remedy =
            match cluster::fell_silent_with_others(member, self.listing, self.detection_time) {
                true => cluster::silent_together(),
                false => Remedy::from(remedy) + ", or " + forget + " if it does not return",
            };
        ProblemKind::Failed.public(format!("failed {ago} ago: {why}"), remedy)
    }
}

/// Some members report that they cannot reach `own`, which is this node.
pub(crate) fn of_own_address(own: &Member, members: &Members) -> Option<Problem> {
    let who = reporters(own, members)?;
    let message = format!("{who} not reach this node at its advertised address {}", own.address());
    let remedy = "--advertise an address on a network that all members share, or check the routes and firewalls \
                  between the hosts";
    Some(ProblemKind::PartiallyReachable.public(message, remedy))
}

/// `None` if the figures show no lasting loss. They start afresh when a slow link recovers, while
/// its loss score stays.
fn describe_loss(LinkCondition { loss, samples, .. }: LinkCondition) -> Option<String> {
    let lost = (loss * samples as f32).round();
    (lost >= LOST_PINGS_MIN).then(|| {
        format!("the link to it keeps losing packets: {lost:.0} of the last {samples} pings were lost or late")
    })
}

fn seems_to_run(member: &Member) -> bool {
    member.is_live() || member.heard_from().is_some()
}

fn of_shared_address(member: &Member, at: &ByAddress<'_>) -> Option<Problem> {
    let (address, names) = at.get_key_value(&member.address()).filter(|_| seems_to_run(member))?;
    let other = names.iter().find(|name| **name != member.name())?;
    let message = format!(
        "it has the same address as {other}, {address}, so another process answers there for some members"
    );
    Some(ProblemKind::SharedAddress.public(message, "give each host an address of its own"))
}

/// Whether two names differ only in case, in quotes, or in the domain that one of them lacks.
fn is_same_host(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|name| format!("{}.", text::clean(name).to_lowercase()));
    one.starts_with(&other) || other.starts_with(&one)
}

fn of_quorum(quorum: &Quorum) -> Option<Problem> {
    if quorum.basis() == Basis::Learned || quorum.is_majority() {
        return None;
    }
    let (heard, of, need) = (quorum.heard(), quorum.of(), quorum.need());
    let (message, remedy) = match quorum.excess() {
        0 => (
            format!("this node has no quorum: it reaches {heard} of {of} voters and needs {need}"),
            "start the others, and check the network to them",
        ),
        excess => (
            format!("no node has a quorum: the cluster exceeds its expected size by {excess}"),
            "let members leave, or restart all with a larger expected size",
        ),
    };
    Some(ProblemKind::NoQuorum.public(message, remedy))
}

/// The member table is as full as [`Event::NearlyFull`](crate::Event::NearlyFull) reports it. The
/// other parts are queues, which empty by themselves.
fn of_table(&Part { name, len, bound, .. }: &Part) -> Option<Problem> {
    (name == "records" && len * 10 >= bound.saturating_mul(7)).then(|| {
        let message = format!("the member table holds {len} of at most {bound} records");
        let remedy = "let restarted members keep their names, or shorten --tombstone-ttl";
        ProblemKind::TableFull.public(message, remedy)
    })
}

/// The problem of a TCP-only node with a member that answers streams and no datagrams.
pub(crate) fn no_datagrams_over_tcp(member: &Member) -> Problem {
    let message = "it accepts streams, but does not answer the pings of this TCP-only node";
    let remedy = "start all members with --tcp-only, and upgrade those that are behind a proxy";
    ProblemKind::NoDatagrams.public(message, remedy).about(member.name())
}

fn of_namesake(member: &Member, whose: &str) -> Option<Problem> {
    let message = format!("a process at {} has {whose} name and waits for it", member.namesake()?);
    let remedy = "if both run, stop that process, or rename it";
    Some(ProblemKind::NameConflict.public(message, remedy))
}

fn of_live(member: &Member, members: &Members, tcp_only: bool) -> Option<Problem> {
    let port = member.address().port();
    if let Some(problem) = of_namesake(member, "the same") {
        return Some(problem);
    }
    if member.is_unreachable() {
        let message = "this node cannot reach it, and the cluster has not declared it failed";
        let remedy = "check its machine, and the network between the two";
        return Some(ProblemKind::Unreachable.public(message, remedy));
    }
    if member.has_lost_datagrams() && tcp_only {
        return Some(no_datagrams_over_tcp(member));
    }
    if member.has_lost_datagrams() {
        let message = "no UDP passes between it and this node, and TCP does";
        let remedy = format!(
            "open port {port} for UDP in both directions, and use one family of addresses; \
             if one of the two was restored from a snapshot of a virtual machine, restart it"
        );
        return Some(ProblemKind::NoDatagrams.public(message, remedy));
    }
    let message = format!("{} not reach it, though others do", reporters(member, members)?);
    let remedy = "check the routes and firewalls between these hosts";
    Some(ProblemKind::PartiallyReachable.public(message, remedy))
}

/// The members that cannot reach `member`, as the subject of a sentence. `None` if there are none.
fn reporters(member: &Member, members: &Members) -> Option<String> {
    let reporters = member.unreachable_from();
    let first = reporters.iter().filter_map(|id| Some(members.shared(*id)?.name())).min()?;
    Some(match reporters.len() {
        1 => format!("the member {first} does"),
        count => format!("{count} members, such as {first}, do"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use headcount_state::Instance;
    use headcount_swim::SeedError;

    use crate::diagnosis::seeds::slow_seed;
    use crate::driver::publisher::tests::engine;

    fn condition() -> Condition {
        Condition {
            running: true,
            last_tick: Duration::ZERO,
            stalled: false,
            ready: true,
            standing: Standing::Member,
            local_health: 0,
            period: Duration::from_secs(1),
            isolated: false,
            warning: 0,
            not_reached: false,
            late: false,
            loses_large_datagrams: false,
            clock_difference_ms: 0,
        }
    }

    /// The kinds and texts of the problems in this condition.
    fn problems(condition: Condition, seeds: &SeedProblems) -> Vec<Problem> {
        let members = engine().snapshot(Time::ZERO);
        let name = Name::new("a").expect("a name");
        let ban = Some((u64::MAX, "too slow".to_owned()));
        let (listing, now) = (&Listing::new(members.clone(), Default::default()), Time::ZERO);
        let (reported, parts, quorum) = (&[][..], &[][..], None);
        Diagnosis {
            reported,
            parts,
            quorum,
            name: &name,
            tcp_only: false,
            condition,
            members: &members,
            seeds,
            ban,
            listing,
            rejoins_at: None,
            address: ([127, 0, 0, 1], 7).into(),
            health: engine().cluster_health(),
            lost_together: 0,
            lossy_links: &[],
            detection_time: Duration::from_secs(5),
            now,
        }
        .problems()
    }

    #[test]
    fn each_condition_is_reported_as_one_problem_with_a_remedy() {
        let (none, by) = (SeedProblems::default(), Instance::from_u64(1).expect("not zero"));
        let standing = |standing| Condition { standing, ready: false, ..condition() };
        let cases = [
            (Condition { running: false, ..condition() }, "stopped", "restart"),
            (Condition { stalled: true, ..condition() }, "stalled", "CPU time"),
            (standing(Standing::Displaced { by }), "displaced", "at 127.0.0.1:7 has the name a"),
            (standing(Standing::Evicted), "evicted", "(too slow)"),
            (standing(Standing::BackingOff), "backing_off", "links"),
            (Condition { not_reached: true, ..condition() }, "not_reached", "127.0.0.1:7"),
            (Condition { isolated: true, ..condition() }, "isolated", "network"),
            (Condition { late: true, ..condition() }, "late", "CPU time"),
            (Condition { loses_large_datagrams: true, ..condition() }, "mtu", "MTU"),
            (Condition { clock_difference_ms: 90_000, ..condition() }, "clock", "90 s behind"),
            (
                Condition { clock_difference_ms: -730 * 86_400_000, ..condition() },
                "clock",
                "730 days ahead",
            ),
        ];
        for (condition, kind, text) in cases {
            let found = problems(condition, &none);
            assert_eq!(found.len(), 1, "{found:?}");
            assert!(found[0].kind == kind && found[0].text.contains(text), "{found:?}");
            assert!(found[0].remedy.is_some(), "{found:?}");
        }
        assert_eq!(problems(condition(), &none), []);
    }

    #[test]
    fn names_with_quotes_or_blanks_are_reported_with_the_clean_form() {
        assert_eq!(of_names("the shop", "o'neill"), []);
        let texts: Vec<String> =
            of_names(" shop", "\"a\"").iter().map(Problem::to_string).collect();
        assert!(texts[0].contains("\" shop\"") && texts[0].ends_with("with \"shop\""), "{texts:?}");
        assert!(texts[1].ends_with("restart it with \"a\""), "{texts:?}");
    }

    #[test]
    fn only_the_names_of_seeds_matter_once_the_node_has_joined() {
        let seed: SocketAddr = "127.0.0.1:9".parse().expect("an address");
        let seeds = SeedProblems {
            failing: [(seed, (SeedError::Refused, None))].into(),
            unresolved: vec![slow_seed("x:1")],
            ..SeedProblems::default()
        };
        let found = problems(Condition { ready: false, ..condition() }, &seeds);
        let kinds: Vec<&str> = found.iter().map(|problem| problem.kind.as_str()).collect();
        assert_eq!(kinds, ["seed_refused", "seed_unresolved"]);
        assert_eq!(found[0].about.as_deref(), Some("127.0.0.1:9"));
        let remedy = found[0].remedy.as_deref().expect("a remedy");
        assert!(
            remedy.starts_with("check the address, or start the seed; if no other"),
            "{remedy}"
        );
        assert_eq!(problems(condition(), &seeds), found[1..]);
    }

    #[test]
    fn a_link_is_called_lossy_only_if_its_figures_show_it() {
        let text =
            |loss, samples| describe_loss(LinkCondition { loss, samples, ..Default::default() });
        assert_eq!([text(0.0, 1), text(0.5, 4)], [None, None]);
        assert!(text(0.3, 10).is_some_and(|it| it.contains("3 of the last 10")));
    }
}
