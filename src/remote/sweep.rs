//! Deletes the objects that nothing names: expired records, deleted topics, replaced manifests and failed uploads.
//!
//! T3: an object is deleted only if its generation is below the fence, and no record of an image with that fence leads to it. No
//! later record can then name it. Neither clocks nor the store's listings have to be right for that.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::TryStreamExt;
use ottla_metadata::remote::RemoteLog;
use ottla_metadata::{MetadataImage, TopicId};

use crate::backup::LogBackup;
use crate::name::{Directory, Kind, Name};
use crate::{Bucket, Error, Result};

/// S3 deletes this many objects with one request.
const DELETE_COUNT: usize = 1000;

/// A number of objects, and their size.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tally {
    pub objects: u64,
    pub bytes: u64,
}

/// The outcome of a sweep.
#[derive(Debug, Default)]
pub struct Swept {
    pub kept: Tally,
    pub deleted: Tally,
    /// The topics that have lost tiered records although they have no remote log.
    pub abandoned: BTreeSet<TopicId>,
    /// How many needed objects each directory lacks, or has with a wrong size.
    pub missing: BTreeMap<Directory, usize>,
    /// The directories that were left alone, because a list of their objects could not be read.
    pub skipped: BTreeMap<Directory, Error>,
    /// The backups that cannot be read, by their moments. Nothing was deleted, because they may need any object.
    pub unreadable: BTreeMap<i64, Error>,
}

/// What the records say about one directory.
#[derive(Default)]
struct Named {
    /// The nonces and sizes of the objects that they name directly.
    nonces: BTreeMap<u64, u64>,
    /// Logs that together lead to every other needed object.
    logs: Vec<RemoteLog>,
    /// How many objects are needed, once the logs have been read.
    needed: Option<usize>,
    seen: usize,
}

impl Named {
    /// Adds a log. A log of one lineage need not be read if the one before it and the one after it cover all of its offsets, so
    /// the cost of a sweep hardly depends on the number of backups.
    fn add(&mut self, log: RemoteLog) {
        let Some(manifest) = log.manifest else { return };
        self.nonces.insert(manifest.nonce, manifest.size);
        if let [.., first, middle] = self.logs.as_slice()
            && [first.lineage, middle.lineage] == [log.lineage; 2]
            && [
                first.start,
                middle.start,
                log.start,
                first.end,
                middle.end,
                log.end,
            ]
            .is_sorted()
        {
            self.logs.pop();
        }
        self.logs.push(log);
    }

    async fn needed(
        &mut self,
        bucket: &Bucket,
        directory: Directory,
    ) -> Result<BTreeMap<u64, u64>> {
        let mut nonces = self.nonces.clone();
        for log in &self.logs {
            for (name, size) in bucket.objects(directory, log).await? {
                if bucket.is_inherited(name.generation) {
                    nonces.remove(&name.nonce)
                } else {
                    nonces.insert(name.nonce, size)
                };
            }
        }
        self.needed = Some(nonces.len());
        Ok(nonces)
    }
}

/// Sweeps by an image that shows the sweep's beginning. A dry run counts what a thorough sweep would delete.
pub async fn sweep(bucket: &Bucket, image: &MetadataImage, is_dry_run: bool) -> Result<Swept> {
    let fence = if is_dry_run {
        u64::MAX
    } else {
        image.remote().store().map_or(0, |it| it.fence)
    };
    let mut swept = Swept::default();
    let mut all = named(bucket, image, &mut swept).await?;
    let fence = if swept.unreadable.is_empty() {
        fence
    } else {
        0
    };
    // Stores list a directory's objects together, so only one directory's names are in memory at a time.
    let (mut current, mut needed) = (None, BTreeMap::new());
    for root in Directory::ROOTS {
        let (mut listing, mut doomed) = (bucket.store.list(root), Vec::new());
        while let Some(listed) = listing.try_next().await? {
            let Some(name) = Name::parse(&listed.name) else {
                continue;
            };
            let named = all.entry(name.directory).or_default();
            if current.replace(name.directory) != Some(name.directory) {
                match named.needed(bucket, name.directory).await {
                    Ok(nonces) => needed = nonces,
                    Err(error) => drop(swept.skipped.insert(name.directory, error)),
                }
            }
            let is_needed = needed.contains_key(&name.nonce);
            named.seen += usize::from(needed.get(&name.nonce) == Some(&listed.size));
            let stays = is_needed
                || name.generation >= fence
                || swept.skipped.contains_key(&name.directory);
            let tally = if stays {
                &mut swept.kept
            } else {
                &mut swept.deleted
            };
            tally.objects += 1;
            tally.bytes = tally.bytes.saturating_add(listed.size);
            if let Directory::Tier(topic, _) = name.directory
                && !stays
                && name.kind == Kind::Chunk
                && !image.is_tiered(topic)
            {
                swept.abandoned.insert(topic);
            }
            if !stays && !is_dry_run {
                doomed.push(listed.name);
            }
            if doomed.len() == DELETE_COUNT {
                bucket.store.delete(std::mem::take(&mut doomed)).await?;
            }
        }
        if !doomed.is_empty() {
            bucket.store.delete(doomed).await?;
        }
    }
    for (directory, named) in all {
        let is_own = named.logs.iter().all(|it| it.inherited_bytes == 0)
            && !swept.skipped.contains_key(&directory);
        let missing = named
            .needed
            .unwrap_or(if is_own { named.nonces.len() } else { 0 })
            .saturating_sub(named.seen);
        if missing > 0 {
            swept.missing.insert(directory, missing);
        }
    }
    Ok(swept)
}

async fn named(
    bucket: &Bucket,
    image: &MetadataImage,
    swept: &mut Swept,
) -> Result<BTreeMap<Directory, Named>> {
    let mut all: BTreeMap<Directory, Named> = BTreeMap::new();
    for backup in image.remote().backups() {
        all.entry(Directory::Backups)
            .or_default()
            .nonces
            .insert(backup.object.nonce, backup.object.size);
        let logs = match bucket.backup(backup).await {
            Err(error @ (Error::Missing(_) | Error::Damaged(_))) => {
                swept.unreadable.insert(backup.object.number, error);
                continue;
            }
            read => read?.logs,
        };
        for (directory, log) in logs.iter().flat_map(LogBackup::logs) {
            all.entry(directory).or_default().add(log);
        }
    }
    for ((topic, partition), log) in image.remote().logs() {
        all.entry(Directory::Tier(topic, partition))
            .or_default()
            .add(*log);
    }
    Ok(all)
}
