//! Computes new leader epochs (invariant M2), and detects past imports, restores and quorum
//! recoveries from an epoch's value. Pure: it uses no I/O and no clock.
//!
//! An election raises the epoch by one. After an import, a restore or a recovery of the quorum, the
//! epoch instead jumps over all values that the previous cluster may have used. A jump that would
//! overflow returns -1, and applying a record with that epoch fails.

use crate::record::{PartitionChange, Record};
use crate::{PartitionImage, PartitionIndex, RecoveryState, TopicId, TopicImage};

/// The number of epochs in an [`Era`]. An import, a restore or a quorum recovery makes leader
/// epochs jump to a multiple of this number.
pub(crate) const ERA_LENGTH: i32 = 1_000_000;
/// How far a mirrored partition's leader epoch starts above the leader epoch in the source cluster.
/// The gap keeps the two clusters' epochs apart if the source continues to hold elections after the
/// local copy has become writable.
pub const MIRROR_LEAD: i32 = 1 << 16;

/// A range of epochs. An import, a restore and a recovery of the quorum move each partition to the
/// first epoch of a later era.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Era(i32);

impl Era {
    pub(crate) const fn containing_epoch(epoch: i32) -> Self {
        Self(epoch / ERA_LENGTH)
    }

    /// Whether `epoch` is the first of its era, which is a range of `ERA_LENGTH` consecutive
    /// epochs.
    pub fn begins_at(epoch: i32) -> bool {
        Self::containing_epoch(epoch).first_epoch() == epoch
    }

    const fn plus_eras(self, count: i32) -> Self {
        Self(self.0 + count)
    }

    fn first_epoch(self) -> i32 {
        self.0.checked_mul(ERA_LENGTH).unwrap_or(-1)
    }
}

/// Returns the leader or partition epoch that replaces `epoch` after a quorum recovery.
/// `generation` is the number of this recovery.
///
/// The result must exceed any epoch in the metadata that was lost. It is therefore the first epoch
/// of a later `Era` (range of epochs):
/// - at least two eras after that of `epoch`, because the lost metadata may have used the next era;
/// - at least era `2 * generation`, because the lost metadata may also have included earlier
///   recoveries.
pub(crate) fn epoch_after_quorum_recovery(epoch: i32, generation: u16) -> i32 {
    let least = Era(2 * i32::from(generation));
    Era::containing_epoch(epoch)
        .plus_eras(2)
        .max(least)
        .first_epoch()
}

/// Returns the first leader epoch of a partition that is imported from Kafka: the next multiple of
/// `ERA_LENGTH` above `epoch`.
pub fn after_import(epoch: i32) -> i32 {
    Era::containing_epoch(epoch).plus_eras(1).first_epoch()
}

/// Returns the first leader epoch of a partition that is restored from a backup: the start of the
/// fifth era after that of `epoch`. An era is a range of `ERA_LENGTH` epochs.
///
/// A quorum recovery advances the epochs by two eras. The result is therefore above the original
/// cluster's epochs even if that cluster has had two recoveries since the backup.
pub fn after_restore(epoch: i32) -> i32 {
    Era::containing_epoch(epoch).plus_eras(5).first_epoch()
}

/// Returns the first leader epoch for the local copy of a mirrored topic (invariant X2). Returns
/// `None` if `source`, the leader epoch in the source cluster, is too close to `i32::MAX`.
pub fn above_source(source: i32) -> Option<i32> {
    (source < i32::MAX - 2 * MIRROR_LEAD).then(|| source.max(0) + MIRROR_LEAD)
}

/// Whether the `local` leader epoch fails to be at least `MIRROR_LEAD / 2` ahead of `source`, such
/// as the leader epoch in the cluster that a mirror copies from.
pub(crate) const fn is_below_source_epoch_plus_margin(local: i32, source: i32) -> bool {
    local < source.saturating_add(MIRROR_LEAD / 2)
}

/// Whether `later` is so far above `epoch` that a quorum recovery or a restore is the likely cause.
/// Elections, and reversing a mirror's direction, raise an epoch by much less.
pub const fn is_jump(epoch: i32, later: i32) -> bool {
    later > epoch.saturating_add(ERA_LENGTH / 2)
}

/// Sets the initial leader epoch of the partitions that `records` create.
pub fn beginning_in(leader_epoch: i32, mut records: Vec<Record>) -> Vec<Record> {
    for record in &mut records {
        if let Record::Partition { state, .. } = record {
            state.leader_epoch = leader_epoch;
        }
    }
    records
}

