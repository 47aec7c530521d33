//! Requests between members: framing, admission, connection pooling and services.
//!
//! An outgoing request starts in [`client`], and waits for a slot in its *lane* ([`admission`]).
//! Each [`attempt`] to send it uses an idle connection from the [`pool`], or a new connection
//! ([`dial`]). The receiver of a call runs the handler of a [`service`]. Both ends record
//! the call in their [`counts`].

pub(crate) mod admission;
mod answer_times;
pub(crate) mod attempt;
mod backlog;
pub(crate) mod capacity;
pub(crate) mod client;
pub(crate) mod counts;
pub(crate) mod dial;
pub(crate) mod in_flight;
mod peers;
pub(crate) mod pool;
pub(crate) mod progress;
pub(crate) mod request;
pub(crate) mod service;

use crate::diagnosis::ReportedProblems;
use capacity::Overload;
use counts::CallCounts;
use in_flight::RunningCalls;

/// State that outgoing and incoming calls share.
#[derive(Debug)]
pub(crate) struct CallState {
    pub(crate) overload: Overload,
    pub(crate) running: RunningCalls,
    pub(crate) outgoing: CallCounts,
    pub(crate) incoming: CallCounts,
}

impl CallState {
    pub(crate) fn new(problems: &ReportedProblems) -> CallState {
        CallState {
            overload: Overload::new(problems),
            running: RunningCalls::default(),
            outgoing: CallCounts::default(),
            incoming: CallCounts::default(),
        }
    }
}
