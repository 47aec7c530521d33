//! Requests between members: framing, admission, connection pooling and services.

pub(crate) mod admission;
mod answer_times;
mod backlog;
pub(crate) mod capacity;
pub(crate) mod client;
pub(crate) mod dial;
pub(crate) mod in_flight;
pub(crate) mod pool;
pub(crate) mod progress;
pub(crate) mod request;
pub(crate) mod service;
pub(crate) mod turn;

use crate::problem::ReportedProblems;
use capacity::Overload;
use in_flight::RunningCalls;

/// State that outgoing and incoming calls share.
#[derive(Debug)]
pub(crate) struct CallState {
    pub(crate) overload: Overload,
    pub(crate) running: RunningCalls,
}

impl CallState {
    pub(crate) fn new(problems: &ReportedProblems) -> CallState {
        CallState { overload: Overload::new(problems), running: RunningCalls::default() }
    }
}
