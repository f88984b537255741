//! Tracks the partitions that are fetched from one leader, and their positions for the next fetch.
//!
//! - A partition is examined only when it has changed, has received an answer, or has reached the
//!   end of a pause. An idle partition costs nothing.
//! - A partition backs off, for longer each time, after an error or after an answer that did not
//!   advance its log as expected.
//! - A partition's answers form a *stream*, in which each continues the previous one. If the log
//!   does anything but append them, the stream ends. Its remaining answers are discarded, and a new
//!   stream begins at the log's end (R13).
//! - A partition leaves the fetch session while its log is being opened or truncated. During a
//!   flush it keeps appending, and acknowledges the flushed records, unless the leader would then
//!   send the same records again.
//!
//! The caller passes in the time, and nothing here does I/O, so the simulator runs this code
//! unchanged.

mod healing;
mod throttling;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::{BrokerId, ImageVersion, MetadataImage, PartitionImage};
use ottla_replica::following::{Answer, FromLeader, LeaderState};
use ottla_replica::news::News;
use ottla_replica::throttle::{Charge, Throttle};
use ottla_replica::view::{Subscriber, View};
use ottla_replica::{OPEN_PAUSE, Replica, ReplicaKey, Watching};
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_wire::messages::fetch::PartitionData;

use super::answer::{end_after, records_of, state_of};
use super::session::{Ask, Position, Purpose, Session, epoch_after};
use throttling::NewCopy;

/// The pauses of a partition that cannot be fetched. The first is short, because a leader may be a
/// moment behind the metadata. The longest is the default of `replica.fetch.backoff.ms`.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));

/// A stream ends once it has delivered this many bytes during one flush. Otherwise each flush could
/// take longer than the previous one, while other logs wait for it.
const UNFLUSHED_BYTES_MAX: usize = 16 << 20;

/// The replication throttle for replicas that are not in sync, and the context to apply it.
#[derive(Clone, Copy, Debug)]
pub struct Limit<'a> {
    /// The limit on this broker's rate as a follower.
    pub throttle: &'a Throttle,
    /// The metadata, which determine the replicas that are throttled.
    pub image: &'a MetadataImage,
    /// This broker.
    pub me: BrokerId,
}

impl Limit<'_> {
    fn partition(&self, key: ReplicaKey) -> Option<&PartitionImage> {
        Some(
            self.image
                .topics()
                .by_id(key.topic)?
                .partition(key.partition)?,
        )
    }
}

/// The records of an answer that a replica has appended.
#[derive(Clone, Copy, Debug)]
struct Appended {
    bytes: u64,
    offset_count: u64,
    /// Whether they begin below the leader's high watermark.
    has_committed: bool,
    high_watermark: u64,
    /// How many offsets the replica still lacks below the high watermark.
    lag: u64,
}

impl Appended {
    fn new(data: &PartitionData<'_>, start: Offset, end: Offset) -> Self {
        let high_watermark = u64::try_from(data.high_watermark).unwrap_or(0);
        Self {
            bytes: records_of(data).len() as u64,
            offset_count: end.get().abs_diff(start.get()),
            has_committed: start.get() < data.high_watermark,
            high_watermark,
            lag: high_watermark.saturating_sub(end.get().unsigned_abs()),
        }
    }
}

/// One followed partition.
#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
struct Followed {
    replica: Arc<Replica>,
    leader_epoch: LeaderEpoch,
    stream: Option<Stream>,
    is_paused: bool,
    /// When the partition is examined again, even if it has not changed.
    timer: Option<MonoMillis>,
    backoff: Backoff,
    /// Whether the last answer reached the leader's high watermark. Always false while no throttle
    /// is set.
    has_caught_up: bool,
    /// Whether an answer has reached the high watermark, so that the rate of healing no longer applies.
    has_fetched_backlog: bool,
    /// Whether the replica has accepted the last answer, and has not been found outside the fetch
    /// session since.
    is_copying: bool,
    _watching: Watching,
}

