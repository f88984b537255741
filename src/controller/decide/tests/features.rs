//! Tests the initial feature level, upgrades and downgrades.

use ottla_config::keys::group_keys::GroupConfigError;
use ottla_metadata::record::{FEATURE, FEATURE_MAX};
use ottla_metadata::snapshot;

use super::*;

fn registration_up_to_level(id: u8, max: u16) -> RegisterBroker {
    RegisterBroker {
        feature: FeatureRange { min: 1, max },
        ..registration(id)
    }
}

fn settings_with_initial_nodes(count: usize) -> Settings {
    Settings {
        founder_count: count,
        ..settings()
    }
}

pub(super) fn update_feature_level(
    world: &mut TestCluster,
    level: u16,
    change: FeatureChange,
) -> Result<(), String> {
    let command = UpdateFeatures {
        updates: vec![FeatureUpdate {
            feature: FEATURE.to_owned(),
            level: i16::try_from(level).unwrap(),
            change,
        }],
        validate_only: false,
    };
    match world.run(Command::UpdateFeatures(command)) {
        Outcome::UpdateFeatures(outcome) => outcome.map_err(|error| error.to_string()),
        other => panic!("{other:?}"),
    }
}

fn set_a_group_config(world: &mut TestCluster) -> Result<(), AlterConfigsError> {
    let ops = vec![(
        "consumer.session.timeout.ms".to_owned(),
        ConfigOp::Set(Some("50000".to_owned())),
    )];
    let command = AlterConfigs {
        resources: vec![AlterResource {
            resource: NamedResource::Group("g".to_owned()),
            change: ConfigChange::Incremental(ops),
        }],
        validate_only: false,
    };
    match world.run(Command::AlterConfigs(command)) {
        Outcome::AlterConfigs(mut outcome) => outcome.remove(0),
        other => panic!("{other:?}"),
    }
}

/// Regression: the first controller set the highest feature level that it supported, so initial
/// nodes with an older release could not read the first metadata entry.
#[test]
fn a_new_cluster_starts_at_the_highest_level_common_to_its_initial_nodes() {
    let mut world = TestCluster::new(settings_with_initial_nodes(3));
    world
        .register(registration_up_to_level(1, FEATURE_MAX))
        .unwrap();
    world
        .register(registration_up_to_level(2, FEATURE_MAX))
        .unwrap();
    assert_eq!(world.image.feature_level(), 0, "one is missing");
    // A repeated registration does not count as the third node.
    world
        .register(registration_up_to_level(2, FEATURE_MAX))
        .unwrap();
    assert_eq!(world.image.feature_level(), 0);
    world.register(registration_up_to_level(3, 1)).unwrap();
    assert_eq!(world.image.feature_level(), 1);
    // Upgrading broker 3 does not raise the level automatically.
    world
        .register(registration_up_to_level(3, FEATURE_MAX))
        .unwrap();
    assert_eq!(world.image.feature_level(), 1);

    let mut alone = TestCluster::new(settings_with_initial_nodes(0));
    alone
        .register(registration_up_to_level(1, FEATURE_MAX))
        .unwrap();
    assert_eq!(alone.image.feature_level(), FEATURE_MAX);
}

#[test]
fn an_upgrade_is_refused_until_every_broker_supports_the_level() {
    let mut world = TestCluster::new(settings_with_initial_nodes(2));
    world
        .register(registration_up_to_level(1, FEATURE_MAX))
        .unwrap();
    world.register(registration_up_to_level(2, 1)).unwrap();
    let refused =
        update_feature_level(&mut world, FEATURE_MAX, FeatureChange::Upgrade).unwrap_err();
    assert!(
        refused.contains("Broker 2 only supports versions 1-1"),
        "{refused}"
    );
    let newer = RegisterBroker {
        incarnation: Incarnation(Uuid::from_bytes([9; 16])),
        ..registration_up_to_level(2, FEATURE_MAX)
    };
    world.register(newer).unwrap();
    update_feature_level(&mut world, FEATURE_MAX, FeatureChange::Upgrade).unwrap();
    assert_eq!(world.image.feature_level(), FEATURE_MAX);
    let beyond = update_feature_level(&mut world, FEATURE_MAX + 1, FeatureChange::Upgrade);
    assert!(beyond.unwrap_err().contains("The controller only supports"));
    // A broker with the older release can no longer register.
    let older = RegisterBroker {
        incarnation: Incarnation(Uuid::from_bytes([8; 16])),
        ..registration_up_to_level(2, 1)
    };
    assert!(matches!(
        world.register(older),
        Err(RegisterError::Feature { .. })
    ));
}

