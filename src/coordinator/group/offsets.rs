//! The offsets of one group.
//!
//! An offset is *in flight* from the time it is written until its record is committed in the log. A
//! transactional offset is then *pending* until the transaction's marker is committed.
//!
//! - Invariant C2: fetches return only offsets whose records are committed in the log.
//! - Invariant C3: a pending offset takes effect only if its transaction commits. If two offsets
//!   for a partition both take effect, the later record in the log wins, as it does in compaction.
//! - An offset is removed with its group or its topic, by an operator, or when it expires
//!   (KIP-211).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;
use std::sync::Arc;

use ottla_storage::ProducerId;
use ottla_storage::time::WallMillis;

use super::kept::{TopicIdHint, TopicResolver};
use super::record::{Fact, OffsetValue};
use super::request::{CommittedOffset, FetchedOffset, TopicPartition};
use super::{heap, kept};

/// When the retention period of a group's offsets starts (KIP-211). The offsets of subscribed
/// topics never expire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expiry {
    /// The offsets do not expire in the group's current state.
    Never,
    /// The period starts when the offset is committed.
    SinceCommit,
    /// An offset's retention period starts when the group became empty or when the offset was
    /// committed, whichever is later. The value is the time at which the group became empty. `None`
    /// stands for the timestamp of the group's last membership record.
    SinceEmpty(Option<WallMillis>),
}

/// An offset's record that the high watermark of the `__consumer_offsets` partition has not passed
/// yet.
#[derive(Clone, Debug)]
pub(super) enum InFlightRecord {
    Plain(Option<OffsetValue>),
    InTransaction(TopicIdHint),
}

/// A committed offset with its key.
#[derive(Clone, Copy, Debug)]
pub(super) struct CommittedOffsetEntry<'a> {
    pub(super) topic: &'a Arc<str>,
    pub(super) partition: i32,
    pub(super) value: &'a OffsetValue,
}

