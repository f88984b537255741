//! Tracks the records of one partition that a share group is working on. The partition's leader
//! keeps this *window* in memory, as a list of *runs*: ranges of offsets in the same state.
//!
//! - A change takes effect in the window immediately. The leader then saves it at the group's
//!   coordinator, numbered with a [`Revision`]. A fetch or an acknowledgement succeeds only after
//!   that save.
//! - If a save fails, the leader retries it. The leader never undoes the change, because the failed
//!   save may still have reached the coordinator's log.
//! - A fetch acquires records in two steps. It first reserves them, and receives them only once the
//!   reservation's revision is saved. The successful save proves that this leader is not fenced
//!   (invariant C5).
//! - The runs are contiguous, and equal neighbours are merged, so there are at most two runs for
//!   each unfinished record.

use std::ops::Range;

use ottla_config::share::ShareRules;
use ottla_storage::pace::Backoff;
use ottla_storage::time::MonoMillis;

use super::acknowledgements::{AckError, AckType, Acknowledgements};
use super::progress::{Cause, Claim, Fate, Progress, Revision, Span, Stored, Tally};
use crate::group::names::MemberId;

/// How many records a fetch may get beyond its requested count and the group's lock limit, so that
/// the fetch ends at a batch boundary.
const EXTRA_RECORDS_TO_COMPLETE_BATCH_MAX: i64 = 10_000;
/// Up to this many records that are waiting for a retry do not count against the group's limit on
/// record locks. Otherwise they could use up the limit and block the delivery of new records.
const DELAYED_RECORDS_EXEMPT_FROM_LOCK_LIMIT: i64 = 10_000;
/// The maximum number of records in a fetch when one more failed delivery would cause these records
/// to be delivered one at a time. See `fetch_limit_after_failures`.
const RECORDS_PER_FETCH_NEAR_DELIVERY_LIMIT: i64 = 16;

#[derive(Clone, Debug, PartialEq, Eq)]
enum RecordState {
    Available,
    Reserved(Revision),
    Lent(MemberId, MonoMillis),
    /// The record is waiting for its retry delay to pass. The value is the time at which the delay
    /// started. If it is `None`, the next call of [`Window::expire`] starts the delay.
    Delayed(Option<MonoMillis>),
    Dying(Cause),
    Finished,
}

#[derive(Clone, Debug)]
struct ConsecutiveRecords {
    offsets: Range<i64>,
    state: RecordState,
    failures: i8,
}

impl ConsecutiveRecords {
    fn new_undelivered(offsets: Range<i64>) -> Self {
        Self {
            offsets,
            state: RecordState::Available,
            failures: 0,
        }
    }

    fn len(&self) -> i64 {
        self.offsets.end - self.offsets.start
    }

    fn is_acquired_by(&self, member: &MemberId) -> bool {
        matches!(&self.state, RecordState::Lent(holder, _) if holder == member)
    }

    fn mark_finished(&mut self) {
        (self.state, self.failures) = (RecordState::Finished, 0);
    }

    fn fail_delivery(&mut self, rules: &ShareRules) {
        self.failures = self.failures.saturating_add(1);
        self.state = if self.failures >= rules.delivery_limit {
            RecordState::Dying(Cause::DeliveryLimit)
        } else if rules.retry_delay.is_zero() {
            RecordState::Available
        } else {
            RecordState::Delayed(None)
        };
    }

    /// When the retry delay ends. This is computed from the current settings, so that an operator
    /// can shorten a running delay.
    fn retry_time(&self, rules: &ShareRules) -> Option<MonoMillis> {
        let RecordState::Delayed(since) = self.state else {
            return None;
        };
        let mut backoff = Backoff::new(rules.retry_delay, rules.retry_delay_max);
        for _ in 1..self.failures {
            backoff.fail();
        }
        Some(since?.saturating_add(backoff.pause()))
    }

    fn expired_lock_holder(&self, now: MonoMillis) -> Option<&MemberId> {
        match &self.state {
            RecordState::Lent(holder, until) if *until <= now => Some(holder),
            _ => None,
        }
    }
}

/// The offsets of a batch in the log, or of consecutive records within a compacted batch.
#[derive(Clone, Debug)]
pub struct Extent {
    pub offsets: Range<i64>,
    /// False for a transaction marker, an empty batch, and an aborted batch that the group must not
    /// see.
    pub is_deliverable: bool,
}

