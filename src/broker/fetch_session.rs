//! Fetch sessions (KIP-227): what a client asked for last time, so that it need not repeat it.
//!
//! - An incremental request is served only under the session's next epoch; the epoch moves by one and
//!   wraps from the highest to 1, never to 0.
//! - Naming a session in a full request closes it.
//! - A session is its principal's: to others it does not exist. Its answers would name its topics.
//! - One fetch of a session waits for records at a time, and none of a session that is gone: each holds all of its partitions.
//!   A follower's further fetches wait in line behind it.
//! - A session's partitions rotate: those that returned data go to the tail, so a small byte limit
//!   starves none.
//! - Sessions are bounded in number and in the memory that they take; to create none is always legal. One that grows
//!   beyond its bounds is gone, and its client begins with a full request, as after an eviction.
//! - The sessions of clients count in the ledger of clients' state (decision 0053). Those of followers do not.
//! - Partitions that nobody knows are kept like others, as in Kafka: the client hears of it when they come to be.
//! - A session watches its partitions between fetches, and a fetch looks only at those that have changed: see [`Partitions`].
//!
//! Time and the candidates for session ids come in with the call.

mod last_fetch;
mod line;
mod partitions;

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;

use ottla_metadata::TopicId;
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::holdings::{Hold, Holder, Kind, Size};

pub(crate) use last_fetch::{LastFetch, Room};
pub use line::Grant;
use line::Line;
pub use partitions::{Offsets, Partitions, Place, Viewpoint};

/// How long a session must be idle, or old, before another may take its place.
const EVICTION_AFTER: Duration = Duration::from_mins(2);

/// A client's session that has been idle so long is closed. Its consumer has probably exited without closing it.
const EXPIRY_AFTER: Duration = Duration::from_mins(10);
/// What a refusal calls the limits of the cache.
const LIMIT_NAME: &str =
    "the size of its cache of fetch sessions (max.incremental.fetch.session.cache.slots)";

/// What a session takes without its partitions, about.
const SESSION_BYTES: usize = 1024;
/// What a partition takes in a session, about, besides the name of its topic.
const PARTITION_BYTES: usize = 320;
/// What one session may take in a small cluster: some 130 000 partitions.
const SESSION_BYTES_MAX: usize = 40 << 20;
/// What all sessions may take in a small cluster.
const CACHE_BYTES_MAX: usize = 80 << 20;
/// In a larger cluster, the sessions may hold each of the broker's replicas so many times.
const READERS_PER_REPLICA: usize = 4;

/// The epoch of a full request that wants a session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a full request that wants none, or closes the one it names.
const FINAL_EPOCH: i32 = -1;

/// A topic as its requests name it: by id from version 13, by name before.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TopicKey {
    Name(Arc<str>),
    Id(TopicId),
}

/// One partition as its requests name it.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionKey {
    pub topic: TopicKey,
    pub partition: i32,
}

impl PartitionKey {
    /// What the topic's name takes in a session. It counts for each partition, because nobody else may hold it.
    fn name_bytes(&self) -> usize {
        match &self.topic {
            TopicKey::Name(name) => name.len(),
            TopicKey::Id(_) => 0,
        }
    }
}

/// What a client asks of one partition, as on the wire (-1: not given).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionAsk {
    pub fetch_offset: i64,
    pub max_bytes: i32,
    pub current_leader_epoch: i32,
    pub last_fetched_epoch: i32,
    pub log_start_offset: i64,
    /// The follower's number for a run of answers that continue each other, or 0. A new number begins again at the fetch offset.
    pub stream_id: i32,
    /// How far that stream has been sent. The session sets this, never a request.
    pub sent: Option<Sent>,
}

/// The fetch offset and the last epoch that a follower will have once it has appended everything that was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    pub(crate) end: i64,
    pub(crate) last_epoch: i32,
}

impl PartitionAsk {
    /// What the reader would ask after the answers that are on their way. The log is read by this, but it acknowledges nothing.
    pub(crate) fn continued(&self) -> Self {
        self.sent.map_or(*self, |sent| Self {
            fetch_offset: sent.end,
            last_fetched_epoch: sent.last_epoch,
            ..*self
        })
    }

    /// The offset from which the next answer is read.
    pub fn read_offset(&self) -> i64 {
        self.continued().fetch_offset
    }
}

