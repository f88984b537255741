//! The replicated state of a share group in one partition, and the epochs that fence its writers.

use std::ops::Range;

/// Why a record is not delivered again although nobody has accepted it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Rejected,
    DeliveryLimit,
}

/// What the next leader has to do with a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// It has to be delivered.
    Open,
    /// Its dead letter has to be written.
    Dying(Cause),
    Finished,
    /// It has to be delivered after its retry delay, which the next leader starts again.
    Delayed,
}

/// Neighbouring offsets in the same state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Span {
    /// The offset after the last one. A span starts where the previous one ends.
    pub end: i64,
    pub fate: Fate,
    /// The deliveries that have failed.
    pub failures: i8,
}

/// What has gone wrong in a partition since the last reset. The coordinator stores it from feature level 17 on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Tally {
    /// The deliveries that followed a failed one.
    pub redelivered: i64,
    /// The deliveries whose lock expired.
    pub timed_out: i64,
    /// The offsets that were deleted from the log while they were waiting.
    pub expired: i64,
    /// The dead letters that should have a copy of their record and lack it.
    pub incomplete_letters: i64,
}

/// How far a group has come in a partition. Locks are not a part of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Every offset below this one is finished.
    pub start: i64,
    /// The leader epoch whose log the offsets refer to, or -1 if no leader has chosen them.
    pub log_epoch: i32,
    /// How many records were rejected or have reached the delivery limit.
    pub dead: i64,
    /// The states from `start` on. All later offsets are open.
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

    /// The same progress for another log, which has the same records up to `end`. It says nothing about later offsets, and names no
    /// leader epoch. Records that are only lent leave no trace, so two results are equal if a leader would treat them alike.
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

    /// The number of unfinished offsets in a log with these bounds.
    pub fn lag(&self, log_start: i64, log_end: i64) -> i64 {
        self.count(log_start..log_end, |fate| fate != Fate::Finished)
    }

    /// The number of offsets in a range, from the start offset on, whose fate is wanted.
    pub fn count(&self, range: Range<i64>, is_wanted: impl Fn(Fate) -> bool) -> i64 {
        let spans = self.spans.iter().map(|span| (span.end, span.fate));
        let (mut first, mut count) = (self.start, 0);
        for (end, fate) in spans.chain([(range.end, Fate::Open)]) {
            if is_wanted(fate) {
                count += (end.min(range.end) - first.max(range.start)).max(0);
            }
            first = end;
        }
        count
    }

    /// Whether the leader has something to do even if no member fetches: it must write dead letters or time a retry delay.
    pub fn has_work(&self) -> bool {
        self.spans
            .iter()
            .any(|span| matches!(span.fate, Fate::Dying(_) | Fate::Delayed))
    }
}

/// Identifies one attempt of a leader to load the progress. Later attempts have higher claims.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Claim {
    pub leader_epoch: i32,
    pub broker_epoch: i64,
    /// Counts the attempts of the broker's process, from 1.
    pub serial: i64,
}

/// Orders the changes under one claim.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Revision(pub(crate) i64);

/// What the coordinator stores for a partition, and what a leader asks it to store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    pub claim: Claim,
    pub revision: Revision,
    /// The coordinator has none until a start offset is chosen. A leader sends none in order to load it.
    pub progress: Option<Progress>,
}

impl Stored {
    /// The request that loads the progress and fences all lower claims.
    pub fn load(claim: Claim) -> Self {
        Self {
            claim,
            ..Self::default()
        }
    }

    /// The state after a leader's request, or `None` if that request is fenced or was overtaken (C4).
    pub(crate) fn after(&self, request: Self) -> Option<Self> {
        if request.progress.is_some() {
            return (request.claim == self.claim && request.revision > self.revision)
                .then_some(request);
        }
        (request.claim > self.claim).then(|| Self {
            progress: self.progress.clone(),
            ..request
        })
    }

    /// The state after an operator or a mirror has replaced the progress. No revision is higher, so the leader has to load it.
    pub(crate) fn reset(&self, progress: Option<Progress>) -> Self {
        Self {
            claim: self.claim,
            revision: Revision(i64::MAX),
            progress,
        }
    }
}
