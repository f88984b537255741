//! The snapshot file of a partition's producers, in Kafka's format.
//!
//! - No entry of a file may be used until the file's CRC has been verified.
//! - A file is read in chunks, because a partition may have millions of producers.
//!
//! The format is described in docs/formats/producer-snapshot.md.

use std::io::{self, Read};

use super::entry::{AppendedBatch, ProducerEntry, RememberedBatch};
use crate::crc::Crc32c;
use crate::cursor::Cursor;
use crate::ids::{Offset, ProducerEpoch, ProducerId, Sequence};
use crate::time::WallMillis;

const VERSION: i16 = 1;
/// The byte position at which the CRC field ends. The CRC covers the rest of the file.
const CRC_END_POSITION: usize = 6;
/// The size of the version, CRC and entry count fields.
const HEADER_SIZE: usize = 10;
const ENTRY_SIZE: usize = 46;
const ENTRIES_PER_READ: usize = 1024;

/// Why a snapshot file can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    /// A version that this code does not read.
    #[error("the producer snapshot has the unsupported version {version}")]
    Version {
        /// The version found.
        version: i16,
    },
    /// The file's contents do not match its CRC.
    #[error(
        "the producer snapshot is corrupt: its stored checksum (crc) is {claimed:08x}, but its content has {computed:08x}"
    )]
    Crc {
        /// The CRC stored in the file.
        claimed: u32,
        /// The CRC computed from the contents.
        computed: u32,
    },
    /// The file is shorter than its header, or its size does not match its entry count.
    #[error("the producer snapshot's size of {size} bytes does not match its declared content")]
    Size {
        /// The file's size.
        size: u64,
    },
    /// An entry has invalid values.
    #[error("producer snapshot entry {index} is invalid")]
    Entry {
        /// The entry's index in the file.
        index: usize,
    },
}

/// Why a snapshot could not be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadSnapshotError {
    /// The file's contents are invalid.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// Reading the file failed.
    #[error("cannot read a producer snapshot")]
    Io(#[from] io::Error),
}

pub(super) const fn encoded_size(count: usize) -> usize {
    HEADER_SIZE + count * ENTRY_SIZE
}

/// Encodes a producer snapshot file. `entries` must yield exactly `count` producers, in ascending
/// order of id.
pub(super) fn encode<'a>(
    count: usize,
    entries: impl Iterator<Item = (ProducerId, &'a ProducerEntry)>,
) -> Vec<u8> {
    let mut out = Vec::with_capacity(encoded_size(count));
    // The count always fits in practice, because 2^31 producers would not fit in memory.
    let count = i32::try_from(count).unwrap_or(i32::MAX);
    out.extend(VERSION.to_be_bytes());
    out.extend([0; 4]);
    out.extend(count.to_be_bytes());
    for (id, entry) in entries {
        let last = entry.batches.last();
        let span = last.and_then(|batch| batch.at.last_offset.since(batch.at.base_offset));
        let offset_delta = span
            .and_then(|span| i32::try_from(span).ok())
            .unwrap_or_default();
        out.extend(id.get().to_be_bytes());
        out.extend(ProducerEpoch::to_wire(entry.epoch).to_be_bytes());
        out.extend(Sequence::to_wire(last.map(|batch| batch.last_sequence)).to_be_bytes());
        out.extend(Offset::to_wire(last.map(|batch| batch.at.last_offset)).to_be_bytes());
        out.extend(offset_delta.to_be_bytes());
        out.extend(entry.last_timestamp.as_millis().to_be_bytes());
        out.extend(entry.coordinator_epoch.to_be_bytes());
        out.extend(Offset::to_wire(entry.txn_first_offset).to_be_bytes());
    }
    let crc = crc_fast::crc32_iscsi(out.get(CRC_END_POSITION..).unwrap_or_default());
    if let Some(slot) = out.get_mut(CRC_END_POSITION - 4..CRC_END_POSITION) {
        slot.copy_from_slice(&crc.to_be_bytes());
    }
    out
}

/// Reads a snapshot of `size` bytes, and calls `each` for every entry. The CRC is checked last, so
/// after an error the caller must discard the entries that it has received.
pub(super) fn read(
    mut source: impl Read,
    size: u64,
    mut each: impl FnMut(ProducerId, ProducerEntry),
) -> Result<(), ReadSnapshotError> {
    let not_whole = SnapshotError::Size { size };
    if size < HEADER_SIZE as u64 {
        return Err(not_whole.into());
    }
    let mut head = [0; HEADER_SIZE];
    source.read_exact(&mut head)?;
    let mut c = Cursor::new(&head);
    let version = c.i16().ok_or(not_whole)?;
    if version != VERSION {
        return Err(SnapshotError::Version { version }.into());
    }
    let claimed = c.u32().ok_or(not_whole)?;
    let mut computed = Crc32c::new();
    computed.update(c.rest());
    let count = c.i32().and_then(|count| usize::try_from(count).ok());
    let count = count.ok_or(not_whole)?;
    if (HEADER_SIZE + count * ENTRY_SIZE) as u64 != size {
        return Err(not_whole.into());
    }
    let mut chunk = vec![0; ENTRY_SIZE * count.min(ENTRIES_PER_READ)];
    let mut invalid = None;
    for first in (0..count).step_by(ENTRIES_PER_READ) {
        chunk.truncate(ENTRY_SIZE * (count - first));
        source.read_exact(&mut chunk)?;
        computed.update(&chunk);
        let mut c = Cursor::new(&chunk);
        for index in first..count.min(first + ENTRIES_PER_READ) {
            match read_entry(&mut c) {
                Some((id, entry)) => each(id, entry),
                None => invalid = invalid.or(Some(SnapshotError::Entry { index })),
            }
        }
    }
    let computed = computed.value();
    if claimed != computed {
        return Err(SnapshotError::Crc { claimed, computed }.into());
    }
    invalid.map_or(Ok(()), |error| Err(error.into()))
}

fn read_entry(c: &mut Cursor<'_>) -> Option<(ProducerId, ProducerEntry)> {
    let id = ProducerId::from_wire(c.i64()?)?;
    let epoch = ProducerEpoch::from_wire(c.i16()?);
    let last_sequence = Sequence::from_wire(c.i32()?);
    let last_offset = Offset::from_wire(c.i64()?);
    let offset_delta = c.i32()?;
    let timestamp = WallMillis::from_millis(c.i64()?);
    let coordinator_epoch = c.i32()?;
    let txn_first_offset = Offset::from_wire(c.i64()?);
    let mut batches = Vec::new();
    // A producer may have no last batch, for example after a marker has bumped its epoch.
    if let (Some(last_sequence), Some(last_offset)) = (last_sequence, last_offset) {
        let delta = u32::try_from(offset_delta).ok()?;
        let base_offset = Offset::from_wire(last_offset.get().checked_sub(i64::from(delta))?)?;
        batches.reserve_exact(1);
        batches.push(RememberedBatch {
            first_sequence: last_sequence.wrapping_sub(delta),
            last_sequence,
            at: AppendedBatch {
                base_offset,
                last_offset,
                timestamp,
            },
        });
    }
    let last_timestamp = timestamp;
    Some((
        id,
        ProducerEntry {
            epoch,
            may_lack_batches: batches
                .iter()
                .any(RememberedBatch::has_nonzero_first_sequence),
            batches,
            last_timestamp,
            coordinator_epoch,
            txn_first_offset,
            last_v1_marker: None,
        },
    ))
}
