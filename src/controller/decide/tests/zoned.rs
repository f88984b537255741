//! A test cluster with racks, disks and a clock, whose controller moves replicas by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_balance::Space;
use ottla_config::move_throttle::{BEGIN, MARKER, RATES};
use ottla_metadata::image::Condition;
use ottla_storage::time::MonoMillis;

use super::*;
use crate::survey::Clocks;

/// Each disk holds 1 000 logs of this size, which is the default.
const LOG_BYTES: u64 = 100;

pub(super) struct Zoned {
    pub(super) world: TestCluster,
    pub(super) clocks: Clocks,
    now: MonoMillis,
    pub(super) voters: BTreeSet<BrokerId>,
    /// For how many more logs a broker has room, if not for 900. With `None` it does not answer.
    pub(super) room: BTreeMap<u8, Option<u64>>,
    /// The brokers that report a failed directory.
    pub(super) failed: BTreeSet<BrokerId>,
    /// The size of each log of a topic, if it is not the default.
    pub(super) sizes: BTreeMap<String, u64>,
    /// The size of each disk, as a multiple of the default.
    pub(super) scale: u64,
}

pub(super) fn number(id: BrokerId) -> u8 {
    id.get().try_into().unwrap()
}

impl Zoned {
    /// One broker for each letter, which is its rack. `-` stands for none.
    pub(super) fn new(racks: &str) -> Self {
        let mut zoned = Self {
            world: TestCluster::new(settings()),
            clocks: Clocks::default(),
            now: MonoMillis::ZERO,
            voters: BTreeSet::new(),
            room: BTreeMap::new(),
            failed: BTreeSet::new(),
            sizes: BTreeMap::new(),
            scale: 1,
        };
        for (id, rack) in (1..).zip(racks.chars()) {
            zoned.join(id, rack);
        }
        zoned
    }

    /// Creates the topic "t". Each word is a partition, with one digit for each replica.
    pub(super) fn with(self, partitions: &str) -> Self {
        self.with_topic("t", partitions)
    }

    pub(super) fn with_topic(mut self, name: &str, partitions: &str) -> Self {
        let assignments = (0..)
            .zip(partitions.split(' '))
            .map(|(partition, digits)| Assignment {
                partition,
                brokers: digits.bytes().map(|it| i32::from(it - b'0')).collect(),
            });
        let topic = NewTopic {
            assignments: assignments.collect(),
            ..new_topic(name)
        };
        self.world.create_topic(topic).unwrap();
        self
    }

    /// Every second broker from 20 on has two disks.
    pub(super) fn join(&mut self, id: u8, rack: char) {
        let mut command = registration(id);
        command.rack = (rack != '-').then(|| rack.to_string());
        if id >= 20 && id.is_multiple_of(2) {
            let second = Uuid::from_u128(9_000 + u128::from(id));
            command.directories.push(DirectoryId::new(second));
        }
        self.world.register_and_unfence(command);
    }

    pub(super) fn stop(&mut self, id: u8) {
        self.world.change_broker(id, BrokerState::Fenced);
    }

    pub(super) fn start(&mut self, id: u8) {
        self.world.change_broker(id, BrokerState::Unfenced);
    }

    /// Changes a setting of one broker, or of the cluster if `name` is empty.
    pub(super) fn set(
        &mut self,
        name: &str,
        key: &str,
        value: &str,
    ) -> Result<(), AlterConfigsError> {
        let op = ConfigOp::Set(Some(value.to_owned()));
        let resources = vec![AlterResource {
            resource: NamedResource::Broker(name.to_owned()),
            change: ConfigChange::Incremental(vec![(key.to_owned(), op)]),
        }];
        match self.world.run(Command::AlterConfigs(AlterConfigs {
            resources,
            validate_only: false,
        })) {
            Outcome::AlterConfigs(mut results) => results.remove(0),
            other => panic!("{other:?}"),
        }
    }

    /// Replaces the declared settings of the brokers with these digits.
    pub(super) fn declare(&mut self, digits: &str, key: &str, value: &str) {
        for node in digits.bytes().map(|it| i32::from(it - b'0')) {
            let values = vec![(key.to_owned(), value.to_owned())];
            self.world
                .apply(vec![Condition::Settings { node, values }.into()]);
        }
    }

    /// Sets a rate as `reassign throttle` does, and returns whether the controller leaves it.
    pub(super) fn keeps_a_new_throttle(&mut self) -> bool {
        let ops = [(RATES[1], "1000000"), (MARKER, BEGIN)]
            .map(|(key, value)| (key.to_owned(), ConfigOp::Set(Some(value.to_owned()))));
        self.world.run(Command::AlterConfigs(AlterConfigs {
            resources: vec![AlterResource {
                resource: NamedResource::Broker("6".to_owned()),
                change: ConfigChange::Incremental(ops.into()),
            }],
            validate_only: false,
        }));
        let survey = self.survey();
        self.world.run(Command::EndThrottles(survey));
        self.world.image.move_throttles().next().is_some()
    }

