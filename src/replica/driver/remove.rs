//! Removes records from a log, after the safety checks in `core::judge` have allowed the removal
//! (decision 0042).
//!
//! - No other file may call the storage functions that remove records. `clippy.toml` lists them.
//! - A removal that changes the log's start or end offset is logged.
//! - A broken invariant takes the replica offline and keeps its files. The controller then elects
//!   another replica.

#![expect(clippy::disallowed_methods, reason = "this is the judge's executor")]

use std::sync::Arc;
use std::time::Duration;

use ottla_storage::journal::{LogKey, LogState};
use ottla_storage::log::{PartitionLog, TruncateError};
use ottla_storage::log_dir::{LogDir, NotedOffsets, Repair};
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_storage::{LeaderEpoch, Offset};

use super::log::{Log, LogActionOnStop, log_bounds};
use super::{AssignedRole, Driver};
use crate::Replica;
use crate::core::effect::{Event, LogBounds};
use crate::core::judge::{
    InvariantViolation, Removal, RemovalAction, RemovalRefusal, RemovedDataHandling, ReplicaFacts,
    WholeLogFacts, WholeLogRemoval,
};
use crate::directories::log_key;

/// Why a removal did not happen.
#[derive(Debug)]
pub(super) enum RemovalError {
    /// `decide_removal` has declined the removal, or the log is not open.
    Declined,
    Failed(TruncateError),
}

impl Driver {
    fn build_replica_facts(
        &self,
        bounds: LogBounds,
        last_epoch: Option<LeaderEpoch>,
    ) -> ReplicaFacts {
        ReplicaFacts {
            role_state: self.core.role_state(),
            next_epoch: self.pending_role.as_ref().map(AssignedRole::leader_epoch),
            policy: self.core.policy(),
            floor: self.core.remote_log_end(),
            bounds,
            last_epoch,
            aligned_epoch: self.damage.state.aligned,
            knows_unclean_elections: self.directories.are_unclean_elections_recorded(),
            flushes_on_ack: self.config.settings.flush_on_ack,
        }
    }

    pub(super) fn replica_facts_if_log_open(&self) -> Option<ReplicaFacts> {
        let Log::Open(log) = &self.log else {
            return None;
        };
        Some(self.build_replica_facts(log_bounds(log), log.view().last_epoch()))
    }

    /// Takes the replica offline if its open log breaks an invariant. Call this after a role
    /// change, a removal of records or a reopen.
    pub(super) fn enforce_invariants(&mut self, now: MonoMillis) {
        if let Some(Err(violation)) = self
            .replica_facts_if_log_open()
            .map(|facts| facts.check_invariants())
        {
            self.stop_for_broken_invariant(now, violation);
        }
    }

    fn stop_for_broken_invariant(&mut self, now: MonoMillis, violation: InvariantViolation) {
        if let Some(replica) = self.replica.upgrade() {
            let topic = replica.topic();
            let partition = replica.key().partition.get();
            tracing::error!(%topic, partition, breach = %violation, "a log breaks an invariant, so its replica \
                stops and keeps its files; see docs/disks.md");
            self.directories
                .lock_invariant_violations()
                .insert(replica.key(), violation);
        }
        self.stop_replica(now, Event::Offline, LogActionOnStop::Keep);
    }

    /// Like [`Self::try_remove_records`], but takes the replica offline if the truncation fails
    /// permanently. As an exception, such a failure leaves the replica online if its log is
    /// suspected of damage.
    pub(super) fn remove_records(
        &mut self,
        now: MonoMillis,
        removal: &Removal,
    ) -> Result<(), RemovalError> {
        let result = self.try_remove_records(now, removal);
        if let Err(RemovalError::Failed(error)) = &result
            && !matches!(error, TruncateError::Truncating | TruncateError::Shortage)
            && !matches!(&self.log, Log::Open(log) if log.view().is_suspect())
        {
            let error = error as &dyn std::error::Error;
            let replica = self.replica.upgrade();
            tracing::error!(
                partition = replica.map(|it| format!("{}-{}", it.topic(), it.key().partition)),
                error,
                "could not truncate a log: the partition goes offline"
            );
            self.stop_replica(now, Event::Offline, LogActionOnStop::Keep);
        }
        result
    }

