//! The simulated cluster and its clock. It processes one event at a time, and checks every
//! invariant after each.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla::config::{NodeConfig, Sources};
use ottla::controller::Settings;
use ottla::controller::machine::Applied;
use ottla::metadata::record::{Entry, Record};
use ottla::metadata::{BrokerEpoch, BrokerId, MetadataImage, PartitionIndex, TopicId};
use ottla::replica::ReplicaKey;
use ottla_storage::Clock as _;
use ottla_storage::time::MonoMillis;

use super::act::PASSING;
use super::check::{Oracle, Scene, Violation};
use super::client::{Answer, Ears};
use super::count::Counts;
use super::following::Lane;
use super::network::{Links, Message};
use super::node::{Node, Process, SimClock};
use super::plan::{Plan, Shape};
use super::quorum::{Proposal, Quorum};
use super::simulated::Outcome;
use super::trace::Trace;
use crate::decisions;
use crate::rng::Rng;

/// How long a quorum without a majority waits before it elects.
const ELECTION_TIMEOUT: u64 = 120;
/// The time within which the cluster must converge once all faults are healed.
const PATIENCE: u64 = 8_000;
/// The time within which the cluster must start.
const BEGIN: u64 = 3_000;

/// A scheduled event.
#[derive(Clone, Debug)]
pub(super) enum Event {
    Planned(usize),
    Arrive(Message),
    /// A batch that waited in a socket.
    Produce {
        key: ReplicaKey,
        to_all: bool,
    },
    /// Drives the broker's lifecycle and its periodic work.
    Tick,
    /// The I/O thread runs its pending work.
    Disk,
    /// This node's copy of the quorum's log advances.
    Follow,
    /// The replicas apply the latest image.
    Publish,
    CallTimedOut(u64),
    IsrTimedOut(u64),
    SendIsr,
    /// The task that fetches from this leader runs.
    Fetch(Lane),
    FetchTimedOut(Lane, u64),
    /// A parked fetch that was woken reads again.
    Reread(u64),
    /// A parked fetch has waited as long as it may.
    WaitOver(u64),
    /// This node is told that it leads the quorum.
    Lead(u64),
    Deposed(u64),
    /// This node's proposal has failed, or its outcome is unknown.
    ProposalFailed(u64),
    /// This node's proposal with this number is in the log.
    Decided(u64, Option<Applied>),
    /// A group without records has passed its barrier.
    Barrier(u64),
    /// A closed connection suggests that a process may have died.
    Suspect(BrokerId, BrokerEpoch),
    /// The quorum checks its leader, and elects a new one if necessary.
    Quorum,
    Commit(u64),
    /// A node whose process ended by itself is started again.
    Restart,
}

/// An event and its target: one process on one node, or none in particular.
#[derive(Clone, Debug)]
pub(super) struct Due {
    pub(super) at: Option<(usize, u64)>,
    pub(super) event: Event,
}

