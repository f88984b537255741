//! Tests the driver with an in-memory quorum: the grouping of commands, their answers, and the loss
//! of leadership.

use std::rc::Rc;

use ottla_metadata::record::FEATURE_MAX;
use ottla_storage::time::WallMillis;
use tokio::task::LocalSet;

use super::*;
use crate::ControllerHandle;
use crate::command::{
    AlterKeptTopics, BrokerState, ChangeBroker, Command, CreateTopicError, CreateTopics,
    DeleteTopics, NewTopic, Outcome, TopicRef,
};
use crate::decide::tests::{broker, registration, settings};
use crate::testing::{self, Fake, FakeProber};

mod watch;

struct World {
    fake: Rc<Fake>,
    prober: FakeProber,
    publisher: Publisher,
    controller: ControllerHandle,
}

/// Runs a test against a driver on node 1, which leads in term 1.
fn run_with_driver<F: Future<Output = ()>>(test: impl FnOnce(World) -> F) {
    run_with_driver_settings(settings(), test);
}

fn run_with_driver_settings<F: Future<Output = ()>>(
    settings: Settings,
    test: impl FnOnce(World) -> F,
) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()
        .unwrap();
    LocalSet::new().block_on(&runtime, async {
        let publisher = Publisher::default();
        let doors = FakeProber::default();
        let (controller, fake, driver) =
            testing::spawn_with_prober(publisher.clone(), settings, doors.clone());
        test(World {
            fake,
            prober: doors,
            publisher,
            controller,
        })
        .await;
        // All handles have been dropped, so the driver exits.
        driver.await.unwrap();
    });
}

async fn register_and_unfence_broker_1(world: &World) {
    testing::join(&world.controller, registration(1)).await;
}

#[test]
fn the_first_entry_of_a_new_cluster_sets_the_feature_level() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        let image = world.publisher.image();
        assert_eq!(image.feature_level(), FEATURE_MAX);
        assert!(image.brokers().is_active(broker(1)));
        let first = world.fake.entries.borrow()[0].clone();
        assert!(matches!(
            first.records[..],
            [Record::BrokerRegistration(_), Record::FeatureLevel { .. }]
        ));
        assert_eq!(image.rejected(), 0);
    });
}

#[test]
fn queued_commands_are_decided_in_sequence_and_share_one_raft_entry() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        let before = world.fake.entries.borrow().len();
        let names = ["a", "b", "a"];
        let submitted = names.map(|name| {
            world
                .controller
                .create_topics(CreateTopics::with_defaults(name))
        });
        let [a, b, again] = submitted;
        let (a, b, again) = tokio::join!(a, b, again);
        assert!(a.unwrap()[0].is_ok() && b.unwrap()[0].is_ok());
        let exists = CreateTopicError::Exists {
            name: "a".to_owned(),
        };
        assert_eq!(again.unwrap()[0], Err(exists));
        assert_eq!(world.fake.entries.borrow().len(), before + 1);
        // The answer is sent only after the image reflects the command.
        assert_eq!(world.publisher.image().topics().count(), 2);
    });
}

#[test]
fn without_leadership_a_command_is_refused_and_not_carried_out() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        world.fake.leader.send_replace(Leader {
            term: 2,
            node: Some(broker(2)),
        });
        let result = world
            .controller
            .create_topics(CreateTopics::with_defaults("t"))
            .await;
        let error = ControllerError::NotController {
            leader: Some(broker(2)),
        };
        assert_eq!(result, Err(error));
        world.fake.leader.send_replace(Leader {
            term: 3,
            node: Some(broker(1)),
        });
        let result = world
            .controller
            .create_topics(CreateTopics::with_defaults("t"))
            .await;
        assert!(result.unwrap()[0].is_ok());
    });
}

/// If the quorum reports an unknown outcome, the driver must not report success, even if the entry
/// was applied.
#[test]
fn an_unknown_outcome_is_never_reported_as_success() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        for is_applied in [false, true] {
            world.fake.fail_next.set(Some(QuorumError::OutcomeUnknown));
            world.fake.is_applied_anyway.set(is_applied);
            let result = world
                .controller
                .create_topics(CreateTopics::with_defaults("t"))
                .await;
            assert_eq!(result, Err(ControllerError::OutcomeUnknown));
        }
        assert_eq!(world.publisher.image().topics().count(), 1);
    });
}

