//! Types that the pure state machines of all coordinators have in common: their input events, and
//! the context for handling an event.

pub mod deadlines;
pub mod uncommitted;

use std::sync::Arc;

use ottla_metadata::MetadataImage;
use ottla_storage::Offset;
use ottla_storage::producer_state::ProducerError;
use ottla_storage::time::{MonoMillis, WallMillis};

/// Identifies a request until it is answered. Ids are unique within a shard (the state machine of
/// one coordinator partition).
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AskId(pub u64);

/// Identifies a batch that a coordinator writes to one partition of its topic. Later batches have
/// higher ids.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BatchId(u64);

/// A partition, identified by its topic's name and its index.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicPartition {
    /// The topic's name.
    pub topic: Arc<str>,
    /// The partition index as the client sent it.
    pub partition: i32,
}

/// Groups consecutive partitions of the same topic under the topic's name, as Kafka's protocol
/// lists them.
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

/// The context in which a coordinator handles an event: the clocks, the cluster's metadata and the
/// settings.
#[derive(Debug)]
pub struct Cx<'a, Settings> {
    /// The monotonic time, for sessions and deadlines.
    pub now: MonoMillis,
    /// The wall-clock time, for the timestamps in records.
    pub wall: WallMillis,
    /// The time used to expire offsets and idle transactional ids. It lags behind `wall` while the
    /// node's wall clock is not trusted, so that a clock that has jumped ahead expires nothing
    /// early.
    pub expiry: WallMillis,
    /// The cluster's metadata.
    pub image: &'a MetadataImage,
    /// The broker's settings for this coordinator.
    pub settings: &'a Settings,
}

/// An input to a shard, which is the state machine of one partition of a coordinator's topic.
#[derive(Clone, Debug)]
pub enum Event<Request> {
    /// A request has arrived.
    Ask(AskId, Request),
    /// Time has passed, so timers may be due.
    Tick,
    /// The cluster's metadata have changed. The list names the deleted topics.
    ///
    /// While a deleted topic can still be restored, its committed offsets are stored under a
    /// placeholder topic name. Once the topic is restored or purged, the placeholder name is listed
    /// as deleted too.
    Metadata(Vec<Arc<str>>),
    /// The batch has been appended to this leader's log. The offset is the batch's last offset plus
    /// one.
    Appended(BatchId, Offset),
    /// The log has refused a transactional batch because of its producer's state. Later batches are
    /// still appended.
    Refused(BatchId, ProducerError),
    /// All records below this offset are committed.
    Committed(Offset),
}

/// Why this broker's coordinator could not serve a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unserved {
    /// This broker does not lead the responsible partition of the coordinator's topic.
    NotCoordinator,
    /// The coordinator is still loading the partition's log.
    LoadInProgress,
    /// The coordinator is unavailable, for example because its log cannot be written, a commit
    /// timed out, or too many requests are waiting.
    NotAvailable,
}
