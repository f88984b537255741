//! The controller's rules for the schema registry: the level that its settings need, and the settings of its topic.

use ottla_config::registry::{Strategy, is_topic_setting};
use ottla_config::share::TAKES_DEAD_LETTERS;
use ottla_config::{TopicConfigError, topic_keys};
use ottla_metadata::feature::Feature;
use ottla_metadata::schemas::is_managed;
use ottla_metadata::{MetadataImage, Overrides};

/// Validates the new settings of the topic `name`. For the registry's topic, it also adds `flush.on.ack` (invariant G2).
pub(super) fn complete_and_check_topic(
    image: &MetadataImage,
    name: &str,
    new: &mut Overrides,
) -> Result<(), TopicConfigError> {
    if !image.supports(Feature::Schemas)
        && let Some(key) = new.keys().find(|key| is_topic_setting(key))
    {
        return Err(TopicConfigError::SchemasLevel { key: key.clone() });
    }
    if !is_managed(name, new) {
        return Ok(());
    }
    let is_flushed = *new
        .entry(topic_keys::FLUSH_ON_ACK.key.name.to_owned())
        .or_insert_with(|| "true".to_owned())
        == "true";
    let is_suitable = is_flushed
        && new
            .get(topic_keys::CLEANUP_POLICY.key.name)
            .is_some_and(|it| it == "compact")
        && image
            .topics()
            .by_name(name)
            .is_none_or(|it| it.partition_count() == 1);
    is_suitable
        .then_some(())
        .ok_or(TopicConfigError::RegistryTopic)
}

/// Whether a topic with these settings accepts dead letters, but only with valid schema ids.
pub(super) fn validates_dead_letters(settings: &Overrides) -> bool {
    let takes_letters = settings
        .get(TAKES_DEAD_LETTERS)
        .is_some_and(|it| it == "true");
    takes_letters && Strategy::required_by(settings).iter().any(Option::is_some)
}
