//! How many bytes a mirror asks for in one fetch. Pure.
//!
//! Kafka answers a connection's fetches one at a time, and the next offset is known only from the
//! last answer. The link is therefore idle for one round trip in each fetch, and only a larger
//! fetch makes that share smaller.

use std::time::Duration;

use ottla_storage::time::MonoMillis;

const PARTITION_BYTES_MIN: i32 = 4 << 20;
const BYTES_MIN: i32 = 8 << 20;
/// The default of a source's `fetch.max.bytes`.
const BYTES_MAX: i32 = 55 << 20;
/// A node can hold two responses from each broker of the source.
const MEMORY_PER_BYTE: u64 = 32;
/// A fetch should last this many round trips.
const TRIPS_PER_FETCH: u32 = 8;
/// A fetch is limited to the bytes that arrive in this time. That also bounds the total memory of
/// all fetches.
const DURATION_MAX: Duration = Duration::from_secs(1);
const MEASURE_EVERY: Duration = Duration::from_secs(30);

pub(crate) struct FetchSize {
    bytes: i32,
    bytes_max: i32,
    /// The most bytes of one partition that the source is expected to read before the fetch's wait
    /// expires.
    partition_max: i32,
    round_trip: Option<(MonoMillis, Duration)>,
}

impl FetchSize {
    /// Under a throttle of `rate` bytes per second, small responses keep the flow even.
    pub(crate) fn new(rate: Option<u64>) -> Self {
        let share = rate.and_then(|rate| i32::try_from(rate / 4 + 1).ok());
        Self {
            bytes: BYTES_MIN,
            bytes_max: share.unwrap_or(BYTES_MAX).min(BYTES_MAX),
            partition_max: BYTES_MAX,
            round_trip: None,
        }
    }

    /// Limits the responses by the node's `usable` memory.
    pub(crate) fn within(mut self, usable: u64) -> Self {
        let share = i32::try_from(usable / MEMORY_PER_BYTE).unwrap_or(i32::MAX);
        self.bytes_max = self.bytes_max.min(share.max(BYTES_MIN));
        self
    }

    pub(crate) fn response(&self) -> i32 {
        self.bytes.min(self.bytes_max)
    }

    /// The size limit for each partition. The partitions that are behind share the response, and
    /// leave room for the others.
    pub(crate) fn partition(&self, behind_count: usize) -> i32 {
        let count = i32::try_from(behind_count.max(1)).unwrap_or(i32::MAX);
        ((self.response() - PARTITION_BYTES_MIN) / count)
            .clamp(PARTITION_BYTES_MIN, self.partition_max)
    }

    /// Whether an answer is so small that no partition was left out for lack of room.
    pub(crate) fn had_room(&self, size: usize) -> bool {
        i32::try_from(size).is_ok_and(|size| size < BYTES_MIN.min(self.bytes_max) / 16)
    }

    pub(crate) fn needs_round_trip(&self, now: MonoMillis) -> bool {
        self.round_trip
            .is_none_or(|(at, _)| now.since(at) >= MEASURE_EVERY)
    }

    pub(crate) fn set_round_trip(&mut self, now: MonoMillis, round_trip: Duration) {
        self.round_trip = Some((now, round_trip));
        self.partition_max = (2 * self.partition_max).min(BYTES_MAX);
    }

    /// Adapts the size after a fetch of `size` bytes. `took` includes the time for its appends.
    pub(crate) fn note(&mut self, size: usize, took: Duration) {
        let round_trip = self.round_trip.map_or(took, |(_, it)| it.min(took));
        let target = (round_trip * TRIPS_PER_FETCH).min(DURATION_MAX);
        let wanted = size as u128 * target.as_micros() / took.as_micros().max(1);
        self.bytes = i32::try_from(wanted).unwrap_or(i32::MAX).max(BYTES_MIN);
    }

    /// Called when a response of `size` bytes had no records for a partition that is behind. Kafka
    /// does that if it cannot read the requested amount from its object store in time. Returns
    /// whether the response had room, in which case the caller must request the partition again
    /// with a lower limit.
    pub(crate) fn note_starved(&mut self, size: usize) -> bool {
        let had_room = i32::try_from(size).is_ok_and(|size| size < self.response() / 2);
        if had_room {
            self.partition_max = (self.partition_max / 2).max(PARTITION_BYTES_MIN);
        }
        had_room
    }

    /// Returns to the minimum size after a failed fetch, because the link may have become too slow
    /// for the current size.
    pub(crate) fn reset(&mut self) {
        (self.bytes, self.round_trip) = (BYTES_MIN, None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The size after a few fetches of one partition over a link.
    fn settled(throttle: Option<u64>, round_trip_us: u64, megabytes_per_second: u64) -> FetchSize {
        let mut size = FetchSize::new(throttle);
        size.set_round_trip(MonoMillis::ZERO, Duration::from_micros(round_trip_us));
        for _ in 0..3 {
            let bytes = size.partition(1).min(size.response()).unsigned_abs();
            size.note(
                bytes as usize,
                Duration::from_micros(round_trip_us + u64::from(bytes) / megabytes_per_second),
            );
        }
        size
    }

    #[test]
    fn only_a_link_that_is_long_and_fast_gets_large_fetches() {
        assert_eq!(settled(None, 80_000, 500).response(), BYTES_MAX);
        assert_eq!(settled(None, 200, 1000).response(), BYTES_MIN);
        assert_eq!(settled(None, 900_000, 5).response(), BYTES_MIN);
        assert_eq!(settled(Some(4000), 80_000, 500).response(), 1001);
    }

    #[test]
    fn a_source_that_sends_nothing_is_asked_for_less() {
        let mut size = settled(None, 80_000, 500);
        assert!(
            !size.note_starved(50 << 20),
            "other partitions took the room"
        );
        for mebibytes in [27, 13, 6, 4, 4] {
            assert!(size.note_starved(100));
            assert_eq!(size.partition(1) >> 20, mebibytes);
        }
    }

    #[test]
    fn partitions_that_are_behind_share_a_large_fetch() {
        let size = settled(None, 80_000, 500);
        assert_eq!(
            [1, 3, 1000].map(|count| size.partition(count) >> 20),
            [51, 17, 4]
        );
    }
}
