//! The controller's rules for the schema registry: the settings of its topic, and what a change of the feature level does to it.

use ottla_config::TopicConfigError;
use ottla_config::registry::{ENABLE, is_topic_setting};
use ottla_metadata::record::{FEATURE, Record, Resource, SCHEMAS_SINCE};
use ottla_metadata::schemas::is_managed;
use ottla_metadata::{MetadataImage, Overrides};

use super::Settings;
use crate::command::{FeatureChange, FeatureErrorKind};

/// Checks the settings that the topic `name` is to have.
pub(super) fn check_topic(
    image: &MetadataImage,
    name: &str,
    new: &Overrides,
) -> Result<(), TopicConfigError> {
    if image.feature_level() < SCHEMAS_SINCE
        && let Some(key) = new.keys().find(|key| is_topic_setting(key))
    {
        return Err(TopicConfigError::SchemasLevel { key: key.clone() });
    }
    let is_suitable = || {
        new.get("cleanup.policy").is_some_and(|it| it == "compact")
            && image
                .topics()
                .by_name(name)
                .is_none_or(|it| it.partition_count() == 1)
    };
    if is_managed(name, new) && !is_suitable() {
        return Err(TopicConfigError::RegistryTopic);
    }
    Ok(())
}

/// Turns the registry off if `records` raise the level of a cluster whose operator has not asked for it. An upgrade must not
/// open a new way to write.
pub(super) fn turn_off_at_upgrade(
    settings: &Settings,
    image: &MetadataImage,
    records: &mut Vec<Record>,
) {
    let enables = |record: &Record| matches!(record, Record::FeatureLevel { name, level } if name == FEATURE && *level >= SCHEMAS_SINCE);
    let is_chosen = settings.fixed.text(ENABLE) == Some("true")
        || image
            .cluster_overrides()
            .is_some_and(|it| it.contains_key(ENABLE));
    if image.feature_level() < SCHEMAS_SINCE && !is_chosen && records.iter().any(enables) {
        records.insert(
            0,
            Record::Config {
                resource: Resource::Cluster,
                key: ENABLE.to_owned(),
                value: Some("false".to_owned()),
            },
        );
    }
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
