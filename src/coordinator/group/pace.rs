//! Keeps a large group from monopolizing the thread that all groups of a broker share.
//!
//! After work whose cost grows with its size, a large group must pause before it repeats that work.
//! The pause is proportional to the work, and lasts at most a second. The members that arrive
//! meanwhile are then handled together. A small group never pauses.
//!
//! Work is counted instead of timed, so the pauses are deterministic.

use std::time::Duration;

use ottla_config::GroupConfig;

/// The estimated cost of processing one member, in units of work. Processing one partition or one
/// subscribed topic costs one unit.
pub(super) const WORK_UNITS_PER_MEMBER: usize = 10;
/// A large group pauses after costly work, so that other groups can use the thread. The pause lasts
/// this many milliseconds for every [`GroupConfig::work_at_once`] units of work, up to `PAUSE_MAX`.
const PAUSE_MILLIS_PER_WORK_BUDGET: usize = 20;
/// The longest time that a large group must wait before it repeats expensive work, such as
/// computing an assignment. It equals Kafka's default interval between two assignment computations.
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// How long a group must wait before it repeats costly work, such as computing an assignment. One
/// unit of `work` is the cost of processing one partition.
pub(super) fn pause_duration_for_work(work: usize, settings: &GroupConfig) -> Duration {
    if work <= settings.work_at_once {
        return Duration::ZERO;
    }
    let millis = work.saturating_mul(PAUSE_MILLIS_PER_WORK_BUDGET) / settings.work_at_once.max(1);
    Duration::from_millis(millis as u64).min(PAUSE_MAX)
}

/// The maximum number of timed-out members that a consumer group removes in one step.
pub(super) fn member_removals_per_step(settings: &GroupConfig) -> usize {
    (settings.work_at_once / WORK_UNITS_PER_MEMBER).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_pause_is_proportional_to_the_work_and_at_most_one_second() {
        let settings = GroupConfig::default();
        for (work, millis) in [
            (0, 0),
            (1000, 0),
            (1001, 20),
            (20_000, 400),
            (usize::MAX, 1000),
        ] {
            assert_eq!(
                pause_duration_for_work(work, &settings).as_millis(),
                millis,
                "{work}"
            );
        }
    }
}
