//! Removes the bytes of past commands from the disk, because a command may hold a secret.
//!
//! Only the log's ordinary steps are used: a new segment, a snapshot, and a purge of what the durable snapshot covers. No live file is
//! written over, so a crash leaves a state that could also arise without an erasure.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use crate::error::Fatal;
use crate::fs::{self, Fs};
use crate::log::SPARE;
use crate::node::{LOG, Raft, SNAPSHOTS};
use crate::types::LogIndex;

/// The time between two looks at the progress of an erasure.
const PAUSE: Duration = Duration::from_millis(200);

impl Raft {
    /// Lists the files in `dir` that may hold commands or states, including those that were set aside.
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

    /// Replaces this node's snapshot, and every entry that it has written so far, by a newer snapshot. The call waits while the disk
    /// is full, and until the quorum has committed that far.
    ///
    /// # Errors
    ///
    /// The node has stopped.
    pub async fn erase_history(&self) -> Result<(), Fatal> {
        let (log, failed) = (&self.inner.log, |error| Fatal(Arc::new(error)));
        while !log.has_spare().await {
            self.pause().await?;
        }
        let Some(last) = log.seal().await.map_err(failed)?.map(LogIndex) else {
            return Ok(());
        };
        while log.purged() < Some(last.0) {
            // openraft ignores the request for a snapshot while it builds one, and puts off a purge while it sends the entries.
            let metrics = self.metrics();
            if metrics.snapshot >= Some(last) {
                self.trigger_purge(last).await?;
            } else if metrics.applied >= Some(last) {
                self.trigger_snapshot().await?;
            }
            self.pause().await?;
        }
        // The writer removes segments after the group that holds the purge, which the first flush may be part of.
        log.flush().await.map_err(failed)?;
        log.flush().await.map_err(failed)
    }

    /// Waits for a moment, and fails if the engine no longer answers.
    async fn pause(&self) -> Result<(), Fatal> {
        tokio::time::sleep(PAUSE).await;
        self.is_initialized().await.map(drop)
    }
}