/// How many records a fetch wants.
#[derive(Clone, Copy, Debug)]
pub struct Appetite {
    pub records: i64,
    /// Whether the count in `records` is a hard limit, at which the fetch must stop even in the
    /// middle of a batch.
    pub is_strict: bool,
    /// Whether the fetch already has records of another partition. If so, it cannot take records
    /// whose delivery has failed repeatedly, because those need a fetch of their own (see
    /// `fetch_limit_after_failures`).
    pub has_records: bool,
}

/// Records that are reserved for a fetch, until [`Window::hand_over`] or [`Window::cancel`].
#[derive(Clone, Debug)]
pub struct Reservation {
    pub revision: Revision,
    /// The range from the first reserved offset to the last. Some offsets in between may not belong
    /// to the reservation.
    pub offsets: Range<i64>,
    pub count: i64,
    /// Whether delivery of the reserved records has failed so often that they must be delivered
    /// apart from other records. The fetch must then take no further records from any partition.
    pub is_rationed: bool,
}

/// Records that a member has received.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lent {
    pub offsets: Range<i64>,
    pub delivery_count: i8,
}

/// Records that still need an entry in the dead-letter topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetters {
    pub offsets: Range<i64>,
    pub delivery_count: i8,
    pub cause: Cause,
}

/// A share group's record states in one partition, kept by the partition's leader. The window
/// extends from the first unfinished offset to the highest offset that a fetch has reached.
#[derive(Clone, Debug)]
pub struct Window {
    claim: Claim,
    start: i64,
    runs: Vec<ConsecutiveRecords>,
    dead: i64,
    tally: Tally,
    revision: Revision,
    saved: Revision,
}

impl Window {
    /// Builds the window from the progress that was loaded from the coordinator. `claim` is the
    /// fencing token of that load.
    ///
    /// Progress beyond `valid_end` is discarded. Only up to that offset is this leader's log known
    /// to match the log in which the progress was made. After an unclean election, later offsets
    /// hold different records, which must still be delivered (invariant C6).
    pub fn new(claim: Claim, progress: &Progress, valid_end: i64) -> Self {
        let start = progress.start.min(valid_end);
        let mut first = start;
        let mut runs = Vec::new();
        for span in &progress.spans {
            let state = match span.fate {
                Fate::Open => RecordState::Available,
                Fate::Delayed => RecordState::Delayed(None),
                Fate::Dying(cause) => RecordState::Dying(cause),
                Fate::Finished => RecordState::Finished,
            };
            let end = span.end.min(valid_end);
            if first < end {
                runs.push(ConsecutiveRecords {
                    offsets: first..end,
                    state,
                    failures: span.failures,
                });
                first = end;
            }
        }
        Self {
            claim,
            start,
            runs,
            dead: progress.dead,
            tally: progress.tally,
            revision: Revision(0),
            saved: Revision(0),
        }
    }

    /// The offset from which a share fetch should read the log. This is the window's first record
    /// that is available for delivery, or else the window's end. In the second case, returns `None`
    /// if the limit on record locks allows no more records.
    pub fn next_offset(&self, rules: &ShareRules) -> Option<i64> {
        let available = self
            .runs
            .iter()
            .find(|run| run.state == RecordState::Available);
        available
            .map(|run| run.offsets.start)
            .or_else(|| (self.remaining_record_locks(rules) > 0).then(|| self.end_offset()))
    }

    /// Finishes the records below `log_start` that were still waiting for delivery, because the log
    /// has deleted them. Returns their number. Deleted records that a member currently holds are
    /// left alone, so the member can still acknowledge them.
    pub fn follow_log_start(&mut self, log_start: i64) -> i64 {
        let mut count = (log_start - self.end_offset()).max(0);
        for run in self
            .runs
            .iter()
            .filter(|run| run.state == RecordState::Available)
        {
            count += (run.offsets.end.min(log_start) - run.offsets.start).max(0);
        }
        if count > 0 {
            self.tally.expired = self.tally.expired.saturating_add(count);
            self.touch();
            let deleted = self.start..log_start;
            self.edit_available_records(&[(deleted, None)]);
        }
        count
    }

