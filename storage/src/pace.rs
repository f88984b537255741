//! Exponential back-off and a token bucket. Like [`crate::time`], this module is in the storage
//! crate so that every component of the broker can use it. Pure: it uses no I/O and no clock.

use std::time::Duration;

use crate::time::MonoMillis;

/// A pause that doubles with each failure in a row, up to a limit.
#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    first: Duration,
    longest: Duration,
    failures: u32,
}

impl Backoff {
    /// Creates a back-off whose pauses grow from `first` to `longest`.
    pub const fn new(first: Duration, longest: Duration) -> Self {
        Self {
            first,
            longest,
            failures: 0,
        }
    }

    /// Returns the current pause.
    pub fn pause(&self) -> Duration {
        let factor = 2_u32.saturating_pow(self.failures);
        self.first.saturating_mul(factor).min(self.longest)
    }

    /// Counts a failure, and returns how long to pause before the retry. The next pause is twice as
    /// long, up to the limit.
    pub fn fail(&mut self) -> Duration {
        let pause = self.pause();
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Returns the number of failures since the last reset.
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// Clears the failure count, so that the pause returns to its initial length.
    pub const fn reset(&mut self) {
        self.failures = 0;
    }
}

/// A token bucket whose balance can be negative (a debt). The caller first does its work and takes
/// the tokens for that work. The caller then waits until new tokens have brought the balance back
/// to zero.
///
/// In all methods, `now` is the time on a monotonic clock. `rate` is the number of tokens added per
/// second, and may change between calls.
#[derive(Clone, Copy, Debug)]
pub struct TokenBucket {
    tokens: f64,
    updated: Duration,
    saved_seconds: f64,
    debt_max: f64,
}

impl TokenBucket {
    /// Creates a bucket with an initial balance of `tokens`. `take` limits the debt to `debt_max`.
    /// The balance is capped at `saved_max` times the rate: with 2 s and a rate of 100 per second,
    /// the bucket holds at most 200 tokens.
    pub const fn new(now: Duration, tokens: f64, saved_max: Duration, debt_max: f64) -> Self {
        Self {
            tokens,
            updated: now,
            saved_seconds: saved_max.as_secs_f64(),
            debt_max,
        }
    }

    /// Returns the tokens that are saved up, or a negative number for a debt.
    pub fn balance(&self, now: Duration, rate: f64) -> f64 {
        let earned = now.saturating_sub(self.updated).as_secs_f64() * rate;
        (self.tokens + earned).min(self.saved_seconds * rate)
    }

    /// Subtracts `tokens` from the balance. Returns how long the caller must wait until the balance
    /// is no longer negative.
    pub fn take(&mut self, now: Duration, rate: f64, tokens: f64) -> Duration {
        self.tokens = (self.balance(now, rate) - tokens).max(-self.debt_max);
        self.updated = self.updated.max(now);
        if self.tokens >= 0.0 {
            return Duration::ZERO;
        }
        Duration::try_from_secs_f64(-self.tokens / rate).unwrap_or(Duration::MAX)
    }

    /// Like [`Self::take`], with one token per byte. `rate` is in bytes per second.
    #[expect(clippy::cast_precision_loss, reason = "it is exact up to 8 PiB")]
    pub fn take_bytes(&mut self, now: MonoMillis, rate: u64, bytes: u64) -> Duration {
        self.take(now.since(MonoMillis::ZERO), rate as f64, bytes as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn an_overdrawn_token_bucket_computes_its_wait_from_the_current_rate() {
        let mut bucket = TokenBucket::new(Duration::ZERO, 0.0, SECOND, f64::INFINITY);
        assert_eq!(bucket.take(Duration::ZERO, 1.0, 100.0), 100 * SECOND);
        assert_eq!(bucket.take(SECOND, 0.0, 0.0), Duration::MAX);
        assert_eq!(bucket.take(SECOND, 50.0, 0.0), 2 * SECOND);
    }

    #[test]
    fn the_backoff_doubles_up_to_its_limit_and_restarts_after_a_reset() {
        let mut backoff = Backoff::new(SECOND, 5 * SECOND);
        let pauses: Vec<_> = (0..100).map(|_| backoff.fail().as_secs()).collect();
        assert_eq!(pauses[..3], [1, 2, 4]);
        assert_eq!(pauses[3..], [5; 97]);
        backoff.reset();
        assert_eq!(backoff.fail(), SECOND);
    }
}
