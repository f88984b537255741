//! Checks whether a directory is safe to use as a data directory, before anything in it is changed.
//!
//! - A directory with a journal belongs to ottla.
//! - A directory without a journal belongs to ottla if ottla wrote its `meta.properties`. The first
//!   start may have been interrupted, or the journal may have been lost.
//! - Any other directory is refused if it contains one of Kafka's files, or a subdirectory named
//!   like a log. Kafka and ottla use the same file names, so starting on such a directory would
//!   rename Kafka's logs and remove Kafka's `-delete` directories.

use std::io;
use std::path::{Path, PathBuf};

use super::identity::Identity;
use super::start::{StartError, to_start_error};
use super::{LogDir, names};
use crate::fs::{DirEntry, Fs};
use crate::journal::{Journal, JournalError};
use crate::meta_properties::guard::MetaPropertiesAndBackup;
use crate::meta_properties::{self, MetaProperties, MetaPropertiesError};
use crate::partition_metadata;
use crate::segment::FileKind;

/// Files that Apache Kafka keeps at the top level of a log directory. They identify a directory as
/// Kafka's even if it holds no log yet. The clean-shutdown marker is not among them, because ottla
/// writes it too, and `rm DIR/*` leaves it behind.
const KAFKA_TOP_LEVEL_FILE_NAMES: [&str; 6] = [
    meta_properties::FILE,
    "bootstrap.checkpoint",
    "recovery-point-offset-checkpoint",
    "log-start-offset-checkpoint",
    "replication-offset-checkpoint",
    "cleaner-offset-checkpoint",
];
/// The maximum number of file names in an error message.
const FILE_NAMES_PER_ERROR_MAX: usize = 3;

impl LogDir {
    /// Checks whether the node may use the directory at `path`, and returns the cluster id stored
    /// there, if any. Changes nothing on disk. `all` lists the node's data directories, so that a
    /// data directory nested in `path` is not mistaken for foreign data.
    ///
    /// # Errors
    /// The directory is unreadable, holds another program's or node's data, or is unusable for this
    /// release.
    pub fn survey(
        fs: &dyn Fs,
        path: &Path,
        all: &[PathBuf],
        node_id: i32,
    ) -> Result<Option<String>, StartError> {
        let has_journal = Journal::is_there(fs, path).map_err(|error| match error {
            JournalError::Io { source, .. } => to_start_error(path, 0, source),
            error => error.into(),
        })?;
        if !has_journal {
            refuse_foreign_data(fs, path, all)?;
        }
        let properties = Identity::read_properties(fs, path, node_id)?;
        Ok(properties.cluster_id)
    }
}

fn refuse_foreign_data(fs: &dyn Fs, path: &Path, all: &[PathBuf]) -> Result<(), StartError> {
    let at = |source: io::Error| to_start_error(path, 0, source);
    let entries = match fs.list(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(at)?,
    };
    let stored = MetaPropertiesAndBackup::read(fs, path).map_err(at)?;
    let identity = stored.recover_contents_if_damaged().or(stored.file);
    if identity.as_deref().is_some_and(MetaProperties::is_of_ottla) {
        return Ok(());
    }
    // Find the entries that startup could overwrite, rename or remove: Kafka's files, and
    // subdirectories that are named like logs.
    let is_endangered = |entry: &&DirEntry| {
        let is_named_like_a_log = names::is_suffixed_dir_name(&entry.name, names::DELETE_SUFFIX)
            || names::parse_log_dir_name(&entry.name).is_some();
        let inner = path.join(&entry.name);
        let leads_to_another = all.iter().any(|dir| dir.starts_with(&inner));
        KAFKA_TOP_LEVEL_FILE_NAMES.contains(&entry.name.as_str())
            || (entry.is_dir && is_named_like_a_log && !leads_to_another)
    };
    let endangered: Vec<&DirEntry> = entries.iter().filter(is_endangered).collect();
    let is_of_kafka = |entry: &&&DirEntry| {
        KAFKA_TOP_LEVEL_FILE_NAMES.contains(&entry.name.as_str())
            || (entry.is_dir && is_partition_dir_with_log_files(fs, path, entry))
    };
    let of_kafka = endangered.iter().filter(is_of_kafka);
    let of_kafka: Vec<&DirEntry> = of_kafka.take(FILE_NAMES_PER_ERROR_MAX).copied().collect();
    match (&of_kafka[..], &endangered[..]) {
        ([], []) => Ok(()),
        ([], endangered) => Err(StartError::OfOthers {
            path: path.to_owned(),
            found: join_first_entry_names(endangered),
        }),
        // The only finding is an unreadable `meta.properties`, which may be damaged or come from a
        // newer ottla. Leave the error to `Identity::read_properties`, whose message is more
        // precise.
        ([_], [_])
            if identity
                .as_deref()
                .is_some_and(has_unknown_properties_format) =>
        {
            Ok(())
        }
        (of_kafka, _) => Err(StartError::OfKafka {
            path: path.to_owned(),
            found: join_first_entry_names(of_kafka),
        }),
    }
}

/// Whether a subdirectory is named like a partition and contains a segment, an index, a snapshot or
/// `partition.metadata`.
fn is_partition_dir_with_log_files(fs: &dyn Fs, path: &Path, entry: &DirEntry) -> bool {
    let is_of_log = |file: &DirEntry| {
        file.name == partition_metadata::FILE || FileKind::parse_file_name(&file.name).is_some()
    };
    names::parse_log_dir_name(&entry.name).is_some()
        && fs
            .list(&path.join(&entry.name))
            .is_ok_and(|files| files.iter().any(is_of_log))
}

/// Whether `meta.properties` is malformed or has an unknown version. Version 0 counts as known:
/// Kafka writes it in `ZooKeeper` mode.
fn has_unknown_properties_format(identity: &[u8]) -> bool {
    !matches!(
        MetaProperties::decode(identity),
        Ok(_) | Err(MetaPropertiesError::Version { version: 0 })
    )
}

fn join_first_entry_names(entries: &[&DirEntry]) -> String {
    let names: Vec<&str> = entries
        .iter()
        .take(FILE_NAMES_PER_ERROR_MAX)
        .map(|entry| entry.name.as_str())
        .collect();
    names.join(", ")
}
