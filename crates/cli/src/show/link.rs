//! A fault of the link between two members, in words.

use std::fmt;

use crate::assessment::LinkFault;

impl fmt::Display for LinkFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LinkFault::Partition { one, other } => {
                write!(f, "{one} and {other} both run, on different sides of a network partition")
            }
            LinkFault::BothWays { one, other } => {
                write!(f, "{one} and {other} do not reach each other")
            }
            LinkFault::OneWay { from, to } => write!(f, "{from} does not reach {to}"),
        }
    }
}
