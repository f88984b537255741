//! The ledger records the answers that clients and the operator received, and judges what they see
//! later. It does no I/O, and uses no code of the product.
//!
//! Everything is a [`Fact`] that is true, false or uncertain, and the ledger keeps each fact's
//! history. A restore, a recovery and a forced promotion all take a cluster back to some moment
//! within a known period, so one rule covers them: a fact that was the same during the whole period
//! has that value again, and every other fact is uncertain until the next audit has seen it.

mod jobs;
mod schemas;
#[cfg(test)]
mod tests;
mod timers;
mod transactions;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::ops::{Range, RangeInclusive};

use super::topics::{ADDED_PARTITIONS, PARTITIONS, SCHEMAS, Topic, has_old_records};
pub(super) use schemas::Listed;
use timers::Timer;
pub(super) use timers::{SeenTimers, TimerId};
use transactions::Transaction;

/// The ledger's time, which advances with each change.
pub(super) type Tick = u64;
/// The number of a record. Offsets cannot identify records, because a restore reuses them.
pub(super) type RecordId = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fact {
    /// The record is committed, and nobody has deleted it.
    Record(Topic, RecordId),
    /// The registry has the schema with this number.
    Schema(usize),
    Exists(Topic),
    /// The topic has this added partition.
    Partition(Topic, i32),
    Compacted(Topic),
    ShortRetention(Topic),
    /// The consumer group is at least at this offset of this partition.
    Committed(Topic, i32, i64),
    /// A worker of the queue has accepted this record.
    Finished(Topic, RecordId),
    /// The schedule topic has accepted this timer.
    Timer(TimerId),
    /// The timer's cancellation was acknowledged before its due time.
    Cancelled(TimerId),
    MayRead {
        user: &'static str,
        topic: Topic,
    },
    /// A mirror copies no passwords without TLS, so this fact belongs to one cluster.
    OpensLogin {
        site: usize,
        user: &'static str,
        password: &'static str,
    },
}

impl Fact {
    /// The topic whose deletion ends this fact.
    pub(super) const fn topic(self) -> Option<Topic> {
        match self {
            Self::Record(topic, _)
            | Self::Exists(topic)
            | Self::Partition(topic, _)
            | Self::Compacted(topic)
            | Self::ShortRetention(topic)
            | Self::Committed(topic, ..)
            | Self::Finished(topic, _) => Some(topic),
            Self::Schema(_) => Some(SCHEMAS),
            Self::Timer(_)
            | Self::Cancelled(_)
            | Self::MayRead { .. }
            | Self::OpensLogin { .. } => None,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Truth {
    Yes,
    No,
    Maybe,
}

impl From<bool> for Truth {
    fn from(is_true: bool) -> Self {
        if is_true { Self::Yes } else { Self::No }
    }
}

/// The ways in which a lifetime can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub(super) enum Rule {
    RecordLost,
    RecordChanged,
    RecordSkipped,
    JobRepeated,
    DeliveredEarly,
    TransactionSplit,
    SchemaLost,
    SchemaChanged,
    SchemaIdReused,
    LossUnnamed,
    BackupLost,
    MetadataLost,
    CameBack,
    AccessWidened,
    WriteAccepted,
    HistoriesMixed,
    NotCured,
    FalselyHealthy,
    NodeFailed,
}

impl Rule {
    pub(super) fn broken(self, text: impl Display) -> Finding {
        Finding {
            rule: self,
            text: format!("{text:#}"),
        }
    }
}

#[derive(Debug, thiserror::Error)]
#[error("{text}")]
pub(super) struct Finding {
    pub(super) rule: Rule,
    text: String,
}

/// A record as a client writes or reads it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Record {
    pub(super) id: RecordId,
    pub(super) key: u64,
    pub(super) is_tombstone: bool,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) topic: Topic,
    pub(super) partition: i32,
    pub(super) record: Record,
    /// Known once the record has been acknowledged or read.
    pub(super) offset: Option<i64>,
    pub(super) is_transactional: bool,
    /// The last audit before the record was sent. A node may have used any setting that the topic
    /// has had since then.
    since: Tick,
}

impl Entry {
    pub(super) const fn fact(&self) -> Fact {
        Fact::Record(self.topic, self.record.id)
    }
}

