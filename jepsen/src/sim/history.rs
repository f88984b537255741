//! The committed history of one partition, and the checks that replicas have it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use ottla::replica::ReplicaKey;
use ottla_storage::{LeaderEpoch, LogView};

use super::check::{Violation, broken};
use super::log_content::{Batch, batches, raw};
use super::mark::Mark;

/// The committed history of a partition.
#[derive(Debug, Default)]
pub(super) struct History {
    /// By base offset.
    pub(super) committed: BTreeMap<u64, Batch>,
    pub(super) end: u64,
    /// Acknowledged with `acks=all`.
    pub(super) acked: BTreeMap<u64, Batch>,
    /// The latest leader epoch that has begun.
    pub(super) latest: Option<LeaderEpoch>,
    /// Every batch that was ever in any replica's log, by leader epoch and base offset, with the
    /// batch before it.
    pub(super) places: BTreeMap<(i32, u64), (Batch, Option<Batch>)>,
    /// The checksums of the batches that were refused as not written.
    pub(super) refused: BTreeSet<u32>,
    /// The epochs of uncleanly elected leaders. Each one voids the guarantees of earlier leaders.
    pub(super) unclean: BTreeSet<LeaderEpoch>,
    /// The last of those epochs after which the history has been reconciled with a leader's log.
    pub(super) settled: Option<LeaderEpoch>,
    /// Offsets that were committed while their leader could not read them, so that their batches
    /// are not known.
    pub(super) unread: Vec<Range<u64>>,
}

pub(super) fn false_refusal(node: usize, key: ReplicaKey, batch: &Batch) -> Violation {
    let text = format!("{batch:?} was appended, and its producer was told that it was not");
    broken("refused", node, key, &text)
}

impl History {
    /// Checks log matching for the batches that a log has gained since it ended at `known`. A
    /// leader epoch and an offset identify one batch, and the batch before it is the same in every
    /// log.
    pub(super) fn match_logs(
        &mut self,
        node: usize,
        key: ReplicaKey,
        log: &LogView,
        known: u64,
    ) -> Result<Vec<Batch>, Violation> {
        let found = batches(log, known.saturating_sub(1), u64::MAX)
            .map_err(|error| broken("S5", node, key, &error))?;
        let mut before = None;
        for batch in found.iter().copied() {
            if self.refused.contains(&batch.crc) {
                return Err(false_refusal(node, key, &batch));
            }
            let place = self.places.entry((batch.epoch, batch.base));
            let (there, theirs) = *place.or_insert((batch, before));
            let is_same_before = before.is_none() || theirs.is_none() || before == theirs;
            if there != batch || !is_same_before {
                let text =
                    format!("{batch:?} behind {before:?}, elsewhere {there:?} behind {theirs:?}");
                return Err(broken("log matching", node, key, &text));
            }
            if theirs.is_none() && before.is_some() {
                self.places
                    .insert((batch.epoch, batch.base), (batch, before));
            }
            before = Some(batch);
        }
        Ok(found)
    }

    /// Excuses the loss of the records from `end` on.
    pub(super) fn cut_at(&mut self, end: u64) {
        self.committed.split_off(&end);
        self.acked.split_off(&end);
        self.end = self.end.min(end);
    }

    pub(super) fn has_seen(&self, batch: &Batch) -> bool {
        let place = self.places.get(&(batch.epoch, batch.base));
        place.is_some_and(|(there, _)| there == batch)
    }

    /// Checks a new leader, which must have all committed records unless it was elected uncleanly.
    /// For a damaged leader, only the log's length is checked.
    pub(super) fn begin_epoch(
        &mut self,
        node: usize,
        key: ReplicaKey,
        mark: Mark,
        log: &LogView,
        is_damaged: bool,
    ) -> Result<(), Violation> {
        let unclean = self.unclean.range(..=mark.epoch).next_back().copied();
        if unclean > self.settled {
            self.settled = unclean;
            let start = raw(log.log_start());
            let own = batches(log, 0, u64::MAX).map_err(|error| broken("S4", node, key, &error))?;
            // Its first batch may begin below its log start, and overlap batches that others
            // committed there.
            let start = own.first().map_or(start, |first| first.base.min(start));
            let own: BTreeMap<u64, Batch> =
                own.into_iter().map(|batch| (batch.base, batch)).collect();
            let parts = |known: &BTreeMap<u64, Batch>| {
                let mut lost = known
                    .values()
                    .filter(|batch| batch.last >= start && own.get(&batch.base) != Some(*batch));
                lost.next().map(|batch| batch.base)
            };
            if let Some(cut) = parts(&self.committed)
                .into_iter()
                .chain(parts(&self.acked))
                .min()
            {
                self.cut_at(cut);
            }
            self.end = self.end.min(mark.log_end.max(start));
            return Ok(());
        }
        if mark.log_end < self.end {
            let text = format!(
                "a clean leader of epoch {} begins with a log up to {}, committed is {}",
                mark.epoch, mark.log_end, self.end
            );
            return Err(broken("loss", node, key, &text));
        }
        if is_damaged {
            return Ok(());
        }
        self.check_prefix(node, key, "loss", log, self.end)?;
        self.check_acked(node, key, log)
    }

    pub(super) fn check_prefix(
        &self,
        node: usize,
        key: ReplicaKey,
        rule: &'static str,
        log: &LogView,
        end: u64,
    ) -> Result<(), Violation> {
        self.check_range(node, key, rule, log, 0, end)
    }

    /// Checks that a log has the committed batches in this range, from its log start on.
    pub(super) fn check_range(
        &self,
        node: usize,
        key: ReplicaKey,
        rule: &'static str,
        log: &LogView,
        from: u64,
        to: u64,
    ) -> Result<(), Violation> {
        let from = from.max(raw(log.log_start()));
        let own = batches(log, from, to).map_err(|error| broken("S4", node, key, &error))?;
        let own: BTreeMap<u64, Batch> = own.into_iter().map(|batch| (batch.base, batch)).collect();
        let committed = self.committed.range(..to).map(|(_, batch)| batch);
        let known = committed.rev().take_while(|batch| batch.last >= from);
        for batch in known.filter(|batch| batch.last < to) {
            if own.get(&batch.base) != Some(batch) {
                let text = format!(
                    "committed is {batch:?}, and it has {:?}",
                    own.get(&batch.base)
                );
                return Err(broken(rule, node, key, &text));
            }
        }
        Ok(())
    }

    pub(super) fn check_acked(
        &self,
        node: usize,
        key: ReplicaKey,
        log: &LogView,
    ) -> Result<(), Violation> {
        let start = raw(log.log_start());
        let own = batches(log, 0, u64::MAX).map_err(|error| broken("S4", node, key, &error))?;
        let own: BTreeMap<u64, Batch> = own.into_iter().map(|batch| (batch.base, batch)).collect();
        for batch in self.acked.values().filter(|batch| batch.last >= start) {
            if own.get(&batch.base) != Some(batch) {
                let text = format!(
                    "{batch:?} was acknowledged, and it has {:?}",
                    own.get(&batch.base)
                );
                return Err(broken("loss", node, key, &text));
            }
        }
        Ok(())
    }
}
