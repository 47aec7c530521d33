//! Early warnings of a member's decline.

use headcount_sim::warning::{Decline, WarningTrial, play};

#[cfg(feature = "release-tests")]
#[test]
fn a_dying_link_raises_an_early_alarm_and_runs_are_repeatable() {
    // The documented recall is 0.8, so a few runs say little.
    let trials: Vec<_> =
        (1..=20).map(|seed| play(Decline::DyingLink, seed).expect("a valid experiment")).collect();
    let is_early = |trial: &&WarningTrial| trial.findings[0].lead_s > Some(5.0);
    assert!(trials.iter().filter(is_early).count() >= 12, "{trials:?}");
    assert_eq!(play(Decline::DyingLink, 1).as_ref(), Ok(&trials[0]));
}
