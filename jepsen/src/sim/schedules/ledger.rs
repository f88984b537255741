//! What was written and what was delivered, and the judgement of both. It uses the true time, and
//! none of the rules that it checks.

use std::collections::{BTreeMap, BTreeSet};

use super::clock::true_time;
use super::plan::Plan;
use crate::sim::check::Violation;
use crate::sim::count::Counts;
use crate::sim::simulated::Simulated as _;
use crate::sim::trace::Trace;

/// How long a record may be overdue while nothing hinders the leader.
const LATE_MS_MAX: i64 = 1000;

pub(super) type Checked = Result<(), Violation>;

/// A record that a leader has appended.
#[derive(Clone, Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "these facts are independent")]
pub(super) struct Record {
    pub(super) key: u8,
    pub(super) has_value: bool,
    pub(super) deliver_at: Option<String>,
    /// The time that its producer has asked for.
    pub(super) due: i64,
    pub(super) transaction: Option<usize>,
    pub(super) is_poison: bool,
    pub(super) acknowledged_at: Option<i64>,
    /// Whether the log of some later leader has lacked it.
    pub(super) is_cut: bool,
    pub(super) is_skipped: bool,
    /// Whether the target has stored it behind a record that it did not take. No step can say so.
    pub(super) is_beyond_gap: bool,
}

/// A leader has sent a record to the target.
#[derive(Clone, Copy, Debug)]
pub(super) struct Delivery {
    pub(super) id: usize,
    pub(super) epoch: usize,
    /// How far the leader's clock is ahead unnoticed.
    pub(super) ahead_ms: i64,
}

#[derive(Debug)]
pub(super) struct Ledger {
    replaces: bool,
    /// In the order of their appends.
    pub(super) records: Vec<Record>,
    /// Whether each transaction has committed, once it has ended.
    pub(super) outcomes: Vec<Option<bool>>,
    sent: Vec<Delivery>,
    /// When each record has reached the target last.
    arrived: BTreeMap<usize, u64>,
    /// The due times and numbers of the records whose punctuality is not judged yet.
    unjudged: BTreeSet<(i64, usize)>,
    /// The records whose acknowledgement the leader of an epoch has received.
    acknowledged: BTreeSet<(usize, usize)>,
    /// A fault excuses the repeat of a record that has arrived by this time.
    fault_until: Option<u64>,
    /// Something has held up the deliveries, or will, until this time.
    hindered_until: u64,
    pub(super) counts: Counts,
    pub(super) trace: Trace,
    pub(super) story: Option<Vec<String>>,
}

fn require(holds: bool, rule: &'static str, text: impl FnOnce() -> String) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(Violation::new(rule, text()))
    }
}

impl Ledger {
    pub(super) fn new(replaces: bool, is_told: bool) -> Self {
        Self {
            replaces,
            records: Vec::new(),
            outcomes: Vec::new(),
            sent: Vec::new(),
            arrived: BTreeMap::new(),
            unjudged: BTreeSet::new(),
            acknowledged: BTreeSet::new(),
            fault_until: None,
            hindered_until: 0,
            counts: Counts::of_kinds(Plan::KINDS),
            trace: Trace::default(),
            story: is_told.then(Vec::new),
        }
    }

    pub(super) fn tell(&mut self, now: u64, line: impl FnOnce() -> String) {
        self.trace.add(now);
        if let Some(story) = &mut self.story {
            story.push(format!("{now:>9} ms  {}", line()));
        }
    }

    pub(super) fn is_committed(&self, id: usize) -> bool {
        self.records[id]
            .transaction
            .is_none_or(|it| self.outcomes[it] == Some(true))
    }

