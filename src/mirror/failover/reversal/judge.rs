//! Decides what a reversal does to each local topic, and when it is over. Pure.
//!
//! X6: a log is cut in place only if that makes it a complete copy, and only if the cut can be made
//! exactly once.

use std::time::Duration;

use ottla_metadata::mirror::Phase;
use ottla_storage::Offset;
use ottla_storage::time::WallMillis;

use crate::partition::ADDED_LATER;

/// Why a topic is not cut in place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Obstacle {
    #[error("the source has deleted it since the promotion")]
    Deleted,
    #[error("this cluster has created it anew, and the source has the earlier topic")]
    Recreated,
    #[error("the source lacks records from before this cluster's own promotion")]
    Unfinished,
    #[error("one of the clusters was recovered or restored")]
    NewHistory,
    #[error("the two logs differ before the promotion")]
    Diverged,
    #[error("the source has earlier records, which this cluster has deleted")]
    LacksStart,
    #[error("the two clusters have compacted it with different settings")]
    OtherCompaction,
    #[error("records that the source lacks or has aborted are already in tiered storage")]
    Uploaded,
    #[error("records that the source lacks may have replaced older values by compaction")]
    Compacted,
    #[error("the source may have removed tombstones that this cluster has not seen")]
    MissedDeletes,
    #[error("the source has deleted records that this cluster's retention.ms keeps")]
    Trimmed,
    #[error("this cluster has added partitions that the source did not have at the promotion")]
    AddedPartitions,
    #[error("it has more partitions than the source's topic")]
    MorePartitions,
    #[error("only this cluster has it")]
    OnlyHere,
    #[error("the source's topic of that name is not a copy of it")]
    Unrelated,
}

impl Obstacle {
    /// Whether the topic may still be cut in place if the feature level does not allow keeping it
    /// restorable. With these obstacles, its partitions stop by themselves before they do harm.
    pub(super) const fn is_guarded_by_a_stop(self) -> bool {
        matches!(self, Self::Compacted | Self::MissedDeletes)
    }
}

/// Why the whole reversal fails because of one topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refusal {
    #[error(
        "it was promoted here after it was promoted at the source, so this is the active cluster: reverse the other one"
    )]
    ActiveHere,
    #[error("it has {0} partitions here, so increase the source's partition count to match first")]
    MorePartitions(usize),
    #[error("the source still mirrors it: run `ottla mirror promote` there first")]
    NotPromoted,
    #[error(
        "the source has no mirror that copied the local topic, so the two may have nothing in common: delete the one that you do not \
         need, or leave the name out with --exclude of `mirror create` or `mirror alter`"
    )]
    Unrelated,
}

/// The source's topic with the same name as a local topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Counterpart {
    Nothing,
    /// A topic that no mirror at the source has copied from this cluster.
    Unrelated,
    /// A copy that is not promoted yet.
    Following {
        partitions: usize,
    },
    Promoted {
        partitions: usize,
        first_epoch: i32,
    },
}

/// The facts that determine whether a local topic's logs are compared with the source's at all.
#[derive(Clone, Copy, Debug)]
pub(super) struct Pairing {
    pub(super) is_standby: bool,
    /// Whether a planned promotion of the source is assumed.
    pub(super) before_promotion: bool,
    pub(super) partitions: usize,
    pub(super) counterpart: Counterpart,
    /// Whether the source has deleted its copy of the topic since the promotion.
    pub(super) is_deleted_there: bool,
    /// The first epoch of a local promotion, if one of the two topics is a copy of the other. Only
    /// then do the epochs show which cluster was promoted last.
    pub(super) promoted_here_in: Option<i32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// A comparison of the logs decides whether the topic is cut in place.
    Pair,
    /// The topic stays writable.
    Alone,
    /// The topic is deleted and stays restorable.
    Keep(Obstacle),
}

