//! Closes logs, and stops a data directory cleanly.
//!
//! The caller first closes every log. `LogDir::stop` then removes the write-ahead log, writes the
//! checkpoints, syncs the journal, and writes the clean-shutdown marker. The marker guarantees that
//! no log needs recovery, so it is not written if any log is still dirty.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::recover::schedule_recovery_scan;
use super::{Done, LogDir, LogStatus, worker};
use crate::checkpoint::{
    LOG_START_FILE, LogName, RECOVERY_POINT_FILE, REPLICATION_FILE, encode_offsets,
};
use crate::clean_shutdown;
use crate::directory::group::LogJob;
use crate::directory::queue::{Job, QueuedJob};
use crate::directory::{Directory, Fault, replace_file_atomically};
use crate::ids::Offset;
use crate::journal::{LogKey, LogState};
use crate::log::PartitionLog;
use crate::write_ahead;

/// Why a log was not closed cleanly. Such a log needs recovery, which runs in the background if the
/// error is temporary, and otherwise at the next start of the node.
#[derive(Debug, thiserror::Error)]
pub enum CloseError {
    /// The disk is full.
    #[error("no space left on the disk")]
    DiskFull,
    /// File descriptors or memory ran out.
    #[error("out of file descriptors or memory")]
    OutOfResources,
    /// The directory is offline.
    #[error("the directory is offline")]
    Offline,
}

/// Why a data directory did not shut down cleanly.
#[derive(Debug, thiserror::Error)]
pub enum StopError {
    /// Some logs are still open or need recovery, so the clean-shutdown marker was not written.
    #[error("{count} logs were not closed cleanly")]
    Unclean {
        /// The number of logs that are still open or need recovery.
        count: usize,
    },
    /// The directory was offline, or writing its shutdown files failed.
    #[error("the directory is offline")]
    Offline,
}

impl LogDir {
    /// Closes a log: flushes its records, writes an index and a snapshot if the next open needs
    /// them, and marks the log clean. If background work on the log's files is unfinished, the log
    /// may stay marked dirty. The next open then recovers it.
    pub fn close(&self, log: PartitionLog, done: Done<Result<(), CloseError>>) {
        let catalog = Arc::clone(&self.catalog);
        let key = log.key();
        let topic = Arc::clone(&log.shared().topic);
        let unsynced_bytes = log.shared().unsynced_bytes();
        let config = Arc::clone(log.config());
        let work = move |directory: &Arc<Directory>| -> Job {
            let result = match directory.failure() {
                Some(_) => Err(CloseError::Offline),
                None => log.close().map_err(|fault| {
                    let error = match fault {
                        Fault::Full => CloseError::DiskFull,
                        Fault::OutOfResources(_) => CloseError::OutOfResources,
                        Fault::Sync(_) | Fault::Call(_) => CloseError::Offline,
                    };
                    directory.handle_fault(fault);
                    error
                }),
            };
            Box::new(move |directory| {
                if result.is_ok() {
                    catalog.set_status(key, LogStatus::Closed);
                } else {
                    // The close failed, so schedule a recovery scan. Until the scan is done, the
                    // log cannot be opened or renamed.
                    catalog.set_status(key, LogStatus::Unrecovered);
                    schedule_recovery_scan(directory, &catalog, key, &config);
                }
                done(result);
            })
        };
        self.directory.queue.push(QueuedJob::OfLog(LogJob {
            key,
            topic,
            unsynced_bytes,
            work: Box::new(work),
        }));
    }

    /// Stops the directory cleanly, and blocks until the marker of the clean stop is durable. All
    /// logs must have been closed.
    ///
    /// # Errors
    /// [`StopError`]. The directory's lock is still released, and the next start scans the dirty
    /// logs.
    pub fn stop(&self, broker_epoch: i64) -> Result<(), StopError> {
        self.join_threads();
        let result = self.write_shutdown_files(broker_epoch);
        self.release_lock_file();
        result
    }

