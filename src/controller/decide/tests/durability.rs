//! Tests of invariant C7: when the coordinators' topics wait for the disk, and when elections may
//! rely on that.

use ottla_metadata::{ConfigResource, GROUP_TOPIC, MetadataDelta, TRANSACTION_TOPIC, snapshot};
use ottla_storage::{LeaderEpoch, Offset};

use super::*;
use crate::decide::recovery::{Election, UncleanRecoveryPolicy, judge_election};

const FLUSH_ON_ACK: &str = "flush.on.ack";

fn world() -> TestCluster {
    let mut world = TestCluster::with_brokers(settings(), 3);
    for name in ["t", "_schemas", GROUP_TOPIC, TRANSACTION_TOPIC] {
        world = world.with_named_topic(name, &[1, 2, 3], &[]);
    }
    world
}

fn set(world: &mut TestCluster, topic: &str, key: &str, value: &str) {
    world.apply(vec![Record::Config {
        resource: Resource::Topic(world.topic(topic).id().to_bytes()),
        key: key.to_owned(),
        value: Some(value.to_owned()),
    }]);
}

fn durable_world() -> TestCluster {
    let mut world = world();
    set(&mut world, "t", FLUSH_ON_ACK, "true");
    world
}

fn inheriting(world: &TestCluster) -> Vec<&str> {
    let topics = world.image.topics_inheriting_durability();
    topics.map(|it| &**it.name()).collect()
}

#[test]
fn only_a_users_topic_makes_the_coordinators_topics_durable() {
    let both = &[GROUP_TOPIC, TRANSACTION_TOPIC][..];
    for (topic, key, value, expected) in [
        ("t", FLUSH_ON_ACK, "true", both),
        ("t", "flush.messages", "1", both),
        ("t", FLUSH_ON_ACK, "false", &[]),
        ("t", "flush.messages", "2", &[]),
        ("_schemas", FLUSH_ON_ACK, "true", &[]),
        (GROUP_TOPIC, FLUSH_ON_ACK, "true", &[]),
    ] {
        let mut world = world();
        set(&mut world, topic, key, value);
        assert_eq!(inheriting(&world), expected, "{topic} {key}={value}");
    }
}

#[test]
fn an_exemption_a_downgrade_and_a_deletion_end_the_durability_and_tell_the_brokers() {
    let before = durable_world();
    let mut exempted = durable_world();
    set(&mut exempted, GROUP_TOPIC, FLUSH_ON_ACK, "false");
    let downgraded = durable_world().at_feature_level(Feature::DurableCoordinators.level() - 1);
    let mut deleted = durable_world();
    let id = deleted.topic("t").id().to_bytes();
    deleted.apply(vec![Record::TopicRemoval { id }]);
    let offsets = ConfigResource::Topic(before.topic(GROUP_TOPIC).id());
    for (after, expected) in [
        (exempted, &[TRANSACTION_TOPIC][..]),
        (downgraded, &[]),
        (deleted, &[]),
    ] {
        assert_eq!(inheriting(&after), expected);
        assert!(
            MetadataDelta::between(&before.image, &after.image)
                .configs
                .contains(&offsets)
        );
        assert!(
            MetadataDelta::between(&after.image, &before.image)
                .configs
                .contains(&offsets)
        );
    }
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Synced(i32),
    SyncedInEarlierVersion,
    OffAndOn,
    /// Brokers 1 and 2 return, and only 2 is still a member.
    PowerCut,
}

fn carry_out(world: &mut TestCluster, step: Step) {
    let version = world.image.version();
    let synced = |id| Command::Checkup(Checkup::Synced(version, vec![broker(id)]));
    match step {
        Step::Synced(id) => drop(world.run(synced(id))),
        Step::SyncedInEarlierVersion => {
            carry_out(world, Step::OffAndOn);
            world.run(synced(2));
        }
        Step::OffAndOn => {
            set(world, "t", FLUSH_ON_ACK, "false");
            set(world, "t", FLUSH_ON_ACK, "true");
        }
        Step::PowerCut => {
            world.restart(1, false);
            world.restart(2, false);
            world.change_broker(3, BrokerState::Fenced);
        }
    }
}

#[test]
fn an_election_relies_only_on_a_replica_that_had_synced_before_its_crash() {
    let cases: [(&[Step], bool); 6] = [
        (&[Step::Synced(2), Step::PowerCut], true),
        (&[Step::PowerCut], false),
        (&[Step::Synced(1), Step::Synced(3), Step::PowerCut], false),
        (&[Step::PowerCut, Step::Synced(2)], false),
        (&[Step::Synced(2), Step::OffAndOn, Step::PowerCut], false),
        (&[Step::SyncedInEarlierVersion, Step::PowerCut], false),
    ];
    for (steps, is_elected) in cases {
        let mut world = durable_world();
        for step in steps {
            carry_out(&mut world, *step);
        }
        let image = snapshot::decode(&snapshot::encode(&world.image).unwrap()).unwrap();
        let topic = world.topic(TRANSACTION_TOPIC);
        let partition = world.partition(TRANSACTION_TOPIC, 0);
        let reports = [1, 2].map(|id| LogReport {
            broker: broker(id),
            broker_epoch: world.broker_epoch(id),
            leader_epoch: partition.leader_epoch,
            last_epoch: Some(LeaderEpoch::ZERO),
            epochs: Vec::new(),
            high_watermark: Offset::ZERO,
            log_end: Offset::from(9_u32),
            is_intact: true,
            is_in_doubt: false,
        });
        let policy =
            UncleanRecoveryPolicy::for_partition(&world.settings, &image, topic, partition, false);
        let election = judge_election(&image, partition, policy, &reports, Duration::MAX);
        assert_eq!(
            matches!(election, Election::Elect(_)),
            is_elected,
            "{steps:?}"
        );
    }
}
