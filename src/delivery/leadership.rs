//! Runs the state machine of one partition for one leader epoch: it carries out the effects, and
//! publishes the status.

use std::cell::RefCell;
use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use ottla_broker::schedules::{Call, Hindrance, Posting, Status};
use ottla_client::message;
use ottla_replica::view::{Change, Led, Watch};
use ottla_schedule::{Effect, Event, KeyHasher, Leader, LogEnds, Now, Obstacle};
use ottla_storage::Offset;
use ottla_storage::pace::Backoff;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_telemetry::clock;
use ottla_telemetry::holdings::{Hold, Kind, Size};
use tokio::sync::{Mutex, Notify};
use tokio::time::sleep;

use crate::courier::Courier;
use crate::partition::{Partition, Standing};
use crate::{confirm, log, progress};

/// How long a leader that has stopped tries to close its progress. Its successor waits a little
/// longer.
const CLOSE_WITHIN: Duration = Duration::from_millis(2500);
/// The calendar can jump, so a leader with waiting records reads it at least this often.
const CLOCK_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(1));
/// Shorter waits for a transaction, the followers or a confirmation are part of every round.
const HINDRANCE_AFTER: Duration = Duration::from_secs(1);

/// Wakes a task when its replica changes.
#[derive(Debug, Default)]
pub(crate) struct Wakeup(Notify);

impl Wakeup {
    pub(crate) async fn changed(&self) {
        self.0.notified().await;
    }
}

impl Watch for Wakeup {
    fn changed(&self, _: Change) {
        self.0.notify_one();
    }
}

/// Why the last attempt at each kind of work has failed, if it has.
#[derive(Default)]
struct Failures {
    progress: RefCell<Option<String>>,
    read: RefCell<Option<String>>,
    delivery: RefCell<Option<String>>,
    trim: RefCell<Option<String>>,
}

#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
struct Leadership<'a> {
    partition: &'a Partition,
    courier: &'a Mutex<Courier>,
    failures: &'a Failures,
    leader: Leader,
    hasher: KeyHasher,
    running: FuturesUnordered<LocalBoxFuture<'a, Event>>,
    /// As last seen in this epoch.
    ends: LogEnds,
    is_reading: bool,
    has_read_all: bool,
    /// The first unread offset, and since when it has been that.
    first_unread: Option<(Offset, WallMillis)>,
    is_paused: bool,
    /// The flaw of the target, as of the last change of the metadata.
    target_flaw: Option<Hindrance>,
    /// `Some` once the leader has stopped.
    give_up_at: Option<MonoMillis>,
    is_finished: bool,
    memory: Hold,
}

/// Returns when the epoch has ended, the partition must not deliver any more, or the node stops.
pub(crate) async fn lead(partition: &Partition, led: &Led, wakeup: &Wakeup, posting: &mut Posting) {
    let courier = Mutex::default();
    let failures = Failures::default();
    let holdings = &partition.broker().replicas.counters().holdings;
    let holder = holdings.of_schedule(partition.replica.topic());
    let mut applied = partition.broker().applied.subscribe();
    applied.mark_changed();
    let mut effects = Vec::new();
    let mut leadership = Leadership {
        partition,
        courier: &courier,
        failures: &failures,
        leader: Leader::new(partition.settings, clock::mono(), &mut effects),
        hasher: KeyHasher::new(&rand::random()),
        running: FuturesUnordered::new(),
        ends: ends_of(led),
        is_reading: false,
        has_read_all: false,
        first_unread: None,
        is_paused: partition.settings.is_paused,
        target_flaw: None,
        give_up_at: None,
        is_finished: false,
        memory: holder.hold(Kind::ScheduledRecords, Size::ZERO),
    };
    leadership.carry_out(effects);
    while !leadership.is_over() {
        leadership.read_on();
        posting.publish(leadership.status());
        let pause = leadership.time_to_tick();
        let event = tokio::select! {
            biased;
            _ = posting.is_stopping.changed() => Event::Stop,
            _ = applied.changed() => leadership.follow_metadata(),
            // Clients that keep calling must not starve the deliveries.
            Some(event) = leadership.running.next() => event,
            Some(call) = posting.calls.recv() => leadership.answer(call),
            () = wakeup.changed() => Event::Tick,
            () = sleep(pause) => Event::Tick,
        };
        leadership.handle(event);
    }
}

impl<'a> Leadership<'a> {
    fn is_over(&self) -> bool {
        self.is_finished || self.give_up_at.is_some_and(|at| at <= clock::mono())
    }

