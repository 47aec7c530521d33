//! Why a node cannot join its cluster, and what to do about it.

use super::ProblemKind;
use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};

use headcount_swim::SeedError;
use headcount_wire::RefuseCode;

use crate::base::text::{DEFAULT_PORT, ambiguity};
use crate::diagnosis::Problem;
use crate::transport::cause::Cause;
use crate::transport::connection::KeyMismatch;
use crate::transport::lookup::{SeedNames, port_as_host};

/// The remedies with which the text of a [`SeedError`] may end. Some of these texts come from the
/// seed itself.
const ENDINGS: [&str; 8] = [
    "check the address, or start the seed",
    "use another member as a seed",
    "use the member's gossip port, not its HTTP port",
    "use the same --cluster",
    "join through another",
    "correct the clock that is wrong",
    KeyMismatch::SAME_IDS,
    KeyMismatch::OTHER_IDS,
];

/// A node cannot tell dead seeds from a partition, so only an operator may let it run alone.
const RUN_ALONE: &str = "if no other member is left, run this node alone: remove all seeds from its options and its ticket, and restart it";

/// Why a node has not joined its cluster: the state of its seeds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct SeedProblems {
    /// The latest error of each seed.
    pub(crate) failing: BTreeMap<SocketAddr, (SeedError, Option<Cause>)>,
    /// The port that this node advertises, unless the system has picked it.
    pub(crate) own_port: Option<u16>,
    /// The loopback address to which this node is bound, if any.
    pub(crate) loopback: Option<SocketAddr>,
    pub(crate) names: SeedNames,
    /// Those of the names that also list this node. It can run alone once they list no other host.
    pub(crate) own_names: SeedNames,
    /// Names that do not resolve.
    pub(crate) unresolved: Vec<Problem>,
    /// All seeds are this node itself.
    pub(crate) only_self: bool,
    /// The seeds that are pass-through load balancers, and so lead only to this node.
    pub(crate) pass_through: Vec<SocketAddr>,
    /// The sources have listed no seed, and the node has no others.
    pub(crate) none_listed: bool,
    /// The members that this node sees, and the larger number that a new cluster waits for.
    pub(crate) too_few: Option<(usize, usize)>,
}

impl SeedProblems {
    /// A node that has joined needs no seed that answers. A wrong name matters at its next start.
    /// `reported` has the errors of the sources.
    pub(super) fn list(&self, is_joining: bool, reported: &[Problem]) -> Vec<Problem> {
        let is_empty =
            self.none_listed && reported.iter().all(|it| !ProblemKind::SeedSource.matches(it));
        let mut failing = Vec::from_iter(
            self.failing.iter().map(|(seed, (error, cause))| self.of_seed(*seed, error, *cause)),
        );
        // Without its DNS name, the node would not find the hosts that start later.
        let has_other_remedy = self.failing.iter().any(|(seed, (error, _))| {
            self.confined_to(*seed, error).is_some() || self.own_names.host_of(*seed).is_some()
        });
        let may_run_alone = failing.iter().all(is_down) && !has_other_remedy;
        if let Some(last) = failing.pop_if(|_| may_run_alone) {
            let remedy = format!("{}; {RUN_ALONE}", last.remedy.as_deref().unwrap_or_default());
            failing.push(last.with_remedy(remedy).without_secrets());
        }
        let of_join = failing
            .into_iter()
            .chain(self.only_self.then(seed_is_itself))
            .chain(self.pass_through.iter().copied().map(pass_through_seed))
            .chain(is_empty.then(no_seed_listed))
            .chain(self.too_few.map(too_few_members));
        of_join.filter(|_| is_joining).chain(self.unresolved.iter().cloned()).collect()
    }

