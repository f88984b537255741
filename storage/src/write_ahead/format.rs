//! The naming scheme and the binary format of write-ahead files (docs/formats/write-ahead-log.md).
//!
//! Decoding does not panic on any input. It skips a damaged entry, and continues at the next intact
//! entry.

use uuid::Uuid;

use crate::cursor::Cursor;
use crate::ids::{LogId, Offset};
use crate::journal::format::{FileFormat, HEADER_BYTES};
use crate::journal::{DecodeError, LogKey};

const FORMAT: FileFormat = FileFormat {
    magic: *b"ottlaWA\n",
    version: 1,
};
pub(crate) const FILE_BYTES_MAX: u64 = 32 << 20;
/// The size of the end mark that follows a write-ahead file's last entry. The mark consists of the
/// file's random tag, a checksum and a length. Every entry also starts with these three fields.
pub(super) const END_MARK_BYTES: usize = 16;
/// The size of an entry's header, which precedes the entry's batches.
pub(super) const ENTRY_HEADER_BYTES: usize = 64;

const NAME_PREFIX: &str = "write-ahead-";

/// The name, without extension, of a write-ahead file (`.wal`) and of its empty marker file
/// (`.live`). The marker lets recovery detect that the `.wal` file is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct FileName {
    number: u64,
    /// A random value that starts each entry of the file. Clients cannot guess it, so they cannot
    /// forge an entry inside a record.
    tag: u64,
}

impl FileName {
    pub(super) fn new(number: u64, random: Uuid) -> Self {
        // XOR the halves to get 64 random bits. Each half of a random UUID has a few fixed bits,
        // but at different positions.
        let (high, low) = random.as_u64_pair();
        let tag = high ^ low;
        Self { number, tag }
    }

    /// Parses the name of a `.wal` file or of its `.live` marker. Returns `None` for any other
    /// name.
    pub(super) fn parse(text: &str) -> Option<Self> {
        let (stem, _) = text.strip_prefix(NAME_PREFIX)?.split_once('.')?;
        let (number, tag) = stem.split_once('-')?;
        let name = Self {
            number: number.parse().ok()?,
            tag: u64::from_str_radix(tag, 16).ok()?,
        };
        (text == name.wal_file_name() || text == name.live_marker_file_name()).then_some(name)
    }

    pub(super) fn wal_file_name(self) -> String {
        self.with_extension("wal")
    }

    pub(super) fn live_marker_file_name(self) -> String {
        self.with_extension("live")
    }

    fn with_extension(self, extension: &str) -> String {
        let Self { number, tag } = self;
        format!("{NAME_PREFIX}{number}-{tag:016x}.{extension}")
    }
}

/// An entry of a write-ahead file: a copy of consecutive batches, with the log, segment and byte
/// position at which they were appended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Entry<'a> {
    pub(super) key: LogKey,
    /// The segment's base offset.
    pub(super) base: Offset,
    pub(super) position: u32,
    /// The offset after the last batch.
    pub(super) end: Offset,
    pub(super) high_watermark: Offset,
    pub(super) batches: &'a [u8],
}

impl<'a> Entry<'a> {
    /// The position in the segment after the last batch.
    pub(super) fn end_position(&self) -> u64 {
        u64::from(self.position) + self.batches.len() as u64
    }

    pub(super) fn encode(&self, name: FileName, out: &mut Vec<u8>) {
        let body: [&[u8]; 7] = [
            &self.key.log.uuid().into_bytes(),
            &self.key.partition.to_be_bytes(),
            &self.base.get().to_be_bytes(),
            &self.position.to_be_bytes(),
            &self.end.get().to_be_bytes(),
            &self.high_watermark.get().to_be_bytes(),
            self.batches,
        ];
        encode_frame(name, &body, out);
    }

