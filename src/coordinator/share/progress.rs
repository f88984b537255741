//! The replicated state of a share group in one partition, and the epochs that fence its writers.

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
}

impl Progress {
    /// The progress of a group that starts at this offset.
    pub fn at(start: i64) -> Self {
        Self {
            start,
            log_epoch: -1,
            dead: 0,
            spans: Vec::new(),
        }
    }

    /// The number of unfinished offsets in a log with these bounds.
    pub fn lag(&self, log_start: i64, log_end: i64) -> i64 {
        let within = |first: i64, end: i64| (end.min(log_end) - first.max(log_start)).max(0);
        let (mut first, mut lag) = (self.start, 0);
        for span in &self.spans {
            if span.fate != Fate::Finished {
                lag += within(first, span.end);
            }
            first = span.end;
        }
        lag + within(first, log_end)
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

    /// The state after an operator has set the start offset. No revision is higher, so the leader has to load it.
    pub(crate) fn reset(&self, start: Option<i64>) -> Self {
        Self {
            claim: self.claim,
            revision: Revision(i64::MAX),
            progress: start.map(Progress::at),
        }
    }
}
