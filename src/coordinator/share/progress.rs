//! A share group's progress in one partition, as the coordinator stores it, and the fencing tokens
//! that keep a former partition leader from overwriting it.

use std::ops::Range;

/// Why a share group has given up delivering a record that no member has accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected,
    DeliveryLimit,
}

/// A record's delivery state in a share group, as it is stored durably. It tells the partition's
/// next leader what to do with the record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The record must be delivered.
    Open,
    /// The record was rejected or has reached the delivery limit. Its entry in the dead-letter
    /// topic must still be written.
    Dying(Cause),
    Finished,
    /// The record must be delivered after its retry delay. A new leader restarts that delay.
    Delayed,
}

/// A range of consecutive offsets in the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The span's exclusive end offset. A span starts where the previous span ends.
    pub end: i64,
    pub fate: Fate,
    /// The number of failed deliveries of each record.
    pub failures: i8,
}

/// Counts a share group's delivery problems in one partition, such as redeliveries, since the
/// group's offsets were last reset. The coordinator stores the counts only if the feature level is
/// at least 17.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Tally {
    /// The number of deliveries that followed a failed delivery.
    pub redelivered: i64,
    /// The number of deliveries whose lock expired.
    pub timed_out: i64,
    /// The number of offsets that were deleted from the log while they were waiting for delivery.
    pub expired: i64,
    /// The number of entries in the dead-letter topic that should contain a copy of the original
    /// record but do not.
    pub incomplete_letters: i64,
}

/// A share group's durable progress in one partition. It does not include locks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Every offset below this one is finished.
    pub start: i64,
    /// The leader epoch of the leader that saved this progress, or -1 if no leader has saved it.
    /// The offsets refer to that leader's log.
    pub log_epoch: i32,
    /// How many records the group has given up on, because a member rejected them or they reached
    /// the delivery limit.
    pub dead: i64,
    /// The states of the offsets from `start` on. Offsets after the last span still have to be
    /// delivered.
    pub spans: Vec<Span>,
    pub tally: Tally,
}

impl Progress {
    /// The progress of a group that starts at this offset.
    pub fn at(start: i64) -> Self {
        Self {
            start,
            log_epoch: -1,
            dead: 0,
            spans: Vec::new(),
            tally: Tally::default(),
        }
    }

    /// Copies the progress for use with another log, which has the same records as this log up to
    /// `end`.
    ///
    /// The copy omits the leader epoch and the offsets from `end` on. It also omits the last span
    /// if that span is `Open` and has no failed deliveries. Such a span adds no information, and
    /// would make the copy change whenever a member fetches new records.
    #[must_use]
    pub fn copied_up_to(&self, end: i64) -> Self {
        let start = self.start.min(end);
        let mut spans: Vec<Span> = Vec::new();
        for span in &self.spans {
            let first = spans.last().map_or(start, |last| last.end);
            let end = span.end.min(end);
            if first < end {
                spans.push(Span { end, ..*span });
            }
        }
        spans.pop_if(|last| last.fate == Fate::Open && last.failures == 0);
        Self {
            start,
            log_epoch: -1,
            dead: self.dead,
            spans,
            tally: self.tally,
        }
    }

    /// Counts the offsets in `log_start..log_end` that the share group has not finished with.
    pub fn lag(&self, log_start: i64, log_end: i64) -> i64 {
        self.count(log_start..log_end, |fate| fate != Fate::Finished)
    }

    /// Counts the offsets in `range` whose delivery state (`Fate`) satisfies `is_wanted`. Offsets
    /// below `self.start` are not counted.
    pub fn count(&self, range: Range<i64>, is_wanted: impl Fn(Fate) -> bool) -> i64 {
        let spans = self.spans.iter().map(|span| (span.end, span.fate));
        let mut first = self.start;
        let mut count = 0;
        for (end, fate) in spans.chain([(range.end, Fate::Open)]) {
            if is_wanted(fate) {
                count += (end.min(range.end) - first.max(range.start)).max(0);
            }
            first = end;
        }
        count
    }

    /// Whether any record is waiting to be written to the dead-letter topic, or for its retry delay
    /// to end. If so, the partition's leader has work to do even if no member fetches.
    pub fn has_work(&self) -> bool {
        self.spans
            .iter()
            .any(|span| matches!(span.fate, Fate::Dying(_) | Fate::Delayed))
    }
}

/// A fencing token that a partition's leader sends when it loads the progress. Later loads have
/// higher tokens, and fence earlier ones.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    pub leader_epoch: i32,
    pub broker_epoch: i64,
    /// Numbers the broker's attempts to load a share group's progress. The count starts at 1 each
    /// time the broker starts.
    pub serial: i64,
}

/// Numbers the changes that a partition's leader makes to a share group's progress. The numbering
/// restarts each time a leader loads the progress from the coordinator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision(pub(crate) i64);

/// A share group's state for one partition, as the coordinator stores it. The same type is the body
/// of the requests with which the partition's leader loads or saves that state.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub claim: Claim,
    pub revision: Revision,
    /// The share group's progress in the partition. The coordinator stores `None` until a start
    /// offset is chosen. A partition leader sends `None` to load the progress instead of saving it.
    pub progress: Option<Progress>,
}

impl Stored {
    /// Builds the request with which a partition's leader loads a share group's progress from the
    /// coordinator. `claim` is a fencing token: after the load, the coordinator refuses requests
    /// with a lower one.
    pub fn load(claim: Claim) -> Self {
        Self {
            claim,
            ..Self::default()
        }
    }

    /// Applies a partition leader's request to load or save the progress. Returns the new state, or
    /// `None` if the request is refused (invariant C4). A load needs a higher fencing token
    /// (`claim`) than the stored one. A save needs the same token and a higher revision.
    pub(crate) fn state_after_load_or_save(&self, request: Self) -> Option<Self> {
        if request.progress.is_some() {
            return (request.claim == self.claim && request.revision > self.revision)
                .then_some(request);
        }
        (request.claim > self.claim).then(|| Self {
            progress: self.progress.clone(),
            ..request
        })
    }

    /// The state after someone other than the partition's leader has replaced the progress, for
    /// example by resetting the offsets. The state has the highest possible revision, so the
    /// leader's next save fails and the leader must load the progress again.
    pub(crate) fn with_replaced_progress(&self, progress: Option<Progress>) -> Self {
        Self {
            claim: self.claim,
            revision: Revision(i64::MAX),
            progress,
        }
    }
}
