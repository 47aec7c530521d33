//! The quorum lease against split-brain: whether a node is on the majority side of a network
//! partition.
//!
//! ```text
//!   sent at   ──────x────────x──x─────────> now    x: latest request that a voter answered
//!                   │
//!                   └ oldest answer needed for a majority: the lease ends one detection time later
//! ```
//! A lease starts when the request is sent, not when the answer arrives. A voter that answered was
//! reachable when the request was sent, or later. So both sides of a partition cannot hold a lease
//! for longer than the detection time after it begins. Gray and Cheriton (SOSP 1989) describe
//! leases.
//!
//! # Why two sides never both have a majority
//! Let D be the detection time. A majority is a lease that follows three rules:
//!
//! 1. **A vote is valid for D, counted from when the request was sent.** A late answer shows only
//!    that the voter was reachable at some time after that.
//! 2. **A process votes only after it has been running for D.** Otherwise a voter could answer one
//!    side, restart on the other side, and count for both.
//! 3. **Voters that have left or failed still count towards the total.** Otherwise, suppose that
//!    voters 4 and 5 leave, only 1 and 2 learn of it, and 4 and 5 then restart on the side of 3.
//!    Then {1, 2} would be two of three, and {3, 4, 5} would be three of five.
//!
//! Suppose that A and B both have a majority at time t, more than D after a partition between them
//! began. Each of their votes answers a request sent at t - D or later, and comes from a process
//! that had been running for D by t. So all these processes were running at the moment t - D.
//!
//! Two majorities of the same voter list have a name in common. As only one process runs under a
//! name, they have a process in common. With an expected size E, at most E processes were running
//! at that moment, so two sets of more than E/2 also have a process in common. That process
//! answered requests that both A and B sent after the partition began. It is therefore on both
//! sides, which is a contradiction. The proof does not depend on the member table, the failure
//! detector or gossip.

use std::time::Duration;

use headcount_state::Time;

/// How the voters of the quorum are defined: by a list of names, by an expected cluster size, or as
/// all known members.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Basis {
    /// All known members count as voters. This cannot prevent split brain: during a network
    /// partition, each side may forget the other side's members. `Quorum::is_majority` is therefore
    /// always false. `Quorum::verdict` is only advisory, and may report a majority on both sides.
    #[default]
    Learned,
    /// The voters are the members in a configured list of names.
    Voters,
    /// The majority is calculated from the configured cluster size. Every member counts as a voter.
    ExpectedSize,
}

impl Basis {
    /// The name of the variant in lower case with underscores, as shown in JSON and metrics. The
    /// name is the same in all releases.
    pub const fn as_str(self) -> &'static str {
        match self {
            Basis::Learned => "learned",
            Basis::Voters => "voters",
            Basis::ExpectedSize => "expected_size",
        }
    }
}

/// Whether a node can reach a majority of the voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum QuorumVerdict {
    /// No other voter has answered this node within the failure detection time (5 s by default).
    /// This is also the verdict while this node is isolated, or not a member of the cluster. If a
    /// cluster has only one voter, that voter has a majority even while it is isolated.
    Lost,
    /// This node can reach some voters (members that count towards the quorum), but not a strict
    /// majority. If a partition splits the voters exactly in half, both sides are minorities.
    Minority,
    /// More than half of the voters have recently answered this node's pings.
    Majority,
}

impl QuorumVerdict {
    /// The variant's name in lower case, such as `majority`. The names never change between
    /// releases.
    pub const fn as_str(self) -> &'static str {
        match self {
            QuorumVerdict::Lost => "lost",
            QuorumVerdict::Minority => "minority",
            QuorumVerdict::Majority => "majority",
        }
    }
}

/// The voters' answers to a node, as input of [`QuorumCount::of`].
#[derive(Debug)]
pub struct VoterAnswers<'a> {
    /// What the majority is of.
    pub basis: Basis,
    /// Number of voters, heard or not; at least 1.
    pub of: usize,
    /// Number of members known beyond the expected size. If it is above 0, no node has a majority.
    pub excess: usize,
    /// Whether the node itself counts as a voter. It then always counts as heard.
    pub own: bool,
    /// For each other voter that counts: when the latest request that it answered was sent. In any
    /// order; sorted afterwards.
    pub asked: &'a mut [Time],
    /// The latest such time of all other voters, including those that do not count yet.
    pub word: Option<Time>,
}