    pub(super) fn decommission(&mut self, id: u8) -> Result<(), AlterConfigsError> {
        self.set(&id.to_string(), "broker.assignments", "none")
    }

    /// Surveys the cluster as the node does.
    pub(super) fn survey(&mut self) -> Arc<Survey> {
        let TestCluster {
            settings, image, ..
        } = &self.world;
        let mut survey = self.clocks.survey(self.now, settings, image);
        survey.voters.clone_from(&self.voters);
        let mut disks = Disks::new(Arc::new(image.clone()));
        disks.failed.clone_from(&self.failed);
        for broker in image.brokers().iter().filter(|it| it.is_active()) {
            let Some(room) = self.room.get(&number(broker.id)).unwrap_or(&Some(900)) else {
                continue;
            };
            let mut space = Space::default();
            let unit = self.scale * LOG_BYTES;
            for _ in &broker.directories {
                space.add_directory(None, room * unit + 1, 1000 * unit);
            }
            let mut logs = Vec::new();
            for topic in image.topics().iter() {
                let held = topic
                    .partitions()
                    .filter(|(_, it)| it.isr.contains(&broker.id));
                let bytes = self
                    .sizes
                    .get(&**topic.name())
                    .copied()
                    .unwrap_or(LOG_BYTES);
                logs.extend(held.map(|(index, _)| ((topic.id(), index), bytes)));
            }
            disks.add(broker.id, space, &logs);
        }
        survey.disks = survey.needs_disks(settings, image).then(|| Arc::new(disks));
        Arc::new(survey)
    }

    /// Lets the controller notice the current state, and start the moves that are due after this
    /// many minutes.
    pub(super) fn wait(&mut self, minutes: u64) {
        self.survey();
        self.now = self.now.saturating_add(Duration::from_mins(minutes));
        let survey = self.survey();
        self.world.run(Command::MoveReplicas(survey));
    }

    /// Lets every available replica join its ISR.
    pub(super) fn catch_up(&mut self) {
        let image = self.world.image.clone();
        for topic in image.topics().iter() {
            for (index, partition) in topic.partitions() {
                let mut isr = partition.replicas.clone();
                isr.retain(|id| {
                    !image.is_unavailable(partition, *id) && !image.waits_for_room(partition, *id)
                });
                let Some(leader) = partition.leader.filter(|_| isr.len() > partition.isr.len())
                else {
                    continue;
                };
                let epoch = |id: BrokerId| self.world.broker_epoch(id.get());
                let one = AlterPartitionOne {
                    partition: index.get(),
                    leader_epoch: partition.leader_epoch.get(),
                    partition_epoch: partition.partition_epoch.get(),
                    isr: isr.iter().map(|id| (id.get(), epoch(*id).get())).collect(),
                    recovery_state: 0,
                };
                let command = AlterPartition {
                    broker: leader,
                    epoch: epoch(leader),
                    topics: vec![(topic.id(), vec![one])],
                };
                self.world.run(Command::AlterPartition(command));
            }
        }
    }

    /// Where the partitions of "t" are or are moving to, in the notation of [`Self::with`].
    pub(super) fn placement(&self) -> String {
        let partitions = self.world.topic("t").partitions();
        let each = partitions.map(|(_, it)| {
            spread::situation::final_replicas(it)
                .map(|id| id.to_string())
                .collect()
        });
        each.collect::<Vec<String>>().join(" ")
    }

    /// The warnings about moves and racks, one on each line.
    pub(super) fn warnings(&mut self) -> String {
        let survey = self.survey();
        let TestCluster {
            settings, image, ..
        } = &self.world;
        let mut problems = survey.problems(&settings.fixed, image);
        problems.extend(crate::balancing_problems(&settings.fixed, image));
        if !self.voters.is_empty() {
            let voters = Vec::from_iter(self.voters.clone());
            problems.extend(crate::survival::problems(&settings.fixed, image, &voters));
        }
        let lines = problems
            .iter()
            .map(|it| format!("{}: {}: {}", it.code, it.message, it.cure));
        lines.collect::<Vec<_>>().join("\n")
    }

    #[track_caller]
    pub(super) fn assert_warns(&mut self, words: &str) {
        let warnings = self.warnings();
        assert!(warnings.contains(words), "{words:?} is not in: {warnings}");
    }
}
