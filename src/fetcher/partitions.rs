//! The partitions that are fetched from one leader, and what the next fetch says of them.
//!
//! - Only a partition that has changed, has got an answer, or whose pause is over is looked at. An idle one costs nothing.
//! - A partition that got records and did not move, or an error, is left alone for a while, longer each time.
//! - One whose log is being opened, truncated or flushed leaves the session until it is ready, because the leader would send it the
//!   same records again.
//! - The next fetch waits for the flushes that an answer has caused, and acknowledges them together. It does not wait while
//!   partitions that need no flush get records too.
//!
//! Time comes in with each call, and nothing here does I/O, so the simulator runs this code as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use bytes::Bytes;
use ottla_storage::LeaderEpoch;
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;

use super::answer::{end_after, records_of, state_of};
use super::session::{Ask, Position, Purpose, Session};
use crate::metadata::{BrokerId, ImageVersion, MetadataImage};
use crate::replica::following::{Answer, FromLeader, LeaderState};
use crate::replica::news::News;
use crate::replica::view::{Subscriber, View};
use crate::replica::{OPEN_PAUSE, Replica, ReplicaKey, Watching};
use crate::throttle::{Side, Throttle};
use crate::wire::messages::fetch::PartitionData;

/// The pauses of a partition that cannot be fetched. The first is short, because a leader may be a moment behind the metadata.
/// The longest is the default of `replica.fetch.backoff.ms`.
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_secs(1));
/// How long the other partitions wait for a disk that is slow to flush.
const FLUSH_WAIT_MAX: Duration = Duration::from_millis(100);
/// How long after records that needed no flush the fetches do not wait for flushes.
const PROMPT_FOR: Duration = Duration::from_secs(1);

/// What holds back the copies of replicas that are not in sync.
#[derive(Clone, Copy, Debug)]
pub struct Limit<'a> {
    /// This broker's rate as a follower.
    pub throttle: &'a Throttle,
    /// The metadata that say which replicas it is for.
    pub image: &'a MetadataImage,
    /// This broker.
    pub me: BrokerId,
}

impl Limit<'_> {
    fn covers(&self, key: ReplicaKey) -> bool {
        let side = (Side::Follower, self.me, self.me);
        let partition = (key.topic, key.partition);
        self.throttle.is_set() && self.throttle.covers(self.image, partition, side)
    }
}

/// One followed partition.
#[derive(Debug)]
struct Followed {
    replica: Arc<Replica>,
    leader_epoch: LeaderEpoch,
    is_paused: bool,
    /// When it is looked at again, whether or not it has changed.
    timer: Option<MonoMillis>,
    backoff: Backoff,
    /// Whether the last answer brought all that is committed, while a throttle was set.
    has_caught_up: bool,
    _watching: Watching,
}

/// Where a partition stands.
enum Standing {
    At(Position),
    /// Its log is not open.
    Closed,
    /// Its log is being made, truncated, moved or flushed.
    Busy,
    /// It does not follow this leader in this epoch.
    Elsewhere,
}

impl Followed {
    fn standing(&self) -> Standing {
        match &**self.replica.view() {
            View::Followed(view) if view.leader_epoch == self.leader_epoch => {
                if !view.is_fetchable {
                    return Standing::Busy;
                }
                let (offset, last_epoch) = view.goes_on_at();
                Standing::At(Position {
                    leader_epoch: view.leader_epoch,
                    offset,
                    last_epoch,
                    log_start: view.reported_start,
                })
            }
            View::Closed => Standing::Closed,
            View::Followed(_) | View::Led(_) | View::Refused(_) => Standing::Elsewhere,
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
    /// The partitions that are flushing the records of the last answer, and until when the next fetch waits for them.
    flushing: BTreeSet<ReplicaKey>,
    flush_deadline: MonoMillis,
    /// Until when fetches do not wait for flushes.
    prompt_until: MonoMillis,
    /// The partitions that the throttle is for, and the metadata by which all were last searched for them.
    throttled: BTreeSet<ReplicaKey>,
    throttled_by: Option<ImageVersion>,
    /// The leader's last state of each partition whose replica is not aligned yet: the answer told it to truncate, or came
    /// while its log was closed. The session does not name an idle partition again.
    unaligned: BTreeMap<ReplicaKey, LeaderState>,
    /// Those of them that the answer which is being taken in has not named so far.
    omitted: BTreeMap<ReplicaKey, LeaderState>,
    /// Whether that answer is to a hurry. It then repeats old positions and has hardly any records.
    is_hurried: bool,
}

impl Default for Partitions {
    fn default() -> Self {
        Self {
            all: BTreeMap::new(),
            news: Arc::new(News::new(usize::MAX)),
            session: Session::default(),
            timers: BTreeSet::new(),
            flushing: BTreeSet::new(),
            flush_deadline: MonoMillis::ZERO,
            prompt_until: MonoMillis::ZERO,
            throttled: BTreeSet::new(),
            throttled_by: None,
            unaligned: BTreeMap::new(),
            omitted: BTreeMap::new(),
            is_hurried: false,
        }
    }
}

impl Partitions {
    /// Takes a partition in. An order that repeats a known one changes nothing.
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
            is_paused: false,
            timer: None,
            backoff: BACKOFF,
            has_caught_up: false,
            _watching: watching,
        };
        self.all.insert(key, followed);
        self.look_at(now, key);
    }

