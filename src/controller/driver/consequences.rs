//! Reports in log messages and counters how each of the controller's decisions affects leaders,
//! ISRs and brokers.
//!
//! - Effects are reported only after the decision's records have been applied.
//! - A log line names the first few affected partitions and counts the rest. Each new reassignment
//!   gets its own line.

use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use ottla_balance::Standing;
use ottla_metadata::record::{BrokerChange, Record};
use ottla_metadata::{
    BrokerEpoch, BrokerId, MetadataImage, PartitionImage, PartitionIndex, RecoveryState, TopicId,
    TopicImage,
};
use ottla_telemetry::counters::Counters;
use ottla_telemetry::listing::Listing;
use uuid::Uuid;

use super::Driver;
use crate::command::Checkup;
use crate::command::{BrokerState, ChangeBroker, Heartbeat};
use crate::{Command, PartitionKey};

/// The effects of one controller command on partitions, brokers and topics, collected for log lines
/// and counters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct CommandEffects {
    shrunk: Listing,
    /// Whether a replica has left an ISR for a reason other than its broker being *sidelined*
    /// (marked as slow or unreachable).
    has_unsidelined_isr_removal: bool,
    grown: Listing,
    clean: Listing,
    from_elr: Listing,
    unclean: Listing,
    leaderless: Listing,
    /// The partitions whose leaders are asked to hand the leadership over to another replica.
    handing_over: Listing,
    /// Whether a pending leadership handover has ended for at least one partition.
    has_handed_over: bool,
    /// The reassignments that started or got new target replicas. Each item is a log message and,
    /// if known, the reason for the move.
    moves: Vec<(String, Option<String>)>,
    /// The reassignments that completed or were cancelled.
    moved: Listing,
    fenced: Option<(BrokerId, BrokerEpoch)>,
    /// A broker that has registered with an outdated copy of its data directories.
    restored: Option<BrokerId>,
    /// Topic deletions, restores and purges, each as a log message with the topic's name and id.
    topics: Vec<(&'static str, Arc<str>, TopicId)>,
}

/// Why the controller has changed a broker or a partition. Used in log lines and counters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ChangeCause {
    Session,
    Probe,
    Silent,
    Sidelined,
    Asked,
    Stop,
    Restart,
    Leader,
    Unfenced,
    Directory,
    Replica,
    DiskSpace,
    Preferred,
    Recovery,
    Operator,
}

/// Formats partitions as a field of a log message. An empty list yields `None`, which omits the
/// field.
fn optional_log_field(partitions: &Listing) -> Option<tracing::field::DisplayValue<&Listing>> {
    (partitions.count() > 0).then(|| tracing::field::display(partitions))
}

