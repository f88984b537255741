//! Protects `meta.properties` with a checksum and a second copy.
//!
//! The checksum is a comment on the last line. An earlier release ignores that comment and drops it
//! when rewriting the file. Operators may also edit the file. A file without a valid checksum is
//! therefore trusted, unless its changes look like disk corruption.

use std::io;
use std::path::Path;

use super::{FILE, MetaProperties, MetaPropertiesError};
use crate::fs::{Fs, read_all, replace};

/// The file name of the backup copy of `meta.properties`.
const BACKUP_FILE: &str = "meta.properties.copy";
const FILE_BYTES_MAX: u64 = 64 << 10;
/// The file name under which a damaged `meta.properties` is saved before it is restored.
const SAVED_DAMAGED_FILE_NAME: &str = "meta.properties.aside";
/// The length of the line `#crc32=01234567`, with its newline.
const CHECKSUM_LINE_SIZE: usize = 16;
/// If `meta.properties` differs from its backup in at most this many bits, the difference is taken
/// for disk corruption rather than a manual edit. For comparison, replacing a UUID changes about 60
/// bits. An edit of `version` or `node.id` may change only a few bits, so a separate check detects
/// such an edit.
const CORRUPTION_DIFFERING_BITS_MAX: u32 = 8;
/// Only files up to this size are searched for a flipped bit, because the search takes quadratic
/// time.
const BIT_FLIP_SEARCH_BYTES_MAX: usize = 1 << 10;

/// The contents of a directory's `meta.properties` and of its copy.
#[derive(Debug)]
pub(crate) struct MetaPropertiesAndBackup {
    pub(crate) file: Option<Vec<u8>>,
    copy: Option<Vec<u8>>,
}

impl MetaPropertiesAndBackup {
    pub(crate) fn read(fs: &dyn Fs, dir: &Path) -> io::Result<Self> {
        let read = |name| match read_all(fs, &dir.join(name), FILE_BYTES_MAX) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            bytes => bytes.map(Some),
        };
        Ok(Self {
            file: read(FILE)?,
            copy: read(BACKUP_FILE)?,
        })
    }

    /// Recovers the contents of a damaged or missing `meta.properties`. Returns `None` if the file
    /// needs no repair or cannot be recovered.
    pub(crate) fn recover_contents_if_damaged(&self) -> Option<Vec<u8>> {
        let copy = self.copy.as_ref().filter(|copy| has_valid_checksum(copy));
        match (&self.file, copy) {
            (Some(file), _) if has_valid_checksum(file) => None,
            (Some(file), Some(copy)) => {
                looks_corrupted_not_edited(file, copy).then(|| copy.clone())
            }
            (Some(file), None) => repair_flipped_bit(file),
            (None, copy) => copy.cloned(),
        }
    }

    /// Returns the name of the file that needs restoring because it is damaged or missing:
    /// `meta.properties` or its backup copy. Returns `None` if no file needs restoring, or if
    /// restoring is not possible.
    pub(crate) fn damaged_file_name(&self) -> Option<&'static str> {
        if self.recover_contents_if_damaged().is_some() {
            return Some(FILE);
        }
        let has = |bytes: &Option<Vec<u8>>| bytes.as_deref().is_some_and(has_valid_checksum);
        (has(&self.file) && !has(&self.copy)).then_some(BACKUP_FILE)
    }

    /// Writes `properties` with a checksum to `meta.properties` and its copy, unless both are
    /// already up to date.
    pub(crate) fn write_if_outdated(
        &self,
        fs: &dyn Fs,
        dir: &Path,
        properties: &MetaProperties,
    ) -> io::Result<()> {
        let wanted = Some(with_checksum(properties.encode().as_bytes()));
        if self.file == wanted && self.copy == wanted {
            return Ok(());
        }
        if let Some(damaged) = self
            .file
            .as_ref()
            .filter(|_| self.recover_contents_if_damaged().is_some())
        {
            replace(fs, &dir.join(SAVED_DAMAGED_FILE_NAME), damaged)?;
        }
        write(fs, dir, properties)
    }
}

/// Writes `meta.properties` and its copy durably. The copy is written first, so that a crash cannot
/// leave it older than the main file.
pub(crate) fn write(fs: &dyn Fs, dir: &Path, properties: &MetaProperties) -> io::Result<()> {
    let bytes = with_checksum(properties.encode().as_bytes());
    replace(fs, &dir.join(BACKUP_FILE), &bytes)?;
    replace(fs, &dir.join(FILE), &bytes)
}

fn with_checksum(text: &[u8]) -> Vec<u8> {
    let line = format!("#crc32={:08x}\n", crc32fast::hash(text));
    [text, line.as_bytes()].concat()
}

fn has_valid_checksum(bytes: &[u8]) -> bool {
    let text = bytes.get(..bytes.len().saturating_sub(CHECKSUM_LINE_SIZE));
    text.is_some_and(|text| with_checksum(text) == bytes)
}

