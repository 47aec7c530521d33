//! Keeps openraft's log, votes and snapshots on the disk.

use std::fmt::Debug;
use std::io;
use std::ops::RangeBounds;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use headcount_lead::Token;
use openraft::storage::{LogFlushed, RaftLogStorage, RaftStateMachine};
use openraft::{
    Entry, ErrorSubject, ErrorVerb, LogId, LogState, RaftLogReader, RaftSnapshotBuilder, Snapshot,
    SnapshotMeta, StorageError, StoredMembership, Vote,
};
use tokio::sync::watch;
use tokio::time::timeout;

use crate::disk::Disk;
use crate::state::{State, Types};

type Result<T> = std::result::Result<T, StorageError<u64>>;

const VOTE: &str = "vote";
const PURGED: &str = "purged";
const SNAPSHOT: &str = "snapshot";

/// A snapshot that is not on disk after this time has failed.
const SNAPSHOT_WRITE_TIME: Duration = Duration::from_secs(60);

/// The Raft log and this voter's vote.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    disk: Disk,
    /// The index of the last entry that the snapshot on disk covers.
    covered: watch::Receiver<Option<u64>>,
}

impl RaftLogReader<Types> for Log {
    async fn try_get_log_entries<R: RangeBounds<u64> + Clone + Debug + Send>(
        &mut self,
        range: R,
    ) -> Result<Vec<Entry<Types>>> {
        let range = (range.start_bound().cloned(), range.end_bound().cloned());
        self.disk.entries(range).map_err(read_failed)
    }
}

impl RaftLogStorage<Types> for Log {
    type LogReader = Log;

    async fn get_log_reader(&mut self) -> Log {
        self.clone()
    }

    async fn get_log_state(&mut self) -> Result<LogState<Types>> {
        let last_purged_log_id = self.disk.value(PURGED).map_err(read_failed)?;
        let last: Option<Entry<Types>> = self.disk.last_entry().map_err(read_failed)?;
        let last_log_id = last.map(|entry| entry.log_id).or(last_purged_log_id);
        Ok(LogState { last_purged_log_id, last_log_id })
    }

    async fn save_vote(&mut self, vote: &Vote<u64>) -> Result<()> {
        let vote = *vote;
        self.disk.write(move |change| change.set(VOTE, &vote)).await.map_err(write_failed)
    }

    async fn read_vote(&mut self) -> Result<Option<Vote<u64>>> {
        self.disk.value(VOTE).map_err(read_failed)
    }

    async fn append<I>(&mut self, entries: I, written: LogFlushed<Types>) -> Result<()>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
        I::IntoIter: Send,
    {
        let entries: Vec<_> =
            entries.into_iter().map(|entry| (entry.log_id.index, entry)).collect();
        self.disk.write(move |change| change.append(&entries)).await.map_err(write_failed)?;
        written.log_io_completed(Ok(()));
        Ok(())
    }

    async fn truncate(&mut self, from: LogId<u64>) -> Result<()> {
        self.disk.write(move |change| change.remove(from.index..)).await.map_err(write_failed)
    }

    async fn purge(&mut self, up_to: LogId<u64>) -> Result<()> {
        // openraft purges the log while another task still installs the leader's snapshot. A crash
        // between the two would leave neither the entries nor their snapshot.
        let covered =
            self.covered.wait_for(|covered| covered.is_some_and(|index| index >= up_to.index));
        if !timeout(SNAPSHOT_WRITE_TIME, covered).await.is_ok_and(|covered| covered.is_ok()) {
            return Err(write_failed(io::Error::other("the snapshot was not written")));
        }
        let purge = move |change: &crate::disk::Change<'_>| {
            change.set(PURGED, &up_to)?;
            change.remove(..=up_to.index)
        };
        self.disk.write(purge).await.map_err(write_failed)
    }
}

/// The state machine, in memory. After a restart it begins with the last snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    disk: Disk,
    state: Arc<Mutex<State>>,
    /// See [`Log::covered`].
    covered: watch::Sender<Option<u64>>,
}

impl Machine {
    pub(crate) fn open(disk: Disk) -> std::result::Result<Machine, redb::Error> {
        let state: State = disk.value(SNAPSHOT)?.unwrap_or_default();
        let covered = watch::Sender::new(state.applied.map(|applied| applied.index));
        Ok(Machine { disk, state: Arc::new(Mutex::new(state)), covered })
    }

    /// The log on the same disk.
    pub(crate) fn log(&self) -> Log {
        Log { disk: self.disk.clone(), covered: self.covered.subscribe() }
    }

    /// Whether both are clones of one machine.
    pub(crate) fn is(&self, other: &Machine) -> bool {
        Arc::ptr_eq(&self.state, &other.state)
    }

