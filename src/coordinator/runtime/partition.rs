//! Drives a *shard*, the coordinator's state machine for one partition: loads it from the log,
//! passes it events, and appends its batches.
//!
//! - A shard is valid for one leader epoch. Before it serves requests, it replays the records that
//!   the log had at the election, and waits until they are committed. A later leader therefore
//!   cannot contradict its responses. Only list requests do not wait for that commit.
//! - Batches are appended one at a time and in order. If an append fails permanently, the shard is
//!   unloaded, because later batches may depend on the failed batch.
//! - The shard stays loaded if the log merely refuses the producer of a transactional batch,
//!   because no other batch depends on that one.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Arc, Weak, mpsc};
use std::task::{Wake, Waker};
use std::time::Duration;

use bytes::BytesMut;
use ottla_metadata::PartitionIndex;
use ottla_replica::request::{
    Acks, AskedBy, Asker, Batch, Done, Produce, Request, RequestError, Submission, WriteFailure,
    Writer,
};
use ottla_replica::view::{Change, Led, View, Watch};
use ottla_replica::{OPEN_PAUSE, Replica, Watching};
use ottla_storage::log::PrepareError;
use ottla_storage::time::MonoMillis;
use ottla_storage::{LeaderEpoch, LogView, Offset};
use ottla_telemetry::counters::Counters;
use ottla_telemetry::holdings::Holdings;
use ottla_telemetry::problems::{Code, Problem, Reporter};
use ottla_telemetry::steps;

use super::inbox::{AppendResult, Inbox, MetadataUpdate, QueuedRequest, ResponseSender};
use super::load::ReplayCursor;
use super::{Encoded, Job, Machine, Output};
use crate::core::{AskId, BatchId, Cx, Event, Unserved};
use crate::may_serve;

/// The delay before retrying to load a log, if the load failed for a reason other than a damaged
/// log (for example, too many open files).
const LOAD_RETRY_DELAY: Duration = Duration::from_secs(10);
/// The delay before retrying an append that failed with a transient error, such as a full disk.
const APPEND_RETRY_DELAY: Duration = Duration::from_millis(500);
/// How long a batch may wait for the local replica to append it.
const APPEND_TIMEOUT: Duration = Duration::from_mins(1);
/// A shard (one partition's coordinator state) counts as large if its log end offset is at least
/// this. A large shard is dropped on a separate thread, so that freeing its memory does not stall
/// the coordinator's thread.
const LARGE_SHARD_RECORDS_MIN: u64 = 2000;
/// When the map of unanswered requests (`ActiveShard::pending_requests`) is empty, it is shrunk to
/// this capacity.
const EMPTY_REQUEST_MAP_CAPACITY: usize = 256;

/// One partition of the coordinator's internal topic, with its local replica and, if this broker
/// leads it, its state machine (shard).
#[derive(Debug)]
pub(super) struct Partition<M: Machine> {
    index: PartitionIndex,
    replica: Arc<Replica>,
    inbox: Arc<Inbox<M>>,
    /// Keeps the subscription to the replica's changes alive.
    _watching: Watching,
    waker: Waker,
    state: State<M>,
    replay_cursor: ReplayCursor,
    /// The last known log end offset. It serves as an estimate of the shard's size: a large shard
    /// is freed on a separate thread.
    log_end: Offset,
    /// Adds a problem to the node's list when loading or writing this partition fails. The problem
    /// stays listed until this broker serves the partition again or stops leading it.
    reporter: Reporter,
    holdings: Arc<Holdings>,
}

#[derive(Debug)]
enum State<M: Machine> {
    /// No shard is loaded, usually because another broker is the coordinator.
    Unloaded,
    /// The replica has been asked to open its log. Contains the time at which to repeat that
    /// request.
    Opening(MonoMillis),
    /// The log is being replayed. The replay stops at the end offset that the log had when loading
    /// began. If `M::FOLLOWS_LOG` is set, it stops at the current high watermark instead.
    Loading(LeaderEpoch, Arc<LogView>, Box<M>),
    /// The log has been replayed. The shard starts serving once the high watermark reaches this
    /// offset.
    AwaitingCommit(LeaderEpoch, Offset, Box<M>),
    Serving(Box<ActiveShard<M>>),
    /// The log is damaged. It is loaded again as soon as it has been repaired.
    Damaged(LeaderEpoch),
    /// A load or a write has failed in this leader epoch. Contains the time at which to load the
    /// log again.
    Broken(LeaderEpoch, MonoMillis),
}

