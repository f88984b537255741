//! The state of a lane, and the partition status that is derived from it. Pure.

use std::sync::Arc;
use std::time::Duration;

use ottla_client::mirror::{OffsetRange, PartitionState, PartitionStatus};
use ottla_metadata::PartitionIndex;
use ottla_metadata::mirror::{MirroredTopic, Phase};
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{LeaderEpoch, Offset};

use crate::records::progress::{Log, Progress, Rules};

/// With this many bytes above the high watermark, the next fetch waits. Otherwise the followers
/// would fall out of the ISR.
const UNREPLICATED_BYTES_MAX: usize = 1 << 20;
/// After this long without progress, the status reports that the lane is waiting for the followers
/// or for the source's records.
const STANDSTILL_MS_MAX: i64 = 10_000;
/// The limit for a lack of progress with no known cause. It is longer than the slowest fetch.
const UNEXPLAINED_MS_MAX: i64 = 40_000;
/// The limit for a lack of progress while a throttle, a busy link or pending uploads hold the
/// partition back.
const HELD_BACK_MS_MAX: i64 = 600_000;
/// A source normally responds twice a second. After this long without a response, a lag of 0 is no
/// longer trusted.
const SILENCE_MS_MAX: u64 = 3000;
/// A partition that waits this long is reported as stalled. A Kafka failover takes about half as
/// long.
const STALLED_AFTER: Duration = Duration::from_secs(20);

const CONNECTING: &str = "the mirror is connecting to the source";
const PROMOTING: &str = "if no `ottla mirror promote` is running, it was interrupted: run it again, or run `ottla mirror resume`";
const DAMAGED: &str = "the local log is damaged: if `ottla log repair` shows no progress and the source still has all that \
    you need, delete the local topic to copy it again";
const UNCONFIRMED: &str =
    "the local replicas have not confirmed the last records: run `ottla cluster health`";
const NOT_SENT: &str = "the source has further records but does not send them: if they are tiered, check its object store";
const NOT_ADVANCING: &str = "the copy lags and does not advance: check the mirror's throttle and the source's quotas, and run \
    `ottla cluster health`";
const SILENT: &str = "the source has not confirmed its end offset for a few seconds";

/// The lane's part of the metadata.
pub(crate) struct Assignment {
    pub(crate) topic: Arc<MirroredTopic>,
    /// The local leader epoch that belongs to `topic`.
    pub(crate) leader_epoch: LeaderEpoch,
    pub(crate) is_paused: bool,
    /// The reason why the whole mirror is halted, if it is.
    pub(crate) halt: Option<Arc<str>>,
}

/// How far the lane has got since it last connected to the source.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// The next fetch only asks whether the source's leader epochs agree with the local log.
    Connecting,
    /// The leader epochs agree, and the last batches are compared next.
    Comparing,
    /// The source's log is known to continue the local log.
    Fetching,
    /// Like `Fetching`, and the fetch session is also up to date, so the source would have reported
    /// a new high watermark.
    Watched,
    /// The mirror is halted, and this partition has found no contradiction of its own.
    Halted,
}

/// The inputs of a status, apart from the lane's `State`.
#[derive(Clone, Debug)]
pub(super) struct Observed {
    pub(super) now: WallMillis,
    pub(super) mono: MonoMillis,
    /// `None` until the log is open.
    pub(super) log: Option<Log>,
    pub(super) is_damaged: bool,
    pub(super) store_fault: Option<String>,
    /// When the feed last got an answer that had room for this partition.
    pub(super) had_room_at: Option<WallMillis>,
    /// The latest time until which a throttle, other partitions or uploads have held this partition
    /// back.
    pub(super) held_back_until: Option<WallMillis>,
    pub(super) missing: Vec<OffsetRange>,
}

pub(crate) struct State {
    index: PartitionIndex,
    pub(crate) assignment: Assignment,
    pub(crate) progress: Progress,
    pub(super) stage: Stage,
    pub(super) wait: Option<String>,
    /// The reason why the partition has stopped, until that reason is stored in the metadata.
    pub(super) stop: Option<String>,
    /// Why the last step could not be written.
    pub(super) disk_fault: Option<String>,
    /// The first and the last offset of the latest range that the source deleted before it was
    /// copied.
    pub(super) missed: Option<(Offset, Offset)>,
    unreplicated_bytes: usize,
    began_at: WallMillis,
    appended_at: WallMillis,
    /// The highest end offset that the copy has reached. Copying the same records again does not
    /// count as progress.
    furthest: Option<Offset>,
    /// When the copy last advanced, or was last not expected to advance.
    advanced_at: WallMillis,
    /// Since when every report has found the partition waiting, without an advance in between.
    waiting_since: Option<MonoMillis>,
    /// Since when the source's leader epoch has been older than the local records.
    older_since: Option<MonoMillis>,
}

