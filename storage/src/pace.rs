//! The arithmetic of waiting, which all components share. It lies in this crate for the same reason as [`crate::time`]: they all
//! depend on it.

use std::time::Duration;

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

    /// Counts a failure. Returns the current pause, and doubles the next one.
    pub fn fail(&mut self) -> Duration {
        let pause = self.pause();
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Returns the number of failures since the last reset.
    pub const fn failures(&self) -> u32 {
        self.failures
    }

    /// Starts again with the first pause.
    pub const fn reset(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn the_pause_doubles_up_to_its_limit_until_it_is_reset() {
        let mut backoff = Backoff::new(SECOND, 5 * SECOND);
        let pauses: Vec<_> = (0..100).map(|_| backoff.fail().as_secs()).collect();
        assert_eq!(pauses[..3], [1, 2, 4]);
        assert_eq!(pauses[3..], [5; 97]);
        backoff.reset();
        assert_eq!(backoff.fail(), SECOND);
    }
}