#[test]
fn commands_decided_on_a_stale_image_are_decided_again() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        let image = world.publisher.image();
        let record = Record::Topic {
            id: [9; 16],
            name: "t".to_owned(),
        };
        let entry = Entry {
            decided_on: image.version().0,
            records: vec![record],
        };
        *world.fake.intruder.borrow_mut() = Some(entry.encode(FEATURE_MAX).unwrap());
        let result = world
            .controller
            .create_topics(CreateTopics::with_defaults("t"))
            .await;
        assert_eq!(
            result.unwrap()[0],
            Err(CreateTopicError::Exists {
                name: "t".to_owned()
            })
        );
        assert_eq!(world.publisher.image().rejected(), 1);
    });
}

#[test]
fn commands_that_do_not_fit_in_one_entry_are_retried_one_at_a_time() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        world.fake.entry_size_max.set(1_000);
        let small = |name: &str| CreateTopics::with_defaults(name);
        let mut large = CreateTopics::with_defaults("large");
        large.topics[0].partitions = 1_000;
        let (a, b, c) = tokio::join!(
            world.controller.create_topics(small("a")),
            world.controller.create_topics(large),
            world.controller.create_topics(small("c")),
        );
        assert!(a.unwrap()[0].is_ok() && c.unwrap()[0].is_ok());
        assert!(matches!(b, Err(ControllerError::TooLarge { .. })));
        assert_eq!(world.publisher.image().topics().count(), 2);
    });
}

/// Regression: a request for 5000 topics exceeded the size limit of one entry, so none of the
/// topics was created.
#[test]
fn a_request_for_many_topics_is_split_into_several_entries() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        world.fake.entry_size_max.set(GROUP_SIZE_MAX + (64 << 10));
        let topics = |count: i32, partitions| CreateTopics {
            topics: (0..count)
                .map(|number| NewTopic {
                    partitions,
                    ..NewTopic::with_defaults(&format!("t{partitions}-{number}"))
                })
                .collect(),
            validate_only: false,
        };
        let before = world.fake.entries.borrow().len();
        let created = world.controller.create_topics(topics(5000, 1)).await;
        assert!(created.unwrap().iter().all(Result::is_ok));
        assert_eq!(world.fake.entries.borrow().len(), before + 2);
        assert_eq!(world.publisher.image().topics().count(), 5000);
        // If a single topic does not fit into an entry, the request creates nothing.
        let refused = world.controller.create_topics(topics(2, 10_000)).await;
        assert!(matches!(refused, Err(ControllerError::TooLarge { .. })));
        assert_eq!(world.publisher.image().topics().count(), 5000);
    });
}

#[test]
fn large_entries_are_refused_at_a_low_feature_level() {
    run_with_driver(|world| async move {
        let mut old = registration(1);
        old.feature.max = 1;
        testing::join(&world.controller, old).await;
        assert_eq!(world.publisher.image().feature_level(), 1);
        let create = async |name, partitions| {
            let mut command = CreateTopics::with_defaults(name);
            command.topics[0].partitions = partitions;
            world.controller.create_topics(command).await
        };
        let refused = create("large", 12_000).await.unwrap_err();
        assert!(refused.to_string().contains("ottla cluster upgrade"));
        for name in ["a", "b"] {
            assert!(create(name, 7_000).await.unwrap()[0].is_ok());
        }
        let image = world.publisher.image();
        let fence = ChangeBroker {
            broker: broker(1),
            epoch: image.brokers().find(broker(1)).unwrap().epoch,
            to: BrokerState::Fenced,
        };
        let fenced = world.controller.change_broker(fence).await;
        fenced.unwrap().unwrap();
        assert_eq!(world.publisher.image().topics().load(broker(1)).led, 0);
    });
}

