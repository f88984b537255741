//! The log of a partition: where it is on its way from closed to open to gone.
//!
//! - It is opened by its directory's I/O thread when it is first needed; until then requests wait in the queue.
//! - One that was never written has no files. The partition plays its part without them, and the first write waits until they
//!   are made.
//! - On its way to another directory it can be read as it was. Writes and other parts wait until it is open again.
//! - Once it is doomed or gone nothing brings it back: what waits is refused.

use std::sync::{Arc, mpsc};

use ottla_storage::log::PartitionLog;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{LogEvent, LogView};

use super::super::core::effect::{self, LogBounds};
use super::super::core::judge::Eviction;
use super::super::core::partition::Standing;
use super::super::directories::{Opening, log_key};
use super::super::{OPEN_PAUSE, OpenFailure, OpenedLog};
use super::{Driver, Part};

/// Where the log is.
#[derive(Debug)]
pub(super) enum Log {
    Closed,
    /// The I/O thread is at it; whether a scan has ended meanwhile.
    Opening {
        is_scanned: bool,
    },
    /// It waits for its scan.
    Recovering,
    /// It can't be opened just now: requests are refused, and one that comes later tries again.
    Unavailable,
    /// Nothing was ever written to it, and it takes nothing on the disk. The first write has it made, but not before this
    /// moment.
    Unwritten(MonoMillis),
    /// It is being made, for a write that waits.
    Making,
    Open(Box<PartitionLog>),
    /// It is being repaired, or is on its way to another directory; readers see it as it was.
    Moving(Arc<LogView>),
    /// It is on its way here, and goes on from here at once.
    Doomed(Disposal),
    /// There is none, and never will be.
    Gone,
}

impl Log {
    /// Whether requests wait for it.
    pub(super) fn is_awaited(&self) -> bool {
        matches!(
            self,
            Self::Closed | Self::Opening { .. } | Self::Recovering | Self::Making | Self::Moving(_)
        )
    }
}

/// What to do with the log once the partition has ended here, also if it is still being opened then.
#[derive(Debug)]
pub(super) enum Disposal {
    /// It is offline, or its topic is kept: its files stay.
    Keep,
    Evict(Eviction),
    Close(Closing),
}

/// Dropped when a log is closed: the node's stop waits until all clones are.
pub(crate) type Closing = mpsc::SyncSender<()>;

/// Gets a log that moves to another directory; [`Replica::opened`](super::super::Replica::opened) tells when it is open again.
/// Dropped if there is none to be had now.
pub(crate) type Departure = mpsc::SyncSender<PartitionLog>;

impl Driver {
    pub(super) fn open(&mut self, now: MonoMillis) {
        let is_closed = matches!(self.log, Log::Closed | Log::Unavailable);
        if is_closed {
            self.start_opening(now);
        }
    }

    /// Sees to the retention of a log that is not open. The cleaner takes only from open ones.
    ///
    /// Returns when retention is due again, or `None` if that is not known yet.
    pub(super) fn retain_closed(&mut self, now: MonoMillis) -> Option<WallMillis> {
        let replica = self.replica.upgrade()?;
        let compaction = &self.config.log.compaction;
        if !compaction.is_enabled || !self.directories.holds_records(&replica) {
            return self.expire_closed(now, replica);
        }
        let has_work =
            compaction.lag_max.is_some() || self.directories.holds_inactive_segments(&replica);
        let dir = self
            .directories
            .find(replica.directory()?)
            .filter(|_| !has_work);
        let idle_at = dir.and_then(|dir| dir.idle_at(log_key(replica.key()), &self.config.log));
        let Some(idle_at) = idle_at.filter(|at| *at > self.clock.expiry()) else {
            self.open(now);
            return None;
        };
        Some(self.expire_closed(now, replica)?.min(idle_at))
    }

    fn start_opening(&mut self, now: MonoMillis) {
        let Some(replica) = self.replica.upgrade() else {
            return;
        };
        let is_led = matches!(self.part, Some(Part::Lead(_)));
        let config = self.config.log.clone();
        match self.directories.open(replica, config, is_led) {
            Opening::UnderWay => self.log = Log::Opening { is_scanned: false },
            Opening::Unwritten => {
                self.turn.is_changed = true;
                self.log = Log::Unwritten(now);
                self.play_waiting(now);
            }
        }
    }

