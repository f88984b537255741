//! A leader that has a full disk or is leaving the quorum pauses its heartbeats, so that another
//! voter is elected. This module times the pauses. Pure: it uses no I/O and no clock.

use std::time::Duration;

use tokio::time::Instant;

/// A leader that is leaving the quorum or has a full disk pauses its heartbeats, so that another
/// voter gets elected. This is the wait before the first pause. It doubles after each pause that
/// elects nobody else, because pauses are useless while no other voter can lead.
const DELAY_BEFORE_FIRST_HEARTBEAT_PAUSE: Duration = Duration::from_secs(1);
const DELAY_BEFORE_HEARTBEAT_PAUSE_MAX: Duration = Duration::from_hours(1);
/// A leader that is leaving the quorum or has a full disk pauses its heartbeats for this long, so
/// that the other voters elect a new one.
pub(super) const HEARTBEAT_PAUSE_DURATION: Duration = Duration::from_secs(2);

/// Decides when a leader that has a full disk or is leaving the quorum pauses its heartbeats, so
/// that the other voters elect a new leader. The next pause begins at `since + wait`.
#[derive(Debug)]
pub(super) struct HeartbeatPauseSchedule {
    since: Option<Instant>,
    wait: Duration,
}

impl Default for HeartbeatPauseSchedule {
    fn default() -> Self {
        Self {
            since: None,
            wait: DELAY_BEFORE_FIRST_HEARTBEAT_PAUSE,
        }
    }
}

impl HeartbeatPauseSchedule {
    /// Whether the leader should withhold its heartbeats at `now`, so that the other voters elect a
    /// new leader. It does so only while `is_unfit`, which means that it has a full disk or is
    /// leaving the quorum. If no one takes over, the delay before the next pause doubles.
    pub(super) fn should_pause_heartbeats(&mut self, now: Instant, is_unfit: bool) -> bool {
        if !is_unfit {
            *self = Self::default();
            return false;
        }
        let lasted = now - *self.since.get_or_insert(now);
        let is_over = lasted >= self.wait + HEARTBEAT_PAUSE_DURATION;
        if is_over {
            self.since = Some(now);
            self.wait = (self.wait * 2).min(DELAY_BEFORE_HEARTBEAT_PAUSE_MAX);
        }
        lasted >= self.wait && !is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unfit_leader_pauses_heartbeats_with_exponential_backoff() {
        let mut leader = HeartbeatPauseSchedule::default();
        let begin = Instant::now();
        let mut at = |seconds, is_unfit| {
            leader.should_pause_heartbeats(begin + Duration::from_secs(seconds), is_unfit)
        };
        assert!(!at(0, true));
        assert!(at(1, true) && at(2, true));
        // At second 3, the heartbeat pause ends without a new leader. So the delay doubles to 2 s,
        // and the next pause starts at second 5.
        assert!(!at(3, true) && !at(4, true));
        assert!(at(5, true));
        // At 6 s the leader is fit to lead again, which resets the delay to 1 s. It is unfit from 7
        // s on, so the next pause begins at 8 s.
        assert!(!at(6, false) && !at(7, true) && at(8, true));
    }
}
