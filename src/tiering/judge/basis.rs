//! Decides which earlier copies a backup may reuse. A backup must not reference an object that a
//! sweep may have deleted (T3).

use ottla_metadata::remote::GENERATION_MARGIN;
use ottla_remote::backup::LogBackup;
use ottla_remote::name::Name;
use serde::{Deserialize, Serialize};

/// Whether the quorum was not recovered between the generations `then` and `now`.
pub(crate) const fn is_same_history(then: u64, now: u64) -> bool {
    then.saturating_add(GENERATION_MARGIN) > now
}

/// The copies that must not build on those of the last backup.
#[derive(Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct Anew {
    /// The time at which a full backup was ordered, or `None` for an incremental backup. The
    /// attempts of one full backup still build on each other.
    pub(crate) all: Option<i64>,
    pub(crate) partitions: Vec<([u8; 16], i32)>,
}

impl Anew {
    pub(crate) fn builds_on(&self, earlier: &LogBackup) -> bool {
        let is_broken = self
            .partitions
            .contains(&(earlier.topic, earlier.partition));
        earlier.copy.manifest.is_some() && self.all.is_none() && !is_broken
    }
}

/// The partial backup that this process has made last.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastPartial {
    pub(crate) name: Name,
    /// The generation in which its objects are known to exist.
    pub(crate) known_in: u64,
}

impl LastPartial {
    /// Updates `known_in` after this broker's own sweep, which began `generation` and kept the
    /// backups up to `newest_kept`. Returns `None` if the objects may have been deleted.
    pub(crate) fn after_sweep(self, generation: u64, newest_kept: Option<i64>) -> Option<Self> {
        let is_next_sweep = self.known_in + 1 == generation;
        let is_kept = newest_kept == Some(self.name.number);
        (is_next_sweep && is_kept).then_some(Self {
            known_in: generation,
            ..self
        })
    }

    /// Whether a backup in `generation` can build on this partial backup, in addition to the newest
    /// complete backup.
    pub(crate) fn is_usable(self, generation: u64, newest_complete: Option<i64>) -> bool {
        self.known_in == generation && Some(self.name.number) > newest_complete
    }
}

#[cfg(test)]
mod tests {
    use ottla_remote::name::{Directory, Kind};

    use super::*;
    use ottla_metadata::remote::{ObjectRef, RemoteLog};

    const OBJECT: ObjectRef = ObjectRef {
        number: 100,
        generation: 5,
        nonce: 1,
        size: 1,
        checksum: 1,
    };

    #[test]
    fn t3_a_recovery_begins_another_history() {
        assert!(is_same_history(5, 4 + GENERATION_MARGIN));
        assert!(!is_same_history(5, 5 + GENERATION_MARGIN));
    }

    #[test]
    fn a_full_backup_and_a_broken_copy_begin_anew() {
        for (manifest, all, broken, expected) in [
            (Some(OBJECT), None, 1, true),
            (Some(OBJECT), None, 0, false),
            (Some(OBJECT), Some(7), 1, false),
            (None, None, 1, false),
        ] {
            let earlier = LogBackup {
                topic: [1; 16],
                partition: 0,
                leader_epoch: 0,
                tier: None,
                copy: RemoteLog {
                    manifest,
                    ..RemoteLog::default()
                },
            };
            let anew = Anew {
                all,
                partitions: vec![([1; 16], broken)],
            };
            assert_eq!(anew.builds_on(&earlier), expected, "{all:?} {broken}");
        }
    }

    #[test]
    fn t3_a_partial_backup_is_a_basis_until_a_sweep_may_have_deleted_it() {
        let partial = LastPartial {
            name: Directory::Backups.name(Kind::Partial, &OBJECT),
            known_in: 5,
        };
        for (generation, newest_complete, expected) in [
            (5, None, true),
            (5, Some(99), true),
            (5, Some(100), false),
            (6, None, false),
        ] {
            let is_usable = partial.is_usable(generation, newest_complete);
            assert_eq!(is_usable, expected, "{generation} {newest_complete:?}");
        }
        for (generation, newest_kept, known_in) in [
            (6, Some(100), Some(6)),
            (7, Some(100), None),
            (6, Some(99), None),
            (6, None, None),
        ] {
            let after = partial.after_sweep(generation, newest_kept);
            assert_eq!(after.map(|it| it.known_in), known_in, "{generation}");
        }
    }
}
