//! Creates the write-ahead log's next file and retires the old one, in short jobs between the flushes.
//!
//! No file is created while an old one is left, so there are never more than two.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use uuid::Uuid;

use super::coverage::Coverage;
use super::file::Writer;
use super::format::FileName;
use super::{Current, Files};
use crate::directory::{Directory, Fault, RETRY_AFTER};

/// A write-ahead file is replaced this long after its first entry, so that it does not keep copies of records that retention has deleted.
pub(super) const AGE_MAX: Duration = Duration::from_mins(1);
/// A file is created only if the disk has room for this many files, so that the last free space is left for the segments.
const FREE_SPACE_IN_FILES_MIN: u64 = 4;

#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
struct UpkeepState {
    is_allowed: bool,
    is_disk_full: bool,
    /// The journal's format version says that a write-ahead log may exist.
    is_announced: bool,
    has_current: bool,
    has_old: bool,
    /// The current file is missing, nearly full or too old.
    is_new_due: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    CloseCurrent,
    RetireOld,
    ReplaceCurrent,
    WithdrawAnnouncement,
}

impl UpkeepState {
    fn of(directory: &Directory, files: &Files) -> Self {
        let first_entry_at = files.current.as_ref().and_then(|it| it.first_entry_at);
        let is_too_old = first_entry_at.is_some_and(|at| directory.now().since(at) >= AGE_MAX);
        Self {
            is_allowed: directory.write_ahead.is_allowed(),
            is_disk_full: directory.is_full(),
            is_announced: directory.journal.announces_write_ahead(),
            has_current: files.current.is_some(),
            has_old: !files.old.is_empty(),
            is_new_due: files.is_new_wanted || is_too_old,
        }
    }

    fn next_step(self) -> Option<Step> {
        let is_usable = self.is_allowed && !self.is_disk_full;
        if self.has_current && !is_usable {
            return Some(Step::CloseCurrent);
        }
        if self.has_old {
            return Some(Step::RetireOld);
        }
        if self.is_announced && !self.is_allowed {
            return Some(Step::WithdrawAnnouncement);
        }
        (is_usable && self.is_new_due).then_some(Step::ReplaceCurrent)
    }
}

/// Makes the I/O thread check whether a write-ahead file must be created, closed or removed. Any thread may call this.
pub(crate) fn wake(directory: &Directory) {
    if try_mark_posted(directory) {
        directory.queue.post(Box::new(run));
    }
}

/// Returns true if the caller must post [`run`], and false if that job is already pending.
fn try_mark_posted(directory: &Directory) -> bool {
    let is_posted = &directory.write_ahead.is_upkeep_posted;
    !is_posted.swap(true, Ordering::AcqRel)
}

fn run(directory: &Arc<Directory>) {
    let write_ahead = &directory.write_ahead;
    // Unlike a store, a swap makes this thread see the changes of every caller that found the job already posted.
    write_ahead.is_upkeep_posted.swap(false, Ordering::AcqRel);
    if !directory.is_offline() {
        step(directory, &mut write_ahead.files.lock());
    }
}

/// Runs the step that is due, if there is one, and schedules the next.
pub(super) fn step(directory: &Directory, files: &mut Files) {
    let Some(step) = UpkeepState::of(directory, files).next_step() else {
        return;
    };
    let result = match step {
        Step::CloseCurrent => {
            files.close_current();
            Ok(())
        }
        Step::RetireOld => files.advance_old_file_removal(directory),
        Step::ReplaceCurrent => replace_current(directory, files),
        Step::WithdrawAnnouncement => directory.journal.announce_write_ahead(false),
    };
    let Err(fault) = result else {
        return wake(directory);
    };
    if fault.is_passing() && try_mark_posted(directory) {
        directory.after(RETRY_AFTER, run);
    }
    // Flushes also work without a write-ahead log, so a lack of space for its next file is no reason to refuse appends.
    let is_tolerable = fault.is_passing() && step == Step::ReplaceCurrent;
    if !is_tolerable {
        directory.handle(fault);
    } else if !std::mem::replace(&mut files.has_warned, true) {
        tracing::warn!(path = %directory.path.display(), "there is too little disk space or no \
            file descriptor for the write-ahead log; durable writes stay safe, but are slower \
            until that changes");
    }
}

fn replace_current(directory: &Directory, files: &mut Files) -> Result<(), Fault> {
    files.is_new_wanted = false;
    files.close_current();
    let size_max = directory.write_ahead.file_bytes_max;
    let space = directory.fs.space(&directory.path);
    if space.is_ok_and(|space| space.available < FREE_SPACE_IN_FILES_MIN * size_max) {
        return Err(Fault::Full);
    }
    directory.journal.announce_write_ahead(true)?;
    files.created += 1;
    let name = FileName::new(files.created, Uuid::new_v4());
    let writer = Writer::create(&*directory.fs, &directory.path, name, size_max)
        .inspect_err(|_| files.old.push(Coverage::new(name)))?;
    files.has_warned = false;
    files.current = Some(Current {
        writer,
        coverage: Coverage::new(name),
        first_entry_at: None,
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_files_are_removed_before_a_new_file_or_a_journal_downgrade() {
        for (true_facts, step) in [
            ("allowed", None),
            ("allowed announced current", None),
            ("allowed due", Some(Step::ReplaceCurrent)),
            ("allowed announced current due", Some(Step::ReplaceCurrent)),
            ("allowed announced current old due", Some(Step::RetireOld)),
            ("allowed announced current full", Some(Step::CloseCurrent)),
            ("allowed announced full due", None),
            ("announced current old", Some(Step::CloseCurrent)),
            ("announced old", Some(Step::RetireOld)),
            ("announced due", Some(Step::WithdrawAnnouncement)),
            ("due", None),
        ] {
            let facts = UpkeepState {
                is_allowed: true_facts.contains("allowed"),
                is_disk_full: true_facts.contains("full"),
                is_announced: true_facts.contains("announced"),
                has_current: true_facts.contains("current"),
                has_old: true_facts.contains("old"),
                is_new_due: true_facts.contains("due"),
            };
            assert_eq!(facts.next_step(), step, "{true_facts}");
        }
    }
}
