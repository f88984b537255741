//! Makes sure that the disk has the batches that recovery finds above the recovery point.
//!
//! After a failed write-back, Linux keeps the pages in its cache and marks them clean. A restarted
//! process can read them, but its sync stores nothing. So the scan writes these batches again
//! (decision 0004). It writes the very bytes that it has checked, because the kernel may drop such a
//! page at any moment.
//!
//! The scan skips a segment that has another hard link, or whose disk is almost full. A write can
//! also be in vain: ext4 may sync it without an error, and go on reading those blocks as zeros. So
//! each segment is compared with the disk afterwards, and is copied if nothing else helps.

use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use super::{Fault, FileKind, Offset, OpenError, ReadError, SegmentDir};
use crate::fs::{File, Fs, OpenMode, can_bypass_cache, open_if_exists, write_all_at};
use crate::segment::linked::{self, HardLinkStatus};
use crate::segment::reader::BatchReader;
use crate::time::WallMillis;

const CHUNK_BYTES: usize = 1 << 20;
/// The disk is asked to start writing after this many bytes, so that it works during the scan.
const START_SYNC_INTERVAL_BYTES: usize = 16 << 20;
/// On a copy-on-write file system, a rewrite needs new space. It must leave this much for the other
/// files that recovery writes.
const FREE_BYTES_MIN: u64 = 64 << 20;

/// Writes the consecutive batches at the end of one segment again, in chunks.
#[derive(Debug)]
pub(super) struct Rewriter {
    file: Arc<dyn File>,
    modified: WallMillis,
    /// The position in the file at which `chunk` begins.
    position: u64,
    chunk: Vec<u8>,
    bytes_since_start_sync: usize,
    has_skipped: bool,
}

impl Rewriter {
    /// Prepares to rewrite the segment at `base` from the byte `position` on.
    pub(super) fn new(
        home: &SegmentDir,
        base: Offset,
        file: Arc<dyn File>,
        position: u64,
    ) -> Result<Self, Fault> {
        let stat = file.stat().map_err(Fault::from_io_error)?;
        let path = home.path(base, FileKind::Log);
        let links = linked::classify_hard_links(&*home.fs, &path, &*file)?;
        let needed = stat.len.saturating_sub(position) + FREE_BYTES_MIN;
        let space = home.fs.space(&home.dir);
        let is_short_of_space = space.is_ok_and(|space| space.available < needed);
        // If the disk cannot be read directly, a rewrite is the only protection.
        let has_skipped = links != HardLinkStatus::Own
            || (is_short_of_space && open_uncached(&*home.fs, &path)?.is_some());
        Ok(Self {
            file,
            modified: stat.modified,
            position,
            chunk: Vec::new(),
            bytes_since_start_sync: 0,
            has_skipped,
        })
    }

    pub(super) fn add(&mut self, batch: &[u8]) -> Result<(), Fault> {
        if !self.has_skipped {
            self.chunk.extend_from_slice(batch);
        }
        if self.chunk.len() >= CHUNK_BYTES {
            self.write_chunk()?;
        }
        Ok(())
    }

    /// Writes the remaining batches, and returns whether all batches were written. The caller syncs
    /// the file.
    pub(super) fn finish(mut self) -> Result<bool, Fault> {
        if !self.has_skipped {
            self.write_chunk()?;
            // Retention uses this time for records without timestamps. A failure merely keeps these
            // records longer.
            let _ = self.file.set_modified(self.modified);
        }
        Ok(!self.has_skipped)
    }

    fn write_chunk(&mut self) -> Result<(), Fault> {
        let written = write_all_at(&*self.file, &self.chunk, self.position);
        match written.map_err(Fault::from_io_error) {
            Err(Fault::Full) => self.has_skipped = true,
            written => written?,
        }
        self.position += self.chunk.len() as u64;
        self.bytes_since_start_sync += self.chunk.len();
        self.chunk.clear();
        if self.bytes_since_start_sync >= START_SYNC_INTERVAL_BYTES {
            self.bytes_since_start_sync = 0;
            self.file.start_sync().map_err(Fault::Sync)?;
        }
        Ok(())
    }
}

