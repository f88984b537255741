//! The ledger's rule for transactions. A commit without an answer and a return in time make a
//! transaction's records uncertain, but consumers must still get either all of them or none.

use std::collections::BTreeSet;

use super::{Entry, Finding, Ledger, Log, RecordId, Rule, Tick, Truth};

#[derive(Debug)]
pub(super) struct Transaction {
    producer_id: i64,
    /// The time of the request to commit.
    at: Tick,
    /// The records that no deletion, trim or named loss has taken out of the transaction.
    records: Vec<RecordId>,
}

impl Ledger {
    /// Records the request to commit these records, before it is sent.
    pub(in crate::fault::lifetime) fn send_commit(
        &mut self,
        producer_id: i64,
        records: &[RecordId],
    ) {
        for id in records {
            self.set(self.entries[*id].fact(), Truth::Maybe);
        }
        self.transactions.push(Transaction {
            producer_id,
            at: self.now,
            records: records.to_vec(),
        });
    }

    pub(in crate::fault::lifetime) fn acknowledge_commit(&mut self, records: &[RecordId]) {
        for id in records {
            self.set(self.entries[*id].fact(), Truth::Yes);
        }
    }

    /// Accepts a split of those transactions of the selected producers that were committed after
    /// `since`.
    pub(in crate::fault::lifetime) fn allow_splits(
        &mut self,
        since: Tick,
        selects: impl Fn(i64) -> bool,
    ) {
        self.transactions
            .retain(|one| one.at <= since || !selects(one.producer_id));
    }

    /// Exempts the selected records from the all-or-nothing rule of their transactions.
    pub(super) fn detach(&mut self, selects: impl Fn(&Entry) -> bool) {
        for transaction in &mut self.transactions {
            transaction
                .records
                .retain(|id| !selects(&self.entries[*id]));
        }
    }

    /// `logs` are all partitions of one site.
    pub(in crate::fault::lifetime) fn judge_transactions(
        &self,
        logs: &[Log],
    ) -> Result<(), Finding> {
        let seen: BTreeSet<_> = logs
            .iter()
            .flat_map(|log| &log.records)
            .map(|(_, record)| record.id)
            .collect();
        for transaction in &self.transactions {
            let mut entries = transaction.records.iter().map(|id| &self.entries[*id]);
            let Some(present) = entries
                .clone()
                .find(|entry| seen.contains(&entry.record.id))
            else {
                continue;
            };
            let missing = entries
                .find(|entry| !seen.contains(&entry.record.id) && !self.may_shrink(entry.topic));
            if let Some(missing) = missing {
                return Err(Rule::TransactionSplit.broken(format!(
                    "consumers get only a part of a transaction of producer {}: they get {present:?}, but not {missing:?}",
                    transaction.producer_id
                )));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::lifetime::ledger::Fact;
    use crate::fault::lifetime::topics::Topic;

    const TOPICS: [Topic; 2] = ["orders", "archive"];
    const PRODUCER: i64 = 7;

    /// One transaction has written record 0 to the first topic and record 1 to the second, and has
    /// had no answer to its commit.
    fn unanswered() -> Ledger {
        let mut ledger = Ledger::default();
        for topic in TOPICS {
            let id = ledger.send(topic, 0, 1, false, true).id;
            ledger.acknowledge(id, 0);
        }
        ledger.send_commit(PRODUCER, &[0, 1]);
        ledger
    }

    /// Judges a site on which consumers get these records.
    fn verdict(ledger: &Ledger, ids: &[RecordId]) -> Option<Rule> {
        let log = |id: &RecordId| Log {
            topic: TOPICS[*id],
            partition: 0,
            offsets: 0..1,
            records: vec![(0, ledger.entries[*id].record)],
        };
        let logs: Vec<_> = ids.iter().map(log).collect();
        ledger
            .judge_transactions(&logs)
            .err()
            .map(|finding| finding.rule)
    }

    #[test]
    fn consumers_get_all_records_of_a_transaction_or_none() {
        let mut restored = unanswered();
        restored.acknowledge_commit(&[0, 1]);
        restored.rewind(&(0..=restored.now()), |_| true);
        for ledger in [unanswered(), restored] {
            assert_eq!(verdict(&ledger, &[]), None);
            assert_eq!(verdict(&ledger, &[0, 1]), None);
            assert_eq!(verdict(&ledger, &[0]), Some(Rule::TransactionSplit));
            assert_eq!(verdict(&ledger, &[1]), Some(Rule::TransactionSplit));
        }
    }

    #[test]
    fn a_promotion_may_split_only_the_recent_transactions_of_a_producer_that_it_names() {
        let mut ledger = unanswered();
        ledger.allow_splits(0, |producer| producer != PRODUCER);
        ledger.allow_splits(ledger.now(), |producer| producer == PRODUCER);
        assert_eq!(verdict(&ledger, &[0]), Some(Rule::TransactionSplit));
        ledger.allow_splits(0, |producer| producer == PRODUCER);
        assert_eq!(verdict(&ledger, &[0]), None);
    }

    #[test]
    fn a_deletion_a_trim_and_compaction_explain_only_the_records_that_they_remove() {
        let removals: [fn(&mut Ledger, Topic); 3] = [
            |ledger, topic| ledger.delete(topic),
            |ledger, topic| ledger.remove(topic, 0, &(0..1), Truth::No),
            |ledger, topic| ledger.set(Fact::Compacted(topic), Truth::Yes),
        ];
        for remove in removals {
            let mut ledger = unanswered();
            remove(&mut ledger, "jobs");
            assert_eq!(verdict(&ledger, &[0]), Some(Rule::TransactionSplit));
            remove(&mut ledger, TOPICS[1]);
            assert_eq!(verdict(&ledger, &[0]), None);
        }
    }
}
