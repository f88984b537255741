//! Implements `Store` for the real object stores, with the `object_store` crate.

mod aws_profile;
mod check;
mod open;
pub(crate) mod reasons;
mod witness;

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use object_store::list::{PaginatedListOptions, PaginatedListStore};
use object_store::path::Path;
use object_store::{GetResult, GetResultPayload, ObjectStore, ObjectStoreExt};
use tokio::time::Instant;

use self::reasons::{Secrets, is_gone, is_refusal, is_throttling, reason_of, wants_checksum};
use crate::bucket::Attempts;
use crate::name::Name;
use crate::transport::SILENT;
use crate::{Error, Listed, Listing, Result, Store, Window};

/// How many times `object_store` retries a request to list or delete objects.
const RETRIES: u32 = 4;

/// The number of objects in one page of a listing.
const LIST_COUNT: u64 = 1000;

/// The most objects that `object_store` deletes with one request.
const DELETE_COUNT: usize = 1000;
const DELETE_COUNT_AZURE: usize = 256;

/// Only uploads of at least this size wait for a place in the window. Smaller uploads put little
/// load on a link.
const LARGE_BYTES: usize = 128 << 10;

/// Counters of the requests to the store, and of the bytes transferred.
#[derive(Debug, Default)]
pub struct Traffic {
    pub puts: Cell<u64>,
    pub gets: Cell<u64>,
    pub lists: Cell<u64>,
    pub deletes: Cell<u64>,
    pub failures: Cell<u64>,
    pub uploaded_bytes: Cell<u64>,
    pub downloaded_bytes: Cell<u64>,
}

fn add(counter: &Cell<u64>, amount: usize) {
    counter.update(|count| count + amount as u64);
}

/// The properties of a store that were learned from earlier uploads.
#[derive(Default)]
struct Uploads {
    window: Window,
    need_checksums: Cell<bool>,
    are_versioned: Cell<bool>,
}

/// A prefix in S3, Google Cloud Storage, Azure or a file system.
#[derive(Clone)]
pub struct Cloud {
    url: String,
    prefix: Path,
    /// The client for objects. It sends each request once.
    once: Rc<dyn ObjectStore>,
    /// The client for listings and deletions, which repeats failed requests.
    retrying: Rc<dyn ObjectStore>,
    /// Like `once`, for an S3 bucket that requires a checksum with each upload. It is a separate
    /// client, so that uploads to other buckets are not hashed.
    checksumming: Option<Rc<dyn ObjectStore>>,
    /// Like `once`, for listing a single name in an S3 bucket.
    name_lister: Option<Rc<dyn PaginatedListStore>>,
    uploads: Rc<Uploads>,
    /// The prefix's directory, if the store is a file system.
    files: Option<PathBuf>,
    request_timeout: Duration,
    secrets: Rc<Secrets>,
    traffic: Rc<Traffic>,
}

impl Cloud {
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Limits the concurrent uploads of chunks, including those that are already waiting or being
    /// repeated.
    pub fn limit_uploads(&self, count: usize) {
        self.uploads.window.set_limit(count);
    }

    /// A directory below this prefix.
    #[must_use]
    pub fn below(&self, directory: &str) -> Self {
        Self {
            url: format!("{}/{directory}", self.url),
            prefix: self.path(directory),
            files: self.files.as_ref().map(|it| it.join(directory)),
            ..self.clone()
        }
    }

    /// The names of the directories directly below this prefix.
    pub async fn directories(&self) -> Result<Vec<String>> {
        let mut attempts = Attempts::default();
        let listed = loop {
            add(&self.traffic.lists, 1);
            let listing = self.retrying.list_with_delimiter(Some(&self.prefix));
            match self.call("list", "", RETRIES, listing).await {
                Err(error) if is_throttling(&error) => attempts.failed(self, error).await?,
                listed => break listed?,
            }
        };
        Ok(listed
            .common_prefixes
            .iter()
            .filter_map(Path::filename)
            .map(str::to_owned)
            .collect())
    }

