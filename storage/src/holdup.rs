//! What holds up the retention or the compaction of a directory's logs just now.
//!
//! - The writer, retention and the cleaner note a holdup when they meet it, and take it back when it is over. Reading the list
//!   therefore visits no other log, and never waits for the disk.
//! - Most holdups are ordinary and end by themselves. The reader decides which ones have lasted too long.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use crate::ids::{Offset, ProducerId};
use crate::journal::LogKey;
use crate::log::LogShared;
use crate::time::{MonoMillis, WallMillis};

/// By default, a timestamp may be this far ahead (`message.timestamp.after.max.ms`).
const USUAL_LEAD: Duration = Duration::from_hours(1);

/// Something that a log's retention or compaction waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Holdup {
    /// The log's oldest open transaction.
    Transaction {
        /// Who began it.
        producer: ProducerId,
        /// Its first record.
        first_offset: Offset,
        /// When it became the oldest, or when the log was opened. Its timestamps say nothing, because clients choose them.
        since: MonoMillis,
    },
    /// The first segment is too young for `retention.ms`.
    RetentionTimestamp(Postdated),
    /// The next segment to clean is too young for `min.compaction.lag.ms`.
    CompactionTimestamp(Postdated),
    /// A round of compaction is under way.
    Round {
        /// When it last read or wrote anything.
        advanced_at: MonoMillis,
    },
    /// The log is due, and its rounds have failed.
    Failures {
        /// When the first of them failed.
        first_at: MonoMillis,
        /// When the last of them failed.
        last_at: MonoMillis,
        /// How many failed.
        count: u32,
        /// Why the last one failed.
        reason: String,
    },
    /// R10: expired tombstones or markers stay, because another replica has not cleaned past them.
    Deletes {
        /// When the first of them expired.
        horizon: WallMillis,
        /// `delete.retention.ms`.
        delete_retention: Duration,
    },
}

/// A segment with a timestamp in the future.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Postdated {
    /// Its highest timestamp.
    pub timestamp: WallMillis,
    /// The offset after its last record.
    pub end: Offset,
    /// How long the segment has to wait after that timestamp.
    pub wait: Duration,
}

impl Postdated {
    /// Whether the timestamp makes the segment wait more than twice as long as configured, and is no ordinary difference of clocks.
    pub fn is_far_ahead(&self, now: WallMillis) -> bool {
        self.timestamp > now.saturating_add(self.wait).saturating_add(USUAL_LEAD)
    }
}

/// A log has at most one holdup of each kind.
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

/// The holdups of one directory.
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

    /// The cleaner may be late. Nobody would take back what it notes about a log that is closed or no longer compacted.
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
