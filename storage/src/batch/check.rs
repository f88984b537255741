//! Checks batches that a leader has already accepted, for example when a follower appends them or
//! when recovery reads them.
//!
//! The check allows the offset gaps and empty batches that compaction leaves. It enforces the
//! storage invariants S2 (offsets increase), S3 (leader epochs never decrease) and S4 (the CRC
//! matches).

use super::view::BatchView;
use crate::ids::{LeaderEpoch, Offset};

/// Why a batch is corrupt, or cannot follow the earlier batches of its log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CheckError {
    /// The batch's contents do not match its CRC.
    #[error(
        "the batch at offset {base} is corrupt: its stored checksum (crc) is {claimed:08x}, but its content has {computed:08x}"
    )]
    Crc {
        /// The batch's base offset.
        base: Offset,
        /// The CRC stored in the header.
        claimed: u32,
        /// The CRC computed from the contents.
        computed: u32,
    },
    /// The header's record count or offset range is invalid, or the two contradict each other.
    #[error(
        "the batch at offset {base} claims {count} records, but spans {last_offset_delta} + 1 offsets"
    )]
    Header {
        /// The batch's base offset.
        base: Offset,
        /// The record count in the batch's header.
        count: i32,
        /// The batch's last offset minus its base offset, according to the header.
        last_offset_delta: i32,
    },
    /// The batch begins before the end of the previous batch.
    #[error("found a batch at offset {found}, but expected offset {expected} or later")]
    Offset {
        /// The lowest base offset that would have been accepted.
        expected: Offset,
        /// The batch's base offset.
        found: Offset,
    },
    /// The batch's leader epoch is lower than the previous batch's. A missing epoch counts as lower
    /// than any other.
    #[error(
        "the batch at offset {base} has leader epoch {found:?}, which cannot follow epoch {last}"
    )]
    Epoch {
        /// The batch's base offset.
        base: Offset,
        /// The highest epoch so far.
        last: LeaderEpoch,
        /// The batch's epoch.
        found: Option<LeaderEpoch>,
    },
}

/// The end offset and last leader epoch of a log, against which the next batch is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogOrder {
    next_offset: Offset,
    last_epoch: Option<LeaderEpoch>,
}

impl LogOrder {
    /// Creates a checker for a log whose end offset is `next_offset` and whose last leader epoch is
    /// `last_epoch`.
    pub const fn new(next_offset: Offset, last_epoch: Option<LeaderEpoch>) -> Self {
        Self {
            next_offset,
            last_epoch,
        }
    }

    /// The lowest base offset that the next batch may have.
    pub const fn next_offset(&self) -> Offset {
        self.next_offset
    }

    /// The latest leader epoch in the log so far, or `None` if no batch has had a leader epoch.
    pub(crate) const fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.last_epoch
    }

    /// Checks the next batch of the log, and advances past it.
    ///
    /// # Errors
    /// See [`CheckError`]. After an error, `self` is unchanged.
    pub fn check(&mut self, batch: &BatchView<'_>) -> Result<(), CheckError> {
        let header = batch.header();
        let base = header.base_offset();
        let computed = batch.computed_crc();
        if header.crc() != computed {
            return Err(CheckError::Crc {
                base,
                claimed: header.crc(),
                computed,
            });
        }
        let count = header.record_count();
        let last_offset_delta = header.last_offset_delta();
        let is_last_representable = header.last_offset() < Offset::MAX;
        if count < 0 || last_offset_delta < 0 || !is_last_representable {
            return Err(CheckError::Header {
                base,
                count,
                last_offset_delta,
            });
        }
        if i64::from(count) > i64::from(last_offset_delta) + 1 {
            return Err(CheckError::Header {
                base,
                count,
                last_offset_delta,
            });
        }
        if base < self.next_offset {
            return Err(CheckError::Offset {
                expected: self.next_offset,
                found: base,
            });
        }
        let found = header.leader_epoch();
        match self.last_epoch {
            Some(last) if found < Some(last) => {
                return Err(CheckError::Epoch { base, last, found });
            }
            _ => {}
        }
        *self = Self {
            next_offset: header.next_offset(),
            last_epoch: found,
        };
        Ok(())
    }
}
