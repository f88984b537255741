//! Rates from counters that are read now and then (pure).

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use ottla_storage::time::MonoMillis;

/// A rate is taken over one to two of these.
const WINDOW: Duration = Duration::from_secs(5);
/// A reading that is older says nothing of the present.
const AGE_MAX: Duration = Duration::from_secs(12);

/// Three counters for each key. Keys whose counters are all zero need not be there.
pub(super) type Counts<K> = HashMap<K, [u64; 3]>;

/// The last two readings that are at least a window apart.
#[derive(Debug)]
pub(super) struct Rates<K>(Vec<(MonoMillis, Counts<K>)>);

impl<K> Default for Rates<K> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<K: Eq + Hash> Rates<K> {
    /// Forgets old readings, and says whether one is left to compare with.
    pub(super) fn expire(&mut self, now: MonoMillis) -> bool {
        self.0.retain(|(at, _)| now.since(*at) < AGE_MAX);
        !self.0.is_empty()
    }

    /// Offers a reading for later rates.
    pub(super) fn note(&mut self, now: MonoMillis, counts: Counts<K>) {
        if self.0.last().is_none_or(|(at, _)| now.since(*at) >= WINDOW) {
            self.0.push((now, counts));
        }
        if self.0.len() > 2 {
            self.0.remove(0);
        }
    }

    /// The increase per second. A counter that went back has a rate of zero.
    pub(super) fn of(&self, now: MonoMillis, key: &K, counts: [u64; 3]) -> [f64; 3] {
        let Some((at, earlier)) = self.0.first() else {
            return [0.0; 3];
        };
        let before = earlier.get(key).copied().unwrap_or_default();
        std::array::from_fn(|index| {
            per_second(counts[index].saturating_sub(before[index]), now.since(*at))
        })
    }
}

/// To a tenth; zero if no time has passed.
#[expect(
    clippy::cast_precision_loss,
    reason = "a rate is shown with a few digits"
)]
pub(super) fn per_second(increase: u64, time: Duration) -> f64 {
    if time.is_zero() {
        return 0.0;
    }
    (increase as f64 / time.as_secs_f64() * 10.0).round() / 10.0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_forgets_a_burst_after_two_windows_and_a_long_pause_needs_a_new_reading() {
        let at = |seconds: u64| MonoMillis::from_millis(seconds * 1000);
        let mut rates = Rates::default();
        let mut seen = Vec::new();
        for second in 0..=11 {
            let counts = [if second == 0 { 0 } else { 100 }, second * 7, 0];
            seen.push(
                rates
                    .of(at(second), &"t", counts)
                    .map(|rate| rate.to_string()),
            );
            rates.note(at(second), Counts::from([("t", counts)]));
        }
        assert_eq!(seen[1], ["100", "7", "0"]);
        assert_eq!(seen[10], ["10", "7", "0"]);
        assert_eq!(seen[11], ["0", "7", "0"]);
        assert!(rates.expire(at(20)));
        assert_eq!(
            rates
                .of(at(20), &"t", [100, 80, 0])
                .map(|rate| rate.to_string()),
            ["0", "1", "0"]
        );
        assert!(!rates.expire(at(22)));
    }
}
