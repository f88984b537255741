//! Finds the uploads whose metadata records were lost in a quorum recovery.
//!
//! A manifest is written only after its chunks were verified, so it names the right records unless
//! the local log contradicts it. But sweeps in the lost history may have deleted expired chunks,
//! the manifest that the metadata still name, and parts of uploads that were never recorded. A
//! manifest is therefore used only for the offsets above its last missing object.

use std::collections::BTreeSet;

use ottla_metadata::MetadataImage;
use ottla_metadata::remote::RemoteLog;
use tokio::sync::OnceCell;

use crate::bucket::Destination;
use crate::manifest::{Manifest, Span, above};
use crate::mend::found;
use crate::name::{Directory, Kind, Name};
use crate::plan::Survey;
use crate::tier::Leader;
use crate::{Bucket, Error, Result, catalog};

/// Finds the remote log that connects to the local log and has the lowest start. It may end above
/// the local log, if the local log was behind.
pub(crate) async fn adopt(
    bucket: &Bucket,
    leader: &dyn Leader,
    survey: &Survey,
) -> Result<RemoteLog> {
    let joint = survey.local_start.max(survey.log.end);
    // Search only while sweeps are held. Otherwise a sweep could be deleting the objects that the
    // search finds.
    if survey.may_have_forgotten
        && let Some(log) = search(bucket, leader, survey, joint).await?
    {
        return bucket.measured(leader.directory(), log).await;
    }
    let first = if survey.has_gap() {
        survey.log.end
    } else {
        survey.log.start
    };
    Err(Error::Local(format!(
        "no remote log has the offsets {first} to {}, because they have expired or the metadata \
         have lost track of them; deleting the records before offset {joint} lets the partition go \
         on",
        joint - 1
    )))
}

async fn search(
    bucket: &Bucket,
    leader: &dyn Leader,
    survey: &Survey,
    joint: i64,
) -> Result<Option<RemoteLog>> {
    let directory = leader.directory();
    let mut names = bucket.list(directory, Kind::Manifest).await?;
    // Add the recorded manifest, because the listing lacks it if it is under the prefix from which
    // the cluster was restored.
    names.extend(
        survey
            .log
            .manifest
            .map(|it| directory.name(Kind::Manifest, &it)),
    );
    let chunks = bucket
        .list(directory, Kind::Chunk)
        .await?
        .iter()
        .map(|it| it.nonce)
        .collect();
    let remains = Remains {
        bucket,
        directory,
        chunks,
        in_backups: OnceCell::new(),
    };
    let lowest = if survey.is_recorded {
        survey.log.start
    } else {
        0
    };

    let local_end = survey
        .segments
        .last()
        .map_or(survey.local_start, |it| it.end.get());
    let mut best: Option<RemoteLog> = None;
    let mut contradicted = None;
    for name in names.iter().filter(|it| it.number >= joint) {
        let Some(named) = remains.log_of(name).await? else {
            continue;
        };
        // A backup keeps the expired records of an old manifest, which must not displace later
        // records that only the store has.
        if best.is_some_and(|it| it.end > local_end.max(named.end))
            && remains.is_in_backup(name).await?
        {
            continue;
        }
        // After an unclean election, a later leader may have replaced the records of an upload that
        // was never recorded.
        let shared_end = named.end.min(local_end);
        let named = named.starting_at(lowest);
        if leader.has_taken_back(&named)
            || (shared_end > joint
                && remains
                    .is_contradicted(leader, &named, shared_end - 1)
                    .await?)
        {
            contradicted.get_or_insert(named);
            continue;
        }
        let start = remains.lowest_complete_offset(&named).await?;
        // A manifest with missing objects can force the deletion of local records. That is
        // justified only if it has records that the local log lacks.
        let has_more = named.end > local_end || leader.epoch_at(named.end - 1) != named.last_epoch;
        let is_usable = start <= joint.max(named.start) || (has_more && start < named.end);
        if is_usable && best.is_none_or(|it| start < it.start) {
            best = Some(named.starting_at(start));
        }
        if start == named.start {
            break;
        }
    }
    if let (None, Some(named)) = (best, contradicted) {
        best = remains.cut_at(leader, survey, named, joint).await?;
    }
    Ok(best.or_else(|| Some(survey.log).filter(|it| it.start == joint)))
}

/// The objects that remain in a directory after the sweeps.
struct Remains<'a> {
    bucket: &'a Bucket,
    directory: Directory,
    /// The nonces of the listed chunks.
    chunks: BTreeSet<u64>,
    /// The nonces of the manifests that backups name. They are loaded on first use.
    in_backups: OnceCell<BTreeSet<u64>>,
}