impl CommandEffects {
    /// Collects the effects of `records`, which turned `before` into `after`. `lossless` holds the
    /// partitions whose unclean recovery is known to lose no records.
    pub(super) fn from_records(
        before: &MetadataImage,
        after: &MetadataImage,
        records: &[Record],
        lossless: &BTreeSet<PartitionKey>,
    ) -> Self {
        let mut found = Self::default();
        let standing = LazyCell::new(|| replica_distribution(before));
        let has_lost_brokers = LazyCell::new(|| before.lost_brokers().next().is_some());
        let is_only_sidelined = |id, partition: &PartitionImage| {
            let place = after.brokers().find(id).zip(partition.directory_of(id));
            before.ailment(id).is_some()
                && place.is_some_and(|(broker, directory)| broker.is_online(directory))
        };
        let unavailable = |partition: &PartitionImage| -> Vec<i32> {
            let replicas = partition.replicas.iter();
            let offline = replicas.filter(|id| before.is_unavailable(partition, **id));
            offline.map(|id| id.get()).collect()
        };
        for record in records {
            match record {
                Record::PartitionChange(change) => {
                    let topic = TopicId::from_wire(change.topic);
                    let index = PartitionIndex::from_wire(change.partition);
                    if let Some((topic, index)) = topic.zip(index)
                        && let Some(before) = before.topics().by_id(topic)
                        && let Some(after) = after.topics().by_id(topic)
                        && let Some(old) = before.partition(index)
                        && let Some(new) = after.partition(index)
                    {
                        let is_best = lossless.contains(&(topic, index))
                            || has_sole_replica_returned(old, new);
                        let is_lossless = is_best && !(old.awaits_survivors() && *has_lost_brokers);
                        let name = format_args!("{}-{index}", after.name());
                        found.record_partition_change(name, old, new, is_lossless);
                        found.has_unsidelined_isr_removal |= old
                            .isr
                            .iter()
                            .any(|id| !new.isr.contains(id) && !is_only_sidelined(*id, new));
                        let to = replicas_except(new, &new.removing_replicas);
                        let from = replicas_except(old, &old.adding_replicas);
                        let is_cancelled = old.is_reassigning() && !new.is_reassigning();
                        if to != replicas_except(old, &old.removing_replicas) && !is_cancelled {
                            let what =
                                format!("{}-{index} moves from {from:?} to {to:?}", after.name());
                            let grows =
                                || (to.len() > from.len()).then(|| "adds a replica".to_owned());
                            let purpose = standing.purpose(&from, &to, &unavailable(old));
                            found.moves.push((what, purpose.or_else(grows)));
                        }
                    }
                }
                Record::BrokerChange(BrokerChange { broker, .. }) => {
                    found.record_broker_if_newly_fenced(before, after, *broker);
                }
                Record::BrokerRegistration(registration) => {
                    found.record_broker_if_newly_fenced(before, after, registration.broker);
                }
                Record::TopicRemoval { id } => {
                    found.record_topic_event(
                        "a topic is deleted",
                        before.topics().by_id(topic_id(id)),
                    );
                }
                Record::TopicDeletion { id, .. } => found.record_topic_event(
                    "a topic is deleted, and is kept for `ottla topic restore`",
                    before.topics().by_id(topic_id(id)),
                ),
                Record::TopicRestoration { id, .. } => {
                    found.record_topic_event(
                        "a deleted topic is restored",
                        after.topics().by_id(topic_id(id)),
                    );
                }
                Record::TopicPurge { id, .. } => {
                    found.record_topic_event(
                        "a deleted topic is purged",
                        before.deletions().kept(topic_id(id)),
                    );
                }
                _ => {}
            }
        }
        found
    }

    /// Sets `restored` if `command` registers a broker that started from an older copy of its data.
    /// This needs its own warning, because the broker's single-replica partitions may have lost
    /// records even though their elections count as clean.
    pub(super) fn detect_restart_from_older_data(
        &mut self,
        before: &MetadataImage,
        after: &MetadataImage,
        command: &Command,
    ) {
        let epoch = |image: &MetadataImage, id| Some(image.brokers().find(id)?.epoch);
        if let Command::RegisterBroker(new) = command
            && let Some(stopped) = new.previous_epoch
            && let Some(last) = epoch(before, new.broker)
            && stopped < last
            && epoch(after, new.broker) > Some(last)
        {
            self.restored = Some(new.broker);
        }
    }

    fn record_topic_event(&mut self, message: &'static str, topic: Option<&Arc<TopicImage>>) {
        self.topics
            .extend(topic.map(|topic| (message, topic.name().clone(), topic.id())));
    }

    fn record_partition_change(
        &mut self,
        name: fmt::Arguments<'_>,
        old: &PartitionImage,
        new: &PartitionImage,
        is_lossless: bool,
    ) {
        let left = old.isr.iter().any(|member| !new.isr.contains(member));
        let joined = new.isr.iter().any(|member| !old.isr.contains(member));
        let isr = BrokerIdList(&new.isr);
        let replicas = BrokerIdList(&new.replicas);
        if old.is_reassigning() && !new.is_reassigning() {
            self.moved.add(format_args!("{name} {replicas}"));
        }
        if left {
            self.shrunk.add(format_args!("{name} {isr}"));
        }
        if new.is_handing_over && !old.is_handing_over {
            self.handing_over.add(name);
        }
        self.has_handed_over |= old.is_handing_over && !new.is_handing_over;
        if joined && new.leader == old.leader {
            self.grown.add(format_args!("{name} {isr}"));
        }
        let Some(leader) = new.leader else {
            if old.leader.is_some() {
                self.leaderless.add(name);
            }
            return;
        };
        if old.leader == new.leader {
            return;
        }
        let elections = if old.isr.contains(&leader) {
            &mut self.clean
        } else if old.elr.contains(&leader) {
            &mut self.from_elr
        } else if new.recovery_state == RecoveryState::Recovering && !is_lossless {
            &mut self.unclean
        } else {
            // This election is clean too: the leader has the most complete log after a crash, or
            // joined the ISR in this very change.
            &mut self.clean
        };
        elections.add(format_args!(
            "{name} by {leader} (epoch {})",
            new.leader_epoch
        ));
    }

