//! Fetch sessions (KIP-227). A session remembers the partitions of a consumer or follower, so that
//! its fetches list only changes.
//!
//! A *full* request lists all partitions and may create a session. *Incremental* requests then
//! update it. The session watches its partitions between fetches, so that a fetch reads only those
//! that have changed: see [`Partitions`].
//!
//! - An incremental request must carry the session's next epoch. The epoch increases by one, and
//!   wraps around to 1, never to 0.
//! - A full request that carries the id of an existing session closes that session.
//! - With an authorizer, only the principal that created a session can use it, because the
//!   responses reveal the session's topics.
//! - At most one fetch per session waits for records, because a waiting fetch uses all partitions
//!   of the session. A follower's further fetches queue behind the waiting fetch. No fetch waits
//!   once the session is closed.
//! - Partitions that returned records are read last in the next fetch, so that a small byte limit
//!   starves no partition.
//! - Sessions are limited in number and in memory, and the broker may always decline to create one.
//!   A session that outgrows the limits is closed, and its client starts over with a full request,
//!   as after an eviction.
//! - The memory of consumers' sessions counts against `client.state.max.bytes` (decision 0053).
//!   Followers' sessions are exempt.
//! - Unknown partitions stay in the session, as in Kafka, so the client is told when they are
//!   created.
//!
//! The caller supplies the time, and the random numbers for session ids.

mod last_fetch;
mod partitions;
mod queue;

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::task::{Poll, Waker};
use std::time::Duration;

use ottla_metadata::TopicId;
use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::holdings::{Hold, Holder, Kind, Size};

pub(crate) use last_fetch::{LastFetchCache, LastFetchCacheBudget};
pub use ottla_replica::grant::Grant;
pub(crate) use partitions::Offsets;
pub use partitions::{Partitions, Place, Viewpoint};
use queue::FetchQueue;

/// When the cache is full, a new fetch session may evict an existing session in three cases:
///
/// - The existing session has been idle for longer than this.
/// - The existing session is older than this and has fewer partitions. A consumer cannot evict a
///   follower's session in this way.
/// - The new session is a follower's and the existing one is a consumer's, whatever its age.
const EVICTABLE_AFTER: Duration = Duration::from_mins(2);

/// A consumer's session is closed after being idle this long. The consumer has probably exited
/// without closing it.
const CONSUMER_IDLE_TIMEOUT: Duration = Duration::from_mins(10);

/// The approximate memory of a session, without its partitions.
const SESSION_OVERHEAD_BYTES: usize = 1024;
/// The approximate memory of a partition in a session, without its topic's name.
const PARTITION_OVERHEAD_BYTES: usize = 320;
/// The memory limit of one session, enough for about 130 000 partitions. The limit is raised on a
/// broker with more replicas than that.
const SESSION_BYTES_MAX: usize = 40 << 20;
/// The memory limit of all sessions together. It is raised on a broker with many replicas.
const CACHE_BYTES_MAX: usize = 80 << 20;
/// The session cache's memory limit grows with the broker's number of replicas, so that this many
/// sessions fit even if each fetches them all.
const FULL_SIZE_SESSIONS_THAT_MUST_FIT: usize = 4;

/// The epoch of a full request that asks for a new session.
const INITIAL_EPOCH: i32 = 0;
/// The epoch of a full request that does not ask for a new session.
const FINAL_EPOCH: i32 = -1;

/// Identifies a topic in a fetch request: by id from version 13, and by name before that.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum TopicKey {
    Name(Arc<str>),
    Id(TopicId),
}

/// Identifies a partition in a fetch request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct PartitionKey {
    pub topic: TopicKey,
    pub partition: i32,
}

impl PartitionKey {
    /// The bytes that the topic's name occupies in this key. The name is counted once per
    /// partition, because each key may hold its own copy.
    fn topic_name_bytes(&self) -> usize {
        match &self.topic {
            TopicKey::Name(name) => name.len(),
            TopicKey::Id(_) => 0,
        }
    }
}

/// The fetch parameters of one partition, as on the wire. The value -1 means that a field was not
/// given.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PartitionAsk {
    pub fetch_offset: i64,
    pub max_bytes: i32,
    pub current_leader_epoch: i32,
    pub last_fetched_epoch: i32,
    pub log_start_offset: i64,
    /// The id of the follower's *stream*, or 0 without a stream. In a stream, each response
    /// continues where the previous response ended, so the follower can have several fetches in
    /// flight. A new id restarts reading at `fetch_offset`.
    pub stream_id: i32,
    /// The end of the records that the leader has sent under the current `stream_id`. The session
    /// tracks this; it is not a request field.
    pub sent: Option<Sent>,
}

