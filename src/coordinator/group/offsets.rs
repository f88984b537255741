//! How far one group has come: what is committed, and what is on its way to be.
//!
//! - Only what is committed is told (C2): a value is taken over when its record is.
//! - C3: an offset of a transaction is pending until the marker is committed. Of two that count, the later one in the log wins,
//!   as it does in compaction.
//! - An offset goes when its group, its topic or an admin lets it go, or when it has not been renewed for
//!   `offsets.retention.minutes` while nobody could (KIP-211).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::MetadataImage;
use ottla_storage::ProducerId;
use ottla_storage::time::WallMillis;

use super::record::OffsetValue;
use super::request::{CommittedOffset, FetchedOffset, TopicPartition};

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

/// The offsets of one group.
#[derive(Clone, Debug, Default)]
pub(super) struct Offsets {
    committed: BTreeMap<Arc<str>, BTreeMap<i32, OffsetValue>>,
    /// What was written and is not committed yet: how many records of each.
    on_the_way: BTreeMap<TopicPartition, usize>,
    /// What open transactions have committed, in the order of the log. `None`: a later offset counts already.
    pending: BTreeMap<TopicPartition, Vec<(ProducerId, Option<OffsetValue>)>>,
}

impl Offsets {
    pub(super) fn is_empty(&self) -> bool {
        self.committed.is_empty() && self.undecided().next().is_none()
    }

    /// Whether something is on its way.
    pub(super) fn is_on_the_way(&self) -> bool {
        !self.on_the_way.is_empty()
    }

    /// A record was written.
    pub(super) fn wrote(&mut self, of: &TopicPartition) {
        *self.on_the_way.entry(of.clone()).or_default() += 1;
    }

    /// A record that was written is committed, or was refused.
    pub(super) fn arrived(&mut self, of: &TopicPartition) {
        if let Some(count) = self.on_the_way.get_mut(of) {
            *count -= 1;
            if *count == 0 {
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
        if let Some(value) = value {
            let topic = self.committed.entry(of.topic.clone()).or_default();
            topic.insert(of.partition, value);
        } else if let Some(topic) = self.committed.get_mut(&of.topic) {
            topic.remove(&of.partition);
            if topic.is_empty() {
                self.committed.remove(&of.topic);
            }
        }
    }

    /// What is committed in `of`, or everywhere.
    pub(super) fn fetch(
        &self,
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
                .map(|of| fetched(of.clone(), self.find(of)))
                .collect(),
            None => self
                .iter()
                .map(|(of, value)| fetched(of, Some(value)))
                .collect(),
        }
    }

    fn find(&self, of: &TopicPartition) -> Option<&OffsetValue> {
        self.committed.get(&of.topic)?.get(&of.partition)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (TopicPartition, &OffsetValue)> {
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
            topic.is_some_and(|topic| image.topics().by_id(topic).is_none())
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
            expiry != Expiry::Never && expires(value) <= now && !self.is_undecided(of)
        };
        self.iter().filter(is_expired).map(|(of, _)| of).collect()
    }
}
