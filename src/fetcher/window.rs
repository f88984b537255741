//! Measures the link to a leader, and derives how many fetches and bytes may be in flight. Pure.
//!
//! The window is twice what the link delivers in one round trip. It therefore doubles as long as it
//! limits the rate, and stops growing when something else does.

use std::time::Duration;

/// Each multiple of this in the round-trip time allows one more fetch in flight. A faster link has
/// only one fetch in flight, so that more records share each answer.
const TRIP_PER_FETCH: Duration = Duration::from_micros(500);
pub(super) const FETCH_COUNT_MAX: u32 = 32;
const BYTES_MIN: u32 = 1 << 20;
const BYTES_MAX: u32 = 32 << 20;
/// The minimum length of a measuring period. The fastest exchange of a period serves as the
/// estimate of the round-trip time.
const PERIOD_MIN: Duration = Duration::from_millis(100);
/// If all exchanges are slow for this long, the window shrinks to its minimum bytes for one period.
/// That distinguishes a longer route from queueing delay.
const PROBE_AFTER: Duration = Duration::from_secs(10);
/// The transfer time per byte of an answer that a busy machine can explain. It does not count as
/// network latency.
const TRANSFER_PER_BYTE: Duration = Duration::from_nanos(4);

/// The limits on the data in flight between a follower and one leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// The number of fetches.
    pub fetch_count: u32,
    /// The bytes of records. The last answer may exceed this limit.
    pub bytes: u32,
}

impl Window {
    /// The leader sends nothing before the follower has dealt with the previous answer.
    pub(super) const ONE_ANSWER: Self = Self {
        fetch_count: 1,
        bytes: 1,
    };
}

/// Estimates the round-trip time and the throughput of a link. Points in time are durations since
/// an arbitrary fixed time.
#[derive(Debug, Default)]
pub(super) struct Gauge {
    round_trip: Duration,
    confirmed_at: Duration,
    is_probing: bool,
    /// Whether some exchange of this period took no longer than the known round trip plus the
    /// transfer time of its answer.
    is_explained: bool,
    period_start: Duration,
    period_bytes: u128,
    period_work: Duration,
    period_answers: u32,
    fastest: Option<Duration>,
    round_start: Duration,
    round_bytes: u128,
    bytes: u32,
}

impl Gauge {
    pub(super) fn window(&self) -> Window {
        let further = self.round_trip.as_micros() / TRIP_PER_FETCH.as_micros();
        Window {
            fetch_count: u32::try_from(1 + further)
                .unwrap_or(u32::MAX)
                .min(FETCH_COUNT_MAX),
            bytes: if self.is_probing {
                BYTES_MIN
            } else {
                self.bytes.max(BYTES_MIN)
            },
        }
    }

    /// Records the arrival of an answer of `size` bytes. `trip` is the time since its fetch was
    /// sent, minus the time for which the leader held the fetch.
    pub(super) fn note(&mut self, now: Duration, trip: Duration, size: usize) {
        self.period_bytes += size as u128;
        let transfer = TRANSFER_PER_BYTE * u32::try_from(size).unwrap_or(u32::MAX);
        self.is_explained |= !self.round_trip.is_zero() && trip <= self.round_trip + transfer;
        self.note_trip(now, trip);
        self.round_bytes += size as u128;
        let round = now.saturating_sub(self.round_start);
        if round > self.round_trip {
            let wanted = 2 * self.round_bytes * self.round_trip.as_nanos() / round.as_nanos();
            let wanted = u32::try_from(wanted).unwrap_or(u32::MAX).min(BYTES_MAX);
            // One slow round must not cost several rounds of growth.
            self.bytes = wanted.max(self.bytes - self.bytes / 8);
            (self.round_start, self.round_bytes) = (now, 0);
        }
    }

    /// Records the time that the follower took to process an answer.
    pub(super) fn note_work(&mut self, took: Duration) {
        self.period_work += took;
        self.period_answers = self.period_answers.saturating_add(1);
    }