#[derive(Debug)]
struct ActiveShard<M: Machine> {
    epoch: LeaderEpoch,
    shard: M,
    /// A liveness token. Appends and jobs hold weak references to the token, to detect that their
    /// shard has been unloaded.
    life: Arc<()>,
    pending_requests: HashMap<AskId, ResponseSender<M>>,
    next_ask: u64,
    /// The batches whose append is not confirmed yet, in order. The first may already have been
    /// submitted to the replica.
    unappended_batches: VecDeque<Encoded>,
    append_state: AppendState,
}

/// The state of the first batch in `ActiveShard::unappended_batches`.
#[derive(Debug, Default)]
enum AppendState {
    /// The batch has not been submitted.
    #[default]
    NotSubmitted,
    /// The batch waits for room in the replica's queue.
    Queueing(Submission),
    /// The replica is appending the batch.
    Appending,
    /// The append has failed with a transient error, and is retried at this time.
    RetryAt(MonoMillis),
}

/// Wakes the coordinator's thread when the replica's state changes, or when the replica's append
/// queue has room again.
#[derive(Debug)]
struct ReplicaWatcher<M: Machine> {
    index: PartitionIndex,
    inbox: Arc<Inbox<M>>,
}

impl<M: Machine> Watch for ReplicaWatcher<M> {
    fn changed(&self, _: Change) {
        self.inbox.mark_partition_changed(self.index);
    }
}

impl<M: Machine> Wake for ReplicaWatcher<M> {
    fn wake(self: Arc<Self>) {
        self.inbox.mark_partition_changed(self.index);
    }
}

/// Forwards the result of one append to the inbox.
#[derive(Debug)]
struct AppendResultForwarder<M: Machine> {
    index: PartitionIndex,
    inbox: Arc<Inbox<M>>,
    life: Weak<()>,
    batch: BatchId,
    record_count: u64,
}

impl<M: Machine> Asker for AppendResultForwarder<M> {
    fn decided(&self, _: usize, result: Result<Done, RequestError>) {
        let end_of = |done: Done| done.base_offset.saturating_add(self.record_count);
        self.inbox.push_append_result(AppendResult {
            partition: self.index,
            life: self.life.clone(),
            batch: self.batch,
            end: result.map(end_of),
        });
    }
}

impl<M: Machine> Partition<M> {
    pub(super) fn new(
        index: PartitionIndex,
        replica: Arc<Replica>,
        inbox: &Arc<Inbox<M>>,
        counters: &Counters,
    ) -> Self {
        let watcher = Arc::new(ReplicaWatcher {
            index,
            inbox: inbox.clone(),
        });
        Self {
            index,
            inbox: inbox.clone(),
            _watching: replica.watch(watcher.clone()),
            replica,
            waker: Waker::from(watcher),
            state: State::Unloaded,
            replay_cursor: ReplayCursor::default(),
            log_end: Offset::ZERO,
            reporter: counters.problems.reporter(),
            holdings: counters.holdings.clone(),
        }
    }

    /// Whether `replica` is the same object (by pointer) as the replica that this partition was
    /// created with.
    pub(super) fn uses_replica(&self, replica: &Arc<Replica>) -> bool {
        Arc::ptr_eq(&self.replica, replica)
    }

    pub(super) fn handle_request(&mut self, cx: &Cx<'_, M::Settings>, queued: QueuedRequest<M>) {
        let why = match &mut self.state {
            State::Serving(serving) => {
                let ask = AskId(serving.next_ask);
                serving.next_ask += 1;
                serving.pending_requests.insert(ask, queued.to);
                let caller = queued.caller.as_ref();
                let kind = M::kind_of(&queued.request);
                let cause = fmt::from_fn(|f| match caller {
                    Some(caller) => write!(f, "a request ({kind}) of {caller}"),
                    None => write!(f, "a request ({kind})"),
                });
                return steps::time(&cause, || {
                    serving
                        .shard
                        .handle_request(cx, ask, queued.request, caller);
                });
            }
            State::Unloaded => Unserved::NotCoordinator,
            State::AwaitingCommit(_, _, shard) => {
                if let Some(listing) = shard.list(cx, &queued.request) {
                    // Sending fails only if the caller has stopped waiting.
                    let _ = queued.to.send(Ok(listing));
                    return;
                }
                Unserved::LoadInProgress
            }
            State::Opening(_) | State::Loading(..) => Unserved::LoadInProgress,
            State::Damaged(_) | State::Broken(..) => Unserved::NotAvailable,
        };
        queued.refuse(why);
    }

