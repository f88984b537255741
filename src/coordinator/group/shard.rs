//! One partition of `__consumer_offsets` as its coordinator has it: its groups, what is on the way into the log, and who
//! waits for that.
//!
//! - An answer leaves when everything that it rests on is committed: what its own event wrote, and what was written about
//!   the members of its group before. So no member acts on a generation that a move of the coordinator could undo, and no
//!   commit is acknowledged that one could lose (C2).
//! - Batches are appended in the order of their numbers. One that was refused for certain is in nobody's log, but in this
//!   memory: then the whole shard is thrown away and read from the log again. One whose fate is not known stays: this
//!   leader's log has it or this leader is none any more.
//! - What is decided while a batch is on its way shares the next one (group commit).
//! - The offsets of a transaction, and its marker, have a batch each. The log decides whether their producer is fenced, and
//!   nothing rests on them before they are committed: if it refuses one, only that request fails.
//! - Work that concerns all groups is done in slices. The next one waits until the records of the last one are committed, so it
//!   never fills the log's queue or the memory.
//! - A read-only cluster has no members. They could not commit their work, and would keep a mirror from storing offsets.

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

/// What happens to a shard of groups.
pub type Event = crate::core::Event<Request>;

/// What a shard wants.
#[derive(Clone, Debug)]
pub enum Action {
    /// The records at the end of the log, in one batch.
    Append(BatchId, Vec<Record>),
    /// The same, as a part of a transaction.
    AppendInTransaction(BatchId, InTransaction, Vec<Record>),
    /// A marker at the end of the log.
    AppendMarker(BatchId, MarkerAppend),
    /// The answer to who asked.
    Answer(AskId, Response),
    /// What the operator may want to know of a group.
    Note(GroupId, String),
}

/// What one batch may hold, about: the records of one event are never divided.
const BATCH_RECORDS_MAX: usize = 1000;
const BATCH_BYTES_MAX: usize = 1 << 20;
/// Records that may be on their way; who would write more is told to come again.
const RECORDS_MAX: usize = 20_000;
/// Groups whose timers are seen to before requests have their turn.
const DUE_COUNT_MAX: usize = 64;

/// What counts once a batch is committed.
#[derive(Clone, Debug)]
enum Contents {
    Offsets(Vec<Record>),
    PendingOffsets(ProducerId, Vec<Record>),
    Marker(MarkerAppend),
}

/// An answer that waits.
#[derive(Clone, Debug)]
enum Held {
    Answer(Response),
    /// Decided once everything before is committed: a fetch of what is stable, or the rest of a large group's deletion.
    Question(Request),
}

/// The coordinator of one partition.
#[derive(Clone, Debug, Default)]
pub struct Shard {
    groups: Groups,
    /// What the next batch holds.
    open: Vec<Record>,
    open_bytes: usize,
    /// The transaction that they belong to.
    open_in: Option<InTransaction>,
    uncommitted: Uncommitted<Contents, (AskId, Held)>,
    /// The last batch that says something about the members of a group.
    about_members: BTreeMap<GroupId, BatchId>,
    /// The batch that the next slice waits for.
    last_slice: Option<BatchId>,
}

impl Shard {
    /// How many groups it has.
    pub fn group_count(&self) -> usize {
        self.groups.count()
    }

    pub(crate) fn groups(&self) -> &Groups {
        &self.groups
    }

    /// The groups that may have changed, appeared or gone since the last call.
    pub(crate) fn take_touched(&mut self) -> BTreeSet<GroupId> {
        self.groups.take_touched()
    }

    /// The groups that pass the filter, whether or not the shard has started.
    pub(crate) fn list(&self, filter: &ListFilter) -> Vec<Listed> {
        self.groups.list(filter)
    }

    /// A record of the log, in its order, before [`Shard::start`].
    pub fn replay(&mut self, record: Record) {
        self.groups.replay(record);
    }

    /// The same with the record's timestamp. Without it, an empty consumer group counts as empty only since the start.
    pub(crate) fn replay_at(&mut self, record: Record, at: WallMillis) {
        let changed = record.is_about_members().then(|| record.group.clone());
        self.groups.replay(record);
        if let Some(id) = changed {
            self.groups.members_changed(&id, at);
        }
    }

    /// The expiries that the operator's log is to name now. The last call returns all that are left.
    pub(crate) fn take_expiries(&mut self, is_last_call: bool) -> Option<String> {
        self.groups.take_expiries(is_last_call)
    }

    /// A record of a producer's transaction, in the order of the log.
    pub fn replay_pending(&mut self, producer: ProducerId, record: Record) {
        self.groups.add_pending(producer, record);
    }

