//! The file format of the partition journal. A header is followed by records, each made of a
//! length, a checksum and an rkyv archive.
//!
//! - Decoding stops at the first invalid record. Corrupt input cannot cause a panic or an oversized
//!   allocation.
//! - An archive is validated before it is read.

use std::io;
use std::sync::Arc;

use rkyv::rancor;
use uuid::Uuid;

use super::{LogKey, LogState};
use crate::ids::{LeaderEpoch, LogId, Offset};

pub(super) const FORMAT_WITHOUT_WRITE_AHEAD: FileFormat = FileFormat {
    magic: *b"ottlaPJ\n",
    version: 1,
};
/// Version 2 has the same records as version 1. The higher number makes older releases refuse the
/// directory, because they would ignore its write-ahead log.
pub(super) const FORMAT_WITH_WRITE_AHEAD: FileFormat = FileFormat {
    version: 2,
    ..FORMAT_WITHOUT_WRITE_AHEAD
};
pub(crate) const HEADER_BYTES: usize = 16;
const RECORD_PREFIX_BYTES: usize = 8;
/// The size limit of a record's payload. Valid payloads are far smaller: their only variable part
/// is a topic name of at most 249 bytes.
const PAYLOAD_BYTES_MAX: usize = 4096;
pub(super) const RECORD_BYTES_MAX: usize = RECORD_PREFIX_BYTES + PAYLOAD_BYTES_MAX;

/// A record of the journal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry {
    /// The new state of a log.
    Put(LogKey, LogState),
    /// The log was removed.
    Removed(LogKey),
}

/// Why a file's header was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DecodeError {
    /// The header is incomplete, or has the wrong magic bytes or checksum.
    NotAJournal,
    /// The format version is unknown, normally because a later release wrote the file.
    Newer {
        /// The format version in the file's header.
        found: u32,
        /// The newest format version that this release can read.
        known: u32,
    },
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
enum StoredEntry {
    Put(StoredLog),
    Removed { log: [u8; 16], partition: u32 },
}

#[derive(rkyv::Archive, rkyv::Serialize, rkyv::Deserialize)]
struct StoredLog {
    log: [u8; 16],
    partition: u32,
    topic: String,
    recovery_point: i64,
    log_end: i64,
    log_start: i64,
    high_watermark: i64,
    last_epoch: i32,
    active_base: i64,
    active_size: u64,
    is_dirty: bool,
}

/// Encodes the file header of a new journal, with format version 1.
pub fn header() -> [u8; HEADER_BYTES] {
    FORMAT_WITHOUT_WRITE_AHEAD.header()
}

/// Checks the journal header at the start of `bytes`, and returns the bytes after the header.
///
/// # Errors
/// [`DecodeError`] if the bytes are not a journal that this release can read.
pub fn decode_header(bytes: &[u8]) -> Result<&[u8], DecodeError> {
    FORMAT_WITH_WRITE_AHEAD.decode_header(bytes)
}

/// The magic bytes and format version in a journal's file header. Write-ahead log files use this
/// layout too, with other magic bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileFormat {
    pub(crate) magic: [u8; 8],
    pub(crate) version: u32,
}