    fn record_broker_if_newly_fenced(
        &mut self,
        before: &MetadataImage,
        after: &MetadataImage,
        broker: i32,
    ) {
        let broker = BrokerId::from_wire(broker);
        let old = broker.and_then(|broker| before.brokers().find(broker));
        let new = broker.and_then(|broker| after.brokers().find(broker));
        if let (Some(old), Some(new)) = (old, new)
            && !old.is_fenced
            && new.is_fenced
        {
            self.fenced = Some((old.id, old.epoch));
        }
    }

    fn add_to_counters(&self, why: ChangeCause, counters: &Counters) {
        let isr = &counters.isr;
        let elections = &counters.elections;
        isr.shrinks.add(self.shrunk.count());
        isr.expansions.add(self.grown.count());
        elections.clean.add(self.clean.count());
        elections.from_elr.add(self.from_elr.count());
        elections.unclean.add(self.unclean.count());
        elections.leaderless.add(self.leaderless.count());
        if self.fenced.is_some() {
            let fences = &counters.fences;
            let counter = match why {
                ChangeCause::Session => &fences.session,
                ChangeCause::Probe => &fences.probe,
                ChangeCause::Stop => &fences.stop,
                ChangeCause::Restart => &fences.restart,
                ChangeCause::Asked
                | ChangeCause::Leader
                | ChangeCause::Unfenced
                | ChangeCause::Directory
                | ChangeCause::Replica
                | ChangeCause::DiskSpace
                | ChangeCause::Silent
                | ChangeCause::Sidelined
                | ChangeCause::Preferred
                | ChangeCause::Recovery
                | ChangeCause::Operator => &fences.asked,
            };
            counter.add(1);
        }
    }

    fn log_effects(&self, why: ChangeCause) {
        for (what, purpose) in &self.moves {
            let (by, otherwise) = match why {
                ChangeCause::Preferred => ("the controller", Some("evens out disk use")),
                _ => ("a client", None),
            };
            tracing::info!(by, why = purpose.as_deref().or(otherwise), "{what}");
        }
        for (message, topic, id) in &self.topics {
            tracing::info!(%topic, %id, "{message}");
        }
        if let Some(broker) = self.restored {
            tracing::warn!(%broker, "a broker has started from an older copy of its data, so \
                partitions without another replica may lack acknowledged records");
        }
        let already_said = Self {
            restored: self.restored,
            moves: self.moves.clone(),
            topics: self.topics.clone(),
            ..Self::default()
        };
        if *self == already_said {
            return;
        }
        let broker = self
            .fenced
            .map(|(broker, _)| tracing::field::display(broker));
        let epoch = self.fenced.map(|(_, epoch)| tracing::field::display(epoch));
        let message = if self.fenced.is_some() {
            "a broker is fenced"
        } else if self.handing_over.count() > 0 {
            "leaders are asked to hand their partitions over"
        } else {
            "leaders or in-sync sets changed"
        };
        tracing::info!(
            why = self.describe_cause(why),
            broker,
            epoch,
            isr_shrunk = optional_log_field(&self.shrunk),
            isr_grown = optional_log_field(&self.grown),
            elected = optional_log_field(&self.clean),
            elected_from_elr = optional_log_field(&self.from_elr),
            elected_unclean = optional_log_field(&self.unclean),
            leaderless = optional_log_field(&self.leaderless),
            moved = optional_log_field(&self.moved),
            handing_over = optional_log_field(&self.handing_over),
            "{message}"
        );
        if let Some(partitions) = optional_log_field(&self.unclean) {
            tracing::warn!(
                partitions,
                "unclean leader election: these partitions are now led by replicas that may lack acknowledged records"
            );
        }
    }

