//! What the problems of a view are about.

use headcount::Problem;
use headcount::internal::ProblemKind;
use headcount::view::View;

/// The problems about the whole cluster or the whole view, the most serious first.
pub(crate) fn general_problems(view: &View) -> impl Iterator<Item = &Problem> {
    let kinds = [ProblemKind::CutOff, ProblemKind::NoneServing, ProblemKind::OldRelease];
    let of_kind =
        |kind: ProblemKind| view.problems.iter().filter(move |problem| kind.matches(problem));
    kinds.into_iter().flat_map(of_kind)
}

/// The problem that describes a likely partition, if the node has it.
pub(crate) fn partition(view: &View) -> Option<&Problem> {
    view.problems.iter().find(|problem| ProblemKind::CutOff.matches(problem))
}

/// The members to which the node keeps losing pings.
pub(crate) fn lossy_peers(view: &View) -> impl Iterator<Item = &str> {
    let lossy = view.problems.iter().filter(|problem| ProblemKind::LossyLink.matches(problem));
    lossy.filter_map(|problem| problem.about.as_deref())
}

/// Whether a problem is about the node that reports it, or about its seeds, and not about another
/// member.
pub(crate) fn is_own_problem(problem: &Problem) -> bool {
    problem.about.is_none() || problem.kind.starts_with("seed_")
}

/// Whether this member publishes `starting` because of flap damping.
pub(crate) fn is_damped(name: &str, view: &View) -> bool {
    let mut damped = view.problems.iter().filter(|problem| ProblemKind::Damped.matches(problem));
    damped.any(|problem| problem.about.as_deref() == Some(name))
}
