//! How long the requests of a lane have taken. This matters only while the lane is
//! [overloaded](super::backlog).

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// The usual time is based on this many answers.
const SAMPLES_MAX: usize = 32;

#[derive(Debug, Default)]
pub(crate) struct AnswerTimes {
    /// The times from sending a request to its answer, the oldest first.
    recent: VecDeque<Duration>,
    fastest: Option<Duration>,
    first_answer: Option<Instant>,
    /// Whether a request that was sent after the first answer has been answered. Until then, a
    /// single stall may have inflated every sample.
    has_second_round: bool,
    /// The shortest time in which a connection has opened.
    connect: Option<Duration>,
}

impl AnswerTimes {
    pub(crate) fn record_answer(&mut self, time: Duration, now: Instant) {
        self.fastest = Some(self.fastest.map_or(time, |fastest| fastest.min(time)));
        self.has_second_round |= *self.first_answer.get_or_insert(now) + time <= now;
        if self.recent.len() == SAMPLES_MAX {
            self.recent.pop_front();
        }
        self.recent.push_back(time);
    }

    pub(crate) fn record_connect(&mut self, time: Duration) {
        self.connect = Some(self.connect.map_or(time, |shortest| shortest.min(time)));
    }

    /// The 90th percentile of the recent answer times, or zero. A stall inflates it, so use it to
    /// order requests, never to reject them.
    pub(crate) fn usual(&self) -> Duration {
        let mut times = Vec::from(self.recent.clone());
        times.sort_unstable();
        times.get(times.len() * 9 / 10).copied().unwrap_or_default()
    }

    /// The fastest answer time, plus the fastest connect time if needed and a margin for jitter.
    /// Zero if unknown.
    pub(crate) fn least(&self, needs_connection: bool) -> Duration {
        let Some(answer) = self.fastest.filter(|_| self.has_second_round) else {
            return Duration::ZERO;
        };
        let time = answer + self.connect.filter(|_| needs_connection).unwrap_or_default();
        time + time / 8
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each request is sent when the one before it is answered.
    fn after(millis: impl IntoIterator<Item = u64>) -> AnswerTimes {
        let (mut times, mut now) = (AnswerTimes::default(), Instant::now());
        for time in millis.into_iter().map(Duration::from_millis) {
            now += time;
            times.record_answer(time, now);
        }
        times
    }

    #[test]
    fn the_usual_time_ignores_old_answers_and_a_few_slow_ones() {
        let times = after([[5_000; 40], [80; 40]].concat().into_iter().chain([5_000; 3]));
        assert_eq!(times.usual().as_millis(), 80);
    }

    #[test]
    fn answers_delayed_by_a_pause_do_not_raise_the_minimum_answer_time() {
        let (mut times, now) = (AnswerTimes::default(), Instant::now());
        (1_000..1_128).for_each(|it| times.record_answer(Duration::from_millis(it), now));
        assert_eq!(times.least(false), Duration::ZERO);
    }

    #[test]
    fn only_a_request_without_a_connection_needs_time_to_connect() {
        let mut times = after([80, 5_000]);
        [160, 1_160].into_iter().for_each(|it| times.record_connect(Duration::from_millis(it)));
        assert_eq!([false, true].map(|it| times.least(it).as_millis()), [90, 270]);
    }
}
