//! Sends the ISR changes that this broker's leaders propose to the controller (`AlterPartition`),
//! and passes the results to the replicas.
//!
//! - One request is in flight at a time. New proposals wait for the next request, and only a
//!   partition's latest proposal is kept.
//! - A proposal without a definite result is resent unchanged, until the metadata show that the
//!   partition has changed. The proposal's leader epoch and partition epoch prevent the controller
//!   from applying it twice.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_metadata::{
    BrokerEpoch, BrokerId, MetadataImage, PartitionEpoch, PartitionIndex, TopicId,
};
use ottla_platform::collect::CollectTree as _;
use ottla_replica::ReplicaKey;
use ottla_replica::isr_change::{IsrAnswer, IsrProposal};
use ottla_storage::LeaderEpoch;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::ControllerRequest;
use ottla_wire::messages::alter_partition::{
    AlterPartitionRequest, AlterPartitionResponse, BrokerState, PartitionData,
    RequestedPartitionData, RequestedTopicData,
};
use ottla_wire::reader::Reader;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::controller_channel::ControllerChannel;
use crate::Broker;

/// Users filter on the name of this logger, so it does not follow the path of the module.
const LOG_TARGET: &str = "ottla_broker::alter_partition";

/// A pause between `AlterPartition` requests, which lets ISR proposals accumulate into fewer
/// requests. That matters because a broker restart causes thousands of proposals, and each request
/// becomes a Raft entry that every node must apply.
///
/// The broker pauses before a retry, and after a request that was not full (see
/// `PROPOSALS_PER_REQUEST_MAX`).
const BATCHING_PAUSE: Duration = Duration::from_millis(50);
/// The timeout of one request, including the time to find the controller.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum number of ISR proposals in one request. A larger request would delay the proposals
/// that are queued behind it.
const PROPOSALS_PER_REQUEST_MAX: usize = 1_000;

/// The latest unanswered proposal of each partition.
type PendingProposals = BTreeMap<(TopicId, PartitionIndex), IsrProposal>;

/// Sends the leaders' proposed ISR changes to the controller, until the channel `proposals` is
/// closed.
pub async fn run(
    broker: Arc<Broker>,
    channel: ControllerChannel,
    mut proposals: mpsc::UnboundedReceiver<IsrProposal>,
) {
    let mut waiting = PendingProposals::new();
    loop {
        if waiting.is_empty() {
            match proposals.recv().await {
                Some(proposal) => queue_proposal(&mut waiting, proposal),
                None => return,
            }
        }
        while let Ok(proposal) = proposals.try_recv() {
            queue_proposal(&mut waiting, proposal);
        }
        let batch = take_next_proposals(&broker, &mut waiting);
        let count = batch.len();
        if count > 0
            && (!send_proposals(&broker, &channel, &mut waiting, batch).await
                || count < PROPOSALS_PER_REQUEST_MAX)
        {
            tokio::time::sleep(BATCHING_PAUSE).await;
        }
    }
}

fn queue_proposal(waiting: &mut PendingProposals, proposal: IsrProposal) {
    let ReplicaKey { topic, partition } = proposal.key;
    waiting.insert((topic, partition), proposal);
}

/// Returns the proposals for the next request. Obsolete proposals are dropped, and their replicas
/// learn the outcome from the metadata.
fn take_next_proposals(broker: &Broker, waiting: &mut PendingProposals) -> Vec<IsrProposal> {
    let image = broker.metadata.image();
    let mut batch = Vec::new();
    let mut over = Vec::new();
    for (key, proposal) in &*waiting {
        if batch.len() == PROPOSALS_PER_REQUEST_MAX {
            break;
        }
        if stands(&image, broker.id, proposal) {
            batch.push(proposal.clone());
        } else {
            broker.replicas.isr_answered(proposal, IsrAnswer::Ambiguous);
            over.push(*key);
        }
    }
    for key in over {
        waiting.remove(&key);
    }
    batch
}

/// Whether the controller may still accept `proposal`. This is true in two cases:
/// - In `image`, the partition has the proposal's epochs and is led by `me`.
/// - `image` has an older partition epoch than the proposal, so it is too stale to tell.
pub fn stands(image: &MetadataImage, me: BrokerId, proposal: &IsrProposal) -> bool {
    let topic = image.topics().by_id(proposal.key.topic);
    let partition = topic.and_then(|topic| topic.partition(proposal.key.partition));
    partition.is_some_and(|now| {
        now.partition_epoch < proposal.partition_epoch
            || (now.partition_epoch == proposal.partition_epoch
                && now.leader_epoch == proposal.leader_epoch
                && now.leader == Some(me))
    })
}

