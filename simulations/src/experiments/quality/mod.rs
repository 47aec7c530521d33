//! Quality of service of heartbeat detectors: detection time and mistakes, by threshold.
//! `headcount-lab quality` prints and plots it; `docs/measurements/heartbeats.md` has the results.
//!
//! ```text
//! TraceKind, seed --play--> a Tally for each policy and threshold --pool--> Curve of Points
//! ```
//! There is one sender and one listener, without a cluster. All detectors receive the same trace.
//! After every heartbeat, each one says when it would suspect the sender. That covers all
//! thresholds at once.
//!
//! The detectors are compared at equal mean detection time (Chen, Toueg and Aguilera, IEEE
//! Transactions on Computers 51, 2002). Each trace runs for four hours, with three seeds. It has a
//! heartbeat every 100 ms, a delay of 20 to 28 ms, 0.1 % loss, and one of the disturbances that
//! `trace.rs` describes. `--html FILE` plots the curves.
//!
//! The reference detector `bound` always meets the detection time. A detector that meets it only on
//! average can do better. The thresholds that are tried lie 7 to 15 % apart, so differences of a
//! few percent are not significant.
//!
//! The phi and two-window detectors differ from their papers (Hayashibara and others, SRDS 2004;
//! Tomsic and others, IPDPS 2015), as their documentation explains.
//! `headcount-lab quality --only published --references` compares them with the papers' variants,
//! on an imitation of Hayashibara's trace. At a tight detection time such as 0.3 s, this two-window
//! detector has more false suspicions than the paper's.
//!
//! `cargo bench -p headcount-heartbeat --bench monitor` measures the detectors' speed with a
//! million senders.

mod measure;
mod policy;
mod published;
mod reference;
mod trace;

pub use measure::{Curve, Point, Tally, play, pool};
pub use policy::Policy;
pub use published::{AT_DETECTION, AT_PHI_3, BURSTS, LOST, Published};
pub use trace::TraceKind;
