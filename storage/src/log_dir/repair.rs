//! Repairs a log's files. A repair closes the log, changes its files on a separate thread, and
//! reopens it.
//!
//! The log's status stays `Open` during the repair, so no other job touches its files. Readers keep
//! using their views of the old files (invariant S5).

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use ottla_platform::sync::Mutex;

use super::recover::{recover_log, schedule_recovery_scan};
use super::{Catalog, Done, LogDir, LogStatus, SharedLogConfig, names, open};
use crate::directory::Fault;
use crate::directory::{Directory, TRANSIENT_ERROR_RETRY_DELAY};
use crate::ids::Offset;
use crate::journal::LogKey;
use crate::journal::LogState;
use crate::log::PartitionLog;
use crate::recovery::prepare_to_lower_log_start;
use crate::recovery::{HolePatch, LogContext, OpenError};
use crate::segment::file::PathState;
use crate::verify::view_of_closed_log;
use crate::view::Scrubbed;
use crate::write_ahead;

/// The maximum number of attempts to reopen a repaired log when disk space, file descriptors or
/// memory have run out.
const REOPEN_ATTEMPTS_MAX: u32 = 10;

/// The kinds of log repair. With every kind, the segments that have failed an integrity check are
/// also salvaged (see `Salvage`).
#[derive(Clone, Debug)]
pub enum Repair {
    /// Keep the intact batches of the segments that have failed a check. The damaged batches become
    /// *holes*: ranges of missing offsets.
    Salvage,
    /// Fill all or part of a missing range with batches from another replica.
    Patch {
        /// The missing offsets that `records` are to fill.
        offsets: Range<Offset>,
        /// The batches to insert. They come from another replica, and must be all of its batches
        /// within `offsets`.
        records: Bytes,
    },
    /// Accept the loss of all missing records, so that readers can continue past them.
    Skip,
    /// Move the log start back to this offset. Offsets whose records were already deleted are
    /// marked as missing (a hole).
    StartEarlier(Offset),
}

/// The result of a repair.
#[derive(Debug)]
pub struct Repaired {
    /// The open log, or the error that prevented reopening it.
    pub log: Result<PartitionLog, OpenError>,
    /// Whether the repair succeeded. It fails, for example, if disk space is short or a patch does
    /// not fit the log's missing offsets.
    pub is_done: bool,
}

/// The part of a repair that runs after the log is closed: changing the files, and reopening the
/// log.
struct RepairJob {
    key: LogKey,
    config: SharedLogConfig,
    catalog: Arc<Catalog>,
    suspects: Vec<Offset>,
    patches: Vec<HolePatch>,
    start: Option<Offset>,
    done: Done<Repaired>,
}

impl LogDir {
    /// Closes, repairs and reopens a log. `done` receives the reopened log, on the I/O thread or on
    /// the repair's own thread.
    pub fn repair(&self, log: PartitionLog, repair: Repair, done: Done<Repaired>) {
        let catalog = Arc::clone(&self.catalog);
        let has_threads = self.tuning.threads > 0;
        self.directory
            .queue
            .push_exclusive_job(Box::new(move |directory| {
                // The log's entries must be removed from the write-ahead log before its files
                // change. Do not rely on `log.close()` for that, because the repair continues even
                // if the close fails.
                let is_released = || {
                    write_ahead::remove_log_entries(directory, log.key())
                        .map_err(|fault| directory.handle_fault(fault))
                        .is_ok()
                };
                let Some(patches) = plan_batches_for_missing_offsets(directory, &log, &repair)
                    .filter(|_| is_released())
                else {
                    return done(Repaired {
                        log: Ok(log),
                        is_done: false,
                    });
                };
                let view = log.view();
                let mut suspects = Vec::new();
                for segment in view
                    .segments
                    .iter()
                    .filter(|segment| segment.is_damage_suspected())
                {
                    // Open the damaged file now, for readers that still hold this segment. After
                    // the repair, its path may name another file.
                    let _ = segment.file();
                    segment.prepare_for_unlink(PathState::Lost);
                    segment.stop_using_index_files();
                    suspects.push(segment.base());
                }
                let job = RepairJob {
                    key: log.key(),
                    config: Arc::clone(log.config()),
                    catalog,
                    suspects,
                    patches,
                    start: match repair {
                        Repair::StartEarlier(start) => Some(start),
                        _ => None,
                    },
                    done,
                };
                if let Err(fault) = log.close() {
                    directory.handle_fault(fault);
                }
                job.start(directory, has_threads);
            }));
    }

    /// Verifies part of a closed log like [`LogView::scrub`](crate::LogView::scrub), without
    /// opening the log. Returns `None` if the check finds damage or missing records. Also returns
    /// `None` if the log is not cleanly closed or cannot be read.
    pub fn scrub(&self, key: LogKey, from: Offset, bytes_max: u64) -> Option<Scrubbed> {
        let state = self
            .log(key)
            .filter(|state| !state.is_dirty && matches!(self.status(key), LogStatus::Closed))?;
        let dir = self
            .path()
            .join(names::log_dir_name(&state.topic, key.partition));
        let view = view_of_closed_log(&self.directory.fs, dir, &state)?;
        let scrubbed = view.scrub(from, bytes_max);
        (!scrubbed.is_damaged && view.holes().next().is_none()).then_some(scrubbed)
    }
}

