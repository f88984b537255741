//! Deletes unreferenced objects: expired records, deleted topics, replaced manifests and failed
//! uploads.
//!
//! T3: an object is deleted only if its generation is below the fence, and an image with that fence
//! has no direct or indirect reference to it. No later record can then reference it. This holds
//! even if clocks or the store's listings are wrong.
//!
//! B3: a backup protects its objects even if the metadata do not record it. So does an expired
//! backup that the store refuses to delete.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::TryStreamExt;
use ottla_metadata::{MetadataImage, PartitionIndex, TopicId};

use crate::catalog::{self, Entry};
use crate::name::{Directory, Kind, Name};
use crate::needs::{DirectoryNeeds, Needs, Objects};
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
    /// The topics whose tiered chunks the sweep has deleted, and that are not tiered in the
    /// metadata.
    pub abandoned: BTreeSet<TopicId>,
    /// How many needed objects each directory lacks, or has with a wrong size.
    pub missing: BTreeMap<Directory, usize>,
    /// The directories that were not swept, because one of their manifests or pages could not be
    /// read.
    pub skipped: BTreeMap<Directory, Error>,
    /// The backups that cannot be read, by their moments. Nothing was deleted, because they may
    /// need any object.
    pub unreadable: BTreeMap<i64, Error>,
    /// The objects that the store would not delete.
    pub refused: Tally,
    /// The first of those refusals.
    pub refusal: Option<String>,
    /// The readable backups that were kept.
    pub backups: Vec<Entry>,
    pub deleted_backups: Vec<i64>,
    /// The deleted offsets that remain neither in the partition's remote log nor in a backup. While
    /// sweeps are held, this has all deleted offsets.
    pub deleted_offsets: BTreeMap<(TopicId, PartitionIndex), Vec<Range<i64>>>,
    /// The objects of [`Order::damaged`] that are still needed.
    pub damaged: BTreeSet<u64>,
}

/// The inputs of a sweep, besides the metadata.
#[derive(Debug, Default)]
pub struct Order {
    /// A dry run counts what a thorough sweep would delete.
    pub is_dry_run: bool,
    /// The ids of the backups that have expired.
    pub expired: BTreeSet<i64>,
    /// The nonces of the objects that a verification has found damaged. They count as missing.
    pub damaged: BTreeSet<u64>,
}

impl Tally {
    fn add(&mut self, bytes: u64) {
        self.objects += 1;
        self.bytes = self.bytes.saturating_add(bytes);
    }
}

/// Runs a sweep. Except in a dry run, `image` must include the record that began the sweep.
pub async fn sweep(bucket: &Bucket, image: &MetadataImage, order: &Order) -> Result<Swept> {
    let fence = if order.is_dry_run {
        u64::MAX
    } else {
        image.remote().store().map_or(0, |it| it.fence)
    };
    let mut sweep = Sweep {
        bucket,
        image,
        order,
        fence,
        needs: Needs::default(),
        swept: Swept::default(),
    };
    sweep.backups().await?;
    sweep.needs.add_remote_logs(image);
    sweep.records().await?;
    Ok(sweep.swept)
}

struct Sweep<'a> {
    bucket: &'a Bucket,
    image: &'a MetadataImage,
    order: &'a Order,
    fence: u64,
    needs: Needs,
    swept: Swept,
}

