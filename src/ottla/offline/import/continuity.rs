//! Looks for lost records and for damage to the two fields that a batch's CRC does not cover: its base offset and its leader epoch.
//!
//! Kafka would serve such a log. Imported, it would count as intact, and could win the first election against a complete replica.

use std::ops::Range;

use ottla_storage::batch::BatchHeader;
use ottla_storage::checkpoint::{LEADER_EPOCH_FILE, decode_epochs};
use ottla_storage::import::{ImportedLog, KafkaLog};
use ottla_storage::{LeaderEpoch, Offset};

use super::source::read_text;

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

    /// The reason to refuse the log, if there is one.
    pub(super) fn obstacle(
        self,
        log: &KafkaLog,
        imported: &ImportedLog,
        may_have_gaps: bool,
    ) -> Option<String> {
        // A wrong field in any other batch puts the next one out of order. After a clean stop, the checkpoints confirm the last one.
        if log.is_clean {
            let is_beyond =
                log.recovery_point > Offset::ZERO && self.end > Some(log.recovery_point);
            let listed = read_text(&log.dir.join(LEADER_EPOCH_FILE)).ok().flatten();
            let latest = listed.and_then(|bytes| decode_epochs(&bytes).ok()?.latest());
            if (is_beyond && self.last_gap.is_some())
                || latest.is_some_and(|it| Some(it.epoch) < self.last_epoch)
            {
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
