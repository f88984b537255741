//! Tests that an upgrade leaves `http.produce` off, and that a downgrade removes the key, which
//! older releases do not know.

use ottla_config::http_produce::KEY;

use super::*;

fn http_produce_value(world: &TestCluster) -> Option<&str> {
    let values = world.image.cluster_overrides()?;
    values.get(KEY).map(String::as_str)
}

fn alter_broker_config(
    world: &mut TestCluster,
    broker: &str,
    change: ConfigChange,
) -> Result<(), AlterConfigsError> {
    let resource = NamedResource::Broker(broker.to_owned());
    let command = AlterConfigs {
        resources: vec![AlterResource { resource, change }],
        validate_only: false,
    };
    match world.run(Command::AlterConfigs(command)) {
        Outcome::AlterConfigs(mut outcomes) => outcomes.remove(0),
        other => panic!("{other:?}"),
    }
}

fn change_enabling_http_produce() -> ConfigChange {
    ConfigChange::Incremental(vec![(KEY.to_owned(), ConfigOp::Set(Some("on".to_owned())))])
}

fn set_feature_level(world: &mut TestCluster, level: i16, change: FeatureChange) {
    let command = UpdateFeatures {
        updates: vec![FeatureUpdate {
            feature: FEATURE.to_owned(),
            level,
            change,
        }],
        validate_only: false,
    };
    let outcome = world.run(Command::UpdateFeatures(command));
    assert!(matches!(outcome, Outcome::UpdateFeatures(Ok(()))));
}

#[test]
fn an_upgrade_turns_http_produce_off_and_a_downgrade_removes_the_key() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    assert_eq!(http_produce_value(&world), None);
    set_feature_level(&mut world, 21, FeatureChange::SafeDowngrade);
    set_feature_level(&mut world, 22, FeatureChange::Upgrade);
    assert_eq!(http_produce_value(&world), Some("off"));
    alter_broker_config(&mut world, "", ConfigChange::Replace(Vec::new())).unwrap();
    assert_eq!(http_produce_value(&world), Some("off"));
    set_feature_level(&mut world, 21, FeatureChange::SafeDowngrade);
    assert_eq!(http_produce_value(&world), None);
}

#[test]
fn http_produce_is_cluster_wide_and_needs_its_feature_level() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let for_one = alter_broker_config(&mut world, "1", change_enabling_http_produce());
    assert!(matches!(
        for_one,
        Err(AlterConfigsError::NotPerBroker { .. })
    ));
    set_feature_level(&mut world, 21, FeatureChange::SafeDowngrade);
    let too_early = alter_broker_config(&mut world, "", change_enabling_http_produce());
    assert!(matches!(
        too_early,
        Err(AlterConfigsError::Level { needed: 22, .. })
    ));
    set_feature_level(&mut world, 22, FeatureChange::Upgrade);
    alter_broker_config(&mut world, "", change_enabling_http_produce()).unwrap();
    assert_eq!(http_produce_value(&world), Some("on"));
}
