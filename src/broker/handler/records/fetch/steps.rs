//! Reads the partitions of a fetch in short steps, so that one fetch cannot block other clients.
//!
//! The read starts on the connection's thread (a data core). As soon as a partition may need the
//! disk, the read moves to the `cold-read` thread pool, which may block.

use std::sync::Arc;
use std::time::Duration;

use ottla_storage::{FileRange, LogView, Offset, ReadError, ReadLimits};
use ottla_telemetry::clock;

use super::AdmittedFetch;
use super::read::{FetchResults, LogReadFn, read_partition};
use crate::request::context::Context;
use crate::threads::cold_reads::{self, DiskReadSnapshot};

/// The maximum number of partitions that a fetch reads before it lets the thread serve other
/// connections.
const PARTITIONS_BETWEEN_YIELDS_MAX: usize = 2048;
/// The interval at which a connection's thread, while it reads partitions, checks whether a read
/// has missed the page cache. Each check costs a system call.
const PAGE_CACHE_MISS_CHECK_INTERVAL: Duration = Duration::from_micros(500);
/// How long a fetch may occupy a thread of the pool for disk reads. After this time, the fetch
/// finishes its current read and lets other fetches run.
const DISK_READ_TURN_DURATION: Duration = Duration::from_millis(20);
/// After waiting this long for the disk, a fetch that has found some records returns them, and
/// leaves the remaining partitions to the next fetch. Otherwise a client that reads thousands of
/// uncached partitions would time out repeatedly.
const DISK_WAIT_MAX: Duration = Duration::from_secs(1);

/// Why a step of reading ended: all partitions are read, the thread must serve other connections
/// first, or a read may need the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReadStepOutcome {
    Done,
    Paused,
    NeedsDisk,
}

/// Reads the current state of every partition in `admitted.targets`, within the request's byte
/// limit.
pub(super) async fn read_all_partitions(
    cx: &Context,
    admitted: &mut AdmittedFetch,
) -> FetchResults {
    let mut results = FetchResults::new(admitted);
    let progress = read_on_connection_thread(cx, admitted, &mut results);
    read_remaining(cx, admitted, results, progress).await
}

/// Reads the remaining partitions. `progress` is the outcome of the previous step.
pub(super) async fn read_remaining(
    cx: &Context,
    admitted: &mut AdmittedFetch,
    mut results: FetchResults,
    mut progress: ReadStepOutcome,
) -> FetchResults {
    // The deadline is set when the first read needs the disk. It is not extended even if the fetch
    // has to start reading again, because a follower reconnects if a response takes too long.
    let mut deadline = None;
    loop {
        match progress {
            ReadStepOutcome::Done => return results,
            ReadStepOutcome::Paused => tokio::task::yield_now().await,
            ReadStepOutcome::NeedsDisk => {
                let deadline = *deadline.get_or_insert_with(|| clock::uptime() + DISK_WAIT_MAX);
                results = Box::pin(read_on_disk_threads(cx, admitted, results, deadline)).await;
            }
        }
        if admitted.is_partition_selection_outdated() {
            admitted.select_partitions_to_read(cx);
            results = FetchResults::new(admitted);
        }
        progress = read_on_connection_thread(cx, admitted, &mut results);
    }
}