    fn note_trip(&mut self, now: Duration, trip: Duration) {
        self.round_trip = self.round_trip.min(trip);
        let fastest = self.fastest.take().map_or(trip, |it| it.min(trip));
        if now < self.period_start + PERIOD_MIN.max(self.round_trip * 4) {
            self.fastest = Some(fastest);
            return;
        }
        // Answers queue up on a saturated link and at a busy follower. If that delay counted as
        // latency, the window would grow without limit.
        let period = now.saturating_sub(self.period_start);
        let in_flight = self.period_bytes * fastest.as_nanos() / period.as_nanos();
        let is_link_free =
            self.window().bytes == BYTES_MIN || in_flight < 2 * u128::from(BYTES_MIN);
        let is_explained = std::mem::take(&mut self.is_explained);
        let work = std::mem::take(&mut self.period_work);
        let answers = std::mem::take(&mut self.period_answers).max(1);
        let backlog = if work < period / 3 {
            Duration::ZERO
        } else {
            work / answers * self.window().fetch_count
        };
        if is_link_free && !is_explained {
            self.round_trip = self.round_trip.max(fastest.saturating_sub(backlog));
        }
        if is_explained || fastest <= self.round_trip * 3 / 2 {
            self.confirmed_at = now;
        }
        self.is_probing = now > self.confirmed_at + PROBE_AFTER;
        (self.period_start, self.period_bytes) = (now, 0);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// A link to a leader that always has another answer of 1 MiB.
    #[derive(Default)]
    struct Link {
        gauge: Gauge,
        now: Duration,
        /// When each fetch was sent, and when its answer arrives.
        pending: VecDeque<(Duration, Duration)>,
    }

    impl Link {
        /// Runs for 30 s, and returns the percentage of the link's rate that the second half has
        /// used.
        fn run(&mut self, round_trip_us: u64, mebibytes_per_second: u32) -> u32 {
            let transfer = Duration::from_secs(1) / mebibytes_per_second;
            let half = self.now + Duration::from_secs(15);
            let mut count = 0;
            while self.now < half + Duration::from_secs(15) {
                let window = self.gauge.window();
                while self.pending.len()
                    < window.fetch_count.min(window.bytes.div_ceil(1 << 20)) as usize
                {
                    let free_at = self.pending.back().map_or(self.now, |it| it.1);
                    let start = free_at.max(self.now + Duration::from_micros(round_trip_us));
                    self.pending.push_back((self.now, start + transfer));
                }
                let (sent, arrival) = self.pending.pop_front().unwrap();
                self.now = arrival;
                self.gauge
                    .note(arrival, arrival.saturating_sub(sent), 1 << 20);
                count += u32::from(arrival > half);
            }
            count * 100 / 15 / mebibytes_per_second
        }
    }

    #[test]
    fn the_window_fills_a_link_whose_length_changes() {
        let mut link = Link::default();
        for round_trip_us in [100, 2_000, 10_000, 30_000, 2_000] {
            let used = link.run(round_trip_us, 500);
            assert!(used >= 95, "{used} % at {round_trip_us} microseconds");
        }
    }

    #[test]
    fn a_slow_link_gets_a_small_window_and_no_link_an_unbounded_one() {
        let mut link = Link::default();
        link.run(10_000, 10);
        assert!(link.gauge.window().bytes <= 4 << 20, "{:?}", link.gauge);
        link.run(200_000, 10_000);
        assert_eq!(link.gauge.window().bytes, BYTES_MAX);
    }

    #[test]
    fn a_link_that_has_become_longer_while_it_was_idle_is_measured_at_once() {
        let mut link = Link::default();
        link.run(2_000, 2_000);
        for seconds in 1..=2 {
            link.gauge.note(
                link.now + Duration::from_secs(seconds),
                Duration::from_millis(30),
                100,
            );
        }
        assert_eq!(link.gauge.round_trip, Duration::from_millis(30));
    }

    #[test]
    fn the_backlog_of_a_busy_follower_is_not_taken_for_distance() {
        let mut gauge = Gauge::default();
        let work = Duration::from_millis(1);
        for count in 0..2000 {
            gauge.note(work * count, work * gauge.window().fetch_count, 1000);
            gauge.note_work(work);
        }
        assert_eq!(gauge.window().fetch_count, 1);
    }

    #[test]
    fn one_quick_exchange_shows_that_one_fetch_is_enough() {
        let mut gauge = Gauge::default();
        gauge.note(Duration::from_secs(1), Duration::from_millis(10), 100);
        assert_eq!(gauge.window().fetch_count, 21);
        gauge.note(Duration::from_secs(1), Duration::from_micros(200), 100);
        assert_eq!(gauge.window().fetch_count, 1);
    }

    #[test]
    fn large_answers_do_not_make_a_short_link_look_long() {
        let mut gauge = Gauge::default();
        gauge.note(Duration::from_secs(1), Duration::from_micros(100), 100);
        let trip = Duration::from_millis(2);
        for count in 0..1000 {
            gauge.note(Duration::from_secs(1) + trip * count, trip, 1 << 20);
        }
        assert_eq!(gauge.window().fetch_count, 1);
    }

    #[test]
    fn a_busy_follower_still_notices_a_long_link() {
        let mut gauge = Gauge::default();
        let work = Duration::from_millis(7);
        let trip = Duration::from_millis(12);
        for count in 0..100 {
            gauge.note((work + trip) * count, trip, 1 << 20);
            gauge.note_work(work);
        }
        assert!(gauge.window().fetch_count > 1, "{gauge:?}");
    }
}