impl Pairing {
    pub(super) fn fate(&self) -> Result<Fate, Refusal> {
        match self.counterpart {
            Counterpart::Promoted {
                partitions,
                first_epoch,
            } => {
                if self.promoted_here_in >= Some(first_epoch) {
                    return Err(Refusal::ActiveHere);
                }
                self.with_copy(partitions)
            }
            // The promotion adds the partitions that the copy still lacks.
            Counterpart::Following { .. } if self.before_promotion && self.is_standby => {
                Ok(Fate::Pair)
            }
            Counterpart::Following { partitions } if self.before_promotion => {
                self.with_copy(partitions)
            }
            Counterpart::Following { .. } => Err(Refusal::NotPromoted),
            _ if self.is_deleted_there => Ok(Fate::Keep(Obstacle::Deleted)),
            Counterpart::Nothing if self.is_standby => Ok(Fate::Keep(Obstacle::OnlyHere)),
            Counterpart::Nothing => Ok(Fate::Alone),
            Counterpart::Unrelated if !self.is_standby => Err(Refusal::Unrelated),
            // This cluster has taken over from the source, and the source has not mirrored this
            // cluster since.
            Counterpart::Unrelated if self.promoted_here_in.is_some() => Err(Refusal::ActiveHere),
            Counterpart::Unrelated => Ok(Fate::Keep(Obstacle::Unrelated)),
        }
    }

    fn with_copy(&self, source_partitions: usize) -> Result<Fate, Refusal> {
        if self.partitions <= source_partitions {
            return Ok(Fate::Pair);
        }
        if self.is_standby {
            return Ok(Fate::Keep(Obstacle::MorePartitions));
        }
        Err(Refusal::MorePartitions(self.partitions))
    }
}

/// The end of a local partition, which clients and uploads can change until the topic is frozen.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tail {
    /// Where the source's partition ended at the promotion, if it existed.
    pub(super) promoted_end: Option<Offset>,
    pub(super) end: Offset,
    /// The first offset of the earliest transaction that the promotion has aborted.
    pub(super) first_aborted: Option<Offset>,
    /// Where the remote log ends, if there is one.
    pub(super) uploaded_end: Option<Offset>,
    /// Whether the source has unexpired records before the local start.
    pub(super) lacks_start: bool,
}

impl Tail {
    /// The first offset that the cut removes, if it removes any.
    fn cut(&self) -> Option<Offset> {
        let from = self.promoted_end.unwrap_or(ADDED_LATER);
        (from < self.end).then_some(from)
    }

    /// Whether the cut or an aborted transaction affects uploaded records. An upload also records
    /// the outcomes of its transactions.
    fn is_uploaded(&self) -> bool {
        let mut changed = self.cut().into_iter().chain(self.first_aborted);
        changed.any(|offset| self.uploaded_end > Some(offset))
    }
}

/// Looks for an obstacle at the ends of the logs. The reversal repeats this check once the topic is
/// frozen.
pub(super) fn obstacle_to_cut(tails: &[Tail], is_compacted: bool) -> Option<Obstacle> {
    if tails.iter().any(|it| it.lacks_start) {
        return Some(Obstacle::LacksStart);
    }
    if tails
        .iter()
        .any(|it| it.promoted_end.is_none() && it.cut().is_some())
    {
        return Some(Obstacle::AddedPartitions);
    }
    if tails.iter().any(Tail::is_uploaded) {
        return Some(Obstacle::Uploaded);
    }
    let has_extra_records = tails.iter().any(|it| it.cut().is_some());
    (is_compacted && has_extra_records).then_some(Obstacle::Compacted)
}

/// One partition in both clusters.
#[derive(Clone, Copy, Debug)]
pub(super) struct Logs {
    pub(super) tail: Tail,
    pub(super) start: Offset,
    pub(super) source_start: Offset,
    pub(super) source_end: Offset,
    /// The offset up to which the two logs have the same records.
    pub(super) shared_end: Offset,
    /// Where the partition ended when this cluster was last promoted, if it was.
    pub(super) copied_end: Option<Offset>,
    pub(super) leader_epoch: i32,
    /// Whether this cluster has unexpired records before the source's start.
    pub(super) has_earlier_records: bool,
}

impl Logs {
    fn is_unfinished(&self) -> bool {
        self.copied_end > Some(self.shared_end)
    }

