//! A token bucket for quotas. Pure: it uses no I/O and no clock.
//!
//! One token is the amount that the quota allows in one second, so tokens are counted in seconds.
//! For example, a request of 5 MB under a quota of 10 MB/s costs 0.5 seconds. The bucket refills by
//! one token per second, and therefore stays valid when the quota changes.

use std::time::Duration;

use ottla_storage::pace::TokenBucket;

/// The largest debt that a bucket can have, expressed as the time needed to repay it. Without this
/// cap, one huge request under a tiny quota could throttle a client for days.
const NEGATIVE_BALANCE_MAX: Duration = Duration::from_mins(5);

#[derive(Clone, Copy, Debug)]
pub struct Bucket {
    seconds: TokenBucket,
}

impl Bucket {
    /// Creates a bucket whose balance starts at `first`. A balance is measured in time: one second
    /// is the amount that the quota allows per second. `now` may come from any monotonic clock.
    pub fn new(now: Duration, first: Duration, capacity: Duration) -> Self {
        Self {
            seconds: TokenBucket::new(
                now,
                first.as_secs_f64(),
                capacity,
                NEGATIVE_BALANCE_MAX.as_secs_f64(),
            ),
        }
    }

    /// The unused quota, measured in seconds: under a quota of 10 MB/s, 2.0 means that the client
    /// may use 20 MB at once. The balance is negative if the client has exceeded its quota.
    pub fn balance(&self, now: Duration) -> f64 {
        self.seconds.balance(now, 1.0)
    }

    /// Deducts an operation's cost from the bucket, and returns the time until the balance is no
    /// longer negative. The cost, `seconds`, is the operation's amount divided by the quota's rate.
    /// For example, 5 MB cost 0.5 seconds at 10 MB/s.
    pub fn take(&mut self, now: Duration, seconds: f64) -> Duration {
        self.seconds.take(now, 1.0, seconds)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn a_client_that_obeys_each_throttle_time_achieves_exactly_its_quota() {
        let mut now = Duration::ZERO;
        let mut bucket = Bucket::new(Duration::ZERO, SECOND, 10 * SECOND);
        for _ in 0..404 {
            now += bucket.take(now, 0.25);
        }
        assert_eq!(now, 100 * SECOND);
    }

    #[test]
    fn the_balance_stays_between_the_maximum_debt_and_the_capacity() {
        let mut bucket = Bucket::new(Duration::ZERO, SECOND, 10 * SECOND);
        assert_eq!(bucket.take(1_000 * SECOND, 12.0), 2 * SECOND);
        assert_eq!(
            bucket.take(1_000 * SECOND, f64::INFINITY),
            NEGATIVE_BALANCE_MAX
        );
    }
}