/// The end of a log, and its last epoch.
type End = (Offset, Option<LeaderEpoch>);

#[derive(Clone, Copy, Debug)]
struct Stream {
    id: i32,
    /// The end of the log after the stream's answers so far.
    end: End,
    /// The offset up to which the follower may acknowledge. `unflushed_bytes` counts the bytes that
    /// were appended since this offset last changed.
    acknowledged: Offset,
    unflushed_bytes: usize,
}

impl Stream {
    /// Updates the stream for the log's current end and acknowledged offset. Returns `None` if the
    /// stream has to end.
    fn updated(self, end: End, acknowledged: Offset) -> Option<Self> {
        let unflushed_bytes = if acknowledged == self.acknowledged {
            self.unflushed_bytes
        } else {
            0
        };
        (end == self.end && unflushed_bytes < UNFLUSHED_BYTES_MAX).then_some(Self {
            acknowledged,
            unflushed_bytes,
            ..self
        })
    }
}

/// Whether a partition can be fetched, and from which position.
enum FetchStatus {
    /// The log accepts records at this end. The position has no stream id yet, and is below the end
    /// during a flush.
    At(End, Position),
    /// Its log is not open.
    Closed,
    /// The log is being created, truncated or moved.
    Busy,
    /// The replica does not follow this leader in this epoch.
    Elsewhere,
}

impl Followed {
    fn log_end(&self) -> Option<Offset> {
        match &**self.replica.view() {
            View::Followed(view) => Some(view.goes_on_at().0),
            _ => None,
        }
    }

    fn fetch_status(&self) -> FetchStatus {
        match &**self.replica.view() {
            View::Followed(view) if view.leader_epoch == self.leader_epoch => {
                let end = view.goes_on_at();
                let (offset, last_epoch) = match view.flushing_from {
                    Some(flushed) => (flushed, view.log.epoch_at(flushed.saturating_sub(1))),
                    None if view.is_fetchable => end,
                    None => return FetchStatus::Busy,
                };
                FetchStatus::At(
                    end,
                    Position {
                        stream_id: 0,
                        leader_epoch: view.leader_epoch,
                        offset,
                        last_epoch,
                        log_start: view.reported_start,
                    },
                )
            }
            View::Closed => FetchStatus::Closed,
            View::Followed(_) | View::Led(_) | View::Refused(_) => FetchStatus::Elsewhere,
        }
    }
}

/// The partitions of one leader.
#[derive(Debug)]
pub struct Partitions {
    all: BTreeMap<ReplicaKey, Followed>,
    news: Arc<News<ReplicaKey>>,
    session: Session,
    timers: BTreeSet<(MonoMillis, ReplicaKey)>,
    last_stream_id: i32,
    /// Whether the leader sends ahead of the acknowledgements in this session.
    is_pipelined: bool,
    /// The throttled partitions. `throttled_by` is the version of the metadata from which the set
    /// was last rebuilt.
    throttled: BTreeSet<ReplicaKey>,
    throttled_by: Option<ImageVersion>,
    /// The copies to which the rate of healing applies.
    healing: BTreeSet<ReplicaKey>,
    new_copies: BTreeMap<ReplicaKey, NewCopy>,
    /// The paused copies that must ask the rate of healing again when their timers expire.
    indebted: BTreeSet<ReplicaKey>,
    /// The last reported leader state for each partition whose replica is not aligned yet, because
    /// the answer told it to truncate or arrived while its log was closed. The state is kept
    /// because a fetch session does not report an idle partition again.
    unaligned: BTreeMap<ReplicaKey, LeaderState>,
    /// The entries from `unaligned` whose partitions the current answer has not mentioned so far.
    omitted: BTreeMap<ReplicaKey, LeaderState>,
    /// Whether the current answer belongs to a `Purpose::Hurry` fetch. Such an answer repeats old
    /// positions and has hardly any records.
    is_hurried: bool,
    /// The partitions that will have a new position when their flush ends.
    flushing: BTreeSet<ReplicaKey>,
    /// Whether the latest records were for a partition with `flush.on.ack`.
    receives_durable_records: bool,
    /// The bytes of the records that have arrived since the last fetch was built.
    unconfirmed_bytes: u64,
}

