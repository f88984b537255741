//! The interface to an object store. Callers verify everything that a store returns, and assume
//! that a failed call may still take effect later.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::LocalBoxStream;
use ottla_metadata::MetadataImage;
use ottla_metadata::remote::RemoteChange;

use crate::bucket::Attempts;

pub type Result<T, E = Error> = std::result::Result<T, E>;

/// Why an operation failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    #[error("the object {0} does not exist")]
    Missing(String),
    #[error("the object {0} does not match its checksum")]
    Damaged(String),
    #[error("the object {0} was written by a newer release of ottla")]
    Newer(String),
    /// The store did not answer, or refused the request.
    #[error("{0}")]
    Store(String),
    /// The cluster has changed meanwhile, so the work has to be planned again.
    #[error("a partition's leader or its remote log has changed meanwhile")]
    Outdated,
    /// Something other than the store has failed.
    #[error("{0}")]
    Local(String),
    /// The store has refused to delete these objects, for example because they are locked. It has
    /// deleted the others.
    #[error("the store refuses to delete {}: {reason}", names.first().map_or("an object", String::as_str))]
    Refused { names: Vec<String>, reason: String },
    /// T5: the store has a stamp that the metadata do not know.
    #[error(
        "the object store is ahead of this cluster's metadata, so uploads, backups and sweeps have \
         stopped. If the disks were put back to an older state, stop the nodes and run \
         `ottla quorum recover`. If a copy of the cluster uses the same prefix, stop the copy and \
         delete the directory `sweeps` in that prefix"
    )]
    OtherHistory,
}

impl Error {
    /// Whether the store has answered, and the object is missing or damaged.
    pub const fn is_loss(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged(_))
    }
}

/// An object in a listing.
#[derive(Clone, Debug)]
pub struct Listed {
    pub name: String,
    pub size: u64,
}

pub type Listing = LocalBoxStream<'static, Result<Listed>>;

/// The objects below one prefix. Names are relative to it, and every call has a deadline.
#[async_trait(?Send)]
pub trait Store {
    /// Uploads the object, without retries. A name is never reused, because a damaged attempt could
    /// reach the store after a good one and overwrite it.
    async fn put(&self, name: &str, bytes: Bytes) -> Result<()>;

    /// Passes the object's bytes to `take`, until that returns false.
    async fn get(&self, name: &str, take: &mut dyn FnMut(Bytes) -> bool) -> Result<()>;

    /// All objects in and below a directory.
    fn list(&self, directory: &str) -> Listing;

    /// Deletes the objects, ignoring those that do not exist. If the store refuses to delete some,
    /// the error is [`Error::Refused`].
    async fn delete(&self, names: Vec<String>) -> Result<()>;

    /// Waits before another attempt.
    async fn pause(&self, time: Duration);

    /// A random number for a new name.
    fn nonce(&self) -> u64;
}

/// One broker's access to the cluster's metadata.
#[async_trait(?Send)]
pub trait Quorum {
    /// This broker's image, which may be behind.
    fn image(&self) -> Arc<MetadataImage>;

    /// Waits until the image has everything that the quorum had committed before this call.
    async fn catch_up(&self) -> Result<()>;

    /// Asks the controller to record a change. After a success, the image includes the change.
    /// After a failure, the change may still take effect.
    async fn record(&self, change: RemoteChange) -> Result<()>;
}

/// Deletes small objects that hold no records. If the store refuses, they are left to a later
/// sweep.
pub(crate) async fn tidy(store: &dyn Store, names: Vec<String>) -> Result<()> {
    if names.is_empty() {
        return Ok(());
    }
    match store.delete(names).await {
        Err(Error::Refused { .. }) => Ok(()),
        result => result,
    }
}

/// Checks with a read whether an object exists, because a listing may be out of date.
pub(crate) async fn exists(store: &dyn Store, name: &str) -> Result<bool> {
    let mut attempts = Attempts::default();
    loop {
        match store.get(name, &mut |_| false).await {
            Ok(()) => return Ok(true),
            Err(Error::Missing(_)) => return Ok(false),
            Err(error) => attempts.failed(store, error).await?,
        }
    }
}

/// Creates an empty object, and confirms that it exists.
pub(crate) async fn touch(store: &dyn Store, name: &str) -> Result<()> {
    let mut attempts = Attempts::default();
    loop {
        // The read decides the result. The write can fail although the object exists, because a
        // store with a retention policy refuses to overwrite an earlier attempt.
        let put = store.put(name, Bytes::new()).await;
        match store.get(name, &mut |_| false).await {
            Ok(()) => return Ok(()),
            Err(error) => attempts.failed(store, put.err().unwrap_or(error)).await?,
        }
    }
}
