//! Decides when the coordinators' topics wait for the disk (decision 0059). Pure: it uses no I/O
//! and no clock.
//!
//! Invariant C7: no topic is more durable than the transactions and committed offsets that describe
//! it.

use std::sync::Arc;

use super::{MetadataImage, Overrides, TopicImage};
use crate::feature::Feature;
use crate::{BrokerId, GROUP_TOPIC, TRANSACTION_TOPIC, TopicId, is_internal, schemas};

const FLUSH_ON_ACK: &str = "flush.on.ack";
const FLUSH_MESSAGES: &str = "flush.messages";

/// Whether a topic's own settings make it wait for the disk. Defaults need no check, because the
/// coordinators' topics have them too.
pub(super) fn requires_durability(settings: &Overrides) -> bool {
    let is = |key, value| settings.get(key).is_some_and(|it| it == value);
    is(FLUSH_ON_ACK, "true") || is(FLUSH_MESSAGES, "1")
}

impl MetadataImage {
    /// The coordinators' topics that wait for the disk because a user's topic does. An operator
    /// exempts one by setting its `flush.on.ack`.
    pub fn topics_inheriting_durability(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        let is_needed =
            self.supports(Feature::DurableCoordinators) && self.has_durable_user_topic();
        let names = [GROUP_TOPIC, TRANSACTION_TOPIC].into_iter();
        names
            .filter(move |_| is_needed)
            .filter_map(|name| self.topics.by_name(name))
            .filter(|topic| {
                let settings = self.topic_overrides(topic.id());
                settings.is_none_or(|it| !it.contains_key(FLUSH_ON_ACK))
            })
    }

    /// Whether `topic` is one of [`Self::topics_inheriting_durability`].
    pub fn inherits_durability(&self, topic: TopicId) -> bool {
        self.topics_inheriting_durability()
            .any(|it| it.id() == topic)
    }

    /// Whether `broker` has synced what it acknowledged before `topic` inherited its durability.
    pub fn has_synced(&self, topic: TopicId, broker: BrokerId) -> bool {
        self.conditions.synced.contains(&(topic, broker))
    }

    fn has_durable_user_topic(&self) -> bool {
        let durable = self.configs.durable_topics();
        durable
            .filter_map(|id| self.topics.by_id(id))
            .any(|topic| !is_internal(topic.name()) && **topic.name() != *schemas::TOPIC)
    }

    /// Once a topic stops waiting for the disk, its brokers acknowledge unsynced records again.
    pub(super) fn forget_outdated_syncs(&mut self) {
        if self.conditions.synced.is_empty() {
            return;
        }
        let durable: Vec<_> = self
            .topics_inheriting_durability()
            .map(|it| it.id())
            .collect();
        let holds = |(topic, _): &(TopicId, BrokerId)| durable.contains(topic);
        if !self.conditions.synced.iter().all(holds) {
            let conditions = Arc::make_mut(&mut self.conditions);
            conditions.synced.retain(holds);
            conditions.recompute_digest();
        }
    }
}
