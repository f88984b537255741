//! Repairs *holes*, which are offset ranges that a log lacks because of disk damage. The batches
//! come from other replicas, tiered storage, backups, or a mirror's source cluster. Offsets that
//! cannot be found anywhere are reported as *lost*.
//!
//! - The repair task sleeps while no replica is damaged.
//! - A repair is retried with back-off for as long as the replica is damaged. Even lost offsets are
//!   retried, because an operator may restore a copy.
//! - The repair task never skips lost offsets. An operator can request that: see [`skip`].

mod attempt;
pub(crate) mod donor;
mod ranges;
mod schedule;
mod search;
pub(crate) mod skip;
mod source;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, MutexGuard};

use ottla_metadata::{BrokerId, MetadataImage};
use ottla_platform::collect::CollectTree as _;
use ottla_platform::sync::Mutex;
use ottla_replica::repair::Condition;
use ottla_replica::{Replica, ReplicaKey};
use ottla_storage::Offset;
use ottla_telemetry::clock;
use tokio::task::JoinSet;

use crate::Broker;
use schedule::RepairSchedule;
pub use source::Loan;

/// The most replicas that are repaired at once. Each repair holds one response of batches in
/// memory.
const CONCURRENT_REPAIRS_MAX: usize = 4;

/// A local replica that has failed an integrity check, lacks offsets because of damage, or has
/// committed records that its leader lacks.
#[derive(Clone, Debug)]
pub struct Troubled {
    /// The partition.
    pub key: ReplicaKey,
    /// The topic's name.
    pub topic: Arc<str>,
    /// The details of the damage. `None` while the log is closed, for example while intact batches
    /// are copied out of a damaged segment.
    pub condition: Option<Condition>,
    /// The offset ranges that this replica lacks and that no other replica can supply, in ascending
    /// order.
    pub lost: Vec<Range<Offset>>,
}

/// For each damaged replica, the missing offsets that the repair task has declared lost because no
/// other replica has them.
#[derive(Debug, Default)]
pub(crate) struct LostRanges(Mutex<BTreeMap<ReplicaKey, Vec<Range<Offset>>>>);

impl LostRanges {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ReplicaKey, Vec<Range<Offset>>>> {
        self.0.lock()
    }

    /// Records the offset ranges in `found` as lost for the replica `key`, and returns the ones
    /// that are new.
    ///
    /// `holes` lists all ranges that the replica lacks. A range from an earlier call stays recorded
    /// as long as the replica lacks it. It need not be in `found` again, because the other replicas
    /// may have stopped answering.
    fn record_lost(
        &self,
        key: ReplicaKey,
        found: &[Range<Offset>],
        holes: &[Range<Offset>],
    ) -> Vec<Range<Offset>> {
        let mut all = self.lock();
        let known = all.entry(key).or_default();
        let both = ranges::sort_and_merge(known.iter().chain(found).cloned());
        let lost = ranges::intersection(holes, &both);
        let new = ranges::difference(&lost, known);
        *known = lost;
        new
    }
}

impl Broker {
    /// Returns this broker's replicas that are damaged, or that have committed records which their
    /// leader lacks. The cost does not depend on the number of healthy replicas.
    pub fn troubled_replicas(&self) -> Vec<Troubled> {
        let troubled = |replica: Arc<Replica>| {
            let key = replica.key();
            let condition = replica.condition();
            let lost = match &condition {
                Some(condition) => {
                    ranges::intersection(&condition.holes, &self.ranges_without_other_copy(key))
                }
                None => self
                    .lost_ranges
                    .lock()
                    .get(&key)
                    .cloned()
                    .unwrap_or_default(),
            };
            Troubled {
                key,
                topic: replica.topic().clone(),
                condition,
                lost,
            }
        };
        self.replicas.damaged().into_iter().map(troubled).collect()
    }

    /// Splits a replica's missing offset ranges into parts, each marked `true` if it is lost and
    /// `false` if it may still be repaired.
    pub(crate) fn split_into_lost_and_repairable(
        &self,
        key: ReplicaKey,
        holes: &[Range<Offset>],
    ) -> Vec<(Range<Offset>, bool)> {
        if holes.is_empty() {
            return Vec::new();
        }
        ranges::split_by_overlap(holes, &self.ranges_without_other_copy(key))
    }

