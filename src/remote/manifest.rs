//! The list of a remote log's chunks. A manifest names the newest chunks itself, and the older ones
//! through pages.
//!
//! Objects never change, so a manifest may still list chunks below the log's start. Those may have
//! been deleted, and are never read.

use std::collections::HashMap;
use std::rc::Rc;

use ottla_metadata::remote::{Extent, ObjectRef, RemoteLog};
use rkyv::{Archive, Deserialize, Serialize, rancor};

use crate::bucket::Destination;
use crate::name::{Directory, Kind, Name};
use crate::{Bucket, Error, Result, frame};

/// How many spans of recent manifests and pages stay in memory.
const CACHED_SPANS_MAX: usize = 100_000;

/// A chunk, or a page of chunks. `object.number` is its first offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Span {
    pub object: ObjectRef,
    pub extent: Extent,
    pub max_timestamp: i64,
    /// The lowest generation of its chunks.
    pub generation: u64,
}

/// The contents of a manifest or a page. A page lists only chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(crate) struct Manifest {
    /// The start of the log when this was written.
    pub(crate) start: i64,
    pub(crate) last_epoch: i32,
    pub(crate) pages: Vec<Span>,
    pub(crate) chunks: Vec<Span>,
}

/// Recent manifests and pages, by their nonces.
#[derive(Default)]
pub(crate) struct ManifestCache {
    by_nonce: HashMap<u64, Rc<Manifest>>,
    spans: usize,
}

impl ManifestCache {
    fn add(&mut self, object: &ObjectRef, manifest: Manifest) -> Rc<Manifest> {
        if self.spans > CACHED_SPANS_MAX {
            *self = Self::default();
        }
        self.spans += 1 + manifest.pages.len() + manifest.chunks.len();
        self.by_nonce
            .entry(object.nonce)
            .or_insert_with(|| Rc::new(manifest))
            .clone()
    }
}

impl Manifest {
    pub(crate) fn decode(name: &Name, bytes: &[u8]) -> Result<Self> {
        rkyv::from_bytes::<Self, rancor::Error>(frame::unwrap(name, bytes)?)
            .map_err(|_| Error::Damaged(name.to_string()))
    }

    pub(crate) fn encode(&self) -> Result<bytes::Bytes> {
        frame::wrap(rkyv::to_bytes(self))
    }

    /// The manifest without the spans that end at or below `start`.
    pub(crate) fn starting_at(&self, start: i64) -> Self {
        Self {
            start,
            last_epoch: self.last_epoch,
            pages: above(&self.pages, start).to_vec(),
            chunks: above(&self.chunks, start).to_vec(),
        }
    }

    pub(crate) fn end(&self) -> i64 {
        self.pages
            .iter()
            .chain(&self.chunks)
            .next_back()
            .map_or(self.start, |it| it.extent.end)
    }
}

/// The spans that hold `offset` or later ones.
pub(crate) fn above(spans: &[Span], offset: i64) -> &[Span] {
    &spans[spans.partition_point(|it| it.extent.end <= offset)..]
}

/// Merges `spans` into one span for `object`, the page that lists them.
fn joined(object: ObjectRef, spans: &[Span]) -> Span {
    let mut all = Span {
        object,
        extent: Extent::default(),
        max_timestamp: -1,
        generation: u64::MAX,
    };
    for span in spans {
        all.extent = Extent {
            end: span.extent.end,
            bytes: all.extent.bytes + span.extent.bytes,
            newest_ms: all.extent.newest_ms.max(span.extent.newest_ms),
        };
        all.max_timestamp = all.max_timestamp.max(span.max_timestamp);
        all.generation = all.generation.min(span.generation);
    }
    all
}

impl Bucket {
    async fn read_list(
        &self,
        directory: Directory,
        kind: Kind,
        object: &ObjectRef,
    ) -> Result<Rc<Manifest>> {
        if let Some(known) = self.manifest_cache.borrow().by_nonce.get(&object.nonce) {
            return Ok(known.clone());
        }
        let manifest = Manifest::decode(
            &directory.name(kind, object),
            &self.get(directory, kind, object).await?,
        )?;
        Ok(self.manifest_cache.borrow_mut().add(object, manifest))
    }

    pub(crate) async fn manifest(
        &self,
        directory: Directory,
        log: &RemoteLog,
    ) -> Result<Rc<Manifest>> {
        match &log.manifest {
            Some(object) => self.read_list(directory, Kind::Manifest, object).await,
            None => Ok(Rc::default()),
        }
    }

    pub(crate) async fn page(&self, directory: Directory, page: &Span) -> Result<Rc<Manifest>> {
        self.read_list(directory, Kind::Page, &page.object).await
    }

    /// Returns up to `count` chunks, starting with the one that holds `offset`. Skips the chunks
    /// whose records are all before `timestamp`.
    pub async fn chunks(
        &self,
        directory: Directory,
        log: &RemoteLog,
        (offset, timestamp): (i64, i64),
        count: usize,
    ) -> Result<Vec<Span>> {
        let offset = offset.max(log.start);
        let mut found = Vec::new();
        let is_wanted = |span: &&Span| span.max_timestamp >= timestamp;
        let manifest = self.manifest(directory, log).await?;
        for page in above(&manifest.pages, offset).iter().filter(is_wanted) {
            if found.len() >= count {
                break;
            }
            found.extend(
                above(&self.page(directory, page).await?.chunks, offset)
                    .iter()
                    .filter(is_wanted)
                    .take(count),
            );
        }
        found.extend(
            above(&manifest.chunks, offset)
                .iter()
                .filter(is_wanted)
                .take(count),
        );
        found.truncate(count);
        Ok(found)
    }

