//! Tracks which of a reader's partitions a fetch has to read. A *reader* is a consumer or a
//! follower.
//!
//! A fetch reads the *awake* partitions and skips the *resting* ones. A partition may rest only if
//! reading it again would give the same result, which requires two things:
//!
//! - The reader has all records that it may read, and there is no error to report.
//! - The session has watched the replica for changes since before the last fetch began, and has
//!   seen no change. With an unchanged replica, processing a follower's fetch offset again would
//!   have no effect either.
//!
//! A partition wakes when its replica changes, when the reader changes its fetch parameters, or
//! when the [`Viewpoint`] changes. A change of the partition's metadata counts as a change of the
//! replica.
//!
//! Only a response puts a partition to rest, so no change is lost if a fetch is dropped or
//! superseded.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::task::{Poll, Waker};

use ottla_metadata::ImageVersion;
use ottla_replica::news::News;
use ottla_replica::view::{Change, Subscriber};
use ottla_replica::{Replica, Watching};
use ottla_security::groups::Groups;

use super::{PARTITION_OVERHEAD_BYTES, PartitionAnswer, PartitionAsk, PartitionKey};
use crate::handler::records::fetch::Follower;

/// A fetch session queues at most this many change notifications, plus
/// `CHANGE_QUEUE_CAPACITY_PER_PARTITION` for each partition. If the queue overflows, the replicas
/// stop notifying the session, until its next fetch subscribes to them again. This limits the cost
/// of a client that has stopped fetching.
const CHANGE_QUEUE_BASE_CAPACITY: usize = 256;
const CHANGE_QUEUE_CAPACITY_PER_PARTITION: usize = 16;

/// What a partition's fetch result depends on besides the replica, such as who is fetching and at
/// which isolation level. If any of this changes, all partitions of the session are read again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct Viewpoint {
    /// A metadata version that changes whenever the brokers' registrations or the ACLs change.
    pub rules: ImageVersion,
    /// The follower that sends the fetch. `None` unless the client is a follower and is authorized
    /// to replicate.
    pub follower: Option<Follower>,
    /// Whether the client claims to be a follower without being authorized.
    pub is_refused: bool,
    /// Whether the client is a `read_committed` consumer.
    pub is_read_committed: bool,
    /// Whether the client is a consumer that may fetch from a follower.
    pub reads_anywhere: bool,
    /// Whether the controller has recently confirmed this broker's metadata, so that its followers
    /// know whether they are in sync. Set only with `reads_anywhere`.
    pub is_metadata_current: bool,
    /// The consumer's rack, or an empty string.
    pub rack: String,
    /// The listener and the client's address. They can change, because a session may continue over
    /// another connection.
    pub origin: Option<(Arc<str>, IpAddr)>,
    /// The client's groups, which each of its logins can change.
    pub groups: Groups,
}

/// A partition's index in `Partitions`. It stays the same until the partition is removed from the
/// session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Place(usize);

/// The offsets of a partition in a fetch response, as on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Offsets {
    /// The high watermark, or -1.
    pub high_watermark: i64,
    /// The last stable offset, or -1.
    pub last_stable_offset: i64,
    /// The log start offset, or -1.
    pub log_start_offset: i64,
}

