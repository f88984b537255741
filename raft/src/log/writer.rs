//! The one writer of the log: groups of jobs, one write and one sync each.
//!
//! It runs on a thread of its own, or on the runtime in simulations. A failed write or sync is
//! final: every waiting and every later job fails with it, and the node ends. Only a write that finds no space is tried
//! again: where the file system copies on write, that can happen to bytes that were there before.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::durable::{Durable, DurableFile};
use super::frame::{self, Kind, Link, SegmentRecord};
use super::recovery::Recovered;
use super::room::Next;
use super::segment;
use super::store::{QUEUE_MAX, Shared, State};
use crate::archive::{self, LogIdRecord, VoteRecord};
use crate::config::IoMode;
use crate::engine::Flushed;
use crate::fs::{File, Fs, is_full};
use crate::jitter;

/// What is written together and completed together.
pub(super) struct Job {
    pub(super) ops: Vec<Op>,
    pub(super) done: Done,
}

/// One change of the log.
pub(super) enum Op {
    Entry {
        id: LogIdRecord,
        archive: Bytes,
    },
    Vote(VoteRecord),
    Committed(LogIdRecord),
    Truncate {
        since: u64,
        last: Option<LogIdRecord>,
    },
    Purge(LogIdRecord),
    /// Begins the next segment if the active one holds an entry.
    Seal,
}

/// Who waits for the sync.
pub(super) enum Done {
    Nobody,
    Append(Flushed),
    Reply(oneshot::Sender<io::Result<()>>),
    /// Asks for a spare that takes so many bytes of entries, and is told whether the disk had space for it.
    Room(usize, oneshot::Sender<bool>),
    /// Is told the highest index of an entry in the sealed segments.
    Sealed(oneshot::Sender<io::Result<Option<u64>>>),
}

/// A segment that will not change any more.
#[derive(Debug)]
pub(super) struct Sealed {
    pub(super) number: u64,
    /// The highest index of an entry in it, truncated or not.
    pub(super) last_index: Option<u64>,
}

/// Jobs under way: what is still to be written, and who waits for all of it.
#[derive(Default)]
struct Group {
    ops: VecDeque<Op>,
    /// The ids of all its entries, in the order of writing.
    entries: Vec<LogIdRecord>,
    /// Bytes of those entries.
    size: usize,
    waiting: Vec<Done>,
}

impl Group {
    fn of(jobs: Vec<Job>) -> Self {
        let mut group = Self::default();
        for job in jobs {
            group.ops.extend(job.ops);
            group.waiting.push(job.done);
        }
        for op in &group.ops {
            if let Op::Entry { id, archive } = op {
                group.entries.push(*id);
                group.size += archive.len();
            }
        }
        group
    }
}

/// The segment that is written. Everything before `position` is durable between two groups.
#[derive(Debug)]
pub(super) struct Active {
    pub(super) number: u64,
    pub(super) file: Arc<dyn File>,
    pub(super) size: u32,
    pub(super) position: u32,
    /// Where the archives of its entries are.
    pub(super) held: Vec<(LogIdRecord, Range<usize>)>,
    pub(super) last_index: Option<u64>,
}

/// The segment written in advance.
enum Spare {
    Missing,
    /// On its way, beside the groups: filling it would hold them up for milliseconds.
    Pending(JoinHandle<io::Result<()>>),
    Ready,
}

/// Between two tries to write on a full disk.
const SPACE_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Writer {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    segment_size: u32,
    shared: Arc<Shared>,
    active: Active,
    sealed: VecDeque<Sealed>,
    link: Link,
    /// What the header of the next segment will say; its number is set then.
    state: SegmentRecord,
    spare: Spare,
    durable: DurableFile,
    mode: IoMode,
    /// Frames of the current group that are not written yet.
    buffer: Vec<u8>,
}

impl Writer {
    pub(super) fn new(
        fs: Arc<dyn Fs>,
        dir: PathBuf,
        segment_size: u32,
        shared: Arc<Shared>,
        recovered: Recovered,
    ) -> Self {
        let Recovered {
            entries,
            vote,
            committed,
            link,
            sealed,
            active,
            has_spare,
            durable,
        } = recovered;
        let (purged, last) = (entries.purged(), entries.last());
        let state = SegmentRecord {
            number: active.number,
            vote,
            committed,
            purged,
            last,
        };
        shared.with_state(|state| state.start(entries, vote, committed));
        let sealed = sealed.into();
        let spare = if has_spare {
            Spare::Ready
        } else {
            Spare::Missing
        };
        let buffer = Vec::new();
        let mode = IoMode::Thread;
        Self {
            fs,
            dir,
            segment_size,
            shared,
            active,
            sealed,
            link,
            state,
            spare,
            durable,
            mode,
            buffer,
        }
    }

