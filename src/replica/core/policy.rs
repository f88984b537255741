//! The restrictions on mirrored and tiered partitions. They determine who may write, how the log
//! start advances, and which records a leader must have.
//!
//! - Invariant X1: only the mirror changes a mirrored log, and that log has only the source's
//!   leader epochs.
//! - Invariant T4: a replica must not lead with a local log that ends before the remote log or
//!   diverges from it.

use ottla_metadata::remote::RemoteLog;
use ottla_storage::ids::{LeaderEpoch, Offset};

/// The restrictions on a log that result from its topic being mirrored or tiered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct LogPolicy {
    pub writers: AllowedWriters,
    /// Whether the topic uses tiered storage, so that local retention deletes records only after
    /// their upload.
    pub is_tiered: bool,
}

/// Who may change the leader's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum AllowedWriters {
    #[default]
    Clients,
    Mirror,
    /// Mirroring has stopped, and the log accepts only the markers that abort its open
    /// transactions.
    Markers,
}

/// The sender of a request that changes the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOrigin {
    Client,
    /// A transaction coordinator that writes a marker.
    Marker,
    /// A writer whose batch may be appended only during the given leader epoch, because the batch
    /// was built or verified in that epoch.
    InEpoch(LeaderEpoch),
}

impl LogPolicy {
    pub(crate) fn allows_writes_by(self, origin: WriteOrigin) -> bool {
        match self.writers {
            AllowedWriters::Clients => true,
            AllowedWriters::Mirror => false,
            AllowedWriters::Markers => origin == WriteOrigin::Marker,
        }
    }

    /// Whether retention by age and size advances the log start. This is false for a mirrored log,
    /// which copies its source's log start, and for a tiered log, whose records must be uploaded
    /// first.
    pub(crate) fn retention_advances_log_start(self) -> bool {
        self.writers != AllowedWriters::Mirror && !self.is_tiered
    }

    /// Returns the epoch that a leader records in its log. Returns `None` for a mirrored log, which
    /// must contain only the source cluster's leader epochs (invariant X1).
    pub(crate) fn epoch_to_record(self, leader_epoch: LeaderEpoch) -> Option<LeaderEpoch> {
        (self.writers != AllowedWriters::Mirror).then_some(leader_epoch)
    }
}

/// The restrictions that a tiered partition's leader must observe because of the records that are
/// already in the object store.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct RemoteLogRestrictions {
    pub floor: Option<Floor>,
    /// The leader must refuse writes while its leader epoch is at or below this one. The object
    /// store may already hold different records at the offsets that those writes would get.
    pub no_writes_until: Option<LeaderEpoch>,
}

/// The end of a partition's remote log in tiered storage. Invariant T4: a leader's local log must
/// reach this offset without diverging.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Floor {
    pub end: Offset,
    last_epoch: Option<LeaderEpoch>,
    uploader_epoch: Option<LeaderEpoch>,
}

impl Floor {
    pub fn of(log: &RemoteLog) -> Self {
        Self {
            end: Offset::from_wire(log.end).unwrap_or_default(),
            last_epoch: LeaderEpoch::from_wire(log.last_epoch),
            uploader_epoch: LeaderEpoch::from_wire(log.leader_epoch),
        }
    }

    /// Whether a local log ends below the remote log's end offset, or has different records at the
    /// uploaded offsets. A leader can have such a log after an unclean election or a loss of data.
    /// `epoch_at` returns the leader epoch of a local record.
    pub fn is_missed_by(
        &self,
        log_end: Offset,
        epoch_at: impl Fn(Offset) -> Option<LeaderEpoch>,
    ) -> bool {
        let epoch_before = |end: Offset| epoch_at(end.saturating_sub(1));
        self.is_not_continued_by_local_log(log_end, epoch_before(self.end), epoch_before(log_end))
    }

    pub(super) fn is_not_continued_by_local_log(
        &self,
        log_end: Offset,
        at_floor: Option<LeaderEpoch>,
        at_end: Option<LeaderEpoch>,
    ) -> bool {
        let differs = at_floor
            .zip(self.last_epoch)
            .is_some_and(|(local, remote)| local != remote);
        // `differs` means that the two logs disagree on the leader epoch of the last uploaded
        // offset. Ignore that if the epoch of the last local record (`at_end`) is at least the
        // epoch of the leader that uploaded. The leader that wrote this local record had already
        // checked its log against the remote log.
        //
        // That also holds for a mirrored record. It carries an epoch of the source cluster, but the
        // leader that copied it had an even higher epoch (invariant X2).
        log_end < self.end || (differs && at_end < self.uploader_epoch)
    }
}
