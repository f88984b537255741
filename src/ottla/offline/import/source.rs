//! The directories of a stopped Kafka node. They stay locked, so that Kafka cannot start during the import.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use anyhow::{Context as _, Result, bail, ensure};
use ottla_storage::checkpoint::{LogName, decode_offsets};
use ottla_storage::fs::{Fs as _, StdFs, read_all};
use ottla_storage::meta_properties::{self, MetaProperties, MetaPropertiesError};
use ottla_storage::{DirectoryId, Offset};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;

use super::records::KafkaMetadata;
use crate::metadata::BrokerId;

pub(super) const METADATA_LOG: &str = "__cluster_metadata-0";
pub(crate) const LOCK: &str = ".lock";
/// The limit for the text files of a directory.
const TEXT_BYTES_MAX: u64 = 256 << 20;

pub(super) struct Source {
    pub(super) cluster: String,
    pub(super) node: BrokerId,
    /// The directories of the node that is imported.
    pub(super) own: Vec<KafkaDir>,
    /// The directories of `--metadata`.
    pub(super) given: Vec<KafkaDir>,
}

pub(super) struct KafkaDir {
    pub(super) path: PathBuf,
    pub(super) id: Option<DirectoryId>,
    pub(super) node: BrokerId,
    /// The names of its subdirectories, apart from the metadata log.
    pub(super) subdirectories: Vec<String>,
    cluster: String,
    /// When a name in it last changed.
    modified: SystemTime,
    _lock: Option<Lock>,
}

impl Source {
    pub(super) fn open(own: &[PathBuf], given: &[PathBuf]) -> Result<Self> {
        let open = |paths: &[PathBuf], is_own| {
            paths
                .iter()
                .map(|path| KafkaDir::open(path, is_own))
                .collect::<Result<Vec<_>>>()
        };
        let (own, given) = (open(own, true)?, open(given, false)?);
        let first = own.first().context("name at least one directory")?;
        let name = first.path.display();
        for dir in own.iter().chain(&given) {
            ensure!(
                dir.cluster == first.cluster,
                "{name} belongs to the cluster {} and {} to {}: give the directories of one cluster",
                first.cluster,
                dir.path.display(),
                dir.cluster
            );
        }
        for (at, dir) in own.iter().enumerate() {
            let other = dir.path.display();
            ensure!(
                dir.node == first.node,
                "{name} belongs to node {} and {other} to node {}: import one node at a time",
                first.node,
                dir.node
            );
            ensure!(
                dir.id.is_none() || own[..at].iter().all(|it| it.id != dir.id),
                "{other} has the directory.id of an earlier DIR: give each directory once"
            );
        }
        Ok(Self {
            cluster: first.cluster.clone(),
            node: first.node,
            own,
            given,
        })
    }

    /// A directory that this user may only read has no lock. A start of Kafka shows there too, because it creates the lock file.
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

    /// The node's `log.dirs`, which must all have been given.
    pub(super) fn log_dirs(&self, metadata: &KafkaMetadata) -> Result<Vec<&KafkaDir>> {
        let broker = metadata.brokers.get(&self.node.get());
        let registered = broker.map_or(&[][..], |it| &it.directories);
        for id in registered {
            ensure!(
                self.own.iter().any(|dir| dir.id == Some(*id)),
                "node {} has another log directory, whose meta.properties says directory.id={id}: give all of its log.dirs",
                self.node
            );
        }
        let holds_logs = |dir: &&KafkaDir| {
            dir.id.is_some_and(|id| registered.contains(&id))
                || dir
                    .subdirectories
                    .iter()
                    .any(|name| log_name(name).is_some())
        };
        Ok(self.own.iter().filter(holds_logs).collect())
    }
}

impl KafkaDir {
    fn open(path: &Path, is_own: bool) -> Result<Self> {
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
        Ok(Self {
            _lock: Lock::take(path, is_own)?,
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

/// The partition whose log has a directory of this name.
pub(crate) fn log_name(directory: &str) -> Option<LogName> {
    let (topic, partition) = directory.rsplit_once('-')?;
    Some(LogName {
        topic: topic.to_owned(),
        partition: partition.parse().ok()?,
    })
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
    /// Returns `None` if there is no lock file and none is created, as on a read-only mount. A running Kafka has one.
    fn take(dir: &Path, creates: bool) -> Result<Option<Self>> {
        let path = dir.join(LOCK);
        let created = creates.then(|| File::create_new(&path).ok()).flatten();
        if let Some(file) = &created {
            // If the import is killed, the file stays, and Kafka's user must be able to open it for writing. Some file systems have no modes.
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
