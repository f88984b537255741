//! Ranks the replicas of a partition by their logs, for the controller's unclean recovery and for
//! `ottla partition elect`. Pure: it uses no I/O and no clock.
//!
//! Logs are ranked by their last leader epoch, and then by their end offset. Among equal logs,
//! intact ones come first.
//!
//! A *member* is a replica that was last known to hold all acknowledged records. A log that
//! conflicts with a member's log ranks lower, regardless of its epoch and length, in these cases:
//!
//! - It belongs to a non-member, and diverges from the best member's log. Its diverging records
//!   were never committed, even if they have a higher epoch than the member's. (A still later
//!   leader can commit the member's older records without appending any of its own.)
//! - It diverges from any member's log below that member's high watermark, for example after a
//!   restore from a disk snapshot. This rule is ignored if it would apply to every member, which
//!   can happen while the direction of a mirror is reversed.

use ottla_storage::epoch_cache::EpochEntry;
use ottla_storage::{LeaderEpoch, Offset};

/// A replica's log, together with the flags that affect its rank.
#[derive(Clone, Copy, Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the flags are independent facts"
)]
pub struct Candidate<'a> {
    last_epoch: Option<LeaderEpoch>,
    epochs: &'a [EpochEntry],
    high_watermark: Offset,
    log_end: Offset,
    /// Whether the log has no known or suspected damage.
    pub is_intact: bool,
    /// Whether the log may have lost fsynced records at its end. The remaining records are valid.
    pub is_in_doubt: bool,
    /// Whether the replica was last known to hold all acknowledged records.
    pub is_member: bool,
    /// Whether the replica's broker accepts new leaderships. This only breaks ties between equal
    /// logs.
    pub is_wanted: bool,
}

impl<'a> Candidate<'a> {
    /// Creates a candidate with all flags false. `epochs` holds the start offsets of the log's
    /// latest leader epochs.
    pub const fn new(
        last_epoch: Option<LeaderEpoch>,
        epochs: &'a [EpochEntry],
        high_watermark: Offset,
        log_end: Offset,
    ) -> Self {
        Self {
            last_epoch,
            epochs,
            high_watermark,
            log_end,
            is_intact: false,
            is_in_doubt: false,
            is_member: false,
            is_wanted: false,
        }
    }

    /// Whether the log is undamaged, has no epoch above the partition's `leader_epoch`, and is not
    /// suspected of having lost its tail.
    pub fn is_sound(&self, leader_epoch: LeaderEpoch) -> bool {
        self.is_intact_with_last_epoch_at_most(leader_epoch) && !self.is_in_doubt
    }

    /// Whether the log's epochs can be trusted: the log is intact, and its last epoch is at most
    /// the partition's `leader_epoch`.
    fn is_intact_with_last_epoch_at_most(&self, leader_epoch: LeaderEpoch) -> bool {
        self.is_intact && self.has_last_epoch_at_most(leader_epoch)
    }

    /// Whether the log's last epoch is at most the partition's `leader_epoch`. A higher epoch can
    /// only come from damaged bytes.
    fn has_last_epoch_at_most(&self, leader_epoch: LeaderEpoch) -> bool {
        self.last_epoch <= Some(leader_epoch)
    }

    /// Whether both logs have the same leader epoch just below the offset `end`, and hence the same
    /// records up to `end`. Returns `None` if either log has no known epoch that starts below
    /// `end`.
    pub fn agrees_below(&self, other: &Self, end: Offset) -> Option<bool> {
        let epoch = |log: &Self| Some(log.epochs.iter().rfind(|it| it.start < end)?.epoch);
        Some(epoch(self)? == epoch(other)?)
    }

    /// Whether this log's leader epochs contradict those of `member` below the offset `end`.
    /// `member` is the log of a replica that was last known to hold all acknowledged records.
    fn epochs_diverge_below_offset(&self, member: &Self, end: Offset) -> bool {
        let is_later = |it: &EpochEntry| Some(it.epoch) > member.last_epoch && it.start < end;
        self.epochs.iter().any(is_later)
            || self.agrees_below(member, end.min(self.log_end)) == Some(false)
    }
}

