//! The log's only writer. It combines the queued jobs into a *group*, which it persists with one
//! write and one sync per segment.
//!
//! The writer runs on its own thread, or on the async runtime in simulations. A failed write or
//! sync is fatal, so all pending and later jobs fail and the node stops. The exception is a write
//! that finds the disk full, which the writer retries. On a copy-on-write file system, even a write
//! to preallocated bytes can run out of space.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::durable::{SyncedEnd, SyncedEndFile};
use super::frame::{self, FrameChainState, Kind, SegmentHeaderRecord};
use super::recovery::RecoveredLog;
use super::room::PreallocationState;
use super::segment;
use super::store::{QUEUED_JOBS_MAX, Shared, State};
use crate::archive::{self, LogIdRecord, VoteRecord};
use crate::config::IoMode;
use crate::engine::FlushCallback;
use crate::fs::{File, Fs, is_disk_full_error};
use crate::jitter;

/// Operations that are written together and reported as complete together.
pub(super) struct Job {
    pub(super) ops: Vec<Op>,
    pub(super) done: CompletionNotifier,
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

/// How the writer reports that a job is complete.
pub(super) enum CompletionNotifier {
    Nobody,
    Append(FlushCallback),
    Reply(oneshot::Sender<io::Result<()>>),
    /// Asks the writer to enlarge the next segment. The number is how many bytes the segment needs
    /// beyond the configured size. The reply is `false` if the disk is full.
    Enlarged(usize, oneshot::Sender<bool>),
    /// Replies with the highest entry index in the sealed segments.
    Sealed(oneshot::Sender<io::Result<Option<u64>>>),
}

/// A segment that will not change any more.
#[derive(Debug)]
pub(super) struct SealedSegment {
    pub(super) number: u64,
    /// The highest index of any entry in the segment, including truncated entries.
    pub(super) last_index: Option<u64>,
}

/// Jobs that are written and synced together.
#[derive(Default)]
struct WriteGroup {
    ops: VecDeque<Op>,
    /// The ids of all entries in the group, in write order.
    entries: Vec<LogIdRecord>,
    /// The total size of the entries, in bytes.
    size: usize,
    waiting: Vec<CompletionNotifier>,
}

impl WriteGroup {
    fn from_jobs(jobs: Vec<Job>) -> Self {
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

/// The segment that receives new frames. While no write is in progress, everything before
/// `position` is durable.
#[derive(Debug)]
pub(super) struct ActiveSegment {
    pub(super) number: u64,
    pub(super) file: Arc<dyn File>,
    pub(super) size: u32,
    pub(super) position: u32,
    /// The id of each entry in this segment, with the byte range of the serialized entry.
    pub(super) held: Vec<(LogIdRecord, Range<usize>)>,
    pub(super) last_index: Option<u64>,
}

/// The state of the preallocated next segment.
enum PreallocatedSegment {
    Missing,
    /// A separate thread is creating the segment and filling it with zeros. Doing that on the
    /// writer's thread would delay appends by milliseconds.
    Pending(JoinHandle<io::Result<()>>),
    Ready,
}

/// The delay before a write is retried on a full disk.
const DISK_FULL_RETRY_DELAY: Duration = Duration::from_secs(1);

pub(super) struct Writer {
    fs: Arc<dyn Fs>,
    dir: PathBuf,
    segment_size: u32,
    shared: Arc<Shared>,
    active: ActiveSegment,
    sealed: VecDeque<SealedSegment>,
    chain_state: FrameChainState,
    /// The log's current state, to be written as the header of the next segment. The segment number
    /// (`state.number`) is filled in only when the header is written.
    state: SegmentHeaderRecord,
    spare: PreallocatedSegment,
    durable: SyncedEndFile,
    mode: IoMode,
    /// The frames that the current group of jobs has produced, and that are not written to the
    /// segment yet.
    buffer: Vec<u8>,
}

impl Writer {
    pub(super) fn new(
        fs: Arc<dyn Fs>,
        dir: PathBuf,
        segment_size: u32,
        shared: Arc<Shared>,
        recovered: RecoveredLog,
    ) -> Self {
        let RecoveredLog {
            entries,
            vote,
            committed,
            chain_state,
            sealed,
            active,
            has_spare,
            durable,
        } = recovered;
        let purged = entries.last_purged();
        let last = entries.last_id();
        let state = SegmentHeaderRecord {
            number: active.number,
            vote,
            committed,
            purged,
            last,
        };
        shared.with_state(|state| state.init_from_recovered_log(entries, vote, committed));
        let sealed = sealed.into();
        let spare = if has_spare {
            PreallocatedSegment::Ready
        } else {
            PreallocatedSegment::Missing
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
            chain_state,
            state,
            spare,
            durable,
            mode,
            buffer,
        }
    }

    /// Starts the writer, which processes jobs until the queue's last sender is dropped.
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
        self.maintain_segments();
        while let Some(first) = queue.blocking_recv() {
            let mut group = self.collect_write_group(first, &mut queue);
            while !self.persist_group(&mut group) {
                #[expect(
                    clippy::disallowed_methods,
                    reason = "nothing tells that a disk has space again"
                )]
                std::thread::sleep(DISK_FULL_RETRY_DELAY);
            }
            self.maintain_segments();
        }
    }

