//! Handles damage to a replica's log. The driver *salvages* a damaged segment by copying its intact
//! batches, which leaves *holes* (ranges of missing offsets). It *patches* the holes with another
//! replica's records, and publishes the remaining damage.
//!
//! During a repair the log is closed, as it is for a move between directories. Readers use its last
//! view, and writes wait.

use std::ops::Range;
use std::time::Duration;

use ottla_metadata::ids::DIRECTORY_DAMAGED;
use ottla_storage::LogView;
use ottla_storage::Offset;
use ottla_storage::log_dir::Repair;
use ottla_storage::time::MonoMillis;
use tokio::sync::oneshot;

use super::super::core::judge::Removal;
use super::super::core::partition::RoleState;
use super::super::repair::{DamageState, Lent, Need, TailRefetchState, merge_adjacent_ranges};
use super::remove::RemovalError;
use super::{Driver, Log};

/// How long a leader with a damaged segment waits for the controller to elect another leader. After
/// this time, the damaged leader closes its log for the repair anyway.
const DAMAGED_LEADER_HANDOVER_TIMEOUT: Duration = Duration::from_secs(2);
/// The pause before retrying a failed rewrite of a damaged segment, for example on a full disk.
const SALVAGE_RETRY_DELAY: Duration = Duration::from_secs(10);

/// If a follower's log starts after the leader's log, the follower waits this long for the leader
/// to advance its log start too. After this time, the follower copies the missing records.
const LOG_START_MISMATCH_TIMEOUT: Duration = Duration::from_secs(1);

/// A request for a repair, with the channel for its result.
#[derive(Debug)]
pub(crate) enum RepairRequest {
    Patch {
        need: Need,
        lent: Lent,
        done: oneshot::Sender<bool>,
    },
    Skip {
        holes: Vec<Range<Offset>>,
        done: oneshot::Sender<Vec<Range<Offset>>>,
    },
}

/// The driver's state for tracking and repairing damage.
#[derive(Debug, Default)]
pub(super) struct DamageTracker {
    pub(super) state: DamageState,
    /// Whether the published copy of `state` may be out of date, because `state` or the log may
    /// have changed since.
    pub(super) is_stale: bool,
    suspect_since: Option<MonoMillis>,
    /// When this follower first found that its log starts after its leader's.
    pub(super) starts_after_leader_since: Option<MonoMillis>,
    no_salvage_before: MonoMillis,
    /// If this follower's log starts later than the leader's, the follower lowers its log start
    /// offset and copies the missing records. This field then holds the old log start offset. It is
    /// reset to zero when the copy is complete.
    recopy_below: Offset,
    running: Option<RepairRequest>,
}

impl DamageTracker {
    pub(super) fn log_start_to_report(&self, log: &LogView, start: Offset) -> Offset {
        let is_refilling = log.log_start() < self.recopy_below && log.holes().next().is_some();
        if is_refilling {
            self.recopy_below
        } else {
            start
        }
    }
}

impl Driver {
    /// Starts any repair that is due, and publishes the replica's damage state. Runs after each
    /// turn.
    pub(super) fn handle_damage(&mut self, now: MonoMillis) {
        if !self.damage.is_stale && !self.damage.state.has_damage() {
            return;
        }
        self.refresh_damage_state();
        if self.damage.state.is_suspect {
            self.salvage_if_due(now);
        } else if let Some(hole) = self.lost_range_at_log_end()
            && let Some(follower) = self.core.follower()
        {
            // The missing range is at the end of the log, so truncate the log there and let
            // ordinary replication fetch the records again. This way, the replication throttles
            // apply and no file is rewritten.
            let leader_epoch = follower.metadata().leader_epoch;
            let former_end = hole.end;
            if !matches!(
                self.remove_records(now, &Removal::DamagedEnd(hole)),
                Err(RemovalError::Declined)
            ) {
                let damage_state = &mut self.damage.state;
                damage_state.former_end = former_end;
                damage_state.refetch = Some(TailRefetchState {
                    leader_epoch,
                    was_aligned: damage_state.aligned == Some(leader_epoch),
                });
            }
            self.refresh_damage_state();
        }
        self.publish_damage_state();
    }

