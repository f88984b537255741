//! Applies the plan's faults to the cluster, and runs its client operations.

use std::time::Duration;

use ottla::broker::control::lifecycle;
use ottla::broker::fetch_session::PartitionAsk;
use ottla::broker::handler::records::fetch::read::{Reader, read_led};
use ottla::controller::command::{AlterKeptTopics, Assignment};
use ottla::metadata::remote::{RemoteChange, TIERING};
use ottla::replica::ReplicaKey;
use ottla::replica::view::View;
use ottla::wire::error_code::ErrorCode;
use ottla_storage::Clock as _;
use ottla_storage::time::MonoMillis;

use super::call::{
    AlterReassignments, Asked, Command, CreateTopics, DeleteTopics, ElectLeaders, ElectionKind,
    NewTopic, Reassignment, TopicRef,
};
use super::check::{Violation, broken};
use super::machine::Ending;
use super::node::{broker, position};
use super::plan::Act;
use super::policy::Policy;
use super::world::{Event, World};
use super::{client, log_content};

const PRODUCE_TIMEOUT: Duration = Duration::from_millis(500);
const LEAVE_PATIENCE: Duration = Duration::from_millis(1_500);
const TOPIC: &str = "t";
/// The compacted topic.
pub(super) const TABLE: &str = "table";
/// A tiered topic without records, which only takes part in moves.
const ARCHIVE: &str = "archive";
/// The topic that is repeatedly created and deleted.
pub(super) const PASSING: &str = "passing";

