use std::sync::Arc;

use headcount_state::MemberId;

use crate::shared::Shared;
use crate::shared::contact::Contact;

/// The load, uptime and link quality of the members in direct contact with this node. Refreshed every protocol period.
///
/// Members report their load to the members that ping them. In a cluster of up to nine members, a node hears the load
/// of all others. In a larger cluster it knows the load of a changing set of eight to ten members.
#[derive(Clone, Debug)]
pub struct Contacts {
    shared: Arc<Shared>,
}

impl Contacts {
    pub(crate) fn new(shared: Arc<Shared>) -> Contacts {
        Contacts { shared }
    }

    /// Data about this member; `None` if it was not heard from for ten periods.
    pub fn get(&self, member: MemberId) -> Option<Contact> {
        let contacts = self.shared.contacts.load();
        let found = contacts.binary_search_by_key(&member, |(id, _)| *id).ok()?;
        contacts.get(found).map(|(_, contact)| *contact)
    }

    /// Data about all members heard from in the last ten periods, sorted by member id.
    pub fn all(&self) -> Vec<(MemberId, Contact)> {
        Vec::clone(&self.shared.contacts.load())
    }
}
