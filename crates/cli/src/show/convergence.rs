//! Whether views agree, in words and colours.

use std::fmt;

use crate::assessment::Convergence;
use crate::show::terminal::Colour;

impl Convergence {
    /// Its name in JSON.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Convergence::Converged => "converged",
            Convergence::Converging => "converging",
            Convergence::Partitioned(_) => "partitioned",
            Convergence::Unknown => "unknown",
        }
    }

    pub(crate) fn colour(self) -> Colour {
        match self {
            Convergence::Converged => Colour::Green,
            Convergence::Converging | Convergence::Unknown => Colour::Yellow,
            Convergence::Partitioned(_) => Colour::Red,
        }
    }
}

impl fmt::Display for Convergence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Convergence::Converged => f.write_str("converged"),
            Convergence::Converging => f.write_str("still converging"),
            Convergence::Partitioned(views) => write!(f, "partitioned into {views} views"),
            Convergence::Unknown => f.write_str("convergence unknown"),
        }
    }
}