impl Remains<'_> {
    /// Reads the remote log that a manifest describes. Returns `None` if the manifest was swept, or
    /// is the remnant of a failed upload.
    async fn log_of(&self, name: &Name) -> Result<Option<RemoteLog>> {
        let mut read = self.bucket.get_listed(name).await;
        if matches!(read, Err(Error::Damaged(_))) {
            // Read again, because skipping a good manifest over a transient fault of the store
            // could lose the whole remote log.
            read = self.bucket.get_listed(name).await;
        }
        let bytes = match read {
            Err(Error::Damaged(_) | Error::Missing(_)) => return Ok(None),
            bytes => bytes?,
        };
        let manifest = Manifest::decode(name, &bytes)?;
        if manifest.end() != name.number {
            return Err(Error::Damaged(name.to_string()));
        }
        Ok(Some(RemoteLog {
            end: manifest.end(),
            last_epoch: manifest.last_epoch,
            manifest: Some(name.holding(&bytes)),
            lineage: name.nonce,
            ..RemoteLog::empty_at(manifest.start)
        }))
    }

    async fn is_in_backup(&self, manifest: &Name) -> Result<bool> {
        let list = async {
            let mut nonces = BTreeSet::new();
            for entry in catalog::entries(self.bucket, &MetadataImage::default()).await? {
                let logs = found(entry.read(self.bucket).await)?
                    .into_iter()
                    .flat_map(|(it, _)| it.logs);
                nonces.extend(
                    logs.filter(|it| Some(it.key()) == self.directory.partition())
                        .filter_map(|it| Some(it.tier?.manifest?.nonce)),
                );
            }
            Ok::<_, Error>(nonces)
        };
        Ok(self
            .in_backups
            .get_or_try_init(|| list)
            .await?
            .contains(&manifest.nonce))
    }

    /// Whether the local log has replaced the uploaded record at `offset`. A node that was put back
    /// to a snapshot can do that even within one leader epoch.
    async fn is_contradicted(
        &self,
        leader: &dyn Leader,
        log: &RemoteLog,
        offset: i64,
    ) -> Result<bool> {
        if leader.epoch_at(offset) > log.last_epoch {
            return Ok(true);
        }
        let read = async {
            match self
                .bucket
                .chunks(self.directory, log, (offset, i64::MIN), 1)
                .await?
                .pop()
            {
                Some(chunk) => {
                    leader
                        .contradicts(
                            &self
                                .bucket
                                .get(self.directory, Kind::Chunk, &chunk.object)
                                .await?,
                            offset,
                        )
                        .await
                }
                None => Ok(false),
            }
        };
        Ok(found(read.await)?.unwrap_or(false))
    }

    /// Builds a log from the part of `log` that both histories share. If a chunk extends beyond
    /// `joint`, its records below `joint` are uploaded again from the local log.
    async fn cut_at(
        &self,
        leader: &dyn Leader,
        survey: &Survey,
        log: RemoteLog,
        joint: i64,
    ) -> Result<Option<RemoteLog>> {
        let log = log.starting_at(self.lowest_complete_offset(&log).await?);
        let destination = Destination::new(self.directory, survey.generation);
        let mut chunks = self.bucket.all_chunks(self.directory, &log).await?;
        chunks.retain(|it| it.extent.end <= joint);
        let Some(end) = chunks
            .last()
            .map(|it| it.extent.end)
            .filter(|end| *end >= survey.local_start)
        else {
            return Ok(None);
        };
        chunks.extend(
            self.bucket
                .upload_all(destination, end..joint, leader)
                .await?,
        );
        let last_epoch = if joint == survey.log.end {
            survey.log.last_epoch
        } else {
            -1
        };
        self.bucket
            .rewrite(destination, &RemoteLog { last_epoch, ..log }, chunks)
            .await
            .map(Some)
    }

    /// The lowest offset from which the store has all objects of the log.
    async fn lowest_complete_offset(&self, log: &RemoteLog) -> Result<i64> {
        let manifest = self.bucket.manifest(self.directory, log).await?;
        let mut gap = self.last_gap(above(&manifest.chunks, log.start)).await?;
        let mut pages = above(&manifest.pages, log.start).iter();
        while gap.is_none()
            && let Some(page) = pages.next_back()
        {
            gap = match self.bucket.page(self.directory, page).await {
                Err(Error::Missing(_)) => Some(page.extent.end),
                page => self.last_gap(above(&page?.chunks, log.start)).await?,
            };
        }
        Ok(gap.unwrap_or(log.start))
    }

    /// The end of the last missing chunk. A chunk counts as missing only if a read confirms the
    /// listing, because its records are then abandoned.
    async fn last_gap(&self, chunks: &[Span]) -> Result<Option<i64>> {
        let is_unlisted = |it: &&Span| {
            !self.bucket.is_inherited(it.generation) && !self.chunks.contains(&it.object.nonce)
        };
        for chunk in chunks.iter().rev().filter(is_unlisted) {
            match self
                .bucket
                .get(self.directory, Kind::Chunk, &chunk.object)
                .await
            {
                Err(Error::Missing(_)) => return Ok(Some(chunk.extent.end)),
                bytes => drop(bytes?),
            }
        }
        Ok(None)
    }
}
