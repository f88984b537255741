//! Passes requests from the handlers to the task that mirrors topics from other clusters.
//!
//! That task needs a Kafka client, so it lives in the `ottla` crate.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_metadata::{MetadataImage, TopicId};
use ottla_wire::error_code::ErrorCode;
use tokio::sync::oneshot;

use crate::request::authorize::{Operation, Resource, authorize};
use crate::request::context::Context;

/// The operation that a `ManageMirror` or `DescribeMirrors` request asks of the mirror task.
pub enum Asked {
    Manage {
        name: String,
        action: String,
        order: Vec<u8>,
    },
    Describe {
        name: Option<String>,
        scope: i8,
    },
    /// A mirror that copies from this cluster asks for a description of the cluster's metadata,
    /// such as topics and settings.
    Inventory {
        /// The metadata to describe.
        image: Arc<MetadataImage>,
        /// The topics in `image` that the caller may not describe.
        hidden_topics: BTreeSet<TopicId>,
        /// The reason why the caller may not export the users' credentials, or `None` if the caller
        /// may.
        export_refusal: Option<String>,
    },
    /// An authorized principal asks for the users' credentials.
    Users,
}

/// An authorized request to the mirror task. The task sends a JSON result or an error message
/// through `answer`.
pub struct Call {
    pub asked: Asked,
    pub answer: oneshot::Sender<Result<Vec<u8>, String>>,
}

/// A response's error code, message and JSON.
pub(crate) type MirrorAnswer = (ErrorCode, Option<Cow<'static, str>>, Vec<u8>);

/// Returns the answer for a client that may not perform `operation` on the cluster.
pub(crate) fn refusal(cx: &Context, operation: Operation) -> Option<MirrorAnswer> {
    if authorize(cx, operation, Resource::Cluster) {
        return None;
    }
    let reason =
        format!("this needs the {operation} permission on the cluster that has the mirror");
    let code = ErrorCode::ClusterAuthorizationFailed;
    Some((code, Some(reason.into()), Vec::new()))
}

/// Authorizes `operation` on the cluster and passes the request to the mirror task.
pub(crate) async fn call_mirror_task(
    cx: &Context,
    operation: Operation,
    asked: Asked,
) -> MirrorAnswer {
    if let Some(refusal) = refusal(cx, operation) {
        return refusal;
    }
    let answered = async {
        let (answer, answered) = oneshot::channel();
        cx.broker
            .mirrors
            .get()?
            .send(Call { asked, answer })
            .await
            .ok()?;
        answered.await.ok()
    };
    match answered.await {
        Some(Ok(json)) => (ErrorCode::None, None, json),
        Some(Err(reason)) => (ErrorCode::InvalidRequest, Some(reason.into()), Vec::new()),
        None => (
            ErrorCode::BrokerNotAvailable,
            Some("this broker is starting or stopping".into()),
            Vec::new(),
        ),
    }
}
