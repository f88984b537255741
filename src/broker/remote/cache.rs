//! Decides which chunks (objects of tiered storage) the local disk cache downloads, keeps and
//! evicts. Pure: it uses no I/O and no clock.
//!
//! A reader that needs a chunk adds a request to `chunk_requests`. The tiering thread collects the
//! requests, reserves room with `begin`, downloads the chunk, and calls `finish`, which wakes the
//! waiting readers.
//!
//! - The total size of the chunks, including running downloads, stays within the capacity, unless a
//!   single chunk exceeds the capacity.
//! - A requested chunk stays until its reader has had time to read it, so that many readers cannot
//!   starve each other.
//! - If the cache cannot hold a chunk for every reader, some readers wait. Evicting half-read
//!   chunks would cost a download per fetch.
//! - Invariant S9: a chunk is served only for a limited time after its file was verified.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use ottla_replica::ReplicaKey;
use ottla_storage::fs::File;
use ottla_storage::time::MonoMillis;
use ottla_storage::{LogView, Offset};

/// The maximum number of cached chunks. The number is limited because each chunk holds a file
/// descriptor.
const CHUNKS_MAX: usize = 512;
const CHUNK_REQUESTS_MAX: usize = 4096;
const REMEMBERED_EVICTIONS_MAX: usize = 4096;
const REMEMBERED_EMPTY_RUNS_MAX: usize = 4096;

/// How long a cached chunk may be served after its file was verified. A chunk in use is verified
/// again after half of this time.
const VERIFICATION_VALID_FOR: Duration = Duration::from_secs(10);

/// The minimum time for which a requested chunk is protected from eviction while it waits for its
/// first fetch.
const EVICTION_DELAY_BEFORE_FIRST_READ: Duration = Duration::from_secs(20);
/// The minimum time for which a partly read chunk is protected from eviction after each fetch.
const EVICTION_DELAY_BETWEEN_READS: Duration = Duration::from_secs(2);

/// The longest time for which a slow reader's chunk is protected from eviction between two fetches.
const EVICTION_DELAY_MAX: Duration = Duration::from_mins(2);

/// A chunk that has not been read for this long is removed, to free its disk space.
const CHUNK_IDLE_TIMEOUT: Duration = Duration::from_mins(5);

/// How many chunks are read ahead while a reader is in its first chunk.
const INITIAL_READ_AHEAD_CHUNKS: usize = 2;
/// How many chunks are read ahead once a reader has continued from one chunk into the next.
const SEQUENTIAL_READ_AHEAD_CHUNKS: usize = 10;

/// A position in tiered storage: `(partition, lineage, offset)`. The cache stores each chunk under
/// the position of its end offset.
///
/// The lineage (`RemoteLog::lineage`) changes when a chunk is replaced, so a position always refers
/// to the same chunk.
pub type Place = (ReplicaKey, u64, Offset);

/// A chunk (an object of tiered storage) that has been downloaded to the local disk.
#[derive(Clone, Debug)]
pub struct Stored {
    pub view: Arc<LogView>,
    pub file: Arc<dyn File>,
}

/// How a cached chunk is being used. The variants are listed in eviction order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum ChunkUsage {
    /// A reader has read the chunk to its end.
    Passed,
    /// The chunk was read ahead, and no reader has requested it yet.
    Ahead,
    /// A reader is reading the chunk.
    Read,
    /// A reader is waiting for the chunk.
    Awaited,
}

#[derive(Debug)]
struct CachedChunk {
    start: Offset,
    bytes: u64,
    stored: Option<Stored>,
    verified_at: MonoMillis,
    /// Whether the chunk is being downloaded or verified.
    is_busy: bool,
    usage: ChunkUsage,
    used_at: MonoMillis,
    /// The offset of the last fetch, if its reader is expected to come back for more of this chunk.
    unfinished_at: Option<Offset>,
}

