//! The locked data directories of a stopped node, and their change to another incarnation.
//!
//! The first write marks the node as unfinished and the last one removes the mark. A marked node
//! does not start, so no crash can leave a node that runs one incarnation's history under the id of
//! another.

use std::collections::BTreeSet;
use std::io;
use std::path::{Path, PathBuf};

use ottla_client::offline::recovery::ListedLog;
use ottla_storage::journal::LogKey;
use ottla_storage::log_dir::{StoppedDir, StoredLog};
use ottla_storage::{LeaderEpoch, LogId};
use uuid::Uuid;

use super::error::RecoveryError;
use super::judge;
use crate::config::NodeConfig;
use crate::node::directories::{
    self, QUORUM_INCARNATION_KEY, QUORUM_LOG_KEY, QUORUM_VOTER_KEY, UnfinishedOperationFlag,
    format_cluster_id,
};
use crate::node::unmounted::Unmounted;
use crate::node::{Disks, StartError, quorum};

pub(super) struct StoppedNode {
    pub(super) cluster: Uuid,
    /// A sentence for each log that cannot be adopted.
    pub(super) warnings: Vec<String>,
    /// The one with the quorum's log comes first.
    dirs: Vec<StoppedDir>,
    /// Each log with the position of its directory. A stray is included only if the node has no
    /// better copy.
    logs: Vec<(usize, StoredLog)>,
    /// The topics whose name another topic has used later.
    superseded: BTreeSet<LogId>,
}

impl StoppedNode {
    pub(super) fn open(config: &NodeConfig, disks: &Disks) -> Result<Self, RecoveryError> {
        Unmounted::find(config, &*disks.storage)
            .refuse_offline(&config.storage.dirs)
            .map_err(StartError::from)?;
        let metadata = directories::metadata_dir_index(config)?;
        let cluster = directories::survey_dirs(config, &*disks.storage)?;
        let cluster =
            cluster.ok_or_else(|| RecoveryError::NoCluster(config.metadata_dir.clone()))?;
        let cluster =
            directories::parse_cluster_id(&config.metadata_dir.display().to_string(), &cluster)?;
        let mut paths = config.storage.dirs.clone();
        paths.swap(0, metadata);
        let mut dirs = Vec::new();
        let mut logs = Vec::new();
        for (position, path) in paths.iter().enumerate() {
            let dir = StoppedDir::open(disks.storage.clone(), path, config.node_id.get())?;
            logs.extend(dir.logs()?.into_iter().map(|log| (position, log)));
            dirs.push(dir);
        }
        let holder = dirs
            .iter()
            .position(|dir| dir.properties().other.contains_key(QUORUM_LOG_KEY));
        if let Some(other @ 1..) = holder {
            return Err(RecoveryError::LogElsewhere(paths.swap_remove(other)));
        }
        let warnings = judge::retain_adoptable(&mut logs);
        let mut writes = Vec::new();
        for (position, log) in &logs {
            if let Some(time) = dirs[*position].last_write(log)? {
                writes.push((log, time));
            }
        }
        let superseded = judge::superseded(&writes);
        Ok(Self {
            cluster,
            warnings,
            dirs,
            logs,
            superseded,
        })
    }

    pub(super) fn raft_dir(&self) -> PathBuf {
        self.dirs[0].path().join(quorum::RAFT_DIR_NAME)
    }

    fn note(&self, key: &str) -> Option<&String> {
        self.dirs
            .iter()
            .find_map(|dir| dir.properties().other.get(key))
    }

    pub(super) fn incarnation(&self) -> Option<Uuid> {
        Some(
            self.note(QUORUM_INCARNATION_KEY)?
                .parse::<LogId>()
                .ok()?
                .uuid(),
        )
    }

    pub(super) fn is_unfinished(&self) -> bool {
        let mut dirs = self.dirs.iter();
        dirs.any(|dir| UnfinishedOperationFlag::Recovery.is_set(dir.properties()))
    }

    pub(super) fn list_logs(&self) -> Vec<ListedLog> {
        let listed = self.logs.iter().map(|(position, log)| {
            let directory = self.dirs[*position].properties().directory_id;
            ListedLog {
                topic: log.topic.clone(),
                topic_id: log.key.log.to_string(),
                partition: log.key.partition,
                directory_id: directory
                    .unwrap_or(crate::metadata::ids::DIRECTORY_UNASSIGNED)
                    .to_string(),
                bytes: log.bytes,
                displaced: log.is_stray || log.is_parked || self.superseded.contains(&log.key.log),
                last_epoch: log.last_epoch.map(LeaderEpoch::get),
            }
        });
        listed.collect()
    }

    /// Moves the node to `incarnation`, and brings back the strays that `is_wanted` picks.
    /// `rewrite` gets the quorum's directory and the node's new id as a voter, and returns whether
    /// it has left a log there.
    pub(super) fn enter(
        &self,
        incarnation: Uuid,
        is_wanted: &dyn Fn(LogKey) -> bool,
        rewrite: &dyn Fn(&Path, Uuid) -> io::Result<bool>,
    ) -> Result<(), RecoveryError> {
        let entered = |dir: &StoppedDir| {
            let mut properties = dir.properties().clone();
            properties.cluster_id = Some(format_cluster_id(self.cluster));
            properties.other.insert(
                QUORUM_INCARNATION_KEY.to_owned(),
                format_cluster_id(incarnation),
            );
            properties
        };
        for dir in &self.dirs {
            dir.replay_write_ahead_log()?;
        }
        let first = &self.dirs[0];
        let voter = Uuid::new_v4();
        let mut properties = entered(first);
        properties
            .other
            .insert(QUORUM_VOTER_KEY.to_owned(), LogId::new(voter).to_string());
        UnfinishedOperationFlag::Recovery.set(&mut properties);
        first.write_properties(&properties)?;
        for dir in &self.dirs[1..] {
            dir.write_properties(&entered(dir))?;
        }
        for (position, log) in &self.logs {
            if log.is_stray && is_wanted(log.key) {
                self.dirs[*position].bring_back(log)?;
            }
        }
        let dir = self.raft_dir();
        if rewrite(&dir, voter).map_err(|error| RecoveryError::Write(dir, error))? {
            properties
                .other
                .insert(QUORUM_LOG_KEY.to_owned(), "begun".to_owned());
        } else {
            properties.other.remove(QUORUM_LOG_KEY);
        }
        UnfinishedOperationFlag::Recovery.clear(&mut properties);
        Ok(first.write_properties(&properties)?)
    }
}
