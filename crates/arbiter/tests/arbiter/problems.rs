//! What an operator reads about the voters.

use headcount_arbiter::VoterProblem;

#[test]
fn a_voter_that_is_behind_or_has_stopped_is_reported_with_the_detail_and_a_remedy() {
    for (problem, detail, remedy) in [
        (VoterProblem::Behind("v2".to_owned()), "their Raft log (v2)", "; stop no other voter"),
        (VoterProblem::Stopped("disk full".to_owned()), "stopped (disk full)", "; check its disk"),
    ] {
        let text = problem.to_string();
        assert!(text.contains(detail) && text.contains(remedy), "{text}");
    }
}