    pub(crate) fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[expect(clippy::result_large_err, reason = "openraft's error")]
    async fn save(&self, state: State) -> Result<()> {
        let last = state.applied.map(|applied| applied.index);
        let save = move |change: &crate::disk::Change<'_>| {
            // After a restart of openraft, the stopped instance may still write a
            // snapshot. That must not replace a newer snapshot, because the entries between the two
            // may have been purged.
            let saved: Option<State> = change.value(SNAPSHOT)?;
            if saved.is_none_or(|saved| saved.applied <= state.applied) {
                change.set(SNAPSHOT, &state)?;
            }
            Ok(())
        };
        self.disk.write(save).await.map_err(write_failed)?;
        self.covered.send_modify(|covered| *covered = last.max(*covered));
        Ok(())
    }
}

impl RaftStateMachine<Types> for Machine {
    type SnapshotBuilder = Machine;

    async fn applied_state(
        &mut self,
    ) -> Result<(Option<LogId<u64>>, StoredMembership<u64, String>)> {
        let state = self.state();
        Ok((state.applied, state.membership.clone()))
    }

    async fn apply<I>(&mut self, entries: I) -> Result<Vec<Option<Token>>>
    where
        I: IntoIterator<Item = Entry<Types>> + Send,
        I::IntoIter: Send,
    {
        let mut state = self.state();
        Ok(entries.into_iter().map(|entry| state.apply(entry)).collect())
    }

    async fn get_snapshot_builder(&mut self) -> Machine {
        self.clone()
    }

    async fn begin_receiving_snapshot(&mut self) -> Result<Box<State>> {
        Ok(Box::default())
    }

    async fn install_snapshot(
        &mut self,
        _: &SnapshotMeta<u64, String>,
        snapshot: Box<State>,
    ) -> Result<()> {
        self.save((*snapshot).clone()).await?;
        *self.state() = *snapshot;
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<Snapshot<Types>>> {
        let state: Option<State> = self.disk.value(SNAPSHOT).map_err(read_failed)?;
        Ok(state.map(snapshot))
    }
}

impl RaftSnapshotBuilder<Types> for Machine {
    async fn build_snapshot(&mut self) -> Result<Snapshot<Types>> {
        let state = self.state().clone();
        self.save(state.clone()).await?;
        Ok(snapshot(state))
    }
}

pub(crate) fn snapshot(state: State) -> Snapshot<Types> {
    let meta = SnapshotMeta {
        last_log_id: state.applied,
        last_membership: state.membership.clone(),
        snapshot_id: state.applied.map(|applied| applied.to_string()).unwrap_or_default(),
    };
    Snapshot { meta, snapshot: Box::new(state) }
}

fn read_failed(error: redb::Error) -> StorageError<u64> {
    StorageError::from_io_error(ErrorSubject::Store, ErrorVerb::Read, io::Error::other(error))
}

fn write_failed(error: io::Error) -> StorageError<u64> {
    StorageError::from_io_error(ErrorSubject::Store, ErrorVerb::Write, error)
}

#[cfg(test)]
mod tests {
    use openraft::testing::{StoreBuilder, Suite};
    use tempfile::TempDir;

    use super::*;

    struct Builder;

    impl StoreBuilder<Types, Log, Machine, TempDir> for Builder {
        async fn build(&self) -> Result<(TempDir, Log, Machine)> {
            let directory = tempfile::tempdir().map_err(write_failed)?;
            let disk = Disk::open(&directory.path().join("log")).map_err(read_failed)?;
            let machine = Machine::open(disk).map_err(read_failed)?;
            // These tests purge entries of which there is no snapshot.
            machine.covered.send_replace(Some(u64::MAX));
            Ok((directory, machine.log(), machine))
        }
    }

    /// openraft starts the purge and the installation concurrently when it gets a snapshot from the
    /// leader.
    #[tokio::test(start_paused = true)]
    async fn entries_are_purged_only_when_their_snapshot_is_on_disk() {
        let directory = tempfile::tempdir().unwrap();
        let disk = Disk::open(&directory.path().join("log")).unwrap();
        let mut machine = Machine::open(disk.clone()).unwrap();
        let mut log = machine.log();
        let last = LogId::new(crate::state::LeaderId::new(1, 1), 200);
        let purging = tokio::spawn(async move { log.purge(last).await });
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(disk.value::<LogId<u64>>(PURGED).unwrap(), None, "a crash would lose entries");
        let mut state = State::default();
        state.applied = Some(last);
        let Snapshot { meta, snapshot } = snapshot(state);
        machine.install_snapshot(&meta, snapshot).await.unwrap();
        purging.await.unwrap().unwrap();
        assert_eq!(disk.value(PURGED).unwrap(), Some(last));
    }

    #[test]
    fn the_openraft_storage_test_suite_passes() {
        Suite::test_all(Builder).unwrap();
    }
}
