//! The transfer budget: a token bucket that limits how much of its table a node sends.
//!
//! ```text
//!   256 KiB ┐╲       each table takes its bytes, and may take more than are left
//!         0 ┼─╲╱╲╱─  below zero no table is sent, except one every five periods
//!           └──────  refills by 64 KiB per period
//! ```
//! So a cluster that starts through one seed does not overload it: the seed redirects later callers
//! to other members.

use std::time::Duration;

use headcount_state::Time;

/// Approximate size of a record in a datagram or stream.
pub(crate) const RECORD_BYTES: i64 = 64;

/// Capacity of the bucket.
const BURST_BYTES: i64 = 256 * 1_024;

/// Refill per period.
const PERIOD_BYTES: i64 = 64 * 1_024;

/// Once in this many periods a table may be sent even if the bucket is empty.
const TABLE_EVERY_PERIODS: u32 = 5;

/// The token bucket. Its tokens are bytes.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TransferBudget {
    period: Duration,
    /// Negative after a table that was larger than the budget.
    bytes_left: i64,
    last_refill: Time,
    last_table: Option<Time>,
}

impl TransferBudget {
    /// A full bucket.
    pub(crate) fn new(period: Duration, now: Time) -> TransferBudget {
        TransferBudget { period, bytes_left: BURST_BYTES, last_refill: now, last_table: None }
    }

    /// Takes the bytes of a table with this many records. False if it must not be sent now.
    pub(crate) fn take_table(&mut self, now: Time, records: usize) -> bool {
        self.refill(now);
        let overdue = self
            .last_table
            .is_none_or(|last| now.since(last) >= self.period.saturating_mul(TABLE_EVERY_PERIODS));
        if self.bytes_left <= 0 && !overdue {
            return false;
        }
        self.last_table = Some(now);
        self.spend(records);
        true
    }

    /// Whether the budget does not even cover one record.
    pub(crate) fn is_spent(&mut self, now: Time) -> bool {
        self.refill(now);
        self.bytes_left < RECORD_BYTES
    }

    /// Takes the bytes of up to `wanted` records. Returns how many records may be sent.
    pub(crate) fn take_records(&mut self, now: Time, wanted: usize) -> usize {
        self.refill(now);
        let granted = wanted.min((self.bytes_left.max(0) / RECORD_BYTES) as usize);
        self.spend(granted);
        granted
    }

    fn spend(&mut self, records: usize) {
        let bytes = i64::try_from(records).unwrap_or(i64::MAX).saturating_mul(RECORD_BYTES);
        // The bucket is back at zero before the next table is due in any case.
        let debt_max = PERIOD_BYTES * i64::from(TABLE_EVERY_PERIODS);
        self.bytes_left = self.bytes_left.saturating_sub(bytes).max(-debt_max);
    }

    fn refill(&mut self, now: Time) {
        let micros = now.since(self.last_refill).as_micros();
        let period = self.period.as_micros().max(1);
        let earned = micros.saturating_mul(PERIOD_BYTES as u128) / period;
        if earned > 0 {
            let earned = i64::try_from(earned).unwrap_or(BURST_BYTES * 2);
            self.bytes_left = self.bytes_left.saturating_add(earned).min(BURST_BYTES);
            self.last_refill = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn tables_are_sent_while_bytes_are_left_and_again_after_a_refill() {
        let mut budget = TransferBudget::new(SECOND, Time::ZERO);
        let records = (BURST_BYTES / RECORD_BYTES) as usize;
        assert!(budget.take_table(Time::ZERO, records));
        assert!(!budget.take_table(Time::ZERO, records));
        let later = Time::from_millis(100);
        assert!(budget.take_table(later, records));
        assert!(!budget.take_table(later, 1));
    }

    #[test]
    fn one_table_is_sent_every_five_periods_whatever_its_size() {
        let mut budget = TransferBudget::new(SECOND, Time::ZERO);
        assert!(budget.take_table(Time::ZERO, 1 << 40));
        assert!(!budget.take_table(Time::from_millis(4_999), 1 << 40));
        assert!(budget.take_table(Time::from_millis(5_000), 1 << 40));
        assert_eq!(
            budget.take_records(Time::from_millis(11_000), usize::MAX),
            1_024,
            "no debt is left"
        );
    }

    #[test]
    fn records_are_granted_while_bytes_are_left() {
        let mut budget = TransferBudget::new(SECOND, Time::ZERO);
        assert_eq!(budget.take_records(Time::ZERO, 4_095), 4_095);
        assert!(!budget.is_spent(Time::ZERO));
        assert_eq!(budget.take_records(Time::ZERO, 10), 1);
        assert!(budget.is_spent(Time::ZERO));
        let granted =
            [0, 1_000, 60_000].map(|ms| budget.take_records(Time::from_millis(ms), usize::MAX));
        assert_eq!(granted, [0, 1_024, 4_096]);
    }
}
