//! What the checker knows about mirrored and tiered partitions: X1, X2, T1 and T4.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla::metadata::mirror::Phase;
use ottla::metadata::{MetadataImage, TopicImage};
use ottla::replica::ReplicaKey;
use ottla_storage::{LeaderEpoch, LogView};

use super::check::{Oracle, Scene, Violation, broken};
use super::count::Counts;
use super::log_content::{Batch, batches, raw};
use super::mark::Mark;
use crate::decisions::changes_phase;

/// The first leader epoch of every source. No partition reaches it by elections, and no source
/// reaches twice as much.
pub(super) const SOURCE_EPOCH: i32 = 10_000;

/// The other cluster and the object store.
#[derive(Debug, Default)]
pub(super) struct Outside {
    pub(super) sources: BTreeMap<ReplicaKey, Source>,
    /// The last batch of each upload, by the nonce of its manifest.
    pub(super) uploads: BTreeMap<u64, Batch>,
}

/// A partition of a mirror's source.
#[derive(Debug, Default)]
pub(super) struct Source {
    /// Below this offset, the source has the records that clients wrote here before a reversal.
    pub(super) shared_end: u64,
    pub(super) start: u64,
    pub(super) batches: Vec<(Batch, Bytes)>,
}

impl Source {
    pub(super) fn end(&self) -> u64 {
        self.batches
            .last()
            .map_or(self.shared_end, |(batch, _)| batch.last + 1)
    }

    /// Whether a log still has records that a reversal has discarded.
    pub(super) fn is_forked_from(&self, log: &LogView) -> bool {
        raw(log.log_end()) > self.shared_end
            && log.last_epoch().is_some_and(|it| it.get() < SOURCE_EPOCH)
    }

    pub(super) fn has_given_up(&self, batch: &Batch) -> bool {
        batch.epoch < SOURCE_EPOCH && batch.last >= self.shared_end
    }
}

impl Outside {
    /// Checks a replica whose bounds or role have changed. If its log is not readable, only the
    /// offsets and epochs are checked.
    pub(super) fn check(
        &self,
        scene: &Scene<'_>,
        node: usize,
        key: ReplicaKey,
        now: Mark,
        log: &LogView,
        is_readable: bool,
    ) -> Result<(), Violation> {
        let bad = |rule, what: String| Err(broken(rule, node, key, &what));
        let read = |from, to| {
            is_readable
                .then(|| batches(log, from, to).ok())
                .flatten()
                .unwrap_or_default()
        };
        if let Some((source, state)) = self
            .sources
            .get(&key)
            .zip(scene.truth.mirrors().topic(key.topic))
        {
            let last_epoch = LeaderEpoch::to_wire(log.last_epoch());
            if state.promotion().is_none() && last_epoch >= 2 * SOURCE_EPOCH {
                return bad(
                    "X1",
                    format!("the mirrored log has the local epoch {last_epoch}"),
                );
            }
            let is_foreign = |it: &Batch| {
                it.epoch >= SOURCE_EPOCH && source.batches.iter().all(|(known, _)| known != it)
            };
            let last = read(now.log_end.saturating_sub(1), now.log_end).pop();
            if let Some(batch) = last.filter(|it| state.is_read_only() && is_foreign(it)) {
                return bad("X1", format!("the source does not have {batch:?}"));
            }
        }
        if !scene.truth.is_tiered(key.topic) {
            return Ok(());
        }
        let remote = scene.truth.remote().log(key.topic, key.partition);
        let end = remote.map_or(0, |it| it.end.unsigned_abs());
        if now.log_start > end {
            return bad(
                "T1",
                format!(
                    "its log starts at {}, and the remote log ends at {end}",
                    now.log_start
                ),
            );
        }
        if now.is_led
            && scene
                .partition(key)
                .is_some_and(|it| it.leader_epoch == now.epoch)
        {
            let uploaded = remote.and_then(|it| self.uploads.get(&it.manifest?.nonce));
            let local = read(end.saturating_sub(1), u64::MAX);
            let local = local.first().filter(|_| now.log_start < end);
            if now.log_end < end || local.zip(uploaded).is_some_and(|(one, other)| one != other) {
                return bad(
                    "T4",
                    format!(
                        "it leads up to {} with {local:?}, and the remote log ends at {end} with {uploaded:?}",
                        now.log_end
                    ),
                );
            }
        }
        Ok(())
    }
}

impl Oracle {
    /// Records and checks how a metadata entry has changed a topic's mirror or remote logs.
    pub(super) fn follow_policy(
        &mut self,
        before: &MetadataImage,
        after: &MetadataImage,
        topic: &TopicImage,
        counts: &mut Counts,
    ) -> Result<(), Violation> {
        let id = topic.id();
        let state = after
            .mirrors()
            .topic(id)
            .filter(|_| changes_phase(before, after, id));
        if state.is_some_and(|it| matches!(it.phase, Phase::Promoted(_))) {
            counts.add("mirror promoted");
        }
        for (at, (partition, new)) in topic.partitions().enumerate() {
            let key = ReplicaKey {
                topic: id,
                partition,
            };
            if let Some(log) = after.remote().log(id, partition) {
                self.delete_below(key, log.end.unsigned_abs());
                if log.manifest.is_some()
                    && log.manifest
                        != before
                            .remote()
                            .log(id, partition)
                            .and_then(|it| it.manifest)
                {
                    counts.add("upload recorded");
                }
            }
            let Some(state) = state else { continue };
            let old = before
                .topics()
                .by_id(id)
                .and_then(|it| it.partition(partition));
            if new.leader_epoch.get()
                <= old
                    .map_or(0, |it| it.leader_epoch.get())
                    .max(2 * SOURCE_EPOCH)
            {
                return Err(Violation::new(
                    "X2",
                    format!(
                        "partition {at} enters a phase in leader epoch {}",
                        new.leader_epoch
                    ),
                ));
            }
            let source = self.outside.sources.entry(key).or_default();
            if let Some(shared_end) = state
                .reversal
                .as_ref()
                .and_then(|it| it.shared_ends.get(at))
            {
                source.shared_end = shared_end.unsigned_abs();
                self.reverse(key, shared_end.unsigned_abs());
            }
        }
        Ok(())
    }
}
