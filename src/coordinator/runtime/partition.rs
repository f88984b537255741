//! One partition of a coordinator's topic that this broker leads: from the election over the load to the answers.
//!
//! - A shard lives in one leader epoch. It serves once everything that was in the log at the election is replayed and committed:
//!   what it then tells nobody can take back. Only listings are answered before the log is committed.
//! - What it decides is appended in the order of its decisions. A batch follows once the one before it is in the log: what
//!   rests on a batch that was refused is never written. Nothing rests on a producer's batch, so its refusal ends no shard.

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

use super::inbox::{Appended, Asked, Inbox, News, ReplyTo};
use super::load::Load;
use super::{Encoded, Job, Machine, Output};
use crate::core::{AskId, BatchId, Cx, Event, Unserved};
use crate::may_serve;

/// How long a log is left alone that could not be read back although it is not damaged, as for want of file descriptors.
const LOAD_PAUSE: Duration = Duration::from_secs(10);
/// How long a log that is full or busy is left alone.
const APPEND_PAUSE: Duration = Duration::from_millis(500);
/// An open log takes a batch at once, so this never matters.
const APPEND_WITHIN: Duration = Duration::from_mins(1);
/// The shard of a log with fewer records than this is freed at once.
const SMALL_RECORD_COUNT: u64 = 2000;
/// The table of waiting requests is not shrunk below this.
const ASKED_CAPACITY: usize = 256;

/// A partition of the coordinator's topic.
#[derive(Debug)]
pub(super) struct Partition<M: Machine> {
    index: PartitionIndex,
    replica: Arc<Replica>,
    inbox: Arc<Inbox<M>>,
    /// Told of every change until it is dropped.
    _watching: Watching,
    waker: Waker,
    state: State<M>,
    load: Load,
    /// The end of the log when it was last seen, which bounds the number of records that the shard holds.
    log_end: Offset,
    /// Reports the last failure, until a shard serves again or another broker coordinates.
    reporter: Reporter,
    holdings: Arc<Holdings>,
}

#[derive(Debug)]
enum State<M: Machine> {
    /// Another broker coordinates.
    Elsewhere,
    /// The log is being opened; when to ask again.
    Opening(MonoMillis),
    /// The log is being read, as it was at the election.
    Loading(LeaderEpoch, Arc<LogView>, Box<M>),
    /// Everything is read and not everything is committed yet.
    Settling(LeaderEpoch, Offset, Box<M>),
    Serving(Box<Serving<M>>),
    /// The log is read again as soon as it has been repaired.
    Damaged(LeaderEpoch),
    /// The log can't be read back in this leader epoch; when to try again.
    Broken(LeaderEpoch, MonoMillis),
}

#[derive(Debug)]
struct Serving<M: Machine> {
    epoch: LeaderEpoch,
    shard: M,
    /// Whatever the shard begins holds a weak reference.
    life: Arc<()>,
    asked: HashMap<AskId, ReplyTo<M>>,
    next_ask: u64,
    /// Batches that are not in the log, in their order. The first one may be with the partition.
    unsent: VecDeque<Encoded>,
    sending: Sending,
}

/// How far the first batch is.
#[derive(Debug, Default)]
enum Sending {
    /// It is not with the partition.
    #[default]
    Not,
    /// It waits for room in the partition's queue.
    Queueing(Submission),
    /// The partition has it.
    Appending,
    /// The log did not take it, and may soon: when to try again.
    Again(MonoMillis),
}

/// Told when the partition changes, or has room for more.
#[derive(Debug)]
struct Watcher<M: Machine> {
    index: PartitionIndex,
    inbox: Arc<Inbox<M>>,
}

impl<M: Machine> Watch for Watcher<M> {
    fn changed(&self, _: Change) {
        self.inbox.changed(self.index);
    }
}

impl<M: Machine> Wake for Watcher<M> {
    fn wake(self: Arc<Self>) {
        self.inbox.changed(self.index);
    }
}

