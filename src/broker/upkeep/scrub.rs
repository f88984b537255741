//! The scrubber reads every log of this broker in the background, so that damage is found while
//! other replicas are still intact.
//!
//! - A *scheduled* pass starts once per `log.scrub.interval.ms`, and continues after a restart. A
//!   *requested* pass starts at once, takes priority over the scheduled one, and does not survive a
//!   restart.
//! - The scrubber only reads. The log itself reports any damage to its replica, which starts the
//!   repair.

mod driver;
mod progress;
mod schedule;
mod walk;

use std::collections::BTreeSet;
use std::sync::MutexGuard;

use ottla_platform::sync::Mutex;
use ottla_replica::ReplicaKey;
use ottla_storage::time::WallMillis;
use tokio::sync::Notify;

use crate::Broker;

pub use driver::run;

/// The progress of the running pass, or the result of the last pass if none is running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pass {
    /// Whether the scrub pass is still running, that is, has logs left to verify.
    pub is_running: bool,
    /// The number of logs that this scrub pass has to check. If the pass was resumed after a
    /// restart, this and the other counters leave out the logs that were checked before the
    /// restart.
    pub logs_total: u32,
    /// The number of logs that the pass has finished with, including `logs_damaged` and
    /// `logs_unread`.
    pub logs_done: u32,
    /// The number of logs in which this scrub pass found damage.
    pub logs_damaged: u32,
    /// The number of logs that the scrubber could not read completely in this pass, for example
    /// because they were offline.
    pub logs_unread: u32,
    /// The bytes that the pass has verified.
    pub bytes_done: u64,
    /// When a pass of the same kind (scheduled or requested) last finished.
    pub finished: Option<WallMillis>,
}

/// The progress of the scrubber.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ScrubStatus {
    /// The progress of the periodic check of the logs, which runs every `log.scrub.interval.ms`.
    pub scheduled: Pass,
    /// The scrub pass that was started by a `RepairLogs` request.
    pub requested: Pass,
    /// The bytes that all passes have verified since the process started.
    pub bytes: u64,
}

/// The state that the scrubber's thread shares with the request handlers.
#[derive(Debug, Default)]
pub(crate) struct Scrubber {
    shared: Mutex<ScrubberState>,
    requested: Notify,
}

#[derive(Debug, Default)]
struct ScrubberState {
    status: ScrubStatus,
    /// The logs to scrub on request. They stay here until the scrubber's thread picks them up.
    request: Option<RequestedLogs>,
}

#[derive(Debug, Default)]
struct RequestedLogs {
    is_for_all: bool,
    keys: BTreeSet<ReplicaKey>,
}

impl Scrubber {
    /// Requests a scrub (a check for damage) of all logs. If a pass for an earlier request is still
    /// running, the logs are added to that pass.
    pub(crate) fn request_scrub_of_all_logs(&self) {
        self.update_request(|request| request.is_for_all = true);
    }

    /// Like `request_scrub_of_all_logs`, for the logs in `keys` only.
    pub(crate) fn request_scrub_of(&self, keys: Vec<ReplicaKey>) {
        self.update_request(|request| request.keys.extend(keys));
    }

    fn update_request(&self, change: impl FnOnce(&mut RequestedLogs)) {
        let mut shared = self.lock();
        change(shared.request.get_or_insert_default());
        let pass = &mut shared.status.requested;
        if !pass.is_running {
            *pass = pass.new_running_pass();
        }
        self.requested.notify_one();
    }

    fn lock(&self) -> MutexGuard<'_, ScrubberState> {
        self.shared.lock()
    }
}

impl Pass {
    /// The initial state of the next pass.
    fn new_running_pass(&self) -> Self {
        Self {
            is_running: true,
            finished: self.finished,
            ..Self::default()
        }
    }
}

impl Broker {
    /// The progress of the scrubber.
    pub fn scrub_status(&self) -> ScrubStatus {
        self.scrubber.lock().status
    }
}
