//! Finds the backup to restore. An older backup, or one of several clusters, is taken only if the
//! operator names it.

use std::collections::BTreeSet;
use std::rc::Rc;

use anyhow::{Result, anyhow, bail, ensure};
use ottla_client::offline::restore::{BackupContent, FoundBackup, RestoreRequest};
use ottla_platform::collect::CollectTree as _;
use ottla_remote::backup::Backup;
use ottla_remote::catalog::{self, Entry};
use ottla_remote::{Bucket, Cloud, Error, Limits};

use super::judge::{self, Choice, Objection};
use crate::metadata::MetadataImage;

/// A backup that was read.
pub(super) struct Chosen {
    pub(super) found: FoundBackup,
    pub(super) backup: Backup,
    /// No object of the backup has a higher one.
    pub(super) generation: u64,
    pub(super) cloud: Cloud,
    /// The id of a partial backup that is newer.
    pub(super) later_partial: Option<i64>,
}

/// A backup that was not read yet.
struct Listed {
    found: FoundBackup,
    entry: Entry,
    cloud: Cloud,
}

pub(super) fn bucket_at(cloud: &Cloud) -> Bucket {
    Bucket::new(Rc::new(cloud.clone()), None, Limits::default())
}

impl Listed {
    async fn read(&self) -> Result<Chosen, Error> {
        let (backup, name) = self.entry.read(&bucket_at(&self.cloud)).await?;
        Ok(Chosen {
            found: self.found.clone(),
            backup,
            generation: name.generation,
            cloud: self.cloud.clone(),
            later_partial: None,
        })
    }
}

/// Reads the newest backup of each cluster, so that the operator can tell the clusters apart.
async fn describe(all: Vec<&Listed>) -> Vec<FoundBackup> {
    let mut found: Vec<FoundBackup> = Vec::new();
    for listed in all {
        let mut described = listed.found.clone();
        if found.last().is_none_or(|it| it.url != listed.found.url) {
            described.content =
                listed
                    .read()
                    .await
                    .ok()
                    .map(|Chosen { backup, .. }| BackupContent {
                        topics: backup
                            .logs
                            .iter()
                            .map(|it| it.topic)
                            .collect_tree::<BTreeSet<_>>()
                            .len(),
                        bytes: backup.bytes(),
                        cluster_id: backup.cluster_id,
                    });
        }
        found.push(described);
    }
    found
}

pub(super) async fn list(request: &RestoreRequest) -> Result<Vec<FoundBackup>> {
    let all = find(request).await?;
    Ok(describe(all.iter().collect()).await)
}

pub(super) async fn choose(request: &RestoreRequest) -> Result<Chosen> {
    let from = &request.from;
    let all = find(request).await?;
    let found: Vec<_> = all.iter().map(|it| &it.found).collect();
    let Choice { at, later_partial } = match judge::choose(&found, request.backup) {
        Ok(choice) => choice,
        Err(Objection::SeveralClusters(best)) => {
            let described = describe(best.iter().map(|at| &all[*at]).collect()).await;
            let lines: Vec<_> = described.iter().map(ToString::to_string).collect();
            bail!(
                "{from} holds the backups of several clusters, so give --from one of these directories:\n  {}",
                lines.join("\n  ")
            );
        }
        Err(Objection::NoSuchBackup) => {
            bail!("{from} has no backup with this id; --list shows the ones that it has");
        }
        Err(Objection::OnlyPartial(id)) => bail!(
            "{from} holds only partial backups. To restore the newest one without the partitions \
             that it lacks, add `--backup {id}`"
        ),
    };
    all[at]
        .read()
        .await
        .map(|it| Chosen {
            later_partial,
            ..it
        })
        .map_err(|error| match error {
            Error::Missing(_) | Error::Damaged(_) => anyhow!(
                "{error}. To restore another backup, choose one from --list and give it as \
                 --backup on every node"
            ),
            error => error.into(),
        })
}

/// The backups in `--from`, or else in the directories below it. Those of one directory follow each
/// other, with the newest first.
async fn find(request: &RestoreRequest) -> Result<Vec<Listed>> {
    let top = Cloud::open(
        &request.from,
        &request.config.remote.for_source(),
        Rc::default(),
    )?;
    let mut all = backups_in(&top).await?;
    if all.is_empty() {
        let mut directories = top.directories().await?;
        directories.sort_unstable();
        // The others, such as `lost+found`, belong to no cluster and may not be readable.
        for directory in directories
            .iter()
            .filter(|it| it.bytes().all(|byte| byte.is_ascii_alphanumeric()))
        {
            all.extend(backups_in(&top.below(directory)).await?);
        }
    }
    ensure!(
        !all.is_empty(),
        "{} holds no backup: give --from the remote.storage.url of a cluster that had \
         backup.enable=true, or on which `ottla backup now` was run",
        top.url()
    );
    Ok(all)
}

async fn backups_in(cloud: &Cloud) -> Result<Vec<Listed>> {
    let entries = catalog::entries(&bucket_at(cloud), &MetadataImage::default()).await?;
    let backups = entries.into_iter().rev().map(|entry| Listed {
        found: FoundBackup {
            url: cloud.url().to_owned(),
            moment_ms: entry.id,
            partial: entry.is_partial,
            content: None,
        },
        entry,
        cloud: cloud.clone(),
    });
    Ok(backups.collect())
}
