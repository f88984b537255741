//! An in-memory disk that loses unsynced changes in a power cut.
//!
//! The disk keeps two images. Running processes see the live image. The durable image is certain to
//! survive a power cut: a file's bytes enter it only by a sync of the file, and names only by a
//! sync of their directory. [`SimDisk::crash`] restarts from the durable image plus a random subset
//! of the pending changes, each of which is whole, absent or torn.
//!
//! - A handle belongs to one boot. After a crash or a kill the old handles return errors, because
//!   the process that owned them is dead.
//! - After a failed write-back, the live image has bytes that the disk lacks. Writing them again
//!   [may be in vain](SimDisk::make_rewrites_vain), and their pages
//!   [may be dropped](SimDisk::drop_pages) (decision 0004).
//! - Everything random comes from the seeds that the caller gives.

#![allow(
    clippy::missing_errors_doc,
    reason = "each call fails as the system call it stands for"
)]

mod image;
mod names;
#[cfg(feature = "raft")]
mod raft_port;
pub mod rng;
#[cfg(feature = "storage")]
mod storage_port;

use std::io;
use std::path::Path;
use std::sync::{Arc, MutexGuard};

use ottla_platform::sync::{Condvar, Mutex};
use rustix::io::Errno;

use crate::rng::Rng;
use image::{Image, Inode, WriteOp};

/// The hardware: it outlives the processes that mount it. Clones are the same disk.
#[derive(Clone, Debug, Default)]
pub struct SimDisk(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    state: Mutex<State>,
    released: Condvar,
}

#[derive(Debug, Default)]
struct State {
    /// Counts crashes and kills; a handle of an earlier boot is dead.
    boot: u64,
    image: Image,
    faults: Faults,
    counts: DiskCounts,
}

#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "each is a fault of its own")]
struct Faults {
    failing_syncs: u64,
    is_next_start_failing: bool,
    are_rewrites_vain: bool,
    /// The percentage of reads before which a page is dropped, and the source of these choices.
    page_drops: Option<(u64, Rng)>,
    /// Bytes by which files may still grow.
    space_left: Option<u64>,
    /// The number of calls that may still open a file or directory.
    opens_left: Option<u64>,
    before_write: Option<Hook>,
    before_read: Option<Hook>,
    before_sync: Option<Hook>,
    are_syncs_held: bool,
    are_writes_refused: bool,
    are_cuts_refused: bool,
    are_reads_failing: bool,
    /// The number of changes until the power fails, and the seed for that power cut.
    crash_in: Option<(u64, u64)>,
}

/// Code that runs during a call, to simulate concurrent activity.
struct Hook(Box<dyn FnOnce() + Send>);

impl std::fmt::Debug for Hook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hook")
    }
}

/// Counts of the disk's events. Tests use them to check that the expected faults really happened.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskCounts {
    /// Writes to files.
    pub writes: u64,
    /// Syncs of files.
    pub file_syncs: u64,
    /// Requests to start the write-back of a file.
    pub started_syncs: u64,
    /// Syncs of directories.
    pub dir_syncs: u64,
    /// Power cuts.
    pub crashes: u64,
    /// Pending writes and names that a power cut dropped whole.
    pub lost: u64,
    /// Pending writes that a power cut applied only in part.
    pub torn: u64,
    /// Writes that were at least partly in vain.
    pub vain_writes: u64,
    /// Dropped pages that had bytes which the disk lacked.
    pub dropped_pages: u64,
}

impl SimDisk {
    /// An empty disk.
    pub fn new() -> Self {
        Self::default()
    }

    /// A handle for one process, good until the next crash or kill.
    pub fn mount(&self) -> SimFs {
        let boot = self.lock().boot;
        SimFs {
            disk: self.clone(),
            boot,
        }
    }

    /// A power cut: what was pending is kept, dropped or torn as the seed says.
    pub fn crash(&self, seed: u64) {
        self.lock().crash(seed);
        self.0.released.notify_all();
    }

    /// Schedules a power cut after `changes` more changes (writes, syncs, names). The last change
    /// may itself be torn. An earlier crash or kill cancels the power cut.
    pub fn crash_in(&self, changes: u64, seed: u64) {
        self.lock().faults.crash_in = Some((changes, seed));
    }

    /// Cancels a scheduled power cut.
    pub fn call_off_crash(&self) {
        self.lock().faults.crash_in = None;
    }

