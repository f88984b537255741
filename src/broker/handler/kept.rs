//! What the handlers that change kept topics share.

use std::borrow::Cow;
use std::sync::Arc;

use ottla_controller::command::{AlterKeptTopics, KeptTopicError};
use ottla_metadata::TopicId;
use ottla_metadata::feature::Feature;
use ottla_wire::error_code::ErrorCode;

use crate::ToErrorCode as _;
use crate::context::Context;

/// The code and the message of a response.
pub(super) type Outcome = (ErrorCode, Option<Cow<'static, str>>);

pub(super) fn refusal(error: &KeptTopicError) -> Outcome {
    (error.code(), Some(error.to_string().into()))
}

/// The name that a kept topic had, which decides who may restore or purge it.
pub(super) fn name_of(cx: &Context, id: TopicId) -> Option<Arc<str>> {
    let image = cx.broker.metadata.load();
    Some(image.deletions().kept(id)?.name().clone())
}

/// Has the controller make a change, and waits until this node's replicas know of it.
pub(super) async fn alter(cx: &Context, timeout_ms: i32, change: AlterKeptTopics) -> Outcome {
    // Below the level the request was not forwarded, and no topic is kept.
    if !cx.broker.metadata.load().supports(Feature::KeptTopics) {
        return refusal(&KeptTopicError::NotKept);
    }
    let altered = cx.broker.admin.controller.alter_kept_topics(change);
    match cx.ask(timeout_ms, altered).await {
        Ok(Ok(())) => {
            cx.broker.caught_up().await;
            (ErrorCode::None, None)
        }
        Ok(Err(error)) => refusal(&error),
        Err(error) => (error.code, Some(error.message.into())),
    }
}
