//! Decides what a tiered partition uploads, and what retention deletes in each tier. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_config::Tiering;
use ottla_metadata::remote::{Extent, RemoteLog};
use ottla_storage::SegmentOutline;
use ottla_storage::time::WallMillis;

/// A tiered partition at one moment, as its leader sees it.
#[derive(Clone, Debug)]
pub struct Survey {
    pub now: WallMillis,
    /// The current time for the purposes of retention. It lags behind `now` while the clock is in
    /// doubt.
    pub expiry: WallMillis,
    pub tiering: Tiering,
    /// The store's generation.
    pub generation: u64,
    /// The recorded remote log, or an empty one at the local start.
    pub log: RemoteLog,
    /// Whether the metadata have a record of the log.
    pub is_recorded: bool,
    /// Whether the store may hold a later manifest than the recorded one, because the quorum was
    /// recovered.
    pub may_have_forgotten: bool,
    pub local_start: i64,
    pub stable_end: i64,
    pub high_watermark: i64,
    /// All local segments that have records.
    pub segments: Vec<SegmentOutline>,
    /// The parts of `segments` that are not uploaded yet.
    pub pending: Vec<SegmentOutline>,
    /// The last offset of each object that was found missing or damaged, keyed by its nonce.
    pub lost: BTreeMap<u64, i64>,
    /// Whether this broker knows that the other brokers share its store, and that no other history
    /// sweeps it.
    pub trusts_store: bool,
}

impl Survey {
    fn is_older(&self, time: WallMillis, age: Option<Duration>) -> bool {
        age.is_some_and(|age| time.saturating_add(age) < self.now)
    }

    /// Whether offsets are missing between the two tiers.
    ///
    /// Unless metadata were lost, this replica's own retention deleted those offsets just before
    /// the topic became tiered. The uploads of the previous leader are older still.
    pub(crate) fn has_gap(&self) -> bool {
        self.log.end < self.local_start
    }

    /// The segments that should be uploaded now.
    pub fn due(&self) -> &[SegmentOutline] {
        let tiering = &self.tiering;
        let mut behind = size_of_all(&self.pending);
        let due = self.pending.iter().take_while(|segment| {
            behind -= segment.bytes;
            let is_reached = |age, size: Option<u64>| {
                self.is_older(segment.written, age) || size.is_some_and(|size| behind >= size)
            };
            let has_lagged = tiering.copy_lag == Some(Duration::ZERO)
                || is_reached(tiering.copy_lag, tiering.copy_lag_size);
            let is_wanted = (segment.is_sealed && has_lagged)
                || is_reached(tiering.local_retention, tiering.local_retention_size);
            tiering.is_copying && is_wanted && segment.end.get() <= self.stable_end
        });
        &self.pending[..due.count()]
    }

    /// Whether the store has lost records that are still local.
    fn has_last_copy(&self) -> bool {
        self.lost.values().any(|last| *last >= self.local_start)
    }

    /// T1: the offset to which the start of the local log may advance. It is never above the end of
    /// the recorded remote log.
    pub(crate) fn local_start_due(&self) -> i64 {
        if !self.trusts_store || self.has_last_copy() {
            return self.local_start.max(self.log.start);
        }
        let mut behind = size_of_all(&self.segments);
        let expired = self.segments.iter().take_while(|segment| {
            behind -= segment.bytes;
            let is_expired = self.is_older(segment.written, self.tiering.local_retention)
                || self
                    .tiering
                    .local_retention_size
                    .is_some_and(|size| behind >= size);
            is_expired && segment.end.get() <= self.log.end
        });
        expired
            .last()
            .map_or(self.local_start, |it| it.end.get())
            .max(self.log.start)
    }

    /// The offset to which retention may advance the log start, over both tiers. `remote` has the
    /// extents of the remote log.
    pub(crate) fn start_due(&self, remote: &[Extent]) -> i64 {
        let local = self.pending.iter().map(|it| Extent {
            end: it.end.get(),
            bytes: it.bytes,
            newest_ms: it.newest.as_millis(),
        });
        let all = remote.iter().copied().chain(local);
        let mut behind: u64 = all.clone().map(|it| it.bytes).sum();
        let expired = all.take_while(|extent| {
            behind -= extent.bytes;
            let newest = WallMillis::from_millis(extent.newest_ms);
            let is_expired = self
                .tiering
                .retention
                .is_some_and(|age| newest.saturating_add(age) < self.expiry)
                || self
                    .tiering
                    .retention_size
                    .is_some_and(|size| behind >= size);
            is_expired && extent.end <= self.high_watermark.max(self.log.end)
        });
        expired
            .last()
            .map_or(self.log.start, |it| it.end.max(self.log.start))
    }

    /// Like [`Self::start_due`], but uses only the totals that the metadata have for the remote
    /// log. It therefore deletes either all of that log or none of it.
    pub(crate) fn start_due_without_store(&self) -> i64 {
        let RemoteLog {
            end,
            bytes,
            newest_ms,
            ..
        } = self.log;
        self.start_due(
            self.log
                .manifest
                .map(|_| Extent {
                    end,
                    bytes,
                    newest_ms,
                })
                .as_slice(),
        )
    }

    /// Whether the first remote chunk has expired or was deleted, so that the manifest is worth
    /// reading.
    pub fn has_expired_chunk(&self) -> bool {
        let RemoteLog {
            start,
            end,
            bytes,
            newest_ms,
            oldest,
            ..
        } = self.log;
        let rest = Extent {
            end,
            bytes: bytes.saturating_sub(oldest.bytes),
            newest_ms,
        };
        start < end && (oldest.end <= start || self.start_due(&[oldest, rest]) > start)
    }

    /// Whether [`crate::tier::advance`] has anything to do.
    pub fn needs_store(&self) -> bool {
        self.may_have_forgotten
            || self.has_gap()
            || self.has_expired_chunk()
            || !self.lost.is_empty()
            || self.log.inherited_bytes > 0
            || !self.due().is_empty()
    }
}

fn size_of_all(segments: &[SegmentOutline]) -> u64 {
    segments.iter().map(|it| it.bytes).sum()
}

#[cfg(test)]
mod tests;
