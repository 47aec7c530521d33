//! Names that an earlier release had at the root of the crate. Programs that use them still
//! compile.

use headcount_analytics as analytics;
use headcount_heartbeat as heartbeat;

use crate::{config, health, join, member, quorum, stats};

macro_rules! earlier_names {
    ($($note:literal $module:ident { $($earlier:ident = $name:ident),* $(,)? })*) => { $($(
        #[deprecated(note = $note)]
        #[doc(hidden)]
        pub type $earlier = $module::$name;
    )*)* };
}

earlier_names! {
    "it is in `headcount::analytics`"
    analytics {
        ClusterReliability = ClusterReliability, Confidence = Confidence, Frequency = Frequency,
        Happened = Happened, History = History, HistoryLimits = HistoryLimits,
        HistoryReport = HistoryReport, MemberHistory = MemberHistory, Mtbf = Mtbf, Mttr = Mttr,
        OutageNow = OutageNow, Presence = Presence, Reliability = Reliability, Totals = Totals,
        What = What,
    }
    "it is in `headcount::config`"
    config {
        Config = Config, ConfigError = ConfigError, Detector = Detector, Electorate = Electorate,
        Exchange = Exchange, Limits = Limits, ProtocolError = ProtocolError,
    }
    "it is in `headcount::health`"
    health {
        Agreement = Agreement, Census = Census, ClusterHealth = ClusterHealth,
        Condition = Condition, HealthLevel = HealthLevel, MissingCause = MissingCause,
        Standing = Standing,
    }
    "it is in the crate `headcount-heartbeat`"
    heartbeat {
        HeartbeatChange = HeartbeatChange, HeartbeatEvent = HeartbeatEvent,
        HeartbeatMonitor = HeartbeatMonitor, HeartbeatPolicy = HeartbeatPolicy,
        HeartbeatStatus = HeartbeatStatus, MonitorError = MonitorError, Phi = Phi,
        PhiSettings = PhiSettings, TwoWindow = TwoWindow, TwoWindowSettings = TwoWindowSettings,
    }
    "it is in `headcount::join`"
    join {
        JoinReport = JoinReport, RefuseCode = RefuseCode, SeedError = SeedError,
        SeedOutcome = SeedOutcome, SeedReport = SeedReport,
    }
    "it is in `headcount::member`"
    member {
        Accusation = Accusation, Contact = Contact, Contacts = Contacts, Evidence = Evidence,
        Instance = Instance, Life = Life, LinkCondition = LinkCondition, MemberId = MemberId,
        NameError = NameError, Reason = Reason, Tags = Tags, Time = Time,
    }
    "it is `headcount::member::Witnesses`"
    member { Voters = Witnesses }
    "it is in `headcount::quorum`"
    quorum { Basis = Basis, Quorum = Quorum }
    "it is `headcount::quorum::QuorumVerdict`"
    quorum { Verdict = QuorumVerdict }
    "it is in `headcount::stats`"
    stats { NodeStats = NodeStats, SocketStats = SocketStats, Stats = Stats }
}

#[deprecated(note = "it is in `headcount::health`")]
#[doc(hidden)]
pub const DEGRADING: u8 = health::DEGRADING;
