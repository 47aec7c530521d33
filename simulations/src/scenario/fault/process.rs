//! Faults of processes and of the machines that they run on.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{FrozenTimers, Targets, owned};
use crate::scenario::write::is_default;
use crate::util::duration;

/// Processes restart without their memory. Running ones crash first.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct RestartFault {
    /// When.
    #[serde(with = "duration")]
    pub at: Duration,
    /// The nodes, by label.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nodes: Vec<String>,
    /// How many more nodes to pick at random, running or not.
    #[serde(default, skip_serializing_if = "is_default")]
    pub random: usize,
    /// They get addresses that were never used before.
    #[serde(default, skip_serializing_if = "is_default")]
    pub new_address: bool,
    /// Each node gets the address of the next one, and the last node that of the first. All crash
    /// before the first one starts.
    #[serde(default, skip_serializing_if = "is_default")]
    pub swap: bool,
    /// From now on, processes on these hosts belong to the cluster of this name. Their names are
    /// `cluster-label`.
    #[serde(default, skip_serializing_if = "is_default")]
    pub cluster: Option<String>,
    /// How far the clock of the host is behind from now on.
    #[serde(default, with = "duration", skip_serializing_if = "is_default")]
    pub clock_behind: Duration,
    /// The host has kept the addresses of live members. They are seeds besides the configured ones.
    #[serde(default, skip_serializing_if = "is_default")]
    pub memory: bool,
    /// A rolling restart: time between two nodes. Default 0: all crash, then all start.
    #[serde(default, with = "duration", skip_serializing_if = "is_default")]
    pub interval: Duration,
}

/// Processes freeze. Messages wait until they continue.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct FreezeFault {
    /// When it begins.
    #[serde(with = "duration")]
    pub at: Duration,
    /// When the processes continue.
    #[serde(with = "duration")]
    pub until: Duration,
    /// The nodes, by label.
    #[serde(default, skip_serializing_if = "is_default")]
    pub nodes: Vec<String>,
    /// How many more running nodes to pick at random.
    #[serde(default, skip_serializing_if = "is_default")]
    pub random: usize,
    /// What their timers do meanwhile.
    #[serde(default, skip_serializing_if = "is_default")]
    #[serde(deserialize_with = "crate::util::named::variant")]
    pub timers: FrozenTimers,
    /// Processing time of each message of the backlog. Default 10 us.
    #[serde(default = "drain", with = "duration")]
    pub drain: Duration,
    /// Repeated freezes: how long each one lasts. The last one begins before `until`.
    #[serde(default, with = "duration::option", skip_serializing_if = "is_default")]
    pub frozen: Option<Duration>,
    /// How long the processes run between two freezes.
    #[serde(default, with = "duration", skip_serializing_if = "is_default")]
    pub open: Duration,
}

fn drain() -> Duration {
    Duration::from_micros(10)
}

impl FreezeFault {
    /// One freeze from `at` to `until`, timers included.
    pub fn new(at: Duration, until: Duration, targets: Targets) -> FreezeFault {
        let Targets { nodes, random } = targets;
        let timers = FrozenTimers::Stopped;
        let open = Duration::ZERO;
        FreezeFault { at, until, nodes, random, timers, drain: drain(), frozen: None, open }
    }
}

node_faults! {
    /// Processes are slow: messages and due timers queue, and each takes processor time. When the
    /// fault ends, the whole queue is processed at once.
    SlowFault {
        /// Processor time of each datagram, stream segment and timer. 1 us to 10 s, default 1 us.
        #[serde(default = "one_microsecond", with = "duration")]
        per_message: Duration,
        /// Timers fire late by up to this much, uniformly, before they queue. Default 0.
        #[serde(default, with = "duration", skip_serializing_if = "is_default")]
        late_by: Duration,
        /// Share of the processor, as under a CPU quota of the Linux scheduler: the process runs
        /// only in the first part of every 100 ms. 0.001 to 1, default 1.
        #[serde(default = "everything")]
        #[serde(deserialize_with = "crate::util::fraction::deserialize")]
        cpu: f64,
        /// At most this many datagrams wait; more are dropped, as by a full socket buffer. Default
        /// 256.
        #[serde(default = "buffer")]
        buffer: usize,
    }

    /// Clocks jump or drift. A drift ends with the fault; a jump stays.
    #[derive(Default)]
    ClockFault {
        /// How far the wall clock jumps, in microseconds; in files a duration, as in `"-1h"`.
        /// Default 0.
        #[serde(
            default,
            rename = "jump",
            with = "duration::signed",
            skip_serializing_if = "is_default"
        )]
        jump_us: i64,
        /// How much faster the monotonic clock runs: 0.01 is 1 % fast, -0.01 is 1 % slow. -0.5 to
        /// 1, default 0.
        #[serde(default, skip_serializing_if = "is_default")]
        #[serde(deserialize_with = "crate::util::fraction::deserialize")]
        drift: f64,
    }
}

fn one_microsecond() -> Duration {
    Duration::from_micros(1)
}

fn everything() -> f64 {
    1.0
}

fn buffer() -> usize {
    256
}

impl SlowFault {
    /// These nodes need `per_message` for every message and timer, from `at` to the end.
    pub fn new(at: Duration, nodes: &[&str], per_message: Duration) -> SlowFault {
        SlowFault {
            at,
            until: None,
            nodes: owned(nodes),
            random: 0,
            per_message,
            late_by: Duration::ZERO,
            cpu: everything(),
            buffer: buffer(),
        }
    }
}