    /// This node's loopback address, if that explains the error.
    fn confined_to(&self, seed: SocketAddr, error: &SeedError) -> Option<SocketAddr> {
        let is_on_this_host =
            || seed.ip().to_canonical().is_loopback() || UdpSocket::bind((seed.ip(), 0)).is_ok();
        self.loopback.filter(|_| matches!(error, SeedError::Unreachable(_)) && !is_on_this_host())
    }

    /// The problem of one address of a seed.
    pub(crate) fn of_seed(
        &self,
        seed: SocketAddr,
        error: &SeedError,
        cause: Option<Cause>,
    ) -> Problem {
        if let Some(bound) = self.confined_to(seed, error) {
            let message = format!(
                "this node is bound to the loopback address {bound}, from which it reaches no other host"
            );
            let remedy = "give --bind an IP address that other hosts reach; /etc/hosts often maps a host's own name to loopback";
            return ProblemKind::SeedSilent.public(message, remedy).about(seed);
        }
        let problem = self.with_port_hint(failing_seed(seed, error, cause), seed, error);
        let (Some(name), Some(kind), true) =
            (self.own_names.host_of(seed), ProblemKind::of(&problem), is_down(&problem))
        else {
            return problem;
        };
        let message = format!("{}; the seed {name} lists this address", problem.message);
        let remedy = format!(
            "if that host is dead, remove it from the DNS name {name}; otherwise {}",
            problem.remedy.as_deref().unwrap_or_default()
        );
        kind.public(message, remedy).about(seed)
    }

    /// The original text of a seed is not available, so any seed on the default port may lack its
    /// port.
    fn with_port_hint(&self, problem: Problem, seed: SocketAddr, error: &SeedError) -> Problem {
        let may_lack_port = *error == SeedError::Refused && seed.port() == DEFAULT_PORT;
        let Some(port) = self.own_port.filter(|port| may_lack_port && *port != DEFAULT_PORT) else {
            return problem;
        };
        let remedy = format!(
            "a seed without a port means port {DEFAULT_PORT}, so if the seed listens on port {port} like this node, write \
             {}; otherwise {}",
            SocketAddr::new(seed.ip(), port),
            problem.remedy.as_deref().unwrap_or_default()
        );
        problem.with_remedy(remedy).without_secrets()
    }
}

fn is_down(problem: &Problem) -> bool {
    matches!(ProblemKind::of(problem), Some(ProblemKind::SeedRefused | ProblemKind::SeedSilent))
}

fn failing_seed(seed: SocketAddr, error: &SeedError, cause: Option<Cause>) -> Problem {
    let kind = match error {
        SeedError::Refused => ProblemKind::SeedRefused,
        SeedError::NoCommonKey(_) => ProblemKind::SeedWithoutCommonKey,
        SeedError::Foreign(_) => ProblemKind::SeedForeign,
        SeedError::Rejected { .. } | SeedError::Parameters(_) => ProblemKind::SeedRejects,
        _ => ProblemKind::SeedSilent,
    };
    let text = error.to_string();
    let split = |ending| Some((text.strip_suffix(ending)?.strip_suffix("; ")?, ending));
    let (message, remedy) =
        ENDINGS.into_iter().find_map(split).unwrap_or_else(|| (&text, remedy(error, cause)));
    kind.public(message, remedy).about(seed)
}

/// The remedy for an error whose text has none.
fn remedy(error: &SeedError, cause: Option<Cause>) -> &'static str {
    match error {
        SeedError::Unreachable(_) if cause == Some(Cause::SentNothing) => {
            "check that this is a member's gossip port, and that the member is not frozen"
        }
        SeedError::Unreachable(_) if cause == Some(Cause::ClosedEarly) => {
            "check that this is a member's gossip port, and that a proxy there has a running member behind it"
        }
        SeedError::Unreachable(_) if cause == Some(Cause::NotFinished) => {
            "check the load of the seed, and the MTU of the network, which may drop large packets"
        }
        SeedError::Unreachable(_) if cause == Some(Cause::TooSlow) => {
            "the next attempt resumes the transfer; check the bandwidth of the link, and the load of the seed"
        }
        SeedError::Foreign(_) => "use the gossip port of a member of this cluster",
        SeedError::Rejected { code: RefuseCode::Protocol, .. } => {
            crate::base::release::REMEDY.as_str()
        }
        SeedError::Rejected { code: RefuseCode::NameInUse, .. } => {
            "if both run, stop or rename one of them"
        }
        SeedError::Rejected { .. } => "read the seed's log, or join through another member",
        SeedError::Parameters(_) => {
            "give this node the release and the settings of the other members"
        }
        _ => {
            "check the address, that the host is up, and that routes and firewalls let TCP reach this port"
        }
    }
}