    /// Reserves available records for a fetch. `appetite` says how many the fetch wants.
    ///
    /// `batches` must list the log's batches from the offset `from` on, without omitting any.
    /// Offsets that lie between the listed batches, or in a batch that is not deliverable, are
    /// marked as finished.
    pub fn reserve(
        &mut self,
        from: i64,
        batches: &[Extent],
        appetite: Appetite,
        rules: &ShareRules,
    ) -> Option<Reservation> {
        let revision = Revision(self.revision.0 + 1);
        let untouched = ConsecutiveRecords::new_undelivered(self.end_offset()..i64::MAX);
        let runs = self.runs.iter().chain(std::iter::once(&untouched));
        let mut available = runs
            .filter(|run| run.state == RecordState::Available)
            .peekable();
        let overshoot = if appetite.is_strict {
            0
        } else {
            EXTRA_RECORDS_TO_COMPLETE_BATCH_MAX
        };
        let mut room = self.remaining_record_locks(rules);
        let mut count = 0;
        let mut at = from.max(self.start);
        // Records that have failed repeatedly are delivered in smaller fetches. `fetch_ration` is
        // the maximum number of records in this fetch, if any, and depends on how often the fetch's
        // first record has failed. Reserving stops at a record that needs a different maximum.
        let mut edits = Vec::new();
        let mut fetch_ration = None;
        'batches: for Extent {
            offsets,
            is_deliverable,
        } in batches
        {
            let void_end = if *is_deliverable {
                offsets.start
            } else {
                offsets.end
            };
            if at < void_end {
                edits.push((at..void_end, None));
                at = void_end;
            }
            if *is_deliverable && count >= appetite.records {
                break;
            }
            while at < offsets.end {
                while available.next_if(|run| run.offsets.end <= at).is_some() {}
                let Some(run) = available
                    .peek()
                    .filter(|run| run.offsets.start < offsets.end)
                else {
                    at = offsets.end;
                    break;
                };
                at = at.max(run.offsets.start);
                let whole = run.offsets.end.min(offsets.end) - at;
                let mut taken = whole.min(appetite.records + overshoot - count);
                if at >= untouched.offsets.start {
                    taken = if room > 0 {
                        taken.min(room + overshoot)
                    } else {
                        0
                    };
                    room -= taken;
                }
                let ration = fetch_limit_after_failures(run.failures, rules);
                if count == 0 && !appetite.has_records {
                    fetch_ration = ration;
                }
                if ration != fetch_ration {
                    break 'batches;
                }
                taken = ration.map_or(taken, |ration| taken.min(ration - count));
                if taken > 0 {
                    edits.push((at..at + taken, Some(revision)));
                    (at, count) = (at + taken, count + taken);
                }
                if taken < whole {
                    break 'batches;
                }
            }
        }
        if edits.is_empty() {
            return None;
        }
        self.revision = revision;
        self.edit_available_records(&edits);
        let reserved = edits
            .into_iter()
            .filter_map(|(offsets, by)| by.map(|_| offsets));
        let offsets = reserved.reduce(|first, last| first.start..last.end)?;
        Some(Reservation {
            revision,
            offsets,
            count,
            is_rationed: fetch_ration.is_some(),
        })
    }

    /// Locks the reserved records for the member, and returns them. The lock timeouts start now. If
    /// the coordinator has not saved the window's changes up to `reservation`, cancels the
    /// reservation and returns no records.
    pub fn hand_over(
        &mut self,
        reservation: Revision,
        member: &MemberId,
        now: MonoMillis,
        rules: &ShareRules,
    ) -> Vec<Lent> {
        let mut lent = Vec::new();
        let is_saved = self.is_saved(reservation);
        for run in &mut self.runs {
            if is_saved && run.state == RecordState::Reserved(reservation) {
                run.state =
                    RecordState::Lent(member.clone(), now.saturating_add(rules.lock_duration));
                lent.push(Lent {
                    offsets: run.offsets.clone(),
                    delivery_count: run.failures.saturating_add(1),
                });
            }
        }
        for Lent { offsets, .. } in lent.iter().filter(|it| it.delivery_count > 1) {
            self.tally.redelivered = self
                .tally
                .redelivered
                .saturating_add(offsets.end - offsets.start);
            self.touch();
        }
        self.cancel(reservation);
        lent
    }

    /// Makes reserved records available again. This does not count as a delivery.
    pub fn cancel(&mut self, reservation: Revision) {
        for run in &mut self.runs {
            if run.state == RecordState::Reserved(reservation) {
                run.state = RecordState::Available;
            }
        }
        self.compact_runs();
    }

    /// Applies all acknowledgements or none. As in Kafka, offsets below the start offset are
    /// ignored. Returns the sequence number of this change. The caller must not answer the member
    /// until the change has been saved.
    ///
    /// # Errors
    /// Fails if the member does not hold one of the records, an offset is acknowledged twice, or a
    /// range ends beyond the window. Also fails if the member renews a lock and the group does not
    /// allow that.
    pub fn acknowledge(
        &mut self,
        member: &MemberId,
        acks: &Acknowledgements,
        now: MonoMillis,
        rules: &ShareRules,
    ) -> Result<Revision, AckError> {
        let mut checked = self.start;
        for (offsets, ack_type) in acks.0.iter().filter(|it| it.0.end > self.start) {
            let first = offsets.start.max(self.start);
            if first < checked || self.runs.is_empty() {
                return Err(AckError::NotHeld(first));
            }
            if offsets.end > self.end_offset() {
                return Err(AckError::Malformed(
                    "The acknowledged range ends after the last record that was lent.",
                ));
            }
            let runs = &self.runs[self.runs.partition_point(|run| run.offsets.end <= first)..];
            let mut runs = runs
                .iter()
                .take_while(|run| run.offsets.start < offsets.end);
            if let Some(run) = runs.find(|run| !run.is_acquired_by(member)) {
                return Err(AckError::NotHeld(run.offsets.start.max(first)));
            }
            if *ack_type == AckType::Renew && !rules.may_renew {
                return Err(AckError::RenewalDisabled);
            }
            checked = offsets.end;
        }
        self.update_records_in_ranges(&acks.0, |run, ack_type| match ack_type {
            AckType::Accept => run.mark_finished(),
            AckType::Release => run.fail_delivery(rules),
            AckType::Reject => {
                run.fail_delivery(rules);
                run.state = RecordState::Dying(Cause::Rejected);
            }
            AckType::Renew => {
                run.state =
                    RecordState::Lent(member.clone(), now.saturating_add(rules.lock_duration));
            }
        });
        Ok(self.touch())
    }

    /// Releases all records that the member holds. This counts as a failed delivery.
    pub fn release(&mut self, member: &MemberId, rules: &ShareRules) {
        if self.runs.iter().any(|run| run.is_acquired_by(member)) {
            for run in self
                .runs
                .iter_mut()
                .filter(|run| run.is_acquired_by(member))
            {
                run.fail_delivery(rules);
            }
            self.touch();
            self.compact_runs();
        }
    }

    /// Releases the records whose locks have expired. Also starts the timer of each new retry
    /// delay, and makes records available again once their delay is over. Call this after every
    /// change to the window.
    pub fn expire(&mut self, now: MonoMillis, rules: &ShareRules) {
        let mut has_changed = false;
        for run in &mut self.runs {
            if run.expired_lock_holder(now).is_some() {
                self.tally.timed_out = self.tally.timed_out.saturating_add(run.len());
                run.fail_delivery(rules);
                has_changed = true;
            }
            if run.state == RecordState::Delayed(None) {
                run.state = RecordState::Delayed(Some(now));
            }
            if run.retry_time(rules).is_some_and(|at| at <= now) {
                run.state = RecordState::Available;
                has_changed = true;
            }
        }
        if has_changed {
            self.touch();
            self.compact_runs();
        }
    }

    /// Finds an acquisition lock that has expired, and returns the member that holds it and the
    /// first locked offset. This does not release the lock; [`Window::expire`] does.
    pub fn overdue(&self, now: MonoMillis) -> Option<(MemberId, i64)> {
        self.runs
            .iter()
            .find_map(|run| Some((run.expired_lock_holder(now)?.clone(), run.offsets.start)))
    }

    /// Whether this member has the acquisition lock of any record.
    pub fn has_lent_to(&self, member: &MemberId) -> bool {
        self.runs.iter().any(|run| run.is_acquired_by(member))
    }

    /// Whether the record at [`Window::next_offset`] has failed so often that it must be the only
    /// record in its fetch.
    pub fn is_next_alone(&self, rules: &ShareRules) -> bool {
        let next = self
            .runs
            .iter()
            .find(|run| run.state == RecordState::Available);
        next.is_some_and(|run| fetch_limit_after_failures(run.failures, rules) == Some(1))
    }

    /// Whether the record at [`Window::next_offset`] has failed so many deliveries that it must be
    /// delivered alone or with only a few others.
    pub fn is_next_rationed(&self, rules: &ShareRules) -> bool {
        let next = self
            .runs
            .iter()
            .find(|run| run.state == RecordState::Available);
        next.is_some_and(|run| fetch_limit_after_failures(run.failures, rules).is_some())
    }

    /// Whether the reservation contains a record on its last permitted delivery.
    pub fn is_last_delivery(&self, reservation: Revision, rules: &ShareRules) -> bool {
        self.runs.iter().any(|run| {
            run.state == RecordState::Reserved(reservation)
                && run.failures >= rules.delivery_limit - 1
        })
    }

    /// Whether the member has acquired a record whose delivery has failed so often that the record
    /// must be delivered alone.
    pub fn isolates(&self, member: &MemberId, rules: &ShareRules) -> bool {
        self.runs.iter().any(|run| {
            run.is_acquired_by(member) && fetch_limit_after_failures(run.failures, rules) == Some(1)
        })
    }

    /// When the next retry delay ends.
    pub fn next_retry(&self, rules: &ShareRules) -> Option<MonoMillis> {
        self.runs
            .iter()
            .filter_map(|run| run.retry_time(rules))
            .min()
    }

    /// When the next lock expires.
    pub fn next_deadline(&self) -> Option<MonoMillis> {
        let locks = self.runs.iter().filter_map(|run| match run.state {
            RecordState::Lent(_, until) => Some(until),
            _ => None,
        });
        locks.min()
    }

    /// Returns the current revision of the delivery state, and the records that are due for the
    /// dead-letter topic. The caller must not write them to that topic until the coordinator has
    /// saved the revision.
    pub fn dead_letters(&self) -> (Revision, Vec<DeadLetters>) {
        let dying = self.runs.iter().filter_map(|run| match run.state {
            RecordState::Dying(cause) => Some(DeadLetters {
                offsets: run.offsets.clone(),
                delivery_count: run.failures,
                cause,
            }),
            _ => None,
        });
        (self.revision, dying.collect())
    }

    /// Marks the records in `letters`, which [`Window::dead_letters`] returned, as finished. If the
    /// records are to go to a dead-letter topic, the caller must have written them there first.
    pub fn bury(&mut self, letters: &[DeadLetters]) {
        let edits: Vec<_> = letters.iter().map(|it| (it.offsets.clone(), ())).collect();
        let mut count = 0;
        self.update_records_in_ranges(&edits, |run, ()| {
            if matches!(run.state, RecordState::Dying(_)) {
                count += run.len();
                run.mark_finished();
            }
        });
        self.dead = self.dead.saturating_add(count);
        self.touch();
    }

    /// Adds `count` to the number of dead-letter entries that lack a copy of the original record.
    /// This call does not cause the state to be saved. The new number is included in the save that
    /// [`Window::bury`] triggers.
    pub fn count_incomplete_letters(&mut self, count: i64) {
        self.tally.incomplete_letters = self.tally.incomplete_letters.saturating_add(count);
    }

    /// The number of records that are currently acquired by members.
    pub fn lent_count(&self) -> i64 {
        self.runs
            .iter()
            .filter(|run| matches!(run.state, RecordState::Lent(..)))
            .map(ConsecutiveRecords::len)
            .sum()
    }

    /// Whether the window can be dropped: all its changes are saved, and every record is either
    /// available or finished.
    pub fn is_at_rest(&self) -> bool {
        self.is_saved(self.revision)
            && self
                .runs
                .iter()
                .all(|run| matches!(run.state, RecordState::Available | RecordState::Finished))
    }

    /// Marks the window as changed by raising its revision, so that it is saved again. Returns the
    /// new revision. The save will fail if the group's progress has been reset or loaded again in
    /// the meantime.
    pub fn touch(&mut self) -> Revision {
        self.revision.0 += 1;
        self.revision
    }

    /// Returns the state to send to the coordinator for saving, or `None` if everything is saved.
    /// The state gets a new revision each time, even if the caller is only retrying a failed save.
    pub fn next_save(&mut self) -> Option<Stored> {
        if self.is_saved(self.revision) {
            return None;
        }
        let mut spans: Vec<Span> = Vec::new();
        for run in &self.runs {
            let fate = match run.state {
                RecordState::Available | RecordState::Reserved(_) | RecordState::Lent(..) => {
                    Fate::Open
                }
                RecordState::Delayed(_) => Fate::Delayed,
                RecordState::Dying(cause) => Fate::Dying(cause),
                RecordState::Finished => Fate::Finished,
            };
            spans.pop_if(|last| (last.fate, last.failures) == (fate, run.failures));
            spans.push(Span {
                end: run.offsets.end,
                fate,
                failures: run.failures,
            });
        }
        let progress = Progress {
            start: self.start,
            log_epoch: self.claim.leader_epoch,
            dead: self.dead,
            tally: self.tally,
            spans,
        };
        Some(Stored {
            claim: self.claim,
            revision: self.touch(),
            progress: Some(progress),
        })
    }

    /// Notes that the coordinator has saved and replicated the window's state as of `revision`.
    pub fn saved(&mut self, revision: Revision) {
        self.saved = self.saved.max(revision);
    }

    pub fn is_saved(&self, revision: Revision) -> bool {
        revision <= self.saved
    }

    fn end_offset(&self) -> i64 {
        self.runs.last().map_or(self.start, |run| run.offsets.end)
    }

    fn remaining_record_locks(&self, rules: &ShareRules) -> i64 {
        let unfinished = self
            .runs
            .iter()
            .filter(|run| run.state != RecordState::Finished);
        let delayed = self
            .runs
            .iter()
            .filter(|run| matches!(run.state, RecordState::Delayed(_)));
        let exempt = delayed
            .map(ConsecutiveRecords::len)
            .sum::<i64>()
            .min(DELAYED_RECORDS_EXEMPT_FROM_LOCK_LIMIT);
        rules.locks_max + exempt - unfinished.map(ConsecutiveRecords::len).sum::<i64>()
    }

    /// Applies `edits`, each of which names an offset range. An edit with `Some(revision)` reserves
    /// the range's records under that revision. An edit with `None` marks them as finished. Only
    /// records in the `Available` state are changed.
    fn edit_available_records(&mut self, edits: &[(Range<i64>, Option<Revision>)]) {
        let end = self.end_offset();
        let beyond = edits.last().filter(|(last, _)| last.end > end);
        self.runs
            .extend(beyond.map(|(last, _)| ConsecutiveRecords::new_undelivered(end..last.end)));
        self.update_records_in_ranges(edits, |run, reservation| match reservation {
            _ if run.state != RecordState::Available => {}
            Some(revision) => run.state = RecordState::Reserved(revision),
            None => run.mark_finished(),
        });
    }

    /// Applies `change` to the offsets in each range of `edits`. The ranges must be in ascending
    /// order. A `ConsecutiveRecords` that lies only partly inside a range is split first.
    fn update_records_in_ranges<T: Copy>(
        &mut self,
        edits: &[(Range<i64>, T)],
        mut change: impl FnMut(&mut ConsecutiveRecords, T),
    ) {
        let mut edits = edits.iter().peekable();
        let capacity = self.runs.len() + 2;
        for run in std::mem::replace(&mut self.runs, Vec::with_capacity(capacity)) {
            let mut at = run.offsets.start;
            while at < run.offsets.end {
                while edits.next_if(|(range, _)| range.end <= at).is_some() {}
                let (end, how) = match edits.peek() {
                    Some((range, how)) if range.start <= at => (range.end, Some(*how)),
                    Some((range, _)) => (range.start, None),
                    None => (i64::MAX, None),
                };
                let mut part = ConsecutiveRecords {
                    offsets: at..end.min(run.offsets.end),
                    ..run.clone()
                };
                if let Some(how) = how {
                    change(&mut part, how);
                }
                at = part.offsets.end;
                self.runs.push(part);
            }
        }
        self.compact_runs();
    }

    /// Merges neighbouring runs (ranges of offsets) that have the same state and failure count.
    /// Then advances the start offset past finished records.
    fn compact_runs(&mut self) {
        self.runs.dedup_by(|next, run| {
            let is_same = run.state == next.state && run.failures == next.failures;
            if is_same {
                run.offsets.end = next.offsets.end;
            }
            is_same
        });
        if self
            .runs
            .first()
            .is_some_and(|run| run.state == RecordState::Finished)
        {
            self.start = self.runs.remove(0).offsets.end;
        }
    }
}

/// Limits how many records one fetch may deliver if their delivery has already failed `failures`
/// times. Returns `None` for no limit. The limit falls as failures grow, so that a record which
/// crashes its consumer does not use up the delivery attempts of its neighbours.
///
/// If `delivery_limit` is above 3, a record is delivered alone in its last two attempts, not just
/// in the last one. Even a record that is delivered alone can fail because of another record, since
/// a client may merge the responses of two brokers into one poll.
fn fetch_limit_after_failures(failures: i8, rules: &ShareRules) -> Option<i64> {
    let limit = rules.delivery_limit;
    let alone_from = if limit > 3 { limit - 2 } else { limit - 1 };
    if failures >= alone_from {
        Some(1)
    } else {
        (failures > 0 && failures == alone_from - 1)
            .then_some(RECORDS_PER_FETCH_NEAR_DELIVERY_LIMIT)
    }
}
