//! Tracks *holdups*, the conditions that currently delay retention or compaction of the logs in a data directory.
//!
//! - The writer, retention and the cleaner record a holdup when they encounter it, and clear it when it is over. Listing the holdups
//!   therefore needs no scan of the logs and no disk I/O.
//! - Most holdups are normal and end by themselves. The caller that lists them decides which have lasted too long.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use crate::ids::{Offset, ProducerId};
use crate::journal::LogKey;
use crate::log::LogShared;
use crate::time::{MonoMillis, WallMillis};

/// How far a record's timestamp may be ahead of the broker's clock under the default of `message.timestamp.after.max.ms`.
const DEFAULT_TIMESTAMP_AFTER_MAX: Duration = Duration::from_hours(1);

/// Something that a log's retention or compaction waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holdup {
    /// The log's oldest open transaction.
    Transaction {
        /// The transaction's producer.
        producer: ProducerId,
        /// The offset of the transaction's first record.
        first_offset: Offset,
        /// When the transaction became the oldest, or when the log was opened. Record timestamps are not used, because clients choose them.
        since: MonoMillis,
    },
    /// A timestamp in the future keeps `retention.ms` from expiring the first segment.
    RetentionTimestamp(Postdated),
    /// The next segment to compact has a timestamp in the future, so it does not reach the age that `min.compaction.lag.ms` requires.
    CompactionTimestamp(Postdated),
    /// A round of compaction is under way.
    Round {
        /// When the round last read or wrote anything.
        advanced_at: MonoMillis,
    },
    /// The log is due for compaction, but its latest rounds have failed.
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
    /// Invariant R10: expired tombstones or markers cannot be removed yet, because another replica has not been compacted beyond them.
    Deletes {
        /// When the earliest tombstone or marker expired.
        horizon: WallMillis,
        /// `delete.retention.ms`.
        delete_retention: Duration,
    },
}

/// A segment with a timestamp in the future.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Postdated {
    /// The segment's highest timestamp.
    pub timestamp: WallMillis,
    /// The offset after the segment's last record.
    pub end: Offset,
    /// The configured delay that counts from `timestamp`, such as `retention.ms` or `min.compaction.lag.ms`.
    pub wait: Duration,
}

impl Postdated {
    /// Whether the timestamp is so far ahead that it more than doubles the configured wait, even after allowing for normal clock skew.
    pub fn is_far_ahead(&self, now: WallMillis) -> bool {
        self.timestamp
            > now
                .saturating_add(self.wait)
                .saturating_add(DEFAULT_TIMESTAMP_AFTER_MAX)
    }
}

/// The kind of a `Holdup`, that is, of a delay of retention or compaction. A log has at most one holdup of each kind.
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
    pub(crate) const OF_CLEANER: [Self; 4] = [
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
        self.forget(key, &Kind::OF_CLEANER);
    }
}

impl LogShared {
    pub(crate) fn set_holdup(&self, kind: Kind, holdup: Option<Holdup>) {
        self.update_holdup(kind, |_| holdup);
    }

    /// Replaces the log's holdup of this kind with the result of `change`. Does nothing if the log is closed, or if the holdup is about
    /// compaction and the log is no longer compacted. The cleaner may still report holdups for such logs, and nothing would ever clear
    /// them.
    pub(crate) fn update_holdup(
        &self,
        kind: Kind,
        change: impl FnOnce(Option<Holdup>) -> Option<Holdup>,
    ) {
        self.directory.holdups.update(self.key, kind, |known| {
            let is_unwatched =
                Kind::OF_CLEANER.contains(&kind) && !self.config().compaction.is_enabled;
            if self.is_closed() || is_unwatched {
                return known;
            }
            change(known)
        });
    }
}