/// The fetch offset and last fetched epoch that a follower will report once it has appended all the
/// records sent to it so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sent {
    pub(crate) end: i64,
    pub(crate) last_epoch: i32,
}

impl PartitionAsk {
    /// Returns these fetch parameters, advanced past the records that the leader has already sent
    /// to the follower. Use the result only to decide where to read. It is no acknowledgement,
    /// because the follower may not have received those records yet.
    pub(crate) fn advanced_past_sent_records(&self) -> Self {
        self.sent.map_or(*self, |sent| Self {
            fetch_offset: sent.end,
            last_fetched_epoch: sent.last_epoch,
            ..*self
        })
    }

    /// The offset at which the log is read for the next response. If a follower keeps several
    /// fetches in flight, this is the end of the records that were already sent. Otherwise it is
    /// `fetch_offset`.
    pub fn read_offset(&self) -> i64 {
        self.advanced_past_sent_records().fetch_offset
    }
}

/// The fields of a `Fetch` request that are needed to create or update a fetch session.
#[derive(Clone, Debug)]
pub struct SessionAsk {
    pub session_id: i32,
    pub session_epoch: i32,
    pub uses_topic_ids: bool,
    pub is_follower: bool,
    /// The client's principal, or `None` if no authorizer is configured.
    pub owner: Option<Arc<str>>,
    pub partitions: Vec<(PartitionKey, PartitionAsk)>,
    pub forgotten: Vec<PartitionKey>,
    /// A follower's limits on fetches in flight and on unacknowledged bytes. `None` for a client
    /// that sends one fetch at a time.
    pub grant: Option<Grant>,
}

impl SessionAsk {
    /// Whether the request names a session or asks for a new one. Other requests need not take the
    /// cache's lock.
    pub(crate) fn needs_session_cache(&self) -> bool {
        self.session_id != 0 || self.session_epoch != FINAL_EPOCH
    }
}

/// A summary of one partition's fetch result. The session uses the summary to decide whether an
/// incremental response includes the partition, and whether later fetches can skip the partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct PartitionAnswer {
    pub(crate) offsets: Offsets,
    pub(crate) has_records: bool,
    pub(crate) has_error: bool,
    /// Whether the result has a diverging epoch or a preferred read replica, which the response
    /// must include.
    pub(crate) must_be_named: bool,
    /// Whether the consumer or follower has reached the end of the records that it may read.
    pub(crate) is_at_end: bool,
    pub(crate) is_diverging: bool,
    /// The end offset and the last leader epoch of the returned records. Set for a follower that
    /// pipelines its fetches, because the next response to such a follower continues where this one
    /// ends.
    pub(crate) sent: Option<Sent>,
}

/// Why an incremental request is refused. The response then has no partitions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SessionError {
    #[error("no fetch session with this id")]
    IdNotFound,
    #[error("the request does not have the next epoch of its fetch session")]
    InvalidEpoch,
    #[error("the fetch session mixes topic names and topic ids")]
    TopicIdMode,
}

/// The partitions of one consumer or follower, and the queue of its pending fetches.
#[derive(Debug, Default)]
pub struct Session {
    /// The partitions that the session fetches.
    pub partitions: Partitions,
    queue: FetchQueue,
    is_closed: bool,
}

impl Session {
    /// Whether the session was closed or evicted. Its last fetch is still answered, but without
    /// waiting for records.
    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Whether the fetch at the front of the queue may wait for records.
    pub fn may_wait(&self) -> bool {
        !self.is_closed() && !self.queue.has_too_many_fetches()
    }

    /// Removes the answered fetch from the front of the session's queue, so that the next fetch can
    /// proceed. `bytes` is the size of the records in the response.
    pub fn end_turn(&mut self, bytes: u64) {
        self.queue.mark_oldest_fetch_answered(bytes);
    }
}

/// The handle through which one fetch accesses its session.
#[derive(Clone, Debug)]
pub struct Visit {
    session: Arc<Mutex<Session>>,
    number: u64,
}

impl Visit {
    /// Starts a full (non-incremental) fetch. Creates a new session for it, but does not add that
    /// session to the cache.
    pub fn first(ask: &SessionAsk) -> Self {
        Self::for_full_request(Arc::default(), ask).0
    }

