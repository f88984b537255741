//! A lossy disk over real files, for a real process. Unsynced changes are lost when the process
//! dies.
//!
//! It has two directories. The process reads and writes the *live* one with ordinary descriptors,
//! so `sendfile` and memory maps work. A sync copies the changes to the *durable* one. Opening the
//! disk simulates the power cut: it discards the live directory and rebuilds it from the durable
//! one.
//!
//! - File data and length become durable with [`LossyFile::sync`]; after [`LossyDisk::write_back`],
//!   some of them earlier.
//! - A name (create, rename, remove) becomes durable with [`LossyDisk::sync_dir`] of its directory,
//!   never earlier. A synced file whose name was never synced is lost. The path to a new directory
//!   is durable as soon as it is created, as both ports require.
//! - `kill -9` keeps the page cache, so plain writes are enough to make the durable directory
//!   survive it.
//! - [`LossyDisk::reopen`] is for a process that died without a power cut, so that the kernel has
//!   written its page cache back.
//!
//! The durable directory holds `inodes/<id>` (the synced bytes of a file) and `names.log`: one JSON
//! line for every directory sync, with the directory's id and its entries. A file `FAULTS` beside
//! them makes the disk fail, hang or fill: see `faults`.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, IoSlice, Write as _};
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::fs::{FileExt, MetadataExt as _};
use std::path::{Component, Path, PathBuf};
use std::sync::Arc;

use ottla_platform::sync::Mutex;

mod faults;
mod raft_port;
mod ranges;
mod storage_port;
mod tree;
mod write_back;

use faults::Faults;
pub(crate) use faults::{HANGS_AT, NO_SPACE};
use ranges::Ranges;
use tree::{InodeId, Tree};
use write_back::WriteBack;

/// In the durable directory: the synced bytes, the names, and a live directory that is being made
/// durable.
const INODES: &str = "inodes";
const NAMES: &str = "names.log";
const KEPT: &str = "kept";
/// A marker file that exists while the live directory is being rebuilt from the durable one.
const REBUILDING: &str = "rebuilding";

/// A smaller file without blocks may have its bytes in its inode, or only in memory so far.
const HOLE_BYTES_MIN: u64 = 32 << 20;

/// The disk: one live and one durable directory.
#[derive(Debug)]
pub struct LossyDisk {
    live: PathBuf,
    inodes: PathBuf,
    faults: Arc<Faults>,
    write_back: Arc<WriteBack>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    tree: Tree,
    names: fs::File,
    /// The unsynced ranges of every file that has been opened, by id. They must outlive the file's
    /// descriptors.
    files: BTreeMap<InodeId, Arc<Mutex<Ranges>>>,
}

/// An open file of the disk.
#[derive(Debug)]
pub(crate) struct LossyFile {
    live: fs::File,
    /// Where the synced bytes are; `None` for a lock, which has none.
    durable: Option<Durable>,
    dirty: Arc<Mutex<Ranges>>,
}

/// The durable side of an open file.
#[derive(Debug)]
struct Durable {
    bytes: PathBuf,
    /// The file's path when it was opened.
    path: PathBuf,
    faults: Arc<Faults>,
    write_back: Arc<WriteBack>,
}

/// How a file is opened, in the terms that both file-system ports use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mode {
    Read,
    Existing,
    Create,
    New,
}

