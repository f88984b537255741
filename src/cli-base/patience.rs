//! Tracks how long an operation has been failing, so that transient errors are tolerated until the
//! timeout.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_client::ClientError;
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Patience(Option<MonoMillis>);

impl Patience {
    /// Records a failure. Returns an error once the failures have lasted for `limit`.
    pub fn failed(&mut self, limit: Duration, why: &dyn fmt::Display) -> Result<()> {
        let now = clock::mono();
        let since = *self.0.get_or_insert(now);
        if now.since(since) >= limit {
            bail!("timed out after {} s: {why}", limit.as_secs());
        }
        Ok(())
    }

    /// Resets the timer, because the operation has succeeded or is no longer needed.
    pub fn reset(&mut self) {
        self.0 = None;
    }
}

/// Whether a later attempt may succeed although the user changes nothing.
pub fn is_temporary(error: &ClientError) -> bool {
    match error {
        ClientError::Refused { code, .. }
        | ClientError::Told { code, .. }
        | ClientError::Partition { code, .. } => code.is_retriable(),
        other => other.is_transient(),
    }
}

/// Whether a command has failed with an error of the client that [`is_temporary`].
pub fn may_pass(error: &anyhow::Error) -> bool {
    error.downcast_ref().is_some_and(is_temporary)
}

#[cfg(test)]
mod tests {
    use ottla_client::told;
    use ottla_wire::error_code::ErrorCode;

    use super::may_pass;

    #[test]
    fn the_errors_of_a_cluster_without_a_quorum_may_pass_and_a_denial_does_not() {
        for (code, expected) in [
            (ErrorCode::NotController, true),
            (ErrorCode::RequestTimedOut, true),
            (ErrorCode::ClusterAuthorizationFailed, false),
        ] {
            let error = told(code, None).unwrap_err();
            assert_eq!(may_pass(&error.into()), expected, "{code:?}");
        }
    }
}
