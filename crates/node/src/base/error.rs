use std::io;
use std::net::SocketAddr;

use headcount_state::NameError;
use headcount_wire::CallFailure;

use crate::base::text::redact;

/// What it means that a member closes the connection in place of a reply.
const CLOSED: &str = "it closed the connection; its handler took too long, or it is stopping";

/// What to do about overload.
const FEWER_CALLS: &str = "make fewer calls at once, or try again later";

/// Begins the `problem` of a [`NodeError::NoAnswer`] if no handler has run, because that variant
/// cannot gain a field. A peer's text never stands at the beginning.
const NOT_DELIVERED: &str = "not delivered: ";

/// An error from starting or using a node. A failed operation has no effect, with one exception: if
/// a call to another member fails, that member's handler [may have run](NodeError::may_have_run). A
/// failed start leaves no port bound.
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// A setting is invalid. The caller must correct it.
    #[error("{field}: {value:?} {problem}")]
    Setting {
        /// The name of the setting.
        field: &'static str,
        /// The rejected value, without any encryption key or ticket that it contains.
        value: String,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// The ticket (join token) or the encryption keys are invalid. The error message contains no
    /// secrets.
    #[error("the {field} {problem}")]
    Secret {
        /// The name of the setting.
        field: &'static str,
        /// What is wrong, and what to do.
        problem: String,
    },
    /// A value is outside its limits: a protocol setting, this node's tags or its zone. The caller
    /// must correct the value.
    #[error("{}", redact(&.0.to_string()))]
    Protocol(headcount_swim::Error),
    /// A key or value passed to [`Builder::initial_key`](crate::Builder::initial_key) exceeds the
    /// limits of the key-value store.
    #[error("initial_key: {0}")]
    InitialKey(#[source] headcount_store::Error),
    /// A request to evict a member was refused.
    #[error(transparent)]
    Ban(#[from] headcount_swim::BanError),
    /// The member's name is invalid. The caller must correct it.
    #[error("name: {0}")]
    Name(#[from] NameError),
    /// The node cannot bind its port. The same port number must be available for both UDP and TCP.
    #[error("bind: cannot listen on {address}: {source}; {}", remedy(source))]
    Bind {
        /// The address that the node failed to bind.
        address: SocketAddr,
        /// The operating system's error.
        source: io::Error,
    },
    /// The node would be reachable from other hosts, but has no encryption key. Set a ticket (join
    /// token) or a key, or allow unencrypted traffic with
    /// [`Builder::plain`](crate::Builder::plain).
    #[error(
        "members on other hosts need a key, and this node has none; pass a ticket (`headcount \
         ticket --new --cluster NAME --seed {address}` prints one) or a key file, or choose `plain`: \
         then every host that reaches {address} can read and change the member list"
    )]
    NoKey {
        /// The address that the node was about to advertise to other members.
        address: SocketAddr,
    },
    /// The operating system's random number generator failed.
    #[error("cannot get random numbers from the operating system: {0}")]
    Randomness(String),
    /// No member with the given name is known to this node.
    #[error("no member is called {}", redact(.0))]
    UnknownMember(String),
    /// Another member does not answer.
    #[error("{member} does not answer: {problem}")]
    NoAnswer {
        /// The member's name.
        member: String,
        /// A description of why no answer arrived.
        problem: String,
    },
    /// The node has been shut down.
    #[error("this node has stopped; start a new one")]
    Stopped,
}

/// Shows the message, because `?` in `main` prints this form.
impl std::fmt::Debug for NodeError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

/// Not derived, because the error would become a source, which is printed without redaction.
impl From<headcount_swim::Error> for NodeError {
    fn from(error: headcount_swim::Error) -> NodeError {
        NodeError::Protocol(error)
    }
}

impl NodeError {
    /// For a failed call to another member: whether that member's handler may have run despite the
    /// error. See [`CallError::may_have_run`].
    pub fn may_have_run(&self) -> bool {
        match self {
            NodeError::UnknownMember(_) => false,
            NodeError::NoAnswer { problem, .. } => !problem.starts_with(NOT_DELIVERED),
            _ => true,
        }
    }

    pub(crate) fn setting(
        field: &'static str,
        value: impl ToString,
        problem: impl ToString,
    ) -> NodeError {
        let [value, problem] =
            [value.to_string(), problem.to_string()].map(|it| redact(&it).into());
        NodeError::Setting { field, value, problem }
    }
}

/// The error of a call to a member's service, such as [`Node::try_call`](crate::Node::try_call).
#[derive(thiserror::Error)]
#[non_exhaustive]
pub enum CallError {
    /// The member received the call, but the service is unknown, returned an error or panicked.
    #[error("the service {service} of {member} {failure}")]
    Service {
        /// The name of the called member.
        member: String,
        /// The name of the service.
        service: String,
        /// Why the service call failed.
        failure: CallFailure,
    },
    /// The called member closed the connection without giving a reason: its handler took too long,
    /// or it is stopping. The handler may have run.
    #[error("{member} does not answer: {CLOSED}")]
    Closed {
        /// The name of the called member.
        member: String,
    },
    /// The call got no capacity in time for an answer, because this node or the called member had
    /// too many calls in flight. The handler did not run.
    #[error("the service {service} of {member} is overloaded; {FEWER_CALLS}")]
    #[non_exhaustive]
    Overloaded {
        /// The name of the called member.
        member: String,
        /// The name of the service.
        service: String,
    },
    /// The called member is unknown, did not answer or has banned this node. Also returned if the
    /// request is too large, or if this node has stopped.
    #[error(transparent)]
    Node(#[from] NodeError),
}

/// Shows the message, because `?` in `main` prints this form.
impl std::fmt::Debug for CallError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        std::fmt::Display::fmt(self, f)
    }
}

