//! Finds out whether a new replica gains on its leader. Pure.
//!
//! A throttled copy takes turns with others, so its lag rises and falls. Only the lowest lags of two
//! periods can be compared. A period begins and ends with an answer, so it has at least one turn.

use std::time::Duration;

use ottla_storage::time::MonoMillis;

const PERIOD_MIN: Duration = Duration::from_secs(10);

#[derive(Clone, Copy, Debug)]
pub(crate) struct Trend {
    began: MonoMillis,
    lowest_lag: u64,
    lowest_lag_before: u64,
}

impl Trend {
    pub(crate) const fn new(now: MonoMillis) -> Self {
        Self {
            began: now,
            lowest_lag: u64::MAX,
            lowest_lag_before: u64::MAX,
        }
    }

    /// Notes the lag after an answer. At the end of a period, returns whether the copy falls behind.
    pub(crate) fn note(&mut self, now: MonoMillis, lag: u64) -> Option<bool> {
        if now.since(self.began) < PERIOD_MIN {
            self.lowest_lag = lag.min(self.lowest_lag);
            return None;
        }
        let falls_behind = self.lowest_lag > self.lowest_lag_before;
        *self = Self {
            began: now,
            lowest_lag: lag,
            lowest_lag_before: self.lowest_lag,
        };
        Some(falls_behind)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_copy_whose_lowest_lag_grows_falls_behind() {
        type Turns = &'static [&'static [u64]];
        // The seconds between two turns, the lags within each turn, and the verdicts.
        let table: [(u64, Turns, &[bool]); 4] = [
            (
                10,
                &[&[50], &[60], &[70], &[65], &[60]],
                &[false, true, true, false],
            ),
            (
                60,
                &[&[900], &[2000, 1400, 890], &[2000, 880], &[2000]],
                &[false; 3],
            ),
            (
                5,
                &[&[90], &[80], &[500], &[490], &[480], &[470], &[460]],
                &[false, true, false],
            ),
            (1, &[&[1], &[2], &[3]], &[]),
        ];
        for (pause, turns, expected) in table {
            let mut now = MonoMillis::ZERO;
            let mut trend = Trend::new(now);
            let mut verdicts = Vec::new();
            for lags in turns {
                verdicts.extend(lags.iter().filter_map(|lag| trend.note(now, *lag)));
                now = now.saturating_add(Duration::from_secs(pause));
            }
            assert_eq!(verdicts, expected, "{turns:?}");
        }
    }
}