impl CommittedOffsetEntry<'_> {
    pub(super) fn key(&self) -> TopicPartition {
        TopicPartition {
            topic: self.topic.clone(),
            partition: self.partition,
        }
    }

    pub(super) const fn topic_hint(&self) -> TopicIdHint {
        TopicIdHint::of(self.value)
    }

    /// Whether both offsets are stored under the same topic name and have the same `TopicIdHint`.
    /// If so, they were committed for the same topic, and one lookup of that topic serves both.
    pub(super) fn has_same_topic(&self, other: &Self) -> bool {
        Arc::ptr_eq(self.topic, other.topic) && self.topic_hint() == other.topic_hint()
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Offsets {
    committed: BTreeMap<Arc<str>, BTreeMap<i32, OffsetValue>>,
    /// Each partition's offset records that are written but not committed in the log yet, in log
    /// order.
    in_flight: BTreeMap<TopicPartition, VecDeque<InFlightRecord>>,
    /// The offsets that were committed in still-open transactions, in log order. A value is `None`
    /// if a later commit has superseded it.
    pending: BTreeMap<TopicPartition, Vec<(ProducerId, Option<OffsetValue>)>>,
    /// The number of values in `committed`. `heap_bytes` is their estimated memory use.
    count: usize,
    heap_bytes: usize,
    last_commit: Option<WallMillis>,
}

impl Offsets {
    pub(super) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.in_flight_or_pending_keys().next().is_none()
    }

    /// The number of committed offsets.
    pub(super) const fn committed_count(&self) -> usize {
        self.count
    }

    /// The estimated memory use of the committed and the pending offsets.
    pub(super) fn heap_bytes(&self) -> usize {
        let topics = heap::TOPIC_OVERHEAD_BYTES * self.committed.len();
        let pending = heap::OFFSET_BYTES * self.pending.len();
        self.heap_bytes + topics + pending
    }

    /// The latest commit time of any offset that was stored here, even if that offset has been
    /// deleted.
    pub(super) fn last_commit_time(&self) -> Option<WallMillis> {
        self.last_commit
    }

    /// Whether any offset record is written but not committed in the log yet.
    pub(super) fn has_in_flight_records(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Whether an offset record for this topic is written but not committed in the log yet.
    pub(super) fn has_in_flight_for_topic(&self, topic: &str) -> bool {
        self.in_flight.keys().any(|of| &*of.topic == topic)
    }

    /// Starts tracking a record that is written but not committed in the log yet.
    pub(super) fn add_in_flight(&mut self, of: &TopicPartition, written: InFlightRecord) {
        let records = self.in_flight.entry(of.clone()).or_default();
        records.push_back(written);
    }

    /// Stops tracking an in-flight record, because the log has committed or refused it.
    pub(super) fn remove_in_flight(&mut self, of: &TopicPartition, is_in_transaction: bool) {
        if let Some(records) = self.in_flight.get_mut(of) {
            let is_it = |it: &InFlightRecord| {
                matches!(it, InFlightRecord::InTransaction(_)) == is_in_transaction
            };
            records.remove(records.iter().position(is_it).unwrap_or(0));
            if records.is_empty() {
                self.in_flight.remove(of);
            }
        }
    }

    /// The partitions that have an offset record that is not committed in the log yet (in flight),
    /// or an offset in an open transaction (pending).
    fn in_flight_or_pending_keys(&self) -> impl Iterator<Item = &TopicPartition> {
        self.in_flight.keys().chain(self.pending.keys())
    }

    pub(super) fn is_in_flight_or_pending(&self, of: &TopicPartition) -> bool {
        self.in_flight.contains_key(of) || self.pending.contains_key(of)
    }

    /// Looks at the offsets that transactions have written for `of` and that may still take effect,
    /// and returns which topic each belongs to. The name in `of` does not settle that, because a
    /// topic can be deleted and its name reused.
    fn topics_of_open_transactions(&self, of: &TopicPartition) -> Vec<TopicIdHint> {
        let pending = self.pending.get(of).into_iter().flatten();
        let pending = pending.filter_map(|(_, value)| value.as_ref());
        let mut origins: Vec<_> = pending.map(TopicIdHint::of).collect();
        for written in self.in_flight.get(of).into_iter().flatten() {
            match written {
                InFlightRecord::InTransaction(origin) => origins.push(*origin),
                InFlightRecord::Plain(_) => origins.clear(),
            }
        }
        origins
    }

    /// The offset that the group will have for the partition once all records written so far are
    /// committed in the log. Offsets that are still being written in a transaction are ignored.
    fn latest_written_value(&self, of: &TopicPartition) -> Option<&OffsetValue> {
        let records = self.in_flight.get(of).into_iter().flatten();
        let last = records.rev().find_map(|written| match written {
            InFlightRecord::Plain(value) => Some(value.as_ref()),
            InFlightRecord::InTransaction(_) => None,
        });
        last.unwrap_or_else(|| self.find(of))
    }

    /// Returns the records that move the committed offset with the key `of` to its correct key,
    /// after its topic was deleted or restored: a copy under the new key, and a tombstone for the
    /// old key. If the topic is permanently deleted, no copy is made.
    ///
    /// The tombstone would also drop an open transaction's offset under the old key. If such an
    /// offset is still needed, the tombstone is left out, and a later call returns it.
    pub(super) fn records_to_move_offset(
        &self,
        resolver: TopicResolver<'_>,
        of: &TopicPartition,
    ) -> Vec<Fact> {
        let open = self.topics_of_open_transactions(of);
        let is_needed = open.iter().any(|it| {
            resolver
                .correct_topic_name_for_key(&of.topic, *it)
                .is_some()
        });
        let removal = (!is_needed).then(|| Fact::Offset(of.clone(), None));
        let Some(value) = self.latest_written_value(of) else {
            return removal.filter(|_| !open.is_empty()).into_iter().collect();
        };
        let Some(topic) = resolver.correct_topic_name_for_key(&of.topic, TopicIdHint::of(value))
        else {
            return removal.into_iter().collect();
        };
        if topic == of.topic {
            return Vec::new();
        }
        let to = TopicPartition { topic, ..*of };
        let copy = self.record_to_copy_offset(resolver, of, &to);
        let rescue = copy
            .as_ref()
            .and_then(|_| self.record_to_preserve_offset(resolver, &to));
        [rescue, copy, removal].into_iter().flatten().collect()
    }

    /// Whether `of` has an open transaction, and also an offset that no longer belongs under that
    /// topic name, for example because the topic was deleted. Such an offset must be moved or
    /// removed once the transaction has ended.
    pub(super) fn must_move_offset_after_txn_ends(
        &self,
        resolver: TopicResolver<'_>,
        of: &TopicPartition,
    ) -> bool {
        let open = self.topics_of_open_transactions(of);
        let stored = self.latest_written_value(of).map(TopicIdHint::of);
        let is_misplaced = |it: &TopicIdHint| {
            resolver.correct_topic_name_for_key(&of.topic, *it).as_ref() != Some(&of.topic)
        };
        !open.is_empty() && open.iter().chain(&stored).any(is_misplaced)
    }

    /// Returns the record that copies the offset under `from` to the key `to`. Returns `None` in
    /// these cases:
    ///
    /// - There is nothing to copy.
    /// - `to` already holds the same value.
    /// - `to` holds an offset of the same topic that takes precedence (see `duplicate_priority`).
    fn record_to_copy_offset(
        &self,
        resolver: TopicResolver<'_>,
        from: &TopicPartition,
        to: &TopicPartition,
    ) -> Option<Fact> {
        let found = self.latest_written_value(from)?;
        let value = OffsetValue {
            topic: resolver.topic_id(&from.topic, TopicIdHint::of(found)),
            ..found.clone()
        };
        let home = resolver.correct_topic_name_for_key(&from.topic, TopicIdHint::of(found))?;
        let is_superseded = self.latest_written_value(to).is_some_and(|there| {
            let is_of_same_topic = resolver
                .correct_topic_name_for_key(&to.topic, TopicIdHint::of(there))
                .as_ref()
                == Some(&home);
            let wins = duplicate_priority(&to.topic, &home, there)
                > duplicate_priority(&from.topic, &home, found);
            *there == value || (is_of_same_topic && wins)
        });
        (!is_superseded).then(|| Fact::Offset(to.clone(), Some(value)))
    }

    /// Called before the offset under the key `of` is overwritten. That offset may belong to
    /// another topic that used to have this name. If it does, and is still needed, returns a record
    /// that copies it to that topic's `deleted_topic_placeholder`.
    ///
    /// Copying it to that topic's real name would not be safe, because two restored topics may have
    /// swapped names.
    fn record_to_preserve_offset(
        &self,
        resolver: TopicResolver<'_>,
        of: &TopicPartition,
    ) -> Option<Fact> {
        let id = resolver.topic_id(&of.topic, TopicIdHint::of(self.latest_written_value(of)?))?;
        if kept::topic_name_for_offset_keys(resolver.image, id)? == of.topic {
            return None;
        }
        let topic = kept::deleted_topic_placeholder(id);
        self.record_to_copy_offset(resolver, of, &TopicPartition { topic, ..*of })
    }

    /// Stores an offset that is pending until its transaction ends. Called once the offset's record
    /// has been replicated.
    pub(super) fn set_pending_txn_offset(
        &mut self,
        of: TopicPartition,
        producer: ProducerId,
        value: OffsetValue,
    ) {
        let pending = self.pending.entry(of).or_default();
        pending.retain(|(other, _)| *other != producer);
        pending.push((producer, Some(value)));
    }

    /// Applies the pending offsets of the producer's transaction if `is_commit` is true, and
    /// otherwise discards them. Call this once the transaction's marker is itself committed in the
    /// log.
    pub(super) fn end_transaction(&mut self, producer: ProducerId, is_commit: bool) {
        let mut counting = Vec::new();
        self.pending.retain(|of, pending| {
            if let Some(at) = pending.iter().position(|(other, _)| *other == producer)
                && let (_, Some(value)) = pending.remove(at)
                && is_commit
            {
                pending
                    .iter_mut()
                    .take(at)
                    .for_each(|(_, earlier)| *earlier = None);
                counting.push((of.clone(), value));
            }
            !pending.is_empty()
        });
        for (of, value) in counting {
            self.store_committed(&of, Some(value));
        }
    }

    /// Applies an offset commit, or a tombstone if `value` is `None`, that was written outside a
    /// transaction and is committed in the log. It supersedes any offsets that still-open
    /// transactions wrote earlier for the same partition.
    pub(super) fn apply_non_transactional_record(
        &mut self,
        of: &TopicPartition,
        value: Option<OffsetValue>,
    ) {
        if value.is_none() {
            self.pending.remove(of);
        }
        for (_, earlier) in self.pending.get_mut(of).into_iter().flatten() {
            *earlier = None;
        }
        self.store_committed(of, value);
    }

    fn store_committed(&mut self, of: &TopicPartition, value: Option<OffsetValue>) {
        let old_bytes = self.find(of).map(heap::offset_bytes);
        self.count -= usize::from(old_bytes.is_some());
        self.heap_bytes -= old_bytes.unwrap_or(0);
        if let Some(value) = value {
            self.count += 1;
            self.heap_bytes += heap::offset_bytes(&value);
            self.last_commit = self.last_commit.max(Some(value.committed_at));
            let topic = self.committed.entry(of.topic.clone()).or_default();
            topic.insert(of.partition, value);
        } else if let Some(topic) = self.committed.get_mut(&of.topic) {
            topic.remove(&of.partition);
            if topic.is_empty() {
                self.committed.remove(&of.topic);
            }
        }
    }

    /// Returns the committed offsets that clients see for the partitions in `of`, or for all
    /// partitions if `of` is `None`. With `require_stable`, a partition is marked as unstable if an
    /// open transaction has written an offset for it.
    pub(super) fn fetch(
        &self,
        resolver: TopicResolver<'_>,
        of: Option<&[TopicPartition]>,
        require_stable: bool,
    ) -> Vec<FetchedOffset> {
        let told = |value: &OffsetValue| CommittedOffset {
            offset: value.offset,
            leader_epoch: value.leader_epoch,
            metadata: value.metadata.clone(),
        };
        let fetched = |of: TopicPartition, value: Option<&OffsetValue>| FetchedOffset {
            committed: value.map(told),
            is_unstable: require_stable && self.pending.contains_key(&of),
            of,
        };
        match of {
            Some(of) => of
                .iter()
                .map(|of| fetched(of.clone(), self.visible_offset(resolver, of)))
                .collect(),
            None => self
                .visible_offsets(resolver)
                .map(|(of, value)| fetched(of, Some(value)))
                .collect(),
        }
    }

    /// The committed offset that clients see for the partition. For a restored topic, this also
    /// searches the topic's former names, because [`Self::records_to_move_offset`] may not have
    /// moved the offset yet.
    pub(super) fn visible_offset(
        &self,
        resolver: TopicResolver<'_>,
        of: &TopicPartition,
    ) -> Option<&OffsetValue> {
        if kept::is_deleted_topic_placeholder(&of.topic) {
            return None;
        }
        let former_names = resolver.former_names(&of.topic);
        let found = former_names.iter().chain([&of.topic]).filter_map(|name| {
            let value = self.committed.get(name)?.get(&of.partition)?;
            let belongs =
                resolver.correct_topic_name_for_key(name, TopicIdHint::of(value))? == of.topic;
            belongs.then(|| (duplicate_priority(name, &of.topic, value), value))
        });
        found.max_by_key(|it| it.0).map(|it| it.1)
    }

    /// Every committed offset that clients see, in the order of their partitions.
    pub(super) fn visible_offsets(
        &self,
        resolver: TopicResolver<'_>,
    ) -> std::vec::IntoIter<(TopicPartition, &OffsetValue)> {
        let stored: Vec<_> = self.committed_entries_after_key(None).collect();
        let mut all = Vec::with_capacity(stored.len());
        for run in stored.chunk_by(CommittedOffsetEntry::has_same_topic) {
            let home = run
                .first()
                .and_then(|it| resolver.correct_topic_name_for_key(it.topic, it.topic_hint()));
            let Some(home) = home.filter(|it| !kept::is_deleted_topic_placeholder(it)) else {
                continue;
            };
            for entry in run {
                let of = TopicPartition {
                    topic: home.clone(),
                    partition: entry.partition,
                };
                all.push((
                    of,
                    duplicate_priority(entry.topic, &home, entry.value),
                    entry.value,
                ));
            }
        }
        all.sort_by(|(a, a_rank, _), (b, b_rank, _)| a.cmp(b).then(b_rank.cmp(a_rank)));
        all.dedup_by(|(a, ..), (b, ..)| a == b);
        let shown: Vec<_> = all.into_iter().map(|(of, _, value)| (of, value)).collect();
        shown.into_iter()
    }

    pub(super) fn find(&self, of: &TopicPartition) -> Option<&OffsetValue> {
        self.committed.get(&of.topic)?.get(&of.partition)
    }

    /// Iterates in key order over the committed offsets whose key is greater than `key`, or over
    /// all committed offsets if `key` is `None`.
    pub(super) fn committed_entries_after_key(
        &self,
        key: Option<&TopicPartition>,
    ) -> impl Iterator<Item = CommittedOffsetEntry<'_>> {
        let first = key.map_or(Bound::Unbounded, |it| Bound::Included(&*it.topic));
        let topics = self.committed.range::<str, _>((first, Bound::Unbounded));
        topics.flat_map(move |(name, partitions)| {
            let passed = key.filter(|it| it.topic == *name);
            let first = passed.map_or(Bound::Unbounded, |it| Bound::Excluded(it.partition));
            let rest = partitions.range((first, Bound::Unbounded));
            rest.map(move |(partition, value)| CommittedOffsetEntry {
                topic: name,
                partition: *partition,
                value,
            })
        })
    }

    /// The keys whose offsets are still being replicated (in flight) or are in an open transaction
    /// (pending). Returns only the keys from `after` (exclusive) to `last` (inclusive), where
    /// `None` means unbounded.
    pub(super) fn in_flight_or_pending_between(
        &self,
        after: Option<&TopicPartition>,
        last: Option<&TopicPartition>,
    ) -> Vec<TopicPartition> {
        let range = (
            after.map_or(Bound::Unbounded, Bound::Excluded),
            last.map_or(Bound::Unbounded, Bound::Included),
        );
        let in_flight = self.in_flight.range::<TopicPartition, _>(range);
        let pending = self.pending.range::<TopicPartition, _>(range);
        let keys = in_flight.map(|it| it.0).chain(pending.map(|it| it.0));
        keys.cloned().collect()
    }

    /// The keys of all offsets, including offsets that are still being replicated or are in an open
    /// transaction.
    pub(super) fn all_keys(&self) -> BTreeSet<TopicPartition> {
        let committed = self.committed_entries_after_key(None).map(|it| it.key());
        committed
            .chain(self.in_flight_or_pending_keys().cloned())
            .collect()
    }

    /// Whether the partition has an offset record, even one that is still being replicated or is in
    /// an open transaction.
    pub(super) fn contains_partition(&self, of: &TopicPartition) -> bool {
        self.find(of).is_some() || self.is_in_flight_or_pending(of)
    }

    /// Whether the group may end up with an offset for this partition. It will have one if the
    /// latest written record sets an offset, even if that record is still being replicated. It may
    /// also get one from an open transaction.
    pub(super) fn may_have_offset(&self, of: &TopicPartition) -> bool {
        self.latest_written_value(of).is_some() || !self.topics_of_open_transactions(of).is_empty()
    }

    /// Whether no offset would be left after removing `count` committed offsets.
    pub(super) fn would_be_empty_after_removing(&self, count: usize) -> bool {
        self.in_flight_or_pending_keys().next().is_none() && self.count <= count
    }
}

/// After a topic is deleted or restored, one partition can have offsets under several topic names.
/// The offset with the highest rank wins:
///
/// 1. A later commit beats an earlier commit.
/// 2. A real topic name beats a deleted topic's placeholder name.
/// 3. The name that the key should have (`home`) beats other names.
fn duplicate_priority(name: &str, home: &str, value: &OffsetValue) -> (WallMillis, bool, bool) {
    (
        value.committed_at,
        !kept::is_deleted_topic_placeholder(name),
        name == home,
    )
}
