//! The fixture for testing a consumer group with a simulated clock, metadata and log.

mod classic;
mod commits;
mod convert;
mod joining;
mod large;
mod moving;
mod patterns;
mod random;
mod statics;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use ottla_config::GroupConfig;
use ottla_metadata::record::{PartitionState, Record as MetadataRecord, Resource};
use ottla_metadata::{MetadataImage, PartitionIndex, TopicId};
use ottla_storage::time::WallMillis;
use ottla_wire::messages::data::consumer_protocol_subscription::{
    ConsumerProtocolSubscription, TopicPartition as OwnedPartition,
};
use ottla_wire::versioned;

use super::*;
use crate::group::request::{
    AskId, Client, ConsumerHeard, ConsumerHeartbeat, Heartbeat, Identity, Join, Joined, Leave,
    Leaving, Partitions, Protocol, Response, Sync,
};

type HeartbeatResult = Result<ConsumerHeard, GroupError>;

/// The test fixture: a consumer group with a simulated clock, metadata and log. `replica` only
/// replays the records that `group` writes, so that tests can compare the replayed state with the
/// live state.
struct World {
    image: MetadataImage,
    settings: GroupConfig,
    now: u64,
    group: ConsumerGroup,
    replica: ConsumerGroup,
    log: Vec<Record>,
    topics_made: u8,
}

impl World {
    fn new(topics: &[(&str, i32)]) -> Self {
        let mut world = Self {
            image: MetadataImage::default(),
            settings: GroupConfig::default(),
            now: 1000,
            group: ConsumerGroup::new("g".into()),
            replica: ConsumerGroup::new("g".into()),
            log: Vec::new(),
            topics_made: 0,
        };
        for (name, count) in topics {
            world.create_topic(name, *count);
        }
        world
    }

    fn create_topic(&mut self, name: &str, count: i32) {
        self.topics_made += 1;
        let id = [self.topics_made; 16];
        let name = name.to_owned();
        let topic = MetadataRecord::Topic { id, name };
        self.image.apply_records(&[topic]).unwrap();
        self.apply_partition_records(id, 0..count);
    }

    fn grow_topic_to(&mut self, name: &str, count: i32) {
        let topic = self.image.topics().by_name(name).unwrap();
        let id = topic.id().to_bytes();
        let from = topic.partition_count();
        self.apply_partition_records(id, i32::try_from(from).unwrap()..count);
    }

    fn apply_partition_records(&mut self, topic: [u8; 16], indexes: std::ops::Range<i32>) {
        let state = PartitionState {
            replicas: vec![1],
            directories: vec![],
            isr: vec![1],
            elr: vec![],
            last_known_elr: vec![],
            adding: vec![],
            removing: vec![],
            leader: 1,
            leader_epoch: 0,
            partition_epoch: 0,
            recovering: false,
        };
        let records = indexes.map(|partition| MetadataRecord::Partition {
            topic,
            partition,
            state: state.clone(),
        });
        let records: Vec<_> = records.collect();
        self.image.apply_records(&records).unwrap();
        self.group.metadata_changed();
    }

    fn delete_topic(&mut self, name: &str) {
        let id = self.topic_id(name).to_bytes();
        let gone = MetadataRecord::TopicRemoval { id };
        self.image.apply_records(&[gone]).unwrap();
        self.group.metadata_changed();
    }

    fn topic_id(&self, name: &str) -> TopicId {
        self.image.topics().by_name(name).unwrap().id()
    }

    /// Builds a set of partitions of one topic.
    fn partitions(&self, topic: &str, indexes: &[i32]) -> Partitions {
        if indexes.is_empty() {
            return Partitions::new();
        }
        let indexes = indexes.iter();
        let indexes = indexes.map(|index| PartitionIndex::from_wire(*index).unwrap());
        [(self.topic_id(topic), indexes.collect())].into()
    }