/// What must happen before the local cache can serve a chunk (an object of tiered storage).
#[derive(Debug)]
pub enum Need {
    Nothing,
    /// The caller must not download the chunk now, because the cache has no room. A read-ahead also
    /// gets this answer if the cache was recently full or has recently evicted this chunk.
    Room,
    /// The caller must download the chunk. The list holds the chunks that were evicted to make
    /// room. The caller must drop them, which closes their files.
    Download(Vec<Stored>),
    Verification(Stored),
}

#[derive(Debug, Default)]
pub struct Cache {
    entries: BTreeMap<Place, CachedChunk>,
    /// The pending download requests. Each holds a position that a reader wants, and the number of
    /// chunks to read ahead from there.
    chunk_requests: BTreeMap<Place, usize>,
    /// Remembers chunks that were evicted before they had been read to the end. Their files are
    /// gone. The cache does not read such a chunk ahead again, and uses these entries to adapt its
    /// eviction delay to slow readers.
    evicted: BTreeMap<Place, CachedChunk>,
    /// Where the batches without records end that begin at a position. A reader that passes over
    /// them needs the next chunk, for which the cache may have to evict theirs.
    empty_runs: BTreeMap<Place, Offset>,
    /// How long chunks are protected from eviction to allow for slow readers, and when that
    /// duration was last set.
    eviction_delay: Option<(Duration, MonoMillis)>,
    /// The last time that the cache had no room for a chunk that a reader was waiting for.
    /// Read-ahead pauses briefly after this time.
    crowded_at: Option<MonoMillis>,
    wakeup_count: u64,
    waiting: Vec<Waker>,
}

impl CachedChunk {
    fn is_busy_or_recently_verified(&self, now: MonoMillis) -> bool {
        self.is_busy || now.since(self.verified_at) < VERIFICATION_VALID_FOR / 2
    }

    fn is_evictable(&self, now: MonoMillis, is_awaited: bool, learned: Duration) -> bool {
        let patience = match self.usage {
            ChunkUsage::Passed => Duration::ZERO,
            ChunkUsage::Ahead if is_awaited => Duration::ZERO,
            ChunkUsage::Read if is_awaited && self.unfinished_at.is_none() => {
                EVICTION_DELAY_BETWEEN_READS
            }
            // A larger chunk costs more to download again, so it is protected for at least one
            // second per MiB.
            ChunkUsage::Read if is_awaited => EVICTION_DELAY_BETWEEN_READS
                .max(Duration::from_secs(self.bytes >> 20))
                .max(learned),
            ChunkUsage::Ahead | ChunkUsage::Read | ChunkUsage::Awaited => {
                EVICTION_DELAY_BEFORE_FIRST_READ.max(learned)
            }
        };
        !self.is_busy && now.since(self.used_at) >= patience
    }
}

impl Cache {
    /// Returns the chunk of tiered data that contains `offset`, if the chunk is cached and was
    /// verified recently. Otherwise asks the tiering thread for the chunk and returns `None`. If
    /// `reads_on` is true, the request also asks for read-ahead.
    pub(super) fn get_or_request(
        &mut self,
        now: MonoMillis,
        place: Place,
        reads_on: bool,
    ) -> Option<Arc<LogView>> {
        let (key, lineage, offset) = place;
        let before = self
            .entries
            .get_mut(&place)
            .filter(|it| reads_on && matches!(it.usage, ChunkUsage::Read | ChunkUsage::Passed));
        let ahead = match before {
            Some(before) => {
                before.usage = ChunkUsage::Passed;
                SEQUENTIAL_READ_AHEAD_CHUNKS
            }
            None if reads_on => INITIAL_READ_AHEAD_CHUNKS,
            None => 0,
        };
        let mut later = self
            .entries
            .range_mut((Excluded(place), Included((key, lineage, Offset::MAX))));
        let mut view = None;
        let mut is_news = true;
        if let Some(((.., end), entry)) = later.next().filter(|(_, it)| it.start <= offset) {
            view = entry
                .stored
                .as_ref()
                .filter(|_| now.since(entry.verified_at) < VERIFICATION_VALID_FOR)
                .map(|it| it.view.clone());
            let usage = if view.is_some() {
                let stride = entry
                    .unfinished_at
                    .and_then(|last| offset.since(last))
                    .unwrap_or(0);
                entry.unfinished_at =
                    (reads_on && offset.saturating_add(stride) < *end).then_some(offset);
                ChunkUsage::Read
            } else {
                ChunkUsage::Awaited
            };
            is_news = std::mem::replace(&mut entry.usage, usage) != usage
                || !entry.is_busy_or_recently_verified(now);
            entry.used_at = now;
        } else if reads_on {
            self.adapt_eviction_delay(now, place);
        }
        if is_news && self.chunk_requests.len() < CHUNK_REQUESTS_MAX {
            self.chunk_requests.insert(place, ahead);
        }
        view
    }

