//! Tracks the space that the deletion of logs frees, until the file system reports it as free.
//!
//! ext4 reports it at once, but btrfs only after its next commit. Someone who deletes logs to make
//! room must count this *hidden* space as free, or would delete more than necessary. The file
//! system does not say what is hidden, so each rise of the free space counts as hidden space that
//! has appeared.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use ottla_platform::sync::Mutex;

use super::Directory;
use crate::time::MonoMillis;

/// btrfs commits every 30 seconds. Space that takes longer than this may never appear, for example
/// because a snapshot holds it.
const APPEARS_WITHIN: Duration = Duration::from_mins(1);
/// How often the free space is read while some is hidden. Writes between two readings conceal a
/// part of a rise, and that part counts as hidden for the rest of `APPEARS_WITHIN`.
const READING_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct FreedSpace {
    /// Each [`PendingDeletion`] holds a clone.
    pending: Arc<()>,
    /// Only the I/O thread changes this, so the readings arrive in order.
    hidden: Mutex<HiddenSpace>,
}

/// Held by a job that is queued or running, and deletes a log without delay.
#[derive(Debug)]
pub(crate) struct PendingDeletion {
    _count: Arc<()>,
}

impl FreedSpace {
    pub(crate) fn announce_deletion(&self) -> PendingDeletion {
        PendingDeletion {
            _count: Arc::clone(&self.pending),
        }
    }

    pub(crate) fn has_pending_deletion(&self) -> bool {
        Arc::strong_count(&self.pending) > 1
    }

    pub(crate) fn hidden_bytes(&self, now: MonoMillis) -> u64 {
        self.hidden.lock().bytes(now)
    }
}

/// Calls `delete`, which deletes files of `bytes` in all, and tracks the bytes that do not appear as
/// free space at once. Call this on the I/O thread.
pub(crate) fn track(
    directory: &Directory,
    bytes: u64,
    delete: impl FnOnce() -> io::Result<()>,
) -> io::Result<()> {
    read_free_space(directory);
    delete()?;
    let needs_timer = {
        let mut hidden = directory.freed_space.hidden.lock();
        hidden.add(directory.now(), bytes);
        !std::mem::replace(&mut hidden.has_timer, true)
    };
    read_free_space(directory);
    if needs_timer {
        schedule_reading_if_hidden(directory);
    }
    Ok(())
}

fn schedule_reading_if_hidden(directory: &Directory) {
    let freed = &directory.freed_space;
    let is_needed = freed.hidden_bytes(directory.now()) > 0;
    freed.hidden.lock().has_timer = is_needed;
    if is_needed {
        directory.run_after(READING_INTERVAL, |directory| {
            read_free_space(directory);
            schedule_reading_if_hidden(directory);
        });
    }
}

fn read_free_space(directory: &Directory) {
    if let Ok(space) = directory.fs.space(&directory.path) {
        let mut hidden = directory.freed_space.hidden.lock();
        hidden.on_reading(directory.now(), space.available);
    }
}

#[derive(Debug, Default)]
struct HiddenSpace {
    /// The free bytes at the latest reading.
    available: u64,
    /// When bytes were deleted, and how many of them are still hidden. The oldest come first, and
    /// deletions within a `READING_INTERVAL` share an entry.
    deletions: VecDeque<(MonoMillis, u64)>,
    has_timer: bool,
}

impl HiddenSpace {
    fn add(&mut self, now: MonoMillis, bytes: u64) {
        match self.deletions.back_mut() {
            Some((at, sum)) if now.since(*at) < READING_INTERVAL => *sum += bytes,
            _ => self.deletions.push_back((now, bytes)),
        }
    }

    fn on_reading(&mut self, now: MonoMillis, available: u64) {
        let mut rise = available.saturating_sub(self.available);
        self.available = available;
        self.deletions
            .retain(|(at, _)| now.since(*at) < APPEARS_WITHIN);
        self.deletions.retain_mut(|(_, bytes)| {
            let appeared = rise.min(*bytes);
            rise -= appeared;
            *bytes -= appeared;
            *bytes > 0
        });
    }

    fn bytes(&self, now: MonoMillis) -> u64 {
        let deletions = self.deletions.iter();
        let recent = deletions.filter(|(at, _)| now.since(*at) < APPEARS_WITHIN);
        recent.map(|(_, bytes)| bytes).sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn deleted_bytes_are_hidden_until_they_appear_or_a_minute_has_passed() {
        let mut hidden = HiddenSpace::default();
        for (second, deleted, available, expected, what) in [
            (0, 0, 100, 0, "nothing is deleted"),
            (1, 50, 150, 0, "the space appears at once"),
            (2, 0, 90, 0, "writes take it again"),
            (10, 50, 90, 50, "the space does not appear"),
            (11, 0, 60, 50, "writes go on"),
            (20, 30, 60, 80, "a second deletion"),
            (30, 0, 138, 2, "both appear during a write"),
            (40, 40, 138, 42, "a snapshot holds the third"),
            (80, 0, 138, 40, "the second is a minute old"),
            (100, 0, 138, 0, "the third is a minute old"),
        ] {
            let now = MonoMillis::from_millis(second * 1000);
            hidden.add(now, deleted);
            hidden.on_reading(now, available);
            assert_eq!(hidden.bytes(now), expected, "{what}");
        }
    }
}