impl Default for Partitions {
    fn default() -> Self {
        Self {
            all: BTreeMap::new(),
            news: Arc::new(News::new(usize::MAX)),
            session: Session::default(),
            timers: BTreeSet::new(),
            last_stream_id: 0,
            is_pipelined: false,
            throttled: BTreeSet::new(),
            throttled_by: None,
            healing: BTreeSet::new(),
            new_copies: BTreeMap::new(),
            indebted: BTreeSet::new(),
            unaligned: BTreeMap::new(),
            omitted: BTreeMap::new(),
            is_hurried: false,
            flushing: BTreeSet::new(),
            receives_durable_records: false,
            unconfirmed_bytes: 0,
        }
    }
}

impl Partitions {
    /// Starts fetching a partition. Does nothing if the same replica is already followed in this
    /// leader epoch.
    pub fn follow(&mut self, now: MonoMillis, replica: Arc<Replica>, leader_epoch: LeaderEpoch) {
        let key = replica.key();
        if self.all.get(&key).is_some_and(|known| {
            known.leader_epoch == leader_epoch && Arc::ptr_eq(&known.replica, &replica)
        }) {
            return;
        }
        self.stop(key);
        let watching = replica.watch(Subscriber::new(self.news.clone(), key, |_| 1));
        let followed = Followed {
            replica,
            leader_epoch,
            stream: None,
            is_paused: false,
            timer: None,
            backoff: BACKOFF,
            has_caught_up: false,
            has_fetched_backlog: false,
            is_copying: false,
            _watching: watching,
        };
        self.all.insert(key, followed);
        // The throttle may cover this partition, so the set must be rebuilt before the next fetch.
        self.throttled_by = None;
        self.examine(now, key);
    }

    /// Stops fetching a partition.
    pub fn stop(&mut self, key: ReplicaKey) {
        self.set_timer(key, None);
        self.all.remove(&key);
        self.flushing.remove(&key);
        self.throttled.remove(&key);
        self.healing.remove(&key);
        self.new_copies.remove(&key);
        self.indebted.remove(&key);
        self.unaligned.remove(&key);
        self.session.want(key, None);
    }

    /// Whether no partition is followed.
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The replica of a partition that is followed.
    pub(super) fn replica(&self, key: ReplicaKey) -> Option<&Arc<Replica>> {
        self.all.get(&key).map(|followed| &followed.replica)
    }

    /// Examines the partitions that have changed or whose timers have expired, and pauses those
    /// that the throttle holds back.
    pub fn look(&mut self, now: MonoMillis, limit: Limit<'_>) {
        // `take` cannot fail, because a list with unlimited patience is never abandoned.
        let mut due = self.news.take(usize::MAX).unwrap_or_default();
        while let Some(&(_, key)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            if let Some(followed) = self.all.get_mut(&key) {
                (followed.timer, followed.is_paused, followed.stream) = (None, false, None);
            }
            if self.indebted.remove(&key) && limit.paces(key, true) {
                self.pay(now, limit, key, 0);
            }
            due.insert(key);
        }
        for key in due {
            self.examine(now, key);
        }
        self.pause_throttled(now, limit);
    }