    /// Called on a cache miss. If the missing chunk was evicted between two fetches of a slow
    /// reader, raises the time for which chunks are protected from eviction. That time rises to
    /// twice the interval between the two fetches, but not above `EVICTION_DELAY_MAX`.
    fn adapt_eviction_delay(&mut self, now: MonoMillis, place: Place) {
        let (key, lineage, offset) = place;
        let mut later = self
            .evicted
            .range_mut((Excluded(place), Included((key, lineage, Offset::MAX))));
        if let Some((_, entry)) = later.next()
            && entry.unfinished_at.take_if(|last| *last < offset).is_some()
        {
            let needed = (2 * now.since(entry.used_at)).min(EVICTION_DELAY_MAX);
            self.eviction_delay = Some((needed.max(self.adaptive_eviction_delay()), now));
        }
    }

    fn adaptive_eviction_delay(&self) -> Duration {
        self.eviction_delay.map_or(Duration::ZERO, |(time, _)| time)
    }

    fn evict(&mut self, place: Place) -> Option<Stored> {
        let mut entry = self.entries.remove(&place)?;
        debug_assert!(!entry.is_busy, "the chunk is being downloaded or verified");
        let stored = entry.stored.take();
        if entry.usage != ChunkUsage::Passed && self.evicted.len() < REMEMBERED_EVICTIONS_MAX {
            self.evicted.insert(place, entry);
        }
        stored
    }

    pub(super) fn end_of_empty_batches(&self, start: Place) -> Option<Offset> {
        self.empty_runs.get(&start).copied()
    }

    pub(super) fn note_empty_batches(&mut self, start: Place, end: Offset) {
        if self.empty_runs.len() >= REMEMBERED_EMPTY_RUNS_MAX {
            self.empty_runs.clear();
        }
        self.empty_runs.insert(start, end);
    }

    pub(super) fn has_chunk_requests(&self) -> bool {
        !self.chunk_requests.is_empty()
    }

    pub fn take_wishes(&mut self) -> BTreeMap<Place, usize> {
        std::mem::take(&mut self.chunk_requests)
    }

