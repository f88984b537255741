//! The format of the `checksums` file. Pure: it uses no I/O and no clock.
//!
//! The file starts with a table of file names and their CRCs. One checksum protects the whole
//! table. Later changes may follow as appended lines, and each appended line has its own checksum.

use std::collections::BTreeMap;
use std::fmt::Write as _;

const VERSION_LINE: &str = "1\n";
/// To remove an entry from the `checksums` file, a line is appended that has this mark in place of
/// the entry's CRC.
const REMOVAL_MARK: &str = "-";

pub(super) type CrcsByFileName = BTreeMap<String, u32>;

#[derive(Debug, Default)]
pub(super) struct DecodedChecksumsFile {
    pub(super) entries: CrcsByFileName,
    pub(super) extent: ValidPrefixSize,
}

/// The size of a `checksums` file up to the end of its last valid line.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ValidPrefixSize {
    pub(super) bytes: u64,
    /// The number of lines that set or remove an entry.
    pub(super) lines: usize,
    /// Whether any bytes, even invalid ones, have been appended after the file's initial table of
    /// entries.
    pub(super) has_additions: bool,
}

/// A change to the recorded checksum of the file `name`. If `crc` is `None`, the change removes the
/// file's entry.
#[derive(Clone, Debug)]
pub(super) struct EntryChange {
    pub(super) name: String,
    pub(super) crc: Option<u32>,
}

impl EntryChange {
    pub(super) fn removal(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            crc: None,
        }
    }

    pub(super) fn would_alter(&self, entries: &CrcsByFileName) -> bool {
        entries.get(&self.name).copied() != self.crc
    }

    pub(super) fn apply(&self, entries: &mut CrcsByFileName) {
        match self.crc {
            Some(crc) => entries.insert(self.name.clone(), crc),
            None => entries.remove(&self.name),
        };
    }
}

pub(super) fn encode_table(entries: &CrcsByFileName) -> String {
    let mut text = String::from(VERSION_LINE);
    for (name, crc) in entries {
        let _ = writeln!(text, "{crc:08x} {name}");
    }
    let own = crc32fast::hash(text.as_bytes());
    let _ = writeln!(text, "{own:08x}");
    text
}

pub(super) fn encode_appended_lines(changes: &[EntryChange]) -> String {
    let mut text = String::new();
    for EntryChange { name, crc } in changes {
        let line = match crc {
            Some(crc) => format!("{crc:08x} {name}"),
            None => format!("{REMOVAL_MARK} {name}"),
        };
        let _ = writeln!(text, "{line} {:08x}", crc32fast::hash(line.as_bytes()));
    }
    text
}

/// Decodes a `checksums` file, or returns `None` if it is damaged. Invalid appended lines at the
/// very end of the file are ignored, because a crash may have interrupted the last append.
pub(super) fn decode(bytes: &[u8]) -> Option<DecodedChecksumsFile> {
    let (mut entries, mut size) = decode_table(bytes)?;
    let rest = bytes.get(size..)?;
    let mut lines = entries.len();
    let mut additions = lines_with_newlines(rest);
    for line in additions.by_ref() {
        let Some(change) = decode_appended_line(line) else {
            break;
        };
        change.apply(&mut entries);
        size += line.len();
        lines += 1;
    }
    if additions.any(|line| decode_appended_line(line).is_some()) {
        return None;
    }
    let extent = ValidPrefixSize {
        bytes: size as u64,
        lines,
        has_additions: !rest.is_empty(),
    };
    Some(DecodedChecksumsFile { entries, extent })
}

/// Decodes the table at the start of a `checksums` file. Returns the entries and the table's size
/// in bytes, or `None` for a damaged table.
fn decode_table(bytes: &[u8]) -> Option<(CrcsByFileName, usize)> {
    let mut entries = CrcsByFileName::new();
    let mut size = VERSION_LINE.len();
    for line in lines_with_newlines(bytes.strip_prefix(VERSION_LINE.as_bytes())?) {
        let text = text_of_complete_line(line)?;
        let Some((crc, name)) = text.split_once(' ') else {
            let is_intact = parse_hex(text)? == crc32fast::hash(bytes.get(..size)?);
            return is_intact.then_some((entries, size + line.len()));
        };
        entries.insert(name.to_owned(), parse_hex(crc)?);
        size += line.len();
    }
    None
}

fn decode_appended_line(line: &[u8]) -> Option<EntryChange> {
    let (body, own) = text_of_complete_line(line)?.rsplit_once(' ')?;
    if parse_hex(own)? != crc32fast::hash(body.as_bytes()) {
        return None;
    }
    match body.split_once(' ')? {
        (REMOVAL_MARK, name) => Some(EntryChange::removal(name)),
        (crc, name) => Some(EntryChange {
            name: name.to_owned(),
            crc: Some(parse_hex(crc)?),
        }),
    }
}

fn lines_with_newlines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split_inclusive(|byte| *byte == b'\n')
}

fn text_of_complete_line(line: &[u8]) -> Option<&str> {
    std::str::from_utf8(line).ok()?.strip_suffix('\n')
}

fn parse_hex(text: &str) -> Option<u32> {
    u32::from_str_radix(text, 16).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const SAMPLE_ENCODED_TABLE: &str = "1\n00000001 a\n3518b067\n";
    const SAMPLE_APPENDED_LINES: &str = "00000002 b cc418e11\n- a 60e579cd\n";

    fn decode_and_join_file_names(bytes: &[u8]) -> Option<String> {
        Some(decode(bytes)?.entries.into_keys().collect())
    }

    #[test]
    fn the_encoding_is_stable() {
        assert_eq!(
            encode_table(&[("a".to_owned(), 1)].into()),
            SAMPLE_ENCODED_TABLE
        );
        let added = EntryChange {
            name: "b".to_owned(),
            crc: Some(2),
        };
        assert_eq!(
            encode_appended_lines(&[added, EntryChange::removal("a")]),
            SAMPLE_APPENDED_LINES
        );
    }

    #[test]
    fn an_interrupted_append_loses_only_its_own_lines() {
        let file = [SAMPLE_ENCODED_TABLE, SAMPLE_APPENDED_LINES]
            .concat()
            .into_bytes();
        let first_end = SAMPLE_ENCODED_TABLE.len() + SAMPLE_APPENDED_LINES.find('\n').unwrap() + 1;
        for cut in 0..file.len() {
            let expected = if cut < first_end { "a" } else { "ab" };
            let expected = (cut >= SAMPLE_ENCODED_TABLE.len()).then_some(expected);
            assert_eq!(
                decode_and_join_file_names(&file[..cut]).as_deref(),
                expected,
                "{cut}"
            );
        }
        assert_eq!(decode_and_join_file_names(&file).as_deref(), Some("b"));
    }

    #[test]
    fn damage_before_a_valid_line_makes_decoding_fail() {
        let first_newline = SAMPLE_ENCODED_TABLE.len() + SAMPLE_APPENDED_LINES.find('\n').unwrap();
        for at in 0..first_newline {
            let mut file = [SAMPLE_ENCODED_TABLE, SAMPLE_APPENDED_LINES]
                .concat()
                .into_bytes();
            file[at] ^= 1;
            assert_eq!(decode_and_join_file_names(&file), None, "{at}");
        }
    }
}
