//! The APIs of share groups, and their helpers: calls to the coordinator, and hints about a
//! partition's new leader.

pub(crate) mod alter_share_group_offsets;
pub(crate) mod delete_share_group_offsets;
pub(crate) mod describe_share_group_offsets;
pub(crate) mod inspect_share_partitions;
pub(crate) mod share_acknowledge;
pub(crate) mod share_fetch;
pub(crate) mod share_group_describe;
pub(crate) mod share_group_heartbeat;
pub(crate) mod store_share_state;
pub(crate) mod take_share_turn;

use std::collections::BTreeMap;

use ottla_coordinator::group::error::GroupError;
use ottla_coordinator::group::names::GroupId;
use ottla_coordinator::group::request::Question;
use ottla_metadata::TopicId;
use ottla_wire::error_code::ErrorCode;

use super::group;
use crate::ToErrorCode as _;
use crate::request::authorize::Operation;
use crate::request::context::Context;
use crate::request::partitions;
use crate::share::{self, Refusal, TopicIdPartition};

pub(super) async fn ask_coordinator<Q: Question>(
    cx: &Context,
    id: &str,
    question: Q,
) -> Result<Q::Answer, Refusal> {
    group::ask_coordinator(cx, id, question)
        .await
        .map_err(|error| group_error_to_refusal(id, &error))
}

pub(super) fn group_error_to_refusal(id: &str, error: &GroupError) -> Refusal {
    match error {
        // Kafka's tools print this message, and scripts look for it.
        GroupError::NonEmptyGroup => Refusal::new(error.code(), "The group is not empty."),
        _ => Refusal::new(error.code(), group::error_message(id, error)),
    }
}

/// Runs the checks of [`share::check_group_access`] for a request to the share group `id`, and also
/// refuses an empty group id.
pub(super) fn check_group_id_and_access(
    cx: &Context,
    operation: Operation,
    id: &str,
) -> Result<GroupId, Refusal> {
    let id = share::check_group_access(cx, operation, id)?;
    if id.is_empty() {
        Err(ErrorCode::InvalidGroupId.into())
    } else {
        Ok(id)
    }
}

/// The host, port and rack of each broker that a response names as a leader.
#[derive(Debug, Default)]
pub(super) struct LeaderEndpoints(pub(super) BTreeMap<i32, (String, i32, Option<String>)>);

impl LeaderEndpoints {
    /// Returns the leader id and leader epoch to report for a partition whose error codes are
    /// `codes`.
    ///
    /// - Without an error, returns `(0, 0)`, as Kafka does.
    /// - For `NOT_LEADER_OR_FOLLOWER`, returns the leader and records its endpoint, if the leader
    ///   is another broker with a known endpoint.
    /// - Otherwise returns `(-1, -1)`. Given `(0, 0)` with an error, the franz-go client would
    ///   think that broker 0 is the new leader.
    pub(super) fn hint_at_leader(
        &mut self,
        cx: &Context,
        key: TopicIdPartition,
        codes: &[ErrorCode],
    ) -> (i32, i32) {
        let (topic, index) = key;
        if !codes.iter().any(|code| code.is_error()) {
            return (0, 0);
        }
        let image = cx.broker.metadata.load();
        let hint = partitions::leader_hint(cx, &image, TopicId::new(topic), index)
            .filter(|_| codes.contains(&ErrorCode::NotLeaderOrFollower))
            .and_then(|(leader, epoch)| {
                self.0.insert(
                    leader.get(),
                    partitions::advertised_endpoint(cx, &image, leader)?,
                );
                Some((leader.get(), epoch))
            });
        hint.unwrap_or((-1, -1))
    }
}
