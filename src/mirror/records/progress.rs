//! Tracks how far one partition has been copied, and decides the next step for its log. Pure.
//!
//! X4: a step never makes the log differ from the source's. Where it might, the partition stops and
//! keeps its records.

pub(crate) mod markers;

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use ottla_metadata::PartitionIndex;
use ottla_metadata::mirror::Reversal;
use ottla_replica::mirrored::Step;
use ottla_storage::batch::{BatchHeader, Batches};
use ottla_storage::time::WallMillis;
use ottla_storage::{LeaderEpoch, Offset};

use super::contradiction::Contradiction;

/// Advice for the operator when a partition's history differs from the source's.
pub(crate) const WAYS_OUT: &str = "save the records that only this copy has and delete the local topic to copy it again, \
    or keep this copy with `ottla mirror promote NAME --force --topic TOPIC`";

/// Advice for the operator when the source has compacted a partition before it was copied.
pub(crate) const COPY_AGAIN: &str = "raise delete.retention.ms at the source above the time that a \
    copy takes, and delete the local topic to copy it again";

/// A copy that has not been complete for this long is catching up.
const CAUGHT_UP_FOR: Duration = Duration::from_mins(1);

/// The next step, `None` if there is nothing to do, or the reason to stop the partition.
pub(crate) type Verdict = Result<Option<Step>, String>;

/// The local log at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Log {
    /// The log start offset, which covers both tiers.
    pub(crate) start: Offset,
    pub(crate) high_watermark: Offset,
    pub(crate) end: Offset,
    pub(crate) has_open_transaction: bool,
    pub(crate) last_epoch: Option<LeaderEpoch>,
    /// Where the remote log ends, if the topic is tiered.
    pub(crate) remote_end: Option<Offset>,
}

/// One partition's part of a reversal.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Fork {
    pub(crate) shared_end: Offset,
    pub(crate) own_end: Option<Offset>,
    pub(crate) first_epoch: i32,
}

impl Fork {
    /// Returns `None` for a partition that was added after the promotion. Such a partition began in
    /// leader epoch 0, so the mirror would mistake the source's records for this cluster's old
    /// ones, and cut them again and again.
    pub(crate) fn of(reversal: &Reversal, index: PartitionIndex) -> Option<Self> {
        let end_in = |ends: &[i64]| Offset::from_wire(*ends.get(index.position())?);
        let shared_end = end_in(&reversal.shared_ends);
        Some(Self {
            shared_end: shared_end?,
            own_end: end_in(&reversal.own_ends),
            first_epoch: reversal.first_epoch,
        })
    }
}

/// The partition's settings, taken from the metadata.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rules {
    /// `delete.retention.ms`, if the topic is compacted.
    pub(crate) tombstone_retention: Option<Duration>,
    pub(crate) allows_missed_deletes: bool,
    pub(crate) is_standby: bool,
    pub(crate) fork: Option<Fork>,
}

/// An observation of the source's high watermark, which was read at the time `at` or later.
#[derive(Clone, Copy, Debug)]
struct Sighting {
    at: WallMillis,
    end: Offset,
}

#[derive(Debug, Default)]
pub(crate) struct Progress {
    pub(crate) rules: Rules,
    /// The highest log start offset that the source has reported in a fetch response. The local log
    /// start follows it.
    pub(crate) source_start: Offset,
    /// The range from the source's log start to the local one, both observed at the same moment.
    starts: Option<Range<Offset>>,
    /// The source's own `delete.retention.ms` when fetching last began. The local setting may be
    /// from before a pause.
    pub(crate) source_tombstone_retention: Option<Duration>,
    /// When the mirror last requested that setting, even if the source did not return it. Before
    /// this time, the source may have had a value that the mirror never saw.
    pub(crate) retention_requested_at: Option<WallMillis>,
    latest: Option<Sighting>,
    /// The oldest sighting that the local log has not reached.
    goal: Option<Sighting>,
    /// The copy has all records that the source had at this time.
    pub(crate) complete_at: Option<WallMillis>,
    /// Until `delete.retention.ms` has passed since this time, the source has every tombstone that
    /// this log needs.
    pub(crate) safe_since: Option<WallMillis>,
    pub(crate) witnesses: markers::Witnesses,
}

impl Progress {
    pub(crate) fn source_end(&self) -> Option<Offset> {
        self.latest.map(|it| it.end)
    }

    /// Notes that the source ended at `end` at the time `at` or later.
    pub(crate) fn saw(&mut self, at: WallMillis, end: Offset, log: &Log) {
        let sighting = Sighting { at, end };
        self.reached(log);
        self.latest = Some(sighting);
        self.goal.get_or_insert(sighting);
        self.reached(log);
        if log.start == log.end {
            // An empty log has no value that a tombstone would have to delete.
            self.safe_since = self.safe_since.max(Some(at));
        }
    }

