//! Decides where the committed offsets of a *kept* topic are stored. A kept topic has been deleted
//! but can still be restored (decision 0032).
//!
//! An offset's key contains the topic's name, which a new topic may reuse. The offsets of a kept
//! topic therefore move to a placeholder name that no topic can have, and move back when the topic
//! is restored.
//!
//! Clients get the same responses before and after an offset has moved, because the coordinator
//! computes the name under which the offset belongs from the offset's record and the cluster
//! metadata.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_metadata::{MetadataImage, TopicId};
use ottla_storage::time::WallMillis;

use super::record::OffsetValue;

const DELETED_TOPIC_PREFIX: char = '~';

/// The placeholder topic name under which offsets are stored while their topic is deleted but can
/// still be restored.
pub(crate) fn deleted_topic_placeholder(id: TopicId) -> Arc<str> {
    format!("{DELETED_TOPIC_PREFIX}{id}").into()
}

/// Whether this is the placeholder for a deleted topic, as returned by
/// [`deleted_topic_placeholder`].
pub(super) fn is_deleted_topic_placeholder(name: &str) -> bool {
    name.starts_with(DELETED_TOPIC_PREFIX)
}

/// The topic name under which committed offsets for the topic `id` should be stored. This is the
/// real name, or a placeholder while the topic is deleted but restorable. `None` if the topic is
/// permanently deleted or unknown.
pub(super) fn topic_name_for_offset_keys(image: &MetadataImage, id: TopicId) -> Option<Arc<str>> {
    match image.topics().by_id(id) {
        Some(topic) => Some(topic.name().clone()),
        None => image
            .deletions()
            .kept(id)
            .map(|_| deleted_topic_placeholder(id)),
    }
}

/// The id of the most recently deleted topic with this name, if the cluster metadata still records
/// such a deletion.
pub(super) fn last_deleted_topic_named(image: &MetadataImage, name: &Arc<str>) -> Option<TopicId> {
    let deletions = image.deletions().named(name).filter(|it| it.name == *name);
    deletions.max_by_key(|it| it.deleted_at).map(|it| it.id)
}

/// Guesses which topic a committed offset belongs to, if it was stored without a topic id. `name`
/// is the topic name in the offset's record key, and `at` is the commit time. Only topics that were
/// deleted at or after `at` are considered.
fn guess_topic_by_commit_time(
    image: &MetadataImage,
    name: &Arc<str>,
    at: WallMillis,
) -> Option<TopicId> {
    let current = image.topics().by_name(name);
    // If the topic that now has this name was restored after a deletion, prefer it. It may have had
    // a different name before, and the restore moved its offsets to this name. Their commit times
    // may therefore fall in a period when another topic had this name.
    let restored = current.and_then(|it| image.deletions().find(it.id()));
    let restored = restored.filter(|it| it.deleted_at >= at);
    let later = image
        .deletions()
        .named(name)
        .filter(|it| it.deleted_at >= at);
    let found = restored.or_else(|| later.min_by_key(|it| it.deleted_at));
    found.map(|it| it.id)
}

/// What the stored value of a committed offset reveals about the topic that it was committed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum TopicIdHint {
    Topic(TopicId),
    /// The offset has no topic id. If a topic of the same name has been deleted, the offset belongs
    /// to that deleted topic. It cannot have been committed later, because after a deletion the
    /// coordinator accepts a commit under that name only if it can find the topic id.
    Unknown,
    /// The offset has a commit time, but no topic id. It was committed with its own retention time,
    /// and the record format for such offsets has no field for the id.
    CommittedAt(WallMillis),
}

impl TopicIdHint {
    pub(super) const fn of(value: &OffsetValue) -> Self {
        match (value.topic, value.expires_at) {
            (Some(id), _) => Self::Topic(id),
            (None, Some(_)) => Self::CommittedAt(value.committed_at),
            (None, None) => Self::Unknown,
        }
    }
}

/// Determines which topic name each offset's record key should contain. That name changes when the
/// topic is deleted or restored.
#[derive(Clone, Copy, Debug)]
pub(super) struct TopicResolver<'a> {
    pub(super) image: &'a MetadataImage,
    /// The names of deleted topics whose deletion is not recorded in `image`. A name stays here
    /// until the topic's offsets are removed.
    pub(super) dropped: &'a BTreeSet<Arc<str>>,
}

impl TopicResolver<'_> {
    /// The id of the topic that an offset stored under `name` was committed for. `None` if the
    /// offset has no topic id, and neither `name` nor the recorded topic deletions identify the
    /// topic.
    pub(super) fn topic_id(self, name: &Arc<str>, hint: TopicIdHint) -> Option<TopicId> {
        match (hint, name.strip_prefix(DELETED_TOPIC_PREFIX)) {
            (TopicIdHint::Topic(id), _) => Some(id),
            (_, Some(id)) => id.parse().ok(),
            (TopicIdHint::Unknown, None) => last_deleted_topic_named(self.image, name),
            (TopicIdHint::CommittedAt(at), None) => {
                guess_topic_by_commit_time(self.image, name, at)
            }
        }
    }

    /// Returns the topic name under which a committed offset should be stored. `name` is the name
    /// in the key of its current record. The two can differ after the topic was deleted or
    /// restored. Returns `None` if the topic is permanently deleted.
    pub(super) fn correct_topic_name_for_key(
        self,
        name: &Arc<str>,
        hint: TopicIdHint,
    ) -> Option<Arc<str>> {
        match self.topic_id(name, hint) {
            Some(id) => topic_name_for_offset_keys(self.image, id),
            None => (!self.dropped.contains(name)).then(|| name.clone()),
        }
    }

    /// Whether a topic with this name is known to have been deleted. The metadata image records
    /// some deletions, and `self.dropped` lists those that left no trace there.
    pub(super) fn was_deleted(self, name: &Arc<str>) -> bool {
        self.dropped.contains(name) || self.image.deletions().named(name).next().is_some()
    }

    /// Returns the other names under which offsets of the topic named `current` may still be
    /// stored. Only a topic that was deleted and restored has any: its earlier names, and the
    /// placeholder name that its offsets had while it was deleted.
    pub(super) fn former_names(self, current: &Arc<str>) -> Vec<Arc<str>> {
        let topic = self.image.topics().by_name(current);
        let Some(deletion) = topic.and_then(|it| self.image.deletions().find(it.id())) else {
            return Vec::new();
        };
        let names = deletion.former_names.iter().chain([&deletion.name]);
        let others = names.filter(|it| *it != current).cloned();
        others
            .chain([deleted_topic_placeholder(deletion.id)])
            .collect()
    }
}