    async fn run_on_runtime(mut self, mut queue: mpsc::Receiver<Job>, delay_us_max: u64) {
        self.maintain_segments();
        while let Some(first) = queue.recv().await {
            let mut group = self.collect_write_group(first, &mut queue);
            let delay = Duration::from_micros(jitter::random_up_to(delay_us_max));
            tokio::time::sleep(delay).await;
            while !self.persist_group(&mut group) {
                tokio::time::sleep(DISK_FULL_RETRY_DELAY).await;
            }
            self.maintain_segments();
        }
    }

    /// Collects `first` and the queued jobs into a group that shares one sync, and starts the write
    /// timer. The group also writes the commit index, if its current value is not written yet. That
    /// write is not urgent, because losing it only slows the next startup.
    ///
    /// The commit index must not reach the disk before the entry that it points to. Otherwise,
    /// after a power failure, the node could apply a stale entry at the same index (invariant Q1).
    /// That entry may still be in `queue`, because the other voters can commit it without this
    /// node. So the commit index is read before the queue is drained, and is written last.
    fn collect_write_group(&self, first: Job, queue: &mut mpsc::Receiver<Job>) -> WriteGroup {
        let committed = self.shared.with_state(State::take_unwritten_commit_id);
        let mut jobs = vec![first];
        let waiting = std::iter::from_fn(|| queue.try_recv().ok());
        jobs.extend(waiting.take(QUEUED_JOBS_MAX));
        let mut group = WriteGroup::from_jobs(jobs);
        group.ops.extend(committed.map(Op::Committed));
        self.shared.writes.begin_write(group.size);
        group
    }

    /// Writes the group and notifies its waiters. Returns `false` if the disk is full and the group
    /// must be retried.
    fn persist_group(&mut self, group: &mut WriteGroup) -> bool {
        let result = self.persist_ops(&mut group.ops);
        self.shared.writes.end_write();
        if result.as_ref().is_err_and(is_disk_full_error) && self.shared.on_write_blocked() {
            return false;
        }
        self.shared.free_space.set_write_blocked(false);
        match &result {
            Ok(()) => self.shared.advance_durable_end(&group.entries),
            Err(error) => self.shared.mark_failed(error),
        }
        for done in group.waiting.drain(..) {
            let result = result.as_ref().copied().map_err(clone_error);
            match done {
                CompletionNotifier::Nobody => {}
                CompletionNotifier::Append(callback) => callback.io_completed(result),
                // Ignore a send error, which only means that the caller has stopped waiting.
                CompletionNotifier::Reply(sender) => drop(sender.send(result)),
                CompletionNotifier::Sealed(sender) => {
                    let last = self.sealed.iter().filter_map(|it| it.last_index).max();
                    drop(sender.send(result.map(|()| last)));
                }
                CompletionNotifier::Enlarged(size, sender) => {
                    let shared = Arc::clone(&self.shared);
                    let enlarge = || result.and_then(|()| self.enlarge_next_segment(size));
                    let made = shared.writes.run_with_stall_detection(size, enlarge);
                    let is_refused = made.as_ref().is_err_and(is_disk_full_error);
                    if !is_refused {
                        self.shared.record_preallocation_result(&made);
                    }
                    let _ = sender.send(!is_refused);
                }
            }
        }
        true
    }

