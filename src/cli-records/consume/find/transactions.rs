//! Finds out how the transaction of a matching record has ended.
//!
//! A broker names the aborted transactions only below a partition's last stable offset. Beyond it, the
//! search reads ahead to the marker of the record's producer.

use std::collections::BTreeMap;

use anyhow::Result;

use super::{Fetched, Search};
use crate::consume::records::{next_marker, next_position, transactional_producer};

/// The end of a transaction that is more fetches away stays unknown.
const FETCHES_MAX: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Committed,
    Aborted,
    Open,
    Unknown,
}

impl Outcome {
    /// The value of a record's field `transaction`.
    pub(super) const fn mark(self) -> Option<&'static str> {
        match self {
            Self::Committed | Self::Aborted => None,
            Self::Open => Some("open"),
            Self::Unknown => Some("unknown"),
        }
    }
}

/// A record of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Written {
    partition: i32,
    producer: i64,
    offset: i64,
}

/// The part of a partition that lies beyond its last stable offset.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unstable {
    pub(super) start: i64,
    pub(super) end: i64,
}

#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// It is empty if the user has chosen an isolation level.
    pub(super) unstable: BTreeMap<i32, Unstable>,
    /// Each outcome holds for its producer's records from that one up to this offset.
    known: BTreeMap<Written, (i64, Outcome)>,
}

impl Transactions {
    pub(super) fn new(unstable: BTreeMap<i32, Unstable>) -> Self {
        Self {
            unstable,
            known: BTreeMap::new(),
        }
    }

    /// The outcome for the record at `offset` of `records`, or the record for [`Search::read_ahead`].
    pub(super) fn outcome(
        &self,
        partition: i32,
        records: &[u8],
        offset: i64,
    ) -> Result<Outcome, Written> {
        let unstable = self
            .unstable
            .get(&partition)
            .filter(|it| offset >= it.start);
        let Some(producer) = unstable.and_then(|_| transactional_producer(records, offset)) else {
            return Ok(Outcome::Committed);
        };
        let written = Written {
            partition,
            producer,
            offset,
        };
        match self.known.range(..=written).next_back() {
            Some((first, &(end, outcome)))
                if (first.partition, first.producer) == (partition, producer) && offset < end =>
            {
                Ok(outcome)
            }
            _ => Err(written),
        }
    }
}

impl Search<'_> {
    pub(super) async fn read_ahead(&mut self, written: Written) -> Result<()> {
        let Written {
            partition,
            producer,
            offset,
        } = written;
        let end = self
            .transactions
            .unstable
            .get(&partition)
            .map_or(0, |it| it.end);
        let mut position = offset;
        let mut found = None;
        for _ in 0..FETCHES_MAX {
            let Fetched::Records(records, _) = self.fetch(partition, position).await? else {
                break;
            };
            position = next_position(&records, position);
            found = match next_marker(&records, producer, offset) {
                Some((marker, true)) => Some((marker, Outcome::Aborted)),
                Some((marker, false)) => Some((marker, Outcome::Committed)),
                None => (position >= end).then_some((position, Outcome::Open)),
            };
            if found.is_some() {
                break;
            }
        }
        let (until, outcome) = found.unwrap_or((position, Outcome::Unknown));
        self.transactions
            .known
            .insert(written, (until.max(offset + 1), outcome));
        Ok(())
    }
}
