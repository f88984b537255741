//! Says which groups a measurement of lag has left out, and when that is a problem. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_storage::time::MonoMillis;

use crate::telemetry::problems::{Code, Problem};

/// A problem ends if nobody has measured for this long. Scrapers come more often.
const VALID_FOR: Duration = Duration::from_mins(5);
/// One slow measurement shows only in the metrics. This many in a row are a problem.
const LATE_COUNT_MIN: usize = 2;

/// The groups that a node coordinates, and those that one measurement lacks.
#[derive(Clone, Debug, Default)]
pub(super) struct Coverage {
    /// The number of groups in each state, whether they were measured or not.
    pub(super) states: BTreeMap<&'static str, usize>,
    /// Groups beyond the limits.
    pub(super) excess_groups: usize,
    /// Groups whose coordinator, or one of whose leaders, did not answer in time.
    pub(super) late_groups: usize,
    /// Those of the late groups that are missing altogether. The others have partitions whose lag
    /// is unknown.
    pub(super) unsurveyed_groups: usize,
    /// Partitions of the offsets topic whose groups are not even counted.
    pub(super) silent_coordinators: usize,
    /// Whether time ran out for one of those. The others are loading, or have a problem of their
    /// own.
    pub(super) is_census_late: bool,
}

impl Coverage {
    pub(super) fn group_count(&self) -> usize {
        self.states.values().sum()
    }
}

/// The latest measurement of all groups.
#[derive(Debug, Default)]
pub(super) struct Latest {
    pub(super) coverage: Coverage,
    at: Option<MonoMillis>,
    /// How many measurements in a row have run out of time.
    late_count: usize,
}

impl Latest {
    pub(super) fn note(&mut self, now: MonoMillis, coverage: Coverage) {
        let is_late = coverage.late_groups > 0 || coverage.is_census_late;
        let earlier_count = if self.is_valid(now) {
            self.late_count
        } else {
            0
        };
        self.late_count = if is_late { earlier_count + 1 } else { 0 };
        self.at = Some(now);
        self.coverage = coverage;
    }

    pub(super) fn problem(&self, now: MonoMillis) -> Option<Problem> {
        if !self.is_valid(now) {
            return None;
        }
        let Coverage {
            excess_groups,
            late_groups,
            ..
        } = self.coverage;
        let group_count = self.coverage.group_count();
        if excess_groups > 0 {
            let message = format!(
                "the metrics lack the lag of {excess_groups} of this node's {group_count} groups, because there are too many to \
                 measure; groups with members and recently active ones come first"
            );
            return Some(Problem::new(Code::GroupLagIncomplete, message));
        }
        if self.late_count < LATE_COUNT_MIN {
            return None;
        }
        let message = if self.coverage.is_census_late {
            "the metrics lack the lag of some groups, because this node's coordinator does not answer in time".to_owned()
        } else {
            format!(
                "the metrics lack all or part of the lag of {late_groups} of this node's {group_count} groups, because the \
                 lookups do not finish in time"
            )
        };
        let cure = "check the load, the disks and the network of this node and of the partitions' leaders; \
                    `ottla group describe` shows the lag of one group";
        Some(Problem::new(Code::GroupLagIncomplete, message).with_cure(cure))
    }

    fn is_valid(&self, now: MonoMillis) -> bool {
        self.at.is_some_and(|at| now.since(at) < VALID_FOR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn excess_groups_are_a_problem_at_once_and_late_ones_the_second_time() {
        let whole = Coverage {
            states: [("Empty", 9)].into(),
            ..Coverage::default()
        };
        let excess = Coverage {
            excess_groups: 4,
            ..whole.clone()
        };
        let late = Coverage {
            late_groups: 3,
            ..whole.clone()
        };
        let stalled = Coverage {
            is_census_late: true,
            ..Coverage::default()
        };
        let table: [(&[&Coverage], Option<&str>); 7] = [
            (&[&whole], None),
            (&[&excess], Some("4 of this node's 9 groups")),
            (&[&excess, &whole], None),
            (&[&late], None),
            (&[&late, &late], Some("3 of this node's 9 groups")),
            (&[&late, &whole, &late], None),
            (&[&late, &stalled], Some("coordinator does not answer")),
        ];
        for (measurements, expected) in table {
            let mut latest = Latest::default();
            for coverage in measurements {
                latest.note(MonoMillis::ZERO, (*coverage).clone());
            }
            let message = latest.problem(MonoMillis::ZERO).map(|it| it.message);
            assert_eq!(message.is_some(), expected.is_some(), "{measurements:?}");
            if let Some((message, words)) = message.zip(expected) {
                assert!(message.contains(words), "{message}");
            }
            let much_later = MonoMillis::ZERO.saturating_add(VALID_FOR);
            assert_eq!(latest.problem(much_later), None);
        }
    }
}