    /// Calls `act` on the group, and replays the records that it writes on `replica`, the second
    /// copy of the group. Also adds the records to `log`, except for a classic group's records.
    fn run_on_group<T>(
        &mut self,
        act: impl FnOnce(&mut ConsumerGroup, &Cx<'_>, &mut Effects) -> T,
    ) -> T {
        self.run_and_collect_responses(act).0
    }

    fn run_and_collect_responses<T>(
        &mut self,
        act: impl FnOnce(&mut ConsumerGroup, &Cx<'_>, &mut Effects) -> T,
    ) -> (T, Vec<(AskId, Response)>) {
        let mut fx = Effects::default();
        let cx = Cx {
            now: MonoMillis::from_millis(self.now),
            wall: WallMillis::from_millis(1_000_000 + i64::try_from(self.now).unwrap()),
            expiry: WallMillis::from_millis(1_000_000 + i64::try_from(self.now).unwrap()),
            image: &self.image,
            settings: &self.settings,
        };
        let done = act(&mut self.group, &cx, &mut fx);
        for record in fx.records {
            assert!(record.is_about_members());
            self.replica.replay(record.fact.clone());
            if !matches!(record.fact, Fact::Classic(_)) {
                self.log.push(record);
            }
        }
        assert_eq!(
            self.replica.durable_state, self.group.durable_state,
            "replayed == live"
        );
        self.assert_unique_partition_owners();
        (done, fx.answers)
    }

    fn send_heartbeat(&mut self, heartbeat: &ConsumerHeartbeat) -> HeartbeatResult {
        let written = self.log.len();
        let ((), mut answers) =
            self.run_and_collect_responses(|group, cx, fx| match check(heartbeat, cx.settings) {
                Ok(()) => group.heartbeat(cx, AskId(7), heartbeat, fx),
                Err(error) => fx.answer(AskId(7), Response::ConsumerHeartbeat(Err(error))),
            });
        assert_eq!(answers.len(), 1, "one answer for each request");
        match answers.pop() {
            Some((AskId(7), Response::ConsumerHeartbeat(heard))) => {
                if heard.is_err() {
                    assert_eq!(self.log.len(), written, "a refusal writes nothing");
                }
                heard
            }
            other => panic!("{other:?}"),
        }
    }

    fn heartbeat_ok(&mut self, heartbeat: &ConsumerHeartbeat) -> ConsumerHeard {
        self.send_heartbeat(heartbeat).unwrap()
    }

    fn heartbeat_err(&mut self, heartbeat: &ConsumerHeartbeat) -> GroupError {
        self.send_heartbeat(heartbeat).unwrap_err()
    }

    /// Sends a classic member's `JoinGroup` request.
    fn send_join_group(&mut self, join: &Join) -> Result<Joined, GroupError> {
        let ((), answers) =
            self.run_and_collect_responses(|group, cx, fx| group.join(cx, AskId(7), join, fx));
        match answers.as_slice() {
            [(AskId(7), Response::Join(Err(GroupError::NotAdmitted(error))))] => {
                Err((**error).clone())
            }
            [(AskId(7), Response::Join(joined @ (Ok(_) | Err(GroupError::MemberIdRequired))))] => {
                joined.clone()
            }
            other => panic!("{other:?}"),
        }
    }

    /// Sends a classic member's `SyncGroup` request, and decodes the assignment.
    fn send_sync_group(&mut self, by: &Identity) -> Result<Partitions, GroupError> {
        let sync = Sync {
            group: "g".into(),
            by: by.clone(),
            protocol_type: Some("consumer".into()),
            protocol: Some("cooperative-sticky".into()),
            assignments: Vec::new(),
        };
        let ((), answers) =
            self.run_and_collect_responses(|group, cx, fx| group.sync(cx, AskId(7), &sync, fx));
        match answers.as_slice() {
            [(AskId(7), Response::Sync(Ok(synced)))] => {
                let assigned = embedded::decode_assignment(&synced.assignment, &self.image);
                Ok(assigned.unwrap().partitions)
            }
            [(AskId(7), Response::Sync(Err(error)))] => Err(error.clone()),
            other => panic!("{other:?}"),
        }
    }

    /// Sends a classic member's `Heartbeat` request.
    fn send_classic_heartbeat(&mut self, by: &Identity) -> Result<(), GroupError> {
        let heartbeat = Heartbeat {
            group: "g".into(),
            by: by.clone(),
        };
        let ((), answers) = self.run_and_collect_responses(|group, cx, fx| {
            group.classic_heartbeat(cx, AskId(7), &heartbeat, fx);
        });
        match answers.as_slice() {
            [(AskId(7), Response::Heartbeat(heard))] => heard.clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Sends a `LeaveGroup` request.
    fn send_leave_group(&mut self, members: Vec<Leaving>) -> Vec<Result<(), GroupError>> {
        let leave = Leave {
            group: "g".into(),
            members,
        };
        let ((), answers) = self.run_and_collect_responses(|group, cx, fx| {
            group.classic_leave(cx, AskId(7), &leave, fx);
        });
        match answers.as_slice() {
            [(AskId(7), Response::Leave(Ok(answers)))] => answers.clone(),
            other => panic!("{other:?}"),
        }
    }

    /// Builds a `JoinGroup` request with these subscribed topics and owned partitions.
    fn join_group_request(&self, member: &str, topics: &[&str], owned: &Partitions) -> Join {
        Join {
            group: "g".into(),
            member: member.into(),
            new_member: "new".into(),
            must_know_id: true,
            knows_skipped_assignment: true,
            instance: None,
            client: bare_heartbeat("", 0).client,
            session_timeout: Duration::from_secs(30),
            rebalance_timeout: Duration::from_mins(1),
            protocol_type: "consumer".into(),
            protocols: vec![Protocol {
                name: "cooperative-sticky".into(),
                metadata: self.encode_subscription(topics, owned),
            }],
            reason: None,
        }
    }

    fn encode_subscription(&self, topics: &[&str], owned: &Partitions) -> Bytes {
        // Leave out the partitions of deleted topics.
        let owned = owned.iter().filter_map(|(topic, indexes)| {
            Some(OwnedPartition {
                topic: self.image.topics().by_id(*topic)?.name().to_string().into(),
                partitions: indexes.iter().map(|index| index.get()).collect(),
            })
        });
        let subscription = ConsumerProtocolSubscription {
            topics: topics.iter().map(|topic| (*topic).into()).collect(),
            owned_partitions: owned.collect(),
            ..ConsumerProtocolSubscription::default()
        };
        versioned::encode(&subscription, 3).unwrap()
    }

    /// Advances the clock, and fires each timer at its deadline.
    fn advance_seconds(&mut self, seconds: u64) {
        let end = self.now + seconds * 1000;
        while let Some(at) = self
            .group
            .next_deadline()
            .filter(|at| at.as_millis() <= end)
        {
            self.now = self.now.max(at.as_millis());
            self.run_on_group(ConsumerGroup::tick);
        }
        self.now = end;
    }

    /// Simulates a failover by rebuilding the group from its compacted log.
    fn fail_over(&mut self) {
        let mut group = ConsumerGroup::new("g".into());
        for record in compact_log(&self.log) {
            group.replay(record.fact);
        }
        assert_eq!(
            group.durable_state, self.group.durable_state,
            "loaded == live"
        );
        self.group = group;
        self.run_on_group(|group, cx, _| group.start(cx));
    }

    /// Asserts that no partition is in the current assignments of two members (invariant C1).
    fn assert_unique_partition_owners(&self) {
        let mut seen = BTreeSet::new();
        for id in self.group.durable_state.members().keys() {
            let current = self.group.durable_state.current_assignment(id);
            for (topic, indexes) in current.assigned.iter().chain(&current.revoking) {
                for index in indexes {
                    assert!(seen.insert((*topic, *index)), "C1: {topic} {index} twice");
                    assert_eq!(
                        self.group.durable_state.partition_owner(*topic, *index),
                        Some(id)
                    );
                }
            }
        }
    }

    fn group_state(&self) -> &'static str {
        self.group.describe(&self.settings).state
    }

    fn current_assignment(&self, member: &str) -> super::super::record::ConsumerCurrentValue {
        self.group
            .durable_state
            .current_assignment(&member.into())
            .clone()
    }

    fn target_assignment(&self, member: &str) -> Partitions {
        let target = self.group.durable_state.target_assignment(&member.into());
        target.cloned().unwrap_or_default()
    }
}

/// The last record of each key, in order, without tombstones.
fn compact_log(log: &[Record]) -> Vec<Record> {
    let mut last = BTreeMap::new();
    for (position, record) in log.iter().enumerate() {
        last.insert(compaction_key(&record.fact), position);
    }
    let kept: BTreeSet<usize> = last.into_values().collect();
    let kept = kept.into_iter().map(|position| log[position].clone());
    kept.filter(|record| !is_tombstone(&record.fact)).collect()
}

fn compaction_key(fact: &Fact) -> (u8, String) {
    match fact {
        Fact::ConsumerEpoch(_) => (0, String::new()),
        Fact::ConsumerMember(id, _) => (1, id.to_string()),
        Fact::ConsumerRegex(pattern, _) => (2, pattern.to_string()),
        Fact::ConsumerTargetEpoch(_) => (3, String::new()),
        Fact::ConsumerTarget(id, _) => (4, id.to_string()),
        Fact::ConsumerCurrent(id, _) => (5, id.to_string()),
        other => panic!("not of a consumer group: {other:?}"),
    }
}

fn is_tombstone(fact: &Fact) -> bool {
    matches!(
        fact,
        Fact::ConsumerEpoch(None)
            | Fact::ConsumerMember(_, None)
            | Fact::ConsumerRegex(_, None)
            | Fact::ConsumerTargetEpoch(None)
            | Fact::ConsumerTarget(_, None)
            | Fact::ConsumerCurrent(_, None)
    )
}

/// The identity of a client without an instance id.
fn member_identity(member: &str, generation: i32) -> Identity {
    Identity {
        member: member.into(),
        instance: None,
        generation,
    }
}

/// A heartbeat with no optional fields.
fn bare_heartbeat(member: &str, epoch: i32) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        group: "g".into(),
        member: member.into(),
        epoch,
        instance: None,
        rack: None,
        rebalance_timeout: None,
        topics: None,
        topics_regex: None,
        assignor: None,
        owned: None,
        client: Client {
            id: "client".into(),
            host: "/127.0.0.1".into(),
        },
        sight: None,
    }
}

/// The heartbeat with which a member joins.
fn join_heartbeat(member: &str, topics: &[&str]) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        rebalance_timeout: Some(Duration::from_mins(5)),
        topics: Some(topics.iter().map(|name| (*name).into()).collect()),
        owned: Some(Partitions::new()),
        ..bare_heartbeat(member, JOIN_EPOCH)
    }
}

/// A heartbeat that reports the member's owned partitions.
fn heartbeat_with_partitions(member: &str, epoch: i32, owned: &Partitions) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        owned: Some(owned.clone()),
        ..bare_heartbeat(member, epoch)
    }
}

/// Adds an instance id to a heartbeat.
fn with_instance_id(instance: &str, heartbeat: ConsumerHeartbeat) -> ConsumerHeartbeat {
    ConsumerHeartbeat {
        instance: Some(instance.into()),
        ..heartbeat
    }
}
