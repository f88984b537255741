//! `AlterShareGroupOffsets`: sets the start offsets of a share group, which must have no members. A
//! missing group is created.
//!
//! A request from a cluster mirror may also carry the group's complete delivery state (`Progress`)
//! for a partition. That state is then used instead of the start offset.

use std::collections::BTreeMap;

use ottla_coordinator::group::share::AlterShareOffsets;
use ottla_coordinator::share::Progress;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::alter_share_group_offsets::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse,
    AlterShareGroupOffsetsResponsePartition as Partition,
    AlterShareGroupOffsetsResponseTopic as Topic, CopiedProgress,
};

use crate::handler::share;
use crate::request::authorize::{Operation, Resource, authorize, find_allowed_topic};
use crate::request::context::Context;
use crate::request::partitions::{TopicNameOrId, find_partition};
use crate::share::{Refusal, inspect, store};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: AlterShareGroupOffsetsRequest<'r>,
) -> AlterShareGroupOffsetsResponse<'r> {
    let (responses, refusal) = match alter_offsets(cx, request).await {
        Ok(responses) => (responses, Refusal::default()),
        Err(refusal) => (Vec::new(), refusal.with_default_message()),
    };
    AlterShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        error_code: refusal.code,
        error_message: refusal.message,
        responses,
    }
}

async fn alter_offsets<'r>(
    cx: &Context,
    request: AlterShareGroupOffsetsRequest<'r>,
) -> Result<Vec<Topic<'r>>, Refusal> {
    let group = share::check_group_id_and_access(cx, Operation::Read, &request.group_id)?;
    let has_copies = request.topics.iter().any(|it| !it.copies.is_empty());
    if has_copies && !authorize(cx, Operation::ClusterAction, Resource::Cluster) {
        return Err(ErrorCode::ClusterAuthorizationFailed.into());
    }
    let image = cx.broker.metadata.image();
    let mut starts = BTreeMap::new();
    let mut copies = BTreeMap::new();
    let mut responses = Vec::new();
    for asked in request.topics {
        let topic = find_allowed_topic(
            cx,
            &image,
            Operation::Read,
            TopicNameOrId::Name(&asked.topic_name),
        )
        .map_err(|it| it.error_code());
        let mut copied = decode_mirrored_delivery_state(&asked.copies)?;
        let mut note = |index, start: i64| -> Result<(), Refusal> {
            let (index, _) = find_partition(topic?, index).map_err(|it| it.error_code())?;
            if start < -1 {
                return Err(Refusal::new(
                    ErrorCode::InvalidRequest,
                    "The start offset must be at least 0, or -1 to apply share.auto.offset.reset.",
                ));
            }
            let of = (topic?.id(), index);
            starts.insert(of, (start >= 0).then_some(start));
            copies.extend(copied.remove(&index.get()).map(|it| (of, it)));
            Ok(())
        };
        let partitions = asked.partitions.iter().map(|it| {
            let refusal = note(it.partition_index, it.start_offset)
                .err()
                .unwrap_or_default()
                .with_default_message();
            Partition {
                partition_index: it.partition_index,
                error_code: refusal.code,
                error_message: refusal.message,
            }
        });
        responses.push(Topic {
            partitions: partitions.collect(),
            topic_id: topic.map_or(Uuid::nil(), |it| it.id().uuid()),
            topic_name: asked.topic_name,
        });
    }
    let keys = starts
        .keys()
        .map(|(topic, index)| (topic.uuid(), index.get()))
        .collect();
    share::ask_coordinator(
        cx,
        &request.group_id,
        AlterShareOffsets {
            group: group.clone(),
            starts,
            copies,
        },
    )
    .await?;
    // This call only serves to notify the partitions' leaders of the reset, so its result is
    // ignored. A leader that misses it detects the reset when a member next opens a share session,
    // fetches or acknowledges.
    inspect::ask_leaders_for_partition_state(cx, &group, keys, true, &|_| false).await;
    Ok(responses)
}

/// Decodes the share group's delivery state that a cluster mirror has copied from its source. The
/// result is keyed by partition index.
fn decode_mirrored_delivery_state(
    copies: &[CopiedProgress<'_>],
) -> Result<BTreeMap<i32, Progress>, ErrorCode> {
    let mut decoded = BTreeMap::new();
    for copy in copies {
        let progress = store::decode_state(&copy.progress)?.progress;
        decoded.insert(
            copy.partition_index,
            progress.ok_or(ErrorCode::InvalidRequest)?,
        );
    }
    Ok(decoded)
}
