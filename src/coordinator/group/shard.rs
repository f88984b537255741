//! The state machine for one partition of `__consumer_offsets`. It passes events to the groups,
//! collects their records into batches, and holds their responses until those batches are
//! committed.
//!
//! A response waits for the records that its own event produced, and for all earlier records about
//! the group's members. So no member acts on a generation that a failover could undo, and no
//! acknowledged offset commit can be lost (invariant C2).
//!
//! Batches:
//!
//! - The records of all events between two flushes share a batch, up to a size limit. Batches are
//!   appended in the order of their ids.
//! - If the log definitely refuses such a batch, the in-memory state no longer matches the log, so
//!   the shard is discarded and reloaded. A batch with an unknown outcome needs no rollback: either
//!   it is in this leader's log, or this broker is no longer the leader.
//! - Each transactional offset commit and each marker has its own batch, because the log checks
//!   whether the producer is fenced. Nothing depends on such a batch before it is committed, so its
//!   refusal fails only its own request.
//!
//! A background scan of all groups expires offsets, and moves the offsets of deleted or restored
//! topics to new keys. A tick continues the scan only after the previous step's records are
//! committed, so that uncommitted records cannot pile up.
//!
//! In a read-only cluster, nobody can join. A standby also removes all members, because a mirror
//! cannot store the offsets of a group that has any.

use std::collections::{BTreeMap, BTreeSet};

use ottla_storage::ids::{Offset, ProducerId};
use ottla_storage::producer_state::{MarkerAppend, ProducerError};
use ottla_storage::time::{MonoMillis, WallMillis};

use super::effects::{Cx, Effects};
use super::error::GroupError;
use super::groups::{Groups, Outcomes};
use super::names::GroupId;
use super::record::Record;
use super::request::{AskId, InTransaction, ListFilter, Listed, Request, Response};
pub use crate::core::BatchId;
use crate::core::uncommitted::Uncommitted;

/// An input to the state machine for one partition of `__consumer_offsets`.
pub type Event = crate::core::Event<Request>;

/// An action that the shard asks its caller to carry out.
#[derive(Clone, Debug)]
pub enum Action {
    /// Append the records in one batch.
    Append(BatchId, Vec<Record>),
    /// Append the records in one batch that belongs to the transaction.
    AppendInTransaction(BatchId, InTransaction, Vec<Record>),
    /// Append a transaction marker.
    AppendMarker(BatchId, MarkerAppend),
    /// Send the response to a request.
    Answer(AskId, Response),
    /// Log a message about a group for the operator.
    Note(GroupId, String),
}

/// The record count at which a batch is closed. A batch can exceed this limit and
/// `BATCH_BYTES_MAX`, because the records of one change to a group (one `Effects` value) stay
/// together.
const BATCH_RECORDS_MAX: usize = 1000;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// The limit on uncommitted records. Once it is reached, requests that write get a retriable error.
const UNCOMMITTED_RECORDS_MAX: usize = 20_000;
/// The maximum number of groups whose timers one tick handles, so that requests do not wait long.
const GROUPS_PER_TICK_MAX: usize = 64;

/// The changes that take effect when a batch is committed.
#[derive(Clone, Debug)]
enum UncommittedChanges {
    Offsets(Vec<Record>),
    PendingOffsets(ProducerId, Vec<Record>),
    Marker(MarkerAppend),
}

/// A response or a request that waits for a batch to be committed.
#[derive(Clone, Debug)]
enum CommitWaiter {
    Answer(Response),
    /// A request whose handling is postponed until the earlier batches are committed. This is
    /// either an `OffsetFetch` with `require_stable`, or the deletion of a large group, which takes
    /// several steps.
    DeferredRequest(Request),
}

/// The group coordinator's state machine for one partition of `__consumer_offsets`.
#[derive(Clone, Debug, Default)]
pub struct Shard {
    groups: Groups,
    /// The records for the next batch.
    open_batch: Vec<Record>,
    open_batch_bytes: usize,
    /// The transaction that the records in `open_batch` belong to, if any.
    open_batch_transaction: Option<InTransaction>,
    uncommitted: Uncommitted<UncommittedChanges, (AskId, CommitWaiter)>,
    /// For each group, the last uncommitted batch that has one of the group's non-offset records.
    /// The group's responses wait until this batch is committed.
    last_member_batch: BTreeMap<GroupId, BatchId>,
    /// The last uncommitted batch written by the background scan of the groups' offsets. Ticks do
    /// not continue the scan until this batch is committed.
    last_scan_batch: Option<BatchId>,
}

