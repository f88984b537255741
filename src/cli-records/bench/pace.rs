//! When each record of a benchmark is due. Times are those of [`ottla_telemetry::clock::uptime`].

use std::num::NonZeroU64;
use std::time::Duration;

#[derive(Clone, Copy, Debug)]
pub(super) struct Pace {
    pub(super) start: Duration,
    /// Records per second. If `None`, each record is due as soon as there is room for it.
    pub(super) rate: Option<NonZeroU64>,
    /// The run ends at this count or after the duration, whichever comes first.
    pub(super) records: u64,
    pub(super) duration: Duration,
}

impl Pace {
    /// When record `index` is due; `None` if the run is over before it.
    pub(super) fn due(&self, index: u64, now: Duration) -> Option<Duration> {
        let due = self.rate.map_or(now, |rate| {
            let nanos = (u128::from(index) + 1) * 1_000_000_000 / u128::from(rate.get());
            self.start + Duration::from_nanos(u64::try_from(nanos).unwrap_or(u64::MAX))
        });
        let is_in_time = due.saturating_sub(self.start) <= self.duration;
        (index < self.records && is_in_time).then_some(due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stall_neither_moves_nor_drops_records() {
        let ms = Duration::from_millis;
        let pace = Pace {
            start: ms(100),
            rate: NonZeroU64::new(10),
            records: 50,
            duration: ms(1000),
        };
        assert_eq!(pace.due(3, ms(100)), Some(ms(500)));
        assert_eq!(pace.due(3, ms(900)), Some(ms(500)));
        assert_eq!(pace.due(3, ms(1100)), Some(ms(500)));
        assert_eq!(pace.due(10, ms(100)), None);
        let unlimited = Pace { rate: None, ..pace };
        assert_eq!(unlimited.due(49, ms(900)), Some(ms(900)));
        assert_eq!(unlimited.due(50, ms(900)), None);
    }
}
