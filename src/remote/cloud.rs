//! The real stores, through the `object_store` crate.

mod check;
mod open;
mod witness;

use std::cell::Cell;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::future::LocalBoxFuture;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use object_store::path::Path;
use object_store::{GetResultPayload, ObjectStore, ObjectStoreExt};

use crate::name::Name;
use crate::{Error, Listed, Listing, Result, Store};

/// How often `object_store` repeats a request of a listing or a deletion.
const RETRIES: u32 = 4;

/// The objects in one response of a listing.
const LIST_COUNT: u64 = 1000;

const REASON_LENGTH_MAX: usize = 400;

/// The requests so far.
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

/// A prefix in S3, Google Cloud Storage, Azure or a file system.
#[derive(Clone)]
pub struct Cloud {
    url: String,
    prefix: Path,
    /// The client for objects. It sends each request once.
    once: Rc<dyn ObjectStore>,
    /// The client for listings and deletions, which repeats failed requests.
    retrying: Rc<dyn ObjectStore>,
    /// The prefix's directory, if the store is a file system.
    files: Option<PathBuf>,
    within: Duration,
    /// Texts that must not appear in an error, although a store may echo them (A3).
    secrets: Rc<[String]>,
    traffic: Rc<Traffic>,
}

impl Cloud {
    pub fn url(&self) -> &str {
        &self.url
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
        add(&self.traffic.lists, 1);
        let listed = self
            .call(
                "list",
                "",
                RETRIES,
                self.retrying.list_with_delimiter(Some(&self.prefix)),
            )
            .await?;
        Ok(listed
            .common_prefixes
            .iter()
            .filter_map(Path::filename)
            .map(str::to_owned)
            .collect())
    }

    /// Removes the temporary files that killed processes have left in a file system, and its empty directories.
    /// `object_store` neither lists nor deletes them.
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
        let _ = tokio::time::timeout(self.within, removal).await;
    }

    fn path(&self, name: &str) -> Path {
        self.prefix
            .parts()
            .chain(name.split('/').map(Into::into))
            .collect()
    }

    /// Gives a call its deadline, and its error a text.
    async fn call<T>(
        &self,
        verb: &str,
        name: &str,
        retries: u32,
        call: LocalBoxFuture<'_, object_store::Result<T>>,
    ) -> Result<T> {
        match tokio::time::timeout(self.within.saturating_mul(retries + 1), call).await {
            Ok(Ok(value)) => Ok(value),
            failure => Err(self.failed(verb, name, failure.ok().and_then(Result::err))),
        }
    }

    fn failed(&self, verb: &str, name: &str, error: Option<object_store::Error>) -> Error {
        add(&self.traffic.failures, 1);
        let mut reason = match error {
            Some(object_store::Error::NotFound { .. }) if verb == "read" => {
                return Error::Missing(format!("{}/{name}", self.url));
            }
            Some(error) => reason_of(&error),
            None => "the store did not answer within remote.storage.request.timeout.ms".to_owned(),
        };
        for secret in self.secrets.iter() {
            reason = reason.replace(secret, "(hidden)");
        }
        let reason: String = reason
            .chars()
            .filter(|it| !it.is_control())
            .take(REASON_LENGTH_MAX)
            .collect();
        Error::Store(format!("cannot {verb} {}: {reason}", self.url))
    }
}

/// The innermost cause, which does not contain the request's URL. Of an error page only the code and the message are kept, because
/// the rest may repeat the request's headers.
fn reason_of(error: &dyn std::error::Error) -> String {
    if let Some(source) = error.source() {
        return reason_of(source);
    }
    let text = error.to_string();
    let element = |name: &str| text.split_once(name)?.1.split(['<', '\n']).next();
    let parts = [
        text.split('<').next(),
        element("<Code>"),
        element("<Message>"),
    ];
    parts
        .into_iter()
        .flatten()
        .map(|it| it.trim_end_matches([':', ' ', '.']))
        .collect::<Vec<_>>()
        .join(": ")
}

#[async_trait(?Send)]
impl Store for Cloud {
    async fn put(&self, name: &str, bytes: Bytes) -> Result<()> {
        add(&self.traffic.puts, 1);
        let size = bytes.len();
        self.call(
            "write to",
            name,
            0,
            self.once
                .put(&self.path(name), bytes.into())
                .map(|it| it.map(drop))
                .boxed_local(),
        )
        .await?;
        add(&self.traffic.uploaded_bytes, size);
        Ok(())
    }

    async fn get(&self, name: &str, take: &mut dyn FnMut(Bytes) -> bool) -> Result<()> {
        add(&self.traffic.gets, 1);
        let read = async {
            let mut object = self.once.get(&self.path(name)).await?;
            let mut parts = if matches!(object.payload, GetResultPayload::File(..)) {
                // The stream of a file changes threads for every 8 KiB. No object is as large as this limit.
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
        self.call("read", name, 0, read.boxed_local()).await
    }

    fn list(&self, directory: &str) -> Listing {
        let first = (
            self.clone(),
            self.retrying.list(Some(&self.path(directory))),
            0_u64,
        );
        let listing = stream::try_unfold(first, async |(this, mut objects, count)| {
            add(
                &this.traffic.lists,
                usize::from(count.is_multiple_of(LIST_COUNT)),
            );
            let Some(object) = this
                .call("list", "", RETRIES, objects.try_next().boxed_local())
                .await?
            else {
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
                (this, objects, count + 1),
            )))
        });
        listing.boxed_local()
    }

    async fn delete(&self, names: Vec<String>) -> Result<()> {
        add(&self.traffic.deletes, 1);
        let paths: Vec<_> = names.iter().map(|name| Ok(self.path(name))).collect();
        let mut outcomes = self
            .retrying
            .delete_stream(stream::iter(paths).boxed())
            .map(|outcome| match outcome {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => Ok(()),
                Err(error) => Err(error),
            });
        while self
            .call(
                "delete from",
                "",
                RETRIES,
                outcomes.try_next().boxed_local(),
            )
            .await?
            .is_some()
        {}
        Ok(())
    }

    async fn pause(&self, time: Duration) {
        tokio::time::sleep(time).await;
    }

    fn nonce(&self) -> u64 {
        // Each half of a UUID has a few fixed bits, in different places.
        let (high, low) = uuid::Uuid::new_v4().as_u64_pair();
        high ^ low
    }
}