#[test]
fn only_an_unsafe_downgrade_deletes_group_configs() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    set_a_group_config(&mut world).unwrap();
    let lower = Feature::GroupConfigs.level() - 1;
    for (change, reason) in [
        (FeatureChange::Upgrade, "Can't downgrade"),
        (FeatureChange::SafeDowngrade, "1 consumer groups"),
    ] {
        let refused = update_feature_level(&mut world, lower, change).unwrap_err();
        assert!(refused.contains(reason), "{refused}");
    }
    update_feature_level(&mut world, lower, FeatureChange::UnsafeDowngrade).unwrap();
    assert_eq!(world.image.feature_level(), lower);
    assert_eq!(world.image.group_overrides("g"), None);
    assert!(matches!(
        set_a_group_config(&mut world),
        Err(AlterConfigsError::Level { .. })
    ));
    let wrong_way = update_feature_level(&mut world, FEATURE_MAX, FeatureChange::SafeDowngrade);
    assert!(wrong_way.unwrap_err().contains("newer version"));
    update_feature_level(&mut world, FEATURE_MAX, FeatureChange::Upgrade).unwrap();
    set_a_group_config(&mut world).unwrap();
}

#[test]
fn a_group_accepts_only_group_config_keys() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    set_a_group_config(&mut world).unwrap();
    assert_eq!(
        world.image.group_overrides("g").unwrap()["consumer.session.timeout.ms"],
        "50000"
    );
    let command = AlterConfigs {
        resources: vec![AlterResource {
            resource: NamedResource::Group("g".to_owned()),
            change: ConfigChange::Replace(vec![("retention.ms".to_owned(), Some("1".to_owned()))]),
        }],
        validate_only: false,
    };
    let Outcome::AlterConfigs(outcome) = world.run(Command::AlterConfigs(command)) else {
        panic!("another outcome");
    };
    assert!(matches!(
        outcome[0],
        Err(AlterConfigsError::Group(
            GroupConfigError::UnknownKey { .. }
        ))
    ));
}

#[test]
fn metrics_subscriptions_need_their_feature_level_and_block_a_safe_downgrade() {
    let subscribe = |world: &mut TestCluster| {
        let ops = vec![("metrics".to_owned(), ConfigOp::Set(Some("*".to_owned())))];
        let command = AlterConfigs {
            resources: vec![AlterResource {
                resource: NamedResource::ClientMetrics("g".to_owned()),
                change: ConfigChange::Incremental(ops),
            }],
            validate_only: false,
        };
        match world.run(Command::AlterConfigs(command)) {
            Outcome::AlterConfigs(mut outcome) => outcome.remove(0),
            other => panic!("{other:?}"),
        }
    };
    let mut world = TestCluster::with_brokers(settings(), 1);
    set_a_group_config(&mut world).unwrap();
    subscribe(&mut world).unwrap();
    let loaded = snapshot::decode(&snapshot::encode(&world.image).unwrap()).unwrap();
    assert_eq!(loaded.configs().subscriptions().count(), 1);
    let lower = Feature::ClientMetrics.level() - 1;
    let refused =
        update_feature_level(&mut world, lower, FeatureChange::SafeDowngrade).unwrap_err();
    assert!(refused.contains("1 subscriptions"), "{refused}");
    update_feature_level(&mut world, lower, FeatureChange::UnsafeDowngrade).unwrap();
    assert_eq!(world.image.configs().subscriptions().count(), 0);
    assert!(world.image.group_overrides("g").is_some());
    let refused = subscribe(&mut world);
    assert!(matches!(refused, Err(AlterConfigsError::Level { .. })));
}

#[test]
fn share_group_configs_need_their_feature_level_and_block_a_safe_downgrade() {
    let configure = |world: &mut TestCluster, key: &str| {
        let ops = vec![(key.to_owned(), ConfigOp::Set(Some("3".to_owned())))];
        let resources = vec![AlterResource {
            resource: NamedResource::Group("g".to_owned()),
            change: ConfigChange::Incremental(ops),
        }];
        world.run(Command::AlterConfigs(AlterConfigs {
            resources,
            validate_only: false,
        }));
        world.image.group_overrides("g").unwrap().len()
    };
    let mut world = TestCluster::with_brokers(settings(), 1);
    set_a_group_config(&mut world).unwrap();
    assert_eq!(configure(&mut world, "share.delivery.count.limit"), 2);
    assert_eq!(configure(&mut world, "share.retry.delay.ms"), 3);
    let lower = Feature::ShareRetries.level() - 1;
    let refused =
        update_feature_level(&mut world, lower, FeatureChange::SafeDowngrade).unwrap_err();
    assert!(refused.contains("retry delays"), "{refused}");
    update_feature_level(&mut world, lower, FeatureChange::UnsafeDowngrade).unwrap();
    assert_eq!(configure(&mut world, "share.retry.delay.ms"), 2);
    let lower = Feature::ShareGroups.level() - 1;
    let refused =
        update_feature_level(&mut world, lower, FeatureChange::SafeDowngrade).unwrap_err();
    assert!(refused.contains("Share groups"), "{refused}");
    update_feature_level(&mut world, lower, FeatureChange::UnsafeDowngrade).unwrap();
    assert_eq!(configure(&mut world, "share.delivery.count.limit"), 1);
}
