//! What a broker says about the cluster, as owned values.

use std::collections::BTreeMap;

use ottla_metadata::image::is_under_replicated;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::metadata::{
    MetadataResponse, MetadataResponsePartition, MetadataResponseTopic,
};

use super::address::HostPort;
use super::error::ClientError;

#[derive(Clone, Debug, Default)]
pub struct Metadata {
    pub brokers: BTreeMap<i32, Broker>,
    pub topics: BTreeMap<String, Topic>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub address: HostPort,
    pub rack: Option<String>,
}

#[derive(Clone, Debug)]
pub struct Topic {
    pub error: ErrorCode,
    pub id: Uuid,
    pub is_internal: bool,
    pub partitions: BTreeMap<i32, Partition>,
}

#[derive(Clone, Debug)]
pub struct Partition {
    pub error: ErrorCode,
    /// None while the partition has no leader.
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline: Vec<i32>,
    /// The replicas that a move is adding. A metadata response does not name them, so this is empty
    /// until the caller fills it.
    pub adding: Vec<i32>,
}

impl Metadata {
    pub(super) fn of(response: &MetadataResponse<'_>) -> Self {
        let brokers = response.brokers.iter().filter_map(|broker| {
            // A port outside of 1-65535 cannot be dialled: such a broker counts as absent.
            let port = u16::try_from(broker.port).ok().filter(|port| *port > 0)?;
            let host = broker.host.clone().into_owned();
            let address = HostPort { host, port };
            let rack = broker.rack.as_ref().map(ToString::to_string);
            Some((broker.node_id, Broker { address, rack }))
        });
        let topics = response.topics.iter().filter_map(|topic| {
            let name = topic.name.as_ref()?.to_string();
            Some((name, Topic::of(topic)))
        });
        Self {
            brokers: brokers.collect(),
            topics: topics.collect(),
        }
    }

    /// The partitions of all topics.
    pub fn partitions(&self) -> impl Iterator<Item = &Partition> {
        let topics = self.topics.values();
        topics.flat_map(|topic| topic.partitions.values())
    }

    /// Whether a partition has a leader that is alive.
    pub fn is_available(&self, partition: &Partition) -> bool {
        let leader = partition.leader;
        leader.is_some_and(|leader| self.brokers.contains_key(&leader))
    }

    /// The topic with this name, or why there is none.
    pub fn existing(&self, name: &str) -> Result<&Topic, ClientError> {
        let code = match self.topics.get(name) {
            Some(topic) if !topic.error.is_error() => return Ok(topic),
            Some(topic) => topic.error,
            None => ErrorCode::UnknownTopicOrPartition,
        };
        let topic = name.to_owned();
        Err(ClientError::Topic { topic, code })
    }
}

impl Topic {
    fn of(topic: &MetadataResponseTopic<'_>) -> Self {
        let partitions = topic.partitions.iter();
        Self {
            error: topic.error_code,
            id: topic.topic_id,
            is_internal: topic.is_internal,
            partitions: partitions
                .map(|partition| (partition.partition_index, Partition::of(partition)))
                .collect(),
        }
    }

    /// How many partitions keys are spread over: all of them, with a leader or without.
    pub fn partition_count(&self) -> u32 {
        u32::try_from(self.partitions.len()).unwrap_or(u32::MAX)
    }
}

impl Partition {
    fn of(partition: &MetadataResponsePartition) -> Self {
        Self {
            error: partition.error_code,
            leader: Some(partition.leader_id).filter(|id| *id >= 0),
            leader_epoch: partition.leader_epoch,
            replicas: partition.replica_nodes.clone(),
            isr: partition.isr_nodes.clone(),
            offline: partition.offline_replicas.clone(),
            adding: Vec::new(),
        }
    }

    /// The number of replicas without those that a move is adding.
    pub const fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding.len())
    }

    pub fn is_under_replicated(&self) -> bool {
        is_under_replicated(self.isr.len(), self.replicas.len(), self.adding.len())
    }

    /// Whether writes with `acks=all` are refused, as they are without a leader. A leader never
    /// requires more in-sync replicas than the partition has replicas, not counting those that a
    /// move is adding.
    pub fn is_under_min_isr(&self, min_isr: Option<usize>) -> bool {
        let required = min_isr.unwrap_or(0).min(self.replication_factor());
        self.leader.is_none() || self.isr.len() < required
    }
}