    /// Starts a full (not incremental) fetch, which replaces the partitions of `session`. Also
    /// returns the estimated memory use of the new partitions, in bytes.
    fn for_full_request(session: Arc<Mutex<Session>>, ask: &SessionAsk) -> (Self, usize) {
        let mut locked = session.lock();
        locked.partitions.replace_all(&ask.partitions);
        let number = locked.queue.latest_fetch_number();
        let size = locked.partitions.memory_bytes();
        drop(locked);
        (Self { session, number }, size)
    }

    /// Locks the session. Returns `None` if this fetch has left the session's queue, for example
    /// because a later fetch superseded it.
    pub fn open(&self) -> Option<MutexGuard<'_, Session>> {
        Some(self.session.lock()).filter(|session| session.queue.contains(self.number))
    }

    /// Whether this fetch may read now: the session's earlier fetches are answered, and the
    /// follower's byte limit allows another response.
    pub(crate) fn may_read_now(&self) -> bool {
        self.session.lock().queue.may_read_now(self.number)
    }

    /// Waits for this fetch's turn in the session's queue. Resolves to `true` when the fetch may
    /// read, or to `false` if it must be refused.
    pub fn poll_turn(&self, waker: &Waker) -> Poll<bool> {
        let session = &mut *self.session.lock();
        session
            .queue
            .poll_may_read(self.number, session.is_closed, waker)
    }
}

/// Whether and how a `Fetch` request uses a fetch session.
#[derive(Debug)]
pub enum Admission {
    /// The fetch is served without a session, and the response has session id 0.
    Sessionless,
    /// The request lists all its partitions, and a session may be created from them.
    Full,
    /// The partitions come from the session that the request names.
    Incremental(Visit),
}

#[derive(Debug)]
struct CachedSession {
    session: Arc<Mutex<Session>>,
    next_epoch: i32,
    uses_topic_ids: bool,
    created: MonoMillis,
    last_used: MonoMillis,
    owner: Option<Arc<str>>,
    is_follower: bool,
    partition_count: usize,
    size: usize,
    /// The charge for the session's memory against `client.state.max.bytes`. `None` for a
    /// follower's session.
    hold: Option<Hold>,
}

impl CachedSession {
    fn charged_memory(&self) -> Size {
        Size::one((SESSION_OVERHEAD_BYTES + self.size) as u64)
    }

    fn update_memory_charge(&mut self) {
        let size = self.charged_memory();
        if let Some(hold) = &mut self.hold {
            hold.resize(size);
        }
    }
}

/// The limits on the number and memory of sessions.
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
    slots: BTreeMap<i32, CachedSession>,
    /// The estimated memory of the partitions of all cached sessions, in bytes.
    size: usize,
}

impl SessionCache {
    /// Creates a cache for at most `slot_count_max` sessions.
    pub fn new(slot_count_max: usize) -> Self {
        Self::with_limits(Limits {
            slot_count: slot_count_max,
            session_bytes: SESSION_BYTES_MAX,
            cache_bytes: CACHE_BYTES_MAX,
        })
    }

    fn with_limits(limits: Limits) -> Self {
        let slots = BTreeMap::new();
        let size = 0;
        Self {
            limits,
            slots,
            size,
        }
    }

    /// Raises the memory limits in proportion to the broker's `replica_count`, so that the
    /// followers' sessions fit. The limits never fall below their defaults.
    pub(crate) fn scale_memory_limits(&mut self, replica_count: usize) {
        let all = replica_count * PARTITION_OVERHEAD_BYTES;
        self.limits.session_bytes = SESSION_BYTES_MAX.max(all);
        self.limits.cache_bytes = CACHE_BYTES_MAX.max(all * FULL_SIZE_SESSIONS_THAT_MUST_FIT);
    }

    pub(crate) fn len(&self) -> usize {
        self.slots.len()
    }