    pub(super) fn handle_finished_job(&mut self, cx: &Cx<'_, M::Settings>, job: Job<M>) {
        if let State::Serving(serving) = &mut self.state
            && job.is_wanted()
        {
            serving.shard.work_done(cx, job.work);
        }
    }

    pub(super) fn apply_metadata_update(
        &mut self,
        cx: &Cx<'_, M::Settings>,
        update: &MetadataUpdate<M>,
    ) {
        if let State::Serving(serving) = &mut self.state
            && update.concerns_shards
        {
            let event = Event::Metadata(update.deleted.clone());
            serving.shard.handle(cx, event);
        }
    }

    pub(super) fn handle_append_result(
        &mut self,
        cx: &Cx<'_, M::Settings>,
        appended: AppendResult,
    ) {
        let State::Serving(serving) = &mut self.state else {
            return;
        };
        if appended.life.strong_count() == 0 {
            return;
        }
        let event = match appended.end {
            Ok(end) => Event::Appended(appended.batch, end),
            Err(RequestError::Prepare(PrepareError::Producer(error))) => {
                Event::Refused(appended.batch, error)
            }
            // After a transient error, keep the shard and retry the batch later. Requests that wait
            // too long are timed out by the shard.
            Err(error) if is_transient_error(&error) => {
                serving.append_state =
                    AppendState::RetryAt(cx.now.saturating_add(APPEND_RETRY_DELAY));
                return;
            }
            Err(error) => return self.unload_after_write_failure(cx.now, &error),
        };
        serving.unappended_batches.pop_front();
        serving.append_state = AppendState::NotSubmitted;
        serving.shard.handle(cx, event);
    }

    /// Does the work that requests are waiting for: passes the high watermark to the shard, sends
    /// responses and appends batches. Returns the time at which [`Self::do_background_work`] is
    /// next due.
    pub(super) fn do_work_for_waiting_requests(
        &mut self,
        cx: &Cx<'_, M::Settings>,
    ) -> Option<MonoMillis> {
        let view = self.replica.view_owned();
        match (&self.state, &*view) {
            (State::Serving(serving), View::Led(led))
                if serving.epoch == led.state.leader_epoch =>
            {
                self.update_shard_from_log(cx, led);
                self.flush_shard(cx);
                return self.next_deadline();
            }
            // The leadership has changed. Unload now, or the outdated shard would keep answering
            // until the background work runs.
            (State::Serving(_), _) => self.unload(Unserved::NotCoordinator),
            _ => {}
        }
        Some(cx.now)
    }

    /// Reacts to leadership changes, replays a chunk of the log, handles due timers and appends
    /// batches. Returns the time at which the next call is due.
    pub(super) fn do_background_work(&mut self, cx: &Cx<'_, M::Settings>) -> Option<MonoMillis> {
        self.react_to_replica_state(cx);
        if let State::Serving(serving) = &mut self.state {
            serving.shard.handle(cx, Event::Tick);
            self.flush_shard(cx);
        }
        self.next_deadline()
    }

    fn next_deadline(&self) -> Option<MonoMillis> {
        match &self.state {
            State::Unloaded
            | State::Loading(..)
            | State::AwaitingCommit(..)
            | State::Damaged(_) => None,
            State::Opening(at) | State::Broken(_, at) => Some(*at),
            State::Serving(serving) => {
                let again = match serving.append_state {
                    AppendState::RetryAt(at) => Some(at),
                    AppendState::NotSubmitted
                    | AppendState::Queueing(_)
                    | AppendState::Appending => None,
                };
                let all = [serving.shard.next_deadline(), again];
                all.into_iter().flatten().min()
            }
        }
    }

    /// Unloads the shard, because this broker is no longer the coordinator.
    pub(super) fn resign_as_coordinator(&mut self) {
        self.unload(Unserved::NotCoordinator);
    }

