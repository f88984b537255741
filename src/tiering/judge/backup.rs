//! Decides a backup's moment, and whether its cut is complete (B1).
//!
//! A partition counts only if the image from after the cut confirms that its leader or coordinator
//! was the current one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use ottla_metadata::mirror::NO_MIRROR;
use ottla_metadata::remote::RemoteLog;
use ottla_metadata::{
    BrokerId, MetadataImage, PartitionImage, PartitionIndex, TRANSACTION_TOPIC, TopicImage,
};
use ottla_remote::backup::LogBackup;
use ottla_replica::ReplicaKey;
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::clock;

/// Why a backup lacks a partition.
#[derive(Clone, Debug, thiserror::Error)]
enum Lack {
    #[error("it has no leader")]
    NoLeader,
    #[error(
        "the cluster is still copying tiered records from the prefix that it was restored from"
    )]
    Inherited,
    #[error("the restored topic still lacks transaction markers")]
    Unmarked,
    #[error("it is being restored from a backup")]
    Restoring,
    #[error("{0}")]
    Failed(String),
    #[error("its transactions may be incomplete")]
    Unheld,
    #[error("it changed while the backup was being made")]
    Changed,
}

/// The broker's clock when it dates a backup.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Dating {
    pub(crate) now: WallMillis,
    pub(crate) is_trusted: bool,
    /// How many brokers take part in the backup.
    pub(crate) broker_count: usize,
    /// Whether an operator has ordered a full backup.
    pub(crate) is_full: bool,
}

impl Dating {
    /// The moment for the backup that follows `newest`. Returns `None` if the clock is behind
    /// `newest` and may be wrong.
    ///
    /// N2: the controller drops the backups that are dated after a new one. An earlier date
    /// therefore needs confirmation by other nodes' clocks, or by an operator's order.
    pub(crate) fn moment(self, newest: Option<WallMillis>) -> Option<WallMillis> {
        let Some(newest) = newest.filter(|it| *it >= self.now) else {
            return Some(self.now);
        };
        if clock::agree(self.now, newest) {
            return Some(newest.saturating_add(Duration::from_millis(1)));
        }
        let is_confirmed = self.is_trusted && (self.broker_count > 1 || self.is_full);
        is_confirmed.then_some(self.now)
    }
}

/// The brokers' reports from one attempt.
#[derive(Debug, Default)]
pub(crate) struct Reports {
    /// The brokers that were asked to take part.
    pub(crate) brokers: Vec<BrokerId>,
    pub(crate) failed_brokers: BTreeMap<BrokerId, String>,
    pub(crate) failed_partitions: BTreeMap<ReplicaKey, String>,
    /// The logs that were cut, keyed by partition and leader epoch.
    pub(crate) logs: BTreeMap<(ReplicaKey, LeaderEpoch), LogBackup>,
    /// The ends of the logs whose records were left out.
    pub(crate) ends: BTreeMap<ReplicaKey, Offset>,
    /// The transaction coordinators that held their markers back before the cut.
    pub(crate) held: BTreeSet<(PartitionIndex, LeaderEpoch)>,
    /// The coordinators in `held` whose hold expired before the cut had ended.
    pub(crate) lapsed: BTreeSet<(PartitionIndex, LeaderEpoch)>,
}

/// The content of a backup. The backup is complete if `lacks` is empty.
#[derive(Debug, Default)]
pub(crate) struct Verdict {
    pub(crate) logs: Vec<LogBackup>,
    /// One sentence for each partition that the backup lacks.
    pub(crate) lacks: Vec<String>,
}

/// The partitions that a backup would lack, as far as the metadata alone show.
pub(crate) fn known_lacks(image: &MetadataImage) -> Vec<String> {
    let verdict = judge_each(image, |topic, key, state| {
        if !image.is_excluded_from_backups(topic.id()) {
            check_ready(image, key, state)?;
        }
        Ok(None)
    });
    verdict.lacks
}

impl Reports {
    /// Decides which partitions the backup has. `first` is the image from the start of the attempt,
    /// and `image` is from after the cut.
    pub(crate) fn judge(&self, first: &MetadataImage, image: &MetadataImage) -> Verdict {
        judge_each(image, |topic, key, state| {
            if image.is_excluded_from_backups(topic.id()) {
                let end = self.end_of_excluded(first, key, state)?;
                return Ok(Some(empty_log(key, state, end)));
            }
            check_ready(image, key, state)?;
            self.check_unfailed(key, state)?;
            if &**topic.name() == TRANSACTION_TOPIC {
                return self.check_held(key, state).map(|()| None);
            }
            match self.logs.get(&(key, state.leader_epoch)) {
                Some(log) if has_own_remote_log(image, key, log) => Ok(Some(log.clone())),
                None if self.was_empty(first, key, state) => {
                    Ok(Some(empty_log(key, state, Offset::ZERO)))
                }
                _ => Err(Lack::Changed),
            }
        })
    }

