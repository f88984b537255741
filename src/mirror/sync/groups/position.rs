//! The state of one group in one cluster, as a mirror sees it. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::Arc;

use ottla_coordinator::share::{Fate, Progress};
use ottla_storage::Offset;
use ottla_wire::error_code::ErrorCode;

use crate::partition::TopicPartition;

/// The local log start and high watermark of each partition whose offsets are copied.
pub(crate) type Bounds = BTreeMap<TopicPartition, RangeInclusive<Offset>>;

/// A position, `None` if nothing is committed, or the error that kept the coordinator from
/// returning it.
type Found = Result<Option<Position>, ErrorCode>;

/// A group's answers, sorted by partition. Clones share their memory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Positions(Arc<[(Arc<TopicPartition>, Found)]>);

impl Positions {
    pub(super) fn new(mut all: Vec<(TopicPartition, Found)>) -> Self {
        all.sort_by(|(one, _), (other, _)| one.cmp(other));
        Self(
            all.into_iter()
                .map(|(key, found)| (Arc::new(key), found))
                .collect(),
        )
    }

    /// Shares the partitions' names with the other groups that use `keys`.
    pub(super) fn share_keys(&mut self, keys: &mut BTreeSet<Arc<TopicPartition>>) {
        for (key, _) in Arc::make_mut(&mut self.0) {
            if let Some(known) = keys.get(key) {
                *key = known.clone();
            } else {
                keys.insert(key.clone());
            }
        }
    }

    pub(super) fn get(&self, key: &TopicPartition) -> Option<&Found> {
        let index = self.0.binary_search_by(|(it, _)| (**it).cmp(key)).ok()?;
        self.0.get(index).map(|(_, found)| found)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&TopicPartition, &Found)> {
        self.0.iter().map(|(key, found)| (&**key, found))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Positions to store, sorted by partition.
pub(super) type Commits = Vec<(TopicPartition, Position)>;

/// A name belongs to one kind of group at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Consumer,
    Queue,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Consumer => "consumer group",
            Self::Queue => "share group",
        })
    }
}

/// The known delivery state of the records after a position's offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Later {
    /// All of them have to be delivered.
    Unread,
    /// A queue's whole progress, which starts at the position's offset.
    Exact(Progress),
    /// The position's metadata are the progress of a schedule topic.
    Steps,
    /// The cluster does not expose the queue's progress. At most, it reports the number of
    /// unfinished records, and the log end offset when it counted them.
    Hidden {
        lag: Option<u64>,
        end: Option<Offset>,
    },
}

/// Where a group continues in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Position {
    pub(super) offset: Offset,
    pub(super) metadata: String,
    /// Whether a consumer may have committed this position. The leader epoch shows that, because a
    /// mirror and an operator store none.
    pub(super) is_from_consumer: bool,
    pub(super) later: Later,
}

impl Position {
    /// Returns the position that a mirror stores so that the group continues at `offset`.
    pub(super) fn moved_to(&self, offset: Offset) -> Self {
        Self {
            offset,
            metadata: self.metadata.clone(),
            is_from_consumer: false,
            later: Later::Unread,
        }
    }

    /// Returns the position that a mirror stores for a log with these bounds. C6: no record beyond
    /// the log's end counts as finished.
    pub(super) fn within(&self, log: &RangeInclusive<Offset>, stores_progress: bool) -> Self {
        let end = *log.end();
        match &self.later {
            // Do not raise the offset to the log start. A queue's leader skips deleted records by
            // itself, and counts them.
            Later::Exact(progress) if stores_progress => Self {
                later: Later::Exact(progress.copied_up_to(end.get())),
                ..self.moved_to(self.offset.min(end))
            },
            Later::Steps => Self {
                metadata: ottla_schedule::Progress::metadata_up_to(&self.metadata, end),
                later: Later::Steps,
                ..self.moved_to(self.offset.min(end))
            },
            // Clamp the offset to the log. Otherwise a consumer would reset its position and might
            // skip records.
            _ => self.moved_to(self.offset.max(*log.start()).min(end)),
        }
    }

    /// Whether a queue at this position has the progress of `copy`, which [`Position::within`] has
    /// returned.
    pub(super) fn has_progress_of(&self, copy: &Progress) -> bool {
        matches!(&self.later, Later::Exact(own) if own.copied_up_to(i64::MAX) == *copy)
    }

    /// Whether a queue at this position would deliver a record that `other` has finished after its
    /// start offset.
    pub(super) fn repeats_jobs_of(&self, other: &Progress) -> bool {
        let unread = Progress::at(self.offset.get());
        let own = match &self.later {
            Later::Exact(own) => own,
            Later::Unread | Later::Steps | Later::Hidden { .. } => &unread,
        };
        let mut first = other.start;
        for span in &other.spans {
            let unfinished = own.count(first..span.end, |fate| fate != Fate::Finished);
            if span.fate == Fate::Finished && unfinished > 0 {
                return true;
            }
            first = span.end;
        }
        false
    }
}

/// How the members of a group share their work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Classic,
    /// Only Apache Kafka has it.
    Streams,
    Other,
}

#[derive(Clone, Debug)]
pub(super) struct Group {
    pub(super) kind: Kind,
    pub(super) protocol: Protocol,
    pub(super) has_members: bool,
    /// Always false for a queue, so a queue follows the source whenever it has no members.
    pub(super) has_had_members: bool,
    /// `None` if the group's coordinator has refused to return the offsets.
    pub(super) offsets: Option<Positions>,
}

impl Group {
    /// The partitions that the coordinator has named, with or without a position.
    pub(super) fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.offsets
            .iter()
            .flat_map(Positions::iter)
            .map(|(key, _)| key)
    }

    pub(super) fn positions(&self) -> impl Iterator<Item = (&TopicPartition, &Position)> {
        self.partitions()
            .filter_map(|key| Some((key, self.position(key)?)))
    }

    pub(super) fn position(&self, key: &TopicPartition) -> Option<&Position> {
        self.offsets.as_ref()?.get(key)?.as_ref().ok()?.as_ref()
    }

    pub(super) fn is_about(&self, bounds: &Bounds) -> bool {
        self.partitions().any(|key| bounds.contains_key(key))
    }

    pub(super) fn has_topic(&self, topic: &str) -> bool {
        self.partitions().any(|key| key.topic == topic)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// D2.
    #[test]
    fn no_step_of_a_schedule_reaches_beyond_the_copied_log() {
        let progress = |offset: u32, steps: &str| Position {
            offset: offset.into(),
            metadata: steps.to_owned(),
            is_from_consumer: false,
            later: Later::Steps,
        };
        for (there, copy) in [
            (progress(5, "1;open;7:100"), progress(5, "1;open;7:100")),
            (progress(20, "1;open;7:101"), progress(20, "1;open;7:100")),
            (progress(120, "1;closed;"), progress(100, "1;closed;")),
        ] {
            assert_eq!(there.within(&(10.into()..=100.into()), true), copy);
        }
    }
}
