//! Tests of the APIs that describe and change configs.

use ottla_wire::messages::alter_configs::{self as legacy, AlterConfigsRequest};
use ottla_wire::messages::describe_configs::{
    DescribeConfigsRequest, DescribeConfigsResource, DescribeConfigsResult,
};
use ottla_wire::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use ottla_wire::messages::list_config_resources::ListConfigResourcesRequest;
use ottla_wire::messages::unregister_broker::UnregisterBrokerRequest;
use ottla_wire::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};

use super::*;
use crate::handler::cluster::{unregister_broker, update_features};
use crate::handler::configs::{
    alter_configs, describe_configs, incremental_alter_configs, list_config_resources,
};

fn config_resource(kind: i8, name: &str) -> DescribeConfigsResource<'_> {
    DescribeConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configuration_keys: None,
    }
}

fn describe_request(resources: Vec<DescribeConfigsResource<'_>>) -> DescribeConfigsRequest<'_> {
    DescribeConfigsRequest {
        resources,
        include_synonyms: true,
        include_documentation: false,
    }
}

fn value_and_source<'a>(result: &'a DescribeConfigsResult<'_>, key: &str) -> Option<(&'a str, i8)> {
    let config = result.configs.iter().find(|config| config.name == key)?;
    Some((config.value.as_deref()?, config.config_source))
}

fn config_change<'a>(
    kind: i8,
    name: &'a str,
    key: &'a str,
    op: i8,
    value: &'a str,
) -> AlterConfigsResource<'a> {
    AlterConfigsResource {
        resource_type: kind,
        resource_name: name.into(),
        configs: vec![AlterableConfig {
            name: key.into(),
            config_operation: op,
            value: Some(value.into()),
        }],
    }
}

#[test]
fn values_are_described_with_their_source() {
    with_test_node(&[("log.retention.hours", "2")], |world| async move {
        world.create_topic("t", 1).await;
        let resources = vec![
            config_change(2, "t", "segment.bytes", 0, "1MiB"),
            config_change(4, "", "message.max.bytes", 0, "2MiB"),
            config_change(4, "1", "log.index.interval.bytes", 0, "8192"),
        ];
        let request = IncrementalAlterConfigsRequest {
            resources,
            validate_only: false,
        };
        let response = call_api!(
            world,
            IncrementalAlterConfigs,
            1,
            incremental_alter_configs::handle,
            request
        );
        assert!(
            response
                .responses
                .iter()
                .all(|r| r.error_code == ErrorCode::None)
        );
        for version in 1..=4 {
            let request = describe_request(vec![
                config_resource(2, "t"),
                config_resource(4, "1"),
                config_resource(4, ""),
            ]);
            let response = call_api!(
                world,
                DescribeConfigs,
                version,
                describe_configs::handle,
                request
            );
            let [topic, broker, cluster] = response.results.as_slice() else {
                panic!()
            };
            assert_eq!(
                value_and_source(topic, "segment.bytes"),
                Some(("1048576", 1))
            );
            assert_eq!(
                value_and_source(topic, "index.interval.bytes"),
                Some(("8192", 2))
            );
            assert_eq!(
                value_and_source(topic, "max.message.bytes"),
                Some(("2097152", 3))
            );
            assert_eq!(
                value_and_source(topic, "retention.ms"),
                Some(("7200000", 4))
            );
            assert_eq!(
                value_and_source(topic, "cleanup.policy"),
                Some(("delete", 5))
            );
            assert_eq!(
                value_and_source(broker, "message.max.bytes"),
                Some(("2097152", 3))
            );
            assert_eq!(value_and_source(broker, "num.io.threads"), Some(("8", 5)));
            let names: Vec<_> = cluster.configs.iter().map(|config| &*config.name).collect();
            assert_eq!(names, ["flush.on.ack", "message.max.bytes"]);
        }
    });
}

#[test]
fn keys_synonyms_and_documentation_are_described_only_if_requested() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let wanted = DescribeConfigsResource {
            configuration_keys: Some(vec!["retention.ms".into(), "no.such.key".into()]),
            ..config_resource(2, "t")
        };
        let request = DescribeConfigsRequest {
            resources: vec![wanted],
            include_synonyms: false,
            include_documentation: true,
        };
        let response = call_api!(world, DescribeConfigs, 4, describe_configs::handle, request);
        let [only] = response.results[0].configs.as_slice() else {
            panic!()
        };
        assert_eq!((&*only.name, only.config_type), ("retention.ms", 5));
        assert!(only.synonyms.is_empty());
        assert!(
            only.documentation
                .as_ref()
                .is_some_and(|text| !text.is_empty())
        );
    });
}

