//! The model of a data directory and of the log in it. A record is only its number.

use std::hash::{Hash, Hasher};

use ottla::metadata::BrokerEpoch;
use ottla::replica::core::effect::LogBounds;
use ottla::replica::core::home::StoredLog;
use ottla_storage::epoch_cache::{EpochCache, EpochEntry};
use ottla_storage::{DirectoryId, LeaderEpoch, Offset};

use crate::sim::log_content::{offset, raw};

/// A set of records, with a bit for each.
pub(super) type Records = u32;

#[derive(Clone, Debug, Hash)]
pub(super) struct Disk {
    pub(super) id: DirectoryId,
    /// `None` until the log's first record.
    pub(super) log: Option<Log>,
    /// The records in files that were set aside.
    pub(super) aside: Records,
    /// The records that were ever written here.
    pub(super) written: Records,
    /// The marker of a clean stop.
    pub(super) clean_epoch: Option<BrokerEpoch>,
}

impl Disk {
    pub(super) fn empty(number: u128) -> Self {
        let id = uuid::Builder::from_random_bytes(number.to_be_bytes()).into_uuid();
        Self {
            id: DirectoryId::new(id),
            log: None,
            aside: 0,
            written: 0,
            clean_epoch: None,
        }
    }

    /// A new disk that replaces this one.
    pub(super) fn successor(&self) -> Self {
        Self::empty(self.id.uuid().as_u128() + 1)
    }

    pub(super) fn append(&mut self, record: Records, epoch: LeaderEpoch) {
        let log = self.log.get_or_insert_default();
        log.epochs.assign(epoch, log.end());
        log.records.push((record, epoch));
        self.written |= record;
    }

    /// The records that an operator can read here.
    pub(super) fn kept(&self) -> Records {
        self.aside | self.log.as_ref().map_or(0, Log::contents)
    }

    pub(super) fn stored_log(&self) -> Option<StoredLog> {
        self.log.as_ref().map(|log| StoredLog {
            last_epoch: log.last_epoch(),
            log_end: log.end(),
            is_dirty: false,
        })
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    pub(super) records: Vec<(Records, LeaderEpoch)>,
    pub(super) epochs: EpochCache,
    /// The high watermark at the last clean stop.
    pub(super) stored_high_watermark: Offset,
}

impl Hash for Log {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (
            &self.records,
            self.stored_high_watermark,
            self.epochs.entries().len(),
        )
            .hash(state);
        for entry in self.epochs.entries() {
            (entry.epoch, entry.start).hash(state);
        }
    }
}

impl Log {
    pub(super) fn end(&self) -> Offset {
        offset(self.records.len() as u64)
    }

    pub(super) fn last_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest().map(|entry| entry.epoch)
    }

    /// Every record counts as synced, because no history has a power failure.
    pub(super) fn bounds(&self) -> LogBounds {
        LogBounds {
            end: self.end(),
            flushed_end: self.end(),
            ..LogBounds::default()
        }
    }

    pub(super) fn contents(&self) -> Records {
        self.records.iter().map(|(record, _)| record).sum()
    }

    pub(super) fn records_from(&self, start: Offset) -> &[(Records, LeaderEpoch)] {
        let start = usize::try_from(raw(start)).unwrap_or(usize::MAX);
        self.records.get(start..).unwrap_or_default()
    }

    /// Returns the records that were removed.
    pub(super) fn truncate(&mut self, to: Offset) -> Records {
        let before = self.contents();
        self.records
            .truncate(self.records.len() - self.records_from(to).len());
        self.epochs.truncate_from_end(to);
        before & !self.contents()
    }

    /// A recovered log knows only the epochs that have records.
    pub(super) fn recover(&mut self) {
        let entries = self
            .records
            .iter()
            .zip(0..)
            .map(|((_, epoch), start)| EpochEntry {
                epoch: *epoch,
                start: offset(start),
            });
        self.epochs = EpochCache::from_entries(entries);
    }
}
