//! Refuses to create a cluster on the empty directory beneath a missing mount. That cluster would
//! appear healthy, while the real data are on the disk that is not mounted.

use std::path::PathBuf;

use ottla_platform::mounts::missing_mount_point;

/// A data directory lies below a mount point whose disk is missing.
#[derive(Debug, thiserror::Error)]
#[error(
    "{point} is listed in /etc/fstab but is not mounted, so no cluster is created in {dir}: mount \
     it. If that disk is no longer in use, remove its line from /etc/fstab"
)]
pub struct NotMounted {
    dir: PathBuf,
    point: PathBuf,
}

/// Fails if one of `dirs`, which need not exist, lies beneath a missing mount.
pub(crate) fn refuse_unmounted_dirs(dirs: &[PathBuf]) -> Result<(), NotMounted> {
    for dir in dirs {
        if let Some(point) = missing_mount_point(dir) {
            let dir = dir.clone();
            return Err(NotMounted { dir, point });
        }
    }
    Ok(())
}
