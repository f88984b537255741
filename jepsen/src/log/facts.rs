//! What a history says about each value and each key's log.
//!
//! - A value is identified by its position in [`Facts::values`]. All references between facts are
//!   such positions.
//! - `first_rank` and `last_rank` are the ranks of the first and the last offset that hold the
//!   value. Either both are set or neither is, and `first_rank <= last_rank`.

use std::collections::{BTreeMap, HashMap};

use super::verdict::Doubt;
use crate::history::{Attempt, Key, MicroOp, Offset, Outcome, Value};

/// All that the checks need to know.
#[derive(Debug)]
pub(crate) struct Facts<'a> {
    pub(crate) attempts: &'a [Attempt],
    pub(crate) values: Vec<ValueFacts>,
    pub(crate) logs: BTreeMap<Key, Log>,
    ids: HashMap<(Key, Value), usize>,
}

/// What is known of one value; operations are positions in [`Facts::attempts`].
#[derive(Debug)]
pub(crate) struct ValueFacts {
    pub(crate) key: Key,
    pub(crate) value: Value,
    pub(crate) writer: Option<usize>,
    /// The first ok operation that polled it.
    pub(crate) read_by_ok: Option<usize>,
    /// The operation of any outcome that polled it and ended first.
    pub(crate) read_first: Option<usize>,
    pub(crate) first_rank: Option<usize>,
    pub(crate) last_rank: Option<usize>,
    /// The offset of the last rank. Until that is known, it is the offset that the writer received.
    pub(crate) offset: Option<Offset>,
}

impl ValueFacts {
    /// Whether it was acknowledged and no ok operation read it.
    pub(crate) fn is_unseen(&self, facts: &Facts<'_>) -> bool {
        let outcome = self.writer.map(|writer| facts.attempts[writer].outcome);
        outcome == Some(Outcome::Ok) && self.read_by_ok.is_none()
    }
}

/// One key's log, as far as it was seen.
#[derive(Debug, Default)]
pub(crate) struct Log {
    /// By offset, then value; each pair once, with the first operation that showed it.
    pub(crate) entries: Vec<Entry>,
    /// Whether two values share one offset, so that the log has no order to judge by.
    pub(crate) is_conflicted: bool,
}

/// A value seen at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Entry {
    pub(crate) offset: Offset,
    pub(crate) value: usize,
    pub(crate) seen_by: usize,
}

impl<'a> Facts<'a> {
    /// Gathers the facts in three passes: the sends, the polls, and the offsets of the sends that
    /// must have committed.
    pub(crate) fn gather(attempts: &'a [Attempt]) -> Result<Self, Doubt> {
        let mut facts = Self {
            attempts,
            values: Vec::new(),
            logs: BTreeMap::new(),
            ids: HashMap::new(),
        };
        for (position, attempt) in attempts.iter().enumerate() {
            facts.note_sends(position, attempt)?;
        }
        for (position, attempt) in attempts.iter().enumerate() {
            facts.note_polls(position, attempt);
        }
        for (position, attempt) in attempts.iter().enumerate() {
            if facts.is_committed(attempt) {
                facts.note_offsets(position, attempt);
            }
        }
        facts.order_logs();
        Ok(facts)
    }

    /// The facts of a value that the history names.
    pub(crate) fn value(&self, key: Key, value: Value) -> Option<&ValueFacts> {
        self.values.get(*self.ids.get(&(key, value))?)
    }

    /// Whether an operation's sends are permanently in the log, because it succeeded or because one
    /// of them was read.
    pub(crate) fn is_committed(&self, attempt: &Attempt) -> bool {
        match attempt.outcome {
            Outcome::Ok => true,
            Outcome::Fail => false,
            Outcome::Info => attempt.micro_ops().iter().any(|micro_op| match micro_op {
                MicroOp::Send { key, value, .. } => self
                    .value(*key, *value)
                    .is_some_and(|facts| facts.read_by_ok.is_some()),
                MicroOp::Poll(_) => false,
            }),
        }
    }

    /// Whether a key's log has an order to judge by.
    pub(crate) fn has_order(&self, key: Key) -> bool {
        self.logs.get(&key).is_some_and(|log| !log.is_conflicted)
    }

    /// The rank of a value. For a duplicate this is the last one, as in the public checker.
    pub(crate) fn rank(&self, key: Key, value: Value) -> Option<usize> {
        self.value(key, value)?.last_rank
    }

    fn id(&mut self, key: Key, value: Value) -> usize {
        let next = self.values.len();
        let id = *self.ids.entry((key, value)).or_insert(next);
        if id == next {
            self.values.push(ValueFacts {
                key,
                value,
                writer: None,
                read_by_ok: None,
                read_first: None,
                first_rank: None,
                last_rank: None,
                offset: None,
            });
        }
        id
    }

    fn note_sends(&mut self, position: usize, attempt: &Attempt) -> Result<(), Doubt> {
        for micro_op in attempt.micro_ops() {
            let MicroOp::Send { key, offset, value } = micro_op else {
                continue;
            };
            let id = self.id(*key, *value);
            let facts = &mut self.values[id];
            facts.offset = *offset;
            if let Some(writer) = facts.writer.replace(position) {
                return Err(Doubt::SentTwice {
                    key: *key,
                    value: *value,
                    operations: [self.attempts[writer].index(), attempt.index()],
                });
            }
        }
        Ok(())
    }

    fn note_polls(&mut self, position: usize, attempt: &Attempt) {
        for (key, records) in attempt.polled() {
            for record in records {
                let id = self.id(key, record.value);
                let attempts = self.attempts;
                let facts = &mut self.values[id];
                if attempt.outcome == Outcome::Ok {
                    facts.read_by_ok.get_or_insert(position);
                }
                let earlier = facts.read_first.unwrap_or(position);
                let ends_first = attempt.index() < attempts[earlier].index();
                facts.read_first = Some(if ends_first { position } else { earlier });
                self.see(key, record.offset, id, position);
            }
        }
    }

    fn note_offsets(&mut self, position: usize, attempt: &Attempt) {
        for micro_op in attempt.micro_ops() {
            if let MicroOp::Send {
                key,
                offset: Some(offset),
                value,
            } = micro_op
            {
                let id = self.id(*key, *value);
                self.see(*key, *offset, id, position);
            }
        }
    }

    fn see(&mut self, key: Key, offset: Offset, value: usize, seen_by: usize) {
        let entries = &mut self.logs.entry(key).or_default().entries;
        entries.push(Entry {
            offset,
            value,
            seen_by,
        });
    }

    /// Sorts the sightings and numbers the offsets that hold a value.
    fn order_logs(&mut self) {
        for log in self.logs.values_mut() {
            log.entries.sort_unstable();
            log.entries
                .dedup_by_key(|entry| (entry.offset, entry.value));
            let mut rank = 0;
            let mut last_offset = None;
            for entry in &log.entries {
                match last_offset {
                    Some(last) if last == entry.offset => log.is_conflicted = true,
                    Some(_) => rank += 1,
                    None => {}
                }
                last_offset = Some(entry.offset);
                let facts = &mut self.values[entry.value];
                facts.first_rank.get_or_insert(rank);
                facts.last_rank = Some(rank);
                facts.offset = Some(entry.offset);
            }
        }
    }
}
