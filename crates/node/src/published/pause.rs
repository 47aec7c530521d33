//! Lets one pass over all members cover a burst of changes.

use std::time::Duration;

use headcount_swim::Members;

/// 2 ms at 100 members, 200 ms at 10,000.
const PAUSE_PER_MEMBER: Duration = Duration::from_micros(20);

/// How long a watcher of the whole list waits after it has reported these members.
pub(crate) fn pause_after(members: &Members) -> Duration {
    PAUSE_PER_MEMBER * u32::try_from(members.len()).unwrap_or(u32::MAX)
}
