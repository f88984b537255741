//! Tests of the log and the data directory, mostly on a simulated disk that can fail and lose
//! unsynced writes.

#![allow(clippy::unwrap_used, reason = "a test ends at the first surprise")]
#![allow(
    clippy::disallowed_methods,
    reason = "these tests remove records without a replica and its judge"
)]
#![allow(clippy::cast_possible_wrap, reason = "counts of a test are small")]
#![allow(
    clippy::case_sensitive_file_extension_comparisons,
    reason = "the names are ours"
)]
#![allow(
    unreachable_pub,
    reason = "the helpers are shared by the modules of this binary"
)]

mod age;
mod append;
mod compaction;
mod crash;
mod damage;
mod directory;
mod failed_sync;
mod faults;
mod flush;
mod full_disk;
mod future;
mod import;
mod model;
mod open_files;
mod producers;
mod recovery;
mod rename;
mod retention;
mod retries;
mod support;
mod transactions;
mod unwritten_blocks;
mod write_ahead;