const REWRITE: &str = "write a host name or an IP address, with an optional port";

/// The problem of a seed, given as `host:port`, whose lookup has failed.
pub(crate) fn unresolved_seed(seed: &str, error: &str) -> Problem {
    if let Some((message, remedy)) = port_as_host(seed) {
        return ProblemKind::SeedUnresolved.private(format!("the seed {message}"), remedy);
    }
    if let Some((message, remedy)) = ambiguity(seed).as_ref().and_then(|it| it.split_once("; ")) {
        let message = format!("the seed {seed:?} {message}");
        return ProblemKind::SeedUnresolved.private(message, remedy);
    }

    let host = seed.rsplit_once(':').map_or(seed, |(host, _)| host);
    let (message, remedy) = if let Some(fault) = impossible_seed(seed) {
        fault
    } else if host.contains(':') || is_numeric(host) {
        (format!("{seed:?} is no valid IP address"), REWRITE)
    } else {
        let remedy = "check the name and the name server. In Kubernetes, a headless service needs \
                      `publishNotReadyAddresses: true`, or its name resolves only once a pod is ready, and the first \
                      pod waits for ever. Name servers cache \"no such name\", usually for 30 s";
        (error.to_owned(), remedy)
    };
    ProblemKind::SeedUnresolved.private(format!("the seed {message}"), remedy)
}

/// Why a seed, given as `host:port`, can never resolve, and the remedy.
pub fn impossible_seed(seed: &str) -> Option<(String, &'static str)> {
    let host = seed.rsplit_once(':').map_or(seed, |(host, _)| host);
    let is_odd = |c: &char| !c.is_ascii_alphanumeric() && !"-_.".contains(*c);
    let parts = Vec::from_iter(host.split('.'));
    Some(if is_srv(host) {
        let remedy = "use a name that has A or AAAA records, or a --seed-command that prints the targets of the records";
        (format!("{seed:?} names SRV records, which this node does not look up"), remedy)
    } else if host.contains(':') {
        return None;
    } else if is_numeric(host) {
        // The C library also takes shorter forms, such as 127.1.
        let is_invalid =
            parts.len() > 4 || parts.len() == 4 && parts.iter().any(|it| it.parse::<u8>().is_err());
        is_invalid.then(|| (format!("{seed:?} is no valid IP address"), REWRITE))?
    } else if let Some(odd) = host.chars().find(is_odd) {
        (format!("{seed:?} cannot resolve, because no host name contains {odd:?}"), REWRITE)
    } else if host.starts_with('.') || host.contains("..") {
        (format!("{seed:?} cannot resolve, because the name has an empty part"), REWRITE)
    } else {
        return None;
    })
}

fn is_numeric(host: &str) -> bool {
    host.chars().all(|c| c.is_ascii_digit() || c == '.')
}

/// Whether a name has the form `_service._tcp.domain`, or a prefix with which other programs ask
/// for SRV records.
fn is_srv(host: &str) -> bool {
    let protocol = host.strip_prefix('_').and_then(|rest| rest.split('.').nth(1));
    matches!(protocol, Some("_tcp" | "_udp"))
        || host.split_once('+').is_some_and(|(prefix, _)| prefix.starts_with("dnssrv"))
}

