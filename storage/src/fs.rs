//! The file system interface of the storage crate.
//!
//! - A write is visible immediately, but durable only after [`File::sync`].
//! - Creating, renaming or removing a file is durable only after [`Fs::sync_dir`] on its directory.
//! - [`Fs::create_dir`] makes the new directory durable before it returns. Otherwise a crash could
//!   lose the synced files inside it.
//! - An implementation never retries a failed sync. It returns the error, and the caller takes the
//!   data directory offline (invariant S7).
//!
//! [`StdFs`] is the real implementation. Tests also use an in-memory disk, and a wrapper over real
//! files that can discard unsynced writes.

#![expect(
    clippy::missing_errors_doc,
    reason = "every call passes on the operating system's error; kinds that mean something are named"
)]

use std::fmt::Debug;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::BorrowedFd;
use std::path::Path;
use std::sync::Arc;

use crate::time::WallMillis;

mod std_fs;

pub(crate) use std_fs::set_modified_if_allowed;
pub use std_fs::{StdFs, read_with_direct_io};

/// How [`Fs::open`] opens a file. Every mode but `Read` allows reads and writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// Opens an existing file for reading only.
    Read,
    /// Opens an existing file for reading and writing.
    Existing,
    /// Opens a file for reading and writing, and creates it if it is missing. An existing file
    /// keeps its contents.
    Create,
    /// Creates an empty file for reading and writing. Fails with `AlreadyExists` if the name is
    /// taken.
    New,
}

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct DirEntry {
    /// The name, without the directory.
    pub name: String,
    /// Whether the entry is a subdirectory.
    pub is_dir: bool,
}

/// The metadata of an open file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStat {
    /// Length in bytes.
    pub len: u64,
    /// The file's modification time.
    pub modified: WallMillis,
    /// Distinguishes the file from the other files of its volume.
    pub inode: u64,
}

/// The capacity and free space of a volume, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Size of the volume.
    pub total: u64,
    /// The free space that an unprivileged process can use.
    pub available: u64,
}

/// An open file. Each read or write specifies its own byte position, so several readers and one
/// writer can share the handle.
pub trait File: Debug + Send + Sync {
    /// Reads from `position` until `buf` is full or the file ends. Returns the number of bytes
    /// read.
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;

    /// Like [`File::read_at`], but bypasses the page cache. It returns what the disk has after the
    /// pending writes have reached it, which differs from the cache after a failed sync.
    ///
    /// Fails if the system cannot bypass its cache. No other thread may use the handle meanwhile.
    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize>;

