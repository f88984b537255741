//! The fetches that are in flight on one connection, and when the next one is sent (decision 0013).
//!
//! Each fetch acknowledges what the follower has, and allows the leader one more answer. A leader of an older release, or one that
//! keeps no session, gets one fetch at a time. Nothing here does I/O, so the simulator runs this code as it is.

use std::collections::VecDeque;

use super::partitions::Partitions;
use super::session::{Ask, Purpose, epoch_after};
use super::window::{FETCH_COUNT_MAX, Window};
use crate::broker::fetch_session::Grant;

/// What a follower does next on its connection.
#[derive(Debug, PartialEq, Eq)]
pub enum Step {
    /// It sends this fetch.
    Send(Ask, Grant),
    /// It waits for an answer or for a change of a partition.
    Wait,
    /// It gives up the connection, because nothing else ends the wait of a fetch without a session.
    Disconnect,
}

/// What an answer without an error says as a whole.
#[derive(Clone, Copy, Debug, Default)]
pub struct Accepted {
    /// The session, or 0.
    pub session_id: i32,
    /// Whether the leader has understood the grant.
    pub takes_grants: bool,
    /// Whether any partition has records.
    pub has_records: bool,
}

/// The fetches of one connection. A new connection needs a new pipeline and [`Partitions::reset`].
#[derive(Debug, Default)]
pub struct Pipeline {
    /// The unanswered fetches, without their partitions.
    out: VecDeque<Ask>,
    /// The number of fetches in the last grant.
    granted_count: u32,
    /// Whether records have arrived since the last fetch. They take up the leader's window until the next one.
    must_confirm: bool,
    /// Whether the last answer was to an incremental fetch. Until then, the leader looks at every partition for each fetch.
    is_settled: bool,
}

impl Pipeline {
    /// Decides the next step. Call [`Partitions::look`] first.
    pub fn step(&mut self, partitions: &mut Partitions, window: Window) -> Step {
        let window = if partitions.is_throttled() || !self.is_settled {
            Window::ONE_ANSWER
        } else {
            window
        };
        let in_flight = u32::try_from(self.out.len()).unwrap_or(u32::MAX);
        let has_news = partitions.has_new_position();
        // The leader would otherwise let each surplus fetch wait its full time, and hear nothing from this follower meanwhile.
        let has_shrunk = window.fetch_count < self.granted_count && in_flight < 2 * FETCH_COUNT_MAX;
        // A position that no answer has caused, as after a flush, need not wait for a free place.
        let is_due = in_flight < window.fetch_count
            || self.must_confirm
            || has_shrunk
            || (has_news && in_flight < 2 * self.granted_count);
        let ask = match self.out.back() {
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
        self.out.push_back(Ask {
            named: Vec::new(),
            forgotten: Vec::new(),
            ..ask
        });
        let Window { fetch_count, bytes } = window;
        (self.granted_count, self.must_confirm) = (fetch_count, false);
        Step::Send(
            ask,
            Grant {
                fetch_count,
                bytes,
                in_flight,
            },
        )
    }

    pub(super) fn is_settled(&self) -> bool {
        self.is_settled
    }

    /// Whether a leader that works will answer, even if this follower sends nothing more.
    pub fn expects_answer(&self) -> bool {
        !self.out.is_empty() && !self.must_confirm
    }

    /// The oldest fetch has its answer. Call [`Partitions::hear`] for each of its partitions, and then [`Partitions::end_answer`].
    pub fn accepted(&mut self, partitions: &mut Partitions, answer: Accepted) {
        if let Some(ask) = self.out.pop_front() {
            self.is_settled = ask.session_epoch != 0;
            partitions.set_pipelined(answer.takes_grants && answer.session_id != 0);
            partitions.begin_answer(&ask, answer.session_id);
            self.must_confirm |= answer.has_records && partitions.is_pipelined();
        }
    }

    /// The leader has refused the oldest fetch. Returns whether the connection is still of use.
    #[must_use]
    pub fn refused(&mut self, partitions: &mut Partitions) -> bool {
        self.out.pop_front();
        let Some(next) = self.out.front() else {
            partitions.reset();
            return true;
        };
        // A fetch that is hurried while it waits is refused, and the next answer says everything.
        next.purpose == Purpose::Hurry
    }
}
