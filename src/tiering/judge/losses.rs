//! Decides when an object no longer counts as lost, when uploads belong to another history, and
//! when a backup may fill a hole.

use std::collections::BTreeSet;

use ottla_platform::collect::CollectTree as _;
use ottla_remote::catalog::Entry;
use ottla_remote::name::{Directory, Name};
use ottla_remote::sweep::Swept;
use ottla_storage::Offset;
use ottla_storage::batch::{BatchView, Batches};

use super::basis::is_same_history;

/// Whether a sweep has shown that a damaged object is no longer needed. `known` has the nonces of
/// the damaged objects that the sweep looked for.
pub(crate) fn is_unneeded(name: &Name, known: &BTreeSet<u64>, swept: &Swept) -> bool {
    let was_sought = known.contains(&name.nonce) && !swept.skipped.contains_key(&name.directory);
    was_sought && !swept.damaged.contains(&name.nonce)
}

/// The directories in which a sweep has found a loss.
pub(crate) fn with_losses(swept: &Swept) -> BTreeSet<Directory> {
    let skipped = swept.skipped.iter().filter(|(_, error)| error.is_loss());
    let all = skipped.map(|(it, _)| it).chain(swept.missing.keys());
    all.copied().collect_tree()
}

/// The directories that a sweep could not read for a reason other than a loss. They may have
/// losses, and reading them again would fail too.
pub(crate) fn unexamined(swept: &Swept) -> BTreeSet<Directory> {
    let skipped = swept.skipped.iter().filter(|(_, error)| !error.is_loss());
    skipped.map(|(it, _)| *it).collect_tree()
}

/// T4: whether the local log has an acknowledged record at `at` that differs from the uploaded
/// record. The recovered cluster then drops the upload.
///
/// A local record from an earlier epoch than the upload was never committed, unless the node
/// continued from a disk snapshot (`is_overtaken`).
pub(crate) fn contradicts(own: &[u8], uploaded: &[u8], at: Offset, is_overtaken: bool) -> bool {
    let Some((own, uploaded)) = batch_at(own, at).zip(batch_at(uploaded, at)) else {
        return false;
    };
    let was_acknowledged =
        is_overtaken || own.header().leader_epoch() >= uploaded.header().leader_epoch();
    was_acknowledged && own.bytes() != uploaded.bytes()
}

/// The batch that holds an offset. An empty batch is ignored, because it only fills skipped offsets
/// and belongs to no particular history.
fn batch_at(records: &[u8], at: Offset) -> Option<BatchView<'_>> {
    Batches::new(records)
        .map_while(Result::ok)
        .find(|it| it.header().last_offset() >= at)
        .filter(|it| it.header().record_count() > 0)
}

/// Whether a backup may fill holes in this `generation`. A backup from a lost history may not,
/// because it can have different records in the same leader epoch.
pub(crate) const fn may_fill_holes(backup: &Entry, generation: u64) -> bool {
    backup.recorded.is_some()
        || (backup.is_partial && is_same_history(backup.generation, generation))
}

/// The evidence in the local log of compaction since a backup that has records for a hole.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cleaning {
    /// The backup ends inside the hole. The topic may have been compacted until recently, in which
    /// case only the gaps in its log show that.
    Unknown { is_compacted: bool, has_gaps: bool },
    /// The log has no gaps after the hole.
    Untouched,
    /// The log has gaps after the hole. Both sizes cover the records from the hole's end to the
    /// backup's end.
    Gaps {
        backup_bytes: u64,
        /// `None` if the backup has no such records, or the log cannot measure them.
        local_bytes: Option<u64>,
        has_gaps_after_backup: bool,
    },
}

impl Cleaning {
    /// B4: whether the cleaner may have dropped a later tombstone, so that the backup's records
    /// would bring an erased value back.
    pub(crate) fn may_revive(self) -> bool {
        match self {
            Self::Unknown {
                is_compacted,
                has_gaps,
            } => is_compacted || has_gaps,
            Self::Untouched => false,
            // Equal sizes mean that the backup has the same gaps, which are harmless.
            Self::Gaps {
                backup_bytes,
                local_bytes,
                has_gaps_after_backup,
            } => local_bytes != Some(backup_bytes) || has_gaps_after_backup,
        }
    }
}

#[cfg(test)]
mod tests {
    use ottla_remote::Error;
    use ottla_remote::name::Kind;
    use ottla_storage::batch::{BatchBuilder, NewRecord};

    use super::*;
    use ottla_metadata::remote::{BackupRef, GENERATION_MARGIN, ObjectRef};

    const OBJECT: ObjectRef = ObjectRef {
        number: 100,
        generation: 5,
        nonce: 1,
        size: 1,
        checksum: 1,
    };

