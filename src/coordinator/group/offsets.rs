//! How far one group has come: what is committed, and what is on its way to be.
//!
//! - Only what is committed is told (C2): a value is taken over when its record is.
//! - C3: an offset of a transaction is pending until the marker is committed. Of two that count, the later one in the log wins,
//!   as it does in compaction.
//! - An offset goes when its group, its topic or an admin lets it go, or when it has not been renewed for
//!   `offsets.retention.minutes` while nobody could (KIP-211).

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::{MetadataImage, TopicId};
use ottla_storage::ProducerId;
use ottla_storage::time::WallMillis;

use super::record::{Fact, OffsetValue};
use super::request::{CommittedOffset, FetchedOffset, TopicPartition};
use super::{heap, kept};

/// Since when an offset of a group is of no use (KIP-211). Those of topics that the group is subscribed to never are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expiry {
    /// It is of use.
    Never,
    /// Since it was committed.
    SinceCommit,
    /// Since the group has no members, and if that is not known since it was committed.
    SinceEmpty(Option<WallMillis>),
}

/// A record about an offset that is not committed yet.
#[derive(Clone, Debug)]
pub(super) enum Written {
    Plain(Option<OffsetValue>),
    InTransaction,
}

/// The offsets of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct Offsets {
    committed: BTreeMap<Arc<str>, BTreeMap<i32, OffsetValue>>,
    /// What was written and is not committed yet: the records of each, in the order of the log.
    on_the_way: BTreeMap<TopicPartition, VecDeque<Written>>,
    /// What open transactions have committed, in the order of the log. `None`: a later offset counts already.
    pending: BTreeMap<TopicPartition, Vec<(ProducerId, Option<OffsetValue>)>>,
    /// The number of values in `committed`, and their memory.
    count: usize,
    heap_bytes: usize,
    last_commit: Option<WallMillis>,
}

