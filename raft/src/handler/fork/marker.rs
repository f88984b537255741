//! An empty file that records a fork across restarts. The node might not detect the fork again, because the leader may have purged the
//! conflicting entries.
//!
//! The file name contains the node's id, because an operator who chooses this node's history copies the directory to the other nodes, where
//! the marker must not apply.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use tokio::sync::watch;

use crate::config::{IoMode, RaftConfig};
use crate::error::StartError;
use crate::fs::Fs;
use crate::snapshot::io_error;

#[derive(Clone)]
pub(super) struct Marker {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    path: PathBuf,
    io: IoMode,
    exists: bool,
}

impl Marker {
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

    pub(super) fn exists(&self) -> bool {
        self.exists
    }

    /// Creates and removes the file as `is_found` changes, until the node has stopped.
    pub(super) async fn follow(mut self, mut is_found: watch::Receiver<bool>) {
        while is_found.changed().await.is_ok() {
            if *is_found.borrow_and_update() == self.exists {
                continue;
            }
            let marker = self.clone();
            let toggled = match self.io {
                IoMode::Thread => {
                    let toggled = tokio::task::spawn_blocking(move || marker.toggle()).await;
                    toggled.map_err(io::Error::other).flatten()
                }
                IoMode::Task { .. } => marker.toggle(),
            };
            match toggled {
                Ok(()) => self.exists = !self.exists,
                Err(error) => {
                    tracing::warn!(%error, path = %self.path.display(), "cannot record whether \
                        this node's metadata conflict with the leader's, so do not restart it \
                        until they agree");
                }
            }
        }
    }

    fn toggle(&self) -> io::Result<()> {
        if self.exists {
            self.fs.remove(&self.path)?;
        } else {
            self.fs.create(&self.path)?.sync()?;
        }
        self.fs.sync_dir(&self.dir)
    }
}
