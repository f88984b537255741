//! Tests that features which are in use block a downgrade of the feature level. There is one case
//! for each variant of `Usage`.

use ottla_config::cordon::CORDONED_LOG_DIRS;
use ottla_metadata::TRANSACTION_TOPIC;
use ottla_metadata::feature::{Feature, Usage};
use ottla_metadata::image::{ASSIGNMENTS, COUNTER_MARGIN, MoveThrottle};
use ottla_metadata::mirror::Site;
use ottla_metadata::mirror::{
    Mirror, MirrorOptions, MirrorState, MirroredTopic, NO_MIRROR, Phase, SourceSecret,
};
use ottla_metadata::node::NodeRecord;
use ottla_metadata::record::{BrokerRegistration, FEATURE_MIN};
use ottla_metadata::remote::{BACKUP_EXCLUDE, TIERING};
use ottla_metadata::testing::security_records;

use super::*;
use FeatureChange::{SafeDowngrade, UnsafeDowngrade};
use FeatureErrorKind as E;

struct DowngradeCase {
    usage: Usage,
    /// The lowest feature level at which the cluster can keep using the feature.
    level: u16,
    /// Whether an unsafe downgrade is allowed while the feature is in use, at the cost of the
    /// feature's state.
    allows_unsafe_downgrade: bool,
    refusal: FeatureErrorKind,
}

/// One case for each feature whose use blocks a downgrade. The order matters: if several features
/// block the same downgrade, the controller reports the one that comes first in this list.
fn downgrade_cases() -> Vec<DowngradeCase> {
    let obstacle = |usage, level, refusal| DowngradeCase {
        usage,
        level,
        allows_unsafe_downgrade: false,
        refusal,
    };
    let loss = |usage, level, refusal| DowngradeCase {
        usage,
        level,
        allows_unsafe_downgrade: true,
        refusal,
    };
    let setting = "log.retention.ms";
    vec![
        obstacle(Usage::RecoveredQuorum, 9, E::Recovered),
        obstacle(Usage::Handovers, 19, E::HandingOver),
        obstacle(Usage::Standby, 20, E::ReadOnly),
        obstacle(Usage::Stamps, 15, E::NeedsStamps),
        obstacle(Usage::Restores, 20, E::Restoring),
        obstacle(Usage::TieredMirroredTopics, 16, E::TiersMirroredTopic),
        obstacle(Usage::MirrorLogins, 16, E::HasMirrorLogin),
        obstacle(Usage::Mirrors, 10, E::HasMirrors),
        obstacle(Usage::ObjectStore, 11, E::HasRemote),
        loss(Usage::SafestSettings, 14, E::SettingsDiffer { setting }),
        loss(Usage::Transactions, 5, E::LosesTransactions),
        obstacle(Usage::NodeRecords, 9, E::HasNodeRecord { node: broker(3) }),
        obstacle(Usage::Cordons, 9, E::Cordoned { broker: broker(2) }),
        obstacle(Usage::Moves, 3, E::Moving { count: 1 }),
        obstacle(Usage::LimitedBrokers, 3, E::Limited { count: 1 }),
        loss(Usage::GroupConfigs, 2, E::Loses { count: 1 }),
        loss(Usage::Subscriptions, 6, E::LosesSubscriptions { count: 1 }),
        loss(Usage::ShareSettings, 12, E::LosesShareGroups),
        loss(Usage::RetrySettings, 17, E::LosesRetryDelays),
        loss(Usage::RegistrySettings, 18, E::LosesRegistry),
        loss(Usage::KeptTopics, 8, E::LosesKeptTopics { count: 1 }),
        loss(Usage::SecurityRecords, 4, E::LosesSecurity),
        loss(Usage::HttpProduce, 22, E::LosesHttpProduce),
        loss(Usage::MoveThrottles, 24, E::LosesMoveThrottles),
        loss(Usage::Healing, 27, E::LosesHealing),
        obstacle(Usage::AclGroups, 28, E::HasAclGroups),
        obstacle(Usage::SubgroupDenies, 29, E::DeniesSubgroups),
        obstacle(Usage::Schedules, 29, E::HasSchedules),
    ]
}

/// A cluster of three brokers at the highest feature level, which has the topic "t" and uses the
/// features listed in `usages`.
fn world_using_features(usages: &[Usage]) -> TestCluster {
    let mut world = TestCluster::with_brokers(settings(), 3).with_topic_on_brokers(&[1, 2]);
    world.grants_handovers = false;
    for usage in usages {
        start_using_feature(&mut world, *usage);
    }
    world
}

