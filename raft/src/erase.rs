//! Removes the bytes of past commands from the disk, because a command may hold a secret.
//!
//! An erasure starts a new segment, takes a snapshot, and purges the older entries once the
//! snapshot is durable. All three steps also occur in normal operation, so a crash during an
//! erasure needs no special recovery.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::error::Fatal;
use crate::fs::{self, Fs};
use crate::log::SPARE_FILE_NAME;
use crate::node::{LOG_DIR, Raft, SNAPSHOTS_DIR};
use crate::types::LogIndex;

/// How often `erase_history` checks whether its current step has finished.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

impl Raft {
    /// Lists the log and snapshot files in `dir`, except the empty preallocated segment. The list
    /// includes old files that a repair or a recovery has renamed to `*.aside`.
    ///
    /// # Errors
    ///
    /// A directory cannot be read.
    pub fn files(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<PathBuf>> {
        let mut files = Vec::new();
        for dir in [dir.join(LOG_DIR), dir.join(SNAPSHOTS_DIR)] {
            let names = fs::list_or_empty(fs, &dir)?.into_iter();
            files.extend(
                names
                    .filter(|name| name != SPARE_FILE_NAME)
                    .map(|name| dir.join(name)),
            );
        }
        Ok(files)
    }

    /// Removes past commands from this node's disk: takes a new snapshot, then deletes the old
    /// snapshot and all entries written so far. The call waits until the disk has space and the
    /// quorum has committed these entries.
    ///
    /// # Errors
    ///
    /// The node has stopped.
    pub async fn erase_history(&self) -> Result<(), Fatal> {
        let log = &self.inner.log;
        let failed = |error| Fatal(Arc::new(error));
        while !log.ensure_next_segment().await {
            self.wait_for_next_poll().await?;
        }
        let Some(last) = log
            .seal_active_segment()
            .await
            .map_err(failed)?
            .map(LogIndex)
        else {
            return Ok(());
        };
        while log.last_purged_index() < Some(last.0) {
            // Repeat the request on every poll, because openraft may not have acted on it. openraft
            // ignores a snapshot request while it builds another snapshot, and postpones a purge
            // while it is still sending the entries to a follower.
            let metrics = self.metrics();
            if metrics.snapshot >= Some(last) {
                self.trigger_purge(last).await?;
            } else if metrics.applied >= Some(last) {
                self.trigger_snapshot().await?;
            }
            self.wait_for_next_poll().await?;
        }
        // Flush twice, to be sure that the purged segment files are deleted. The log writer may
        // handle the first flush together with the purge, and then acknowledges that flush before
        // it deletes the files.
        log.flush().await.map_err(failed)?;
        log.flush().await.map_err(failed)
    }

    /// Sleeps for one poll interval. Fails if openraft has stopped.
    async fn wait_for_next_poll(&self) -> Result<(), Fatal> {
        tokio::time::sleep(POLL_INTERVAL).await;
        self.is_initialized().await.map(drop)
    }
}
