//! The committed metadata, rebuilt from the logs of all nodes and checked entry by entry.
//!
//! Pure. Q1: all nodes commit the same entry at an index. Q2: a term has one leader. Each entry
//! must be a valid [decision](crate::decisions).

use std::collections::{BTreeMap, BTreeSet};

use ottla::metadata::record::{Entry, Record};
use ottla::metadata::{BrokerEpoch, BrokerId, MetadataImage, PartitionImage};
use ottla_raft::inspect::Payload;

use super::quorum_log::Fact;
use crate::decisions;
use crate::fault::shared::TOPIC;

/// A partition of the log workload, and a broker.
pub(super) type Replica = (i32, BrokerId);

/// The metadata image, and the facts needed to check further entries.
#[derive(Debug, Default)]
pub(super) struct Metadata {
    pub(super) image: MetadataImage,
    /// The index of the next entry to apply.
    pub(super) next: u64,
    /// The term of each committed entry, by index.
    terms: BTreeMap<u64, u64>,
    /// Committed entries that are not applied yet.
    waiting: BTreeMap<u64, Payload>,
    /// The quorum's leader by term.
    leaders: BTreeMap<u64, u64>,
    /// The replicas in an ISR or ELR, each with the index since which it has been there without a
    /// break. A member of the ELR does not count while its directory is missing, because it cannot be
    /// elected and its broker cannot show its log.
    pub(super) eligible_since: BTreeMap<Replica, u64>,
}

impl Metadata {
    /// Records a fact from a node's log. Fails if it contradicts an earlier fact.
    pub(super) fn learn(&mut self, fact: Fact) -> Result<(), String> {
        match fact {
            Fact::Leader { term, node } => match self.leaders.insert(term, node) {
                Some(other) if other != node => {
                    return Err(format!(
                        "nodes {other} and {node} lead the quorum in term {term}"
                    ));
                }
                _ => {}
            },
            Fact::Entry {
                index,
                term,
                payload,
            } => match self.terms.insert(index, term) {
                None => drop(self.waiting.insert(index, payload)),
                Some(other) if other == term => {}
                Some(other) => {
                    return Err(format!(
                        "entries of the terms {other} and {term} are committed at index {index}"
                    ));
                }
            },
        }
        Ok(())
    }

    /// Whether a committed entry can't be applied because an earlier one is in no log.
    pub(super) fn has_gap(&self) -> bool {
        !self.waiting.is_empty() && !self.waiting.contains_key(&self.next)
    }

    /// Applies the next entry, if it is committed. `crashed`: the broker epochs of processes that
    /// were killed.
    pub(super) fn apply_next(
        &mut self,
        crashed: &BTreeSet<BrokerEpoch>,
    ) -> Option<Result<(), String>> {
        let index = self.next;
        let payload = self.waiting.remove(&index)?;
        self.next += 1;
        let Payload::Command(bytes) = payload else {
            return Some(Ok(()));
        };
        let entry = Entry::decode(&bytes).map_err(|error| error.to_string());
        let applied = entry.and_then(|entry| self.apply(index, &entry, crashed));
        Some(applied.map_err(|what| format!("{what} (metadata entry {index})")))
    }

    fn apply(
        &mut self,
        index: u64,
        entry: &Entry,
        crashed: &BTreeSet<BrokerEpoch>,
    ) -> Result<(), String> {
        let outcome = self.image.apply(entry);
        let before = std::mem::replace(&mut self.image, outcome.image);
        if outcome.rejection.is_some() {
            return Ok(());
        }
        let registers = |id: BrokerId| {
            let is_its = |record: &Record| matches!(record, Record::BrokerRegistration(one) if one.broker == id.get());
            entry.records.iter().any(is_its)
        };
        let eligible = self.partitions().flat_map(|(number, partition)| {
            let elr = partition.elr.iter();
            let elr = elr.filter(|id| self.has_directory(partition, **id));
            let members = partition.isr.iter().chain(elr);
            members.map(move |id| (number, *id))
        });
        let with_index = |replica: Replica| {
            let since = self
                .eligible_since
                .get(&replica)
                .filter(|_| !registers(replica.1));
            (replica, since.copied().unwrap_or(index))
        };
        self.eligible_since = eligible.map(with_index).collect();
        decisions::check(&before, entry, |epoch| crashed.contains(&epoch))
    }

    fn has_directory(&self, partition: &PartitionImage, id: BrokerId) -> bool {
        let broker = self.image.brokers().find(id);
        let found = broker.zip(partition.directory_of(id));
        found.is_some_and(|(broker, directory)| broker.is_online(directory))
    }

    /// The partitions of the log workload.
    pub(super) fn partitions(&self) -> impl Iterator<Item = (i32, &PartitionImage)> {
        let topic = self.image.topics().by_name(TOPIC);
        let partitions = topic.into_iter().flat_map(|topic| topic.partitions());
        partitions.map(|(index, partition)| (index.get(), &**partition))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(index: u64, term: u64) -> Fact {
        Fact::Entry {
            index,
            term,
            payload: Payload::Blank,
        }
    }

    #[test]
    fn nodes_agree_on_entries_and_leaders() {
        let mut metadata = Metadata::default();
        let leader = |term, node| Fact::Leader { term, node };
        for fact in [
            entry(0, 1),
            entry(0, 1),
            leader(1, 1),
            leader(1, 1),
            leader(2, 3),
        ] {
            assert_eq!(metadata.learn(fact), Ok(()));
        }
        assert!(metadata.learn(entry(0, 2)).is_err());
        assert!(metadata.learn(leader(2, 1)).is_err());
    }

    #[test]
    fn entries_are_applied_in_order() {
        let mut metadata = Metadata::default();
        let crashed = BTreeSet::new();
        metadata.learn(entry(1, 1)).unwrap();
        assert_eq!(metadata.apply_next(&crashed), None);
        assert!(metadata.has_gap());
        metadata.learn(entry(0, 1)).unwrap();
        while metadata.apply_next(&crashed).is_some() {}
        assert_eq!((metadata.next, metadata.has_gap()), (2, false));
    }
}