/// What a `read_committed` consumer has received from a partition.
#[derive(Debug)]
pub(super) struct Log {
    pub(super) topic: Topic,
    pub(super) partition: i32,
    pub(super) offsets: Range<i64>,
    pub(super) records: Vec<(i64, Record)>,
}

#[derive(Debug, Default)]
pub(super) struct Ledger {
    now: Tick,
    /// The changes of each fact. A fact is false before its first one.
    facts: BTreeMap<Fact, Vec<(Tick, Truth)>>,
    entries: Vec<Entry>,
    /// The id of each schema that was sent, once it has been acknowledged or listed.
    schema_ids: Vec<Option<i32>>,
    /// The transactions whose commit was requested, except those that are allowed to be split.
    transactions: Vec<Transaction>,
    timers: Vec<Timer>,
    /// The end of the last step that may repeat the deliveries of timers.
    calm_since: Option<Tick>,
    /// The topics of which a fault may have destroyed every copy.
    pub(super) endangered: BTreeSet<Topic>,
    /// The end of the last audit, when all replicas had everything.
    pub(super) audited_at: Tick,
    /// The last time that each topic went back to an earlier state, after which its offsets may be
    /// reused.
    rewound_at: BTreeMap<Topic, Tick>,
    pub(super) acknowledged: usize,
}

impl Ledger {
    pub(super) const fn now(&self) -> Tick {
        self.now
    }

    pub(super) fn entries(&self) -> &[Entry] {
        &self.entries
    }

    pub(super) fn set(&mut self, fact: Fact, truth: Truth) {
        if self.truth(fact) != truth {
            self.now += 1;
            self.facts.entry(fact).or_default().push((self.now, truth));
        }
    }

    pub(super) fn truth(&self, fact: Fact) -> Truth {
        self.since(fact, self.now)
    }

    pub(super) fn since(&self, fact: Fact, tick: Tick) -> Truth {
        self.during(fact, &(tick..=self.now))
    }

    /// The fact's value if it did not change within the period, and otherwise `Maybe`.
    pub(super) fn during(&self, fact: Fact, period: &RangeInclusive<Tick>) -> Truth {
        let changes = self.facts.get(&fact).into_iter().flatten();
        match changes.rev().find(|(tick, _)| tick <= period.end()) {
            None => Truth::No,
            Some((tick, truth)) if tick <= period.start() => *truth,
            Some(_) => Truth::Maybe,
        }
    }

    /// The partitions that the topic certainly has, if it exists.
    pub(super) fn partitions(&self, topic: Topic) -> Vec<i32> {
        let added = ADDED_PARTITIONS
            .into_iter()
            .filter(|partition| self.truth(Fact::Partition(topic, *partition)) == Truth::Yes);
        PARTITIONS.into_iter().chain(added).collect()
    }

    /// Whether each offset of the topic has meant the same record since that time.
    pub(super) fn is_continuous(&self, topic: Topic, tick: Tick) -> bool {
        self.since(Fact::Exists(topic), tick) == Truth::Yes
            && self.rewound_at.get(topic).is_none_or(|at| *at <= tick)
    }

    /// Registers a record before it is sent. A transactional record must stay invisible until its
    /// producer asks to commit.
    pub(super) fn send(
        &mut self,
        topic: Topic,
        partition: i32,
        key: u64,
        is_tombstone: bool,
        is_transactional: bool,
    ) -> Record {
        let record = Record {
            id: self.entries.len(),
            key,
            is_tombstone,
        };
        self.entries.push(Entry {
            topic,
            partition,
            record,
            offset: None,
            is_transactional,
            since: self.audited_at,
        });
        if !is_transactional {
            self.set(Fact::Record(topic, record.id), Truth::Maybe);
        }
        record
    }

    pub(super) fn acknowledge(&mut self, id: RecordId, offset: i64) {
        self.acknowledged += 1;
        self.entries[id].offset = Some(offset);
        if !self.entries[id].is_transactional {
            self.set(self.entries[id].fact(), Truth::Yes);
        }
    }

    /// Takes the selected facts back to some moment of the period.
    pub(super) fn rewind(&mut self, period: &RangeInclusive<Tick>, selects: impl Fn(Fact) -> bool) {
        self.now += 1;
        let facts: Vec<_> = self
            .facts
            .keys()
            .copied()
            .filter(|fact| selects(*fact))
            .collect();
        for fact in facts {
            self.set(fact, self.during(fact, period));
            self.rewound_at
                .extend(fact.topic().map(|topic| (topic, self.now)));
        }
    }

