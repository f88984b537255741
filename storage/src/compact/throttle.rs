//! Computes the pauses that enforce `log.cleaner.io.max.bytes.per.second`. Pure: it uses no I/O and
//! no clock.

use std::time::Duration;

use crate::pace::TokenBucket;
use crate::time::MonoMillis;

/// Limits the burst after an idle period. At a rate of 1000 bytes per second, a window of 500 ms
/// allows 500 bytes without a pause.
const BURST_WINDOW: Duration = Duration::from_millis(500);

/// The rate limiter of one cleaner thread.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Throttle {
    /// The limit in bytes per second, or `None` for no limit.
    rate: Option<u64>,
    bucket: TokenBucket,
}

impl Throttle {
    pub(crate) fn new(rate: Option<u64>, now: MonoMillis) -> Self {
        Self {
            rate: rate.map(|rate| rate.max(1)),
            bucket: TokenBucket::new(
                now.since(MonoMillis::ZERO),
                0.0,
                BURST_WINDOW,
                f64::INFINITY,
            ),
        }
    }

    /// Accounts for `bytes` of I/O, and returns how long to wait before the next read or write.
    pub(crate) fn delay_after(&mut self, bytes: u64, now: MonoMillis) -> Duration {
        let Some(rate) = self.rate else {
            return Duration::ZERO;
        };
        let wait = self.bucket.take_bytes(now, rate, bytes);
        // Converting through `MonoMillis` rounds the wait down to whole milliseconds. The token
        // bucket adds the remainder to a later wait.
        now.saturating_add(wait).since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rate_is_enforced_with_a_burst_of_half_a_second() {
        let at = MonoMillis::from_millis;
        let mut throttle = Throttle::new(Some(1000), at(0));
        assert_eq!(throttle.delay_after(100, at(0)), Duration::from_millis(100));
        assert_eq!(
            throttle.delay_after(100, at(100)),
            Duration::from_millis(100)
        );
        // Even after an idle minute, only 500 bytes (half a second at this rate) pass without a
        // pause.
        assert_eq!(throttle.delay_after(500, at(60_000)), Duration::ZERO);
        assert_eq!(
            throttle.delay_after(1000, at(60_000)),
            Duration::from_secs(1)
        );
        assert_eq!(
            Throttle::new(None, at(0)).delay_after(u64::MAX, at(0)),
            Duration::ZERO
        );
    }
}
