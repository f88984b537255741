//! Gives offline tools access to the data directory of a stopped node. `StoppedDir::open` locks the
//! directory but changes no data.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::identity::Identity;
use super::start::{StartError, lock_data_dir, to_start_error};
use super::{names, remove};
use crate::fs::{File, Fs, OpenMode};
use crate::ids::{LeaderEpoch, LogId, Offset};
use crate::journal::{self, LogKey, LogState};
use crate::meta_properties::{MetaProperties, guard};
use crate::recovery::{OpenError, epochs, read_topic_id};
use crate::segment::scan::HeaderScan;
use crate::segment::{FileKind, SegmentDir};
use crate::time::WallMillis;
use crate::write_ahead::replay::WriteAheadFiles;

/// The data directory of a stopped node, locked for use by an offline tool.
#[derive(Debug)]
pub struct StoppedDir {
    fs: Arc<dyn Fs>,
    path: PathBuf,
    properties: MetaProperties,
    _lock: Arc<dyn File>,
}

/// A summary of one log in the data directory of a stopped node.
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
    /// Whether the log's directory has the substitute name `<topic>~<topic id>-<partition>`,
    /// because another log needed the usual name.
    pub is_parked: bool,
    /// The log's directory.
    pub dir: PathBuf,
}

impl StoppedDir {
    /// Locks an existing directory until the result is dropped.
    ///
    /// # Errors
    /// The directory cannot be locked, or its `meta.properties` is unusable or names another node.
    pub fn open(fs: Arc<dyn Fs>, path: &Path, node_id: i32) -> Result<Self, StartError> {
        let lock = lock_data_dir(&*fs, path, 0)?;
        Ok(Self {
            properties: Identity::read_properties(&*fs, path, node_id)?,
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
        guard::write(&*self.fs, &self.path, properties).map_err(io_error_mapper(&self.path))
    }

    /// Copies the write-ahead log's records into their segments, which may lack them after a power
    /// failure.
    ///
    /// # Errors
    /// The file system failed, or the journal or the write-ahead log is unusable, for example
    /// because a later release wrote it.
    pub fn replay_write_ahead_log(&self) -> Result<(), StartError> {
        let entries = self
            .fs
            .list(&self.path)
            .map_err(io_error_mapper(&self.path))?;
        let states = self.read_log_states_from_journal()?;
        let leftovers = WriteAheadFiles::from_listing(&*self.fs, &self.path, &entries);
        Ok(leftovers.copy_to_segments(&states)?)
    }

    /// Lists the regular logs and the logs in `-stray` directories. A log whose
    /// `partition.metadata` is missing or damaged gets the nil topic id.
    ///
    /// # Errors
    /// The file system failed, or the journal is unusable.
    pub fn logs(&self) -> Result<Vec<StoredLog>, StartError> {
        let mut logs = Vec::new();
        let entries = self
            .fs
            .list(&self.path)
            .map_err(io_error_mapper(&self.path))?;
        let states = self.read_log_states_from_journal()?;
        for entry in entries.iter().filter(|entry| entry.is_dir) {
            let log = self.summarize_log(&entry.name, &states);
            logs.extend(log.map_err(io_error_mapper(&self.path.join(&entry.name)))?);
        }
        Ok(logs)
    }

    fn read_log_states_from_journal(&self) -> Result<BTreeMap<LogKey, LogState>, StartError> {
        let path = self.path.join(journal::FILE_NAME);
        match self.fs.open(&path, OpenMode::Read) {
            Ok(file) => Ok(journal::replay(&*file, &path, None)?.logs),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeMap::new()),
            Err(error) => Err(io_error_mapper(&path)(error)),
        }
    }

    fn summarize_log(
        &self,
        name: &str,
        states: &BTreeMap<LogKey, LogState>,
    ) -> io::Result<Option<StoredLog>> {
        let former = names::original_name_of_stray(name);
        let Some((topic, partition)) = names::parse_log_dir_name(former.unwrap_or(name)) else {
            return Ok(None);
        };
        let dir = self.path.join(name);
        let log = match read_topic_id(&*self.fs, &dir) {
            Ok(Some(log)) => log,
            Ok(None) | Err(OpenError::DamagedMetadata(_)) => LogId::new(uuid::Uuid::nil()),
            Err(error) => return Err(io::Error::other(error)),
        };
        let mut segments = BTreeMap::new();
        for file in self.fs.list(&dir)? {
            if let Some((base, FileKind::Log)) = FileKind::parse_file_name(&file.name) {
                let file = self.fs.open(&dir.join(file.name), OpenMode::Read)?;
                segments.insert(base, file.stat()?.len);
            }
        }
        let home = SegmentDir::new(Arc::clone(&self.fs), dir.clone());
        let checkpoint = epochs::read_checkpoint(&home).map_err(io::Error::other)?;
        let key = LogKey { log, partition };
        // Read the log's last leader epoch from the journal too, because the leader epoch
        // checkpoint can be out of date. The journal's value is at least the epoch of the last
        // synced batch, and may be a newer epoch that has no batch yet.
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
            last_epoch = last_epoch.max(last_epoch_in_segments(&home, &segments, from)?);
        }
        Ok(Some(StoredLog {
            key,
            topic: names::strip_topic_id_suffix(topic).to_owned(),
            bytes: segments.values().sum(),
            last_epoch,
            is_stray: former.is_some(),
            is_parked: names::strip_topic_id_suffix(topic) != topic,
            dir,
        }))
    }

