//! Measures the cost of a cache miss. Multiplied by the cache misses per event, it estimates the
//! time that an event spends on memory.

use std::hint::black_box;
use std::time::Duration;

use super::Stopwatch;

/// Maximum amount of memory to measure. More is hardly slower.
const BYTES_MAX: usize = 1 << 30;

/// Number of reads between two checks of the clock.
const READS: u64 = 1 << 20;

/// Minimum duration of the measurement.
const LEAST: Duration = Duration::from_millis(200);

/// One cache line.
#[derive(Clone, Copy)]
#[repr(align(64))]
struct Line(u64);

/// Nanoseconds to read a random cache line of `bytes` of memory. The reads are independent of each
/// other.
pub(super) fn line_ns(bytes: usize) -> f64 {
    let count = (bytes.min(BYTES_MAX) / size_of::<Line>()).max(1) as u64;
    let lines: Vec<Line> = (0..count).map(Line).collect();
    let mut place = 1_u64;
    let mut sum = 0_u64;
    let mut reads = 0_u64;
    let began = Stopwatch::start();
    while began.wall.elapsed() < LEAST {
        for _ in 0..READS {
            // Knuth's MMIX generator: the next address does not depend on the value read.
            place = place
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            let at = (u128::from(place) * u128::from(count)) >> u64::BITS;
            sum = sum.wrapping_add(lines[at as usize].0);
        }
        reads += READS;
    }
    black_box(sum);
    let (wall_s, processor_s) = began.passed();
    processor_s.unwrap_or(wall_s) * 1e9 / reads as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The measured CPU time is that of the main thread, not of the test's thread, so only
    /// finiteness is checked.
    #[test]
    fn any_amount_of_memory_can_be_measured() {
        for bytes in [0, 1, 64, 65, 1 << 16] {
            assert!(line_ns(bytes).is_finite(), "{bytes}");
        }
    }
}
