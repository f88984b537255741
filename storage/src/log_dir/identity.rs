//! The identity of a data directory: the directory id, the node id and the cluster id. They are
//! stored in Kafka's `meta.properties` format.
//!
//! - A directory gets its identity at its first start, and keeps it. The cluster id is added once
//!   it is known.
//! - Unknown keys in the file are preserved.
//! - A damaged or missing `meta.properties` is restored from its backup copy.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;

use ottla_platform::sync::Mutex;

use super::LogDir;
use crate::fs::Fs;
use crate::ids::DirectoryId;
use crate::meta_properties::guard::{self, MetaPropertiesAndBackup};
use crate::meta_properties::{MetaProperties, MetaPropertiesError};

/// Why a directory can not be used by this node.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// The directory belongs to another node.
    #[error(
        "{path} belongs to node {found}, not {expected}: start with --id {found} only if no other machine is node {found} \
         (see `ottla quorum status`); otherwise use another --data directory"
    )]
    ForeignNode {
        /// The directory.
        path: PathBuf,
        /// The node id in `meta.properties`.
        found: i32,
        /// The id of this node.
        expected: i32,
    },
    /// The directory belongs to another cluster.
    #[error("{path} belongs to cluster {found}, not {expected}: use another --data directory")]
    ForeignCluster {
        /// The directory.
        path: PathBuf,
        /// The cluster id in `meta.properties`.
        found: String,
        /// This node's cluster.
        expected: String,
    },
    /// `meta.properties` has a format version that this release does not read.
    #[error("{path} was written with format version {version}: use the newer ottla that wrote it")]
    Newer {
        /// The directory.
        path: PathBuf,
        /// The version in the file.
        version: i32,
    },
    /// `meta.properties` cannot be parsed.
    #[error(
        "{path} is invalid: restore its meta.properties; if other brokers have its partitions (see `ottla topic describe`), \
         you can instead move the directory away and start with an empty one"
    )]
    Damaged {
        /// The directory.
        path: PathBuf,
        /// The parse error.
        source: MetaPropertiesError,
    },
    /// The file system failed.
    #[error("{path}/meta.properties")]
    Io {
        /// The directory.
        path: PathBuf,
        /// The underlying I/O error.
        source: io::Error,
    },
}

/// The contents of `meta.properties`.
#[derive(Debug)]
pub(super) struct Identity {
    pub(super) id: DirectoryId,
    properties: Mutex<MetaProperties>,
}

impl Identity {
    /// Reads `meta.properties`, and fails if the file names another node.
    /// Returns empty properties if the file is missing and has no usable backup.
    pub(super) fn read_properties(
        fs: &dyn Fs,
        dir: &Path,
        node_id: i32,
    ) -> Result<MetaProperties, IdentityError> {
        let stored = MetaPropertiesAndBackup::read(fs, dir).map_err(io_error_mapper(dir))?;
        Self::decode_and_check_node_id(&stored, dir, node_id)
    }

    fn decode_and_check_node_id(
        stored: &MetaPropertiesAndBackup,
        dir: &Path,
        node_id: i32,
    ) -> Result<MetaProperties, IdentityError> {
        let path = || dir.to_owned();
        let properties = match stored
            .recover_contents_if_damaged()
            .as_ref()
            .or(stored.file.as_ref())
        {
            Some(bytes) => MetaProperties::decode(bytes).map_err(|source| match source {
                MetaPropertiesError::Version { version } => IdentityError::Newer {
                    path: path(),
                    version,
                },
                source => IdentityError::Damaged {
                    path: path(),
                    source,
                },
            })?,
            None => MetaProperties::default(),
        };
        if let Some(found) = properties.node_id.filter(|found| *found != node_id) {
            return Err(IdentityError::ForeignNode {
                path: path(),
                found,
                expected: node_id,
            });
        }
        Ok(properties)
    }

