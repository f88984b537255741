//! Implements openraft's log storage. Reads are served from memory and from mapped segments, and
//! writes go through the [`Writer`].

use std::fmt::Debug;
use std::io;
use std::ops::{Bound, Range, RangeBounds};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use openraft::storage::RaftLogStorage;
use openraft::{LogState, OptionalSend, RaftLogReader};
use ottla_platform::sync::Mutex;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::entries::{Entries, EntryPresence, IndexGap, StoredEntry};
use super::recovery;
use super::room::{FreeSpace, PreallocationState, SpaceReservation};
use super::segment;
use super::writer::{CompletionNotifier, Job, Op, Writer};
use super::writes::WriteTimer;
use crate::archive::{self, EntryRecord, LogIdRecord, VoteRecord};
use crate::config::RaftConfig;
use crate::convert;
use crate::engine::{Entry, FlushCallback, LogId, Types, Vote};
use crate::error::{Fatal, StartError};
use crate::fs::{Fs, is_disk_full_error, list_or_empty};
use crate::snapshot::DurableSnapshotStatus;

/// How often the log retries the preallocation of a segment on a full disk. The interval is long
/// because each attempt briefly uses up the disk's remaining space.
const PREALLOCATION_RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The maximum size of the entries in one call to a follower, in bytes. A single larger entry is
/// still sent.
const REPLICATION_BATCH_SIZE_MAX: usize = 1 << 20;
/// A new committed index is not written at once, so that it can share a sync with the log's next
/// write. If no write comes within this time, the log writes the index by itself.
const COMMIT_INDEX_FLUSH_DELAY: Duration = Duration::from_millis(50);
/// The capacity of the writer's job queue. openraft blocks while the queue is full.
pub(super) const QUEUED_JOBS_MAX: usize = 256;
/// The log enlarges its preallocated next segment to make room for a large entry. If that fails on
/// a full disk, it waits this long before it tries again, because each attempt briefly uses up the
/// disk's remaining space. Without the delay, the leader's immediate resends would cause one
/// attempt after another.
const SEGMENT_ENLARGEMENT_RETRY_DELAY: Duration = Duration::from_secs(1);

/// A handle to the log. Clones refer to the same log.
#[derive(Clone)]
pub(crate) struct LogStore {
    shared: Arc<Shared>,
    queue: mpsc::Sender<Job>,
    is_flush_due: Arc<AtomicBool>,
    /// Reports how far the newest durable snapshot reaches. Log entries are purged only once such a
    /// snapshot includes them. If this field is `None`, they are purged without waiting.
    coverage: Option<watch::Receiver<DurableSnapshotStatus>>,
    /// A proposal holds this lock while it reserves space in the log, which keeps proposals in
    /// order.
    reservation_lock: Arc<tokio::sync::Mutex<()>>,
    /// Before an append of more than this many bytes, the log checks whether it must enlarge the
    /// preallocated next segment. The value is three quarters of the configured segment size.
    ordinary_size_max: usize,
    /// If the last attempt to enlarge the preallocated next segment failed: the time of the failure
    /// and the requested size.
    failed_enlargement: Arc<tokio::sync::Mutex<Option<(Instant, usize)>>>,
}

pub(super) struct Shared {
    state: Mutex<State>,
    pub(super) free_space: FreeSpace,
    pub(super) writes: WriteTimer,
    failure: watch::Sender<Option<Fatal>>,
    /// The index of the first entry that this node has not synced yet. Change it only while holding
    /// the lock on `state`.
    durable_end: watch::Sender<u64>,
    /// Set at shutdown. A write on a full disk then fails instead of waiting.
    is_closing: AtomicBool,
}

#[derive(Default)]
pub(super) struct State {
    pub(super) entries: Entries,
    vote: Option<VoteRecord>,
    committed: Option<LogIdRecord>,
    is_committed_pending: bool,
    /// Truncations that have been applied in memory, but are not on disk yet. They are written
    /// together with the next entry, vote or purge.
    truncations: Vec<Op>,
}