    fn write_shutdown_files(&self, broker_epoch: i64) -> Result<(), StopError> {
        worker::run_pending(&self.directory);
        let open = self.catalog.log_keys_matching_status(|status| {
            matches!(status, LogStatus::Open | LogStatus::Unrecovered)
        });
        let dirty = self
            .directory
            .journal
            .logs()
            .iter()
            .filter(|(_, state)| state.is_dirty)
            .count();
        let count = open.len().max(dirty);
        if self.directory.is_offline() {
            return Err(StopError::Offline);
        }
        let written = write_ahead::remove_files_at_shutdown(&self.directory).and_then(|()| {
            write_checkpoints(&self.directory)?;
            self.directory.journal.sync().map_err(Fault::Sync)?;
            if count == 0 {
                write_clean_shutdown_marker(&self.directory, broker_epoch)
            } else {
                Ok(())
            }
        });
        if let Err(fault) = written {
            self.directory.handle_fault(fault);
            return Err(StopError::Offline);
        }
        if count == 0 {
            Ok(())
        } else {
            Err(StopError::Unclean { count })
        }
    }

    pub(super) fn schedule_checkpoints(&self) {
        let every = self.tuning.checkpoint_every;
        let write =
            move |directory: &Arc<Directory>| run_periodic_checkpoint(directory, every, None);
        self.directory.run_after(every, write);
    }
}

/// Writes the offset checkpoint files if the journal has changed, and schedules the next run.
/// `written` is the number of the last journal record that the existing checkpoint files reflect.
fn run_periodic_checkpoint(directory: &Arc<Directory>, every: Duration, mut written: Option<u64>) {
    if directory.is_offline() {
        return;
    }
    let last = Some(directory.journal.last_record_number());
    if written != last {
        match write_checkpoints(directory) {
            Ok(()) => written = last,
            Err(fault) => directory.handle_fault(fault),
        }
    }
    directory.run_after(every, move |directory| {
        run_periodic_checkpoint(directory, every, written);
    });
}

fn write_clean_shutdown_marker(directory: &Directory, broker_epoch: i64) -> Result<(), Fault> {
    let text =
        clean_shutdown::CleanShutdownMarker::encode(broker_epoch, directory.journal.size_bytes());
    replace_file_atomically(
        &*directory.fs,
        &directory.path.join(clean_shutdown::FILE),
        text.as_bytes(),
    )?;
    directory
        .fs
        .sync_dir(&directory.path)
        .map_err(Fault::from_sync_dir_error)
}

/// Writes the recovery point, high watermark and log start checkpoints in Kafka's text format,
/// using the journal's offsets. Kafka's tools can read these files. Startup uses two of them to
/// rebuild a damaged journal.
fn write_checkpoints(directory: &Directory) -> Result<(), Fault> {
    let logs = directory.journal.logs();
    write_checkpoint(directory, RECOVERY_POINT_FILE, &logs, |state| {
        Some(state.recovery_point)
    })?;
    write_checkpoint(directory, REPLICATION_FILE, &logs, |state| {
        Some(state.high_watermark)
    })?;
    // Omit the logs that start at offset 0. Kafka omits more: every log that starts at its first
    // segment's base offset.
    let log_start = |state: &LogState| (state.log_start > Offset::ZERO).then_some(state.log_start);
    write_checkpoint(directory, LOG_START_FILE, &logs, log_start)?;
    directory
        .fs
        .sync_dir(&directory.path)
        .map_err(Fault::from_sync_dir_error)
}

fn write_checkpoint(
    directory: &Directory,
    name: &str,
    logs: &[(LogKey, LogState)],
    offset: impl Fn(&LogState) -> Option<Offset>,
) -> Result<(), Fault> {
    let offsets: BTreeMap<LogName, Offset> = logs
        .iter()
        .filter_map(|(key, state)| {
            let name = LogName {
                topic: state.topic.to_string(),
                partition: key.partition,
            };
            Some((name, offset(state)?))
        })
        .collect();
    let text = encode_offsets(&offsets);
    replace_file_atomically(&*directory.fs, &directory.path.join(name), text.as_bytes())
}
