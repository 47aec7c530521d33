/// Replay protection: the highest datagram numbers that were received from one process.
///
/// A sender uses one counter for all receivers, so each receiver sees large gaps. The usual sliding
/// bitmap would therefore refuse valid datagrams that arrive late.
#[derive(Clone, Debug, Default)]
pub(crate) struct ReplayWindow {
    received: [u64; ReplayWindow::LEN],
}

impl ReplayWindow {
    /// A datagram is refused once this many later datagrams from its sender have overtaken it.
    pub(crate) const LEN: usize = 32;

    /// Records a datagram number, which starts at 1. Returns false if it is a duplicate, or too old
    /// to tell.
    pub(crate) fn accept(&mut self, number: u64) -> bool {
        let mut oldest = 0;
        let mut fresh = true;
        for (at, received) in self.received.iter().enumerate() {
            fresh &= *received != number;
            if *received < self.received[oldest] {
                oldest = at;
            }
        }
        fresh &= number > self.received[oldest];
        if fresh {
            self.received[oldest] = number;
        }
        fresh
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_is_taken_once_in_any_order() {
        let mut window = ReplayWindow::default();
        for number in [10, 12, 11, 500, 13, 1] {
            assert!(window.accept(number), "{number}");
            assert!(!window.accept(number), "{number} again");
        }
    }

    #[test]
    fn a_number_older_than_all_remembered_ones_is_refused() {
        let mut window = ReplayWindow::default();
        let last = 10 + ReplayWindow::LEN as u64;
        assert!((10..last).all(|number| window.accept(number)));
        assert!(!window.accept(9), "it may be a copy");
        assert!(window.accept(last));
        assert!(!window.accept(10), "forgotten, but older than all others");
    }
}
