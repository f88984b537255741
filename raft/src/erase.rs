//! Removes the bytes of past commands from the disk, because a command may hold a secret.
//!
//! An erasure uses only ordinary operations. It starts a new segment, takes a snapshot, and purges the entries that the durable snapshot
//! covers. It overwrites no file that is in use, so a crash leaves a state that could also arise without an erasure.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::error::Fatal;
use crate::fs::{self, Fs};
use crate::log::SPARE;
use crate::node::{LOG, Raft, SNAPSHOTS};
use crate::types::LogIndex;

/// The interval at which an erasure polls its progress.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Raft {
    /// Lists the log and snapshot files in `dir`, including the `.aside` files that a repair or recovery has left.
    ///
    /// # Errors
    ///
    /// A directory cannot be read.
    pub fn files(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for dir in [dir.join(LOG), dir.join(SNAPSHOTS)] {
            let names = fs::list_if_there(fs, &dir)?.into_iter();
            files.extend(
                names
                    .filter(|name| name != SPARE)
                    .map(|name| dir.join(name)),
            );
        }
        Ok(files)
    }

    /// Replaces this node's snapshot, and every entry that it has written so far, with a newer snapshot. The call waits while the disk is
    /// full, and until the quorum has committed those entries.
    ///
    /// # Errors
    ///
    /// The node has stopped.
    pub async fn erase_history(&self) -> Result<(), Fatal> {
        let (log, failed) = (&self.inner.log, |error| Fatal(Arc::new(error)));
        while !log.has_spare().await {
            self.wait_for_next_poll().await?;
        }
        let Some(last) = log.seal().await.map_err(failed)?.map(LogIndex) else {
            return Ok(());
        };
        while log.purged() < Some(last.0) {
            // Repeat the requests, because openraft ignores a snapshot request while it builds a snapshot, and postpones a purge while it
            // replicates the entries.
            let metrics = self.metrics();
            if metrics.snapshot >= Some(last) {
                self.trigger_purge(last).await?;
            } else if metrics.applied >= Some(last) {
                self.trigger_snapshot().await?;
            }
            self.wait_for_next_poll().await?;
        }
        // The writer removes segments only after it has acknowledged the write that contains the purge. The first flush may be part of
        // that write, so only the second flush is sure to wait for the removal.
        log.flush().await.map_err(failed)?;
        log.flush().await.map_err(failed)
    }

    /// Waits for a moment, and fails if the engine no longer answers.
    async fn wait_for_next_poll(&self) -> Result<(), Fatal> {
        tokio::time::sleep(POLL_INTERVAL).await;
        self.is_initialized().await.map(drop)
    }
}
