//! Tracks which bytes of a segment this process has recently written or verified. These bytes are
//! *trusted*: a fetch may return them without verifying their CRCs again (invariant S9).
//!
//! Being in the page cache does not prove that bytes are intact, because read-ahead caches damaged
//! pages too. Recent use is better evidence: a page that was used a few seconds ago is very
//! unlikely to have been evicted and read from the disk again. If a reader finds that trusted bytes
//! have left the page cache, it revokes the trust in the whole segment.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use arc_swap::ArcSwapOption;

use crate::ids::Offset;
use crate::time::MonoMillis;

/// For up to this long after bytes were written or verified, a fetch may return them without
/// verifying their CRCs again.
const CRC_RECHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Records when a range of a segment was known to be intact. The stamp is void once the segment's
/// `revocations` counter differs from the value stored here. `VerificationCache::invalidate`
/// increments that counter.
#[derive(Clone, Copy, Debug)]
struct VerificationStamp {
    at: MonoMillis,
    revocations: u64,
}

/// Remembers the most recently verified byte range of one segment, so that reads of that range can
/// skip the CRC check. Incrementing `revocations` makes reads verify the segment's bytes again.
#[derive(Debug, Default)]
pub(crate) struct VerificationCache {
    revocations: AtomicU64,
    verified: ArcSwapOption<(VerifiedRange, VerificationStamp)>,
}

/// The most recently verified byte range of a segment.
#[derive(Clone, Debug)]
pub(crate) struct VerifiedRange {
    pub(crate) bytes: Range<u64>,
    /// The verified range expressed as offsets. Every record of the segment whose offset is in this
    /// range lies within `bytes`.
    pub(crate) offsets: Range<Offset>,
}

/// Tracks which bytes of the active segment were written recently.
///
/// Each element is a byte position and a time: the bytes from that position on were written at that
/// time or later. Under steady writes, a new element is added every `CRC_RECHECK_INTERVAL / 2`.
/// Only the last two are kept, the older one first.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RecentWrites([Option<TimedWritePosition>; 2]);

#[derive(Clone, Copy, Debug)]
struct TimedWritePosition {
    position: u64,
    offset: Offset,
    stamp: VerificationStamp,
}

impl VerificationCache {
    pub(crate) fn invalidate(&self) {
        self.revocations.fetch_add(1, Ordering::Relaxed);
    }

    fn new_stamp(&self, at: MonoMillis) -> VerificationStamp {
        VerificationStamp {
            at,
            revocations: self.revocations.load(Ordering::Relaxed),
        }
    }

    fn is_stamp_valid(&self, stamp: VerificationStamp, now: MonoMillis, period: Duration) -> bool {
        now.since(stamp.at) < period
            && stamp.revocations == self.revocations.load(Ordering::Relaxed)
    }

    pub(crate) fn recently_verified_range(&self, now: MonoMillis) -> Option<VerifiedRange> {
        let last = self.verified.load();
        let (verified, stamp) = last.as_deref()?;
        self.is_stamp_valid(*stamp, now, CRC_RECHECK_INTERVAL)
            .then(|| verified.clone())
    }

    pub(crate) fn record_verified_range(&self, verified: VerifiedRange, now: MonoMillis) {
        self.verified
            .store(Some(Arc::new((verified, self.new_stamp(now)))));
    }
}

impl RecentWrites {
    /// Records a write that begins at `position`, with `offset` as its first offset.
    pub(crate) fn record_write(
        &mut self,
        verification_cache: &VerificationCache,
        position: u64,
        offset: Offset,
        now: MonoMillis,
    ) {
        let [_, newer] = self.0;
        if !newer.is_some_and(|mark| {
            verification_cache.is_stamp_valid(mark.stamp, now, CRC_RECHECK_INTERVAL / 2)
        }) {
            let mark = TimedWritePosition {
                position,
                offset,
                stamp: verification_cache.new_stamp(now),
            };
            self.0 = [newer, Some(mark)];
        }
    }

    /// Whether the bytes from `position` on are known to have been written within
    /// `CRC_RECHECK_INTERVAL`, with no `VerificationCache::invalidate` call since. A fetch may
    /// return such bytes without verifying their CRCs.
    pub(crate) fn is_position_recently_written(
        &self,
        verification_cache: &VerificationCache,
        position: u64,
        now: MonoMillis,
    ) -> bool {
        let mut marks = self.0.iter().flatten();
        marks.any(|mark| {
            mark.position <= position
                && verification_cache.is_stamp_valid(mark.stamp, now, CRC_RECHECK_INTERVAL)
        })
    }

    /// Whether the records from `offset` on are known to have been written within
    /// `CRC_RECHECK_INTERVAL`, with no `VerificationCache::invalidate` call since. A fetch may
    /// return such records without verifying their CRCs.
    pub(crate) fn is_offset_recently_written(
        &self,
        verification_cache: &VerificationCache,
        offset: Offset,
        now: MonoMillis,
    ) -> bool {
        let mut marks = self.0.iter().flatten();
        marks.any(|mark| {
            mark.offset <= offset
                && verification_cache.is_stamp_valid(mark.stamp, now, CRC_RECHECK_INTERVAL)
        })
    }
}