    /// Expects at a promoted site the logins that its source had during the whole period.
    pub(super) fn expect_logins(&mut self, promoted: usize, period: &RangeInclusive<Tick>) {
        let facts: Vec<_> = self.facts.keys().copied().collect();
        for fact in facts {
            let Fact::OpensLogin { user, password, .. } = fact else {
                continue;
            };
            let at = |site| Fact::OpensLogin {
                site,
                user,
                password,
            };
            let truth = self.during(at(1 - promoted), period);
            if truth != Truth::Maybe {
                self.set(at(promoted), truth);
            }
        }
    }

    pub(super) fn delete(&mut self, topic: Topic) {
        self.rewind(&(0..=0), |fact| fact.topic() == Some(topic));
        // A restore of this topic alone may bring the records back without the rest of their
        // transactions.
        self.detach(|entry| entry.topic == topic);
    }

    /// Records a trim. `left` is `No` if the command succeeded, and `Maybe` if its outcome is
    /// unknown.
    pub(super) fn remove(
        &mut self,
        topic: Topic,
        partition: i32,
        offsets: &Range<i64>,
        left: Truth,
    ) {
        let within = self
            .entries_of(topic, partition)
            .filter(|entry| entry.offset.is_some_and(|offset| offsets.contains(&offset)));
        let facts: Vec<_> = within
            .map(Entry::fact)
            .filter(|fact| self.truth(*fact) != Truth::No)
            .collect();
        for fact in facts {
            self.set(fact, left);
        }
        self.detach(|entry| {
            entry.topic == topic
                && entry.partition == partition
                && entry.offset.is_some_and(|offset| offsets.contains(&offset))
        });
    }

    /// Notes that ottla has reported these offsets as lost. The ledger accepts the loss only after
    /// a fault that permits it.
    pub(super) fn name_lost(&mut self, topic: Topic, partition: i32, offsets: &Range<i64>) {
        if self.endangered.contains(topic) {
            self.remove(topic, partition, offsets, Truth::Maybe);
            self.now += 1;
            self.rewound_at.insert(topic, self.now);
        }
    }

    pub(super) fn judge_fact(&self, fact: Fact, is_seen: bool) -> Result<(), Finding> {
        let rule = match (self.truth(fact), is_seen, fact) {
            (Truth::No, true, Fact::MayRead { .. } | Fact::OpensLogin { .. }) => {
                Rule::AccessWidened
            }
            (Truth::No, true, _) => Rule::CameBack,
            (Truth::Yes, false, _) => Rule::MetadataLost,
            _ => return Ok(()),
        };
        Err(rule.broken(format!("{fact:?} is {is_seen}, but must be {}", !is_seen)))
    }

    pub(super) fn judge_log(&self, log: &Log) -> Result<(), Finding> {
        let place = format!(
            "{}-{} (read from offset {} to {})",
            log.topic, log.partition, log.offsets.start, log.offsets.end
        );
        let mut seen = BTreeSet::new();
        let mut latest = BTreeMap::new();
        for &(offset, record) in &log.records {
            let entry = self.entries.get(record.id);
            let is_right = entry.is_some_and(|entry| {
                (entry.topic, entry.partition, entry.record) == (log.topic, log.partition, record)
                    && entry.offset.is_none_or(|told| told == offset)
            });
            if !is_right || !seen.insert(record.id) {
                return Err(Rule::RecordChanged.broken(format!(
                    "{place} has {record:?} at {offset}, but the client wrote {entry:?} once"
                )));
            }
            if self.truth(Fact::Record(log.topic, record.id)) == Truth::No {
                return Err(Rule::CameBack.broken(format!(
                    "{place} has a deleted or aborted record: {:?}",
                    self.entries[record.id]
                )));
            }
            latest.insert(record.key, offset);
        }
        let lost: Vec<_> = self
            .entries_of(log.topic, log.partition)
            .filter(|entry| {
                !seen.contains(&entry.record.id) && self.truth(entry.fact()) == Truth::Yes
            })
            .filter(|entry| {
                !self.may_have_expired(entry, log)
                    && !self.may_be_compacted(entry, latest.get(&entry.record.key).copied())
            })
            .collect();
        if lost.is_empty() {
            return Ok(());
        }
        let revives = |entry: &&&Entry| {
            entry.record.is_tombstone
                && self.truth(Fact::Compacted(log.topic)) == Truth::Yes
                && latest.contains_key(&entry.record.key)
        };
        let revived = lost.iter().find(revives).map_or_else(String::new, |entry| {
            format!(", and so still has the deleted key {}", entry.record.key)
        });
        let offsets: Vec<_> = lost
            .iter()
            .filter_map(|entry| entry.offset)
            .take(12)
            .collect();
        Err(Rule::RecordLost.broken(format!(
            "{place} has lost {} records, starting with those at {offsets:?}{revived}",
            lost.len()
        )))
    }

