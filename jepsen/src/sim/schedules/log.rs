//! The log of the partition on one leader.

use std::collections::BTreeMap;

use ottla_schedule::LogEnds;
use ottla_storage::Offset;
use ottla_storage::time::WallMillis;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Content {
    /// A record, by its number in the ledger.
    Record {
        id: usize,
        transaction: Option<usize>,
    },
    Marker {
        transaction: usize,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Slot {
    pub(super) epoch: usize,
    pub(super) appended: WallMillis,
    pub(super) content: Content,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// From offset 0 on, including those that have been trimmed.
    pub(super) slots: Vec<Slot>,
    pub(super) start: usize,
    /// It lags behind `replicated` after an election.
    pub(super) high_watermark: usize,
    /// Every in-sync replica has the slots below this.
    pub(super) replicated: usize,
}

pub(super) fn offset(position: usize) -> Offset {
    Offset::ZERO.saturating_add(position as u64)
}

pub(super) fn position(offset: Offset) -> usize {
    usize::try_from(offset.get()).unwrap_or(usize::MAX)
}

impl Log {
    /// The first offset of each transaction that has no marker below `end`.
    pub(super) fn open_transactions(&self, end: usize) -> BTreeMap<usize, usize> {
        let mut open = BTreeMap::new();
        for (position, slot) in self.slots[..end].iter().enumerate() {
            match slot.content {
                Content::Record {
                    transaction: Some(transaction),
                    ..
                } => {
                    open.entry(transaction).or_insert(position);
                }
                Content::Record { .. } => {}
                Content::Marker { transaction } => {
                    open.remove(&transaction);
                }
            }
        }
        open
    }

    pub(super) fn last_stable(&self) -> usize {
        let open = self.open_transactions(self.high_watermark).into_values();
        open.min().unwrap_or(self.high_watermark).max(self.start)
    }

    pub(super) fn ends(&self) -> LogEnds {
        LogEnds {
            last_stable: offset(self.last_stable()),
            high_watermark: offset(self.high_watermark),
            end: offset(self.slots.len()),
        }
    }

    /// Where the first later epoch begins, or else the end of the log.
    pub(super) fn end_of_epoch(&self, epoch: usize) -> usize {
        self.slots.partition_point(|it| it.epoch <= epoch)
    }

    pub(super) fn record_at(&self, position: usize) -> Option<usize> {
        match self.slots.get(position)?.content {
            Content::Record { id, .. } => Some(id),
            Content::Marker { .. } => None,
        }
    }
}