impl State {
    pub(super) fn init_from_recovered_log(
        &mut self,
        entries: Entries,
        vote: Option<VoteRecord>,
        committed: Option<LogIdRecord>,
    ) {
        *self = Self {
            entries,
            vote,
            committed,
            ..Self::default()
        };
    }

    /// The last entry that is known to be committed. Purged entries count as committed, because
    /// installing a snapshot can purge the log beyond `self.committed`.
    fn last_committed(&self) -> Option<LogIdRecord> {
        let known = self.committed.into_iter().chain(self.entries.last_purged());
        known.max_by_key(|id| id.index)
    }

    /// Returns the id of the last committed entry if that id has yet to be written to disk. The
    /// caller must then write the id.
    pub(super) fn take_unwritten_commit_id(&mut self) -> Option<LogIdRecord> {
        let is_pending = std::mem::take(&mut self.is_committed_pending);
        self.committed.filter(|_| is_pending)
    }
}

impl Shared {
    pub(super) fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    pub(super) fn with_state<R>(&self, f: impl FnOnce(&mut State) -> R) -> R {
        f(&mut self.state.lock())
    }

    pub(super) fn check_not_failed(&self) -> io::Result<()> {
        match &*self.failure.borrow() {
            Some(fatal) => Err(io::Error::other(fatal.clone())),
            None => Ok(()),
        }
    }

    /// Advances `durable_end` past the entries `ids`, which have just been synced. Ignores entries
    /// that were truncated during the sync.
    pub(super) fn advance_durable_end(&self, ids: &[LogIdRecord]) {
        self.with_state(|state| {
            if let Some(last) = ids
                .iter()
                .rfind(|id| state.entries.contains_or_has_purged(**id))
            {
                self.durable_end.send_replace(last.index + 1);
            }
        });
    }

    /// Drops the entries from index `since` on, in memory only. Returns the operation that persists
    /// the truncation.
    fn truncate_in_memory(&self, state: &mut State, since: u64) -> Op {
        self.durable_end.send_modify(|end| *end = since.min(*end));
        state.entries.truncate(since);
        Op::Truncate {
            since,
            last: state.entries.last_id(),
        }
    }

    fn append_in_memory(
        &self,
        id: LogIdRecord,
        archive: Bytes,
        ops: &mut Vec<Op>,
    ) -> Result<(), IndexGap> {
        self.with_state(|state| {
            match state.entries.presence_at(id.index) {
                // Skip the entry. A snapshot already includes it, so it will never be read from the
                // log.
                EntryPresence::Purged => return Ok(()),
                // openraft normally truncates the log before it reuses an index. If it has not,
                // truncate here.
                EntryPresence::Held => ops.push(self.truncate_in_memory(state, id.index)),
                EntryPresence::Free => {}
            }
            state.entries.append(id, archive.clone())?;
            ops.push(Op::Entry { id, archive });
            Ok(())
        })
    }

    /// Records the result of preallocating the next segment.
    pub(super) fn record_preallocation_result(&self, made: &io::Result<()>) {
        match made {
            Ok(()) => {
                if self
                    .free_space
                    .replace_preallocation_state(PreallocationState::Ready)
                    == PreallocationState::Full
                {
                    tracing::info!("the quorum log has space again");
                }
            }
            // A full disk is not fatal. The log refuses new commands, but the active segment still
            // has room for what an election writes.
            Err(error) if is_disk_full_error(error) => {
                if self
                    .free_space
                    .replace_preallocation_state(PreallocationState::Full)
                    != PreallocationState::Full
                {
                    tracing::warn!(
                        "disk full: there is no space for the quorum log, so metadata changes are rejected until you free some space"
                    );
                }
            }
            Err(error) => self.mark_failed(error),
        }
    }

    /// Records that a write failed on a full disk. Returns whether to retry the write, which is
    /// true unless the node is shutting down.
    pub(super) fn on_write_blocked(&self) -> bool {
        if !self.free_space.set_write_blocked(true) {
            tracing::warn!(
                "disk full: there is no space to write the quorum log, so this node cannot take part in the quorum until \
                 you free some space"
            );
        }
        !self.is_closing()
    }