    /// Simulates the death of the process without a power cut. Its handles become invalid, and the
    /// live image is kept.
    pub fn kill(&self) {
        let mut state = self.lock();
        state.boot += 1;
        state.faults = Faults::default();
        self.0.released.notify_all();
    }

    /// The next `count` syncs, of files or directories, fail and make nothing durable. As on
    /// Linux, a file's unsynced bytes stay readable, but are never stored unless they are written
    /// again.
    pub fn fail_next_syncs(&self, count: u64) {
        self.lock().faults.failing_syncs = count;
    }

    /// Fails the kernel's background write-back of about half of the files, as the seed says. Their
    /// unsynced bytes are then as after a failed sync. No call reports this, so kill the process.
    pub fn fail_write_backs(&self, seed: u64) {
        let mut rng = Rng::new(seed);
        let state = &mut *self.lock();
        for inode in state.image.inodes.values_mut() {
            if !inode.pending.is_empty() && rng.chance(50) {
                inode.fail_write_back(state.faults.are_rewrites_vain);
            }
        }
    }

    /// If the write-back of appended bytes fails from now on, writing them again is in vain, as on
    /// ext4 of Linux 6.18: the sync succeeds, but the disk keeps zeros. Those bytes stay so after
    /// a kill, until they are truncated or the power fails.
    pub fn make_rewrites_vain(&self) {
        self.lock().faults.are_rewrites_vain = true;
    }

    /// Before `percent` of the reads, the kernel drops a cached page of that file. Any bytes of the
    /// page that the disk lacks are then lost.
    pub fn drop_pages(&self, percent: u64, seed: u64) {
        self.lock().faults.page_drops = Some((percent, Rng::new(seed)));
    }

    /// The next [`SimFile::start_sync`] fails. The sync after it does not report the error again.
    pub fn fail_next_start_of_sync(&self) {
        self.lock().faults.is_next_start_failing = true;
    }

    /// Files can grow by `bytes` in all before writes answer "no space left"; `None` lifts the
    /// limit.
    pub fn limit_space(&self, bytes: Option<u64>) {
        self.lock().faults.space_left = bytes;
    }

    /// Makes every write fail with "no space left", even an overwrite of existing bytes, as a full
    /// copy-on-write file system does.
    pub fn refuse_writes(&self, are_refused: bool) {
        self.lock().faults.are_writes_refused = are_refused;
    }

    /// Makes truncation fail with "no space left". On a copy-on-write file system, even shortening
    /// a file needs space.
    pub fn refuse_cuts(&self, are_refused: bool) {
        self.lock().faults.are_cuts_refused = are_refused;
    }

    /// While `spent` is set, every open fails, as in a process that has reached its limit of file
    /// descriptors.
    pub fn spend_descriptors(&self, spent: bool) {
        self.lock().faults.opens_left = spent.then_some(0);
    }

    /// Runs out of file descriptors after `opens` more calls that open a file or directory.
    pub fn spend_descriptors_after(&self, opens: u64) {
        self.lock().faults.opens_left = Some(opens);
    }

    /// From now on no content can be read: the disk has lost its blocks.
    pub fn fail_reads(&self) {
        self.lock().faults.are_reads_failing = true;
    }

    /// Syncs block the calling thread until [`SimDisk::release_syncs`], a kill or a crash.
    pub fn hold_syncs(&self) {
        self.lock().faults.are_syncs_held = true;
    }

    /// Runs `hook` inside the next read.
    pub fn during_next_read(&self, hook: impl FnOnce() + Send + 'static) {
        self.lock().faults.before_read = Some(Hook(Box::new(hook)));
    }

    /// Runs `hook` inside the next write, before any byte is written.
    pub fn during_next_write(&self, hook: impl FnOnce() + Send + 'static) {
        self.lock().faults.before_write = Some(Hook(Box::new(hook)));
    }

    /// Runs `hook` inside the next sync of a file, before anything is durable.
    pub fn during_next_sync(&self, hook: impl FnOnce() + Send + 'static) {
        self.lock().faults.before_sync = Some(Hook(Box::new(hook)));
    }

    /// Lets held syncs go on.
    pub fn release_syncs(&self) {
        self.lock().faults.are_syncs_held = false;
        self.0.released.notify_all();
    }

    /// The event counts so far.
    pub fn counts(&self) -> DiskCounts {
        self.lock().counts
    }