    /// Records the source's log start offset. It never counts as lower than `source_start`,
    /// although a new leader at the source may expose records that the previous leader had deleted.
    pub(crate) fn saw_start(&mut self, start: Option<Offset>, log: &Log) {
        if let Some(start) = start {
            self.starts = Some(start.max(self.source_start)..log.start);
        }
    }

    pub(crate) fn seen_start(&self) -> Option<Offset> {
        Some(self.starts.as_ref()?.start)
    }

    /// Returns the ranges that the source has and this log lacks: in the `holes`, and before the
    /// log's start. The ranges are ascending and not adjacent.
    pub(crate) fn missing(
        &self,
        log: &Log,
        holes: impl Iterator<Item = Range<Offset>>,
    ) -> Vec<Range<Offset>> {
        let front = self
            .starts
            .as_ref()
            .map(|it| it.start..it.end.min(log.start));
        let start = self.seen_start().unwrap_or_default();
        let mut all: Vec<_> = holes
            .chain(front)
            .map(|it| it.start.max(start)..it.end)
            .filter(|it| !it.is_empty())
            .collect();
        all.sort_unstable_by_key(|it| it.start);
        all.dedup_by(|next, last| {
            let touches = next.start <= last.end;
            if touches {
                last.end = last.end.max(next.end);
            }
            touches
        });
        all
    }

    /// The end offset of the committed records that the source also has. It excludes the records
    /// that a reversal is about to cut.
    pub(crate) fn copied_end(&self, log: &Log) -> Offset {
        match self.fork_ahead(log) {
            Some(fork) => fork.shared_end.min(log.high_watermark),
            None => log.high_watermark,
        }
    }

    /// Whether the log no longer needs the stored reversal.
    pub(crate) fn is_past_fork(&self, log: &Log) -> bool {
        let Some(fork) = self.fork_ahead(log) else {
            return true;
        };
        // The object store may have an unrecorded upload of the records that were cut. Until the
        // log has other records at those offsets, only the stored reversal keeps that upload from
        // being adopted.
        let may_be_uploaded = log.remote_end.is_some() && fork.own_end > Some(fork.shared_end);
        log.end <= fork.shared_end && !may_be_uploaded
    }

    pub(crate) fn is_compacted(&self) -> bool {
        self.rules.tombstone_retention.is_some() || self.source_tombstone_retention.is_some()
    }

    fn reached(&mut self, log: &Log) {
        let copied_end = self.copied_end(log);
        let is_reached = |it: &Sighting| it.end <= copied_end;
        let reached = [
            self.goal.take_if(|it| is_reached(it)),
            self.latest.filter(is_reached),
        ];
        self.complete_at = self
            .complete_at
            .max(reached.iter().flatten().map(|it| it.at).max());
        self.safe_since = self.safe_since.max(self.complete_at);
    }

    /// Whether the mirror copies a backlog, and so may write much faster than the source's
    /// producers.
    pub(crate) fn is_catching_up(&self, now: WallMillis, log: &Log) -> bool {
        self.source_end() > Some(log.end)
            && self
                .complete_at
                .is_none_or(|at| at.saturating_add(CAUGHT_UP_FOR) < now)
    }

    /// Returns the step that must precede the next fetch, if any.
    pub(crate) fn before_fetch(&self, log: &Log) -> Verdict {
        match self.fork_ahead(log) {
            Some(fork) if log.end > fork.shared_end => self.set_aside(fork.shared_end, log),
            // In a tiered log, local retention advances the local start. A step is needed only if
            // the log has to restart beyond its end.
            _ if log.remote_end.is_some() => {
                let start = self.source_start.max(log.start);
                Ok((start > log.end).then_some(Step::StartAt(start)))
            }
            _ => {
                let can_follow = self.source_start.min(log.high_watermark) > log.start;
                Ok(can_follow.then(|| Step::StartAt(self.source_start.min(log.end))))
            }
        }
    }

    /// Whether the source may have removed a tombstone or a marker that this log needs.
    pub(crate) fn is_late(&self, now: WallMillis) -> bool {
        self.may_have_expired(self.safe_since, now)
    }

    /// Whether the topic is compacted, and `delete.retention.ms` may have elapsed after the time
    /// `since`.
    pub(crate) fn may_have_expired(&self, since: Option<WallMillis>, now: WallMillis) -> bool {
        let retentions = [
            self.rules.tombstone_retention,
            self.source_tombstone_retention,
        ];
        retentions
            .into_iter()
            .flatten()
            .any(|retention| since.is_none_or(|since| since.saturating_add(retention) < now))
    }