    pub(super) fn mark_failed(&self, error: &io::Error) {
        self.failure.send_if_modified(|failure| {
            let is_first = failure.is_none();
            if is_first {
                tracing::error!(%error, "the quorum log failed, so this node cannot continue: check its disk, and then restart the node");
                let copy = io::Error::new(error.kind(), error.to_string());
                *failure = Some(Fatal(Arc::new(copy)));
            }
            is_first
        });
    }
}

fn wake_writer(queue: &mpsc::Sender<Job>) {
    // If the queue is full, the writer is already awake.
    let _ = queue.try_send(Job {
        ops: Vec::new(),
        done: CompletionNotifier::Nobody,
    });
}

impl LogStore {
    /// Whether `dir` contains at least one log segment.
    pub(crate) fn exists_in(fs: &dyn Fs, dir: &Path) -> io::Result<bool> {
        Ok(!segment::parse_sorted_numbers(&list_or_empty(fs, dir)?).is_empty())
    }

    pub(crate) fn write_timer(&self) -> &WriteTimer {
        &self.shared.writes
    }

    /// Opens the log in `dir` and starts its writer. This call reads the segments on the calling
    /// thread.
    pub(crate) fn open(
        fs: &Arc<dyn Fs>,
        dir: PathBuf,
        config: &RaftConfig,
        coverage: Option<watch::Receiver<DurableSnapshotStatus>>,
    ) -> Result<Self, StartError> {
        let recovered = recovery::open(&**fs, &dir, config.segment_size)?;
        let active = &recovered.active;
        let left = active.size.saturating_sub(active.position);
        let next = if recovered.has_spare {
            PreallocationState::Ready
        } else {
            PreallocationState::Unknown
        };
        let shared = Arc::new(Shared {
            state: Mutex::default(),
            free_space: FreeSpace::new(left, next),
            writes: WriteTimer::default(),
            failure: watch::Sender::new(None),
            durable_end: watch::Sender::new(
                recovered.entries.last_id().map_or(0, |id| id.index + 1),
            ),
            is_closing: AtomicBool::new(false),
        });
        let (queue, jobs) = mpsc::channel(QUEUED_JOBS_MAX);
        let path = dir.clone();
        let size = config.segment_size;
        let writer = Writer::new(Arc::clone(fs), dir, size, Arc::clone(&shared), recovered);
        writer
            .start(jobs, config.io)
            .map_err(|source| StartError::Io {
                action: "start the log's thread for",
                path,
                source,
            })?;
        Ok(Self {
            shared,
            queue,
            is_flush_due: Arc::default(),
            coverage,
            reservation_lock: Arc::default(),
            ordinary_size_max: usize::try_from(size / 4 * 3).unwrap_or(usize::MAX),
            failed_enlargement: Arc::default(),
        })
    }

