//! Tracks the matches of a search, and decides which offsets to read next (pure).
//!
//! - The matches of a partition stay in offset order. Partitions are merged by timestamp.
//! - If a match does not fit in the result, its partition's position moves back to that match. A
//!   resumed search therefore misses nothing and repeats nothing.

use std::collections::{BTreeMap, VecDeque};

use ottla_platform::collect::CollectTree as _;
use serde_json::Value;

use crate::consume::decoding::{Reading, Side};
use crate::consume::format::Shown;
use crate::consume::json::json_of;

/// The size limit for all matches together. A single match may exceed it.
const BYTES_MAX: usize = 4 << 20;
/// A longer key or value is truncated, and its record gets `"truncated": true`.
const FIELD_BYTES_MAX: usize = 2 << 20;
/// In a backward search, ranges grow while they are smaller than this many bytes. A range that
/// reaches four times this size is abandoned for a smaller one.
const RANGE_BYTES: usize = 2 << 20;

#[derive(Debug)]
pub(super) struct Match {
    offset: i64,
    /// The timestamp used for merging. It is the record's own, unless that would put the match
    /// before an earlier match of its partition.
    timestamp: i64,
    bytes: usize,
    json: Value,
}

impl Match {
    pub(super) fn of(record: &Shown<'_>) -> serde_json::Result<Self> {
        let cut = |bytes: &'_ [u8]| bytes.len().min(FIELD_BYTES_MAX);
        let size = |record: &Shown<'_>| {
            let headers = record
                .headers
                .iter()
                .map(|(name, value)| 100 + name.len() + value.map_or(0, <[u8]>::len));
            [record.key, record.value]
                .into_iter()
                .flatten()
                .map(<[u8]>::len)
                .chain(headers)
                .sum::<usize>()
        };
        let mut room = FIELD_BYTES_MAX;
        let headers = record.headers.iter().take_while(|(name, value)| {
            let left = room.checked_sub(100 + name.len() + value.map_or(0, <[u8]>::len));
            room = left.unwrap_or(0);
            left.is_some()
        });
        let shown = Shown {
            key: record.key.map(|key| &key[..cut(key)]),
            value: record.value.map(|value| &value[..cut(value)]),
            headers: headers.copied().collect(),
            ..*record
        };
        let mut json = serde_json::to_value(json_of(&shown))?;
        if size(&shown) < size(record) {
            json["truncated"] = true.into();
        }
        Ok(Self {
            offset: record.offset,
            timestamp: record.timestamp_ms,
            bytes: size(&shown),
            json,
        })
    }

    /// Adds the state of the record's transaction, unless that is committed.
    pub(super) fn marked(mut self, transaction: Option<&str>) -> Self {
        if let Some(state) = transaction {
            self.json["transaction"] = state.into();
        }
        self
    }

    /// Adds the decoded key and value.
    pub(super) fn with(mut self, readings: [Reading; 2]) -> Self {
        for (mut reading, side) in readings.into_iter().zip(Side::BOTH) {
            match reading.text().map_or(0, |text| text.len()) {
                bytes @ ..=FIELD_BYTES_MAX => self.bytes += bytes,
                bytes => {
                    reading.json = None;
                    reading.problem = Some(format!(
                        "its JSON has {bytes} bytes, which is too large for a search; use `ottla consume --decode`"
                    ));
                }
            }
            reading.add_to(&mut self.json, side);
        }
        self
    }
}

/// The search in one partition.
#[derive(Debug)]
pub(super) struct Scan {
    /// In a forward search, the next offset to examine. In a backward search, that offset plus one.
    position: i64,
    first_position: i64,
    /// The position at which the scan is complete.
    limit: i64,
    /// The number of offsets in the next range of a backward search.
    span: i64,
    /// Set when no further match from this partition would fit in the result.
    is_done: bool,
    /// In the order of the search.
    matches: VecDeque<Match>,
}

impl Scan {
    pub(super) fn new(position: i64, limit: i64, span: i64) -> Self {
        Self {
            position,
            first_position: position,
            limit,
            span,
            is_done: false,
            matches: VecDeque::new(),
        }
    }

