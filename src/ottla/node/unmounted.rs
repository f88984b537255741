//! Creates nothing beneath a mount point that `/etc/fstab` lists and that is not mounted, because
//! the mount would later hide it.
//!
//! - A data directory there without this node's identity is offline: the node does not open it. If
//!   it is the directory of the quorum's log, the node exits.
//! - A directory that has the identity may hold records, so it stays in use, and health warns.

use std::path::{Path, PathBuf};

use ottla_platform::mounts::missing_mount_point;
use ottla_storage::fs::Fs;
use ottla_storage::log_dir::LogDir;
use ottla_telemetry::problems::{Code, Problem};

use crate::config::NodeConfig;

/// A data directory lies below a mount point whose disk is missing.
#[derive(Clone, Debug, thiserror::Error)]
#[error(
    "{point} is listed in /etc/fstab but is not mounted, so nothing is stored in {dir}: mount it. \
     If that disk is no longer in use, remove its line from /etc/fstab"
)]
pub struct NotMounted {
    dir: PathBuf,
    point: PathBuf,
}

impl NotMounted {
    fn of(dir: &Path) -> Option<Self> {
        Some(Self {
            point: missing_mount_point(dir)?,
            dir: dir.to_owned(),
        })
    }

    fn problem(&self, code: Code, consequence: &str) -> Problem {
        let point = self.point.display();
        let dir = self.dir.display();
        let message = format!(
            "{point} is listed in /etc/fstab but was not mounted when the node started, so the \
             data directory {dir} {consequence}"
        );
        Problem::new(code, message).affecting("directory", [dir])
    }
}

/// The node's data directories that lie beneath missing mounts.
#[derive(Debug)]
pub(crate) struct Unmounted {
    offline: Vec<NotMounted>,
    in_use: Vec<NotMounted>,
}

impl Unmounted {
    pub(crate) fn find(config: &NodeConfig, fs: &dyn Fs) -> Self {
        // A directory gets the cluster id before its first record.
        let has_identity = |found: &NotMounted| {
            LogDir::peek(fs, &found.dir).is_some_and(|it| {
                it.node_id == Some(config.node_id.get()) && it.cluster_id.is_some()
            })
        };
        let dirs = config.storage.dirs.iter();
        let (in_use, offline) = dirs
            .filter_map(|dir| NotMounted::of(dir))
            .partition(has_identity);
        Self { offline, in_use }
    }

    pub(super) fn is_offline(&self, dir: &Path) -> bool {
        self.offline.iter().any(|it| it.dir == dir)
    }

    /// Fails if one of the `needed` directories is offline.
    pub(crate) fn refuse_offline(&self, needed: &[PathBuf]) -> Result<(), NotMounted> {
        let found = self.offline.iter().find(|it| needed.contains(&it.dir));
        found.cloned().map_or(Ok(()), Err)
    }

    /// These last until the next start, because a later mount changes nothing for this process.
    pub(super) fn problems(&self) -> Vec<Problem> {
        let offline = self.offline.iter().map(|it| {
            it.problem(Code::DiskMissing, "is offline").with_cure(
                "mount the disk and restart the node; if the disk is no longer in use, remove its \
                 line from /etc/fstab or its directory from --data, and restart the node",
            )
        });
        let in_use = self.in_use.iter().map(|it| {
            it.problem(
                Code::DiskNotMounted,
                "stores its records on the file system beneath that mount point",
            )
        });
        offline.chain(in_use).collect()
    }
}

/// Fails if one of `dirs`, which need not exist, lies beneath a missing mount.
pub(crate) fn refuse_unmounted_dirs(dirs: &[PathBuf]) -> Result<(), NotMounted> {
    let found = dirs.iter().find_map(|dir| NotMounted::of(dir));
    found.map_or(Ok(()), Err)
}