    /// Decides whether the fetch request `ask` starts a session, continues one, or uses none. If it
    /// continues one, also updates that session's partitions and epoch.
    ///
    /// # Errors
    /// - The session is unknown, belongs to another principal, or would grow too large.
    /// - The request has the wrong session epoch, or switches between topic names and topic ids.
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
        let growth = partitions.bytes_needed_to_add(ask.partitions.iter().map(|(key, _)| key));
        let has_room = growth == 0
            || (slot.size + growth <= self.limits.session_bytes
                && self.size + growth <= self.limits.cache_bytes);
        if !has_room {
            drop(session);
            self.close(ask.session_id);
            return Err(SessionError::IdNotFound);
        }
        for (key, partition) in &ask.partitions {
            partitions.add_or_update(key, *partition);
        }
        for key in &ask.forgotten {
            partitions.forget(key);
        }
        // Remove duplicates from the list of partitions to read. A request can add to the list
        // without ever reading the partitions, for example if it is throttled, so the list could
        // otherwise keep growing.
        partitions.tidy_awake_list();
        partitions.wake_waiting_fetch();
        self.size = self.size - slot.size + partitions.memory_bytes();
        (slot.partition_count, slot.size) = (partitions.count(), partitions.memory_bytes());
        slot.update_memory_charge();
        (slot.next_epoch, slot.last_used) = (epoch_after(ask.session_epoch), now);
        let number = session.queue.enqueue(ask.grant);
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

    /// Creates a session from the partitions of a full request. Returns its id, or 0 if no session
    /// was created.
    ///
    /// `candidate` supplies session ids to try. It must return random numbers, so that clients
    /// cannot guess the ids of other sessions.
    ///
    /// The session's memory is charged to `holder`.
    pub fn create(
        &mut self,
        holder: Option<&Holder>,
        now: MonoMillis,
        ask: &SessionAsk,
        visit: &Visit,
        mut candidate: impl FnMut() -> u32,
    ) -> i32 {
        let session = visit.session.lock();
        let mut slot = CachedSession {
            session: visit.session.clone(),
            next_epoch: 1,
            uses_topic_ids: ask.uses_topic_ids,
            created: now,
            last_used: now,
            owner: ask.owner.clone(),
            is_follower: ask.is_follower,
            partition_count: session.partitions.count(),
            size: session.partitions.memory_bytes(),
            hold: None,
        };
        drop(session);
        if slot.partition_count == 0 || self.limits.slot_count == 0 {
            return 0;
        }
        let is_admitted =
            holder.is_none_or(|it| it.admit(Kind::Sessions, slot.charged_memory()).is_ok());
        if !is_admitted || !self.make_room(now, &slot) {
            return 0;
        }
        slot.hold = holder.map(|holder| holder.hold(Kind::Sessions, slot.charged_memory()));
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

    /// Closes the consumers' sessions that have been idle for longer than `CONSUMER_IDLE_TIMEOUT`.
    pub(crate) fn close_idle_consumer_sessions(&mut self, now: MonoMillis) {
        let is_expired = |slot: &CachedSession| {
            !slot.is_follower && now.since(slot.last_used) > CONSUMER_IDLE_TIMEOUT
        };
        let expired = self.slots.iter().filter(|(_, slot)| is_expired(slot));
        let expired: Vec<_> = expired.map(|(id, _)| *id).collect();
        for id in expired {
            self.close(id);
        }
    }

    /// Evicts sessions until `new` fits. Returns `false` if it cannot be made to fit.
    fn make_room(&mut self, now: MonoMillis, new: &CachedSession) -> bool {
        let size = new.size;
        let limits = self.limits;
        if size > limits.session_bytes || size > limits.cache_bytes {
            return false;
        }
        while self.slots.len() >= limits.slot_count || self.size + size > limits.cache_bytes {
            let Some(victim) = self.session_to_evict(now, new) else {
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
            session.queue.wake_all();
            session.partitions.wake_waiting_fetch();
        }
    }

    /// Chooses the session to evict for `new`, or returns `None` if no session may be evicted.
    fn session_to_evict(&self, now: MonoMillis, new: &CachedSession) -> Option<i32> {
        let idlest = self.slots.iter().min_by_key(|(_, slot)| slot.last_used);
        let idle = idlest.filter(|(_, slot)| now.since(slot.last_used) > EVICTABLE_AFTER);
        let value = |slot: &CachedSession| (slot.is_follower, slot.partition_count);
        let lesser = || {
            let evictable = self.slots.iter().filter(|(_, slot)| {
                let is_old = now.since(slot.created) > EVICTABLE_AFTER;
                let yields_to_follower = new.is_follower && !slot.is_follower;
                (is_old || yields_to_follower) && value(slot) < value(new)
            });
            evictable.min_by_key(|(_, slot)| value(slot))
        };
        idle.or_else(lesser).map(|(id, _)| *id)
    }
}

/// The next session epoch. It wraps around to 1, because 0 and -1 mark full requests.
fn epoch_after(epoch: i32) -> i32 {
    epoch.checked_add(1).unwrap_or(1)
}

#[cfg(test)]
mod tests;
