//! Tracks *holdups*, the conditions that currently delay retention or compaction of the logs in a data directory.
//!
//! - A log's writer, retention and the cleaner each record the holdups that they encounter, and clear the holdups that have ended. Listing
//!   the holdups therefore needs no scan of the logs and no disk I/O.
//! - Most holdups are normal and end by themselves. The code that reads the list decides which holdups have lasted too long.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use crate::ids::{Offset, ProducerId};
use crate::journal::LogKey;
use crate::log::LogShared;
use crate::time::{MonoMillis, WallMillis};

/// The default of `message.timestamp.after.max.ms`, which limits how far a record's timestamp may be ahead of the broker's clock.
const DEFAULT_TIMESTAMP_AFTER_MAX: Duration = Duration::from_hours(1);

/// A condition that delays the retention or compaction of a log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holdup {
    /// The log has an open transaction. The fields describe the oldest open transaction.
    Transaction {
        /// The transaction's producer.
        producer: ProducerId,
        /// The offset of the transaction's first record.
        first_offset: Offset,
        /// When this transaction became the log's oldest open transaction, or when the log was opened if that is later. Record timestamps
        /// are not used, because clients choose them.
        since: MonoMillis,
    },
    /// The log's first segment has a timestamp in the future, so the segment does not reach the age that `retention.ms` requires.
    RetentionTimestamp(Postdated),
    /// The next segment to compact has a timestamp in the future, so it does not reach the age that `min.compaction.lag.ms` requires.
    CompactionTimestamp(Postdated),
    /// The cleaner is compacting the log now.
    Round {
        /// When the cleaner last made progress on this log, by starting the compaction or by reading or writing.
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
    /// Expired tombstones or transaction markers must stay, because some replica is not known to be compacted beyond them (invariant R10).
    Deletes {
        /// When the earliest tombstone or marker expired.
        horizon: WallMillis,
        /// The topic's `delete.retention.ms`.
        delete_retention: Duration,
    },
}

/// A segment whose timestamp may be in the future. `is_far_ahead` tells whether the timestamp causes a notable delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Postdated {
    /// The segment's highest timestamp, or its file's modification time if no record has a timestamp.
    pub timestamp: WallMillis,
    /// The offset after the segment's last record.
    pub end: Offset,
    /// How long after `timestamp` the segment may be deleted (`retention.ms`) or compacted (`min.compaction.lag.ms`).
    pub wait: Duration,
}

impl Postdated {
    /// Whether the timestamp is ahead of `now` by more than `wait` plus one hour for clock skew. The segment then waits more than twice as
    /// long as configured.
    pub fn is_far_ahead(&self, now: WallMillis) -> bool {
        self.timestamp
            > now
                .saturating_add(self.wait)
                .saturating_add(DEFAULT_TIMESTAMP_AFTER_MAX)
    }
}

/// The variants of `Holdup` without their data. Each kind is a reason for delayed retention or compaction, and a log has it at most once.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Transaction,
    RetentionTimestamp,
    CompactionTimestamp,
    Round,
    Failures,
    Deletes,
}

impl Kind {
    pub(crate) const COMPACTION_KINDS: [Self; 4] = [
        Self::CompactionTimestamp,
        Self::Round,
        Self::Failures,
        Self::Deletes,
    ];
}

/// The conditions that currently delay retention or compaction, for all logs of one data directory.
#[derive(Debug, Default)]
pub(crate) struct Holdups(Mutex<BTreeMap<(LogKey, Kind), Holdup>>);

impl Holdups {
    pub(crate) fn all(&self) -> Vec<(LogKey, Holdup)> {
        let all = self.0.lock();
        all.iter()
            .map(|((key, _), holdup)| (*key, holdup.clone()))
            .collect()
    }

    pub(crate) fn update(
        &self,
        key: LogKey,
        kind: Kind,
        change: impl FnOnce(Option<Holdup>) -> Option<Holdup>,
    ) {
        let mut all = self.0.lock();
        if let Some(holdup) = change(all.remove(&(key, kind))) {
            all.insert((key, kind), holdup);
        }
    }

    pub(crate) fn forget(&self, key: LogKey, kinds: &[Kind]) {
        let mut all = self.0.lock();
        for kind in kinds {
            all.remove(&(key, *kind));
        }
    }

    pub(crate) fn forget_log(&self, key: LogKey) {
        self.forget(key, &[Kind::Transaction, Kind::RetentionTimestamp]);
        self.forget(key, &Kind::COMPACTION_KINDS);
    }
}

impl LogShared {
    pub(crate) fn set_holdup(&self, kind: Kind, holdup: Option<Holdup>) {
        self.update_holdup(kind, |_| holdup);
    }

    /// Replaces the log's recorded delay (`Holdup`) of this kind with the result of `change`. Does nothing if the log is closed, or if
    /// `kind` concerns compaction and compaction is now disabled. A late report from the cleaner would otherwise never be cleared.
    pub(crate) fn update_holdup(
        &self,
        kind: Kind,
        change: impl FnOnce(Option<Holdup>) -> Option<Holdup>,
    ) {
        self.directory.holdups.update(self.key, kind, |known| {
            let is_unwatched =
                Kind::COMPACTION_KINDS.contains(&kind) && !self.config().compaction.is_enabled;
            if self.is_closed() || is_unwatched {
                return known;
            }
            change(known)
        });
    }
}