#[test]
fn each_invalid_resource_gets_its_own_error_code() {
    with_test_node(&[], |world| async move {
        let table = [
            (config_resource(2, "x"), ErrorCode::UnknownTopicOrPartition),
            (config_resource(2, ".."), ErrorCode::InvalidTopicException),
            (config_resource(4, "2"), ErrorCode::InvalidRequest),
            (config_resource(4, "x"), ErrorCode::InvalidRequest),
            (config_resource(8, "2"), ErrorCode::InvalidRequest),
            (config_resource(99, "1"), ErrorCode::InvalidRequest),
        ];
        let (resources, codes): (Vec<_>, Vec<_>) = table.into_iter().unzip();
        let response = call_api!(
            world,
            DescribeConfigs,
            4,
            describe_configs::handle,
            describe_request(resources)
        );
        let found: Vec<_> = response
            .results
            .iter()
            .map(|result| result.error_code)
            .collect();
        assert_eq!(found, codes);
    });
}

#[test]
fn invalid_config_changes_fail_and_valid_ones_are_applied() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        let table = [
            (
                config_change(2, "t", "retention.ms", 9, "1"),
                ErrorCode::InvalidRequest,
            ),
            (
                config_change(2, "x", "retention.ms", 0, "1"),
                ErrorCode::UnknownTopicOrPartition,
            ),
            (
                config_change(4, "7", "message.max.bytes", 0, "1"),
                ErrorCode::BrokerIdNotRegistered,
            ),
            (
                config_change(4, "1", "num.partitions", 0, "1"),
                ErrorCode::InvalidRequest,
            ),
            (
                config_change(4, "", "num.partition", 0, "1"),
                ErrorCode::InvalidConfig,
            ),
            (
                config_change(16, "m", "k", 0, "1"),
                ErrorCode::InvalidRequest,
            ),
            (
                config_change(2, "t", "cleanup.policy", 2, "compact"),
                ErrorCode::None,
            ),
        ];
        let (resources, codes): (Vec<_>, Vec<_>) = table.into_iter().unzip();
        for version in 0..=1 {
            let request = IncrementalAlterConfigsRequest {
                resources: resources.clone(),
                validate_only: false,
            };
            let response = call_api!(
                world,
                IncrementalAlterConfigs,
                version,
                incremental_alter_configs::handle,
                request
            );
            let found: Vec<_> = response
                .responses
                .iter()
                .map(|each| each.error_code)
                .collect();
            assert_eq!(found, codes);
            let names: Vec<_> = response
                .responses
                .iter()
                .map(|each| &each.resource_name)
                .collect();
            assert_eq!(names[6], "t");
        }
        let image = world.broker.metadata.image();
        let topic = image.topics().by_name("t").unwrap();
        assert_eq!(
            image.topic_overrides(topic.id()).unwrap()["cleanup.policy"],
            "delete,compact"
        );
    });
}

#[test]
fn legacy_alter_configs_replaces_all_overrides() {
    with_test_node(&[], |world| async move {
        world.create_topic("t", 1).await;
        for version in 0..=2 {
            for (key, text) in [("retention.ms", "1"), ("segment.ms", "2")] {
                let resource = legacy::AlterConfigsResource {
                    resource_type: 2,
                    resource_name: "t".into(),
                    configs: vec![legacy::AlterableConfig {
                        name: key.into(),
                        value: Some(text.into()),
                    }],
                };
                let request = AlterConfigsRequest {
                    resources: vec![resource],
                    validate_only: false,
                };
                let response =
                    call_api!(world, AlterConfigs, version, alter_configs::handle, request);
                assert_eq!(response.responses[0].error_code, ErrorCode::None);
            }
            let image = world.broker.metadata.image();
            let topic = image.topics().by_name("t").unwrap();
            let overrides = image.topic_overrides(topic.id()).unwrap();
            assert_eq!(
                overrides.iter().collect::<Vec<_>>(),
                [(&"segment.ms".to_owned(), &"2".to_owned())]
            );
        }
    });
}

