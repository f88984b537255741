//! The lag of each group over the last hour, and how fast it reads (pure). It is in the
//! coordinator's memory only.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use ottla_storage::time::WallMillis;

use super::rates::per_second;
use crate::coordinator::core::TopicPartition;
use crate::telemetry::history::STEP_MS;

/// Between two points: three commits of a consumer with the default settings.
const STEP: Duration = Duration::from_millis(STEP_MS.unsigned_abs());
const SPAN: Duration = Duration::from_hours(1);
const POINTS_MAX: usize = 256;
/// A busy coordinator can miss a survey. A group is forgotten when more than so many in a row lack
/// it.
const MISSES_MAX: u32 = 4;

/// Time in milliseconds since 1970, and lag.
type Points = VecDeque<(i64, u64)>;
/// Committed offsets, in the order of their partitions.
type Offsets = Vec<(TopicPartition, i64)>;

#[derive(Debug, Default)]
pub(super) struct History(HashMap<String, Watched>);

#[derive(Debug, Default)]
struct Watched {
    points: Points,
    /// At the last step that had the group.
    offsets: Offsets,
    /// Steps since then.
    steps: u32,
    rate: Option<f64>,
}

impl History {
    pub(super) fn of(&self, group: &str) -> Vec<(i64, u64)> {
        self.0
            .get(group)
            .into_iter()
            .flat_map(|it| &it.points)
            .copied()
            .collect()
    }

    /// Records per second by which its committed offsets rose in the last step.
    pub(super) fn rate_of(&self, group: &str) -> Option<f64> {
        self.0.get(group)?.rate
    }

    /// How far these offsets of a group are ahead of those of the last step, if that step had the
    /// group.
    pub(super) fn rise_to(&self, group: &str, offsets: &[(TopicPartition, i64)]) -> Option<u64> {
        let watched = self.0.get(group).filter(|it| it.steps == 0)?;
        Some(rise(&watched.offsets, offsets))
    }

    /// Takes one step: each group with its lag, if that is known, and its offsets.
    pub(super) fn record(
        &mut self,
        now: WallMillis,
        groups: impl Iterator<Item = (String, Option<u64>, Offsets)>,
    ) {
        self.0.retain(|_, watched| {
            watched.steps += 1;
            watched.steps <= MISSES_MAX + 1
        });
        for (group, lag, offsets) in groups {
            let watched = self.0.entry(group).or_default();
            if let Some(lag) = lag {
                push(&mut watched.points, now, lag);
            }
            let time = STEP * std::mem::take(&mut watched.steps);
            watched.rate =
                (!time.is_zero()).then(|| per_second(rise(&watched.offsets, &offsets), time));
            watched.offsets = offsets;
        }
    }
}

/// The first offset of a partition does not count: it did not rise from zero.
fn rise(before: &Offsets, now: &[(TopicPartition, i64)]) -> u64 {
    let rises = now.iter().filter_map(|(partition, offset)| {
        let index = before.binary_search_by_key(&partition, |(of, _)| of).ok()?;
        u64::try_from(offset.checked_sub(before[index].1)?).ok()
    });
    rises.fold(0, u64::saturating_add)
}

fn push(points: &mut Points, now: WallMillis, lag: u64) {
    // Of a lag that stays the same, the first point and the last are enough.
    if points
        .iter()
        .rev()
        .take(2)
        .filter(|(_, earlier)| *earlier == lag)
        .count()
        == 2
    {
        points.pop_back();
    }
    points.push_back((now.as_millis(), lag));
    let oldest = now.saturating_sub(SPAN).as_millis();
    while points.len() > POINTS_MAX || points.get(1).is_some_and(|(at, _)| *at <= oldest) {
        points.pop_front();
    }
    if let Some((at, _)) = points.front_mut() {
        *at = oldest.max(*at);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_is_kept_and_a_steady_lag_takes_two_points() {
        let mut history = History::default();
        for step in 0..1000_u64 {
            let groups = [
                ("steady", Some(5)),
                ("growing", Some(step)),
                ("unknown", None),
            ];
            history.record(
                WallMillis::from_millis(step.cast_signed() * 15_000),
                groups
                    .map(|(name, lag)| (name.to_owned(), lag, Vec::new()))
                    .into_iter(),
            );
        }
        assert_eq!(history.of("steady"), [(11_385_000, 5), (14_985_000, 5)]);
        assert_eq!(history.of("growing").len(), 241);
        assert!(history.of("unknown").is_empty());
        for miss in 0..=MISSES_MAX + 1 {
            assert!(history.0.contains_key("steady"), "after {miss} misses");
            history.record(WallMillis::from_millis(15_000_000), std::iter::empty());
        }
        assert!(!history.0.contains_key("steady"));
    }

    #[test]
    fn a_rate_counts_neither_a_new_partition_nor_a_rewind() {
        let mut history = History::default();
        let mut step = |offsets: &[i64]| {
            let of = |partition| TopicPartition {
                topic: "t".into(),
                partition,
            };
            let offsets = (0..).map(of).zip(offsets.iter().copied()).collect();
            history.record(
                WallMillis::from_millis(0),
                [("g".to_owned(), None, offsets)].into_iter(),
            );
            history.rate_of("g")
        };
        assert_eq!(step(&[1000]), None);
        assert_eq!(step(&[1150, 1_000_000]), Some(10.0));
        assert_eq!(step(&[0, 1_000_030]), Some(2.0));
    }
}