    /// Writes `bufs` consecutively at `position` with one system call. Returns the number of bytes
    /// written, which may be less than asked.
    ///
    /// Writing at the end extends the file. A full disk causes the error `StorageFull`.
    fn write_at(&self, bufs: &[IoSlice<'_>], position: u64) -> io::Result<usize>;

    /// Makes the file's data and length durable (`fdatasync`). After an error, the caller must take
    /// the data directory offline (invariant S7).
    fn sync(&self) -> io::Result<()>;

    /// Starts to write the data to the disk without waiting for it, so that the next [`File::sync`]
    /// takes less time.
    ///
    /// This method makes nothing durable, and an implementation may do nothing at all. After an
    /// error, the caller must take the data directory offline (invariant S7).
    fn start_sync(&self) -> io::Result<()> {
        Ok(())
    }

    /// Like [`File::start_sync`], but only for these bytes, and waits until they are written. This
    /// divides the work of a large sync.
    fn write_back(&self, _bytes: Range<u32>) -> io::Result<()> {
        Ok(())
    }

    /// Truncates the file to `len` bytes, or extends it with zeros.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Reserves disk space for the file's first `len` bytes. On systems other than Linux, a shorter
    /// file is also extended to `len` bytes.
    fn allocate(&self, len: u64) -> io::Result<()>;

    /// Returns the file's length, modification time and inode.
    fn stat(&self) -> io::Result<FileStat>;

    /// The number of hard links to the file, which is zero once all its names are removed.
    fn link_count(&self) -> io::Result<u64>;

    /// Sets the file's modification time. Does nothing on a file system that does not allow it.
    fn set_modified(&self, modified: WallMillis) -> io::Result<()>;

    /// The file descriptor, for system calls such as `sendfile`. `None` if the file lives in
    /// memory.
    fn fd(&self) -> Option<BorrowedFd<'_>>;
}

/// A file system. It does not restrict paths, so callers must stay within their own directory tree.
pub trait Fs: Debug + Send + Sync {
    /// Opens a file.
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>>;

    /// The [inode](FileStat::inode) of the file at `path`. This call needs no file descriptor.
    fn inode(&self, path: &Path) -> io::Result<u64>;

    /// Returns the entries of `dir`, sorted by name. Names that are not UTF-8 are skipped.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;

    /// Creates `dir` and its missing parents, and makes each directory durable before creating the
    /// next.
    ///
    /// If `dir` already exists, this method still tries to sync its parent. An earlier process may
    /// have been killed between creating `dir` and syncing.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Renames a file or a directory. If a file named `to` exists, that file is replaced
    /// atomically.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Removes a file, or a directory with all its contents. Fails with `NotFound` if `path` does
    /// not exist.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// Makes the entries of `dir` durable. An error for lack of file descriptors or memory means
    /// that the sync was not attempted. After any other error, the caller must take the data
    /// directory offline (invariant S7).
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Creates `path` if needed and locks it against other processes until the returned file is
    /// dropped.
    ///
    /// Fails with `WouldBlock` if another process holds the lock.
    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>>;

    /// The capacity and free space of the volume that holds `dir`.
    fn space(&self, dir: &Path) -> io::Result<Space>;

    /// The number of free bytes that are reserved for privileged processes, on the volume that
    /// holds `dir`.
    fn reserved(&self, _dir: &Path) -> io::Result<u64> {
        Ok(0)
    }
}

/// Opens a file, or returns `None` if the file does not exist.
pub(crate) fn open_if_exists(
    fs: &dyn Fs,
    path: &Path,
    mode: OpenMode,
) -> io::Result<Option<Arc<dyn File>>> {
    match fs.open(path, mode) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// Fills `buf` from `position`, or fails with `UnexpectedEof`.
pub fn read_exact_at(file: &dyn File, buf: &mut [u8], position: u64) -> io::Result<()> {
    if file.read_at(buf, position)? == buf.len() {
        Ok(())
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// The bytes of the whole blocks that a real file has beyond its end.
pub(crate) fn bytes_beyond_end(file: &dyn File) -> Option<u64> {
    const SECTOR_BYTES: u64 = 512;
    const BLOCK_BYTES: u64 = 4096;
    let stat = rustix::fs::fstat(file.fd()?).ok()?;
    let allocated = u64::try_from(stat.st_blocks).ok()? * SECTOR_BYTES;
    let needed = u64::try_from(stat.st_size)
        .ok()?
        .next_multiple_of(BLOCK_BYTES);
    Some(allocated.saturating_sub(needed))
}

/// Whether [`File::read_uncached_at`] works for `file`. This tries one read, because some file
/// systems accept `O_DIRECT` and then refuse the reads.
pub(crate) fn can_bypass_cache(file: &dyn File) -> bool {
    file.read_uncached_at(&mut [0], 0).is_ok()
}

/// Reads a file sequentially from its start.
#[derive(Debug)]
pub(crate) struct SequentialReader<'a> {
    file: &'a dyn File,
    position: u64,
}

impl<'a> SequentialReader<'a> {
    pub(crate) fn new(file: &'a dyn File) -> Self {
        Self { file, position: 0 }
    }
}

impl io::Read for SequentialReader<'_> {
    fn read(&mut self, buf: &mut [u8]) -> io::Result<usize> {
        let count = self.file.read_at(buf, self.position)?;
        self.position += count as u64;
        Ok(count)
    }
}

/// Writes all of `bytes` at `position`, in as many calls as it takes.
pub fn write_all_at(file: &dyn File, mut bytes: &[u8], mut position: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        let written = file.write_at(&[IoSlice::new(bytes)], position)?;
        if written == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes = bytes.get(written..).unwrap_or_default();
        position = position.saturating_add(u64::try_from(written).unwrap_or(u64::MAX));
    }
    Ok(())
}

/// Atomically replaces the contents of `path`. Writes and syncs a temporary file, renames it, and
/// syncs the directory.
///
/// After a crash the file holds either what it held before or all of `bytes`.
pub fn replace(fs: &dyn Fs, path: &Path, bytes: &[u8]) -> io::Result<()> {
    let aside = path.with_added_extension("tmp");
    let file = fs.open(&aside, OpenMode::Create)?;
    file.set_len(0)?;
    write_all_at(&*file, bytes, 0)?;
    file.sync()?;
    drop(file);
    fs.rename(&aside, path)?;
    path.parent().map_or(Ok(()), |dir| fs.sync_dir(dir))
}

/// Reads the whole file. Fails with `FileTooLarge` if it has more than `limit` bytes.
pub fn read_all(fs: &dyn Fs, path: &Path, limit: u64) -> io::Result<Vec<u8>> {
    let file = fs.open(path, OpenMode::Read)?;
    let len = file.stat()?.len;
    if len > limit {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut bytes = vec![0; usize::try_from(len).map_err(|_| io::ErrorKind::FileTooLarge)?];
    read_exact_at(&*file, &mut bytes, 0)?;
    Ok(bytes)
}