    fn refresh_damage_state(&mut self) {
        let damage_state = &mut self.damage.state;
        match &self.log {
            Log::Open(log) => {
                let view = log.view();
                let holes: Vec<_> = view.holes().collect();
                if holes.is_empty() && view.log_start() < self.damage.recopy_below {
                    self.damage.recopy_below = Offset::ZERO;
                }
                let is_known = |hole: &Range<Offset>| {
                    damage_state
                        .holes
                        .iter()
                        .any(|old| old.start <= hole.start && hole.end <= old.end)
                };
                let new = merge_adjacent_ranges(
                    holes
                        .iter()
                        .filter(|hole| !is_known(hole))
                        .cloned()
                        .collect(),
                );
                self.counters.repairs.damaged_ranges.add(new.len() as u64);
                (
                    damage_state.is_known,
                    damage_state.is_suspect,
                    damage_state.holes,
                ) = (true, view.is_suspect(), holes);
            }
            Log::Unwritten(_) | Log::Creating => damage_state.is_known = true,
            Log::Doomed(_) | Log::Gone => *damage_state = DamageState::default(),
            _ => {}
        }
        let followed = self.core.follower().map(|it| it.metadata().leader_epoch);
        damage_state.refetch = damage_state
            .refetch
            .filter(|it| Some(it.leader_epoch) == followed);
        if followed.is_none() {
            damage_state.conflict = None;
        }
    }

    fn publish_damage_state(&mut self) {
        self.damage.is_stale = false;
        let Some(replica) = self.replica.upgrade() else {
            return;
        };
        let damage_state = &self.damage.state;
        let old = std::mem::replace(&mut *replica.lock_damage_state(), damage_state.clone());
        if old != *damage_state && (old.has_damage() || damage_state.has_damage()) {
            self.directories
                .damaged
                .set_damaged(replica.key(), damage_state.has_damage());
        }
        let is_news =
            (old.is_known, old.has_damage()) != (damage_state.is_known, damage_state.has_damage());
        if is_news
            && (old.has_damage()
                || damage_state.has_damage()
                || replica.assigned_directory() == DIRECTORY_DAMAGED)
        {
            self.directories.queue_directory_report(replica.key());
        }
    }

    /// Returns the contiguous range of offsets that damage has removed from the end of the log, if
    /// there is such a range.
    pub(super) fn lost_range_at_log_end(&self) -> Option<Range<Offset>> {
        let Log::Open(log) = &self.log else {
            return None;
        };
        let holes = &self.damage.state.holes;
        holes.last().filter(|hole| hole.end == log.log_end())?;
        merge_adjacent_ranges(holes.clone()).pop()
    }

    /// Starts salvaging the damaged segments, once the log may be closed.
    fn salvage_if_due(&mut self, now: MonoMillis) {
        let since = *self.damage.suspect_since.get_or_insert(now);
        // The repair closes the log, so a leader first waits for the controller to elect another
        // leader. Further waiting is pointless once the metadata mark this replica as damaged: if
        // the controller could elect another leader, it would have done so in that same change.
        let is_noted = self
            .replica
            .upgrade()
            .is_some_and(|replica| replica.assigned_directory() == DIRECTORY_DAMAGED);
        let may_close = !self.is_leader()
            || (is_noted && self.damage.is_stale)
            || now.since(since) >= DAMAGED_LEADER_HANDOVER_TIMEOUT;
        if may_close && now >= self.damage.no_salvage_before {
            self.begin_repair(Repair::Salvage);
        }
    }

    /// Handles a follower that has deleted records which its leader still retains. Once this has
    /// lasted for `LOG_START_MISMATCH_TIMEOUT`, lowers the follower's log start to the leader's,
    /// `start`. The repair then copies the missing records from another replica.
    pub(super) fn lower_log_start_if_due(&mut self, now: MonoMillis, start: Offset) {
        // This function must be called repeatedly until the timeout has passed, even if the
        // partition is idle. So clear `aligned`: while a log is not confirmed to match the leader's
        // log, the fetcher keeps delivering responses for it.
        (self.damage.state.aligned, self.damage.is_stale) = (None, true);
        let end = self.log_bounds().start;
        self.damage.recopy_below = self.damage.recopy_below.max(end);
        if now.since(*self.damage.starts_after_leader_since.get_or_insert(now))
            >= LOG_START_MISMATCH_TIMEOUT
            && now >= self.damage.no_salvage_before
            && self.begin_repair(Repair::StartEarlier(start))
            && let Some(replica) = self.replica.upgrade()
        {
            tracing::warn!(topic = %replica.topic(), partition = %replica.key().partition, %start, %end, "this \
                replica has deleted records that its leader retains, so it copies them again");
        }
    }

