//! Finds the backups from which a topic can be restored: the cluster's own, and those from before
//! `ottla cluster restore`.
//!
//! B2 and T3: an earlier prefix is read-only. Its bucket is never passed to an upload or a sweep,
//! and its objects are never recorded.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use ottla_client::remote::TopicInBackup;
use ottla_metadata::MetadataImage;
use ottla_metadata::remote::GENERATION_MARGIN;
use ottla_remote::backup::Backup;
use ottla_remote::catalog::{self, Entry};
use ottla_remote::manifest::Span;
use ottla_remote::name::{Directory, Kind};
use ottla_remote::{Bucket, Cloud, Limits, Result};

use crate::connection::Connection;
use crate::{Agent, local_error, losses, transfers};

/// The old store may be gone, which must not hold up a restore from the cluster's own backups for
/// long.
const SEARCH_WITHIN: Duration = Duration::from_secs(30);

/// A prefix with backups.
pub(super) enum Place {
    Own(Rc<Connection>),
    Earlier { url: String, bucket: Box<Bucket> },
}

/// A backup that was not read yet.
pub(super) struct Listed {
    pub(super) entry: Entry,
    pub(super) place: Rc<Place>,
}

impl Place {
    pub(super) fn bucket(&self) -> &Bucket {
        match self {
            Self::Own(connection) => &connection.bucket,
            Self::Earlier { bucket, .. } => bucket,
        }
    }

    /// The URL of an earlier prefix.
    pub(super) fn earlier_url(&self) -> Option<&str> {
        match self {
            Self::Own(_) => None,
            Self::Earlier { url, .. } => Some(url),
        }
    }

    pub(super) async fn read_chunk(
        &self,
        agent: &Agent,
        directory: Directory,
        chunk: &Span,
    ) -> Result<Bytes> {
        transfers::pace(&agent.transfers.download_rate, chunk.object.size).await;
        match self {
            Self::Own(_) => losses::read_chunk(agent, directory, chunk).await,
            Self::Earlier { bucket, .. } => bucket.get(directory, Kind::Chunk, &chunk.object).await,
        }
    }
}

impl Listed {
    pub(super) async fn read(&self) -> Result<Backup> {
        Ok(self.entry.read(self.place.bucket()).await?.0)
    }

    /// A description of the backup with only its moment, its prefix and whether it is partial.
    pub(super) fn line(&self) -> TopicInBackup {
        TopicInBackup {
            moment_ms: self.entry.id,
            prefix: self.place.earlier_url().map(str::to_owned),
            partial: self.entry.is_partial,
            ..TopicInBackup::default()
        }
    }
}

/// The backup with the `wanted` id, or all of them with the newest first.
pub(super) async fn backups(
    agent: &Agent,
    wanted: Option<i64>,
    warnings: &mut Vec<String>,
) -> Result<Vec<Listed>> {
    let is_wanted = |it: &Listed| wanted.is_none_or(|id| id == it.entry.id);
    let connection = agent.connection()?;
    let entries = catalog::entries(&connection.bucket, &agent.image()).await?;
    let place = Rc::new(Place::Own(connection));
    let own = entries.into_iter().rev().map(|entry| Listed {
        entry,
        place: place.clone(),
    });
    let mut all: Vec<_> = own.filter(is_wanted).collect();
    if wanted.is_some() && !all.is_empty() {
        return Ok(all);
    }
    let searched = tokio::time::timeout(SEARCH_WITHIN, Box::pin(earlier(agent, warnings))).await;
    match searched.unwrap_or_else(|_| Err(local_error("the store does not answer"))) {
        Ok(earlier) => all.extend(earlier.into_iter().filter(is_wanted)),
        Err(error) => warnings.push(format!(
            "the backups from before the restore of this cluster cannot be listed: {error}"
        )),
    }
    Ok(all)
}

/// The backup from which a topic is being restored.
pub(super) async fn of_restore(agent: &Agent, id: i64) -> Result<Listed> {
    let mut warnings = Vec::new();
    let found = backups(agent, Some(id), &mut warnings).await?;
    found.into_iter().next().ok_or_else(|| {
        warnings.push(format!(
            "backup {id} was not found: if it is gone, delete the topic, and restore it from another backup"
        ));
        local_error(warnings.join("; "))
    })
}

/// The number of restores and recoveries that the cluster had gone through when it reached this
/// generation.
const fn era(generation: u64) -> u64 {
    generation / GENERATION_MARGIN
}

/// Whether the cluster may have had another prefix.
pub(super) fn has_history(image: &MetadataImage) -> bool {
    image
        .remote()
        .store()
        .is_some_and(|it| era(it.generation) > 0)
}

/// The backups of earlier eras in other prefixes, newest first. This excludes the backups from a
/// rehearsal of the same restore, because they are in this cluster's era.
async fn earlier(agent: &Agent, warnings: &mut Vec<String>) -> Result<Vec<Listed>> {
    let image = agent.image();
    let Some(store) = image.remote().store().filter(|_| has_history(&image)) else {
        return Ok(Vec::new());
    };
    let mut all = Vec::new();
    for cloud in prefixes(agent, &image, warnings).await? {
        let url = cloud.url().to_owned();
        let bucket = Box::new(Bucket::new(Rc::new(cloud), None, Limits::default()));
        let mut entries = catalog::entries(&bucket, &MetadataImage::default()).await?;
        entries.retain(|it| era(it.generation) < era(store.generation));
        let place = Rc::new(Place::Earlier { url, bucket });
        all.extend(entries.into_iter().map(|entry| Listed {
            entry,
            place: place.clone(),
        }));
    }
    all.sort_by_key(|it| it.entry.generation);
    all.reverse();
    Ok(all)
}

/// The other prefixes that are marked with this cluster's id. The search covers only the locations
/// in the brokers' settings and in the metadata.
async fn prefixes(
    agent: &Agent,
    image: &MetadataImage,
    warnings: &mut Vec<String>,
) -> Result<Vec<Cloud>> {
    let remote = &agent.broker.config.remote;
    let config = remote.for_source();
    let open = |url: &str| Cloud::open(url, &config, agent.traffic.clone());
    let mut candidates = Vec::new();
    if let Some(origin) = image.remote().store().and_then(|it| it.origin.as_ref()) {
        candidates.push(open(&remote.source.locate(&origin.url))?);
    }
    if let Some(url) = &config.url {
        let top = open(url)?;
        let mut directories = top.directories().await?;
        directories.retain(|it| uuid::Uuid::try_parse(it).is_ok());
        candidates.extend(directories.iter().map(|it| top.below(it)));
        // `restore.source.url` may name the prefix itself.
        candidates.push(top);
    }
    let mut seen = BTreeSet::from([agent.connection()?.id.clone()]);
    let mut found = Vec::new();
    for cloud in candidates {
        let is_new = cloud
            .url()
            .rsplit('/')
            .next()
            .is_some_and(|it| seen.insert(it.to_owned()));
        if !is_new {
            continue;
        }
        match cloud.owner().await {
            Ok(owner) if owner.as_deref() == Some(agent.broker.cluster_id(image)) => {
                found.push(cloud);
            }
            Ok(_) => {}
            Err(error) => warnings.push(format!(
                "{} cannot be searched for earlier backups: {error}",
                cloud.url()
            )),
        }
    }
    Ok(found)
}