    /// Whether both this batch's arrival at the source and its delete horizon lie between
    /// `safe_since` and `now`. That reveals a short `delete.retention.ms` that the source had only
    /// between two of the mirror's checks.
    fn has_expired_unseen(&self, header: &BatchHeader, now: WallMillis) -> bool {
        let is_newer = self.complete_at.max(Some(header.max_timestamp())) >= self.safe_since;
        is_newer && self.has_expired_since_safe(header, now)
    }

    /// Whether the delete horizon of this batch has passed since the copy was last safe, however
    /// old its records are.
    pub(crate) fn has_expired_since_safe(&self, header: &BatchHeader, now: WallMillis) -> bool {
        self.safe_since
            .zip(header.delete_horizon())
            .is_some_and(|(since, horizon)| (since..=now).contains(&horizon))
    }

    /// Decides whether to append the records that the source's leader in `source_epoch` has sent.
    /// The lane separately checks them for lost markers.
    pub(crate) fn on_records(
        &self,
        now: WallMillis,
        log: &Log,
        records: Bytes,
        source_epoch: LeaderEpoch,
    ) -> Verdict {
        let is_late = self.is_late(now);
        let mut next = log.end;
        let mut may_lack_deletes = false;
        for batch in Batches::new(&records) {
            let header = match batch {
                Ok(batch) => *batch.header(),
                Err(error) if error.is_truncation() => break,
                Err(error) => return Err(unusable(next, &error.to_string())),
            };
            if header.leader_epoch() > Some(source_epoch) {
                return Err(unusable(next, "its leader epoch is above the leader's"));
            }
            may_lack_deletes |= if is_late {
                header.base_offset() > next || header.record_count() <= header.last_offset_delta()
            } else {
                self.has_expired_unseen(&header, now)
            };
            next = header.next_offset();
        }
        if may_lack_deletes && log.start < log.end && !self.rules.allows_missed_deletes {
            return Err(format!(
                "the source has compacted records after offset {} while the mirror was more than \
                 delete.retention.ms behind, so deleted keys could stay here: {COPY_AGAIN}, or \
                 accept those keys with `ottla mirror alter --allow-missed-deletes`",
                log.end
            ));
        }
        Ok((next != log.end).then_some(Step::Append(records)))
    }

    /// Handles the source's report that the two logs agree at most up to `shared_end`.
    pub(crate) fn on_divergence(&self, log: &Log, shared_end: Offset) -> Verdict {
        if shared_end >= log.end && self.fork_ahead(log).is_some() {
            // This only drops the epochs in which this cluster led without writing.
            return Ok(Some(Step::SetAside(log.end)));
        }
        let details = format!(
            " at offset {shared_end}, and this copy has records up to offset {} that it lost",
            log.end
        );
        Err(Contradiction::Truncated.reason(&details, self.rules.is_standby))
    }

    /// Handles an out-of-range error: the source's log, which begins at `start`, does not contain
    /// the local log end offset.
    pub(crate) fn on_out_of_range(&mut self, log: &Log, start: Offset) -> Verdict {
        if start <= log.end {
            let details = format!(", and no longer has the records before offset {}", log.end);
            return Err(Contradiction::Truncated.reason(&details, self.rules.is_standby));
        }
        self.source_start = start;
        self.saw_start(Some(start), log);
        Ok(Some(Step::StartAt(start)))
    }

    /// Returns the fork of a reversal, as long as the log still ends with records from before that
    /// reversal.
    fn fork_ahead(&self, log: &Log) -> Option<Fork> {
        self.rules.fork.filter(|fork| match log.last_epoch {
            Some(epoch) => epoch.get() < fork.first_epoch,
            None => fork.own_end == Some(log.end) && self.source_start < log.end,
        })
    }

    fn set_aside(&self, from: Offset, log: &Log) -> Verdict {
        debug_assert!(from < log.end, "the cut must remove a record");
        if log.remote_end > Some(from) {
            return Err(format!(
                "the records from offset {from} on never reached the source, and tiered storage \
                 cannot truncate them: save them, and delete the local topic to copy it again"
            ));
        }
        // Each replica compacts by itself, so the leader's log says nothing about what the others
        // have removed.
        if self.rules.tombstone_retention.is_some() && from > log.start {
            return Err(format!(
                "the records from offset {from} on never reached the source, and compaction may have removed older values in their favour: \
                 save those records, and delete the local topic to copy it again"
            ));
        }
        Ok(Some(Step::SetAside(from)))
    }
}

/// Builds the stop reason for a batch that cannot be appended to the log.
pub(crate) fn unusable(offset: Offset, cause: &str) -> String {
    format!(
        "the source's batch at or after offset {offset} cannot be copied ({cause}): repair or \
         delete it at the source, and run `ottla mirror resume`"
    )
}

#[cfg(test)]
mod tests;
