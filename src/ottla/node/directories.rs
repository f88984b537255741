//! Opens and closes this node's data directories, and stores the cluster's identity in them.
//!
//! - All directories belong to one cluster. The cluster id is written to disk before the node
//!   serves anything.
//! - One data directory, by default the first, also holds the quorum's log. It is called the
//!   *metadata directory*. Its `meta.properties` records that the quorum's log exists.
//! - A single node refuses to choose between two quorum logs, because the wrong one would set its
//!   partitions aside.
//! - The quorum normally identifies a voter by the id of that node's metadata directory.

use std::error::Error;
use std::hash::Hasher as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_quorum::{ClusterIdentity, QuorumError, QuorumLog, is_standalone};
use ottla_raft::Raft;
use ottla_storage::LogId;
use ottla_storage::fs::Fs;
use ottla_storage::log_dir::{self, LogDir, LogDirOptions, Tuning};
use ottla_storage::meta_properties::MetaProperties;
use ottla_telemetry::problems::{Problems, Reporter};
use siphasher::sip128::{Hasher128 as _, SipHasher13};
use uuid::Uuid;

use super::identity::{OWN_ADDRESSES_PROPERTY, has_other_members};
use super::quorum::RAFT_DIR_NAME;
use super::unmounted::Unmounted;
use super::{Disks, StartError};
use crate::clock;
use crate::config::NodeConfig;
use crate::controller::command::RegisterBroker;
use crate::metadata::BrokerEpoch;
use crate::replica::replicas::ReplicaMap;

/// The `meta.properties` key that marks the directory holding the quorum's log.
pub(crate) const QUORUM_LOG_KEY: &str = "ottla.quorum.log";
/// The `meta.properties` key that marks the directory in which the cluster was created. It is
/// written together with the cluster id.
const QUORUM_FOUNDER_KEY: &str = "ottla.quorum.founder";
/// The `meta.properties` key for the UUID that identifies this node as a Raft voter. Without this
/// key, the directory's id is used.
pub(crate) const QUORUM_VOTER_KEY: &str = "ottla.quorum.voter";
/// The `meta.properties` key for the cluster's incarnation, an id that changes with each recovery,
/// restore or import.
pub(crate) const QUORUM_INCARNATION_KEY: &str = "ottla.quorum.incarnation";

/// A flag in `meta.properties` that says that an offline operation is in progress. The operation
/// sets the flag first and clears it last. A node refuses to start on a flagged directory, so it
/// never serves the partial result of an interrupted operation.
#[derive(Clone, Copy, Debug)]
pub(crate) enum UnfinishedOperationFlag {
    /// An import or a restore is filling the directory. If the command is run again, it may delete
    /// the directory's contents.
    Import,
    /// `ottla quorum recover` is changing the node's files. Unlike an import, the command must not
    /// delete the directory's records if it is run again after an interruption.
    Recovery,
}

impl UnfinishedOperationFlag {
    const fn key(self) -> &'static str {
        match self {
            Self::Import => "ottla.import",
            Self::Recovery => "ottla.quorum.recovery",
        }
    }

    pub(crate) fn set(self, properties: &mut MetaProperties) {
        let notes = &mut properties.other;
        notes.insert(self.key().to_owned(), "unfinished".to_owned());
    }

    pub(crate) fn clear(self, properties: &mut MetaProperties) {
        properties.other.remove(self.key());
    }

    pub(crate) fn is_set(self, properties: &MetaProperties) -> bool {
        properties.other.contains_key(self.key())
    }
}

/// The node's open data directories, in the order in which they are configured.
#[derive(Debug)]
pub(super) struct Directories {
    dirs: Vec<Arc<LogDir>>,
    /// The directory that holds the quorum's log.
    metadata_dir: Arc<LogDir>,
    /// The configured cluster id, which is used if this node creates a new cluster.
    configured_cluster: Option<Uuid>,
    /// Keeps the missing mounts in the list of problems while the node runs.
    _missing_mounts: Reporter,
}