    /// Decides whether the caller must download the chunk at `place`, or verify its cached copy.
    /// For a download, room is reserved in the cache. After the download or the verification, the
    /// caller must call [`Self::finish`].
    ///
    /// `is_awaited` is false if the chunk is only being read ahead.
    pub fn begin(
        &mut self,
        now: MonoMillis,
        place: Place,
        (start, bytes): (Offset, u64),
        is_awaited: bool,
        capacity: u64,
    ) -> Need {
        if let Some(entry) = self.entries.get_mut(&place) {
            let stale = entry
                .stored
                .clone()
                .filter(|_| is_awaited && !entry.is_busy_or_recently_verified(now));
            entry.is_busy |= stale.is_some();
            return stale.map_or(Need::Nothing, Need::Verification);
        }
        // Skip a read-ahead that would probably be evicted unread: the cache was full a moment ago,
        // or has recently evicted this chunk.
        let is_crowded = self
            .crowded_at
            .is_some_and(|it| now.since(it) < EVICTION_DELAY_BETWEEN_READS);
        if !is_awaited && (is_crowded || self.evicted.contains_key(&place)) {
            return Need::Room;
        }
        let yielding = self
            .entries
            .iter()
            .filter(|(_, it)| it.is_evictable(now, is_awaited, self.adaptive_eviction_delay()));
        let mut yielding: Vec<_> = yielding
            .map(|(place, it)| (it.usage, it.used_at, *place, it.bytes))
            .collect();
        yielding.sort_unstable();
        let mut taken = self.bytes();
        let mut count = 0;
        while taken > 0 && (taken + bytes > capacity || self.entries.len() - count >= CHUNKS_MAX) {
            let Some((.., freed)) = yielding.get(count) else {
                if is_awaited {
                    self.crowded_at = Some(now);
                }
                return Need::Room;
            };
            (taken, count) = (taken - freed, count + 1);
        }
        let evicted = yielding
            .iter()
            .take(count)
            .filter_map(|(_, _, place, _)| self.evict(*place))
            .collect();
        self.evicted.remove(&place);
        let usage = if is_awaited {
            ChunkUsage::Awaited
        } else {
            ChunkUsage::Ahead
        };
        self.entries.insert(
            place,
            CachedChunk {
                start,
                bytes,
                stored: None,
                verified_at: now,
                is_busy: true,
                usage,
                used_at: now,
                unfinished_at: None,
            },
        );
        Need::Download(evicted)
    }

    /// Completes a chunk's download or verification, and wakes the waiting readers. After a
    /// failure, pass `None` to remove the chunk.
    pub fn finish(&mut self, now: MonoMillis, place: Place, stored: Option<Stored>) {
        match self.entries.get_mut(&place).filter(|_| stored.is_some()) {
            Some(entry) => {
                (
                    entry.stored,
                    entry.is_busy,
                    entry.verified_at,
                    entry.used_at,
                ) = (stored, false, now, now);
            }
            None => drop(self.entries.remove(&place)),
        }
        self.wake();
    }

    /// Wakes all waiting readers, so that they check the cache again.
    pub fn wake(&mut self) {
        self.wakeup_count += 1;
        self.waiting.drain(..).for_each(Waker::wake);
    }

    /// Removes the chunks that nobody has read for a long time.
    pub fn take_idle(&mut self, now: MonoMillis) -> Vec<Stored> {
        self.evicted
            .retain(|_, it| now.since(it.used_at) < CHUNK_IDLE_TIMEOUT);
        let crowded_at = self.crowded_at;
        self.eviction_delay
            .take_if(|(_, at)| now.since(crowded_at.unwrap_or(*at).max(*at)) >= CHUNK_IDLE_TIMEOUT);
        let idle = self.entries.extract_if(.., |_, it| {
            !it.is_busy && now.since(it.used_at) >= CHUNK_IDLE_TIMEOUT
        });
        idle.filter_map(|(_, it)| it.stored).collect()
    }

    pub fn bytes(&self) -> u64 {
        self.entries.values().map(|it| it.bytes).sum()
    }

    pub(super) const fn wakeup_count(&self) -> u64 {
        self.wakeup_count
    }

