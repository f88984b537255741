//! Creates the coordinators' internal topics when a client first needs a coordinator.

use ottla_config::group::CoordinatorTopicConfig;
use ottla_metadata::{GROUP_TOPIC, TRANSACTION_TOPIC};
use ottla_telemetry::problems::{Code, Problem};
use ottla_wire::messages::create_topics::{CreatableTopic, CreatableTopicConfig};

use crate::handler::topics::create_topics::{request_auto_creation, topic_with_defaults};
use crate::request::context::Context;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::handler::coordinator_topic";

/// Tries to create `__consumer_offsets` if it does not exist.
pub(crate) async fn ensure_offsets_topic(cx: &Context) {
    let more = vec![("compression.type", "producer".to_owned())];
    create_if_missing(cx, GROUP_TOPIC, cx.broker.config.group.topic, more).await;
}

/// Tries to create `__transaction_state` if it does not exist.
pub(crate) async fn ensure_transaction_topic(cx: &Context) {
    let config = &cx.broker.config.transaction;
    let more = vec![
        ("compression.type", "uncompressed".to_owned()),
        ("min.insync.replicas", config.topic_min_isr.to_string()),
        ("unclean.leader.election.enable", "false".to_owned()),
    ];
    create_if_missing(cx, TRANSACTION_TOPIC, config.topic, more).await;
}

async fn create_if_missing(
    cx: &Context,
    name: &'static str,
    wanted: CoordinatorTopicConfig,
    mut configs: Vec<(&'static str, String)>,
) {
    if cx.broker.metadata.load().topics().by_name(name).is_some() {
        return;
    }
    configs.push(("cleanup.policy", "compact".to_owned()));
    configs.push(("segment.bytes", wanted.segment_bytes.to_string()));
    let configs = configs
        .into_iter()
        .map(|(name, value)| CreatableTopicConfig {
            name: name.into(),
            value: Some(value.into()),
        });
    let topic = CreatableTopic {
        num_partitions: wanted.partitions,
        replication_factor: wanted.replication_factor.unwrap_or(-1),
        configs: configs.collect(),
        ..topic_with_defaults(name)
    };
    for (topic, code) in request_auto_creation(cx, vec![topic]).await {
        tracing::warn!(
            target: LOG_TARGET,
            topic,
            %code,
            "cannot create the internal topic, so clients find no coordinator; see `ottla cluster health`"
        );
        let message = format!(
            "clients find no coordinator, because the internal topic {name} cannot be created ({code})"
        );
        let cure = "start more brokers, or lower offsets.topic.replication.factor and transaction.state.log.replication.factor; \
                    the next client creates the topic";
        let problem = Problem::new(Code::CoordinatorUnavailable, message).with_cure(cure);
        cx.broker
            .report_missing_topic(name, problem.affecting("topic", [name]));
    }
}