    /// Resolves uncertain records after a read. A record that a consumer has received must stay,
    /// even if its producer never got an answer. An uncertain record that was in the log and is now
    /// missing must not return, unless the replicas may disagree about it.
    pub(super) fn confirm(&mut self, log: &Log) {
        for (offset, record) in &log.records {
            self.entries[record.id].offset = Some(*offset);
            self.set(Fact::Record(log.topic, record.id), Truth::Yes);
        }
        if !self.may_shrink(log.topic) {
            let missing = self
                .entries_of(log.topic, log.partition)
                .filter(|entry| entry.offset.is_some())
                .map(Entry::fact);
            for fact in missing
                .filter(|fact| self.truth(*fact) == Truth::Maybe)
                .collect::<Vec<_>>()
            {
                self.set(fact, Truth::No);
            }
        }
    }

    /// Whether the topic may ever have lost records without a command, through a fault, compaction
    /// or retention.
    pub(super) fn may_shrink(&self, topic: Topic) -> bool {
        self.endangered.contains(topic)
            || [Fact::Compacted(topic), Fact::ShortRetention(topic)]
                .iter()
                .any(|fact| self.since(*fact, 0) != Truth::No)
    }

    /// The records of this log that every replica must have. Each replica compacts by itself, so
    /// another leader may have removed the rest.
    pub(super) fn lasting<'l>(
        &self,
        log: &'l Log,
    ) -> impl Iterator<Item = &'l (i64, Record)> + use<'l> {
        let was_compacted = self.since(Fact::Compacted(log.topic), 0) != Truth::No;
        let latest: BTreeMap<_, _> = log
            .records
            .iter()
            .map(|(offset, record)| (record.key, *offset))
            .collect();
        log.records.iter().filter(move |(offset, record)| {
            !was_compacted || (latest[&record.key] == *offset && !record.is_tombstone)
        })
    }

    /// The consumer group may not have fallen behind any offset that it has committed.
    pub(super) fn judge_position(&self, log: &Log, position: i64) -> Result<(), Finding> {
        let at = |offset| Fact::Committed(log.topic, log.partition, offset);
        let mut later = self
            .facts
            .range(at(position + 1)..=at(i64::MAX))
            .filter(|_| !self.endangered.contains(log.topic));
        later.try_for_each(|(fact, _)| self.judge_fact(*fact, false))
    }

    fn may_have_expired(&self, entry: &Entry, log: &Log) -> bool {
        has_old_records(entry.topic)
            && entry.offset < Some(log.offsets.start)
            && self.since(Fact::ShortRetention(entry.topic), entry.since) != Truth::No
    }

    /// `latest` is the last offset at which the log still has the record's key.
    fn may_be_compacted(&self, entry: &Entry, latest: Option<i64>) -> bool {
        let explains = |other: &Entry| {
            let truth = self.truth(other.fact());
            let is_later = other.offset.is_none() || other.offset >= entry.offset;
            // A tombstone may go only after all values of its key, or the key would come back.
            let has_erased = other.record.is_tombstone && truth != Truth::No && latest.is_none();
            let may_be_lost = truth == Truth::Maybe
                && other.offset.is_some()
                && other.record.id > entry.record.id;
            other.record.key == entry.record.key && is_later && (has_erased || may_be_lost)
        };
        self.since(Fact::Compacted(entry.topic), entry.since) != Truth::No
            && (latest > entry.offset
                || self.entries_of(entry.topic, entry.partition).any(explains))
    }

    pub(super) fn entries_of(&self, topic: Topic, partition: i32) -> impl Iterator<Item = &Entry> {
        self.entries
            .iter()
            .filter(move |entry| entry.partition == partition && entry.topic == topic)
    }
}
