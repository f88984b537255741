//! The settings of a schedule topic, and what they mean for one record.
//!
//! A due time depends only on the record and on settings that never change. Otherwise a waiting
//! record could move under a step of the stored progress, and would count as delivered.

use std::time::Duration;

use ottla_storage::batch::Record;
use ottla_storage::time::WallMillis;

use crate::time::{self, DELIVER_AT_HEADER, TimeError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The delay of a record without the header `deliver-at`.
    pub delay: Duration,
    /// A record replaces the waiting one with its key, and a null value cancels that one.
    pub replaces: bool,
    /// A record whose header asks for a longer wait is refused.
    pub delay_max: Duration,
    pub is_paused: bool,
}

/// What the rules need to know about a record that a client has written.
#[derive(Clone, Copy, Debug)]
pub struct Written<'a> {
    pub key: Option<&'a [u8]>,
    pub has_value: bool,
    /// The value of the header `deliver-at`.
    pub deliver_at: Option<&'a [u8]>,
}

impl<'a> Written<'a> {
    /// If the header is repeated, the last one counts, as with Kafka's other headers.
    pub fn of(record: &Record<'a>) -> Self {
        let headers = record.headers.into_iter();
        let times = headers.filter(|it| it.key == DELIVER_AT_HEADER.as_bytes());
        Self {
            key: record.key,
            has_value: record.value.is_some(),
            deliver_at: times.last().map(|it| it.value.unwrap_or_default()),
        }
    }
}

/// Why a record is not appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refusal {
    #[error(transparent)]
    Time(#[from] TimeError),
    #[error(
        "The record has no key. A topic with schedule.replace needs one, to find the record that is replaced."
    )]
    NoKey,
    #[error(
        "The record would wait for {delay_ms} ms, but schedule.delay.max.ms is {delay_max_ms}. Give an earlier \
         time, or raise that setting."
    )]
    TooLate { delay_ms: u64, delay_max_ms: u128 },
    #[error("The record has no key, and the schedule's target is compacted.")]
    TargetNeedsKey,
    #[error(
        "The record's copy would have up to {bytes} bytes without compression, but the schedule's target \
         accepts {bytes_max}. Raise the target's max.message.bytes."
    )]
    TooLargeForTarget { bytes: usize, bytes_max: usize },
    /// Only this refusal passes by itself, so the client should retry.
    #[error("The leader's clock is in doubt, so it cannot tell when the record is due. Try again.")]
    ClockInDoubt,
}

/// A change names a setting that is fixed when the topic is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0} cannot change, because that would lose waiting records. Create another topic instead."
)]
pub struct FixedSetting(&'static str);

impl Settings {
    /// About how much of its leader's memory a waiting record takes.
    pub const fn index_bytes_per_record(&self) -> u64 {
        if self.replaces { 56 } else { 20 }
    }

    /// Whether the record only removes the waiting one with its key.
    pub const fn is_cancellation(&self, record: &Written<'_>) -> bool {
        self.replaces && !record.has_value
    }

    /// When a record that was appended at this time is due.
    ///
    /// # Errors
    /// Its header is not a time.
    pub fn due_time(
        &self,
        record: &Written<'_>,
        appended: WallMillis,
    ) -> Result<WallMillis, TimeError> {
        Ok(match record.deliver_at {
            Some(header) => time::parse(header)?.max(appended),
            None => appended.saturating_add(self.delay),
        })
    }

    /// Decides whether the leader appends a record. `now` is its append time, or `None` after a jump
    /// of the clock and during a dispute about it. A clock that is a year ahead would delay the
    /// record by a year.
    ///
    /// # Errors
    /// [`Refusal`].
    pub fn admit(&self, record: &Written<'_>, now: Option<WallMillis>) -> Result<(), Refusal> {
        if self.replaces && record.key.is_none() {
            return Err(Refusal::NoKey);
        }
        // A cancellation has no due time, and must get through while its record still waits.
        if self.is_cancellation(record) {
            return Ok(());
        }
        let Some(now) = now else {
            return Err(Refusal::ClockInDoubt);
        };
        let delay_ms = self.due_time(record, now)?.millis_since(now).unsigned_abs();
        let delay_max_ms = self.delay_max.as_millis();
        if record.deliver_at.is_some() && u128::from(delay_ms) > delay_max_ms {
            return Err(Refusal::TooLate {
                delay_ms,
                delay_max_ms,
            });
        }
        Ok(())
    }

    /// Decides whether an existing topic may get the `new` settings.
    ///
    /// # Errors
    /// [`FixedSetting`].
    pub fn check_change(&self, new: &Self) -> Result<(), FixedSetting> {
        if new.delay != self.delay {
            return Err(FixedSetting("schedule.delay.ms"));
        }
        if new.replaces != self.replaces {
            return Err(FixedSetting("schedule.replace"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: WallMillis = WallMillis::from_millis(1_800_000_000_000);
    const PLAIN: Settings = Settings {
        delay: Duration::from_secs(5),
        replaces: false,
        delay_max: Duration::from_mins(1),
        is_paused: false,
    };
    const REPLACING: Settings = Settings {
        replaces: true,
        ..PLAIN
    };

    fn record(deliver_at: Option<&str>) -> Written<'_> {
        Written {
            key: Some(b"k"),
            has_value: true,
            deliver_at: deliver_at.map(str::as_bytes),
        }
    }

    #[test]
    fn a_record_is_due_at_its_time_but_not_before_it_was_appended() {
        for (header, delay_ms) in [
            (None, 5000),
            (Some("1800000001000"), 1000),
            (Some("1700000000000"), 0),
        ] {
            let due = PLAIN.due_time(&record(header), NOW).unwrap();
            assert_eq!(due.millis_since(NOW), delay_ms, "{header:?}");
        }
    }

    #[test]
    fn which_records_are_appended() {
        let keyless = Written {
            key: None,
            ..record(None)
        };
        let null = Written {
            has_value: false,
            ..record(Some("soon"))
        };
        let too_late = Refusal::TooLate {
            delay_ms: 60_001,
            delay_max_ms: 60_000,
        };
        let malformed = Refusal::Time(TimeError::Malformed("soon".to_owned()));
        for (settings, record, now, refusal) in [
            (PLAIN, record(Some("1800000060000")), Some(NOW), None),
            (
                PLAIN,
                record(Some("1800000060001")),
                Some(NOW),
                Some(too_late),
            ),
            (PLAIN, keyless, Some(NOW), None),
            (REPLACING, keyless, Some(NOW), Some(Refusal::NoKey)),
            (PLAIN, record(None), None, Some(Refusal::ClockInDoubt)),
            (PLAIN, null, Some(NOW), Some(malformed)),
            (REPLACING, null, None, None),
        ] {
            assert_eq!(settings.admit(&record, now).err(), refusal, "{record:?}");
        }
    }

    #[test]
    fn the_settings_that_decide_about_waiting_records_are_fixed() {
        let sooner = Settings {
            delay: Duration::ZERO,
            ..PLAIN
        };
        let paused = Settings {
            is_paused: true,
            delay_max: Duration::from_secs(10),
            ..PLAIN
        };
        assert_eq!(
            PLAIN.check_change(&sooner),
            Err(FixedSetting("schedule.delay.ms"))
        );
        assert_eq!(
            PLAIN.check_change(&REPLACING),
            Err(FixedSetting("schedule.replace"))
        );
        assert_eq!(PLAIN.check_change(&paused), Ok(()));
    }
}
