//! The copy that backups keep of a partition's local records. Each backup extends the copy of the one before, where that is safe.

use std::ops::Range;
use std::time::Duration;

use ottla_metadata::remote::RemoteLog;
use ottla_storage::time::WallMillis;

use crate::name::Directory;
use crate::upload::Source;
use crate::{Bucket, Result};

/// A compacted log's copy may be this much larger than twice the log, so that small logs are not uploaded again and again.
const SLACK_BYTES: u64 = 1 << 20;

/// A copy, and how far it has come.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    pub log: RemoteLog,
    /// A time at which no record that the copy lacks had yet superseded one that it has.
    pub as_of: WallMillis,
}

/// The records that a copy should hold.
#[derive(Clone, Debug)]
pub struct Wanted {
    pub offsets: Range<i64>,
    /// When the log was in the state that the source shows.
    pub seen_at: WallMillis,
    /// For a compacted log: its size, and `delete.retention.ms`.
    pub compaction: Option<(u64, Duration)>,
}

impl Progress {
    /// The part of an earlier copy on which the wanted one can build.
    pub fn towards(earlier: Option<Self>, wanted: &Wanted, source: &dyn Source) -> Self {
        let Range { start, end } = wanted.offsets;
        let is_usable = |Self { log, as_of }: &Self| {
            // An unclean election may have replaced the records.
            let is_prefix = (log.start..log.end).contains(&start)
                && log.end <= end
                && source.epoch_at(log.end - 1) == log.last_epoch;
            is_prefix
                && wanted.compaction.is_none_or(|(bytes, delete_retention)| {
                    // The cleaner may have dropped a tombstone or a marker that the copy needs. Half the time allows for clocks that differ.
                    let may_miss_deletes = log.end < end
                        && as_of.saturating_add(delete_retention / 2) <= wanted.seen_at;
                    !may_miss_deletes && log.bytes <= 2 * bytes + SLACK_BYTES
                })
        };
        match earlier.filter(is_usable) {
            Some(earlier) => Self {
                log: earlier.log.starting_at(start),
                ..earlier
            },
            None => Self {
                log: RemoteLog::empty_at(start),
                as_of: wanted.seen_at,
            },
        }
    }

    /// Uploads the next chunks, and returns whether the copy is complete.
    pub async fn step(
        &mut self,
        bucket: &Bucket,
        place: (Directory, u64),
        wanted: &Wanted,
        source: &dyn Source,
    ) -> Result<bool> {
        if self.log.end < wanted.offsets.end {
            self.log = bucket
                .extend(place, &self.log, source, wanted.offsets.end)
                .await?;
        } else if self.log.oldest.end <= self.log.start {
            self.log = bucket.measured(place.0, self.log).await?;
        }
        let is_complete = self.log.end >= wanted.offsets.end;
        if is_complete {
            self.as_of = wanted.seen_at;
        }
        Ok(is_complete)
    }
}