impl World<'_> {
    pub(super) fn act(&mut self, act: Act) -> Result<(), Violation> {
        match act {
            Act::Produce { partition, to_all } => self.produce(partition, to_all),
            Act::Consume { partition } => self.consume(partition)?,
            Act::DeleteRecords { partition } => self.delete_records(partition),
            Act::Put { is_by_producer } => self.put(is_by_producer),
            Act::Clean(node) => self.clean(node),
            Act::ToggleTopic => self.toggle_topic(),
            Act::Move { partition } => {
                let target = self.some_nodes();
                if !self.is_misconfigured_alone(&target) {
                    self.reassign(partition, Some(target));
                }
            }
            Act::MoveBack { partition } => self.reassign(partition, None),
            Act::Kill(node) => self.end(node, Ending::Killed),
            Act::PowerCut(node) => {
                if self.may_degrade(node, false) && self.process(node).is_some() {
                    self.end(node, Ending::PowerCut);
                }
            }
            Act::PowerCutSoon(node, changes) => {
                let seed = self.rng.next_u64();
                if self.may_degrade(node, false) && self.process(node).is_some() {
                    self.armed.insert(node);
                    if let Some(machine) = self.nodes.get_mut(node) {
                        machine.disk.crash_in(changes, seed);
                    }
                }
            }
            Act::Wipe(node) => {
                if self.may_degrade(node, true) {
                    self.lose_disk(node);
                    self.counts.add("disk replaced");
                }
            }
            Act::Die(node) => self.die(node),
            Act::FailSync(node) => {
                if self.may_degrade(node, false) && self.process(node).is_some() {
                    self.armed.insert(node);
                    self.counts.add("failed sync");
                    if let Some(machine) = self.nodes.get_mut(node) {
                        machine.disk.fail_next_syncs(1);
                    }
                }
            }
            Act::LoseIndexes(node) => self.lose_indexes(node),
            Act::Stop(node) => {
                if self.process(node).is_some_and(|process| process.is_serving) {
                    self.live(
                        node,
                        lifecycle::Event::Stop {
                            patience: LEAVE_PATIENCE,
                        },
                    );
                }
            }
            Act::Start(node) => {
                if self
                    .nodes
                    .get(node)
                    .is_some_and(|node| node.process.is_none())
                {
                    self.boot(node)?;
                }
            }
            Act::Pause(node) => {
                if let Some(machine) = self
                    .nodes
                    .get_mut(node)
                    .filter(|node| node.process.is_some())
                {
                    machine.is_paused = true;
                    self.counts.add("process paused");
                }
            }
            Act::Resume(node) => self.resume(node),
            Act::Cut { from, to } => {
                self.links.cut(from, to);
                self.counts.add("link cut");
            }
            Act::Isolate(node) => {
                for other in (0..self.nodes.len()).filter(|other| *other != node) {
                    self.links.cut(node, other);
                    self.links.cut(other, node);
                }
                self.counts.add("link cut");
            }
            Act::Heal => self.links.heal(),
            Act::DeposeController => self.elect()?,
            Act::Slow(node) => {
                let slowness = self.rng.below(300);
                if let Some(machine) = self.nodes.get_mut(node) {
                    machine.slowness = slowness;
                }
            }
            Act::InstallSnapshot(node) => self.install_snapshot(node)?,
            Act::PreferLeaders => self.ask_controller(Command::ElectLeaders(ElectLeaders {
                kind: ElectionKind::Preferred,
                partitions: None,
            })),
            Act::ElectUncleanly => self.elect_uncleanly(),
            Act::Damage(node, damage) => self.damage(node, damage),
            Act::Scrub(node) => self.scrub(node),
            Act::BackUp(node) => self.back_up(node),
            Act::Restore(node) => self.restore(node),
            Act::Work(partition, work) => self.work_for_policy(partition, work)?,
            Act::NextPhase => self.next_phase(),
            Act::Fault(node, fault) => self.fault(node, fault),
        }
        Ok(())
    }

    pub(super) fn lose_disk(&mut self, node: usize) {
        self.end(node, Ending::PowerCut);
        let mut rng = self.rng.fork();
        self.degraded.insert(node);
        self.wiped.insert(node);
        if let Some(machine) = self.nodes.get_mut(node) {
            machine.replace_disk(&mut rng);
            machine.log_index = 0;
            machine.boot += 1;
        }
        self.oracle.forget_disk(node);
    }

    pub(super) fn elect_uncleanly(&mut self) {
        self.ask_controller(Command::ElectLeaders(ElectLeaders {
            kind: ElectionKind::Unclean,
            partitions: None,
        }));
        self.inquire_for_operator();
    }

    /// Sends a client's command to the current controller, if there is one.
    pub(super) fn ask_controller(&mut self, command: Command) {
        let now = self.mono();
        let Some(leader) = self.quorum.leader else {
            return;
        };
        if let Some(controller) = self.process(leader).and_then(|p| p.controller.as_mut()) {
            controller.take(now, Asked::by_nobody(command));
            self.touch(leader);
        }
    }

    pub(super) fn create_topic(&mut self) {
        let image = self.quorum.image();
        if let Some(topic) = image.topics().by_name(TOPIC) {
            self.topic = Some(topic.id());
            self.oracle.table = image.topics().by_name(TABLE).map(|topic| topic.id());
            return;
        }
        let active = image
            .brokers()
            .iter()
            .filter(|broker| broker.is_active())
            .count();
        let is_asked = self.is_topic_asked_for;
        let has_controller = self.quorum.leader.is_some_and(|leader| {
            let process = self
                .nodes
                .get(leader)
                .and_then(|node| node.process.as_ref());
            process
                .and_then(|p| p.controller.as_ref())
                .is_some_and(|c| c.is_active)
        });
        if active < self.nodes.len() || is_asked || !has_controller {
            return;
        }
        self.is_topic_asked_for = true;
        self.declare_settings();
        let shape = &self.plan.shape;
        if shape.policy == Policy::Tiered || shape.lacks_a_store() {
            let id = "store".to_owned();
            self.ask_controller(Command::UpdateRemote(RemoteChange::Claim { id, now_ms: 0 }));
        }
        let is_mirrored = shape.policy == Policy::Mirrored;
        let mut topics = Vec::from_iter((!is_mirrored).then(|| self.main_topic()));
        if shape.has_table {
            let configs = [
                ("cleanup.policy", "compact"),
                ("min.cleanable.dirty.ratio", "0"),
            ];
            topics.push(self.new_topic(TABLE, 1, 1, &configs));
        }
        if shape.lacks_a_store() {
            topics.push(self.new_topic(ARCHIVE, 2, 2, &[(TIERING, "true")]));
        }
        self.ask_controller(Command::CreateTopics(CreateTopics {
            topics,
            validate_only: false,
        }));
        if is_mirrored {
            self.begin_mirror(self.main_topic(), None);
        }
    }

    pub(super) fn main_topic(&self) -> NewTopic {
        let shape = &self.plan.shape;
        let tiering = (shape.policy == Policy::Tiered).then_some((TIERING, "true"));
        self.new_topic(TOPIC, shape.partitions, 0, tiering.as_slice())
    }

    /// Describes a new topic with the plan's settings, and with replicas on the nodes from `first`
    /// on.
    fn new_topic(
        &self,
        name: &str,
        partitions: i32,
        first: usize,
        more: &[(&str, &str)],
    ) -> NewTopic {
        let shape = &self.plan.shape;
        let assignments = (0..partitions).map(|partition| Assignment {
            partition,
            brokers: (first + usize::try_from(partition).unwrap_or(0)..)
                .map(|turn| turn % shape.nodes)
                .filter(|node| !self.dead.contains(node))
                .take(shape.replicas)
                .map(|node| broker(node).get())
                .collect(),
        });
        let config = |key: &str, value: String| (key.to_owned(), Some(value));
        let mut configs = vec![
            config("min.insync.replicas", shape.min_insync.to_string()),
            config("flush.on.ack", shape.flush_on_ack.to_string()),
            config(
                "unclean.leader.election.enable",
                shape.is_unclean_allowed.to_string(),
            ),
            config("follower.replication.throttled.replicas", "*".to_owned()),
            // Roll segments quickly, so that each log has several.
            config("segment.ms", "300".to_owned()),
            config("file.delete.delay.ms", "50".to_owned()),
        ];
        configs.extend(
            more.iter()
                .map(|(key, value)| config(key, (*value).to_owned())),
        );
        NewTopic {
            name: name.to_owned(),
            partitions: -1,
            replication_factor: -1,
            assignments: assignments.collect(),
            configs,
        }
    }

    /// Picks at least `min.insync.replicas` random nodes. With fewer, a node that loses its disk
    /// could lose acknowledged records.
    fn some_nodes(&mut self) -> Vec<i32> {
        let min = usize::try_from(self.plan.shape.min_insync).unwrap_or(1);
        let count = min + self.rng.index(self.factor_max() - min + 1);
        let mut left: Vec<_> = self.nodes.iter().map(|node| node.id.get()).collect();
        let chosen = (0..count).map(|_| left.swap_remove(self.rng.index(left.len())));
        chosen.collect()
    }

    pub(super) fn reassign(&mut self, partition: i32, replicas: Option<Vec<i32>>) {
        let image = self.quorum.image();
        let key = self.key(partition);
        let Some((key, topic)) = key.and_then(|key| Some((key, image.topics().by_id(key.topic)?)))
        else {
            return;
        };
        self.oracle.targets.extend(
            replicas
                .iter()
                .map(|ids| (key, ids.iter().copied().collect())),
        );
        let wanted = Reassignment {
            topic: topic.name().to_string(),
            partition: key.partition.get(),
            replicas,
        };
        self.ask_controller(Command::AlterReassignments(AlterReassignments {
            partitions: vec![wanted],
            allows_other_factor: true,
        }));
    }

    /// Deletes the short-lived topic, or creates it. The cluster keeps a deleted one, until a later
    /// call purges it.
    fn toggle_topic(&mut self) {
        let first = self.rng.index(self.nodes.len());
        let image = self.quorum.image();
        let now = self.clock.wall();
        for kept in image.deletions().iter().filter(|it| it.topic.is_some()) {
            self.counts.add("deleted topic kept");
            if first.is_multiple_of(2) {
                self.counts.add("kept topic purged");
                let purge = AlterKeptTopics::Purge(kept.id, now);
                self.ask_controller(Command::AlterKeptTopics(purge));
            }
        }
        if image.topics().by_name(PASSING).is_some() {
            self.counts.add("topic deleted");
            let topics = vec![TopicRef::Name(PASSING.to_owned())];
            self.ask_controller(Command::DeleteTopics(DeleteTopics { topics, now }));
        } else {
            let topics = vec![self.new_topic(PASSING, 1, first, &[])];
            self.ask_controller(Command::CreateTopics(CreateTopics {
                topics,
                validate_only: false,
            }));
        }
    }

    pub(super) fn produce_deadline(&self) -> MonoMillis {
        self.mono().saturating_add(PRODUCE_TIMEOUT)
    }

    /// The node that a client believes to be the leader, according to some node's possibly stale
    /// metadata.
    pub(super) fn leader_of(&mut self, key: ReplicaKey) -> Option<usize> {
        let guess = self.rng.index(self.nodes.len());
        if self.rng.chance(5) {
            return Some(guess);
        }
        let process = self.nodes.get(guess)?.process.as_ref()?;
        let image = process.publisher.image();
        let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
        partition.leader.map(position)
    }

    pub(super) fn produce(&mut self, partition: i32, to_all: bool) {
        let Some(key) = self.key(partition) else {
            return;
        };
        let Some(node) = self.leader_of(key) else {
            return;
        };
        if self.nodes.get(node).is_some_and(|node| node.is_paused) {
            // The request waits in a socket until the paused process resumes.
            return self.schedule_on(node, 0, Event::Produce { key, to_all });
        }
        self.produce_on(node, key, to_all);
    }

    pub(super) fn produce_on(&mut self, node: usize, key: ReplicaKey, to_all: bool) {
        let number = self.number();
        let mut rng = self.rng.fork();
        let (bytes, records) = client::batch(&self.clock, number, &mut rng);
        let deadline = self.produce_deadline();
        let ears = self.ears.clone();
        if let Some(replica) = self.process(node).and_then(|process| process.replica(key)) {
            client::produce(&replica, node, &ears, bytes, records, to_all, deadline);
            self.touch(node);
        }
    }

    pub(super) fn delete_records(&mut self, partition: i32) {
        let Some(key) = self.key(partition) else {
            return;
        };
        let Some(node) = self.leader_of(key) else {
            return;
        };
        let deadline = self.produce_deadline();
        let ears = self.ears.clone();
        if self.nodes.get(node).is_some_and(|node| node.is_paused) {
            return;
        }
        if let Some(replica) = self.process(node).and_then(|process| process.replica(key)) {
            let View::Led(led) = &**replica.view() else {
                return;
            };
            // Delete only some of the committed records. A log that is always deleted up to its end
            // would soon be empty.
            let back = self.rng.below(40);
            let before = log_content::raw(led.high_watermark()).saturating_sub(back);
            self.oracle.delete_below(key, before);
            let before = log_content::offset(before);
            client::delete(&replica, node, &ears, Some(before), deadline);
            self.touch(node);
        }
    }

    pub(super) fn consume(&mut self, partition: i32) -> Result<(), Violation> {
        let Some(key) = self.key(partition) else {
            return Ok(());
        };
        let Some(node) = self.leader_of(key) else {
            return Ok(());
        };
        if self.nodes.get(node).is_some_and(|node| node.is_paused) {
            return Ok(());
        }
        // Damage may be anywhere in the log.
        let reach = if self.plan.shape.has_damage { 150 } else { 30 };
        let back = self.rng.below(reach);
        let Some(replica) = self.process(node).and_then(|process| process.replica(key)) else {
            return Ok(());
        };
        let View::Led(led) = &**replica.view() else {
            replica.ask_open();
            return Ok(());
        };
        let from = log_content::raw(led.high_watermark()).saturating_sub(back);
        let from = from.max(log_content::raw(led.log.log_start()));
        let ask = PartitionAsk {
            stream_id: 0,
            sent: None,
            fetch_offset: log_content::offset(from).get(),
            max_bytes: 1 << 20,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            log_start_offset: -1,
        };
        let reader = Reader {
            is_follower: false,
            is_read_committed: false,
            bytes_left: 1 << 20,
            is_one_batch_due: true,
        };
        self.touch(node);
        let read = read_led(led, &ask, reader);
        if matches!(read, Err(ErrorCode::KafkaStorageError))
            && (self.plan.shape.has_damage || self.injured().next().is_some())
        {
            self.counts.add("consumer read refused because of damage");
        }
        let Ok(read) = read else {
            return Ok(());
        };
        let bytes = read
            .range
            .as_ref()
            .map(ottla_storage::FileRange::read_to_vec);
        let Some(Ok(bytes)) = bytes else {
            return Ok(());
        };
        let batches = log_content::parse_served(&bytes, from);
        let batches = batches.map_err(|error| broken("wrong record", node, key, &error))?;
        self.counts.add("consumer read");
        self.oracle
            .consumed(node, key, led.state.leader_epoch, &batches)
    }
}