#[expect(
    clippy::struct_excessive_bools,
    reason = "each marks another stage of a history"
)]
pub(super) struct World<'p> {
    pub(super) plan: &'p Plan,
    pub(super) rng: Rng,
    pub(super) now: u64,
    queue: BTreeMap<(u64, u64), Due>,
    last_number: u64,
    pub(super) clock: Arc<SimClock>,
    /// The settings that each node is started with.
    configs: Vec<NodeConfig>,
    pub(super) config: NodeConfig,
    pub(super) settings: Settings,
    pub(super) nodes: Vec<Node>,
    /// The events that wait for each paused node.
    pub(super) deferred: BTreeMap<usize, Vec<Due>>,
    pub(super) quorum: Quorum,
    pub(super) links: Links,
    pub(super) ears: Arc<Ears>,
    pub(super) oracle: Oracle,
    pub(super) counts: Counts,
    pub(super) trace: Trace,
    pub(super) steps: u64,
    pub(super) topic: Option<TopicId>,
    /// The nodes that lost their unsynced data, and are not yet back in every ISR.
    pub(super) degraded: BTreeSet<usize>,
    /// Nodes that have found their journal damaged at a start.
    pub(super) torn: BTreeSet<usize>,
    /// Nodes whose power or disk is about to fail.
    pub(super) armed: BTreeSet<usize>,
    /// Nodes whose disk was replaced and that are not back.
    pub(super) wiped: BTreeSet<usize>,
    /// Nodes that never start again.
    pub(super) dead: BTreeSet<usize>,
    pub(super) is_topic_asked_for: bool,
    /// Whether the throttle applies again, although all faults are healed.
    pub(super) is_outrunning: bool,
    /// Whether an operator allows unclean elections, to resolve states that do not resolve
    /// themselves.
    pub(super) is_operator_here: bool,
    /// Nothing is lost or delayed any more.
    pub(super) is_healed: bool,
    pub(super) has_had_damage: bool,
    /// Patches whose outcome is not known yet.
    pub(super) patches: Vec<tokio::sync::oneshot::Receiver<bool>>,
    touched: BTreeSet<usize>,
    /// The steps of the history as text, if the caller asked for them.
    story: Option<Vec<String>>,
    replica_descriptions: BTreeMap<(usize, ReplicaKey), String>,
}

impl<'p> World<'p> {
    pub(super) fn new(plan: &'p Plan) -> Result<Self, Violation> {
        let flag = |key: &str, value: &str| (key.to_owned(), value.to_owned());
        let sources = Sources {
            flags: vec![
                flag("broker.heartbeat.interval.ms", "60"),
                flag("broker.session.timeout.ms", "300"),
                flag("replica.lag.time.max.ms", "150"),
                flag("log.flush.dirty.ms", "400"),
                // The controller's settings name no peers, so it would take itself for a single node.
                flag("flush.on.ack", "false"),
                flag("balance.repair.after.ms", "1000"),
                flag("balance.enable", &plan.shape.balances.to_string()),
                flag(
                    "max.incremental.fetch.session.cache.slots",
                    plan.shape.session_slots,
                ),
            ],
            ..Sources::default()
        };
        let load = |sources: &Sources| {
            NodeConfig::load(sources).map_err(|error| Violation::new("setup", error.to_string()))
        };
        let config = load(&sources)?;
        let configs = (0..plan.shape.nodes).map(|node| {
            let mut flags = [sources.flags.clone(), plan.shape.own_settings(node)].concat();
            if plan.shape.misconfigured == Some(node) {
                flags.extend([
                    flag("log.retention.ms", "1"),
                    flag("log.retention.bytes", "1"),
                ]);
            }
            load(&Sources {
                flags,
                ..Sources::default()
            })
        });
        let configs = configs.collect::<Result<_, _>>()?;
        let mut rng = Rng::new(plan.seed).fork();
        let nodes = (0..plan.shape.nodes)
            .map(|position| Node::new(position, plan.shape.has_spare_directories, &mut rng))
            .collect();
        Ok(Self {
            plan,
            now: 0,
            queue: BTreeMap::new(),
            last_number: 0,
            clock: Arc::default(),
            configs,
            settings: Settings::new(&config),
            config,
            nodes,
            deferred: BTreeMap::new(),
            quorum: Quorum::new(),
            links: Links::default(),
            ears: Arc::default(),
            oracle: Oracle::default(),
            counts: Counts::default(),
            trace: Trace::default(),
            steps: 0,
            topic: None,
            degraded: BTreeSet::new(),
            torn: BTreeSet::new(),
            armed: BTreeSet::new(),
            wiped: BTreeSet::new(),
            dead: BTreeSet::new(),
            is_topic_asked_for: false,
            is_operator_here: false,
            is_healed: false,
            is_outrunning: false,
            has_had_damage: false,
            patches: Vec::new(),
            touched: BTreeSet::new(),
            story: None,
            replica_descriptions: BTreeMap::new(),
            rng,
        })
    }

