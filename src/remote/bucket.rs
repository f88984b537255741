//! Verified writes and reads of the cluster's objects, with retries (T2).

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryStreamExt;
use ottla_metadata::remote::ObjectRef;
use tokio::sync::Semaphore;

use crate::budget::Budget;
use crate::buffers::Buffers;
use crate::cloud::reasons::is_throttling;
use crate::manifest::ManifestCache;
use crate::name::{Directory, Kind, Name};
use crate::upload::CHUNK_BYTES;
use crate::{Error, Result, Store, frame};

/// The pauses between the attempts of one operation, in milliseconds.
const RETRY_PAUSES_MILLIS: [u64; 4] = [20, 100, 400, 1500];

/// While the store throttles requests, the last pause is repeated until this many pauses have
/// passed. Together they take about half a minute.
const THROTTLED_PAUSES: usize = 16;

/// The most bytes that are read from an object whose size is not recorded.
const UNLISTED_BYTES_MAX: u64 = 1 << 30;

/// The sizes of a remote log's parts. The simulator makes them small.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The number of chunks that move from a manifest to a page together.
    pub page_chunks: usize,
    /// The most chunks that are uploaded before they are recorded.
    pub step_chunks: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            page_chunks: 1024,
            step_chunks: 64,
        }
    }
}

/// The directory into which new objects are uploaded, and the generation in their names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Destination {
    pub(crate) directory: Directory,
    pub(crate) generation: u64,
}

impl Destination {
    pub(crate) const fn new(directory: Directory, generation: u64) -> Self {
        Self {
            directory,
            generation,
        }
    }
}

/// The objects of one cluster.
pub struct Bucket {
    pub(crate) store: Rc<dyn Store>,
    /// The prefix from which the cluster was restored, and the cluster's first own generation.
    /// Objects of lower generations are under that prefix.
    origin: Option<(Rc<dyn Store>, u64)>,
    pub(crate) limits: Limits,
    /// One permit for each chunk that may be in memory during its upload. The bucket's owner adds
    /// the permits.
    pub uploads: Semaphore,
    /// The bytes of those chunks. The bucket's owner sets the limit.
    pub upload_budget: Budget,
    /// The same for downloads. Whoever keeps a chunk reserves its room.
    pub download_budget: Budget,
    pub checksum_failures: Cell<u64>,
    pub(crate) manifest_cache: RefCell<ManifestCache>,
    /// The buffers for large chunks. A small object would tie up more than its budget counts.
    buffers: Buffers,
}

/// Counts the attempts of one operation.
#[derive(Default)]
pub(crate) struct Attempts(usize);

impl Attempts {
    /// Waits for the next attempt, or returns the error if that was the last one.
    pub(crate) async fn failed(&mut self, store: &dyn Store, error: Error) -> Result<()> {
        let further = RETRY_PAUSES_MILLIS
            .last()
            .filter(|_| self.0 < THROTTLED_PAUSES && is_throttling(&error));
        let pause = *RETRY_PAUSES_MILLIS.get(self.0).or(further).ok_or(error)?;
        self.0 += 1;
        store
            .pause(Duration::from_millis(pause + store.nonce() % pause))
            .await;
        Ok(())
    }
}

impl Bucket {
    pub fn new(store: Rc<dyn Store>, origin: Option<(Rc<dyn Store>, u64)>, limits: Limits) -> Self {
        Self {
            store,
            origin,
            limits,
            uploads: Semaphore::new(0),
            upload_budget: Budget::default(),
            download_budget: Budget::default(),
            checksum_failures: Cell::new(0),
            manifest_cache: RefCell::default(),
            buffers: Buffers::default(),
        }
    }

    /// Whether objects of this generation lie under the prefix from which the cluster was restored.
    pub(crate) fn is_inherited(&self, generation: u64) -> bool {
        self.origin
            .as_ref()
            .is_some_and(|(_, first_own)| generation < *first_own)
    }

