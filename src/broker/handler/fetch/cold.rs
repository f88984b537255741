//! Fetches of records that are not in the page cache: another thread waits for the disk, so that the core serves on.
//!
//! Only the log can say where a fetch's records lie, and asking it reads batch headers. So a connection's first cold fetch costs the
//! core those few reads; its later ones are loaded before the core looks.

use std::cell::Cell;
use std::time::Duration;

use ottla_platform::file::load_into_cache;
use ottla_platform::process::thread_disk_read_bytes;
use ottla_storage::{FileRange, fs};
use tokio::sync::{Semaphore, oneshot};

use super::Admitted;
use super::read::{self, Reading};
use crate::context::Context;

/// Fetches that are expected to be cold after one that was: more than one read-ahead serves. Loading records that are cached
/// costs a thread for nothing, so a few evicted pages must not keep a fast reader on this path.
const EXPECTED_COUNT: u8 = 32;
/// After this time the core reads for itself: a disk that hangs is noticed by the core that it stops (see `vouch`).
const PATIENCE: Duration = Duration::from_secs(1);

/// Threads that wait for disks at once.
static LOADERS: Semaphore = Semaphore::const_new(64);

/// Whether this fetch is expected to be cold. Asked once for each.
pub(crate) fn is_expected(cx: &Context) -> bool {
    let left = &cx.connection.learned.cold_fetches;
    left.replace(left.get().saturating_sub(1)) > 0
}

pub(crate) fn expect_more(cx: &Context) {
    cx.connection.learned.cold_fetches.set(EXPECTED_COUNT);
}

/// Whether finding the records seems to have needed the disk. They are then verified, however lately they were written.
pub(super) fn distrust_if_from_disk(reading: &Reading) -> bool {
    let is_from_disk = reading.ranges().any(was_looked_up) && has_read_from_disk();
    if is_from_disk {
        reading.ranges().for_each(FileRange::distrust);
    }
    is_from_disk
}

/// The same for one range.
pub(crate) fn distrust_range_if_from_disk(range: &FileRange) -> bool {
    let is_from_disk = was_looked_up(range) && has_read_from_disk();
    if is_from_disk {
        range.distrust();
    }
    is_from_disk
}

fn was_looked_up(range: &FileRange) -> bool {
    !range.is_empty() && !range.is_at_tail()
}

/// Whether this thread has caused disk reads since it last asked; never, on a kernel that does not count them.
///
/// A read with `RWF_NOWAIT` can't tell: it starts read-ahead, and succeeds if the disk is quick just then.
fn has_read_from_disk() -> bool {
    thread_local! {
        static SEEN: Cell<u64> = const { Cell::new(0) };
    }
    thread_disk_read_bytes().is_some_and(|bytes| SEEN.replace(bytes) < bytes)
}

/// Brings what the fetch would get now into the page cache and verifies it, if a thread is to be had.
pub(super) async fn load(cx: &Context, admitted: Admitted) {
    let work = move || {
        let reading = read::locate(&admitted);
        reading.ranges().for_each(read_through);
        let is_from_disk = distrust_if_from_disk(&reading);
        // The log remembers what was verified, so the core does not have to read it.
        drop(read::read(&admitted));
        is_from_disk
    };
    on_thread(cx, Box::new(work)).await;
}

/// Runs `work`, which returns whether it needed the disk, if a thread is to be had.
pub(crate) async fn on_thread(cx: &Context, work: Box<dyn FnOnce() -> bool + Send>) {
    let Ok(permit) = LOADERS.try_acquire() else {
        return;
    };
    let (done, loaded) = oneshot::channel();
    // Not the runtime's pool: a stop would wait for its threads, and it panics when the system refuses one.
    let _ = std::thread::Builder::new()
        .name("cold-read".to_owned())
        .spawn(move || {
            let is_from_disk = work();
            drop(permit);
            let _ = done.send(is_from_disk);
        });
    if tokio::time::timeout(PATIENCE, loaded).await == Ok(Ok(true)) {
        expect_more(cx);
    }
}

/// Waits until the range is in the page cache.
fn read_through(range: &FileRange) {
    let Some(file) = range.file().and_then(fs::File::fd) else {
        // Only a small range has no descriptor of its own.
        drop(range.read_to_vec());
        return;
    };
    load_into_cache(file, range.position()..range.position() + range.len());
}