    /// The settings that a node was started with.
    pub(super) fn config_of(&self, node: usize) -> &NodeConfig {
        self.configs.get(node).unwrap_or(&self.config)
    }

    /// Turns on the recording of the story.
    pub(super) fn told(mut self) -> Self {
        self.story = Some(Vec::new());
        self
    }

    /// Adds a line to the story.
    pub(super) fn tell(&mut self, line: impl FnOnce() -> String) {
        if let Some(story) = &mut self.story {
            story.push(format!("{:>6} ms  {}", self.now, line()));
        }
    }

    /// Runs the whole history.
    pub(super) fn run(mut self) -> Outcome {
        let violation = self.history().err();
        Outcome {
            violation,
            counts: self.counts,
            acts: self.plan.events.len(),
            steps: self.steps,
            hash: self.trace.hash(),
            story: self.story.unwrap_or_default(),
        }
    }

    fn history(&mut self) -> Result<(), Violation> {
        self.oracle.excuses_nothing = self.plan.shape.has_damage;
        for node in 0..self.nodes.len() {
            self.boot(node)?;
        }
        self.schedule(1, None, Event::Quorum);
        self.begin()?;
        let start = self.now;
        for (number, planned) in self.plan.events.iter().enumerate() {
            self.schedule(start + planned.at, None, Event::Planned(number));
        }
        let end = start + self.plan.events.last().map_or(0, |last| last.at) + 1;
        while self.now < end {
            self.step()?;
        }
        self.heal()?;
        self.converge()?;
        if self.plan.shape.has_damage && !self.has_had_damage {
            self.damage_at_rest();
            self.converge()?;
        }
        if self.plan.shape.has_fast_producer {
            self.outrun_the_throttle()?;
            self.converge()?;
        }
        self.count_odd_nodes();
        if !self.dead.is_empty() && !self.is_operator_here {
            self.counts.add("whole again without an operator");
        }
        self.quorum.check_replays()
    }

    /// Waits until the healed cluster is whole, and checks that every replica has everything.
    fn converge(&mut self) -> Result<(), Violation> {
        let patience = if self.plan.shape.heals {
            2 * PATIENCE
        } else {
            PATIENCE
        };
        let deadline = self.now + patience;
        let mut whole_since = None;
        let mut next_skip = self.now;
        let mut settled_at = (self.quorum.image().version(), 0);
        while self.now < deadline {
            self.step()?;
            for node in 0..self.nodes.len() {
                // A node that was already stopping when the faults were healed needs another start.
                if self
                    .nodes
                    .get(node)
                    .is_some_and(|node| node.process.is_none())
                {
                    self.boot(node)?;
                }
            }
            if self.now > deadline - patience / 2 && !self.is_operator_here {
                // Only an operator may elect a replica that is not known to have all records.
                self.is_operator_here = true;
                self.check_operator_is_needed()?;
                self.decommission_dead_nodes()?;
                self.elect_uncleanly();
            }
            if self.is_operator_here && self.now >= next_skip {
                // A follower that copies past one hole may make the leader find another.
                next_skip = self.now + PATIENCE / 10;
                self.skip_lost_records();
            }
            // An election, for example of a preferred leader, takes a while to reach all nodes. A
            // backlog of small fetches takes a while too.
            let progress = (self.quorum.image().version(), self.oracle.committed_total());
            if !self.is_whole() || progress != settled_at {
                settled_at = progress;
                whole_since = None;
                continue;
            }
            // Wait long enough for the last high watermarks to reach all replicas.
            if self.now > *whole_since.get_or_insert(self.now) + 400 {
                // The surveyor runs at random times, so it may not have started the next moves yet.
                if !self.plan.shape.heals || self.check_at_rest().is_ok() {
                    break;
                }
                whole_since = None;
            }
        }
        let truth = self.quorum.image();
        let scene = Scene {
            nodes: &self.nodes,
            truth: &truth,
            min_insync: minimum(&self.plan.shape),
        };
        self.oracle.check_end(&scene)?;
        if self.plan.shape.heals {
            self.check_at_rest()?;
        }
        match self.injured().next() {
            None => Ok(()),
            Some(node) => {
                let text = format!("node {} is still damaged although all is healed", node + 1);
                Err(Violation::new("liveness", text))
            }
        }
    }