    /// Judges a record that a leader sends at this moment.
    pub(super) fn on_send(&mut self, now: u64, delivery: Delivery) -> Checked {
        let Delivery {
            id,
            epoch,
            ahead_ms,
        } = delivery;
        let record = &self.records[id];
        self.trace.add(id as u64);
        self.sent.push(delivery);
        let early_ms = record.due - true_time(now);
        require(early_ms <= ahead_ms, "D1", || {
            format!("record {id} is {early_ms} ms early")
        })?;
        require(self.is_committed(id), "D1", || {
            format!("record {id} is not committed")
        })?;
        require(record.has_value || !self.replaces, "D3", || {
            format!("record {id} is a cancellation")
        })?;
        require(!self.acknowledged.contains(&(epoch, id)), "repeat", || {
            format!("the leader of epoch {epoch} sends record {id} again")
        })
    }

    /// Judges a copy that the target has stored.
    pub(super) fn on_arrival(&mut self, now: u64, id: usize) -> Checked {
        let Some(earlier) = self.arrived.insert(id, now) else {
            self.counts.add("record delivered");
            return Ok(());
        };
        self.counts.add("record repeated after a fault");
        let is_excused = self.fault_until >= Some(earlier) || self.records[id].is_beyond_gap;
        require(is_excused, "repeat", || {
            format!("record {id} is repeated without a fault")
        })
    }

    pub(super) fn add(&mut self, record: Record) {
        self.unjudged.insert((record.due, self.records.len()));
        self.records.push(record);
    }

    pub(super) fn note_fault(&mut self, until: u64) {
        self.fault_until = self.fault_until.max(Some(until));
    }

    pub(super) fn note_hindrance(&mut self, until: u64) {
        self.hindered_until = self.hindered_until.max(until);
    }

    /// Judges the records that should have arrived by now. A record is lost if it is still missing,
    /// whatever is written with its key later.
    pub(super) fn check_overdue(&mut self, now: u64) -> Checked {
        let deadline = true_time(now) - LATE_MS_MAX;
        while true_time(self.hindered_until) < deadline
            && let Some(&(_, id)) = self.unjudged.first().filter(|(due, _)| *due < deadline)
        {
            self.unjudged.pop_first();
            let record = &self.records[id];
            if self.arrived.contains_key(&id) {
                continue;
            }
            if record.is_cut {
                self.counts.add("record cut from the log");
            } else if !self.is_committed(id) {
                self.counts.add("record aborted");
            } else if record.is_skipped {
                self.counts.add("record skipped");
            } else if record.has_value || !self.replaces {
                let first = self.successors(id).next();
                require(first.is_some(), "D2", || {
                    format!("record {id} is late or lost")
                })?;
                if first.is_some_and(|(_, at)| at < record.due) {
                    self.counts.add("record cancelled or replaced in time");
                }
            }
        }
        Ok(())
    }

    pub(super) fn check_all_are_judged(&self) -> Checked {
        require(self.unjudged.is_empty(), "liveness", || {
            format!("the records {:?} never became overdue", self.unjudged)
        })
    }

    pub(super) fn on_acknowledgement(&mut self, epoch: usize, ids: &[usize]) {
        self.acknowledged.extend(ids.iter().map(|id| (epoch, *id)));
    }

    /// The committed records that have replaced or cancelled this one, with when they were acknowledged.
    fn successors(&self, id: usize) -> impl Iterator<Item = (usize, i64)> {
        let later = self.records.iter().enumerate().skip(id + 1);
        later
            .filter(move |(other, it)| {
                self.replaces && it.key == self.records[id].key && self.is_committed(*other)
            })
            .filter_map(|(other, it)| Some((other, it.acknowledged_at?)))
    }

    /// Judges all deliveries, once every transaction has ended.
    pub(super) fn check_cancellations(&self) -> Checked {
        for &Delivery { id, ahead_ms, .. } in &self.sent {
            let is_timely = |&(other, at): &(usize, i64)| {
                at + ahead_ms < self.records[id].due && !self.records[other].is_cut
            };
            let timely = self.successors(id).find(is_timely);
            require(timely.is_none(), "D3", || {
                format!("record {id} is delivered after {timely:?} has replaced it")
            })?;
        }
        Ok(())
    }
}