impl LossyDisk {
    /// Opens the disk after its process died without a power cut. The contents of the live
    /// directory become durable.
    ///
    /// # Errors
    /// Any error of the underlying file system.
    pub fn reopen(live: &Path, durable: &Path) -> io::Result<Self> {
        let kept = durable.join(KEPT);
        let gone = durable.join("gone");
        remove_dir(&gone)?;
        // If `kept` exists, an earlier process died before it had finished adopting that directory.
        if !kept.exists() {
            if durable.join(REBUILDING).exists() {
                return Self::cut_power(live, durable);
            }
            match fs::rename(live, &kept) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    return Self::cut_power(live, durable);
                }
                renamed => renamed?,
            }
        }
        remove_dir(&durable.join(INODES))?;
        fs::write(durable.join(NAMES), "")?;
        let disk = Self::cut_power(live, durable)?;
        disk.take_over(&kept, live)?;
        fs::rename(&kept, &gone)?;
        remove_dir(&gone)?;
        Ok(disk)
    }

    /// Simulates a power cut by replacing the live directory with the contents of the durable one.
    ///
    /// # Errors
    /// Any error of the underlying file system, or `InvalidData` if `durable` is not the durable
    /// side of such a disk.
    pub fn open(live: &Path, durable: &Path) -> io::Result<Self> {
        if durable.join(KEPT).exists() {
            return Self::reopen(live, durable);
        }
        Self::cut_power(live, durable)
    }

    /// Makes some changes durable before their sync, in no particular order, so that a power cut
    /// can leave torn writes.
    #[must_use]
    pub fn write_back(mut self) -> Self {
        self.write_back = Arc::new(WriteBack::on());
        self
    }

    fn cut_power(live: &Path, durable: &Path) -> io::Result<Self> {
        let inodes = durable.join(INODES);
        fs::create_dir_all(&inodes)?;
        let log = durable.join(NAMES);
        let names = fs::OpenOptions::new()
            .append(true)
            .create(true)
            .open(&log)?;
        let mut tree = Tree::replay(&fs::read_to_string(&log)?)?;
        for entry in fs::read_dir(&inodes)? {
            let id = entry?
                .file_name()
                .to_str()
                .and_then(|name| name.parse().ok());
            tree.never_use(id.ok_or(io::ErrorKind::InvalidData)?);
        }
        // Mark the live directory as invalid until it is completely rebuilt.
        let rebuilding = durable.join(REBUILDING);
        fs::write(&rebuilding, "")?;
        remove_dir(live)?;
        fs::create_dir_all(live)?;
        rebuild(&tree, Tree::ROOT, live, &inodes)?;
        fs::remove_file(&rebuilding)?;
        let state = Mutex::new(State {
            tree,
            names,
            files: BTreeMap::new(),
        });
        Ok(Self {
            live: live.to_owned(),
            inodes,
            faults: Arc::new(Faults::new(live, durable)),
            write_back: Arc::default(),
            state,
        })
    }

    /// Makes the files and directories below `from` durable as they are, and links them into the
    /// live directory.
    fn take_over(&self, from: &Path, to: &Path) -> io::Result<()> {
        for entry in fs::read_dir(from)? {
            let entry = entry?;
            let path = to.join(entry.file_name());
            let names = self.names_to(&path)?;
            if entry.file_type()?.is_dir() {
                fs::create_dir(&path)?;
                self.state.lock().tree.directory(&names)?;
                self.take_over(&entry.path(), &path)?;
            } else {
                fs::hard_link(entry.path(), &path)?;
                let id = self.state.lock().tree.file(&names)?;
                copy(&path, &self.inodes.join(id.to_string()))?;
            }
        }
        let names = self.names_to(to)?;
        self.state.lock().sync_directory(&names)
    }

    /// The names below the live directory that lead to `path`.
    fn names_to<'p>(&self, path: &'p Path) -> io::Result<Vec<&'p str>> {
        let below = path
            .strip_prefix(&self.live)
            .map_err(|_| io::ErrorKind::InvalidInput)?;
        below
            .components()
            .filter(|component| !matches!(component, Component::CurDir))
            .map(|component| match component {
                Component::Normal(name) => name
                    .to_str()
                    .ok_or_else(|| io::ErrorKind::InvalidInput.into()),
                _ => Err(io::ErrorKind::InvalidInput.into()),
            })
            .collect()
    }

    fn open_file(&self, path: &Path, mode: Mode) -> io::Result<LossyFile> {
        let names = self.names_to(path)?;
        let mut options = fs::OpenOptions::new();
        options.read(true).write(mode != Mode::Read);
        options
            .create(mode == Mode::Create)
            .create_new(mode == Mode::New)
            .truncate(false);
        // The lock is held across the system call: the tree and the live directory change together.
        let mut state = self.state.lock();
        let live = options.open(path)?;
        let id = state.tree.file(&names)?;
        let dirty = Arc::clone(state.files.entry(id).or_default());
        Ok(LossyFile {
            live,
            durable: Some(Durable {
                bytes: self.inodes.join(id.to_string()),
                path: path.to_owned(),
                faults: Arc::clone(&self.faults),
                write_back: Arc::clone(&self.write_back),
            }),
            dirty,
        })
    }

    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        self.faults.before_sync(dir)?;
        let names = self.names_to(dir)?;
        let mut state = self.state.lock();
        fs::create_dir_all(dir)?;
        state.tree.directory(&names)?;
        for depth in 0..names.len() {
            let parent = names.get(..depth).unwrap_or_default();
            state.sync_directory(parent)?;
        }
        Ok(())
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.faults.before_change(from);
        let from_names = self.names_to(from)?;
        let to_names = self.names_to(to)?;
        let mut state = self.state.lock();
        fs::rename(from, to)?;
        state.tree.rename(&from_names, &to_names)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        self.faults.before_change(path);
        let names = self.names_to(path)?;
        let mut state = self.state.lock();
        if fs::symlink_metadata(path)?.is_dir() {
            fs::remove_dir_all(path)?;
        } else {
            fs::remove_file(path)?;
        }
        state.tree.remove(&names)
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.faults.before_sync(dir)?;
        let names = self.names_to(dir)?;
        self.state.lock().sync_directory(&names)
    }
}

