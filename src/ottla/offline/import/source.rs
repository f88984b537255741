//! The directories of a stopped Kafka node. They stay locked, so that Kafka cannot start during the
//! import.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, bail, ensure};
use ottla_storage::Offset;
use ottla_storage::checkpoint::{LogName, decode_offsets};
use ottla_storage::fs::{Fs as _, StdFs, read_all};
use ottla_storage::meta_properties::{self, MetaProperties, MetaPropertiesError};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::judge::{self, KafkaDir, LOCK};
use crate::metadata::BrokerId;

pub(super) const METADATA_LOG: &str = "__cluster_metadata-0";
/// The limit for the text files of a directory.
const TEXT_BYTES_MAX: u64 = 256 << 20;

pub(super) struct Source {
    pub(super) cluster: String,
    pub(super) node: BrokerId,
    /// The directories of the node that is imported.
    pub(super) own: Vec<KafkaDir>,
    /// The directories of `--metadata`.
    pub(super) given: Vec<KafkaDir>,
    _locks: Vec<Lock>,
}

impl Source {
    pub(super) fn open(own: &[PathBuf], given: &[PathBuf]) -> Result<Self> {
        let mut locks = Vec::new();
        let mut open = |paths: &[PathBuf], is_own| {
            paths
                .iter()
                .map(|path| KafkaDir::open(path, is_own, &mut locks))
                .collect::<Result<Vec<_>>>()
        };
        let own = open(own, true)?;
        let given = open(given, false)?;
        let first = judge::first_of_one_node(&own, &given)?;
        Ok(Self {
            cluster: first.cluster.clone(),
            node: first.node,
            own,
            given,
            _locks: locks,
        })
    }

    /// A directory that this user may only read has no lock. A start of Kafka shows there too,
    /// because it creates the lock file.
    pub(super) fn check_unchanged(&self) -> Result<()> {
        for dir in &self.own {
            ensure!(
                dir.path.metadata()?.modified()? == dir.modified,
                "{} has changed during the import: make sure that nothing starts Kafka, and repeat the command",
                dir.path.display()
            );
        }
        Ok(())
    }
}

impl KafkaDir {
    fn open(path: &Path, is_own: bool, locks: &mut Vec<Lock>) -> Result<Self> {
        let name = path.display();
        let entries = StdFs
            .list(path)
            .with_context(|| format!("cannot read {name}"))?;
        let bytes = read_text(&path.join(meta_properties::FILE))?
            .with_context(|| format!("{name} has no meta.properties: give a directory that Kafka's log.dirs or metadata.log.dir names"))?;
        ensure!(
            !MetaProperties::is_of_ottla(&bytes),
            "{name} is a data directory of ottla: DIR is Kafka's directory, and --data is the new one"
        );
        let properties = match MetaProperties::decode(&bytes) {
            Err(MetaPropertiesError::Version { version: 0 }) => {
                bail!(
                    "{name} belongs to a cluster that uses ZooKeeper: migrate it to KRaft first, or use `ottla mirror`"
                )
            }
            properties => properties.with_context(|| format!("cannot use {name}"))?,
        };
        let (cluster, node) = properties
            .cluster_id
            .zip(properties.node_id.and_then(BrokerId::from_wire))
            .with_context(|| {
                format!("meta.properties in {name} lacks cluster.id or node.id: restore the file")
            })?;
        let names = entries.into_iter().map(|entry| entry.name);
        locks.extend(Lock::take(path, is_own)?);
        Ok(Self {
            modified: path.metadata()?.modified()?,
            path: path.to_owned(),
            id: properties.directory_id,
            node,
            subdirectories: names
                .filter(|it| it != METADATA_LOG && path.join(it).is_dir())
                .collect(),
            cluster,
        })
    }

    /// The offsets in one of the directory's checkpoints. Kafka creates them as empty files.
    pub(super) fn checkpoint(&self, file: &str) -> Result<BTreeMap<LogName, Offset>> {
        let path = self.path.join(file);
        let Some(bytes) = read_text(&path)?.filter(|bytes| !bytes.is_empty()) else {
            return Ok(BTreeMap::new());
        };
        decode_offsets(&bytes).with_context(|| {
            format!(
                "{} is damaged; start Kafka once and stop it cleanly",
                path.display()
            )
        })
    }
}

/// The content of a small file, or `None` if it does not exist.
pub(super) fn read_text(path: &Path) -> Result<Option<Vec<u8>>> {
    match read_all(&StdFs, path, TEXT_BYTES_MAX) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        bytes => bytes
            .map(Some)
            .with_context(|| format!("cannot read {}", path.display())),
    }
}

/// A shared lock on Kafka's lock file, which excludes Kafka but not the import of another node.
struct Lock {
    file: File,
    /// Kafka deletes the file at a clean stop. One that the import has created is deleted again.
    created: Option<PathBuf>,
}

impl Lock {
    /// Returns `None` if there is no lock file and none is created, as on a read-only mount. A
    /// running Kafka has one.
    fn take(dir: &Path, creates: bool) -> Result<Option<Self>> {
        let path = dir.join(LOCK);
        let created = creates.then(|| File::create_new(&path).ok()).flatten();
        if let Some(file) = &created {
            // If the import is killed, the file stays, and Kafka's user must be able to open it for
            // writing. Some file systems have no modes.
            let _ = file.set_permissions(fs::Permissions::from_mode(0o666));
        }
        let mut lock = match created.map_or_else(
            || File::open(&path).map(|file| (file, None)),
            |file| Ok((file, Some(path.clone()))),
        ) {
            Ok((file, created)) => Self { file, created },
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => bail!(
                "cannot open {} to check that Kafka is stopped: {error}",
                path.display()
            ),
        };
        match fcntl_lock(&lock.file, FlockOperation::NonBlockingLockShared) {
            Ok(()) => Ok(Some(lock)),
            Err(Errno::AGAIN | Errno::ACCESS) => {
                lock.created = None;
                bail!(
                    "Kafka is running on {}: stop the whole cluster first, or use `ottla mirror` to follow a running one",
                    dir.display()
                )
            }
            Err(error) => bail!(
                "cannot lock {} to check that Kafka is stopped: {error}",
                path.display()
            ),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        if let Some(path) = &self.created {
            // Kafka also starts if the file stays.
            let _ = fs::remove_file(path);
        }
    }
}