impl Directories {
    /// Opens the configured directories, except those that are offline for lack of a mount.
    pub(super) fn open(
        config: &NodeConfig,
        disks: &Disks,
        replica_map: &Arc<ReplicaMap>,
        problems: &Problems,
    ) -> Result<Self, StartError> {
        let fs = &disks.storage;
        let unmounted = Unmounted::find(config, &**fs);
        unmounted.refuse_offline(std::slice::from_ref(&config.metadata_dir))?;
        let mut online = config.clone();
        online.storage.dirs.retain(|dir| !unmounted.is_offline(dir));
        let config = &online;
        let paths = &config.storage.dirs;
        let metadata_index = metadata_dir_index(config)?;
        survey_dirs(config, &**fs)?;
        let is_alone = is_standalone(&config.membership.join, &config.peers);
        if is_alone && !has_other_members(config, &**fs) {
            refuse_two_quorum_logs(paths, &*disks.raft)?;
        }
        super::mistyped::refuse_mistyped_data_dirs(config, &**fs)?;
        let start = |path: &PathBuf| {
            let node_id = config.node_id.get();
            let mut options = LogDirOptions::new(
                path.clone(),
                fs.clone(),
                Arc::new(clock::SystemClock),
                replica_map.clone(),
                node_id,
            );
            let threads = usize::try_from(config.storage.recovery_threads).unwrap_or(1);
            options.tuning = Tuning {
                threads: threads.max(1),
                ..Tuning::default()
            };
            LogDir::start(options).map(Arc::new)
        };
        let mut dirs = Vec::new();
        for path in paths {
            match start(path) {
                Ok(dir) => dirs.push(dir),
                Err(error) => {
                    let error = explain_lock_error(error, &dirs);
                    for dir in &dirs {
                        restore_clean_shutdown_marker(dir);
                    }
                    return Err(error);
                }
            }
        }
        if let Some(marked) = dirs
            .iter()
            .find(|dir| dir.note(UnfinishedOperationFlag::Recovery.key()).is_some())
        {
            for dir in &dirs {
                restore_clean_shutdown_marker(dir);
            }
            let dir = marked.path().to_owned();
            return Err(StartError::RecoveryUnfinished { dir });
        }
        let mut missing_mounts = problems.reporter();
        missing_mounts.replace(unmounted.problems(), Vec::new());
        Ok(Self {
            metadata_dir: dirs[metadata_index].clone(),
            dirs,
            configured_cluster: config.values.cluster_id().map(cluster_uuid),
            _missing_mounts: missing_mounts,
        })
    }

    pub(super) fn all(&self) -> Vec<Arc<LogDir>> {
        self.dirs.clone()
    }

    pub(super) fn metadata_dir(&self) -> &LogDir {
        &self.metadata_dir
    }

    /// Returns the cluster identity that is stored in the directories.
    pub(super) fn cluster_identity(&self) -> Result<DiskIdentity, StartError> {
        let known = self
            .dirs
            .iter()
            .find_map(|dir| Some((dir.path(), dir.cluster_id()?)));
        let cluster = known.map(|(dir, id)| parse_cluster_id(&dir.display().to_string(), &id));
        Ok(DiskIdentity {
            quorum_log: self.locate_quorum_log(),
            metadata_dir: self.metadata_dir.clone(),
            dirs: self.dirs.clone(),
            cluster: cluster.transpose()?,
            configured_cluster: self.configured_cluster,
            other_addresses: String::new(),
        })
    }

    /// Determines whether the quorum's log is in the metadata directory, elsewhere, or nowhere.
    /// Call this before writing the cluster id to the directories, because a missing id is what
    /// shows that the metadata directory has been replaced.
    fn locate_quorum_log(&self) -> QuorumLog {
        let holds = |dir: &LogDir| dir.note(QUORUM_LOG_KEY).is_some();
        let is_bound = |dir: &LogDir| dir.cluster_id().is_some();
        if holds(&self.metadata_dir) {
            QuorumLog::Here
        } else if self.dirs.iter().any(|dir| holds(dir))
            // The cluster id is always written to the metadata directory first. If only other
            // directories have the id, the metadata directory must have been replaced.
            || (!is_bound(&self.metadata_dir) && self.dirs.iter().any(|dir| is_bound(dir)))
        {
            QuorumLog::Elsewhere
        } else {
            QuorumLog::None
        }
    }

