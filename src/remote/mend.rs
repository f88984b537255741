//! Finds the objects that a remote log has lost, and uploads their records again from the local
//! log.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use futures_util::TryStreamExt;
use ottla_metadata::remote::{ObjectRef, RemoteLog};

use crate::bucket::Destination;
use crate::manifest::{Span, above};
use crate::name::{Directory, Kind, Name};
use crate::plan::Survey;
use crate::upload::Source;
use crate::{Bucket, Error, Result};

/// The sizes of the objects that the store lists in a directory, by their nonces.
pub(crate) type Sizes = BTreeMap<u64, u64>;

impl Bucket {
    pub(crate) async fn sizes(&self, directory: Directory) -> Result<Sizes> {
        self.store
            .list(&directory.to_string())
            .try_filter_map(async |it| Ok(Name::parse(&it.name).map(|name| (name.nonce, it.size))))
            .try_collect()
            .await
    }

    /// Whether the listing `sizes` lacks the object or shows a wrong size for it. Inherited objects
    /// are exempt, because they are under another prefix.
    pub(crate) fn lacks(&self, sizes: &Sizes, object: &ObjectRef) -> bool {
        sizes.get(&object.nonce) != Some(&object.size) && !self.is_inherited(object.generation)
    }

    /// The lost objects of a log, each with the offsets that depend on it. An object is lost if the
    /// store does not list it with the right size, or if its nonce is in `damaged`.
    pub async fn losses(
        &self,
        directory: Directory,
        log: &RemoteLog,
        damaged: &BTreeSet<u64>,
    ) -> Result<Vec<(Name, Range<i64>)>> {
        let Some(object) = log.manifest else {
            return Ok(Vec::new());
        };
        let sizes = self.sizes(directory).await?;
        let is_lost = |it: &ObjectRef| damaged.contains(&it.nonce) || self.lacks(&sizes, it);
        let loss = |kind, it: &Span| {
            (
                directory.name(kind, &it.object),
                it.object.number.max(log.start)..it.extent.end,
            )
        };
        let manifest = found(self.manifest(directory, log).await)?;
        let mut losses = Vec::new();
        if manifest.is_none() || is_lost(&object) {
            losses.push((directory.name(Kind::Manifest, &object), log.start..log.end));
        }
        let manifest = manifest.unwrap_or_default();
        let mut lists = Vec::new();
        for page in above(&manifest.pages, log.start) {
            let read = found(self.page(directory, page).await)?;
            losses
                .extend((read.is_none() || is_lost(&page.object)).then(|| loss(Kind::Page, page)));
            lists.extend(read);
        }
        let chunks = lists
            .iter()
            .chain([&manifest])
            .flat_map(|it| above(&it.chunks, log.start));
        losses.extend(
            chunks
                .filter(|it| is_lost(&it.object))
                .map(|it| loss(Kind::Chunk, it)),
        );
        Ok(losses)
    }

    /// Whether the log needs the object with this nonce for the record at `offset`, and the store
    /// cannot supply it.
    pub async fn is_lost(
        &self,
        directory: Directory,
        log: &RemoteLog,
        offset: i64,
        nonce: u64,
    ) -> Result<bool> {
        let read = async {
            let manifest = self.manifest(directory, log).await?;
            let page = above(&manifest.pages, offset)
                .first()
                .map(|it| (Kind::Page, it.object));
            let chunk = self
                .chunks(directory, log, (offset, i64::MIN), 1)
                .await?
                .pop()
                .map(|it| (Kind::Chunk, it.object));
            let path = [log.manifest.map(|it| (Kind::Manifest, it)), page, chunk];
            for (kind, object) in path.iter().flatten().filter(|(_, it)| it.nonce == nonce) {
                self.get(directory, *kind, object).await?;
            }
            Ok(())
        };
        Ok(found(read.await)?.is_none())
    }

    /// Uploads exactly these offsets, however long that takes.
    pub(crate) async fn upload_all(
        &self,
        destination: Destination,
        mut offsets: Range<i64>,
        source: &dyn Source,
    ) -> Result<Vec<Span>> {
        let mut chunks = Vec::new();
        while !offsets.is_empty() {
            chunks.extend(self.upload(destination, offsets.clone(), source).await?);
            offsets.start = chunks.last().ok_or(Error::Outdated)?.extent.end;
        }
        Ok(chunks)
    }

    /// Replaces some lost objects of a tiered partition. Returns `None` if no lost object can be
    /// rebuilt from the local log.
    pub(crate) async fn mend(
        &self,
        directory: Directory,
        survey: &Survey,
        source: &dyn Source,
    ) -> Result<Option<RemoteLog>> {
        let log = &survey.log;
        let destination = Destination::new(directory, survey.generation);
        let mut losses = self
            .losses(directory, log, &survey.lost.keys().copied().collect())
            .await?;
        let is_local = |offsets: &Range<i64>| {
            survey.local_start <= offsets.start && offsets.end <= survey.stable_end
        };
        // This can succeed even if the store has lost a manifest or a page, because this broker may
        // still have it in its cache.
        let Some(mut chunks) = found(self.all_chunks(directory, log).await)? else {
            if !is_local(&(log.start..log.end)) {
                return Ok(None);
            }
            let chunks = self
                .upload_all(destination, log.start..log.end, source)
                .await?;
            return self.rewrite(destination, log, chunks).await.map(Some);
        };
        losses.retain(|(name, offsets)| name.kind != Kind::Chunk || is_local(offsets));
        if losses.is_empty() {
            return Ok(None);
        }
        for (name, offsets) in losses.into_iter().take(self.limits.step_chunks) {
            if let Some(at) = chunks.iter().position(|it| it.object.nonce == name.nonce) {
                let new = self.upload_all(destination, offsets, source).await?;
                chunks.splice(at..=at, new);
            }
        }
        self.rewrite(destination, log, chunks).await.map(Some)
    }
}

/// Turns the loss of an object into `None`.
pub(crate) fn found<T>(result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.is_loss() => Ok(None),
        result => result.map(Some),
    }
}
