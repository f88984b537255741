//! X4: the copy never advances past a transaction marker that it needs, but that the source has
//! removed by compaction.
//!
//! The transaction would otherwise stay open forever, or take the outcome of its producer's next
//! transaction.

use std::ops::Range;

use anyhow::{Context as _, Result};
use ottla_storage::Offset;
use ottla_storage::batch::BatchHeader;
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;

use super::Lane;
use crate::records::progress::markers::{headers, may_lack_marker};
use crate::records::progress::{COPY_AGAIN, Log};
use crate::records::reread::SourceLog;

/// A search usually ends at its first batch, so its reads begin small.
const READ_BYTES_MIN: i32 = 16 << 10;
const READ_BYTES_MAX: i32 = 4 << 20;

impl Lane {
    /// Whether the records of a fetch that was sent at `sent_at` may be appended. If not, the lane
    /// stops or waits.
    pub(crate) async fn admits(
        &self,
        source: &SourceLog<'_>,
        sent_at: WallMillis,
        log: &Log,
        records: &[u8],
    ) -> bool {
        let leader_epoch = self.leader_epoch();
        match self.lost_marker(source, log, records).await {
            // The topic may have been frozen, paused or halted during the search.
            _ if self.leader_epoch() != leader_epoch || !self.state().has_agreed() => {}
            Ok(None) => {
                let witnesses = &mut self.state().progress.witnesses;
                witnesses.note(source.leader_epoch, sent_at, records);
                return true;
            }
            Ok(Some(reason)) => self.stop(reason),
            Err(error) => self.wait(error.to_string()),
        }
        false
    }

    /// Returns the reason to stop, if the `records` that the source has just sent may lack the
    /// marker of an open transaction.
    async fn lost_marker(
        &self,
        source: &SourceLog<'_>,
        log: &Log,
        records: &[u8],
    ) -> Result<Option<String>> {
        let now = clock::wall();
        if !log.has_open_transaction || !may_lack_marker(records, log.end, None) {
            return Ok(None);
        }
        let producers = self.replica.producers().await;
        for (id, entry) in producers.context("the local log is not open yet")? {
            let Some(first) = entry
                .txn_first_offset()
                .filter(|_| may_lack_marker(records, log.end, Some(id)))
            else {
                continue;
            };
            let (start, is_late, source_end) = {
                let progress = &self.state().progress;
                let seen_at =
                    progress
                        .witnesses
                        .seen_at(source.leader_epoch, id, &(first..log.end));
                let is_late = progress.is_late(now) && progress.may_have_expired(seen_at, now);
                if !is_late && seen_at >= progress.retention_requested_at {
                    continue;
                }
                let source_end = progress
                    .source_end()
                    .context("the source has not reported its end offset yet")?;
                (first.max(progress.source_start), is_late, source_end)
            };
            // The last batch is the most likely one to have survived.
            let last = entry
                .last_batch()
                .map_or(start, |it| it.base_offset.max(start));
            let is_own = |it: &BatchHeader| it.producer_id() == Some(id);
            // The only evidence of a purge can lie far ahead, after the producer's next commit.
            let shows_purge =
                |it: &BatchHeader| self.state().progress.has_expired_since_safe(it, now);
            if !has_batch(source, last..last.next().min(log.end), is_own).await?
                && !has_batch(source, start..last, is_own).await?
                && (is_late || has_batch(source, log.end..source_end, shows_purge).await?)
            {
                return Ok(Some(format!(
                    "the source has compacted the transaction at offset {first} while the mirror was more than delete.retention.ms behind, \
                     so its outcome is unknown: {COPY_AGAIN}"
                )));
            }
        }
        Ok(None)
    }
}

/// Whether the source has a batch in `offsets` that satisfies `is_wanted`.
async fn has_batch(
    source: &SourceLog<'_>,
    mut offsets: Range<Offset>,
    is_wanted: impl Fn(&BatchHeader) -> bool,
) -> Result<bool> {
    let mut bytes_max = READ_BYTES_MIN;
    while !offsets.is_empty() {
        for header in headers(&source.read(offsets.start, bytes_max).await?) {
            if header.base_offset() < offsets.end && is_wanted(&header) {
                return Ok(true);
            }
            offsets.start = offsets.start.max(header.next_offset());
        }
        bytes_max = READ_BYTES_MAX.min(bytes_max * 4);
    }
    Ok(false)
}
