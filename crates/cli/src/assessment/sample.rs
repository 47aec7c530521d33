//! Whether the peers that a node has heard lately share its view.

use headcount::Status;
use headcount::view::{MemberView, View};

use super::convergence::{Convergence, Evidence};
use super::status::parse_status;

/// The [`Convergence`] of a sample of views, with its reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SampledConvergence {
    /// No other member is live.
    NoPeers,
    Converged {
        compared: usize,
    },
    /// The peers agree, but the node reports a likely partition.
    ConvergedOnThisSide {
        compared: usize,
    },
    Converging {
        compared: usize,
        differed: usize,
    },
    /// Unknown, because this many members are suspect or unreachable.
    Silent(usize),
    /// Unknown, because no peer has been compared yet.
    NotCompared,
}

impl SampledConvergence {
    /// `agree` of the `compared` peers had this view.
    pub(crate) fn of(agree: usize, compared: usize, view: &View) -> SampledConvergence {
        if view.live < 2 {
            return SampledConvergence::NoPeers;
        }

        let silent = view.members.iter().filter(|member| is_silent(member)).count();
        let views = usize::from(compared > 0) + usize::from(agree < compared);
        match Convergence::of(Evidence { views, silent: silent > 0, ..Evidence::default() }) {
            Convergence::Converged if view.condition().cut_off => {
                SampledConvergence::ConvergedOnThisSide { compared }
            }
            Convergence::Converged => SampledConvergence::Converged { compared },
            Convergence::Converging | Convergence::Partitioned(_) => {
                SampledConvergence::Converging { compared, differed: compared - agree }
            }
            Convergence::Unknown if silent > 0 => SampledConvergence::Silent(silent),
            Convergence::Unknown => SampledConvergence::NotCompared,
        }
    }
}

fn is_silent(member: &MemberView) -> bool {
    match parse_status(&member.status) {
        Some(Status::Suspect) => true,
        Some(Status::Alive) => member.unreachable,
        _ => false,
    }
}
