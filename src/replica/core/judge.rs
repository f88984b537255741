//! The *judge*, which decides whether a partition's log may be truncated, trimmed at its start or
//! discarded (decision 0042).
//!
//! Code that wants to remove records builds a `Removal`, which states the reason and the offsets or
//! epochs that justify it. This module checks the request against the replica's state, and returns
//! the change to make or a refusal. Only `driver::remove` makes the change.
//!
//! - A request is refused if it does not fit the log, the replica's role or the topic's policy. It
//!   may be outdated, or come from a faulty peer.
//! - No request removes records from a log that breaks an invariant. The replica stops instead.

use std::ops::Range;

use ottla_storage::ids::{LeaderEpoch, Offset};

use super::effect::{FollowerMetadata, IsrMembership, LogBounds};
use super::partition::RoleState;
use super::policy::{AllowedWriters, Floor, LogPolicy};

/// A request to remove some of a log's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Removal {
    /// This follower must truncate to the given offset, where the leader epochs show that its log
    /// diverges from the leader's (R6).
    Diverged(Offset),
    /// The leader's log ends at the given offset, so this follower must truncate the records that
    /// it has beyond that point.
    LeaderEnds(Offset),
    /// The follower must discard its log and continue at this offset, because it cannot fetch
    /// earlier records from the leader.
    BehindLeader(Offset),
    /// The leader has deleted the records below the offset.
    LeaderDeleted(Offset),
    /// The periodic check of the topic's limits for age and size.
    Retention,
    /// The leader advances its log start to this offset, where a follower's log already starts. All
    /// records below it have expired under the leader's own retention settings.
    Expired(Offset),
    /// A client asks to delete the records below the offset.
    DeleteRecords(Offset),
    /// A mirror's source cluster has deleted the records below the offset. The epoch is the local
    /// leader epoch in which the mirror writes.
    SourceDeleted(LeaderEpoch, Offset),
    /// The direction of a mirror was reversed, and the new source cluster lacks the records from
    /// the given offset on. The removal is allowed only if the given leader epoch is still the
    /// current one.
    Reversal(LeaderEpoch, Offset),
    /// Local retention has expired the records before the offset `below`. They may be deleted only
    /// if they are already in tiered storage. `recorded` is the end offset of the remote log for
    /// that check. If it is `None`, the end is taken from `ReplicaFacts::floor`.
    Uploaded {
        leader_epoch: LeaderEpoch,
        below: Offset,
        recorded: Option<Offset>,
    },
    /// The replica is about to lead a tiered partition. If its local log ends before the remote
    /// log's end or diverges from the remote log, it must restart at the remote log's end.
    ///
    /// `at_floor` is the leader epoch of the local record just before the remote log's end.
    /// `at_end` is that of the last local record.
    MissesRemoteLog {
        at_floor: Option<LeaderEpoch>,
        at_end: Option<LeaderEpoch>,
    },
    /// Damage has destroyed this range of offsets at the end of the log. The log is truncated so
    /// that replication fetches the range again.
    DamagedEnd(Range<Offset>),
    /// Advance the log start into or past `hole`, a range of offsets that this log has lost to
    /// damage. The replica that was asked for a copy of them has already deleted its records below
    /// `start`.
    DonorDeleted { hole: Range<Offset>, start: Offset },
    /// An operator accepts the loss of the offset ranges in `confirmed`. They must equal `holes`,
    /// the ranges that the log actually lacks. `holes` is `None` as long as a damaged segment is
    /// still waiting to be salvaged.
    GivenUp {
        confirmed: Box<[Range<Offset>]>,
        holes: Option<Box<[Range<Offset>]>>,
    },
}

