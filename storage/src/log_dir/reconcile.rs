//! Reconciles the journal with the logs that are on the disk, at startup.
//!
//! Invariant S11: no log is deleted or shortened because its journal record is missing. If the
//! journal is lost or damaged, the log start is derived from the log's files, and a recovery scan
//! finds the log end.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::Arc;

use super::{names, remove};
use crate::checkpoint::{LOG_START_FILE, LogName, RECOVERY_POINT_FILE, decode_offsets};
use crate::directory::{Directory, Fault};
use crate::fs::{DirEntry, read_all};
use crate::ids::{LogId, Offset};
use crate::journal::{FILE_NAME, LogKey, LogState};
use crate::recovery::{OpenError, epochs, ids_differ_in_one_character, read_topic_id};
use crate::segment::{FileKind, SegmentDir};

/// The size limit for reading a checkpoint file. It allows for about a million logs with the
/// longest topic names.
const CHECKPOINT_BYTES_MAX: u64 = 256 << 20;

/// The offsets in the Kafka-format checkpoint files. They are used to rebuild a journal that is
/// found damaged after a clean shutdown.
#[derive(Default)]
struct Checkpoints {
    starts: BTreeMap<LogName, Offset>,
    recovery_points: BTreeMap<LogName, Offset>,
}

pub(super) fn reconcile_journal(
    directory: &Arc<Directory>,
    entries: &[DirEntry],
    was_clean: bool,
) -> io::Result<()> {
    let journal = &directory.journal;
    let outdated = journal.possibly_outdated_logs();
    let checkpoints = if was_clean && outdated.is_some() {
        Checkpoints::read(directory)
    } else {
        Checkpoints::default()
    };
    let is_torn = if outdated.is_some() {
        let path = directory.path.join(FILE_NAME);
        if was_clean {
            tracing::error!(path = %path.display(), "the partition journal is damaged: it is rebuilt from the logs, which are scanned");
        } else {
            // This is only a warning, because the disk may be healthy: in a power failure, a later
            // page of the journal can reach the disk while an earlier page does not.
            tracing::warn!(path = %path.display(), "the partition journal has unreadable records, \
                after a power failure or a fault of the disk: it is rebuilt from the logs, which \
                are scanned");
        }
        // Do not truncate the damaged journal; `compact` rewrites it below. If the node crashes
        // before that, the next startup still sees the damage and repeats the rebuild.
        false
    } else {
        journal.remove_torn_tail()?
    };
    let mut known = logs_by_dir_name(directory);
    if add_unrecorded_renames_to_journal(directory, entries, &known)? {
        known = logs_by_dir_name(directory);
    }
    for entry in entries.iter().filter(|entry| entry.is_dir) {
        let keys = known.get(&entry.name);
        let is_trusted = |keys: &BTreeSet<LogKey>| {
            outdated.is_none_or(|outdated| keys.is_disjoint(outdated))
                && !(is_torn && dir_has_other_topic_id(directory, &entry.name, keys))
        };
        if !keys.is_some_and(is_trusted) {
            rebuild_journal_record(directory, &entry.name, keys, &checkpoints, was_clean)?;
        }
    }
    let all = || journal.logs().into_iter().map(|(key, _)| key);
    directory.doubts.load(|| all().collect())?;
    if outdated.is_some() {
        directory
            .doubts
            .mark_in_doubt(all())
            .map_err(Fault::into_source)?;
        journal.compact().map_err(Fault::into_source)?;
    } else if !was_clean && journal.was_intact_at_start() {
        // After a failed sync, the last records may be only in the page cache, so a new file gets them
        // (decision 0004). On a full disk, the node still starts and tries again later.
        match journal.compact() {
            Ok(()) | Err(Fault::Full) => {}
            Err(fault) => return Err(fault.into_source()),
        }
    }
    journal.sync()
}

/// Groups the logs that the partition journal lists by the name of their subdirectory.
fn logs_by_dir_name(directory: &Directory) -> BTreeMap<String, BTreeSet<LogKey>> {
    let mut known: BTreeMap<String, BTreeSet<LogKey>> = BTreeMap::new();
    for (key, state) in directory.journal.logs() {
        known
            .entry(names::log_dir_name(&state.topic, key.partition))
            .or_default()
            .insert(key);
    }
    known
}

/// Updates the journal for logs' subdirectories whose rename was not recorded because of a crash.
/// Returns true if it found such a directory.
fn add_unrecorded_renames_to_journal(
    directory: &Directory,
    entries: &[DirEntry],
    known: &BTreeMap<String, BTreeSet<LogKey>>,
) -> io::Result<bool> {
    let mut has_found = false;
    let unknown = entries
        .iter()
        .filter(|entry| entry.is_dir && !known.contains_key(&entry.name));
    for entry in unknown {
        let Some((topic, partition)) = names::parse_log_dir_name(&entry.name) else {
            continue;
        };
        let Ok(Some(log)) = read_topic_id(&*directory.fs, &directory.path.join(&entry.name)) else {
            continue;
        };
        let key = LogKey { log, partition };
        let Some(state) = directory.journal.state(key) else {
            continue;
        };
        let old = names::log_dir_name(&state.topic, partition);
        if entries.iter().all(|entry| entry.name != old)
            || dir_has_other_topic_id(directory, &old, &BTreeSet::from([key]))
        {
            // Sync the rename before recording it. If the previous process was killed right after
            // renaming, the rename may not be durable yet.
            directory.fs.sync_dir(&directory.path)?;
            let topic = Arc::from(topic);
            directory.journal.put(key, LogState { topic, ..state })?;
            has_found = true;
        }
    }
    Ok(has_found)
}

