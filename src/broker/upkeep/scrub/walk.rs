//! One pass of the scrubber: it reads its logs in the order of their keys, a small step at a time.
//!
//! The pass notes a log's end offset when it starts on that log, and stops there. So the pass
//! finishes however fast producers write.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_replica::repair::Condition;
use ottla_replica::request::Refusal;
use ottla_replica::view::View;
use ottla_replica::{Replica, ReplicaKey, Replicas};
use ottla_storage::time::MonoMillis;
use ottla_storage::{LogView, Offset, Scrubbed};
use ottla_telemetry::clock;

use super::Pass;
use super::schedule::THROTTLE_COST_PER_LOG_MIN;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::scrub::walk";

const READ_BYTES_PER_STEP: u64 = 1 << 20;
/// How long a pass waits for a log to become readable before skipping it. The log may be opening,
/// or recovering from a crash or damage.
const LOG_READY_TIMEOUT: Duration = Duration::from_mins(2);
/// If a read fails or finds damage, the scrub retries it up to this many times before moving on.
const READ_RETRIES_MAX: u32 = 4;

#[derive(Debug)]
pub(super) struct RunningPass {
    pub(super) pass: Pass,
    /// The logs that the pass has not started to read, each with the result of
    /// `estimate_scrub_bytes`.
    waiting: BTreeMap<ReplicaKey, u64>,
    reading: Option<LogScan>,
    /// The estimated bytes that the whole pass reads. `remaining` is the part that is still unread.
    pub(super) total: u64,
    pub(super) remaining: u64,
}

#[derive(Debug)]
struct LogScan {
    key: ReplicaKey,
    /// The next offset to read, or `None` once the whole log has been read.
    next: Option<Offset>,
    end: Option<Offset>,
    bytes: u64,
    is_damaged: bool,
    is_unread: bool,
    repeats: u32,
    waits_since: Option<MonoMillis>,
}

/// The outcome of a step, which is one attempt to verify the next part of a log.
#[derive(Clone, Copy, Debug)]
pub(super) enum StepOutcome {
    /// The step is done. This many bytes are charged against the scrubber's rate limit.
    Cost(u64),
    /// The log cannot be read at the moment.
    Waits,
    Finished,
}

/// Why the next part of a log was not verified.
enum NotVerifiedReason {
    NotNow,
    Offline,
    /// The log was deleted, or nothing was ever written to it.
    Absent,
}

impl RunningPass {
    pub(super) fn new(pass: Pass) -> Self {
        Self {
            pass,
            waiting: BTreeMap::new(),
            reading: None,
            total: 0,
            remaining: 0,
        }
    }

    /// Adds logs to the pass. A log that the pass has already started is read again.
    pub(super) fn add_logs(
        &mut self,
        replicas: &Replicas,
        logs: impl IntoIterator<Item = Arc<Replica>>,
    ) {
        for replica in logs {
            if self.waiting.contains_key(&replica.key()) {
                continue;
            }
            let size = estimate_scrub_bytes(replicas, &replica);
            self.waiting.insert(replica.key(), size);
            self.pass.logs_total += 1;
            self.total = self.total.saturating_add(size);
            self.remaining = self.remaining.saturating_add(size);
        }
    }

    /// Resumes an interrupted pass at `offset` in the log `key`. Earlier logs and offsets were
    /// already read, and are skipped.
    pub(super) fn resume_at(&mut self, key: ReplicaKey, offset: Offset) {
        self.waiting = self.waiting.split_off(&key);
        self.remaining = self.waiting.values().sum();
        self.pass.logs_total = self.waiting.len().try_into().unwrap_or(u32::MAX);
        if self.waiting.remove(&key).is_some() {
            self.reading = Some(LogScan::new(key, offset));
        }
    }

    /// Where the pass would resume; `None` if it has nothing left to read.
    pub(super) fn position(&self) -> Option<(ReplicaKey, Offset)> {
        let reading = self
            .reading
            .as_ref()
            .and_then(|it| Some((it.key, it.next?)));
        reading.or_else(|| Some((*self.waiting.keys().next()?, Offset::ZERO)))
    }

    /// Reads the next part of a log. This blocks on disk I/O.
    pub(super) fn run_step(&mut self, replicas: &Replicas) -> StepOutcome {
        let first = || Some(LogScan::new(self.waiting.pop_first()?.0, Offset::ZERO));
        let Some(mut reading) = self.reading.take().or_else(first) else {
            return StepOutcome::Finished;
        };
        let replica = replicas.find(reading.key.topic, reading.key.partition);
        let read = replica.as_ref().ok_or(NotVerifiedReason::Absent);
        let cost = match read.and_then(|replica| reading.verify_next_part(replicas, replica)) {
            Ok(Some(bytes)) => {
                self.pass.bytes_done = self.pass.bytes_done.saturating_add(bytes);
                self.reading = Some(reading);
                bytes
            }
            Ok(None) => {
                self.count_finished_log(&reading);
                THROTTLE_COST_PER_LOG_MIN.saturating_sub(reading.bytes)
            }
            Err(NotVerifiedReason::Absent) => {
                self.count_finished_log(&reading);
                0
            }
            Err(NotVerifiedReason::NotNow) if reading.may_keep_waiting() => {
                self.reading = Some(reading);
                return StepOutcome::Waits;
            }
            Err(NotVerifiedReason::NotNow | NotVerifiedReason::Offline) => {
                tracing::warn!(
                    target: LOG_TARGET,
                    topic = replica.as_ref().map(|it| &**it.topic()),
                    partition = reading.key.partition.get(),
                    "the scrubber skipped a log that is offline or cannot be opened"
                );
                reading.is_unread = true;
                self.count_finished_log(&reading);
                0
            }
        };
        self.remaining = self.remaining.saturating_sub(cost);
        StepOutcome::Cost(cost)
    }