impl Removal {
    /// Returns the reason for the removal, for log messages.
    pub(crate) fn reason(&self) -> &'static str {
        match self {
            Self::Diverged(_) => "this replica's log has diverged from the leader's",
            Self::LeaderEnds(_) => "the leader's log ends before this replica's",
            Self::BehindLeader(_) | Self::LeaderDeleted(_) => {
                "the leader has deleted the earlier records"
            }
            Self::Retention | Self::Expired(_) => "retention has expired the records",
            Self::DeleteRecords(_) => "a client has deleted the records",
            Self::SourceDeleted(..) => "the mirror's source has deleted the records",
            Self::Reversal(..) => "the source of the reversed mirror does not have the records",
            Self::Uploaded { .. } => "the records were uploaded or have expired in both tiers",
            Self::MissesRemoteLog { .. } => {
                "the new leader's log does not have all uploaded records, so it is set aside and continues at the end of the remote log"
            }
            Self::DamagedEnd(_) => {
                "the records at the end of the log are damaged, and will be fetched again"
            }
            Self::DonorDeleted { .. } => "another replica has deleted the records of a hole",
            Self::GivenUp { .. } => "an operator has skipped the lost records",
        }
    }
}

/// What happens to the bytes of removed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovedDataHandling {
    Deleted,
    /// The files are renamed and kept, because they may hold the only copy of committed records.
    SetAside,
    /// Like `SetAside`, and health warns of the files, because an outsider election may have left
    /// out acknowledged records.
    SetAsideWithWarning,
}

/// A change of the log that `decide_removal` has allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalAction {
    /// Removes the records and the leader epoch entries from the given offset on.
    Truncate(Offset, RemovedDataHandling),
    /// Removes all records. The empty log then starts at the given offset.
    Restart(Offset, RemovedDataHandling),
    /// Moves the log's start up to the offset.
    AdvanceStart(Offset),
    /// Removes the committed segments that have exceeded the retention limits.
    Expire,
    /// Fills the ranges that were lost to damage with empty batches, so that readers can continue
    /// past them.
    SkipHoles,
}

/// The reason why `decide_removal` declines a request to remove records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RemovalRefusal {
    Unfounded,
    /// Invariant R9: the leader lacks committed records from the offset on, and no unclean election
    /// has authorized their loss.
    Conflict(Offset),
    Broken(InvariantViolation),
}

/// An invariant that does not hold.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvariantViolation {
    #[error("S1: the log ends at offset {}, but it starts at {} and is flushed up to {}", .0.end, .0.start, .0.flushed_end)]
    Bounds(LogBounds),
    #[error("R1: the high watermark {} is outside the log, which reaches from offset {} to {}", .0, .1.start, .1.end)]
    HighWatermark(Offset, LogBounds),
    #[error(
        "R5: the log contains leader epoch {in_log}, but the metadata have only reached epoch {known}"
    )]
    Epoch {
        in_log: LeaderEpoch,
        known: LeaderEpoch,
    },
}

/// The state of a replica against which a request to remove records is checked.
#[derive(Clone, Copy, Debug)]
pub struct ReplicaFacts {
    pub role_state: RoleState,
    /// The leader epoch of a pending role change, which takes effect as soon as the replica's log
    /// is ready.
    pub next_epoch: Option<LeaderEpoch>,
    pub policy: LogPolicy,
    pub floor: Option<Floor>,
    pub bounds: LogBounds,
    pub last_epoch: Option<LeaderEpoch>,
    /// The latest epoch whose leader has confirmed that this log is a prefix of its own. A restart
    /// forgets it.
    pub aligned_epoch: Option<LeaderEpoch>,
    /// Whether unclean elections are recorded in the metadata. At older feature levels they are
    /// not, so a follower has to trust its leader.
    pub knows_unclean_elections: bool,
    /// The setting `flush.on.ack`: whether a replica flushes records before acknowledging them.
    pub flushes_on_ack: bool,
}

