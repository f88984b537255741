//! `DeleteShareGroupOffsets`: deletes a share group's offsets and delivery state for the given
//! topics. The group must have no members.

use ottla_coordinator::group::share::DeleteShareOffsets;
use ottla_platform::collect::CollectTree as _;
use ottla_wire::Uuid;
use ottla_wire::error_code::ErrorCode;
use ottla_wire::messages::delete_share_group_offsets::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsResponse,
    DeleteShareGroupOffsetsResponseTopic as Topic,
};

use crate::handler::share;
use crate::request::authorize::{Operation, find_allowed_topic};
use crate::request::context::Context;
use crate::request::partitions::TopicNameOrId;
use crate::share::Refusal;

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DeleteShareGroupOffsetsRequest<'r>,
) -> DeleteShareGroupOffsetsResponse<'r> {
    let (responses, refusal) = match delete_offsets(cx, request).await {
        Ok(responses) => (responses, Refusal::default()),
        Err(refusal) => (Vec::new(), refusal.with_default_message()),
    };
    DeleteShareGroupOffsetsResponse {
        throttle_time_ms: 0,
        error_code: refusal.code,
        error_message: refusal.message,
        responses,
    }
}

async fn delete_offsets<'r>(
    cx: &Context,
    request: DeleteShareGroupOffsetsRequest<'r>,
) -> Result<Vec<Topic<'r>>, Refusal> {
    let group = share::check_group_id_and_access(cx, Operation::Delete, &request.group_id)?;
    let image = cx.broker.metadata.image();
    let found = request.topics.iter().map(|it| {
        find_allowed_topic(
            cx,
            &image,
            Operation::Read,
            TopicNameOrId::Name(&it.topic_name),
        )
    });
    let found: Vec<_> = found.collect();
    let topics = found.iter().flatten().map(|it| it.id()).collect_tree();
    let deleted =
        share::ask_coordinator(cx, &request.group_id, DeleteShareOffsets { group, topics }).await?;
    let responses = request.topics.into_iter().zip(found).map(|(asked, found)| {
        let (topic_id, refusal) = match found {
            Ok(topic) if deleted.contains(&topic.id()) => (topic.id().uuid(), Refusal::default()),
            Ok(_) => (
                Uuid::nil(),
                Refusal::new(
                    ErrorCode::UnknownTopicOrPartition,
                    "There is no offset information to delete.",
                ),
            ),
            Err(missing) => (
                Uuid::nil(),
                Refusal::from(missing.error_code()).with_default_message(),
            ),
        };
        Topic {
            topic_name: asked.topic_name,
            topic_id,
            error_code: refusal.code,
            error_message: refusal.message,
        }
    });
    Ok(responses.collect())
}
