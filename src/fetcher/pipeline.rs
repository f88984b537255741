//! Tracks the fetches in flight on one connection, and decides when to send the next one (decision
//! 0013).
//!
//! Each fetch acknowledges the follower's records, and allows the leader to send one more answer. A
//! leader that runs an older release or keeps no session gets one fetch at a time. Nothing here
//! does I/O, so the simulator runs this code unchanged.
//!
//! With `flush.on.ack`, a follower can acknowledge records only after their flush, but needs a fetch
//! at the leader during that flush. It therefore keeps one *spare* fetch waiting there. Without it,
//! each record would cost a second fetch and an empty answer.

use std::collections::VecDeque;

use ottla_config::ReplicaConfig;
use ottla_replica::grant::Grant;

use super::partitions::Partitions;
use super::session::{Ask, Purpose, epoch_after};
use super::window::{FETCH_COUNT_MAX, Window};

/// What a follower does next on its connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// Send this fetch.
    Send(Ask, Grant),
    /// Wait for an answer, or for a partition to change.
    Wait,
    /// Close the connection. That is the only way to interrupt a waiting fetch that has no session.
    Disconnect,
}

/// A summary of a fetch response that has no top-level error.
#[derive(Clone, Copy, Debug, Default)]
pub struct Accepted {
    /// The id of the fetch session, or 0 if the leader keeps none.
    pub session_id: i32,
    /// Whether the leader has understood the grant.
    pub takes_grants: bool,
    /// Whether any partition has records.
    pub has_records: bool,
}

/// The fetches of one connection. A new connection needs a new pipeline and [`Partitions::reset`].
#[derive(Debug)]
pub struct Pipeline {
    /// The unanswered fetches, without their partitions.
    pending: VecDeque<Ask>,
    /// The number of fetches in the last grant.
    granted_count: u32,
    /// The number of bytes in the last grant.
    granted_bytes: u32,
    /// Whether records have arrived since the last fetch was sent. They count against the leader's
    /// window until the next fetch confirms them.
    must_confirm: bool,
    /// Whether the last answer was to an incremental fetch. Until then, the leader looks at every
    /// partition for each fetch.
    is_settled: bool,
    /// Whether the node's settings allow a spare fetch. See [`allows_spare`].
    allows_spare: bool,
}

/// Whether a follower with these settings may keep a spare fetch. It may not if something depends on
/// the fetch or the answer that the spare one saves:
///
/// - If consumers read from followers (`reads_nearby`), that answer brings the high watermark.
/// - With `replica.fetch.min.bytes`, it brings the records below that minimum.
/// - With a spare, the leader may hear nothing for two waits, which must not count as a lag.
pub(super) fn allows_spare(replica: &ReplicaConfig, reads_nearby: bool) -> bool {
    let longest_silence = replica.fetch_wait_max.saturating_mul(2);
    !reads_nearby && replica.fetch_size_min <= 1 && longest_silence < replica.lag_max
}

/// The pipeline of a node with the default settings.
impl Default for Pipeline {
    fn default() -> Self {
        Self::new(true)
    }
}

impl Pipeline {
    pub(super) fn new(allows_spare: bool) -> Self {
        Self {
            pending: VecDeque::new(),
            granted_count: 0,
            granted_bytes: 0,
            must_confirm: false,
            is_settled: false,
            allows_spare,
        }
    }