    /// Has a log made that was never written, because now something is to be.
    pub(super) fn make(&mut self, now: MonoMillis) {
        let is_due = matches!(self.log, Log::Unwritten(after) if after <= now);
        if let Some(replica) = self.replica.upgrade().filter(|_| is_due) {
            self.turn.is_changed = true;
            self.log = Log::Making;
            self.directories.make(replica, self.config.log.clone());
        }
    }

    pub(super) fn depart(&mut self, taker: &Departure) {
        if let Log::Open(log) = &mut self.log
            && !log.is_ready()
        {
            return;
        }
        match std::mem::replace(&mut self.log, Log::Gone) {
            Log::Open(log) => {
                let view = log.view();
                self.log = match taker.send(*log) {
                    Ok(()) => Log::Moving(view),
                    Err(mpsc::SendError(log)) => Log::Open(Box::new(log)),
                };
                self.turn.is_changed = true;
            }
            other => self.log = other,
        }
    }

    fn take_log(&mut self, mut log: PartitionLog) {
        log.set_config(self.config.log.clone());
        // Until the broker has heard from the other replicas, any of them may still need a tombstone or a marker.
        log.hold_deletes();
        // A log that was made or scanned just now does not know an epoch in which nothing was written.
        if let Standing::Leads(state) = self.core.standing()
            && let Some(epoch) = self.core.policy().epoch_in_log(state.leader_epoch)
        {
            log.assign_epoch(epoch);
        }
        self.may_have_foreign_producers = true;
        self.log = Log::Open(Box::new(log));
        self.damage.is_stale = true;
    }

    pub(super) fn bounds(&self) -> LogBounds {
        match &self.log {
            Log::Open(log) => bounds(log),
            _ => LogBounds::default(),
        }
    }

    /// The log is open again, after a move or a repair.
    fn arrived(&mut self, now: MonoMillis, result: Result<OpenedLog, OpenFailure>) {
        match result {
            Ok(OpenedLog { log, .. }) => {
                self.take_log(log);
                // A hole may have been filled, so the fetches that wait at it have to look again.
                self.shown = None;
                self.check_invariants(now);
                self.moved(now);
                self.play_waiting(now);
            }
            Err(OpenFailure::Offline) => self.end(now, effect::Event::Offline, Disposal::Keep),
            // The node stops.
            Err(OpenFailure::Unavailable | OpenFailure::Unrecovered) => {
                self.end(now, effect::Event::Resign, Disposal::Keep);
            }
        }
    }

    fn made(&mut self, now: MonoMillis, result: Result<OpenedLog, OpenFailure>) {
        self.turn.is_changed = true;
        match result {
            Ok(OpenedLog { log, .. }) => {
                self.take_log(log);
                self.moved(now);
            }
            // What waits is refused, and what comes later tries again.
            Err(OpenFailure::Unavailable | OpenFailure::Unrecovered) => {
                self.log = Log::Unwritten(now.saturating_add(OPEN_PAUSE));
            }
            Err(OpenFailure::Offline) => {
                self.end(now, effect::Event::Offline, Disposal::Keep);
            }
        }
    }

    pub(super) fn opened(&mut self, now: MonoMillis, result: Result<OpenedLog, OpenFailure>) {
        let is_scanned = match std::mem::replace(&mut self.log, Log::Gone) {
            Log::Opening { is_scanned } => is_scanned,
            Log::Making => return self.made(now, result),
            Log::Moving(_) => return self.arrived(now, result),
            Log::Doomed(disposal) => {
                self.dispose(result.ok().map(|opened| opened.log), disposal);
                return;
            }
            other => unreachable!("only one opening is under way: {other:?}"),
        };
        match result {
            Ok(OpenedLog {
                log,
                high_watermark,
            }) => {
                self.turn.is_changed = true;
                self.take_log(log);
                self.opened_high_watermark = high_watermark;
                self.play_waiting(now);
            }
            // The end of the scan came first, and is not announced again.
            Err(OpenFailure::Unrecovered) if is_scanned => self.start_opening(now),
            Err(OpenFailure::Unrecovered) => self.log = Log::Recovering,
            // To readers it is closed as before. They are not woken: they would ask again at once, for ever.
            Err(OpenFailure::Unavailable) => {
                self.log = Log::Unavailable;
                if let Some(replica) = self.replica.upgrade() {
                    replica.may_ask_open_again(now.saturating_add(OPEN_PAUSE));
                }
            }
            Err(OpenFailure::Offline) => {
                self.end(now, effect::Event::Offline, Disposal::Keep);
            }
        }
    }

