//! Reduces a failing plan by removing ever smaller runs of its lines.

use super::plan::Plan;

/// Returns the shortest plan found that has been seen to fail.
///
/// `failing` runs up to `width` plans. For each plan that failed in the same way, it returns the
/// part that was played. It returns `None` when the time is over.
pub(super) fn shrink(
    mut plan: Plan,
    width: usize,
    mut failing: impl FnMut(&[Plan]) -> Option<Vec<Plan>>,
) -> Plan {
    let mut size = plan.lines.len().div_ceil(4);
    while size > 0 {
        // The search goes backwards, because removing steps makes all later trials quicker.
        let mut end = plan.lines.len();
        while end > 0 {
            let without = |end: usize| {
                let mut shorter = plan.clone();
                shorter.lines.drain(end.saturating_sub(size)..end);
                shorter
            };
            let candidates: Vec<_> = (1..=end)
                .rev()
                .step_by(size)
                .take(width)
                .map(without)
                .collect();
            let Some(failed) = failing(&candidates) else {
                return plan;
            };
            match failed.into_iter().min_by_key(|one| one.lines.len()) {
                Some(shorter) => {
                    end = end.saturating_sub(size).min(shorter.lines.len());
                    plan = shorter;
                }
                None => end = end.saturating_sub(size * width),
            }
        }
        size /= 2;
    }
    plan
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lines_that_cause_the_failure_remain() {
        for width in 1..6 {
            let plan = Plan::draw(7);
            let cause = [1, 11, 16].map(|index| plan.lines[index].clone());
            let fails = |plan: &&Plan| cause.iter().all(|line| plan.lines.contains(line));
            let shortest = shrink(plan, width, |all| {
                Some(all.iter().filter(fails).cloned().collect())
            });
            assert_eq!(shortest.lines, cause);
        }
    }

    #[test]
    fn a_plan_stays_whole_if_no_trial_fails_or_the_time_is_over() {
        assert_eq!(
            shrink(Plan::draw(7), 3, |_| Some(Vec::new())),
            Plan::draw(7)
        );
        assert_eq!(shrink(Plan::draw(7), 3, |_| None), Plan::draw(7));
    }
}
