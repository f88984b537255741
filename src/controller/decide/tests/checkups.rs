//! Tests how the controller handles slow and unresponsive brokers, and how it adds replicas to
//! internal topics.

use ottla_metadata::GROUP_TOPIC;
use ottla_metadata::image::Ailment;

use super::*;

fn three_brokers_with_topic(replicas: &[i32], minimum: &str) -> TestCluster {
    TestCluster::with_brokers(settings(), 3)
        .with_configured_topic(replicas, &[("min.insync.replicas", minimum)])
}

fn report_health(world: &mut TestCluster, id: i32, ailment: Option<Ailment>) {
    world.run(Command::Checkup(Checkup::Health(
        broker(id),
        world.broker_epoch(id),
        ailment,
    )));
}

/// Invariant N3: a slow broker is removed from an ISR only if at least two members, and at least
/// `min.insync.replicas`, remain.
#[test]
fn a_slow_leader_is_replaced_but_leaves_the_isr_only_if_enough_members_remain() {
    for (replicas, minimum, isr) in [
        (&[1, 2, 3][..], "1", &[2, 3][..]),
        (&[1, 2, 3], "3", &[1, 2, 3]),
        (&[1, 2], "1", &[1, 2]),
    ] {
        let mut world = three_brokers_with_topic(replicas, minimum);
        report_health(&mut world, 1, Some(Ailment::Slow));
        world.balance();
        assert_eq!(world.leader_isr_elr(), (2, isr.to_vec(), vec![]));
    }
}

#[test]
fn at_most_a_minority_of_brokers_is_kept_out_of_isrs_while_slow() {
    let mut world = three_brokers_with_topic(&[1, 2, 3], "1");
    report_health(&mut world, 3, Some(Ailment::Slow));
    report_health(&mut world, 1, Some(Ailment::Slow));
    assert_eq!(world.leader_isr_elr(), (1, vec![1, 2], vec![]));
    assert_eq!(
        world.propose_isr(&[1, 2, 3]),
        Err(AlterPartitionError::IneligibleReplica { broker: broker(3) })
    );
    report_health(&mut world, 3, None);
    assert_eq!(world.propose_isr(&[1, 2, 3]).unwrap().isr.len(), 3);
}

/// Regression: a leader whose links dropped packets for two seconds was replaced, and its
/// acknowledged records were truncated.
#[test]
fn an_unresponsive_broker_stays_in_the_isr_if_it_leads_or_min_isr_needs_it() {
    for (replicas, minimum, leader, isr) in [
        (&[1, 2, 3][..], "2", 1, &[1, 2, 3][..]),
        (&[1], "1", 1, &[1]),
        (&[2, 1, 3], "2", 2, &[2, 3]),
        (&[2, 1], "1", 2, &[2]),
        (&[2, 1], "2", 2, &[2, 1]),
    ] {
        let mut world = three_brokers_with_topic(replicas, minimum);
        world.run(Command::Checkup(Checkup::Silent(
            broker(1),
            world.broker_epoch(1),
        )));
        assert_eq!(world.leader_isr_elr(), (leader, isr.to_vec(), vec![]));
        assert!(!world.image.brokers().find(broker(1)).unwrap().is_fenced);
        assert_eq!(world.image.ailment(broker(1)), None);
    }
}

#[test]
fn an_internal_topic_gains_replicas_unless_its_replication_factor_was_set() {
    for (asked, declared, replicas) in [(-1, "", 2), (1, "", 1), (-1, "1", 1)] {
        let mut world = TestCluster::with_brokers(settings(), 1);
        world
            .create_topic(new_topic_with_counts(GROUP_TOPIC, 1, asked))
            .unwrap();
        world.register_and_unfence(registration(2));
        for id in [1, 2] {
            let values = [("default.replication.factor".to_owned(), declared.to_owned())];
            world.run(Command::Checkup(Checkup::Settings(
                broker(id),
                values.into(),
            )));
        }
        world.balance();
        assert_eq!(world.partition(GROUP_TOPIC, 0).replicas.len(), replicas);
    }
}

#[test]
fn a_slow_broker_gets_replicas_by_reassignment_but_not_from_new_topics() {
    let mut world = three_brokers_with_topic(&[1, 2], "1");
    report_health(&mut world, 3, Some(Ailment::Slow));
    world
        .create_topic(new_topic_with_counts("new", 6, 2))
        .unwrap();
    assert!(
        world
            .topic("new")
            .partitions()
            .all(|(_, it)| !it.replicas.contains(&broker(3)))
    );
    reassignments::reassign_to(&mut world, &[1, 3]);
    reassignments::set_isr(&mut world, &[1, 2, 3]);
    assert_eq!(
        reassignments::replica_lists(&world),
        reassignments::steady_state_replica_lists(&[1, 3])
    );
}

/// Invariant N2: if nodes have different retention settings, they all use the value that keeps the
/// most data. A downgrade to feature level 13 is then unsafe, because each node would go back to
/// its own value.
#[test]
fn a_downgrade_is_unsafe_while_the_nodes_differ_in_retention() {
    let mut world = three_brokers_with_topic(&[1], "1");
    for id in [1, 2] {
        let values = [("log.retention.ms".to_owned(), id.to_string())];
        world.run(Command::Checkup(Checkup::Settings(
            broker(id),
            values.into(),
        )));
    }
    let refusal =
        features::update_feature_level(&mut world, 13, FeatureChange::SafeDowngrade).unwrap_err();
    assert!(refusal.contains("differ in log.retention.ms"), "{refusal}");
    features::update_feature_level(&mut world, 13, FeatureChange::UnsafeDowngrade).unwrap();
    assert_eq!(world.image.declared_settings().count(), 0);
}
