//! The names of files and directories, and how a power cut changes them.
//!
//! - A directory has its own identity, so a rename moves it with all its contents in one step.
//! - A new directory is durable at once, because these tests are not about losing one. A removed
//!   directory may reappear after a power cut.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::rng::Rng;

/// A name in a directory.
type Place = (u64, PathBuf);

#[derive(Clone, Debug)]
enum NameOp {
    Link { at: Place, inode: u64 },
    Unlink { at: Place, inode: u64 },
    Rename { from: Place, to: Place, inode: u64 },
    MoveDir { from: PathBuf, to: PathBuf },
    RemoveDir { path: PathBuf, dir: u64 },
}

/// All names at one moment.
#[derive(Clone, Debug, Default)]
struct Tree {
    files: BTreeMap<Place, u64>,
    dirs: BTreeMap<PathBuf, u64>,
}

/// The names that processes see, and those that a power cut leaves for certain.
#[derive(Clone, Debug, Default)]
pub(super) struct Names {
    live: Tree,
    durable: Tree,
    /// The changes since the last sync of their directories, in order.
    pending: Vec<NameOp>,
    last_dir: u64,
}

impl Tree {
    fn place(&self, path: &Path) -> Option<Place> {
        let dir = *self.dirs.get(parent(path))?;
        Some((dir, path.file_name()?.into()))
    }

    fn apply(&mut self, op: &NameOp) {
        match op {
            NameOp::Link { at, inode } => {
                self.files.insert(at.clone(), *inode);
            }
            NameOp::Unlink { at, inode } => self.remove(at, *inode),
            NameOp::Rename { from, to, inode } => {
                self.remove(from, *inode);
                self.files.insert(to.clone(), *inode);
            }
            NameOp::MoveDir { from, to } => {
                let moved = self.dirs.keys().filter(|dir| dir.starts_with(from));
                for dir in moved.cloned().collect::<Vec<_>>() {
                    if let (Some(id), Ok(rest)) = (self.dirs.remove(&dir), dir.strip_prefix(from)) {
                        // `join` with an empty path would add a slash.
                        let name = to.components().chain(rest.components()).collect();
                        self.dirs.insert(name, id);
                    }
                }
            }
            // Match by id, because the directory still has its former name if a move was lost.
            NameOp::RemoveDir { dir, .. } => {
                self.dirs.retain(|_, id| id != dir);
                self.files.retain(|(of, _), _| of != dir);
            }
        }
    }

    /// Removes the name only if it leads to `inode`. If an earlier operation was lost, the name may
    /// belong to another file, which must stay.
    fn remove(&mut self, at: &Place, inode: u64) {
        if self.files.get(at) == Some(&inode) {
            self.files.remove(at);
        }
    }
}

impl NameOp {
    /// Whether a sync of the given directory makes this operation durable.
    fn is_in(&self, path: &Path, dir: u64) -> bool {
        match self {
            Self::Link { at, .. } | Self::Unlink { at, .. } => at.0 == dir,
            Self::Rename { from, to, .. } => from.0 == dir || to.0 == dir,
            Self::MoveDir { from, to } => parent(from) == path || parent(to) == path,
            Self::RemoveDir { path: removed, .. } => parent(removed) == path,
        }
    }

    /// Whether this operation frees the directory name `path`, or gives it to another directory.
    fn concerns_dir(&self, path: &Path) -> bool {
        match self {
            Self::MoveDir { from, to } => from == path || to == path,
            Self::RemoveDir { path: removed, .. } => removed == path,
            Self::Link { .. } | Self::Unlink { .. } | Self::Rename { .. } => false,
        }
    }
}

impl Names {
    /// The file of this name.
    pub(super) fn find(&self, path: &Path) -> Option<u64> {
        self.live.files.get(&self.live.place(path)?).copied()
    }

    /// The number of names that lead to a file.
    pub(super) fn count(&self, inode: u64) -> u64 {
        self.live.files.values().filter(|it| **it == inode).count() as u64
    }

    pub(super) fn is_dir(&self, path: &Path) -> bool {
        self.live.dirs.contains_key(path)
    }

