//! Networks that clusters run on, built from namespaces. The network matrix tests Headcount on
//! each.

mod definitions;
mod member;
mod site;

pub use definitions::*;
pub use member::{Failures, Member, new_key};
pub use site::{HOSTS, Site};