    pub(super) fn log_event(&mut self, now: MonoMillis, event: LogEvent) {
        match event {
            LogEvent::Flushed { .. } => {
                if let Some(asked) = self.flush_asked.take() {
                    self.counters
                        .awaited_flush_millis
                        .add(now.as_millis().saturating_sub(asked.as_millis()));
                    self.counters.awaited_flushes.add(1);
                }
                self.moved(now);
            }
            LogEvent::Damaged => {
                self.damage.is_stale = true;
                self.with_log(|log| log.rebuild_indexes());
            }
            LogEvent::FlushFailed | LogEvent::RecoveryFailed => {
                self.end(now, effect::Event::Offline, Disposal::Keep);
            }
            LogEvent::Recovered { .. } => match &mut self.log {
                Log::Recovering => self.start_opening(now),
                Log::Opening { is_scanned } => *is_scanned = true,
                // Only an open log reports its holes, and nobody may read this one for a long time.
                Log::Closed => {
                    let replica = self.replica.upgrade();
                    if replica.is_some_and(|it| self.directories.was_salvaged(&it)) {
                        self.open(now);
                    }
                }
                _ => {}
            },
            // Every turn ends with a look at the requests that wait.
            LogEvent::CaughtUp => {}
            LogEvent::CleanerWaits => {
                if let Log::Open(log) = &mut self.log {
                    self.turn.is_changed |= log.serve_cleaner();
                }
            }
            LogEvent::FilesReady => {
                self.may_have_foreign_producers = true;
                if let Log::Open(log) = &mut self.log {
                    log.is_ready();
                }
                self.moved(now);
            }
        }
    }

    /// Nothing leads back from here: what waits is refused, and the log is let go.
    pub(super) fn end(&mut self, now: MonoMillis, event: effect::Event, disposal: Disposal) {
        self.turn.is_changed = true;
        self.damage.is_stale = true;
        self.part = None;
        self.decide(now, event);
        match std::mem::replace(&mut self.log, Log::Gone) {
            Log::Open(log) => self.dispose(Some(*log), disposal),
            Log::Closed | Log::Unavailable | Log::Recovering | Log::Unwritten(_) => {
                self.dispose(None, disposal);
            }
            Log::Opening { .. } | Log::Making | Log::Moving(_) => {
                self.log = Log::Doomed(disposal);
            }
            Log::Doomed(earlier) => self.log = Log::Doomed(later_of(earlier, disposal)),
            // An offline log still goes with its topic.
            Log::Gone if matches!(disposal, Disposal::Evict(_)) => self.dispose(None, disposal),
            Log::Gone => {}
        }
    }

    fn dispose(&self, log: Option<PartitionLog>, disposal: Disposal) {
        let Some(replica) = self.replica.upgrade() else {
            return;
        };
        match (log, disposal) {
            (None, Disposal::Keep | Disposal::Close(_)) => {}
            (Some(log), Disposal::Keep) => self.directories.let_go(&replica, log),
            (Some(log), Disposal::Close(closing)) => {
                self.directories.close(&replica, log, move || drop(closing));
            }
            (log, Disposal::Evict(eviction)) => {
                let delay = self.config.log.retention.file_delete_delay;
                self.directories.evict(&replica, log, eviction, delay);
            }
        }
    }
}

/// A log that waits for its opening to be deleted is deleted, whatever else happens.
fn later_of(earlier: Disposal, later: Disposal) -> Disposal {
    match (earlier, later) {
        (earlier @ Disposal::Evict(_), _) => earlier,
        (_, later) => later,
    }
}

pub(super) fn bounds(log: &PartitionLog) -> LogBounds {
    LogBounds {
        start: log.log_start(),
        end: log.log_end(),
        flushed_end: log.flushed_end(),
    }
}