#[test]
fn a_group_with_config_overrides_is_described_and_listed() {
    with_test_node(&[], |world| async move {
        let request = IncrementalAlterConfigsRequest {
            resources: vec![config_change(
                32,
                "g",
                "consumer.session.timeout.ms",
                0,
                "50000",
            )],
            validate_only: false,
        };
        let altered = call_api!(
            world,
            IncrementalAlterConfigs,
            1,
            incremental_alter_configs::handle,
            request
        );
        assert_eq!(altered.responses[0].error_code, ErrorCode::None);
        let request = describe_request(vec![
            config_resource(32, "g"),
            config_resource(32, "h"),
            config_resource(32, ""),
        ]);
        let response = call_api!(world, DescribeConfigs, 4, describe_configs::handle, request);
        let [own, other, nameless] = response.results.as_slice() else {
            panic!()
        };
        let key = "consumer.session.timeout.ms";
        assert_eq!(value_and_source(own, key), Some(("50000", 8)));
        assert_eq!(value_and_source(other, key), Some(("45000", 5)));
        assert_eq!(nameless.error_code, ErrorCode::InvalidRequest);
        for (version, types, expected) in [
            (0, vec![], vec![]),
            (1, vec![32], vec![("g", 32)]),
            (1, vec![4, 8], vec![("1", 4), ("1", 8)]),
        ] {
            let request = ListConfigResourcesRequest {
                resource_types: types,
            };
            let response = call_api!(
                world,
                ListConfigResources,
                version,
                list_config_resources::handle,
                request
            );
            let found = response.config_resources.iter();
            let found: Vec<_> = found
                .map(|r| (&*r.resource_name, r.resource_type))
                .collect();
            assert_eq!(found, expected);
        }
    });
}

#[test]
fn a_broker_serves_only_its_own_loggers_and_validates_changes() {
    with_test_node(&[], |world| async move {
        let request = describe_request(vec![config_resource(8, "1"), config_resource(8, "2")]);
        let response = call_api!(world, DescribeConfigs, 4, describe_configs::handle, request);
        let [own, other] = response.results.as_slice() else {
            panic!()
        };
        assert!(value_and_source(own, "ottla.net").is_some_and(|(_, source)| source == 6));
        assert_eq!(other.error_code, ErrorCode::InvalidRequest);
        let request = IncrementalAlterConfigsRequest {
            resources: vec![
                config_change(8, "1", "ottla::nothing", 0, "DEBUG"),
                config_change(8, "1", "ottla.net", 0, "LOUD"),
                config_change(8, "1", "root", 1, ""),
                config_change(8, "1", "ottla.net", 0, "debug"),
            ],
            validate_only: true,
        };
        let altered = call_api!(
            world,
            IncrementalAlterConfigs,
            1,
            incremental_alter_configs::handle,
            request
        );
        let codes: Vec<_> = altered.responses.iter().map(|r| r.error_code).collect();
        assert_eq!(
            codes,
            [
                ErrorCode::InvalidConfig,
                ErrorCode::InvalidConfig,
                ErrorCode::InvalidRequest,
                ErrorCode::None
            ]
        );
    });
}

/// Regression: kafka-configs.sh reported "Completed updating config" for keys that the broker
/// ignores, or reads only at startup.
#[test]
fn a_rejected_broker_config_change_reports_the_reason() {
    with_test_node(&[], |world| async move {
        for (key, new, reason) in [
            ("listeners", "PLAINTEXT://:9", "restart it"),
            ("queued.max.requests", "9", "nothing would change"),
            ("ssl.provider", "SunJSSE", "nothing would change"),
            ("principal.builder.class", "a.B", "nothing would change"),
            ("listener.security.protocol.map", "A:SSL", "restart it"),
            ("num.io.threads", "many", "Not a number"),
            ("log.cleaner.dedupe.buffer.size", "1MiB", "more than 1 MiB"),
        ] {
            let request = IncrementalAlterConfigsRequest {
                resources: vec![config_change(4, "1", key, 0, new)],
                validate_only: false,
            };
            let altered = call_api!(
                world,
                IncrementalAlterConfigs,
                1,
                incremental_alter_configs::handle,
                request
            );
            let refusal = altered.responses[0].error_message.as_deref();
            assert!(
                refusal.is_some_and(|text| text.contains(reason)),
                "{key}: {refusal:?}"
            );
        }
        let request = describe_request(vec![config_resource(4, "1")]);
        let response = call_api!(world, DescribeConfigs, 4, describe_configs::handle, request);
        let read_only = |name: &str| {
            let mut all = response.results[0].configs.iter();
            all.find(|config| config.name == name).unwrap().read_only
        };
        assert!(read_only("listeners") && read_only("queued.max.requests"));
        assert!(!read_only("listener.security.protocol.map"));
        assert!(!read_only("max.connections"));
    });
}