    /// Uploads an object and reads it back. Each attempt has a new name.
    pub(crate) async fn put(
        &self,
        destination: Destination,
        kind: Kind,
        number: i64,
        bytes: Bytes,
    ) -> Result<ObjectRef> {
        let mut attempts = Attempts::default();
        loop {
            let name = Name {
                directory: destination.directory,
                kind,
                number,
                generation: destination.generation,
                nonce: self.store.nonce(),
            };
            match put_and_compare(&*self.store, &name.to_string(), &bytes).await {
                Ok(()) => return Ok(name.holding(&bytes)),
                Err(error) => attempts.failed(&*self.store, self.counted(error)).await?,
            }
        }
    }

    /// Downloads an object, and verifies it against the size and the checksum in `object`.
    pub async fn get(&self, directory: Directory, kind: Kind, object: &ObjectRef) -> Result<Bytes> {
        let name = directory.name(kind, object);
        let check = |bytes: &[u8], checksum| {
            (bytes.len() as u64 == object.size && checksum == object.checksum)
                .then_some(())
                .ok_or_else(|| Error::Damaged(name.to_string()))
        };
        self.download(&name, Some(object.size), &check).await
    }

    /// Downloads a manifest or a backup that was found in a listing, and verifies its frame.
    pub(crate) async fn get_listed(&self, name: &Name) -> Result<Bytes> {
        self.download(name, None, &|bytes, _| frame::unwrap(name, bytes).map(drop))
            .await
    }

    /// The objects of one kind in a directory, with the highest number first.
    pub async fn list(&self, directory: Directory, kind: Kind) -> Result<Vec<Name>> {
        let mut listing = self.store.list(&directory.to_string());
        let mut names = Vec::new();
        while let Some(listed) = listing.try_next().await? {
            names.extend(
                Name::parse(&listed.name).filter(|it| it.directory == directory && it.kind == kind),
            );
        }
        names.sort_unstable_by_key(|it| std::cmp::Reverse((it.number, it.generation)));
        Ok(names)
    }

    /// Downloads an object, with retries. `check` validates the bytes, given their CRC-32.
    async fn download(
        &self,
        name: &Name,
        size: Option<u64>,
        check: &dyn Fn(&[u8], u32) -> Result<()>,
    ) -> Result<Bytes> {
        let origin = self
            .origin
            .as_ref()
            .filter(|_| self.is_inherited(name.generation));
        let store = origin.map_or(&*self.store, |(store, _)| &**store);
        let mut attempts = Attempts::default();
        loop {
            let mut buffer = if size.is_some_and(|it| it > CHUNK_BYTES / 2) {
                self.buffers.take()
            } else {
                Buffers::default().take()
            };
            let mut whole = None;
            let parts = &mut buffer.bytes;
            let mut checksum = crc32fast::Hasher::new();
            let mut take = |part: Bytes| {
                // Hash each part while it is in the CPU cache, which the whole object would not
                // fit.
                checksum.update(&part);
                // A file comes in one piece, which needs no copy.
                if parts.is_empty() && Some(part.len() as u64) == size {
                    return whole.replace(part).is_none();
                }
                if parts.is_empty() {
                    parts.reserve_exact(size.and_then(|it| usize::try_from(it).ok()).unwrap_or(0));
                }
                parts.extend_from_slice(&part);
                parts.len() as u64 <= size.unwrap_or(UNLISTED_BYTES_MAX)
            };
            let read = store.get(&name.to_string(), &mut take).await;
            let bytes = whole.unwrap_or_else(|| Bytes::from_owner(buffer));
            match read.and_then(|()| check(&bytes, checksum.finalize())) {
                Ok(()) => return Ok(bytes),
                Err(error) => attempts.failed(store, self.counted(error)).await?,
            }
        }
    }

    fn counted(&self, error: Error) -> Error {
        if matches!(error, Error::Damaged(_)) {
            self.checksum_failures.update(|count| count + 1);
        }
        error
    }
}

pub(crate) async fn put_and_compare(store: &dyn Store, name: &str, bytes: &Bytes) -> Result<()> {
    store.put(name, bytes.clone()).await?;
    let mut rest = Some(&bytes[..]);
    store
        .get(name, &mut |part| {
            rest = rest.and_then(|rest| rest.strip_prefix(&*part));
            rest.is_some()
        })
        .await?;
    rest.filter(|rest| rest.is_empty())
        .map(drop)
        .ok_or_else(|| Error::Damaged(name.to_owned()))
}