    /// Reads `meta.properties`, and creates or completes the file if necessary. `new_id` becomes
    /// the directory id if the file has none.
    pub(super) fn load_or_create(
        fs: &dyn Fs,
        dir: &Path,
        node_id: i32,
        new_id: DirectoryId,
    ) -> Result<Self, IdentityError> {
        let stored = MetaPropertiesAndBackup::read(fs, dir).map_err(io_error_mapper(dir))?;
        let mut properties = Self::decode_and_check_node_id(&stored, dir, node_id)?;
        if stored.recover_contents_if_damaged().is_some() {
            tracing::warn!(dir = %dir.display(), "meta.properties is damaged or missing, and is restored; nothing is lost");
        }
        let id = properties.directory_id.unwrap_or(new_id);
        let is_complete = properties.node_id.is_some() && properties.directory_id.is_some();
        properties.node_id = Some(node_id);
        properties.directory_id = Some(id);
        match stored.write_if_outdated(fs, dir, &properties) {
            // Ignore a full disk if the node id and the directory id were already stored. The next
            // startup tries the write again.
            Err(error)
                if is_complete
                    && matches!(
                        error.kind(),
                        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
                    ) => {}
            renewed => renewed.map_err(io_error_mapper(dir))?,
        }
        Ok(Self {
            id,
            properties: Mutex::new(properties),
        })
    }

    fn lock(&self) -> MutexGuard<'_, MetaProperties> {
        self.properties.lock()
    }
}

fn io_error_mapper(dir: &Path) -> impl FnOnce(io::Error) -> IdentityError {
    let path = dir.to_owned();
    |source| IdentityError::Io { path, source }
}

impl LogDir {
    /// The cluster that the directory belongs to, once that is known.
    pub fn cluster_id(&self) -> Option<String> {
        self.identity.lock().cluster_id.clone()
    }

    /// Durably stores `cluster_id` in `meta.properties`. Blocks for a sync if the file had no
    /// cluster id yet.
    ///
    /// # Errors
    /// [`IdentityError::ForeignCluster`] if the directory belongs to another cluster, or
    /// `IdentityError::Io` if the write fails.
    pub fn bind_to_cluster(&self, cluster_id: &str) -> Result<(), IdentityError> {
        self.bind_with_notes(cluster_id, &[])
    }

    /// Like [`LogDir::bind_to_cluster`], but stores extra keys in the same write as the id. A
    /// directory that has the id already does not get them.
    ///
    /// # Errors
    /// See [`LogDir::bind_to_cluster`].
    pub fn bind_with_notes(
        &self,
        cluster_id: &str,
        notes: &[(&str, &str)],
    ) -> Result<(), IdentityError> {
        let path = self.directory.path.clone();
        let mut properties = self.identity.lock();
        match &properties.cluster_id {
            Some(found) if found == cluster_id => Ok(()),
            Some(found) => {
                let found = found.clone();
                let expected = cluster_id.to_owned();
                Err(IdentityError::ForeignCluster {
                    path,
                    found,
                    expected,
                })
            }
            None => self.update_properties(&mut properties, |bound| {
                bound.cluster_id = Some(cluster_id.to_owned());
                for (key, value) in notes {
                    bound.other.insert((*key).to_owned(), (*value).to_owned());
                }
            }),
        }
    }

    /// The value of an extra key in `meta.properties`, which the storage layer does not interpret.
    pub fn note(&self, key: &str) -> Option<String> {
        self.identity.lock().other.get(key).cloned()
    }

    /// Reads the `meta.properties` of `dir` without locking or changing the directory. Returns
    /// `None` on any error.
    pub fn peek(fs: &dyn Fs, dir: &Path) -> Option<MetaProperties> {
        let stored = MetaPropertiesAndBackup::read(fs, dir).ok()?;
        MetaProperties::decode(&stored.recover_contents_if_damaged().or(stored.file)?).ok()
    }

    /// Durably sets an extra key in `meta.properties`. Blocks for a sync, unless the key already
    /// has this value.
    ///
    /// # Errors
    /// [`IdentityError::Io`].
    pub fn set_note(&self, key: &str, value: &str) -> Result<(), IdentityError> {
        let mut properties = self.identity.lock();
        if properties.other.get(key).is_some_and(|old| old == value) {
            return Ok(());
        }
        self.update_properties(&mut properties, |noted| {
            noted.other.insert(key.to_owned(), value.to_owned());
        })
    }

    fn update_properties(
        &self,
        properties: &mut MetaProperties,
        change: impl FnOnce(&mut MetaProperties),
    ) -> Result<(), IdentityError> {
        let path = self.directory.path.clone();
        let mut changed = properties.clone();
        change(&mut changed);
        let result = guard::write(&*self.directory.fs, &path, &changed);
        result.map_err(|source| IdentityError::Io { path, source })?;
        *properties = changed;
        Ok(())
    }
}