/// Whether the topic id stored in the subdirectory `name` matches none of `keys`, the logs that the
/// journal lists under that name. This happens if a topic was recreated and the journal lost that
/// change.
fn dir_has_other_topic_id(directory: &Directory, name: &str, keys: &BTreeSet<LogKey>) -> bool {
    let found = read_topic_id(&*directory.fs, &directory.path.join(name));
    let is_other = |log| {
        keys.iter()
            .all(|key| key.log != log && !ids_differ_in_one_character(log, key.log))
    };
    found.is_ok_and(|log| log.is_some_and(is_other))
}

/// Builds a journal record from the files in the subdirectory `name`. `keys` are the logs that the
/// journal lists under this name. An unusable subdirectory gets no record: it is either ignored or
/// renamed with the suffix `-stray`.
fn rebuild_journal_record(
    directory: &Arc<Directory>,
    name: &str,
    keys: Option<&BTreeSet<LogKey>>,
    checkpoints: &Checkpoints,
    was_clean: bool,
) -> io::Result<()> {
    let Some((topic, partition)) = names::parse_log_dir_name(name) else {
        return Ok(());
    };
    let dir = directory.path.join(name);
    let is_unknown = keys.is_none();
    let mut keys = keys.into_iter().flatten().copied();
    let key = match read_topic_id(&*directory.fs, &dir) {
        Ok(Some(log)) => keys
            .find(|key| ids_differ_in_one_character(log, key.log))
            .or(Some(LogKey { log, partition })),
        Err(OpenError::DamagedMetadata(_)) if is_unknown => {
            // The log cannot be identified without its topic id. Rename its directory, so that the
            // partition can create a new log.
            tracing::error!(dir = %dir.display(), "setting aside a log whose partition.metadata is \
                damaged and that the journal does not know");
            let log = LogId::new(uuid::Uuid::nil());
            remove::rename_to_stray(directory, &dir, topic, LogKey { log, partition })?;
            return directory.fs.sync_dir(&directory.path);
        }
        Ok(None) | Err(_) => keys.next(),
    };
    let Some(key) = key else {
        // The directory's topic id is unknown. A log writes that id to `partition.metadata` before
        // its first record, so this directory has probably never held any records.
        tracing::warn!(dir = %dir.display(), "ignoring a directory that is named like a partition, \
            but is not in the partition journal and has no readable partition.metadata. A crash \
            during a partition's creation can leave one behind; you can delete it if it holds no \
            records");
        return Ok(());
    };
    let files = directory.fs.list(&dir)?;
    let files = files
        .iter()
        .filter_map(|entry| FileKind::parse_file_name(&entry.name));
    let bases: BTreeSet<Offset> = files
        .filter(|(_, kind)| *kind == FileKind::Log)
        .map(|(base, _)| base)
        .collect();
    let first = bases.first().copied().unwrap_or_default();
    let last = bases.last().copied().unwrap_or_default();
    let home = SegmentDir::new(Arc::clone(&directory.fs), dir.clone());
    let was_retained = || epochs::infer_log_start(&home, first).is_ok_and(|start| start.is_some());
    if first > Offset::ZERO && directory.journal.was_intact_at_start() && !was_retained() {
        // The log's first segments are missing. Retention is an unlikely cause, because it runs
        // only on logs that the journal lists. A power failure has probably lost them. Rename the
        // log's directory to `-stray` instead of adding the log to the journal, which would make
        // the loss look like retention.
        tracing::error!(dir = %dir.display(), start = %first, "setting a log aside, because its \
            first segments are missing; a power failure probably lost them before they were \
            synced");
        remove::rename_to_stray(directory, &dir, topic, key)?;
        return directory.fs.sync_dir(&directory.path);
    }
    tracing::warn!(dir = %dir.display(), "the journal does not describe this log, so it is scanned");
    let old = directory.journal.state(key);
    let of_old = |field: fn(&LogState) -> Offset| old.as_ref().map_or_default(field);
    let line = LogName {
        topic: topic.to_owned(),
        partition,
    };
    // Raise the log start offset to the first existing segment, unless a crash may have lost
    // earlier segments. After such a loss, the other replicas could adopt the raised offset and
    // delete their own copies of the lost records.
    let may_lack_beginning = !was_clean && !was_retained();
    let deleted_below = if may_lack_beginning {
        Offset::ZERO
    } else {
        first
    };
    let log_start = deleted_below
        .max(of_old(|old| old.log_start))
        .max(checkpoints.starts.get(&line).copied().unwrap_or_default());
    // The journal may have lost the record of a truncation, which would make the old recovery point
    // too high. A truncation starts a new segment, so cap the old recovery point at the last
    // segment's base offset.
    let synced = checkpoints
        .recovery_points
        .get(&line)
        .copied()
        .unwrap_or_else(|| of_old(|old| old.recovery_point).min(last));
    let recovery_point = synced.max(log_start).max(first);
    let state = LogState {
        topic: Arc::from(topic),
        recovery_point,
        log_end: recovery_point,
        log_start,
        high_watermark: of_old(|old| old.high_watermark).clamp(log_start, recovery_point),
        last_epoch: None,
        active_base: last.min(recovery_point),
        active_size: 0,
        is_dirty: true,
    };
    directory.journal.put(key, state).map(drop)
}

impl Checkpoints {
    fn read(directory: &Directory) -> Self {
        let read = |name| {
            let bytes = read_all(
                &*directory.fs,
                &directory.path.join(name),
                CHECKPOINT_BYTES_MAX,
            )
            .ok();
            bytes
                .and_then(|bytes| decode_offsets(&bytes).ok())
                .unwrap_or_default()
        };
        Self {
            starts: read(LOG_START_FILE),
            recovery_points: read(RECOVERY_POINT_FILE),
        }
    }
}