/// Returns the key of the candidate with the most complete log. The first candidate wins a tie.
/// `leader_epoch` is the partition's current leader epoch. `awaits_survivors` says that the
/// partition has had no leader since an import, a restore or a quorum recovery.
pub fn most_complete<K: Copy>(
    candidates: &[(K, Candidate<'_>)],
    leader_epoch: LeaderEpoch,
    awaits_survivors: bool,
) -> Option<K> {
    let extent = |log: &Candidate<'_>| (log.last_epoch, log.log_end);
    let logs = candidates.iter().map(|(_, log)| log);
    // Choose the reference logs (`witnesses`), against which all candidates are compared. They
    // belong to the replicas that were last known to hold all acknowledged records (`members`).
    // Damaged and empty logs are left out, because they may have lost their leader epochs.
    let members =
        logs.filter(|it| it.is_member && it.is_intact_with_last_epoch_at_most(leader_epoch));
    let (witnesses, emptied): (Vec<_>, Vec<_>) = members.partition(|it| it.last_epoch.is_some());
    let best_member = witnesses.iter().max_by_key(|log| extent(log));
    // A log that was reset, or emptied by retention, has no leader epoch by which to rank it. Its
    // high watermark still shows which offsets the partition has used. `reached` is the highest
    // such high watermark. A log that ends below `reached` ranks lower, because electing its
    // replica would reuse offsets.
    let reached = emptied.iter().map(|it| it.high_watermark).max();
    let reached = reached.unwrap_or_default();
    // Prefer the `members` (the replicas last known to hold all acknowledged records) even over a
    // longer log if two conditions hold: the partition has had no leader since an import, a restore
    // or a quorum recovery, and a member's log was emptied. The reason is that in a partition
    // imported from Kafka, the longer log may hold uncommitted records.
    let needs_member = awaits_survivors && reached > Offset::ZERO;
    let is_contradicted = |log: &Candidate<'_>| {
        witnesses
            .iter()
            .any(|it| log.epochs_diverge_below_offset(it, it.high_watermark))
    };
    let has_credible_member = witnesses.iter().any(|it| !is_contradicted(it));
    // Iterate in reverse so that the first candidate wins a tie, because `max_by_key` returns the
    // last of equal elements.
    let best = candidates.iter().rev().max_by_key(|(_, log)| {
        let has_abandoned_epoch = (has_credible_member && is_contradicted(log))
            || (!log.is_member
                && best_member.is_some_and(|it| log.epochs_diverge_below_offset(it, it.log_end)));
        let is_outdated = log.log_end < reached || (needs_member && !log.is_member);
        let is_plausible = log.has_last_epoch_at_most(leader_epoch);
        let is_credible = (is_plausible, !has_abandoned_epoch, !is_outdated);
        let is_sound = log.is_sound(leader_epoch);
        (is_credible, extent(log), is_sound, log.is_wanted)
    });
    best.map(|(key, _)| *key)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_up_to_date_replica_without_epochs_outranks_one_with_a_lower_end_offset() {
        let epoch = LeaderEpoch::from_wire(1).unwrap();
        let start = Offset::ZERO;
        let epochs = [EpochEntry { epoch, start }];
        let member = Candidate {
            is_intact: true,
            is_member: true,
            ..Candidate::new(None, &[], 32_u32.into(), 32_u32.into())
        };
        for (end, expected) in [(9_u32, "member"), (40, "other")] {
            let other = Candidate {
                is_intact: true,
                ..Candidate::new(Some(epoch), &epochs, end.into(), end.into())
            };
            let logs = [("other", other), ("member", member)];
            assert_eq!(most_complete(&logs, epoch, false), Some(expected));
        }
    }

    /// Regression: a replica that was far behind was elected, because the two up-to-date replicas
    /// disqualified each other. Their logs differed because only one log had been truncated when a
    /// mirror's direction was reversed.
    #[test]
    fn up_to_date_replicas_with_diverging_logs_still_outrank_a_shorter_log() {
        let epoch = |it| LeaderEpoch::from_wire(it).unwrap();
        let epochs = [(1, 0_u32), (2, 41)].map(|(it, start)| EpochEntry {
            epoch: epoch(it),
            start: start.into(),
        });
        let logs =
            [(1, 45_u32, true), (1, 29, false), (2, 46, true)].map(|(count, end, is_member)| {
                let log = Candidate::new(
                    Some(epochs[count - 1].epoch),
                    &epochs[..count],
                    end.into(),
                    end.into(),
                );
                (
                    end,
                    Candidate {
                        is_intact: true,
                        is_member,
                        ..log
                    },
                )
            });
        assert_eq!(most_complete(&logs, epoch(3), false), Some(46));
    }
}
