use headcount_state::Instance;

/// The kind of an event in a member's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum What {
    /// The member joined.
    Joined,
    /// The member is suspected. It may still refute and counts as up.
    Suspected,
    /// The member refuted the suspicion.
    Refuted,
    /// The member was declared dead.
    Failed,
    /// The same process returned after it was declared dead.
    Recovered,
    /// The member restarted as a new process.
    Restarted,
    /// The member left the cluster, which is not a failure.
    Left,
    /// The observing node removed the member from its member table.
    Forgotten,
    /// The observing node stopped, so the member's state is unknown until the node sees it again.
    Unseen,
}

impl What {
    /// All kinds of events.
    pub const ALL: [What; 9] = [
        What::Joined,
        What::Suspected,
        What::Refuted,
        What::Failed,
        What::Recovered,
        What::Restarted,
        What::Left,
        What::Forgotten,
        What::Unseen,
    ];

    /// The name in lower case, as shown and as written to files. The text is the same in all
    /// releases.
    pub const fn as_str(self) -> &'static str {
        match self {
            What::Joined => "joined",
            What::Suspected => "suspected",
            What::Refuted => "refuted",
            What::Failed => "failed",
            What::Recovered => "recovered",
            What::Restarted => "restarted",
            What::Left => "left",
            What::Forgotten => "forgotten",
            What::Unseen => "unseen",
        }
    }

    /// The kind with this name.
    pub fn from_name(name: &str) -> Option<What> {
        What::ALL.into_iter().find(|what| what.as_str() == name)
    }

    /// Whether the member leaves the observer's view with this event.
    pub(crate) fn ends_observation(self) -> bool {
        matches!(self, What::Left | What::Forgotten | What::Unseen)
    }
}

/// One event of a member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Happened {
    /// The time in Unix milliseconds.
    pub at_ms: u64,
    /// What happened.
    pub what: What,
    /// The instance id of the member's process, if known.
    pub instance: Option<Instance>,
    /// The time that the observer had watched by then, in milliseconds.
    pub(crate) watched_ms: u64,
    /// Whether the event lies in a gap of the observer.
    pub(crate) in_gap: bool,
}
