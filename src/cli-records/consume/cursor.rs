//! The read position in one partition.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::At;
use ottla_storage::time::MonoMillis;

use ottla_cli_base::patience::Patience;

/// How long a leader may withhold records that it has before the command warns the user. Also the
/// interval between repeated warnings.
const WITHHELD_MAX: Duration = Duration::from_secs(10);

/// A partition, by name and number.
pub(super) type Key = (Arc<str>, i32);

#[derive(Debug)]
pub(super) struct Cursor {
    pub(super) position: i64,
    /// Reading stops here.
    pub(super) until: Option<i64>,
    /// Whether the start position is known to be valid, normally because a read from it has
    /// succeeded.
    pub(super) is_proven: bool,
    /// Orders the fetches, so that the partitions that have waited longest go first.
    pub(super) served: u64,
    /// The partition is not fetched until this lookup has finished.
    pub(super) waits_for: Option<Wait>,
    pub(super) patience: Patience,
    withheld_since: Option<MonoMillis>,
}

/// The lookup that must precede the next fetch of a partition that could not be read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Wait {
    /// The partition's leader.
    Metadata,
    /// The start and end offsets of the partition's log.
    Span,
}

/// The start and the end of a log.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) start: i64,
    pub(super) end: i64,
}

impl Cursor {
    pub(super) fn new(position: i64, until: Option<i64>) -> Self {
        Self {
            position,
            until,
            is_proven: false,
            served: 0,
            waits_for: None,
            patience: Patience::default(),
            withheld_since: None,
        }
    }

    /// Notes whether a fetch came back without records although the log has some. Returns whether a
    /// warning is due.
    pub(super) fn note_fetch(&mut self, is_withheld: bool, now: MonoMillis) -> bool {
        let since = self.withheld_since.unwrap_or(now);
        let is_due = is_withheld && now.since(since) >= WITHHELD_MAX;
        self.withheld_since = (is_withheld && !is_due).then_some(since);
        is_due
    }

    pub(super) fn is_done(&self) -> bool {
        self.until.is_some_and(|until| self.position >= until)
    }

    /// Returns the position from which to continue after the leader has refused the current one.
    ///
    /// If the log was truncated during reading, that is the nearest valid offset. If the log never
    /// contained the start position, `start_over` decides, and without it the result is `None`.
    pub(super) fn relocated(&self, span: Span, start_over: Option<At>) -> Option<i64> {
        let Span { start, end } = span;
        let is_inside = (start..=end).contains(&self.position);
        if is_inside || self.is_proven {
            return Some(self.position.min(end).max(start));
        }
        match start_over? {
            At::Earliest => Some(start),
            _ => Some(end),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SPAN: Span = Span { start: 10, end: 20 };

    #[test]
    fn only_an_unbroken_wait_for_existing_records_causes_a_warning() {
        let mut cursor = Cursor::new(0, None);
        let warnings = [(true, 0), (false, 9), (true, 11), (true, 21), (true, 22)].map(
            |(is_withheld, second)| {
                cursor.note_fetch(
                    is_withheld,
                    MonoMillis::ZERO.saturating_add(Duration::from_secs(second)),
                )
            },
        );
        assert_eq!(warnings, [false, false, false, true, false]);
    }

    #[test]
    fn a_log_that_was_cut_under_a_reader_is_read_on_from_the_nearest_offset() {
        for (position, expected) in [(5, 10), (10, 10), (15, 15), (20, 20), (25, 20)] {
            let cursor = Cursor {
                is_proven: true,
                ..Cursor::new(position, None)
            };
            assert_eq!(cursor.relocated(SPAN, Some(At::Latest)), Some(expected));
        }
    }

    #[test]
    fn a_first_position_outside_of_the_log_starts_over_where_it_is_told() {
        for position in [5, 25] {
            let cursor = Cursor::new(position, None);
            assert_eq!(cursor.relocated(SPAN, Some(At::Earliest)), Some(10));
            assert_eq!(cursor.relocated(SPAN, Some(At::Latest)), Some(20));
            assert_eq!(cursor.relocated(SPAN, None), None);
        }
        // The log has meanwhile reached the position that the leader refused.
        assert_eq!(Cursor::new(15, None).relocated(SPAN, None), Some(15));
    }
}