    /// Returns the broker epoch of the last shutdown, if all directories have a clean-shutdown
    /// marker with that epoch. The markers show that the logs were flushed at that shutdown.
    pub(super) fn clean_shutdown_epoch(&self) -> Option<BrokerEpoch> {
        RegisterBroker::epoch_proved_by(self.dirs.iter().map(|dir| dir.clean_broker_epoch()))
    }

    /// Closes the directories after a failed startup, preserving their clean-shutdown markers, and
    /// returns `error`.
    pub(super) fn abort_start(self, error: StartError) -> StartError {
        self.dirs
            .iter()
            .for_each(|dir| restore_clean_shutdown_marker(dir));
        error
    }

    /// Shuts every directory down, and warns about each one that cannot be marked as clean. All
    /// logs must already be closed.
    pub(super) fn shut_down(self, broker_epoch: i64) {
        self.dirs
            .iter()
            .for_each(|dir| shut_down_dir(dir, broker_epoch));
    }
}

/// Returns the index in `config.storage.dirs` of the directory that holds the quorum's log.
pub(crate) fn metadata_dir_index(config: &NodeConfig) -> Result<usize, StartError> {
    let position = config
        .storage
        .dirs
        .iter()
        .position(|dir| *dir == config.metadata_dir);
    position.ok_or_else(|| StartError::MetadataDir {
        dir: config.metadata_dir.clone(),
    })
}

/// Checks the data directories without changing them, for example that they belong to one cluster.
/// Returns that cluster's id, if any.
pub(crate) fn survey_dirs(config: &NodeConfig, fs: &dyn Fs) -> Result<Option<String>, StartError> {
    let all = &config.storage.dirs;
    let mut first: Option<(&PathBuf, String)> = None;
    for dir in all {
        if LogDir::peek(fs, dir).is_some_and(|it| UnfinishedOperationFlag::Import.is_set(&it)) {
            return Err(StartError::ImportUnfinished { dir: dir.clone() });
        }
        let Some(cluster) = LogDir::survey(fs, dir, all, config.node_id.get())? else {
            continue;
        };
        match &first {
            Some((other, expected)) if *expected != cluster => {
                return Err(StartError::TwoClusters {
                    dirs: [(*other).clone(), dir.clone()],
                    clusters: [expected.clone(), cluster],
                });
            }
            Some(_) => {}
            None => first = Some((dir, cluster)),
        }
    }
    Ok(first.map(|(_, cluster)| cluster))
}

/// Fails if two directories hold a quorum's log. The files count, and not the notes in
/// `meta.properties`, so that an operator can choose by moving one log away.
fn refuse_two_quorum_logs(dirs: &[PathBuf], fs: &dyn ottla_raft::fs::Fs) -> Result<(), StartError> {
    let mut first: Option<&PathBuf> = None;
    for dir in dirs {
        let log_dir = dir.join(RAFT_DIR_NAME);
        let has_log = Raft::has_log(fs, &log_dir).map_err(|source| QuorumError::Look {
            dir: log_dir,
            source,
        })?;
        if !has_log {
            continue;
        }
        let first = *first.get_or_insert(dir);
        if !is_same_directory(first, dir) {
            let dirs = [first.clone(), dir.clone()];
            return Err(StartError::TwoQuorumLogs { dirs });
        }
    }
    Ok(())
}

fn is_same_directory(one: &Path, other: &Path) -> bool {
    let inode = |path: &Path| path.metadata().ok().map(|it| (it.dev(), it.ino()));
    one == other || inode(one).is_some_and(|it| Some(it) == inode(other))
}

