//! The file system interface that this crate uses, and its implementation on the real file system.
//!
//! The crate relies on these durability guarantees and no others:
//!
//! - A file's bytes are durable once [`File::sync`] has returned.
//! - A directory's entries are durable once [`Fs::sync_dir`] has returned.
//! - A new directory's own name is durable once [`Fs::create_dir`] has returned.
//!
//! The caller must never retry a failed sync. The kernel may have dropped the dirty pages, so a
//! second call could falsely report success.

#![allow(
    clippy::missing_errors_doc,
    reason = "each call fails as the system call it stands for"
)]

#[cfg(test)]
pub(crate) mod memory;

use std::fmt;
use std::io;
use std::ops::Deref;
use std::path::Path;
use std::sync::Arc;

use std::os::unix::fs::{FileExt, OpenOptionsExt as _, PermissionsExt as _};

/// Operations on the paths and directories of a file system.
pub trait Fs: fmt::Debug + Send + Sync {
    /// Creates `dir` and syncs its parent directory, which must exist. The parent is synced even if
    /// `dir` already exists, because an earlier process may have been killed between creating `dir`
    /// and syncing.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Creates an empty file for reading and writing. It fails if the name exists.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>>;

    /// Opens an existing file for reading and writing.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>>;

    /// Opens an existing file for reading only. Use this method if the file system may be mounted
    /// read-only.
    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        self.open(path)
    }

    /// Renames a file atomically, replacing any file at `to`.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Unlinks a file.
    fn remove(&self, path: &Path) -> io::Result<()>;

    /// The names of the files and directories in `dir`, sorted.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Makes every create, rename and remove in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
}

/// An open file.
pub trait File: fmt::Debug + Send + Sync {
    /// Returns the file's size in bytes.
    fn size(&self) -> io::Result<u64>;

    /// Reads exactly `buf.len()` bytes from `position`.
    fn read_at(&self, position: u64, buf: &mut [u8]) -> io::Result<()>;

    /// Writes all of `bytes` at `position`, growing the file if need be.
    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()>;

    /// Makes everything written so far durable.
    fn sync(&self) -> io::Result<()>;

    /// Maps the file's content into memory. The file must never change again.
    fn map(&self) -> io::Result<Mapping>;
}

/// The content of an immutable file.
#[derive(Debug)]
pub enum Mapping {
    /// A memory map of the file.
    Map(memmap2::Mmap),
    /// A copy on the heap, for files that cannot be mapped.
    Copy(Vec<u8>),
}

impl Deref for Mapping {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Self::Map(map) => map,
            Self::Copy(bytes) => bytes,
        }
    }
}

impl AsRef<[u8]> for Mapping {
    fn as_ref(&self) -> &[u8] {
        self
    }
}

/// Whether `error` means that the disk is full or a disk quota is exceeded.
pub(crate) fn is_disk_full_error(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded
    )
}

pub(crate) fn read_all(fs: &dyn Fs, path: &Path) -> io::Result<Vec<u8>> {
    let file = fs.open_to_read(path)?;
    let size = usize::try_from(file.size()?).map_err(|_| io::ErrorKind::FileTooLarge)?;
    let mut content = vec![0; size];
    file.read_at(0, &mut content)?;
    Ok(content)
}

/// Lists the names in `dir`. The list is empty if the directory does not exist.
pub(crate) fn list_or_empty(fs: &dyn Fs, dir: &Path) -> io::Result<Vec<String>> {
    match fs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        names => names,
    }
}

/// Renames each file in `names` to `NAME.aside`, in the given order, and syncs `dir` after each
/// rename. A node never loads `.aside` files.
pub(crate) fn rename_with_aside_suffix(
    fs: &dyn Fs,
    dir: &Path,
    names: impl IntoIterator<Item = String>,
) -> io::Result<()> {
    for name in names {
        fs.rename(&dir.join(&name), &dir.join(name + ".aside"))?;
        fs.sync_dir(dir)?;
    }
    Ok(())
}

/// The operating system's file system.
#[derive(Clone, Copy, Debug, Default)]
pub struct StdFs;

impl Fs for StdFs {
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        match std::fs::create_dir(dir) {
            Err(_) if dir.is_dir() => {}
            made => made?,
        }
        // Make the directory private: Raft commands may hold secrets, and older releases left
        // world-readable files in it. Ignore a failure, because some file systems do not support
        // permissions.
        let _ = std::fs::set_permissions(dir, std::fs::Permissions::from_mode(0o700));
        let parent = dir.parent().unwrap_or(dir);
        self.sync_dir(parent)
    }

    fn create(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = std::fs::OpenOptions::new()
            .read(true)
            .write(true)
            .create_new(true)
            .mode(0o600)
            .open(path)?;
        Ok(Arc::new(StdFile(file)))
    }

    fn open(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        let file = std::fs::OpenOptions::new()
            .read(true)
            .write(true)
            .open(path)?;
        Ok(Arc::new(StdFile(file)))
    }

    fn open_to_read(&self, path: &Path) -> io::Result<Arc<dyn File>> {
        Ok(Arc::new(StdFile(std::fs::File::open(path)?)))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        std::fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        std::fs::remove_file(path)
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in std::fs::read_dir(dir)? {
            // This crate creates only UTF-8 names, so other names can be skipped.
            if let Ok(name) = entry?.file_name().into_string() {
                names.push(name);
            }
        }
        names.sort();
        Ok(names)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        ottla_platform::file::sync_all(&std::fs::File::open(dir)?)
    }
}

#[derive(Debug)]
struct StdFile(std::fs::File);

impl File for StdFile {
    fn size(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, position: u64, buf: &mut [u8]) -> io::Result<()> {
        self.0.read_exact_at(buf, position)
    }

    fn write_at(&self, position: u64, bytes: &[u8]) -> io::Result<()> {
        self.0.write_all_at(bytes, position)
    }

    fn sync(&self) -> io::Result<()> {
        ottla_platform::file::sync_data(&self.0)
    }

    fn map(&self) -> io::Result<Mapping> {
        if self.size()? == 0 {
            return Ok(Mapping::Copy(Vec::new()));
        }
        #[expect(
            unsafe_code,
            reason = "a map of a file that this process never writes or truncates again; the data \
                      directory's lock keeps other processes out"
        )]
        // SAFETY: callers map only sealed segments. A sealed segment may be renamed or unlinked but
        // is never rewritten, so the mapped pages do not change.
        let map = unsafe { memmap2::Mmap::map(&self.0)? };
        Ok(Mapping::Map(map))
    }
}
