//! The series of one client instance: the values of its last push, and the sums of its deltas. Pure.
//!
//! - The series are limited in number and in bytes. A series' size estimates its cost in memory or on the metrics page.
//! - Every value is finite.

use std::collections::BTreeMap;

use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::clients::PushedMetric;

/// The most series of one instance. A Java consumer has about seven for each of its partitions.
pub(super) const COUNT_MAX: usize = 4_000;
/// The estimated bytes of a series or a label, not counting its strings.
const OVERHEAD_SIZE: usize = 96;

/// The name and labels that identify a series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SeriesId {
    pub(super) name: String,
    /// Sorted by name, without duplicates.
    pub(super) labels: Vec<(String, String)>,
}

impl SeriesId {
    pub(super) fn size(&self) -> usize {
        let labels = self.labels.iter();
        let labels = labels.map(|(name, value)| OVERHEAD_SIZE + name.len() + value.len());
        OVERHEAD_SIZE + self.name.len() + labels.sum::<usize>()
    }
}

/// One value of a push.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Point {
    pub(super) id: SeriesId,
    pub(super) value: f64,
    /// Whether `value` is an increment since the last push, rather than an absolute value.
    pub(super) is_delta: bool,
}

#[derive(Clone, Copy, Debug)]
struct Sample {
    value: f64,
    is_sum: bool,
    /// The bytes that this series counts towards the limits.
    size: usize,
}

#[derive(Debug, Default)]
pub(super) struct Series {
    samples: BTreeMap<SeriesId, Sample>,
    size: usize,
}

impl Series {
    pub(super) const fn size(&self) -> usize {
        self.size
    }

    pub(super) fn count(&self) -> usize {
        self.samples.len()
    }

    pub(super) fn contains(&self, id: &SeriesId) -> bool {
        self.samples.contains_key(id)
    }

    /// Applies a push. Returns the new series, limited to `room` bytes, and the number of dropped points. `client_size` is added to
    /// the size of each series.
    ///
    /// A gauge that is missing from the push is removed. A missing sum stays if there is room, because a client may omit a delta of 0.
    pub(super) fn after_push(
        &self,
        points: Vec<Point>,
        client_size: usize,
        room: usize,
    ) -> (Self, u64) {
        let (mut next, mut dropped_count) = (Self::default(), 0);
        for point in points {
            let before = next
                .samples
                .get(&point.id)
                .or_else(|| self.samples.get(&point.id));
            let before = before.filter(|before| before.is_sum && point.is_delta);
            let sample = Sample {
                value: point.value + before.map_or(0.0, |before| before.value),
                is_sum: point.is_delta,
                size: client_size + point.id.size(),
            };
            // Clients send NaN for an average over no samples.
            if sample.value.is_finite() && !next.try_insert(point.id, sample, room) {
                dropped_count += 1;
            }
        }
        for (id, sample) in &self.samples {
            if sample.is_sum && !next.samples.contains_key(id) {
                next.try_insert(id.clone(), *sample, room);
            }
        }
        (next, dropped_count)
    }

    /// Returns a copy with only the series whose name satisfies `is_wanted`.
    pub(super) fn filtered_by_name(&self, is_wanted: impl Fn(&str) -> bool) -> Self {
        let mut kept = Self::default();
        for (id, sample) in self.samples.iter().filter(|(id, _)| is_wanted(&id.name)) {
            kept.try_insert(id.clone(), *sample, self.size);
        }
        kept
    }

    pub(super) fn metrics(&self) -> Vec<PushedMetric> {
        let metrics = self.samples.iter().map(|(id, sample)| PushedMetric {
            name: id.name.clone(),
            labels: id.labels.iter().cloned().collect_tree(),
            value: sample.value,
        });
        metrics.collect()
    }

    /// Inserts or updates a series. Returns `false` if there is no room for a new one.
    fn try_insert(&mut self, id: SeriesId, sample: Sample, room: usize) -> bool {
        if !self.samples.contains_key(&id) {
            if self.samples.len() >= COUNT_MAX || self.size + sample.size > room {
                return false;
            }
            self.size += sample.size;
        }
        self.samples.insert(id, sample);
        true
    }
}