impl Broker {
    /// A version of the metadata that includes every change from before this call, or `None` if the
    /// controller does not answer. The controller confirms its leadership before it answers a request
    /// without proposals.
    pub async fn latest_metadata_version(&self) -> Option<ottla_metadata::ImageVersion> {
        let request = request(self.id, self.epoch()?, &[]);
        let answered = self.admin.channel().ask(&request, REQUEST_TIMEOUT).await;
        let answered = answered.ok()?;
        let version = AlterPartitionRequest::API.served().max;
        let response = AlterPartitionResponse::decode(&mut Reader::new(&answered.body), version);
        (response.ok()?.error_code == ErrorCode::None).then_some(answered.version)
    }
}

/// Sends a batch of proposals and passes the results to the replicas. Returns `false` if any
/// proposal must be resent.
async fn send_proposals(
    broker: &Broker,
    channel: &ControllerChannel,
    waiting: &mut PendingProposals,
    asked: Vec<IsrProposal>,
) -> bool {
    let Some(epoch) = broker.epoch() else {
        return false;
    };
    let request = request(broker.id, epoch, &asked);
    tracing::debug!(target: LOG_TARGET, partitions = asked.len(), "asks for other in-sync sets");
    let body = match channel.ask(&request, REQUEST_TIMEOUT).await {
        Ok(answered) => {
            // Before passing on the results, wait until this broker's metadata has caught up with
            // the controller's. If min.insync.replicas was just raised, a leader that still used
            // the old value could otherwise commit records with too small an ISR.
            let mut applied = broker.applied.subscribe();
            let is_there = applied.wait_for(|applied| *applied >= answered.version);
            // If the metadata does not catch up in time, discard the controller's answer, so that
            // these ISR proposals are sent again. Resending is harmless, whereas waiting longer
            // would delay the other proposals.
            if !matches!(timeout(REQUEST_TIMEOUT, is_there).await, Ok(Ok(_))) {
                return false;
            }
            answered.body
        }
        Err(error) => {
            tracing::debug!(target: LOG_TARGET, %error, "ISR changes were not answered");
            return false;
        }
    };
    let version = AlterPartitionRequest::API.served().max;
    let response = match AlterPartitionResponse::decode(&mut Reader::new(&body), version) {
        Ok(response) if response.error_code == ErrorCode::None => response,
        Ok(response) => {
            let reason = response.error_code.message();
            tracing::debug!(target: LOG_TARGET, reason, "ISR changes were refused");
            return false;
        }
        Err(error) => {
            tracing::warn!(
                target: LOG_TARGET,
                %error,
                "cannot decode the controller's response to an ISR change"
            );
            return false;
        }
    };
    let results = results_by_partition(response);
    let mut is_all = true;
    for proposal in asked {
        let ReplicaKey { topic, partition } = proposal.key;
        let result = results.get(&(topic, partition));
        let Some(answer) = result.and_then(answer) else {
            is_all = false;
            continue;
        };
        waiting.remove(&(topic, partition));
        broker.replicas.isr_answered(&proposal, answer);
    }
    is_all
}

/// Builds the `AlterPartition` request for `proposals`. `broker` is the partitions' leader, and
/// `epoch` is its current broker epoch.
pub fn request(
    broker: BrokerId,
    epoch: BrokerEpoch,
    proposals: &[IsrProposal],
) -> AlterPartitionRequest {
    let mut topics: Vec<RequestedTopicData> = Vec::new();
    for proposal in proposals {
        let topic_id = proposal.key.topic.uuid();
        let members = proposal.isr.iter().map(|(member, known)| BrokerState {
            broker_id: member.get(),
            // A follower's broker epoch (`known`) comes from its fetch requests. The leader sends
            // no fetches, so use this broker's own `epoch` for it.
            broker_epoch: BrokerEpoch::to_wire(if *member == broker {
                Some(epoch)
            } else {
                *known
            }),
        });
        let one = RequestedPartitionData {
            partition_index: proposal.key.partition.get(),
            leader_epoch: proposal.leader_epoch.get(),
            new_isr: Vec::new(),
            new_isr_with_epochs: members.collect(),
            leader_recovery_state: 0,
            partition_epoch: proposal.partition_epoch.get(),
        };
        // The proposals are sorted by topic, so only the last entry of `topics` can match.
        match topics.last_mut() {
            Some(last) if last.topic_id == topic_id => last.partitions.push(one),
            _ => topics.push(RequestedTopicData {
                topic_id,
                partitions: vec![one],
            }),
        }
    }
    AlterPartitionRequest {
        broker_id: broker.get(),
        broker_epoch: epoch.get(),
        topics,
    }
}

