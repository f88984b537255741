//! Decides how much a sweep may delete. Only an operator's order goes beyond what all brokers agree
//! on (decision 0046).

use std::collections::BTreeMap;

use ottla_remote::Error;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Periodic,
    Ordered { ends_hold: bool },
    DryRun,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// B3: the sweep does not run, because the brokers do not agree on the time or the retention.
    Wait,
    /// The sweep only reports what it would delete.
    Count,
    /// The fields are those of `RemoteChange::BeginSweep`.
    Delete { is_thorough: bool, ends_hold: bool },
}

impl Kind {
    /// An operator's sweep runs even if the brokers disagree (`has_doubt`), because a full store
    /// needs a way to free space. No backup expires in such a sweep.
    pub(crate) const fn judge(self, has_doubt: bool) -> Verdict {
        match self {
            Self::DryRun => Verdict::Count,
            Self::Periodic if has_doubt => Verdict::Wait,
            Self::Periodic => Verdict::Delete {
                is_thorough: false,
                ends_hold: false,
            },
            Self::Ordered { ends_hold } => Verdict::Delete {
                is_thorough: true,
                ends_hold,
            },
        }
    }

    /// The `unreadable` backups that the sweep removes from the metadata. A damaged backup stays
    /// until the operator deletes its object.
    pub(crate) fn gives_up(self, unreadable: &BTreeMap<i64, Error>) -> Vec<i64> {
        if !matches!(self, Self::Ordered { .. }) {
            return Vec::new();
        }
        let gone = unreadable
            .iter()
            .filter(|(_, error)| matches!(error, Error::Missing(_)));
        gone.map(|(id, _)| *id).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn b3_only_an_operator_sweeps_in_spite_of_a_doubt() {
        let ordered = |ends_hold| Kind::Ordered { ends_hold };
        let delete = |is_thorough, ends_hold| Verdict::Delete {
            is_thorough,
            ends_hold,
        };
        for (kind, has_doubt, verdict) in [
            (Kind::Periodic, false, delete(false, false)),
            (Kind::Periodic, true, Verdict::Wait),
            (ordered(false), true, delete(true, false)),
            (ordered(true), false, delete(true, true)),
            (Kind::DryRun, false, Verdict::Count),
            (Kind::DryRun, true, Verdict::Count),
        ] {
            assert_eq!(kind.judge(has_doubt), verdict, "{kind:?} {has_doubt}");
        }
    }

    #[test]
    fn only_an_operator_gives_up_a_backup_and_only_one_whose_object_is_gone() {
        let unreadable = BTreeMap::from([
            (1, Error::Damaged(String::new())),
            (2, Error::Missing(String::new())),
        ]);
        let ordered = Kind::Ordered { ends_hold: false };
        assert_eq!(ordered.gives_up(&unreadable), [2]);
        assert!(Kind::Periodic.gives_up(&unreadable).is_empty());
        assert!(Kind::DryRun.gives_up(&unreadable).is_empty());
    }
}
