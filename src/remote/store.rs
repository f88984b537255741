//! The port to an object store. Nothing that a store returns is believed, and a call that has failed may still take effect later.

use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::stream::LocalBoxStream;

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
    /// The store has refused to delete these objects, for example because they are locked. It has deleted the others.
    #[error("the store refuses to delete {}: {reason}", names.first().map_or("an object", String::as_str))]
    Refused { names: Vec<String>, reason: String },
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
    /// Sends the object once. It is never sent again under the same name, because a damaged attempt could land after a good one.
    async fn put(&self, name: &str, bytes: Bytes) -> Result<()>;

    /// Passes the object's bytes to `take`, until that returns false.
    async fn get(&self, name: &str, take: &mut dyn FnMut(Bytes) -> bool) -> Result<()>;

    /// All objects in and below a directory.
    fn list(&self, directory: &str) -> Listing;

    /// Deletes those of the objects that exist. If the store keeps some, the error is [`Error::Refused`].
    async fn delete(&self, names: Vec<String>) -> Result<()>;

    /// Waits before another attempt.
    async fn pause(&self, time: Duration);

    /// A random number for a new name.
    fn nonce(&self) -> u64;
}
