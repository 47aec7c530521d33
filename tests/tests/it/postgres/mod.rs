//! Follows docs/postgres.md on three hosts, with Debian's PostgreSQL.

mod clients;
mod files;
mod group;
mod guide;
mod repairs;
mod take_over;
