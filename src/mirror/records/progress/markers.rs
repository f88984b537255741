//! Decides whether the source's cleaner can have removed the marker of a transaction that is open
//! in the copy. Pure.
//!
//! The cleaners of Kafka and ottla remove a marker only `delete.retention.ms` after they have
//! removed the last batch of its transaction. Each replica cleans independently, so a batch that
//! one leader has sent may already be gone from the next leader's log.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_storage::batch::{BatchHeader, Batches};
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, Offset, ProducerId};

/// When the source was last seen to have a batch of each open transaction.
#[derive(Debug, Default)]
pub(crate) struct Witnesses {
    source_epoch: Option<LeaderEpoch>,
    batches: BTreeMap<ProducerId, (Offset, WallMillis)>,
}

impl Witnesses {
    /// Notes that the leader in `source_epoch` had these records at the time `at` or later.
    pub(crate) fn note(&mut self, source_epoch: LeaderEpoch, at: WallMillis, records: &[u8]) {
        if self.source_epoch.replace(source_epoch) != Some(source_epoch) {
            self.batches.clear();
        }
        for header in headers(records).filter(|it| it.attributes().is_transactional()) {
            match header.producer_id() {
                Some(id) if header.attributes().is_control() => self.batches.remove(&id),
                Some(id) => self.batches.insert(id, (header.base_offset(), at)),
                None => None,
            };
        }
    }

    /// Returns when the leader in `source_epoch` was last known to have a batch of the producer
    /// within `offsets`.
    pub(crate) fn seen_at(
        &self,
        source_epoch: LeaderEpoch,
        producer: ProducerId,
        offsets: &Range<Offset>,
    ) -> Option<WallMillis> {
        let (offset, at) = self.batches.get(&producer)?;
        (self.source_epoch == Some(source_epoch) && offsets.contains(offset)).then_some(*at)
    }
}

pub(crate) fn headers(records: &[u8]) -> impl Iterator<Item = BatchHeader> {
    Batches::new(records)
        .map_while(Result::ok)
        .map(|it| *it.header())
}

/// Whether the `records` that follow the offset `end` have a gap in which a marker could have been,
/// before the producer's next marker. A marker is a batch of its own, so it cannot have been within
/// the offsets of a batch that still has records. If `producer` is `None`, every gap counts.
pub(crate) fn may_lack_marker(
    records: &[u8],
    mut end: Offset,
    producer: Option<ProducerId>,
) -> bool {
    for header in headers(records) {
        if header.base_offset() > end || header.record_count() == 0 {
            return true;
        }
        if header.attributes().is_control() && header.producer_id() == producer {
            break;
        }
        end = header.next_offset();
    }
    false
}
