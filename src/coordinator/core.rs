//! What the state machines of all coordinators share (pure): the events they get, and what they may look at.

pub mod deadlines;
pub mod uncommitted;

use std::sync::Arc;

use ottla_metadata::MetadataImage;
use ottla_storage::Offset;
use ottla_storage::producer_state::ProducerError;
use ottla_storage::time::{MonoMillis, WallMillis};

/// Who waits for an answer; never used twice.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AskId(pub u64);

/// A batch on its way into the log; they ascend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchId(u64);

/// A partition by name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// Which of its partitions, as the client wrote it.
    pub partition: i32,
}

/// The partitions as the protocol lists them: neighbours of one topic under its name.
pub fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a TopicPartition>,
) -> Vec<(&'a str, Vec<i32>)> {
    let mut topics: Vec<(&str, Vec<i32>)> = Vec::new();
    for of in partitions {
        match topics.last_mut() {
            Some((topic, indexes)) if **topic == *of.topic => indexes.push(of.partition),
            _ => topics.push((&of.topic, vec![of.partition])),
        }
    }
    topics
}

/// What a decision may look at besides the shard.
#[derive(Debug)]
pub struct Cx<'a, Settings> {
    /// For sessions and deadlines.
    pub now: MonoMillis,
    /// For what is written.
    pub wall: WallMillis,
    /// The time by which offsets and idle transactional ids expire. It stays behind while the clock is in doubt.
    pub expiry: WallMillis,
    /// What the cluster has agreed on.
    pub image: &'a MetadataImage,
    /// What the broker was told.
    pub settings: &'a Settings,
}

/// What happens to a shard: the state machine of one partition of a coordinator's topic.
#[derive(Clone, Debug)]
pub enum Event<Request> {
    /// Somebody asks.
    Ask(AskId, Request),
    /// Time passed.
    Tick,
    /// The cluster's metadata have changed; these topics are no more.
    Metadata(Vec<Arc<str>>),
    /// The batch is in this leader's log, and ends (exclusive) there.
    Appended(BatchId, Offset),
    /// The batch belongs to a producer's transaction, and the log has refused that producer. Later batches are appended.
    Refused(BatchId, ProducerError),
    /// Everything below is committed.
    Committed(Offset),
}

/// Why a request did not reach a shard, or lost it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// Another broker leads the partition.
    NotCoordinator,
    /// The partition's log is being read.
    LoadInProgress,
    /// The log can't be read or written just now, or too many requests wait.
    NotAvailable,
}
