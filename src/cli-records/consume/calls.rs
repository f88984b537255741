//! A member's requests to its coordinator, each run as a separate task, and the classification of
//! their errors.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::{
    Answer, Client, ClientError, CommitOutcomes, Coordinator, GroupPartition, Link, Speaker,
    commit_request, is_elsewhere, read_committed,
};
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::consumer_group_heartbeat::ConsumerGroupHeartbeatRequest;

use super::place::{PlaceLookup, Places};

/// The result of one of a member's calls.
pub(super) enum Done {
    /// Includes the client that has found the coordinator.
    Found(Result<(Client, Coordinator), ClientError>),
    Heartbeat(Result<Answer<ConsumerGroupHeartbeatRequest<'static>>, ClientError>),
    Commit(Offsets, Result<CommitOutcomes, ClientError>),
    /// Includes the partitions that were requested.
    Places(Vec<GroupPartition>, Result<Places, ClientError>),
}

/// The offsets to commit: for each partition, the next offset to read.
pub(super) type Offsets = BTreeMap<GroupPartition, i64>;

/// How to handle an error from the coordinator.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    /// Find the coordinator again, and retry.
    Elsewhere,
    /// The group has no member with this id and epoch.
    Fenced,
    /// Retry.
    Later,
    /// The topic was deleted, so there is nothing to retry.
    Gone,
    Final,
}

pub(super) fn verdict(code: ErrorCode) -> Verdict {
    match code {
        code if is_elsewhere(code) => Verdict::Elsewhere,
        // A group that is gone has no members.
        ErrorCode::UnknownMemberId | ErrorCode::FencedMemberEpoch | ErrorCode::GroupIdNotFound => {
            Verdict::Fenced
        }
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId => Verdict::Gone,
        // The response to a heartbeat in flight will bring the new epoch.
        ErrorCode::StaleMemberEpoch => Verdict::Later,
        code if code.is_retriable() => Verdict::Later,
        _ => Verdict::Final,
    }
}

pub(super) async fn find(mut client: Client, group: String) -> Done {
    let found = client.find_coordinator(&group).await;
    Done::Found(found.map(|coordinator| (client, coordinator)))
}

pub(super) async fn beat(link: Arc<Link>, request: ConsumerGroupHeartbeatRequest<'static>) -> Done {
    Done::Heartbeat(link.call(&request).await)
}

pub(super) async fn commit(link: Arc<Link>, speaker: Speaker, offsets: Offsets) -> Done {
    let request = commit_request(&speaker, &offsets);
    let outcomes = match link.call(&request).await {
        Ok(answer) => read_committed(&answer, &offsets),
        Err(error) => Err(error),
    };
    Done::Commit(offsets, outcomes)
}

/// Looks up the positions from which the group resumes these partitions.
pub(super) async fn places(lookup: PlaceLookup, partitions: Vec<GroupPartition>) -> Done {
    let places = lookup.places(&partitions).await;
    Done::Places(partitions, places)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_are_understood() {
        for (code, expected) in [
            (ErrorCode::NotCoordinator, Verdict::Elsewhere),
            (ErrorCode::CoordinatorLoadInProgress, Verdict::Elsewhere),
            (ErrorCode::FencedMemberEpoch, Verdict::Fenced),
            (ErrorCode::UnknownMemberId, Verdict::Fenced),
            (ErrorCode::GroupIdNotFound, Verdict::Fenced),
            (ErrorCode::StaleMemberEpoch, Verdict::Later),
            (ErrorCode::UnstableOffsetCommit, Verdict::Later),
            (ErrorCode::UnknownTopicId, Verdict::Gone),
            (ErrorCode::GroupAuthorizationFailed, Verdict::Final),
            (ErrorCode::UnsupportedAssignor, Verdict::Final),
        ] {
            assert_eq!(verdict(code), expected, "{code:?}");
        }
    }
}