impl Offsets {
    pub(crate) const NONE: Self = Self {
        high_watermark: -1,
        last_stable_offset: -1,
        log_start_offset: -1,
    };
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ReadState {
    /// Fetches skip the partition until it changes.
    Resting,
    /// The current fetch reads the partition. If the client is caught up and gets no records or
    /// error, later fetches may skip the partition.
    Awake,
    /// The partition has changed since the current fetch began, so the next fetch must read it
    /// again.
    Changed,
    /// Fetches skip the partition, because a follower that pipelines its fetches has got an error
    /// or a diverging epoch for it. Without this state, each of the follower's queued fetches would
    /// return at once with the same result. The state ends when the follower sends a new
    /// `stream_id` or a full fetch request.
    Suspended,
}

#[derive(Debug)]
struct PartitionEntry {
    key: PartitionKey,
    ask: PartitionAsk,
    last_sent: Offsets,
    /// The partition's position in the serving order. Lower values are served first.
    turn: u64,
    state: ReadState,
    /// The partition that followed this one in the last full request. The next request probably has
    /// the same order, so trying this partition first saves most hash lookups.
    successor: Place,
    watched: Option<(Arc<Replica>, Watching)>,
}

impl PartitionEntry {
    /// If fetches are skipping the partition after an error or a diverging epoch (`Suspended`),
    /// lets them read it again once it changes. Returns whether the partition was suspended.
    fn resume_if_suspended(&mut self) -> bool {
        let was_suspended = self.state == ReadState::Suspended;
        if was_suspended {
            self.state = ReadState::Resting;
        }
        was_suspended
    }
}

/// The partitions that one consumer or follower fetches, with the state that lets a fetch skip
/// unchanged partitions.
#[derive(Debug)]
pub struct Partitions {
    entries: Vec<Option<PartitionEntry>>,
    places: HashMap<PartitionKey, Place>,
    free: Vec<Place>,
    /// The partitions that a fetch must read. Until it is pruned, the list may also contain
    /// duplicates, and idle or removed partitions.
    awake: Vec<Place>,
    /// The partitions of the last full request, in its order.
    last_full_request: Vec<Place>,
    next_turn: u64,
    started_fetch_count: u64,
    topic_name_bytes: usize,
    news: Arc<News<Place>>,
    viewpoint: Viewpoint,
}

impl Default for Partitions {
    fn default() -> Self {
        Self {
            entries: Vec::new(),
            places: HashMap::new(),
            free: Vec::new(),
            awake: Vec::new(),
            last_full_request: Vec::new(),
            next_turn: 0,
            started_fetch_count: 0,
            topic_name_bytes: 0,
            news: Arc::new(News::new(CHANGE_QUEUE_BASE_CAPACITY)),
            viewpoint: Viewpoint::default(),
        }
    }
}

impl Partitions {
    /// The number of partitions, including the idle ones that fetches skip.
    pub(crate) fn count(&self) -> usize {
        self.places.len()
    }

    /// The approximate memory use of the partitions, in bytes, including the empty slots that
    /// removed partitions have left.
    pub(crate) fn memory_bytes(&self) -> usize {
        self.entries.len() * PARTITION_OVERHEAD_BYTES + self.topic_name_bytes
    }

    /// How many bytes of memory adding `keys` would take. Keys that are already present take none.
    pub(super) fn bytes_needed_to_add<'k>(
        &self,
        keys: impl Iterator<Item = &'k PartitionKey>,
    ) -> usize {
        let new = keys.filter(|key| !self.places.contains_key(*key));
        let (count, names) = new.fold((0_usize, 0), |(count, names), key| {
            (count + 1, names + key.topic_name_bytes())
        });
        count.saturating_sub(self.free.len()) * PARTITION_OVERHEAD_BYTES + names
    }

    /// Adds or updates a partition from an incremental request. The response will include the
    /// partition even if nothing has changed, because the client may have discarded the previous
    /// result.
    ///
    /// That does not apply to a follower that pipelines its fetches and sends the same `stream_id`
    /// as before. Its request merely acknowledges the records that it has received.
    pub(super) fn add_or_update(&mut self, key: &PartitionKey, ask: PartitionAsk) {
        let place = self.find_or_add_partition(key, ask);
        if let Some(entry) = self.entry(place) {
            let before = std::mem::replace(&mut entry.ask, ask);
            if ask.stream_id != 0 && ask.stream_id == before.stream_id {
                entry.ask.sent = before.sent.filter(|sent| sent.end > ask.fetch_offset);
            } else {
                entry.last_sent = Offsets::NONE;
                entry.resume_if_suspended();
            }
        }
        self.mark_changed(place);
    }

    pub(super) fn forget(&mut self, key: &PartitionKey) {
        if let Some(place) = self.places.remove(key)
            && let Some(entry) = self.entries.get_mut(place.0)
        {
            *entry = None;
            self.topic_name_bytes -= key.topic_name_bytes();
            self.free.push(place);
        }
    }

    /// Replaces the session's partitions with those of a full fetch request. If fetches have been
    /// skipping a partition because it is idle, they keep skipping it, unless the request changes
    /// its fetch parameters.
    pub(super) fn replace_all(&mut self, asks: &[(PartitionKey, PartitionAsk)]) {
        let first_turn = self.next_turn;
        self.last_full_request.clear();
        let mut previous = Place::default();
        for (key, ask) in asks {
            let guess = self.entry(previous).map(|entry| entry.successor);
            let guess = guess.filter(|guess| self.entry(*guess).is_some_and(|it| it.key == *key));
            let count = self.count();
            let place = guess.unwrap_or_else(|| self.find_or_add_partition(key, *ask));
            let is_new = self.count() > count;
            if let Some(entry) = self.entry(previous).filter(|_| guess.is_none()) {
                entry.successor = place;
            }
            previous = place;
            let turn = self.next_turn;
            self.next_turn += 1;
            let Some(entry) = self.entry(place) else {
                continue;
            };
            let was_suspended = entry.resume_if_suspended();
            let is_other = std::mem::replace(&mut entry.ask, *ask) != *ask || was_suspended;
            // As in Kafka, if the request lists a partition twice, the first entry decides its
            // place in the order, and the last entry decides its fetch parameters.
            if is_new || entry.turn < first_turn {
                entry.turn = turn;
                self.last_full_request.push(place);
            }
            if is_new || is_other {
                self.mark_changed(place);
            }
        }
        if self.last_full_request.len() < self.count() {
            let entries = self.entries.iter().flatten();
            let unnamed = entries.filter(|entry| entry.turn < first_turn);
            let unnamed: Vec<_> = unnamed.map(|entry| entry.key.clone()).collect();
            for key in &unnamed {
                self.forget(key);
            }
        }
    }