impl ReplicaFacts {
    /// Checks three invariants:
    ///
    /// - S1: neither the log start nor the flushed offset is beyond the log end.
    /// - R1: the high watermark is within the log.
    /// - R5: the log has no leader epoch newer than the one in the metadata.
    pub(crate) fn check_invariants(&self) -> Result<(), InvariantViolation> {
        let bounds = self.bounds;
        let (epoch, high_watermark) = self.role_state.epoch_and_high_watermark().unzip();
        if bounds.start.max(bounds.flushed_end) > bounds.end {
            return Err(InvariantViolation::Bounds(bounds));
        }
        if let Some(outside) = high_watermark.filter(|it| !(bounds.start..=bounds.end).contains(it))
        {
            return Err(InvariantViolation::HighWatermark(outside, bounds));
        }
        match self.last_epoch.zip(epoch.max(self.next_epoch)) {
            Some((in_log, known)) if in_log > known => {
                Err(InvariantViolation::Epoch { in_log, known })
            }
            _ => Ok(()),
        }
    }

    /// Returns the change to the log that carries out `removal`, or the reason why the removal is
    /// not allowed.
    ///
    /// # Errors
    /// See [`RemovalRefusal`].
    pub fn decide_removal(&self, removal: &Removal) -> Result<RemovalAction, RemovalRefusal> {
        use RoleState::{Follows, Leads};
        self.check_invariants().map_err(RemovalRefusal::Broken)?;
        let (epoch, committed) = self.role_state.epoch_and_high_watermark().unzip();
        let committed = committed.unwrap_or_default();
        let end = self.bounds.end;
        // Invariant R1: the log start offset never passes the high watermark.
        let advance = |to: Offset| RemovalAction::AdvanceStart(to.min(committed));
        let is_mirrored_in = |requested_epoch| {
            self.policy.writers == AllowedWriters::Mirror && epoch == Some(requested_epoch)
        };
        let action = match (removal, self.role_state) {
            (&(Removal::Diverged(to) | Removal::LeaderEnds(to)), Follows { following, .. }) => {
                Some(RemovalAction::Truncate(
                    to,
                    self.decide_truncation(to, following, committed)?,
                ))
            }
            // The records are set aside first, and the next fetch restarts the empty log. A restart
            // would store the new log start at once, and a crash would then delete the records.
            (&Removal::BehindLeader(start), Follows { .. })
                if self.may_have_records_left_out_by_election() =>
            {
                (start >= end).then_some(RemovalAction::Truncate(
                    self.bounds.start,
                    RemovedDataHandling::SetAsideWithWarning,
                ))
            }
            (&Removal::BehindLeader(start), Follows { .. }) => (start >= end)
                .then_some(RemovalAction::Restart(start, RemovedDataHandling::Deleted)),
            (&Removal::LeaderDeleted(start), Follows { .. })
            | (&Removal::Expired(start), Leads(_)) => Some(advance(start)),
            // A follower does not apply retention itself (invariant R12), so it gets a no-op: its
            // log start stays where it is. The next arm also matches a closed log. That is safe,
            // because only the leader requests retention for a closed log.
            (Removal::Retention, Follows { .. }) => {
                Some(RemovalAction::AdvanceStart(self.bounds.start))
            }
            (Removal::Retention, _) => Some(RemovalAction::Expire),

            (&Removal::DeleteRecords(before), Leads(_)) => {
                (self.policy.writers == AllowedWriters::Clients).then_some(advance(before))
            }
            (&Removal::SourceDeleted(requested_epoch, start), Leads(_))
                if is_mirrored_in(requested_epoch) =>
            {
                Some(if start > end {
                    RemovalAction::Restart(start, RemovedDataHandling::Deleted)
                } else {
                    advance(start)
                })
            }
            (&Removal::Reversal(requested_epoch, from), Leads(_))
                if is_mirrored_in(requested_epoch) =>
            {
                // Truncate only if no record from `from` on is in tiered storage: uploaded records
                // are never replaced (invariant T4).
                let is_local = self.floor.is_none_or(|floor| floor.end <= from);
                is_local.then_some(RemovalAction::Truncate(from, RemovedDataHandling::SetAside))
            }
            (
                &Removal::Uploaded {
                    leader_epoch,
                    below,
                    recorded,
                },
                Leads(_),
            ) => {
                // Invariant T1: local records may be deleted only below the recorded end of the
                // remote log.
                let is_uploaded = Some(below) <= recorded.or_else(|| Some(self.floor?.end));
                (self.policy.is_tiered && epoch == Some(leader_epoch) && is_uploaded)
                    .then_some(advance(below))
            }
            (&Removal::MissesRemoteLog { at_floor, at_end }, _) if self.next_epoch >= epoch => {
                let missed = self
                    .floor
                    .filter(|floor| floor.is_not_continued_by_local_log(end, at_floor, at_end));
                missed.map(|floor| RemovalAction::Restart(floor.end, RemovedDataHandling::SetAside))
            }
            (Removal::DamagedEnd(hole), Follows { following, .. }) => {
                // Truncate the damaged end only if this replica cannot be elected (`is_replaced`).
                // Otherwise it could become the leader and assign the truncated offsets to new
                // records.
                (following.is_replaced && hole.end == end).then_some(RemovalAction::Truncate(
                    hole.start,
                    RemovedDataHandling::Deleted,
                ))
            }
            (Removal::DonorDeleted { hole, start }, _) => {
                (committed.min(*start) > hole.start).then_some(advance(hole.end.min(*start)))
            }
            (Removal::GivenUp { confirmed, holes }, Leads(_)) => (!confirmed.is_empty()
                && holes.as_ref() == Some(confirmed))
            .then_some(RemovalAction::SkipHoles),
            _ => None,
        };
        action.ok_or(RemovalRefusal::Unfounded)
    }