    fn decode(body: &'a [u8]) -> Option<Self> {
        let mut cursor = Cursor::new(body);
        Some(Self {
            key: LogKey {
                log: LogId::new(Uuid::from_bytes(cursor.array()?)),
                partition: cursor.u32()?,
            },
            base: Offset::from_wire(cursor.i64()?)?,
            position: cursor.u32()?,
            end: Offset::from_wire(cursor.i64()?)?,
            high_watermark: Offset::from_wire(cursor.i64()?)?,
            batches: cursor.rest(),
        })
    }
}

pub(super) fn encode_file_header() -> [u8; HEADER_BYTES] {
    FORMAT.header()
}

pub(super) fn encode_end_mark(name: FileName, out: &mut Vec<u8>) {
    encode_frame(name, &[], out);
}

fn encode_frame(name: FileName, body: &[&[u8]], out: &mut Vec<u8>) {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "an entry is smaller than its file"
    )]
    let len = body.iter().map(|part| part.len()).sum::<usize>() as u32;
    out.extend_from_slice(&name.tag.to_be_bytes());
    let crc_at = out.len();
    out.extend_from_slice(&[0; 4]);
    let checked_from = out.len();
    out.extend_from_slice(&len.to_be_bytes());
    for part in body {
        out.extend_from_slice(part);
    }
    let crc = crc32fast::hash(&out[checked_from..]);
    out[crc_at..checked_from].copy_from_slice(&crc.to_be_bytes());
}

/// Decodes the frame at the start of `bytes`, and returns its body. A frame is either an entry or
/// the end mark, which follows the last entry and has an empty body. Returns `None` if the frame
/// does not start with `name.tag`, or if its length or checksum is wrong.
fn decode_frame(name: FileName, bytes: &[u8]) -> Option<&[u8]> {
    let mut cursor = Cursor::new(bytes.strip_prefix(&name.tag.to_be_bytes())?);
    let crc = cursor.u32()?;
    let rest = cursor.rest();
    let len = usize::try_from(cursor.u32()?).ok()?;
    let body = cursor.bytes(len)?;
    let checked = rest.get(..rest.len() - cursor.remaining())?;
    (crc32fast::hash(checked) == crc).then_some(body)
}

/// The decoded contents of a write-ahead file.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DecodedFile<'a> {
    pub(super) entries: Vec<Entry<'a>>,
    /// False if the file is damaged or truncated, so that `entries` may be incomplete.
    pub(super) is_intact: bool,
}