    /// Clamps the match's timestamp. Timestamps need not increase with offsets, but the merge
    /// requires that they do.
    fn in_order(&self, mut next: Match, is_forward: bool) -> Match {
        if let Some(last) = self.matches.back() {
            let later = if is_forward { i64::max } else { i64::min };
            next.timestamp = later(next.timestamp, last.timestamp);
        }
        next
    }

    /// Removes the last match, and moves the position back to it.
    fn give_back(&mut self, is_forward: bool) -> Option<Match> {
        let last = self.matches.pop_back()?;
        self.stop_at(&last, is_forward);
        Some(last)
    }

    fn stop_at(&mut self, left_out: &Match, is_forward: bool) {
        self.position = left_out.offset + i64::from(!is_forward);
        self.is_done = true;
    }
}

/// A range of offsets in one partition, and its matches. A range is always read in ascending order.
#[derive(Debug)]
pub(super) struct Range {
    pub(super) from: i64,
    pub(super) to: i64,
    /// The number of bytes fetched for this range.
    pub(super) bytes: usize,
    /// Whether the range's offsets have been deleted from the log.
    pub(super) is_gone: bool,
    is_forward: bool,
    count_max: usize,
    matches: VecDeque<Match>,
    match_bytes: usize,
    /// Of the matches that did not fit, the one nearest to those that were kept.
    left_out: Option<Match>,
    /// The time of the record that is furthest in the search's direction.
    reached: Option<i64>,
}

impl Range {
    pub(super) fn saw(&mut self, timestamp: i64) {
        if self.is_forward || self.reached.is_none() {
            self.reached = Some(timestamp);
        }
    }

    /// Adds a match. If there are too many, a forward search keeps the first ones and a backward
    /// search keeps the last ones.
    pub(super) fn push(&mut self, found: Match) {
        self.match_bytes += found.bytes;
        self.matches.push_back(found);
        while exceeds_limits(self.matches.len(), self.match_bytes, self.count_max) {
            self.left_out = if self.is_forward {
                self.matches.pop_back()
            } else {
                self.matches.pop_front()
            };
            self.match_bytes -= self.left_out.as_ref().map_or(0, |it| it.bytes);
        }
    }

    /// A backward search must read the whole range. A forward search may stop early, and move on to
    /// other partitions.
    pub(super) fn wants_more(&self) -> bool {
        !self.is_forward || self.left_out.is_none()
    }

    /// Whether the range should continue with another fetch.
    pub(super) fn wants_fetch(&self) -> bool {
        if self.is_forward {
            self.bytes == 0
        } else {
            self.bytes < 4 * RANGE_BYTES
        }
    }
}

const fn exceeds_limits(count: usize, bytes: usize, count_max: usize) -> bool {
    count > count_max || (count > 1 && bytes > BYTES_MAX)
}

/// The search in all partitions.
#[derive(Debug)]
pub(super) struct Results {
    scans: BTreeMap<i32, Scan>,
    count_max: usize,
    is_forward: bool,
    count: usize,
    bytes: usize,
    /// The rank of the best match that did not fit. Worse matches are left out, so that the results
    /// have no gaps.
    cut: Option<i64>,
}

impl Results {
    pub(super) fn new(scans: BTreeMap<i32, Scan>, count_max: usize, is_forward: bool) -> Self {
        Self {
            scans,
            count_max,
            is_forward,
            count: 0,
            bytes: 0,
            cut: None,
        }
    }

    /// The partitions that are still searched.
    pub(super) fn open(&self) -> Vec<i32> {
        let open = self
            .scans
            .iter()
            .filter(|(_, scan)| !scan.is_done && scan.position != scan.limit);
        open.map(|(partition, _)| *partition).collect()
    }