    /// Removes records from the open log, if `decide_removal` allows it. Takes the replica offline
    /// if the log breaks an invariant.
    pub(super) fn try_remove_records(
        &mut self,
        now: MonoMillis,
        removal: &Removal,
    ) -> Result<(), RemovalError> {
        let facts = self
            .replica_facts_if_log_open()
            .ok_or(RemovalError::Declined)?;
        match facts.decide_removal(removal) {
            Ok(action) => {
                return self
                    .execute_removal(now, removal, action)
                    .map_err(RemovalError::Failed);
            }
            Err(RemovalRefusal::Unfounded) => {}
            Err(RemovalRefusal::Conflict(from)) => self.note_conflict_with_leader(from),
            Err(RemovalRefusal::Broken(violation)) => {
                self.stop_for_broken_invariant(now, violation);
            }
        }
        Err(RemovalError::Declined)
    }

    fn execute_removal(
        &mut self,
        now: MonoMillis,
        removal: &Removal,
        action: RemovalAction,
    ) -> Result<(), TruncateError> {
        let wall = self.clock.wall();
        let leads = self.is_leader();
        let committed = self.core.high_watermark().unwrap_or_default();
        let Log::Open(log) = &mut self.log else {
            return Ok(());
        };
        let before = log_bounds(log);
        match action {
            RemovalAction::Truncate(to, RemovedDataHandling::Deleted) => {
                log.truncate_to(to, wall).map(drop)?;
            }
            RemovalAction::Truncate(to, RemovedDataHandling::SetAside) => {
                log.truncate_and_set_aside(to, wall).map(drop)?;
            }
            RemovalAction::Truncate(to, RemovedDataHandling::SetAsideWithWarning) => {
                log.truncate_and_set_aside_with_note(to, wall).map(drop)?;
            }
            RemovalAction::Restart(at, RemovedDataHandling::Deleted) => log.restart_at(at, wall)?,
            RemovalAction::Restart(at, _) => {
                log.restart_and_set_aside(at, wall)?;
            }
            RemovalAction::AdvanceStart(_) | RemovalAction::Expire => {
                let view = log.view();
                if let RemovalAction::AdvanceStart(to) = action {
                    log.advance_log_start(to);
                }
                if leads && !self.core.policy().is_tiered {
                    log.apply_retention(wall, committed);
                } else {
                    log.remove_passed(wall);
                }
                // Publish nothing if the log is unchanged, because a new view notifies every fetch
                // session that has the partition.
                if Arc::ptr_eq(&view, &log.view()) {
                    return Ok(());
                }
            }
            RemovalAction::SkipHoles => {
                self.begin_repair(Repair::Skip);
                return Ok(());
            }
        }
        let after = log_bounds(log);
        self.report_removal(removal, action, before, after);
        self.end_at_clean_stop = self.end_at_clean_stop.min(after.end);
        if matches!(
            (action, leads),
            (RemovalAction::Restart(..), _) | (RemovalAction::Truncate(..), true)
        ) {
            // Forget what was last published to readers. The next `publish_view` then sees a
            // change, and wakes every waiting fetch.
            self.published_state = None;
            self.run_state_machine(now, Event::Restarted(after));
        } else {
            self.on_bounds_changed(now);
        }
        self.enforce_invariants(now);
        Ok(())
    }