/// The quorum state of a node, computed at one moment. The verdict depends on when it is read.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct QuorumCount {
    /// What the majority is of.
    pub basis: Basis,
    /// Number of voters heard, including the node itself if it counts.
    pub heard: usize,
    /// Total number of voters, whether or not they answer.
    pub of: usize,
    /// Number of members known beyond the expected size; 0 with any other basis. If it is above 0,
    /// no node has a majority, because the operator's promise is broken.
    pub excess: usize,
    /// The end of the majority's lease, exclusive; `None` without a majority.
    pub lease: Option<Time>,
    /// The time until which at least one voter counts as heard, exclusive; `None` if none does.
    pub word: Option<Time>,
}

impl QuorumCount {
    /// Counts the voters that answered a request sent within the last `detection_time`.
    pub fn of(now: Time, detection_time: Duration, count: VoterAnswers<'_>) -> QuorumCount {
        let VoterAnswers { basis, of, excess, own, asked, word } = count;
        asked.sort_unstable_by(|a, b| b.cmp(a));
        let until = |asked: Time| Some(asked + detection_time).filter(|until| *until > now);
        let others = asked.iter().take_while(|asked| until(**asked).is_some()).count();
        let need = need(of) - usize::from(own);
        let last_needed = match need {
            0 => Some(now),
            need => asked.get(need - 1).copied(),
        };
        QuorumCount {
            basis,
            heard: others + usize::from(own),
            of,
            excess,
            lease: last_needed.and_then(until).filter(|_| excess == 0),
            word: word.and_then(until),
        }
    }

    /// The state of a node that is not a member or hears no voter.
    pub fn lost(basis: Basis, of: usize) -> QuorumCount {
        QuorumCount { basis, of, ..QuorumCount::default() }
    }

    /// Number of voters needed for a strict majority.
    pub fn need(&self) -> usize {
        need(self.of)
    }

    /// The verdict at `now`. With a learned basis it assumes that the known members are all
    /// members.
    pub fn verdict(&self, now: Time) -> QuorumVerdict {
        let lasts = |until: Option<Time>| until.is_some_and(|until| now < until);
        match (lasts(self.lease), lasts(self.word)) {
            (true, _) => QuorumVerdict::Majority,
            (false, true) => QuorumVerdict::Minority,
            (false, false) => QuorumVerdict::Lost,
        }
    }

    /// Whether a majority is asserted at `now`. Always false with a learned basis.
    pub fn is_majority(&self, now: Time) -> bool {
        self.basis != Basis::Learned && self.verdict(now) == QuorumVerdict::Majority
    }

    /// When the verdict at `now` ends if no more voters answer.
    pub fn ends(&self, now: Time) -> Option<Time> {
        match self.verdict(now) {
            QuorumVerdict::Majority => self.lease,
            QuorumVerdict::Minority => self.word,
            QuorumVerdict::Lost => None,
        }
    }
}

