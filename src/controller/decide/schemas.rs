//! The controller's checks for the schema registry: the feature level that schema settings need,
//! and the configs of the registry's own topic.

use ottla_config::TopicConfigError;
use ottla_config::keys::topic_keys;
use ottla_config::registry::{Strategy, is_topic_setting};
use ottla_config::share::TAKES_DEAD_LETTERS;
use ottla_metadata::feature::Feature;
use ottla_metadata::schemas::is_managed;
use ottla_metadata::{MetadataImage, Overrides};

/// Checks that `new`, the config overrides of the topic `name`, meet the schema registry's
/// requirements. For the registry's own topic, also adds `flush.on.ack=true` if that key is missing
/// (invariant G2).
pub(super) fn enforce_schema_rules(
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

/// Whether these settings make a topic a dead-letter queue, and also enable schema id validation
/// for it.
pub(super) fn is_dead_letter_topic_with_validation(settings: &Overrides) -> bool {
    let takes_letters = settings
        .get(TAKES_DEAD_LETTERS)
        .is_some_and(|it| it == "true");
    takes_letters && Strategy::required_by(settings).iter().any(Option::is_some)
}
