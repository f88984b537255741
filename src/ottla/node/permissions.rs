//! Explains why a node may not use its data directory. In a container, neither the user nor the
//! volume's owner is obvious.

use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{Access, access};
use rustix::io::Errno;
use rustix::process::{getegid, geteuid};

use super::StartError;

/// Adds the node's user and the directory's owner to an error that has denied the access to one of
/// `dirs`.
pub(crate) fn explain(error: anyhow::Error, dirs: &[PathBuf]) -> anyhow::Error {
    let failure = error.downcast_ref().and_then(StartError::file_failure);
    let Some((path, Errno::ACCESS)) = failure else {
        return error;
    };
    let mut named = dirs.iter().filter(|dir| path.starts_with(dir));
    match named.find_map(|dir| describe_obstacle(dir)) {
        Some(obstacle) => anyhow::anyhow!("{}. {obstacle}", ottla_client::message(&error)),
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
