//! Implements `Fs` on the real file system, with unbuffered calls such as `pread` and `pwritev`.
//! Reads and writes are retried on `EINTR`.

use std::fs;
use std::io::{self, IoSlice};
use std::ops::Range;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, Once};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ottla_platform::file::set_direct;
use rustix::fs::FlockOperation;
use rustix::io::Errno;

use super::{DirEntry, File, FileStat, Fs, OpenMode, Space};
use crate::time::WallMillis;

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct StdFs;

#[derive(Debug)]
struct StdFile(fs::File);

impl File for StdFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        let mut at = position;
        while let Some(rest) = buf.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.0.read_at(rest, at) {
                Ok(0) => break,
                Ok(count) => {
                    filled += count;
                    at = at.saturating_add(u64::try_from(count).unwrap_or(u64::MAX));
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
        Ok(filled)
    }

    fn read_uncached_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        read_with_direct_io(self.0.as_fd(), buf, position)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        loop {
            match rustix::io::pwritev(&self.0, bufs, position) {
                Err(Errno::INTR) => {}
                result => return Ok(result?),
            }
        }
    }

    fn sync(&self) -> io::Result<()> {
        ottla_platform::file::sync_data(&self.0)
    }

    fn start_sync(&self) -> io::Result<()> {
        ottla_platform::file::start_sync(&self.0)
    }

    fn write_back(&self, bytes: Range<u32>) -> io::Result<()> {
        ottla_platform::file::write_back(&self.0, bytes)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        ottla_platform::file::allocate(&self.0, len)
    }

    fn stat(&self) -> io::Result<FileStat> {
        let metadata = self.0.metadata()?;
        let modified = metadata
            .modified()?
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default();
        Ok(FileStat {
            len: metadata.len(),
            modified: WallMillis::ZERO.saturating_add(modified),
            inode: metadata.ino(),
        })
    }

    fn link_count(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.nlink())
    }

    fn set_modified(&self, modified: WallMillis) -> io::Result<()> {
        let millis = u64::try_from(modified.as_millis()).unwrap_or(0);
        set_modified_if_allowed(&self.0, UNIX_EPOCH + Duration::from_millis(millis))
    }

    fn fd(&self) -> Option<BorrowedFd<'_>> {
        Some(self.0.as_fd())
    }
}

impl Fs for StdFs {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn File>> {
        let mut options = fs::OpenOptions::new();
        options.read(true).write(mode != OpenMode::Read);
        match mode {
            OpenMode::Read | OpenMode::Existing => {}
            OpenMode::Create => {
                options.create(true).truncate(false);
            }
            OpenMode::New => {
                options.create_new(true);
            }
        }
        Ok(Arc::new(StdFile(options.open(path)?)))
    }

    fn inode(&self, path: &Path) -> io::Result<u64> {
        Ok(fs::metadata(path)?.ino())
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let mut entries = Vec::new();
        for entry in fs::read_dir(dir)? {
            let entry = entry?;
            // Skip names that are not UTF-8. ottla never creates them, and `DirEntry` cannot
            // represent them.
            if let Ok(name) = entry.file_name().into_string() {
                entries.push(DirEntry {
                    name,
                    is_dir: entry.file_type()?.is_dir(),
                });
            }
        }
        entries.sort_unstable();
        Ok(entries)
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        match fs::create_dir(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let parent = dir.parent().ok_or(error)?;
                self.create_dir(parent)?;
                fs::create_dir(dir)?;
            }
            Err(_) if dir.is_dir() => return sync_dir_entry_if_permitted(dir),
            made => made?,
        }
        sync_dir_entry(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        if fs::symlink_metadata(path)?.is_dir() {
            fs::remove_dir_all(path)
        } else {
            fs::remove_file(path)
        }
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        sync_open_dir(&fs::File::open(dir)?)
    }

    fn lock(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        lock_file(&file)?;
        Ok(Arc::new(StdFile(file)))
    }

    fn space(&self, dir: &Path) -> io::Result<Space> {
        let volume = rustix::fs::statvfs(dir)?;
        Ok(Space {
            total: volume.f_blocks.saturating_mul(volume.f_frsize),
            available: volume.f_bavail.saturating_mul(volume.f_frsize),
        })
    }

    fn reserved(&self, dir: &Path) -> io::Result<u64> {
        let volume = rustix::fs::statvfs(dir)?;
        let blocks = volume.f_bfree.saturating_sub(volume.f_bavail);
        Ok(blocks.saturating_mul(volume.f_frsize))
    }
}

/// Implements [`File::read_uncached_at`] for a real file. `O_DIRECT` is set only during the call,
/// and the read goes through an aligned buffer, so `buf` and `position` may be unaligned.
pub fn read_with_direct_io(fd: BorrowedFd<'_>, buf: &mut [u8], position: u64) -> io::Result<usize> {
    const ALIGNMENT: usize = 4096;
    let skip = usize::try_from(position % ALIGNMENT as u64).unwrap_or_default();
    let len = (skip + buf.len()).next_multiple_of(ALIGNMENT);
    let mut room = vec![0; len + ALIGNMENT];
    let padding = room.as_ptr().addr().wrapping_neg() % ALIGNMENT;
    let blocks = &mut room[padding..padding + len];
    set_direct(fd, true)?;
    let read =
        rustix::io::retry_on_intr(|| rustix::io::pread(fd, &mut *blocks, position - skip as u64));
    set_direct(fd, false)?;
    let count = read?.saturating_sub(skip).min(buf.len());
    buf[..count].copy_from_slice(&blocks[skip..skip + count]);
    Ok(count)
}