    /// Removes empty directories from a file system store, and the temporary files that killed
    /// processes left there. `object_store` neither lists nor deletes them.
    pub async fn remove_unfinished(&self, fence: u64) {
        let Some(root) = self.files.clone() else {
            return;
        };
        let removal = tokio::task::spawn_blocking(move || {
            for entry in walkdir::WalkDir::new(&root)
                .min_depth(2)
                .contents_first(true)
                .into_iter()
                .flatten()
            {
                let name = entry
                    .path()
                    .strip_prefix(&root)
                    .ok()
                    .and_then(|it| Name::parse(it.to_str()?.split_once('#')?.0));
                if name.is_some_and(|it| it.generation < fence) {
                    // The next sweep tries again.
                    let _ = std::fs::remove_file(entry.path());
                } else if entry.file_type().is_dir() {
                    let _ = std::fs::remove_dir(entry.path());
                }
            }
        });
        let _ = tokio::time::timeout(self.request_timeout, removal).await;
    }

    fn path(&self, name: &str) -> Path {
        self.prefix
            .parts()
            .chain(name.split('/').map(Into::into))
            .collect()
    }

    /// Runs `call` with a timeout, and converts a failure into an `Error` with a readable message.
    async fn call<T>(
        &self,
        verb: &str,
        name: &str,
        retries: u32,
        call: LocalBoxFuture<'_, object_store::Result<T>>,
    ) -> Result<T> {
        match tokio::time::timeout(self.request_timeout.saturating_mul(retries + 1), call).await {
            Ok(Ok(value)) => Ok(value),
            failure => Err(self.failed(verb, name, failure.ok().and_then(Result::err))),
        }
    }

    /// Like [`Self::call`], for the upload or download of an object. Over HTTP, only the
    /// transport's inactivity timeout applies.
    async fn transfer<T>(
        &self,
        verb: &str,
        name: &str,
        call: LocalBoxFuture<'_, object_store::Result<T>>,
    ) -> Result<T> {
        if self.files.is_some() {
            return self.call(verb, name, 0, call).await;
        }
        call.await
            .map_err(|error| self.failed(verb, name, Some(error)))
    }

    fn failed(&self, verb: &str, name: &str, error: Option<object_store::Error>) -> Error {
        add(&self.traffic.failures, 1);
        let reason = match error {
            Some(object_store::Error::NotFound { .. }) if verb == "read" => {
                return Error::Missing(format!("{}/{name}", self.url));
            }
            Some(error) => self.secrets.hide(reason_of(&error)),
            None => SILENT.to_owned(),
        };
        Error::Store(format!("cannot {verb} {}: {reason}", self.url))
    }

    /// Starts a download. If a policy allows listings only below a prefix, S3 answers 403 instead
    /// of 404 for a missing object. A listing then tells the two cases apart.
    async fn download(&self, object: &Path) -> object_store::Result<GetResult> {
        match self.once.get(object).await {
            Err(error) if is_refusal(&error) && self.is_unlisted(object).await => {
                Err(object_store::Error::NotFound {
                    path: object.to_string(),
                    source: Box::new(error),
                })
            }
            result => result,
        }
    }

    /// Whether a listing proves that `object` does not exist. The listing uses the object's name as
    /// its prefix, and must be successful and complete.
    async fn is_unlisted(&self, object: &Path) -> bool {
        let Some(name_lister) = &self.name_lister else {
            return false;
        };
        add(&self.traffic.lists, 1);
        let listing =
            name_lister.list_paginated(Some(object.as_ref()), PaginatedListOptions::default());
        listing.await.is_ok_and(|page| {
            page.page_token.is_none() && page.result.objects.iter().all(|it| it.location != *object)
        })
    }

    async fn upload(&self, name: &str, bytes: Bytes) -> object_store::Result<()> {
        let path = self.path(name);
        let uploads = &self.uploads;
        let stored = loop {
            let has_checksum = uploads.need_checksums.get();
            let client = self
                .checksumming
                .as_ref()
                .filter(|_| has_checksum)
                .unwrap_or(&self.once);
            match client.put(&path, bytes.clone().into()).await {
                // The store has refused this attempt, so it cannot take effect later, and the name
                // may be used again.
                Err(error) if !has_checksum && wants_checksum(&error) => {
                    uploads.need_checksums.set(true);
                }
                stored => break stored?,
            }
        };
        // Google returns a version for every object, even if the bucket is not versioned.
        let has_version =
            stored.version.is_some_and(|it| it != "null") && !self.url.starts_with("gs:");
        uploads.are_versioned.set(has_version);
        Ok(())
    }