fn results_by_partition(
    response: AlterPartitionResponse,
) -> BTreeMap<(TopicId, PartitionIndex), PartitionData> {
    let topics = response.topics.into_iter();
    let partitions = topics.flat_map(|topic| {
        let id = TopicId::new(topic.topic_id);
        let partitions = topic.partitions.into_iter();
        partitions.filter_map(move |one| {
            let partition = PartitionIndex::from_wire(one.partition_index)?;
            Some(((id, partition), one))
        })
    });
    partitions.collect_tree()
}

/// Converts one partition's result into the answer for its replica. Returns `None` if the proposal
/// must be resent.
pub fn answer(result: &PartitionData) -> Option<IsrAnswer> {
    match result.error_code {
        ErrorCode::None => {
            let isr = result.isr.iter().copied().map(BrokerId::from_wire);
            Some(IsrAnswer::Accepted {
                leader_epoch: LeaderEpoch::from_wire(result.leader_epoch)?,
                partition_epoch: PartitionEpoch::from_wire(result.partition_epoch)?,
                isr: isr.collect::<Option<_>>()?,
            })
        }
        // The proposal has definitely not been applied. The controller raised the partition epoch
        // when it refused the ISR, so it cannot accept a delayed copy of the request either.
        ErrorCode::IneligibleReplica => Some(IsrAnswer::NotApplied),
        ErrorCode::UnknownTopicId
        | ErrorCode::UnknownTopicOrPartition
        | ErrorCode::FencedLeaderEpoch
        | ErrorCode::InvalidUpdateVersion
        | ErrorCode::InvalidRequest
        | ErrorCode::NewLeaderElected => Some(IsrAnswer::Ambiguous),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    fn broker_id(raw: i32) -> BrokerId {
        BrokerId::from_wire(raw).unwrap()
    }

    fn proposal(topic: u128, partition: i32) -> IsrProposal {
        IsrProposal {
            key: ReplicaKey {
                topic: TopicId::new(Uuid::from_u128(topic)),
                partition: PartitionIndex::from_wire(partition).unwrap(),
            },
            leader_epoch: LeaderEpoch::from_wire(3).unwrap(),
            partition_epoch: PartitionEpoch::from_wire(4).unwrap(),
            isr: vec![
                (broker_id(1), None),
                (broker_id(2), BrokerEpoch::from_wire(9)),
            ],
        }
    }

    #[test]
    fn a_request_lists_each_partition_once_with_the_leaders_current_broker_epoch() {
        let mut waiting = PendingProposals::new();
        for (topic, partition) in [(200, 1), (100, 0), (200, 0), (100, 0)] {
            queue_proposal(&mut waiting, proposal(topic, partition));
        }
        let proposals: Vec<_> = waiting.into_values().collect();
        let epoch = BrokerEpoch::from_wire(7).unwrap();
        let request = request(broker_id(1), epoch, &proposals);
        let counts: Vec<_> = request
            .topics
            .iter()
            .map(|topic| topic.partitions.len())
            .collect();
        assert_eq!(counts, [1, 2]);
        let members = &request.topics[0].partitions[0].new_isr_with_epochs;
        let epochs: Vec<_> = members
            .iter()
            .map(|member| (member.broker_id, member.broker_epoch))
            .collect();
        assert_eq!(epochs, [(1, 7), (2, 9)]);
    }

    #[test]
    fn a_proposal_is_resent_until_it_has_a_definite_result() {
        let result = |error_code| PartitionData {
            error_code,
            leader_epoch: 3,
            partition_epoch: 5,
            isr: vec![1, 2],
            ..PartitionData::default()
        };
        let accepted = IsrAnswer::Accepted {
            leader_epoch: LeaderEpoch::from_wire(3).unwrap(),
            partition_epoch: PartitionEpoch::from_wire(5).unwrap(),
            isr: vec![broker_id(1), broker_id(2)],
        };
        for (code, expected) in [
            (ErrorCode::None, Some(accepted)),
            (ErrorCode::IneligibleReplica, Some(IsrAnswer::NotApplied)),
            (ErrorCode::InvalidUpdateVersion, Some(IsrAnswer::Ambiguous)),
            (ErrorCode::NewLeaderElected, Some(IsrAnswer::Ambiguous)),
            (ErrorCode::NotController, None),
            (ErrorCode::OperationNotAttempted, None),
            (ErrorCode::RequestTimedOut, None),
        ] {
            assert_eq!(answer(&result(code)), expected);
        }
    }
}
