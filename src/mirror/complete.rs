//! The definition of a complete copy, which the status, a promotion, a switch and a verification
//! share. Pure.
//!
//! The sync compares the set of topics, the settings, the groups, the ACLs and the quotas, and
//! reports each difference that it cannot remove as a problem. The leaders report both ends of each
//! log and its holes.

use std::collections::BTreeMap;

use ottla_client::mirror::{OffsetRange, PartitionState, PartitionStatus, SyncStatus, TopicStatus};
use ottla_platform::collect::CollectTree as _;
use ottla_storage::Offset;
use ottla_telemetry::listing::listed;

use super::partition::{Offsets, TopicPartition};
use super::standby::rules::hidden;
use crate::failover::freeze::{Endings, NotYet};

/// Everything that a copy lacks.
#[derive(Default)]
pub(super) struct Gaps {
    /// Gaps that need an operator's action, or take a long time to close.
    pub(super) lasting: Vec<String>,
    /// Gaps that the mirror closes by itself.
    pub(super) passing: Vec<String>,
}

impl Gaps {
    pub(super) fn of(topics: &[TopicStatus], sync: &SyncStatus) -> Self {
        let mut found = BTreeMap::<(bool, &str), Vec<String>>::new();
        for topic in topics.iter().filter(|it| it.promotion.is_none()) {
            for one in &topic.partitions {
                let mut add = |is_lasting, reason, offsets: Option<(i64, i64)>| {
                    let offsets = offsets.filter(|(start, end)| start < end).map_or_default(
                        |(start, end)| format!(" (offsets {start} to {})", end - 1),
                    );
                    found
                        .entry((is_lasting, reason))
                        .or_default()
                        .push(format!("{}-{}{offsets}", topic.name, one.partition));
                };
                for range in &one.missing {
                    let is_start = Some(range) == missing_start(one);
                    add(
                        is_start,
                        if is_start { MISSING_START } else { HOLE },
                        Some((range.start, range.end)),
                    );
                }
                match (one.state, one.reason.as_deref()) {
                    (PartitionState::Paused, _) => add(true, PAUSED, None),
                    (state, Some(reason)) => add(state == PartitionState::Stopped, reason, None),
                    _ if one.lag.is_none() => {
                        add(
                            false,
                            "the source has not reported its end offset yet",
                            None,
                        );
                    }
                    _ => {}
                }
                if one.lag > Some(0) {
                    add(
                        false,
                        "the mirror has a lag, so these records are not copied yet",
                        one.end_offset.zip(one.source_end_offset),
                    );
                }
            }
        }
        let mut gaps = Self::default();
        gaps.lasting.extend(
            sync.problems
                .iter()
                .filter(|it| !found.contains_key(&(true, it.as_str())))
                .cloned(),
        );
        for ((is_lasting, reason), names) in found {
            let list = if is_lasting {
                &mut gaps.lasting
            } else {
                &mut gaps.passing
            };
            list.push(format!("{}: {reason}", names.join(", ")));
        }
        if sync.synced_at_ms.is_none() {
            gaps.passing.push(
                "the mirror has not completed a sync of topics, settings, groups, ACLs and quotas \
                 since it was changed or its broker started"
                    .to_owned(),
            );
        }
        gaps
    }

    pub(super) fn all(self) -> Vec<String> {
        [self.lasting, self.passing].concat()
    }

    /// Fails unless the copy is complete. The error is a [`NotYet`] if waiting will help.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.lasting.is_empty(),
            "the copy is not complete. {}",
            self.lasting.join(". ")
        );
        anyhow::ensure!(self.passing.is_empty(), NotYet(self.passing.join(". ")));
        Ok(())
    }
}

/// The differences that make a copy incomplete. For a standby, every difference counts. An ordinary
/// mirror promises only the selected topics and their consumers, so only hidden topics count.
pub(super) fn uncopied(sync: &SyncStatus, is_standby: bool) -> Vec<String> {
    if is_standby {
        return sync.differences.clone();
    }
    Vec::from_iter((sync.hidden_topics > 0).then(|| hidden(sync.hidden_topics)))
}

pub(super) const PAUSED: &str = "the mirror is paused: run `ottla mirror resume`, or `ottla mirror promote NAME --force` if a failover \
    has paused it";
const HOLE: &str = "this cluster has lost these records, and has not fetched them again yet: if \
    this persists and the source still has all that you need, delete the local topic to copy it again";
const MISSING_START: &str = "the copy starts later than the source's log, so the mirror will copy \
    the topic again: delete the local topic to begin at once";

/// The offsets that the source has before the start of the copy.
pub(super) fn missing_start(status: &PartitionStatus) -> Option<&OffsetRange> {
    status
        .missing
        .iter()
        .find(|it| Some(it.start) < status.start_offset)
}

/// A promotion also needs logs that end exactly where the source's do, without an open transaction.
pub(super) fn check_ends(endings: &Endings, source: &Offsets) -> Result<(), NotYet> {
    let own = endings.iter().flat_map(|(name, it)| {
        (0..).zip(&it.end_offsets).filter_map(|(index, end)| {
            Some((
                TopicPartition::from_wire(name, index)?,
                Offset::from_wire(*end)?,
            ))
        })
    });
    let own: Offsets = own.collect_tree();
    let only_here = own.keys().filter(|it| !source.contains_key(*it));
    let only_there = source.keys().filter(|it| !own.contains_key(*it));
    let unmatched = named(only_here.chain(only_there));
    if !unmatched.is_empty() {
        return Err(NotYet(format!(
            "only one of the clusters has reported the end of {unmatched}"
        )));
    }
    if own != *source {
        let lags = source
            .values()
            .zip(own.values())
            .filter_map(|(there, here)| there.since(*here));
        let lag = lags.fold(0, u64::saturating_add);
        let behind = source.keys().filter(|it| source.get(*it) != own.get(*it));
        return Err(NotYet(format!(
            "the mirror has a lag of {lag} in {}",
            named(behind)
        )));
    }
    match open_transactions(endings) {
        open if open.is_empty() => Ok(()),
        open => Err(NotYet(format!(
            "a transaction is open in {open}, which the source aborts after its timeout"
        ))),
    }
}

/// Lists the partitions with open transactions, and their producers.
pub(super) fn open_transactions(endings: &Endings) -> String {
    let open = endings.iter().flat_map(|(name, it)| {
        it.aborted
            .iter()
            .map(move |it| format!("{name}-{} (producer {})", it.partition, it.producer_id))
    });
    listed(open)
}

pub(super) fn named<'a>(partitions: impl Iterator<Item = &'a TopicPartition>) -> String {
    listed(partitions.map(ToString::to_string))
}

#[cfg(test)]
mod tests;
