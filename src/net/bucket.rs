//! A token bucket for quotas. Pure.
//!
//! Tokens are measured in seconds of the quota, so an operation costs its amount divided by the rate. The bucket always refills by one
//! second per second, and therefore stays valid when the rate changes.

use std::time::Duration;

use ottla_storage::pace::TokenBucket;

/// The maximum debt, so that one huge request under a tiny quota does not lock a client out for days.
const DEBT_MAX: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    seconds: TokenBucket,
}

impl Bucket {
    /// Creates a bucket with an initial balance of `first`. `now` may come from any monotonic clock.
    pub fn new(now: Duration, first: Duration, capacity: Duration) -> Self {
        Self {
            seconds: TokenBucket::new(now, first.as_secs_f64(), capacity, DEBT_MAX.as_secs_f64()),
        }
    }

    /// The available quota in seconds. A negative balance is a debt.
    pub fn balance(&self, now: Duration) -> f64 {
        self.seconds.balance(now, 1.0)
    }

    /// Takes `seconds` of the quota. Returns the time until any debt is paid off.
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
