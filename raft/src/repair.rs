//! Checks the files of a stopped node. Damaged files can be rebuilt, or renamed to `NAME.aside` so
//! that the node starts empty.

use std::io;
use std::path::Path;

use crate::archive::SnapshotMetaRecord;
use crate::error::StartError;
use crate::fs::{self, Fs};
use crate::log;
use crate::node::{LOG_DIR, Raft, SNAPSHOTS_DIR};
use crate::snapshot::{self, CurrentSnapshot};
use crate::types::NodeId;

/// Checks the log and the snapshot in `dir` without changing them. Returns the problems that would
/// make [`Raft::start`] fail: at most one for the log and one for the snapshot. Neither a missing
/// directory nor an incomplete last write counts as a problem.
pub fn verify(fs: &dyn Fs, dir: &Path) -> Vec<StartError> {
    let purged = log::verify(fs, &dir.join(LOG_DIR));
    match (purged, snapshot::read_newest(fs, &dir.join(SNAPSHOTS_DIR))) {
        (Ok(purged), Ok(snapshot)) => {
            let covered = snapshot.and_then(|snapshot| snapshot.meta.last_log_id);
            let checked =
                check_snapshot_includes_purged_entries(dir, purged, covered.map(|id| id.index));
            checked.err().into_iter().collect()
        }
        (log, snapshot) => log.err().into_iter().chain(snapshot.err()).collect(),
    }
}

/// Fails if the log was purged beyond `covered`, the index of the snapshot's last entry.
/// Without this check, a node that lost its snapshot would start with an empty state.
pub(crate) fn check_snapshot_includes_purged_entries(
    dir: &Path,
    purged: Option<u64>,
    covered: Option<u64>,
) -> Result<(), StartError> {
    if purged <= covered {
        return Ok(());
    }
    Err(StartError::Corrupt {
        path: dir.join(SNAPSHOTS_DIR),
        position: 0,
        reason: "the snapshot that replaces the beginning of the log is missing",
    })
}

impl Raft {
    /// Rebuilds the log in `dir` from its intact parts, and renames the old segments and any
    /// damaged snapshot to `NAME.aside`. Returns `false` and changes nothing if an entry may be
    /// lost, or if `node` is not the quorum's only member.
    ///
    /// # Errors
    ///
    /// The file system failed, or the snapshot has a newer format.
    pub fn salvage(fs: &dyn Fs, dir: &Path, node: NodeId) -> io::Result<bool> {
        let snapshots = dir.join(SNAPSHOTS_DIR);
        let (snapshot, damaged) = match snapshot::read_newest(fs, &snapshots) {
            Ok(snapshot) => (snapshot, Vec::new()),
            Err(StartError::Corrupt { .. }) => (None, snapshot::list_file_names(fs, &snapshots)?),
            Err(error) => return Err(io::Error::other(error)),
        };
        let snapshot = snapshot.map(|CurrentSnapshot { meta, .. }| SnapshotMetaRecord::from(&meta));
        if !log::salvage_single_node_log(fs, &dir.join(LOG_DIR), snapshot.as_ref(), node)? {
            return Ok(false);
        }
        fs::rename_with_aside_suffix(fs, &snapshots, damaged)?;
        Ok(true)
    }

    /// Renames the log and the snapshot in `dir` to names that end in `.aside`, so that the node
    /// starts empty. The node forgets its votes and acknowledgements, so the caller must first give
    /// it a new [`DirectoryId`](crate::DirectoryId), durably.
    ///
    /// # Errors
    ///
    /// The file system failed.
    pub fn set_aside(fs: &dyn Fs, dir: &Path) -> io::Result<()> {
        let snapshots = dir.join(SNAPSHOTS_DIR);
        fs::rename_with_aside_suffix(fs, &snapshots, snapshot::list_file_names(fs, &snapshots)?)?;
        log::rename_log_files_aside(fs, &dir.join(LOG_DIR))
    }
}