/// Why the leader epochs of a topic cannot be raised.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RaiseError {
    /// A partition has had no leader since an import, a restore or a quorum recovery. Its leader
    /// epoch must not change, because `PartitionImage::awaits_survivors` recognises this state by
    /// the epoch's value.
    #[error(
        "a partition has had no leader since the recovery of the quorum: see `ottla partition elect`"
    )]
    AwaitsSurvivors,
    #[error("its leader epochs have no room above the source's")]
    Exhausted,
}

/// Raises all partitions of a mirrored topic to the same new leader epoch, which is at least
/// `least`. Returns the epoch and the records.
///
/// # Errors
/// A partition still waits for its first leader after an import, a restore or a quorum recovery, or
/// an epoch would overflow.
pub fn raise_topic(topic: &TopicImage, least: i32) -> Result<(i32, Vec<Record>), RaiseError> {
    let mut epoch = least;
    let mut changes = Vec::new();
    for (index, partition) in topic.partitions() {
        if partition.awaits_survivors() {
            return Err(RaiseError::AwaitsSurvivors);
        }
        let change = partition.change_in_next_epoch(topic.id(), index);
        let change = change.ok_or(RaiseError::Exhausted)?;
        epoch = epoch.max(change.leader_epoch);
        changes.push(change);
    }
    let records = changes.into_iter().map(|mut change| {
        change.leader_epoch = epoch;
        Record::PartitionChange(change)
    });
    Ok((epoch, records.collect()))
}

impl PartitionImage {
    /// Whether the partition's history may have forked after `epoch`. After a fork, another copy of
    /// the log can have records that this partition lacks. The possible causes are an unclean
    /// election, a mirrored topic's promotion, an import, a restore and a recovery of the quorum.
    pub fn may_have_forked_since(&self, epoch: i32) -> bool {
        let now = self.leader_epoch.get();
        Era::containing_epoch(now) != Era::containing_epoch(epoch)
            || !is_below_source_epoch_plus_margin(now, epoch)
            || self.unclean_epoch.is_some_and(|it| it.get() > epoch)
    }

    /// Whether the partition has had no leader since an import, a restore or a recovery of the
    /// quorum. If so, `last_known_elr` merely lists the surviving replicas, and no replica is known
    /// to have been in sync.
    pub fn awaits_survivors(&self) -> bool {
        self.leader.is_none()
            && self.recovery_state == RecoveryState::Recovering
            && Era::begins_at(self.leader_epoch.get())
    }

    /// Returns a change that only raises the partition epoch, or `None` if the partition epoch is
    /// already at its maximum.
    pub fn change(&self, topic: TopicId, index: PartitionIndex) -> Option<PartitionChange> {
        Some(PartitionChange {
            topic: topic.to_bytes(),
            partition: index.get(),
            replicas: None,
            directories: None,
            isr: None,
            elr: None,
            last_known_elr: None,
            adding: None,
            removing: None,
            leader: None,
            leader_epoch: self.leader_epoch.get(),
            partition_epoch: self.partition_epoch.next()?.get(),
            recovering: None,
        })
    }

    /// Returns a change that raises both the leader epoch and the partition epoch by one, or `None`
    /// if either would overflow.
    pub fn change_in_next_epoch(
        &self,
        topic: TopicId,
        index: PartitionIndex,
    ) -> Option<PartitionChange> {
        Some(PartitionChange {
            leader_epoch: self.leader_epoch.next()?.get(),
            ..self.change(topic, index)?
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An import, a restore or a quorum recovery raises a leader epoch to a multiple of 1,000,000,
    /// and a mirror adds 65,536 to the source's epoch. These epochs are stored in the metadata, so
    /// every release must interpret them in the same way.
    #[test]
    fn epochs_after_import_restore_recovery_and_mirroring_have_fixed_values() {
        assert_eq!(after_import(7), 1_000_000);
        assert_eq!(after_restore(1_000_007), 6_000_000);
        assert_eq!(epoch_after_quorum_recovery(1_999_999, 1), 3_000_000);
        assert_eq!(epoch_after_quorum_recovery(7, 3), 6_000_000);
        assert_eq!(above_source(7), Some(65_543));
        assert!(Era::begins_at(3_000_000) && !Era::begins_at(3_000_001));
    }

    #[test]
    fn an_epoch_increase_that_overflows_yields_no_valid_epoch() {
        assert_eq!(after_import(i32::MAX), -1);
        assert_eq!(after_restore(2_143_000_000), -1);
        assert_eq!(epoch_after_quorum_recovery(0, u16::MAX), -1);
        assert_eq!(above_source(i32::MAX - MIRROR_LEAD), None);
    }
}