    /// Checks that each partition without a leader really needs an operator, because it has no live
    /// replica that could be elected automatically.
    fn check_operator_is_needed(&self) -> Result<(), Violation> {
        let image = self.quorum.image();
        for topic in image.topics().iter() {
            for (index, partition) in topic.partitions().filter(|(_, one)| one.leader.is_none()) {
                let lives = |id: &BrokerId| {
                    image.brokers().find(*id).is_some_and(|found| {
                        let home = partition.directory_of(*id);
                        let has_home = home.is_some_and(|home| found.directories.contains(&home));
                        found.is_active() && has_home
                    })
                };
                // An unclean recovery must have succeeded, unless the only last member has lost its
                // disk.
                let is_disk_awaited = matches!(&partition.last_known_elr[..], [only] if !lives(only))
                    || self.has_dead_replica(partition);
                let others = partition.replicas.iter().filter(|_| !is_disk_awaited);
                let mut candidates = super::rules::eligible(partition).iter().chain(others);
                if let Some(id) = candidates.find(|id| lives(id)) {
                    let state = decisions::state(partition);
                    let text = format!(
                        "partition {} has no leader although {id} lives: {state}",
                        index.get()
                    );
                    return Err(Violation::new("liveness", text));
                }
            }
        }
        Ok(())
    }

    /// Runs until the cluster is whole and its topic exists.
    fn begin(&mut self) -> Result<(), Violation> {
        while self.topic.is_none() || !self.is_whole() {
            self.step()?;
            if self.topic.is_none() {
                self.create_topic();
            }
            if self.now > BEGIN {
                let text = "the cluster did not begin".to_owned();
                return Err(Violation::new("liveness", text));
            }
        }
        Ok(())
    }

    /// Whether every partition has all its replicas in sync, and every node serves.
    fn is_whole(&self) -> bool {
        let image = self.quorum.image();
        let serves = |node: &Node| {
            let process = node.process.as_ref();
            let registered = image.brokers().find(node.id);
            process
                .zip(registered)
                .is_some_and(|(process, registered)| {
                    process.is_serving
                        && process.epoch == Some(registered.epoch)
                        && registered.is_active()
                })
        };
        let mut nodes = self.nodes.iter().enumerate();
        if !nodes.all(|(at, node)| {
            serves(node) || (self.dead.contains(&at) && !image.has_any_replica(node.id))
        }) || self.injured().next().is_some()
        {
            return false;
        }
        let mut partitions = image
            .topics()
            .iter()
            .flat_map(|topic| topic.partitions().map(|(_, partition)| partition.clone()));
        partitions.all(|partition| {
            partition.leader.is_some() && partition.isr.len() == partition.replicas.len()
        })
    }

    pub(super) fn number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn mono(&self) -> MonoMillis {
        self.clock.mono()
    }

    pub(super) fn schedule(&mut self, at: u64, on: Option<(usize, u64)>, event: Event) {
        let number = self.number();
        let due = Due { at: on, event };
        self.queue.insert((at.max(self.now), number), due);
    }

    /// Schedules an event for a node's current process. It is dropped if that process ends first.
    pub(super) fn schedule_on(&mut self, node: usize, after: u64, event: Event) {
        let boot = self.nodes.get(node).map_or(0, |node| node.boot);
        self.schedule(self.now + after, Some((node, boot)), event);
    }