    /// The same for a marker.
    pub fn replay_marker(&mut self, producer: ProducerId, is_commit: bool) {
        self.groups.end_transaction(producer, is_commit);
    }

    /// Everything in the log was replayed, and is committed.
    pub fn start(&mut self, cx: &Cx<'_>, actions: &mut Vec<Action>) {
        let outcomes = self.groups.start(cx);
        self.settle(cx, outcomes, actions);
        self.slice(cx, Groups::sweep_briefly, actions);
        self.flush(actions);
    }

    /// Decides about one event. What it wants to append waits for [`Shard::flush`], for others to share the batch.
    pub fn handle(&mut self, cx: &Cx<'_>, event: Event, actions: &mut Vec<Action>) {
        match event {
            Event::Ask(ask, request) => self.ask(cx, ask, request, actions),
            Event::Tick => self.tick(cx, actions),
            Event::Metadata(deleted) => {
                let outcomes = self.groups.metadata_changed(cx.image, &deleted);
                self.settle(cx, outcomes, actions);
                self.slice(cx, Groups::sweep_briefly, actions);
            }
            Event::Appended(id, end) => self.uncommitted.appended(id, end),
            Event::Refused(id, error) => self.refused(id, error),
            Event::Committed(high_watermark) => self.committed(cx, high_watermark, actions),
        }
    }

    /// Closes the open batch.
    pub fn flush(&mut self, actions: &mut Vec<Action>) {
        if self.open.is_empty() {
            return;
        }
        let records = std::mem::take(&mut self.open);
        self.open_bytes = 0;
        let offsets = records.iter().filter(|record| !record.is_about_members());
        let offsets = offsets.cloned().collect();
        let contents = match self.open_in {
            Some(transaction) => Contents::PendingOffsets(transaction.producer, offsets),
            None => Contents::Offsets(offsets),
        };
        let id = self.uncommitted.push(contents, records.len());
        actions.push(match self.open_in {
            Some(transaction) => Action::AppendInTransaction(id, transaction, records),
            None => Action::Append(id, records),
        });
    }

    /// When [`Event::Tick`] has something to do.
    pub fn next_deadline(&self) -> Option<MonoMillis> {
        let of_groups = match self.last_slice {
            Some(_) => self.groups.next_tick(),
            None => self.groups.next_deadline(),
        };
        let both = [of_groups, self.uncommitted.next_deadline()];
        both.into_iter().flatten().min()
    }