    const fn describe_cause(&self, why: ChangeCause) -> &'static str {
        match why {
            ChangeCause::Session => {
                "the broker's session timed out without a heartbeat: it is down, hangs or is unreachable"
            }
            ChangeCause::Silent => {
                "no node gets a response from a follower: its broker is down, paused or unreachable"
            }
            ChangeCause::Sidelined => {
                "a broker is sidelined as slow or unreachable, or has recovered"
            }
            ChangeCause::Probe => {
                "its process is gone: the broker crashed, was killed or exited without a controlled shutdown"
            }
            ChangeCause::Asked => "the broker asked to be fenced; its own log gives the reason",
            ChangeCause::Stop => "the broker is shutting down",
            ChangeCause::Restart => {
                "the broker has restarted, and its new registration replaces the previous one"
            }
            ChangeCause::Leader if self.moved.count() > 0 => {
                "the new replicas of a move have caught up"
            }
            ChangeCause::Leader if self.has_handed_over => {
                "the leader has handed its partitions over"
            }
            ChangeCause::Leader if self.grown.count() == 0 => {
                "a follower is lagging or has stopped fetching"
            }
            ChangeCause::Leader if self.shrunk.count() == 0 => "a follower has caught up",
            ChangeCause::Leader => "one follower is lagging, and another has caught up",
            ChangeCause::Unfenced => "a broker is ready and was unfenced",
            // While the controller processes a broker's report about a replica's directory, it may
            // also drop slow or unreachable brokers from the ISR. If only such brokers have left
            // the ISR, give that as the cause instead of a disk failure.
            ChangeCause::Replica
                if self.shrunk.count() > 0 && !self.has_unsidelined_isr_removal =>
            {
                self.describe_cause(ChangeCause::Sidelined)
            }
            ChangeCause::Directory | ChangeCause::Replica => {
                "a broker reported that a data directory or a replica has failed or recovered; \
                 `ottla cluster health` names those that are faulty"
            }
            ChangeCause::DiskSpace => "a disk is full, or has room again",
            ChangeCause::Preferred => {
                "automatic balancing, such as the election of preferred leaders, or an automatic move"
            }
            ChangeCause::Recovery => {
                "no in-sync replica was left, so the controller elected the one with the most complete log"
            }
            ChangeCause::Operator => "an admin request",
        }
    }
}

impl<Q, P> Driver<Q, P> {
    /// Logs a command's effects and updates the counters.
    pub(super) fn report_effects(&self, command: &Command, effects: &CommandEffects) {
        let why = self.cause_of_command(command);
        effects.add_to_counters(why, &self.counters);
        effects.log_effects(why);
    }

    fn cause_of_command(&self, command: &Command) -> ChangeCause {
        match command {
            Command::ChangeBroker(ChangeBroker { broker, epoch, to }) => match to {
                BrokerState::Fenced if self.failure_detector.sessions.is_gone(*broker, *epoch) => {
                    ChangeCause::Probe
                }
                BrokerState::Fenced => ChangeCause::Session,
                BrokerState::Unfenced => ChangeCause::Unfenced,
                BrokerState::ShuttingDown => ChangeCause::Stop,
                BrokerState::Unregistered => ChangeCause::Operator,
            },
            Command::Heartbeat(Heartbeat {
                wants_fence,
                wants_shut_down,
                offline_directories,
                ..
            }) => {
                if *wants_shut_down {
                    ChangeCause::Stop
                } else if *wants_fence {
                    ChangeCause::Asked
                } else if !offline_directories.is_empty() {
                    ChangeCause::Directory
                } else {
                    ChangeCause::Unfenced
                }
            }
            Command::RegisterBroker(_) => ChangeCause::Restart,
            Command::Checkup(Checkup::Silent(..)) => ChangeCause::Silent,
            Command::Checkup(_) => ChangeCause::Sidelined,
            Command::AlterPartition(_) => ChangeCause::Leader,
            Command::AssignReplicas(_) => ChangeCause::Replica,
            Command::ReportDirectories(_) => ChangeCause::DiskSpace,
            Command::MoveReplicas(_)
            | Command::BalanceLeaders
            | Command::ReturnLeaders(_)
            | Command::EndThrottles(_) => ChangeCause::Preferred,
            Command::RecoverPartitions(command) if !command.is_chosen => ChangeCause::Recovery,
            Command::RecoverPartitions(_)
            | Command::ElectReplica(_)
            | Command::ElectLeaders(_)
            | Command::CreateAcls(_)
            | Command::DeleteAcls(_)
            | Command::AlterCredentials(_)
            | Command::AlterQuotas(_)
            | Command::AlterReassignments(_)
            | Command::CreateTopics(_)
            | Command::DeleteTopics(_)
            | Command::AlterKeptTopics(_)
            | Command::CreatePartitions(_)
            | Command::AlterConfigs(_)
            | Command::UpdateFeatures(_)
            | Command::AlterNodes(_)
            | Command::UpdateMirror(_)
            | Command::UpdateRemote(_)
            | Command::AllocateProducerIds { .. } => ChangeCause::Operator,
        }
    }
}