    /// Brings the shard up to date if this node leads the partition. If the replica's log is
    /// closed, asks the replica to open it. In any other state, unloads the shard.
    fn react_to_replica_state(&mut self, cx: &Cx<'_, M::Settings>) {
        let view = self.replica.view_owned();
        match &*view {
            View::Led(led) => self.update_shard_from_log(cx, led),
            View::Closed => self.request_log_open(cx.now),
            View::Refused(_) | View::Followed(_) => {
                self.reporter.clear();
                if !matches!(self.state, State::Unloaded) {
                    self.unload(Unserved::NotCoordinator);
                }
            }
        }
    }

    fn request_log_open(&mut self, now: MonoMillis) {
        match &self.state {
            State::Opening(at) if *at > now => {}
            State::Opening(_) | State::Unloaded => {
                self.replica.ask_open();
                self.state = State::Opening(now.saturating_add(OPEN_PAUSE));
            }
            _ => self.unload(Unserved::NotCoordinator),
        }
    }

    fn update_shard_from_log(&mut self, cx: &Cx<'_, M::Settings>, led: &Led) {
        let epoch = led.state.leader_epoch;
        let is_of_epoch = match &self.state {
            State::Unloaded | State::Opening(_) => false,
            State::Loading(of, ..) | State::AwaitingCommit(of, ..) => *of == epoch,
            State::Damaged(of) => *of == epoch && is_log_damaged(&led.log),
            State::Broken(of, until) => *of == epoch && *until > cx.now,
            State::Serving(serving) => serving.epoch == epoch,
        };
        let high_watermark = led.high_watermark();
        // Reload the shard if records that it has already replayed were truncated. That can happen
        // without a new leader epoch, when the mirroring between two clusters is reversed.
        let was_cut = M::FOLLOWS_LOG && high_watermark < self.replay_cursor.next_offset();
        if !is_of_epoch || was_cut {
            self.unload(Unserved::NotCoordinator);
            self.replay_cursor = ReplayCursor::new(&led.log);
            let shard = Box::new(M::counting_in(&self.holdings));
            self.state = State::Loading(epoch, led.log.clone(), shard);
        }
        self.log_end = led.log.log_end();
        if !self.replay_next_chunk(cx.now, led) {
            return;
        }
        self.state = match std::mem::replace(&mut self.state, State::Unloaded) {
            State::AwaitingCommit(epoch, end, mut shard) if may_serve(end, high_watermark) => {
                let partition = self.index.get();
                let count = shard.start(cx);
                if count > 0 {
                    tracing::info!(partition, %epoch, count, "{}: this broker is now coordinating a partition", M::SUBJECT);
                }
                self.reporter.clear();
                State::Serving(Box::new(ActiveShard::new(epoch, *shard)))
            }
            other => other,
        };
        if let State::Serving(serving) = &mut self.state {
            let event = Event::Committed(high_watermark);
            serving.shard.handle(cx, event);
        }
    }

    /// Replays the next chunk of the log if necessary. Returns `false` if more remains to be
    /// replayed, or if this replay fails.
    fn replay_next_chunk(&mut self, now: MonoMillis, led: &Led) -> bool {
        let epoch = led.state.leader_epoch;
        let committed = led.high_watermark();
        let read = match &mut self.state {
            State::Loading(_, _, shard) | State::AwaitingCommit(_, _, shard) if M::FOLLOWS_LOG => {
                self.replay_cursor
                    .replay_chunk(&led.log, committed, &mut **shard)
            }
            State::Serving(serving) if M::FOLLOWS_LOG => {
                self.replay_cursor
                    .replay_chunk(&led.log, committed, &mut serving.shard)
            }
            State::Loading(_, log, shard) => {
                self.replay_cursor
                    .replay_chunk(log, log.log_end(), &mut **shard)
            }
            _ => Ok(true),
        };
        match read {
            Ok(true) => {
                if let State::Loading(_, log, shard) = &mut self.state {
                    self.state = State::AwaitingCommit(epoch, log.log_end(), std::mem::take(shard));
                }
                return true;
            }
            Ok(false) => self.inbox.mark_partition_changed(self.index),
            Err(error) if self.has_known_damage(led) => {
                self.unload(Unserved::NotAvailable);
                self.state = State::Damaged(epoch);
                self.report_unavailable(
                    "this partition of the internal topic is damaged, so it has no coordinator until it is repaired",
                    &error,
                );
                // Look at the partition again at once. The load used an older view of the log, so
                // the damage may already be repaired.
                self.inbox.mark_partition_changed(self.index);
            }
            Err(error) => {
                self.unload(Unserved::NotAvailable);
                self.state = State::Broken(epoch, now.saturating_add(LOAD_RETRY_DELAY));
                self.report_unavailable(
                    "cannot load this partition of the internal topic, so it has no coordinator until a retry succeeds",
                    &error,
                );
            }
        }
        false
    }

