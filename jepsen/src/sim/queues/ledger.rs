//! The history of each record, tracked independently of the code under test, and the rules that it
//! must obey.

use std::collections::BTreeMap;

use ottla::config::share::ShareRules;
use ottla::coordinator::share::Cause;
use ottla_storage::time::MonoMillis;

use super::plan::Plan;
use crate::sim::check::Violation;
use crate::sim::count::Counts;
use crate::sim::simulated::Simulated as _;
use crate::sim::trace::Trace;

pub(super) type Checked = Result<(), Violation>;

/// The protocol's types of acknowledgement.
pub(super) const ACCEPT: i8 = 1;
pub(super) const RELEASE: i8 = 2;
pub(super) const REJECT: i8 = 3;
pub(super) const RENEW: i8 = 4;

/// The period in which a leader works with one loaded copy of the group's progress.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Term {
    /// The number of resets before the progress was loaded.
    pub(super) era: usize,
    pub(super) leader_epoch: i32,
}

#[derive(Debug, Default)]
struct Life {
    deliveries: i64,
    /// The leader epoch and the count of the last delivery.
    last: Option<(i32, i8)>,
    is_accepted: bool,
    is_rejected: bool,
    has_letter: bool,
    confirmed_at: Option<MonoMillis>,
}

#[derive(Debug)]
pub(super) struct Ledger {
    /// Rises with every step.
    pub(super) now: MonoMillis,
    pub(super) rules: ShareRules,
    /// When each reset was confirmed, and its start offset.
    pub(super) resets: Vec<(MonoMillis, i64)>,
    /// Whether each offset was written as a record for the group.
    pub(super) written: Vec<bool>,
    pub(super) counts: Counts,
    pub(super) trace: Trace,
    pub(super) story: Option<Vec<String>>,
    lives: BTreeMap<(usize, i64), Life>,
    locks: BTreeMap<(Term, i64), (usize, MonoMillis)>,
    releases: BTreeMap<(Term, i64), MonoMillis>,
}

pub(super) fn require(holds: bool, rule: &'static str, offset: i64, text: &str) -> Checked {
    if holds {
        Ok(())
    } else {
        Err(Violation::new(rule, format!("offset {offset} {text}")))
    }
}

impl Ledger {
    pub(super) fn new(rules: ShareRules, is_told: bool) -> Self {
        Self {
            now: MonoMillis::ZERO,
            rules,
            resets: Vec::new(),
            written: Vec::new(),
            counts: Counts::of_kinds(Plan::KINDS),
            trace: Trace::default(),
            story: is_told.then(Vec::new),
            lives: BTreeMap::new(),
            locks: BTreeMap::new(),
            releases: BTreeMap::new(),
        }
    }

    /// Counts an event. The number is its offset or its epoch.
    pub(super) fn note(&mut self, kind: &'static str, number: i64) {
        self.counts.add(kind);
        self.trace
            .add(number.cast_unsigned() << 8 | kind.len() as u64);
        if let Some(story) = &mut self.story {
            story.push(format!("{}  {kind}: {number}", self.now));
        }
    }

    fn life(&mut self, term: Term, offset: i64) -> &mut Life {
        self.lives.entry((term.era, offset)).or_default()
    }

    pub(super) fn holder(&self, term: Term, offset: i64) -> Option<usize> {
        self.locks.get(&(term, offset)).map(|(member, _)| *member)
    }

    fn lock(&mut self, term: Term, offset: i64, member: usize) {
        self.locks.insert(
            (term, offset),
            (member, self.now.saturating_add(self.rules.lock_duration)),
        );
    }

    pub(super) fn expire(&mut self) {
        let now = self.now;
        let expired: Vec<_> = self
            .locks
            .extract_if(.., |_, (_, until)| *until <= now)
            .collect();
        for ((_, offset), _) in expired {
            self.note("lock expired", offset);
        }
    }

    pub(super) fn disconnected(&mut self, member: usize) {
        self.note("member disconnected", 0);
        self.locks.retain(|_, (holder, _)| *holder != member);
    }

    pub(super) fn retained(&mut self, log_start: i64) {
        if self.locks.keys().any(|(_, offset)| *offset < log_start) {
            self.note("retention removed a lent record", log_start);
        }
    }