/// The problem of a seed whose lookup is still running.
pub(crate) fn slow_seed(seed: &str) -> Problem {
    let message = format!("the seed {seed:?} does not resolve: no answer from the name server yet");
    let remedy = "check that each name server in /etc/resolv.conf answers";
    ProblemKind::SeedUnresolved.private(message, remedy)
}

pub(crate) fn seed_is_itself() -> Problem {
    let message = "all seeds are this node itself";
    let remedy = "add another member as a seed; to start the cluster here, remove all seeds or set --bootstrap-expect 1";
    ProblemKind::SeedIsItself.public(message, remedy)
}

pub(crate) fn pass_through_seed(seed: SocketAddr) -> Problem {
    let message = "this seed always leads to this node itself, because the host has a local route for it, as behind a \
                   pass-through load balancer";
    let remedy = "use a DNS name that lists the members' own addresses as the seed";
    ProblemKind::SeedIsItself.public(message, remedy).about(seed)
}

fn no_seed_listed() -> Problem {
    let remedy = "let the seed file or the source list a running member";
    ProblemKind::SeedSource.public("no source has listed a seed yet", remedy)
}

fn too_few_members((seen, expected): (usize, usize)) -> Problem {
    let message =
        format!("this node sees {seen} of the {expected} members that a new cluster waits for");
    let remedy = "start the others, and run `headcount doctor` there; or lower --bootstrap-expect";
    ProblemKind::TooFewMembers.public(message, remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_that_refuses_on_the_default_port_gets_the_own_port_as_a_hint() {
        let silent = SeedError::Unreachable("why".to_owned());
        for (own_port, port, error, has_hint) in [
            (8_946, 7_946, SeedError::Refused, true),
            (7_946, 7_946, SeedError::Refused, false),
            (8_946, 9_000, SeedError::Refused, false),
            (8_946, 7_946, silent, false),
        ] {
            let seeds = SeedProblems { own_port: Some(own_port), ..SeedProblems::default() };
            let problem = seeds.of_seed(([10, 0, 0, 1], port).into(), &error, None);
            assert_eq!(problem.text.contains(&format!("write 10.0.0.1:{own_port};")), has_hint);
        }
    }

    #[test]
    fn the_cause_of_a_failed_stream_chooses_the_remedy_whatever_the_text() {
        for (cause, remedy) in [
            (Cause::SentNothing, "frozen"),
            (Cause::ClosedEarly, "proxy"),
            (Cause::NotFinished, "MTU"),
            (Cause::TooSlow, "bandwidth"),
        ] {
            let error = SeedError::Unreachable("why".to_owned());
            let problem = failing_seed(([10, 0, 0, 1], 7).into(), &error, Some(cause));
            assert!(problem.remedy.is_some_and(|it| it.contains(remedy)), "{cause:?}");
        }
    }

    /// tests/it/failed_joins.rs has the failures that two nodes of this release can cause.
    #[test]
    fn failures_that_need_another_release_or_a_broken_network_have_a_remedy() {
        let rejected = |code| SeedError::Rejected { code, detail: "why".to_owned() };
        for (error, remedy) in [
            (rejected(RefuseCode::Protocol), crate::base::release::PREVIOUS),
            (rejected(RefuseCode::NameInUse), "rename"),
            (rejected(RefuseCode::Other), "the seed's log"),
            (SeedError::Parameters("why".to_owned()), "the release and the settings"),
            (SeedError::Unreachable("No route to host".to_owned()), "routes"),
            (SeedError::Unreachable("the stream did not finish".to_owned()), "routes"),
        ] {
            let problem = failing_seed(([10, 0, 0, 1], 7).into(), &error, None);
            assert_eq!(problem.message, error.to_string());
            assert!(problem.remedy.is_some_and(|it| it.contains(remedy)), "{error}");
        }
    }
}
