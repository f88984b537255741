//! The limit that the nodes' memory sets on new partitions.

use ottla_metadata::GROUP_TOPIC;
use ottla_metadata::image::Condition;
use ottla_metadata::node::NodeRecord;
use ottla_storage::time::WallMillis;

use super::*;

/// A node with 8 MiB has 6 MiB for one topic of this many partitions, if it has all their replicas.
const FITTING: i32 = 438;

fn declare(world: &mut TestCluster, node: i32, mebibytes: u64) {
    declare_with(world, node, mebibytes, "-1");
}

fn declare_with(world: &mut TestCluster, node: i32, mebibytes: u64, retention_ms: &str) {
    let sources = Sources {
        flags: vec![("log.retention.ms".to_owned(), retention_ms.to_owned())],
        ..Sources::default()
    };
    let config = NodeConfig::load(&sources).unwrap();
    let values = Vec::from_iter(agreement::declare(&config, Some(mebibytes << 20)));
    world.apply(vec![Condition::Settings { node, values }.into()]);
}

fn small_broker() -> TestCluster {
    let mut world = TestCluster::with_brokers(settings(), 1);
    declare(&mut world, 1, 8);
    world
}

/// The node that refuses a topic with one replica, and how many partitions it would take.
fn refusal(world: &mut TestCluster, name: &str, partitions: i32) -> Option<(i32, u64)> {
    match world.create_topic(new_topic_with_counts(name, partitions, 1)) {
        Ok(_) => None,
        Err(CreateTopicError::Memory(it)) => Some((it.node.get(), it.possible)),
        Err(other) => panic!("{other}"),
    }
}

/// Regression: a node of 256 MiB accepted 100 000 partitions, and ran out of memory at every start.
#[test]
fn the_number_that_a_refusal_names_is_the_largest_that_is_accepted() {
    let mut world = small_broker();
    assert_eq!(refusal(&mut world, "t", 5_000), Some((1, 438)));
    assert_eq!(refusal(&mut world, "t", FITTING + 1), Some((1, 438)));
    assert_eq!(refusal(&mut world, "t", FITTING), None);
    assert_eq!(refusal(&mut world, "u", 1), Some((1, 0)));
    assert_eq!(refusal(&mut world, GROUP_TOPIC, 50), None);
}

#[test]
fn the_topics_of_one_request_and_added_partitions_count_too() {
    let mut world = small_broker();
    let topics = [("a", 300), ("b", 300), ("c", 100)];
    let topics = topics.map(|(name, count)| new_topic_with_counts(name, count, 1));
    let created = world.create_topics(topics.into());
    assert!(matches!(
        created[..],
        [Ok(_), Err(CreateTopicError::Memory(_)), Ok(_)]
    ));
    let topics = ["a", "c"].map(|name| MorePartitions {
        topic: name.to_owned(),
        total: 330,
        assignments: None,
    });
    let outcome = world.run(Command::CreatePartitions(CreatePartitions {
        topics: topics.into(),
        validate_only: false,
    }));
    let Outcome::CreatePartitions(added) = outcome else {
        panic!("{outcome:?}");
    };
    assert!(matches!(
        added[..],
        [Ok(()), Err(CreatePartitionsError::Memory(_))]
    ));
}

#[test]
fn a_deleted_topic_counts_with_its_metadata_until_it_is_purged() {
    let mut world = small_broker();
    assert_eq!(refusal(&mut world, "t", FITTING), None);
    world.run(Command::DeleteTopics(DeleteTopics {
        topics: vec![TopicRef::Name("t".to_owned())],
        now: WallMillis::from_millis(0),
    }));
    assert_eq!(refusal(&mut world, "u", FITTING), Some((1, 375)));
}

#[test]
fn a_separate_controller_limits_all_partitions_and_an_unknown_memory_none() {
    let mut world = TestCluster::with_brokers(settings(), 1);
    let value = Some(NodeRecord {
        is_broker: false,
        ..NodeRecord::default()
    });
    world.apply(vec![Record::Node { node: 9, value }]);
    assert_eq!(refusal(&mut world, "t", 3_000), None);
    declare(&mut world, 9, 8);
    assert_eq!(refusal(&mut world, "u", 100), Some((9, 69)));
}

#[test]
fn new_partitions_go_to_brokers_that_keep_less_if_the_others_cannot_hold_them() {
    let mut world = TestCluster::with_brokers(settings(), 2);
    declare_with(&mut world, 1, 8, "-1");
    declare_with(&mut world, 2, 8, "1000");
    assert_eq!(refusal(&mut world, "t", 300), None);
    assert_eq!(world.image.topics().load(broker(2)).replicas, 0);
    assert_eq!(refusal(&mut world, "u", 200), None);
    assert_eq!(world.image.topics().load(broker(2)).replicas, 100);
}
