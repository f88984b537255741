//! The file `checksums`, which guards the files in its directory whose formats have no checksum of their own.
//!
//! - All guarded files can be rebuilt from the log (S8). A file that does not match its entry is rebuilt, never believed.
//! - A file without an entry is believed, because earlier releases write no entries. A damaged `checksums` file has no entries.
//! - A crash between the two writes, or a run of an earlier release, leaves a mismatch. That costs only the rebuild.
//!
//! The format is described in docs/formats/log-directory.md.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_platform::sync::Mutex;

use crate::directory::{Fault, replace_file};
use crate::fs::{Fs, read_all};

pub(crate) const FILE: &str = "checksums";
/// Room for the entries of a million segments.
const FILE_BYTES_MAX: u64 = 128 << 20;

type Entries = BTreeMap<String, u32>;

/// The checksums of one directory, read on first use. Only one thread at a time writes a directory's files.
#[derive(Debug)]
pub(crate) struct Checksums {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    entries: Mutex<Option<Entries>>,
}

impl Checksums {
    pub(crate) fn new(fs: Arc<dyn Fs>, dir: &Path) -> Self {
        Self {
            fs,
            dir: dir.to_owned(),
            entries: Mutex::default(),
        }
    }

    fn with<T>(&self, then: impl FnOnce(&mut Entries) -> T) -> io::Result<T> {
        let mut entries = self.entries.lock();
        if entries.is_none() {
            *entries = Some(self.load()?);
        }
        Ok(then(entries.get_or_insert_default()))
    }

    fn load(&self) -> io::Result<Entries> {
        let path = self.dir.join(FILE);
        let entries = match read_all(&*self.fs, &path, FILE_BYTES_MAX) {
            Ok(bytes) => decode(&bytes),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Some(Entries::new()),
            Err(error) if error.kind() == io::ErrorKind::FileTooLarge => None,
            Err(error) => return Err(error),
        };
        Ok(entries.unwrap_or_else(|| {
            tracing::warn!(path = %path.display(), "ignoring a damaged file of checksums");
            Entries::new()
        }))
    }

    /// The CRC-32 that the file `name` must have, if it has an entry.
    pub(crate) fn of(&self, name: &str) -> io::Result<Option<u32>> {
        self.with(|entries| entries.get(name).copied())
    }

    /// The names of all files that have an entry, in ascending order.
    pub(crate) fn names(&self) -> io::Result<Vec<String>> {
        self.with(|entries| entries.keys().cloned().collect())
    }

    /// Reads a guarded file. The error is `InvalidData` if the file does not match its entry.
    pub(crate) fn read(&self, name: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
        let bytes = read_all(&*self.fs, &self.dir.join(name), bytes_max)?;
        match self.of(name)? {
            Some(crc) if crc != crc32fast::hash(&bytes) => Err(mismatch()),
            _ => Ok(bytes),
        }
    }

    /// Replaces guarded files and their entries. The caller syncs the directory.
    pub(crate) fn write(&self, files: &[(&str, &[u8])]) -> Result<(), Fault> {
        for (name, bytes) in files {
            replace_file(&*self.fs, &self.dir.join(name), bytes)?;
        }
        self.note(files)
    }

    /// Stores the entries of files that already have these contents.
    pub(crate) fn note(&self, files: &[(&str, &[u8])]) -> Result<(), Fault> {
        self.change(|entries| {
            for (name, bytes) in files {
                entries.insert((*name).to_owned(), crc32fast::hash(bytes));
            }
        })
    }

    /// Removes an entry from the file.
    pub(crate) fn remove(&self, name: &str) -> Result<(), Fault> {
        self.change(|entries| {
            entries.remove(name);
        })
    }

    /// Drops the entries of files that no longer exist. The next change removes them from the file.
    pub(crate) fn retain(&self, exists: impl Fn(&str) -> bool) -> io::Result<()> {
        self.with(|entries| entries.retain(|name, _| exists(name)))
    }

    fn change(&self, change: impl FnOnce(&mut Entries)) -> Result<(), Fault> {
        let old = self
            .with(|entries| entries.clone())
            .map_err(Fault::of_call)?;
        let mut new = old.clone();
        change(&mut new);
        if new != old {
            // The lock is not held during the write, so that readers of indexes never wait for a sync.
            replace_file(&*self.fs, &self.dir.join(FILE), encode(&new).as_bytes())?;
            *self.entries.lock() = Some(new);
        }
        Ok(())
    }
}

pub(crate) fn mismatch() -> io::Error {
    io::Error::new(
        io::ErrorKind::InvalidData,
        "the file does not match its checksum",
    )
}

/// Whether an error of [`Checksums::read`] means that the file is damaged, rather than that reading it failed.
pub(crate) fn is_damage(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        io::ErrorKind::InvalidData | io::ErrorKind::FileTooLarge
    )
}

fn encode(entries: &Entries) -> String {
    let mut text = String::from("1\n");
    for (name, crc) in entries {
        let _ = writeln!(text, "{crc:08x} {name}");
    }
    let own = crc32fast::hash(text.as_bytes());
    let _ = writeln!(text, "{own:08x}");
    text
}

fn decode(bytes: &[u8]) -> Option<Entries> {
    let hex = |text| u32::from_str_radix(text, 16).ok();
    let text = std::str::from_utf8(bytes).ok()?;
    let (body, own) = text.split_at_checked(text.len().checked_sub(9)?)?;
    if hex(own.trim_end())? != crc32fast::hash(body.as_bytes()) {
        return None;
    }
    let lines = body.strip_prefix("1\n")?.lines();
    lines
        .map(|line| {
            let (crc, name) = line.split_once(' ')?;
            Some((name.to_owned(), hex(crc)?))
        })
        .collect()
}