    /// Whether the disk is known to be full: the next segment could not be preallocated, or a write
    /// is waiting for space.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.shared.free_space.is_disk_full()
    }

    /// Watches whether a write is waiting for disk space.
    pub(crate) fn watch_write_blocked(&self) -> watch::Receiver<bool> {
        self.shared.free_space.watch_write_blocked()
    }

    /// Makes writes on a full disk fail from now on, instead of waiting for space.
    pub(crate) fn stop_waiting_for_space(&self) {
        self.shared.is_closing.store(true, Ordering::Relaxed);
    }

    /// Ensures that the log has preallocated space for `size` bytes of entries, and waits for a
    /// preallocation if necessary. Returns `false` if the disk lacks the space.
    ///
    /// After a fatal I/O error, the result may be `true`. The next write then reports the error.
    pub(crate) async fn ensure_preallocated_space(&self, size: usize) -> bool {
        self.ensure_space_without_enlarging_segment(size).await
            && (size <= self.ordinary_size_max || self.enlarge_next_segment_if_needed(size).await)
    }

    async fn ensure_space_without_enlarging_segment(&self, size: usize) -> bool {
        let free_space = &self.shared.free_space;
        if !free_space.can_accept_bytes(size) {
            let mut failure = self.watch_failure();
            tokio::select! {
                () = free_space.wait_for_preallocation() => {}
                // The log has failed. Return true, so that the caller's write reports the real
                // error instead of a full disk.
                _ = failure.wait_for(Option::is_some) => return true,
            }
        }
        let has_room = free_space.can_accept_bytes(size);
        if !has_room {
            self.wake_writer();
        }
        has_room
    }

    /// Enlarges the preallocated next segment if necessary, so that `size` bytes fit in addition to
    /// the pending proposals. Returns `false` if the disk lacks the space.
    ///
    /// After a failure, an enlargement of the same or a greater size is not tried again until
    /// `SEGMENT_ENLARGEMENT_RETRY_DELAY` has passed. Until then, such a call returns `false` at
    /// once.
    async fn enlarge_next_segment_if_needed(&self, size: usize) -> bool {
        if self.shared.free_space.fits_in_active_segment(size) {
            return true;
        }
        let size = size.saturating_add(self.shared.free_space.reserved_bytes());
        let mut failed_enlargement = self.failed_enlargement.lock().await;
        if failed_enlargement.is_some_and(|(at, least)| {
            size >= least && at.elapsed() < SEGMENT_ENLARGEMENT_RETRY_DELAY
        }) {
            return false;
        }
        let (reply, answer) = oneshot::channel();
        // Ignore an error from `submit`. If the writer has stopped, the next write will report
        // that.
        drop(
            self.submit(Vec::new(), CompletionNotifier::Enlarged(size, reply))
                .await,
        );
        let mut blocked = self.watch_write_blocked();
        let is_made = tokio::select! {
            answer = answer => answer.unwrap_or(true),
            _ = blocked.wait_for(|is_blocked| *is_blocked) => false,
        };
        if !is_made && failed_enlargement.is_none() {
            tracing::warn!(
                "the quorum log refused {size} bytes of entries because its disk has no space for them: free some space"
            );
        }
        *failed_enlargement = (!is_made).then(|| (Instant::now(), size));
        is_made
    }

    /// Reserves log space for a command of `size` bytes, until the returned guard is dropped.
    /// Returns `None` if the disk lacks the space.
    pub(crate) async fn reserve_space(&self, size: usize) -> Option<SpaceReservation> {
        // Handle one proposal at a time, so that a small command cannot overtake a large command
        // that is waiting for a preallocation.
        let _turn = self.reservation_lock.lock().await;
        if self.is_disk_full() {
            self.wake_writer();
            return None;
        }
        if size > self.ordinary_size_max && !self.enlarge_next_segment_if_needed(size).await {
            return None;
        }
        let claim = SpaceReservation::new(Arc::clone(&self.shared), size);
        self.ensure_space_without_enlarging_segment(0)
            .await
            .then_some(claim)
    }

    /// Wakes the writer, which then preallocates the next segment if that segment is missing.
    pub(crate) fn wake_writer(&self) {
        wake_writer(&self.queue);
    }

    /// While the disk is full, periodically tries again to preallocate the next segment. The node
    /// then notices freed space even if nothing is being written. The future completes when the log
    /// is dropped.
    pub(crate) fn retry_preallocation_periodically(&self) -> impl Future<Output = ()> + use<> {
        let mut next = self.shared.free_space.watch_preallocation_state();
        let queue = self.queue.downgrade();
        async move {
            while next
                .wait_for(|next| *next == PreallocationState::Full)
                .await
                .is_ok()
            {
                tokio::time::sleep(PREALLOCATION_RETRY_INTERVAL).await;
                let Some(queue) = queue.upgrade() else { return };
                wake_writer(&queue);
            }
        }
    }

    /// Whether the log writer is stuck: a write is waiting for disk space, or a disk operation is
    /// taking too long.
    pub(crate) fn is_stalled(&self) -> bool {
        *self.watch_write_blocked().borrow() || self.shared.writes.is_current_write_overdue()
    }

    /// Whether the node is shutting down.
    pub(crate) fn is_closing(&self) -> bool {
        self.shared.is_closing()
    }

    /// Whether this node's stored vote has a higher term than `vote`.
    pub(crate) fn has_higher_term_than(&self, vote: &Vote) -> bool {
        self.stored_vote()
            .is_some_and(|own| own.term > vote.leader_id.term)
    }

    /// Returns this node's last durable vote.
    pub(crate) fn stored_vote(&self) -> Option<VoteRecord> {
        self.shared.with_state(|state| state.vote)
    }

    /// Watches the log's fatal error, which is `None` until the log fails.
    pub(crate) fn watch_failure(&self) -> watch::Receiver<Option<Fatal>> {
        self.shared.failure.subscribe()
    }

    /// Waits until all queued writes and the committed index are durable. Truncations that so far
    /// exist only in memory are not flushed: they are written with the next entry, vote or purge.
    pub(crate) async fn flush(&self) -> io::Result<()> {
        self.submit_and_wait(Vec::new()).await
    }

    /// Rolls to a new segment if the active segment has entries. Returns the highest entry index in
    /// the sealed (no longer active) segments. Purging up to that index deletes all of these
    /// segments.
    pub(crate) async fn seal_active_segment(&self) -> io::Result<Option<u64>> {
        let (reply, done) = oneshot::channel();
        // Do not use `submit`, which would also write the pending truncations. The snapshot that
        // replaces the truncated entries may not be durable yet (see `truncate_after`).
        let job = Job {
            ops: vec![Op::Seal],
            done: CompletionNotifier::Sealed(reply),
        };
        drop(self.queue.send(job).await);
        done.await
            .map_err(|_| io::Error::other("the thread that writes the quorum log has stopped"))?
    }

    /// Waits until the next segment has been preallocated, and returns `true`. If the disk is full,
    /// wakes the writer so that it retries the preallocation, and returns `false`.
    ///
    /// This may also return `true` after a fatal I/O error. The next write then reports the error.
    pub(crate) async fn ensure_next_segment(&self) -> bool {
        self.ensure_space_without_enlarging_segment(usize::MAX)
            .await
    }

    /// Discards all entries if the log does not match the current snapshot. `snapshot` is the id of
    /// the snapshot's last entry, and the log matches if it contains that entry or has already
    /// purged it.
    ///
    /// A mismatch arises if the power failed between saving a received snapshot and updating the
    /// log. openraft would discard the stale entries too, but would first read the membership from
    /// them. That membership may be uncommitted and conflict with the snapshot.
    pub(crate) async fn align_with_snapshot(&self, snapshot: LogId) -> io::Result<()> {
        let truncated = self.shared.with_state(|state| {
            let last = state.entries.last_id().map(LogId::from);
            if state.entries.contains_or_has_purged(snapshot.into()) {
                return None;
            }
            let front = state
                .entries
                .last_purged()
                .map_or(0, |purged| purged.index + 1);
            let truncated = self.shared.truncate_in_memory(state, front);
            state.entries.purge(snapshot.into());
            Some((truncated, last))
        });
        let Some((truncated, last)) = truncated else {
            return Ok(());
        };
        tracing::info!(?last, %snapshot, "discarding the quorum log's entries, because a newer snapshot replaces them");
        // A power failure during this write is harmless, because the next startup then discards the
        // entries again.
        let ops = vec![truncated, Op::Purge(snapshot.into())];
        self.submit_and_wait(ops).await
    }

    /// Returns the lowest index among `ids` that conflicts with this node's committed entries.
    pub(crate) fn first_conflict_with_committed(&self, ids: Vec<LogIdRecord>) -> Option<u64> {
        self.shared.with_state(|state| {
            let committed = state.last_committed()?;
            let contradictions = ids
                .into_iter()
                .filter(|id| state.entries.contradicts_committed(*id, committed));
            contradictions.map(|id| id.index).min()
        })
    }

    pub(crate) fn last_index(&self) -> Option<u64> {
        self.shared
            .with_state(|state| state.entries.last_id())
            .map(|id| id.index)
    }

    /// The index of the last entry that was purged from the front of the log.
    pub(crate) fn last_purged_index(&self) -> Option<u64> {
        self.shared
            .with_state(|state| state.entries.last_purged())
            .map(|id| id.index)
    }

    pub(crate) fn committed_index(&self) -> Option<u64> {
        self.shared
            .with_state(|state| state.last_committed())
            .map(|id| id.index)
    }

    async fn submit(&self, mut ops: Vec<Op>, done: CompletionNotifier) -> io::Result<()> {
        self.shared.check_not_failed()?;
        if !ops.is_empty() {
            let truncations = self
                .shared
                .with_state(|state| std::mem::take(&mut state.truncations));
            ops.splice(..0, truncations);
        }
        let job = Job { ops, done };
        self.queue
            .send(job)
            .await
            .map_err(|_| io::Error::other("the thread that writes the quorum log has stopped"))
    }

    async fn submit_and_wait(&self, ops: Vec<Op>) -> io::Result<()> {
        let (reply, done) = oneshot::channel();
        self.submit(ops, CompletionNotifier::Reply(reply)).await?;
        done.await
            .map_err(|_| io::Error::other("the thread that writes the quorum log has stopped"))?
    }

    async fn wait_for_snapshot_covering(&mut self, index: u64) -> io::Result<()> {
        let Some(coverage) = &mut self.coverage else {
            return Ok(());
        };
        let covered = coverage
            .wait_for(|coverage| coverage.has_failed || coverage.last >= Some(index))
            .await
            .map_err(|_| io::Error::other("the state machine has stopped"))?;
        if covered.has_failed {
            return Err(io::Error::other("a snapshot could not be written"));
        }
        Ok(())
    }

    /// Waits until the entries that the log holds in `range` are durable.
    async fn wait_until_durable(&self, range: Range<u64>) -> io::Result<()> {
        let held = self
            .shared
            .with_state(|state| state.entries.last_stored_index_in(range));
        let Some(last) = held else {
            return Ok(());
        };
        let mut durable_end = self.shared.durable_end.subscribe();
        let mut failure = self.watch_failure();
        tokio::select! {
            biased;
            _ = durable_end.wait_for(|end| *end > last) => return Ok(()),
            _ = failure.wait_for(Option::is_some) => {}
        }
        self.shared.check_not_failed()
    }

    fn schedule_commit_index_flush(&self) {
        if self.is_flush_due.swap(true, Ordering::Relaxed) {
            return;
        }
        let queue = self.queue.downgrade();
        let is_due = Arc::clone(&self.is_flush_due);
        tokio::spawn(async move {
            tokio::time::sleep(COMMIT_INDEX_FLUSH_DELAY).await;
            is_due.store(false, Ordering::Relaxed);
            if let Some(queue) = queue.upgrade() {
                let _ = queue
                    .send(Job {
                        ops: Vec::new(),
                        done: CompletionNotifier::Nobody,
                    })
                    .await;
            }
        });
    }

    fn read_entries(&self, start: u64, end: u64, size_max: usize) -> io::Result<Vec<Entry>> {
        let slots: Vec<StoredEntry> = self.shared.with_state(|state| {
            let mut size = 0;
            let slots = state.entries.range(start..end);
            slots
                .take_while(|slot| {
                    let is_first = size == 0;
                    size += slot.archive.len();
                    is_first || size <= size_max
                })
                .cloned()
                .collect()
        });
        let entries = slots.iter().map(|slot| {
            let is_intact = crc32fast::hash(&slot.archive) == slot.checksum;
            let entry = convert::decode_entry_in_place(&slot.archive).filter(|_| is_intact);
            let damaged = "a segment of the quorum's log was damaged while the node ran: restart the node, which then repairs it";
            entry.ok_or_else(|| io::Error::new(io::ErrorKind::InvalidData, damaged))
        });
        entries.collect()
    }
}

