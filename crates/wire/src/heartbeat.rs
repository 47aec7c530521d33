use std::time::Duration;

use headcount_state::MemberId;

use crate::error::DecodeError;
use crate::proto;
use crate::target::{Process, Target};

/// The sender's state, in every datagram and every stream frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Heartbeat {
    /// The sending process.
    pub sender: Target,
    /// The number of datagrams sent so far. Wraps around. Gaps reveal packet loss.
    pub seq: u32,
    /// The low 32 bits of a hash of the live members in the sender's table.
    pub view: u32,
    /// A hash of all versions of live records in the sender's table. If it differs, an exchange is
    /// due.
    pub sync: u64,
    /// The low 32 bits of a hash of the recent dead claims in the sender's table. 0 if there are
    /// none.
    pub dead: u32,
    /// The sender's load and health. Only in acks and stream frames.
    pub vitals: Option<Vitals>,
    /// The sender's reading of the period clock, in sixteenths of a protocol period. Only the low
    /// 14 bits are sent. `None`: the sender has no period clock.
    pub clock: Option<u16>,
    /// The epoch of the sender's cluster parameters. 0: unchanged since the cluster started. Sent
    /// together with the vitals.
    pub epoch: u32,
    /// Early warning about the link from the sender to the receiver, 0 (healthy) to 100. Larger
    /// values count as 100. Only in pings.
    pub grade: u8,
    /// A hash of all keys that the sender holds of the members. 0 if there are none.
    pub store: u32,
}

/// The sender's load and health.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Vitals {
    /// The sender's load in percent. Values above 100 count as 100. `None`: unknown.
    pub load: Option<u8>,
    /// The sender's uptime. Whole seconds on the wire, at most 2^32 - 1.
    pub uptime: Duration,
    /// Early warning about the sender itself, 0 (healthy) to 100. Larger values count as 100.
    pub warning: u8,
}

/// The largest load, grade and warning.
const MAX_PERCENT: u8 = 100;

/// The bits of the clock reading that are sent.
const CLOCK_MASK: u16 = (1 << 14) - 1;

/// The most bytes of a heartbeat, including its field key and length.
pub(crate) const MAX_HEARTBEAT_BYTES: usize = 67;

impl Heartbeat {
    /// A heartbeat that only identifies its sender.
    pub fn new(sender: Target) -> Heartbeat {
        Heartbeat {
            sender,
            seq: 0,
            view: 0,
            sync: 0,
            dead: 0,
            vitals: None,
            clock: None,
            epoch: 0,
            grade: 0,
            store: 0,
        }
    }

    pub(crate) fn to_proto(self) -> proto::Heartbeat {
        let Heartbeat { sender, seq, view, sync, dead, vitals, clock, epoch, grade, store } = self;
        let percent = |value: u8| u32::from(value.min(MAX_PERCENT));
        proto::Heartbeat {
            id: sender.id.as_u64(),
            process: sender.process.as_u32(),
            seq,
            view,
            sync,
            dead,
            uptime_s: vitals.map(|vitals| vitals.uptime.as_secs().try_into().unwrap_or(u32::MAX)),
            load: vitals.and_then(|vitals| vitals.load).map(percent),
            clock: clock.map(|clock| (clock & CLOCK_MASK).into()),
            epoch,
            grade: percent(grade),
            warning: vitals.map_or(0, |vitals| percent(vitals.warning)),
            store,
        }
    }

    pub(crate) fn from_proto(
        heartbeat: Option<proto::Heartbeat>,
    ) -> Result<Heartbeat, DecodeError> {
        let heartbeat = heartbeat.ok_or(DecodeError::invalid("heartbeat"))?;
        let id = MemberId::from_u64(heartbeat.id).ok_or(DecodeError::invalid("heartbeat.id"))?;
        let percent = |value: u32| u8::try_from(value).unwrap_or(MAX_PERCENT).min(MAX_PERCENT);
        let vitals = |seconds: u32| Vitals {
            load: heartbeat.load.map(percent),
            uptime: Duration::from_secs(seconds.into()),
            warning: percent(heartbeat.warning),
        };
        Ok(Heartbeat {
            sender: Target { id, process: Process::from_u32(heartbeat.process) },
            seq: heartbeat.seq,
            view: heartbeat.view,
            sync: heartbeat.sync,
            dead: heartbeat.dead,
            vitals: heartbeat.uptime_s.map(vitals),
            clock: heartbeat.clock.map(|clock| clock as u16 & CLOCK_MASK),
            epoch: heartbeat.epoch,
            grade: percent(heartbeat.grade),
            store: heartbeat.store,
        })
    }
}