    fn examine(&mut self, now: MonoMillis, key: ReplicaKey) {
        self.flushing.remove(&key);
        let Some(followed) = self.all.get_mut(&key).filter(|it| !it.is_paused) else {
            return;
        };
        let mut status = followed.fetch_status();
        if matches!(status, FetchStatus::Closed) {
            followed.replica.ask_open();
            status = followed.fetch_status();
        }
        let stream = followed.stream.take();
        let FetchStatus::At(end, position) = status else {
            if matches!(status, FetchStatus::Closed) {
                // A failed attempt to open the log publishes no change, so a timer retries it.
                self.set_timer(key, Some(now.saturating_add(OPEN_PAUSE)));
            }
            return self.session.want(key, None);
        };
        let is_flushing = position.offset < end.0;
        let stream = match stream.and_then(|it| it.updated(end, position.offset)) {
            Some(stream) if self.is_pipelined || !is_flushing => stream,
            _ if is_flushing => return self.session.want(key, None),
            _ => {
                if self.is_pipelined {
                    // The answers in flight predate the new stream. If they omit the partition,
                    // that does not show that the logs agree.
                    self.unaligned.remove(&key);
                }
                self.last_stream_id = epoch_after(self.last_stream_id);
                Stream {
                    id: self.last_stream_id,
                    end,
                    acknowledged: position.offset,
                    unflushed_bytes: 0,
                }
            }
        };
        followed.stream = Some(stream);
        self.set_timer(key, None);
        if is_flushing {
            self.flushing.insert(key);
        }
        if !is_flushing
            || self
                .session
                .asked(key)
                .is_some_and(|it| it.offset < position.offset)
        {
            self.session.want(
                key,
                Some(Position {
                    stream_id: stream.id,
                    ..position
                }),
            );
        }
    }

    fn pause_until(&mut self, key: ReplicaKey, until: MonoMillis) {
        if let Some(followed) = self.all.get_mut(&key) {
            followed.is_paused = true;
        }
        self.set_timer(key, Some(until));
        self.session.want(key, None);
    }

    fn set_timer(&mut self, key: ReplicaKey, at: Option<MonoMillis>) {
        let Some(followed) = self.all.get_mut(&key) else {
            return;
        };
        if let Some(before) = std::mem::replace(&mut followed.timer, at) {
            self.timers.remove(&(before, key));
        }
        self.timers.extend(at.map(|at| (at, key)));
    }

    /// When [`Partitions::look`] must be called next, even if no partition changes.
    pub fn next_look(&self) -> Option<MonoMillis> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// Returns `Ready` once a partition has changed, so that [`Partitions::look`] has work to do.
    pub fn poll_news(&self, waker: &Waker) -> Poll<()> {
        self.news.poll_weight(1, waker)
    }

    /// Whether there is any partition to fetch now.
    pub fn is_ready(&self) -> bool {
        !self.session.is_empty()
    }

    /// Whether a throttle may pause a partition, which would waste whatever is in flight for it.
    pub(super) fn is_throttled(&self) -> bool {
        !self.throttled.is_empty() || !self.healing.is_empty()
    }

    pub(super) fn is_flushing(&self) -> bool {
        !self.flushing.is_empty()
    }

    pub(super) fn receives_durable_records(&self) -> bool {
        self.receives_durable_records
    }

    pub(super) fn unconfirmed_bytes(&self) -> u64 {
        self.unconfirmed_bytes
    }

    pub(super) fn is_pipelined(&self) -> bool {
        self.is_pipelined
    }

    pub(super) fn set_pipelined(&mut self, is_pipelined: bool) {
        self.is_pipelined = is_pipelined;
    }

    /// Builds the next fetch.
    pub(crate) fn ask(&mut self) -> Ask {
        self.unconfirmed_bytes = 0;
        let mut ask = self.session.ask();
        // A partition that a full fetch omits and that has no timer is busy. It will be ready soon,
        // so the leader should hold this fetch only briefly.
        let is_sessionless = ask.may_wait() && ask.session_epoch == 0;
        if is_sessionless && ask.named.len() + self.timers.len() < self.all.len() {
            ask.purpose = Purpose::Brief;
        }
        ask
    }

