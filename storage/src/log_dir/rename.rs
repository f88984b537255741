//! Gives the subdirectory of a closed log another name.
//!
//! The log of a deleted topic may be kept, so a new log can find its name taken. The closed log is then *parked* under a name that
//! no topic can have, and it gets the name that its caller gives when it is opened again.
//!
//! - On a disk that ignores case, `Orders` finds its name taken by `orders`. Its log then works under the parked name.
//! - The journal says where a log is. It hears of a rename, durably, before the old name can be used again.
//! - A start after a crash between the rename and the journal finds the log by its `partition.metadata`.

use std::io;
use std::sync::Arc;

use super::remove::is_taken;
use super::{Catalog, LogStatus, names};
use crate::directory::{Directory, Fault};
use crate::journal::{LogKey, LogState};
use crate::recovery::{self, OpenError};

/// Returns the other log that has the subdirectory which `key` would have under `topic`, and that log's name.
fn holder(
    directory: &Directory,
    key: LogKey,
    topic: &str,
) -> Result<Option<(LogKey, Arc<str>)>, Fault> {
    let dir = directory
        .path
        .join(names::log_dir_name(topic, key.partition));
    let log = match recovery::read_metadata(&*directory.fs, &dir) {
        Ok(Some(log)) if log != key.log => log,
        Err(OpenError::OutOfResources { source }) => return Err(Fault::OutOfResources(source)),
        // Whoever wants the name meets any other error again.
        Ok(_) | Err(_) => return Ok(None),
    };
    let owner = LogKey { log, ..key };
    Ok(directory
        .journal
        .state(owner)
        .map(|state| (owner, state.topic)))
}

/// Returns `topic`, or its parked name if the disk takes it for the name of another topic.
pub(super) fn distinct_name(
    directory: &Directory,
    key: LogKey,
    topic: &Arc<str>,
) -> Result<Arc<str>, Fault> {
    Ok(match holder(directory, key, topic)? {
        Some((_, name)) if name != *topic && name.eq_ignore_ascii_case(topic) => {
            names::parked(topic, key.log).into()
        }
        _ => Arc::clone(topic),
    })
}

/// Parks the log that has the name which `key` would have under `topic`, if that log is closed.
pub(super) fn free_name(
    directory: &Directory,
    catalog: &Catalog,
    key: LogKey,
    topic: &str,
) -> Result<(), Fault> {
    if let Some((owner, _)) = holder(directory, key, topic)?.filter(|(_, name)| **name == *topic) {
        rename(directory, catalog, owner, &names::parked(topic, owner.log))?;
    }
    Ok(())
}

/// Names a closed log after `topic`. If another log cannot give that name up, this one is parked, so that it holds no topic's name.
pub(super) fn take_name(
    directory: &Directory,
    catalog: &Catalog,
    key: LogKey,
    topic: &str,
) -> Result<(), Fault> {
    free_name(directory, catalog, key, topic)?;
    if !rename(directory, catalog, key, topic)? {
        rename(directory, catalog, key, &names::parked(topic, key.log))?;
    }
    Ok(())
}

/// Returns false if the log is in use or the name is taken.
fn rename(
    directory: &Directory,
    catalog: &Catalog,
    key: LogKey,
    topic: &str,
) -> Result<bool, Fault> {
    let is_at_rest = matches!(
        catalog.status(key),
        LogStatus::Closed | LogStatus::Offline(_)
    );
    // A scan has finished with the files before it changes the status, and removals run on this thread.
    let state = directory.journal.state(key);
    let Some(state) = state.filter(|_| is_at_rest && !catalog.is_leaving(key)) else {
        return Ok(false);
    };
    if *state.topic == *topic {
        return Ok(true);
    }
    // The cleaner's checkpoint goes by names: the next log under the old name would take the line for its own.
    directory.cleaned.forget(key);
    directory.cleaned.write(directory)?;
    // After a power failure, the journal must not name a removed log where this one is.
    directory.journal.sync().map_err(Fault::Sync)?;
    let path = |topic| {
        directory
            .path
            .join(names::log_dir_name(topic, key.partition))
    };
    let (from, to) = (path(&state.topic), path(topic));
    match directory.fs.rename(&from, &to) {
        Err(error) if is_taken(&error) || error.kind() == io::ErrorKind::NotFound => {
            return Ok(false);
        }
        renamed => renamed.map_err(Fault::of_call)?,
    }
    let renamed = LogState {
        topic: Arc::from(topic),
        ..state
    };
    let synced = directory.fs.sync_dir(&directory.path);
    let noted = synced
        .map_err(Fault::of_sync_dir)
        .and_then(|()| directory.journal.put(key, renamed).map_err(Fault::of_call));
    if let Err(fault) = noted {
        if fault.is_passing() {
            directory.fs.rename(&to, &from).map_err(Fault::Call)?;
        }
        return Err(fault);
    }
    directory.journal.sync().map_err(Fault::Sync)?;
    Ok(true)
}
