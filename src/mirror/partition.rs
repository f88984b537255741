//! How a mirror names a partition and its offsets. Pure.
//!
//! The two clusters give a topic different ids, so only its name identifies a partition in both.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context as _, Result};
use ottla_metadata::{PartitionIndex, TopicImage};
use ottla_storage::Offset;

/// An offset for each partition.
pub(super) type Offsets = BTreeMap<TopicPartition, Offset>;

/// The end offset at the promotion for a partition that was added after the promotion. The two
/// clusters share none of its records.
pub(super) const ADDED_LATER: Offset = Offset::ZERO;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct TopicPartition {
    pub(super) topic: String,
    pub(super) index: PartitionIndex,
}

impl TopicPartition {
    pub(super) fn new(topic: &str, index: PartitionIndex) -> Self {
        Self {
            topic: topic.to_owned(),
            index,
        }
    }

    /// `None` if the index is negative.
    pub(super) fn from_wire(topic: &str, index: i32) -> Option<Self> {
        Some(Self::new(topic, PartitionIndex::from_wire(index)?))
    }

    /// The form that the client and the JSON of a status use.
    pub(super) fn to_wire(&self) -> (String, i32) {
        (self.topic.clone(), self.index.get())
    }

    pub(super) fn all_of(topic: &TopicImage) -> impl Iterator<Item = Self> {
        topic
            .partitions()
            .map(|(index, _)| Self::new(topic.name(), index))
    }

    /// Returns this partition's entry in `offsets`, and fails if it has none.
    pub(super) fn offset_in(&self, offsets: &Offsets) -> Result<Offset> {
        let offset = offsets.get(self).copied();
        offset.with_context(|| format!("no leader has reported the offsets of {self}: try again"))
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.index)
    }
}

/// An offset that was stored or sent as a plain number.
pub(super) fn offset(raw: i64) -> Result<Offset> {
    Offset::from_wire(raw).with_context(|| format!("{raw} is not a valid offset"))
}

/// Where a partition ended at a promotion that has stored these `end_offsets`.
pub(super) fn promoted_end(end_offsets: &[i64], index: PartitionIndex) -> Result<Offset> {
    match end_offsets.get(index.position()) {
        Some(end) => offset(*end),
        None => Ok(ADDED_LATER),
    }
}