#[test]
fn a_dynamic_setting_reaches_the_running_node() {
    with_test_node(&[], |world| async move {
        let mut live = world.broker.live.subscribe();
        live.mark_unchanged();
        let request = IncrementalAlterConfigsRequest {
            resources: vec![config_change(4, "1", "max.connections.per.ip", 0, "1")],
            validate_only: false,
        };
        let altered = call_api!(
            world,
            IncrementalAlterConfigs,
            1,
            incremental_alter_configs::handle,
            request
        );
        assert_eq!(altered.responses[0].error_code, ErrorCode::None);
        let now = live.wait_for(|live| live.connections_per_ip_max == 1).await;
        assert!(now.is_ok());
    });
}

#[test]
fn unregister_broker_removes_the_registration() {
    with_test_node(&[], |world| async move {
        for (broker_id, code) in [(9, ErrorCode::BrokerIdNotRegistered), (1, ErrorCode::None)] {
            let request = UnregisterBrokerRequest { broker_id };
            let response = call_api!(
                world,
                UnregisterBroker,
                0,
                unregister_broker::handle,
                request
            );
            assert_eq!(response.error_code, code, "{broker_id}");
        }
        assert!(
            world
                .broker
                .metadata
                .image()
                .brokers()
                .find(to_broker_id(1))
                .is_none()
        );
    });
}

#[test]
fn update_features_accepts_only_valid_level_changes() {
    with_test_node(&[], |world| async move {
        let change = |version: i16, level: i16, upgrade_type: i8| {
            let allow_downgrade = version == 0 && upgrade_type != 1;
            UpdateFeaturesRequest {
                feature_updates: vec![FeatureUpdateKey {
                    feature: "ottla.version".into(),
                    max_version_level: level,
                    allow_downgrade,
                    upgrade_type: if version == 0 { 1 } else { upgrade_type },
                }],
                ..UpdateFeaturesRequest::default()
            }
        };
        for version in 0..=2 {
            for (level, kind, code) in [
                (1, 1, ErrorCode::InvalidUpdateVersion),
                (1, 2, ErrorCode::None),
                (2, 1, ErrorCode::None),
                (99, 1, ErrorCode::InvalidUpdateVersion),
            ] {
                let request = change(version, level, kind);
                let response = call_api!(
                    world,
                    UpdateFeatures,
                    version,
                    update_features::handle,
                    request
                );
                assert_eq!(response.error_code, code, "{version}: {level}");
                let has_results = version < 2 && code == ErrorCode::None;
                assert_eq!(!response.results.is_empty(), has_results);
            }
        }
    });
}

/// Regression: a request that changed `log.retention.ms` failed if it also changed a key that ottla
/// ignores, such as `num.io.threads`.
#[test]
fn an_ignored_dynamic_key_is_stored_and_described_as_unused() {
    with_test_node(&[], |world| async move {
        let unused = ["num.io.threads", "num.replica.fetchers"];
        let mut both = config_change(4, "1", "log.retention.ms", 0, "1000");
        both.configs.extend(
            unused
                .iter()
                .flat_map(|key| config_change(4, "1", key, 0, "10").configs),
        );
        let request = IncrementalAlterConfigsRequest {
            resources: vec![both],
            validate_only: false,
        };
        let altered = call_api!(
            world,
            IncrementalAlterConfigs,
            1,
            incremental_alter_configs::handle,
            request
        );
        assert_eq!(altered.responses[0].error_code, ErrorCode::None);
        let request = DescribeConfigsRequest {
            include_documentation: true,
            ..describe_request(vec![config_resource(4, "1")])
        };
        let response = call_api!(world, DescribeConfigs, 4, describe_configs::handle, request);
        let broker = &response.results[0];
        assert_eq!(
            value_and_source(broker, "log.retention.ms"),
            Some(("1000", 2))
        );
        for key in unused {
            assert_eq!(value_and_source(broker, key), Some(("10", 2)));
            let config = broker
                .configs
                .iter()
                .find(|config| config.name == key)
                .unwrap();
            assert!(config.documentation.as_deref().unwrap().contains("unused"));
            assert!(!config.read_only);
        }
    });
}