    /// The live content of a file, as if read by another process.
    pub fn read(&self, path: &Path) -> Option<Vec<u8>> {
        let state = self.lock();
        let inode = state.image.names.find(path)?;
        state
            .image
            .inodes
            .get(&inode)
            .map(|inode| inode.live.clone())
    }

    /// Creates a file that is durable at once, so that a test can plant damage.
    pub fn plant(&self, path: &Path, bytes: Vec<u8>) {
        let mut state = self.lock();
        let id = state.image.new_inode();
        let inode = Inode {
            durable: bytes.clone(),
            live: bytes,
            ..Inode::default()
        };
        state.image.inodes.insert(id, inode);
        state.image.names.plant(path, id);
    }

    /// Gives an existing file the further name `link`, which is durable at once.
    pub fn hard_link(&self, path: &Path, link: &Path) {
        let names = &mut self.lock().image.names;
        if let Some(inode) = names.find(path) {
            names.plant(link, inode);
        }
    }

    /// Changes a file's bytes, even while the file is open. The file is durable afterwards.
    pub fn corrupt(&self, path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
        let image = &mut self.lock().image;
        let id = image.names.find(path);
        if let Some(inode) = id.and_then(|id| image.inodes.get_mut(&id)) {
            change(&mut inode.live);
            inode.durable.clone_from(&inode.live);
            inode.pending.clear();
            inode.unwritten.clear();
        }
    }

    /// Removes a file, or a directory with its files, durably and at once. Open handles remain
    /// usable.
    pub fn lose(&self, path: &Path) {
        self.lock().image.names.lose(path);
    }

    /// Another disk with the same content, durable and pending.
    #[must_use]
    pub fn fork(&self) -> Self {
        let image = self.lock().image.clone();
        let state = State {
            image,
            ..State::default()
        };
        Self(Arc::new(Shared {
            state: Mutex::new(state),
            released: Condvar::new(),
        }))
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.state.lock()
    }
}

impl State {
    fn crash(&mut self, seed: u64) {
        self.boot += 1;
        self.counts.crashes += 1;
        self.faults = Faults::default();
        let (lost, torn) = self.image.crash(&mut Rng::new(seed));
        self.counts.lost += lost;
        self.counts.torn += torn;
    }

    fn fail_write_back(&mut self, inode: u64) {
        if let Some(inode) = self.image.inodes.get_mut(&inode) {
            inode.fail_write_back(self.faults.are_rewrites_vain);
        }
    }

    /// Counts one change towards a scheduled power cut. Returns an error if the power cut happens
    /// now.
    fn change(&mut self) -> io::Result<()> {
        match &mut self.faults.crash_in {
            None => Ok(()),
            Some((changes, _)) if *changes > 0 => {
                *changes -= 1;
                Ok(())
            }
            Some((_, seed)) => {
                let seed = *seed;
                self.crash(seed);
                Err(power_is_off())
            }
        }
    }
}

/// One process's view of a [`SimDisk`].
#[derive(Clone, Debug)]
pub struct SimFs {
    disk: SimDisk,
    boot: u64,
}

/// An open file of a [`SimFs`].
#[derive(Clone, Debug)]
pub struct SimFile {
    fs: SimFs,
    inode: u64,
}

