//! Creates new write-ahead files and removes old write-ahead files. The work runs on the I/O
//! thread, in short steps.
//!
//! The current file is replaced only after all older files have been removed, so at most two
//! write-ahead files exist.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use uuid::Uuid;

use super::coverage::SegmentsCoveredByWalFile;
use super::file::Writer;
use super::format::FileName;
use super::{CurrentAndOldFiles, CurrentFile};
use crate::directory::{Directory, Fault, TRANSIENT_ERROR_RETRY_DELAY};

/// A write-ahead file is due for replacement this long after its first entry, so that copies of
/// deleted records do not linger in the file.
pub(super) const FILE_AGE_MAX: Duration = Duration::from_mins(1);
/// A write-ahead file is not created if the disk's free space is less than the file's maximum size
/// multiplied by this ratio. On a nearly full disk, the remaining space is thus left for segments.
const FREE_SPACE_TO_FILE_SIZE_RATIO_MIN: u64 = 4;

#[derive(Clone, Copy, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
struct FileMaintenanceInputs {
    is_allowed: bool,
    is_disk_full: bool,
    /// Whether the partition journal says that write-ahead files may exist. It says so by using a
    /// higher format version.
    is_announced: bool,
    has_current: bool,
    has_old: bool,
    /// Whether a new write-ahead file is needed: a flush found the current file missing or nearly
    /// full, or the file has reached its maximum age.
    is_new_file_due: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum FileMaintenanceStep {
    CloseCurrent,
    RetireOld,
    ReplaceCurrent,
    LowerJournalVersion,
}

impl FileMaintenanceInputs {
    fn collect_from(directory: &Directory, files: &CurrentAndOldFiles) -> Self {
        let first_entry_at = files.current.as_ref().and_then(|it| it.first_entry_at);
        let is_too_old = first_entry_at.is_some_and(|at| directory.now().since(at) >= FILE_AGE_MAX);
        Self {
            is_allowed: directory.write_ahead.is_allowed(),
            is_disk_full: directory.is_full(),
            is_announced: directory.journal.write_ahead_may_exist(),
            has_current: files.current.is_some(),
            has_old: !files.old.is_empty(),
            is_new_file_due: files.needs_new_file || is_too_old,
        }
    }

