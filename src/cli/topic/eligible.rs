//! Fetches the eligible leader replicas of partitions (KIP-966), page by page.

use std::collections::BTreeMap;

use ottla_client::{Client, ClientError};
use ottla_wire::messages::describe_topic_partitions::{
    DescribeTopicPartitionsRequest, RequestedCursor, TopicRequest,
};

/// The replicas outside the ISR that may lead a partition. A field is `None` if the broker does not
/// report it.
#[derive(Clone, Debug, Default)]
pub(crate) struct Eligible {
    /// The replicas outside the ISR that have all committed records.
    pub(crate) elr: Option<Vec<i32>>,
    /// The replicas that were once eligible, and may lack some records.
    pub(crate) last_known_elr: Option<Vec<i32>>,
}

pub(crate) type EligibleLeaders = BTreeMap<(String, i32), Eligible>;

/// Requests pages until there are no more. The result is empty if the broker does not support the
/// request.
pub(crate) async fn eligible_leaders(
    client: &mut Client,
    topics: &[String],
) -> Result<EligibleLeaders, ClientError> {
    let mut found = EligibleLeaders::new();
    let named = |name: &'_ String| TopicRequest {
        name: name.clone().into(),
    };
    let mut request = DescribeTopicPartitionsRequest {
        topics: topics.iter().map(named).collect(),
        ..DescribeTopicPartitionsRequest::default()
    };
    // An empty list of topics would request all of them.
    while !request.topics.is_empty() {
        let answer = match client.call_any(&request).await {
            Err(ClientError::NoCommonVersion { .. }) => break,
            answer => answer?,
        };
        let page = answer.decode()?;
        for topic in page.topics {
            let name = topic.name.unwrap_or_default();
            for partition in topic.partitions {
                let eligible = Eligible {
                    elr: partition.eligible_leader_replicas,
                    last_known_elr: partition.last_known_elr,
                };
                found.insert((name.to_string(), partition.partition_index), eligible);
            }
        }
        let next = page.next_cursor.map(|cursor| RequestedCursor {
            topic_name: cursor.topic_name.into_owned().into(),
            partition_index: cursor.partition_index,
        });
        // Stop if the cursor does not advance, or the same page would be requested forever.
        if next.is_none() || next == request.cursor {
            break;
        }
        request.cursor = next;
    }
    Ok(found)
}
