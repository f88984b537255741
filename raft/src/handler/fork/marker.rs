//! An empty marker file that records a fork, which is a conflict between this node's committed
//! entries and the leader's log. Without the file, a restarted node might miss the fork, because
//! the leader may have purged the conflicting entries.
//!
//! The file's name contains this node's id. If an operator resolves the fork by copying this node's
//! whole directory to the other nodes, those nodes therefore ignore the copied marker.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::watch;

use crate::config::{IoMode, RaftConfig};
use crate::error::StartError;
use crate::fs::Fs;
use crate::snapshot::io_error;

#[derive(Clone)]
pub(super) struct LogDivergedMarkerFile {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    path: PathBuf,
    io: IoMode,
    exists: bool,
}

impl LogDivergedMarkerFile {
    pub(super) fn open(
        fs: Arc<dyn Fs>,
        dir: &Path,
        config: &RaftConfig,
    ) -> Result<Self, StartError> {
        let name = format!("forked-{}", config.node.0);
        let names = fs.list(dir).map_err(io_error("list", dir))?;
        Ok(Self {
            fs,
            dir: dir.to_owned(),
            path: dir.join(&name),
            io: config.io,
            exists: names.contains(&name),
        })
    }

    pub(super) fn existed_when_opened(&self) -> bool {
        self.exists
    }

    /// Creates the marker file when `is_diverged` becomes true, and removes the file when
    /// `is_diverged` becomes false. Runs until the node stops.
    pub(super) async fn keep_in_sync_with_flag(self, mut is_diverged: watch::Receiver<bool>) {
        // Whether the marker file exists on disk. `None` means unknown, because the last attempt to
        // create or remove the file failed.
        let mut recorded = Some(self.exists);
        while is_diverged.changed().await.is_ok() {
            let is_forked = *is_diverged.borrow_and_update();
            if recorded == Some(is_forked) {
                continue;
            }
            let marker = self.clone();
            let record = move || marker.create_or_remove_file(is_forked);
            let result = match self.io {
                IoMode::Thread => {
                    let joined = tokio::task::spawn_blocking(record).await;
                    joined.map_err(io::Error::other).flatten()
                }
                IoMode::Task { .. } => record(),
            };
            recorded = result.is_ok().then_some(is_forked);
            if let Err(error) = result {
                tracing::warn!(%error, path = %self.path.display(), "cannot record whether \
                    this node's metadata conflict with the leader's, so do not restart it \
                    until they agree");
            }
        }
    }

    /// Creates the marker file if `is_forked`, and removes the file otherwise. Then syncs the
    /// directory. The call is idempotent.
    fn create_or_remove_file(&self, is_forked: bool) -> io::Result<()> {
        let changed = if is_forked {
            self.fs.create(&self.path).and_then(|file| file.sync())
        } else {
            self.fs.remove(&self.path)
        };
        match changed {
            Err(error) if is_forked && error.kind() == io::ErrorKind::AlreadyExists => {}
            Err(error) if !is_forked && error.kind() == io::ErrorKind::NotFound => {}
            changed => changed?,
        }
        self.fs.sync_dir(&self.dir)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use super::*;
    use crate::fs::memory::MemoryFs;
    use crate::types::{ClusterId, DirectoryId, NodeId};

    #[tokio::test]
    async fn clearing_the_flag_removes_the_marker_file_even_if_its_sync_failed() {
        let memory = MemoryFs::default();
        let config = RaftConfig::new(ClusterId::default(), NodeId(1), DirectoryId::default());
        let open = || {
            LogDivergedMarkerFile::open(Arc::new(memory.clone()), Path::new("/log"), &config)
                .unwrap()
        };
        let (found, is_diverged) = watch::channel(false);
        let following = tokio::spawn(open().keep_in_sync_with_flag(is_diverged));
        memory.fails_next_sync.store(true, Ordering::SeqCst);
        found.send(true).unwrap();
        while !open().existed_when_opened() {
            tokio::task::yield_now().await;
        }
        found.send(false).unwrap();
        drop(found);
        following.await.unwrap();
        assert!(!open().existed_when_opened());
    }
}
