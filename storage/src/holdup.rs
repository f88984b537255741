//! Tracks *cleanup delays*, the conditions that currently delay retention or compaction of the logs
//! in a data directory.
//!
//! - A cleanup delay is recorded by the code that encounters it, such as the cleaner. Listing the
//!   cleanup delays therefore needs no scan of the logs and no disk I/O.
//! - Most cleanup delays are normal and end by themselves. The code that reads the list decides
//!   which cleanup delays have lasted too long.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use crate::ids::{Offset, ProducerId};
use crate::journal::LogKey;
use crate::log::LogShared;
use crate::time::{MonoMillis, WallMillis};

/// The default of `message.timestamp.after.max.ms`, which limits how far a record's timestamp may
/// be ahead of the broker's clock.
const DEFAULT_FUTURE_TIMESTAMP_TOLERANCE: Duration = Duration::from_hours(1);

/// A condition that delays the retention or compaction of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holdup {
    /// The log has an open transaction. The fields describe the oldest open transaction.
    Transaction {
        /// The transaction's producer.
        producer: ProducerId,
        /// The offset of the transaction's first record.
        first_offset: Offset,
        /// When this transaction became the log's oldest open transaction, or when the log was
        /// opened if that is later. Record timestamps are not used, because clients choose them.
        since: MonoMillis,
    },
    /// The log's first segment has a timestamp far in the future, which delays its deletion under
    /// `retention.ms`.
    RetentionTimestamp(Postdated),
    /// The next segment to compact has a timestamp far in the future, which delays its compaction
    /// under `min.compaction.lag.ms`.
    CompactionTimestamp(Postdated),
    /// The cleaner is compacting the log now.
    Round {
        /// When the cleaner last made progress on this log, by starting the compaction or by
        /// reading or writing.
        advanced_at: MonoMillis,
    },
    /// The log needs compaction, but the latest attempts have failed.
    Failures {
        /// The time of the first failure.
        first_at: MonoMillis,
        /// The time of the latest failure.
        last_at: MonoMillis,
        /// The number of consecutive failures.
        count: u32,
        /// The error of the latest failure.
        reason: String,
    },
    /// Expired tombstones or transaction markers cannot be removed yet. All replicas must first
    /// compact past those records (invariant R10).
    Deletes {
        /// When the earliest tombstone or marker expired.
        horizon: WallMillis,
        /// The topic's `delete.retention.ms`.
        delete_retention: Duration,
    },
}

/// A segment whose timestamp may be in the future, which would delay its deletion or compaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Postdated {
    /// The segment's highest timestamp, or its file's modification time if no record has a
    /// timestamp.
    pub timestamp: WallMillis,
    /// The offset after the segment's last record.
    pub end: Offset,
    /// How long after `timestamp` the segment may be deleted (`retention.ms`) or compacted
    /// (`min.compaction.lag.ms`).
    pub wait: Duration,
}

impl Postdated {
    /// Whether the timestamp lies more than `wait` in the future, beyond one hour of tolerance for
    /// clock skew. Because `wait` starts only at the timestamp, such a segment waits more than
    /// twice as long as configured for its deletion or compaction.
    pub fn is_far_ahead(&self, now: WallMillis) -> bool {
        self.timestamp
            > now
                .saturating_add(self.wait)
                .saturating_add(DEFAULT_FUTURE_TIMESTAMP_TOLERANCE)
    }
}

/// The reasons why retention or compaction can be delayed. These are the variants of `Holdup`
/// without their data. A log has at most one `Holdup` of each kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum CleanupDelayKind {
    Transaction,
    RetentionTimestamp,
    CompactionTimestamp,
    Round,
    Failures,
    Deletes,
}

impl CleanupDelayKind {
    pub(crate) const COMPACTION_KINDS: [Self; 4] = [
        Self::CompactionTimestamp,
        Self::Round,
        Self::Failures,
        Self::Deletes,
    ];
}

/// The conditions that currently delay retention or compaction, for all logs of one data directory.
#[derive(Debug, Default)]
pub(crate) struct CleanupDelaysByLog(Mutex<BTreeMap<(LogKey, CleanupDelayKind), Holdup>>);

impl CleanupDelaysByLog {
    pub(crate) fn all(&self) -> Vec<(LogKey, Holdup)> {
        let all = self.0.lock();
        all.iter()
            .map(|((key, _), holdup)| (*key, holdup.clone()))
            .collect()
    }

    pub(crate) fn update(
        &self,
        key: LogKey,
        kind: CleanupDelayKind,
        change: impl FnOnce(Option<Holdup>) -> Option<Holdup>,
    ) {
        let mut all = self.0.lock();
        if let Some(holdup) = change(all.remove(&(key, kind))) {
            all.insert((key, kind), holdup);
        }
    }

    pub(crate) fn remove(&self, key: LogKey, kinds: &[CleanupDelayKind]) {
        let mut all = self.0.lock();
        for kind in kinds {
            all.remove(&(key, *kind));
        }
    }

    pub(crate) fn remove_log(&self, key: LogKey) {
        self.remove(
            key,
            &[
                CleanupDelayKind::Transaction,
                CleanupDelayKind::RetentionTimestamp,
            ],
        );
        self.remove(key, &CleanupDelayKind::COMPACTION_KINDS);
    }
}

impl LogShared {
    pub(crate) fn set_cleanup_delay_reason(&self, kind: CleanupDelayKind, holdup: Option<Holdup>) {
        self.update_cleanup_delay_reason(kind, |_| holdup);
    }

    /// Updates the recorded reason (`Holdup`) why this log's retention or compaction is delayed.
    /// `change` maps the current reason of this `kind` to the new one.
    ///
    /// Does nothing if the log is closed, or if the reason is about compaction and compaction is
    /// disabled. Such a late update could leave a reason that is never cleared.
    pub(crate) fn update_cleanup_delay_reason(
        &self,
        kind: CleanupDelayKind,
        change: impl FnOnce(Option<Holdup>) -> Option<Holdup>,
    ) {
        self.directory
            .cleanup_delays
            .update(self.key, kind, |known| {
                let is_unwatched = CleanupDelayKind::COMPACTION_KINDS.contains(&kind)
                    && !self.config().compaction.is_enabled;
                if self.is_closed() || is_unwatched {
                    return known;
                }
                change(known)
            });
    }
}
