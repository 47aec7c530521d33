//! Estimates how long the next request of a lane will take, so that no slot goes to a request that would be too late.

use std::collections::VecDeque;
use std::time::Duration;

/// The estimate is based on this many answers.
const SAMPLES_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct AnswerTimes {
    /// The times from sending a request to its answer, the oldest first.
    recent: VecDeque<Duration>,
    /// The shortest time in which a connection has opened.
    connect: Option<Duration>,
}

impl AnswerTimes {
    pub(crate) fn record_answer(&mut self, time: Duration) {
        if self.recent.len() == SAMPLES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(time);
    }

    pub(crate) fn record_connect(&mut self, time: Duration) {
        self.connect = Some(self.connect.map_or(time, |shortest| shortest.min(time)));
    }

    /// The 90th percentile of the recent answer times, with a margin. Zero if there are none.
    ///
    /// Under overload, the queue is so long that each request is sent with just this much time left. With the mean,
    /// half of those requests would time out. With the maximum, one slow answer would shed the whole queue.
    pub(crate) fn expected(&self, needs_connection: bool) -> Duration {
        let mut times = Vec::from(self.recent.clone());
        times.sort_unstable();
        let Some(answer) = times.get(times.len() * 9 / 10) else { return Duration::ZERO };
        let time = *answer + self.connect.filter(|_| needs_connection).unwrap_or_default();
        time + time / 8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn after(millis: impl IntoIterator<Item = u64>) -> AnswerTimes {
        let mut times = AnswerTimes::default();
        millis.into_iter().for_each(|it| times.record_answer(Duration::from_millis(it)));
        times
    }

    #[test]
    fn the_estimate_ignores_old_answers_and_a_few_slow_ones() {
        let times = after([[5_000; 40], [80; 40]].concat().into_iter().chain([5_000; 3]));
        assert_eq!(times.expected(false).as_millis(), 90);
    }

    #[test]
    fn only_a_request_without_a_connection_needs_time_to_connect() {
        let mut times = after([80]);
        [160, 1_160].into_iter().for_each(|it| times.record_connect(Duration::from_millis(it)));
        assert_eq!([false, true].map(|it| times.expected(it).as_millis()), [90, 270]);
    }
}
