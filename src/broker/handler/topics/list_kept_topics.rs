//! `ListKeptTopics`: the deleted topics that can still be restored, the latest deletion first.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use ottla_wire::messages::list_kept_topics::{
    KeptTopic, ListKeptTopicsRequest, ListKeptTopicsResponse,
};

use crate::request::authorize::{Operation, Resource, permits};
use crate::request::context::Context;

#[allow(clippy::unused_async, reason = "every handler is called the same way")]
pub(crate) async fn handle<'r>(
    cx: &Context,
    request: ListKeptTopicsRequest<'r>,
) -> ListKeptTopicsResponse<'r> {
    let names = request.names.map(BTreeSet::from_iter);
    let image = cx.broker.metadata.image();
    let shown = image.deletions().iter().filter(|deletion| {
        names.as_ref().is_none_or(|it| it.contains(&*deletion.name))
            && permits(cx, Operation::Describe, Resource::Topic(&deletion.name))
    });
    let kept = shown.filter_map(|deletion| {
        Some(KeptTopic {
            name: deletion.name.to_string().into(),
            topic_id: deletion.id.uuid(),
            partition_count: deletion.topic.as_ref()?.partition_count().try_into().ok()?,
            deleted_at_ms: deletion.deleted_at.as_millis(),
            kept_until_ms: deletion.kept_until.as_millis(),
        })
    });
    let mut topics: Vec<_> = kept.collect();
    topics.sort_by_key(|topic| Reverse(topic.deleted_at_ms));
    ListKeptTopicsResponse {
        throttle_time_ms: 0,
        topics,
    }
}
