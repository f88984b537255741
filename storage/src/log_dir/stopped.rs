//! Gives offline tools access to the data directory of a stopped node. Opening it takes the node's lock, but repairs and removes nothing.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::identity::Identity;
use super::start::{StartError, fault, lock};
use super::{names, remove};
use crate::fs::{File, Fs, OpenMode};
use crate::ids::{LeaderEpoch, LogId, Offset};
use crate::journal::{self, LogKey, LogState};
use crate::meta_properties::{MetaProperties, guard};
use crate::recovery::{OpenError, epochs, read_metadata};
use crate::segment::scan::HeaderScan;
use crate::segment::{FileKind, SegmentDir};
use crate::time::WallMillis;
use crate::write_ahead::replay::WriteAheadFiles;

/// A locked data directory.
#[derive(Debug)]
pub struct StoppedDir {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    properties: MetaProperties,
    _lock: Arc<dyn File>,
}

/// A log, as its own files describe it.
#[derive(Clone, Debug)]
pub struct StoredLog {
    /// The topic's id and the partition.
    pub key: LogKey,
    /// The topic's name.
    pub topic: String,
    /// The total size of the log's segments.
    pub bytes: u64,
    /// The latest leader epoch found in the log's checkpoint, its batches or the journal.
    pub last_epoch: Option<LeaderEpoch>,
    /// Whether the log was taken out of use and renamed with the suffix `-stray`.
    pub is_stray: bool,
    /// Whether the log has a substitute name, because another topic's log needed the real one.
    pub is_parked: bool,
    /// The log's directory.
    pub dir: PathBuf,
}

impl StoppedDir {
    /// Locks an existing directory until the result is dropped.
    ///
    /// # Errors
    /// A node uses the directory, it belongs to another node, or it cannot be read.
    pub fn open(fs: Arc<dyn Fs>, path: &Path, node_id: i32) -> Result<Self, StartError> {
        let lock = lock(&*fs, path, 0)?;
        Ok(Self {
            properties: Identity::read(&*fs, path, node_id)?,
            fs,
            path: path.to_owned(),
            _lock: lock,
        })
    }

    /// The directory's path.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// The contents of `meta.properties` when the directory was opened.
    pub fn properties(&self) -> &MetaProperties {
        &self.properties
    }

    /// Replaces `meta.properties` in one step, durably.
    ///
    /// # Errors
    /// The file system failed.
    pub fn write_properties(&self, properties: &MetaProperties) -> Result<(), StartError> {
        guard::write(&*self.fs, &self.path, properties).map_err(error_at(&self.path))
    }

    /// Copies the write-ahead log's records into their segments, which may lack them after a power failure.
    ///
    /// # Errors
    /// The file system failed, or a later release wrote the files.
    pub fn replay_write_ahead_log(&self) -> Result<(), StartError> {
        let entries = self.fs.list(&self.path).map_err(error_at(&self.path))?;
        let states = self.journal_states()?;
        let leftovers = WriteAheadFiles::among(&*self.fs, &self.path, &entries);
        Ok(leftovers.copy_to_segments(&states)?)
    }

    /// Every log, including those that were set aside. One without a readable `partition.metadata` has the nil topic id.
    ///
    /// # Errors
    /// The file system failed.
    pub fn logs(&self) -> Result<Vec<StoredLog>, StartError> {
        let mut logs = Vec::new();
        let entries = self.fs.list(&self.path).map_err(error_at(&self.path))?;
        let states = self.journal_states()?;
        for entry in entries.iter().filter(|entry| entry.is_dir) {
            let log = self.read_log(&entry.name, &states);
            logs.extend(log.map_err(error_at(&self.path.join(&entry.name)))?);
        }
        Ok(logs)
    }

    fn journal_states(&self) -> Result<BTreeMap<LogKey, LogState>, StartError> {
        let path = self.path.join(journal::FILE_NAME);
        match self.fs.open(&path, OpenMode::Read) {
            Ok(file) => Ok(journal::replay(&*file, &path, None)?.logs),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
            Err(error) => Err(error_at(&path)(error)),
        }
    }