impl SimFs {
    fn state(&self) -> io::Result<MutexGuard<'_, State>> {
        let state = self.disk.lock();
        if state.boot == self.boot {
            Ok(state)
        } else {
            Err(power_is_off())
        }
    }

    /// Locks the state for a call that needs a file descriptor. Fails if none is left.
    fn state_to_open(&self) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state()?;
        match &mut state.faults.opens_left {
            None => {}
            Some(0) => return Err(Errno::MFILE.into()),
            Some(left) => *left -= 1,
        }
        Ok(state)
    }

    /// Waits until syncs are no longer held, and locks the state. Returns an error if this sync is
    /// meant to fail. `inode` is the file to sync, or `None` for a directory.
    fn state_for_sync(&self, inode: Option<u64>) -> io::Result<MutexGuard<'_, State>> {
        let mut state = self.state()?;
        while state.faults.are_syncs_held {
            state = self.disk.0.released.wait(state);
            if state.boot != self.boot {
                return Err(power_is_off());
            }
        }
        if state.faults.failing_syncs > 0 {
            state.faults.failing_syncs -= 1;
            if let Some(inode) = inode {
                state.fail_write_back(inode);
            }
            return Err(io::Error::other("simulated failure of a sync"));
        }
        state.change()?;
        Ok(state)
    }

    fn open_inode(&self, inode: u64) -> SimFile {
        SimFile {
            fs: self.clone(),
            inode,
        }
    }

    /// Creates a directory and its parents.
    pub(crate) fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        self.state_to_open()?.image.names.create_dir_all(dir);
        Ok(())
    }

    /// Creates an empty file; it fails if the name exists.
    pub(crate) fn create(&self, path: &Path) -> io::Result<SimFile> {
        let mut state = self.state_to_open()?;
        if state.image.names.find(path).is_some() {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        let is_dir = |dir| state.image.names.is_dir(dir);
        if !path.parent().is_some_and(is_dir) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let id = state.image.new_inode();
        state.image.inodes.insert(id, Inode::default());
        state.image.names.link(path, id);
        drop(state);
        Ok(self.open_inode(id))
    }

    /// Opens an existing file.
    pub fn open(&self, path: &Path) -> io::Result<SimFile> {
        let state = self.state_to_open()?;
        let inode = find(&state, path)?;
        drop(state);
        Ok(self.open_inode(inode))
    }

    /// Gives a file a new name in one step.
    pub(crate) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state()?;
        let inode = find(&state, from)?;
        state.image.names.rename(from, to, inode);
        state.change()
    }

    /// Gives a directory a new name in one step.
    pub(crate) fn rename_dir(&self, from: &Path, to: &Path) -> io::Result<()> {
        let mut state = self.state()?;
        if let Some(there) = state.image.names.list(to) {
            if !there.is_empty() {
                return Err(io::ErrorKind::DirectoryNotEmpty.into());
            }
            state.image.names.remove_dir(to);
        }
        state.image.names.move_dir(from, to);
        state.change()
    }

    /// Removes a file's name.
    pub fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.state()?;
        let inode = find(&state, path)?;
        state.image.names.unlink(path, inode);
        Ok(())
    }

    /// Whether there is a directory of this name.
    pub(crate) fn is_dir(&self, path: &Path) -> io::Result<bool> {
        Ok(self.state()?.image.names.is_dir(path))
    }

    /// Removes an empty directory.
    pub(crate) fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.state()?.image.names.remove_dir(path);
        Ok(())
    }

    /// Bytes by which files may still grow; `None` without a limit.
    pub(crate) fn space_left(&self) -> io::Result<Option<u64>> {
        Ok(self.state()?.faults.space_left)
    }

    /// The names in a directory, sorted.
    pub fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let state = self.state_to_open()?;
        let names = state.image.names.list(dir);
        Ok(names.ok_or(io::ErrorKind::NotFound)?.into_iter().collect())
    }

    /// Makes the names in a directory durable.
    pub fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        drop(self.state_to_open()?);
        let mut state = self.state_for_sync(None)?;
        state.counts.dir_syncs += 1;
        state.image.names.sync_dir(dir);
        Ok(())
    }
}

impl SimFile {
    /// Its size in bytes.
    pub(crate) fn size(&self) -> io::Result<u64> {
        self.read_with(|live| u64::try_from(live.len()).unwrap_or(u64::MAX))
    }

    /// The number of its hard links.
    pub(crate) fn count_names(&self) -> io::Result<u64> {
        Ok(self.fs.state()?.image.names.count(self.inode))
    }

    /// Calls `read` with the live content.
    pub(crate) fn read_with<R>(&self, read: impl FnOnce(&[u8]) -> R) -> io::Result<R> {
        self.with_inode(|inode| read(&inode.live))
    }

    fn with_inode<R>(&self, read: impl FnOnce(&Inode) -> R) -> io::Result<R> {
        let state = self.fs.state()?;
        let inode = state.image.inodes.get(&self.inode);
        Ok(read(inode.ok_or(io::ErrorKind::NotFound)?))
    }

    /// Reads up to `buf.len()` bytes and says how many there were.
    pub(crate) fn read_some_at(&self, position: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.apply_faults_of_read()?;
        self.read_with(|live| copy_from(live, position, buf))
    }

    /// Like [`SimFile::read_some_at`], but bypasses the page cache. This makes nothing durable.
    pub(crate) fn read_from_disk_at(&self, position: u64, buf: &mut [u8]) -> io::Result<usize> {
        self.apply_faults_of_read()?;
        self.with_inode(|inode| copy_from(&inode.on_disk(), position, buf))
    }

