//! Writes the beginning and the end of each problem to the log, so that the log alone tells what
//! went wrong.

use super::{Listing, Problem, Severity};

/// The most problems whose changes are logged. `ottla cluster health` shows the others.
const LOGGED_MAX: usize = 100;

impl Listing {
    /// Logs how this list differs from `logged`, which it then replaces. Notices are left out.
    pub fn log_changes(mut self, logged: &mut Vec<Problem>) {
        self.problems.retain(|it| it.severity != Severity::Notice);
        self.problems.sort_by_key(|it| it.severity);
        logged.retain(|old| {
            let continues = self.problems.iter().any(|it| it.continues(old));
            if !continues {
                tracing::info!(code = %old.code, affects = %old.affects.join(","), "this node no longer reports the problem");
            }
            continues
        });
        for problem in self.problems {
            if let Some(old) = logged.iter_mut().find(|old| problem.continues(old)) {
                *old = problem;
            } else if logged.len() < LOGGED_MAX {
                tracing::warn!(code = %problem.code, cure = problem.cure, "problem: {}", problem.message.replace(char::is_control, " "));
                logged.push(problem);
            }
        }
    }
}