    fn read_log(
        &self,
        name: &str,
        states: &BTreeMap<LogKey, LogState>,
    ) -> io::Result<Option<StoredLog>> {
        let former = names::original_name_of_stray(name);
        let Some((topic, partition)) = names::parse_log_dir_name(former.unwrap_or(name)) else {
            return Ok(None);
        };
        let dir = self.path.join(name);
        let log = match read_metadata(&*self.fs, &dir) {
            Ok(Some(log)) => log,
            Ok(None) | Err(OpenError::DamagedMetadata(_)) => LogId::new(uuid::Uuid::nil()),
            Err(error) => return Err(io::Error::other(error)),
        };
        let mut segments = BTreeMap::new();
        for file in self.fs.list(&dir)? {
            if let Some((base, FileKind::Log)) = FileKind::parse(&file.name) {
                let file = self.fs.open(&dir.join(file.name), OpenMode::Read)?;
                segments.insert(base, file.stat()?.len);
            }
        }
        let home = SegmentDir::new(Arc::clone(&self.fs), dir.clone());
        let checkpoint = epochs::read(&home).map_err(io::Error::other)?;
        let key = LogKey { log, partition };
        // The checkpoint can lag behind. The journal knows the epochs of the synced batches, and an epoch that has no batch yet.
        let state = states
            .get(&key)
            .filter(|it| former.is_none() && it.last_epoch.is_some());
        let mut last_epoch = checkpoint
            .latest()
            .map(|it| it.epoch)
            .max(state.and_then(|it| it.last_epoch));
        let end = segments.last_key_value();
        if state.is_none_or(|it| it.is_dirty || end != Some((&it.active_base, &it.active_size))) {
            let from = state.map_or(Offset::ZERO, |it| it.recovery_point);
            last_epoch = last_epoch.max(last_epoch_in(&home, &segments, from)?);
        }
        Ok(Some(StoredLog {
            key,
            topic: names::unparked(topic).to_owned(),
            bytes: segments.values().sum(),
            last_epoch,
            is_stray: former.is_some(),
            is_parked: names::unparked(topic) != topic,
            dir,
        }))
    }

    /// When a segment of the log was last modified, if it has one.
    ///
    /// # Errors
    /// The file system failed.
    pub fn last_write(&self, log: &StoredLog) -> Result<Option<WallMillis>, StartError> {
        let mut last = None;
        for entry in self.fs.list(&log.dir).map_err(error_at(&log.dir))? {
            if let Some((_, FileKind::Log)) = FileKind::parse(&entry.name) {
                let path = log.dir.join(entry.name);
                let file = self
                    .fs
                    .open(&path, OpenMode::Read)
                    .map_err(error_at(&path))?;
                last = last.max(Some(file.stat().map_err(error_at(&path))?.modified));
            }
        }
        Ok(last)
    }

    /// Renames a stray back to a regular log, so that the next start adopts and scans it.
    ///
    /// # Errors
    /// The file system failed.
    pub fn bring_back(&self, stray: &StoredLog) -> Result<(), StartError> {
        let rename = |topic: &str| {
            let name = names::log_dir_name(topic, stray.key.partition);
            self.fs.rename(&stray.dir, &self.path.join(name))
        };
        let renamed = match rename(&stray.topic) {
            Err(error) if remove::is_taken(&error) => {
                rename(&names::parked(&stray.topic, stray.key.log))
            }
            renamed => renamed,
        };
        renamed
            .and_then(|()| self.fs.sync_dir(&self.path))
            .map_err(error_at(&stray.dir))
    }
}

/// The highest leader epoch in the last segment that has a batch at or after `from`. `segments` has the size for each base offset.
fn last_epoch_in(
    home: &SegmentDir,
    segments: &BTreeMap<Offset, u64>,
    from: Offset,
) -> io::Result<Option<LeaderEpoch>> {
    for (base, size) in segments.iter().rev() {
        let file = home
            .fs
            .open(&home.path(*base, FileKind::Log), OpenMode::Read)?;
        let mut scan = HeaderScan::new(&*file, 0, *size);
        // Stop at the first unreadable batch without an error, so that it cannot block a quorum recovery. The node checks the epochs
        // again when it opens the log.
        let headers = std::iter::from_fn(|| scan.next().ok()?);
        let later = headers.filter(|(_, it)| it.last_offset() >= from);
        let epoch = later.filter_map(|(_, it)| it.leader_epoch()).max();
        if epoch.is_some() || *base <= from {
            return Ok(epoch);
        }
    }
    Ok(None)
}

fn error_at(path: &Path) -> impl FnOnce(io::Error) -> StartError {
    move |source| fault(path, 0, source)
}