    pub(super) fn next_range(&self, partition: i32) -> Option<Range> {
        let scan = self.scans.get(&partition).filter(|scan| !scan.is_done)?;
        let (from, to) = if self.is_forward {
            (scan.position, scan.limit)
        } else {
            (
                scan.limit.max(scan.position.saturating_sub(scan.span)),
                scan.position,
            )
        };
        Some(Range {
            from,
            to,
            bytes: 0,
            is_gone: false,
            is_forward: self.is_forward,
            count_max: self.count_max,
            matches: VecDeque::new(),
            match_bytes: 0,
            left_out: None,
            reached: None,
        })
    }

    /// Adds the matches of a range that was read up to `read_to`.
    pub(super) fn add(&mut self, partition: i32, range: Range, read_to: i64) {
        debug_assert_eq!(range.is_forward, self.is_forward);
        let is_forward = self.is_forward;
        let Some(scan) = self.scans.get_mut(&partition) else {
            return;
        };
        if !is_forward && !range.is_gone && read_to < range.to {
            scan.span = ((read_to - range.from) / 4).max(1);
            return;
        }
        self.count += range.matches.len();
        self.bytes += range.match_bytes;
        let mut matches = Vec::from(range.matches);
        if is_forward {
            scan.position = read_to.min(range.to);
        } else {
            matches.reverse();
            scan.position = range.from;
        }
        for found in matches {
            scan.matches.push_back(scan.in_order(found, is_forward));
        }
        if range.bytes < RANGE_BYTES {
            scan.span = scan.span.saturating_mul(4);
        }
        if range.is_gone {
            // A resumed search asks for the log's start again.
            scan.position = if is_forward { range.from } else { range.to };
            scan.is_done = true;
        }
        if let Some(left_out) = range.left_out {
            let left_out = scan.in_order(left_out, is_forward);
            scan.stop_at(&left_out, is_forward);
            self.cut_at(left_out.timestamp);
        }
        while let Some((worst, rank)) = self.worst()
            && (exceeds_limits(self.count, self.bytes, self.count_max)
                || (self.count > 1 && self.cut.is_some_and(|cut| rank > cut)))
            && let Some(last) = self
                .scans
                .get_mut(&worst)
                .and_then(|scan| scan.give_back(is_forward))
        {
            (self.count, self.bytes) = (self.count - 1, self.bytes - last.bytes);
            self.cut_at(last.timestamp);
        }
        let full_at = self
            .worst()
            .filter(|_| self.count == self.count_max)
            .map(|(_, rank)| rank);
        let bar = full_at.into_iter().chain(self.cut).min();
        let is_beyond = bar
            .zip(range.reached)
            .is_some_and(|(bar, reached)| self.rank(reached) >= bar);
        if let Some(scan) = self.scans.get_mut(&partition) {
            scan.is_done |= is_beyond;
        }
    }

    fn cut_at(&mut self, timestamp: i64) {
        let rank = self.rank(timestamp);
        self.cut = Some(self.cut.map_or(rank, |cut| cut.min(rank)));
    }

    /// A match with a lower rank comes first in the results.
    const fn rank(&self, timestamp: i64) -> i64 {
        if self.is_forward {
            timestamp
        } else {
            timestamp.saturating_neg()
        }
    }

    /// Returns the partition that has the match with the highest rank, and that rank.
    fn worst(&self) -> Option<(i32, i64)> {
        let lasts = self.scans.iter().filter_map(|(partition, scan)| {
            Some((*partition, self.rank(scan.matches.back()?.timestamp)))
        });
        lasts.max_by_key(|(_, rank)| *rank)
    }

    /// The number of offsets that a resumed search will not examine again.
    pub(super) fn covered(&self) -> u64 {
        let scans = self.scans.values();
        scans
            .map(|it| it.position.abs_diff(it.first_position))
            .sum()
    }

    pub(super) fn has_more(&self) -> bool {
        self.scans.values().any(|scan| scan.position != scan.limit)
    }

    /// Formats the position of each partition for `--resume`. A partition that was not searched
    /// keeps its `earlier` position.
    pub(super) fn resume(&self, earlier: impl Iterator<Item = (i32, i64)>) -> String {
        let now = self
            .scans
            .iter()
            .map(|(partition, scan)| (*partition, scan.position));
        let mut places: BTreeMap<_, _> = earlier.collect_tree();
        places.extend(now);
        let places = places
            .iter()
            .map(|(partition, position)| format!("{partition}:{position}"));
        places.collect::<Vec<_>>().join(",")
    }

