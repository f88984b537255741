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

/// Whether the scan must not write a segment again from the byte `position` on, and should only
/// compare it with the disk.
pub(super) fn should_skip_rewrite(
    home: &SegmentDir,
    base: Offset,
    file: &dyn File,
    position: u64,
) -> Result<bool, Fault> {
    let path = home.path(base, FileKind::Log);
    if linked::classify_hard_links(&*home.fs, &path, file)? != HardLinkStatus::Own {
        return Ok(true);
    }
    let size = file.stat().map_err(Fault::from_io_error)?.len;
    let needed = size.saturating_sub(position) + FREE_BYTES_MIN;
    let space = home.fs.space(&home.dir);
    let is_short_of_space = space.is_ok_and(|space| space.available < needed);
    // If the disk cannot be read directly, a rewrite is the only protection.
    Ok(is_short_of_space && open_uncached(&*home.fs, &path)?.is_some())
}

impl Rewriter {
    /// Prepares to rewrite `file` from the byte `position` on. With `skips`, nothing is written.
    pub(super) fn new(file: Arc<dyn File>, position: u64, skips: bool) -> Result<Self, Fault> {
        Ok(Self {
            modified: file.stat().map_err(Fault::from_io_error)?.modified,
            file,
            position,
            chunk: Vec::new(),
            bytes_since_start_sync: 0,
            has_skipped: skips,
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
    let fs = &*home.fs;
    let path = home.path(base, FileKind::Log);
    if is_intact_on_disk(fs, &path, bytes.clone())? {
        return Ok(file);
    }
    if linked::classify_hard_links(fs, &path, &*file)? == HardLinkStatus::Own {
        let mut rewriter = Rewriter::new(Arc::clone(&file), bytes.start, false)?;
        verify_batches(&*file, base, bytes.clone(), |batch| rewriter.add(batch))?;
        if !rewriter.finish()? {
            return Err(Fault::Full.into());
        }
        file.sync().map_err(Fault::Sync)?;
    }
    // The scan has no other source for a dropped page. The error makes it scan the log again.
    let check_copy = |copy: &dyn File| verify_batches(copy, base, bytes.clone(), |_| Ok(()));
    copy_unless_on_disk(fs, &home.dir, base, file, [bytes.clone()], check_copy)
}

/// Compares the batches in `ranges` of a synced segment with the disk, and durably replaces the
/// segment with a copy if they differ. Returns the file to use from now on.
///
/// The copy has zeros wherever the kernel has dropped a page that the disk lacks. So the copy is
/// passed to `allow_for_dropped_pages`, which must restore these bytes or report their loss.
pub(crate) fn copy_unless_on_disk<E: From<Fault>>(
    fs: &dyn Fs,
    log_dir: &Path,
    base: Offset,
    file: Arc<dyn File>,
    ranges: impl IntoIterator<Item = Range<u64>>,
    allow_for_dropped_pages: impl FnOnce(&dyn File) -> Result<(), E>,
) -> Result<Arc<dyn File>, E> {
    let path = log_dir.join(FileKind::Log.file_name(base));
    for bytes in ranges {
        if !is_intact_on_disk(fs, &path, bytes)? {
            let size = file.stat().map_err(Fault::from_io_error)?.len;
            let copy = linked::replace_with_copy(fs, &path, &*file, size)?;
            fs.sync_dir(log_dir).map_err(Fault::from_sync_dir_error)?;
            allow_for_dropped_pages(&*copy)?;
            return Ok(copy);
        }
    }
    Ok(file)
}

/// Checks each batch in `bytes`, and passes it to `each`.
pub(super) fn verify_batches(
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
pub(super) fn is_intact_on_disk(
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