/// Whether `file` looks like a truncated, overwritten or bit-flipped version of `copy`, rather than
/// a deliberately edited version.
fn looks_corrupted_not_edited(file: &[u8], copy: &[u8]) -> bool {
    let is_unreadable = !matches!(
        MetaProperties::decode(file),
        Ok(_) | Err(MetaPropertiesError::Version { .. })
    );
    if is_unreadable || copy.starts_with(file) || file.contains(&0) {
        return true;
    }
    let flipped: u32 = file
        .iter()
        .zip(copy)
        .map(|(a, b)| (a ^ b).count_ones())
        .sum();
    let is_edit = flipped > 1 && differs_only_in_version_or_node_id(file, copy);
    file.len() == copy.len() && flipped <= CORRUPTION_DIFFERING_BITS_MAX && !is_edit
}

/// Whether the files differ only in the numeric values of `version` and `node.id`.
fn differs_only_in_version_or_node_id(file: &[u8], copy: &[u8]) -> bool {
    let is_newline = |byte: &u8| *byte == b'\n';
    let mut lines = file.split(is_newline).zip(copy.split(is_newline));
    lines.all(|(line, intact)| {
        let is_number_of = |key: &[u8]| {
            let value = line.strip_prefix(key);
            value.is_some_and(|value| value.iter().all(u8::is_ascii_digit))
        };
        line == intact || is_number_of(b"version=") || is_number_of(b"node.id=")
    })
}

/// Returns the repaired contents if flipping a single bit of `file` makes its checksum valid.
fn repair_flipped_bit(file: &[u8]) -> Option<Vec<u8>> {
    if file.len() > BIT_FLIP_SEARCH_BYTES_MAX {
        return None;
    }
    (0..file.len() * 8).find_map(|bit| {
        let mut bytes = file.to_vec();
        *bytes.get_mut(bit / 8)? ^= 1 << (bit % 8);
        has_valid_checksum(&bytes).then_some(bytes)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const PROPERTIES_TEXT: &str = "#\nversion=1\ncluster.id=vPeOCWypqUOSepEvx0cbog\nnode.id=1\n\
        directory.id=6vqwWuVFTgiWvyWXgV8mYg\nottla.quorum.log=begun\n";

    fn intact_file() -> Vec<u8> {
        with_checksum(PROPERTIES_TEXT.as_bytes())
    }

    fn recover_contents_if_damaged(
        file: Option<Vec<u8>>,
        copy: Option<Vec<u8>>,
    ) -> Option<Vec<u8>> {
        MetaPropertiesAndBackup { file, copy }.recover_contents_if_damaged()
    }

    #[test]
    fn the_checksum_is_a_comment_that_earlier_releases_skip() {
        let line = format!(
            "#crc32={:08x}\n",
            crc32fast::hash(PROPERTIES_TEXT.as_bytes())
        );
        assert_eq!(intact_file(), [PROPERTIES_TEXT, &line].concat().as_bytes());
        assert_eq!(
            MetaProperties::decode(&intact_file()).unwrap().encode(),
            PROPERTIES_TEXT
        );
        assert_eq!(recover_contents_if_damaged(Some(intact_file()), None), None);
    }

    #[test]
    fn a_flipped_bit_is_repaired_with_or_without_the_copy() {
        for bit in 0..intact_file().len() * 8 {
            let mut file = intact_file();
            file[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(
                recover_contents_if_damaged(Some(file.clone()), Some(intact_file())),
                Some(intact_file())
            );
            if bit % 13 == 0 {
                assert_eq!(
                    recover_contents_if_damaged(Some(file.clone()), None),
                    Some(intact_file())
                );
            }
            assert_eq!(
                recover_contents_if_damaged(Some(intact_file()), Some(file)),
                None
            );
        }
    }

    #[test]
    fn a_truncated_zeroed_or_missing_file_is_restored() {
        assert_eq!(
            recover_contents_if_damaged(None, Some(intact_file())),
            Some(intact_file())
        );
        for size in 0..intact_file().len() {
            let mut file = intact_file()[..size].to_vec();
            assert_eq!(
                recover_contents_if_damaged(Some(file.clone()), Some(intact_file())),
                Some(intact_file())
            );
            file.resize(intact_file().len(), 0);
            assert_eq!(
                recover_contents_if_damaged(Some(file), Some(intact_file())),
                Some(intact_file())
            );
        }
    }

    #[test]
    fn damage_is_attributed_to_the_main_file_or_to_its_copy() {
        let name = |file, copy| MetaPropertiesAndBackup { file, copy }.damaged_file_name();
        assert_eq!(name(Some(intact_file()), Some(intact_file())), None);
        assert_eq!(name(None, Some(intact_file())), Some(FILE));
        assert_eq!(
            name(Some(intact_file()), Some(Vec::new())),
            Some(BACKUP_FILE)
        );
        assert_eq!(
            name(Some(PROPERTIES_TEXT.into()), None),
            None,
            "an earlier release"
        );
    }

    #[test]
    fn a_rewrite_by_an_operator_or_an_earlier_release_is_not_treated_as_damage() {
        let text = String::from_utf8(intact_file()).unwrap();
        for edited in [
            text.replace("node.id=1", "node.id=2"),
            text.replace("version=1", "version=2"),
            text.replace("vPeOCWypqUOSepEvx0cbog", "GIvSF7clNVofN8WRNCN2tg"),
            PROPERTIES_TEXT.replace("node.id=1", "node.id=3"),
            format!("{PROPERTIES_TEXT}later=key\n"),
        ] {
            assert_eq!(
                recover_contents_if_damaged(Some(edited.into_bytes()), Some(intact_file())),
                None
            );
        }
    }
}