fn topic_id(bytes: &[u8; 16]) -> TopicId {
    TopicId::new(Uuid::from_bytes(*bytes))
}

/// The partition's replicas, excluding those in `some`.
fn replicas_except(partition: &PartitionImage, some: &[BrokerId]) -> Vec<i32> {
    partition
        .replicas
        .iter()
        .filter(|id| !some.contains(id))
        .map(|id| id.get())
        .collect()
}

fn replica_distribution(image: &MetadataImage) -> Standing {
    let mut standing = Standing::default();
    standing.leaving.extend(image.leaving().map(BrokerId::get));
    let racks = image
        .racks()
        .filter_map(|(id, rack)| Some((id.get(), rack.clone()?)));
    standing.racks.extend(racks);
    for (broker, load) in image.topics().loads() {
        if load.settled > 0 {
            standing.replicas.insert(broker.get(), load.settled);
        }
    }
    standing
}

/// Whether a partition's only replica has returned with its previous log. A replica that an
/// operator elected does not count, because it may have lost its disk.
fn has_sole_replica_returned(old: &PartitionImage, new: &PartitionImage) -> bool {
    let is_chosen = new.unclean_epoch == Some(new.leader_epoch);
    old.replicas.len() == 1 && old.last_known_elr == old.replicas && !is_chosen
}

/// Formats broker ids as `[1, 2, 3]`.
struct BrokerIdList<'a>(&'a [BrokerId]);