    fn has_diverged(&self) -> bool {
        self.tail
            .promoted_end
            .is_some_and(|promoted_end| self.shared_end < promoted_end.min(self.tail.end))
    }

    fn is_trimmed(&self) -> bool {
        self.has_earlier_records && self.start < self.shared_end
    }
}

/// A local topic and its promoted copy.
#[derive(Clone, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub(super) struct Facts {
    pub(super) now: WallMillis,
    pub(super) partitions: Vec<Logs>,
    /// Whether the copy is of an earlier local topic of that name.
    pub(super) is_recreated: bool,
    pub(super) promoted_at: WallMillis,
    pub(super) is_forced: bool,
    pub(super) first_epoch: i32,
    /// Whether the source's leader epochs show a recovery or a restore since the promotion.
    pub(super) has_source_jumped: bool,
    pub(super) is_compacted: bool,
    /// The source's `delete.retention.ms`, if it compacts the topic.
    pub(super) source_tombstone_retention: Option<Duration>,
    /// Whether `min.compaction.lag.ms` and `delete.retention.ms` are the same in both clusters.
    pub(super) has_same_cleaner_settings: bool,
}

impl Facts {
    /// Returns the first obstacle to cutting the topic in place.
    pub(super) fn obstacle(&self) -> Option<Obstacle> {
        let any = |holds: fn(&Logs) -> bool| self.partitions.iter().any(holds);
        if self.is_recreated {
            return Some(Obstacle::Recreated);
        }
        if any(Logs::is_unfinished) {
            return Some(Obstacle::Unfinished);
        }
        if self.has_new_history() {
            return Some(Obstacle::NewHistory);
        }
        if any(Logs::has_diverged) {
            return Some(Obstacle::Diverged);
        }
        // A partition that was added after the promotion began in epoch 0 in both clusters, so its
        // epochs do not show which cluster wrote its records.
        if any(|it| it.tail.promoted_end.is_none()) {
            return Some(Obstacle::AddedPartitions);
        }
        if self.has_other_compaction() {
            return Some(Obstacle::OtherCompaction);
        }
        if any(Logs::is_trimmed) {
            return Some(Obstacle::Trimmed);
        }
        let tails: Vec<_> = self.partitions.iter().map(|it| it.tail).collect();
        if let Some(obstacle) = obstacle_to_cut(&tails, self.is_compacted) {
            return Some(obstacle);
        }
        let has_news = any(|it| it.source_end > it.shared_end);
        (has_news && self.may_have_purged_tombstones()).then_some(Obstacle::MissedDeletes)
    }

    fn has_new_history(&self) -> bool {
        let has_jumped_here = self
            .partitions
            .iter()
            .any(|it| it.leader_epoch >= self.first_epoch);
        has_jumped_here || self.has_source_jumped
    }

    fn has_other_compaction(&self) -> bool {
        let has_other_policy = self.is_compacted != self.source_tombstone_retention.is_some();
        has_other_policy || (self.is_compacted && !self.has_same_cleaner_settings)
    }

    fn may_have_purged_tombstones(&self) -> bool {
        let Some(tombstone_retention) = self.source_tombstone_retention else {
            return false;
        };
        // During an outage, the source may have had a shorter `delete.retention.ms` than it has
        // now.
        self.is_forced || self.now.saturating_sub(tombstone_retention) > self.promoted_at
    }
}

/// How far one partition has got with a reversal.
#[derive(Clone, Copy, Debug)]
pub(super) struct CutProgress {
    /// Whether the current leader reports that it and its in-sync followers have made the cut.
    pub(super) is_cut: bool,
    pub(super) replicas: usize,
    pub(super) in_sync: usize,
}

/// Whether the reversal can be removed from a topic's state. A replica that is out of sync may
/// still have the old records, and would need the reversal if it were elected.
pub(super) fn is_over(phase: &Phase, partitions: &[CutProgress]) -> bool {
    match phase {
        Phase::Following => partitions
            .iter()
            .all(|it| it.is_cut && it.in_sync == it.replicas),
        Phase::Frozen(_) => false,
        Phase::Aborting(_) | Phase::Promoted(_) => true,
    }
}

#[cfg(test)]
mod tests;
