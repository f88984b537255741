//! Asks a leader where leader epochs end in its logs.

use std::collections::BTreeMap;

use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::offset_for_leader_epoch::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};

use super::{ClientError, Link};

/// By topic name and partition: the log's last epoch at or below the requested one, and the offset
/// at which it ends. `None` if the log's epochs are all earlier.
type EpochEnds = BTreeMap<(String, i32), Result<Option<(i32, i64)>, ErrorCode>>;

impl Link {
    /// Asks this broker about one leader epoch of each partition.
    pub async fn epoch_ends(
        &self,
        epochs: &BTreeMap<(String, i32), i32>,
    ) -> Result<EpochEnds, ClientError> {
        let mut topics = BTreeMap::<&str, Vec<_>>::new();
        for ((topic, partition), epoch) in epochs {
            let asked = OffsetForLeaderPartition {
                partition: *partition,
                leader_epoch: *epoch,
                current_leader_epoch: -1,
            };
            topics.entry(topic).or_default().push(asked);
        }
        let topics = topics
            .into_iter()
            .map(|(topic, partitions)| OffsetForLeaderTopic {
                topic: topic.into(),
                partitions,
            });
        let request = OffsetForLeaderEpochRequest {
            replica_id: -1,
            topics: topics.collect(),
        };
        let answer = self.call(&request).await?;
        let mut ends = EpochEnds::new();
        for topic in answer.decode()?.topics {
            for it in topic.partitions {
                let end = if it.error_code.is_error() {
                    Err(it.error_code)
                } else {
                    Ok((it.end_offset >= 0).then_some((it.leader_epoch, it.end_offset)))
                };
                ends.insert((topic.topic.to_string(), it.partition), end);
            }
        }
        Ok(ends)
    }
}
