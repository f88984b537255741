//! Lets a command outlast the death of the broker that it talks to, and a change of the controller.
//!
//! The outcome of an interrupted request is unknown, so only steps that do no harm if they are
//! carried out twice may be repeated.

use anyhow::Result;
use ottla_client::{Client, ClientError, code_of, message};
use ottla_wire::error_code::ErrorCode;

use crate::waiting::Waiting;

/// Runs `step`, and repeats it through other brokers while it is interrupted. The client's timeout
/// counts from the first interruption, which may itself have been a timeout.
pub async fn repeat_if_interrupted<T>(
    client: &mut Client,
    step: impl AsyncFn(&mut Client) -> Result<T>,
) -> Result<T> {
    client.learn_brokers().await?;
    let mut waiting = None;
    loop {
        let error = match step(client).await {
            Err(error) if is_interruption(&error) => error,
            outcome => return outcome,
        };
        let waiting = waiting.get_or_insert_with(|| Waiting::new(client.timeout()));
        if !waiting.pause(&message(&error)).await {
            return Err(error
                .context("the command was interrupted, so run it again when the cluster answers"));
        }
        client.turn_to_next_broker();
    }
}

/// Whether a request has failed only because its broker or the controller has gone away.
pub fn is_interruption(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(|it: &ClientError| {
        it.is_transient() || code_of(error).is_some_and(has_lost_controller)
    })
}

/// Whether a broker's answer says that it has found no controller, or has lost it meanwhile.
pub(crate) fn has_lost_controller(code: ErrorCode) -> bool {
    matches!(code, ErrorCode::NotController | ErrorCode::RequestTimedOut)
}