    /// A partition by its number in the plan. The last number stands for the short-lived topic.
    pub(super) fn key(&self, partition: i32) -> Option<ReplicaKey> {
        let is_passing = partition == self.plan.shape.partitions;
        let (topic, partition) = if is_passing {
            let image = self.quorum.image();
            (image.topics().by_name(PASSING)?.id(), 0)
        } else {
            (self.topic?, partition)
        };
        let partition = PartitionIndex::from_wire(partition)?;
        Some(ReplicaKey { topic, partition })
    }

    pub(super) fn step(&mut self) -> Result<(), Violation> {
        let Some(((at, _), due)) = self.queue.pop_first() else {
            return Err(Violation::new(
                "liveness",
                "nothing happens any more".to_owned(),
            ));
        };
        self.now = at;
        self.clock.set(at);
        if let Some((node, boot)) = due.at {
            let Some(machine) = self.nodes.get(node) else {
                return Ok(());
            };
            if machine.boot != boot {
                return Ok(());
            }
            if machine.is_paused {
                self.deferred.entry(node).or_default().push(due);
                return Ok(());
            }
        }
        self.steps += 1;
        self.trace.add(at);
        self.trace.add(kind(&due.event));
        self.touched.clear();
        if let Some((node, _)) = due.at {
            self.trace.add(node as u64);
            self.touched.insert(node);
        }
        self.tell_of(&due);
        self.handle(due)?;
        self.settle()
    }

    fn tell_of(&mut self, due: &Due) {
        let at = due.at.map(|(node, _)| node + 1);
        match (&due.event, at) {
            (Event::Planned(number), _) => {
                let act = self.plan.events.get(*number).map(|planned| planned.act);
                self.tell(|| format!("PLANNED {act:?}"));
            }
            (Event::Tick | Event::Disk | Event::Quorum | Event::Follow | Event::Commit(_), _) => {}
            (Event::Arrive(message), _) => {
                let from = message.from + 1;
                let to = message.to + 1;
                let body = &message.body;
                self.tell(|| format!("{from} -> {to}: {body:?}"));
            }
            (event, Some(node)) => self.tell(|| format!("{node}: {event:?}")),
            (event, None) => self.tell(|| format!("{event:?}")),
        }
    }

    /// Finishes the work that the step left on the nodes that it touched, and checks their
    /// invariants.
    fn settle(&mut self) -> Result<(), Violation> {
        let touched = std::mem::take(&mut self.touched);
        for node in touched {
            self.after(node)?;
        }
        Ok(())
    }

    /// Marks a node as changed by this step.
    pub(super) fn touch(&mut self, node: usize) {
        self.touched.insert(node);
    }

    fn after(&mut self, node: usize) -> Result<(), Violation> {
        self.tidy(node)?;
        self.tell_of_replicas(node);
        self.note_torn_journal(node);
        {
            let truth = self.quorum.image();
            let scene = Scene {
                nodes: &self.nodes,
                truth: &truth,
                min_insync: minimum(&self.plan.shape),
            };
            self.oracle.check_node(&scene, node, &mut self.counts)?;
        }
        self.hear_clients()?;
        self.note_failure(node);
        Ok(())
    }

    /// Adds the changed states of a node's replicas to the story.
    fn tell_of_replicas(&mut self, node: usize) {
        if self.story.is_none() {
            return;
        }
        let process = self.nodes.get(node).and_then(|node| node.process.as_ref());
        let replicas = process.map_or_default(Process::all_replicas);
        for (key, replica) in replicas {
            let now = super::rules::describe_replica(&replica.view());
            if self.replica_descriptions.get(&(node, key)) != Some(&now) {
                self.tell(|| format!("{} partition {}: {now}", node + 1, key.partition.get()));
                self.replica_descriptions.insert((node, key), now);
            }
        }
    }

