//! The values of one figure over an hour and over a day. Consecutive equal values take the room of
//! one.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::telemetry::history::{Kind, Query, Series, Span};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Track {
    hour: Runs,
    day: Runs,
}

impl Track {
    pub(super) fn record(&mut self, sample: u32, kind: Kind, value: f32) {
        for (span, runs) in [(Span::Hour, &mut self.hour), (Span::Day, &mut self.day)] {
            // Levels add up over brokers only if all of them were read at the same moment.
            if kind == Kind::Level && !sample.is_multiple_of(span.samples_per_point()) {
                continue;
            }
            let point = sample.div_ceil(span.samples_per_point());
            runs.record(point, kind, value);
            runs.forget_before(point.saturating_sub(span.point_count()));
        }
    }

    pub(super) fn read(&self, query: &Query) -> Series {
        let runs = match query.span {
            Span::Hour => &self.hour,
            Span::Day => &self.day,
        };
        let points = query.points();
        let mut series = vec![None; points.len()];
        for run in &runs.0 {
            for point in run.0.max(points.start)..end_of(run).min(points.end) {
                series[(point - points.start) as usize] = Some(run.2);
            }
        }
        series
    }
}

/// The first point, the number of points, and their value.
type Run = (u32, u32, f32);

fn end_of(run: &Run) -> u32 {
    run.0.saturating_add(run.1)
}

/// Sorted runs that do not overlap.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Runs(VecDeque<Run>);

impl Runs {
    fn at(&self, point: u32) -> Option<f32> {
        let index = self.0.partition_point(|run| end_of(run) <= point);
        let &(first, _, value) = self.0.get(index)?;
        (first <= point).then_some(value)
    }

    fn record(&mut self, point: u32, kind: Kind, value: f32) {
        let value = match (kind, self.at(point)) {
            (Kind::Amount, Some(earlier)) => earlier + value,
            (Kind::Peak, Some(earlier)) => earlier.max(value),
            _ => value,
        };
        // Later points exist only if the clock was set back.
        let kept = self.0.partition_point(|(first, ..)| *first < point);
        self.0.truncate(kept);
        if let Some((first, count, previous)) = self.0.back_mut() {
            let distance = point.saturating_sub(*first);
            *count = distance.min(*count);
            if *count == distance && previous.to_bits() == value.to_bits() {
                *count = count.saturating_add(1);
                return;
            }
        }
        self.0.push_back((point, 1, value));
    }

    fn forget_before(&mut self, point: u32) {
        while self.0.front().is_some_and(|run| end_of(run) <= point) {
            self.0.pop_front();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_day_is_kept_and_a_steady_value_takes_one_run() {
        let mut steady = Track::default();
        let mut growing = Track::default();
        for sample in 1..=20_000_u16 {
            steady.record(sample.into(), Kind::Amount, 3.0);
            growing.record(sample.into(), Kind::Peak, sample.into());
        }
        assert_eq!([steady.hour.0.len(), steady.day.0.len()], [1, 1]);
        assert_eq!([growing.hour.0.len(), growing.day.0.len()], [241, 289]);
    }

    #[test]
    fn each_kind_has_its_own_way_into_a_point_of_the_day() {
        for (kind, complete, begun) in [
            (Kind::Amount, Some(9.0), Some(1.0)),
            (Kind::Peak, Some(7.0), Some(1.0)),
            (Kind::Level, Some(2.0), None),
        ] {
            let mut track = Track::default();
            for (sample, value) in [(21, 7.0), (40, 2.0), (41, 1.0)] {
                track.record(sample, kind, value);
            }
            assert_eq!(
                [1, 2, 3].map(|it| track.day.at(it)),
                [None, complete, begun],
                "{kind:?}"
            );
        }
    }

    #[test]
    fn a_gap_stays_empty_and_recording_continues_after_the_clock_is_set_back() {
        let mut runs = Runs::default();
        for point in [1, 2, 900, 4] {
            runs.record(point, Kind::Level, 5.0);
        }
        assert_eq!(
            [2, 3, 4, 900].map(|it| runs.at(it)),
            [Some(5.0), None, Some(5.0), None]
        );
    }
}