/// Told of one batch.
#[derive(Debug)]
struct Appending<M: Machine> {
    index: PartitionIndex,
    inbox: Arc<Inbox<M>>,
    life: Weak<()>,
    batch: BatchId,
    record_count: u64,
}

impl<M: Machine> Asker for Appending<M> {
    fn decided(&self, _: usize, result: Result<Done, RequestError>) {
        let end_of = |done: Done| done.base_offset.saturating_add(self.record_count);
        self.inbox.appended(Appended {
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
        let watcher = Arc::new(Watcher {
            index,
            inbox: inbox.clone(),
        });
        Self {
            index,
            inbox: inbox.clone(),
            _watching: replica.watch(watcher.clone()),
            replica,
            waker: Waker::from(watcher),
            state: State::Elsewhere,
            load: Load::default(),
            log_end: Offset::ZERO,
            reporter: counters.problems.reporter(),
            holdings: counters.holdings.clone(),
        }
    }

    /// Whether it is this replica that it coordinates for.
    pub(super) fn is_of(&self, replica: &Arc<Replica>) -> bool {
        Arc::ptr_eq(&self.replica, replica)
    }

    pub(super) fn ask(&mut self, cx: &Cx<'_, M::Settings>, asked: Asked<M>) {
        let why = match &mut self.state {
            State::Serving(serving) => {
                let ask = AskId(serving.next_ask);
                serving.next_ask += 1;
                serving.asked.insert(ask, asked.to);
                let caller = asked.caller.as_ref();
                let kind = M::kind_of(&asked.request);
                let cause = fmt::from_fn(|f| match caller {
                    Some(caller) => write!(f, "a request ({kind}) of {caller}"),
                    None => write!(f, "a request ({kind})"),
                });
                return steps::time(&cause, || {
                    serving.shard.handle_request(cx, ask, asked.request, caller);
                });
            }
            State::Elsewhere => Unserved::NotCoordinator,
            State::Settling(_, _, shard) => {
                if let Some(listing) = shard.list(cx, &asked.request) {
                    // Who does not wait any more needs no answer.
                    let _ = asked.to.send(Ok(listing));
                    return;
                }
                Unserved::LoadInProgress
            }
            State::Opening(_) | State::Loading(..) => Unserved::LoadInProgress,
            State::Damaged(_) | State::Broken(..) => Unserved::NotAvailable,
        };
        asked.refuse(why);
    }

    pub(super) fn job_done(&mut self, cx: &Cx<'_, M::Settings>, job: Job<M>) {
        if let State::Serving(serving) = &mut self.state
            && job.is_wanted()
        {
            serving.shard.work_done(cx, job.work);
        }
    }

    pub(super) fn news(&mut self, cx: &Cx<'_, M::Settings>, news: &News<M>) {
        if let State::Serving(serving) = &mut self.state
            && news.concerns_shards
        {
            let event = Event::Metadata(news.deleted.clone());
            serving.shard.handle(cx, event);
        }
    }

    pub(super) fn appended(&mut self, cx: &Cx<'_, M::Settings>, appended: Appended) {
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
            // Nothing was decided in vain. Who waits for too long is refused by the shard.
            Err(error) if may_pass(&error) => {
                serving.sending = Sending::Again(cx.now.saturating_add(APPEND_PAUSE));
                return;
            }
            Err(error) => return self.read_again(cx.now, &error),
        };
        serving.unsent.pop_front();
        serving.sending = Sending::Not;
        serving.shard.handle(cx, event);
    }

    /// Does what requests wait for: takes over what is committed, answers, and appends. Returns when [`Self::work`] is due.
    pub(super) fn serve(&mut self, cx: &Cx<'_, M::Settings>) -> Option<MonoMillis> {
        let view = self.replica.view_owned();
        match (&self.state, &*view) {
            (State::Serving(serving), View::Led(led))
                if serving.epoch == led.state.leader_epoch =>
            {
                self.led(cx, led);
                self.act(cx);
                return self.next_deadline();
            }
            // This cannot wait for a turn, because the shard would go on answering meanwhile.
            (State::Serving(_), _) => self.unload(Unserved::NotCoordinator),
            _ => {}
        }
        Some(cx.now)
    }

    /// Goes on as far as possible: follows the partition, reads some of its log, sees to what is due, and appends what was
    /// decided. When to come again, if nothing happens before.
    pub(super) fn work(&mut self, cx: &Cx<'_, M::Settings>) -> Option<MonoMillis> {
        self.follow(cx);
        if let State::Serving(serving) = &mut self.state {
            serving.shard.handle(cx, Event::Tick);
            self.act(cx);
        }
        self.next_deadline()
    }

    fn next_deadline(&self) -> Option<MonoMillis> {
        match &self.state {
            State::Elsewhere | State::Loading(..) | State::Settling(..) | State::Damaged(_) => None,
            State::Opening(at) | State::Broken(_, at) => Some(*at),
            State::Serving(serving) => {
                let again = match serving.sending {
                    Sending::Again(at) => Some(at),
                    Sending::Not | Sending::Queueing(_) | Sending::Appending => None,
                };
                let all = [serving.shard.next_deadline(), again];
                all.into_iter().flatten().min()
            }
        }
    }

    /// This broker coordinates no more.
    pub(super) fn end(&mut self) {
        self.unload(Unserved::NotCoordinator);
    }

    /// Sees what the partition shows now.
    fn follow(&mut self, cx: &Cx<'_, M::Settings>) {
        let view = self.replica.view_owned();
        match &*view {
            View::Led(led) => self.led(cx, led),
            View::Closed => self.opening(cx.now),
            View::Refused(_) | View::Followed(_) => {
                self.reporter.clear();
                if !matches!(self.state, State::Elsewhere) {
                    self.unload(Unserved::NotCoordinator);
                }
            }
        }
    }

    fn opening(&mut self, now: MonoMillis) {
        match &self.state {
            State::Opening(at) if *at > now => {}
            State::Opening(_) | State::Elsewhere => {
                self.replica.ask_open();
                self.state = State::Opening(now.saturating_add(OPEN_PAUSE));
            }
            _ => self.unload(Unserved::NotCoordinator),
        }
    }

    fn led(&mut self, cx: &Cx<'_, M::Settings>, led: &Led) {
        let epoch = led.state.leader_epoch;
        let is_of_epoch = match &self.state {
            State::Elsewhere | State::Opening(_) => false,
            State::Loading(of, ..) | State::Settling(of, ..) => *of == epoch,
            State::Damaged(of) => *of == epoch && is_damaged(&led.log),
            State::Broken(of, until) => *of == epoch && *until > cx.now,
            State::Serving(serving) => serving.epoch == epoch,
        };
        let high_watermark = led.high_watermark();
        // The reversal of a mirror cuts a log within its epoch.
        let was_cut = M::FOLLOWS_LOG && high_watermark < self.load.next();
        if !is_of_epoch || was_cut {
            self.unload(Unserved::NotCoordinator);
            self.load = Load::new(&led.log);
            let shard = Box::new(M::counting_in(&self.holdings));
            self.state = State::Loading(epoch, led.log.clone(), shard);
        }
        self.log_end = led.log.log_end();
        if !self.load(cx.now, led) {
            return;
        }
        self.state = match std::mem::replace(&mut self.state, State::Elsewhere) {
            State::Settling(epoch, end, mut shard) if may_serve(end, high_watermark) => {
                let (partition, count) = (self.index.get(), shard.start(cx));
                if count > 0 {
                    tracing::info!(partition, %epoch, count, "{}: this broker is now coordinating a partition", M::SUBJECT);
                }
                self.reporter.clear();
                State::Serving(Box::new(Serving::new(epoch, *shard)))
            }
            other => other,
        };
        if let State::Serving(serving) = &mut self.state {
            let event = Event::Committed(high_watermark);
            serving.shard.handle(cx, event);
        }
    }

    /// Reads on, and returns whether the shard has everything that it is to have now.
    fn load(&mut self, now: MonoMillis, led: &Led) -> bool {
        let (epoch, committed) = (led.state.leader_epoch, led.high_watermark());
        let read = match &mut self.state {
            State::Loading(_, _, shard) | State::Settling(_, _, shard) if M::FOLLOWS_LOG => {
                self.load.read(&led.log, committed, &mut **shard)
            }
            State::Serving(serving) if M::FOLLOWS_LOG => {
                self.load.read(&led.log, committed, &mut serving.shard)
            }
            State::Loading(_, log, shard) => self.load.read(log, log.log_end(), &mut **shard),
            _ => Ok(true),
        };
        match read {
            Ok(true) => {
                if let State::Loading(_, log, shard) = &mut self.state {
                    self.state = State::Settling(epoch, log.log_end(), std::mem::take(shard));
                }
                return true;
            }
            Ok(false) => self.inbox.changed(self.index),
            Err(error) if self.has_met_damage(led) => {
                self.unload(Unserved::NotAvailable);
                self.state = State::Damaged(epoch);
                self.warn(
                    "this partition of the internal topic is damaged, so it has no coordinator until it is repaired",
                    &error,
                );
                // The load read an earlier view of the log, so the repair may have ended already.
                self.inbox.changed(self.index);
            }
            Err(error) => {
                self.unload(Unserved::NotAvailable);
                self.state = State::Broken(epoch, now.saturating_add(LOAD_PAUSE));
                self.warn(
                    "cannot load this partition of the internal topic, so it has no coordinator until a retry succeeds",
                    &error,
                );
            }
        }
        false
    }

    /// Whether damage explains the failure of a load.
    fn has_met_damage(&self, led: &Led) -> bool {
        let read_damaged_view = matches!(&self.state, State::Loading(_, log, _) if is_damaged(log));
        read_damaged_view || is_damaged(&led.log)
    }

    /// Forgets the shard; whoever waits for it is refused.
    fn unload(&mut self, why: Unserved) {
        let state = std::mem::replace(&mut self.state, State::Elsewhere);
        let is_large = self.log_end >= Offset::ZERO.saturating_add(SMALL_RECORD_COUNT);
        match state {
            State::Serving(mut serving) => {
                // Whatever the shard has begun must stop counting at once.
                serving.life = Arc::default();
                free(is_large, move || serving.refuse_all(why));
            }
            State::Loading(_, _, shard) | State::Settling(_, _, shard) => {
                free(is_large, move || drop(shard));
            }
            State::Elsewhere | State::Opening(_) | State::Damaged(_) | State::Broken(..) => {}
        }
    }

    /// Carries out what the shard wants.
    fn act(&mut self, cx: &Cx<'_, M::Settings>) {
        let State::Serving(serving) = &mut self.state else {
            return;
        };
        let outputs = match serving.shard.flush(cx) {
            Ok(outputs) => outputs,
            Err(error) => return self.read_again(cx.now, &error),
        };
        for output in outputs {
            match output {
                Output::Answer(ask, response) => {
                    if let Some(to) = serving.asked.remove(&ask) {
                        // Who does not wait any more needs no answer.
                        let _ = to.send(Ok(response));
                    }
                }
                Output::Append(batch) => serving.unsent.push_back(batch),
                Output::Work(work) => {
                    // Nobody takes jobs while the node stops; the next coordinator gives them out again.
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
        if serving.asked.is_empty() {
            serving.asked.shrink_to(ASKED_CAPACITY);
        }
        self.send(cx.now);
    }

    /// Appends the next batch, if it is time.
    fn send(&mut self, now: MonoMillis) {
        let State::Serving(serving) = &mut self.state else {
            return;
        };
        let is_time = match serving.sending {
            Sending::Not => true,
            Sending::Again(at) => at <= now,
            Sending::Queueing(_) | Sending::Appending => false,
        };
        if is_time && let Some(next) = serving.unsent.front() {
            let asker = Arc::new(Appending {
                index: self.index,
                inbox: self.inbox.clone(),
                life: Arc::downgrade(&serving.life),
                batch: next.id,
                record_count: next.record_count as u64,
            });
            let request = produce(next, serving.epoch, now, asker);
            serving.sending = Sending::Queueing(Submission::from(request));
        }
        if let Sending::Queueing(submission) = &mut serving.sending
            && self.replica.poll_submit(submission, &self.waker).is_ready()
        {
            serving.sending = Sending::Appending;
        }
    }

    /// What was decided is not in the log: the shard is again what the log says.
    fn read_again(&mut self, now: MonoMillis, error: &(dyn std::error::Error + 'static)) {
        self.warn("a write to this partition of the internal topic failed, so the coordinator's state is read back from the log", error);
        let State::Serving(serving) = &self.state else {
            return;
        };
        let epoch = serving.epoch;
        self.unload(Unserved::NotAvailable);
        self.state = State::Broken(epoch, now.saturating_add(OPEN_PAUSE));
    }

    fn warn(&mut self, what: &'static str, error: &(dyn std::error::Error + 'static)) {
        let partition = self.index.get();
        tracing::warn!(partition, error, "{}: {what}", M::SUBJECT);
        let name = format!("{}-{partition}", M::TOPIC);
        let message = format!("the {} of {name} have no coordinator: {error}", M::SUBJECT);
        let problem = Problem::new(Code::CoordinatorUnavailable, message);
        self.reporter.raise(problem.affecting("partition", [name]));
    }
}

impl<M: Machine> Serving<M> {
    fn new(epoch: LeaderEpoch, shard: M) -> Self {
        Self {
            epoch,
            shard,
            asked: HashMap::new(),
            next_ask: 0,
            life: Arc::default(),
            unsent: VecDeque::new(),
            sending: Sending::Not,
        }
    }

    /// Who was answered gets the answer, and all others this error.
    fn refuse_all(mut self, why: Unserved) {
        for (ask, response) in self.shard.end() {
            if let Some(to) = self.asked.remove(&ask) {
                let _ = to.send(Ok(response));
            }
        }
        for to in self.asked.into_values() {
            let _ = to.send(Err(why));
        }
    }
}

/// Ends a shard. Freeing a large one takes time in proportion to its size, so another thread does that if one can be started.
fn free<F: FnOnce() + Send + 'static>(is_large: bool, end: F) {
    if !is_large {
        return end();
    }
    let (sender, receiver) = mpsc::sync_channel::<F>(1);
    let thread = std::thread::Builder::new().name("free-shard".to_owned());
    // If the thread does not start, the receiver is dropped and the work comes back.
    let _ = thread.spawn(move || receiver.recv().map(|end| end()));
    if let Err(mpsc::SendError(end)) = sender.send(end) {
        end();
    }
}

fn is_damaged(log: &LogView) -> bool {
    log.is_suspect() || log.holes().next().is_some()
}

/// Whether a log that did not take a batch may take it a moment later, with nothing else in between.
fn may_pass(error: &RequestError) -> bool {
    use PrepareError::{DiskFull, Truncating};
    match error {
        RequestError::Prepare(error) => matches!(error, DiskFull | Truncating),
        RequestError::Write(failure) => *failure != WriteFailure::Disk,
        RequestError::Refused(_)
        | RequestError::UsedSequence
        | RequestError::TooManyProducers(_) => false,
    }
}

fn produce(batch: &Encoded, epoch: LeaderEpoch, now: MonoMillis, asker: Arc<dyn Asker>) -> Request {
    Request::Produce(Produce {
        batch: Batch {
            writer: Writer::Coordinator(epoch, batch.txn),
            bytes: BytesMut::from(batch.bytes.as_slice()),
            accepts_zstd: true,
            checked: None,
            topic_deleted_at: None,
            holding: None,
        },
        // The shard sees for itself when it is committed.
        acks: Acks::None,
        deadline: now.saturating_add(APPEND_WITHIN),
        by: AskedBy { asker, part: 0 },
    })
}