    /// Writes and syncs `ops`. An operation is removed from `ops` only after it has been added to
    /// `self.buffer`. So if the disk is full, the caller can retry without losing an operation.
    fn persist_ops(&mut self, ops: &mut VecDeque<Op>) -> io::Result<()> {
        self.shared.check_not_failed()?;
        while let Some(op) = ops.front() {
            self.buffer_op(op)?;
            ops.pop_front();
        }
        self.persist_buffer()?;
        self.check_log_not_deleted()?;
        // During a shutdown, finish all file operations before this write is acknowledged. The log
        // may be reopened right afterwards.
        if self.shared.is_closing() {
            self.durable.sync();
            self.maintain_segments();
            self.wait_for_preallocation()?;
        }
        Ok(())
    }

    /// Fails if the log's directory no longer contains any segment. Writes to a deleted file
    /// succeed, but would be lost at the next startup (invariant Q4).
    fn check_log_not_deleted(&self) -> io::Result<()> {
        if matches!(super::LogStore::exists_in(&*self.fs, &self.dir), Ok(false)) {
            return Err(io::Error::other(format!(
                "the quorum's log in {} was removed while the node was running: start the node \
                 again, and it copies the log from the other voters",
                self.dir.display()
            )));
        }
        Ok(())
    }

    fn buffer_op(&mut self, op: &Op) -> io::Result<()> {
        match *op {
            Op::Entry { id, ref archive } => {
                self.buffer_frame(Kind::Entry, archive, Some(id))?;
                self.state.last = Some(id);
            }
            Op::Vote(vote) => {
                self.buffer_frame(Kind::Vote, &archive::to_bytes(&vote), None)?;
                self.state.vote = Some(vote);
            }
            Op::Committed(id) => {
                self.buffer_frame(Kind::Committed, &archive::to_bytes(&id), None)?;
                self.state.committed = Some(id);
            }
            Op::Truncate { since, last } => {
                self.buffer_frame(Kind::Truncate, &archive::to_bytes(&since), None)?;
                self.state.last = last;
            }
            Op::Seal => {
                if self.active.last_index.is_some() {
                    self.persist_buffer()?;
                    self.roll(0)?;
                }
                self.buffer_header_if_segment_empty();
            }
            Op::Purge(upto) => {
                self.buffer_frame(Kind::Purge, &archive::to_bytes(&upto), None)?;
                self.state.purged = Some(upto);
                if self.state.last.is_none_or(|last| last.index < upto.index) {
                    self.state.last = Some(upto);
                }
            }
        }
        Ok(())
    }

    fn buffer_frame(
        &mut self,
        kind: Kind,
        body: &[u8],
        entry: Option<LogIdRecord>,
    ) -> io::Result<()> {
        let size = frame::padded_frame_size(body.len());
        self.buffer_header_if_segment_empty();
        if self.position_after_buffer() + size > to_usize(self.active.size) {
            self.persist_buffer()?;
            self.roll(size)?;
            self.buffer_header_if_segment_empty();
        }
        let start = self.position_after_buffer() + frame::HEADER_SIZE;
        let durable = self.active.position;
        frame::encode(&mut self.buffer, &mut self.chain_state, kind, durable, body);
        if let Some(id) = entry {
            self.active.held.push((id, start..start + body.len()));
            self.active.last_index = self.active.last_index.max(Some(id.index));
        }
        Ok(())
    }

