//! The shared harness for tests of `decide`. The harness also checks that the image accepts the
//! records that it applies.

use std::sync::Arc;

use ottla_config::{GroupConfig, NodeConfig, Sources, StaticConfig};
use ottla_metadata::feature::Feature;
use ottla_storage::ids::DirectoryId;
use uuid::Uuid;

use super::*;
use crate::command::*;
use crate::survey::{Disks, Survey};
pub(crate) use crate::testing::{SESSION_TIMEOUT, registration};
use ottla_metadata::image::FeatureRange;
use ottla_metadata::record::{Entry, FEATURE, FEATURE_MAX};
use ottla_metadata::{BrokerEpoch, BrokerId, Incarnation, PartitionIndex, TopicId};

mod assignments;
mod balancing;
mod brokers;
mod checkups;
mod configs;
mod damage;
mod directories;
mod directory_states;
mod downgrades;
mod durability;
mod elections;
mod features;
mod growing;
mod handover;
mod healing;
mod heartbeat;
mod http_produce;
mod isr;
mod kept;
mod last_leaders;
mod memory;
mod missing_disks;
mod reassignments;
mod recovery;
mod retention;
mod schedules;
mod security;
mod throttles;
mod topics;
mod zoned;
mod zones;

pub(crate) fn broker(id: i32) -> BrokerId {
    BrokerId::from_wire(id).unwrap()
}

pub(crate) fn settings() -> Settings {
    Settings {
        partitions_default: 1,
        replication_factor_default: None,
        founder_count: 0,
        begins_with_flush_on_ack: false,
        delete_topics: true,
        operation_records_max: OPERATION_RECORDS_MAX,
        session_timeout: SESSION_TIMEOUT,
        inter_broker_listener: "PLAINTEXT".to_owned(),
        rebalances_leaders: true,
        balance_interval: SESSION_TIMEOUT,
        return_delay: None,
        consumer_groups: GroupConfig::default().consumer,
        share_groups: GroupConfig::default().share,
        fixed: StaticConfig::default(),
        directory_failure_timeout: SESSION_TIMEOUT * 3,
    }
}

/// A simulated cluster. Each decision of the controller is applied to the metadata image as a
/// separate log entry.
struct TestCluster {
    settings: Settings,
    image: MetadataImage,
    draw: Draw,
    sessions: Sessions,
    /// Whether `run` simulates partition leaders that agree at once when the controller asks them
    /// to hand over their leadership.
    grants_handovers: bool,
}

impl TestCluster {
    fn new(settings: Settings) -> Self {
        let mut world = Self {
            settings,
            image: MetadataImage::default(),
            draw: Draw::new(1),
            sessions: Sessions::default(),
            grants_handovers: true,
        };
        world.apply(first_records(&world.settings, &world.image));
        world
    }

    /// A cluster with the unfenced brokers 1 to `count`.
    fn with_brokers(settings: Settings, count: u8) -> Self {
        let mut world = Self::new(settings);
        for id in 1..=count {
            world.register_and_unfence(registration(id));
        }
        world
    }

    fn apply(&mut self, records: Vec<Record>) {
        let entry = Entry {
            decided_on: self.image.version().0,
            records,
        };
        let entry = Entry::decode(&entry.encode(self.image.feature_level()).unwrap()).unwrap();
        let outcome = self.image.apply(&entry);
        assert_eq!(outcome.rejection, None);
        self.image = outcome.image;
    }

    fn decide(&mut self, command: &Command) -> Decision<Outcome> {
        let Self {
            settings,
            image,
            draw,
            sessions,
            ..
        } = self;
        decide(settings, image, command, draw, sessions)
    }