/// The session part of a fetch request.
#[derive(Clone, Debug)]
pub struct SessionAsk {
    pub session_id: i32,
    pub session_epoch: i32,
    pub uses_topic_ids: bool,
    pub is_follower: bool,
    /// The principal, where there is an authorizer.
    pub owner: Option<Arc<str>>,
    pub partitions: Vec<(PartitionKey, PartitionAsk)>,
    pub forgotten: Vec<PartitionKey>,
    /// The window of a follower that may have several fetches in flight.
    pub grant: Option<Grant>,
}

impl SessionAsk {
    /// Whether the request names a session or wants one. Others need not wait for the cache's lock.
    pub(crate) fn concerns_sessions(&self) -> bool {
        self.session_id != 0 || self.session_epoch != FINAL_EPOCH
    }
}

/// What of a partition's answer decides whether an incremental response names it, and whether the partition may rest.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct PartitionAnswer {
    pub(crate) offsets: Offsets,
    pub(crate) has_records: bool,
    pub(crate) has_error: bool,
    /// A diverging epoch or a preferred read replica.
    pub(crate) must_be_named: bool,
    /// Whether the reader has everything that it may read.
    pub(crate) is_at_end: bool,
    pub(crate) is_diverging: bool,
    /// Where the records end, if they belong to a stream.
    pub(crate) sent: Option<Sent>,
}

/// Why an incremental request is refused; the answer names no partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    #[error("no fetch session with this id")]
    IdNotFound,
    #[error("the request does not have the next epoch of its fetch session")]
    InvalidEpoch,
    #[error("the fetch session mixes topic names and topic ids")]
    TopicIdMode,
}

/// One reader's partitions, and which of its fetches may use them.
#[derive(Debug, Default)]
pub struct Session {
    /// The partitions.
    pub partitions: Partitions,
    line: Line,
    is_closed: bool,
}

impl Session {
    /// Whether it was closed or evicted. Its last fetch is answered, but does not wait.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Whether the fetch whose turn it is may wait for records.
    pub fn may_wait(&self) -> bool {
        !self.is_closed() && !self.line.is_crowded()
    }

    /// Ends the turn of a fetch whose answer has this many bytes of records.
    pub fn end_turn(&mut self, bytes: u64) {
        self.line.advance(bytes);
    }
}

/// One fetch's access to its reader's partitions.
#[derive(Clone, Debug)]
pub struct Visit {
    session: Arc<Mutex<Session>>,
    number: u64,
}

impl Visit {
    /// For a full request of a reader of whom nothing is remembered.
    pub fn first(ask: &SessionAsk) -> Self {
        Self::replacing(Arc::default(), ask).0
    }

    /// For a full request, with the size that the partitions then have.
    fn replacing(session: Arc<Mutex<Session>>, ask: &SessionAsk) -> (Self, usize) {
        let mut locked = session.lock();
        locked.partitions.replace(&ask.partitions);
        let (number, size) = (locked.line.latest(), locked.partitions.size());
        drop(locked);
        (Self { session, number }, size)
    }

    /// The session, unless a later fetch has taken this one's place.
    pub fn open(&self) -> Option<MutexGuard<'_, Session>> {
        Some(self.session.lock()).filter(|session| session.line.contains(self.number))
    }

    /// Whether the earlier fetches are answered, and the follower's window has room.
    pub(crate) fn has_turn(&self) -> bool {
        self.session.lock().line.is_turn_of(self.number)
    }

    /// Is ready with `true` when this fetch may read, and with `false` if it has to be refused.
    pub fn poll_turn(&self, waker: &Waker) -> Poll<bool> {
        let session = &mut *self.session.lock();
        session
            .line
            .poll_turn(self.number, session.is_closed, waker)
    }
}

/// How a request is to be served.
#[derive(Debug)]
pub enum Admission {
    /// The partitions stand in the request; the answer names session 0.
    Sessionless,
    /// As `Sessionless`, and a session may be created from the request's partitions.
    Full,
    /// The partitions stand in the session that the request names.
    Incremental(Visit),
}

#[derive(Debug)]
struct Slot {
    session: Arc<Mutex<Session>>,
    next_epoch: i32,
    uses_topic_ids: bool,
    created: MonoMillis,
    last_used: MonoMillis,
    owner: Option<Arc<str>>,
    is_follower: bool,
    partition_count: usize,
    size: usize,
    /// A follower's session has none.
    hold: Option<Hold>,
}

