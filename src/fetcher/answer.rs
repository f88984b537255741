//! Interprets a leader's answer about one partition for the follower.

use bytes::Bytes;
use ottla_replica::following::{Answer, LeaderState};
use ottla_storage::batch::Batches;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::messages::fetch::PartitionData;
use ottla_wire::records::Records;

/// Converts the leader's answer about a partition, which must not have an error code.
///
/// An answer that reports diverging logs also has the leader's high watermark. That value is
/// dropped, because it is not valid for the follower's log (KAFKA-14704).
pub fn said(frame: &Bytes, data: &PartitionData<'_>) -> Answer {
    if let Some((epoch, end)) = divergence_of(data) {
        return Answer::Diverged { epoch, end };
    }
    Answer::Records {
        records: frame.slice_ref(records_of(data)),
        state: state_of(data),
    }
}

/// The records of one partition in a fetch response.
pub fn records_of<'d>(data: &'d PartitionData<'_>) -> &'d [u8] {
    let records = data.records.as_ref().and_then(Records::as_slice);
    records.unwrap_or_default()
}

pub(super) fn state_of(data: &PartitionData<'_>) -> LeaderState {
    LeaderState {
        high_watermark: offset(data.high_watermark),
        log_start: offset(data.log_start_offset),
    }
}

fn divergence_of(data: &PartitionData<'_>) -> Option<(LeaderEpoch, Offset)> {
    let epoch = LeaderEpoch::from_wire(data.diverging_epoch.epoch)?;
    Some((epoch, Offset::from_wire(data.diverging_epoch.end_offset)?))
}

fn offset(raw: i64) -> Offset {
    Offset::from_wire(raw).unwrap_or_default()
}

/// The end offset of a log that ends at `end`, after `records` are appended to it.
pub(super) fn end_after(end: Offset, records: &[u8]) -> Offset {
    let last = Batches::new(records).map_while(Result::ok).last();
    last.map_or(end, |last| last.header().next_offset())
}

#[cfg(test)]
mod tests {
    use ottla_storage::batch::{BatchBuilder, NewRecord};
    use ottla_storage::time::WallMillis;

    use super::*;
    use ottla_wire::messages::fetch::EpochEndOffset;

    /// KAFKA-14704: a former leader must not take the high watermark from the answer that tells it
    /// to truncate. It would show records as committed that it is about to remove.
    #[test]
    fn an_answer_that_says_the_logs_part_brings_no_high_watermark() {
        let data = PartitionData {
            high_watermark: 20,
            log_start_offset: 5,
            diverging_epoch: EpochEndOffset {
                epoch: 2,
                end_offset: 12,
            },
            ..PartitionData::default()
        };
        let answer = said(&Bytes::new(), &data);
        assert!(
            matches!(answer, Answer::Diverged { epoch, end }
                if (epoch.get(), end.get()) == (2, 12)),
            "{answer:?}"
        );
        let together = PartitionData {
            diverging_epoch: EpochEndOffset::default(),
            ..data
        };
        let answer = said(&Bytes::new(), &together);
        assert!(
            matches!(answer, Answer::Records { state, .. }
                if state.high_watermark.get() == 20),
            "{answer:?}"
        );
    }

    /// A replica has caught up when an answer brings all of its leader's records. If the throttle
    /// still held it back, producers would wait for it.
    #[test]
    fn who_gets_the_rest_with_an_answer_has_caught_up() {
        let mut batch = BatchBuilder::new();
        for _ in 0..3 {
            let record = NewRecord {
                timestamp: WallMillis::ZERO,
                key: None,
                value: Some(b"v"),
                headers: &[],
            };
            batch.append(&record).unwrap();
        }
        let mut records = batch.build().unwrap();
        records[..8].copy_from_slice(&5_i64.to_be_bytes());
        let five = Offset::from_wire(5).unwrap();
        assert_eq!(end_after(five, &records).get(), 8);
        assert_eq!(end_after(five, &[]), five);
    }
}