    fn apply_faults_of_read(&self) -> io::Result<()> {
        self.run_hook(|faults| faults.before_read.take())?;
        let mut state = self.fs.state()?;
        let state = &mut *state;
        if state.faults.are_reads_failing {
            return Err(Errno::IO.into());
        }
        if let Some((percent, rng)) = &mut state.faults.page_drops
            && rng.chance(*percent)
            && let Some(inode) = state.image.inodes.get_mut(&self.inode)
        {
            state.counts.dropped_pages += u64::from(inode.drop_page(rng));
        }
        Ok(())
    }

    /// Writes `bytes`, or as many as fit. Returns the number written, like a short write.
    pub fn write_some_at(&self, position: u64, bytes: &[u8]) -> io::Result<usize> {
        self.run_hook(|faults| faults.before_write.take())?;
        let mut state = self.fs.state()?;
        let state = &mut *state;
        let inode = state
            .image
            .inodes
            .get_mut(&self.inode)
            .ok_or(io::ErrorKind::NotFound)?;
        let start = usize::try_from(position).map_err(|_| io::ErrorKind::InvalidInput)?;
        let growth = start
            .saturating_add(bytes.len())
            .saturating_sub(inode.live.len());
        let mut count = bytes.len();
        if state.faults.are_writes_refused {
            return Err(io::ErrorKind::StorageFull.into());
        }
        if let Some(left) = &mut state.faults.space_left {
            let allowed = growth.min(usize::try_from(*left).unwrap_or(usize::MAX));
            count -= (growth - allowed).min(count);
            if count == 0 && !bytes.is_empty() {
                return Err(io::ErrorKind::StorageFull.into());
            }
            *left = left.saturating_sub(u64::try_from(allowed).unwrap_or(u64::MAX));
        }
        state.counts.writes += 1;
        let kept = bytes.get(..count).unwrap_or_default().to_vec();
        let is_vain = inode.write(WriteOp::Write { start, bytes: kept });
        state.counts.vain_writes += u64::from(is_vain);
        state.change()?;
        Ok(count)
    }

    /// Truncates or extends the file.
    pub(crate) fn set_size(&self, size: u64) -> io::Result<()> {
        let mut state = self.fs.state()?;
        let are_cuts_refused = state.faults.are_cuts_refused;
        let inode = state
            .image
            .inodes
            .get_mut(&self.inode)
            .ok_or(io::ErrorKind::NotFound)?;
        let size = usize::try_from(size).map_err(|_| io::ErrorKind::InvalidInput)?;
        if are_cuts_refused && size < inode.live.len() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        inode.write(WriteOp::SetSize(size));
        state.change()
    }

    /// Runs the hook without holding the lock, because the hook may use the disk.
    fn run_hook(&self, take: fn(&mut Faults) -> Option<Hook>) -> io::Result<()> {
        let hook = take(&mut self.fs.state()?.faults);
        if let Some(Hook(hook)) = hook {
            hook();
        }
        Ok(())
    }

    /// Starts the write-back, which makes nothing durable.
    pub(crate) fn start_sync(&self) -> io::Result<()> {
        let mut state = self.fs.state()?;
        if std::mem::take(&mut state.faults.is_next_start_failing) {
            state.fail_write_back(self.inode);
            return Err(io::ErrorKind::StorageFull.into());
        }
        state.counts.started_syncs += 1;
        Ok(())
    }

    /// Makes the content durable.
    pub(crate) fn sync(&self) -> io::Result<()> {
        self.run_hook(|faults| faults.before_sync.take())?;
        let mut state = self.fs.state_for_sync(Some(self.inode))?;
        state.counts.file_syncs += 1;
        let inode = state
            .image
            .inodes
            .get_mut(&self.inode)
            .ok_or(io::ErrorKind::NotFound)?;
        inode.sync();
        Ok(())
    }
}

/// Fills `buf` with the bytes of `content` from `position` on, and returns their number.
fn copy_from(content: &[u8], position: u64, buf: &mut [u8]) -> usize {
    let start = usize::try_from(position).unwrap_or(usize::MAX);
    let rest = content.get(start..).unwrap_or_default();
    let count = rest.len().min(buf.len());
    buf[..count].copy_from_slice(&rest[..count]);
    count
}

fn find(state: &State, path: &Path) -> io::Result<u64> {
    let found = state.image.names.find(path);
    Ok(found.ok_or(io::ErrorKind::NotFound)?)
}

fn power_is_off() -> io::Error {
    io::Error::other("the process that opened this is gone")
}

#[cfg(test)]
mod tests;
