//! The names of users, which may come from a directory server that is slow or silent.
//!
//! A name is looked up for each request, because a dynamic user of systemd exists only while its
//! service runs. If the lookup fails, is slow or finds nothing, the user's last known name counts. If
//! another source follows a silent directory server, the C library reports that there is no such user.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::sync::{Semaphore, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout, timeout_at};

use super::owner::lacks_resources;

/// After this time of a lookup, a user's last known name counts.
const SLOW_LOOKUP: Duration = Duration::from_millis(100);

/// How long a request waits if its user has no last known name.
const DEADLINE: Duration = Duration::from_secs(5);

/// A lookup cannot be cancelled, so a hanging directory server must not get all blocking threads.
static THREADS: Semaphore = Semaphore::const_new(64);

/// `None` if the user has no name.
type Answer = Result<Option<String>, NoAnswer>;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum NoAnswer {
    /// The source of names fails, or is silent.
    Source,
    /// The agent lacks file descriptors or memory.
    Agent,
}

#[derive(Clone, Default)]
pub(super) struct Names(Arc<Mutex<Known>>);

#[derive(Default)]
struct Known {
    last: BTreeMap<u32, String>,
    /// When each running lookup began, and its answer.
    running: BTreeMap<u32, (Instant, watch::Receiver<Option<Answer>>)>,
}

impl Names {
    pub(super) async fn of(&self, id: u32) -> Answer {
        let (began, mut lookup) =
            self.lock().running.entry(id).or_insert_with(|| self.begin(id)).clone();
        if timeout_at(began + SLOW_LOOKUP, lookup.wait_for(Option::is_some)).await.is_err()
            && self.last(id).is_none()
        {
            // The answer, if there is one, is read below.
            let _ = timeout(DEADLINE, lookup.wait_for(Option::is_some)).await;
        }
        let answer = lookup.borrow().clone().unwrap_or(Err(NoAnswer::Source));
        // A successful lookup has replaced the last name.
        self.last(id).map(Some).map_or(answer, Ok)
    }

    fn begin(&self, id: u32) -> (Instant, watch::Receiver<Option<Answer>>) {
        let (sender, receiver) = watch::channel(None);
        let names = self.clone();
        tokio::spawn(async move {
            let _permit = THREADS.acquire().await;
            let answer = spawn_blocking(move || look_up(id)).await.unwrap_or(Err(NoAnswer::Agent));
            let mut known = names.lock();
            known.running.remove(&id);
            if let Ok(Some(name)) = &answer {
                known.last.insert(id, name.clone());
            }
            sender.send_replace(Some(answer));
        });
        (Instant::now(), receiver)
    }

    fn last(&self, id: u32) -> Option<String> {
        self.lock().last.get(&id).cloned()
    }

    fn lock(&self) -> MutexGuard<'_, Known> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn look_up(id: u32) -> Answer {
    match nix::unistd::User::from_uid(id.into()).map_err(io::Error::from) {
        Ok(Some(user)) => Ok(Some(user.name)),
        Err(error) if lacks_resources(&error) => Err(NoAnswer::Agent),
        // The C library skips a source that it cannot open, and returns the result of the next.
        _ if File::open("/dev/null").is_err_and(|error| lacks_resources(&error)) => {
            Err(NoAnswer::Agent)
        }
        Ok(None) => Ok(None),
        Err(_) => Err(NoAnswer::Source),
    }
}
