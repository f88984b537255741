//! Explains why a node may not use its data directory. In a container, neither the user nor the
//! volume's owner is obvious.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

/// Adds the node's user and the directory's owner to an error that says that access to one of
/// `dirs` was denied.
pub(super) fn explain(error: anyhow::Error, dirs: &[PathBuf]) -> anyhow::Error {
    let message = crate::message(&error);
    if !message.contains(&Errno::ACCESS.to_string()) {
        return error;
    }
    let mut named = dirs
        .iter()
        .filter(|dir| message.contains(&*dir.to_string_lossy()));
    match named.find_map(|dir| describe_obstacle(dir)) {
        Some(obstacle) => anyhow::anyhow!("{message}. {obstacle}"),
        None => error,
    }
}

fn describe_obstacle(dir: &Path) -> Option<String> {
    // A volume that everyone may write to can still hold the files of another user.
    let identity = dir.join(ottla_storage::meta_properties::FILE);
    let path = identity.ancestors().find(|path| path.exists())?;
    access(path, Access::READ_OK | Access::WRITE_OK).err()?;
    let metadata = path.metadata().ok()?;
    Some(format!(
        "The node runs as {}:{}, and {} belongs to {}:{} with mode {:o}: give the data directory to \
         the node's user with `chown -R`, or run the node as its owner",
        geteuid().as_raw(),
        getegid().as_raw(),
        path.display(),
        metadata.uid(),
        metadata.gid(),
        metadata.mode() & 0o7777
    ))
}