    /// Decides a command and applies the resulting records. Repeats this until the command is
    /// complete.
    #[expect(
        clippy::needless_pass_by_value,
        reason = "commands are built in the call"
    )]
    fn run(&mut self, command: Command) -> Outcome {
        loop {
            let decision = self.decide(&command);
            self.apply(decision.records);
            if decision.is_last {
                self.grant_pending_leader_handovers();
                return decision.outcome;
            }
        }
    }

    /// Runs the commands of a node's periodic checks, before the disks have been measured.
    fn balance(&mut self) {
        self.run(Command::MoveReplicas(Arc::default()));
        self.run(Command::BalanceLeaders);
    }

    /// The command that starts the automatic moves, after a measurement that found these sizes.
    fn moves_by_sizes(&self, sizes: LogSizes) -> Command {
        Command::MoveReplicas(Arc::new(Survey {
            disks: Some(Disks::of_sizes(&self.image, sizes).into()),
            ..Survey::default()
        }))
    }

    fn grant_pending_leader_handovers(&mut self) {
        if !self.grants_handovers {
            return;
        }
        let image = self.image.clone();
        for topic in image.topics().iter() {
            for (index, partition) in topic.partitions().filter(|(_, it)| it.is_handing_over) {
                let leader = partition.leader.unwrap();
                let one = AlterPartitionOne {
                    partition: index.get(),
                    leader_epoch: partition.leader_epoch.get(),
                    partition_epoch: partition.partition_epoch.get(),
                    isr: Vec::new(),
                    recovery_state: 0,
                };
                let decision = self.decide(&Command::AlterPartition(AlterPartition {
                    broker: leader,
                    epoch: self.broker_epoch(leader.get()),
                    topics: vec![(topic.id(), vec![one])],
                }));
                self.apply(decision.records);
            }
        }
    }

    fn register(&mut self, command: RegisterBroker) -> Result<BrokerEpoch, RegisterError> {
        match self.run(Command::RegisterBroker(command)) {
            Outcome::RegisterBroker(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn change_broker(&mut self, id: u8, to: BrokerState) {
        let broker = broker(i32::from(id));
        let epoch = self.image.brokers().find(broker).unwrap().epoch;
        let outcome = self.run(Command::ChangeBroker(ChangeBroker { broker, epoch, to }));
        assert_eq!(outcome, Outcome::ChangeBroker(Ok(())));
    }

    fn register_and_unfence(&mut self, command: RegisterBroker) {
        let id = u8::try_from(command.broker.get()).unwrap();
        self.register(command).unwrap();
        self.change_broker(id, BrokerState::Unfenced);
    }

    /// Sets the feature level to just below the one from which brokers can report their logs for an
    /// unclean recovery.
    fn at_feature_level_without_repair(self) -> Self {
        self.at_feature_level(Feature::Repair.level() - 1)
    }

    fn at_feature_level(mut self, level: u16) -> Self {
        self.apply(vec![Record::FeatureLevel {
            name: FEATURE.to_owned(),
            level,
        }]);
        self
    }

    /// Registers and unfences a new process of the broker. `is_clean` says whether the previous
    /// process shut down cleanly.
    fn restart(&mut self, id: u8, is_clean: bool) {
        let epoch = self.broker_epoch(i32::from(id));
        self.register_and_unfence(RegisterBroker {
            incarnation: Incarnation(Uuid::from_u128(self.image.version().0.into())),
            previous_epoch: is_clean.then_some(epoch),
            ..registration(id)
        });
    }

    /// Creates the topic "t" with one partition, using these replicas and settings.
    fn with_configured_topic(self, replicas: &[i32], settings: &[(&str, &str)]) -> Self {
        self.with_named_topic("t", replicas, settings)
    }

    fn with_named_topic(mut self, name: &str, replicas: &[i32], settings: &[(&str, &str)]) -> Self {
        let assignments = vec![Assignment {
            partition: 0,
            brokers: replicas.to_vec(),
        }];
        let configs = settings.iter();
        let configs = configs.map(|(key, value)| ((*key).to_owned(), Some((*value).to_owned())));
        self.create_topic(NewTopic {
            assignments,
            configs: configs.collect(),
            ..new_topic(name)
        })
        .unwrap();
        self
    }

    /// Creates the topic "t" with one partition on these replicas.
    fn with_topic_on_brokers(self, replicas: &[i32]) -> Self {
        self.with_configured_topic(replicas, &[])
    }

    /// Reports the directory that holds the broker's replica of partition 0.
    fn report_directory(
        &mut self,
        id: i32,
        directory: DirectoryId,
        topic: &str,
    ) -> Result<(), AssignReplicaError> {
        let topic = self.topic(topic).id();
        let command = AssignReplicas {
            broker: broker(id),
            epoch: self.broker_epoch(id),
            directories: vec![(directory, vec![(topic, vec![0])])],
        };
        match self.run(Command::AssignReplicas(command)) {
            Outcome::AssignReplicas(Ok(assigned)) => assigned[0].1[0].1[0].1,
            other => panic!("{other:?}"),
        }
    }

    fn replica_directory(&self, topic: &str, id: i32) -> Option<DirectoryId> {
        self.partition(topic, 0).directory_of(broker(id))
    }

    fn broker_epoch(&self, id: i32) -> BrokerEpoch {
        self.image.brokers().find(broker(id)).unwrap().epoch
    }

    fn create_topics(
        &mut self,
        topics: Vec<NewTopic>,
    ) -> Vec<Result<CreatedTopic, CreateTopicError>> {
        match self.run(Command::CreateTopics(CreateTopics {
            topics,
            validate_only: false,
        })) {
            Outcome::CreateTopics(outcome) => outcome,
            other => panic!("{other:?}"),
        }
    }

    fn create_topic(&mut self, topic: NewTopic) -> Result<CreatedTopic, CreateTopicError> {
        self.create_topics(vec![topic]).remove(0)
    }

    fn topic(&self, name: &str) -> &TopicImage {
        self.image.topics().by_name(name).unwrap()
    }

    fn partition(&self, name: &str, index: i32) -> &PartitionImage {
        self.topic(name)
            .partition(PartitionIndex::from_wire(index).unwrap())
            .unwrap()
    }
}

fn new_topic(name: &str) -> NewTopic {
    CreateTopics::with_defaults(name).topics.remove(0)
}

fn new_topic_with_counts(name: &str, partitions: i32, replication_factor: i16) -> NewTopic {
    NewTopic {
        partitions,
        replication_factor,
        ..new_topic(name)
    }
}

fn broker_ids(raw: &[i32]) -> Vec<BrokerId> {
    raw.iter().map(|id| broker(*id)).collect()
}

/// The first controller copies its own static `min.insync.replicas` to the cluster-wide config.
/// Kafka does the same when eligible leader replicas are enabled.
#[test]
fn the_first_controllers_min_isr_becomes_the_cluster_default() {
    let flags = [("min.insync.replicas".to_owned(), "3".to_owned())];
    let given = NodeConfig::load(&Sources {
        flags: flags.into(),
        ..Sources::default()
    });
    let world = TestCluster::new(Settings::new(&given.unwrap()));
    let cluster = world.image.cluster_overrides().unwrap();
    assert_eq!(cluster["min.insync.replicas"], "3");
}

#[test]
fn only_a_lone_founder_without_its_own_choice_creates_a_cluster_that_waits_for_the_disk() {
    let one = "controller.quorum.voters=1@127.0.0.1:9093";
    let three = "controller.quorum.voters=1@127.0.0.1:9093,2@127.0.0.1:9094,3@127.0.0.1:9095";
    for (given, is_written) in [
        (&[][..], true),
        (&["node.id=1", one], true),
        (&["min.insync.replicas=1", "log.flush.dirty.ms=100"], true),
        (&["node.id=1", three], false),
        (&["node.id=1", one, "process.roles=controller"], true),
        (
            &[
                "node.id=1",
                one,
                "process.roles=controller",
                "flush.on.ack=true",
            ],
            true,
        ),
        (
            &[
                "node.id=1",
                one,
                "process.roles=controller",
                "flush.on.ack=false",
            ],
            false,
        ),
        (&["node.id=1", three, "process.roles=controller"], false),
        (&["flush.on.ack=false"], false),
        (&["flush.on.ack=true"], false),
        (&["log.flush.interval.messages=9223372036854775807"], false),
        (&["log.flush.interval.ms=1000"], false),
    ] {
        let pairs = given.iter().filter_map(|it| it.split_once('='));
        let config = NodeConfig::load(&Sources {
            flags: pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
            ..Sources::default()
        });
        let world = TestCluster::new(Settings::new(&config.unwrap()));
        let value = world
            .image
            .cluster_overrides()
            .and_then(|all| all.get("flush.on.ack"));
        assert_eq!(
            value.map(String::as_str),
            is_written.then_some("true"),
            "{given:?}"
        );
    }
}

/// Regression: with `CLUSTER_ID=my-cluster`, as in Compose files for Kafka, ottla failed to start
/// or showed clients a different id.
#[test]
fn clients_see_the_configured_cluster_id() {
    let world = |id: &str| {
        let given = NodeConfig::load(&Sources {
            env: vec![("CLUSTER_ID".to_owned(), id.to_owned())],
            ..Sources::default()
        });
        let mut world = TestCluster::new(Settings::new(&given.unwrap()));
        // Replacing all cluster-wide dynamic configs must not change the id.
        let replaced = world.run(Command::AlterConfigs(AlterConfigs {
            resources: vec![AlterResource {
                resource: NamedResource::Broker(String::new()),
                change: ConfigChange::Replace(Vec::new()),
            }],
            validate_only: false,
        }));
        assert_eq!(replaced, Outcome::AlterConfigs(vec![Ok(())]));
        world
    };
    assert_eq!(world("my-cluster").image.cluster_id(), Some("my-cluster"));
    assert_eq!(world("vPeOCWypqUOSepEvx0cbog").image.cluster_id(), None);
}