    /// The latest modification time of the log's segment files, or `None` if the log has no segment
    /// file.
    ///
    /// # Errors
    /// The file system failed.
    pub fn last_write(&self, log: &StoredLog) -> Result<Option<WallMillis>, StartError> {
        let mut last = None;
        for entry in self.fs.list(&log.dir).map_err(io_error_mapper(&log.dir))? {
            if let Some((_, FileKind::Log)) = FileKind::parse_file_name(&entry.name) {
                let path = log.dir.join(entry.name);
                let file = self
                    .fs
                    .open(&path, OpenMode::Read)
                    .map_err(io_error_mapper(&path))?;
                last = last.max(Some(file.stat().map_err(io_error_mapper(&path))?.modified));
            }
        }
        Ok(last)
    }

    /// Renames a `-stray` directory back to a regular log's subdirectory, so that the next startup
    /// adds the log to the journal and recovers it.
    ///
    /// # Errors
    /// The file system failed.
    pub fn bring_back(&self, stray: &StoredLog) -> Result<(), StartError> {
        let rename = |topic: &str| {
            let name = names::log_dir_name(topic, stray.key.partition);
            self.fs.rename(&stray.dir, &self.path.join(name))
        };
        let renamed = match rename(&stray.topic) {
            Err(error) if remove::is_target_exists_error(&error) => rename(
                &names::topic_name_with_id_suffix(&stray.topic, stray.key.log),
            ),
            renamed => renamed,
        };
        renamed
            .and_then(|()| self.fs.sync_dir(&self.path))
            .map_err(io_error_mapper(&stray.dir))
    }
}

/// The latest leader epoch of the readable batches at or after the offset `from`. `segments` maps
/// each base offset to its file size.
fn last_epoch_in_segments(
    home: &SegmentDir,
    segments: &BTreeMap<Offset, u64>,
    from: Offset,
) -> io::Result<Option<LeaderEpoch>> {
    for (base, size) in segments.iter().rev() {
        let file = home
            .fs
            .open(&home.path(*base, FileKind::Log), OpenMode::Read)?;
        let mut scan = HeaderScan::new(&*file, 0, *size);
        // Treat an unreadable batch as the end of the segment, so that one damaged log cannot stop
        // the tool that rebuilds a lost quorum. The node checks the epochs again when it opens the
        // log.
        let headers = std::iter::from_fn(|| scan.next().ok()?);
        let later = headers.filter(|(_, it)| it.last_offset() >= from);
        let epoch = later.filter_map(|(_, it)| it.leader_epoch()).max();
        if epoch.is_some() || *base <= from {
            return Ok(epoch);
        }
    }
    Ok(None)
}

fn io_error_mapper(path: &Path) -> impl FnOnce(io::Error) -> StartError {
    move |source| to_start_error(path, 0, source)
}