    /// Whether a partition has a position that no fetch has reported yet.
    pub(crate) fn has_new_position(&self) -> bool {
        self.session.has_new_position()
    }

    /// Builds a fetch that makes the leader answer the pending fetch at once. Returns `None` if
    /// there is no session.
    pub(crate) fn hurry(&self) -> Option<Ask> {
        self.session.hurry()
    }

    /// Makes the next fetch a full fetch.
    pub fn reset(&mut self) {
        self.session.reset();
        self.is_pipelined = false;
    }

    /// Starts processing an answer that has no top-level error. Call [`Partitions::hear`] for each
    /// of its partitions, and then [`Partitions::end_answer`].
    pub(crate) fn begin_answer(&mut self, ask: &Ask, session_id: i32) {
        self.session.answered(ask, session_id);
        self.is_hurried = ask.purpose == Purpose::Hurry;
        self.omitted.append(&mut self.unaligned);
    }

    /// The position at which the leader's next answer should continue. Returns `None` if the stream
    /// of the last request has ended.
    pub fn asked(&self, key: ReplicaKey) -> Option<Position> {
        let (stream, requested) = self.all.get(&key)?.stream.zip(self.session.asked(key))?;
        let (offset, last_epoch) = if self.is_pipelined {
            stream.end
        } else {
            (requested.offset, requested.last_epoch)
        };
        (requested.stream_id == stream.id).then_some(Position {
            offset,
            last_epoch,
            ..requested
        })
    }

    /// The position that `data` answers, or `None` if `data` belongs to an earlier stream. Leaders
    /// of older releases send no stream id.
    pub(super) fn answered_position(
        &self,
        key: ReplicaKey,
        data: &PartitionData<'_>,
    ) -> Option<Position> {
        let requested = self.asked(key)?;
        if data.stream.id == 0 {
            return self.session.asked(key);
        }
        let offset = Offset::from_wire(data.stream.offset)?;
        (data.stream.id == requested.stream_id).then_some(Position {
            offset,
            ..requested
        })
    }

