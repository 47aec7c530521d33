use std::sync::Arc;

use headcount_state::MemberId;

use crate::published::Shared;
use crate::published::contact::Contact;

/// The load, uptime and link quality of the members in direct contact with this node. Refreshed
/// every protocol period.
///
/// A node learns a member's load by pinging that member. In a cluster of up to nine members, a node
/// knows the load of every peer. In a larger cluster, a node knows the load of only eight to ten
/// members at a time.
#[derive(Clone, Debug)]
pub struct Contacts {
    shared: Arc<Shared>,
}

impl Contacts {
    pub(crate) fn new(shared: Arc<Shared>) -> Contacts {
        Contacts { shared }
    }

    /// Returns the load, uptime and link quality of `member`. `None` if this node has received
    /// nothing from that member in the last ten protocol periods.
    pub fn get(&self, member: MemberId) -> Option<Contact> {
        self.shared.read().samples.contact(member)
    }

    /// Returns a [`Contact`] for each member that this node has heard from during the last ten
    /// protocol periods, sorted by member id.
    pub fn all(&self) -> Vec<(MemberId, Contact)> {
        self.shared.read().samples.contacts.clone()
    }
}