impl Shard {
    /// The number of groups.
    pub fn group_count(&self) -> usize {
        self.groups.count()
    }

    pub(crate) fn groups(&self) -> &Groups {
        &self.groups
    }

    /// Returns the groups that may have been changed, created or deleted since the last call.
    pub(crate) fn take_changed_group_ids(&mut self) -> BTreeSet<GroupId> {
        self.groups.take_changed_group_ids()
    }

    /// The groups that pass the filter, whether or not the shard has started.
    pub(crate) fn list(&self, filter: &ListFilter) -> Vec<Listed> {
        self.groups.list(filter)
    }

    /// Applies the next record of the log. Must be called before [`Shard::start`]. The record's
    /// timestamp shows when a consumer group became empty, which is when the retention period of
    /// the group's offsets begins.
    pub fn replay(&mut self, record: Record, at: WallMillis) {
        let changed = record.is_about_members().then(|| record.group.clone());
        self.groups.replay(record);
        if let Some(id) = changed {
            self.groups.set_members_changed_at(&id, at);
        }
    }

    /// Returns a log message about expired offsets, if one is ready. Set `is_last_call` to get the
    /// message even if it would otherwise be held back to collect more expiries.
    pub(crate) fn take_expiry_log_message(&mut self, is_last_call: bool) -> Option<String> {
        self.groups.take_expiry_log_message(is_last_call)
    }

    /// Applies the next record of the log when that record belongs to a transaction.
    pub(crate) fn replay_pending(&mut self, producer: ProducerId, record: Record) {
        self.groups.add_pending(producer, record);
    }

    /// Applies a transaction marker from the log.
    pub(crate) fn replay_marker(&mut self, producer: ProducerId, is_commit: bool) {
        self.groups.end_transaction(producer, is_commit);
    }

    /// Starts the shard. The whole log must have been replayed, and must be committed.
    pub fn start(&mut self, cx: &Cx<'_>, actions: &mut Vec<Action>) {
        let outcomes = self.groups.start(cx);
        self.carry_out_effects(cx, outcomes, actions);
        self.run_background_scan_step(cx, Groups::sweep_briefly, actions);
        self.flush(actions);
    }

    /// Handles one event. Any records that result are normally buffered until [`Shard::flush`], so
    /// that several events share a batch.
    pub fn handle(&mut self, cx: &Cx<'_>, event: Event, actions: &mut Vec<Action>) {
        match event {
            Event::Ask(ask, request) => self.handle_request(cx, ask, request, actions),
            Event::Tick => self.tick(cx, actions),
            Event::Metadata(deleted) => {
                let outcomes = self.groups.metadata_changed(cx.image, &deleted);
                self.carry_out_effects(cx, outcomes, actions);
                self.run_background_scan_step(cx, Groups::sweep_briefly, actions);
            }
            Event::Appended(id, end) => self.uncommitted.appended(id, end),
            Event::Refused(id, error) => self.on_batch_refused(id, error),
            Event::Committed(high_watermark) => self.on_high_watermark(cx, high_watermark, actions),
        }
    }

    /// Turns the records collected since the last flush into one batch, and adds the action that
    /// appends it.
    pub fn flush(&mut self, actions: &mut Vec<Action>) {
        if self.open_batch.is_empty() {
            return;
        }
        let records = std::mem::take(&mut self.open_batch);
        self.open_batch_bytes = 0;
        let offsets = records.iter().filter(|record| !record.is_about_members());
        let offsets = offsets.cloned().collect();
        let contents = match self.open_batch_transaction {
            Some(transaction) => UncommittedChanges::PendingOffsets(transaction.producer, offsets),
            None => UncommittedChanges::Offsets(offsets),
        };
        let id = self.uncommitted.push(contents, records.len());
        actions.push(match self.open_batch_transaction {
            Some(transaction) => Action::AppendInTransaction(id, transaction, records),
            None => Action::Append(id, records),
        });
    }

    /// The time at which the next [`Event::Tick`] is needed, if any.
    pub fn next_deadline(&self) -> Option<MonoMillis> {
        let of_groups = match self.last_scan_batch {
            Some(_) => self.groups.next_group_deadline(),
            None => self.groups.next_deadline(),
        };
        let both = [of_groups, self.uncommitted.next_deadline()];
        both.into_iter().flatten().min()
    }

