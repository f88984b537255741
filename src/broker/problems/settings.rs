//! Reports settings that have no effect or are unsafe. The messages never include a value that may
//! be a secret (invariant A3).

use ottla_config::keys::{broker_keys, topic_keys};
use ottla_config::layers::MIN_INSYNC_REPLICAS;
use ottla_config::{LiveConfig, NodeConfig, Overrides, Tiering, TopicConfig, agreement};
use ottla_metadata::MetadataImage;
use ottla_platform::shell::command_for;
use ottla_security::access::{is_enforced, obstacle_to_administrator};
use ottla_telemetry::problems::{Code, Problem};

use crate::Broker;

/// The maximum number of topic settings reported per category (unused or unsafe), because many
/// topics may have the same mistake.
const REPORTED_TOPIC_SETTINGS_MAX: usize = 20;
const FLUSH_MESSAGES_KEY: &str = topic_keys::FLUSH_MESSAGES.key.name;

pub(crate) fn node_setting_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let mut found = static_setting_problems(&broker.config);
    found.extend(overridden_setting_problems(&broker.config, image));
    let own = image.broker_overrides(broker.id);
    found.extend(unused_dynamic_setting_problems(
        own,
        &format!(" --id {}", broker.id),
    ));
    if let Err(error) = LiveConfig::resolve(&broker.config_layers(image, None)).check() {
        let message = format!("this node does not apply the dynamic settings: {error}");
        let cure =
            "correct the setting with `ottla broker config set` or `ottla broker config unset`";
        found.push(Problem::new(Code::SettingUnsafe, message).with_cure(cure));
    }
    if TopicConfig::resolve(&broker.config_layers(image, None)).acknowledges_before_flush() {
        let cure = "run `ottla broker config set flush.on.ack=true`, or give the setting its default of 9223372036854775807";
        let key = broker_keys::LOG_FLUSH_INTERVAL_MESSAGES.name;
        found.push(unsafe_setting_problem(
            key,
            &TopicConfig::flush_notice(key),
            cure,
        ));
    }
    found
}

/// Reports each value that stands in for a missing line of this node's configuration.
pub(crate) fn missing_line_problems(broker: &Broker, image: &MetadataImage) -> Vec<Problem> {
    let layers = broker.config_layers(image, None);
    let problems = agreement::carried(&layers).map(|it| {
        Problem::new(Code::SettingsDiffer, it.message(broker.id))
            .with_cure(it.cure())
            .affecting("setting", [it.name])
            .affecting("node", [broker.id])
    });
    problems.collect()
}

/// Checks the cluster-wide dynamic defaults, and the settings of the topics for which `is_visible`
/// holds.
pub(crate) fn cluster_setting_problems(
    broker: &Broker,
    image: &MetadataImage,
    is_visible: impl Fn(&str) -> bool,
) -> Vec<Problem> {
    let mut found = unused_dynamic_setting_problems(image.cluster_overrides(), "");
    let topics = image.topics().iter().flat_map(|topic| {
        let overrides = image.topic_overrides(topic.id()).into_iter();
        let unused = overrides.flat_map(TopicConfig::unused);
        unused.map(|key| (topic.name(), key))
    });
    let visible = topics.filter(|(topic, _)| is_visible(topic));
    for (topic, key) in visible.take(REPORTED_TOPIC_SETTINGS_MAX) {
        let reason = if Tiering::is_limit(key) {
            "without remote.storage.enable=true"
        } else {
            "in ottla"
        };
        let message = format!("{key} of topic {topic} has no effect {reason}");
        let cure = format!(
            "remove it with `{}`",
            command_for("topic alter", topic, &format!("--delete {key}"))
        );
        found.push(unused_setting_problem(key, &message, &cure).affecting("topic", [topic]));
    }
    let early = image.topics().iter().filter(|topic| {
        let own = image.topic_overrides(topic.id());
        own.is_some_and(|own| own.contains_key(FLUSH_MESSAGES_KEY))
            && TopicConfig::resolve(&broker.config_layers(image, own)).acknowledges_before_flush()
            && is_visible(topic.name())
    });
    for topic in early.map(|it| it.name()).take(REPORTED_TOPIC_SETTINGS_MAX) {
        let cure = format!(
            "run `{}`, or remove {FLUSH_MESSAGES_KEY} from the topic",
            command_for("topic alter", topic, "--set flush.on.ack=true")
        );
        let message = TopicConfig::flush_notice(&format!("{FLUSH_MESSAGES_KEY} of topic {topic}"));
        found.push(
            unsafe_setting_problem(FLUSH_MESSAGES_KEY, &message, &cure).affecting("topic", [topic]),
        );
    }
    found
}