    /// Whether the log is known to be damaged, which would explain why the coordinator failed to
    /// load it. Checks both the view of the log that the load was reading, and the current view in
    /// `led`.
    fn has_known_damage(&self, led: &Led) -> bool {
        let read_damaged_view =
            matches!(&self.state, State::Loading(_, log, _) if is_log_damaged(log));
        read_damaged_view || is_log_damaged(&led.log)
    }

    /// Discards the shard, and refuses its waiting requests with `why`.
    fn unload(&mut self, why: Unserved) {
        let state = std::mem::replace(&mut self.state, State::Unloaded);
        let is_large = self.log_end >= Offset::ZERO.saturating_add(LARGE_SHARD_RECORDS_MIN);
        match state {
            State::Serving(mut serving) => {
                // A large shard is dropped later, on another thread. Invalidate the weak references
                // to `life` now, so that the results of the shard's pending appends and jobs are
                // ignored.
                serving.life = Arc::default();
                drop_shard(is_large, move || serving.shut_down_shard(why));
            }
            State::Loading(_, _, shard) | State::AwaitingCommit(_, _, shard) => {
                drop_shard(is_large, move || drop(shard));
            }
            State::Unloaded | State::Opening(_) | State::Damaged(_) | State::Broken(..) => {}
        }
    }

    /// Makes the shard (this partition's state machine) encode its pending records. Then sends the
    /// shard's responses, queues its batches for appending, and submits its background jobs.
    fn flush_shard(&mut self, cx: &Cx<'_, M::Settings>) {
        let State::Serving(serving) = &mut self.state else {
            return;
        };
        let outputs = match serving.shard.flush(cx) {
            Ok(outputs) => outputs,
            Err(error) => return self.unload_after_write_failure(cx.now, &error),
        };
        for output in outputs {
            match output {
                Output::Answer(ask, response) => {
                    if let Some(to) = serving.pending_requests.remove(&ask) {
                        // Sending fails only if the caller has stopped waiting.
                        let _ = to.send(Ok(response));
                    }
                }
                Output::Append(batch) => serving.unappended_batches.push_back(batch),
                Output::Work(work) => {
                    // Sending fails if the node is stopping. The error can be ignored, because the
                    // next coordinator requests the work again.
                    let _ = self.inbox.jobs.send(Job {
                        work,
                        coordinator_epoch: serving.epoch,
                        partition: self.index,
                        life: Arc::downgrade(&serving.life),
                        inbox: self.inbox.clone(),
                    });
                }
            }
        }
        if serving.pending_requests.is_empty() {
            serving
                .pending_requests
                .shrink_to(EMPTY_REQUEST_MAP_CAPACITY);
        }
        self.submit_next_batch(cx.now);
    }

    /// Submits the next batch, unless an append is in progress or a retry is not due yet.
    fn submit_next_batch(&mut self, now: MonoMillis) {
        let State::Serving(serving) = &mut self.state else {
            return;
        };
        let is_time = match serving.append_state {
            AppendState::NotSubmitted => true,
            AppendState::RetryAt(at) => at <= now,
            AppendState::Queueing(_) | AppendState::Appending => false,
        };
        if is_time && let Some(next) = serving.unappended_batches.front() {
            let asker = Arc::new(AppendResultForwarder {
                index: self.index,
                inbox: self.inbox.clone(),
                life: Arc::downgrade(&serving.life),
                batch: next.id,
                record_count: next.record_count as u64,
            });
            let request = produce_request(next, serving.epoch, now, asker);
            serving.append_state = AppendState::Queueing(Submission::from(request));
        }
        if let AppendState::Queueing(submission) = &mut serving.append_state
            && self.replica.poll_submit(submission, &self.waker).is_ready()
        {
            serving.append_state = AppendState::Appending;
        }
    }

