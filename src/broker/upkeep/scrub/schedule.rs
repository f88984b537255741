//! Decides when the scrubber starts a scheduled pass to verify the logs, and how fast it reads.
//! Pure: it uses no I/O and no clock.

use std::time::Duration;

use ottla_storage::time::WallMillis;

/// Each log counts as at least this many bytes in the throttle, so that a pass over many tiny logs
/// is throttled too.
pub(super) const THROTTLE_COST_PER_LOG_MIN: u64 = 64 << 10;
/// A scrub pass that is behind schedule speeds up to at most this multiple of the normal rate. At
/// the normal rate, reading all logs takes exactly one scrub interval.
const CATCH_UP_RATE_FACTOR_MAX: u64 = 4;

/// The time until the next scrub pass is due, which is `interval` after the last pass `started`. If
/// that pass is still running, this is the time in which it should finish.
pub(super) fn time_until_next_pass(
    started: WallMillis,
    interval: Duration,
    now: WallMillis,
) -> Duration {
    let elapsed = u64::try_from(now.millis_since(started)).unwrap_or(0);
    interval.saturating_sub(Duration::from_millis(elapsed))
}

/// The bytes per second needed to read `remaining` bytes in the time `left`, capped at
/// `CATCH_UP_RATE_FACTOR_MAX` times the normal rate. The normal rate is `total` bytes per
/// `interval`.
pub(super) fn rate_to_finish_on_time(
    total: u64,
    remaining: u64,
    interval: Duration,
    left: Duration,
) -> u64 {
    let limit = bytes_per_second(total.saturating_mul(CATCH_UP_RATE_FACTOR_MAX), interval);
    bytes_per_second(remaining, left).min(limit)
}

/// How long it takes to read `bytes` at `rate` bytes per second.
pub(super) fn time_to_read(bytes: u64, rate: u64) -> Duration {
    Duration::from_micros(bytes.saturating_mul(1_000_000) / rate.max(1))
}

fn bytes_per_second(bytes: u64, time: Duration) -> u64 {
    let rate = (u128::from(bytes) * 1000).div_ceil(time.as_millis().max(1));
    u64::try_from(rate).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    const INTERVAL: Duration = Duration::from_secs(100);

    #[test]
    fn a_pass_is_due_one_interval_after_the_last_one_started() {
        let left = |now| {
            time_until_next_pass(
                WallMillis::from_millis(5000),
                INTERVAL,
                WallMillis::from_millis(now),
            )
        };
        assert_eq!(left(45_000), Duration::from_mins(1));
        assert_eq!(left(900_000), Duration::ZERO);
        assert_eq!(left(0), INTERVAL);
    }

    #[test]
    fn a_late_pass_reads_faster_up_to_the_speedup_limit() {
        let rate = |remaining, left| {
            rate_to_finish_on_time(1000, remaining, INTERVAL, Duration::from_secs(left))
        };
        assert_eq!(rate(1000, 100), 10);
        assert_eq!(rate(600, 30), 20);
        assert_eq!(rate(600, 0), 40);
    }

    #[test]
    fn the_time_to_read_is_bytes_divided_by_rate() {
        assert_eq!(time_to_read(1 << 20, 8 << 20), Duration::from_millis(125));
    }
}