/// Size of a strict majority of `of` voters.
fn need(of: usize) -> usize {
    of / 2 + 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const DETECTION: Duration = Duration::from_secs(5);

    fn at(ms: u64) -> Time {
        Time::from_millis(ms)
    }

    fn quorum(now: u64, of: usize, own: bool, asked: &[u64]) -> QuorumCount {
        let mut asked: Vec<Time> = asked.iter().map(|ms| at(*ms)).collect();
        let word = asked.iter().max().copied();
        let count =
            VoterAnswers { basis: Basis::Voters, of, excess: 0, own, asked: &mut asked, word };
        QuorumCount::of(at(now), DETECTION, count)
    }

    #[test]
    fn the_lease_ends_one_detection_time_after_the_oldest_needed_request() {
        let quorum_count = quorum(10_000, 5, true, &[9_000, 6_000, 8_000, 1_000]);
        assert_eq!(
            (quorum_count.heard, quorum_count.need(), quorum_count.lease),
            (4, 3, Some(at(13_000)))
        );
        let not_a_voter = quorum(10_000, 5, false, &[9_000, 6_000, 8_000, 1_000]);
        assert_eq!((not_a_voter.heard, not_a_voter.lease), (3, Some(at(11_000))));
        assert_eq!(quorum_count.verdict(at(12_999)), QuorumVerdict::Majority);
        assert_eq!(
            quorum_count.verdict(at(13_000)),
            QuorumVerdict::Minority,
            "the end is exclusive"
        );
        assert_eq!(quorum_count.verdict(at(14_000)), QuorumVerdict::Lost);
        assert_eq!(quorum_count.ends(at(12_999)), Some(at(13_000)));
        assert_eq!(quorum_count.ends(at(13_000)), Some(at(14_000)));
        assert_eq!(quorum_count.ends(at(14_000)), None);
    }

    #[test]
    fn even_halves_are_a_minority() {
        for half in 1..=50 {
            let others = vec![9_000; half - 1];
            let verdict = quorum(10_000, 2 * half, true, &others).verdict(at(10_000));
            let expected = if half == 1 { QuorumVerdict::Lost } else { QuorumVerdict::Minority };
            assert_eq!(verdict, expected, "{half}");
            let one_more = quorum(10_000, 2 * half, true, &vec![9_000; half]);
            assert_eq!(one_more.verdict(at(10_000)), QuorumVerdict::Majority, "{half}");
        }
    }

    #[test]
    fn the_lease_of_a_single_voter_expires_too() {
        let sole = quorum(10_000, 1, true, &[]);
        assert!(sole.is_majority(at(14_999)));
        assert!(!sole.is_majority(at(15_000)));
    }

    #[test]
    fn a_learned_majority_is_never_asserted() {
        let quorum_count =
            QuorumCount { basis: Basis::Learned, ..quorum(10_000, 3, true, &[9_000]) };
        assert_eq!(quorum_count.verdict(at(10_000)), QuorumVerdict::Majority);
        assert!(!quorum_count.is_majority(at(10_000)));
    }

    #[test]
    fn with_more_members_than_expected_there_is_no_majority() {
        let mut asked = [at(9_000), at(9_000)];
        let basis = Basis::ExpectedSize;
        let word = Some(at(9_000));
        let count = VoterAnswers { basis, of: 3, excess: 1, own: true, asked: &mut asked, word };
        let quorum_count = QuorumCount::of(at(10_000), DETECTION, count);
        assert_eq!(
            (quorum_count.heard, quorum_count.verdict(at(10_000))),
            (3, QuorumVerdict::Minority)
        );
    }

    #[test]
    fn an_answer_from_a_voter_without_a_vote_yet_gives_minority_instead_of_lost() {
        let word = Some(at(9_000));
        let mut asked = [];
        let count = VoterAnswers {
            basis: Basis::Voters,
            of: 3,
            excess: 0,
            own: true,
            asked: &mut asked,
            word,
        };
        let quorum_count = QuorumCount::of(at(10_000), DETECTION, count);
        assert_eq!(
            (quorum_count.heard, quorum_count.verdict(at(10_000))),
            (1, QuorumVerdict::Minority)
        );
    }

    /// When the latest answered request to each voter was sent. For voters on the other side, that
    /// is no later than the partition.
    fn latest_requests(partition_at: u64, end: u64, here: &[bool], drawn: &[u64]) -> Vec<u64> {
        let limit = |here: bool| if here { end } else { partition_at };
        here.iter().zip(drawn).map(|(here, drawn)| drawn % (limit(*here) + 1)).collect()
    }

    proptest! {
        #[test]
        fn both_sides_never_have_a_majority_after_the_detection_time(
            voters in prop::collection::vec((any::<bool>(), any::<u64>(), any::<u64>()), 1..=101),
            partition_at in 0_u64..20_000,
            later in 0_u64..20_000,
        ) {
            let end = partition_at + DETECTION.as_millis() as u64 + later;
            let left: Vec<bool> = voters.iter().map(|(left, ..)| *left).collect();
            let right: Vec<bool> = left.iter().map(|left| !left).collect();
            let drawn_left: Vec<u64> = voters.iter().map(|(_, drawn, _)| *drawn).collect();
            let drawn_right: Vec<u64> = voters.iter().map(|(.., drawn)| *drawn).collect();
            let has_majority = |here: &[bool], drawn: &[u64]| {
                quorum(end, voters.len(), false, &latest_requests(partition_at, end, here, drawn)).is_majority(at(end))
            };
            let both = has_majority(&left, &drawn_left) && has_majority(&right, &drawn_right);
            prop_assert!(!both);
            // The same if all voters on both sides have just answered.
            let newest = vec![u64::MAX - 1; voters.len()];
            prop_assert!(!(has_majority(&left, &newest) && has_majority(&right, &newest)));
        }

        #[test]
        fn the_verdict_depends_only_on_the_latest_requests(
            mut asked in prop::collection::vec(0_u64..10_000, 1..20),
            of in 1_usize..20,
            own: bool,
        ) {
            let before = quorum(10_000, of, own, &asked);
            asked.reverse();
            prop_assert_eq!(before, quorum(10_000, of, own, &asked), "the order does not matter");
            asked[0] = 10_000;
            let after = quorum(10_000, of, own, &asked);
            prop_assert!(after.lease >= before.lease && after.heard >= before.heard);
            let silent = (0..100).map(|step| before.verdict(at(10_000 + step * 100)));
            prop_assert!(silent.rev().is_sorted(), "silence never improves it");
        }
    }
}