    /// Discards the shard after a failed write and schedules a reload, because the shard's
    /// in-memory state no longer matches the log.
    fn unload_after_write_failure(
        &mut self,
        now: MonoMillis,
        error: &(dyn std::error::Error + 'static),
    ) {
        self.report_unavailable(
            "a write to this partition of the internal topic failed, so the coordinator's state is read back from the log",
            error,
        );
        let State::Serving(serving) = &self.state else {
            return;
        };
        let epoch = serving.epoch;
        self.unload(Unserved::NotAvailable);
        self.state = State::Broken(epoch, now.saturating_add(OPEN_PAUSE));
    }

    fn report_unavailable(
        &mut self,
        what: &'static str,
        error: &(dyn std::error::Error + 'static),
    ) {
        let partition = self.index.get();
        tracing::warn!(partition, error, "{}: {what}", M::SUBJECT);
        let name = format!("{}-{partition}", M::TOPIC);
        let message = format!("the {} of {name} have no coordinator: {error}", M::SUBJECT);
        let problem = Problem::new(Code::CoordinatorUnavailable, message);
        self.reporter.raise(problem.affecting("partition", [name]));
    }
}

impl<M: Machine> ActiveShard<M> {
    fn new(epoch: LeaderEpoch, shard: M) -> Self {
        Self {
            epoch,
            shard,
            pending_requests: HashMap::new(),
            next_ask: 0,
            life: Arc::default(),
            unappended_batches: VecDeque::new(),
            append_state: AppendState::NotSubmitted,
        }
    }

    /// Sends the responses that are ready, and refuses all other waiting requests with `why`.
    fn shut_down_shard(mut self, why: Unserved) {
        for (ask, response) in self.shard.end() {
            if let Some(to) = self.pending_requests.remove(&ask) {
                let _ = to.send(Ok(response));
            }
        }
        for to in self.pending_requests.into_values() {
            let _ = to.send(Err(why));
        }
    }
}

/// Runs `end`, a closure that drops a shard. Freeing a large shard is slow, so if `is_large` is
/// set, `end` runs on a new thread. If the thread cannot be started, `end` runs on the current
/// thread.
fn drop_shard<F: FnOnce() + Send + 'static>(is_large: bool, end: F) {
    if !is_large {
        return end();
    }
    let (sender, receiver) = mpsc::sync_channel::<F>(1);
    let thread = std::thread::Builder::new().name("free-shard".to_owned());
    // If the thread cannot start, the receiver is dropped, so `send` fails and returns the closure.
    let _ = thread.spawn(move || receiver.recv().map(|end| end()));
    if let Err(mpsc::SendError(end)) = sender.send(end) {
        end();
    }
}

fn is_log_damaged(log: &LogView) -> bool {
    log.is_suspect() || log.holes().next().is_some()
}

/// Whether the error is transient, so that the same batch can be retried without reloading the
/// shard.
fn is_transient_error(error: &RequestError) -> bool {
    use PrepareError::{DiskFull, Truncating};
    match error {
        RequestError::Prepare(error) => matches!(error, DiskFull | Truncating),
        RequestError::Write(failure) => *failure != WriteFailure::Disk,
        RequestError::Refused(_)
        | RequestError::UsedSequence
        | RequestError::UnconfirmedSequence
        | RequestError::NotLeaderBeforeAppend
        | RequestError::TooManyProducers(_) => false,
    }
}

fn produce_request(
    batch: &Encoded,
    epoch: LeaderEpoch,
    now: MonoMillis,
    asker: Arc<dyn Asker>,
) -> Request {
    Request::Produce(Produce {
        batch: Batch {
            writer: Writer::Coordinator(epoch, batch.txn),
            bytes: BytesMut::from(batch.bytes.as_slice()),
            accepts_zstd: true,
            checked: None,
            topic_deleted_at: None,
            holding: None,
            guard: None,
        },
        // Do not wait for replication here. The shard watches the high watermark to learn when the
        // batch is committed.
        acks: Acks::None,
        deadline: now.saturating_add(APPEND_TIMEOUT),
        by: AskedBy { asker, part: 0 },
    })
}