impl Sweep<'_> {
    /// Deletes the expired backups, and notes the objects that the others need. Backups are deleted
    /// before records, so no backup outlives its objects.
    async fn backups(&mut self) -> Result<()> {
        let is_expired = |it: &Entry| {
            self.order.expired.contains(&it.id)
                && it.generation < self.fence
                && (self.order.is_dry_run || it.recorded.is_none())
        };
        let (expired, kept): (Vec<_>, Vec<_>) = catalog::entries(self.bucket, self.image)
            .await?
            .into_iter()
            .partition(is_expired);
        let mut spare = Vec::new();
        for entry in kept {
            let read = self.keep(&entry).await?;
            for (name, size) in entry.objects {
                if read.is_some_and(|it| it != name)
                    && name.generation < self.fence
                    && entry.recorded.is_some()
                {
                    spare.push((name, size));
                } else {
                    self.swept.kept.add(size);
                }
            }
        }
        if self.swept.unreadable.is_empty() {
            self.delete(spare).await?;
            for entry in expired {
                if self.delete(entry.objects.clone()).await?.len() < entry.objects.len() {
                    self.keep(&entry).await?;
                } else {
                    self.swept.deleted_backups.push(entry.id);
                }
            }
        }
        Ok(())
    }

    /// Notes the objects that a backup needs, and returns the object from which the backup was
    /// read.
    async fn keep(&mut self, entry: &Entry) -> Result<Option<Name>> {
        match entry.read(self.bucket).await {
            Ok((backup, name)) => {
                self.needs.add_backup(entry, &backup);
                self.swept.backups.push(entry.clone());
                return Ok(Some(name));
            }
            // The listing was out of date.
            Err(Error::Missing(_)) if entry.recorded.is_none() => {}
            Err(error) if error.is_loss() => {
                *self.swept.missing.entry(Directory::Backups).or_default() += 1;
                self.swept.unreadable.insert(entry.id, error);
                self.fence = 0;
            }
            Err(error) => return Err(error),
        }
        Ok(None)
    }

    async fn records(&mut self) -> Result<()> {
        // Stores list a directory's objects together, so only one directory's names are in memory
        // at a time.
        let mut current = None;
        let mut needed = Objects::new();
        let mut doomed = Vec::new();
        let mut unseen: BTreeMap<Directory, usize> = BTreeMap::new();
        let bucket = self.bucket;
        let count_own = |objects: &Objects| {
            objects
                .values()
                .filter(|(_, it)| !bucket.is_inherited(it.generation))
                .count()
        };
        for root in Directory::ROOTS {
            let mut listing = bucket.store.list(root);
            while let Some(listed) = listing.try_next().await? {
                let Some(name @ Name { directory, .. }) = Name::parse(&listed.name) else {
                    continue;
                };
                if current.replace(directory) != Some(directory) {
                    let result;
                    (needed, result) = self
                        .needs
                        .0
                        .entry(directory)
                        .or_default()
                        .objects(bucket, directory)
                        .await;
                    self.swept
                        .skipped
                        .extend(result.err().map(|error| (directory, error)));
                }
                let unseen = unseen
                    .entry(directory)
                    .or_insert_with(|| count_own(&needed));
                let object = needed.get(&name.nonce);
                if object.is_some() && self.order.damaged.contains(&name.nonce) {
                    self.swept.damaged.insert(name.nonce);
                } else if object.is_some_and(|(_, it)| it.size == listed.size) {
                    *unseen = unseen.saturating_sub(1);
                }
                if object.is_some()
                    || name.generation >= self.fence
                    || self.swept.skipped.contains_key(&directory)
                {
                    self.swept.kept.add(listed.size);
                } else {
                    doomed.push((name, listed.size));
                }
                if doomed.len() == DELETE_COUNT {
                    self.delete(std::mem::take(&mut doomed)).await?;
                }
            }
        }
        self.delete(doomed).await?;
        for (directory, named) in &self.needs.0 {
            let missing = unseen
                .get(directory)
                .copied()
                .unwrap_or_else(|| count_own(&named.manifests));
            if missing > 0 && !self.swept.skipped.contains_key(directory) {
                self.swept.missing.insert(*directory, missing);
            }
        }
        self.subtract_kept_offsets();
        Ok(())
    }

    /// Deletes the objects, and returns the names of those that the store did not refuse to delete.
    async fn delete(&mut self, objects: Vec<(Name, u64)>) -> Result<Vec<Name>> {
        let mut refused = BTreeSet::new();
        let mut deleted = Vec::new();
        if !self.order.is_dry_run && !objects.is_empty() {
            let result = self
                .bucket
                .store
                .delete(objects.iter().map(|(name, _)| name.to_string()).collect())
                .await;
            if let Err(error @ Error::Refused { names, .. }) = &result {
                refused.extend(names.iter().cloned());
                self.swept.refusal.get_or_insert_with(|| error.to_string());
            } else {
                result?;
            }
        }
        for (name, size) in objects {
            if refused.contains(&name.to_string()) {
                self.swept.refused.add(size);
            } else {
                self.swept.deleted.add(size);
                self.note_offsets(name);
                deleted.push(name);
            }
        }
        Ok(deleted)
    }

    /// Adds a deleted object's offsets to the report. A chunk is named after its first offset, and
    /// a manifest after its end offset.
    fn note_offsets(&mut self, name: Name) {
        let Some(key) = name.directory.partition() else {
            return;
        };
        let is_chunk = name.kind == Kind::Chunk;
        if is_chunk && matches!(name.directory, Directory::Tier(..)) && !self.image.is_tiered(key.0)
        {
            self.swept.abandoned.insert(key.0);
        }
        let (start, end) = if is_chunk {
            (name.number, name.number.saturating_add(1))
        } else {
            (i64::MAX, name.number)
        };
        let ranges = self.swept.deleted_offsets.entry(key).or_default();
        let known = ranges.pop().unwrap_or(start..end);
        ranges.push(known.start.min(start)..known.end.max(end));
    }

    /// Removes the offsets that a kept log still has from the report. Nothing is removed while
    /// sweeps are held, because the deleted objects may then belong to another history, with
    /// different records at the same offsets.
    fn subtract_kept_offsets(&mut self) {
        let is_held = self.image.remote().store().is_some_and(|it| it.is_held);
        self.swept
            .deleted_offsets
            .retain(|&(topic, index), ranges| {
                let directories = [
                    Directory::Tier(topic, index),
                    Directory::Copies(topic, index),
                ];
                ranges.retain(|it| !it.is_empty());
                for kept in directories
                    .iter()
                    .filter_map(|it| self.needs.0.get(it))
                    .flat_map(DirectoryNeeds::logs)
                    .filter(|_| !is_held)
                {
                    let parts = ranges.iter().flat_map(|it| {
                        [
                            it.start..it.end.min(kept.start),
                            it.start.max(kept.end)..it.end,
                        ]
                    });
                    *ranges = parts.filter(|it| !it.is_empty()).collect();
                }
                !ranges.is_empty()
            });
    }
}