impl Offsets {
    pub(super) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.undecided().next().is_none()
    }

    /// The number of committed offsets, and the memory of those and of the pending ones.
    pub(super) fn count_and_heap_bytes(&self) -> (usize, usize) {
        let topics = heap::TOPIC * self.committed.len();
        let pending = heap::OFFSET * self.pending.len();
        (self.count, self.heap_bytes + topics + pending)
    }

    /// When the newest offset was committed.
    pub(super) fn last_commit(&self) -> Option<WallMillis> {
        self.last_commit
    }

    /// Whether something is on its way.
    pub(super) fn is_on_the_way(&self) -> bool {
        !self.on_the_way.is_empty()
    }

    /// Whether something is on its way for a partition of this topic.
    pub(super) fn is_on_the_way_in(&self, topic: &str) -> bool {
        self.on_the_way.keys().any(|of| &*of.topic == topic)
    }

    /// A record was written.
    pub(super) fn wrote(&mut self, of: &TopicPartition, written: Written) {
        let records = self.on_the_way.entry(of.clone()).or_default();
        records.push_back(written);
    }

    /// A record that was written is committed, or was refused.
    pub(super) fn arrived(&mut self, of: &TopicPartition, is_in_transaction: bool) {
        if let Some(records) = self.on_the_way.get_mut(of) {
            let is_it = |it: &Written| matches!(it, Written::InTransaction) == is_in_transaction;
            records.remove(records.iter().position(is_it).unwrap_or(0));
            if records.is_empty() {
                self.on_the_way.remove(of);
            }
        }
    }

    /// Where something is on its way, or pending.
    fn undecided(&self) -> impl Iterator<Item = &TopicPartition> {
        self.on_the_way.keys().chain(self.pending.keys())
    }

    fn is_undecided(&self, of: &TopicPartition) -> bool {
        self.on_the_way.contains_key(of) || self.pending.contains_key(of)
    }

    /// Whether a transaction that has not ended has an offset there.
    pub(super) fn is_in_transaction(&self, of: &TopicPartition) -> bool {
        let mut records = self.on_the_way.get(of).into_iter().flatten();
        self.pending.contains_key(of) || records.any(|it| matches!(it, Written::InTransaction))
    }

    /// The value once everything that is on its way has arrived, transactions aside.
    fn latest(&self, of: &TopicPartition) -> Option<&OffsetValue> {
        let records = self.on_the_way.get(of).into_iter().flatten();
        let last = records.rev().find_map(|written| match written {
            Written::Plain(value) => Some(value.as_ref()),
            Written::InTransaction => None,
        });
        last.unwrap_or_else(|| self.find(of))
    }

    /// Whether the offset belongs to a deleted topic that is kept. `assumed` is the topic of a value that names none.
    pub(super) fn is_of_kept_topic(
        &self,
        image: &MetadataImage,
        of: &TopicPartition,
        assumed: Option<TopicId>,
    ) -> bool {
        let id = self.latest(of).and_then(|value| value.topic.or(assumed));
        id.is_some_and(|id| image.deletions().kept(id).is_some())
    }

    /// The facts that bring an offset to where [`kept::home`] says it belongs. `assumed` is the topic of a value that names none.
    ///
    /// A tombstone would drop the offset of an open transaction too, so there the value is copied and removed later.
    pub(super) fn relocation(
        &self,
        image: &MetadataImage,
        of: &TopicPartition,
        assumed: Option<TopicId>,
    ) -> Vec<Fact> {
        let found = self.latest(of);
        let Some((value, id)) = found.and_then(|it| Some((it, it.topic.or(assumed)?))) else {
            return Vec::new();
        };
        let removal = Fact::Offset(of.clone(), None);
        let to = match kept::home(image, id) {
            None => return vec![removal],
            Some(topic) if topic == of.topic => return Vec::new(),
            Some(topic) => TopicPartition { topic, ..*of },
        };
        let value = OffsetValue {
            topic: Some(id),
            ..value.clone()
        };
        let is_superseded = self.latest(&to).is_some_and(|there| {
            *there == value
                || (!kept::is_name(&to.topic)
                    && there.topic.is_none_or(|topic| topic == id)
                    && there.committed_at >= value.committed_at)
        });
        let copy = (!is_superseded).then(|| Fact::Offset(to, Some(value)));
        let removal = (!self.is_in_transaction(of)).then_some(removal);
        copy.into_iter().chain(removal).collect()
    }

    /// A committed record of a transaction.
    pub(super) fn set_pending(
        &mut self,
        of: TopicPartition,
        producer: ProducerId,
        value: OffsetValue,
    ) {
        let pending = self.pending.entry(of).or_default();
        pending.retain(|(other, _)| *other != producer);
        pending.push((producer, Some(value)));
    }

    /// A committed marker.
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
            self.store(&of, Some(value));
        }
    }

    /// A committed record outside of a transaction.
    pub(super) fn set(&mut self, of: &TopicPartition, value: Option<OffsetValue>) {
        if value.is_none() {
            self.pending.remove(of);
        }
        for (_, earlier) in self.pending.get_mut(of).into_iter().flatten() {
            *earlier = None;
        }
        self.store(of, value);
    }

    fn store(&mut self, of: &TopicPartition, value: Option<OffsetValue>) {
        let old_bytes = self.find(of).map(heap::of_offset);
        self.count -= usize::from(old_bytes.is_some());
        self.heap_bytes -= old_bytes.unwrap_or(0);
        if let Some(value) = value {
            self.count += 1;
            self.heap_bytes += heap::of_offset(&value);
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

    /// What is committed in `of`, or everywhere, as clients see it.
    pub(super) fn fetch(
        &self,
        image: &MetadataImage,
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
                .map(|of| fetched(of.clone(), self.shown(image, of)))
                .collect(),
            None => self
                .all_shown(image)
                .map(|(of, value)| fetched(of, Some(value)))
                .collect(),
        }
    }

    /// The committed offset of the topic that has the name now. The answer does not wait for a [`Self::relocation`].
    pub(super) fn shown(&self, image: &MetadataImage, of: &TopicPartition) -> Option<&OffsetValue> {
        let is_here = |value: &&OffsetValue| {
            let deleted = value.topic.and_then(|id| image.deletions().find(id));
            deleted.is_none_or(|it| kept::home(image, it.id).as_ref() == Some(&of.topic))
        };
        let found = self.find(of).filter(|_| !kept::is_name(&of.topic));
        found.filter(is_here).or_else(|| {
            let restored = image
                .deletions()
                .find(image.topics().by_name(&of.topic)?.id())?;
            self.committed
                .get(&kept::name(restored.id))?
                .get(&of.partition)
        })
    }

    /// Every committed offset that clients see.
    pub(super) fn all_shown(
        &self,
        image: &MetadataImage,
    ) -> impl Iterator<Item = (TopicPartition, &OffsetValue)> {
        let keys = self.iter().map(|(mut of, value)| {
            if kept::is_name(&of.topic)
                && let Some(topic) = value.topic.and_then(|id| image.topics().by_id(id))
            {
                of.topic = topic.name().clone();
            }
            of
        });
        let keys = keys.collect::<BTreeSet<_>>().into_iter();
        keys.filter_map(move |of| self.shown(image, &of).map(|value| (of, value)))
    }

    pub(super) fn find(&self, of: &TopicPartition) -> Option<&OffsetValue> {
        self.committed.get(&of.topic)?.get(&of.partition)
    }

    fn iter(&self) -> impl Iterator<Item = (TopicPartition, &OffsetValue)> {
        self.committed.iter().flat_map(|(topic, partitions)| {
            partitions.iter().map(|(partition, value)| {
                let of = TopicPartition {
                    topic: topic.clone(),
                    partition: *partition,
                };
                (of, value)
            })
        })
    }

    /// All of them, and those that are on their way.
    pub(super) fn all(&self) -> BTreeSet<TopicPartition> {
        let committed = self.iter().map(|(of, _)| of);
        committed.chain(self.undecided().cloned()).collect()
    }

    /// Those of a topic, and those that are on their way.
    pub(super) fn of_topic(&self, topic: &str) -> BTreeSet<TopicPartition> {
        let committed = self.committed.get_key_value(topic);
        let committed = committed.into_iter().flat_map(|(topic, partitions)| {
            partitions.keys().map(|partition| TopicPartition {
                topic: topic.clone(),
                partition: *partition,
            })
        });
        let undecided = self.undecided().filter(|of| &*of.topic == topic);
        committed.chain(undecided.cloned()).collect()
    }

    /// Whether there is one, or one is on its way.
    pub(super) fn knows(&self, of: &TopicPartition) -> bool {
        self.find(of).is_some() || self.is_undecided(of)
    }

    /// Whether there are no others than these, which are committed, and none on its way.
    pub(super) fn are_all(&self, these: &[TopicPartition]) -> bool {
        let count: usize = self.committed.values().map(BTreeMap::len).sum();
        self.undecided().next().is_none() && count == these.len()
    }

    /// Those whose topic is no more: it was deleted when nobody here could take notice.
    pub(super) fn orphaned(&self, image: &MetadataImage) -> Vec<TopicPartition> {
        let is_gone = |value: &OffsetValue| {
            let topic = value.topic;
            topic.is_some_and(|topic| kept::home(image, topic).is_none())
        };
        let gone = self.iter().filter(|(_, value)| is_gone(value));
        let mut gone: Vec<_> = gone.map(|(of, _)| of).collect();
        for (of, pending) in &self.pending {
            let mut values = pending.iter().filter_map(|(_, value)| value.as_ref());
            if values.any(is_gone) && self.find(of).is_none() {
                gone.push(of.clone());
            }
        }
        gone
    }

    /// Those that have aged for too long, and of which nothing newer is on its way. Whether somebody is subscribed to them
    /// is not asked.
    pub(super) fn expired(
        &self,
        now: WallMillis,
        expiry: Expiry,
        retention: Duration,
    ) -> Vec<TopicPartition> {
        let expires = |value: &OffsetValue| match (value.expires_at, expiry) {
            (Some(at), _) => at,
            // What was committed since then (by an admin) has its own time.
            (None, Expiry::SinceEmpty(Some(since))) => {
                since.max(value.committed_at).saturating_add(retention)
            }
            (None, _) => value.committed_at.saturating_add(retention),
        };
        let is_expired = |(of, value): &(TopicPartition, &OffsetValue)| {
            expiry != Expiry::Never
                && expires(value) <= now
                && !self.is_undecided(of)
                && !kept::is_name(&of.topic)
        };
        self.iter().filter(is_expired).map(|(of, _)| of).collect()
    }
}