    pub(crate) async fn all_chunks(
        &self,
        directory: Directory,
        log: &RemoteLog,
    ) -> Result<Vec<Span>> {
        self.chunks(directory, log, (log.start, i64::MIN), usize::MAX)
            .await
    }

    /// The names and sizes of all objects that the log needs.
    pub async fn objects(&self, directory: Directory, log: &RemoteLog) -> Result<Vec<(Name, u64)>> {
        let all = self.references(directory, log).await?;
        Ok(all
            .iter()
            .map(|(kind, it)| (directory.name(*kind, it), it.size))
            .collect())
    }

    pub(crate) async fn pages(
        &self,
        directory: Directory,
        log: &RemoteLog,
    ) -> Result<Vec<(Kind, ObjectRef)>> {
        let manifest = self.manifest(directory, log).await?;
        Ok(above(&manifest.pages, log.start)
            .iter()
            .map(|it| (Kind::Page, it.object))
            .collect())
    }

    pub(crate) async fn references(
        &self,
        directory: Directory,
        log: &RemoteLog,
    ) -> Result<Vec<(Kind, ObjectRef)>> {
        let pages = self.pages(directory, log).await?.into_iter();
        let chunks = self.all_chunks(directory, log).await?;
        let chunks = chunks.iter().map(|it| (Kind::Chunk, it.object));
        Ok(pages
            .chain(chunks)
            .chain(log.manifest.map(|it| (Kind::Manifest, it)))
            .collect())
    }

    /// The spans that cover the log. Only the first page is expanded, so the first span is always a
    /// chunk.
    pub(crate) async fn front(&self, directory: Directory, log: &RemoteLog) -> Result<Vec<Span>> {
        let Manifest {
            mut pages, chunks, ..
        } = self.manifest(directory, log).await?.starting_at(log.start);
        if let Some(first) = pages.first() {
            let page = self.page(directory, first).await?;
            pages.splice(..1, above(&page.chunks, log.start).iter().copied());
        }
        pages.extend(chunks);
        Ok(pages)
    }

    /// The log with its sizes and times computed from its manifest.
    pub(crate) async fn measured(&self, directory: Directory, log: RemoteLog) -> Result<RemoteLog> {
        let spans = self.front(directory, &log).await?;
        let Some(first) = spans.first() else {
            return Ok(log);
        };
        let all = joined(first.object, &spans);
        let inherited = spans.iter().filter(|it| self.is_inherited(it.generation));
        Ok(RemoteLog {
            bytes: all.extent.bytes,
            inherited_bytes: inherited.map(|it| it.extent.bytes).sum(),
            max_timestamp: all.max_timestamp,
            newest_ms: all.extent.newest_ms,
            oldest: first.extent,
            ..log
        })
    }

    pub(crate) async fn write_page(
        &self,
        destination: Destination,
        chunks: Vec<Span>,
    ) -> Result<Span> {
        let start = chunks.first().map_or(0, |it| it.object.number);
        let page = Manifest {
            start,
            chunks,
            ..Manifest::default()
        };
        let object = self
            .put(destination, Kind::Page, start, page.encode()?)
            .await?;
        Ok(joined(
            object,
            &self.manifest_cache.borrow_mut().add(&object, page).chunks,
        ))
    }

    /// Stores a manifest in which `chunks` replace the chunks of `log`. This starts a new lineage.
    pub(crate) async fn rewrite(
        &self,
        destination: Destination,
        log: &RemoteLog,
        chunks: Vec<Span>,
    ) -> Result<RemoteLog> {
        let manifest = Manifest {
            start: log.start,
            last_epoch: log.last_epoch,
            pages: Vec::new(),
            chunks,
        };
        self.write_manifest(
            destination,
            &RemoteLog {
                manifest: None,
                ..*log
            },
            manifest,
        )
        .await
    }

    /// Stores `manifest` as the next manifest of `log`, and returns the updated log.
    pub(crate) async fn write_manifest(
        &self,
        destination: Destination,
        log: &RemoteLog,
        mut manifest: Manifest,
    ) -> Result<RemoteLog> {
        // The sweep relies on this: a page is written together with its last chunk, so it ends
        // above every earlier manifest.
        while manifest.chunks.len() >= self.limits.page_chunks {
            let full = manifest.chunks.drain(..self.limits.page_chunks).collect();
            manifest
                .pages
                .push(self.write_page(destination, full).await?);
        }
        let end = manifest.end();
        let last_epoch = manifest.last_epoch;
        let object = self
            .put(destination, Kind::Manifest, end, manifest.encode()?)
            .await?;
        self.manifest_cache.borrow_mut().add(&object, manifest);
        let lineage = log.manifest.map_or(object.nonce, |_| log.lineage);
        self.measured(
            destination.directory,
            RemoteLog {
                end,
                last_epoch,
                manifest: Some(object),
                lineage,
                ..*log
            },
        )
        .await
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::record::Record;

    use super::*;
    use crate::Limits;

    #[test]
    fn a_million_chunks_need_a_small_manifest_and_a_smaller_record() {
        let object = ObjectRef {
            number: i64::MAX,
            generation: u64::MAX,
            nonce: u64::MAX,
            size: u64::MAX,
            checksum: u32::MAX,
        };
        let span = joined(object, &[]);
        let page_chunks = Limits::default().page_chunks;
        let fullest = Manifest {
            pages: vec![span; 1_000_000 / page_chunks],
            chunks: vec![span; page_chunks - 1],
            ..Manifest::default()
        };
        assert!(fullest.encode().unwrap().len() < 200_000);
        let value = Box::new(RemoteLog {
            manifest: Some(object),
            ..RemoteLog::default()
        });
        assert!(
            Record::RemoteLog {
                topic: [1; 16],
                partition: 0,
                value
            }
            .archived()
            .len()
                < 400
        );
    }
}
