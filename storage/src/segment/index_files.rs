//! The index files of a sealed segment, opened for one lookup.
//!
//! - The files are read on demand instead of memory-mapped, because a disk error in a mapped file
//!   would kill the process.
//! - Each file is verified in full before its first use. A missing or damaged file counts as empty,
//!   so the lookup scans the log instead.

use std::cell::{OnceCell, RefCell};
use std::io;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use super::stored_index::IndexEntries;
use super::{FileKind, Segment};
use crate::fs::{File, OpenMode};
use crate::index::{IndexEntry, OffsetEntry, TimeEntry};

/// The number of index entries that a lookup reads at once. This many entries fit in one 4 KiB
/// page.
const ENTRIES_PER_LOOKUP_READ: usize = 340;
/// The number of entries that are read at once while a whole file is verified.
const ENTRIES_PER_VERIFICATION_READ: usize = 64 * ENTRIES_PER_LOOKUP_READ;

/// The results of verifying a segment's index files.
#[derive(Debug, Default)]
pub(super) struct IndexVerificationState {
    /// Whether the offset index file has passed verification. If so, later lookups do not verify it
    /// again. An entry that is damaged afterwards is still detected, because readers check each
    /// entry against the batch that it points to.
    is_offset_index_verified: AtomicBool,
    /// Whether the offset index or the time index was found missing or damaged. Lookups then ignore
    /// both files until they are rebuilt.
    pub(super) is_bad: AtomicBool,
}

/// The offset index file and the time index file, each opened on first use.
pub(crate) struct IndexFiles<'a> {
    segment: &'a Segment,
    offsets: OnceCell<Option<IndexFileReader<OffsetEntry>>>,
    times: OnceCell<Option<IndexFileReader<TimeEntry>>>,
}

impl<'a> IndexFiles<'a> {
    pub(super) fn of(segment: &'a Segment) -> Self {
        Self {
            segment,
            offsets: OnceCell::new(),
            times: OnceCell::new(),
        }
    }

    fn offset_index(&self) -> Option<&IndexFileReader<OffsetEntry>> {
        let open = || {
            let size = self.segment.sealed_size().unwrap_or_default();
            let is_within = |last: OffsetEntry| u64::from(last.position) < size;
            let is_good = &self.segment.index_verification.is_offset_index_verified;
            let file = self.open_verified(
                FileKind::OffsetIndex,
                is_good.load(Ordering::Relaxed),
                is_within,
            );
            is_good.store(file.is_some(), Ordering::Relaxed);
            file
        };
        self.offsets.get_or_init(open).as_ref()
    }

    fn time_index(&self) -> Option<&IndexFileReader<TimeEntry>> {
        let open = || self.open_verified(FileKind::TimeIndex, false, |_| true);
        self.times.get_or_init(open).as_ref()
    }

    fn open_verified<E: IndexEntry>(
        &self,
        kind: FileKind,
        is_known_good: bool,
        is_good_end: impl Fn(E) -> bool,
    ) -> Option<IndexFileReader<E>> {
        if self.segment.has_bad_index() {
            return None;
        }
        let opened = IndexFileReader::open(self.segment, kind).and_then(|file| {
            let crc = || {
                self.segment
                    .home
                    .checksums
                    .expected_crc(&kind.file_name(self.segment.base))
            };
            let is_good = is_known_good || file.is_intact(crc()?, is_good_end)?;
            Ok((file, is_good))
        });
        // The path may by now refer to another segment's index, such as that of a compacted copy.
        // Check for this after the `open` call: if this segment still uses its index files now, the
        // file that was opened is its own.
        if self.segment.has_stopped_using_index_files() {
            return None;
        }
        let reason = match opened {
            Ok((file, true)) => return Some(file),
            Ok((_, false)) => crate::checksums::checksum_mismatch_error(),
            // The error is expected, because a reader may still be using a segment whose files
            // retention has deleted.
            Err(_) if self.segment.file.may_be_unlinked() => return None,
            Err(error) => error,
        };
        // Only a damaged or missing file is rebuilt. Other errors may be transient.
        if matches!(
            reason.kind(),
            io::ErrorKind::InvalidData | io::ErrorKind::NotFound
        ) {
            self.segment.report_bad_index(kind, &reason);
            return None;
        }
        let path = self.segment.path(kind);
        tracing::warn!(path = %path.display(), error = %reason, "cannot read an index file, so the segment is read without it");
        None
    }
}

