//! Reads the partitions of a fetch in short steps: on the core while they need no disk, and on other threads from then on.

use std::sync::Arc;
use std::time::Duration;

use ottla_storage::{FileRange, LogView, Offset, ReadError, ReadLimits};
use ottla_telemetry::clock;

use super::Admitted;
use super::read::{Look, Reading, read_target};
use crate::cold_reads::{self, DiskReads};
use crate::context::Context;

/// Partitions that a core reads before its other connections have a turn.
const CORE_STEP_COUNT: usize = 2048;
/// A core that has been reading for so long checks whether the disk is the reason. The check costs a system call.
const CHECK_AFTER: Duration = Duration::from_micros(500);
/// After this time, a thread begins no further partition before other readers have had their turn.
const THREAD_STEP_TIME: Duration = Duration::from_millis(20);
/// A fetch that has records and has waited so long for the disk is answered, and the next fetch gets the remaining partitions.
/// Otherwise a reader of thousands of cold partitions would time out again and again.
const DISK_PATIENCE: Duration = Duration::from_secs(1);

/// How a step on the core has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Progress {
    Done,
    Paused,
    NeedsDisk,
}

/// Reads every partition that is awake as it is now, within the request's bytes.
pub(super) async fn read(cx: &Context, admitted: &mut Admitted) -> Reading {
    let mut reading = Reading::new(admitted);
    let progress = on_core(cx, admitted, &mut reading);
    finish(cx, admitted, reading, progress).await
}

/// Completes a reading after a step that has ended with `progress`.
pub(super) async fn finish(
    cx: &Context,
    admitted: &mut Admitted,
    mut reading: Reading,
    mut progress: Progress,
) -> Reading {
    // A reading that starts again gets no more time, because a follower replaces a connection that stays silent.
    let mut deadline = None;
    loop {
        match progress {
            Progress::Done => return reading,
            Progress::Paused => tokio::task::yield_now().await,
            Progress::NeedsDisk => {
                let deadline = *deadline.get_or_insert_with(|| clock::uptime() + DISK_PATIENCE);
                reading = Box::pin(on_threads(cx, admitted, reading, deadline)).await;
            }
        }
        if admitted.is_overtaken() {
            admitted.find_targets(cx);
            reading = Reading::new(admitted);
        }
        progress = on_core(cx, admitted, &mut reading);
    }
}

/// Reads further partitions, until one may need the disk.
pub(super) fn on_core(cx: &Context, admitted: &Admitted, reading: &mut Reading) -> Progress {
    if reading.is_complete(admitted) {
        return Progress::Done;
    }
    let look: Look = if cold_reads::is_expected(cx) {
        read_if_at_end
    } else {
        cold_reads::read_if_warm
    };
    let mut checked_at = (admitted.targets.len() > 1).then(clock::uptime);
    let mut is_unchecked = false;
    let mut progress = Progress::Paused;
    for target in reading.unread(admitted).iter().take(CORE_STEP_COUNT) {
        let found = read_target(target, admitted, reading, look);
        if found.is_put_off {
            progress = Progress::NeedsDisk;
            break;
        }
        let was_looked_up = found.range.as_ref().is_some_and(|it| !it.is_at_tail());
        reading.add(target, found);
        is_unchecked |= was_looked_up;
        if was_looked_up && checked_at.is_some_and(|at| clock::uptime() > at + CHECK_AFTER) {
            if cold_reads::has_core_read_from_disk() {
                return start_again(admitted, reading);
            }
            checked_at = Some(clock::uptime());
            is_unchecked = false;
        }
    }
    if is_unchecked && cold_reads::has_core_read_from_disk() {
        return start_again(admitted, reading);
    }
    if reading.is_complete(admitted) {
        return Progress::Done;
    }
    progress
}

/// S9: what the core has found may have come from the disk, so it must be verified, however lately it was written.
fn start_again(admitted: &Admitted, reading: &mut Reading) -> Progress {
    reading.ranges().for_each(FileRange::distrust);
    *reading = Reading::new(admitted);
    reading.has_needed_disk = true;
    Progress::NeedsDisk
}

async fn on_threads(
    cx: &Context,
    admitted: &Admitted,
    mut reading: Reading,
    deadline: Duration,
) -> Reading {
    let admitted = Arc::new(admitted.clone());
    while !reading.is_complete(&admitted) {
        let is_late = reading.has_needed_disk && reading.bytes > 0 && clock::uptime() >= deadline;
        let look: Look = if is_late { read_if_at_end } else { load };
        let admitted = admitted.clone();
        let step = move || on_thread(&admitted, reading, look);
        reading = cx.broker.cold_reads.run(step).await;
    }
    if reading.has_needed_disk && reading.ranges().any(FileRange::has_more) {
        cold_reads::expect_more(cx);
    }
    reading
}

fn on_thread(admitted: &Admitted, mut reading: Reading, look: Look) -> Reading {
    let before = DiskReads::now();
    let end = clock::uptime() + THREAD_STEP_TIME;
    for target in reading.unread(admitted) {
        let found = read_target(target, admitted, &mut reading, look);
        reading.add(target, found);
        if clock::uptime() >= end {
            break;
        }
    }
    reading.has_needed_disk |= before.have_grown();
    reading
}

fn load(log: &LogView, offset: Offset, limits: ReadLimits) -> Result<Option<FileRange>, ReadError> {
    cold_reads::load(log, offset, limits).map(Some)
}

/// Puts off every read that would open a file.
fn read_if_at_end(
    log: &LogView,
    offset: Offset,
    limits: ReadLimits,
) -> Result<Option<FileRange>, ReadError> {
    let is_at_end = offset >= limits.upper_bound;
    is_at_end.then(|| log.read(offset, limits)).transpose()
}