/// Reads a limited number of further partitions on the connection's thread. Stops at the first
/// partition that may need the disk.
pub(super) fn read_on_connection_thread(
    cx: &Context,
    admitted: &AdmittedFetch,
    results: &mut FetchResults,
) -> ReadStepOutcome {
    if results.is_complete(admitted) {
        return ReadStepOutcome::Done;
    }
    let read_log: LogReadFn = if cold_reads::take_cold_read_hint(cx) {
        defer_read_unless_at_end
    } else {
        cold_reads::read_if_likely_in_page_cache
    };
    let mut checked_at = (admitted.targets.len() > 1).then(clock::uptime);
    let mut is_unchecked = false;
    let mut progress = ReadStepOutcome::Paused;
    for target in results
        .unread_partitions(admitted)
        .iter()
        .take(PARTITIONS_BETWEEN_YIELDS_MAX)
    {
        let found = read_partition(target, admitted, results, read_log);
        if found.is_deferred {
            progress = ReadStepOutcome::NeedsDisk;
            break;
        }
        if found.continues_at.is_some() {
            results.add(target, found);
            progress = ReadStepOutcome::NeedsDisk;
            break;
        }
        let was_looked_up = found.range.as_ref().is_some_and(|it| !it.is_at_tail());
        results.add(target, found);
        is_unchecked |= was_looked_up;
        if was_looked_up
            && checked_at.is_some_and(|at| clock::uptime() > at + PAGE_CACHE_MISS_CHECK_INTERVAL)
        {
            if cold_reads::has_read_disk_since_last_check() {
                return discard_results_after_page_cache_miss(admitted, results);
            }
            checked_at = Some(clock::uptime());
            is_unchecked = false;
        }
    }
    if is_unchecked && cold_reads::has_read_disk_since_last_check() {
        return discard_results_after_page_cache_miss(admitted, results);
    }
    if results.is_complete(admitted) {
        return ReadStepOutcome::Done;
    }
    progress
}

/// Discards the fetch's results so far, because a read on this thread has missed the page cache.
/// The records are then read again, and their checksums are verified. Even recently written records
/// need that check if they come from the disk (invariant S9).
fn discard_results_after_page_cache_miss(
    admitted: &AdmittedFetch,
    results: &mut FetchResults,
) -> ReadStepOutcome {
    results.file_ranges().for_each(FileRange::distrust);
    *results = FetchResults::new(admitted);
    results.has_needed_disk = true;
    ReadStepOutcome::NeedsDisk
}

async fn read_on_disk_threads(
    cx: &Context,
    admitted: &AdmittedFetch,
    mut results: FetchResults,
    deadline: Duration,
) -> FetchResults {
    let admitted = Arc::new(admitted.clone());
    while !results.is_complete(&admitted) {
        let is_late = results.has_needed_disk && results.bytes > 0 && clock::uptime() >= deadline;
        let read_log: LogReadFn = if is_late {
            defer_read_unless_at_end
        } else {
            blocking_read_for(cx)
        };
        let admitted = admitted.clone();
        let step = move || read_for_one_turn(&admitted, results, read_log);
        results = cx.broker.disk_reads.run(step).await;
    }
    if results.has_needed_disk && results.file_ranges().any(FileRange::has_more) {
        cold_reads::set_cold_read_hint(cx);
    }
    results
}

fn read_for_one_turn(
    admitted: &AdmittedFetch,
    mut results: FetchResults,
    read_log: LogReadFn,
) -> FetchResults {
    let before = DiskReadSnapshot::now();
    let end = clock::uptime() + DISK_READ_TURN_DURATION;
    while let Some(target) = results.unread_partitions(admitted).first() {
        let found = read_partition(target, admitted, &mut results, read_log);
        results.add(target, found);
        if clock::uptime() >= end {
            break;
        }
    }
    results.has_needed_disk |= before.has_thread_read_disk_since();
    results
}

/// Returns the function that reads for this connection on a thread that may block. With TLS, it
/// keeps the bytes that it has verified, because the connection cannot use `sendfile`.
fn blocking_read_for(cx: &Context) -> LogReadFn {
    let mut listeners = cx.broker.config.security.listeners.iter();
    if listeners.any(|it| it.name == *cx.connection.listener && it.tls.is_some()) {
        |log, offset, limits| cold_reads::read_into_page_cache(log, offset, limits, true).map(Some)
    } else {
        |log, offset, limits| cold_reads::read_into_page_cache(log, offset, limits, false).map(Some)
    }
}

/// Returns `None`, which defers the read, if `offset` is below `limits.upper_bound`. Otherwise
/// there are no records to return, so the read needs no file access and is done at once.
fn defer_read_unless_at_end(
    log: &LogView,
    offset: Offset,
    limits: ReadLimits,
) -> Result<Option<FileRange>, ReadError> {
    let is_at_end = offset >= limits.upper_bound;
    is_at_end.then(|| log.read(offset, limits)).transpose()
}
