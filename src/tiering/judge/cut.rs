//! Decides where a backup cuts one partition's log (B1).

use std::ops::Range;

use ottla_storage::Offset;

/// Why a partition cannot be cut.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Objection {
    #[error("its new leader does not know yet which records are committed and uploaded")]
    Unsettled,
    #[error("the store has lost some of its tiered records")]
    Lost,
}

/// A log, as its leader sees it.
#[derive(Clone, Debug)]
pub(crate) struct Log {
    pub(crate) local_start: Offset,
    pub(crate) high_watermark: Offset,
    /// The log's end when its leader was elected. The previous leader may have committed everything
    /// below it.
    pub(crate) epoch_start: Offset,
    /// The offsets of the recorded remote log.
    pub(crate) remote_offsets: Option<Range<Offset>>,
    /// The highest offset in an object of the remote log that is known to be lost.
    pub(crate) last_lost: Option<Offset>,
    /// Whether the store may have a longer remote log, which the metadata have forgotten in a
    /// recovery.
    pub(crate) may_have_more: bool,
}

impl Log {
    /// The offsets that the backup copies. For earlier offsets, the backup references the remote
    /// log.
    pub(crate) fn judge(&self) -> Result<Range<Offset>, Objection> {
        let start = self
            .remote_offsets
            .as_ref()
            .map_or(self.local_start, |it| it.end);
        let knows_committed = self.high_watermark >= self.epoch_start;
        let continues_remote_log = (self.local_start..=self.high_watermark).contains(&start);
        if self.may_have_more || !knows_committed || !continues_remote_log {
            return Err(Objection::Unsettled);
        }
        if let Some(remote_log) = &self.remote_offsets
            && self.last_lost >= Some(remote_log.start)
        {
            return Err(Objection::Lost);
        }
        Ok(start..self.high_watermark)
    }

    /// Where the log continues after a restore if the backup leaves out its records. No group can
    /// have read beyond that offset.
    pub(crate) fn end_if_excluded(&self) -> Offset {
        self.high_watermark.max(self.epoch_start)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(range: Range<u32>) -> Range<Offset> {
        range.start.into()..range.end.into()
    }

    /// The offsets 10 to 20 are local and committed.
    fn log() -> Log {
        Log {
            local_start: 10.into(),
            high_watermark: 20.into(),
            epoch_start: 20.into(),
            remote_offsets: None,
            last_lost: None,
            may_have_more: false,
        }
    }

    #[test]
    fn b1_a_copy_reaches_from_an_intact_tier_to_the_high_watermark() {
        for (remote_log, last_lost, verdict) in [
            (None, None, Ok(10..20)),
            (None, Some(15), Ok(10..20)),
            (Some(5..10), None, Ok(10..20)),
            (Some(5..20), None, Ok(20..20)),
            (Some(5..9), None, Err(Objection::Unsettled)),
            (Some(5..21), None, Err(Objection::Unsettled)),
            (Some(5..15), Some(4), Ok(15..20)),
            (Some(5..15), Some(5_u32), Err(Objection::Lost)),
        ] {
            let log = Log {
                remote_offsets: remote_log.map(offsets),
                last_lost: last_lost.map(Offset::from),
                ..log()
            };
            assert_eq!(log.judge(), verdict.map(offsets), "{log:?}");
        }
    }

    #[test]
    fn b1_a_new_leader_cuts_only_once_it_knows_what_is_committed_and_uploaded() {
        let elected = Log {
            epoch_start: 21.into(),
            ..log()
        };
        let recovered = Log {
            may_have_more: true,
            ..log()
        };
        assert_eq!(elected.judge(), Err(Objection::Unsettled));
        assert_eq!(recovered.judge(), Err(Objection::Unsettled));
    }

    /// A new leader's high watermark is not a safe end, because it can be below the offsets that
    /// groups have committed.
    #[test]
    fn b1_an_excluded_log_ends_behind_all_that_may_be_committed() {
        for (epoch_start, end) in [(15_u32, 20_u32), (25, 25)] {
            let log = Log {
                epoch_start: epoch_start.into(),
                ..log()
            };
            assert_eq!(log.end_if_excluded(), Offset::from(end));
        }
    }
}
