//! Holds the current problems of one node. Each problem belongs to a [`Reporter`], so none outlives
//! the work that it is about.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use ottla_platform::sync::Mutex;
use ottla_storage::time::MonoMillis;

use super::{Code, Listing, Problem};
use crate::clock;

/// The problems of one node. Clones share the list.
#[derive(Clone, Debug, Default)]
pub struct Problems(Arc<Mutex<BTreeMap<u64, Report>>>);

/// The part of the list that one component or task owns. Dropping it ends its problems. It takes no
/// lock while it has none.
#[derive(Debug)]
pub struct Reporter {
    list: Problems,
    key: Option<u64>,
}

#[derive(Debug, Default)]
struct Report {
    /// Each problem, and the time from which it is listed.
    problems: Vec<(Problem, MonoMillis)>,
    unchecked: Vec<String>,
}

impl Problems {
    pub fn reporter(&self) -> Reporter {
        Reporter {
            list: self.clone(),
            key: None,
        }
    }

    /// The current problems. `node` is the id of this node, which a problem affects unless it names
    /// other resources.
    pub fn list(&self, node: i32) -> Listing {
        self.list_at(node, clock::mono())
    }

    fn list_at(&self, node: i32, now: MonoMillis) -> Listing {
        let mut listing = Listing::default();
        let node = Some(node);
        for report in self.lock().values() {
            for (problem, _) in report.problems.iter().filter(|(_, from)| *from <= now) {
                let mut problem = Problem {
                    node,
                    ..problem.clone()
                };
                if problem.affects.is_empty() {
                    problem = problem.affecting("node", node);
                }
                listing.problems.push(problem);
            }
            for reason in &report.unchecked {
                listing.skip(node, reason);
            }
        }
        listing
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Report>> {
        self.0.lock()
    }
}

impl Reporter {
    /// Makes this the reporter's only problem.
    pub fn raise(&mut self, problem: Problem) {
        self.replace(vec![problem], Vec::new());
    }

    /// Ends all of the reporter's problems.
    pub fn clear(&mut self) {
        if let Some(key) = self.key.take() {
            self.list.lock().remove(&key);
        }
    }

    /// Replaces the reporter's problems. One that continues keeps its age. `unchecked` says what
    /// the reporter does not know yet.
    pub fn replace(&mut self, problems: Vec<Problem>, unchecked: Vec<String>) {
        if problems.is_empty() && unchecked.is_empty() {
            return self.clear();
        }
        let now = clock::mono();
        let mut all = self.list.lock();
        let unused = all.last_key_value().map_or(0, |(last, _)| last + 1);
        let report = all.entry(*self.key.get_or_insert(unused)).or_default();
        let aged = problems.into_iter().map(|mut problem| {
            let grace = problem.known_code().map_or(Duration::ZERO, Code::grace);
            let mut listed_from = now.saturating_add(grace);
            if let Some((old, from)) = report.problems.iter().find(|it| problem.continues(&it.0)) {
                (problem.since_ms, listed_from) = (old.since_ms, *from);
            }
            (problem, listed_from)
        });
        *report = Report {
            problems: aged.collect(),
            unchecked,
        };
    }
}

impl Drop for Reporter {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn down(brokers: &[i32], since_ms: i64) -> Problem {
        Problem {
            since_ms,
            ..Problem::new(Code::BrokerDown, format!("{brokers:?}")).affecting("broker", brokers)
        }
    }

    fn ages(list: &Problems) -> Vec<i64> {
        list.list(1).problems.iter().map(|it| it.since_ms).collect()
    }

    #[test]
    fn a_problem_keeps_its_age_until_it_ends_or_its_reporter_is_dropped() {
        let list = Problems::default();
        let mut one = list.reporter();
        let mut other = list.reporter();
        one.raise(down(&[1], 10));
        other.raise(down(&[1], 20));
        one.raise(down(&[1, 2], 30));
        assert_eq!(ages(&list), [10, 20]);
        one.raise(down(&[3], 40));
        drop(other);
        assert_eq!(ages(&list), [40]);
        one.clear();
        one.raise(down(&[3], 50));
        assert_eq!(ages(&list), [50]);
    }

    #[test]
    fn a_problem_that_a_failover_causes_is_listed_only_if_it_lasts() {
        let list = Problems::default();
        let before = clock::mono();
        let mut reporter = list.reporter();
        reporter.raise(Problem::new(Code::QueueStalled, "stalled"));
        let count_at = |at| list.list_at(1, at).problems.len();
        assert_eq!(count_at(before.saturating_add(Duration::from_secs(9))), 0);
        assert_eq!(
            count_at(clock::mono().saturating_add(Duration::from_secs(10))),
            1
        );
    }
}