/// Turns a lock error into `SameDirectory` if this node has already opened the locked directory
/// under another path.
fn explain_lock_error(error: log_dir::StartError, started: &[Arc<LogDir>]) -> StartError {
    let log_dir::StartError::Locked { path } = &error else {
        return error.into();
    };
    let real = path.canonicalize().ok();
    let twin = started
        .iter()
        .find(|dir| real.is_some() && dir.path().canonicalize().ok() == real);
    match twin {
        Some(twin) => StartError::SameDirectory {
            dirs: [twin.path().to_owned(), path.clone()],
        },
        None => error.into(),
    }
}

/// Puts back the clean-shutdown marker of a directory that was opened but not used. Does nothing if
/// the last shutdown was not clean.
fn restore_clean_shutdown_marker(dir: &LogDir) {
    if let Some(epoch) = dir.clean_broker_epoch() {
        shut_down_dir(dir, epoch);
    }
}

/// Closes `dir` and writes its clean-shutdown marker.
fn shut_down_dir(dir: &LogDir, broker_epoch: i64) {
    if let Err(error) = dir.stop(broker_epoch) {
        let dir = dir.path().display();
        tracing::warn!(%dir, %error, "a data directory was not stopped cleanly, so the next start will recover its logs");
    }
}

/// The cluster id, voter id and related values that are stored in the data directories'
/// `meta.properties`.
#[derive(Debug)]
pub(super) struct DiskIdentity {
    quorum_log: QuorumLog,
    metadata_dir: Arc<LogDir>,
    dirs: Vec<Arc<LogDir>>,
    cluster: Option<Uuid>,
    configured_cluster: Option<Uuid>,
    /// The quorum's listen address and the inter-broker address, separated by a comma.
    /// `note_address` stores this text in `meta.properties`, after the advertised quorum address.
    pub(super) other_addresses: String,
}

impl ClusterIdentity for DiskIdentity {
    fn cluster(&self) -> Option<Uuid> {
        self.cluster
    }

    fn found_cluster(&self, chosen: Option<Uuid>) -> Result<Uuid, Box<dyn Error + Send + Sync>> {
        if let Some(cluster) = self.cluster {
            return Ok(cluster);
        }
        let cluster = chosen
            .or(self.configured_cluster)
            .unwrap_or_else(random_cluster_id);
        let id = format_cluster_id(cluster);
        let dir = self.metadata_dir.path();
        tracing::info!(
            cluster = %id,
            dir = %std::path::absolute(dir).as_deref().unwrap_or(dir).display(),
            "creating a new cluster, because the data directory holds none. If you expected \
             existing topics, stop the node, and check --data (log.dirs) and that its disk is \
             mounted"
        );
        self.metadata_dir
            .bind_with_notes(&id, &[(QUORUM_FOUNDER_KEY, "true")])?;
        Ok(cluster)
    }

    fn is_founder(&self) -> bool {
        self.metadata_dir.note(QUORUM_FOUNDER_KEY).is_some()
    }

    fn bind(&self, cluster: Uuid) -> Result<(), Box<dyn Error + Send + Sync>> {
        let id = format_cluster_id(cluster);
        self.metadata_dir.bind_to_cluster(&id)?;
        for dir in &self.dirs {
            dir.bind_to_cluster(&id)?;
        }
        Ok(())
    }

    fn quorum_log(&self) -> QuorumLog {
        self.quorum_log
    }

    fn note_quorum_log(&self) -> Result<(), Box<dyn Error + Send + Sync>> {
        Ok(self.metadata_dir.set_note(QUORUM_LOG_KEY, "begun")?)
    }

    fn has_partition_logs(&self) -> bool {
        self.dirs.iter().any(|dir| dir.log_count() > 0)
    }

    fn voter(&self) -> Option<Uuid> {
        let id: LogId = self.metadata_dir.note(QUORUM_VOTER_KEY)?.parse().ok()?;
        Some(id.uuid())
    }

