//! Decides what an operator's verification reports. Pure.
//!
//! Sweeps continue during a verification, so an unreadable object may merely have expired. A dry
//! run after the verification distinguishes the two cases.

use ottla_telemetry::listing::listed;

/// Something that the verification could not read.
pub(super) struct Failure {
    pub(super) message: String,
    /// Whether the dry run has found the same backup unreadable, or a loss in the same directory.
    pub(super) is_confirmed: bool,
}

#[derive(Default)]
pub(super) struct Facts {
    /// The id of the single backup that was verified, or `None` if everything was verified.
    pub(super) only: Option<i64>,
    /// Whether a sweep has begun since the verification started.
    pub(super) was_swept: bool,
    pub(super) unreadable_backups: Vec<Failure>,
    pub(super) lost_objects: Vec<Failure>,
    /// The problems that the dry run has found in the whole store.
    pub(super) store_problems: Vec<String>,
    /// The backups that the dry run has found damaged.
    pub(super) damaged_backups: Vec<i64>,
}

impl Facts {
    /// Returns the problems to report. If there are none, everything that was verified is intact.
    pub(super) fn conclude(self) -> Vec<String> {
        // The operator has asked about this backup, so it does not matter why it is incomplete.
        let is_single = self.only.is_some();
        let may_have_expired = self.was_swept && !is_single;
        let backups = self.unreadable_backups.into_iter();
        let backups = backups.filter(|it| it.is_confirmed || is_single);
        let objects = self.lost_objects.into_iter();
        let objects = objects.filter(|it| it.is_confirmed || !may_have_expired);
        let mut problems: Vec<_> = backups.chain(objects).map(|it| it.message).collect();
        if problems.is_empty() && !is_single {
            problems = self.store_problems;
        }
        let mut damaged = self.damaged_backups;
        damaged.retain(|id| self.only.is_none_or(|only| only == *id));
        if !damaged.is_empty() {
            problems.push(format!(
                "these backups are damaged, as `ottla backup list` shows: {}",
                listed(damaged)
            ));
        }
        problems
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failed_read_counts_unless_a_sweep_explains_it() {
        // The single backup, whether a sweep has run, whether the dry run confirms the loss, and
        // what is reported.
        for (only, was_swept, is_confirmed, expected) in [
            (None, false, true, vec!["backup", "object"]),
            (None, false, false, vec!["object"]),
            (None, true, true, vec!["backup", "object"]),
            (None, true, false, vec![]),
            (Some(1), true, false, vec!["backup", "object"]),
        ] {
            let failure = |message: &str| Failure {
                message: message.to_owned(),
                is_confirmed,
            };
            let facts = Facts {
                only,
                was_swept,
                unreadable_backups: vec![failure("backup")],
                lost_objects: vec![failure("object")],
                ..Facts::default()
            };
            assert_eq!(
                facts.conclude(),
                expected,
                "{only:?} {was_swept} {is_confirmed}"
            );
        }
    }

    #[test]
    fn the_dry_run_counts_for_what_was_verified() {
        let damaged =
            |ids| format!("these backups are damaged, as `ottla backup list` shows: {ids}");
        for (only, expected) in [
            (None, vec!["store".to_owned(), damaged("1, 2")]),
            (Some(2), vec![damaged("2")]),
            (Some(3), vec![]),
        ] {
            let facts = Facts {
                only,
                store_problems: vec!["store".to_owned()],
                damaged_backups: vec![1, 2],
                ..Facts::default()
            };
            assert_eq!(facts.conclude(), expected, "{only:?}");
        }
    }
}