    /// Calls `sweep` to run one bounded step of the background scan of the groups' offsets, and
    /// queues the resulting records.
    fn run_background_scan_step(
        &mut self,
        cx: &Cx<'_>,
        sweep: fn(&mut Groups, &Cx<'_>) -> Outcomes,
        actions: &mut Vec<Action>,
    ) {
        let outcomes = sweep(&mut self.groups, cx);
        let is_writing = outcomes.iter().any(|(_, fx)| !fx.records.is_empty());
        self.carry_out_effects(cx, outcomes, actions);
        if is_writing {
            self.last_scan_batch = Some(self.newest_batch_id());
        }
    }

    fn handle_request(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        request: Request,
        actions: &mut Vec<Action>,
    ) {
        if request.is_join() && cx.image.read_only().is_some() {
            return actions.push(Action::Answer(ask, request.refused(GroupError::ReadOnly)));
        }
        let is_full =
            self.uncommitted.record_count() + self.open_batch.len() >= UNCOMMITTED_RECORDS_MAX;
        if is_full && request.writes() {
            let refused = request.refused(GroupError::NotAvailable);
            return actions.push(Action::Answer(ask, refused));
        }
        // Refuse an oversized request before it changes any state. If the log refused its batch
        // afterwards, all groups of this shard would have to be reloaded to undo the change.
        if request.bytes() > cx.settings.event_bytes_max {
            let refused = request.refused(GroupError::TooLarge);
            return actions.push(Action::Answer(ask, refused));
        }
        let moves = self.groups.relocate_for_request(cx, &request);
        self.carry_out_effects(cx, moves, actions);
        match &request {
            Request::FetchOffsets(fetch)
                if fetch.require_stable && self.groups.is_committing(&fetch.group) =>
            {
                let last = self.newest_batch_id();
                self.defer_until_batch_is_committed(
                    cx,
                    last,
                    ask,
                    CommitWaiter::DeferredRequest(request),
                );
            }
            Request::CommitOffsets(commit) if commit.transaction.is_some() => {
                self.flush(actions);
                self.open_batch_transaction = commit.transaction;
                self.dispatch_to_groups(cx, ask, request, actions);
                self.flush(actions);
                self.open_batch_transaction = None;
            }
            Request::EndTransaction(marker) => {
                self.flush(actions);
                let id = self
                    .uncommitted
                    .push(UncommittedChanges::Marker(*marker), 1);
                actions.push(Action::AppendMarker(id, *marker));
                self.defer_until_batch_is_committed(
                    cx,
                    id,
                    ask,
                    CommitWaiter::Answer(Response::EndTransaction(Ok(()))),
                );
            }
            _ => self.dispatch_to_groups(cx, ask, request, actions),
        }
    }

    fn dispatch_to_groups(
        &mut self,
        cx: &Cx<'_>,
        ask: AskId,
        request: Request,
        actions: &mut Vec<Action>,
    ) {
        if let Request::DeleteGroup(id) = &request
            && let Some(part) = self.groups.run_deletion_step(cx, id)
        {
            self.carry_out_effects(cx, part, actions);
            let last = self.newest_batch_id();
            return self.defer_until_batch_is_committed(
                cx,
                last,
                ask,
                CommitWaiter::DeferredRequest(request),
            );
        }
        let outcomes = self.groups.ask(cx, ask, request);
        self.carry_out_effects(cx, outcomes, actions);
    }

    fn tick(&mut self, cx: &Cx<'_>, actions: &mut Vec<Action>) {
        for (ask, waiter) in self.uncommitted.overdue(cx.now) {
            let refused = match waiter {
                CommitWaiter::Answer(response) => response.refused(GroupError::NotAvailable),
                CommitWaiter::DeferredRequest(request) => request.refused(GroupError::NotAvailable),
            };
            actions.push(Action::Answer(ask, refused));
        }
        for _ in 0..GROUPS_PER_TICK_MAX {
            let Some(outcome) = self.groups.tick(cx) else {
                break;
            };
            self.carry_out_effects(cx, vec![outcome], actions);
        }
        if self.last_scan_batch.is_none() {
            self.run_background_scan_step(cx, Groups::sweep, actions);
        }
    }

    fn on_batch_refused(&mut self, id: BatchId, error: ProducerError) {
        if let Some(UncommittedChanges::PendingOffsets(_, records)) = self.uncommitted.refused(id) {
            for record in &records {
                self.groups.refused(record);
            }
        }
        for (_, waiter) in self.uncommitted.waiters_mut(id) {
            if let CommitWaiter::Answer(response) = waiter {
                *response = response.refused(GroupError::Producer(error));
            }
        }
    }

    fn on_high_watermark(
        &mut self,
        cx: &Cx<'_>,
        high_watermark: Offset,
        actions: &mut Vec<Action>,
    ) {
        let Some(reached) = self.uncommitted.committed(high_watermark) else {
            return;
        };
        let groups = &mut self.groups;
        for contents in reached.contents {
            match contents {
                UncommittedChanges::Offsets(records) => {
                    for record in records {
                        groups.committed(record);
                    }
                }
                UncommittedChanges::PendingOffsets(producer, records) => {
                    for record in records {
                        groups.add_pending(producer, record);
                    }
                }
                UncommittedChanges::Marker(end) => {
                    groups.end_transaction(end.id, end.marker.is_commit);
                }
            }
        }
        self.last_scan_batch.take_if(|last| *last <= reached.last);
        // An open transaction can keep the background scan from cleaning up a deleted topic's
        // offsets. The end of that transaction then requests another scan. Such a transaction may
        // have ended just above, so start the requested scan now.
        if self.last_scan_batch.is_none() && self.groups.wants_pass() {
            self.run_background_scan_step(cx, Groups::sweep_briefly, actions);
        }
        self.last_member_batch
            .retain(|_, last| *last > reached.last);
        for (ask, waiter) in reached.waiters {
            match waiter {
                CommitWaiter::Answer(response) => actions.push(Action::Answer(ask, response)),
                // Bypass `handle_request`. It would make an `OffsetFetch` with `require_stable`
                // wait again, this time for the commits that arrived during the first wait. In a
                // busy group, the request would never be answered.
                CommitWaiter::DeferredRequest(request) => {
                    self.dispatch_to_groups(cx, ask, request, actions);
                }
            }
        }
    }

    /// Carries out the effects of an event on each group. Records are added to the batch that is
    /// being built. A response is sent at once, unless it must wait until the records that it
    /// depends on are committed.
    fn carry_out_effects(&mut self, cx: &Cx<'_>, outcomes: Outcomes, actions: &mut Vec<Action>) {
        for (group, fx) in outcomes {
            let Effects {
                records,
                answers,
                notes,
            } = fx;
            let notes = notes.into_iter();
            actions.extend(notes.map(|note| Action::Note(group.clone(), note)));
            let is_writing = !records.is_empty();
            let bytes: usize = records.iter().map(Record::bytes).sum();
            if self.open_batch_bytes + bytes > BATCH_BYTES_MAX.min(cx.settings.event_bytes_max) {
                self.flush(actions);
            }
            self.open_batch_bytes += bytes;
            if records.iter().any(Record::is_about_members) {
                self.groups.set_members_changed_at(&group, cx.wall);
                self.last_member_batch
                    .insert(group.clone(), self.uncommitted.next());
            }
            self.open_batch.extend(records);
            let own = is_writing.then_some(self.uncommitted.next());
            let rests_on = own.max(self.last_member_batch.get(&group).copied());
            for (ask, response) in answers {
                match rests_on {
                    Some(id) => {
                        self.defer_until_batch_is_committed(
                            cx,
                            id,
                            ask,
                            CommitWaiter::Answer(response),
                        );
                    }
                    None => actions.push(Action::Answer(ask, response)),
                }
            }
            if self.open_batch.len() >= BATCH_RECORDS_MAX {
                self.flush(actions);
            }
        }
    }

    fn defer_until_batch_is_committed(
        &mut self,
        cx: &Cx<'_>,
        id: BatchId,
        ask: AskId,
        waiter: CommitWaiter,
    ) {
        let until = cx.now.saturating_add(cx.settings.commit_timeout);
        self.uncommitted.wait(id, until, (ask, waiter));
    }

    /// The id of the batch that holds the newest uncommitted records. This may be `open_batch`,
    /// which is still collecting records. If all records are committed, returns the id that the
    /// next batch will get.
    fn newest_batch_id(&self) -> BatchId {
        let last = self
            .uncommitted
            .last()
            .filter(|_| self.open_batch.is_empty());
        last.unwrap_or_else(|| self.uncommitted.next())
    }
}

#[cfg(test)]
mod tests;