    pub(super) fn handle_repair_request(&mut self, now: MonoMillis, request: RepairRequest) {
        let damage_state = &self.damage.state;
        let aligned = match self.core.role_state() {
            RoleState::Leads(state) => Some(state.leader_epoch),
            RoleState::Follows { following, .. } => damage_state
                .aligned
                .filter(|epoch| *epoch == following.leader_epoch),
            RoleState::Refuses(_) => None,
        };
        let has_begun = match &request {
            RepairRequest::Patch { need, .. } if Some(need.leader_epoch) != aligned => false,
            RepairRequest::Patch {
                need,
                lent: Lent::Records { records, end },
                ..
            } => {
                *end <= need.offsets.end
                    && self.begin_repair(Repair::Patch {
                        offsets: need.offsets.start..*end,
                        records: records.clone(),
                    })
            }
            RepairRequest::Patch {
                need,
                lent: Lent::Deleted { log_start },
                ..
            } => {
                let hole = need.offsets.clone();
                let start = *log_start;
                let is_done = self
                    .remove_records(now, &Removal::DonorDeleted { hole, start })
                    .is_ok();
                return self.finish_repair_request(request, is_done);
            }
            RepairRequest::Patch { .. } => false,
            RepairRequest::Skip { holes, .. } => {
                let removal = Removal::GivenUp {
                    confirmed: holes.as_slice().into(),
                    holes: (!damage_state.is_suspect)
                        .then(|| merge_adjacent_ranges(damage_state.holes.clone()).into()),
                };
                self.remove_records(now, &removal).is_ok()
            }
        };
        if has_begun {
            self.damage.running = Some(request);
        } else {
            self.finish_repair_request(request, false);
        }
    }

    /// Hands the log to its data directory, which repairs it in the background. Returns false if
    /// the log is not open.
    pub(super) fn begin_repair(&mut self, repair: Repair) -> bool {
        let (Log::Open(log), Some(replica)) = (&self.log, self.replica.upgrade()) else {
            return false;
        };
        let moving = Log::Moving(log.view());
        if let Log::Open(log) = std::mem::replace(&mut self.log, moving) {
            self.directories.repair_log(replica, *log, repair);
        }
        self.turn.is_changed = true;
        true
    }

    /// Publishes the result of a repair, after the attempt to reopen the log.
    pub(super) fn on_repaired(&mut self, now: MonoMillis, is_done: bool) {
        self.damage.suspect_since = None;
        self.refresh_damage_state();
        self.publish_damage_state();
        match self.damage.running.take() {
            Some(request) => self.finish_repair_request(request, is_done),
            None if !is_done => {
                self.damage.no_salvage_before = now.saturating_add(SALVAGE_RETRY_DELAY);
                if let Some(replica) = self.replica.upgrade() {
                    tracing::warn!(topic = %replica.topic(), partition = %replica.key().partition, "a \
                        damaged segment cannot be salvaged now; the disk needs room for a copy of \
                        it");
                }
            }
            None => {}
        }
    }

    /// Updates the repair counters, and sends the result to the requester.
    fn finish_repair_request(&self, request: RepairRequest, is_done: bool) {
        let counters = &self.counters.repairs;
        match request {
            RepairRequest::Patch { lent, done, .. } => {
                if let (true, Lent::Records { records, .. }) = (is_done, lent) {
                    counters.repaired_bytes.add(records.len() as u64);
                }
                let _ = done.send(is_done);
            }
            RepairRequest::Skip { holes, done } => {
                let skipped = if is_done { holes } else { Vec::new() };
                counters.skipped_offsets.add(
                    skipped
                        .iter()
                        .filter_map(|hole| hole.end.since(hole.start))
                        .sum(),
                );
                let _ = done.send(skipped);
            }
        }
    }
}
