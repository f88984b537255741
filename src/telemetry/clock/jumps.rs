//! The stretches of the calendar that a node's clock has jumped over. Pure.

use std::time::Duration;

use ottla_storage::time::WallMillis;
use serde::{Deserialize, Serialize};

/// Beyond this number, the two oldest stretches become one, which only keeps backups for longer.
const COUNT_MAX: usize = 256;

/// Each stretch has its first and last millisecond. They are sorted, and do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Jumps(Vec<(i64, i64)>);

impl Jumps {
    /// Notes a jump. One that goes back cancels the stretches that now lie in the future.
    pub fn note(&mut self, from: WallMillis, to: WallMillis) {
        let from = from.as_millis();
        let to = to.as_millis();
        self.0.retain_mut(|(start, end)| {
            *end = (*end).min(from).min(to);
            start < end
        });
        self.0.extend((from < to).then_some((from, to)));
        if self.0.len() > COUNT_MAX {
            self.0[0].1 = self.0.remove(1).1;
        }
    }

    /// The time that lies `age` before `now`, if the stretches do not count.
    pub fn rewind(&self, now: WallMillis, age: Duration) -> WallMillis {
        let mut time = now.saturating_sub(age).as_millis();
        for &(start, end) in self.0.iter().rev() {
            if end > time {
                time = time.saturating_sub(end.min(now.as_millis()).saturating_sub(start).max(0));
            }
        }
        WallMillis::from_millis(time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jumped_time_does_not_count_towards_an_age() {
        let at = WallMillis::from_millis;
        let mut jumps = Jumps::default();
        jumps.note(at(100), at(1100));
        jumps.note(at(1110), at(2110));
        let rewind = |jumps: &Jumps, now, age| {
            jumps
                .rewind(at(now), Duration::from_millis(age))
                .as_millis()
        };
        assert_eq!(
            [5, 15, 25].map(|age| rewind(&jumps, 2120, age)),
            [2115, 1105, 95]
        );
        // The clock was wrong, and is corrected.
        jumps.note(at(2120), at(120));
        assert_eq!(rewind(&jumps, 500, 100), 400);
    }
}
