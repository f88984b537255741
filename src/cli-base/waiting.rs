//! The pauses of a command that asks repeatedly until a time limit.

use std::time::Duration;

use tokio::time::{Instant, sleep};

use crate::output::printable;

const PAUSE: Duration = Duration::from_millis(500);
const REPORT_EVERY: Duration = Duration::from_secs(5);

pub struct Waiting {
    began: Instant,
    within: Duration,
    reported: Option<(Instant, String)>,
}

impl Waiting {
    pub fn new(within: Duration) -> Self {
        Self {
            began: Instant::now(),
            within,
            reported: None,
        }
    }

    /// Waits for the next attempt, and prints the reason if it is new. Returns `false` once the
    /// time is up.
    pub async fn pause(&mut self, reason: &str) -> bool {
        if self.began.elapsed() >= self.within {
            return false;
        }
        if self
            .reported
            .as_ref()
            .is_none_or(|(at, last)| last != reason && at.elapsed() >= REPORT_EVERY)
        {
            crate::say(&format!("waiting: {}", printable(reason)));
            self.reported = Some((Instant::now(), reason.to_owned()));
        }
        sleep(PAUSE).await;
        true
    }
}