    fn replace_voter(&self) -> Result<Uuid, Box<dyn Error + Send + Sync>> {
        let voter = Uuid::new_v4();
        self.metadata_dir
            .set_note(QUORUM_VOTER_KEY, &LogId::new(voter).to_string())?;
        Ok(voter)
    }

    fn incarnation(&self) -> Option<Uuid> {
        // Look in every directory, because the metadata directory may be on a new disk that does
        // not store the incarnation id yet.
        let mut dirs = std::iter::once(&self.metadata_dir).chain(&self.dirs);
        let id: LogId = dirs
            .find_map(|dir| dir.note(QUORUM_INCARNATION_KEY))?
            .parse()
            .ok()?;
        Some(id.uuid())
    }

    fn set_incarnation(
        &self,
        incarnation: Option<Uuid>,
    ) -> Result<(), Box<dyn Error + Send + Sync>> {
        let text = incarnation.map_or_default(format_cluster_id);
        for dir in std::iter::once(&self.metadata_dir).chain(&self.dirs) {
            dir.set_note(QUORUM_INCARNATION_KEY, &text)?;
        }
        Ok(())
    }

    fn note_address(&self, address: Option<&str>) -> Result<(), Box<dyn Error + Send + Sync>> {
        let text = address.map(|it| format!("{it},{}", self.other_addresses));
        if text.is_some() || self.metadata_dir.note(OWN_ADDRESSES_PROPERTY).is_some() {
            self.metadata_dir
                .set_note(OWN_ADDRESSES_PROPERTY, &text.unwrap_or_default())?;
        }
        Ok(())
    }
}

/// Formats a cluster id in Kafka's base64 notation.
pub(crate) fn format_cluster_id(cluster: Uuid) -> String {
    LogId::new(cluster).to_string()
}

pub(crate) fn parse_cluster_id(dir: &str, id: &str) -> Result<Uuid, StartError> {
    let parsed = id.parse::<LogId>().map_err(|_| StartError::ClusterId {
        dir: dir.into(),
        id: id.to_owned(),
    })?;
    Ok(parsed.uuid())
}

/// Converts a configured cluster id, which can be any text as in Kafka, to a UUID. Text that is not
/// a valid id is hashed, so that all nodes derive the same UUID. Clients still see the original
/// text.
pub(crate) fn cluster_uuid(id: &str) -> Uuid {
    if let Ok(id) = id.parse::<LogId>() {
        return id.uuid();
    }
    let mut hasher = SipHasher13::new();
    hasher.write(id.as_bytes());
    let mut bytes = hasher.finish128().as_bytes();
    // Clear the top bit, so that the id's base64 form never starts with a dash.
    bytes[0] &= 0x7f;
    Uuid::from_bytes(bytes)
}

fn random_cluster_id() -> Uuid {
    // As in Kafka, skip ids that start with a dash, because they would look like an option on a
    // command line.
    loop {
        let cluster = Uuid::new_v4();
        if !format_cluster_id(cluster).starts_with('-') {
            return cluster;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Many Docker Compose files for Confluent's image use the cluster id `MkU3OEVBNTcwNTJENDM2Qk`.
    /// That id must work, although it is not canonical base64: its last character has surplus bits
    /// set.
    #[test]
    fn any_configured_cluster_id_maps_to_a_stable_uuid() {
        let given = "vPeOCWypqUOSepEvx0cbog";
        assert_eq!(format_cluster_id(cluster_uuid(given)), given);
        for text in ["MkU3OEVBNTcwNTJENDM2Qk", "my-cluster"] {
            let cluster = cluster_uuid(text);
            assert_eq!(cluster, cluster_uuid(text));
            assert!(!format_cluster_id(cluster).starts_with('-'));
        }
        assert_eq!(
            format_cluster_id(cluster_uuid("my-cluster")),
            "GIvSF7clNVofN8WRNCN2tg",
            "every release comes to the same one"
        );
    }
}
