//! Decides where a group continues in a restored topic. Pure.
//!
//! A consumer whose offset is outside the log applies `auto.offset.reset`, and may skip every
//! record. Each position is therefore clamped to the offsets that the backup has. The group's
//! coordinator decides whether the group needs the position (`coordinator/group/readers.rs`).

use std::collections::BTreeMap;

use ottla_coordinator::group::names::GroupId;
use ottla_coordinator::group::readers::{Position, Positions};
use ottla_metadata::{PartitionIndex, schedules};
use ottla_storage::Offset;

/// The groups that have a position in one topic.
pub(super) type Groups = BTreeMap<GroupId, Positions>;

/// The offsets `start..end` of one partition in a backup.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bounds {
    pub(super) start: Offset,
    pub(super) end: Offset,
}

impl Bounds {
    fn fit(self, group: &GroupId, position: &Position) -> Position {
        match position {
            // New records will get the offsets beyond the end, and no step may cover them.
            Position::Committed(offset, steps) if group.as_str() == schedules::GROUP => {
                let steps = ottla_schedule::Progress::metadata_up_to(steps, self.end);
                Position::Committed((*offset).min(self.end), steps.into())
            }
            Position::Committed(offset, metadata) => {
                Position::Committed((*offset).max(self.start).min(self.end), metadata.clone())
            }
            // Only the end is clamped. The leader advances a queue's start to the log start, and
            // counts the jobs in between as expired.
            Position::Shared(progress) => Position::Shared(progress.copied_up_to(self.end.get())),
        }
    }

    /// The number of offsets that a group at this position has not finished.
    pub(super) fn lag(self, position: &Position) -> i64 {
        match position {
            Position::Committed(offset, _) => self.end.get() - offset.get(),
            Position::Shared(progress) => progress.lag(self.start.get(), self.end.get()),
        }
    }
}

/// Clamps each position to its partition's `bounds`. Drops the positions in other partitions, and
/// the groups that have none left.
pub(super) fn to_bring(mut groups: Groups, bounds: &BTreeMap<PartitionIndex, Bounds>) -> Groups {
    for (group, positions) in &mut groups {
        positions.retain(|index, position| {
            let Some(bounds) = bounds.get(index) else {
                return false;
            };
            *position = bounds.fit(group, position);
            true
        });
    }
    groups.retain(|_, positions| !positions.is_empty());
    groups
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_coordinator::share::{Fate, Progress, Span};

    #[test]
    fn a_position_moves_into_the_restored_log_and_keeps_its_finished_jobs() {
        let at = |offset: u32| Position::Committed(offset.into(), "note".into());
        let queue = |start, finished_until| {
            let span = |end, fate| Span {
                end,
                fate,
                failures: 0,
            };
            Position::Shared(Progress {
                spans: vec![
                    span(start + 1, Fate::Delayed),
                    span(finished_until, Fate::Finished),
                ],
                ..Progress::at(start)
            })
        };
        let index = |raw| PartitionIndex::from_wire(raw).unwrap();
        let bounds = Bounds {
            start: 10.into(),
            end: 100.into(),
        };
        for (partition, position, expected) in [
            (0, at(60), Some((at(60), 40))),
            (0, at(3), Some((at(10), 90))),
            (0, at(100), Some((at(100), 0))),
            (0, at(101), Some((at(100), 0))),
            (1, at(60), None),
            (0, queue(20, 90), Some((queue(20, 90), 11))),
            (0, queue(20, 120), Some((queue(20, 100), 1))),
        ] {
            let groups = Groups::from([("g".into(), [(index(partition), position)].into())]);
            let brought = to_bring(groups, &[(index(0), bounds)].into());
            let found = brought.get("g").map(|it| &it[&index(partition)]);
            assert_eq!(found.map(|it| (it.clone(), bounds.lag(it))), expected);
        }
    }

    /// D2.
    #[test]
    fn no_step_of_a_schedule_reaches_beyond_the_restored_log() {
        let index = PartitionIndex::from_wire(0).unwrap();
        let bounds = Bounds {
            start: 0.into(),
            end: 100.into(),
        };
        let of_schedule = |offset: u32, steps: &str| {
            let position = Position::Committed(offset.into(), steps.into());
            Groups::from([(schedules::GROUP.into(), [(index, position)].into())])
        };
        for (before, after) in [
            (
                of_schedule(5, "1;open;7:100"),
                of_schedule(5, "1;open;7:100"),
            ),
            (
                of_schedule(5, "1;open;7:101"),
                of_schedule(5, "1;open;7:100"),
            ),
            (of_schedule(120, "1;open;"), of_schedule(100, "1;open;")),
        ] {
            assert_eq!(to_bring(before, &[(index, bounds)].into()), after);
        }
    }
}