    /// Decides the next step. Call [`Partitions::look`] first.
    pub fn step(&mut self, partitions: &mut Partitions, window: Window) -> Step {
        let is_cautious = partitions.is_throttled() || !self.is_settled;
        let window = if is_cautious {
            Window::ONE_ANSWER
        } else {
            window
        };
        let has_spare = partitions.receives_durable_records()
            && !is_cautious
            && self.allows_spare
            && window.fetch_count < FETCH_COUNT_MAX;
        let fetch_count = window.fetch_count + u32::from(has_spare);
        let in_flight = u32::try_from(self.pending.len()).unwrap_or(u32::MAX);
        let has_news = partitions.has_new_position();
        // The fetch that acknowledges a running flush will replace the spare one. It can confirm
        // the records too, unless they fill much of the leader's window.
        let awaits_flush = has_spare && partitions.is_flushing() && !has_news;
        if awaits_flush && partitions.unconfirmed_bytes() < u64::from(self.granted_bytes / 2) {
            self.must_confirm = false;
        }
        // Report a smaller window at once. Otherwise the leader would hold each surplus fetch for
        // its full wait time, and hear nothing from this follower meanwhile.
        let has_shrunk = fetch_count < self.granted_count && in_flight < 2 * FETCH_COUNT_MAX;
        // A new position that no answer has caused, for example after a flush, is sent even if the
        // window is full.
        let is_due = in_flight + u32::from(awaits_flush) < fetch_count
            || self.must_confirm
            || has_shrunk
            || (has_news && in_flight < self.granted_count + window.fetch_count);
        let ask = match self.pending.back() {
            _ if !partitions.is_ready() => return Step::Wait,
            None => partitions.ask(),
            Some(last) if partitions.is_pipelined() && is_due => Ask {
                session_epoch: epoch_after(last.session_epoch),
                ..partitions.ask()
            },
            Some(last) if !partitions.is_pipelined() && has_news && last.may_wait() => {
                match partitions.hurry() {
                    Some(hurry) => hurry,
                    None => return Step::Disconnect,
                }
            }
            Some(_) => return Step::Wait,
        };
        self.pending.push_back(Ask {
            named: Vec::new(),
            forgotten: Vec::new(),
            ..ask
        });
        self.granted_count = fetch_count;
        self.granted_bytes = window.bytes;
        self.must_confirm = false;
        Step::Send(
            ask,
            Grant {
                fetch_count,
                bytes: window.bytes,
                in_flight,
            },
        )
    }

    pub(super) fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Whether a healthy leader will answer, even if this follower sends nothing more.
    pub fn expects_answer(&self) -> bool {
        !self.pending.is_empty() && !self.must_confirm
    }

    /// Records the successful answer to the oldest fetch. Call [`Partitions::hear`] for each of its
    /// partitions, and then [`Partitions::end_answer`].
    pub fn accepted(&mut self, partitions: &mut Partitions, answer: Accepted) {
        if let Some(ask) = self.pending.pop_front() {
            self.is_settled = ask.session_epoch != 0;
            partitions.set_pipelined(answer.takes_grants && answer.session_id != 0);
            partitions.begin_answer(&ask, answer.session_id);
            self.must_confirm |= answer.has_records && partitions.is_pipelined();
        }
    }

    /// Records that the leader has refused the oldest fetch. Returns whether the connection is
    /// still usable.
    #[must_use]
    pub fn refused(&mut self, partitions: &mut Partitions) -> bool {
        self.pending.pop_front();
        let Some(next) = self.pending.front() else {
            partitions.reset();
            return true;
        };
        // The leader refuses a waiting fetch when a `Hurry` fetch replaces it. Nothing is lost,
        // because the answer to the `Hurry` fetch covers the same partitions.
        next.purpose == Purpose::Hurry
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn settings_that_need_the_second_fetch_rule_out_the_spare_one() {
        for (wait_ms, fetch_size_min, reads_nearby, is_allowed) in [
            (500, 1, false, true),
            (500, 0, false, true),
            (500, 1, true, false),
            (500, 2, false, false),
            (14_999, 1, false, true),
            (15_000, 1, false, false),
        ] {
            let replica = ReplicaConfig {
                lag_max: Duration::from_secs(30),
                fetch_size_max: 1 << 20,
                fetch_response_size_max: 10 << 20,
                fetch_size_min,
                fetch_wait_max: Duration::from_millis(wait_ms),
                fetcher_count: 1,
                request_timeout: Duration::from_secs(30),
            };
            assert_eq!(
                allows_spare(&replica, reads_nearby),
                is_allowed,
                "{replica:?}"
            );
        }
    }
}