    /// Deletes a batch of objects that fits into one request. Returns, for each object, the reason
    /// why the store refused to delete it, or `None` if the object is gone.
    async fn delete_batch(&self, names: &[String]) -> Result<Vec<Option<String>>> {
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut outcomes = self
            .retrying
            .delete_stream(stream::iter(paths).boxed())
            .map(|outcome| match outcome {
                Ok(_) => Ok(None),
                Err(error) if is_gone(&error) => Ok(None),
                Err(error) if is_refusal(&error) => Ok(Some(reason_of(&error))),
                Err(error) => Err(error),
            });
        let mut refusals = Vec::new();
        while let Some(refusal) = self
            .call(
                "delete from",
                "",
                RETRIES,
                outcomes.try_next().boxed_local(),
            )
            .await?
        {
            refusals.push(refusal);
        }
        // The outcomes are in the order of the names, but a request that fails as a whole has only
        // one.
        refusals.resize(names.len(), refusals.last().cloned().flatten());
        Ok(refusals)
    }
}

#[async_trait(?Send)]
impl Store for Cloud {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        let size = bytes.len();
        let turn = if size >= LARGE_BYTES {
            Some(self.uploads.window.acquire().await)
        } else {
            None
        };
        add(&self.traffic.puts, 1);
        let began = Instant::now();
        let result = self
            .transfer("write to", name, self.upload(name, bytes).boxed_local())
            .await;
        // A quick failure says nothing about the link.
        if let Some(turn) =
            turn.filter(|_| result.is_ok() || began.elapsed() >= self.request_timeout)
        {
            turn.took(began.elapsed(), self.request_timeout);
        }
        result.inspect(|()| add(&self.traffic.uploaded_bytes, size))
    }

    async fn get(&self, name: &str, take: &mut dyn FnMut(Bytes) -> bool) -> Result<()> {
        add(&self.traffic.gets, 1);
        let read = async {
            let mut object = self.download(&self.path(name)).await?;
            let mut parts = if matches!(object.payload, GetResultPayload::File(..)) {
                // Read a file in one piece, because its stream switches threads for every 8 KiB. No
                // object is as large as this limit.
                object.range.end = object.range.end.min(u32::MAX.into());
                object.bytes().into_stream().boxed()
            } else {
                object.into_stream()
            };
            while let Some(part) = parts.try_next().await? {
                add(&self.traffic.downloaded_bytes, part.len());
                if !take(part) {
                    break;
                }
            }
            Ok(())
        };
        self.transfer("read", name, read.boxed_local()).await
    }

    fn list(&self, directory: &str) -> Listing {
        let path = self.path(directory);
        let first = (self.clone(), self.retrying.list(Some(&path)), path, 0_u64);
        let listing = stream::try_unfold(first, async |(this, mut objects, path, count)| {
            add(
                &this.traffic.lists,
                usize::from(count.is_multiple_of(LIST_COUNT)),
            );
            let mut attempts = Attempts::default();
            let next = loop {
                match this
                    .call("list", "", RETRIES, objects.try_next().boxed_local())
                    .await
                {
                    // Not every store lists in order, so a listing can start again only while it
                    // has returned nothing.
                    Err(error) if count == 0 && is_throttling(&error) => {
                        attempts.failed(&this, error).await?;
                        objects = this.retrying.list(Some(&path));
                    }
                    next => break next?,
                }
            };
            let Some(object) = next else {
                return Ok(None);
            };
            let name: Path = object
                .location
                .prefix_match(&this.prefix)
                .into_iter()
                .flatten()
                .collect();
            Ok(Some((
                Listed {
                    name: name.into(),
                    size: object.size,
                },
                (this, objects, path, count + 1),
            )))
        });
        listing.boxed_local()
    }

    async fn delete(&self, names: Vec<String>) -> Result<()> {
        add(&self.traffic.deletes, 1);
        let count = if self.url.starts_with("az:") {
            DELETE_COUNT_AZURE
        } else {
            DELETE_COUNT
        };
        let mut refused = Vec::new();
        let mut first_reason = None;
        for batch in names.chunks(count) {
            for (name, refusal) in batch.iter().zip(self.delete_batch(batch).await?) {
                if let Some(reason) = refusal {
                    refused.push(name.clone());
                    first_reason.get_or_insert(reason);
                }
            }
        }
        first_reason.map_or(Ok(()), |reason| {
            Err(Error::Refused {
                names: refused,
                reason: self.secrets.hide(reason),
            })
        })
    }

    async fn pause(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    fn nonce(&self) -> u64 {
        // Each half of a UUID has a few fixed bits, in different places, so their XOR has none.
        let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
        high ^ low
    }
}
