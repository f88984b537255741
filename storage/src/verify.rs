//! Checks the files of a data directory that no node is using. It changes nothing.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::checkpoint::{CLEANER_FILE, LEADER_EPOCH_FILE};
use crate::checksums::{self, Checksums};
use crate::clean_shutdown::CleanShutdownMarker;
use crate::fs::{Fs, OpenMode, open_if_exists};
use crate::ids::{LogId, Offset};
use crate::index::INDEX_BYTES_MAX;
use crate::journal::{self, JournalError, LogKey, LogState};
use crate::log::aborted_files::FLAG_FILE_NAME;
use crate::log_dir::names;
use crate::meta_properties::guard::MetaPropertiesAndBackup;
use crate::producer_state::ProducerStates;
use crate::recovery::intact::{self, SegmentConstraints};
use crate::recovery::{epochs, read_topic_id};
use crate::segment::{FileKind, Segment, SegmentDir};
use crate::time::WallMillis;
use crate::view::LogView;
use crate::write_ahead::replay::WriteAheadFiles;
use crate::{meta_properties, partition_metadata};

/// Something that is wrong with a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The file or directory.
    pub path: PathBuf,
    /// The offsets whose records this replica has lost, or `None` if no records are known to be
    /// lost.
    pub lost: Option<Range<Offset>>,
    /// A description of the problem, such as "is missing". It is printed after the path.
    pub problem: String,
}

/// The number and total size of the logs that were verified.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Summary {
    /// The number of logs.
    pub logs: usize,
    /// The total size of the verified logs' segment files, in bytes.
    pub bytes: u64,
}

/// Why a directory could not be checked.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    /// The path is neither a data directory nor the directory of a log.
    #[error("{0} is neither a data directory of ottla nor the directory of a log")]
    NotOurs(PathBuf),
    /// A running node has locked the directory.
    #[error(
        "{0} is in use by a running node: stop the node, or run `ottla log verify` without a directory to start a scrub"
    )]
    InUse(PathBuf),
    /// The journal file, which stores the state of the directory's logs, is unreadable or was
    /// written by a later release.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// A file cannot be read.
    #[error("cannot read {path}")]
    Io {
        /// The file, or the directory that holds it.
        path: PathBuf,
        /// The underlying error.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The directory's segments are incomplete until the write-ahead log is replayed.
    #[error(
        "{0} has acknowledged records that are only in its write-ahead log, as is normal after a power failure: start the node, \
         which writes them to their segments, and then verify again"
    )]
    NeedsReplay(PathBuf),
}

fn to_verify_error<E: std::error::Error + Send + Sync + 'static>(
    path: &Path,
) -> impl Fn(E) -> VerifyError {
    move |source| VerifyError::Io {
        path: path.to_owned(),
        source: Box::new(source),
    }
}

/// Checks a data directory, or the directory of one log, and passes each finding to `each`.
///
/// # Errors
/// Returns a [`VerifyError`] if the check cannot be carried out. A damaged file is reported to
/// `each`, and is not an error.
pub fn directory(
    fs: &Arc<dyn Fs>,
    path: &Path,
    mut each: impl FnMut(Finding),
) -> Result<Summary, VerifyError> {
    let entries = fs.list(path).map_err(to_verify_error(path))?;
    let has = |name: &str| entries.iter().any(|entry| entry.name == name);
    let is_data = has(journal::FILE_NAME) || has(meta_properties::FILE);
    if !is_data
        && !has(partition_metadata::FILE)
        && !entries
            .iter()
            .any(|entry| FileKind::parse_file_name(&entry.name).is_some())
    {
        return Err(VerifyError::NotOurs(path.to_owned()));
    }
    let data = if is_data {
        path.to_owned()
    } else {
        path.join("..")
    };
    let lock = data.join(names::LOCK_FILE);
    let lock = fs.open(&lock, OpenMode::Read).and_then(|_| fs.lock(&lock));
    if lock
        .as_ref()
        .is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    {
        return Err(VerifyError::InUse(path.to_owned()));
    }
    let mut checker = DirectoryChecker {
        fs,
        each: &mut each,
        summary: Summary::default(),
    };
    let (mut states, is_journal_intact) = read_journal(&**fs, &data)?;
    if is_data || !states.is_empty() {
        checker.check_write_ahead_log(&data, &states)?;
    }
    if !is_data {
        let name = path.file_name().and_then(|name| name.to_str());
        checker.check_log(path, name.and_then(|name| states.get(name)))?;
        return Ok(checker.summary);
    }
    let identity = MetaPropertiesAndBackup::read(&**fs, path).map_err(to_verify_error(path))?;
    if let Some(name) = identity.damaged_file_name() {
        let problem = "is damaged or missing; the node restores it at its next start";
        checker.report_finding(path.join(name), None, problem);
    }
    if !is_journal_intact {
        checker.report_finding(
            data.join(journal::FILE_NAME),
            None,
            "is damaged or missing; the node rebuilds it from the logs",
        );
    }
    checker.check_file_checksum(&Checksums::new(Arc::clone(fs), path), path, CLEANER_FILE)?;
    for entry in entries
        .iter()
        .filter(|entry| entry.is_dir && names::parse_log_dir_name(&entry.name).is_some())
    {
        checker.check_log(&path.join(&entry.name), states.remove(&entry.name).as_ref())?;
    }
    for (name, (_, state)) in states {
        let lost = Some(state.log_start..state.recovery_point).filter(|lost| !lost.is_empty());
        checker.report_finding(path.join(name), lost, "is missing");
    }
    Ok(checker.summary)
}

