//! Tests of a broker with two data directories: the placement of replicas, and the effects of a
//! directory that fails or hangs.

use std::collections::BTreeSet;

use ottla_controller::command::{DeleteTopics, RegisterBroker, TopicRef};
use ottla_metadata::RecoveryState;
use ottla_metadata::ids::{DIRECTORY_LOST, DIRECTORY_UNASSIGNED};
use ottla_storage::DirectoryId;
use ottla_wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use ottla_wire::messages::describe_log_dirs::DescribeLogDirsRequest;
use ottla_wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use uuid::Uuid;

use super::*;
use crate::control::assign_replicas;
use crate::control::lifecycle::{Lifecycle, Registration};
use crate::handler::replicas::{alter_replica_log_dirs, describe_log_dirs};

const TWO_LOG_DIRS: &[(&str, &str)] = &[("log.dirs", "/data0,/data1")];

impl TestNode {
    /// Starts the task that reports each replica's directory to the controller.
    fn start_directory_reports(&self) {
        let channel = self.broker.admin.channel().clone();
        let epoch = self
            .broker
            .metadata
            .image()
            .brokers()
            .find(to_broker_id(1))
            .unwrap()
            .epoch;
        self.broker.registration.send_replace(Some(epoch));
        tokio::task::spawn_local(assign_replicas::run(self.broker.clone(), channel));
    }

    /// The directory and the leader of each partition of "t", according to the metadata.
    fn directories_and_leaders(&self) -> Vec<(DirectoryId, Option<BrokerId>)> {
        let image = self.broker.metadata.image();
        let topic = image.topics().by_name("t").unwrap();
        let all = topic.partitions().map(|(_, partition)| {
            assert_eq!(partition.recovery_state, RecoveryState::Recovered);
            (
                partition.directory_of(to_broker_id(1)).unwrap(),
                partition.leader,
            )
        });
        all.collect()
    }