    /// Fetches a partition no more.
    pub fn stop(&mut self, key: ReplicaKey) {
        self.set_timer(key, None);
        self.all.remove(&key);
        self.flushing.remove(&key);
        self.throttled.remove(&key);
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

    /// Looks at the partitions that have changed or whose time has come, and leaves out those that the throttle holds back.
    pub fn look(&mut self, now: MonoMillis, limit: Limit<'_>) {
        // This list is never abandoned.
        let mut due = self.news.take(usize::MAX).unwrap_or_default();
        while let Some(&(_, key)) = self.timers.first().filter(|(at, _)| *at <= now) {
            self.timers.pop_first();
            if let Some(followed) = self.all.get_mut(&key) {
                (followed.timer, followed.is_paused) = (None, false);
            }
            due.insert(key);
        }
        if now >= self.flush_deadline || now < self.prompt_until {
            self.flushing.clear();
        }
        for key in due {
            self.look_at(now, key);
        }
        self.hold_back(now, limit);
    }

    fn look_at(&mut self, now: MonoMillis, key: ReplicaKey) {
        let Some(followed) = self.all.get(&key).filter(|it| !it.is_paused) else {
            return;
        };
        let mut standing = followed.standing();
        if matches!(standing, Standing::Closed) {
            followed.replica.ask_open();
            standing = followed.standing();
        }
        if !matches!(standing, Standing::Busy) {
            self.flushing.remove(&key);
        }
        match standing {
            Standing::At(position) => {
                self.set_timer(key, None);
                self.session.want(key, Some(position));
            }
            Standing::Closed => {
                // A log that could not be opened publishes nothing, so it is asked for again.
                self.set_timer(key, Some(now.saturating_add(OPEN_PAUSE)));
                self.session.want(key, None);
            }
            Standing::Busy | Standing::Elsewhere => self.session.want(key, None),
        }
    }

    /// Pauses the copies that the throttle is for, while nothing may pass.
    fn hold_back(&mut self, now: MonoMillis, limit: Limit<'_>) {
        let Some(wait) = limit.throttle.closed_for(now) else {
            return;
        };
        let version = Some(limit.image.version());
        if std::mem::replace(&mut self.throttled_by, version) != version {
            let keys = self.all.keys().copied();
            self.throttled = keys.filter(|key| limit.covers(*key)).collect();
        }
        let is_fetched = |key: &ReplicaKey| {
            let followed = self.all.get(key);
            followed.is_some_and(|it| !it.is_paused && !it.has_caught_up)
        };
        let held: Vec<_> = self.throttled.iter().copied().filter(is_fetched).collect();
        for key in held {
            self.pause_until(key, now.saturating_add(wait));
        }
    }

    fn pause_until(&mut self, key: ReplicaKey, until: MonoMillis) {
        if let Some(followed) = self.all.get_mut(&key) {
            followed.is_paused = true;
        }
        self.set_timer(key, Some(until));
        self.flushing.remove(&key);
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

    /// When [`Partitions::look`] has something to do although no partition changes.
    pub fn next_look(&self) -> Option<MonoMillis> {
        let flushes = (!self.flushing.is_empty()).then_some(self.flush_deadline);
        let timer = self.timers.first().map(|(at, _)| *at);
        flushes.into_iter().chain(timer).min()
    }

    /// Is ready once [`Partitions::look`] has enough changes to look at: one, or one for each flush that is waited for.
    pub fn poll_news(&self, waker: &Waker) -> Poll<()> {
        let wanted = self.flushing.len().max(1) as u64;
        self.news.poll_weight(wanted, waker)
    }

    /// Whether a fetch is to be sent now.
    pub fn is_ready(&self) -> bool {
        self.flushing.is_empty() && !self.session.is_empty()
    }

    /// The next fetch.
    pub fn ask(&mut self) -> Ask {
        let mut ask = self.session.ask();
        // A partition that a full fetch leaves out and that has no timer is busy.
        let is_sessionless = ask.may_wait() && ask.session_epoch == 0;
        if is_sessionless && ask.named.len() + self.timers.len() < self.all.len() {
            ask.purpose = Purpose::Brief;
        }
        ask
    }

    /// Whether there is a position that the fetch which is out does not know.
    pub fn has_new_position(&self) -> bool {
        self.session.has_new_position()
    }

    /// A fetch that makes the leader answer the one that is out, if that has a session.
    pub fn hurry(&self) -> Option<Ask> {
        self.session.hurry()
    }

    /// The next fetch is a full one.
    pub fn reset(&mut self) {
        self.session.reset();
    }

    /// Begins to take in an answer without an error. Call [`Partitions::hear`] for each of its partitions, and then
    /// [`Partitions::end_answer`].
    pub fn begin_answer(&mut self, ask: &Ask, session_id: i32) {
        self.session.answered(ask, session_id);
        self.is_hurried = ask.purpose == Purpose::Hurry;
        self.omitted.append(&mut self.unaligned);
    }

    /// From where the leader was asked for a partition, unless this broker has been ordered otherwise since.
    pub fn asked(&self, key: ReplicaKey) -> Option<Position> {
        let leader_epoch = self.all.get(&key)?.leader_epoch;
        let asked = self.session.asked(key);
        asked.filter(|asked| asked.leader_epoch == leader_epoch)
    }

    /// Brings one partition's answer to its replica. `answer` is what `data` means, or `None` if it is an error to wait out.
    pub fn hear(
        &mut self,
        now: MonoMillis,
        limit: Limit<'_>,
        (key, data): (ReplicaKey, &PartitionData<'_>),
        answer: Option<Answer>,
    ) {
        self.omitted.remove(&key);
        let (Some(asked), Some(followed)) = (self.asked(key), self.all.get_mut(&key)) else {
            return;
        };
        let records = records_of(data);
        if !followed.has_caught_up && limit.covers(key) {
            limit.throttle.passed(now, records.len() as u64);
            self.throttled.insert(key);
        }
        // Its leader may be about to let it in, and producers wait for it from then on.
        followed.has_caught_up = limit.throttle.is_set()
            && !data.error_code.is_error()
            && ((self.is_hurried && followed.has_caught_up)
                || end_after(asked.offset, records).get() >= data.high_watermark);
        let Some(answer) = answer else {
            return self.back_off(now, key);
        };
        let must_move = !(records.is_empty() && matches!(answer, Answer::Records { .. }));
        followed.replica.leader_said(FromLeader {
            leader_epoch: asked.leader_epoch,
            offset: asked.offset,
            answer,
        });
        if !data.error_code.is_error() && !followed.replica.is_aligned_in(asked.leader_epoch) {
            self.unaligned.insert(key, state_of(data));
        }
        let is_where_it_was = matches!(followed.standing(), Standing::At(at)
            if (at.offset, at.last_epoch) == (asked.offset, asked.last_epoch));
        if must_move && is_where_it_was {
            return self.back_off(now, key);
        }
        followed.backoff.reset();
        let has_grown = !records.is_empty() && !followed.is_paused;
        if has_grown && followed.replica.flushes_on_ack() {
            self.flushing.insert(key);
            self.flush_deadline = now.saturating_add(FLUSH_WAIT_MAX);
        } else if has_grown {
            self.prompt_until = now.saturating_add(PROMPT_FOR);
        }
        self.look_at(now, key);
    }

    /// Leaves a partition alone for a while.
    fn back_off(&mut self, now: MonoMillis, key: ReplicaKey) {
        if let Some(followed) = self.all.get_mut(&key) {
            let pause = followed.backoff.fail();
            self.pause_until(key, now.saturating_add(pause));
        }
    }

    /// Gives each replica that is not aligned the answer that the leader implied by leaving its partition out: the logs agree, and
    /// nothing has changed.
    pub fn end_answer(&mut self) {
        for (key, state) in std::mem::take(&mut self.omitted) {
            let Some(replica) = self.replica(key) else {
                continue;
            };
            let asked = self.asked(key);
            if let Some(asked) = asked {
                let records = Bytes::new();
                replica.leader_said(FromLeader {
                    leader_epoch: asked.leader_epoch,
                    offset: asked.offset,
                    answer: Answer::Records { records, state },
                });
            }
            if !asked.is_some_and(|asked| replica.is_aligned_in(asked.leader_epoch)) {
                self.unaligned.insert(key, state);
            }
        }
    }
}
