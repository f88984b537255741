//! Says which topics are schedule topics (decision 0066). Pure: it uses no I/O and no clock.

use std::sync::Arc;

use crate::{MetadataImage, Overrides, TopicId, TopicImage};

/// The topic setting that makes a topic a schedule topic.
pub const TARGET: &str = "schedule.target";
/// The topic setting that stops deliveries.
pub const PAUSED: &str = "schedule.paused";
/// The group whose committed offsets are the progress of all schedule topics. Only nodes change it.
pub const GROUP: &str = "ottla.schedule";

/// The name of the target, if these are the settings of a schedule topic.
pub fn target_in(settings: &Overrides) -> Option<&str> {
    let target = settings.get(TARGET)?;
    (!target.is_empty()).then_some(target)
}

impl MetadataImage {
    /// The name of the target, if `topic` is a schedule topic. The topic may be a kept one.
    pub fn schedule_target(&self, topic: TopicId) -> Option<&str> {
        target_in(self.topic_overrides(topic)?)
    }

    /// The schedule topics, without the kept ones.
    pub fn schedules(&self) -> impl Iterator<Item = &Arc<TopicImage>> {
        let ids = self.configs().schedule_topics();
        ids.filter_map(|id| self.topics().by_id(id))
    }

    /// Whether a schedule topic exists, or can be restored.
    pub fn has_schedules(&self) -> bool {
        self.configs().schedule_topics().next().is_some()
    }
}