    /// A fetch that began at `asked_at` has received a record.
    pub(super) fn lent(
        &mut self,
        term: Term,
        offset: i64,
        member: usize,
        count: i8,
        asked_at: MonoMillis,
    ) -> Checked {
        self.note(
            if count == 1 {
                "record lent"
            } else {
                "record lent again"
            },
            offset,
        );
        let is_record = usize::try_from(offset).is_ok_and(|at| self.written.get(at) == Some(&true));
        require(
            is_record && offset >= self.resets[term.era - 1].1,
            "delivery",
            offset,
            "is not a record for the group",
        )?;
        require(
            self.resets
                .get(term.era)
                .is_none_or(|(at, _)| asked_at < *at),
            "C4",
            offset,
            "is lent from a progress that was reset",
        )?;
        require(
            self.holder(term, offset).is_none(),
            "C5",
            offset,
            "is lent while a member holds it",
        )?;
        require(
            count <= self.rules.delivery_limit,
            "delivery",
            offset,
            "is lent beyond the delivery limit",
        )?;
        if let Some(at) = self.releases.remove(&(term, offset))
            && !self.rules.retry_delay.is_zero()
        {
            self.note("record lent after a delay", offset);
            let delay = (self.rules.retry_delay * (1 << count) / 4).min(self.rules.retry_delay_max);
            require(
                self.now.since(at) >= delay,
                "delivery",
                offset,
                "is lent before its retry delay has ended",
            )?;
        }
        self.lock(term, offset, member);
        let life = self.life(term, offset);
        life.deliveries += 1;
        let before = life
            .last
            .replace((term.leader_epoch, count))
            .filter(|it| it.0 == term.leader_epoch);
        require(
            i64::from(count) <= life.deliveries && before.is_none_or(|it| it.1 + 1 == count),
            "delivery",
            offset,
            "has a wrong delivery count",
        )?;
        require(
            life.confirmed_at.is_none_or(|at| asked_at <= at),
            "C5",
            offset,
            "is lent after its acceptance was confirmed",
        )
    }

    /// A leader has applied an acknowledgement.
    pub(super) fn acknowledged(
        &mut self,
        term: Term,
        offset: i64,
        member: usize,
        kind: i8,
    ) -> Checked {
        let Some((holder, _)) = self.locks.remove(&(term, offset)) else {
            // The record should be below the start offset. If it is not, the final check finds a
            // record that its holder never accepted.
            return Ok(());
        };
        match kind {
            ACCEPT => self.life(term, offset).is_accepted = true,
            RELEASE => {
                self.note("record released", offset);
                self.releases.insert((term, offset), self.now);
            }
            REJECT => {
                self.note("record rejected", offset);
                self.life(term, offset).is_rejected = true;
            }
            _ => {
                self.note("lock renewed", offset);
                self.lock(term, offset, member);
            }
        }
        require(
            holder == member,
            "C4",
            offset,
            "is acknowledged by a member that does not hold it",
        )
    }

    pub(super) fn confirmed(&mut self, term: Term, offset: i64) {
        self.note("acceptance confirmed", offset);
        let now = self.now;
        self.life(term, offset).confirmed_at.get_or_insert(now);
    }

    pub(super) fn dead_letter(&mut self, term: Term, offset: i64, cause: Cause) -> Checked {
        let limit = self.rules.delivery_limit.into();
        let life = self.life(term, offset);
        let (kind, is_due) = match cause {
            Cause::Rejected => ("dead letter, rejected", life.is_rejected),
            Cause::DeliveryLimit => ("dead letter, delivery limit", life.deliveries >= limit),
        };
        let is_repeated = std::mem::replace(&mut life.has_letter, true);
        self.note(
            if is_repeated {
                "dead letter written twice"
            } else {
                kind
            },
            offset,
        );
        require(is_due, "C6", offset, "is given up without a reason")
    }

    /// Checks a record that is still in the log at the end.
    pub(super) fn check_finished(&self, offset: i64) -> Checked {
        let is_skipped = self.resets.last().is_some_and(|(_, start)| offset < *start);
        let is_finished = self
            .lives
            .get(&(self.resets.len(), offset))
            .is_some_and(|it| it.is_accepted || it.has_letter);
        require(
            is_skipped || is_finished,
            "C6",
            offset,
            "was neither accepted nor dead-lettered",
        )
    }
}
