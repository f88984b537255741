//! A token bucket whose tokens are seconds of a quota: it fills by a second each second, whatever the rate is. A new rate
//! therefore needs no new bucket. Pure.

use std::time::Duration;

use ottla_storage::pace::TokenBucket;

/// What is owed at most: one huge request against a tiny quota must not lock a client out for days.
const DEBT_MAX: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    seconds: TokenBucket,
}

impl Bucket {
    /// `now` is any steady clock's reading.
    pub fn new(now: Duration, first: Duration, capacity: Duration) -> Self {
        Self {
            seconds: TokenBucket::new(now, first.as_secs_f64(), capacity, DEBT_MAX.as_secs_f64()),
        }
    }

    /// The seconds of quota that are saved up, or owed.
    pub fn balance(&self, now: Duration) -> f64 {
        self.seconds.balance(now, 1.0)
    }

    /// Uses so many seconds of the quota. Returns how long it takes until nothing is owed.
    pub fn take(&mut self, now: Duration, seconds: f64) -> Duration {
        self.seconds.take(now, 1.0, seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_client_that_waits_as_it_is_told_gets_exactly_its_rate() {
        let (mut now, mut bucket) = (
            Duration::ZERO,
            Bucket::new(Duration::ZERO, SECOND, 10 * SECOND),
        );
        for _ in 0..404 {
            now += bucket.take(now, 0.25);
        }
        assert_eq!(now, 100 * SECOND);
    }

    #[test]
    fn savings_and_debts_are_bounded() {
        let mut bucket = Bucket::new(Duration::ZERO, SECOND, 10 * SECOND);
        assert_eq!(bucket.take(1_000 * SECOND, 12.0), 2 * SECOND);
        assert_eq!(bucket.take(1_000 * SECOND, f64::INFINITY), DEBT_MAX);
    }
}
