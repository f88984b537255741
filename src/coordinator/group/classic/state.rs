//! The states of a classic group.
//!
//! A group moves from `Empty` through `Preparing` and `Completing` to `Stable`. A rebalance returns
//! it to `Preparing` from any state, and leads to `Empty` if no member remains. Kafka's state
//! `Dead` is not needed, because a deleted group is dropped from memory.

use std::time::Duration;

/// The state of a classic group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum State {
    /// The group has no members, but may have offsets.
    Empty,
    /// The group waits for its members to join.
    Preparing(JoinPhase),
    /// The new generation has started, and the members wait for the leader's assignment.
    Completing,
    /// Every member has its assignment, or can ask for it.
    Stable,
}

/// The kind of join phase, which determines when the phase ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum JoinPhase {
    /// The group was empty. It waits a while for more members, so that consumers that start
    /// together cause only one rebalance.
    Initial(InitialDelay),
    /// The group already had members when the rebalance began. The join phase ends when all of them
    /// have rejoined, or when the longest of their rebalance timeouts has passed.
    Again,
}

/// The state of the initial rebalance delay, during which a previously empty group waits for more
/// members.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct InitialDelay {
    /// How long the group waits before it next checks whether another member has joined.
    pub(super) delay: Duration,
    /// How much longer, in total, the group may extend its wait if more members join.
    pub(super) remaining: Duration,
    /// Whether another member has joined during the current period of the initial rebalance delay.
    pub(super) has_new_member: bool,
}

impl InitialDelay {
    /// Starts with a wait of `delay`. The wait can be extended up to a total of
    /// `rebalance_timeout`.
    pub(super) fn new(delay: Duration, rebalance_timeout: Duration) -> Self {
        Self {
            delay,
            remaining: rebalance_timeout.saturating_sub(delay),
            has_new_member: false,
        }
    }

    /// Extends the initial rebalance delay by a further wait of at most `delay`, and returns the
    /// new state. Returns `None` if no member has joined during the current wait, or if no time is
    /// left for extensions.
    pub(super) fn extension_if_member_joined(self, delay: Duration) -> Option<Self> {
        (self.has_new_member && !self.remaining.is_zero()).then(|| Self {
            delay: delay.min(self.remaining),
            remaining: self.remaining.saturating_sub(self.delay),
            has_new_member: false,
        })
    }
}

impl State {
    /// Kafka's name for the state.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Empty => "Empty",
            Self::Preparing(_) => "PreparingRebalance",
            Self::Completing => "CompletingRebalance",
            Self::Stable => "Stable",
        }
    }
}
