//! The controller's rules for the schema registry: the settings of its topic, and what a downgrade does to it.

use ottla_config::registry::{ENABLE, is_topic_setting};
use ottla_config::{TopicConfigError, topic_keys};
use ottla_metadata::record::{Record, SCHEMAS_SINCE};
use ottla_metadata::schemas::is_managed;
use ottla_metadata::{MetadataImage, Overrides};

use crate::command::{FeatureChange, FeatureErrorKind};

/// Checks the settings that the topic `name` is to have. If it is the registry's topic, they get `flush.on.ack` (G2).
pub(super) fn complete_and_check_topic(
    image: &MetadataImage,
    name: &str,
    new: &mut Overrides,
) -> Result<(), TopicConfigError> {
    if image.feature_level() < SCHEMAS_SINCE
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

/// The facts that remove the settings which the lower levels do not have. The schemas stay in their topic.
pub(super) fn remove_settings(
    image: &MetadataImage,
    change: FeatureChange,
) -> Result<Vec<Record>, FeatureErrorKind> {
    let mut removals = Vec::new();
    for (resource, values) in image.configs().iter() {
        for (key, value) in values
            .iter()
            .filter(|(key, _)| *key == ENABLE || is_topic_setting(key))
        {
            if key != ENABLE && value == "true" && change == FeatureChange::SafeDowngrade {
                return Err(FeatureErrorKind::LosesRegistry);
            }
            removals.push(Record::Config {
                resource: resource.to_record(),
                key: key.clone(),
                value: None,
            });
        }
    }
    Ok(removals)
}