/// Stores the batches in `bytes`, which end a synced segment, unless the disk has them. Returns the
/// file to use from now on, which may be a copy.
pub(super) fn store_if_only_cached(
    home: &SegmentDir,
    base: Offset,
    file: Arc<dyn File>,
    bytes: Range<u64>,
) -> Result<Arc<dyn File>, OpenError> {
    let path = home.path(base, FileKind::Log);
    if is_intact_on_disk(&*home.fs, &path, bytes.clone())? {
        return Ok(file);
    }
    let links = linked::classify_hard_links(&*home.fs, &path, &*file)?;
    if links == HardLinkStatus::Own {
        let mut rewriter = Rewriter::new(home, base, Arc::clone(&file), bytes.start)?;
        rewriter.has_skipped = false;
        verify_batches(&*file, base, bytes.clone(), |batch| rewriter.add(batch))?;
        if !rewriter.finish()? {
            return Err(Fault::Full.into());
        }
        file.sync().map_err(Fault::Sync)?;
        if is_intact_on_disk(&*home.fs, &path, bytes.clone())? {
            return Ok(file);
        }
    }
    let copy = linked::replace_with_copy(&*home.fs, &path, &*file, bytes.end)?;
    home.fs
        .sync_dir(&home.dir)
        .map_err(Fault::from_sync_dir_error)?;
    // The copy has zeros wherever the kernel has dropped a page that the disk lacks. The error
    // makes recovery salvage the log.
    verify_batches(&*copy, base, bytes, |_| Ok(()))?;
    Ok(copy)
}

/// Checks each batch in `bytes`, and passes it to `each`.
fn verify_batches(
    file: &dyn File,
    base: Offset,
    bytes: Range<u64>,
    mut each: impl FnMut(&[u8]) -> Result<(), Fault>,
) -> Result<(), OpenError> {
    let mut reader = BatchReader::new(file, bytes.end, CHUNK_BYTES);
    reader.seek(bytes.start);
    let unreadable = |source| ReadError::Segment { base, source };
    while let Some(batch) = reader.next().map_err(unreadable)? {
        each(batch.bytes())?;
    }
    Ok(())
}

/// Opens a segment for reads that bypass the page cache, if the file system allows that.
fn open_uncached(fs: &dyn Fs, path: &Path) -> Result<Option<Arc<dyn File>>, Fault> {
    let found = open_if_exists(fs, path, OpenMode::Read).map_err(Fault::from_io_error)?;
    Ok(found.filter(|file| can_bypass_cache(&**file)))
}

/// Whether `bytes` of a segment are the same batches on the disk as in the page cache. Returns true
/// if the page cache cannot be bypassed.
pub(crate) fn is_intact_on_disk(
    fs: &dyn Fs,
    path: &Path,
    bytes: Range<u64>,
) -> Result<bool, Fault> {
    let Some(cached) = open_if_exists(fs, path, OpenMode::Read).map_err(Fault::from_io_error)?
    else {
        return Ok(false);
    };
    let Some(stored) = open_uncached(fs, path)? else {
        return Ok(true);
    };
    let mut cached = BatchReader::new(&*cached, bytes.end, CHUNK_BYTES);
    let mut stored = BatchReader::new(&*stored, bytes.end, CHUNK_BYTES);
    stored.bypass_cache();
    cached.seek(bytes.start);
    stored.seek(bytes.start);
    loop {
        match (cached.next(), stored.next()) {
            (Ok(None), Ok(None)) => return Ok(true),
            (Ok(Some(one)), Ok(Some(other))) if one.header() == other.header() => {}
            _ => return Ok(false),
        }
    }
}
