//! Stores the metric series that one client instance pushes. A series holds the last pushed value
//! or, if the client pushes increments, their sum. Pure: it uses no I/O and no clock.
//!
//! - The number of series and their total size are limited. The size of a series is an estimate of
//!   the bytes that the series takes in memory or on the metrics page.
//! - Every value is finite.

use std::collections::BTreeMap;

use ottla_platform::collect::CollectTree as _;
use ottla_telemetry::clients::PushedMetric;

/// The maximum number of metric series per client instance. A Java consumer pushes about seven
/// series per assigned partition.
pub(super) const SERIES_COUNT_MAX: usize = 4_000;
/// The estimated bytes of a series or a label, not counting its strings.
const OVERHEAD_BYTES_PER_ENTRY: usize = 96;

/// The name and labels that identify a series.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SeriesId {
    pub(super) name: String,
    /// Sorted by name, without duplicates.
    pub(super) labels: Vec<(String, String)>,
}

impl SeriesId {
    pub(super) fn size_bytes(&self) -> usize {
        let labels = self.labels.iter();
        let labels =
            labels.map(|(name, value)| OVERHEAD_BYTES_PER_ENTRY + name.len() + value.len());
        OVERHEAD_BYTES_PER_ENTRY + self.name.len() + labels.sum::<usize>()
    }
}

/// One data point that a client has pushed.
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
    /// The estimated size of this series in bytes, which counts towards the memory limits for
    /// client metrics.
    size: usize,
}

#[derive(Debug, Default)]
pub(super) struct SeriesSet {
    samples: BTreeMap<SeriesId, Sample>,
    size: usize,
}

impl SeriesSet {
    pub(super) const fn size_bytes(&self) -> usize {
        self.size
    }

    pub(super) fn count(&self) -> usize {
        self.samples.len()
    }

    pub(super) fn contains(&self, id: &SeriesId) -> bool {
        self.samples.contains_key(id)
    }

    /// Returns the client's metric series after applying `points`, and the number of points that
    /// did not fit into `room` bytes. The size of each series includes `client_size` bytes for the
    /// strings that identify the client.
    ///
    /// If an existing series has no point in `points`, a gauge is removed. A sum of deltas is kept
    /// if it fits, because a client may omit a delta of 0.
    pub(super) fn with_points_applied(
        &self,
        points: Vec<Point>,
        client_size: usize,
        room: usize,
    ) -> (Self, u64) {
        let mut next = Self::default();
        let mut dropped_count = 0;
        for point in points {
            let before = next
                .samples
                .get(&point.id)
                .or_else(|| self.samples.get(&point.id));
            let before = before.filter(|before| before.is_sum && point.is_delta);
            let sample = Sample {
                value: point.value + before.map_or(0.0, |before| before.value),
                is_sum: point.is_delta,
                size: client_size + point.id.size_bytes(),
            };
            // Skip values that are not finite, without counting them as dropped. Clients send NaN
            // for an average over no samples.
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

    /// Inserts or updates a series. Returns `false` instead of inserting if the set would then have
    /// more than `SERIES_COUNT_MAX` series or more than `room` bytes.
    fn try_insert(&mut self, id: SeriesId, sample: Sample, room: usize) -> bool {
        if !self.samples.contains_key(&id) {
            if self.samples.len() >= SERIES_COUNT_MAX || self.size + sample.size > room {
                return false;
            }
            self.size += sample.size;
        }
        self.samples.insert(id, sample);
        true
    }
}