    fn handle(&mut self, event: Event) {
        // The clock comes first: the log then has every record that was acknowledged by that time.
        let now = Now {
            mono: clock::mono(),
            expiry: clock::expiry(),
        };
        let led = self.partition.led();
        self.ends = led.as_ref().map_or(self.ends, ends_of);
        let mut effects = Vec::new();
        if self.give_up_at.is_none() && (led.is_none() || matches!(event, Event::Stop)) {
            self.give_up_at = Some(now.mono.saturating_add(CLOSE_WITHIN));
            self.leader
                .handle(now, self.ends, Event::Stop, &mut effects);
        }
        self.is_reading &= !matches!(event, Event::Read { .. });
        if !effects.contains(&Effect::Finish) && !matches!(event, Event::Stop) {
            self.leader.handle(now, self.ends, event, &mut effects);
        }
        self.carry_out(effects);
        // The records behind an open transaction will need their memory all at once.
        let hidden = self.ends.end.since(self.ends.last_stable).unwrap_or(0);
        let count = self.leader.waiting_count() as u64 + hidden;
        let bytes = count * self.partition.settings.index_bytes_per_record();
        self.memory.resize(Size { count, bytes });
    }

    fn carry_out(&mut self, effects: Vec<Effect>) {
        let Self {
            partition,
            courier,
            failures,
            ..
        } = *self;
        for effect in effects {
            match effect {
                Effect::Load => self.start(async move {
                    let load = async || progress::load(partition).await;
                    Event::Loaded(until_done(&failures.progress, load).await)
                }),
                Effect::Confirm => self.start(async move {
                    confirm::confirm(partition).await;
                    Event::Confirmed
                }),
                Effect::Deliver(turns) => self.start(async move {
                    let outcome = courier.lock().await.deliver(partition, &turns).await;
                    let has_failed = outcome.failure.is_some();
                    failures.delivery.replace(outcome.failure);
                    Event::Delivered {
                        acknowledged: outcome.acknowledged,
                        has_failed,
                    }
                }),
                Effect::Commit(new) => self.start(async move {
                    let commit = async || progress::commit(partition, &new).await;
                    until_done(&failures.progress, commit).await;
                    Event::Committed
                }),
                Effect::Trim(below) => self.start(async move {
                    until_done(&failures.trim, async || log::trim(partition, below).await).await;
                    Event::Tick
                }),
                Effect::Finish => self.is_finished = true,
            }
        }
    }

    fn start(&mut self, work: impl Future<Output = Event> + 'a) {
        self.running.push(work.boxed_local());
    }

    /// Starts to read the next committed records, if there are any.
    fn read_on(&mut self) {
        let Some(from) = self.leader.next_to_read().filter(|_| !self.is_reading) else {
            return;
        };
        if from >= self.ends.last_stable {
            self.has_read_all = true;
            return;
        }
        self.is_reading = true;
        let Self {
            partition,
            failures,
            hasher,
            ..
        } = *self;
        self.start(async move {
            let read = async || log::read_entries(partition, from, hasher).await;
            let (entries, end) = until_done(&failures.read, read).await;
            Event::Read { entries, end }
        });
    }

    fn follow_metadata(&mut self) -> Event {
        match Standing::of(self.partition.broker(), self.partition.replica.key()) {
            Standing::Leader(epoch, settings) if epoch == self.partition.epoch => {
                self.target_flaw = Courier::find_target(self.partition)
                    .err()
                    .map(Hindrance::Target);
                self.is_paused = settings.is_paused;
                Event::Paused(settings.is_paused)
            }
            _ => Event::Stop,
        }
    }

    /// A caller that has gone away needs no answer.
    fn answer(&self, call: Call) -> Event {
        match call {
            Call::List { count, key, answer } => {
                let key = key.map(|it| self.hasher.hash(&it));
                let _ = answer.send(self.leader.waiting_records(count, key));
                Event::Tick
            }
            Call::Skip {
                offset,
                is_dry_run,
                answer,
            } => {
                let is_refused = self.refused() == Some(offset) && self.give_up_at.is_none();
                let _ = answer.send(is_refused);
                if !is_refused || is_dry_run {
                    return Event::Tick;
                }
                tracing::warn!(
                    topic = &**self.partition.replica.topic(),
                    partition = self.partition.replica.key().partition.get(),
                    offset = offset.get(),
                    reason = self.failures.delivery.borrow().as_deref(),
                    "an operator has skipped a scheduled record, which will not be delivered"
                );
                Event::Skip(offset)
            }
        }
    }