    /// Whether this follower has records from before an outsider election, and nothing shows that
    /// the later leaders have had them. The high watermark does not matter: it may be stale, and
    /// records above it may have been acknowledged with `acks=1`.
    pub(crate) fn may_have_records_left_out_by_election(&self) -> bool {
        let RoleState::Follows { following, .. } = self.role_state else {
            return false;
        };
        self.bounds.start < self.bounds.end
            && following.membership != IsrMembership::InSync
            && self.last_epoch.max(self.aligned_epoch) < following.outsider_epoch
    }

    /// Decides whether a follower may truncate its log at `to`, and whether the removed records are
    /// deleted or saved in renamed files.
    ///
    /// Invariant R9: a follower removes committed records only after an unclean election that an
    /// operator or the topic's setting authorized. At feature levels that do not record such
    /// elections, it trusts its leader.
    fn decide_truncation(
        &self,
        to: Offset,
        following: FollowerMetadata,
        committed: Offset,
    ) -> Result<RemovedDataHandling, RemovalRefusal> {
        debug_assert!(matches!(self.role_state, RoleState::Follows { .. }));
        debug_assert_eq!(self.check_invariants(), Ok(()));
        let is_overruled = self.last_epoch < following.unclean_epoch;
        let is_committed = to.max(self.bounds.start) < committed;
        // Records above the high watermark are saved too if they may have been acknowledged,
        // because the high watermark can be stale after a power cut. With `flush.on.ack`, the
        // controller can elect a leader without comparing the logs, so that leader may lack such
        // records. Such an election comes after an epoch without a leader. The follower therefore
        // suspects one if the leader's epoch is more than one ahead of the last epoch in its own
        // log.
        let has_missed_epoch = self
            .last_epoch
            .is_some_and(|last| last.get() < following.leader_epoch.get() - 1);
        let may_be_acknowledged =
            following.is_recovering || (self.flushes_on_ack && has_missed_epoch);
        if is_committed && self.knows_unclean_elections && !is_overruled {
            Err(RemovalRefusal::Conflict(to))
        } else if self.may_have_records_left_out_by_election() {
            Ok(RemovedDataHandling::SetAsideWithWarning)
        } else if is_committed || is_overruled || may_be_acknowledged {
            Ok(RemovedDataHandling::SetAside)
        } else {
            Ok(RemovedDataHandling::Deleted)
        }
    }
}