impl State {
    pub(super) fn new(now: WallMillis, index: PartitionIndex, assignment: Assignment) -> Self {
        Self {
            index,
            assignment,
            progress: Progress::default(),
            stage: Stage::Connecting,
            wait: None,
            stop: None,
            disk_fault: None,
            missed: None,
            unreplicated_bytes: 0,
            began_at: now,
            appended_at: now,
            furthest: None,
            advanced_at: now,
            waiting_since: None,
            older_since: None,
        }
    }

    /// Applies the current metadata. Returns whether the lane has to drop its route.
    pub(super) fn follow(&mut self, assignment: Assignment, rules: Rules) -> bool {
        let progress = &mut self.progress;
        let is_stop_stored = assignment.topic.stop_of(self.index.get()).is_some();
        if is_stop_stored || rules.allows_missed_deletes != progress.rules.allows_missed_deletes {
            self.stop = None;
        }
        if rules.tombstone_retention != progress.rules.tombstone_retention {
            progress.source_tombstone_retention = None;
        }
        progress.rules = rules;
        let complete_at = WallMillis::from_millis(assignment.topic.complete_at);
        progress.safe_since = progress.safe_since.max(Some(complete_at));

        let is_new_epoch = assignment.leader_epoch != self.assignment.leader_epoch;
        let has_halt_changed = assignment.halt.is_some() != self.is_halted();
        self.assignment = assignment;
        if is_new_epoch || has_halt_changed {
            self.stage = Stage::Connecting;
            return true;
        }
        !self.is_active()
    }

    pub(super) fn is_halted(&self) -> bool {
        self.assignment.halt.is_some()
    }

    fn own_stop(&self) -> Option<&str> {
        let stored = self.assignment.topic.stop_of(self.index.get());
        stored.or(self.stop.as_deref())
    }

    /// Whether the lane would copy if the mirror were not halted.
    pub(crate) fn is_due(&self) -> bool {
        self.assignment.topic.phase == Phase::Following
            && self.own_stop().is_none()
            && !self.assignment.is_paused
    }

    /// Whether the lane needs a route. In a halted mirror, it needs one only to look for a
    /// contradiction of its own.
    pub(super) fn is_active(&self) -> bool {
        self.is_due() && self.stage != Stage::Halted
    }

    /// Whether the source is known to continue the local log.
    pub(crate) fn has_agreed(&self) -> bool {
        matches!(self.stage, Stage::Fetching | Stage::Watched)
    }

    /// Restarts the comparison, because the next connection may reach a source with another
    /// history.
    pub(super) fn disconnect(&mut self) {
        if self.stage != Stage::Halted {
            self.stage = Stage::Connecting;
        }
    }

    /// Called when the source has answered a fetch at the local log end without reporting a
    /// divergence.
    pub(crate) fn epochs_agree(&mut self) {
        if self.stage == Stage::Connecting {
            self.stage = Stage::Comparing;
        }
    }

    /// Called when the comparison has found no contradiction between the source and the local log.
    pub(super) fn agree(&mut self) {
        self.stage = if self.is_halted() {
            Stage::Halted
        } else {
            Stage::Fetching
        };
    }

    pub(super) fn set_watched(&mut self, is_watched: bool) {
        if !self.has_agreed() {
            return;
        }
        if is_watched {
            self.stage = Stage::Watched;
            self.wait = None;
        } else {
            self.stage = Stage::Fetching;
        }
    }

    /// Notes whether the source's leader epoch is older than the local records. Returns whether
    /// that has lasted for too long to come from stale metadata at the source.
    pub(crate) fn stays_older(&mut self, now: MonoMillis, is_older: bool) -> bool {
        self.older_since = is_older.then(|| self.older_since.unwrap_or(now));
        self.older_since
            .is_some_and(|since| now.since(since) >= STALLED_AFTER)
    }

    pub(crate) fn awaits_followers(&self, log: &Log) -> bool {
        log.high_watermark < log.end && self.unreplicated_bytes >= UNREPLICATED_BYTES_MAX
    }

    /// `log` is the log as it was before the append.
    pub(super) fn appended(&mut self, now: WallMillis, log: &Log, bytes: usize) {
        if log.high_watermark == log.end {
            self.unreplicated_bytes = 0;
        }
        self.unreplicated_bytes += bytes;
        self.appended_at = now;
    }

