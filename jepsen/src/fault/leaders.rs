//! The invariants of leaders and ISRs that hold in any node's metadata, however stale.
//!
//! - An epoch has one leader.
//! - A replica that is in the ISR of a partition with a leader can lead, so it is not offline.

use std::collections::BTreeMap;

use ottla::wire::Uuid;
use ottla::wire::messages::metadata::{MetadataResponsePartition, MetadataResponseTopic};

/// Leaders by topic, partition and epoch.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    by_epoch: BTreeMap<(Uuid, i32), BTreeMap<i32, i32>>,
}

impl Leaders {
    /// Records a node's metadata for a topic, and returns the contradictions in them.
    pub(super) fn learn(&mut self, topic: &MetadataResponseTopic<'_>) -> Vec<String> {
        let with_leader = topic.partitions.iter().filter(|told| told.leader_id >= 0);
        let wrong = with_leader.filter_map(|told| {
            let wrong = self.contradiction(topic.topic_id, told)?;
            let name = topic.name.as_deref().unwrap_or_default();
            let partition = told.partition_index;
            let epoch = told.leader_epoch;
            Some(format!("{name}-{partition}, leader epoch {epoch}: {wrong}"))
        });
        wrong.collect()
    }

    fn contradiction(&mut self, topic: Uuid, told: &MetadataResponsePartition) -> Option<String> {
        let epochs = self
            .by_epoch
            .entry((topic, told.partition_index))
            .or_default();
        let epoch = told.leader_epoch;
        let leader = told.leader_id;
        let known = *epochs.entry(epoch).or_insert(leader);
        let is_offline = |id: &&i32| told.offline_replicas.contains(id);
        if known != leader {
            return Some(format!("nodes {known} and {leader} lead"));
        }
        let offline = told.isr_nodes.iter().find(is_offline)?;
        Some(format!("node {offline} is in sync and offline"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the contradictions in a sequence of (leader, epoch) pairs, given one offline
    /// replica.
    fn said(news: &[(i32, i32)], offline: i32) -> Vec<String> {
        let mut leaders = Leaders::default();
        let topic = |(leader_id, leader_epoch): &(i32, i32)| MetadataResponseTopic {
            partitions: vec![MetadataResponsePartition {
                leader_id: *leader_id,
                leader_epoch: *leader_epoch,
                isr_nodes: vec![1, 2],
                offline_replicas: vec![offline],
                ..MetadataResponsePartition::default()
            }],
            ..MetadataResponseTopic::default()
        };
        news.iter()
            .flat_map(|told| leaders.learn(&topic(told)))
            .collect()
    }

    #[test]
    fn leaders_that_take_turns_are_right_in_any_order() {
        let none: [String; 0] = [];
        assert_eq!(said(&[(1, 3), (2, 5), (1, 3), (-1, 4), (1, 6)], 3), none);
    }

    #[test]
    fn what_can_not_be_is_told() {
        assert_eq!(said(&[(1, 3), (2, 3)], 3).len(), 1);
        assert_eq!(said(&[(1, 3)], 2).len(), 1);
    }
}
