//! Silent members: when they are pinged again, and when they are unreachable.

use super::*;
use crate::shared::fixture::{after, bodies};

/// Member 1 is silent from second 0, and this node runs in the given seconds. Returns the seconds
/// in which it pings the member, and the first one in which the member is unreachable.
fn follow(seconds: std::ops::Range<u64>, vouch_at: Option<u64>) -> (Vec<u64>, Option<u64>) {
    let mut shared = shared_state(3);
    let mut detector = FailureDetector::new(&shared.config, START);
    detector.base().expect_answer(&shared.at(START), id(1));
    let (mut pinged, mut unreachable) = (Vec::new(), None);
    for second in seconds {
        if vouch_at == Some(second) {
            detector.records.vouched(id(1));
        }
        shared.pings.clear();
        detector.follow_silences(&mut shared.at(after(second * 1_000)), second as i64);
        pinged.extend(bodies(&mut shared).iter().map(|_| second));
        unreachable = unreachable.or(detector.is_unreachable(id(1)).then_some(second));
    }
    (pinged, unreachable)
}

#[test]
fn a_vouch_ends_the_pings_to_a_silent_member_only_until_it_is_unreachable() {
    assert_eq!(follow(0..25, Some(7)), (vec![5, 6], None));
    assert_eq!(follow(0..25, Some(15)), ((5..=13).chain([18, 23]).collect(), Some(13)));
}

#[test]
fn a_node_that_was_paused_pings_three_times_before_a_member_is_unreachable() {
    assert_eq!(follow(60..65, None), (vec![60, 61, 62, 63], Some(63)));
}