impl IndexEntries for IndexFiles<'_> {
    fn offset_entry_count(&self) -> usize {
        self.offset_index().map_or(0, |offsets| offsets.count)
    }

    fn offset_entry(&self, at: usize) -> Option<OffsetEntry> {
        self.offset_index()?.get(at, ENTRIES_PER_LOOKUP_READ).ok()?
    }

    fn time_entry_count(&self) -> usize {
        self.time_index().map_or(0, |times| times.count)
    }

    fn time_entry(&self, at: usize) -> Option<TimeEntry> {
        self.time_index()?.get(at, ENTRIES_PER_LOOKUP_READ).ok()?
    }
}

/// An open index file, whose entries are read in blocks.
struct IndexFileReader<E> {
    file: Arc<dyn File>,
    base: crate::ids::Offset,
    len: u64,
    count: usize,
    block: RefCell<CachedBlock>,
    entries: PhantomData<E>,
}

/// The most recently read block of entries.
#[derive(Default)]
struct CachedBlock {
    /// The number of entries that precede this block in the index file.
    first: usize,
    bytes: Vec<u8>,
}

impl<E: IndexEntry> IndexFileReader<E> {
    fn open(segment: &Segment, kind: FileKind) -> io::Result<Self> {
        let file = segment.home.fs.open(&segment.path(kind), OpenMode::Read)?;
        let len = file.stat()?.len;
        Ok(Self {
            file,
            base: segment.base,
            len,
            count: usize::try_from(len).unwrap_or(usize::MAX) / E::SIZE,
            block: RefCell::default(),
            entries: PhantomData,
        })
    }

    /// Whether the file passes all of these checks:
    ///
    /// - It consists of complete entries in ascending order.
    /// - Its checksum equals `crc`, if given.
    /// - Its last entry, if any, satisfies `is_good_end`.
    fn is_intact(&self, crc: Option<u32>, is_good_end: impl Fn(E) -> bool) -> io::Result<bool> {
        let mut last: Option<E> = None;
        let mut hasher = crc32fast::Hasher::new();
        for at in 0..self.count {
            match self.get(at, ENTRIES_PER_VERIFICATION_READ)? {
                Some(entry) if last.is_none_or(|last| entry.rises_above(last)) => {
                    last = Some(entry);
                }
                _ => return Ok(false),
            }
            if at % ENTRIES_PER_VERIFICATION_READ == 0 {
                hasher.update(&self.block.borrow().bytes);
            }
        }
        Ok(crc.is_none_or(|crc| crc == hasher.finalize())
            && self.len.is_multiple_of(E::SIZE as u64)
            && last.is_none_or(is_good_end))
    }

    /// Returns entry number `at`, or `None` if it is out of bounds or invalid. On a cache miss,
    /// reads a block of `block_count` entries.
    fn get(&self, at: usize, block_count: usize) -> io::Result<Option<E>> {
        if at >= self.count {
            return Ok(None);
        }
        let mut block = self.block.borrow_mut();
        let CachedBlock { first, bytes } = &mut *block;
        if at < *first || (at - *first + 1) * E::SIZE > bytes.len() {
            *first = at - at % block_count;
            bytes.resize(block_count.min(self.count - *first) * E::SIZE, 0);
            let read = self.file.read_at(bytes, (*first * E::SIZE) as u64);
            let count = read.inspect_err(|_| bytes.clear())?;
            bytes.truncate(count);
        }
        let entry = bytes.get((at - *first) * E::SIZE..);
        Ok(entry.and_then(|entry| E::decode(self.base, entry)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fs::{Fs as _, StdFs};

    /// Invariant S8: a failed read of an index block leaves the block cache empty. Otherwise the
    /// next lookup would decode stale bytes.
    #[test]
    fn s8_a_block_that_could_not_be_read_is_not_cached() {
        // Open a directory in place of the index file, so that every read fails.
        let dir = tempfile::tempdir().unwrap();
        let index = IndexFileReader::<OffsetEntry> {
            file: StdFs.open(dir.path(), OpenMode::Read).unwrap(),
            base: crate::ids::Offset::ZERO,
            len: 16,
            count: 2,
            block: RefCell::default(),
            entries: PhantomData,
        };
        assert!(index.get(0, ENTRIES_PER_LOOKUP_READ).is_err());
        assert!(index.get(1, ENTRIES_PER_LOOKUP_READ).is_err());
    }
}
