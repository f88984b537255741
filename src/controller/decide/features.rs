//! Sets the cluster's feature level. The level restricts the cluster to the formats and records
//! that every node understands.
//!
//! - A new cluster has no level until all of its initial nodes have registered, and writes the
//!   oldest format until then. It then takes the highest level that all of those nodes support.
//! - After that, only an operator changes the level. Every registered broker must support the new
//!   level, even if it is down.

mod downgrade;

use std::collections::{BTreeMap, BTreeSet};

use ottla_config::{DELETED_TOPIC_RETENTION, healing, http_produce, registry};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::FeatureRange;
use ottla_metadata::record::{FEATURE, FEATURE_MAX, FEATURE_MIN, Record, Resource};
use ottla_metadata::{BrokerId, MetadataImage};

use crate::command::{
    FeatureChange, FeatureError, FeatureErrorKind, FeatureUpdate, UpdateFeatures,
};
use crate::decide::{Decision, Settings};

/// Returns the record that sets a new cluster's feature level to the highest level that all its
/// initial nodes support. Returns `None` if a level is already set, or if some initial nodes are
/// still missing.
///
/// The registered brokers are taken from `image`. `nodes` gives the other known nodes, each with
/// its highest supported level.
pub(super) fn initial_level_record(
    settings: &Settings,
    image: &MetadataImage,
    mut nodes: BTreeMap<BrokerId, u16>,
) -> Option<Record> {
    if image.feature_level() > 0 {
        return None;
    }
    for broker in image.brokers().iter() {
        nodes.entry(broker.id).or_insert(broker.feature.max);
    }
    let is_complete = nodes.len() >= settings.founder_count;
    is_complete.then(|| feature_level_record(nodes.into_values().fold(FEATURE_MAX, u16::min)))
}

/// If `records` raises the feature level so that one of the following features becomes available,
/// adds a record that switches the feature off:
/// - restorable topic deletion, because deleting a topic must still free disk space after an
///   upgrade;
/// - the schema registry and producing over HTTP, because an upgrade must not give clients a new
///   way to write;
/// - healing, because an upgrade must not start to copy data.
///
/// A feature is left alone if it has a cluster-wide setting, or if this node's static config
/// enables it.
pub(super) fn disable_new_features_on_upgrade(
    settings: &Settings,
    image: &MetadataImage,
    records: &mut Vec<Record>,
) {
    for (feature, key, off) in [
        (Feature::KeptTopics, DELETED_TOPIC_RETENTION, "0"),
        (Feature::Schemas, registry::ENABLE, "false"),
        (Feature::HttpProduce, http_produce::KEY, "off"),
        (Feature::Healing, healing::KEY, healing::OFF),
    ] {
        let enables = |record: &Record| match record {
            Record::FeatureLevel { name, level } => name == FEATURE && feature.exists_at(*level),
            _ => false,
        };
        // Write the cluster-wide setting even if this node's static config already says `false` or
        // `off`, because that config does not disable the feature on the other nodes.
        let is_on = |value: &str| !["false", "off", healing::OFF].contains(&value);
        let is_chosen = settings.fixed.text(key).is_some_and(is_on)
            || image
                .cluster_overrides()
                .is_some_and(|values| values.contains_key(key));
        if !image.supports(feature) && !is_chosen && records.iter().any(enables) {
            let off = Record::Config {
                resource: Resource::Cluster,
                key: key.to_owned(),
                value: Some(off.to_owned()),
            };
            records.insert(0, off);
        }
    }
}

/// Sets feature levels. Either all updates succeed or none does.
pub fn update(
    image: &MetadataImage,
    command: &UpdateFeatures,
) -> Decision<Result<(), FeatureError>> {
    let mut named = BTreeSet::new();
    let mut records = Vec::new();
    for update in &command.updates {
        let facts = if named.insert(&update.feature) {
            update_feature_level(image, update)
        } else {
            Err(FeatureErrorKind::Duplicate)
        };
        match facts {
            Ok(facts) => records.extend(facts),
            Err(kind) => {
                let error = FeatureError {
                    feature: update.feature.clone(),
                    level: update.level,
                    kind,
                };
                return Decision::last_step(Vec::new(), Err(error));
            }
        }
    }
    if command.validate_only {
        records.clear();
    }
    Decision::last_step(records, Ok(()))
}

fn update_feature_level(
    image: &MetadataImage,
    update: &FeatureUpdate,
) -> Result<Vec<Record>, FeatureErrorKind> {
    if update.feature != FEATURE {
        return Err(FeatureErrorKind::Unknown);
    }
    let current = image.feature_level();
    let wanted = u16::try_from(update.level).unwrap_or(0);
    let own = FeatureRange {
        min: FEATURE_MIN,
        max: FEATURE_MAX,
    };
    let lacks = |range: FeatureRange| !(range.min..=range.max).contains(&wanted);
    if lacks(own) {
        return Err(FeatureErrorKind::NotKnown { range: own });
    }
    if let Some((broker, range)) = supported_level_ranges(image).find(|(_, range)| lacks(*range)) {
        return Err(FeatureErrorKind::NotSupported { broker, range });
    }
    if wanted == current {
        return Ok(Vec::new());
    }
    let mut records = match update.change {
        FeatureChange::Upgrade if wanted < current => return Err(FeatureErrorKind::Lower),
        FeatureChange::Upgrade => Vec::new(),
        _ if wanted > current => return Err(FeatureErrorKind::Higher),
        change => downgrade::plan_downgrade(image, wanted, change)?,
    };
    records.push(feature_level_record(wanted));
    Ok(records)
}

/// The levels that each node supports.
fn supported_level_ranges(image: &MetadataImage) -> impl Iterator<Item = (BrokerId, FeatureRange)> {
    let controllers = image.nodes().filter(|(_, node)| !node.is_broker);
    let controllers = controllers.map(|(id, node)| {
        (
            id,
            FeatureRange {
                min: node.feature_min,
                max: node.feature_max,
            },
        )
    });
    image
        .brokers()
        .iter()
        .map(|broker| (broker.id, broker.feature))
        .chain(controllers)
}

fn feature_level_record(level: u16) -> Record {
    Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level,
    }
}