    pub(super) fn take_records(&mut self) -> Vec<Value> {
        let mut records = Vec::new();
        while let Some((worst, _)) = self.worst() {
            records.extend(
                self.scans
                    .get_mut(&worst)
                    .and_then(|scan| Some(scan.matches.pop_back()?.json)),
            );
        }
        records.reverse();
        records
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A record's time, whether it matches, and whether it is large.
    type Log = Vec<(i64, bool, bool)>;

    /// Runs one search from `positions`, reading at most five records of each range. Returns the
    /// partition, offset and timestamp of each match.
    fn page(
        logs: &[Log],
        positions: &mut [i64],
        count: usize,
        is_forward: bool,
    ) -> (Vec<[i64; 3]>, bool) {
        let limit = |log: &Log| {
            if is_forward {
                i64::try_from(log.len()).unwrap()
            } else {
                0
            }
        };
        let scans = (0..)
            .zip(logs.iter().zip(&*positions))
            .map(|(index, (log, at))| (index, Scan::new(*at, limit(log), 2)));
        let mut results = Results::new(scans.collect(), count, is_forward);
        while let Some(&partition) = results.open().first() {
            let mut range = results.next_range(partition).unwrap();
            let to = range.to.min(range.from + 5);
            for offset in range.from..to {
                let (timestamp, matches, is_large) =
                    logs[usize::try_from(partition).unwrap()][usize::try_from(offset).unwrap()];
                if range.wants_more() {
                    range.saw(timestamp);
                    if matches {
                        let json = serde_json::json!([partition, offset, timestamp]);
                        range.push(Match {
                            offset,
                            timestamp,
                            bytes: usize::from(is_large) << 21,
                            json,
                        });
                    }
                }
            }
            results.add(partition, range, to);
        }
        for (at, scan) in positions.iter_mut().zip(results.scans.values()) {
            *at = scan.position;
        }
        let has_more = results.has_more();
        let records = results.take_records().into_iter();
        (
            records
                .map(|json| serde_json::from_value(json).unwrap())
                .collect(),
            has_more,
        )
    }

    proptest! {
        #[test]
        fn pages_hold_every_match_once_and_in_the_order_of_time(
            mut logs in prop::collection::vec(prop::collection::vec((0..50_i64, any::<bool>(), prop::bool::weighted(0.2)), 0..30), 1..4),
            count in 1..6_usize,
            is_forward in any::<bool>(),
            is_in_order in any::<bool>(),
            are_small in any::<bool>(),
        ) {
            logs.iter_mut().flatten().for_each(|record| record.2 &= !are_small);
            if is_in_order {
                for log in &mut logs { log.sort_unstable(); }
            }
            let mut positions: Vec<_> = logs.iter().map(|log| if is_forward { 0 } else { i64::try_from(log.len()).unwrap() }).collect();
            let mut found = Vec::new();
            for pages in 0.. {
                let (records, has_more) = page(&logs, &mut positions, count, is_forward);
                prop_assert!(records.len() <= count && pages < 200);
                prop_assert!(!are_small || !has_more || records.len() == count, "a short page: {records:?}");
                found.extend(records);
                if !has_more {
                    break;
                }
            }
            let is_next = |a: &[i64; 3], b: &[i64; 3]| if is_forward { a[2] <= b[2] } else { a[2] >= b[2] };
            prop_assert!(!is_in_order || found.is_sorted_by(is_next), "{found:?}");
            found.sort_unstable();
            let all = (0..).zip(&logs).flat_map(|(partition, log)| {
                let matching = (0..).zip(log).filter(|(_, it)| it.1);
                matching.map(move |(offset, it)| [partition, offset, it.0])
            });
            prop_assert_eq!(found, all.collect::<Vec<_>>());
        }
    }
}
