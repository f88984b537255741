//! Decides which denials are logged. Pure.
//!
//! - Clients retry, so the same denial is logged once a minute.
//! - The table is bounded, and each principal has a share of it. One client cannot crowd the
//!   denials of others out of the log.
//! - The log says when denials are left out.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_storage::time::MonoMillis;

use super::Denial;

/// Different denials that are remembered. As many again are kept for the first denial of further
/// principals.
const DENIALS_MAX: usize = 2_000;
/// Different denials of one principal that are logged in a minute.
const SHARE_MAX: usize = 100;
const LOG_INTERVAL: Duration = Duration::from_mins(1);

/// What the log should say about a denial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum LogAction {
    Nothing,
    Denial,
    /// That denials are being left out.
    Omission,
}

#[derive(Debug, Default)]
struct Share {
    count: usize,
    /// When the log last said that denials are left out.
    omission: Option<MonoMillis>,
}

#[derive(Debug, Default)]
pub(super) struct Denials {
    logged: BTreeMap<Denial, MonoMillis>,
    shares: BTreeMap<String, Share>,
    /// Stands for all principals that have found no room.
    others: Share,
    has_overflowed: bool,
    last_sweep: Option<MonoMillis>,
}

impl Denials {
    /// Before the ACLs are enforced, no denial is forgotten and there are no shares, because the
    /// upgrade's dry run lists them all.
    pub(super) fn note(
        &mut self,
        denial: &Denial,
        now: MonoMillis,
        is_enforced: bool,
    ) -> LogAction {
        let is_recent = |then: MonoMillis| now.since(then) < LOG_INTERVAL;
        if let Some(logged) = self.logged.get_mut(denial) {
            if !is_enforced || is_recent(*logged) {
                return LogAction::Nothing;
            }
            *logged = now;
            return LogAction::Denial;
        }
        if is_enforced
            && !self.has_room(denial, is_enforced)
            && !self.last_sweep.is_some_and(is_recent)
        {
            self.last_sweep = Some(now);
            self.sweep(is_recent);
        }
        if self.has_room(denial, is_enforced) {
            self.logged.insert(denial.clone(), now);
            self.shares
                .entry(denial.principal.clone())
                .or_default()
                .count += 1;
            return LogAction::Denial;
        }
        self.has_overflowed = true;
        let share = self
            .shares
            .get_mut(&denial.principal)
            .unwrap_or(&mut self.others);
        if share.omission.is_some_and(is_recent) {
            return LogAction::Nothing;
        }
        share.omission = Some(now);
        LogAction::Omission
    }

    fn has_room(&self, denial: &Denial, is_enforced: bool) -> bool {
        match self.shares.get(&denial.principal) {
            Some(share) => {
                self.logged.len() < DENIALS_MAX && (share.count < SHARE_MAX || !is_enforced)
            }
            None => self.logged.len() < 2 * DENIALS_MAX,
        }
    }

    fn sweep(&mut self, is_recent: impl Fn(MonoMillis) -> bool) {
        for (denial, _) in self.logged.extract_if(.., |_, logged| !is_recent(*logged)) {
            if let Some(share) = self.shares.get_mut(&denial.principal) {
                share.count -= 1;
            }
        }
        self.shares.retain(|_, share| share.count > 0);
    }

    pub(super) const fn has_overflowed(&self) -> bool {
        self.has_overflowed
    }

    pub(super) fn remembered(&self) -> impl Iterator<Item = &Denial> {
        self.logged.keys()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn note(denials: &mut Denials, user: usize, topic: usize, seconds: u64) -> LogAction {
        let denial = Denial {
            principal: format!("User:{user}"),
            address: [127, 0, 0, 1].into(),
            operation: "Write".to_owned(),
            resource: format!("Topic:{topic}"),
        };
        denials.note(&denial, MonoMillis::from_millis(seconds * 1000), true)
    }

    /// One request with 2 000 forbidden names filled the table, and later denials of other users
    /// left no trace.
    #[test]
    fn one_principal_cannot_crowd_out_another() {
        let mut denials = Denials::default();
        let flood: Vec<_> = (0..5_000)
            .map(|topic| note(&mut denials, 0, topic, 0))
            .collect();
        let count = |due| flood.iter().filter(|one| **one == due).count();
        assert_eq!(
            (count(LogAction::Denial), count(LogAction::Omission)),
            (SHARE_MAX, 1)
        );
        assert_eq!(note(&mut denials, 1, 0, 1), LogAction::Denial);
        assert_eq!(note(&mut denials, 1, 0, 2), LogAction::Nothing);
        assert_eq!(note(&mut denials, 1, 0, 61), LogAction::Denial);
        assert_eq!(note(&mut denials, 0, 4_999, 61), LogAction::Denial);
    }

    #[test]
    fn many_principals_fill_a_bounded_table_and_the_log_says_so() {
        let mut denials = Denials::default();
        let flood: Vec<_> = (0..10_000)
            .map(|user| note(&mut denials, user, 0, 0))
            .collect();
        assert_eq!(denials.remembered().count(), 2 * DENIALS_MAX);
        assert_eq!(flood[2 * DENIALS_MAX], LogAction::Omission);
        assert_eq!(note(&mut denials, 10_000, 0, 60), LogAction::Denial);
        assert_eq!(denials.shares.len(), 1);
    }
}