    pub(super) fn poll_wakeup(&mut self, seen: u64, waker: &Waker) -> Poll<()> {
        if seen != self.wakeup_count {
            return Poll::Ready(());
        }
        if !self.waiting.iter().any(|it| it.will_wake(waker)) {
            self.waiting.push(waker.clone());
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use ottla_metadata::{PartitionIndex, TopicId};
    use ottla_storage::fs::{Fs, OpenMode, StdFs};

    use super::*;

    fn cache_key_at_offset(offset: u32) -> Place {
        let key = ReplicaKey {
            topic: TopicId::new(ottla_wire::Uuid::max()),
            partition: PartitionIndex::default(),
        };
        (key, 0, offset.into())
    }

    fn at_second(seconds: u64) -> MonoMillis {
        MonoMillis::from_millis(seconds * 1000)
    }

    /// Loads the chunk of ten offsets at `start` into a cache with room for two chunks. Returns
    /// whether there was room.
    fn load_chunk(cache: &mut Cache, now: MonoMillis, start: u32, is_awaited: bool) -> bool {
        let need = cache.begin(
            now,
            cache_key_at_offset(start + 10),
            (start.into(), 100),
            is_awaited,
            200,
        );
        assert!(cache.bytes() <= 200);
        if matches!(need, Need::Download(_) | Need::Verification(_)) {
            let file = StdFs.open("/dev/null".as_ref(), OpenMode::Read).unwrap();
            cache.finish(
                now,
                cache_key_at_offset(start + 10),
                Some(Stored {
                    view: Arc::new(LogView::unwritten(None)),
                    file,
                }),
            );
        }
        !matches!(need, Need::Room)
    }

    #[test]
    fn a_requested_chunk_is_evicted_only_when_fully_read_or_abandoned() {
        let mut cache = Cache::default();
        assert!(
            load_chunk(&mut cache, at_second(0), 0, true)
                && load_chunk(&mut cache, at_second(0), 10, false)
        );
        assert!(
            !load_chunk(&mut cache, at_second(0), 20, false),
            "reading ahead evicts nothing that is unread"
        );
        assert!(
            load_chunk(&mut cache, at_second(0), 50, true),
            "a waiting reader comes before reading ahead"
        );
        assert!(
            cache
                .get_or_request(at_second(1), cache_key_at_offset(0), true)
                .is_some()
        );
        assert!(!load_chunk(&mut cache, at_second(1), 70, true));
        assert!(
            cache
                .get_or_request(at_second(1), cache_key_at_offset(10), true)
                .is_none()
        );
        assert!(load_chunk(&mut cache, at_second(1), 10, true));
        assert!(
            !load_chunk(&mut cache, at_second(19), 70, true)
                && load_chunk(&mut cache, at_second(20), 70, true)
        );
    }

    /// Regression: a chunk was evicted during each pause of its reader, and downloaded again for
    /// the next fetch.
    #[test]
    fn slow_readers_do_not_thrash_a_small_cache() {
        for pause in [3, 8, 45] {
            let mut cache = Cache::default();
            let mut downloads = 0;
            // Each of six readers reads 40 offsets, which make four chunks.
            // Each pair is a reader's next offset and the time of its next fetch.
            let mut readers = [0, 100, 200, 300, 400, 500].map(|offset| (offset, 0));
            for second in 0..200 * pause {
                let now = at_second(second);
                cache.take_idle(now);
                for (offset, due) in &mut readers {
                    if *due > second || *offset % 100 == 40 {
                        continue;
                    }
                    if cache
                        .get_or_request(now, cache_key_at_offset(*offset), true)
                        .is_some()
                    {
                        (*offset, *due) = (*offset + 1, second + pause);
                        continue;
                    }
                    let start = *offset / 10 * 10;
                    for (start, is_awaited) in [(start, true), (start + 10, false)] {
                        let is_new = !cache.entries.contains_key(&cache_key_at_offset(start + 10));
                        downloads +=
                            u32::from(load_chunk(&mut cache, now, start, is_awaited) && is_new);
                    }
                }
            }
            assert!(readers.iter().all(|it| it.0 % 100 == 40), "{readers:?}");
            assert!(downloads < 48, "{downloads} downloads of 24 chunks");
        }
    }

    /// Invariant S9: a cached chunk is served only for a limited time after its file was verified.
    #[test]
    fn s9_a_chunk_is_verified_again_before_it_is_served_after_a_pause() {
        let mut cache = Cache::default();
        load_chunk(&mut cache, at_second(0), 0, true);
        assert!(
            cache
                .get_or_request(at_second(10), cache_key_at_offset(5), true)
                .is_none()
                && cache.has_chunk_requests()
        );
        load_chunk(&mut cache, at_second(10), 0, true);
        assert!(
            cache
                .get_or_request(at_second(10), cache_key_at_offset(5), true)
                .is_some()
        );
    }
}
