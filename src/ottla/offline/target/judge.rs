//! Decides whether an import or a restore may write to a directory, and what it may delete there.
//! Pure.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use ottla_quorum::IMPORTED_METADATA_FILE;
use ottla_storage::{clean_shutdown, journal};

use crate::offline::import::judge::{LOCK, log_name};

/// The names that a directory may hold and still count as empty. `rm DIR/*` leaves a node's hidden
/// files behind. The last name is left by a crash during the first write.
const HARMLESS: [&str; 6] = [
    "lost+found",
    ".DS_Store",
    LOCK,
    ".ballast",
    clean_shutdown::FILE,
    "meta.properties.copy.tmp",
];

/// What a directory's `meta.properties` says.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Mark {
    /// The file is missing or cannot be read.
    Absent,
    /// An import or a restore has begun here, and no node has run here since.
    Unfinished,
    Finished,
}

/// Why a directory stays as it is. The text follows the directory's name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Objection {
    #[error(
        "is not empty: it holds a finished import or restore, or a node's data, perhaps with \
         records that exist nowhere else. Start the node on it, or give --data a new directory"
    )]
    HoldsNode,
    #[error("is not empty, and this command never replaces data: give --data a new directory")]
    HoldsFiles,
}

/// Judges a directory that holds these `names`.
pub(super) fn may_write(mark: Mark, names: &[&str]) -> Result<(), Objection> {
    let is_empty = names.iter().all(|name| HARMLESS.contains(name));
    match mark {
        Mark::Finished => Err(Objection::HoldsNode),
        Mark::Absent if !is_empty => Err(Objection::HoldsFiles),
        Mark::Absent | Mark::Unfinished => Ok(()),
    }
}

/// The directory among `taken` that contains `path` or lies in it. No path may have symbolic links.
pub(super) fn overlap<'a>(path: &Path, taken: &'a [PathBuf]) -> Option<&'a PathBuf> {
    taken
        .iter()
        .find(|it| it.starts_with(path) || path.starts_with(it))
}

/// Whether an import writes this name, and it is not the mark.
pub(super) fn is_content(name: &str) -> bool {
    log_name(name).is_some()
        || name.starts_with(journal::FILE_NAME)
        || name.starts_with(IMPORTED_METADATA_FILE)
}

/// What an earlier attempt has left in one directory.
pub(super) struct Leftovers<'a> {
    /// Whether that attempt had the same inputs as this one.
    pub(super) is_same_incarnation: bool,
    /// The directory's position among the data directories.
    pub(super) position: usize,
    /// The logs that this attempt can continue, each with the position of its directory.
    pub(super) resumable: &'a BTreeSet<(usize, String)>,
}

impl Leftovers<'_> {
    pub(super) fn is_removed(&self, name: &str) -> bool {
        let is_wanted = self.resumable.contains(&(self.position, name.to_owned()));
        let stays = is_wanted && self.is_same_incarnation;
        // An earlier node's marker must not vouch for the new logs.
        name == clean_shutdown::FILE || (is_content(name) && !stays)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_empty_or_unfinished_directory_is_written_to() {
        let cases: [(_, &[&str], _); 7] = [
            (Mark::Absent, &[], Ok(())),
            (Mark::Absent, &HARMLESS, Ok(())),
            (Mark::Absent, &[LOCK, "t-0"], Err(Objection::HoldsFiles)),
            (
                Mark::Absent,
                &["meta.properties"],
                Err(Objection::HoldsFiles),
            ),
            (Mark::Unfinished, &["meta.properties", "t-0"], Ok(())),
            (
                Mark::Finished,
                &["meta.properties"],
                Err(Objection::HoldsNode),
            ),
            (Mark::Finished, &[], Err(Objection::HoldsNode)),
        ];
        for (mark, names, verdict) in cases {
            assert_eq!(may_write(mark, names), verdict, "{mark:?} {names:?}");
        }
    }

    #[test]
    fn a_target_lies_neither_in_nor_around_a_source() {
        let taken = [PathBuf::from("/a/kafka")];
        for (path, overlaps) in [
            ("/a/kafka", true),
            ("/a/kafka/new", true),
            ("/a", true),
            ("/a/kafka-new", false),
        ] {
            let found = overlap(Path::new(path), &taken);
            assert_eq!(found.is_some(), overlaps, "{path}");
        }
    }

    #[test]
    fn an_attempt_keeps_foreign_files_and_only_the_logs_of_an_equal_attempt() {
        let resumable = BTreeSet::from([(0, "t-0".to_owned()), (1, "t-1".to_owned())]);
        for (name, is_same_incarnation, is_removed) in [
            ("t-0", true, false),
            ("t-0", false, true),
            ("t-1", true, true),
            (journal::FILE_NAME, true, true),
            (IMPORTED_METADATA_FILE, true, true),
            ("meta.properties", false, false),
            (clean_shutdown::FILE, true, true),
            ("notes.txt", false, false),
        ] {
            let leftovers = Leftovers {
                is_same_incarnation,
                position: 0,
                resumable: &resumable,
            };
            assert_eq!(leftovers.is_removed(name), is_removed, "{name}");
        }
    }
}