    /// The names in a directory, sorted; none if there is no such directory.
    pub(super) fn list(&self, dir: &Path) -> Option<BTreeSet<String>> {
        let id = *self.live.dirs.get(dir)?;
        let files = self.live.files.keys().filter(|(of, _)| *of == id);
        let files = files.map(|(_, name)| name.as_path());
        let dirs = self.live.dirs.keys();
        let dirs = dirs.filter(|path| path.parent() == Some(dir));
        let names = files.chain(dirs.map(PathBuf::as_path));
        let name = |path: &Path| Some(path.file_name()?.to_str()?.to_owned());
        Some(names.filter_map(name).collect())
    }

    /// Makes a directory and those above it.
    pub(super) fn create_dir_all(&mut self, path: &Path) {
        for dir in path.ancestors() {
            if self.live.dirs.contains_key(dir) {
                continue;
            }
            // No file system makes a directory durable before the operation that freed its name.
            self.settle_name(dir);
            self.last_dir += 1;
            self.live.dirs.insert(dir.to_owned(), self.last_dir);
            self.durable.dirs.insert(dir.to_owned(), self.last_dir);
        }
    }

    /// Removes an empty directory.
    pub(super) fn remove_dir(&mut self, path: &Path) {
        if let Some(dir) = self.live.dirs.get(path).copied() {
            let path = path.to_owned();
            self.change(NameOp::RemoveDir { path, dir });
        }
    }

    fn settle_name(&mut self, path: &Path) {
        self.settle(|op| op.concerns_dir(path));
    }

    /// Makes some of the pending changes durable.
    fn settle(&mut self, is_settled: impl Fn(&NameOp) -> bool) {
        let (settled, pending) = std::mem::take(&mut self.pending)
            .into_iter()
            .partition(is_settled);
        self.pending = pending;
        for op in &settled {
            self.durable.apply(op);
            if let NameOp::RemoveDir { dir, .. } = op {
                // Drop the pending names in this directory, whose removal is now durable.
                self.pending.retain(|op| {
                    !matches!(op, NameOp::Link { at, .. } | NameOp::Unlink { at, .. } if at.0 == *dir)
                });
            }
        }
    }

    pub(super) fn link(&mut self, path: &Path, inode: u64) {
        if let Some(at) = self.live.place(path) {
            self.change(NameOp::Link { at, inode });
        }
    }

    pub(super) fn unlink(&mut self, path: &Path, inode: u64) {
        if let Some(at) = self.live.place(path) {
            self.change(NameOp::Unlink { at, inode });
        }
    }

    pub(super) fn rename(&mut self, from: &Path, to: &Path, inode: u64) {
        if let Some((from, to)) = self.live.place(from).zip(self.live.place(to)) {
            self.change(NameOp::Rename { from, to, inode });
        }
    }

    /// Gives a directory another name, which no other directory has.
    pub(super) fn move_dir(&mut self, from: &Path, to: &Path) {
        let from = from.to_owned();
        let to = to.to_owned();
        self.change(NameOp::MoveDir { from, to });
    }

    fn change(&mut self, op: NameOp) {
        self.live.apply(&op);
        self.pending.push(op);
    }

    /// Adds a name that is durable at once.
    pub(super) fn plant(&mut self, path: &Path, inode: u64) {
        self.create_dir_all(parent(path));
        if let Some(at) = self.live.place(path) {
            self.live.files.insert(at.clone(), inode);
            self.durable.files.insert(at, inode);
        }
    }

    /// Removes a name durably, and all names within it.
    pub(super) fn lose(&mut self, path: &Path) {
        if let Some(inode) = self.find(path) {
            self.unlink(path, inode);
        }
        self.sync_dir(path);
        self.remove_dir(path);
        self.sync_dir(parent(path));
    }

    pub(super) fn sync_dir(&mut self, path: &Path) {
        let Some(dir) = self.live.dirs.get(path).copied() else {
            return;
        };
        self.settle(|op| op.is_in(path, dir));
    }

    /// Returns how many pending changes were lost.
    pub(super) fn crash(&mut self, rng: &mut Rng) -> u64 {
        let mut lost = 0;
        for op in std::mem::take(&mut self.pending) {
            if rng.chance(50) {
                self.durable.apply(&op);
            } else {
                lost += 1;
            }
        }
        self.live = self.durable.clone();
        lost
    }

    /// The files that have a name.
    pub(super) fn named(&self) -> BTreeSet<u64> {
        self.live.files.values().copied().collect()
    }
}

/// The directory a path is in; the empty path for a bare name.
fn parent(path: &Path) -> &Path {
    path.parent().unwrap_or_else(|| Path::new(""))
}