    /// Returns a partition's index in `entries`, after adding the partition if it is new.
    fn find_or_add_partition(&mut self, key: &PartitionKey, ask: PartitionAsk) -> Place {
        if let Some(place) = self.places.get(key) {
            return *place;
        }
        let place = self.free.pop().unwrap_or_else(|| {
            self.entries.push(None);
            Place(self.entries.len() - 1)
        });
        if let Some(entry) = self.entries.get_mut(place.0) {
            *entry = Some(PartitionEntry {
                key: key.clone(),
                ask,
                last_sent: Offsets::NONE,
                turn: self.next_turn,
                state: ReadState::Resting,
                successor: place,
                watched: None,
            });
        }
        self.next_turn += 1;
        self.topic_name_bytes += key.topic_name_bytes();
        self.places.insert(key.clone(), place);
        place
    }

    /// Begins a fetch by collecting the replicas' change notifications. Load the metadata for
    /// [`Partitions::find`] after this call, so that the metadata are at least as new as the
    /// notifications.
    pub fn begin(&mut self) {
        // Wake an earlier fetch that is still waiting, because it would miss the changes that this
        // fetch collects.
        self.wake_waiting_fetch();
        self.started_fetch_count += 1;
        self.gather();
        for place in &self.awake {
            if let Some(Some(entry)) = self.entries.get_mut(place.0)
                && entry.state == ReadState::Changed
            {
                entry.state = ReadState::Awake;
            }
        }
    }

    /// How many fetches have begun on these partitions. Once another fetch begins, what `find`
    /// returned to an earlier fetch is out of date.
    pub(crate) fn started_fetch_count(&self) -> u64 {
        self.started_fetch_count
    }

    /// Takes the queued change notifications from the replicas, and marks those partitions to be
    /// read by the fetch. Returns `true` if there may now be more partitions to read. The caller
    /// must then call [`Partitions::find`] again.
    pub fn gather(&mut self) -> bool {
        let before = self.awake.len();
        let Ok(changed) = self.news.take(self.change_queue_capacity()) else {
            self.reset_replica_watches();
            return true;
        };
        for place in changed {
            self.mark_changed(place);
        }
        self.awake.len() > before
    }

    /// Calls the closure `find` for each partition that the fetch must read, in the order in which
    /// they are served, and returns the results.
    ///
    /// Also subscribes the session to the changes of each partition's replica, which the closure
    /// `replica` extracts from the result. The caller must read the replicas' state only after this
    /// call. Otherwise it could miss a change that happens before the subscription.
    pub fn find<T>(
        &mut self,
        viewpoint: &Viewpoint,
        mut find: impl FnMut(Place, &PartitionKey, &PartitionAsk) -> T,
        replica: impl Fn(&T) -> Option<&Arc<Replica>>,
    ) -> Vec<T> {
        self.set_viewpoint(viewpoint);
        self.tidy_awake_list();
        let weigh = if viewpoint.follower.is_some() {
            Change::for_followers
        } else {
            Change::for_consumers
        };
        let mut found = Vec::with_capacity(self.awake.len());
        for place in &self.awake {
            let Some(Some(entry)) = self.entries.get_mut(place.0) else {
                continue;
            };
            let target = find(*place, &entry.key, &entry.ask);
            let now = replica(&target);
            let before = entry.watched.as_ref();
            if now.map(Arc::as_ptr) != before.map(|(before, _)| Arc::as_ptr(before)) {
                // The session starts watching this replica only now, so it may have missed a change
                // since the caller loaded the metadata. To be safe, make the next fetch read the
                // partition too.
                entry.state = ReadState::Changed;
                entry.watched = now.map(|replica| {
                    let subscriber = Subscriber::new(self.news.clone(), *place, weigh);
                    (replica.clone(), replica.watch(subscriber))
                });
            }
            found.push(target);
        }
        found
    }

