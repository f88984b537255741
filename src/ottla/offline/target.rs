//! The data directories that an import or a restore creates.
//!
//! The first write marks a directory as unfinished, and the last one removes the mark. No node
//! starts on a marked directory, and only a marked directory is ever emptied.

mod judge;

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, Result, anyhow};
use ottla_client::offline::import::Finding;
use ottla_platform::mounts::resolve;
use ottla_quorum::IMPORTED_METADATA_FILE;
use ottla_storage::DirectoryId;
use ottla_storage::fs::{Fs, StdFs, replace};
use ottla_storage::import::segments;
use ottla_storage::journal::{Journal, LogKey, LogState};
use ottla_storage::log_dir::{self, LogDir, StoppedDir};
use ottla_storage::meta_properties::{self, MetaProperties};
use uuid::Uuid;

use super::import::judge::LOCK;
use crate::config::NodeConfig;
use crate::metadata::BrokerId;
use crate::node::directories::{
    QUORUM_INCARNATION_KEY, QUORUM_VOTER_KEY, UnfinishedOperationFlag, format_cluster_id,
    metadata_dir_index,
};
use crate::node::unmounted::refuse_unmounted_dirs;
use judge::{Leftovers, Mark, is_content};

/// A line for the journal of the data directory at this position.
pub(crate) type JournalEntry = (usize, LogKey, LogState);

pub(crate) struct Target {
    pub(crate) dirs: Vec<TargetDir>,
    /// The logs that stay if an attempt with the same incarnation has left them, each with the
    /// position of its directory.
    pub(crate) resumable: BTreeSet<(usize, String)>,
    /// The position of the directory for the quorum's log.
    metadata: usize,
    /// The directories that this import has locked and may have written to, with their marked
    /// properties.
    begun: Vec<(StoppedDir, MetaProperties)>,
}

pub(crate) struct TargetDir {
    pub(crate) path: PathBuf,
    pub(crate) device: u64,
    available: u64,
    is_new: bool,
}

impl Target {
    /// Checks that the node's data directories are empty, on mounted disks, and outside of the
    /// `sources`. It writes nothing.
    pub(crate) fn check(config: &NodeConfig, sources: &[PathBuf]) -> Result<Self> {
        refuse_unmounted_dirs(&config.storage.dirs)?;
        let mut taken = Vec::new();
        for path in sources {
            taken.push(path.canonicalize()?);
        }
        let mut dirs = Vec::new();
        for given in &config.storage.dirs {
            let name = given.display();
            let path = resolve(given).with_context(|| format!("cannot use --data {name}"))?;
            if let Some(other) = judge::overlap(&path, &taken) {
                anyhow::bail!(
                    "the data directory {name} overlaps with {}: give --data a new directory outside of it",
                    other.display()
                );
            }
            check_empty(given)?;
            let existing = path.ancestors().find(|it| it.exists()).unwrap_or(&path);
            dirs.push(TargetDir {
                device: existing.metadata()?.dev(),
                available: StdFs.space(existing)?.available,
                is_new: !path.exists(),
                path: path.clone(),
            });
            taken.push(path);
        }
        Ok(Self {
            dirs,
            metadata: metadata_dir_index(config)?,
            resumable: BTreeSet::new(),
            begun: Vec::new(),
        })
    }

    /// A dry run's refusal if the disks together have less room than the copies need. An import
    /// tries anyway, because a file system may share or compress blocks.
    pub(crate) fn lack_of_room(&self, needed: u64) -> Option<Finding> {
        let disks = self
            .dirs
            .iter()
            .enumerate()
            .filter(|(at, dir)| self.dirs[..*at].iter().all(|it| it.device != dir.device));
        let available: u64 = disks.map(|(_, dir)| dir.available).sum();
        (available < needed).then(|| {
            Finding::new(
                "the segments to copy".to_owned(),
                &format!(
                    "they need {needed} bytes, but only {available} are free. Free some space, or \
                     choose another --data"
                ),
            )
        })
    }

