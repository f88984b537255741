//! Decides where the offsets of a *kept* topic are stored. A kept topic has been deleted but can still be restored (decision 0032).
//!
//! An offset's key contains the topic's name, which a new topic may reuse. The offsets of a kept topic therefore move to a name that no
//! topic can have, and move back when the topic is restored. The name under which an offset belongs is its *home*. The home follows
//! from the offset's record and the image alone, so no response depends on whether the offset has moved yet.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_metadata::{MetadataImage, TopicId};
use ottla_storage::time::WallMillis;

use super::record::OffsetValue;

const PREFIX: char = '~';

/// The placeholder topic name under which offsets are stored while their topic is deleted but can still be restored.
pub(crate) fn name(id: TopicId) -> Arc<str> {
    format!("{PREFIX}{id}").into()
}

/// Whether this is the placeholder for a deleted topic, as returned by [`name`].
pub(super) fn is_name(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// The name under which the offsets of a topic belong; `None` if the topic is gone for good.
pub(super) fn home(image: &MetadataImage, id: TopicId) -> Option<Arc<str>> {
    match image.topics().by_id(id) {
        Some(topic) => Some(topic.name().clone()),
        None => image.deletions().kept(id).map(|_| name(id)),
    }
}

/// The topic of this name that was deleted last, if the cluster remembers one.
pub(super) fn last_deleted(image: &MetadataImage, name: &Arc<str>) -> Option<TopicId> {
    let deletions = image.deletions().named(name).filter(|it| it.name == *name);
    deletions.max_by_key(|it| it.deleted_at).map(|it| it.id)
}

/// Finds the topic for which an offset under `name` was committed at the time `at`, if that topic was deleted afterwards.
fn deleted_after(image: &MetadataImage, name: &Arc<str>, at: WallMillis) -> Option<TopicId> {
    let current = image.topics().by_name(name);
    // If the topic that now has this name was restored, prefer it. Its offsets were moved to this name, so their commit times may be
    // from when another topic had the name.
    let restored = current.and_then(|it| image.deletions().find(it.id()));
    let restored = restored.filter(|it| it.deleted_at >= at);
    let later = image
        .deletions()
        .named(name)
        .filter(|it| it.deleted_at >= at);
    let found = restored.or_else(|| later.min_by_key(|it| it.deleted_at));
    found.map(|it| it.id)
}

/// The information in an offset's value that identifies its topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Origin {
    Topic(TopicId),
    /// The value has no topic id. It predates any deletion of a topic with this name, because commits without a topic id are rejected
    /// after such a deletion.
    Unknown,
    /// The log stores no id for an offset that has its own retention time, so only the time of its commit is known.
    CommittedAt(WallMillis),
}

impl Origin {
    pub(super) const fn of(value: &OffsetValue) -> Self {
        match (value.topic, value.expires_at) {
            (Some(id), _) => Self::Topic(id),
            (None, Some(_)) => Self::CommittedAt(value.committed_at),
            (None, None) => Self::Unknown,
        }
    }
}

/// Determines the topic name under which each stored offset belongs.
#[derive(Clone, Copy, Debug)]
pub(super) struct Homes<'a> {
    pub(super) image: &'a MetadataImage,
    /// The names of deleted topics that the image does not remember. A name stays here until its offsets have been removed.
    pub(super) dropped: &'a BTreeSet<Arc<str>>,
}

impl Homes<'_> {
    /// The topic of an offset that is stored under `name`; `None` if nothing ties it to a particular topic of that name.
    pub(super) fn topic(self, name: &Arc<str>, origin: Origin) -> Option<TopicId> {
        match (origin, name.strip_prefix(PREFIX)) {
            (Origin::Topic(id), _) => Some(id),
            (_, Some(id)) => id.parse().ok(),
            (Origin::Unknown, None) => last_deleted(self.image, name),
            (Origin::CommittedAt(at), None) => deleted_after(self.image, name, at),
        }
    }

    /// The name under which an offset that is stored under `name` belongs. `None` if its topic is permanently deleted.
    pub(super) fn of(self, name: &Arc<str>, origin: Origin) -> Option<Arc<str>> {
        match self.topic(name, origin) {
            Some(id) => home(self.image, id),
            None => (!self.dropped.contains(name)).then(|| name.clone()),
        }
    }

    /// Whether the image or `dropped` records the deletion of a topic with this name.
    pub(super) fn was_deleted(self, name: &Arc<str>) -> bool {
        self.dropped.contains(name) || self.image.deletions().named(name).next().is_some()
    }

    /// The other names under which the offsets of the topic `current` may still be stored. Only a restored topic has any.
    pub(super) fn former_names(self, current: &Arc<str>) -> Vec<Arc<str>> {
        let topic = self.image.topics().by_name(current);
        let Some(deletion) = topic.and_then(|it| self.image.deletions().find(it.id())) else {
            return Vec::new();
        };
        let names = deletion.former_names.iter().chain([&deletion.name]);
        let others = names.filter(|it| *it != current).cloned();
        others.chain([name(deletion.id)]).collect()
    }
}
