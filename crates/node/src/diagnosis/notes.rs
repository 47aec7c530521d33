//! Notes: conditions that are no problem now, but will make a later operation fail.
//!
//! A note changes neither the health of a node nor any exit code. Inspectors get its text, which
//! therefore quotes no key, path or output of a command.
//!
//! A node logs each note once as a warning, with its kind in the field `note`. An agent also lists
//! it in `notes` of `/v1/health`. `doctor --node` does not show `doubtful_file`. Only an agent that
//! other hosts can reach has `unsaved_maps`, and `--save-maps off` ends that note.

use std::net::SocketAddr;

use headcount_state::Name;

use super::{Problem, ProblemKind};
use crate::base::text::spare;

/// A note names at most this many seeds.
const NAMED_SEEDS_MAX: usize = 3;

/// A seed's address, and the DNS name that lists it.
pub(crate) type Seed = (SocketAddr, Option<String>);

/// None of these configured seeds leads to the cluster.
pub(crate) fn no_seed(seeds: &[Seed]) -> Problem {
    let message = format!(
        "no seed is left that leads this node to its cluster ({}), so a member that starts with these seeds may be \
         unable to join",
        name_seeds(seeds)
    );
    let remedy = match seeds.iter().find_map(|(_, name)| name.as_ref()) {
        Some(name) => format!("let the DNS name {name} list live members instead"),
        None => "give all members the addresses of live members as seeds".to_owned(),
    };
    let remedy = format!("the seeds may only be cut off, but if they are gone, {remedy}");
    ProblemKind::NoSeed.public(message, remedy)
}

/// This node has begun a cluster, and these seeds have been silent since its start.
pub(crate) fn unheard_seed(seeds: &[Seed]) -> Problem {
    let message = format!(
        "a seed has been silent since this node began its cluster ({}), so the only copy of the shared maps may be \
         behind a partition",
        name_seeds(seeds)
    );
    let name = seeds.iter().find_map(|(_, name)| name.as_ref());
    let list = name.map_or("the seeds".to_owned(), |name| format!("the DNS name {name}"));
    let remedy = format!(
        "start that host, or repair the link to it, or, if it is certainly off, remove it from {list}"
    );
    ProblemKind::UnheardSeed.public(message, remedy)
}

/// Names no map, because not every reader of a note may read the store.
pub(crate) fn namesake_maps() -> Problem {
    ProblemKind::NamesakeMaps.public(
        "two shared maps have the same name and different lifetimes, so the readers of one miss the entries of \
         the other",
        "find them with `headcount state maps`, and let all writers pass the same lifetime",
    )
}

pub(crate) fn unsaved_maps() -> Problem {
    ProblemKind::UnsavedMaps.public(
        "a shared map has no lifetime, and this agent does not save it, so a stop of all members may lose it",
        "start the agent with --state, or with --save-maps off if other members save the maps or you need no copy",
    )
}

pub(crate) fn stale_ticket() -> Problem {
    ProblemKind::StaleTicket.public(
        "the ticket with which this node started has no key of its key file, so a host that is set up from that \
         ticket cannot join, and rebuilt seeds would form a second cluster",
        "make a new ticket with `headcount ticket --from ticket --key-file keys`, and replace the old one on all \
         hosts; this note then ends with the next restart",
    )
}

pub(crate) fn voter_left(voter: &Name) -> Problem {
    let voter = voter.as_str();
    spare(voter);
    ProblemKind::VoterLeft.public(
        format!("the voter {voter:?} has left but still counts, so stopping another voter may end the quorum"),
        "start it again, or start its replacement under the same name, or change the voters of all members as the \
         manual's page on routine operations says",
    )
}

fn name_seeds(seeds: &[Seed]) -> String {
    let named =
        Vec::from_iter(seeds.iter().take(NAMED_SEEDS_MAX).map(|(seed, _)| seed.to_string()));
    match seeds.len() - named.len() {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seeds(count: u16) -> Vec<(SocketAddr, Option<String>)> {
        (1..=count).map(|port| (SocketAddr::from(([10, 0, 0, 1], port)), None)).collect()
    }

    #[test]
    fn the_remedy_for_lost_seeds_from_a_name_is_to_change_the_name() {
        let text = no_seed(&[(seeds(1)[0].0, Some("jobs.test".to_owned()))]).text;
        assert!(text.contains("10.0.0.1:1") && text.contains("DNS name jobs.test"), "{text}");
    }

    #[test]
    fn a_long_list_of_seeds_is_shortened() {
        assert_eq!(name_seeds(&seeds(3)), "10.0.0.1:1, 10.0.0.1:2, 10.0.0.1:3");
        assert_eq!(name_seeds(&seeds(5)), "10.0.0.1:1, 10.0.0.1:2, 10.0.0.1:3 and 2 more");
    }
}