impl RaftLogReader<Types> for LogStore {
    /// Waits until this node has synced the entries, and then reads them. openraft calls this for
    /// the entries that it is about to apply. The other voters can commit an entry before this node
    /// has synced it. Without the wait, the node could apply an entry that its own disk lacks.
    async fn try_get_log_entries<R>(&mut self, range: R) -> io::Result<Vec<Entry>>
    where
        R: RangeBounds<u64> + Clone + Debug + OptionalSend,
    {
        let start = match range.start_bound() {
            Bound::Included(start) => *start,
            Bound::Excluded(start) => start.saturating_add(1),
            Bound::Unbounded => 0,
        };
        let end = match range.end_bound() {
            Bound::Included(end) => end.saturating_add(1),
            Bound::Excluded(end) => *end,
            Bound::Unbounded => u64::MAX,
        };
        self.wait_until_durable(start..end).await?;
        self.read_entries(start, end, usize::MAX)
    }

    async fn read_vote(&mut self) -> io::Result<Option<Vote>> {
        Ok(self.shared.with_state(|state| state.vote).map(Into::into))
    }

    /// openraft calls this to read the entries to replicate. They need not be durable on this node
    /// yet.
    async fn limited_get_log_entries(&mut self, start: u64, end: u64) -> io::Result<Vec<Entry>> {
        self.read_entries(start, end, REPLICATION_BATCH_SIZE_MAX)
    }
}