    fn hear_clients(&mut self) -> Result<(), Violation> {
        for told in self.ears.take() {
            self.tell(|| {
                let node = told.node + 1;
                let key = told.key;
                let answer = told.answer;
                format!(
                    "{node} answers a client of {key:?}, batch {:x}: {answer:?}",
                    told.crc
                )
            });
            if Some(told.key.topic) == self.oracle.table {
                self.hear_of_table(&told)?;
                continue;
            }
            let Answer::Done(done) = told.answer else {
                if told.records > 0 {
                    self.counts.add("produce refused or unclear");
                }
                if told.answer == Answer::ReadOnly {
                    self.counts.add("produce refused by a mirrored log");
                }
                if matches!(told.answer, Answer::NotWritten | Answer::ReadOnly) {
                    self.oracle.refused(told.node, told.key, told.crc)?;
                }
                continue;
            };
            self.trace.add(u64::from(told.crc));
            if told.records == 0 {
                self.counts.add("records deleted");
                continue;
            }
            let base = super::log_content::raw(done.base_offset);
            if !told.to_all {
                let handovers = &mut self.oracle.handovers;
                handovers.note_acknowledged(told.key, done.leader_epoch, base + told.records);
                self.counts.add("produce acknowledged by the leader");
                continue;
            }
            self.counts.add("produce acknowledged by all");
            let batch = super::log_content::Batch {
                base,
                last: base + told.records - 1,
                epoch: done.leader_epoch.get(),
                crc: told.crc,
            };
            let truth = self.quorum.image();
            let scene = Scene {
                nodes: &self.nodes,
                truth: &truth,
                min_insync: minimum(&self.plan.shape),
            };
            self.oracle
                .acknowledged(&scene, told.node, told.key, batch)?;
        }
        Ok(())
    }

    /// An entry is committed: it is in the log, and every node will have it.
    pub(super) fn commit(&mut self, proposal: Proposal) -> Result<Option<Applied>, Violation> {
        let entry = Entry::decode(&proposal.bytes);
        let entry = entry.map_err(|error| Violation::new("M1", error.to_string()))?;
        let fenced = fenced_in(&entry);
        let (before, after, applied) = self.quorum.commit(proposal.bytes);
        self.trace.add(after.digest());
        self.tell(|| {
            let topics = after.topics().iter();
            let partitions = topics.flat_map(|topic| topic.partitions());
            let partitions =
                partitions.map(|(index, p)| format!("{}: {}", index.get(), decisions::state(p)));
            let fenced = after.brokers().iter().filter(|broker| broker.is_fenced);
            let fenced: Vec<_> = fenced.map(|broker| broker.id.get()).collect();
            let partitions: Vec<_> = partitions.collect();
            format!(
                "METADATA {} {applied:?} fenced {fenced:?}; {}",
                after.version(),
                partitions.join("; ")
            )
        });
        // A controller has passed a barrier in its own term, so its decision took all earlier
        // entries into account.
        if matches!(applied, Some(Applied::Invalid | Applied::Stale)) {
            let text = format!("a decision does not apply: {applied:?}");
            return Err(Violation::new("M1", text));
        }
        // Crashes need not be passed in, because the simulator sees their losses in the logs
        // themselves.
        decisions::check(&before, &entry, |_| false)
            .map_err(|text| Violation::new("decision", text))?;
        if self.plan.shape.heals {
            self.check_healing(&before, &entry)?;
        }
        let is_anybody_allowed = self.plan.shape.is_unclean_allowed || self.is_operator_here;
        let scene = Scene {
            nodes: &self.nodes,
            truth: &after,
            min_insync: minimum(&self.plan.shape),
        };
        self.oracle.check_entry(
            &before,
            &scene,
            &entry,
            &fenced,
            is_anybody_allowed,
            &mut self.counts,
        )?;
        self.count_idle_changes(&before, &after);
        self.forget_degraded();
        for node in 0..self.nodes.len() {
            let slowness = self.nodes.get(node).map_or(0, |node| node.slowness);
            let delay = 1 + self.rng.below(self.plan.shape.apply_delay) + slowness;
            self.schedule_on(node, delay, Event::Follow);
        }
        Ok(applied)
    }

