//! Copies the records of mirrored partitions, and compares them with the source.

pub(crate) mod contradiction;
pub(crate) mod copier;
pub(crate) mod donor;
pub(crate) mod feed;
pub(crate) mod fetch_size;
pub(crate) mod lane;
pub(crate) mod last_batch;
pub(crate) mod probe;
pub(crate) mod progress;
pub(crate) mod reread;
pub(crate) mod shared_source;
pub(crate) mod starts;
pub(crate) mod verify;