    /// Logs a truncation or an explicit advance of the log start, and updates the truncation
    /// metrics.
    fn report_removal(
        &self,
        removal: &Removal,
        action: RemovalAction,
        before: LogBounds,
        after: LogBounds,
    ) {
        let is_changed = (before.start, before.end) != (after.start, after.end);
        let Some(replica) = self.replica.upgrade().filter(|_| is_changed) else {
            return;
        };
        let topic = replica.topic();
        let partition = replica.key().partition.get();
        let why = removal.reason();
        let (first, handling) = match action {
            RemovalAction::Truncate(_, handling) => (after.end, handling),
            RemovalAction::Restart(_, handling) => (before.start, handling),
            RemovalAction::AdvanceStart(to) if to > before.start => {
                return tracing::info!(%topic, partition, from = %before.start, %to, why, "moved the start of the log");
            }
            // No message is needed here. The storage crate logs expired segments, and the broker
            // logs lost offsets that were skipped.
            RemovalAction::AdvanceStart(_) | RemovalAction::Expire | RemovalAction::SkipHoles => {
                return;
            }
        };
        let from = before.end;
        let to = after.end;
        let set_aside = handling != RemovedDataHandling::Deleted;
        let removed = from.since(first).unwrap_or(0);
        let counters = &self.counters.truncations;
        let counter = match removal {
            Removal::Diverged(_) => Some(&counters.diverged),
            Removal::LeaderEnds(_) | Removal::DamagedEnd(_) => Some(&counters.out_of_range),
            Removal::BehindLeader(_) => Some(&counters.restarted),
            _ => None,
        };
        if let Some(counter) = counter {
            counter.add(1);
            counters.offsets.add(removed);
        }
        let is_lacked_by_leader = matches!(removal, Removal::Diverged(_) | Removal::LeaderEnds(_));
        // A truncation is routine. Warn if the records were saved to separate files (`set_aside`),
        // because such records may have been acknowledged, and may have no other copy.
        if set_aside {
            tracing::warn!(%topic, partition, %from, %to, why, removed, set_aside, "truncated the log");
        } else if is_lacked_by_leader && to < self.end_at_clean_stop {
            // The log does not store which records were acknowledged, but after a handover it has
            // hardly any that the leader lacks.
            tracing::warn!(%topic, partition, %from, %to, why, removed, set_aside, "truncated the log, and lost records from before \
                this broker's clean stop: if it led the partition then, it may have acknowledged them with acks=1");
        } else {
            tracing::info!(%topic, partition, %from, %to, why, removed, set_aside, "truncated the log");
        }
    }

    fn note_conflict_with_leader(&mut self, from: Offset) {
        self.damage.is_stale = true;
        if self.damage.state.conflict.replace(from).is_none()
            && let Some(replica) = self.replica.upgrade()
        {
            let topic = replica.topic();
            let partition = replica.key().partition.get();
            tracing::error!(%topic, partition, %from, "the leader lacks records that this replica \
                knows to be committed, so this replica keeps them and stops following; choose a \
                history with `ottla partition elect`");
        }
    }

    /// Compares this leader's log with `start`, a follower's log start offset. If the leader's
    /// records below `start` have expired, tries to delete them. Returns true if the leader still
    /// has records below `start` afterwards. Does nothing and returns false unless
    /// `isr_requires_matching_log_start` is true.
    ///
    /// Ordinary retention may not delete those records, because it deletes only whole segments.
    /// `start` may come from a previous leader whose segments had different boundaries.
    pub(super) fn expiry_leaves_records_below(&mut self, now: MonoMillis, start: Offset) -> bool {
        match &self.log {
            Log::Open(log) if start > log.log_start() && self.isr_requires_matching_log_start() => {
                !log.has_expired_below(start)
                    || self.remove_records(now, &Removal::Expired(start)).is_err()
            }
            _ => false,
        }
    }