impl State {
    fn sync_directory(&mut self, names: &[&str]) -> io::Result<()> {
        let line = self.tree.sync_directory(names)?;
        self.names.write_all(line.as_bytes())
    }
}

/// Removes a directory with its contents. A missing directory is not an error.
pub(crate) fn remove_dir(dir: &Path) -> io::Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Copies a file. A large file that is a single hole, such as the ballast, stays sparse, because
/// writing it out would take most of a restart.
fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let found = fs::metadata(from)?;
    if found.blocks() == 0 && found.len() >= HOLE_BYTES_MIN {
        return fs::File::create(to)?.set_len(found.len());
    }
    fs::copy(from, to).map(drop)
}

/// Recursively fills `live` with the durable entries of directory `id`.
fn rebuild(tree: &Tree, id: InodeId, live: &Path, inodes: &Path) -> io::Result<()> {
    for (name, child) in tree.durable_entries(id) {
        let path = live.join(name);
        if tree.is_directory(child) {
            fs::create_dir(&path)?;
            rebuild(tree, child, &path, inodes)?;
            continue;
        }
        match copy(&inodes.join(child.to_string()), &path) {
            Ok(()) => {}
            // The name was synced but the file never was, so the file exists and is empty.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                fs::File::create(&path)?;
            }
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

impl Durable {
    fn open(&self) -> io::Result<fs::File> {
        fs::OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&self.bytes)
    }
}

impl LossyFile {
    fn read_at(&self, buf: &mut [u8], position: u64) -> io::Result<usize> {
        let mut filled = 0;
        while let Some(rest) = buf.get_mut(filled..).filter(|rest| !rest.is_empty()) {
            match self.live.read_at(rest, position + filled as u64)? {
                0 => break,
                count => filled += count,
            }
        }
        Ok(filled)
    }

    fn write_at(&self, bufs: &[IoSlice<'_>], position: u64) -> io::Result<usize> {
        if let Some(durable) = &self.durable {
            let end = position + bufs.iter().map(|buf| buf.len() as u64).sum::<u64>();
            let grows = || self.live.metadata().is_ok_and(|file| file.len() < end);
            durable.faults.before_write(&durable.path, grows)?;
        }
        let mut dirty = self.dirty.lock();
        let early = match &self.durable {
            Some(durable) if durable.write_back.is_on() => {
                Some((durable.open()?, &durable.write_back))
            }
            _ => None,
        };
        let mut at = position;
        for buf in bufs {
            self.live.write_all_at(buf, at)?;
            if let Some((durable, write_back)) = &early {
                write_back.write(durable, buf, at)?;
            }
            at += buf.len() as u64;
        }
        dirty.insert(position, at);
        usize::try_from(at - position).map_err(|_| io::ErrorKind::InvalidInput.into())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        if let Some(durable) = &self.durable {
            durable.faults.before_change(&durable.path);
        }
        let mut dirty = self.dirty.lock();
        self.live.set_len(len)?;
        if let Some(durable) = &self.durable
            && durable.write_back.takes_next()
        {
            durable.open()?.set_len(len)?;
        }
        dirty.cut(len);
        Ok(())
    }

    /// Copies what changed since the last sync to the durable side.
    fn sync(&self) -> io::Result<()> {
        let Some(durable) = &self.durable else {
            return Ok(());
        };
        durable.faults.before_sync(&durable.path)?;
        let mut dirty = self.dirty.lock();
        let target = durable.open()?;
        // Apply truncations first. Otherwise old bytes could return where the file was truncated
        // and then extended again.
        if let Some(cut) = dirty.lowest_cut() {
            let len = target.metadata()?.len();
            target.set_len(len.min(cut))?;
        }
        let mut buffer = vec![0; 256 * 1024];
        for (start, end) in dirty.iter() {
            let mut at = start;
            while at < end {
                let want = usize::try_from(end - at)
                    .unwrap_or(usize::MAX)
                    .min(buffer.len());
                let Some(chunk) = buffer.get_mut(..want) else {
                    break;
                };
                let count = self.live.read_at(chunk, at)?;
                if count == 0 {
                    break;
                }
                target.write_all_at(chunk.get(..count).unwrap_or_default(), at)?;
                at += count as u64;
            }
        }
        target.set_len(self.live.metadata()?.len())?;
        dirty.clear();
        Ok(())
    }

    fn fd(&self) -> BorrowedFd<'_> {
        self.live.as_fd()
    }
}