/// Decodes the intact entries of a write-ahead file, and skips damaged bytes. Fails only if the
/// file has a newer format version.
pub(super) fn decode_file(name: FileName, bytes: &[u8]) -> Result<DecodedFile<'_>, DecodeError> {
    let mut is_intact = match FORMAT.decode_header(bytes) {
        Ok(_) => true,
        Err(DecodeError::NotAJournal) => false,
        Err(newer) => return Err(newer),
    };
    let mut entries = Vec::new();
    let mut has_ended = false;
    let mut at = HEADER_BYTES;
    // Keep decoding after an end mark (an empty frame). Each write overwrites the previous end
    // mark, so if the disk loses a write, an old end mark remains in the middle of the file.
    while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
        let Some(body) = decode_frame(name, rest) else {
            is_intact &= has_ended;
            at += 1;
            continue;
        };
        is_intact &= !has_ended;
        has_ended = body.is_empty();
        match Entry::decode(body) {
            Some(entry) => entries.push(entry),
            None => is_intact &= has_ended,
        }
        at += END_MARK_BYTES + body.len();
    }
    Ok(DecodedFile {
        entries,
        is_intact: is_intact && has_ended,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN_FILE_CONTENTS: &[u8] = include_bytes!("../../tests/golden/write-ahead-log.v1");
    const GOLDEN_FILE_NAME: FileName = FileName {
        number: 7,
        tag: 0x0123_4567_89ab_cdef,
    };

    fn sample_entry(partition: u32, batches: &[u8]) -> Entry<'_> {
        let log = LogId::new(Uuid::from_bytes([1; 16]));
        Entry {
            key: LogKey { log, partition },
            base: 100.into(),
            position: 4000,
            end: 150.into(),
            high_watermark: 140.into(),
            batches,
        }
    }

    fn encode_file(name: FileName, entries: &[Entry<'_>]) -> Vec<u8> {
        let mut bytes = encode_file_header().to_vec();
        for entry in entries {
            entry.encode(name, &mut bytes);
        }
        encode_end_mark(name, &mut bytes);
        bytes
    }

    #[test]
    fn version_1_encoding_and_file_names_are_unchanged() {
        let entries = vec![sample_entry(2, b"first"), sample_entry(3, b"second")];
        assert_eq!(
            encode_file(GOLDEN_FILE_NAME, &entries),
            GOLDEN_FILE_CONTENTS
        );
        let padded = [GOLDEN_FILE_CONTENTS, &[0; 100]].concat();
        let is_intact = true;
        assert_eq!(
            decode_file(GOLDEN_FILE_NAME, &padded),
            Ok(DecodedFile { entries, is_intact })
        );
        for (text, parsed) in [
            ("write-ahead-7-0123456789abcdef.wal", Some(GOLDEN_FILE_NAME)),
            (
                "write-ahead-7-0123456789abcdef.live",
                Some(GOLDEN_FILE_NAME),
            ),
            ("write-ahead-7-0123456789abcdef.wal.bak", None),
            ("write-ahead-7-0123456789abcdef.wal-0", None),
        ] {
            assert_eq!(FileName::parse(text), parsed, "{text}");
        }
    }

    #[test]
    fn a_flipped_bit_is_detected_and_loses_at_most_one_entry() {
        let all = decode_file(GOLDEN_FILE_NAME, GOLDEN_FILE_CONTENTS)
            .unwrap()
            .entries;
        for bit in 0..GOLDEN_FILE_CONTENTS.len() * 8 {
            let mut damaged = GOLDEN_FILE_CONTENTS.to_vec();
            damaged[bit / 8] ^= 1 << (bit % 8);
            let found = decode_file(GOLDEN_FILE_NAME, &damaged).unwrap();
            assert!(!found.is_intact && !found.entries.is_empty(), "bit {bit}");
            assert!(found.entries.iter().all(|entry| all.contains(entry)));
        }
    }

    #[test]
    fn a_file_truncated_at_any_length_is_not_intact() {
        for len in 0..GOLDEN_FILE_CONTENTS.len() {
            assert!(
                !decode_file(GOLDEN_FILE_NAME, &GOLDEN_FILE_CONTENTS[..len])
                    .unwrap()
                    .is_intact,
                "{len}"
            );
        }
    }

    #[test]
    fn decoding_continues_past_an_end_mark_in_the_middle_of_a_file() {
        let mut bytes = GOLDEN_FILE_CONTENTS.to_vec();
        let empty = encode_file(GOLDEN_FILE_NAME, &[]);
        bytes[..empty.len()].copy_from_slice(&empty);
        let found = decode_file(GOLDEN_FILE_NAME, &bytes).unwrap();
        assert_eq!(found.entries, [sample_entry(3, b"second")]);
        assert!(!found.is_intact);
    }

    #[test]
    fn a_write_ahead_file_embedded_in_a_record_is_not_decoded_as_entries() {
        let other = FileName {
            tag: 5,
            ..GOLDEN_FILE_NAME
        };
        let mut bytes = encode_file(other, &[sample_entry(0, GOLDEN_FILE_CONTENTS)]);
        bytes[HEADER_BYTES] ^= 1;
        assert_eq!(decode_file(other, &bytes).unwrap().entries, []);
    }

    #[test]
    fn a_file_with_a_newer_format_version_is_refused() {
        let later = FileFormat {
            version: 2,
            ..FORMAT
        };
        let refusal = DecodeError::Newer { found: 2, known: 1 };
        assert_eq!(decode_file(GOLDEN_FILE_NAME, &later.header()), Err(refusal));
    }
}