impl CallError {
    /// Returns true if the service's handler may have run or may still run. This includes every
    /// case in which the outcome is unknown, and always [`NodeError::Stopped`]. False means that
    /// the call had no effect and is safe to retry, as when the call reached its deadline before it
    /// was sent.
    pub fn may_have_run(&self) -> bool {
        match self {
            CallError::Service { failure, .. } => *failure != CallFailure::UnknownService,
            CallError::Closed { .. } => true,
            CallError::Overloaded { .. } => false,
            CallError::Node(error) => error.may_have_run(),
        }
    }

    /// The request may have run.
    pub(crate) fn no_answer(member: &str, problem: impl Into<String>) -> CallError {
        NodeError::NoAnswer { member: member.to_owned(), problem: problem.into() }.into()
    }

    /// The request has not run.
    pub(crate) fn not_delivered(member: &str, problem: &str) -> CallError {
        CallError::no_answer(member, format!("{NOT_DELIVERED}{problem}"))
    }
}

impl From<CallError> for NodeError {
    fn from(error: CallError) -> NodeError {
        let prefix = if error.may_have_run() { "" } else { NOT_DELIVERED };
        let (member, problem) = match error {
            CallError::Service { member, service, failure } => {
                (member, format!("the service {service} {failure}"))
            }
            CallError::Closed { member } => (member, CLOSED.to_owned()),
            CallError::Overloaded { member, service } => {
                (member, format!("the service {service} is overloaded; {FEWER_CALLS}"))
            }
            CallError::Node(error) => return error,
        };
        NodeError::NoAnswer { member, problem: format!("{prefix}{problem}") }
    }
}

/// `ENFILE` and `EMFILE`, which have no `ErrorKind`. Their numbers are the same on Linux, macOS and
/// the BSDs.
const TOO_MANY_FILES: [i32; 2] = [23, 24];

fn remedy(error: &io::Error) -> &'static str {
    match error.kind() {
        _ if cfg!(unix) && error.raw_os_error().is_some_and(|it| TOO_MANY_FILES.contains(&it)) => {
            "raise the limit of open files (ulimit -n, or LimitNOFILE in a systemd unit)"
        }
        io::ErrorKind::AddrInUse => "free the port, or choose another one",
        io::ErrorKind::AddrNotAvailable => {
            "use an address of this host, or 0.0.0.0 for all its addresses"
        }
        io::ErrorKind::PermissionDenied => {
            "ports below 1024 need extra privileges; choose a higher port, or grant them"
        }
        _ => "choose another address or port",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bind_error_names_the_remedy_for_its_cause() {
        let message = |kind: io::ErrorKind| {
            let address = SocketAddr::from(([192, 0, 2, 1], 80));
            NodeError::Bind { address, source: kind.into() }.to_string()
        };
        assert!(message(io::ErrorKind::AddrInUse).contains("free the port"));
        assert!(message(io::ErrorKind::AddrNotAvailable).contains("an address of this host"));
        assert!(message(io::ErrorKind::PermissionDenied).contains("below 1024"));
        assert!(message(io::ErrorKind::OutOfMemory).contains("192.0.2.1:80"));
    }
}
