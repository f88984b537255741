//! The special rules of tiered storage for a topic that a mirror writes. Pure.

use ottla_config::Tiering;
use ottla_metadata::PartitionIndex;
use ottla_metadata::mirror::{MirroredTopic, NO_MIRROR, Phase};
use ottla_storage::LeaderEpoch;

/// Whether a log that ends at `end`, in `last_epoch`, has records that the topic's reversal
/// discards.
pub(super) fn is_reversed(
    state: &MirroredTopic,
    index: PartitionIndex,
    end: i64,
    last_epoch: Option<LeaderEpoch>,
) -> bool {
    let Some((reversal, epoch)) = state.reversal.as_ref().zip(last_epoch) else {
        return false;
    };
    // A partition that was added after the promotion begins in leader epoch 0, and the mirror never
    // truncates it.
    let Some(shared_end) = reversal.shared_ends.get(index.position()) else {
        return false;
    };
    epoch.get() < reversal.first_epoch && end > *shared_end
}

/// The settings that apply to a partition of the topic, or `None` while nothing may change in
/// either tier.
pub(super) fn restricted(
    tiering: Tiering,
    state: &MirroredTopic,
    awaits_cut: bool,
) -> Option<Tiering> {
    match state.phase {
        Phase::Frozen(_) => None,
        Phase::Following if state.mirror != NO_MIRROR => Some(Tiering {
            // Retention is off, because the log start follows the source's log start.
            retention: None,
            retention_size: None,
            // Even the records that both clusters share wait for the truncation, because it may
            // remove the markers of their transactions.
            is_copying: tiering.is_copying && !awaits_cut,
            ..tiering
        }),
        _ => Some(tiering),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::mirror::Reversal;

    #[test]
    fn t4_a_reversed_log_is_uploaded_only_after_its_cut() {
        let tiering = Tiering {
            retention: None,
            retention_size: None,
            local_retention: None,
            local_retention_size: None,
            is_copying: true,
            copy_lag: None,
            copy_lag_size: None,
        };
        let uploads = |phase, end, epoch| {
            let state = MirroredTopic {
                mirror: "m".to_owned(),
                source_id: [1; 16],
                phase,
                complete_at: 0,
                stops: Vec::new(),
                reversal: Some(Reversal {
                    shared_ends: vec![10],
                    first_epoch: 100,
                    own_ends: vec![15],
                }),
            };
            let awaits_cut = is_reversed(
                &state,
                PartitionIndex::default(),
                end,
                LeaderEpoch::from_wire(epoch),
            );
            restricted(tiering, &state, awaits_cut).map(|it| it.is_copying)
        };
        assert_eq!(uploads(Phase::Frozen(0), 10, 3), None);
        assert_eq!(uploads(Phase::Following, 15, 3), Some(false));
        assert_eq!(uploads(Phase::Following, 10, 3), Some(true));
        assert_eq!(uploads(Phase::Following, 15, 100), Some(true));
    }

    /// A partition that was added after a reversal must not wait for a truncation, or it would
    /// never be uploaded.
    #[test]
    fn t4_a_reversal_takes_back_only_records_of_the_partitions_that_existed() {
        let state = MirroredTopic {
            mirror: "m".to_owned(),
            source_id: [1; 16],
            phase: Phase::Following,
            complete_at: 0,
            stops: Vec::new(),
            reversal: Some(Reversal {
                shared_ends: vec![10],
                first_epoch: 100,
                own_ends: vec![15, 0],
            }),
        };
        for (position, end, expected) in
            [(0, 11, true), (0, 10, false), (1, 5, false), (2, 5, false)]
        {
            let index = PartitionIndex::from_position(position).unwrap();
            let found = is_reversed(&state, index, end, Some(LeaderEpoch::ZERO));
            assert_eq!(found, expected, "{index} {end}");
        }
    }
}
