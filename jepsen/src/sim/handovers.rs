//! R14: a planned change of leader loses no record that was acknowledged with `acks=1`.

use std::collections::{BTreeMap, BTreeSet};

use ottla::metadata::{BrokerId, MetadataImage, PartitionImage};
use ottla::replica::ReplicaKey;
use ottla_storage::LeaderEpoch;

use super::check::{Violation, broken};
use super::count::Counts;
use super::mark::Mark;

/// The writes that leaders acknowledged with `acks=1`, and the leaders that were replaced while
/// they still ran.
#[derive(Debug, Default)]
pub(super) struct Handovers {
    /// Where the last such batch of each leader epoch ends.
    acknowledged: BTreeMap<(ReplicaKey, LeaderEpoch), u64>,
    /// The epochs that began with a planned change, each with the epoch before it.
    planned: BTreeMap<(ReplicaKey, LeaderEpoch), LeaderEpoch>,
}

impl Handovers {
    pub(super) fn note_acknowledged(&mut self, key: ReplicaKey, epoch: LeaderEpoch, end: u64) {
        let known = self.acknowledged.entry((key, epoch)).or_default();
        *known = end.max(*known);
    }

    /// Notes whether a change of leader was planned. `fenced` has the brokers that the entry
    /// fenced, even if it also readmitted them.
    pub(super) fn note_change(
        &mut self,
        before: &MetadataImage,
        after: &MetadataImage,
        key: ReplicaKey,
        old: &PartitionImage,
        new: &PartitionImage,
        fenced: &BTreeSet<BrokerId>,
    ) {
        let Some((leader, successor)) = old.leader.zip(new.leader) else {
            return;
        };
        let registrations = before
            .brokers()
            .find(leader)
            .zip(after.brokers().find(leader));
        let directory = new
            .directory_of(leader)
            .or_else(|| old.directory_of(leader));
        let still_runs = registrations
            .zip(directory)
            .is_some_and(|((was, is), home)| {
                was.epoch == is.epoch && !fenced.contains(&leader) && is.is_online(home)
            });
        // A cancelled move may drop its new replicas at once, and an operator may elect any
        // replica.
        let is_forced = (!old.is_settled(leader) && !new.has_replica(leader))
            || new.unclean_epoch != old.unclean_epoch;
        let is_next = old.leader_epoch.next() == Some(new.leader_epoch);
        if successor != leader && still_runs && is_next && !is_forced {
            self.planned
                .insert((key, new.leader_epoch), old.leader_epoch);
        }
    }

    /// Checks a leader that begins its epoch.
    pub(super) fn check_successor(
        &self,
        node: usize,
        key: ReplicaKey,
        mark: Mark,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let before = self.planned.get(&(key, mark.epoch));
        let Some(end) = before.and_then(|epoch| self.acknowledged.get(&(key, *epoch))) else {
            return Ok(());
        };
        counts.add("handover after a write with acks=1");
        if mark.log_end < *end {
            let text = format!(
                "it begins epoch {} with a log up to {}, and its running predecessor acknowledged up to {end}",
                mark.epoch, mark.log_end
            );
            return Err(broken("R14", node, key, &text));
        }
        Ok(())
    }
}