    /// Does a slice of the work that concerns all groups.
    fn slice(
        &mut self,
        cx: &Cx<'_>,
        sweep: fn(&mut Groups, &Cx<'_>) -> Outcomes,
        actions: &mut Vec<Action>,
    ) {
        let outcomes = sweep(&mut self.groups, cx);
        let is_writing = outcomes.iter().any(|(_, fx)| !fx.records.is_empty());
        self.settle(cx, outcomes, actions);
        if is_writing {
            self.last_slice = Some(self.last_batch());
        }
    }

    fn ask(&mut self, cx: &Cx<'_>, ask: AskId, request: Request, actions: &mut Vec<Action>) {
        if request.joins() && cx.image.read_only().is_some() {
            return actions.push(Action::Answer(ask, request.refused(GroupError::ReadOnly)));
        }
        let is_full = self.uncommitted.record_count() + self.open.len() >= RECORDS_MAX;
        if is_full && request.writes() {
            let refused = request.refused(GroupError::NotAvailable);
            return actions.push(Action::Answer(ask, refused));
        }
        // Afterwards would be too late: a batch that the log can't take costs all groups here their memory.
        if request.bytes() > cx.settings.event_bytes_max {
            let refused = request.refused(GroupError::TooLarge);
            return actions.push(Action::Answer(ask, refused));
        }
        let moves = self.groups.make_room(cx, &request);
        self.settle(cx, moves, actions);
        match &request {
            Request::FetchOffsets(fetch)
                if fetch.require_stable && self.groups.is_committing(&fetch.group) =>
            {
                let last = self.last_batch();
                self.hold(cx, last, ask, Held::Question(request));
            }
            Request::CommitOffsets(commit) if commit.transaction.is_some() => {
                self.flush(actions);
                self.open_in = commit.transaction;
                self.decide(cx, ask, request, actions);
                self.flush(actions);
                self.open_in = None;
            }
            Request::EndTransaction(marker) => {
                self.flush(actions);
                let id = self.uncommitted.push(Contents::Marker(*marker), 1);
                actions.push(Action::AppendMarker(id, *marker));
                self.hold(cx, id, ask, Held::Answer(Response::EndTransaction(Ok(()))));
            }
            _ => self.decide(cx, ask, request, actions),
        }
    }

    fn decide(&mut self, cx: &Cx<'_>, ask: AskId, request: Request, actions: &mut Vec<Action>) {
        if let Request::DeleteGroup(id) = &request
            && let Some(part) = self.groups.delete_part(cx, id)
        {
            self.settle(cx, part, actions);
            let last = self.last_batch();
            return self.hold(cx, last, ask, Held::Question(request));
        }
        let outcomes = self.groups.ask(cx, ask, request);
        self.settle(cx, outcomes, actions);
    }

    fn tick(&mut self, cx: &Cx<'_>, actions: &mut Vec<Action>) {
        for (ask, held) in self.uncommitted.overdue(cx.now) {
            let refused = match held {
                Held::Answer(response) => response.refused(GroupError::NotAvailable),
                Held::Question(request) => request.refused(GroupError::NotAvailable),
            };
            actions.push(Action::Answer(ask, refused));
        }
        for _ in 0..DUE_COUNT_MAX {
            let Some(outcome) = self.groups.tick(cx) else {
                break;
            };
            self.settle(cx, vec![outcome], actions);
        }
        if self.last_slice.is_none() {
            self.slice(cx, Groups::sweep, actions);
        }
    }

    fn refused(&mut self, id: BatchId, error: ProducerError) {
        if let Some(Contents::PendingOffsets(_, records)) = self.uncommitted.refused(id) {
            for record in &records {
                self.groups.refused(record);
            }
        }
        for (_, held) in self.uncommitted.waiters_mut(id) {
            if let Held::Answer(response) = held {
                *response = response.refused(GroupError::Producer(error));
            }
        }
    }

    fn committed(&mut self, cx: &Cx<'_>, high_watermark: Offset, actions: &mut Vec<Action>) {
        let Some(reached) = self.uncommitted.committed(high_watermark) else {
            return;
        };
        let groups = &mut self.groups;
        for contents in reached.contents {
            match contents {
                Contents::Offsets(records) => {
                    for record in records {
                        groups.committed(record);
                    }
                }
                Contents::PendingOffsets(producer, records) => {
                    for record in records {
                        groups.add_pending(producer, record);
                    }
                }
                Contents::Marker(end) => groups.end_transaction(end.id, end.marker.is_commit),
            }
        }
        self.last_slice.take_if(|last| *last <= reached.last);
        // The end of a transaction may have freed offsets that had to stay under a deleted topic's name.
        if self.last_slice.is_none() && self.groups.wants_pass() {
            self.slice(cx, Groups::sweep_briefly, actions);
        }
        self.about_members.retain(|_, last| *last > reached.last);
        for (ask, held) in reached.waiters {
            match held {
                Held::Answer(response) => actions.push(Action::Answer(ask, response)),
                // Not held again by what others have committed meanwhile: in a busy group it would never be told.
                Held::Question(request) => self.decide(cx, ask, request, actions),
            }
        }
    }

    /// Takes over what an event led to: records into the open batch, and answers to whoever need not wait.
    fn settle(&mut self, cx: &Cx<'_>, outcomes: Outcomes, actions: &mut Vec<Action>) {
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
            if self.open_bytes + bytes > BATCH_BYTES_MAX.min(cx.settings.event_bytes_max) {
                self.flush(actions);
            }
            self.open_bytes += bytes;
            if records.iter().any(Record::is_about_members) {
                self.groups.members_changed(&group, cx.wall);
                self.about_members
                    .insert(group.clone(), self.uncommitted.next());
            }
            self.open.extend(records);
            let own = is_writing.then_some(self.uncommitted.next());
            let rests_on = own.max(self.about_members.get(&group).copied());
            for (ask, response) in answers {
                match rests_on {
                    Some(id) => self.hold(cx, id, ask, Held::Answer(response)),
                    None => actions.push(Action::Answer(ask, response)),
                }
            }
            if self.open.len() >= BATCH_RECORDS_MAX {
                self.flush(actions);
            }
        }
    }

    fn hold(&mut self, cx: &Cx<'_>, id: BatchId, ask: AskId, held: Held) {
        let until = cx.now.saturating_add(cx.settings.commit_timeout);
        self.uncommitted.wait(id, until, (ask, held));
    }

    /// The last batch that has anything in it, or will have.
    fn last_batch(&self) -> BatchId {
        let last = self.uncommitted.last().filter(|_| self.open.is_empty());
        last.unwrap_or_else(|| self.uncommitted.next())
    }
}

#[cfg(test)]
mod tests;
