//! Stores snapshots. Each snapshot is one file, which is written under a temporary name, synced and
//! renamed. The newest snapshot is also kept in memory.
//!
//! A file under its final name is complete and never changes. If the newest file is invalid, it is
//! therefore damaged rather than half-written, and startup fails. A running node sends snapshots
//! from memory, so later damage to the file cannot spread to other nodes.
//!
//! On a full disk, saving waits for space instead of failing, because openraft stops the node on
//! any storage error.

mod format;
#[cfg(test)]
mod tests;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use tokio::sync::watch;

use crate::archive::SnapshotMetaRecord;
use crate::config::IoMode;
use crate::engine::SnapshotMeta;
use crate::error::StartError;
use crate::fs::{self, Fs};
use crate::jitter;

const FILE_SUFFIX: &str = ".snapshot";
const TEMP_FILE_NAME: &str = "snapshot.unfinished";
/// The delay before a snapshot is retried on a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_secs(1);

pub(crate) use format::{DecodeError, decode, encode};

/// A handle to the snapshot directory, in which only the newest snapshot is used. Clones share the
/// same state.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotStore(Arc<SnapshotStoreState>);

#[derive(Debug)]
struct SnapshotStoreState {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    io: IoMode,
    /// Held while a file is written, so that there is only one writer. Production code never takes
    /// this lock on the async runtime, where waiting for the disk would stop the heartbeats.
    writing: Mutex<WriterState>,
    /// The newest durable snapshot. This lock is never held during I/O, so async code may take it.
    current: Mutex<Option<CurrentSnapshot>>,
    coverage: watch::Sender<DurableSnapshotStatus>,
    /// Whether a snapshot is waiting for disk space.
    is_full: AtomicBool,
    /// Set at shutdown. Saving on a full disk then fails instead of waiting.
    is_closing: watch::Sender<bool>,
}

#[derive(Debug, Default)]
struct WriterState {
    /// Set at shutdown to forbid further writes, because a restarted node may already be using the
    /// directory.
    is_closed: bool,
}

/// The index of the last entry in the newest durable snapshot, and whether saving a snapshot has
/// failed. The log watches this value, because it may purge entries only once they are in a durable
/// snapshot.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct DurableSnapshotStatus {
    pub(crate) last: Option<u64>,
    pub(crate) has_failed: bool,
}

/// The newest snapshot.
#[derive(Clone, Debug)]
pub(crate) struct CurrentSnapshot {
    pub(crate) meta: SnapshotMeta,
    pub(crate) path: PathBuf,
    pub(crate) state: Arc<Vec<u8>>,
}

impl CurrentSnapshot {
    /// The serialized state of the state machine.
    pub(crate) fn state(&self) -> &[u8] {
        &self.state
    }
}

