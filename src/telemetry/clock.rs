//! Reads the clocks, and holds how far the system's calendar is trusted (decision 0045).
//!
//! A state machine takes the time as an argument, and its driver reads it here. Timeouts and
//! measurements may use Tokio's `Instant` instead. Only this module reads the calendar.
//!
//! # States of trust
//!
//! [`wall`] stamps things, and is the later time when in doubt. [`expiry`] deletes things, and is
//! never later than [`wall`] or the last confirmation. A node's checkups choose the state. The
//! *believed* time is the last accepted one, counted forward on the monotonic clock.
//!
//! | State | Set by | `wall` | `expiry` |
//! |---|---|---|---|
//! | Unchecked: a command, or any process without a node | | The system's time | The same |
//! | A node has started, and has no earlier run or comparison to go by | [`distrust`] | The system's time | Zero |
//! | Confirmed | [`believe`], [`confirm`] | The system's time | The same |
//! | No other node answers, or a single node was off for long | [`believe`], [`confirm`] | The system's time | The last confirmed time, counted forward |
//! | The clock has jumped | [`believe`], [`confirm`] | The later of the system's and the believed time | The earlier of them |
//! | Disputed without a majority | [`dispute`], [`confirm`] | As above, and [`latest`] includes the other nodes | The earliest node's time |
//! | Overruled by a majority | [`believe`], [`confirm`] | The majority's time | The earlier of that and the system's |
//!
//! A confirmation reaches only a few seconds ahead, so nothing more expires if the checkups stop.

mod jumps;

use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering::Relaxed};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ottla_storage::time::{MonoMillis, WallMillis};

pub use jumps::Jumps;

#[expect(clippy::disallowed_methods, reason = "this is the clock")]
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Milliseconds since the first reading in this process; never goes back.
pub fn mono() -> MonoMillis {
    MonoMillis::ZERO.saturating_add(uptime())
}

/// How long ago the first reading was taken.
pub fn uptime() -> Duration {
    START.elapsed()
}

/// Two clocks agree if they differ by no more than this, and a larger step of one clock is a jump.
pub const TOLERANCE: Duration = Duration::from_secs(30);

// The nodes of one process share a clock, so what one of them finds out about it holds for all.
const UNCHECKED: i64 = i64::MAX;
/// The believed time at which [`mono`] was zero.
static ORIGIN: AtomicI64 = AtomicI64::new(UNCHECKED);
static IS_OVERRULED: AtomicBool = AtomicBool::new(false);
static DISPUTED: AtomicI64 = AtomicI64::new(0);
static CONFIRMED: AtomicI64 = AtomicI64::new(UNCHECKED);

/// The calendar: milliseconds since 1970. May jump both ways.
///
/// This is the system's time, unless a node has found it wrong (decision 0045). It is then the time
/// of the other nodes. If they cannot decide, it is the later of the two candidates, because
/// whatever is stamped too early would expire too early.
pub fn wall() -> WallMillis {
    let system = system();
    let origin = ORIGIN.load(Relaxed);
    if origin == UNCHECKED {
        return system;
    }
    let believed = WallMillis::from_millis(origin).saturating_add(uptime());
    if agree(system, believed) {
        system
    } else if IS_OVERRULED.load(Relaxed) {
        believed
    } else {
        system.max(believed)
    }
}

/// Whether two times are within the [`TOLERANCE`] of each other.
pub fn agree(one: WallMillis, other: WallMillis) -> bool {
    Duration::from_millis(one.as_millis().abs_diff(other.as_millis())) <= TOLERANCE
}

/// The time by which anything may be deleted. It stands still unless a node keeps confirming the
/// clock.
pub fn expiry() -> WallMillis {
    ottla_storage::Clock::expiry(&SystemClock)
}

/// Whether [`wall`] is a confirmed time, or that of a majority.
pub fn is_trusted() -> bool {
    IS_OVERRULED.load(Relaxed) || agree(expiry(), latest())
}

/// Sets the time at which [`mono`] is believed to have been zero, and whether a majority holds that
/// against the system's clock.
pub fn believe(origin: WallMillis, is_overruled: bool) {
    ORIGIN.store(origin.as_millis(), Relaxed);
    IS_OVERRULED.store(is_overruled, Relaxed);
}

/// From this call on, nothing expires without [`confirm`].
pub fn distrust() {
    let _ = CONFIRMED.compare_exchange(UNCHECKED, 0, Relaxed, Relaxed);
}

/// Notes the latest time among the clocks that dispute this one, or zero.
pub fn dispute(latest: WallMillis) {
    DISPUTED.store(latest.as_millis(), Relaxed);
}

/// The latest time that may be the right one. A deadline that another node will apply is counted
/// from it.
pub fn latest() -> WallMillis {
    wall().max(WallMillis::from_millis(DISPUTED.load(Relaxed)))
}

/// Lets [`expiry`] advance up to `until`.
pub fn confirm(until: WallMillis) {
    CONFIRMED.store(until.as_millis(), Relaxed);
}

/// The system's clock, whether it is right or not.
#[expect(clippy::disallowed_methods, reason = "this is the clock")]
pub fn system() -> WallMillis {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    WallMillis::ZERO.saturating_add(since)
}

/// These clocks, for logs.
#[derive(Clone, Copy, Debug)]
pub struct SystemClock;

impl ottla_storage::Clock for SystemClock {
    fn mono(&self) -> MonoMillis {
        mono()
    }

    fn wall(&self) -> WallMillis {
        wall()
    }

    fn confirmed(&self) -> WallMillis {
        // After a jump back, the time that was confirmed before may have been the wrong one.
        WallMillis::from_millis(CONFIRMED.load(Relaxed)).min(system().saturating_add(TOLERANCE))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_monotonic_clock_never_goes_back() {
        let readings: Vec<_> = (0..1000).map(|_| mono()).collect();
        assert!(readings.is_sorted());
    }

    #[test]
    fn the_calendar_is_after_1970() {
        assert!(wall() > WallMillis::ZERO);
    }
}