type LogStatesByDirName = BTreeMap<String, (LogKey, LogState)>;

/// Reads the partition journal of the data directory `data`. Returns each log's recorded state,
/// keyed by the log's directory name, and a flag that is true if the journal is intact. If the
/// journal is damaged, states that may be outdated are left out.
fn read_journal(fs: &dyn Fs, data: &Path) -> Result<(LogStatesByDirName, bool), VerifyError> {
    let path = data.join(journal::FILE_NAME);
    let file = match fs.open(&path, OpenMode::Read) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Ok((LogStatesByDirName::new(), false));
        }
        file => file.map_err(to_verify_error(&path))?,
    };
    let stop = CleanShutdownMarker::read(fs, data).map_err(to_verify_error(data))?;
    let journal::ReplayedJournal { logs, outdated, .. } = journal::replay(&*file, &path, stop)?;
    let current = logs.into_iter().filter(|(key, _)| {
        outdated
            .as_ref()
            .is_none_or(|outdated| !outdated.contains(key))
    });
    let named = current.map(|(key, state)| {
        (
            names::log_dir_name(&state.topic, key.partition),
            (key, state),
        )
    });
    Ok((named.collect(), outdated.is_none()))
}

struct DirectoryChecker<'a> {
    fs: &'a Arc<dyn Fs>,
    each: &'a mut dyn FnMut(Finding),
    summary: Summary,
}