    /// The record that an operator may skip. A flaw of the target is not the fault of any record.
    fn refused(&self) -> Option<Offset> {
        self.leader.refused().filter(|_| self.target_flaw.is_none())
    }

    fn time_to_tick(&self) -> Duration {
        let wake = self.leader.wake();
        let now = clock::mono();
        let on_mono = wake.mono.into_iter().chain(self.give_up_at);
        let on_calendar = wake.expiry.map(|due| {
            let millis = u64::try_from(due.millis_since(clock::expiry())).unwrap_or(0);
            Duration::from_millis(millis)
        });
        // The status of a partition that has work changes with time.
        let has_work = self.leader.waiting_count() > 0 || self.first_unread.is_some();
        let is_busy = has_work || !self.running.is_empty();
        let pauses = on_mono.map(|at| at.since(now)).chain(on_calendar);
        let pauses = pauses.chain(is_busy.then_some(CLOCK_CHECK_INTERVAL));
        pauses.min().unwrap_or(Duration::MAX)
    }

    fn status(&mut self) -> Status {
        let now = clock::wall();
        let read_to = self.leader.next_to_read().unwrap_or(Offset::ZERO);
        let unread = self.ends.end.since(read_to).unwrap_or(0);
        self.first_unread = match self.first_unread {
            _ if unread == 0 => None,
            Some((offset, since)) if offset == read_to => Some((offset, since)),
            _ => Some((read_to, now)),
        };
        let is_known = self.has_read_all && self.give_up_at.is_none();
        let mut status = Status {
            waiting: is_known.then_some(self.leader.waiting_count() as u64),
            next_due: self.leader.next_due(),
            unread,
            unread_since: self.first_unread.map(|(_, since)| since),
            refused: self.refused(),
            hindrance: None,
        };
        status.hindrance = self.failure().or_else(|| {
            let is_waiting = status.lateness(now) >= HINDRANCE_AFTER;
            self.cause_of_wait().filter(|_| is_waiting)
        });
        status
    }

    fn failure(&self) -> Option<Hindrance> {
        if self.is_paused {
            return Some(Hindrance::Paused);
        }
        let reason = |of: &RefCell<Option<String>>| of.borrow().clone();
        let refusal = self.leader.refused().zip(reason(&self.failures.delivery));
        let is_clock_in_doubt =
            !clock::is_trusted() || !clock::agree(clock::expiry(), clock::wall());
        (self.target_flaw.clone())
            .or_else(|| refusal.map(|(offset, reason)| Hindrance::Refused(offset, reason)))
            .or_else(|| reason(&self.failures.read).map(Hindrance::Unreadable))
            .or_else(|| reason(&self.failures.progress).map(Hindrance::Progress))
            .or_else(|| is_clock_in_doubt.then_some(Hindrance::Clock))
    }

    fn cause_of_wait(&self) -> Option<Hindrance> {
        let LogEnds {
            last_stable,
            high_watermark,
            end,
        } = self.ends;
        let has_read_committed = self.leader.next_to_read() == Some(last_stable);
        if self.leader.obstacle(self.ends) == Some(Obstacle::Unconfirmed) {
            Some(Hindrance::Unconfirmed)
        } else if has_read_committed && last_stable < high_watermark {
            Some(Hindrance::Transaction(last_stable))
        } else {
            (has_read_committed && high_watermark < end).then_some(Hindrance::Replication)
        }
    }
}

fn ends_of(led: &Led) -> LogEnds {
    LogEnds {
        last_stable: led.last_stable_offset(),
        high_watermark: led.high_watermark(),
        end: led.log.log_end(),
    }
}

/// Repeats `attempt` until it succeeds. Meanwhile, `failure` has the reason.
async fn until_done<T>(
    failure: &RefCell<Option<String>>,
    attempt: impl AsyncFn() -> anyhow::Result<T>,
) -> T {
    let mut backoff = RETRY_BACKOFF;
    loop {
        match attempt().await {
            Ok(done) => {
                failure.replace(None);
                return done;
            }
            Err(error) => {
                let reason = message(&error);
                tracing::debug!(
                    reason,
                    "a step of a schedule has failed, and is tried again"
                );
                failure.replace(Some(reason));
            }
        }
        sleep(backoff.fail()).await;
    }
}
