//! The decisions of a standby's switch (pure). Whatever fails or is interrupted, the switch never
//! leaves both clusters writable.

/// The steps that have taken effect, in this run or an earlier one.
#[derive(Clone, Copy, Debug)]
pub(super) struct Done {
    pub(super) is_source_read_only: bool,
    pub(super) is_promoted: bool,
    pub(super) is_reversed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    MakeReadOnly,
    Promote,
    Reverse,
    AwaitStandby,
}

pub(super) const fn next(done: Done) -> Step {
    // The reversal ends the read-only state, which must not be set again: it would outlast that
    // cluster's next promotion.
    if done.is_reversed {
        return Step::AwaitStandby;
    }
    if !done.is_source_read_only {
        return Step::MakeReadOnly;
    }
    if !done.is_promoted {
        return Step::Promote;
    }
    Step::Reverse
}

/// The state of the standby's promotion, as the standby reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PromotionState {
    Following,
    /// Some topics are frozen or promoted.
    Promoting,
    Promoted,
    /// The standby does not answer.
    Unknown,
}

/// A switch that failed before it saw the promotion succeed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Failure {
    /// Whether the source was read-only when the command started.
    pub(super) was_read_only: bool,
    /// Whether a broker has answered the last order. If not, the broker may still execute that
    /// order.
    pub(super) is_order_over: bool,
    /// The state after the failure.
    pub(super) standby: PromotionState,
}

/// Whether the source becomes writable again, or why it does not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Aftermath {
    MakeWritable,
    Promoted,
    /// The source was already read-only. Either an operator wants that, or the promotion of an
    /// interrupted switch may still be in progress.
    WasReadOnly,
    Uncertain,
}

pub(super) fn after_failure(failure: Failure) -> Aftermath {
    if failure.standby == PromotionState::Promoted {
        return Aftermath::Promoted;
    }
    if failure.was_read_only {
        return Aftermath::WasReadOnly;
    }
    if !failure.is_order_over || failure.standby != PromotionState::Following {
        return Aftermath::Uncertain;
    }
    Aftermath::MakeWritable
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_switch_continues_after_any_step_and_makes_the_source_read_only_first() {
        for (is_source_read_only, is_promoted, is_reversed, expected) in [
            (false, false, false, Step::MakeReadOnly),
            (true, false, false, Step::Promote),
            (true, true, false, Step::Reverse),
            // The source has returned after a forced promotion.
            (false, true, false, Step::MakeReadOnly),
            (false, true, true, Step::AwaitStandby),
            (true, true, true, Step::AwaitStandby),
        ] {
            let done = Done {
                is_source_read_only,
                is_promoted,
                is_reversed,
            };
            assert_eq!(next(done), expected, "{done:?}");
        }
    }

    #[test]
    fn the_source_becomes_writable_again_only_if_no_promotion_can_follow() {
        for (was_read_only, is_order_over, standby, expected) in [
            (
                false,
                true,
                PromotionState::Following,
                Aftermath::MakeWritable,
            ),
            (
                false,
                false,
                PromotionState::Following,
                Aftermath::Uncertain,
            ),
            (false, true, PromotionState::Promoting, Aftermath::Uncertain),
            (false, true, PromotionState::Unknown, Aftermath::Uncertain),
            (false, true, PromotionState::Promoted, Aftermath::Promoted),
            (false, false, PromotionState::Promoted, Aftermath::Promoted),
            (true, true, PromotionState::Promoted, Aftermath::Promoted),
            (
                true,
                true,
                PromotionState::Following,
                Aftermath::WasReadOnly,
            ),
        ] {
            let failure = Failure {
                was_read_only,
                is_order_over,
                standby,
            };
            assert_eq!(after_failure(failure), expected, "{failure:?}");
        }
    }
}
