//! Follows docs/postgres.md on three hosts, with Debian's PostgreSQL or the one in `HEADCOUNT_POSTGRES`.

mod clients;
mod closed;
mod failovers;
mod files;
mod group;
mod guide;
mod maintenance;
mod positions;
mod repairs;
mod steps;
mod take_over;
mod warnings;