/// Regression: a topic with 10 000 partitions and three replicas could be neither created nor
/// restored, although Kafka can create it.
#[test]
fn a_large_topic_can_be_created_and_restored_after_deletion() {
    run_with_driver(|world| async move {
        let cluster = ottla_raft::ClusterId([1; 16]);
        let directory = ottla_raft::DirectoryId([1; 16]);
        let quorum = ottla_raft::RaftConfig::new(cluster, ottla_raft::NodeId(1), directory);
        world
            .fake
            .entry_size_max
            .set(quorum.command_size_max as usize);
        for id in 1..=3 {
            testing::join(&world.controller, registration(id)).await;
        }
        let mut large = CreateTopics::with_defaults("large");
        large.topics[0].partitions = 10_000;
        let created = world.controller.create_topics(large).await.unwrap();
        let id = created[0].as_ref().unwrap().id;
        assert_eq!(
            world.fake.entries.borrow().last().unwrap().records.len(),
            10_001
        );

        let topics = vec![TopicRef::Id(id)];
        let deleted = world.controller.delete_topics(DeleteTopics {
            topics,
            now: WallMillis::from_millis(0),
        });
        assert!(deleted.await.unwrap()[0].is_ok());
        let before = world.fake.entries.borrow().len();
        let name = "large".to_owned();
        let restored = world
            .controller
            .alter_kept_topics(AlterKeptTopics::Restore { id, name });
        restored.await.unwrap().unwrap();
        // One record restores the topic, and one for each of the 10 000 partitions clears its old
        // leader. All are in one Raft entry, so no metadata image ever shows a stale leader.
        assert_eq!(world.fake.entries.borrow()[before].records.len(), 10_001);
        let image = world.publisher.image();
        let led = image.topics().loads().map(|(_, load)| load.led);
        assert_eq!(led.sum::<usize>(), 10_000);
    });
}

#[test]
fn fencing_the_leader_of_many_partitions_takes_several_entries() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        let mut large = CreateTopics::with_defaults("large");
        large.topics[0].partitions = 10_000;
        world.controller.create_topics(large).await.unwrap()[0]
            .as_ref()
            .unwrap();
        let epoch = world
            .publisher
            .image()
            .brokers()
            .find(broker(1))
            .unwrap()
            .epoch;
        let change = |to| ChangeBroker {
            broker: broker(1),
            epoch,
            to,
        };
        let before = world.fake.entries.borrow().len();
        let fenced = world.controller.change_broker(change(BrokerState::Fenced));
        // Submit another command during the fencing. Both commands must be answered.
        let (fenced, other) = tokio::join!(
            fenced,
            world
                .controller
                .create_topics(CreateTopics::with_defaults("t"))
        );
        fenced.unwrap().unwrap();
        assert!(other.is_ok());
        assert!(world.fake.entries.borrow().len() >= before + 3);
        let image = world.publisher.image();
        let topic = image.topics().by_name("large").unwrap().clone();
        assert!(
            topic
                .partitions()
                .all(|(_, partition)| partition.leader.is_none())
        );
        world
            .controller
            .change_broker(change(BrokerState::Unfenced))
            .await
            .unwrap()
            .unwrap();
        let image = world.publisher.image();
        let topic = image.topics().by_name("large").unwrap().clone();
        assert!(
            topic
                .partitions()
                .all(|(_, partition)| partition.leader == Some(broker(1)))
        );
        assert_eq!(image.rejected(), 0);
    });
}

#[test]
fn a_stopped_error_from_the_quorum_fails_only_the_proposed_command() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        world.fake.fail_next.set(Some(QuorumError::Stopped));
        let command = Command::CreateTopics(CreateTopics::with_defaults("t"));
        assert_eq!(
            world.controller.submit(command).await,
            Err(ControllerError::Stopping)
        );
        let ids = world.controller.submit(Command::AllocateProducerIds {
            broker: broker(1),
            epoch: world
                .publisher
                .image()
                .brokers()
                .find(broker(1))
                .unwrap()
                .epoch,
        });
        assert!(matches!(ids.await, Ok(Outcome::AllocateProducerIds(Ok(_)))));
    });
}

/// KAFKA-15489: the quorum's leader notices only after a delay that it has lost its majority.
/// Another controller may have changed the metadata by then, so the old leader must refuse even a
/// command that changes nothing.
#[test]
fn a_leader_without_a_majority_fails_every_command() {
    run_with_driver(|world| async move {
        register_and_unfence_broker_1(&world).await;
        let create = |name| {
            let command = CreateTopics::with_defaults(name);
            world.controller.create_topics(command)
        };
        assert!(create("t").await.unwrap()[0].is_ok());
        world.fake.is_isolated.set(true);
        let unknown = ControllerError::NotController { leader: None };
        assert_eq!(
            create("t").await,
            Err(unknown),
            "it would say that it exists"
        );
        assert!(create("u").await.is_err());
        world.fake.is_isolated.set(false);
        assert!(create("u").await.unwrap()[0].is_ok());
    });
}