/// Sets a file's modification time, unless the file system refuses. Only a file's owner may set it,
/// and on some network shares every file belongs to root. The file then keeps the time of its last
/// write, which is later, so no record expires early.
pub(crate) fn set_modified_if_allowed(file: &fs::File, modified: SystemTime) -> io::Result<()> {
    static WARNING: Once = Once::new();
    let refusals = [
        Errno::PERM,
        Errno::ACCESS,
        Errno::NOTSUP,
        Errno::OPNOTSUPP,
        Errno::NOSYS,
        Errno::INVAL,
    ];
    match file.set_modified(modified) {
        Err(error) if Errno::from_io_error(&error).is_some_and(|it| refusals.contains(&it)) => {
            WARNING.call_once(|| {
                tracing::warn!(%error, "a file system refuses to set the time of a file, so records \
                    without timestamps may be kept longer than their retention");
            });
            Ok(())
        }
        result => result,
    }
}

/// Locks a file with `flock` and, where possible, also with `fcntl`. The `fcntl` lock keeps out a
/// Kafka broker, which does not use `flock`.
fn lock_file(file: &fs::File) -> io::Result<()> {
    let locked = rustix::fs::fcntl_lock(file, FlockOperation::NonBlockingLockExclusive);
    // Fail only if another process holds the lock. Any other error is taken to mean that the file
    // system does not support `fcntl` locks. In that case no other process can hold such a lock.
    if let Err(Errno::AGAIN | Errno::ACCESS) = locked {
        return Err(io::ErrorKind::WouldBlock.into());
    }
    if file.try_lock().is_ok() {
        return Ok(());
    }
    // On NFS and macOS, our own `fcntl` lock may have blocked the `flock` call. Release the `fcntl`
    // lock and try `flock` again.
    let _ = rustix::fs::fcntl_lock(file, FlockOperation::Unlock);
    Ok(file.try_lock()?)
}

/// Makes the entry of `dir` in its parent directory durable.
fn sync_dir_entry(dir: &Path) -> io::Result<()> {
    let Some(parent) = dir.parent() else {
        return Ok(());
    };
    let parent = if parent.as_os_str().is_empty() {
        Path::new(".")
    } else {
        parent
    };
    sync_open_dir(&fs::File::open(parent)?)
}

/// Syncs an open directory. A failed sync must never be retried, so errors are wrapped in
/// `ErrorKind::Other`. Without the wrapping, a caller could treat an error such as `ENOMEM` as
/// temporary and retry.
fn sync_open_dir(dir: &fs::File) -> io::Result<()> {
    ottla_platform::file::sync_all(dir).map_err(io::Error::other)
}

fn sync_dir_entry_if_permitted(dir: &Path) -> io::Result<()> {
    match sync_dir_entry(dir) {
        // This process may not open the parent directory, so it cannot sync it. Assume that another
        // user created `dir` long ago, so that no sync is needed.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        done => done,
    }
}

#[cfg(test)]
mod tests {
    use super::super::{read_all, replace, write_all_at};
    use super::*;

    #[test]
    fn a_vectored_write_is_read_back_and_reading_stops_at_the_end() {
        let dir = tempfile::tempdir().unwrap();
        let file = StdFs.open(&dir.path().join("a"), OpenMode::New).unwrap();
        let written = file
            .write_at(&[IoSlice::new(b"ab"), IoSlice::new(b"cde")], 1)
            .unwrap();
        let mut buf = [9; 8];
        assert_eq!((written, file.read_at(&mut buf, 0).unwrap()), (5, 6));
        assert_eq!(&buf, b"\0abcde\x09\x09");
    }

    #[test]
    fn the_modification_time_can_be_set() {
        let dir = tempfile::tempdir().unwrap();
        let file = StdFs.open(&dir.path().join("a"), OpenMode::New).unwrap();
        let then = WallMillis::from_millis(1_234_567);
        file.set_modified(then).unwrap();
        assert_eq!(file.stat().unwrap().modified, then);
    }

    #[test]
    #[cfg_attr(not(target_os = "linux"), ignore = "the fallback extends the file")]
    fn preallocation_does_not_change_the_file_length() {
        let dir = tempfile::tempdir().unwrap();
        let file = StdFs.open(&dir.path().join("a"), OpenMode::Create).unwrap();
        write_all_at(&*file, b"abc", 0).unwrap();
        file.allocate(1 << 16).unwrap();
        assert_eq!(file.stat().unwrap().len, 3);
    }

    #[test]
    fn replacing_a_file_leaves_only_the_new_content_and_no_temporary_file() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a");
        replace(&StdFs, &path, b"longer than next").unwrap();
        replace(&StdFs, &path, b"next").unwrap();
        assert_eq!(read_all(&StdFs, &path, 100).unwrap(), b"next");
        assert!(read_all(&StdFs, &path, 3).is_err());
        assert_eq!(StdFs.list(dir.path()).unwrap().len(), 1);
    }

    #[test]
    fn a_second_lock_of_one_file_is_refused_until_the_first_is_dropped() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(".lock");
        let first = StdFs.lock(&path).unwrap();
        let refused = StdFs.lock(&path).unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::WouldBlock);
        drop(first);
        StdFs.lock(&path).unwrap();
    }
}