impl Slot {
    fn held_size(&self) -> Size {
        Size::one((SESSION_BYTES + self.size) as u64)
    }

    fn update_hold(&mut self) {
        let size = self.held_size();
        if let Some(hold) = &mut self.hold {
            hold.resize(size);
        }
    }
}

/// What sessions may take.
#[derive(Clone, Copy, Debug)]
struct Limits {
    slot_count: usize,
    session_bytes: usize,
    cache_bytes: usize,
}

/// All sessions of a node.
#[derive(Debug)]
pub struct SessionCache {
    limits: Limits,
    slots: BTreeMap<i32, Slot>,
    /// The sum of the slots' sizes.
    size: usize,
}

impl SessionCache {
    /// A cache for so many sessions.
    pub fn new(slot_count_max: usize) -> Self {
        Self::with_limits(Limits {
            slot_count: slot_count_max,
            session_bytes: SESSION_BYTES_MAX,
            cache_bytes: CACHE_BYTES_MAX,
        })
    }

    fn with_limits(limits: Limits) -> Self {
        let (slots, size) = (BTreeMap::new(), 0);
        Self {
            limits,
            slots,
            size,
        }
    }

    /// Lets the limits follow the number of the broker's replicas, so that followers have their sessions however many those are.
    pub(crate) fn fit(&mut self, replica_count: usize) {
        let all = replica_count * PARTITION_BYTES;
        self.limits.session_bytes = SESSION_BYTES_MAX.max(all);
        self.limits.cache_bytes = CACHE_BYTES_MAX.max(all * READERS_PER_REPLICA);
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Decides how `ask` is served, and moves its session on.
    ///
    /// # Errors
    /// The request does not continue a session that it may use.
    pub fn admit(&mut self, now: MonoMillis, ask: &SessionAsk) -> Result<Admission, SessionError> {
        let slot = self.slots.get_mut(&ask.session_id);
        let slot = slot.filter(|slot| slot.owner == ask.owner);
        if ask.session_epoch == INITIAL_EPOCH || ask.session_epoch == FINAL_EPOCH {
            if slot.is_some() {
                self.close(ask.session_id);
            }
            let wants_session = ask.session_epoch == INITIAL_EPOCH;
            return Ok(if wants_session {
                Admission::Full
            } else {
                Admission::Sessionless
            });
        }
        let slot = slot.ok_or(SessionError::IdNotFound)?;
        if slot.next_epoch != ask.session_epoch {
            return Err(SessionError::InvalidEpoch);
        }
        if slot.uses_topic_ids != ask.uses_topic_ids {
            return Err(SessionError::TopicIdMode);
        }
        let shared = slot.session.clone();
        let mut session = shared.lock();
        let partitions = &mut session.partitions;
        let growth = partitions.growth(ask.partitions.iter().map(|(key, _)| key));
        let has_room = growth == 0
            || (slot.size + growth <= self.limits.session_bytes
                && self.size + growth <= self.limits.cache_bytes);
        if !has_room {
            drop(session);
            self.close(ask.session_id);
            return Err(SessionError::IdNotFound);
        }
        for (key, partition) in &ask.partitions {
            partitions.set(key, *partition);
        }
        for key in &ask.forgotten {
            partitions.forget(key);
        }
        // A request that is never served, as one over its quota, must not make the list grow.
        partitions.sort_awake();
        partitions.end_wait();
        self.size = self.size - slot.size + partitions.size();
        (slot.partition_count, slot.size) = (partitions.count(), partitions.size());
        slot.update_hold();
        (slot.next_epoch, slot.last_used) = (epoch_after(ask.session_epoch), now);
        let number = session.line.join(ask.grant);
        drop(session);
        if slot.partition_count == 0 {
            self.close(ask.session_id);
            return Ok(Admission::Sessionless);
        }
        Ok(Admission::Incremental(Visit {
            session: shared,
            number,
        }))
    }

    /// Makes a session of the partitions of a full request that is being answered. Returns its id, or 0 for none.
    ///
    /// `candidate` gives random numbers; a session's id is not to be guessed from another's.
    pub fn create(
        &mut self,
        now: MonoMillis,
        ask: &SessionAsk,
        visit: &Visit,
        candidate: impl FnMut() -> u32,
    ) -> i32 {
        self.create_for(None, now, ask, visit, candidate)
    }

    /// Like [`SessionCache::create`], and the session counts for `holder`.
    pub(crate) fn create_for(
        &mut self,
        holder: Option<&Holder>,
        now: MonoMillis,
        ask: &SessionAsk,
        visit: &Visit,
        mut candidate: impl FnMut() -> u32,
    ) -> i32 {
        let session = visit.session.lock();
        let mut slot = Slot {
            session: visit.session.clone(),
            next_epoch: 1,
            uses_topic_ids: ask.uses_topic_ids,
            created: now,
            last_used: now,
            owner: ask.owner.clone(),
            is_follower: ask.is_follower,
            partition_count: session.partitions.count(),
            size: session.partitions.size(),
            hold: None,
        };
        drop(session);
        if slot.partition_count == 0 || self.limits.slot_count == 0 {
            return 0;
        }
        let has_room = match holder {
            Some(holder) => self.make_room_for(holder, now, &slot),
            None => self.make_room(now, &slot),
        };
        if !has_room {
            return 0;
        }
        slot.hold = holder.map(|holder| holder.hold(Kind::Sessions, slot.held_size()));
        let id = loop {
            let id = i32::try_from(candidate() >> 1).unwrap_or(0);
            if id > 0 && !self.slots.contains_key(&id) {
                break id;
            }
        };
        self.size += slot.size;
        self.slots.insert(id, slot);
        id
    }

    /// Closes the sessions of clients that have long been idle.
    pub(crate) fn expire(&mut self, now: MonoMillis) {
        let is_expired =
            |slot: &Slot| !slot.is_follower && now.since(slot.last_used) > EXPIRY_AFTER;
        let expired = self.slots.iter().filter(|(_, slot)| is_expired(slot));
        let expired: Vec<_> = expired.map(|(id, _)| *id).collect();
        for id in expired {
            self.close(id);
        }
    }

    /// Like [`SessionCache::make_room`], if the ledger admits the client's session. A refusal is reported.
    fn make_room_for(&mut self, holder: &Holder, now: MonoMillis, new: &Slot) -> bool {
        if holder.admit(Kind::Sessions, new.held_size()).is_err() {
            return false;
        }
        let has_room = self.make_room(now, new);
        if !has_room {
            holder.report_refusal(Kind::Sessions, LIMIT_NAME);
        }
        has_room
    }

    /// Evicts sessions that must go for `new` and may go; whether there is room.
    fn make_room(&mut self, now: MonoMillis, new: &Slot) -> bool {
        let (size, limits) = (new.size, self.limits);
        if size > limits.session_bytes || size > limits.cache_bytes {
            return false;
        }
        while self.slots.len() >= limits.slot_count || self.size + size > limits.cache_bytes {
            let Some(victim) = self.victim(now, new) else {
                return false;
            };
            self.close(victim);
        }
        true
    }

    fn close(&mut self, id: i32) {
        if let Some(slot) = self.slots.remove(&id) {
            self.size -= slot.size;
            let mut session = slot.session.lock();
            session.is_closed = true;
            session.line.wake_all();
            session.partitions.end_wait();
        }
    }

    /// The session that is the first to go for `new`, if any may.
    fn victim(&self, now: MonoMillis, new: &Slot) -> Option<i32> {
        let idlest = self.slots.iter().min_by_key(|(_, slot)| slot.last_used);
        let idle = idlest.filter(|(_, slot)| now.since(slot.last_used) > EVICTION_AFTER);
        let value = |slot: &Slot| (slot.is_follower, slot.partition_count);
        let lesser = || {
            let evictable = self.slots.iter().filter(|(_, slot)| {
                let is_old = now.since(slot.created) > EVICTION_AFTER;
                let yields_to_follower = new.is_follower && !slot.is_follower;
                (is_old || yields_to_follower) && value(slot) < value(new)
            });
            evictable.min_by_key(|(_, slot)| value(slot))
        };
        idle.or_else(lesser).map(|(id, _)| *id)
    }
}

/// Looks into a session. A holder that panicked has ended the process, so poison means nothing.
fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests;