    fn buffer_header_if_segment_empty(&mut self) {
        if self.position_after_buffer() == 0 {
            let header = SegmentHeaderRecord {
                number: self.active.number,
                ..self.state
            };
            let header = archive::to_bytes(&header);
            frame::encode(
                &mut self.buffer,
                &mut self.chain_state,
                Kind::Segment,
                0,
                &header,
            );
        }
    }

    fn position_after_buffer(&self) -> usize {
        to_usize(self.active.position) + self.buffer.len()
    }

    fn persist_buffer(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        self.active
            .file
            .write_at(u64::from(self.active.position), &self.buffer)?;
        self.active.file.sync().map_err(into_fatal_sync_error)?;
        self.active.position =
            u32::try_from(self.position_after_buffer()).map_err(|_| file_too_large_error())?;
        self.buffer.clear();
        self.buffer.shrink_to(to_usize(self.segment_size));
        self.durable
            .write(SyncedEnd::new(self.chain_state.sequence, self.state.last));
        let left = self.active.size.saturating_sub(self.active.position);
        self.shared.free_space.set_bytes_left(left);
        Ok(())
    }

    /// Seals the active segment and begins the next, with room for a frame of `needed` bytes.
    fn roll(&mut self, needed: usize) -> io::Result<()> {
        let number = self.active.number + 1;
        let name = segment::file_name(number);
        // Add ample room for the segment's header frame.
        let needed =
            u32::try_from(needed.saturating_add(4096)).map_err(|_| file_too_large_error())?;
        let file = if self.await_next_segment_of_size(needed)? {
            let path = self.dir.join(&name);
            self.fs
                .rename(&self.dir.join(segment::SPARE_FILE_NAME), &path)?;
            self.spare = PreallocatedSegment::Missing;
            self.shared
                .free_space
                .replace_preallocation_state(PreallocationState::Unknown);
            self.fs.sync_dir(&self.dir).map_err(into_fatal_sync_error)?;
            self.fs.open(&path)?
        } else {
            segment::create_zero_filled(&*self.fs, &self.dir, &name, needed.max(self.segment_size))?
        };
        let size = u32::try_from(file.size()?).map_err(|_| file_too_large_error())?;
        self.seal_active_segment()?;
        self.active = ActiveSegment::blank(number, file, size);
        Ok(())
    }

    /// Whether the next segment is preallocated and has at least `size` bytes. Waits for a
    /// preallocation that is in progress.
    fn await_next_segment_of_size(&mut self, size: u32) -> io::Result<bool> {
        self.wait_for_preallocation()?;
        let path = self.dir.join(segment::SPARE_FILE_NAME);
        Ok(matches!(self.spare, PreallocatedSegment::Ready)
            && (size <= self.segment_size || u64::from(size) <= self.fs.open(&path)?.size()?))
    }

    /// Ensures that the preallocated next segment has at least `segment_size + extra` bytes. If the
    /// disk has no space for a larger file, the call fails and the smaller file remains.
    fn enlarge_next_segment(&mut self, extra: usize) -> io::Result<()> {
        let size = extra.saturating_add(to_usize(self.segment_size));
        let size = u32::try_from(size).map_err(|_| file_too_large_error())?;
        if !self.await_next_segment_of_size(size)? {
            segment::create_zero_filled(&*self.fs, &self.dir, segment::SPARE_FILE_NAME, size)?;
            self.spare = PreallocatedSegment::Ready;
        }
        Ok(())
    }

    /// Seals the active segment: maps the file into memory, and replaces the heap copies of its
    /// entries with slices of the mapping.
    fn seal_active_segment(&mut self) -> io::Result<()> {
        let content = Bytes::from_owner(self.active.file.map()?);
        let held = std::mem::take(&mut self.active.held);
        self.shared.with_state(|state| {
            for (id, range) in held {
                state.entries.replace_entry_bytes(id, content.slice(range));
            }
        });
        let number = self.active.number;
        let last_index = self.active.last_index;
        self.sealed.push_back(SealedSegment { number, last_index });
        Ok(())
    }