    /// Returns `Ready` once the partitions have `bytes` of new readable records, or have changed in
    /// another way that needs a response. Only changes since the last call of `gather` are
    /// considered.
    pub fn poll_news(&self, bytes: u64, waker: &Waker) -> Poll<()> {
        self.news.poll_weight(bytes.max(1), waker)
    }

    pub(super) fn wake_waiting_fetch(&self) {
        self.news.interrupt();
    }

    /// Records the result that the client gets for a partition. Returns whether an incremental
    /// response must include the partition.
    pub fn learn(&mut self, place: Place, answer: &PartitionAnswer) -> bool {
        let turn = self.next_turn;
        self.next_turn += 1;
        let Some(entry) = self.entry(place) else {
            return answer.has_records;
        };
        let before = std::mem::replace(&mut entry.last_sent, answer.offsets);
        let has_moved = before.high_watermark != answer.offsets.high_watermark
            || before.log_start_offset != answer.offsets.log_start_offset;
        if answer.has_error {
            // Forget which offsets were last sent. Once the error clears, the next response then
            // includes the partition, even if its high watermark and log start offset have not
            // changed.
            entry.last_sent = Offsets::NONE;
        }
        if answer.has_records {
            entry.turn = turn;
        }
        entry.ask.sent = answer.sent.or(entry.ask.sent);
        if entry.ask.stream_id != 0 && (answer.has_error || answer.is_diverging) {
            entry.state = ReadState::Suspended;
        }
        let has_more_to_tell = answer.has_records || answer.has_error || answer.must_be_named;
        if answer.is_at_end && !has_more_to_tell && entry.state == ReadState::Awake {
            entry.state = ReadState::Resting;
        }
        has_more_to_tell || has_moved
    }

    /// The partitions of the last full request, in the request's order, each with the offsets last
    /// sent to the client.
    pub(crate) fn partitions_of_last_full_request(
        &self,
    ) -> impl Iterator<Item = (Place, &PartitionKey, Offsets)> {
        self.last_full_request.iter().filter_map(|place| {
            let entry = self.entries.get(place.0)?.as_ref()?;
            Some((*place, &entry.key, entry.last_sent))
        })
    }

    fn entry(&mut self, place: Place) -> Option<&mut PartitionEntry> {
        self.entries.get_mut(place.0)?.as_mut()
    }

    fn mark_changed(&mut self, place: Place) {
        let Some(entry) = self
            .entry(place)
            .filter(|it| it.state != ReadState::Suspended)
        else {
            return;
        };
        if std::mem::replace(&mut entry.state, ReadState::Changed) == ReadState::Resting {
            self.awake.push(place);
        }
    }

    fn mark_all_changed(&mut self) {
        (0..self.entries.len()).for_each(|at| self.mark_changed(Place(at)));
    }

    fn reset_replica_watches(&mut self) {
        self.news = Arc::new(News::new(self.change_queue_capacity()));
        for entry in self.entries.iter_mut().flatten() {
            entry.watched = None;
        }
        self.mark_all_changed();
    }

    fn change_queue_capacity(&self) -> usize {
        CHANGE_QUEUE_BASE_CAPACITY + CHANGE_QUEUE_CAPACITY_PER_PARTITION * self.count()
    }

    /// If the viewpoint differs from the previous one, invalidates what earlier fetches have read.
    fn set_viewpoint(&mut self, viewpoint: &Viewpoint) {
        if self.viewpoint == *viewpoint {
            return;
        }
        // Followers and consumers watch the replicas for different kinds of changes. So if the
        // client has switched between these roles, the watches must be set up again. Otherwise it
        // is enough to read every partition again.
        if self.viewpoint.follower.is_some() == viewpoint.follower.is_some() {
            self.mark_all_changed();
        } else {
            self.reset_replica_watches();
        }
        self.viewpoint = viewpoint.clone();
    }

    /// Cleans up `awake`, the list of partitions that a fetch must read. Removes duplicates and
    /// partitions that no longer need to be read, and sorts the rest into the order in which they
    /// are served.
    pub(super) fn tidy_awake_list(&mut self) {
        let entries = &self.entries;
        let turn = |place: &Place| {
            let entry = entries.get(place.0)?.as_ref()?;
            matches!(entry.state, ReadState::Awake | ReadState::Changed).then_some(entry.turn)
        };
        self.awake.retain(|place| turn(place).is_some());
        self.awake.sort_unstable_by_key(turn);
        self.awake.dedup();
    }
}

#[cfg(test)]
mod tests;
