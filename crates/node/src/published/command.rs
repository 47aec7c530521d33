//! What handles and tasks ask of the driver.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::Bytes;
use headcount_seal::KeyList;
use headcount_state::{MemberId, Name, OwnAttributes};
use headcount_swim::{BanError, Census, Detector, Members, SeedError};
use headcount_wire::Facts;
use tokio::sync::{mpsc, oneshot};

use crate::base::stats::Parameters;
use crate::diagnosis::Problem;

/// A seed's answer: the number of live members now known, or why the seed did not let this node in.
pub(crate) type SeedAnswer = (SocketAddr, Result<usize, SeedError>);

/// A request from a [`crate::Node`] handle to the driver.
#[derive(Debug)]
pub(crate) enum Command {
    /// Join the cluster through this seed.
    Join { seed: SocketAddr, reply: mpsc::UnboundedSender<SeedAnswer> },
    /// Replace the seeds of the builder.
    SetSeeds(Vec<String>),
    /// Reply with the addresses of the seeds.
    Seeds(oneshot::Sender<Vec<SocketAddr>>),
    /// Reply with the note on the seeds behind which an older cluster may run.
    UnheardSeeds(oneshot::Sender<Option<Problem>>),
    /// Change this node's own attributes.
    SetAttributes(OwnAttributes, oneshot::Sender<Result<(), headcount_swim::Error>>),
    /// End this node's flap damping.
    EndDamping,
    /// Report this node's load, in percent, with every heartbeat.
    SetLoad(Option<u8>),
    /// Change the detector and the detection time of the whole cluster.
    SetParameters {
        detector: Detector,
        detection_time: Duration,
        reply: oneshot::Sender<Result<Parameters, headcount_swim::Error>>,
    },
    /// Keep a member out for a while.
    Evict {
        name: Name,
        duration: Duration,
        reason: String,
        reply: oneshot::Sender<Result<(), BanError>>,
    },
    /// Lift a ban. The reply says whether there was one.
    Unban(Name, oneshot::Sender<bool>),
    /// Stop counting dead members as missing. The reply has those that are forgotten.
    Forget(Vec<Name>, oneshot::Sender<Vec<Name>>),
    /// Reply whether another host has the operator's last change. If not, ask some to fetch it.
    ShareChange(oneshot::Sender<bool>),
    /// Publish what the state file needs, and reply.
    PublishPersistent(oneshot::Sender<()>),
    /// Reply with the doubtful bans and parameters.
    DoubtfulSettings(oneshot::Sender<Facts>),
    /// Apply the doubtful bans and parameters of this session's agent.
    BorrowSettings(Box<Facts>),
    /// Replace the keys.
    SetKeys(KeyList),
    /// Ask every live member for its view.
    Census(oneshot::Sender<Census>),
    /// Send news about keys to a member.
    SendStoreNews(MemberId, Bytes),
    /// Leave the cluster. The members are those at the start of the leave, before the last writes
    /// were delivered. The reply is the number of peers that acknowledged.
    Leave(Members, oneshot::Sender<usize>),
    /// Reply at once. The driver publishes the effects of each input before it takes the next one,
    /// so readers then see all that earlier replies told of.
    Barrier(oneshot::Sender<()>),
    /// Stand still until the sender is dropped, as a process does that was stopped from outside.
    #[cfg(feature = "testing")]
    Freeze(oneshot::Receiver<()>),
    /// Stop the node.
    Shutdown,
}
