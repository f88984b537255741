//! How often a group may do work that grows with its size. All groups of a broker share one thread.
//!
//! A small group never waits. A large one pauses after such work, for some fifty times as long as the work took, and then serves
//! all members that came meanwhile at once. Work is counted and not timed, so the same history always has the same pauses.

use std::time::Duration;

use ottla_config::GroupConfig;

/// What a member counts. A partition or a subscribed topic counts 1.
pub(super) const MEMBER_WORK: usize = 10;
/// The pause for each [`GroupConfig::work_at_once`].
const PAUSE_MILLIS: usize = 20;
/// Kafka's default interval between two assignments, whatever the group's size.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long a group waits before it repeats so much work.
pub(super) fn pause_after(work: usize, settings: &GroupConfig) -> Duration {
    if work <= settings.work_at_once {
        return Duration::ZERO;
    }
    let millis = work.saturating_mul(PAUSE_MILLIS) / settings.work_at_once.max(1);
    Duration::from_millis(millis as u64).min(PAUSE_MAX)
}

/// How many members are removed in one step.
pub(super) fn members_at_once(settings: &GroupConfig) -> usize {
    (settings.work_at_once / MEMBER_WORK).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_grows_with_the_work_up_to_a_second() {
        let settings = GroupConfig::default();
        for (work, millis) in [
            (0, 0),
            (1000, 0),
            (1001, 20),
            (20_000, 400),
            (usize::MAX, 1000),
        ] {
            assert_eq!(pause_after(work, &settings).as_millis(), millis, "{work}");
        }
    }
}