impl DirectoryChecker<'_> {
    fn report_finding(&mut self, path: PathBuf, lost: Option<Range<Offset>>, problem: &str) {
        (self.each)(Finding {
            path,
            lost,
            problem: problem.to_owned(),
        });
    }

    fn check_write_ahead_log(
        &mut self,
        data: &Path,
        states: &LogStatesByDirName,
    ) -> Result<(), VerifyError> {
        let entries = self.fs.list(data).map_err(to_verify_error(data))?;
        let leftovers = WriteAheadFiles::from_listing(&**self.fs, data, &entries);
        let comparison = leftovers.compare_with_segments(&states.values().cloned().collect())?;
        if comparison.needs_replay {
            return Err(VerifyError::NeedsReplay(data.to_owned()));
        }
        for path in comparison.damaged {
            let problem =
                "is incomplete or missing; after a power failure, logs may lack their last records";
            self.report_finding(path, None, problem);
        }
        Ok(())
    }

    /// Reports the file `name` if it is missing or does not match its CRC in `checksums`. Does
    /// nothing if no CRC is recorded for the file.
    fn check_file_checksum(
        &mut self,
        checksums: &Checksums,
        dir: &Path,
        name: &str,
    ) -> Result<(), VerifyError> {
        let path = dir.join(name);
        if checksums
            .expected_crc(name)
            .map_err(to_verify_error(dir))?
            .is_none()
        {
            return Ok(());
        }
        match checksums.read_verified(name, INDEX_BYTES_MAX) {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.report_finding(path, None, "is missing; the node rebuilds it");
            }
            Err(error) if checksums::is_corruption_error(&error) => self.report_finding(
                path,
                None,
                "does not match its checksum; the node rebuilds it",
            ),
            Err(error) => return Err(to_verify_error(&path)(error)),
        }
        Ok(())
    }

    fn check_log(
        &mut self,
        dir: &Path,
        known: Option<&(LogKey, LogState)>,
    ) -> Result<(), VerifyError> {
        self.summary.logs += 1;
        let home = Arc::new(SegmentDir::new(Arc::clone(self.fs), dir.to_owned()));
        let found: Option<LogId> = read_topic_id(&**self.fs, dir).ok().flatten();
        if found.is_none() || known.is_some_and(|(key, _)| Some(key.log) != found) {
            self.report_finding(
                dir.join(partition_metadata::FILE),
                None,
                "is damaged or missing",
            );
        }
        let files = list_segment_files(&home).map_err(to_verify_error(dir))?;
        let bases: Vec<Offset> = files
            .iter()
            .filter(|(_, kind)| *kind == FileKind::Log)
            .map(|(base, _)| *base)
            .collect();
        let indexes = bases
            .iter()
            .flat_map(|base| crate::compact::swap::INDEX_KINDS.map(|kind| kind.file_name(*base)));
        for name in indexes.chain([LEADER_EPOCH_FILE, FLAG_FILE_NAME].map(str::to_owned)) {
            self.check_file_checksum(&home.checksums, dir, &name)?;
        }
        for (offset, _) in files
            .iter()
            .filter(|(_, kind)| *kind == FileKind::ProducerSnapshot)
        {
            self.check_producer_snapshot(&home, *offset)?;
        }
        self.check_segments(&home, bases, known.map(|(_, state)| state))
    }

    fn check_producer_snapshot(
        &mut self,
        home: &SegmentDir,
        offset: Offset,
    ) -> Result<(), VerifyError> {
        let path = home.path(offset, FileKind::ProducerSnapshot);
        let bytes = crate::fs::read_all(&*home.fs, &path, INDEX_BYTES_MAX)
            .map_err(to_verify_error(&path))?;
        if ProducerStates::decode(&bytes, offset, WallMillis::ZERO, std::time::Duration::ZERO)
            .is_err()
        {
            self.report_finding(path, None, "is damaged; the node rebuilds it");
        }
        Ok(())
    }

    fn check_segments(
        &mut self,
        home: &Arc<SegmentDir>,
        mut bases: Vec<Offset>,
        state: Option<&LogState>,
    ) -> Result<(), VerifyError> {
        let epochs = epochs::read_checkpoint(home).map_err(to_verify_error(&home.dir))?;
        let log_start = state
            .map(|state| state.log_start)
            .or_else(|| bases.first().copied())
            .unwrap_or_default();
        if bases.first().is_none_or(|first| *first > log_start) {
            bases.insert(0, log_start);
        }
        // If no state is recorded for this log, use the last segment's base offset as the recovery
        // point. This assumes that the earlier segments are complete, and that only the last
        // segment may end with an unfinished write.
        let recovery_point = state
            .map(|state| state.recovery_point)
            .or_else(|| bases.last().copied())
            .unwrap_or_default();
        for (at, base) in bases.iter().copied().enumerate() {
            let path = home.path(base, FileKind::Log);
            let file =
                open_if_exists(&*home.fs, &path, OpenMode::Read).map_err(to_verify_error(&path))?;
            let size = file
                .as_ref()
                .map(|file| file.stat())
                .transpose()
                .map_err(to_verify_error(&path))?
                .map_or(0, |stat| stat.len);
            self.summary.bytes += size;
            let constraints = SegmentConstraints {
                base,
                next: bases.get(at + 1).copied(),
                recovery_point,
                epochs: &epochs,
            };
            let contents = intact::analyze_segment(
                home,
                constraints,
                file.as_deref().map(|file| (file, size)),
            )
            .map_err(to_verify_error(&path))?;
            let intact_bytes: u64 = contents
                .pieces
                .iter()
                .map(|piece| piece.bytes.end - piece.bytes.start)
                .sum();
            let problem = if intact_bytes < size {
                "is damaged"
            } else {
                "is missing or too short, or the next segment is missing"
            };
            for (hole, _) in contents
                .holes
                .iter()
                .filter(|(hole, _)| hole.end > log_start)
            {
                self.report_finding(
                    path.clone(),
                    Some(hole.start.max(log_start)..hole.end),
                    problem,
                );
            }
            if contents.holes.is_empty()
                && intact_bytes < size
                && state.is_none_or(|state| !state.is_dirty)
            {
                self.report_finding(path, None, "ends with bytes that are not an intact batch");
            }
        }
        Ok(())
    }
}

fn list_segment_files(home: &SegmentDir) -> io::Result<Vec<(Offset, FileKind)>> {
    let entries = home.fs.list(&home.dir)?;
    Ok(entries
        .iter()
        .filter_map(|entry| FileKind::parse_file_name(&entry.name))
        .collect())
}

/// Builds a `LogView` for reading a closed log. Its segment files become sealed segments, followed
/// by an empty active segment. Returns `None` if the files cannot be read, or if the first segment
/// begins above the log start offset in `state`.
pub(crate) fn view_of_closed_log(
    fs: &Arc<dyn Fs>,
    dir: PathBuf,
    state: &LogState,
) -> Option<LogView> {
    let home = Arc::new(SegmentDir::new(Arc::clone(fs), dir));
    let mut segments = Vec::new();
    for (base, _) in list_segment_files(&home)
        .ok()?
        .into_iter()
        .filter(|(base, kind)| *kind == FileKind::Log && *base < state.log_end)
    {
        let size = fs
            .open(&home.path(base, FileKind::Log), OpenMode::Read)
            .ok()?
            .stat()
            .ok()?
            .len;
        segments.push(Arc::new(
            Segment::new_sealed_detecting_placeholder(base, Arc::clone(&home), size).ok()?,
        ));
    }
    let epochs = Arc::new(epochs::read_checkpoint(&home).ok()?);
    segments.push(Arc::new(Segment::new_unsealed(state.log_end, home, None)));
    let has_start = segments
        .first()
        .is_some_and(|first| first.base() <= state.log_start);
    has_start.then(|| LogView {
        log_start: state.log_start,
        log_end: state.log_end,
        epochs,
        segments: segments.into(),
        ..LogView::unwritten(None)
    })
}
