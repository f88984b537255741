//! Separate types for monotonic time and wall-clock time, with no conversion between them.
//!
//! [`MonoMillis`] never goes backwards, and is meaningful only within this process. It is used for
//! sessions, lag and deadlines. [`WallMillis`] may jump in either direction, and is used for record
//! timestamps and retention. The types cannot be mixed, so a jump of the wall clock cannot move a
//! deadline that is measured in monotonic time.

use std::fmt;
use std::time::Duration;

/// Milliseconds on the process's monotonic clock.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MonoMillis(u64);

impl MonoMillis {
    /// The clock's origin.
    pub const ZERO: Self = Self(0);
    /// The latest time that this type can represent.
    pub const MAX: Self = Self(u64::MAX);

    /// The time that is `millis` milliseconds after the clock's origin.
    pub const fn from_millis(millis: u64) -> Self {
        Self(millis)
    }

    /// Milliseconds since the clock's origin.
    pub const fn as_millis(self) -> u64 {
        self.0
    }

    /// Adds `wait` to this time, saturating at [`MonoMillis::MAX`]. `wait` is rounded down to whole
    /// milliseconds.
    #[must_use]
    pub fn saturating_add(self, wait: Duration) -> Self {
        Self(self.0.saturating_add(whole_millis(wait)))
    }

    /// The time elapsed since `earlier`, or zero if `earlier` is not before `self`.
    pub const fn since(self, earlier: Self) -> Duration {
        Duration::from_millis(self.0.saturating_sub(earlier.0))
    }
}

impl fmt::Display for MonoMillis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ms", self.0)
    }
}

/// Milliseconds since 1970-01-01 UTC, as used for wall-clock time and record timestamps.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct WallMillis(i64);

impl WallMillis {
    /// The Unix epoch.
    pub const ZERO: Self = Self(0);
    /// The value that means "no timestamp". It is also the maximum timestamp of an empty set of
    /// records.
    pub const NONE: Self = Self(-1);
    /// The latest timestamp that this type can represent.
    pub const MAX: Self = Self(i64::MAX);

    /// Wraps a raw timestamp. Any negative value is kept unchanged, because clients may send
    /// negative timestamps.
    pub const fn from_millis(millis: i64) -> Self {
        Self(millis)
    }

    /// Milliseconds since the Unix epoch. The value -1 means "no timestamp".
    pub const fn as_millis(self) -> i64 {
        self.0
    }

    /// Adds `wait` to this time, saturating at [`WallMillis::MAX`].
    #[must_use]
    pub fn saturating_add(self, wait: Duration) -> Self {
        Self(self.0.saturating_add_unsigned(whole_millis(wait)))
    }

    /// Subtracts `wait` from this time, saturating at `i64::MIN`.
    #[must_use]
    pub fn saturating_sub(self, wait: Duration) -> Self {
        Self(self.0.saturating_sub_unsigned(whole_millis(wait)))
    }

    /// Returns `self - earlier` in milliseconds, saturating on overflow. The result is negative if
    /// `earlier` is after `self`.
    pub const fn millis_since(self, earlier: Self) -> i64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for WallMillis {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

fn whole_millis(wait: Duration) -> u64 {
    u64::try_from(wait.as_millis()).unwrap_or(u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_arithmetic_saturates() {
        let second = Duration::from_secs(1);
        assert_eq!(MonoMillis::MAX.saturating_add(second), MonoMillis::MAX);
        assert_eq!(
            MonoMillis::ZERO.since(MonoMillis::from_millis(5)),
            Duration::ZERO
        );
        assert_eq!(
            WallMillis::MAX.saturating_add(Duration::MAX),
            WallMillis::MAX
        );
        assert_eq!(
            WallMillis::ZERO.saturating_sub(second),
            WallMillis::from_millis(-1000)
        );
        assert_eq!(
            WallMillis::from_millis(i64::MIN).millis_since(WallMillis::MAX),
            i64::MIN
        );
    }
}
