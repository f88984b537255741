//! Records and bytes that go into and out of this node's logs, by partition, by topic and in total.
//!
//! The replicas of a topic share its counters, so none goes back when one partition moves away.
//! They end with the last replica.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, Weak};

use ottla_platform::sync::Mutex;

use super::counters::Counter;

/// The counters of a topic, or of all topics.
#[derive(Debug, Default)]
pub struct Flows {
    /// Appended as leader.
    pub records_in: Counter,
    /// Appended as leader.
    pub bytes_in: Counter,
    /// Sent to consumers.
    pub bytes_out: Counter,
    /// Appended as follower.
    pub replication_bytes_in: Counter,
    /// Sent to followers.
    pub replication_bytes_out: Counter,
    /// One for each partition of a request, as are the three below.
    pub produces: Counter,
    pub failed_produces: Counter,
    pub fetches: Counter,
    pub failed_fetches: Counter,
}

/// Picks one of the counters.
pub type Flow = fn(&Flows) -> &Counter;

/// The traffic of a node.
#[derive(Debug, Default)]
pub struct Traffic {
    /// Includes topics that are gone.
    pub total: Flows,
    topics: Mutex<BTreeMap<Arc<str>, Weak<TopicTraffic>>>,
}

/// The traffic of one topic on this node.
#[derive(Debug)]
pub struct TopicTraffic {
    pub topic: Arc<str>,
    pub flows: Flows,
    node: Arc<Traffic>,
}

/// The traffic of one replica, which also counts for its topic.
#[derive(Debug)]
pub struct ReplicaTraffic {
    topic: Arc<TopicTraffic>,
    records_in: Counter,
    bytes_in: Counter,
    bytes_out: Counter,
}

impl ReplicaTraffic {
    pub fn new(topic: Arc<TopicTraffic>) -> Self {
        Self {
            topic,
            records_in: Counter::default(),
            bytes_in: Counter::default(),
            bytes_out: Counter::default(),
        }
    }

    /// Counts what was appended as leader.
    pub fn appended(&self, records: u64, bytes: u64) {
        self.records_in.add(records);
        self.bytes_in.add(bytes);
        self.add(|flows| &flows.records_in, records);
        self.add(|flows| &flows.bytes_in, bytes);
    }

    /// Counts what was sent to a consumer.
    pub fn consumed(&self, bytes: u64) {
        if bytes > 0 {
            self.bytes_out.add(bytes);
            self.add(|flows| &flows.bytes_out, bytes);
        }
    }

    /// Counts for the topic and the node only.
    pub fn add(&self, flow: Flow, count: u64) {
        self.topic.add(flow, count);
    }

    /// Records in, bytes in, bytes out.
    pub fn counts(&self) -> [u64; 3] {
        [&self.records_in, &self.bytes_in, &self.bytes_out].map(Counter::get)
    }
}

impl Traffic {
    /// The counters of a topic, new ones if it has none.
    pub fn of(self: &Arc<Self>, topic: &Arc<str>) -> Arc<TopicTraffic> {
        let mut topics = self.lock();
        let known = topics.entry(topic.clone()).or_default();
        known.upgrade().unwrap_or_else(|| {
            let new = Arc::new(TopicTraffic {
                topic: topic.clone(),
                flows: Flows::default(),
                node: self.clone(),
            });
            *known = Arc::downgrade(&new);
            new
        })
    }

    /// The topics that have a replica here, by name.
    pub fn topics(&self) -> Vec<Arc<TopicTraffic>> {
        self.lock().values().filter_map(Weak::upgrade).collect()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Arc<str>, Weak<TopicTraffic>>> {
        self.topics.lock()
    }
}

impl TopicTraffic {
    /// Counts for the topic and for the node.
    pub(crate) fn add(&self, flow: Flow, count: u64) {
        if count > 0 {
            flow(&self.flows).add(count);
            flow(&self.node.total).add(count);
        }
    }
}

impl Drop for TopicTraffic {
    fn drop(&mut self) {
        let mut topics = self.node.lock();
        // A new replica may have replaced the entry meanwhile.
        if topics
            .get(&self.topic)
            .is_some_and(|known| known.strong_count() == 0)
        {
            topics.remove(&self.topic);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_counts_until_its_last_replica_goes_and_the_total_for_ever() {
        let node = Arc::<Traffic>::default();
        let name = Arc::from("t");
        let first = node.of(&name);
        let second = node.of(&name);
        first.add(|flows| &flows.bytes_in, 7);
        drop(first);
        assert_eq!(node.topics()[0].flows.bytes_in.get(), 7);
        drop(second);
        assert!(node.lock().is_empty());
        assert_eq!(node.total.bytes_in.get(), 7);
    }
}
