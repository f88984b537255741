//! Renames the subdirectory of a closed log.
//!
//! When a topic is deleted and recreated, the old log may still occupy the directory name that the
//! new log needs. The old log then gets the substitute topic name `<topic>~<topic id>`. If
//! `LogDir::create` is later called for the old log, it renames that log again.
//!
//! - On a file system that ignores case, the topics `Orders` and `orders` clash. The log that is
//!   created second keeps a substitute name.
//! - The journal records each log's name. A rename is durable in the journal before the old name
//!   can be reused.
//! - If a crash comes between the rename and its journal record, the next start identifies the log
//!   by its `partition.metadata`.

use std::io;
use std::sync::Arc;

use super::remove::is_target_exists_error;
use super::{Catalog, LogStatus, names};
use crate::directory::{Directory, Fault};
use crate::journal::{LogKey, LogState};
use crate::recovery::{self, OpenError};

/// Checks whether a log other than `key` occupies the subdirectory that `key` would have under the
/// topic name `topic`. If so, returns the other log's key and topic name.
fn find_other_log_with_dir_name(
    directory: &Directory,
    key: LogKey,
    topic: &str,
) -> Result<Option<(LogKey, Arc<str>)>, Fault> {
    let dir = directory
        .path
        .join(names::log_dir_name(topic, key.partition));
    let log = match recovery::read_topic_id(&*directory.fs, &dir) {
        Ok(Some(log)) if log != key.log => log,
        Err(OpenError::OutOfResources { source }) => return Err(Fault::OutOfResources(source)),
        // Other errors are ignored here, because the caller gets them again when it uses the
        // subdirectory.
        Ok(_) | Err(_) => return Ok(None),
    };
    let owner = LogKey { log, ..key };
    Ok(directory
        .journal
        .state(owner)
        .map(|state| (owner, state.topic)))
}

/// The topic name to use in the log's directory name. This is `topic`, unless a file system that
/// ignores case makes `topic` clash with another topic. In that case the result is
/// `<topic>~<topic id>`.
pub(super) fn topic_name_avoiding_case_clash(
    directory: &Directory,
    key: LogKey,
    topic: &Arc<str>,
) -> Result<Arc<str>, Fault> {
    Ok(match find_other_log_with_dir_name(directory, key, topic)? {
        Some((_, name)) if name != *topic && name.eq_ignore_ascii_case(topic) => {
            names::topic_name_with_id_suffix(topic, key.log).into()
        }
        _ => Arc::clone(topic),
    })
}

/// Tries to make the subdirectory name `<topic>-<partition>` available for the log `key`, by
/// renaming any other log that has it. If that other log is in use, it keeps the name, and this
/// function still returns `Ok`.
pub(super) fn rename_log_occupying_dir_name(
    directory: &Directory,
    catalog: &Catalog,
    key: LogKey,
    topic: &str,
) -> Result<(), Fault> {
    if let Some((owner, _)) =
        find_other_log_with_dir_name(directory, key, topic)?.filter(|(_, name)| **name == *topic)
    {
        try_rename_log(
            directory,
            catalog,
            owner,
            &names::topic_name_with_id_suffix(topic, owner.log),
        )?;
    }
    Ok(())
}

/// Renames a closed log's subdirectory to `<topic>-<partition>`. If that name is in use and cannot
/// be freed, renames it to `<topic>~<topic id>-<partition>` instead.
pub(super) fn rename_dir_to_match_topic(
    directory: &Directory,
    catalog: &Catalog,
    key: LogKey,
    topic: &str,
) -> Result<(), Fault> {
    rename_log_occupying_dir_name(directory, catalog, key, topic)?;
    if !try_rename_log(directory, catalog, key, topic)? {
        try_rename_log(
            directory,
            catalog,
            key,
            &names::topic_name_with_id_suffix(topic, key.log),
        )?;
    }
    Ok(())
}

/// Durably renames a log's subdirectory to match `topic`. Returns false if the log is in use or
/// missing, or if the name is taken.
fn try_rename_log(
    directory: &Directory,
    catalog: &Catalog,
    key: LogKey,
    topic: &str,
) -> Result<bool, Fault> {
    let is_at_rest = matches!(
        catalog.status(key),
        LogStatus::Closed | LogStatus::Offline(_)
    );
    // The rename needs no lock against recovery or removal. While a recovery thread scans a log,
    // its status is `Unrecovered`, so `is_at_rest` is false. Removals run on this same thread.
    let state = directory.journal.state(key);
    let Some(state) = state.filter(|_| is_at_rest && !catalog.is_being_removed(key)) else {
        return Ok(false);
    };
    if *state.topic == *topic {
        return Ok(true);
    }
    // Remove this log from the cleaner's checkpoint, which lists logs by name. A new log with the
    // old name must not inherit the entry.
    directory.first_dirty_offsets.forget(key);
    directory.first_dirty_offsets.write(directory)?;
    // The new name may have belonged to a log that has been removed. Sync the journal to make that
    // removal durable. Otherwise, a power failure could bring back the removed log's journal entry.
    directory.journal.sync().map_err(Fault::Sync)?;
    let path = |topic| {
        directory
            .path
            .join(names::log_dir_name(topic, key.partition))
    };
    let from = path(&state.topic);
    let to = path(topic);
    match directory.fs.rename(&from, &to) {
        Err(error) if is_target_exists_error(&error) || error.kind() == io::ErrorKind::NotFound => {
            return Ok(false);
        }
        renamed => renamed.map_err(Fault::from_io_error)?,
    }
    let renamed = LogState {
        topic: Arc::from(topic),
        ..state
    };
    let synced = directory.fs.sync_dir(&directory.path);
    let noted = synced.map_err(Fault::from_sync_dir_error).and_then(|()| {
        directory
            .journal
            .put(key, renamed)
            .map_err(Fault::from_io_error)
    });
    if let Err(fault) = noted {
        if fault.is_transient() {
            directory.fs.rename(&to, &from).map_err(Fault::Call)?;
        }
        return Err(fault);
    }
    directory.journal.sync().map_err(Fault::Sync)?;
    Ok(true)
}
