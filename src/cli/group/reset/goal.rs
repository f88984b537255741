//! The target of an offset reset.

use std::str::FromStr;

use anyhow::{Result, bail};
use jiff::{Span, SpanRelativeTo};
use ottla_telemetry::clock;

use ottla_cli_base::value::{moment_ms, rfc3339};

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
pub(super) struct GoalFlags {
    /// Reset to the start of the log
    #[arg(long)]
    to_earliest: bool,
    /// Reset to the end of the log
    #[arg(long)]
    to_latest: bool,
    /// Reset to this offset
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i64).range(0..))]
    to_offset: Option<i64>,
    /// Reset to the first record at or after this time: RFC 3339, a date (UTC if it has no time
    /// zone), milliseconds since 1970, or a time before now such as -15m; if all records are older,
    /// reset to the end
    #[arg(long, visible_alias = "to-time", value_name = "TIME", value_parser = moment_ms, allow_hyphen_values = true)]
    to_datetime: Option<i64>,
    /// Move the current offset forwards by N, or backwards if N is negative
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,
    /// Reset to the first record that is no older than this duration: `PnDTnHnMnS`, such as PT1H30M
    /// or P7D
    #[arg(long, value_name = "DURATION")]
    by_duration: Option<Age>,
    /// Keep the current offset, or use the end of the log if the group has no offset
    #[arg(long)]
    to_current: bool,
}

impl GoalFlags {
    pub(super) fn goal(&self) -> Result<Goal> {
        Ok(match *self {
            Self {
                to_earliest: true, ..
            } => Goal::Earliest,
            Self {
                to_latest: true, ..
            } => Goal::Latest,
            Self {
                to_current: true, ..
            } => Goal::Current,
            Self {
                to_offset: Some(offset),
                ..
            } => Goal::Offset(offset),
            Self {
                to_datetime: Some(ms),
                ..
            } => Goal::TimestampMs(ms.max(0)),
            Self {
                by_duration: Some(Age(ms)),
                ..
            } => Goal::TimestampMs(clock::wall().as_millis().saturating_sub(ms).max(0)),
            Self {
                shift_by: Some(count),
                ..
            } => Goal::Shift(count),
            // Clap requires one of the flags above.
            _ => bail!("specify the new offsets, for example with --to-earliest"),
        })
    }
}

/// An ISO 8601 duration in milliseconds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Age(i64);

impl FromStr for Age {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let span = text.parse::<Span>().ok();
        // Months have no fixed length, so they are refused. A day has 24 hours, as in Kafka's
        // tool.
        let duration =
            span.and_then(|span| span.to_duration(SpanRelativeTo::days_are_24_hours()).ok());
        let ms = duration.map(|duration| duration.as_millis());
        let ms = ms
            .and_then(|ms| i64::try_from(ms).ok())
            .filter(|ms| *ms >= 0);
        ms.map(Self)
            .ok_or_else(|| "expected a duration PnDTnHnMnS, such as PT1H30M or P7D".to_owned())
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Goal {
    Earliest,
    Latest,
    Offset(i64),
    TimestampMs(i64),
    Shift(i64),
    Current,
}

/// The known offsets of one partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Known {
    pub(super) committed: Option<i64>,
    pub(super) start: i64,
    pub(super) end: i64,
    /// None when every record is older.
    pub(super) at_timestamp: Option<i64>,
}

impl Goal {
    /// The target time in RFC 3339 format, if the target is a timestamp.
    pub(super) fn time(self) -> Option<String> {
        match self {
            Self::TimestampMs(ms) => Some(rfc3339(ms)),
            Self::Earliest | Self::Latest | Self::Offset(_) | Self::Shift(_) | Self::Current => {
                None
            }
        }
    }

    /// Returns the requested offset, and that offset clamped to the log. Returns `None` if the goal
    /// depends on a committed offset that the group does not have. As in Kafka's tool, the current
    /// offset is not clamped.
    pub(super) fn resolve(self, known: Known) -> Option<(i64, i64)> {
        let Known {
            committed,
            start,
            end,
            at_timestamp,
        } = known;
        let within = |offset: i64| (offset, offset.min(end).max(start));
        Some(match self {
            Self::Earliest => within(start),
            Self::Latest => within(end),
            Self::TimestampMs(_) => within(at_timestamp.unwrap_or(end)),
            Self::Offset(offset) => within(offset),
            Self::Shift(count) => within(committed?.saturating_add(count)),
            Self::Current => {
                let offset = committed.unwrap_or(end);
                (offset, offset)
            }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LOG: Known = Known {
        committed: Some(15),
        start: 10,
        end: 20,
        at_timestamp: None,
    };

    #[test]
    fn offsets_stay_within_the_log() {
        for (goal, expected) in [
            (Goal::Earliest, (10, 10)),
            (Goal::Latest, (20, 20)),
            (Goal::Offset(12), (12, 12)),
            (Goal::Offset(3), (3, 10)),
            (Goal::Offset(99), (99, 20)),
            (Goal::Shift(-2), (13, 13)),
            (Goal::Shift(-9), (6, 10)),
            (Goal::Shift(i64::MAX), (i64::MAX, 20)),
            (Goal::TimestampMs(1), (20, 20)),
            (Goal::Current, (15, 15)),
        ] {
            assert_eq!(goal.resolve(LOG), Some(expected), "{goal:?}");
        }
    }

    #[test]
    fn a_time_is_where_its_record_is() {
        let known = Known {
            at_timestamp: Some(12),
            ..LOG
        };
        let goal = Goal::TimestampMs(1_769_846_400_000);
        assert_eq!(goal.resolve(known), Some((12, 12)));
        assert_eq!(goal.time().unwrap(), "2026-01-31T08:00:00.000Z");
        assert_eq!(Goal::Latest.time(), None);
    }

    #[test]
    fn without_an_offset_there_is_nothing_to_shift_and_the_current_is_the_end() {
        let known = Known {
            committed: None,
            ..LOG
        };
        assert_eq!(Goal::Shift(1).resolve(known), None);
        assert_eq!(Goal::Current.resolve(known), Some((20, 20)));
    }

    #[test]
    fn durations_are_those_of_iso_8601() {
        for (text, ms) in [
            ("PT1H30M", 5_400_000),
            ("P1DT1S", 86_401_000),
            ("P7D", 604_800_000),
            ("PT0S", 0),
        ] {
            assert_eq!(text.parse(), Ok(Age(ms)), "{text}");
        }
        for bad in ["", "P", "P1M", "P1Y", "-PT1H", "1 fortnight"] {
            assert!(bad.parse::<Age>().is_err(), "{bad}");
        }
    }
}