impl fmt::Display for BrokerIdList<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[")?;
        for (at, id) in self.0.iter().enumerate() {
            let comma = if at == 0 { "" } else { ", " };
            write!(f, "{comma}{id}")?;
        }
        f.write_str("]")
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::image::{Ailment, Condition};
    use ottla_metadata::record::{
        BrokerRegistration, FEATURE, FEATURE_MAX, PartitionChange, PartitionState,
    };

    use super::*;

    const TOPIC: [u8; 16] = [7; 16];
    const DIRECTORY: [u8; 16] = [0x90; 16];

    /// An image with the topic "t", whose partitions have replicas on brokers 1 to 3. The first
    /// member of `isr` leads.
    fn image_with_topic(partitions: i32, isr: &[i32], elr: &[i32]) -> MetadataImage {
        let leader = isr.first().copied().unwrap_or(-1);
        let mut image = MetadataImage::default();
        let mut records = vec![Record::Topic {
            id: TOPIC,
            name: "t".to_owned(),
        }];
        records.extend((0..partitions).map(|partition| Record::Partition {
            topic: TOPIC,
            partition,
            state: PartitionState {
                replicas: vec![1, 2, 3],
                directories: Vec::new(),
                isr: isr.to_vec(),
                elr: elr.to_vec(),
                last_known_elr: Vec::new(),
                adding: Vec::new(),
                removing: Vec::new(),
                leader,
                leader_epoch: 4,
                partition_epoch: 9,
                recovering: false,
            },
        }));
        image.apply_records(&records).unwrap();
        image
    }

    fn isr_change_record(partition: i32, isr: &[i32], elr: &[i32], leader: Option<i32>) -> Record {
        Record::PartitionChange(PartitionChange {
            topic: TOPIC,
            partition,
            replicas: None,
            directories: None,
            isr: Some(isr.to_vec()),
            elr: Some(elr.to_vec()),
            last_known_elr: None,
            adding: None,
            removing: None,
            leader,
            leader_epoch: if leader.is_some() { 5 } else { 4 },
            partition_epoch: 10,
            recovering: None,
        })
    }

    /// The counters are, in order: ISR shrinks, ISR expansions, clean elections, ELR elections,
    /// unclean elections, leaderless partitions.
    fn effects_and_counter_values(
        before: &MetadataImage,
        records: &[Record],
    ) -> (CommandEffects, [u64; 6]) {
        let mut after = before.clone();
        after.apply_records(records).unwrap();
        let found = CommandEffects::from_records(before, &after, records, &BTreeSet::new());
        let counters = Counters::default();
        found.add_to_counters(ChangeCause::Leader, &counters);
        let isr = &counters.isr;
        let elections = &counters.elections;
        let counts = [
            &isr.shrinks,
            &isr.expansions,
            &elections.clean,
            &elections.from_elr,
            &elections.unclean,
            &elections.leaderless,
        ];
        (found, counts.map(ottla_telemetry::counters::Counter::get))
    }

    #[test]
    fn an_isr_shrink_or_expansion_is_not_counted_as_an_election() {
        let (found, counts) = effects_and_counter_values(
            &image_with_topic(1, &[1, 2, 3], &[]),
            &[isr_change_record(0, &[1, 3], &[], None)],
        );
        assert_eq!(counts, [1, 0, 0, 0, 0, 0]);
        assert_eq!(found.shrunk.to_string(), "t-0 [1, 3]");
        let (found, counts) = effects_and_counter_values(
            &image_with_topic(1, &[1], &[]),
            &[isr_change_record(0, &[1, 2], &[], None)],
        );
        assert_eq!(counts, [0, 1, 0, 0, 0, 0]);
        assert_eq!(found.grown.to_string(), "t-0 [1, 2]");
    }

    #[test]
    fn an_election_is_classified_by_the_winners_isr_or_elr_membership() {
        let clean = [isr_change_record(0, &[2, 3], &[], Some(2))];
        assert_eq!(
            effects_and_counter_values(&image_with_topic(1, &[1, 2, 3], &[]), &clean).1,
            [1, 0, 1, 0, 0, 0]
        );
        let nobody = [isr_change_record(0, &[], &[1, 2], Some(-1))];
        assert_eq!(
            effects_and_counter_values(&image_with_topic(1, &[1], &[2]), &nobody).1,
            [1, 0, 0, 0, 0, 1]
        );
        let eligible = [isr_change_record(0, &[2], &[1], Some(2))];
        assert_eq!(
            effects_and_counter_values(&image_with_topic(1, &[], &[1, 2]), &eligible).1,
            [0, 0, 0, 1, 0, 0]
        );
        let mut unclean = isr_change_record(0, &[3], &[], Some(3));
        if let Record::PartitionChange(change) = &mut unclean {
            change.recovering = Some(true);
        }
        let (found, counts) =
            effects_and_counter_values(&image_with_topic(1, &[], &[1]), &[unclean]);
        assert_eq!(counts, [0, 0, 0, 0, 1, 0]);
        assert_eq!(found.unclean.to_string(), "t-0 by 3 (epoch 5)");
    }

    /// Regression: a `kill -9` of the last in-sync replicas, or of a one-node cluster, raised the
    /// alert for lost records.
    #[test]
    fn an_election_after_a_crash_is_unclean_only_if_it_can_lose_records() {
        let mut records = [isr_change_record(0, &[1], &[], Some(1))];
        if let [Record::PartitionChange(change)] = &mut records {
            change.recovering = Some(true);
            change.last_known_elr = Some(Vec::new());
            change.partition_epoch += 1;
        }
        let key = (TopicId::from_wire(TOPIC).unwrap(), PartitionIndex::ZERO);
        for (replicas, last_known, lossless, unclean) in [
            (vec![1, 2, 3], vec![1, 2], BTreeSet::from([key]), 0),
            (vec![1, 2, 3], vec![1, 2], BTreeSet::new(), 1),
            (vec![1], vec![1], BTreeSet::new(), 0),
            (vec![1], vec![], BTreeSet::new(), 1),
        ] {
            let mut crash = isr_change_record(0, &[], &[], None);
            if let Record::PartitionChange(change) = &mut crash {
                change.directories = Some(vec![DIRECTORY; replicas.len()]);
                change.replicas = Some(replicas);
                change.last_known_elr = Some(last_known);
            }
            let mut before = image_with_topic(1, &[], &[]);
            before.apply_records(&[crash]).unwrap();
            let mut after = before.clone();
            after.apply_records(&records).unwrap();
            let found = CommandEffects::from_records(&before, &after, &records, &lossless);
            assert_eq!(
                (found.unclean.count(), found.clean.count()),
                (unclean, 1 - unclean)
            );
        }
    }

    /// Regression: the election that completed a reassignment was reported as unclean.
    #[test]
    fn an_election_that_completes_a_move_is_clean() {
        let moved = [isr_change_record(0, &[3], &[], Some(3))];
        assert_eq!(
            effects_and_counter_values(&image_with_topic(1, &[1], &[]), &moved).1,
            [1, 0, 1, 0, 0, 0]
        );
    }

    #[test]
    fn a_log_line_lists_the_first_partitions_and_counts_the_rest() {
        let records: Vec<_> = (0..8)
            .map(|p| isr_change_record(p, &[2, 3], &[], Some(2)))
            .collect();
        let (found, counts) =
            effects_and_counter_values(&image_with_topic(8, &[1, 2, 3], &[]), &records);
        assert_eq!(counts, [8, 0, 8, 0, 0, 0]);
        let said = found.clean.to_string();
        assert!(said.starts_with("t-0 by 2 (epoch 5), t-1 by 2 (epoch 5), "));
        assert!(said.ends_with("t-4 by 2 (epoch 5) and 3 more"), "{said}");
    }

    fn broker_2_registration(epoch: i64) -> Record {
        Record::BrokerRegistration(BrokerRegistration {
            broker: 2,
            epoch,
            incarnation: [1; 16],
            registered_at: 1,
            endpoints: Vec::new(),
            rack: None,
            directories: vec![DIRECTORY],
            feature_min: 1,
            feature_max: FEATURE_MAX,
            fenced: false,
            in_controlled_shutdown: false,
        })
    }

    /// An image with one partition. Broker 2 is marked as slow, but is still in the ISR.
    fn image_with_slow_broker() -> MetadataImage {
        let mut before = image_with_topic(1, &[1, 2, 3], &[]);
        let records = [
            Record::FeatureLevel {
                name: FEATURE.to_owned(),
                level: FEATURE_MAX,
            },
            broker_2_registration(2),
            Condition::Sidelined {
                broker: 2,
                epoch: 2,
                ailment: Some(Ailment::Slow),
            }
            .into(),
        ];
        before.apply_records(&records).unwrap();
        before
    }

    #[test]
    fn a_restart_from_an_older_copy_of_the_data_is_detected() {
        let before = image_with_slow_broker();
        let mut after = before.clone();
        after.apply_records(&[broker_2_registration(3)]).unwrap();
        for (stopped, is_named) in [(-1, false), (2, false), (1, true)] {
            let command = Command::RegisterBroker(crate::command::RegisterBroker {
                previous_epoch: BrokerEpoch::from_wire(stopped),
                ..crate::testing::registration(2)
            });
            let mut found = CommandEffects::default();
            found.detect_restart_from_older_data(&before, &after, &command);
            assert_eq!(found.restored.is_some(), is_named, "{stopped}");
        }
    }

    #[test]
    fn a_failed_disk_is_logged_as_the_cause_even_on_a_slow_broker() {
        let before = image_with_slow_broker();
        let offline = [0x91; 16];
        for (directory, cause) in [(DIRECTORY, "sidelined"), (offline, "data directory")] {
            let mut record = isr_change_record(0, &[1, 3], &[], None);
            if let Record::PartitionChange(change) = &mut record {
                change.directories = Some(vec![directory; 3]);
            }
            let (found, _) = effects_and_counter_values(&before, &[record]);
            assert!(
                found.describe_cause(ChangeCause::Replica).contains(cause),
                "{cause}"
            );
            // For `ChangeCause::Directory`, the message names the data directory even if the
            // metadata image lists that directory as online. The image lists a failed directory as
            // online until all its replicas have left their ISRs.
            assert!(
                found
                    .describe_cause(ChangeCause::Directory)
                    .contains("data directory")
            );
        }
    }

    #[test]
    fn the_isr_removal_of_a_slow_broker_is_not_logged_as_a_disk_failure() {
        let before = image_with_slow_broker();
        for (isr, cause) in [
            (&[1, 3][..], "sidelined"),
            (&[1, 2], "data directory"),
            (&[1], "data directory"),
        ] {
            let (found, _) =
                effects_and_counter_values(&before, &[isr_change_record(0, isr, &[], None)]);
            assert!(
                found.describe_cause(ChangeCause::Replica).contains(cause),
                "{isr:?}"
            );
        }
    }
}