    fn count_finished_log(&mut self, reading: &LogScan) {
        self.pass.logs_done += 1;
        self.pass.logs_damaged += u32::from(reading.is_damaged);
        self.pass.logs_unread += u32::from(reading.is_unread);
    }
}

impl LogScan {
    fn new(key: ReplicaKey, from: Offset) -> Self {
        Self {
            key,
            next: Some(from),
            end: None,
            bytes: 0,
            is_damaged: false,
            is_unread: false,
            repeats: 0,
            waits_since: None,
        }
    }

    /// Verifies the next part of the log. Returns the number of bytes that were read, or `None` at
    /// the end of the log.
    fn verify_next_part(
        &mut self,
        replicas: &Replicas,
        replica: &Replica,
    ) -> Result<Option<u64>, NotVerifiedReason> {
        if matches!(**replica.view(), View::Refused(Refusal::Offline)) {
            return Err(NotVerifiedReason::Offline);
        }
        let condition = replica.condition();
        let has_holes = |it: &Condition| it.is_suspect || !it.holes.is_empty();
        self.is_damaged |= condition.as_ref().is_some_and(has_holes);
        // Wait until a damaged log has been rebuilt from its intact batches, so that its missing
        // offsets are known when the pass finishes.
        let is_suspect = view_if_log_is_open(replica).is_some_and(|log| log.is_suspect());
        if is_suspect || condition.map_or(self.is_damaged, |it| it.is_suspect) {
            replica.ask_open();
            return Err(NotVerifiedReason::NotNow);
        }
        let Some(from) = self.next else {
            return Ok(None);
        };
        let (scrubbed, log_end) = verify_log_part(replicas, replica, from)?;
        self.is_damaged |= scrubbed.is_damaged;
        self.waits_since = None;
        // Repeat a read that failed or found damage. If a repair reopened the log during the read,
        // only the old instance of the log was told of the damage. The second read tells the new
        // instance.
        if (scrubbed.is_damaged || scrubbed.is_unread) && self.repeats < READ_RETRIES_MAX {
            self.repeats += 1;
            return Err(NotVerifiedReason::NotNow);
        }
        let end = *self.end.get_or_insert(log_end);
        self.next = scrubbed.next.filter(|next| *next < end);
        self.bytes = self.bytes.saturating_add(scrubbed.bytes);
        self.is_unread |= scrubbed.is_unread;
        self.repeats = 0;
        Ok(Some(scrubbed.bytes))
    }

    /// Whether the wait for the log is still within `LOG_READY_TIMEOUT`. The first call starts the
    /// timer.
    fn may_keep_waiting(&mut self) -> bool {
        let now = clock::mono();
        now.since(*self.waits_since.get_or_insert(now)) < LOG_READY_TIMEOUT
    }
}

/// Verifies the next part of a log, and also returns the log's end offset. A closed log is opened
/// only if it cannot be verified otherwise.
fn verify_log_part(
    replicas: &Replicas,
    replica: &Replica,
    from: Offset,
) -> Result<(Scrubbed, Offset), NotVerifiedReason> {
    let dir = replicas
        .home_of(replica)
        .ok_or(NotVerifiedReason::Offline)?;
    if !replicas.answers(dir) {
        return Err(NotVerifiedReason::Offline);
    }
    let key = Replicas::log_key(replica.key());
    let state = dir.log(key).ok_or(NotVerifiedReason::Absent)?;
    if let Some(log) = view_if_log_is_open(replica) {
        return Ok((log.scrub(from, READ_BYTES_PER_STEP), log.log_end()));
    }
    let Some(scrubbed) = dir.scrub(key, from, READ_BYTES_PER_STEP) else {
        replica.ask_open();
        return Err(NotVerifiedReason::NotNow);
    };
    Ok((scrubbed, state.log_end))
}

fn view_if_log_is_open(replica: &Replica) -> Option<Arc<LogView>> {
    match &**replica.view() {
        View::Led(led) => Some(led.log.clone()),
        View::Followed(followed) => Some(followed.log.clone()),
        View::Closed | View::Refused(_) => None,
    }
}

/// Estimates how many bytes of the scrub's rate limit it takes to check the replica's log. Returns
/// 0 if the log is absent or its directory is unusable.
fn estimate_scrub_bytes(replicas: &Replicas, replica: &Replica) -> u64 {
    let key = Replicas::log_key(replica.key());
    let dir = replicas
        .home_of(replica)
        .filter(|dir| replicas.answers(dir));
    let Some(dir) = dir.filter(|dir| dir.log(key).is_some()) else {
        return 0;
    };
    let size =
        view_if_log_is_open(replica).map_or_else(|| dir.size_on_disk(key), |log| log.size_bytes());
    size.max(THROTTLE_COST_PER_LOG_MIN)
}