    /// Updates the timestamps from which [`Self::status`] measures a standstill and a wait.
    pub(super) fn observe(&mut self, seen: &Observed) {
        let copied_end = seen.log.map(|log| self.progress.copied_end(&log));
        let has_advanced = copied_end > self.furthest;
        if has_advanced {
            self.furthest = copied_end;
            self.waiting_since = None;
        }
        let should_advance = self.is_due() && !self.is_halted() && self.lag(seen) > Some(0);
        if has_advanced || !should_advance {
            self.advanced_at = seen.now;
        }
        let (state, _) = self.condition(seen);
        let is_waiting = matches!(state, PartitionState::Waiting | PartitionState::Promoting);
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(seen.mono));
    }

    pub(super) fn status(&self, seen: &Observed) -> PartitionStatus {
        let (state, reason) = self.condition(seen);
        let lag = self.lag(seen);
        let keeps_up = lag == Some(0) && state == PartitionState::Mirroring;
        PartitionStatus {
            partition: self.index.get(),
            state,
            reason: reason.map(str::to_owned),
            stalled: self
                .waiting_since
                .is_some_and(|it| seen.mono.since(it) >= STALLED_AFTER),
            start_offset: seen.log.map(|it| it.start.get()),
            end_offset: seen.log.map(|it| it.high_watermark.get()),
            source_start_offset: self.progress.seen_start().map(Offset::get),
            missing: seen.missing.clone(),
            source_end_offset: self.progress.source_end().map(Offset::get),
            lag,
            lag_ms: Some(if keeps_up { 0 } else { self.age_ms(seen.now) }),
        }
    }

    fn lag(&self, seen: &Observed) -> Option<u64> {
        let copied_end = self.progress.copied_end(&seen.log?);
        Some(self.progress.source_end()?.since(copied_end).unwrap_or(0))
    }

    /// The time since the copy last had all of the source's records.
    fn age_ms(&self, now: WallMillis) -> u64 {
        let complete_at = self.progress.complete_at.unwrap_or(self.began_at);
        now.millis_since(complete_at).max(0).unsigned_abs()
    }

    fn condition<'a>(&'a self, seen: &'a Observed) -> (PartitionState, Option<&'a str>) {
        if self.assignment.topic.phase != Phase::Following {
            return (PartitionState::Promoting, Some(PROMOTING));
        }
        if let Some(reason) = self.own_stop().or(self.assignment.halt.as_deref()) {
            return (PartitionState::Stopped, Some(reason));
        }
        if self.assignment.is_paused {
            return (PartitionState::Paused, None);
        }
        match self.obstacle(seen) {
            Some(reason) => (PartitionState::Waiting, Some(reason)),
            None => (PartitionState::Mirroring, None),
        }
    }

    /// Why the copy does not advance.
    fn obstacle<'a>(&'a self, seen: &'a Observed) -> Option<&'a str> {
        let Some(log) = seen.log else {
            return Some("the local log is not open yet");
        };
        if seen.is_damaged {
            return Some(DAMAGED);
        }
        if log.high_watermark < log.end
            && seen.now.millis_since(self.appended_at) > STANDSTILL_MS_MAX
        {
            return Some(UNCONFIRMED);
        }
        if let Some(reason) = seen.store_fault.as_deref().or(self.wait.as_deref()) {
            return Some(reason);
        }
        if !self.has_agreed() {
            return Some(CONNECTING);
        }
        match self.lag(seen)? {
            0 => (self.age_ms(seen.now) > SILENCE_MS_MAX).then_some(SILENT),
            _ => self.standstill(seen),
        }
    }

    /// Returns the reason to report if a lagging copy has not advanced for too long.
    fn standstill(&self, seen: &Observed) -> Option<&'static str> {
        debug_assert!(self.has_agreed(), "a connecting lane cannot advance");
        let was_left_out = seen
            .had_room_at
            .is_some_and(|at| at.millis_since(self.advanced_at) > STANDSTILL_MS_MAX);
        if self.stage == Stage::Watched && was_left_out {
            return Some(NOT_SENT);
        }
        let was_held_back = seen
            .held_back_until
            .is_some_and(|until| seen.now.millis_since(until) <= UNEXPLAINED_MS_MAX);
        let limit = if was_held_back {
            HELD_BACK_MS_MAX
        } else {
            UNEXPLAINED_MS_MAX
        };
        (seen.now.millis_since(self.advanced_at) > limit).then_some(NOT_ADVANCING)
    }
}

#[cfg(test)]
mod tests;