impl FileFormat {
    pub(crate) fn header(self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        bytes[..8].copy_from_slice(&self.magic);
        bytes[8..12].copy_from_slice(&self.version.to_le_bytes());
        let crc = crc32fast::hash(&bytes[..12]);
        bytes[12..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// Checks that `bytes` starts with a header that has `self.magic` and a version from 1 to
    /// `self.version`. Returns the remaining bytes.
    pub(crate) fn decode_header(self, bytes: &[u8]) -> Result<&[u8], DecodeError> {
        let version = u32_at(bytes, 8).ok_or(DecodeError::NotAJournal)?;
        let claimed = Self { version, ..self };
        let body = bytes
            .strip_prefix(&claimed.header())
            .ok_or(DecodeError::NotAJournal)?;
        if !(1..=self.version).contains(&version) {
            return Err(DecodeError::Newer {
                found: version,
                known: self.version,
            });
        }
        Ok(body)
    }
}

fn u32_at(bytes: &[u8], at: usize) -> Option<u32> {
    let raw = bytes.get(at..)?.first_chunk::<4>()?;
    Some(u32::from_le_bytes(*raw))
}

/// The approximate size in bytes of the journal record that stores `state`.
pub(super) fn estimate_record_size(state: &LogState) -> u64 {
    (RECORD_PREFIX_BYTES + size_of::<ArchivedStoredEntry>() + state.topic.len()) as u64
}

impl Entry {
    /// Encodes the record as its length, its checksum and an rkyv archive.
    ///
    /// # Errors
    /// `InvalidInput` if the topic name is too long for a record.
    pub fn encode(&self) -> io::Result<Vec<u8>> {
        let stored = match self {
            Self::Put(key, state) => StoredEntry::Put(StoredLog {
                log: *key.log.uuid().as_bytes(),
                partition: key.partition,
                topic: state.topic.to_string(),
                recovery_point: state.recovery_point.get(),
                log_end: state.log_end.get(),
                log_start: state.log_start.get(),
                high_watermark: state.high_watermark.get(),
                last_epoch: LeaderEpoch::to_wire(state.last_epoch),
                active_base: state.active_base.get(),
                active_size: state.active_size,
                is_dirty: state.is_dirty,
            }),
            Self::Removed(key) => StoredEntry::Removed {
                log: *key.log.uuid().as_bytes(),
                partition: key.partition,
            },
        };
        let payload = rkyv::to_bytes::<rancor::Error>(&stored).map_err(io::Error::other)?;
        if payload.len() > PAYLOAD_BYTES_MAX {
            return Err(io::ErrorKind::InvalidInput.into());
        }
        let length = u32::try_from(payload.len()).map_err(io::Error::other)?;
        let mut record = Vec::with_capacity(RECORD_PREFIX_BYTES + payload.len());
        record.extend_from_slice(&length.to_le_bytes());
        record.extend_from_slice(&record_crc(length, &payload).to_le_bytes());
        record.extend_from_slice(&payload);
        Ok(record)
    }

    fn decode(payload: &[u8]) -> Option<Self> {
        let stored = rkyv::access::<ArchivedStoredEntry, rancor::Error>(payload).ok()?;
        let key = |log: &[u8; 16], partition: u32| LogKey {
            log: LogId::new(Uuid::from_bytes(*log)),
            partition,
        };
        match stored {
            ArchivedStoredEntry::Removed { log, partition } => {
                Some(Self::Removed(key(log, partition.to_native())))
            }
            ArchivedStoredEntry::Put(put) => {
                let state = LogState {
                    topic: Arc::from(put.topic.as_str()),
                    recovery_point: Offset::from_wire(put.recovery_point.to_native())?,
                    log_end: Offset::from_wire(put.log_end.to_native())?,
                    log_start: Offset::from_wire(put.log_start.to_native())?,
                    high_watermark: Offset::from_wire(put.high_watermark.to_native())?,
                    last_epoch: LeaderEpoch::from_wire(put.last_epoch.to_native()),
                    active_base: Offset::from_wire(put.active_base.to_native())?,
                    active_size: put.active_size.to_native(),
                    is_dirty: put.is_dirty,
                };
                Some(Self::Put(key(&put.log, put.partition.to_native()), state))
            }
        }
    }
}

/// Computes a record's checksum. The checksum also covers the length field, so that a damaged
/// length is detected.
fn record_crc(length: u32, payload: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&length.to_le_bytes());
    hasher.update(payload);
    hasher.finalize()
}

/// An iterator over the records of a journal. It stops at the first invalid record.
#[derive(Debug)]
pub struct Records<'a> {
    rest: &'a [u8],
    position: u64,
}

impl<'a> Records<'a> {
    /// Iterates over `body`, the bytes after the header.
    pub fn new(body: &'a [u8]) -> Self {
        Self {
            rest: body,
            position: 0,
        }
    }

    /// The total size in bytes of the records that the iterator has returned so far.
    pub fn position(&self) -> u64 {
        self.position
    }
}

impl Iterator for Records<'_> {
    type Item = Entry;

    fn next(&mut self) -> Option<Entry> {
        let (prefix, rest) = self.rest.split_at_checked(RECORD_PREFIX_BYTES)?;
        let length = u32_at(prefix, 0)?;
        let crc = u32_at(prefix, 4)?;
        let size = usize::try_from(length)
            .ok()
            .filter(|size| *size <= PAYLOAD_BYTES_MAX)?;
        let (payload, rest) = rest.split_at_checked(size)?;
        if record_crc(length, payload) != crc {
            return None;
        }
        let entry = Entry::decode(payload)?;
        self.rest = rest;
        self.position += (RECORD_PREFIX_BYTES + size) as u64;
        Some(entry)
    }
}