impl RaftLogStorage<Types> for LogStore {
    type LogReader = Self;

    async fn get_log_state(&mut self) -> io::Result<LogState<Types>> {
        Ok(self.shared.with_state(|state| LogState {
            last_purged_log_id: state.entries.last_purged().map(Into::into),
            last_log_id: state.entries.last_id().map(Into::into),
        }))
    }

    async fn get_log_reader(&mut self) -> Self {
        self.clone()
    }

    async fn save_vote(&mut self, vote: &Vote) -> io::Result<()> {
        let record = VoteRecord::from(vote);
        self.submit_and_wait(vec![Op::Vote(record)]).await?;
        self.shared.with_state(|state| state.vote = Some(record));
        Ok(())
    }

    async fn save_committed(&mut self, committed: Option<LogId>) -> io::Result<()> {
        self.shared.with_state(|state| {
            state.committed = committed.map(Into::into);
            state.is_committed_pending = true;
        });
        self.schedule_commit_index_flush();
        Ok(())
    }

    async fn read_committed(&mut self) -> io::Result<Option<LogId>> {
        Ok(self
            .shared
            .with_state(|state| state.committed)
            .map(Into::into))
    }

    async fn append<I>(&mut self, entries: I, callback: FlushCallback) -> io::Result<()>
    where
        I: IntoIterator<Item = Entry> + OptionalSend,
        I::IntoIter: OptionalSend,
    {
        let mut ops = Vec::new();
        for entry in entries {
            let record = EntryRecord::from(&entry);
            let archive = Bytes::from(archive::to_bytes(&record));
            let appended = self.shared.append_in_memory(record.id, archive, &mut ops);
            appended.map_err(io::Error::other)?;
        }
        self.submit(ops, CompletionNotifier::Append(callback)).await
    }

    async fn truncate_after(&mut self, last: Option<LogId>) -> io::Result<()> {
        let since = last.map_or(0, |id| id.index + 1);
        let op = self
            .shared
            .with_state(|state| self.shared.truncate_in_memory(state, since));
        // Keep the truncation in memory until the next entry, vote or purge is written. The reason
        // is that openraft truncates the log before it installs a snapshot. If the power fails
        // between those two steps, the entries must still be on disk, because this node
        // acknowledged them.
        self.shared.with_state(|state| state.truncations.push(op));
        self.shared.check_not_failed()
    }

    async fn purge(&mut self, upto: LogId) -> io::Result<()> {
        let upto = LogIdRecord::from(upto);
        // openraft may purge before a received snapshot is durable, so wait for the snapshot.
        self.wait_for_snapshot_covering(upto.index).await?;
        self.shared.with_state(|state| state.entries.purge(upto));
        self.submit(vec![Op::Purge(upto)], CompletionNotifier::Nobody)
            .await
    }
}
