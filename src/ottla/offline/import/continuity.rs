//! Looks for lost records and for damage to the two fields that a batch's CRC does not cover: its
//! base offset and its leader epoch. Pure.
//!
//! Kafka would serve such a log. Imported, it would count as intact, and could win the first
//! election against a complete replica.

use std::ops::Range;

use ottla_storage::batch::BatchHeader;
use ottla_storage::import::{ImportedLog, KafkaLog};
use ottla_storage::{LeaderEpoch, Offset};

const WAY_OUT: &str = "Let Kafka copy this replica again from another node, or restore its files";

/// What the batches of one log have shown.
#[derive(Default)]
pub(super) struct Continuity {
    end: Option<Offset>,
    last_epoch: Option<LeaderEpoch>,
    last_gap: Option<Range<Offset>>,
}

impl Continuity {
    pub(super) fn add(&mut self, header: &BatchHeader) {
        if let Some(end) = self.end.filter(|end| *end < header.base_offset()) {
            self.last_gap = Some(end..header.base_offset());
        }
        (self.end, self.last_epoch) = (Some(header.next_offset()), header.leader_epoch());
    }

    /// The reason to refuse the log, if there is one. `listed_epoch` is the latest one in its
    /// checkpoint.
    pub(super) fn obstacle(
        self,
        log: &KafkaLog,
        imported: &ImportedLog,
        listed_epoch: Option<LeaderEpoch>,
        may_have_gaps: bool,
    ) -> Option<String> {
        // A wrong field in any other batch puts the next one out of order. After a clean stop, the
        // checkpoints confirm the last one.
        if log.is_clean {
            let is_beyond =
                log.recovery_point > Offset::ZERO && self.end > Some(log.recovery_point);
            let has_wrong_offset = is_beyond && self.last_gap.is_some();
            let has_wrong_epoch = listed_epoch.is_some() && listed_epoch < self.last_epoch;
            if has_wrong_offset || has_wrong_epoch {
                return Some(format!(
                    "the offset or the leader epoch of its last batch contradicts Kafka's checkpoints. {WAY_OUT}"
                ));
            }
        }
        let mut gaps = self.last_gap.iter().chain(&imported.first_gap);
        let gap = gaps.find(|gap| !may_have_gaps && gap.end > log.log_start)?;
        Some(format!(
            "the offsets {} to {} are missing, although the topic is not compacted. {WAY_OUT}. If \
             the topic was once compacted, add --allow-gaps",
            gap.start,
            gap.end.saturating_sub(1)
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::offline::fixtures::TOPIC;

    /// A log that starts at offset 10, and was synced up to 30.
    fn log(is_clean: bool) -> KafkaLog {
        KafkaLog {
            dir: "t-0".into(),
            topic: "t".to_owned(),
            id: TOPIC.log_id(),
            log_start: 10.into(),
            high_watermark: 30.into(),
            recovery_point: 30.into(),
            is_clean,
        }
    }

    fn gap_to(end: u32) -> Range<Offset> {
        Offset::from(5_u32)..end.into()
    }

    #[test]
    fn a_gap_in_the_retained_records_needs_compaction() {
        for (in_segment, between_segments, may_have_gaps, is_refused) in [
            (None, None, false, false),
            (Some(10), None, false, false),
            (Some(11), None, false, true),
            (None, Some(11), false, true),
            (Some(11), Some(11), true, false),
        ] {
            let continuity = Continuity {
                last_gap: in_segment.map(gap_to),
                ..Continuity::default()
            };
            let imported = ImportedLog {
                first_gap: between_segments.map(gap_to),
                ..ImportedLog::default()
            };
            let obstacle = continuity.obstacle(&log(true), &imported, None, may_have_gaps);
            assert_eq!(
                obstacle.is_some(),
                is_refused,
                "{in_segment:?} {between_segments:?}"
            );
        }
    }

    #[test]
    fn after_a_clean_stop_the_last_batch_agrees_with_the_checkpoints() {
        for (is_clean, end, gap_end, listed_epoch, is_refused) in [
            (true, 30_u32, Some(20), Some(3_u16), false),
            (true, 31, Some(20), Some(3), true),
            (true, 31, None, Some(3), false),
            (true, 30, None, Some(2), true),
            (true, 30, None, None, false),
            (false, 31, Some(20), Some(2), false),
        ] {
            let continuity = Continuity {
                end: Some(end.into()),
                last_epoch: Some(3.into()),
                last_gap: gap_end.map(gap_to),
            };
            let listed = listed_epoch.map(LeaderEpoch::from);
            let obstacle =
                continuity.obstacle(&log(is_clean), &ImportedLog::default(), listed, true);
            assert_eq!(
                obstacle.is_some(),
                is_refused,
                "{is_clean} {end} {listed:?}"
            );
        }
    }
}
