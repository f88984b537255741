//! The pauses of a command that waits for moves, which may take any time.

use std::time::Duration;

use anyhow::{Result, anyhow};
use ottla_cli_base::patience::{Patience, may_pass};
use ottla_cli_base::say;
use ottla_client::message;
use tokio::time::sleep;

use super::status::PAUSE;

pub(crate) struct Polling {
    timeout: Duration,
    patience: Patience,
    last_line: String,
}

impl Polling {
    pub(crate) fn new(timeout: Duration) -> Self {
        Self {
            timeout,
            patience: Patience::default(),
            last_line: String::new(),
        }
    }

    /// Prints the progress or the error if it is new, and waits for the next poll.
    ///
    /// Moves survive an outage of any length, so the command does too. Other errors, such as a
    /// refused login, end it once they have lasted for the timeout.
    pub(crate) async fn pause(&mut self, progress: Result<String>) -> Result<()> {
        let is_refused = progress.as_ref().is_err_and(|error| !may_pass(error));
        let line = progress.unwrap_or_else(|error| message(&error));
        if is_refused {
            self.patience.failed(self.timeout, &line).map_err(|error| {
                anyhow!(
                    "{error}; the moves continue, and `ottla reassign status` shows them and any \
                     throttle that remains"
                )
            })?;
        } else {
            self.patience.reset();
        }
        if line != self.last_line {
            say(&line);
            self.last_line = line;
        }
        sleep(PAUSE).await;
        Ok(())
    }
}