    /// Returns the offset ranges for which no other copy is known. Any record that the replica
    /// lacks within these ranges is lost.
    ///
    /// Normally these are the ranges that the repair task has declared lost. If the partition has
    /// neither another replica nor a mirror source, the result is instead all offsets that have not
    /// been uploaded to the object store.
    fn ranges_without_other_copy(&self, key: ReplicaKey) -> Vec<Range<Offset>> {
        if replicas_to_ask(&self.metadata.load(), key, self.id).is_some_and(|all| all.is_empty())
            && !self.has_mirror_source(key)
        {
            let uploaded = self
                .remote
                .log(key)
                .and_then(|it| Offset::from_wire(it.end));
            return std::iter::once(uploaded.unwrap_or_default()..Offset::MAX).collect();
        }
        self.lost_ranges
            .lock()
            .get(&key)
            .cloned()
            .unwrap_or_default()
    }
}

/// The brokers to ask for a partition's missing records, in order: the leader, the in-sync
/// followers, then the other replicas. The list excludes `me`. Returns `None` if `me` has no
/// replica of the partition.
fn replicas_to_ask(image: &MetadataImage, key: ReplicaKey, me: BrokerId) -> Option<Vec<BrokerId>> {
    let partition = image.topics().by_id(key.topic)?.partition(key.partition)?;
    let mut others = partition.replicas.clone();
    others.remove(others.iter().position(|id| *id == me)?);
    others.sort_by_key(|id| (partition.leader != Some(*id), !partition.isr.contains(id)));
    Some(others)
}

/// Repairs damaged replicas until the future is dropped. Run it in a `LocalSet`, and not on a
/// thread that serves connections.
pub async fn run(broker: Arc<Broker>) {
    let mut schedule = RepairSchedule::default();
    let mut attempts = JoinSet::new();
    refresh_schedule(&broker, &mut schedule);
    loop {
        let now = clock::mono();
        while attempts.len() < CONCURRENT_REPAIRS_MAX
            && let Some((key, failures)) = schedule.start_due_attempt(now)
        {
            let broker = broker.clone();
            attempts.spawn_local(async move {
                let replica = broker.replicas.find(key.topic, key.partition);
                match replica {
                    Some(replica) => (key, Some(attempt::run(&broker, &replica, failures).await)),
                    None => (key, None),
                }
            });
        }
        let due = schedule
            .next_attempt_time()
            .filter(|_| attempts.len() < CONCURRENT_REPAIRS_MAX);
        tokio::select! {
            () = broker.replicas.damage_changed() => refresh_schedule(&broker, &mut schedule),
            () = tokio::time::sleep(due.unwrap_or(now).since(now)), if due.is_some() => {}
            Some(Ok((key, has_repaired))) = attempts.join_next() => {
                schedule.finish_attempt(key, has_repaired == Some(true), clock::mono());
                // `None` means that the replica was deleted, so drop it from the schedule.
                if has_repaired.is_none() {
                    refresh_schedule(&broker, &mut schedule);
                }
            }
        }
    }
}

/// Updates the repair schedule and the known losses to match the replicas that are damaged now.
fn refresh_schedule(broker: &Broker, schedule: &mut RepairSchedule) {
    let damaged = broker.replicas.damaged().into_iter().map(|replica| {
        let holes = replica.condition().map(|it| it.holes);
        (replica.key(), holes.unwrap_or_default())
    });
    let damaged: BTreeMap<_, _> = damaged.collect_tree();
    broker
        .lost_ranges
        .lock()
        .retain(|key, _| damaged.contains_key(key));
    schedule.set_damaged_replicas(damaged);
}

#[cfg(test)]
mod tests {
    use super::ranges::tests::offset_ranges;
    use super::schedule::tests::KEY;
    use super::*;

    #[test]
    fn lost_offsets_are_reported_once_and_forgotten_when_repaired() {
        let losses = LostRanges::default();
        let note =
            |found, holes| losses.record_lost(KEY, &offset_ranges(found), &offset_ranges(holes));
        assert_eq!(note(&[(12, 15)], &[(10, 20)]), offset_ranges(&[(12, 15)]));
        assert_eq!(note(&[], &[(10, 20)]), []);
        assert_eq!(note(&[(12, 18)], &[(10, 20)]), offset_ranges(&[(15, 18)]));
        assert_eq!(note(&[], &[(16, 20)]), []);
        assert_eq!(losses.lock()[&KEY], offset_ranges(&[(16, 18)]));
    }
}