/// Lists the snapshot files in `dir`, oldest first. Each name starts with a zero-padded log index,
/// so the names sort by age.
pub(crate) fn list_file_names(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<String>> {
    let mut names = fs::list_or_empty(fs, dir)?;
    names.retain(|name| name.ends_with(FILE_SUFFIX));
    Ok(names)
}

/// Reads and checks the newest snapshot in `dir`, and changes nothing.
pub(crate) fn read_newest(fs: &dyn Fs, dir: &Path) -> Result<Option<CurrentSnapshot>, StartError> {
    let Some(newest) = list_file_names(fs, dir)
        .map_err(io_error("list", dir))?
        .pop()
    else {
        return Ok(None);
    };
    let path = dir.join(newest);
    let content = fs::read_all(fs, &path).map_err(io_error("read snapshot", &path))?;
    match decode(&content) {
        Ok(view) => Ok(Some(CurrentSnapshot {
            meta: view.meta.into(),
            path,
            state: Arc::new(view.state.to_vec()),
        })),
        Err(DecodeError::Newer(found)) => Err(StartError::NewerFormat {
            path,
            found,
            known: format::VERSION,
        }),
        Err(DecodeError::Invalid(reason)) => Err(StartError::Corrupt {
            path,
            position: 0,
            reason,
        }),
    }
}

/// Parses a snapshot's file name, and returns the index of the snapshot's last entry.
pub(crate) fn index_from_file_name(name: &str) -> Option<u64> {
    name.strip_suffix(FILE_SUFFIX)?.parse().ok()
}

/// Writes a snapshot durably, and returns its path.
pub(crate) fn write_file_durably(
    fs: &dyn Fs,
    dir: &Path,
    meta: &SnapshotMetaRecord,
    state: &[u8],
) -> io::Result<PathBuf> {
    let index = meta.last.map_or(0, |id| id.index);
    let path = dir.join(format!("{index:020}{FILE_SUFFIX}"));
    let unfinished = dir.join(TEMP_FILE_NAME);
    if let Err(error) = write_and_sync(fs, &unfinished, &encode(meta, state)) {
        // Free the space in case the disk is full. If the removal fails too, the next snapshot
        // removes the file.
        let _ = fs.remove(&unfinished);
        return Err(error);
    }
    fs.rename(&unfinished, &path)?;
    fs.sync_dir(dir)?;
    Ok(path)
}

fn remove_if_exists(fs: &dyn Fs, path: &Path) -> io::Result<()> {
    match fs.remove(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

fn write_and_sync(fs: &dyn Fs, path: &Path, content: &[u8]) -> io::Result<()> {
    remove_if_exists(fs, path)?;
    let file = fs.create(path)?;
    file.write_at(0, content)?;
    file.sync()
}

pub(crate) fn io_error(
    action: &'static str,
    path: &Path,
) -> impl FnOnce(io::Error) -> StartError + use<> {
    let path = path.to_owned();
    move |source| StartError::Io {
        action,
        path,
        source,
    }
}

impl SnapshotStore {
    pub(crate) fn open(fs: Arc<dyn Fs>, dir: PathBuf, io: IoMode) -> Result<Self, StartError> {
        let coverage = watch::Sender::default();
        let inner = SnapshotStoreState {
            fs,
            dir,
            io,
            writing: Mutex::default(),
            current: Mutex::default(),
            coverage,
            is_full: AtomicBool::new(false),
            is_closing: watch::Sender::new(false),
        };
        let current = inner.recover_newest()?;
        inner.publish_last_index(current.as_ref());
        *inner.lock_current() = current;
        Ok(Self(Arc::new(inner)))
    }

    pub(crate) fn current(&self) -> Option<CurrentSnapshot> {
        self.0.lock_current().clone()
    }

    /// Returns a receiver that is notified when a snapshot has become durable, or when saving it
    /// has failed.
    pub(crate) fn watch_status(&self) -> watch::Receiver<DurableSnapshotStatus> {
        self.0.coverage.subscribe()
    }

    /// Waits for the write in progress, if any, and forbids further writes.
    pub(crate) async fn close(&self) {
        let inner = Arc::clone(&self.0);
        // Use a blocking thread, because taking the lock may have to wait until a whole snapshot
        // has been written.
        let closed = tokio::task::spawn_blocking(move || inner.lock_writer().is_closed = true);
        drop(closed.await);
    }

    /// Whether a snapshot is waiting to be saved because the disk is full.
    pub(crate) fn is_waiting_for_space(&self) -> bool {
        self.0.is_full.load(Ordering::Relaxed)
    }

    /// From now on, saving a snapshot on a full disk fails instead of waiting for space. This lets
    /// the node shut down.
    pub(crate) fn stop_waiting_for_space(&self) {
        self.0.is_closing.send_replace(true);
    }

    /// Saves a snapshot durably, unless a newer snapshot exists. On a full disk, the call retries
    /// until there is space or the node shuts down.
    pub(crate) async fn save(&self, meta: SnapshotMeta, state: Arc<Vec<u8>>) -> io::Result<()> {
        let mut is_closing = self.0.is_closing.subscribe();
        loop {
            let saved = self
                .save_without_retry(meta.clone(), Arc::clone(&state))
                .await;
            match &saved {
                Err(error) if fs::is_disk_full_error(error) && !*is_closing.borrow_and_update() => {
                    if !self.0.is_full.swap(true, Ordering::Relaxed) {
                        tracing::warn!(
                            "disk full: there is no space for a snapshot of the metadata; the node retries until you free some space"
                        );
                    }
                }
                _ => {
                    self.0.is_full.store(false, Ordering::Relaxed);
                    if saved.is_err() {
                        self.0
                            .coverage
                            .send_modify(|coverage| coverage.has_failed = true);
                    }
                    return saved;
                }
            }
            // Retry after the delay, or one last time when the shutdown begins.
            drop(tokio::time::timeout(DISK_FULL_RETRY_DELAY, is_closing.changed()).await);
        }
    }

    async fn save_without_retry(&self, meta: SnapshotMeta, state: Arc<Vec<u8>>) -> io::Result<()> {
        let inner = Arc::clone(&self.0);
        match self.0.io {
            IoMode::Thread => {
                let saved =
                    tokio::task::spawn_blocking(move || inner.save_blocking(meta, state)).await;
                saved.map_err(io::Error::other).flatten()
            }
            IoMode::Task { delay_max } => {
                let delay_max = u64::try_from(delay_max.as_micros()).unwrap_or(u64::MAX);
                let delay = Duration::from_micros(jitter::random_up_to(delay_max));
                tokio::time::sleep(delay).await;
                inner.save_blocking(meta, state)
            }
        }
    }
}

impl SnapshotStoreState {
    fn lock_writer(&self) -> MutexGuard<'_, WriterState> {
        self.writing.lock()
    }

    fn lock_current(&self) -> MutexGuard<'_, Option<CurrentSnapshot>> {
        self.current.lock()
    }

    /// Loads the newest snapshot, and removes the older ones.
    fn recover_newest(&self) -> Result<Option<CurrentSnapshot>, StartError> {
        self.fs
            .create_dir(&self.dir)
            .map_err(io_error("create directory", &self.dir))?;
        // Sync the directory before reading it, because a killed process may have renamed a
        // snapshot without making the rename durable.
        self.fs
            .sync_dir(&self.dir)
            .map_err(io_error("sync directory", &self.dir))?;
        let current = read_newest(&*self.fs, &self.dir)?;
        let mut older =
            list_file_names(&*self.fs, &self.dir).map_err(io_error("list", &self.dir))?;
        older.pop();
        for older in older {
            let older = self.dir.join(older);
            self.fs.remove(&older).map_err(io_error("remove", &older))?;
        }
        Ok(current)
    }

    fn save_blocking(&self, meta: SnapshotMeta, state: Arc<Vec<u8>>) -> io::Result<()> {
        let writing = self.lock_writer();
        if writing.is_closed {
            return Err(io::Error::other("the node has stopped"));
        }
        if self
            .lock_current()
            .as_ref()
            .is_some_and(|old| old.meta.last_log_id > meta.last_log_id)
        {
            return Ok(());
        }
        let path = write_file_durably(
            &*self.fs,
            &self.dir,
            &SnapshotMetaRecord::from(&meta),
            &state,
        )?;
        let new = CurrentSnapshot { meta, path, state };
        self.publish_last_index(Some(&new));
        let path = new.path.clone();
        let old = self.lock_current().replace(new);
        if let Some(old) = old.filter(|old| old.path != path) {
            remove_if_exists(&*self.fs, &old.path)?;
        }
        drop(writing);
        Ok(())
    }

    fn publish_last_index(&self, current: Option<&CurrentSnapshot>) {
        let last = current
            .and_then(|current| current.meta.last_log_id)
            .map(|id| id.index);
        self.coverage.send_modify(|coverage| coverage.last = last);
    }
}
