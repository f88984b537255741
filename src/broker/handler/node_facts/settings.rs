//! The settings of a node and of its cluster that do not do what they seem to do. No value that may be a secret is repeated (A3).

use ottla_config::layers::MIN_INSYNC_REPLICAS;
use ottla_config::{NodeConfig, Overrides, Tiering, TopicConfig, broker_keys};
use ottla_metadata::MetadataImage;
use ottla_security::access::is_enforced;
use ottla_telemetry::facts::IdleSetting;

use crate::authorize::{Operation, Resource, permits};
use crate::context::Context;

/// Keeps the response small in a cluster whose many topics all have the same unused setting.
const TOPIC_SETTINGS_MAX: usize = 20;

pub(super) fn idle(cx: &Context) -> Vec<IdleSetting> {
    let (config, image) = (&cx.broker.config, cx.broker.metadata.image());
    let mut found = given_at_start(config);
    found.extend(overruled(config, &image));
    found.extend(dynamic(image.cluster_overrides(), ""));
    let own = image.broker_overrides(cx.broker.id);
    found.extend(dynamic(own, &format!(" --id {}", cx.broker.id)));
    let topics = image.topics().iter().flat_map(|topic| {
        let overrides = image.topic_overrides(topic.id()).into_iter();
        let unused = overrides.flat_map(TopicConfig::unused);
        unused.map(|key| (topic.name().to_string(), key))
    });
    let visible =
        topics.filter(|(topic, _)| permits(cx, Operation::DescribeConfigs, Resource::Topic(topic)));
    found.extend(
        visible
            .take(TOPIC_SETTINGS_MAX)
            .map(|(topic, key)| IdleSetting {
                problem: if Tiering::is_limit(key) {
                    format!(
                        "{key} of topic {topic} has no effect without remote.storage.enable=true"
                    )
                } else {
                    format!("{key} of topic {topic} has no effect in ottla")
                },
                cure: format!("remove it with `ottla topic alter {topic} --delete {key}`"),
            }),
    );
    found
}

fn given_at_start(config: &NodeConfig) -> Vec<IdleSetting> {
    let unused = config.values.unused().map(|(key, origin)| IdleSetting {
        problem: format!("{key} has no effect in ottla"),
        cure: format!("remove it from {origin}"),
    });
    let misspelt = config.values.misspelt().map(|(variable, key)| IdleSetting {
        problem: format!("the variable {variable} names no setting, so it has no effect"),
        cure: format!("if you meant {key}, correct the variable and restart the node"),
    });
    let warnings = config.security_warnings().into_iter();
    let warnings = warnings.map(|problem| IdleSetting {
        problem,
        cure: "correct the node's configuration and restart it; `ottla node config` shows where each setting comes from"
            .to_owned(),
    });
    unused.chain(misspelt).chain(warnings).collect()
}

/// Settings of the node over which the cluster's metadata takes precedence.
fn overruled(config: &NodeConfig, image: &MetadataImage) -> Vec<IdleSetting> {
    let mut found = Vec::new();
    if config.security.authorizer.is_some() && !is_enforced(image) {
        found.push(IdleSetting {
            problem: "authorizer.class.name has no effect at the cluster's feature level, so every user may do everything"
                .to_owned(),
            cure: "run `ottla cluster upgrade`; its --dry-run lists who would be denied".to_owned(),
        });
    }
    let agreed = image.cluster_overrides();
    let agreed = agreed.and_then(|all| all.get(MIN_INSYNC_REPLICAS));
    if let Some(given) = config.values.text(MIN_INSYNC_REPLICAS)
        && agreed.is_none_or(|agreed| agreed != given)
    {
        found.push(IdleSetting {
            problem: format!(
                "{MIN_INSYNC_REPLICAS}={given} in the node's configuration has no effect, because it counts only when a cluster is created"
            ),
            cure: format!(
                "run `ottla broker config set {MIN_INSYNC_REPLICAS}={given}`, or remove it from the node's configuration"
            ),
        });
    }
    found
}

/// `flag` selects the owner of the overrides on the command line.
fn dynamic(overrides: Option<&Overrides>, flag: &str) -> Vec<IdleSetting> {
    let keys = overrides.into_iter().flat_map(Overrides::keys);
    let unused =
        keys.filter(|key| broker_keys::find_given(key).is_some_and(|key| key.is_stored_only()));
    let idle = unused.map(|key| IdleSetting {
        problem: format!("the dynamic setting {key} has no effect in ottla"),
        cure: format!("remove it with `ottla broker config unset {key}{flag}`"),
    });
    idle.collect()
}
