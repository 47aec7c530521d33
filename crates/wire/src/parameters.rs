use std::time::Duration;

use headcount_state::MemberId;
use prost::Message;
use xxhash_rust::xxh3::xxh3_64;

use crate::{proto, whole_millis};

/// The detector settings of a cluster. All members use the same ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Parameters {
    /// 0 when the cluster starts. Every change in the running cluster raises it, at least to the
    /// Unix time in seconds.
    pub epoch: u32,
    /// The number of the failure detector in the protocol. A receiver may not know it.
    pub detector: u32,
    /// The longest tolerated silence of a member. Whole milliseconds on the wire, at most 2^32 - 1.
    pub detection_time: Duration,
    /// The protocol period. Whole milliseconds on the wire, at most 2^32 - 1.
    pub period: Duration,
    /// The member that made the last change. `None`: unchanged since the cluster started.
    pub changed_by: Option<MemberId>,
}

impl Parameters {
    /// A hash of detector, detection time and period. Never 0.
    pub fn digest(self) -> u32 {
        let values = Parameters { epoch: 0, changed_by: None, ..self };
        (xxh3_64(&values.to_proto().encode_to_vec()) as u32).max(1)
    }

    pub(crate) fn to_proto(self) -> proto::Parameters {
        proto::Parameters {
            epoch: self.epoch,
            detector: self.detector,
            detection_time_ms: whole_millis(self.detection_time),
            period_ms: whole_millis(self.period),
            changed_by: self.changed_by.map_or(0, MemberId::as_u64),
        }
    }

    pub(crate) fn from_proto(parameters: proto::Parameters) -> Parameters {
        let proto::Parameters { epoch, detector, detection_time_ms, period_ms, changed_by } =
            parameters;
        Parameters {
            epoch,
            detector,
            detection_time: Duration::from_millis(detection_time_ms.into()),
            period: Duration::from_millis(period_ms.into()),
            changed_by: MemberId::from_u64(changed_by),
        }
    }
}