    fn batch(epoch: u16, count: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new().leader_epoch(epoch.into());
        for _ in 0..count {
            builder.append(&NewRecord::default()).unwrap();
        }
        builder.build().unwrap()
    }

    #[test]
    fn an_object_stays_damaged_until_a_sweep_has_looked_for_it_in_vain() {
        let name = Directory::Backups.name(Kind::Backup, &OBJECT);
        let nonces = |has_it: bool| BTreeSet::from_iter(has_it.then_some(name.nonce));
        for (was_known, is_needed, is_skipped, expected) in [
            (true, false, false, true),
            (false, false, false, false),
            (true, true, false, false),
            (true, false, true, false),
        ] {
            let mut swept = Swept {
                damaged: nonces(is_needed),
                ..Swept::default()
            };
            if is_skipped {
                swept.skipped.insert(name.directory, Error::Outdated);
            }
            let found = is_unneeded(&name, &nonces(was_known), &swept);
            assert_eq!(found, expected, "{was_known} {swept:?}");
        }
    }

    /// A directory that a sweep could not read must not be read again for the findings, because
    /// that would fail the whole sweep.
    #[test]
    fn a_skipped_directory_has_losses_only_if_the_store_has_said_so() {
        let directory = Directory::Backups;
        for (missing, skipped, has_losses, is_unexamined) in [
            (None, None, false, false),
            (Some(1), None, true, false),
            (None, Some(Error::Missing(String::new())), true, false),
            (None, Some(Error::Damaged(String::new())), true, false),
            (None, Some(Error::Store(String::new())), false, true),
            (None, Some(Error::Newer(String::new())), false, true),
        ] {
            let mut swept = Swept::default();
            swept.missing.extend(missing.map(|it| (directory, it)));
            swept.skipped.extend(skipped.map(|it| (directory, it)));
            assert_eq!(
                with_losses(&swept).contains(&directory),
                has_losses,
                "{swept:?}"
            );
            assert_eq!(
                unexamined(&swept).contains(&directory),
                is_unexamined,
                "{swept:?}"
            );
        }
    }

    #[test]
    fn t4_only_another_acknowledged_record_contradicts_an_upload() {
        let uploaded = batch(3, 1);
        for (own, at, is_overtaken, expected) in [
            (batch(3, 1), 0_u32, true, false),
            (batch(3, 2), 0, false, true),
            (batch(4, 2), 0, false, true),
            (batch(2, 2), 0, false, false),
            (batch(2, 2), 0, true, true),
            (batch(3, 2), 1, false, false),
            (Vec::new(), 0, true, false),
        ] {
            let found = contradicts(&own, &uploaded, at.into(), is_overtaken);
            assert_eq!(found, expected, "{own:?} {at} {is_overtaken}");
        }
    }

    /// T4: the empty batch that `--skip-lost` writes differs from the uploaded batch. That must not
    /// make a recovery drop the later uploads.
    #[test]
    fn skipped_records_are_no_evidence_of_another_history() {
        let mut filler = batch(3, 1);
        // These bytes hold the number of records.
        filler[57..61].fill(0);
        assert!(BatchView::parse(&filler).is_ok());
        assert!(!contradicts(&filler, &batch(3, 1), Offset::ZERO, true));
    }

    #[test]
    fn a_backup_of_a_lost_history_lends_nothing() {
        let recorded = Some(BackupRef {
            object: OBJECT,
            bytes: 1,
            lacks_secrets: false,
        });
        for (recorded, is_partial, generation, expected) in [
            (recorded, false, GENERATION_MARGIN, true),
            (None, false, 0, false),
            (None, true, GENERATION_MARGIN - 1, true),
            (None, true, GENERATION_MARGIN, false),
        ] {
            let mut backup = Entry::default();
            backup.recorded = recorded;
            backup.is_partial = is_partial;
            assert_eq!(may_fill_holes(&backup, generation), expected, "{backup:?}");
        }
    }

    #[test]
    fn b4_a_backup_fills_a_hole_only_if_no_later_tombstone_can_be_gone() {
        let unknown = |is_compacted, has_gaps| Cleaning::Unknown {
            is_compacted,
            has_gaps,
        };
        let gaps = |local_bytes, has_gaps_after_backup| Cleaning::Gaps {
            backup_bytes: 100,
            local_bytes,
            has_gaps_after_backup,
        };
        for (cleaning, may_revive) in [
            (unknown(false, false), false),
            (unknown(true, false), true),
            (unknown(false, true), true),
            (Cleaning::Untouched, false),
            (gaps(Some(100), false), false),
            (gaps(Some(99), false), true),
            (gaps(None, false), true),
            (gaps(Some(100), true), true),
        ] {
            assert_eq!(cleaning.may_revive(), may_revive, "{cleaning:?}");
        }
    }
}