    fn end_of_excluded(
        &self,
        first: &MetadataImage,
        key: ReplicaKey,
        state: &PartitionImage,
    ) -> Result<Offset, Lack> {
        if let Some(end) = self.ends.get(&key) {
            return Ok(*end);
        }
        // Accept an offline partition, because operators exclude one to get complete backups again.
        // A restore warns that the partition starts from scratch.
        if state.leader.is_none() {
            return Ok(Offset::ZERO);
        }
        self.check_unfailed(key, state)?;
        if !self.was_empty(first, key, state) {
            return Err(Lack::Changed);
        }
        Ok(Offset::ZERO)
    }

    fn check_unfailed(&self, key: ReplicaKey, state: &PartitionImage) -> Result<(), Lack> {
        let of_leader = state.leader.and_then(|it| self.failed_brokers.get(&it));
        match self.failed_partitions.get(&key).or(of_leader) {
            Some(reason) => Err(Lack::Failed(reason.clone())),
            None => Ok(()),
        }
    }

    /// A transaction is whole only if its coordinator sent no marker while the logs were cut.
    fn check_held(&self, key: ReplicaKey, state: &PartitionImage) -> Result<(), Lack> {
        debug_assert!(state.leader.is_some(), "`check_ready` must have passed");
        let coordinator = (key.partition, state.leader_epoch);
        if !self.held.contains(&coordinator) || self.lapsed.contains(&coordinator) {
            return Err(Lack::Unheld);
        }
        Ok(())
    }

    /// Whether the partition is new, and its first leader did not know of it at the cut. The
    /// partition then had no records.
    fn was_empty(&self, first: &MetadataImage, key: ReplicaKey, state: &PartitionImage) -> bool {
        let topic = first.existing_or_kept(key.topic);
        let is_new = topic.and_then(|it| it.partition(key.partition)).is_none();
        let has_first_leader = state.leader_epoch == LeaderEpoch::ZERO;
        let was_asked = state.leader.is_some_and(|it| self.brokers.contains(&it));
        is_new && has_first_leader && was_asked && !self.ends.contains_key(&key)
    }
}

/// Builds a verdict by calling `judge` for each partition. `judge` returns the partition's log, or
/// `None` if a backup needs no log for it.
fn judge_each(
    image: &MetadataImage,
    judge: impl Fn(&TopicImage, ReplicaKey, &PartitionImage) -> Result<Option<LogBackup>, Lack>,
) -> Verdict {
    let mut verdict = Verdict::default();
    for topic in image.topics().iter() {
        for (partition, state) in topic.partitions() {
            let key = ReplicaKey {
                topic: topic.id(),
                partition,
            };
            match judge(topic, key, state) {
                Ok(log) => verdict.logs.extend(log),
                Err(lack) => {
                    let name = topic.name();
                    verdict.lacks.push(format!("{name}-{partition} ({lack})"));
                }
            }
        }
    }
    verdict
}

fn check_ready(image: &MetadataImage, key: ReplicaKey, state: &PartitionImage) -> Result<(), Lack> {
    if state.leader.is_none() {
        return Err(Lack::NoLeader);
    }
    let remote_log = image.remote().log(key.topic, key.partition);
    if remote_log.is_some_and(|it| it.inherited_bytes > 0) {
        return Err(Lack::Inherited);
    }
    let deletion = image.deletions().find(key.topic);
    if deletion.is_some_and(|it| it.unwritten().next().is_some()) {
        return Err(Lack::Unmarked);
    }
    if image.mirrors().writer_of(key.topic) == Some(NO_MIRROR) {
        return Err(Lack::Restoring);
    }
    Ok(())
}

/// A backup must depend neither on a remote log whose tiering was switched off, nor on the prefix
/// from which the cluster was restored.
fn has_own_remote_log(image: &MetadataImage, key: ReplicaKey, log: &LogBackup) -> bool {
    log.tier
        .is_none_or(|remote_log| image.is_tiered(key.topic) && remote_log.inherited_bytes == 0)
}

fn empty_log(key: ReplicaKey, state: &PartitionImage, end: Offset) -> LogBackup {
    LogBackup {
        topic: key.topic.to_bytes(),
        partition: key.partition.get(),
        leader_epoch: state.leader_epoch.get(),
        tier: None,
        copy: RemoteLog::empty_at(end.get()),
    }
}

#[cfg(test)]
mod tests;