    /// Starts working off the queue, until its last sender is gone.
    pub(super) fn start(mut self, queue: mpsc::Receiver<Job>, mode: IoMode) -> io::Result<()> {
        self.mode = mode;

        match mode {
            IoMode::Thread => {
                let builder = std::thread::Builder::new().name("ottla-raft-log".to_owned());
                builder.spawn(move || self.run_on_thread(queue))?;
            }
            IoMode::Task { delay_max } => {
                let delay_max = u64::try_from(delay_max.as_micros()).unwrap_or(u64::MAX);
                tokio::spawn(self.run_on_runtime(queue, delay_max));
            }
        }
        Ok(())
    }

    fn run_on_thread(mut self, mut queue: mpsc::Receiver<Job>) {
        self.keep_house();
        while let Some(first) = queue.blocking_recv() {
            let mut group = self.begin_group(first, &mut queue);
            while !self.run_group(&mut group) {
                #[expect(
                    clippy::disallowed_methods,
                    reason = "nothing tells that a disk has space again"
                )]
                std::thread::sleep(SPACE_DELAY);
            }
            self.keep_house();
        }
    }

    async fn run_on_runtime(mut self, mut queue: mpsc::Receiver<Job>, delay_us_max: u64) {
        self.keep_house();
        while let Some(first) = queue.recv().await {
            let mut group = self.begin_group(first, &mut queue);
            let delay = Duration::from_micros(jitter::up_to(delay_us_max));
            tokio::time::sleep(delay).await;
            while !self.run_group(&mut group) {
                tokio::time::sleep(SPACE_DELAY).await;
            }
            self.keep_house();
        }
    }

    /// Takes all jobs that wait. The committed index rides along: losing it costs a slower start, never an entry.
    ///
    /// A majority can commit an entry that is not yet written here. So the index is read before the queue is emptied, and is
    /// written last. Otherwise a start after a power cut could apply the older entry that the committed one replaces (Q1).
    fn begin_group(&self, first: Job, queue: &mut mpsc::Receiver<Job>) -> Group {
        let committed = self.shared.with_state(State::take_pending_committed);
        let mut jobs = vec![first];
        let waiting = std::iter::from_fn(|| queue.try_recv().ok());
        jobs.extend(waiting.take(QUEUE_MAX));
        let mut group = Group::of(jobs);
        group.ops.extend(committed.map(Op::Committed));
        self.shared.writes.begin(group.size);
        group
    }

    /// Writes the group and tells who waits; `false` if it has to be run again because the disk is full.
    fn run_group(&mut self, group: &mut Group) -> bool {
        let result = self.write(&mut group.ops);
        self.shared.writes.end();
        if result.as_ref().is_err_and(is_full) && self.shared.waits_for_space() {
            return false;
        }
        self.shared.room.set_blocked(false);
        match &result {
            Ok(()) => self.shared.note_durable(&group.entries),
            Err(error) => self.shared.fail(error),
        }
        for done in group.waiting.drain(..) {
            let result = result.as_ref().copied().map_err(copy_of);
            match done {
                Done::Nobody => {}
                Done::Append(callback) => callback.io_completed(result),
                // Fails if the caller no longer waits.
                Done::Reply(sender) => drop(sender.send(result)),
                Done::Sealed(sender) => {
                    let last = self.sealed.iter().filter_map(|it| it.last_index).max();
                    drop(sender.send(result.map(|()| last)));
                }
                Done::Room(size, sender) => {
                    let shared = Arc::clone(&self.shared);
                    let enlarge = || result.and_then(|()| self.enlarge_spare(size));
                    let made = shared.writes.beside(size, enlarge);
                    let is_refused = made.as_ref().is_err_and(is_full);
                    if !is_refused {
                        self.shared.note_next(&made);
                    }
                    let _ = sender.send(!is_refused);
                }
            }
        }
        true
    }

    /// Each step is done or not, so that the rest can be tried again.
    fn write(&mut self, ops: &mut VecDeque<Op>) -> io::Result<()> {
        self.shared.failure()?;
        while let Some(op) = ops.front() {
            self.push_op(op)?;
            ops.pop_front();
        }
        self.flush()?;
        self.check_files()?;
        // A shutdown waits for this group, and the directory may be opened again right after it.
        if self.shared.is_closing() {
            self.durable.sync();
            self.keep_house();
            self.settle_spare()?;
        }
        Ok(())
    }

    /// Q4: a write to a file that was removed succeeds, but the next start would not find it.
    fn check_files(&self) -> io::Result<()> {
        if matches!(super::LogStore::is_begun(&*self.fs, &self.dir), Ok(false)) {
            return Err(io::Error::other(format!(
                "the quorum's log in {} was removed while the node was running: start the node \
                 again, and it copies the log from the other voters",
                self.dir.display()
            )));
        }
        Ok(())
    }

    fn push_op(&mut self, op: &Op) -> io::Result<()> {
        match *op {
            Op::Entry { id, ref archive } => {
                self.push(Kind::Entry, archive, Some(id))?;
                self.state.last = Some(id);
            }
            Op::Vote(vote) => {
                self.push(Kind::Vote, &archive::to_bytes(&vote), None)?;
                self.state.vote = Some(vote);
            }
            Op::Committed(id) => {
                self.push(Kind::Committed, &archive::to_bytes(&id), None)?;
                self.state.committed = Some(id);
            }
            Op::Truncate { since, last } => {
                self.push(Kind::Truncate, &archive::to_bytes(&since), None)?;
                self.state.last = last;
            }
            Op::Seal => {
                if self.active.last_index.is_some() {
                    self.flush()?;
                    self.roll(0)?;
                }
                self.begin_if_blank();
            }
            Op::Purge(upto) => {
                self.push(Kind::Purge, &archive::to_bytes(&upto), None)?;
                self.state.purged = Some(upto);
                if self.state.last.is_none_or(|last| last.index < upto.index) {
                    self.state.last = Some(upto);
                }
            }
        }
        Ok(())
    }

    fn push(&mut self, kind: Kind, body: &[u8], entry: Option<LogIdRecord>) -> io::Result<()> {
        let size = frame::size_of(body.len());
        self.begin_if_blank();
        if self.end() + size > usize32(self.active.size) {
            self.flush()?;
            self.roll(size)?;
            self.begin_if_blank();
        }
        let start = self.end() + frame::HEADER_SIZE;
        let durable = self.active.position;
        frame::encode(&mut self.buffer, &mut self.link, kind, durable, body);
        if let Some(id) = entry {
            self.active.held.push((id, start..start + body.len()));
            self.active.last_index = self.active.last_index.max(Some(id.index));
        }
        Ok(())
    }

    fn begin_if_blank(&mut self) {
        if self.end() == 0 {
            let header = SegmentRecord {
                number: self.active.number,
                ..self.state
            };
            let header = archive::to_bytes(&header);
            frame::encode(&mut self.buffer, &mut self.link, Kind::Segment, 0, &header);
        }
    }

    fn end(&self) -> usize {
        usize32(self.active.position) + self.buffer.len()
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.active
            .file
            .write_at(u64::from(self.active.position), &self.buffer)?;
        self.active.file.sync()?;
        self.active.position = u32::try_from(self.end()).map_err(|_| too_large())?;
        self.buffer.clear();
        self.buffer.shrink_to(usize32(self.segment_size));
        self.durable
            .write(Durable::new(self.link.sequence, self.state.last));
        let left = self.active.size.saturating_sub(self.active.position);
        self.shared.room.set_left(left);
        Ok(())
    }

    /// Seals the active segment and begins the next, with room for a frame of `needed` bytes.
    fn roll(&mut self, needed: usize) -> io::Result<()> {
        let number = self.active.number + 1;
        let name = segment::name(number);
        // Beside the frame there is the header's; 4 KiB hold it many times over.
        let needed = u32::try_from(needed.saturating_add(4096)).map_err(|_| too_large())?;
        let file = if self.has_spare_of(needed)? {
            let path = self.dir.join(&name);
            self.fs.rename(&self.dir.join(segment::SPARE), &path)?;
            self.spare = Spare::Missing;
            self.shared.room.set_next(Next::Unknown);
            self.fs.sync_dir(&self.dir)?;
            self.fs.open(&path)?
        } else {
            segment::create_blank(&*self.fs, &self.dir, &name, needed.max(self.segment_size))?
        };
        let size = u32::try_from(file.size()?).map_err(|_| too_large())?;
        self.seal()?;
        self.active = Active::blank(number, file, size);
        Ok(())
    }

    /// Whether there is a spare of at least `size` bytes. Waits for one that is on its way.
    fn has_spare_of(&mut self, size: u32) -> io::Result<bool> {
        self.settle_spare()?;
        let path = self.dir.join(segment::SPARE);
        Ok(matches!(self.spare, Spare::Ready)
            && (size <= self.segment_size || u64::from(size) <= self.fs.open(&path)?.size()?))
    }

    /// Makes the spare `extra` bytes larger than a segment. If there is no space for that, the old spare stays.
    fn enlarge_spare(&mut self, extra: usize) -> io::Result<()> {
        let size = extra.saturating_add(usize32(self.segment_size));
        let size = u32::try_from(size).map_err(|_| too_large())?;
        if !self.has_spare_of(size)? {
            segment::create_blank(&*self.fs, &self.dir, segment::SPARE, size)?;
            self.spare = Spare::Ready;
        }
        Ok(())
    }

    /// From here on the entries of the active segment are read in place.
    fn seal(&mut self) -> io::Result<()> {
        let content = Bytes::from_owner(self.active.file.map()?);
        let held = std::mem::take(&mut self.active.held);
        self.shared.with_state(|state| {
            for (id, range) in held {
                state.entries.relocate(id, content.slice(range));
            }
        });
        let (number, last_index) = (self.active.number, self.active.last_index);
        self.sealed.push_back(Sealed { number, last_index });
        Ok(())
    }

    /// What can wait until the group's waiters know: removals and the next spare.
    fn keep_house(&mut self) {
        if self.shared.failure().is_err() {
            return;
        }
        let result = self.remove_purged().and_then(|()| self.prepare_spare());
        // Where the file system copies on write, even a removal needs space: it is done when there is some.
        if let Err(error) = result
            && !is_full(&error)
        {
            self.shared.fail(&error);
        }
    }

    fn remove_purged(&mut self) -> io::Result<()> {
        let Some(purged) = self.state.purged else {
            return Ok(());
        };
        // A segment may go when a durable header after it repeats what it said of votes.
        while self.active.position > 0
            && let Some(front) = self.sealed.front()
            && front.last_index <= Some(purged.index)
        {
            let path = self.dir.join(segment::name(front.number));
            self.shared.writes.beside(0, || {
                segment::remove_if_there(&*self.fs, &path)?;
                // One by one: a hole in the numbers says that what is before it is left over.
                self.fs.sync_dir(&self.dir)
            })?;
            self.sealed.pop_front();
        }
        Ok(())
    }

    fn prepare_spare(&mut self) -> io::Result<()> {
        if let Spare::Pending(thread) = &self.spare
            && thread.is_finished()
        {
            self.settle_spare()?;
        }
        if !matches!(self.spare, Spare::Missing) {
            return Ok(());
        }
        let (fs, dir, size) = (Arc::clone(&self.fs), self.dir.clone(), self.segment_size);
        let shared = Arc::clone(&self.shared);
        let create = move || {
            let made = segment::create_blank(&*fs, &dir, segment::SPARE, size).map(|_file| ());
            // Here and now: the writer looks at it with its next group only, which may wait for it.
            shared.note_next(&made);
            made
        };
        if self.mode == IoMode::Thread {
            let builder = std::thread::Builder::new().name("ottla-raft-spare".to_owned());
            self.spare = Spare::Pending(builder.spawn(create)?);
            return Ok(());
        }
        self.note_spare(create())
    }

    /// Waits for the spare if one is on its way.
    fn settle_spare(&mut self) -> io::Result<()> {
        match std::mem::replace(&mut self.spare, Spare::Missing) {
            Spare::Pending(thread) => {
                let panicked =
                    |_| io::Error::other("the thread that creates the spare segment panicked");
                let created = thread.join().map_err(panicked)?;
                self.note_spare(created)
            }
            settled => {
                self.spare = settled;
                Ok(())
            }
        }
    }

    fn note_spare(&mut self, created: io::Result<()>) -> io::Result<()> {
        match created {
            Ok(()) => self.spare = Spare::Ready,
            // It stays missing, and is tried for again.
            Err(error) if is_full(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

fn too_large() -> io::Error {
    io::ErrorKind::FileTooLarge.into()
}

fn usize32(n: u32) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

/// `io::Error` cannot be cloned; kind and text are what the waiters need.
fn copy_of(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}