    fn next_step(self) -> Option<FileMaintenanceStep> {
        let is_usable = self.is_allowed && !self.is_disk_full;
        if self.has_current && !is_usable {
            return Some(FileMaintenanceStep::CloseCurrent);
        }
        if self.has_old {
            return Some(FileMaintenanceStep::RetireOld);
        }
        if self.is_announced && !self.is_allowed {
            return Some(FileMaintenanceStep::LowerJournalVersion);
        }
        (is_usable && self.is_new_file_due).then_some(FileMaintenanceStep::ReplaceCurrent)
    }
}

/// Makes the I/O thread check whether a write-ahead file must be created, closed or removed. Any
/// thread may call this.
pub(crate) fn queue_file_maintenance(directory: &Directory) {
    if try_mark_maintenance_queued(directory) {
        directory
            .queue
            .push_exclusive_job(Box::new(run_file_maintenance));
    }
}

/// Marks the job [`run_file_maintenance`] as queued. Returns true if the caller must now queue the
/// job, and false if the job was already queued.
fn try_mark_maintenance_queued(directory: &Directory) -> bool {
    let is_posted = &directory.write_ahead.is_upkeep_posted;
    !is_posted.swap(true, Ordering::AcqRel)
}

fn run_file_maintenance(directory: &Arc<Directory>) {
    let write_ahead = &directory.write_ahead;
    // A thread that finds the flag set queues no new job, and relies on this job to see its
    // changes. Clearing the flag therefore needs `Acquire` ordering, which `swap` can have but
    // `store` cannot.
    write_ahead.is_upkeep_posted.swap(false, Ordering::AcqRel);
    if !directory.is_offline() {
        run_next_maintenance_step(directory, &mut write_ahead.files.lock());
    }
}

/// Runs the next maintenance step that the write-ahead log needs, such as creating or removing a
/// file. After a successful step, queues a job for the following step. After a temporary error,
/// schedules a retry.
pub(super) fn run_next_maintenance_step(directory: &Directory, files: &mut CurrentAndOldFiles) {
    let Some(step) = FileMaintenanceInputs::collect_from(directory, files).next_step() else {
        return;
    };
    let result = match step {
        FileMaintenanceStep::CloseCurrent => {
            files.close_current();
            Ok(())
        }
        FileMaintenanceStep::RetireOld => files.advance_retirement(directory),
        FileMaintenanceStep::ReplaceCurrent => replace_current_file(directory, files),
        FileMaintenanceStep::LowerJournalVersion => {
            directory.journal.set_write_ahead_may_exist(false)
        }
    };
    let Err(fault) = result else {
        return queue_file_maintenance(directory);
    };
    if fault.is_transient() && try_mark_maintenance_queued(directory) {
        directory.run_after(TRANSIENT_ERROR_RETRY_DELAY, run_file_maintenance);
    }
    // Flushes also work without a write-ahead log. So if there is no space or descriptor for a new
    // write-ahead file, only log a warning. Passing the fault to `directory.handle_fault` could
    // make the directory refuse appends.
    let is_tolerable = fault.is_transient() && step == FileMaintenanceStep::ReplaceCurrent;
    if !is_tolerable {
        directory.handle_fault(fault);
    } else if !std::mem::replace(&mut files.has_warned, true) {
        tracing::warn!(path = %directory.path.display(), "there is too little disk space or no \
            file descriptor for the write-ahead log; durable writes stay safe, but are slower \
            until that changes");
    }
}

fn replace_current_file(
    directory: &Directory,
    files: &mut CurrentAndOldFiles,
) -> Result<(), Fault> {
    files.needs_new_file = false;
    files.close_current();
    let size_max = directory.write_ahead.file_bytes_max;
    let space = directory.fs.space(&directory.path);
    if space.is_ok_and(|space| space.available < FREE_SPACE_TO_FILE_SIZE_RATIO_MIN * size_max) {
        return Err(Fault::Full);
    }
    directory.journal.set_write_ahead_may_exist(true)?;
    files.created += 1;
    let name = FileName::new(files.created, Uuid::new_v4());
    let writer = Writer::create(&*directory.fs, &directory.path, name, size_max)
        .inspect_err(|_| files.old.push(SegmentsCoveredByWalFile::new(name)))?;
    files.has_warned = false;
    files.current = Some(CurrentFile {
        writer,
        coverage: SegmentsCoveredByWalFile::new(name),
        first_entry_at: None,
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_old_files_precedes_creating_a_file_and_downgrading_the_journal() {
        for (true_facts, step) in [
            ("allowed", None),
            ("allowed announced current", None),
            ("allowed due", Some(FileMaintenanceStep::ReplaceCurrent)),
            (
                "allowed announced current due",
                Some(FileMaintenanceStep::ReplaceCurrent),
            ),
            (
                "allowed announced current old due",
                Some(FileMaintenanceStep::RetireOld),
            ),
            (
                "allowed announced current full",
                Some(FileMaintenanceStep::CloseCurrent),
            ),
            ("allowed announced full due", None),
            (
                "announced current old",
                Some(FileMaintenanceStep::CloseCurrent),
            ),
            ("announced old", Some(FileMaintenanceStep::RetireOld)),
            (
                "announced due",
                Some(FileMaintenanceStep::LowerJournalVersion),
            ),
            ("due", None),
        ] {
            let facts = FileMaintenanceInputs {
                is_allowed: true_facts.contains("allowed"),
                is_disk_full: true_facts.contains("full"),
                is_announced: true_facts.contains("announced"),
                has_current: true_facts.contains("current"),
                has_old: true_facts.contains("old"),
                is_new_file_due: true_facts.contains("due"),
            };
            assert_eq!(facts.next_step(), step, "{true_facts}");
        }
    }
}