fn start_using_feature(world: &mut TestCluster, usage: Usage) {
    let id = world.topic("t").id();
    let of_topic = |key, value| config_record(Resource::Topic(id.to_bytes()), key, value);
    let of_group = |key, value| config_record(Resource::Group("g".to_owned()), key, value);
    match usage {
        Usage::RecoveredQuorum => world.apply(vec![registration_after_recovery()]),
        Usage::Handovers => world.apply(vec![Record::Handover {
            topic: id.to_bytes(),
            partition: 0,
            is_asked: true,
        }]),
        Usage::Standby => world.apply(vec![Record::Site(Box::new(Site {
            is_read_only: true,
            ..Site::default()
        }))]),
        Usage::Stamps => world.apply(vec![of_topic(BACKUP_EXCLUDE, "true")]),
        Usage::Restores => world.apply(vec![mirrored_topic_record(id, NO_MIRROR)]),
        Usage::TieredMirroredTopics => {
            world.apply(vec![
                mirror_record("{}"),
                mirrored_topic_record(id, "m"),
                of_topic(TIERING, "true"),
            ]);
        }
        Usage::MirrorLogins => world.apply(vec![mirror_record(r#"{"login":{},"version":2}"#)]),
        Usage::Mirrors => world.apply(vec![mirror_record("{}")]),
        Usage::ObjectStore => world.apply(vec![of_topic(TIERING, "true")]),
        Usage::SafestSettings => {
            for node in [1, 2] {
                let values = [("log.retention.ms".to_owned(), node.to_string())];
                world.run(Command::Checkup(Checkup::Settings(
                    broker(node),
                    values.into(),
                )));
            }
        }
        Usage::Transactions => {
            world
                .create_topic(new_topic_with_counts(TRANSACTION_TOPIC, 1, 1))
                .unwrap();
        }
        Usage::NodeRecords => {
            let value = Some(NodeRecord {
                has_joined: true,
                ..NodeRecord::default()
            });
            world.apply(vec![Record::Node { node: 3, value }]);
        }
        Usage::Cordons => world.apply(vec![config_record(
            Resource::Broker(2),
            CORDONED_LOG_DIRS,
            "*",
        )]),
        Usage::Moves => reassignments::reassign_to(world, &[1, 3]),
        Usage::LimitedBrokers => {
            world.apply(vec![config_record(
                Resource::Broker(4),
                ASSIGNMENTS,
                "none",
            )]);
        }
        Usage::GroupConfigs => world.apply(vec![of_group("consumer.session.timeout.ms", "50000")]),
        Usage::Subscriptions => {
            let resource = Resource::ClientMetrics("s".to_owned());
            world.apply(vec![config_record(resource, "metrics", "*")]);
        }
        Usage::ShareSettings => world.apply(vec![of_group("share.delivery.count.limit", "3")]),
        Usage::RetrySettings => world.apply(vec![of_group("share.retry.delay.ms", "3")]),
        Usage::RegistrySettings => {
            world.apply(vec![of_topic("confluent.value.schema.validation", "true")]);
        }
        Usage::KeptTopics => {
            world
                .create_topic(new_topic_with_counts("kept", 1, 1))
                .unwrap();
            world.apply(vec![Record::TopicDeletion {
                id: world.topic("kept").id().to_bytes(),
                name: "kept".to_owned(),
                deleted_at: 0,
                kept_until: 1,
                next_broker_epoch: 0,
                next_producer_id: 0,
            }]);
        }
        Usage::SecurityRecords => world.apply(security_records()),
        Usage::MoveThrottles => {
            let throttle = MoveThrottle {
                previous: None,
                value: "5".to_owned(),
            };
            let resource = ottla_metadata::ConfigResource::Broker(broker(1));
            world.apply(vec![MoveThrottle::record(
                &resource,
                "rate",
                Some(throttle),
            )]);
        }
        Usage::Healing => world.apply(vec![config_record(
            Resource::Cluster,
            "balance.repair.after.ms",
            "60000",
        )]),
        Usage::AclGroups => {
            world.apply(vec![config_record(
                Resource::Cluster,
                "acl.groups.claim",
                "groups",
            )]);
        }
        Usage::Schedules => world.apply(vec![of_topic("schedule.target", "other")]),
        Usage::SubgroupDenies => {
            let mut records = security_records();
            records.retain_mut(|record| {
                let Record::Acl { acl, .. } = record else {
                    return false;
                };
                acl.principal = "Group:/a/*".to_owned();
                acl.permission = ottla_metadata::acl::Permission::Deny;
                true
            });
            world.apply(records);
        }
        Usage::HttpProduce => {
            world.apply(vec![config_record(Resource::Cluster, "http.produce", "on")]);
        }
    }
}

fn config_record(resource: Resource, key: &str, value: &str) -> Record {
    Record::Config {
        resource,
        key: key.to_owned(),
        value: Some(value.to_owned()),
    }
}

fn registration_after_recovery() -> Record {
    Record::BrokerRegistration(BrokerRegistration {
        broker: 5,
        epoch: COUNTER_MARGIN,
        incarnation: [5; 16],
        registered_at: 0,
        endpoints: Vec::new(),
        rack: None,
        directories: vec![[5; 16]],
        feature_min: FEATURE_MIN,
        feature_max: FEATURE_MAX,
        fenced: true,
        in_controlled_shutdown: false,
    })
}

fn mirror_record(secret: &str) -> Record {
    let options = MirrorOptions {
        source: vec!["source:9092".to_owned()],
        topics: Vec::new(),
        patterns: Vec::new(),
        exclude: Vec::new(),
        groups: Vec::new(),
        copy_groups: false,
        copy_acls: false,
        copy_quotas: false,
        throttle: None,
        replication_factor: None,
        sync_interval_ms: 1_000,
        allow_missed_deletes: false,
    };
    let mirror = Mirror {
        options,
        secret: SourceSecret(secret.to_owned()),
        source_cluster: "source".to_owned(),
        state: MirrorState::Running,
        promoted: Vec::new(),
        acls: Vec::new(),
        quotas: Vec::new(),
    };
    Record::of_mirror("m", &mirror)
}

fn mirrored_topic_record(id: TopicId, mirror: &str) -> Record {
    let state = MirroredTopic {
        mirror: mirror.to_owned(),
        source_id: [7; 16],
        phase: Phase::Following,
        complete_at: 0,
        stops: Vec::new(),
        reversal: None,
    };
    Record::of_mirrored_topic(id, &state)
}

/// Decides a downgrade and returns its records without applying them.
fn decide_downgrade(
    world: &TestCluster,
    level: u16,
    change: FeatureChange,
) -> Result<Vec<Record>, FeatureErrorKind> {
    let command = UpdateFeatures {
        updates: vec![FeatureUpdate {
            feature: FEATURE.to_owned(),
            level: level.cast_signed(),
            change,
        }],
        validate_only: false,
    };
    let decision = update_features(&world.image, &command);
    decision.outcome.map_err(|error| error.kind)?;
    Ok(decision.records)
}

#[test]
fn every_reason_to_refuse_a_downgrade_has_a_test_case() {
    let mut of_table: Vec<Usage> = Vec::new();
    for feature in Feature::ALL {
        of_table.extend(feature.obstacles());
        of_table.extend(feature.losses());
    }
    of_table.sort_unstable();
    let of_cases: Vec<Usage> = downgrade_cases().iter().map(|case| case.usage).collect();
    assert_eq!(of_cases, of_table);
}

#[test]
fn a_feature_in_use_blocks_only_downgrades_below_its_level() {
    for DowngradeCase {
        usage,
        level,
        allows_unsafe_downgrade,
        refusal,
    } in downgrade_cases()
    {
        let world = world_using_features(&[usage]);
        let just_below = decide_downgrade(&world, level - 1, SafeDowngrade);
        assert_eq!(just_below, Err(refusal), "{usage:?}");
        for wanted in FEATURE_MIN..=FEATURE_MAX {
            let is_allowed = wanted >= level;
            let safely = decide_downgrade(&world, wanted, SafeDowngrade);
            assert_eq!(safely.is_ok(), is_allowed, "{usage:?} at {wanted}");
            let unsafely = decide_downgrade(&world, wanted, UnsafeDowngrade);
            assert_eq!(
                unsafely.is_ok(),
                is_allowed || allows_unsafe_downgrade,
                "{usage:?} at {wanted}"
            );
        }
    }
}

#[test]
fn an_unsafe_downgrade_deletes_unsupported_state_except_transactions() {
    for DowngradeCase { usage, level, .. } in downgrade_cases()
        .into_iter()
        .filter(|case| case.allows_unsafe_downgrade)
    {
        let mut world = world_using_features(&[usage]);
        world.apply(decide_downgrade(&world, level - 1, UnsafeDowngrade).unwrap());
        let again = decide_downgrade(
            &world.at_feature_level(FEATURE_MAX),
            level - 1,
            SafeDowngrade,
        );
        assert_eq!(again.is_err(), usage == Usage::Transactions, "{usage:?}");
    }
}

#[test]
fn a_running_restore_allows_a_downgrade_from_level_19_to_15_but_not_to_14() {
    let world = world_using_features(&[Usage::Restores]).at_feature_level(19);
    assert!(decide_downgrade(&world, 15, SafeDowngrade).is_ok());
    assert_eq!(
        decide_downgrade(&world, 14, SafeDowngrade),
        Err(E::NeedsStamps)
    );
}

#[test]
fn a_downgrade_across_several_levels_removes_a_config_only_once() {
    let world = world_using_features(&[Usage::RetrySettings]);
    for wanted in [16, 11, 1] {
        let records = decide_downgrade(&world, wanted, UnsafeDowngrade).unwrap();
        let removals = records
            .iter()
            .filter(|it| matches!(it, Record::Config { .. }));
        assert_eq!(removals.count(), 1, "{wanted}");
    }
}

#[test]
fn a_refused_downgrade_reports_the_first_blocking_feature() {
    let cases = downgrade_cases();
    for (position, earlier) in cases.iter().enumerate() {
        let alone = world_using_features(&[earlier.usage]);
        for later in &cases[position + 1..] {
            let both = world_using_features(&[later.usage, earlier.usage]);
            let wanted = earlier.level.min(later.level) - 1;
            assert_eq!(
                decide_downgrade(&both, wanted, SafeDowngrade).unwrap_err(),
                decide_downgrade(&alone, wanted, SafeDowngrade).unwrap_err(),
                "{:?} and {:?}",
                earlier.usage,
                later.usage
            );
        }
    }
}