    /// Locks and marks the directories. They take the `ids` by which the metadata place the
    /// replicas, and otherwise new ones.
    pub(crate) fn begin(
        &mut self,
        cluster: Uuid,
        incarnation: Uuid,
        node: BrokerId,
        ids: &[Option<DirectoryId>],
    ) -> Result<()> {
        for (at, TargetDir { path, .. }) in self.dirs.iter().enumerate() {
            StdFs
                .create_dir(path)
                .with_context(|| format!("cannot create {}", path.display()))?;
            let dir = StoppedDir::open(Arc::new(StdFs), path, node.get())?;
            check_empty(path)?;
            let mut properties = MetaProperties {
                cluster_id: Some(format_cluster_id(cluster)),
                node_id: Some(node.get()),
                directory_id: Some(
                    ids.get(at)
                        .copied()
                        .flatten()
                        .unwrap_or_else(|| DirectoryId::new(Uuid::new_v4())),
                ),
                ..MetaProperties::default()
            };
            UnfinishedOperationFlag::Import.set(&mut properties);
            let notes = &mut properties.other;
            notes.insert(
                QUORUM_INCARNATION_KEY.to_owned(),
                format_cluster_id(incarnation),
            );
            if at == self.metadata {
                // A node that is imported a second time has the same directory id, but has
                // forgotten its votes.
                notes.insert(
                    QUORUM_VOTER_KEY.to_owned(),
                    format_cluster_id(Uuid::new_v4()),
                );
            }
            let is_same = LogDir::peek(&StdFs, path).is_some_and(|it| {
                it.other.get(QUORUM_INCARNATION_KEY) == notes.get(QUORUM_INCARNATION_KEY)
            });
            let leftovers = Leftovers {
                is_same_incarnation: is_same,
                position: at,
                resumable: &self.resumable,
            };
            remove(path, &|name| leftovers.is_removed(name)).with_context(|| {
                format!(
                    "cannot remove the files of an earlier attempt in {}",
                    path.display()
                )
            })?;
            let marked = dir.write_properties(&properties);
            self.begun.push((dir, properties));
            marked?;
        }
        Ok(())
    }

    /// Writes the journals and the metadata, and then removes the marks.
    pub(crate) fn finish(&self, entries: &[JournalEntry], metadata: &[u8]) -> Result<()> {
        let fs: Arc<dyn Fs> = Arc::new(StdFs);
        for (at, dir) in self.dirs.iter().enumerate() {
            let write = || -> Result<()> {
                let journal = Journal::open(&fs, &dir.path)?;
                for (_, key, state) in entries.iter().filter(|it| it.0 == at) {
                    journal.put(*key, state.clone())?;
                }
                journal.sync()?;
                if at == self.metadata {
                    replace(&*fs, &dir.path.join(IMPORTED_METADATA_FILE), metadata)?;
                }
                Ok(fs.sync_dir(&dir.path)?)
            };
            write().with_context(|| format!("cannot write to {}", dir.path.display()))?;
        }
        for (dir, marked) in &self.begun {
            let mut properties = marked.clone();
            UnfinishedOperationFlag::Import.clear(&mut properties);
            dir.write_properties(&properties)?;
        }
        Ok(())
    }

    /// Leaves the directories marked for another attempt. Returns false if they hold no records, or
    /// cannot be marked.
    pub(crate) fn suspend(&self) -> bool {
        let has_records = self.resumable.iter().any(|(at, name)| {
            segments(&self.dirs[*at].path.join(name))
                .is_ok_and(|all| all.iter().any(|(_, size)| *size > 0))
        });
        has_records
            && self.begun.iter().all(|(dir, marked)| {
                mark(dir.path()) == Mark::Unfinished || dir.write_properties(marked).is_ok()
            })
    }

    /// Removes what was written. Whatever cannot be removed keeps its mark, and the next import
    /// removes it.
    pub(crate) fn undo(&mut self) {
        for ((dir, marked), target) in self.begun.drain(..).zip(&self.dirs) {
            let path = dir.path();
            let is_finished = mark(path) == Mark::Finished;
            if (is_finished && dir.write_properties(&marked).is_err())
                || remove(path, &is_content).is_err()
            {
                continue;
            }
            let _ = remove(path, &|name| {
                name.starts_with(meta_properties::FILE) || name == LOCK
            });
            if target.is_new {
                let _ = std::fs::remove_dir(path);
            }
        }
    }
}

/// Adds the consequence to the error of an import or a restore that was undone.
pub(crate) fn explain(error: anyhow::Error, verb: &str) -> anyhow::Error {
    let is_full = error.chain().any(|cause| {
        matches!(
            cause.downcast_ref().map(io::Error::kind),
            Some(ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
        ) || matches!(
            cause.downcast_ref(),
            Some(log_dir::StartError::DiskFull { .. })
        )
    });
    if !is_full {
        return error.context(format!("nothing was {verb}"));
    }
    error.context(format!(
        "nothing was {verb}, because the disk is full. Free as much space as --dry-run shows, and \
         repeat the command"
    ))
}

fn mark(dir: &Path) -> Mark {
    match LogDir::peek(&StdFs, dir) {
        None => Mark::Absent,
        Some(properties) if UnfinishedOperationFlag::Import.is_set(&properties) => Mark::Unfinished,
        Some(_) => Mark::Finished,
    }
}

fn check_empty(dir: &Path) -> Result<()> {
    let name = dir.display();
    let entries = match StdFs.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
        entries => entries.with_context(|| format!("cannot use --data {name}"))?,
    };
    let names: Vec<_> = entries.iter().map(|it| it.name.as_str()).collect();
    judge::may_write(mark(dir), &names).map_err(|objection| anyhow!("{name} {objection}"))
}

fn remove(dir: &Path, is_chosen: &dyn Fn(&str) -> bool) -> io::Result<()> {
    for entry in StdFs.list(dir)?.iter().filter(|it| is_chosen(&it.name)) {
        StdFs.remove(&dir.join(&entry.name))?;
    }
    StdFs.sync_dir(dir)
}