/// Returns the batches with which `repair` will fill the log's holes (ranges of missing offsets).
/// Returns `None` if the repair cannot run: the batches do not fit a hole, the directory is
/// offline, or the disk has too little free space.
fn plan_batches_for_missing_offsets(
    directory: &Directory,
    log: &PartitionLog,
    repair: &Repair,
) -> Option<Vec<HolePatch>> {
    let view = log.view();
    let suspects = view
        .segments
        .iter()
        .enumerate()
        .filter(|(_, segment)| segment.is_damage_suspected());
    let mut bytes: u64 = suspects.map(|(at, _)| view.segment_size(at)).sum();
    let patches = match repair {
        Repair::Salvage | Repair::StartEarlier(_) => Vec::new(),
        Repair::Patch { offsets, records } => {
            bytes += records.len() as u64;
            vec![HolePatch::new(&view, offsets.clone(), records)?]
        }
        Repair::Skip => {
            let skip = |hole: Range<Offset>| {
                HolePatch::new(
                    &view,
                    hole.clone(),
                    &log.encode_abort_markers_for_hole(&hole, directory.clock.wall()),
                )
            };
            view.holes().map(skip).collect::<Option<_>>()?
        }
    };
    let space = directory.fs.space(&directory.path);
    // If the free space cannot be read, attempt the repair anyway. If the disk is broken, the
    // repair itself fails.
    let has_room = space
        .ok()
        .is_none_or(|space| space.available > bytes + directory.ballast_bytes);
    (has_room && !directory.is_full() && !directory.is_offline()).then_some(patches)
}

impl RepairJob {
    /// Runs the repair on a new thread if possible, or else on this one. A repair can take seconds,
    /// which is long for the I/O thread.
    fn start(self, directory: &Arc<Directory>, has_threads: bool) {
        let job = Arc::new(Mutex::new(Some(self)));
        let directory = Arc::clone(directory);
        let work = move || {
            let job = job.lock().take();
            let Some(job) = job else { return };
            let outcome = job.repair_files(&directory);
            if let Err(error) = &outcome {
                tracing::error!(log = %job.key, error = error as &dyn std::error::Error, "could not repair a log");
                open::report_disk_or_resource_error(&directory, error);
            }
            job.reopen_log(&directory, outcome.is_ok(), REOPEN_ATTEMPTS_MAX);
        };
        let thread = std::thread::Builder::new().name("log-repair".to_owned());
        if !has_threads || thread.spawn(work.clone()).is_err() {
            work();
        }
    }

    fn repair_files(&self, directory: &Arc<Directory>) -> Result<(), OpenError> {
        if let Some(failure) = directory.failure() {
            return Err(OpenError::Offline(failure));
        }
        let state = directory
            .journal
            .state(self.key)
            .ok_or(OpenError::Unknown)?;
        let name = names::log_dir_name(&state.topic, self.key.partition);
        let context = LogContext::new(directory, self.key, &name, Arc::clone(&self.config));
        for patch in &self.patches {
            // Make the cleaner compact the repaired offsets again. The repair may bring back
            // records that this replica had compacted away.
            directory
                .first_dirty_offsets
                .cap_offset_at(self.key, patch.start_offset());
            directory.first_dirty_offsets.write(directory)?;
            patch.apply(&context)?;
        }
        let mut suspects = self.suspects.clone();
        let is_dirty = state.is_dirty;
        if let Some(log_start) = self.start.filter(|start| *start < state.log_start) {
            if prepare_to_lower_log_start(&context.home, log_start)? {
                suspects.push(log_start);
            }
            directory
                .first_dirty_offsets
                .cap_offset_at(self.key, log_start);
            directory.first_dirty_offsets.write(directory)?;
            let earlier = LogState {
                log_start,
                is_dirty: true,
                ..state
            };
            directory
                .journal
                .put(self.key, earlier)
                .map_err(Fault::from_io_error)?;
            directory.journal.sync().map_err(Fault::Sync)?;
        }
        if is_dirty || !suspects.is_empty() {
            recover_log(directory, &self.catalog, self.key, &self.config, &suspects)?;
        }
        Ok(())
    }

    fn reopen_log(self, directory: &Arc<Directory>, is_done: bool, attempts: u32) {
        let log = directory.failure().map_or_else(
            || open::load_partition_log(directory, &self.catalog, self.key, &self.config),
            |failure| Err(OpenError::Offline(failure)),
        );
        match &log {
            Ok(log) if !is_done => {
                let view = log.view();
                let unsalvaged = view
                    .segments
                    .iter()
                    .filter(|segment| self.suspects.contains(&segment.base()));
                unsalvaged.for_each(|segment| {
                    segment.report_suspected_damage(&"it could not be salvaged yet");
                });
            }
            Ok(_) => {}
            Err(error) => {
                open::report_disk_or_resource_error(directory, error);
                if error.is_passing() && attempts > 1 {
                    return directory.run_after(TRANSIENT_ERROR_RETRY_DELAY, move |directory| {
                        self.reopen_log(directory, is_done, attempts - 1);
                    });
                }
                self.catalog.set_status(self.key, LogStatus::Unrecovered);
                schedule_recovery_scan(directory, &self.catalog, self.key, &self.config);
            }
        }
        (self.done)(Repaired { log, is_done });
    }
}