    /// Counts what an entry has done to the partitions that are mostly idle.
    fn count_idle_changes(&mut self, before: &MetadataImage, after: &MetadataImage) {
        for partition in self.plan.shape.idle() {
            let find = |image: &MetadataImage| {
                let key = self.key(partition)?;
                let topic = image.topics().by_id(key.topic)?;
                topic.partition(key.partition).cloned()
            };
            let Some((before, after)) = find(before).zip(find(after)) else {
                continue;
            };
            if after.leader.is_some() && after.leader != before.leader {
                self.counts.add("idle partition with a new leader");
            }
            if after.replicas != before.replicas && !after.is_reassigning() {
                self.counts.add("idle partition moved");
            }
        }
    }

    /// Stops treating a node as degraded once it is back in every ISR, because it then has all
    /// records again.
    fn forget_degraded(&mut self) {
        let image = self.quorum.image();
        let nodes = &self.nodes;
        self.degraded.retain(|node| {
            let Some(id) = nodes.get(*node).map(|node| node.id) else {
                return false;
            };
            if self.dead.contains(node) {
                let is_fenced = image.brokers().find(id).is_some_and(|it| it.is_fenced);
                return !is_fenced || image.has_any_replica(id);
            }
            let process = nodes.get(*node).and_then(|node| node.process.as_ref());
            let is_registered = process.is_some_and(|process| {
                process.epoch.is_some()
                    && process.epoch == image.brokers().find(id).map(|found| found.epoch)
            });
            let lacks = image.topics().iter().any(|topic| {
                topic
                    .partitions()
                    .any(|(_, partition)| partition.has_replica(id) && !partition.isr.contains(&id))
            });
            !is_registered || lacks
        });
        let degraded = &self.degraded;
        self.wiped.retain(|node| degraded.contains(node));
    }

    /// Whether this node reaches a majority of the nodes that run, itself among them.
    pub(super) fn has_majority(&self, node: usize) -> bool {
        let is_up = |at: &usize| {
            self.nodes
                .get(*at)
                .is_some_and(|node| node.process.is_some() && !node.is_paused)
        };
        if !is_up(&node) {
            return false;
        }
        let all = 0..self.nodes.len();
        let reached = all
            .filter(|at| is_up(at) && self.links.is_open_both_ways(node, *at))
            .count();
        reached * 2 > self.nodes.len()
    }

    /// Elects a new leader of the quorum if the current one has lacked a majority for too long.
    pub(super) fn maintain_quorum(&mut self) -> Result<(), Violation> {
        self.schedule(self.now + 25, None, Event::Quorum);
        let is_led = self.quorum.leader.is_some_and(|leader| {
            let boot = self.nodes.get(leader).map_or(0, |node| node.boot);
            boot == self.quorum.leader_boot && self.has_majority(leader)
        });
        if is_led {
            self.quorum.alone_since = None;
            return Ok(());
        }
        let since = *self.quorum.alone_since.get_or_insert(self.now);
        if self.now >= since + ELECTION_TIMEOUT || self.quorum.term == 0 {
            self.elect()?;
        }
        Ok(())
    }

    /// Elects another leader of the quorum, if any node reaches a majority.
    pub(super) fn elect(&mut self) -> Result<(), Violation> {
        let all = 0..self.nodes.len();
        let able: Vec<usize> = all.filter(|node| self.has_majority(*node)).collect();
        let others: Vec<usize> = able
            .iter()
            .copied()
            .filter(|node| Some(*node) != self.quorum.leader)
            .collect();
        let from = if others.is_empty() { &able } else { &others };
        let Some(leader) = from.get(self.rng.index(from.len())).copied() else {
            return Ok(());
        };
        // The previous leader's proposal is committed now or never, and that leader cannot know
        // which.
        if let Some(pending) = self.quorum.pending.take() {
            self.counts.add("proposal with unclear outcome");
            let failed = Event::ProposalFailed(pending.number);
            let late = self.rng.below(150);
            self.schedule(self.now + late, Some((pending.by, pending.boot)), failed);
            if self.rng.chance(50) {
                self.commit(pending)?;
            }
        }
        if let Some(before) = self.quorum.leader {
            let term = self.quorum.term;
            let late = self.rng.below(250);
            self.schedule_on(before, late, Event::Deposed(term));
            self.counts.add("controller change");
        }
        self.quorum.term += 1;
        self.quorum.leader = Some(leader);
        self.quorum.leader_boot = self.nodes.get(leader).map_or(0, |node| node.boot);
        self.quorum.alone_since = None;
        let term = self.quorum.term;
        let late = 1 + self.rng.below(30);
        self.schedule_on(leader, late, Event::Lead(term));
        Ok(())
    }

