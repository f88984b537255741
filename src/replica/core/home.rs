//! Decides which data directory is a replica's *home*, and what the controller is told about it.
//!
//! A replica without a home may start an empty log in another directory. The controller decides
//! whether that log takes the place of the old one (invariant R17).

use ottla_metadata::ids::{DIRECTORY_DAMAGED, DIRECTORY_LOST, DIRECTORY_UNASSIGNED};
use ottla_metadata::{BrokerId, PartitionImage};
use ottla_storage::ids::{DirectoryId, LeaderEpoch, Offset};

/// A log as its directory has it on record. A greater value is a more advanced log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct StoredLog {
    pub last_epoch: Option<LeaderEpoch>,
    pub log_end: Offset,
    pub is_dirty: bool,
}

/// Where a replica belongs, as far as the metadata and the stored logs tell.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Home {
    /// This directory has the log.
    Found(DirectoryId),
    /// The metadata name this directory, and the log has never been written to.
    Assigned(DirectoryId),
    /// The replica is new, so any directory will do.
    Any,
    /// The log may be in a directory that this process lacks.
    Unknown,
}

/// Finds the home of a replica among a broker's `directories`, each with its copy of the log.
/// After a disk was missing for a while, several can have one. The directory that the metadata have
/// `assigned` is then preferred, and otherwise the one with the most advanced copy.
pub fn find(
    directories: impl DoubleEndedIterator<Item = (DirectoryId, Option<StoredLog>)> + Clone,
    assigned: DirectoryId,
) -> Home {
    let copies = directories.clone().rev().filter(|(_, log)| log.is_some());
    if let Some((id, _)) = copies.max_by_key(|(id, log)| (*id == assigned, *log)) {
        Home::Found(id)
    } else if directories.into_iter().any(|(id, _)| id == assigned) {
        Home::Assigned(assigned)
    } else if assigned == DIRECTORY_UNASSIGNED {
        Home::Any
    } else {
        Home::Unknown
    }
}

/// Whether a replica without a home may start an empty log when it is opened. Only a follower may,
/// and only if no directory has failed, because a failed directory might hold its log.
pub const fn may_start_empty_log(is_led: bool, has_failed_directory: bool) -> bool {
    !is_led && !has_failed_directory
}

/// Whether a replica without a home opens a log unasked, because an election may be waiting for its
/// report. That is pointless if no other replica is a member, since the partition then waits for
/// the missing disk.
pub fn opens_for_election(partition: &PartitionImage, me: BrokerId) -> bool {
    partition.leader.is_none() && partition.replicas.len() > 1 && partition.last_known_elr != [me]
}

/// Whether a replica in its home can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Usability {
    Usable,
    Damaged,
    /// The directory hangs, or the log is offline.
    Lost,
    /// The whole directory has failed, which the broker reports separately.
    DirectoryFailed,
}

/// The directory id to report to the controller for a replica in `home`, for which the metadata
/// have `assigned`. `None` if there is nothing to report.
pub fn directory_to_report(
    home: DirectoryId,
    usability: Usability,
    assigned: DirectoryId,
) -> Option<DirectoryId> {
    match usability {
        Usability::Usable => Some(home),
        Usability::Damaged => Some(DIRECTORY_DAMAGED),
        Usability::Lost => Some(DIRECTORY_LOST),
        Usability::DirectoryFailed => (assigned != DIRECTORY_LOST).then_some(home),
    }
}

/// Whether the copy of a log in `directory` is outdated, because the replica goes on with another
/// copy, in the directory that the metadata have `assigned`.
pub fn is_superseded(directory: DirectoryId, home: Home, assigned: DirectoryId) -> bool {
    home == Home::Found(assigned) && directory != assigned
}
