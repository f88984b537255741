//! Helpers for the APIs that change kept topics, which are deleted topics that can still be
//! restored.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_controller::command::{AlterKeptTopics, KeptTopicError};
use ottla_metadata::TopicId;
use ottla_metadata::feature::Feature;
use ottla_wire::error_code::ErrorCode;

use crate::ToErrorCode as _;
use crate::request::context::Context;

/// The error code and the error message for a response.
pub(crate) type CodeAndMessage = (ErrorCode, Option<Cow<'static, str>>);

pub(crate) fn code_and_message(error: &KeptTopicError) -> CodeAndMessage {
    (error.code(), Some(error.to_string().into()))
}

/// Returns the former name of a deleted topic that can still be restored. The ACLs on that name
/// decide who may restore or purge the topic.
pub(crate) fn deleted_topic_name(cx: &Context, id: TopicId) -> Option<Arc<str>> {
    let image = cx.broker.metadata.load();
    Some(image.deletions().kept(id)?.name().clone())
}

/// Sends `change` to the controller. On success, waits a limited time for this node to apply the
/// resulting metadata to its replicas.
pub(crate) async fn ask_controller_to_alter_deleted_topic(
    cx: &Context,
    timeout_ms: i32,
    change: AlterKeptTopics,
) -> CodeAndMessage {
    // If the feature level is too low for restoring deleted topics, refuse the request here. At
    // such a level, brokers do not forward these requests to the controller.
    if !cx.broker.metadata.load().supports(Feature::KeptTopics) {
        return code_and_message(&KeptTopicError::NotKept);
    }
    let altered = cx.broker.admin.controller.alter_kept_topics(change);
    match cx.await_controller(timeout_ms, altered).await {
        Ok(Ok(())) => {
            cx.broker.wait_until_metadata_applied().await;
            (ErrorCode::None, None)
        }
        Ok(Err(error)) => code_and_message(&error),
        Err(error) => (error.code, Some(error.message.into())),
    }
}