    /// Sends a message over its link.
    pub(super) fn send(&mut self, message: &Message) {
        let mut shape = self.plan.shape.clone();
        if self.is_healed {
            (shape.lost, shape.duplicated, shape.delayed) = (0, 0, 0);
        }
        let fate = self.links.fate(self.now, message, &shape, &mut self.rng);
        match fate.arrivals.len() {
            0 => self.counts.add("lost RPC"),
            1 => {}
            _ => self.counts.add("duplicated RPC"),
        }
        if fate.is_delayed {
            self.counts.add("delayed RPC");
        }
        for at in fate.arrivals {
            // Address the message to the node's current process. It is dropped if that process ends
            // first.
            let to = message.to;
            let boot = self.nodes.get(to).map_or(0, |node| node.boot);
            self.schedule(at, Some((to, boot)), Event::Arrive(message.clone()));
        }
    }

    /// Ends every fault, and starts everything that is down.
    fn heal(&mut self) -> Result<(), Violation> {
        self.is_healed = true;
        self.links.heal();
        self.reveal_damage();
        for node in 0..self.nodes.len() {
            if let Some(machine) = self.nodes.get_mut(node) {
                machine.slowness = 0;
                machine.disk.call_off_crash();
            }
            self.resume(node);
            if self
                .nodes
                .get(node)
                .is_some_and(|node| node.process.is_none())
            {
                self.boot(node)?;
            }
        }
        Ok(())
    }

    /// Resumes a paused node, and schedules its overdue events.
    pub(super) fn resume(&mut self, node: usize) {
        if let Some(machine) = self.nodes.get_mut(node) {
            machine.is_paused = false;
        }
        for due in self.deferred.remove(&node).unwrap_or_default() {
            self.schedule(self.now, due.at, due.event);
        }
    }
}

/// The brokers that an entry fences.
fn fenced_in(entry: &Entry) -> BTreeSet<BrokerId> {
    let fenced = entry.records.iter().filter_map(|record| match record {
        Record::BrokerChange(change) if change.fenced == Some(true) => {
            BrokerId::from_wire(change.broker)
        }
        _ => None,
    });
    fenced.collect()
}

fn minimum(shape: &Shape) -> usize {
    usize::try_from(shape.min_insync).unwrap_or(1)
}

/// A number for each kind of event, for the trace.
fn kind(event: &Event) -> u64 {
    match event {
        Event::Planned(number) => 1_000 + *number as u64,
        Event::Arrive(_) => 1,
        Event::Tick => 2,
        Event::Disk => 3,
        Event::Follow => 4,
        Event::Publish => 5,
        Event::CallTimedOut(_) => 6,
        Event::IsrTimedOut(_) => 7,
        Event::SendIsr => 8,
        Event::Fetch(_) => 9,
        Event::FetchTimedOut(..) => 10,
        Event::Reread(_) => 11,
        Event::Lead(_) => 12,
        Event::Deposed(_) => 13,
        Event::ProposalFailed(_) => 14,
        Event::Decided(..) => 15,
        Event::Barrier(_) => 16,
        Event::Suspect(..) => 17,
        Event::Quorum => 18,
        Event::Commit(_) => 19,
        Event::Restart => 20,
        Event::Produce { .. } => 21,
        Event::WaitOver(_) => 22,
    }
}
