//! A member as a balancer receives it.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use headcount::Member;
use headcount::member::{Contact, Contacts};
use tokio::sync::mpsc;

use crate::retry::{Failure, Supervised};

/// A serving member and its endpoint. The member's attributes are those at its insertion. Its
/// suspicion and its contact data are always current.
#[derive(Clone, Debug)]
pub struct Replica<E> {
    pub(crate) member: Member,
    pub(crate) endpoint: E,
    pub(crate) suspect: Arc<AtomicBool>,
    pub(crate) contacts: Contacts,
    pub(crate) failures: mpsc::UnboundedSender<Failure>,
}

impl<E> Replica<E> {
    /// The member's endpoint.
    pub fn endpoint(&self) -> &E {
        &self.endpoint
    }

    /// The member as it was at its insertion.
    pub fn member(&self) -> &Member {
        &self.member
    }

    /// Whether the member is suspect now.
    pub fn is_suspect(&self) -> bool {
        self.suspect.load(Ordering::Relaxed)
    }

    /// What this node last heard from the member.
    pub fn contact(&self) -> Option<Contact> {
        self.contacts.get(self.member.id())
    }

    /// Wraps the service of this replica. If its `poll_ready` fails, the member is removed, and
    /// inserted again after 250 ms. The pause doubles with each failure in a row, up to 8 s.
    pub fn supervise<S>(&self, service: S) -> Supervised<S> {
        let failure = (self.member.id(), Arc::clone(&self.suspect));
        Supervised { service, report: Some((self.failures.clone(), failure)) }
    }

    pub(crate) fn map<T>(self, make: impl FnOnce(&Replica<E>) -> T) -> (Replica<()>, T) {
        let made = make(&self);
        let Replica { member, suspect, contacts, failures, .. } = self;
        (Replica { member, endpoint: (), suspect, contacts, failures }, made)
    }
}

/// Reads a member's endpoint from its tag `key`: `10.0.0.5:8080`, or `:8080` for a port at the
/// member's gossip address. Members without the tag, or with an invalid value, are not used.
pub fn address_in_tag(
    key: impl Into<String>,
) -> impl Fn(&Member) -> Option<SocketAddr> + Send + 'static {
    let key = key.into();
    move |member| {
        let value = member.tags().get(&key)?;
        let address = match value.strip_prefix(':') {
            Some(port) => port.parse().ok().map(|port| (member.address().ip(), port).into()),
            None => value.parse().ok(),
        };
        if address.is_none() {
            // Not a `Problem`: this function has no node to report to.
            tracing::event!(
                tracing::Level::WARN,
                member = %member.name(),
                tag = %key,
                %value,
                "member is not used, because this tag is not an address; use ip:port or :port"
            );
        }
        address
    }
}

/// Returns this port at the member's gossip address, for services that all use one port.
pub fn at_port(port: u16) -> impl Fn(&Member) -> Option<SocketAddr> + Send + 'static {
    move |member| Some((member.address().ip(), port).into())
}
