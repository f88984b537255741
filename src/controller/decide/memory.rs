//! Refuses the new partitions that a node's memory could not hold (decision 0053).
//!
//! A node that runs out of memory for its partitions does so at every start, so nobody can delete
//! them again. Only a user's request is refused, and only by the memory that a node has declared.

use std::collections::BTreeMap;

use ottla_config::agreement;
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage};
use ottla_platform::collect::CollectTree as _;

use crate::command::TooLittleMemory;

const KIB: u64 = 1 << 10;
/// What each node takes for a topic and for a partition, wherever their replicas are. docs/sizing.md
/// has these figures and their method.
const TOPIC_BYTES: u64 = 3 * KIB;
const PARTITION_BYTES: u64 = 2 * KIB;
/// What a broker takes in addition for a replica that has been written and read.
const REPLICA_BYTES: u64 = 12 * KIB;
/// A node keeps a quarter of its memory for everything else, but no more than this.
const RESERVE_BYTES_MAX: u64 = 64 << 20;

/// The nodes' memory, and what the partitions take of it.
pub(super) struct NodeMemories {
    nodes: BTreeMap<BrokerId, NodeMemory>,
}

struct NodeMemory {
    total: u64,
    used: u64,
}

impl NodeMemory {
    fn limit(&self) -> u64 {
        self.total - (self.total / 4).min(RESERVE_BYTES_MAX)
    }
}

const fn metadata_bytes(topics: usize, partitions: usize) -> u64 {
    topics as u64 * TOPIC_BYTES + partitions as u64 * PARTITION_BYTES
}

impl NodeMemories {
    pub(super) fn new(image: &MetadataImage) -> Self {
        let topics = image.topics();
        // A deleted topic has no open logs, but stays in the metadata until it is purged.
        let kept = image.deletions().iter().filter_map(|it| it.topic.as_ref());
        let kept: u64 = kept.map(|it| metadata_bytes(1, it.partition_count())).sum();
        let metadata = metadata_bytes(topics.count(), topics.partition_count()) + kept;
        let nodes = agreement::memories(image).map(|(id, total)| {
            let used = metadata + topics.load(id).replicas as u64 * REPLICA_BYTES;
            (id, NodeMemory { total, used })
        });
        Self {
            nodes: nodes.collect_tree(),
        }
    }

    /// Whether every node could hold one more topic, whose partitions have these replicas.
    pub(super) fn can_hold(&self, partitions: &[Vec<BrokerId>]) -> bool {
        let mut growth = Growth {
            topics: 1,
            ..Growth::default()
        };
        for replicas in partitions {
            growth.add_partition(replicas.iter().map(|id| id.get()));
        }
        self.check(&growth).is_ok()
    }

    /// Counts the topics and partitions that `records` create, if every node can hold them.
    pub(super) fn reserve(&mut self, records: &[Record]) -> Result<(), TooLittleMemory> {
        let mut growth = Growth::default();
        for record in records {
            if let Record::Partition { state, .. } = record {
                growth.add_partition(state.replicas.iter().copied());
            }
            growth.topics += usize::from(matches!(record, Record::Topic { .. }));
        }
        self.check(&growth)?;
        for (id, node) in &mut self.nodes {
            node.used += growth.topic_bytes() + growth.partition_bytes(*id);
        }
        Ok(())
    }

    fn check(&self, growth: &Growth) -> Result<(), TooLittleMemory> {
        let refusals = self.nodes.iter().filter_map(|(id, node)| {
            let free = node
                .limit()
                .saturating_sub(node.used + growth.topic_bytes());
            let needed = growth.partition_bytes(*id);
            (needed > free).then(|| TooLittleMemory {
                node: *id,
                memory_mib: node.total >> 20,
                wanted: growth.partitions,
                possible: free * growth.partitions as u64 / needed,
            })
        });
        refusals.min_by_key(|it| it.possible).map_or(Ok(()), Err)
    }
}

/// New topics and partitions.
#[derive(Default)]
struct Growth {
    topics: usize,
    partitions: usize,
    /// The number of new replicas on each broker.
    replicas: BTreeMap<i32, u64>,
}

impl Growth {
    fn add_partition(&mut self, brokers: impl Iterator<Item = i32>) {
        self.partitions += 1;
        for broker in brokers {
            *self.replicas.entry(broker).or_default() += 1;
        }
    }

    const fn topic_bytes(&self) -> u64 {
        metadata_bytes(self.topics, 0)
    }

    /// What the partitions take on `node`.
    fn partition_bytes(&self, node: BrokerId) -> u64 {
        let replicas = self.replicas.get(&node.get()).copied().unwrap_or(0);
        metadata_bytes(0, self.partitions) + replicas * REPLICA_BYTES
    }
}