    /// Passes one partition's answer to its replica. `answer` is the interpretation of `data`, or
    /// `None` for an error after which the partition backs off.
    pub fn hear(
        &mut self,
        now: MonoMillis,
        limit: Limit<'_>,
        (key, data): (ReplicaKey, &PartitionData<'_>),
        answer: Option<Answer>,
    ) {
        let is_behind = |_: &Charge| self.all.get(&key).is_some_and(|it| !it.has_caught_up);
        let charge = limit.charge_for(key).filter(is_behind);
        let bytes = records_of(data).len() as u64;
        let mut backlog = bytes;
        if let Some(appended) = self.pass_on(now, limit, (key, data), answer) {
            backlog = self.note_progress(now, limit, key, appended);
            self.pace(now, limit, key, (appended, backlog));
        }
        if let Some(charge) = charge {
            let charged = if charge == Charge::Backlog {
                backlog
            } else {
                bytes
            };
            limit.throttle.passed(now, charged);
            self.throttled.insert(key);
        }
    }

    fn pass_on(
        &mut self,
        now: MonoMillis,
        limit: Limit<'_>,
        (key, data): (ReplicaKey, &PartitionData<'_>),
        answer: Option<Answer>,
    ) -> Option<Appended> {
        self.omitted.remove(&key);
        let records = records_of(data);
        self.unconfirmed_bytes += records.len() as u64;
        let requested = self.answered_position(key, data);
        let followed = self.all.get_mut(&key)?;
        if !records.is_empty() {
            self.receives_durable_records = followed.replica.flushes_on_ack();
        }
        let is_current = |requested: &Position| {
            followed
                .stream
                .is_some_and(|it| it.end.0 == requested.offset)
        };
        let Some((requested, stream)) = requested.filter(is_current).zip(followed.stream) else {
            if requested.is_some() {
                followed.stream = None;
            }
            let is_same_epoch = self
                .session
                .asked(key)
                .is_some_and(|it| it.leader_epoch == followed.leader_epoch);
            if !self.is_pipelined && is_same_epoch && !data.error_code.is_error() {
                self.unaligned.insert(key, state_of(data));
            }
            self.examine(now, key);
            return None;
        };
        followed.stream = None;
        let expected = end_after(requested.offset, records);
        // A replica that has caught up is exempt from the throttle. The leader may be about to add
        // it to the ISR, and producers wait for it from then on.
        followed.has_caught_up = limit.throttle.is_set()
            && !data.error_code.is_error()
            && ((self.is_hurried && followed.has_caught_up)
                || expected.get() >= data.high_watermark);
        let Some(answer) = answer else {
            self.back_off(now, key);
            return None;
        };
        let continues = matches!(answer, Answer::Records { .. });
        followed.replica.leader_said(FromLeader {
            leader_epoch: requested.leader_epoch,
            offset: requested.offset,
            answer,
        });
        if !data.error_code.is_error() && !followed.replica.is_aligned_in(requested.leader_epoch) {
            self.unaligned.insert(key, state_of(data));
        }
        match followed.fetch_status() {
            FetchStatus::At(end, _) if continues && end.0 == expected => {
                followed.stream = Some(Stream {
                    end,
                    unflushed_bytes: stream.unflushed_bytes + records.len(),
                    ..stream
                });
            }
            FetchStatus::At(end, _) if end == stream.end => {
                self.back_off(now, key);
                return None;
            }
            _ => {}
        }
        followed.backoff.reset();
        followed.is_copying = true;
        // A replica without files drops its first answer, and fetches it again.
        let has_appended = !records.is_empty() && followed.log_end() == Some(expected);
        self.examine(now, key);
        has_appended.then(|| Appended::new(data, requested.offset, expected))
    }

    /// Pauses a partition, for longer after each consecutive failure.
    fn back_off(&mut self, now: MonoMillis, key: ReplicaKey) {
        if let Some(followed) = self.all.get_mut(&key) {
            followed.is_copying = false;
            let pause = followed.backoff.fail();
            self.pause_until(key, now.saturating_add(pause));
        }
    }

    /// Finishes an answer. By omitting a partition, the leader implies that the logs agree and that
    /// nothing has changed. This passes that implied answer to each unaligned replica.
    pub fn end_answer(&mut self) {
        for (key, state) in std::mem::take(&mut self.omitted) {
            let requested = self.asked(key);
            let Some(followed) = self.all.get_mut(&key) else {
                continue;
            };
            let replica = &followed.replica;
            if let Some(requested) = requested {
                followed.is_copying = true;
                let records = Bytes::new();
                replica.leader_said(FromLeader {
                    leader_epoch: requested.leader_epoch,
                    offset: requested.offset,
                    answer: Answer::Records { records, state },
                });
            }
            if !requested.is_some_and(|requested| replica.is_aligned_in(requested.leader_epoch)) {
                self.unaligned.insert(key, state);
            }
        }
    }

    /// Confirms to each replica that it copies, unless its partition fails or is held back. Call
    /// this after an answer, which also covers the idle partitions that it omits.
    pub(super) fn confirm_copying(&mut self, until: MonoMillis) {
        for (key, followed) in self.all.iter_mut().filter(|(_, it)| it.is_copying) {
            followed.replica.confirm_copying(until);
            followed.is_copying = self.session.asked(*key).is_some();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stream_that_outruns_the_disk_ends() {
        let end = (Offset::from(9_u32), None);
        let stream = Stream {
            id: 1,
            end,
            acknowledged: Offset::ZERO,
            unflushed_bytes: UNFLUSHED_BYTES_MAX,
        };
        assert!(stream.updated(end, Offset::ZERO).is_none());
        assert_eq!(
            stream
                .updated(end, Offset::from(5_u32))
                .unwrap()
                .unflushed_bytes,
            0
        );
    }
}
