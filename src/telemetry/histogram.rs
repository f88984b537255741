//! Durations in fixed buckets, as Prometheus takes them.

use std::time::Duration;

/// The inclusive upper bounds of the buckets, in microseconds. One more bucket takes the rest.
const BOUNDS: [u64; 18] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 2_500_000, 5_000_000, 10_000_000, 30_000_000,
];

/// How many durations fell into each bucket, and their sum.
#[derive(Clone, Copy, Debug, Default)]
pub struct Histogram {
    counts: [u64; BOUNDS.len() + 1],
    sum: Duration,
}

impl Histogram {
    pub fn record(&mut self, duration: Duration) {
        let micros = u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        self.counts[BOUNDS.iter().take_while(|bound| **bound < micros).count()] += 1;
        self.sum += duration;
    }

    pub fn merge(&mut self, other: &Self) {
        self.counts = std::array::from_fn(|at| self.counts[at] + other.counts[at]);
        self.sum += other.sum;
    }

    /// What was recorded since `earlier`, a copy of this histogram.
    #[must_use]
    pub fn since(&self, earlier: &Self) -> Self {
        Self {
            counts: std::array::from_fn(|at| self.counts[at].saturating_sub(earlier.counts[at])),
            sum: self.sum.saturating_sub(earlier.sum),
        }
    }

    pub fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    pub fn sum(&self) -> Duration {
        self.sum
    }

    /// Each bound, with the number of durations up to it.
    pub fn cumulative(&self) -> impl Iterator<Item = (Duration, u64)> {
        BOUNDS
            .iter()
            .zip(self.counts)
            .scan(0, |total, (bound, count)| {
                *total += count;
                Some((Duration::from_micros(*bound), *total))
            })
    }

    /// An estimate that takes durations to be spread evenly within their bucket; zero if there are
    /// none.
    #[expect(clippy::cast_precision_loss, reason = "it is an estimate")]
    pub fn quantile(&self, share: f64) -> Duration {
        let rank = share * self.count() as f64;
        let mut lower = Duration::ZERO;
        let mut below = 0.0;
        for (upper, count) in self.cumulative() {
            let count = count as f64;
            if count >= rank {
                return lower
                    + upper
                        .saturating_sub(lower)
                        .mul_f64((rank - below) / (count - below).max(1.0));
            }
            (lower, below) = (upper, count);
        }
        lower
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_interpolated_within_a_bucket_and_end_at_the_last_bound() {
        let mut histogram = Histogram::default();
        assert_eq!(histogram.quantile(0.99), Duration::ZERO);
        (0..4).for_each(|_| histogram.record(Duration::from_secs(1)));
        assert_eq!(histogram.quantile(0.5), Duration::from_millis(750));
        let earlier = histogram;
        histogram.record(Duration::from_hours(1));
        assert_eq!(
            histogram.since(&earlier).quantile(0.5),
            Duration::from_secs(30)
        );
        assert_eq!((histogram.count(), histogram.sum().as_secs()), (5, 3604));
    }
}
