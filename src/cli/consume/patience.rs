//! Tracks how long an operation has been failing, so that transient errors are tolerated until the
//! timeout.

use std::fmt;
use std::time::Duration;

use anyhow::{Result, bail};
use ottla_storage::time::MonoMillis;
use ottla_telemetry::clock;

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Patience(Option<MonoMillis>);

impl Patience {
    /// Records a failure. Returns an error once the failures have lasted for `limit`.
    pub(super) fn failed(&mut self, limit: Duration, why: &dyn fmt::Display) -> Result<()> {
        let now = clock::mono();
        let since = *self.0.get_or_insert(now);
        if now.since(since) >= limit {
            bail!("timed out after {} s: {why}", limit.as_secs());
        }
        Ok(())
    }

    /// Resets the timer, because the operation has succeeded or is no longer needed.
    pub(super) fn reset(&mut self) {
        self.0 = None;
    }
}