    /// Deletes fully purged segments and preallocates the next segment. To keep latency low, this
    /// normally runs after a write is acknowledged.
    fn maintain_segments(&mut self) {
        if self.shared.check_not_failed().is_err() {
            return;
        }
        let result = self
            .remove_purged_segments()
            .and_then(|()| self.preallocate_next_segment());
        // Tolerate a full disk: on a copy-on-write file system, even deleting a file needs space.
        // The next call retries the deletion.
        if let Err(error) = result
            && !is_disk_full_error(&error)
        {
            self.shared.mark_failed(&error);
        }
    }

    fn remove_purged_segments(&mut self) -> io::Result<()> {
        let Some(purged) = self.state.purged else {
            return Ok(());
        };
        // The old segments may hold the only copy of the latest vote. Remove them only once the
        // active segment's header, which repeats the vote, is durable (`position > 0`).
        while self.active.position > 0
            && let Some(front) = self.sealed.front()
            && front.last_index <= Some(purged.index)
        {
            let path = self.dir.join(segment::file_name(front.number));
            self.shared.writes.run_with_stall_detection(0, || {
                segment::remove_if_exists(&*self.fs, &path)?;
                // Sync after each deletion, so that a crash leaves no gap in the segment numbers.
                // Recovery discards all segments before a gap.
                self.fs.sync_dir(&self.dir).map_err(into_fatal_sync_error)
            })?;
            self.sealed.pop_front();
        }
        Ok(())
    }

    fn preallocate_next_segment(&mut self) -> io::Result<()> {
        if let PreallocatedSegment::Pending(thread) = &self.spare
            && thread.is_finished()
        {
            self.wait_for_preallocation()?;
        }
        if !matches!(self.spare, PreallocatedSegment::Missing) {
            return Ok(());
        }
        let fs = Arc::clone(&self.fs);
        let dir = self.dir.clone();
        let size = self.segment_size;
        let shared = Arc::clone(&self.shared);
        let create = move || {
            let made = segment::create_zero_filled(&*fs, &dir, segment::SPARE_FILE_NAME, size)
                .map(|_file| ());
            // Proposals may be waiting for the spare segment, so publish the result at once. If
            // this were left to the writer, they could wait forever: the writer looks at the result
            // only when it gets another job, and a waiting proposal submits none.
            shared.record_preallocation_result(&made);
            made
        };
        if self.mode == IoMode::Thread {
            let builder = std::thread::Builder::new().name("ottla-raft-spare".to_owned());
            self.spare = PreallocatedSegment::Pending(builder.spawn(create)?);
            return Ok(());
        }
        self.handle_preallocation_result(create())
    }

    /// Waits for the preallocation of the spare segment, if one is in progress.
    fn wait_for_preallocation(&mut self) -> io::Result<()> {
        match std::mem::replace(&mut self.spare, PreallocatedSegment::Missing) {
            PreallocatedSegment::Pending(thread) => {
                let panicked =
                    |_| io::Error::other("the thread that creates the spare segment panicked");
                let created = thread.join().map_err(panicked)?;
                self.handle_preallocation_result(created)
            }
            settled => {
                self.spare = settled;
                Ok(())
            }
        }
    }

    fn handle_preallocation_result(&mut self, created: io::Result<()>) -> io::Result<()> {
        match created {
            Ok(()) => self.spare = PreallocatedSegment::Ready,
            // A full disk is not fatal here. The writer retries the preallocation after its next
            // job.
            Err(error) if is_disk_full_error(&error) => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

/// Hides the "disk full" kind of a sync error, so that the writer does not retry the sync. The
/// kernel may have dropped the data, and a second sync would not report that.
fn into_fatal_sync_error(error: io::Error) -> io::Error {
    if is_disk_full_error(&error) {
        io::Error::other(error)
    } else {
        error
    }
}

fn file_too_large_error() -> io::Error {
    io::ErrorKind::FileTooLarge.into()
}

fn to_usize(n: u32) -> usize {
    usize::try_from(n).unwrap_or(usize::MAX)
}

/// Copies the kind and the message of `error`, because `io::Error` does not implement `Clone`.
fn clone_error(error: &io::Error) -> io::Error {
    io::Error::new(error.kind(), error.to_string())
}