    async fn wait_for_directories_and_leaders(
        &self,
        what: impl Fn(&[(DirectoryId, Option<BrokerId>)]) -> bool,
    ) {
        let reached = async {
            while !what(&self.directories_and_leaders()) {
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        let reached = tokio::time::timeout(Duration::from_secs(20), reached).await;
        assert!(reached.is_ok(), "{:?}", self.directories_and_leaders());
    }
}

#[test]
fn replicas_are_marked_lost_while_their_directory_hangs() {
    with_test_node(TWO_LOG_DIRS, |world| async move {
        let [first, second] = [0, 1].map(|at| world.broker.replicas.directories()[at].id());
        world.create_topic("t", 6).await;
        assert!(
            world
                .directories_and_leaders()
                .iter()
                .all(|(home, _)| *home == DIRECTORY_UNASSIGNED)
        );
        world.start_directory_reports();
        let led = Some(to_broker_id(1));
        let in_first =
            |shown: &[(DirectoryId, _)]| shown.iter().filter(|(home, _)| *home == first).count();
        world
            .wait_for_directories_and_leaders(|shown| {
                shown.iter().all(|(home, _)| [first, second].contains(home))
            })
            .await;
        assert_eq!(in_first(&world.directories_and_leaders()), 3);
        let before = world.directories_and_leaders();
        world.broker.replicas.set_hanging([first].into());
        let expected = |is_hanging: bool| {
            let all = before.iter().map(move |(home, _)| match *home {
                home if home == first && is_hanging => (DIRECTORY_LOST, None),
                home => (home, led),
            });
            all.collect::<Vec<_>>()
        };
        world
            .wait_for_directories_and_leaders(|shown| shown == expected(true))
            .await;
        world.broker.replicas.set_hanging(BTreeSet::new());
        world
            .wait_for_directories_and_leaders(|shown| shown == expected(false))
            .await;
    });
}

/// Clients see the same offline replicas that the broker reports to the controller.
#[test]
fn replicas_in_an_unusable_directory_are_shown_as_offline() {
    with_test_node(TWO_LOG_DIRS, |world| async move {
        let first = world.broker.replicas.directories()[0].clone();
        world.create_topic("t", 6).await;
        world.start_directory_reports();
        world
            .wait_for_directories_and_leaders(|shown| {
                shown.iter().all(|(home, _)| *home != DIRECTORY_UNASSIGNED)
            })
            .await;
        world.broker.replicas.set_hanging([first.id()].into());
        world
            .wait_for_directories_and_leaders(|shown| {
                shown.iter().any(|(home, _)| *home == DIRECTORY_LOST)
            })
            .await;
        let topic = MetadataRequestTopic {
            topic_id: Uuid::nil(),
            name: Some("t".into()),
        };
        let request = MetadataRequest {
            topics: Some(vec![topic]),
            ..MetadataRequest::default()
        };
        let shown = call_api!(
            world,
            Metadata,
            13,
            crate::handler::topics::metadata::handle,
            request
        );
        let all = shown.topics[0].partitions.iter();
        let offline = all.filter(|partition| {
            let is_offline = partition.offline_replicas == [1];
            assert_eq!(is_offline, partition.leader_id == -1);
            is_offline
        });
        assert_eq!(offline.count(), 3);
        first.give_up(Duration::from_secs(30));
        let handle = describe_log_dirs::handle;
        let request = DescribeLogDirsRequest { topics: None };
        let dirs = call_api!(world, DescribeLogDirs, 5, handle, request).results;
        let counts = dirs.iter().map(|dir| {
            let partitions = dir.topics.iter().map(|topic| topic.partitions.len());
            (dir.error_code, partitions.sum::<usize>())
        });
        let expected = [(ErrorCode::KafkaStorageError, 0), (ErrorCode::None, 3)];
        assert_eq!(counts.collect::<Vec<_>>(), expected);
    });
}

#[test]
fn a_moving_replica_is_shown_in_both_directories() {
    with_test_node(TWO_LOG_DIRS, |world| async move {
        world.create_topic("t", 2).await;
        world.broker.wait_until_metadata_applied().await;
        let ask = async |path: &'static str, topic: &'static str, partition| {
            let topics = vec![AlterReplicaLogDirTopic {
                name: topic.into(),
                partitions: vec![partition],
            }];
            let path = path.into();
            let request = AlterReplicaLogDirsRequest {
                dirs: vec![AlterReplicaLogDir { path, topics }],
            };
            let handle = alter_replica_log_dirs::handle;
            let answer = call_api!(world, AlterReplicaLogDirs, 2, handle, request);
            answer.results[0].partitions[0].error_code
        };
        let lies = async || {
            let request = DescribeLogDirsRequest { topics: None };
            let handle = describe_log_dirs::handle;
            let answer = call_api!(world, DescribeLogDirs, 5, handle, request);
            let all = answer.results.into_iter().flat_map(|dir| {
                let partitions = dir.topics.into_iter().flat_map(|topic| topic.partitions);
                let path = dir.log_dir.to_string();
                partitions.map(move |one| (one.partition_index, path.clone(), one.is_future_key))
            });
            let mut all: Vec<_> = all.collect();
            all.sort();
            all
        };
        assert_eq!(ask("/nowhere", "t", 0).await, ErrorCode::LogDirNotFound);
        for (topic, partition) in [("absent", 0), ("t", 2), ("t", -1)] {
            let code = ask("/data0", topic, partition).await;
            assert_eq!(code, ErrorCode::UnknownTopicOrPartition);
        }
        let before = lies().await;
        let (_, home, _) = before[0].clone();
        let other = if home == "/data0" { "/data1" } else { "/data0" };
        assert_eq!(ask(other, "t", 0).await, ErrorCode::None);
        let shown = lies().await;
        assert_eq!(shown.len(), 3);
        assert!(shown.contains(&(0, other.to_owned(), true)));
        assert!(shown.contains(&(0, home.clone(), false)));
        // Moving the replica to its current directory cancels the move.
        let home: &'static str = if other == "/data0" {
            "/data1"
        } else {
            "/data0"
        };
        assert_eq!(ask(home, "t", 0).await, ErrorCode::None);
        assert_eq!(lies().await, before);
        world.broker.replicas.directories()[0].give_up(Duration::from_secs(30));
        assert_eq!(ask(other, "t", 0).await, ErrorCode::KafkaStorageError);
    });
}

/// One of two topics is deleted before the broker starts reporting replica directories. The other
/// topic's replicas must still be reported.
#[test]
fn a_deleted_topic_does_not_block_directory_reports() {
    with_test_node(TWO_LOG_DIRS, |world| async move {
        world.create_topic("gone", 3).await;
        world.create_topic("t", 3).await;
        let command = DeleteTopics {
            topics: vec![TopicRef::Name("gone".to_owned())],
            now: ottla_telemetry::clock::latest(),
        };
        let controller = &world.broker.admin.controller;
        controller.delete_topics(command).await.unwrap();
        world.start_directory_reports();
        world
            .wait_for_directories_and_leaders(|shown| {
                shown.iter().all(|(home, _)| *home != DIRECTORY_UNASSIGNED)
            })
            .await;
    });
}

/// Regression: the Raft leader's disk hung during a sync of the Raft log. The node could commit
/// nothing, but remained the leader.
#[test]
fn a_node_exits_if_its_quorum_directory_hangs_permanently() {
    for (at, must_end) in [(0, true), (1, false)] {
        with_test_node(TWO_LOG_DIRS, |world| async move {
            let dirs = world.broker.replicas.directories().iter();
            let command = RegisterBroker {
                directories: dirs.map(|dir| dir.id()).collect(),
                ..testing::registration(1)
            };
            let registration = Registration {
                cluster_id: CLUSTER_ID.into(),
                command,
            };
            let (ended, mut ends) = tokio::sync::mpsc::channel(1);
            let runtime = tokio::runtime::Handle::current();
            let on_end = Box::new(move |reason| ended.try_send(reason).unwrap());
            let broker = world.broker.clone();
            let life = Lifecycle::start(
                &runtime,
                broker,
                world.broker.admin.channel().clone(),
                registration,
                tokio::sync::watch::channel(ottla_raft::Leadership::default()).1,
                on_end,
            );
            world.broker.replicas.directories()[at].give_up(Duration::from_secs(30));
            let wait = Duration::from_millis(if must_end { 20_000 } else { 200 });
            let reason = tokio::time::timeout(wait, ends.recv()).await;
            assert_eq!(matches!(reason, Ok(Some(_))), must_end);
            drop(life);
        });
    }
}
