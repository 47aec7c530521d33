//! How claims spread: gossip for new ones, anti-entropy for those that gossip missed.
//!
//! | file | concept |
//! |---|---|
//! | `dissemination.rs` | the gossip queue: which claims to send, in which order |
//! | `gossip.rs` | bursts and gossip rounds |
//! | `tables.rs` | rounds of whole tables, which replace the bursts if the settings say so |
//! | `exchange.rs` | when and how two nodes exchange tables |
//! | `limiter.rs` | cooldowns per peer, so that exchanges do not repeat |
//! | `catch_up.rs` | fast exchanges after a join or a healed partition |
//! | `reconciliation/` | set reconciliation of two tables by sketches |
//! | `size_check.rs` | whether the network lets the largest datagrams through |

mod catch_up;
pub(crate) mod dissemination;
mod exchange;
#[cfg(test)]
mod fixture;
mod gossip;
mod limiter;
#[cfg(feature = "calibration")]
mod memberlist;
mod reconciliation;
mod size_check;
mod tables;

use headcount_state::Time;

use crate::config::Config;
use crate::lifecycle::life_cycle_of;
use crate::shared::transfer_budget::TransferBudget;
use catch_up::CatchUp;
use dissemination::Dissemination;
use gossip::Bursts;
use limiter::ExchangeLimiter;
use reconciliation::state::Reconciliation;
use size_check::SizeCheck;
use tables::TableRounds;

/// Claims of failures go to this many more peers than [`Config::copies`] says. Failures often come
/// in bursts, and then the table hash does not reveal which peers the copies missed.
const FAILED_EXTRA_COPIES: u32 = 2;

/// The state of gossip and anti-entropy.
#[derive(Debug)]
pub(crate) struct Spread {
    dissemination: Dissemination,
    limiter: ExchangeLimiter,
    catch_up: CatchUp,
    /// Limits the records sent in answer to sketches. If they shared a budget with whole tables,
    /// one or two new members would stop these answers for several periods.
    sketch_budget: TransferBudget,
    reconciliation: Reconciliation,
    /// Remaining gossip rounds that only compare hashes.
    check_rounds: u8,
    bursts: Bursts,
    pub(crate) table_rounds: TableRounds,
    pub(crate) size_check: SizeCheck,
    /// See [`Spread::set_muted`].
    muted: bool,
    /// When memberlist's regular gossip clock began.
    #[cfg(feature = "calibration")]
    gossip_clock: Time,
}

life_cycle_of!(Spread: dissemination, reconciliation);

impl Spread {
    pub(crate) fn new(config: &Config, now: Time) -> Spread {
        let failed_extra = if config.as_memberlist() { 0 } else { FAILED_EXTRA_COPIES };
        Spread {
            dissemination: Dissemination::new(failed_extra),
            limiter: ExchangeLimiter::new(config.period * 3 / 2),
            catch_up: CatchUp::new(config.gossip_interval),
            sketch_budget: TransferBudget::new(config.period, now),
            reconciliation: Reconciliation::default(),
            check_rounds: 0,
            bursts: Bursts::default(),
            table_rounds: TableRounds::default(),
            size_check: SizeCheck::default(),
            muted: false,
            #[cfg(feature = "calibration")]
            gossip_clock: now,
        }
    }

    /// Adopts new intervals. The gossip queue stays.
    pub(crate) fn reconfigure(&mut self, config: &Config, now: Time) {
        let Spread { limiter, catch_up, sketch_budget, .. } = Spread::new(config, now);
        self.limiter = limiter;
        self.catch_up = catch_up;
        self.sketch_budget = sketch_budget;
    }

    /// Drops the gossip queue, the table round and the running reconciliations.
    pub(crate) fn clear(&mut self) {
        self.dissemination.clear();
        self.table_rounds = TableRounds::default();
        self.reconciliation.clear();
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;
    use std::time::Duration;

    use headcount_wire::Body;

    use super::*;
    use crate::shared::fixture::{START, after, attributes, heartbeat, id, shared_state};
    use dissemination::{PackResult, Priority};

    #[test]
    fn failures_and_other_news_have_separate_budgets_and_suspicions_have_none() {
        use Priority::{Attributes, Failed, Join, Suspect, Urgent};
        let mut shared = shared_state(20);
        let mut spread = Spread::new(&shared.config, START);
        let sent = [Suspect, Join, Attributes, Urgent, Failed, Failed].map(|priority| {
            spread.broadcast(&mut shared.at(START), id(1), priority);
            spread.fill_datagram(&shared.at(START), false, |_| PackResult::Packed);
            shared.outbox.take().len()
        });
        assert_eq!(sent, [0, 4, 4, 0, 6, 0]);
    }

    #[test]
    fn a_muted_node_gossips_only_about_itself() {
        let mut shared = shared_state(3);
        let mut spread = Spread::new(&shared.config, START);
        spread.set_muted(true);
        let queued = [1, 0].map(|place| {
            spread.broadcast(&mut shared.at(START), id(place), Priority::Join);
            spread.queued()
        });
        assert_eq!(queued, [0, 1]);
    }

    #[test]
    fn a_table_that_keeps_differing_is_sent_if_it_is_small_and_else_its_sketch() {
        let sent = |members, after_ms| {
            let mut shared = shared_state(members);
            let mut spread = Spread::new(&shared.config, START);
            for now in [START, START + Duration::from_millis(after_ms)] {
                let (cx, from) = (&mut shared.at(now), attributes(1, 1).address);
                spread.missing_at_sender(cx, from, &heartbeat(1), &Body::Compare, |_| false);
            }
            shared.outbox.pop().map(|outgoing| outgoing.body)
        };
        assert_eq!(sent(5, 1_499), None);
        assert_matches!(sent(5, 1_500), Some(Body::Gossip { table: Some(_) }));
        assert_matches!(sent(100, 1_500), Some(Body::Sketch(_)));
    }

    #[test]
    fn new_intervals_apply_at_once_and_keep_the_gossip_queue() {
        let (mut spread, mut shared) = fixture::node(2);
        spread.broadcast(&mut shared.at(START), id(1), Priority::Join);
        spread
            .reconfigure(&Config::clone(&shared.config).with_period(Duration::from_secs(2)), START);
        assert_eq!(
            [0, 2_999, 3_000].map(|ms| spread.may_send_death_claim(after(ms), id(1))),
            [true, false, true]
        );
        assert_eq!(spread.queued(), 1);
        spread.clear();
        assert_eq!(spread.queued(), 0);
    }
}