fn unsafe_setting_problem(key: &str, message: &str, cure: &str) -> Problem {
    let problem = Problem::new(Code::SettingUnsafe, message);
    problem.with_cure(cure).affecting("setting", [key])
}

fn unused_setting_problem(key: &str, message: &str, cure: &str) -> Problem {
    let problem = Problem::new(Code::SettingUnused, message);
    problem.with_cure(cure).affecting("setting", [key])
}

fn static_setting_problems(config: &NodeConfig) -> Vec<Problem> {
    let idle = config.values.ineffective().into_iter();
    let idle = idle.filter_map(|it| Some(unused_setting_problem(&it.name, &it.message, &it.cure?)));
    let warnings = config.security_warnings().into_iter();
    let warnings = warnings.map(|message| Problem::new(Code::SettingUnsafe, message));
    idle.chain(warnings).collect()
}

/// Reports the node's static settings that have no effect because the cluster's metadata take
/// precedence.
fn overridden_setting_problems(config: &NodeConfig, image: &MetadataImage) -> Vec<Problem> {
    let mut found = Vec::new();
    if config.security.authorizer.is_some() && !is_enforced(image) {
        found.push(unsafe_setting_problem(
            "authorizer.class.name",
            "authorizer.class.name has no effect at the cluster's feature level, so every user may do everything",
            "run `ottla cluster upgrade`; its --dry-run lists who would be denied",
        ));
    }
    if let Some(user) = config
        .security
        .administrator
        .as_ref()
        .map(|it| it.user.as_str())
        && image.users().administrator() != Some(user)
        && let Some(obstacle) =
            obstacle_to_administrator(user, config.security.authorizer.as_ref(), image)
    {
        found.push(unused_setting_problem(
            "admin.password",
            &format!("the initial password of the administrator {user} has no effect, because {obstacle}"),
            "remove admin.password and admin.password.file; to get an administrator, add a user to super.users",
        ));
    }
    let agreed = image.cluster_overrides();
    let agreed = agreed.and_then(|all| all.get(MIN_INSYNC_REPLICAS));
    if let Some(given) = config.values.text(MIN_INSYNC_REPLICAS)
        && agreed.is_none_or(|agreed| agreed != given)
    {
        found.push(unsafe_setting_problem(
            MIN_INSYNC_REPLICAS,
            &format!(
                "{MIN_INSYNC_REPLICAS}={given} in the node's configuration has no effect, because it counts only when a cluster is created"
            ),
            &format!(
                "run `ottla broker config set {MIN_INSYNC_REPLICAS}={given}`, or remove it from the node's configuration"
            ),
        ));
    }
    found
}

/// Reports dynamic settings that have no effect, each with the command that removes it. `flag` is
/// appended to that command: ` --id N` for one broker's settings, or an empty string for the
/// cluster's defaults.
fn unused_dynamic_setting_problems(overrides: Option<&Overrides>, flag: &str) -> Vec<Problem> {
    let keys = overrides.into_iter().flat_map(Overrides::keys);
    let stored =
        keys.filter(|key| broker_keys::find_given(key).is_some_and(|key| key.is_stored_only()));
    let idle = stored.map(|key| {
        let message = format!("the dynamic setting {key} has no effect in ottla");
        let cure = format!("remove it with `ottla broker config unset {key}{flag}`");
        unused_setting_problem(key, &message, &cure)
    });
    idle.collect()
}
