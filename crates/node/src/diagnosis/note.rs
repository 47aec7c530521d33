//! Notes: conditions that are no problem now, but will make a later operation fail.
//!
//! A note changes neither the health of a node nor any exit code. Inspectors get its text, which
//! therefore quotes no key, path or output of a command.

use std::net::SocketAddr;

use headcount_state::Name;

/// A note names at most this many seeds.
const NAMED_SEEDS_MAX: usize = 3;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Note {
    /// None of these configured seeds leads to the cluster. Each address has the DNS name that lists
    /// it, if any.
    NoSeed(Vec<(SocketAddr, Option<String>)>),
    /// This node has begun a cluster, and these seeds have been silent since its start.
    UnheardSeed(Vec<(SocketAddr, Option<String>)>),
    /// The ticket with which this node started has no key of the key file.
    StaleTicket,
    VoterLeft(Name),
}

impl Note {
    /// Every value of [`Note::kind`].
    #[cfg(feature = "metrics")]
    pub(crate) const KINDS: [&str; 4] = ["no_seed", "unheard_seed", "stale_ticket", "voter_left"];

    /// The name in the log and in the metrics.
    pub(crate) fn kind(&self) -> &'static str {
        match self {
            Note::NoSeed(_) => "no_seed",
            Note::UnheardSeed(_) => "unheard_seed",
            Note::StaleTicket => "stale_ticket",
            Note::VoterLeft(_) => "voter_left",
        }
    }

    /// Whether this is an earlier note that has lasted, perhaps with other details.
    pub(crate) fn continues(&self, earlier: &Note) -> bool {
        match self {
            Note::NoSeed(_) | Note::UnheardSeed(_) => self.kind() == earlier.kind(),
            _ => self == earlier,
        }
    }

    /// What will fail, and the remedy.
    pub(crate) fn text(&self) -> String {
        match self {
            Note::NoSeed(seeds) => {
                let remedy = match seeds.iter().find_map(|(_, name)| name.as_ref()) {
                    Some(name) => format!("let the DNS name {name} list live members instead"),
                    None => "give all members the addresses of live members as seeds".to_owned(),
                };
                format!(
                    "no seed is left that leads this node to its cluster ({}), so a member that starts with these \
                     seeds may be unable to join; the seeds may only be cut off, but if they are gone, {remedy}",
                    name_seeds(seeds)
                )
            }
            Note::UnheardSeed(seeds) => {
                let name = seeds.iter().find_map(|(_, name)| name.as_ref());
                let list = name.map_or("the seeds".to_owned(), |name| format!("the DNS name {name}"));
                format!(
                    "a seed has been silent since this node began its cluster ({}), so the only copy of the shared \
                     maps may be behind a partition; start that host, or repair the link to it, or, if it is \
                     certainly off, remove it from {list}",
                    name_seeds(seeds)
                )
            }
            Note::StaleTicket => {
                "the ticket with which this node started has no key of its key file, so a host that is set up \
                 from that ticket cannot join, and rebuilt seeds would form a second cluster; make a new ticket \
                 with `headcount ticket --from ticket --key-file keys`, and replace the old one on all hosts; \
                 this note then ends with the next restart"
                    .to_owned()
            }
            Note::VoterLeft(voter) => format!(
                "the voter {:?} has left but still counts, so stopping another voter may end the quorum; start \
                 it again, or start its replacement under the same name, or change the voters of all members \
                 as the manual's page on routine operations says",
                voter.as_str()
            ),
        }
    }
}

fn name_seeds(seeds: &[(SocketAddr, Option<String>)]) -> String {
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
        let text = Note::NoSeed(vec![(seeds(1)[0].0, Some("jobs.test".to_owned()))]).text();
        assert!(text.contains("10.0.0.1:1") && text.contains("DNS name jobs.test"), "{text}");
    }

    #[test]
    fn a_long_list_of_seeds_is_shortened() {
        assert_eq!(name_seeds(&seeds(3)), "10.0.0.1:1, 10.0.0.1:2, 10.0.0.1:3");
        assert_eq!(name_seeds(&seeds(5)), "10.0.0.1:1, 10.0.0.1:2, 10.0.0.1:3 and 2 more");
    }

    #[test]
    fn other_lost_seeds_are_the_same_note_but_another_voter_is_a_new_one() {
        let left = |name: &str| Note::VoterLeft(Name::new(name).unwrap());
        assert!(Note::NoSeed(seeds(1)).continues(&Note::NoSeed(seeds(2))));
        assert!(left("a").continues(&left("a")));
        assert!(!left("a").continues(&left("b")));
    }
}
