//! `log.cleaner.io.max.bytes.per.second`: how long to wait after so many bytes. Pure.

use std::time::Duration;

use crate::pace::TokenBucket;
use crate::time::MonoMillis;

/// After a rest, a burst may use the bytes of this much time.
const SAVED_MAX: Duration = Duration::from_millis(500);

/// The pace of one thread of the cleaner.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Throttle {
    /// Bytes a second; `None` is no limit.
    rate: Option<u64>,
    bucket: TokenBucket,
}

impl Throttle {
    pub(crate) fn new(rate: Option<u64>, now: MonoMillis) -> Self {
        Self {
            rate: rate.map(|rate| rate.max(1)),
            bucket: TokenBucket::new(now.since(MonoMillis::ZERO), 0.0, SAVED_MAX, f64::INFINITY),
        }
    }

    /// Notes that so many bytes were read or written; how long to wait before more.
    pub(crate) fn note(&mut self, bytes: u64, now: MonoMillis) -> Duration {
        let Some(rate) = self.rate else {
            return Duration::ZERO;
        };
        let wait = self.bucket.take_bytes(now, rate, bytes);
        // The clock counts whole milliseconds. The rest stays in the bucket as a debt.
        now.saturating_add(wait).since(now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pace_is_kept_and_a_rest_saves_half_a_second() {
        let at = MonoMillis::from_millis;
        let mut throttle = Throttle::new(Some(1000), at(0));
        assert_eq!(throttle.note(100, at(0)), Duration::from_millis(100));
        assert_eq!(throttle.note(100, at(100)), Duration::from_millis(100));
        // A minute of rest is not a minute's worth of bytes at once.
        assert_eq!(throttle.note(500, at(60_000)), Duration::ZERO);
        assert_eq!(throttle.note(1000, at(60_000)), Duration::from_secs(1));
        assert_eq!(
            Throttle::new(None, at(0)).note(u64::MAX, at(0)),
            Duration::ZERO
        );
    }
}
