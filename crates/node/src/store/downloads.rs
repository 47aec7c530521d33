//! The requests with which the store fetches what it lacks, and their progress.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use headcount_state::{MemberId, rough_duration};
use headcount_store::Message;
use tokio::sync::Semaphore;
use tokio::time::Instant;

use crate::transport::meter::Meter;

/// This many requests may outlast the stream timeout. More would only share the slow link, fill its
/// queue, and keep the store from trying a faster peer.
const EXTENSIONS_MAX: usize = 1;

/// A reply that is still arriving after this time belongs to a long transfer, as does a full page.
/// Distance alone rarely delays a reply as much.
const SLOW_AFTER: Duration = Duration::from_secs(3);

/// A long transfer is over when it has had no such reply for this time.
const QUIET: Duration = Duration::from_secs(8);

#[derive(Debug)]
pub(super) struct Downloads {
    running: BTreeMap<MemberId, Download>,
    extensions: Arc<Semaphore>,
    long_transfer: Option<Progress>,
}

#[derive(Debug)]
struct Download {
    began: Instant,
    meter: Meter,
    /// The bytes that the long transfer includes already.
    counted_bytes: usize,
}

/// How far a long transfer has got. Its total size is unknown.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    began: Instant,
    updated: Instant,
    received_bytes: usize,
    /// Whether the last reply that was counted is slow.
    is_slow: bool,
}

impl Downloads {
    pub(super) fn new() -> Downloads {
        let extensions = Arc::new(Semaphore::new(EXTENSIONS_MAX));
        Downloads { running: BTreeMap::new(), extensions, long_transfer: None }
    }

    /// Returns the meter for a new request. The store sends one request at a time to each peer.
    pub(super) fn begin(&mut self, peer: MemberId) -> Meter {
        let meter = Meter::with_extensions(Arc::clone(&self.extensions));
        let download = Download { began: Instant::now(), meter: meter.clone(), counted_bytes: 0 };
        self.running.insert(peer, download);
        meter
    }

    pub(super) fn end(&mut self, peer: MemberId, reply: Option<&Message>) {
        let page = reply.filter(|reply| !reply.updates.is_empty());
        let is_full_page = page.is_some_and(|page| page.more);
        let ended = self.running.remove(&peer);
        if let Some(mut download) = ended.filter(|it| is_full_page || it.is_slow()) {
            download.add_to(&mut self.long_transfer);
        } else if page.is_some() && self.running.is_empty() {
            // A quick transfer ends with its last page, or repeated bursts of writes would add up
            // to a long transfer.
            self.long_transfer.take_if(|progress| !progress.is_slow);
        }
    }

    /// `None` unless a long transfer is under way.
    pub(super) fn progress(&mut self) -> Option<Progress> {
        self.long_transfer.take_if(|progress| progress.updated.elapsed() >= QUIET);
        for download in self.running.values_mut().filter(|it| it.is_slow()) {
            download.add_to(&mut self.long_transfer);
        }
        self.long_transfer
    }
}

impl Download {
    fn is_slow(&self) -> bool {
        self.began.elapsed() >= SLOW_AFTER && self.meter.has_received_large_packet()
    }

    fn add_to(&mut self, transfer: &mut Option<Progress>) {
        let began = self.began;
        let updated = Instant::now();
        let bytes = self.meter.received_bytes();
        let is_slow = self.is_slow();
        let progress =
            transfer.get_or_insert(Progress { began, updated, received_bytes: 0, is_slow });
        let added = bytes - std::mem::replace(&mut self.counted_bytes, bytes);
        progress.received_bytes = progress.received_bytes.saturating_add(added);
        progress.updated = updated;
        progress.is_slow = is_slow;
    }
}

impl Progress {
    pub(super) fn duration(&self) -> Duration {
        self.updated - self.began
    }
}

impl fmt::Display for Progress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kib = self.received_bytes / 1_024;
        let time = rough_duration(self.duration());
        write!(f, "it is still receiving keys and shared maps: {kib} KiB in {time} so far")
    }
}