/// A request to take a whole log out of its directory.
///
/// An `outsider_epoch` is that of the partition's last outsider election. It is `None` if this log
/// is known to have followed a leader since then.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WholeLogRemoval {
    /// The topic was deleted. With `is_kept`, its logs stay on disk so that the topic can be
    /// restored.
    TopicDeleted { is_kept: bool },
    /// According to the metadata, the topic was purged.
    Purged,
    /// The broker has seen the metadata move the replica to another broker.
    Reassigned { outsider_epoch: Option<LeaderEpoch> },
    /// The metadata do not assign this replica to this broker, and do not record a reason.
    Stray { outsider_epoch: Option<LeaderEpoch> },
    /// The metadata assign the replica to another directory, which also has a copy of this log.
    /// `is_twin` means that both copies were closed cleanly and have the same bounds.
    Superseded {
        is_twin: bool,
        outsider_epoch: Option<LeaderEpoch>,
    },
    /// The replica has moved to another data directory. `has_copy` is true if the new directory has
    /// the log on record. Only then is the old log deleted.
    Moved { has_copy: bool },
}

/// The state of a log against which a `WholeLogRemoval` is checked.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct WholeLogFacts {
    pub(crate) last_epoch: Option<LeaderEpoch>,
    pub(crate) may_have_records: bool,
    /// Whether the log's directory has files that were set aside with a warning, and have not
    /// expired.
    pub(crate) has_warned_files: bool,
}

impl WholeLogRemoval {
    /// The removal of a log that the leader of `aligned_epoch` has confirmed to be a prefix of its
    /// own. No earlier election has left out any of its records.
    pub(crate) fn after_following(self, aligned_epoch: Option<LeaderEpoch>) -> Self {
        match self {
            Self::Reassigned { outsider_epoch } if outsider_epoch <= aligned_epoch => {
                Self::Reassigned {
                    outsider_epoch: None,
                }
            }
            other => other,
        }
    }

    /// Returns whether to delete the log or only rename it, with a reason to show the operator.
    /// `None` means that the log stays in place.
    ///
    /// Invariant S11: a log's absence from the metadata is never enough to delete it, because the
    /// metadata may be wrong.
    pub(crate) fn decide_handling(
        self,
        log: WholeLogFacts,
    ) -> Option<(RemovedDataHandling, &'static str)> {
        Some(match self {
            Self::TopicDeleted { is_kept: true } | Self::Moved { has_copy: false } => return None,
            Self::TopicDeleted { .. } => (RemovedDataHandling::Deleted, "its topic was deleted"),
            Self::Purged => (RemovedDataHandling::Deleted, "its topic was purged"),
            Self::Reassigned { outsider_epoch }
            | Self::Stray { outsider_epoch }
            | Self::Superseded {
                is_twin: false,
                outsider_epoch,
            } if log.may_have_records && log.last_epoch < outsider_epoch => (
                RemovedDataHandling::SetAsideWithWarning,
                "the replica continues elsewhere, and a leader was elected that may lack this log's records",
            ),
            Self::Reassigned { .. }
            | Self::Moved { .. }
            | Self::Superseded { is_twin: true, .. }
                if log.has_warned_files =>
            {
                (
                    RemovedDataHandling::SetAside,
                    "the replica has moved, and its old directory has records that an election left out",
                )
            }
            Self::Reassigned { .. } => (
                RemovedDataHandling::Deleted,
                "the replica was moved to another broker",
            ),
            Self::Moved { .. } => (
                RemovedDataHandling::Deleted,
                "the replica was copied to another directory",
            ),
            Self::Superseded { is_twin: true, .. } => (
                RemovedDataHandling::Deleted,
                "removing the twin (a second copy) that a move between directories has left",
            ),
            Self::Superseded { .. } => (
                RemovedDataHandling::SetAside,
                "the replica continues in another directory",
            ),
            Self::Stray { .. } => (
                RemovedDataHandling::SetAside,
                "the metadata do not assign this replica to this broker",
            ),
        })
    }
}

#[cfg(test)]
mod tests;
