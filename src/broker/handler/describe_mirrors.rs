//! `DescribeMirrors`: the status of mirrors, or this broker's part of it.

use std::borrow::Cow;

use ottla_wire::messages::describe_mirrors::{DescribeMirrorsRequest, DescribeMirrorsResponse};

use crate::authorize::Operation;
use crate::context::Context;
use crate::mirrors::{Asked, ask};

pub(crate) async fn handle<'r>(
    cx: &Context,
    request: DescribeMirrorsRequest<'r>,
) -> DescribeMirrorsResponse<'r> {
    let asked = Asked::Describe {
        name: request.name.map(Cow::into_owned),
        scope: request.scope,
    };
    let (error_code, error_message, mirrors) = ask(cx, Operation::Describe, asked).await;
    DescribeMirrorsResponse {
        throttle_time_ms: 0,
        error_code,
        error_message,
        mirrors: mirrors.into(),
    }
}
