//! Whether this node hears anybody. This part judges no member, and changes no record.
//!
//! Four parts of the code follow a silence, each for another purpose:
//!
//! | term | question | who counts | what follows |
//! |---|---|---|---|
//! | isolation ([`isolation`]) | Does anything arrive? | any process with another name, also an unknown one or this agent's own session | `Event::Isolated`; the cluster's health and the quorum count no peer |
//! | contact ([`hosts`]) | Is another host heard, and does it answer pings? | live members, except this agent's own sessions | the node's `presence` opens or ends its contact |
//! | reachability (`detector/links/reach.rs`) | Which live members can this node not reach? | each member separately, but all members after a long isolation | the members are marked as unreachable |
//! | `presence`, in the node's crate | May peers still run without this node? | the expected peers, also those of a state file | a node that expects a peer without contact is alone, and owns no key |
//!
//! So isolation ends contact, but contact can also end without isolation: at once when no other
//! host is live, when an agent hears only its sessions, when frames arrive but no ping is answered,
//! or when the process stands still.
//!
//! T is the longest period: the protocol period with `observers`, and the longest adaptive period
//! with `swim` and `lifeguard`. D is the detection time. The *contact timeout* is D, but at least
//! 4 T, because an adaptive period may be long compared with D. A shorter D applies to this timeout
//! only from the next ack on. The two rows with this timeout also wait for one timeout since the
//! node was last not ready, or expected nobody.
//!
//! | after | what happens | constant |
//! |---|---|---|
//! | 3 T without any frame, on the conditions of [`isolation`] | the node is isolated, and its contact ends | [`SILENCE_PERIODS`] |
//! | 1 T without a frame of another host | an agent with sessions pings three hosts in each period, from the second round also over TCP | [`PINGS_PER_ROUND`] |
//! | 3 such rounds, and 3 T without a frame of another host | the agent's contact ends | [`SILENT_ROUNDS`], [`SILENCE_PERIODS`] |
//! | 5 T since the latest ping was sent that another host has acknowledged | an agent with sessions pings three hosts in each period | [`UNACKED_PERIODS`] |
//! | 7 T since that ping | the agent pings them over TCP too | [`UNACKED_PERIODS_TCP`] |
//! | 1 contact timeout without a frame of another host | contact ends, even if this process stands still | [`TIMEOUT_PERIODS_MIN`] |
//! | 3 contact timeouts since that ping | contact ends, even if frames arrive | [`UNACKED_TIMEOUTS`] |
//! | the loss of a member by a proven crash, no earlier than 2 D before the last frame | the engine trusts refused connections although the node is isolated; `presence` asks the engine only where its crash secrets do not decide | [`CRASH_DETECTION_TIMES`] |
//!
//! Two other parts treat an isolation with a silence of D as long: `reach.rs` marks all members as
//! unreachable, and `view/partition.rs` is told of its end.

pub(crate) mod hosts;
pub(crate) mod isolation;

use std::time::Duration;

use crate::config::Config;

const SILENCE_PERIODS: u32 = 3;

const PINGS_PER_ROUND: usize = 3;

/// The hosts get a period to answer over UDP, and another over TCP.
const SILENT_ROUNDS: u32 = 3;

const UNACKED_PERIODS: u32 = 5;

const UNACKED_PERIODS_TCP: u32 = 7;

/// Longer than the silence of an isolation.
const TIMEOUT_PERIODS_MIN: u32 = SILENCE_PERIODS + 1;

/// A member that has sent no ack for this many contact timeouts is unreachable.
const UNACKED_TIMEOUTS: u32 = 3;

const CRASH_DETECTION_TIMES: u32 = 2;

/// A longer time without frames is a silence.
pub(crate) fn silence_limit(config: &Config) -> Duration {
    config.longest_period() * SILENCE_PERIODS
}
