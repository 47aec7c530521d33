//! Keeps away a second `headcount lead` that reaches the same member by another address, such as
//! its port instead of its socket.
//!
//! A second `lead` for the same member and group exits with 2. The locks that detect it are in
//! `/dev/shm`, where any user can take them.
//!
//! If the second `lead` names the agent by another address, it may run `--on-demote` before it
//! exits. This happens if the agent is down, or if an earlier `lead` at that address was killed.
//! The operator must then restart the first `lead`.

use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::{BoxStream, unfold};
use headcount::view::MemberView;
use headcount_lead::{lease_margin, time_since_boot};
use tokio::time::{sleep, timeout};

use super::already_led;
use super::lock::{self, Lock, Paths};
use super::seats::Seats;
use crate::client::{Agent, member_path};
use crate::failure::Failure;

/// How often the agent is asked who it is. It may start late, or restart with another name or
/// address.
const ASK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) struct MemberLock {
    group: String,
    /// The member, and the lock on it.
    held: Option<(String, Lock)>,
    /// The file that tells the next start which member to lock if the agent is away. A supervisor
    /// keeps restarting a refused `headcount lead`, which would otherwise get through during a
    /// restart of the agent.
    memory: Option<Lock>,
    answers: BoxStream<'static, Option<String>>,
}

impl MemberLock {
    /// Locks the agent's member, if that is known in time.
    ///
    /// # Errors
    /// Another `headcount lead` has the lock.
    pub(super) async fn take(
        agent: &Agent,
        group: &str,
        paths: &Paths,
        lease: Duration,
    ) -> Result<MemberLock, Failure> {
        let start = (agent.clone(), Seats::new(agent.clone(), group.to_owned()), Duration::ZERO);
        let answers = unfold(start, |(agent, seats, pause)| async move {
            sleep(pause).await;
            Some((identify(&agent, &seats).await, (agent, seats, ASK_INTERVAL)))
        });
        let memory = Lock::take(&paths.member).ok().flatten();
        let mut own =
            MemberLock { group: group.to_owned(), held: None, memory, answers: answers.boxed() };
        let answer = match lock::read(&paths.commands) {
            // While the lease of a killed `headcount lead` lasts, no other can lead, and the
            // demotion is urgent.
            Some(last) if time_since_boot() < last.record.free_at => return Ok(own),
            // The demotion is overdue, so it does not wait for the agent.
            Some(_) => None,
            None => timeout(lease_margin(lease), own.answers.next()).await.ok().flatten().flatten(),
        };
        let member = answer.or_else(|| lock::read_text(&paths.member)).filter(|it| !it.is_empty());
        if own.lock(member) { Ok(own) } else { Err(already_led(group)) }
    }

    /// Follows the agent's member, and returns if another `headcount lead` has its lock. Cancel
    /// safe.
    pub(super) async fn refused(&mut self) {
        loop {
            let member = self.answers.next().await.flatten();
            if !self.lock(member) {
                return;
            }
        }
    }

    /// Returns false if another process has the lock. A file that cannot be used must not prevent a
    /// demotion.
    fn lock(&mut self, member: Option<String>) -> bool {
        let is_new = |member: &String| self.held.as_ref().is_none_or(|(held, _)| held != member);
        let Some(member) = member.filter(is_new) else { return true };
        if let Some(memory) = &self.memory {
            let _ = memory.write_text(&member);
        }
        let Ok(taken) = Lock::take(&Paths::new(&member, &self.group).program) else { return true };
        let Some(lock) = taken else { return false };
        if let Some((_, earlier)) = self.held.replace((member, lock)) {
            earlier.remove();
        }
        true
    }

    /// Creates removed files again. After a failure, the next call tries again.
    pub(super) fn restore(&mut self) {
        let Some((member, lock)) = &mut self.held else { return };
        let _ = lock.restore();
        if let Some(memory) = &mut self.memory
            && memory.is_removed()
            && matches!(memory.restore(), Ok(true))
        {
            let _ = memory.write_text(member);
        }
    }

    /// Removes the files after a clean exit.
    pub(super) fn remove(self) {
        self.held.map(|(_, lock)| lock).into_iter().chain(self.memory).for_each(Lock::remove);
    }
}

/// The gossip address tells apart the members of different clusters that have the same name.
async fn identify(agent: &Agent, seats: &Seats) -> Option<String> {
    let path = member_path(&seats.member().await.ok()?);
    let MemberView { name, address, .. } = agent.get(&path).await.ok()?;
    Some(format!("member {name} at {address}"))
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use clap::Parser;
    use futures_util::FutureExt;

    use super::*;

    #[derive(Parser)]
    struct Options {
        #[command(flatten)]
        agent: Agent,
    }

    #[tokio::test]
    async fn an_overdue_demotion_does_not_wait_for_a_stalled_agent() {
        let folder = tempfile::tempdir().unwrap();
        let [socket, commands, member] = ["s", "c", "m"].map(|it| folder.path().join(it));
        let _stalled = UnixListener::bind(&socket).unwrap();
        let address = format!("--agent=unix:{}", socket.display());
        let agent = Options::parse_from(["lead", address.as_str()]).agent;
        // The lease of a promoted service has expired just after the boot.
        std::fs::write(&commands, "1 1 1 1 1 1").unwrap();
        let paths = Paths { commands, member, ..Paths::new("", "g") };
        let taken = MemberLock::take(&agent, "g", &paths, Duration::from_secs(60)).now_or_never();
        assert!(matches!(taken, Some(Ok(_))));
    }
}
