//! Follows docs/postgres.md on three hosts, with Debian's PostgreSQL or the one in
//! `HEADCOUNT_POSTGRES`.

#[cfg(feature = "system-tests")]
mod clients;
#[cfg(feature = "release-tests")]
mod closed;
#[cfg(feature = "system-tests")]
mod failovers;
// The scripts need a newer bash than macOS has.
#[cfg(target_os = "linux")]
mod files;
mod group;
#[cfg(feature = "system-tests")]
mod guide;
#[cfg(feature = "system-tests")]
mod maintenance;
#[cfg(feature = "system-tests")]
mod positions;
#[cfg(feature = "system-tests")]
mod repairs;
#[cfg(feature = "system-tests")]
mod steps;
#[cfg(feature = "system-tests")]
mod take_over;
#[cfg(feature = "release-tests")]
mod unfinished;
#[cfg(feature = "system-tests")]
mod warnings;