    /// Applies retention to a closed log that this broker leads. Returns when retention is next
    /// due, or `None` if that is not known yet.
    pub(super) fn expire_closed_log(
        &mut self,
        now: MonoMillis,
        replica: Arc<Replica>,
    ) -> Option<WallMillis> {
        if !matches!(self.pending_role, Some(AssignedRole::Lead(_))) {
            return Some(WallMillis::MAX);
        }
        let key = log_key(replica.key());
        let config = &self.config.log;
        let dir = self.directories.find_by_id(replica.directory()?)?;
        if let Some(due) = dir.retention_due(key, config) {
            return Some(due);
        }
        let state = dir.log(key)?;
        let bounds = LogBounds {
            start: state.log_start,
            end: state.log_end,
            flushed_end: state.recovery_point,
            flushed_start: state.log_start,
        };
        match self
            .build_replica_facts(bounds, state.last_epoch)
            .decide_removal(&Removal::Retention)
        {
            // The callback opens the log. It is called only if retention needs the leader's current
            // high watermark.
            Ok(_) => dir.retain(key, config.clone(), Box::new(move || replica.ask_open())),
            // `state` seems to violate an invariant, but it is only a summary of the log. Open the
            // log, so that the invariants are checked against the log itself.
            Err(RemovalRefusal::Broken(_)) => self.open_log_if_closed(now),
            Err(RemovalRefusal::Unfounded | RemovalRefusal::Conflict(_)) => {}
        }
        None
    }
}

/// Deletes a whole log or renames it as a stray log, as `decide_handling` says. If the log is open,
/// the caller passes it in `log`.
///
/// The files of a deleted log are removed after `delay`. `guard` is held until `dir` has handled
/// the request, so its drop signals completion. The log of a purged topic is an exception: it is
/// deleted once it is closed, and `guard` is dropped without waiting.
pub(crate) fn evict_log(
    dir: &LogDir,
    key: LogKey,
    log: Option<PartitionLog>,
    eviction: WholeLogRemoval,
    delay: Duration,
    guard: impl Send + 'static,
) {
    // A purge needs no facts, and its caller must not wait for the lock of a disk that hangs.
    let (facts, offsets) = match eviction {
        WholeLogRemoval::Purged => Default::default(),
        _ => describe_whole_log(dir, key, log.as_ref()),
    };
    let Some((handling, why)) = eviction.decide_handling(facts) else {
        return;
    };
    // `report` logs the removal, for which it needs the partition's `LogState`. Let the I/O thread
    // look that state up, because the lookup takes a lock that can be held for a long time if the
    // disk hangs.
    let open = log.as_ref().map(|log| (log.log_start(), log.log_end()));
    let path = dir.path().to_owned();
    let partition = key.partition;
    let report = move |state: LogState| {
        let (start, end) = open.unwrap_or((state.log_start, state.log_end));
        let topic = state.topic;
        let dir = path.display();
        match handling {
            RemovedDataHandling::Deleted => {
                tracing::info!(%topic, partition, %dir, %start, %end, why, "deleting a log");
            }
            RemovedDataHandling::SetAside | RemovedDataHandling::SetAsideWithWarning => {
                tracing::warn!(%topic, partition, %dir, %start, %end, why, "setting a stray log aside");
            }
        }
    };
    dir.look_up(key, Box::new(report));
    let done = Box::new(move |result| {
        if let Err(error) = result {
            tracing::warn!(log = %key, %error, "could not remove a log");
        }
        drop(guard);
    });
    match handling {
        RemovedDataHandling::Deleted if eviction == WholeLogRemoval::Purged => dir.purge(key),
        RemovedDataHandling::Deleted => dir.delete(key, log, delay, done),
        RemovedDataHandling::SetAside => dir.set_aside(key, log, done),
        RemovedDataHandling::SetAsideWithWarning => {
            dir.set_aside_with_note(key, log, offsets, done);
        }
    }
}

fn describe_whole_log(
    dir: &LogDir,
    key: LogKey,
    open: Option<&PartitionLog>,
) -> (WholeLogFacts, NotedOffsets) {
    let (last_epoch, start, end) = if let Some(log) = open {
        (
            log.view().last_epoch(),
            log.log_start(),
            Some(log.log_end()),
        )
    } else if let Some(state) = dir.log(key) {
        // After a crash, the log may reach beyond the end that the journal knows.
        let end = (!state.is_dirty).then_some(state.log_end);
        (state.last_epoch, state.log_start, end)
    } else {
        return Default::default();
    };
    let facts = WholeLogFacts {
        last_epoch,
        may_have_records: end != Some(start),
        has_warned_files: dir.has_aside_note(key),
    };
    (facts, NotedOffsets { start, end })
}
