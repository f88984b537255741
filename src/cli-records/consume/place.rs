//! Finds the positions from which this member resumes the partitions that the group assigns to it.
//!
//! - A committed offset outside the log is treated as absent.
//! - Each partition gets its own result, so one without a leader does not delay the others.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_client::{
    At, Client, ClientError, GroupPartition, Isolation, Link, Speaker, fetch_request, read_fetched,
};
use ottla_platform::collect::CollectTree as _;
use ottla_wire::error_code::ErrorCode;

/// Where a partition is read from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// The group's committed offset if that is inside the log, and otherwise the position from the
    /// command line.
    pub(super) position: i64,
    pub(super) committed: Option<i64>,
    pub(super) until: Option<i64>,
}

/// For each partition, its position or the error from the coordinator or the partition's leader.
pub(super) type Places = BTreeMap<GroupPartition, Result<Place, ErrorCode>>;

/// The bounds of a log.
#[derive(Clone, Copy, Debug)]
struct Log {
    start: i64,
    end: i64,
    /// The end offset that is visible at this isolation level.
    stable_end: i64,
}

/// The connections and settings needed to look up positions.
pub(super) struct PlaceLookup {
    pub(super) client: Client,
    pub(super) link: Arc<Link>,
    pub(super) speaker: Speaker,
    /// Where to start without a committed offset.
    pub(super) reset: At,
    /// The topics to which `reset` applies. Others appeared while the command ran, and are read
    /// from their start.
    pub(super) first_topics: Vec<String>,
    pub(super) isolation: Isolation,
    pub(super) is_bounded: bool,
}

type Key = (String, i32);
type Offsets = BTreeMap<Key, Result<i64, ErrorCode>>;

impl PlaceLookup {
    pub(super) async fn places(
        mut self,
        partitions: &[GroupPartition],
    ) -> Result<Places, ClientError> {
        let request = fetch_request(&self.speaker, Some(partitions));
        let answer = self.link.call(&request).await?;
        let committed = read_fetched(&answer, partitions)?;
        // Request the log's bounds after the committed offsets. Otherwise a log that grew in
        // between could appear to end before its committed offset.
        let keys: Vec<Key> = partitions.iter().map(key).collect();
        let starts = self.query_offsets(&keys, At::Earliest, Isolation::ReadUncommitted);
        let starts = starts.await?;
        let ends = self.query_offsets(&keys, At::Latest, Isolation::ReadUncommitted);
        let ends = ends.await?;
        let stable_ends = match self.isolation {
            Isolation::ReadUncommitted => ends.clone(),
            Isolation::ReadCommitted => {
                self.query_offsets(&keys, At::Latest, self.isolation)
                    .await?
            }
        };
        let place = |key: &Key| {
            let of = |offsets: &Offsets| offsets.get(key).copied().unwrap_or(NO_OFFSET);
            let log = Log {
                start: of(&starts)?,
                end: of(&ends)?,
                stable_end: of(&stable_ends)?,
            };
            let committed = match committed.get(key) {
                Some(Ok(committed)) => committed.as_ref().map(|committed| committed.offset),
                Some(Err(code)) => return Err(*code),
                None => None,
            };
            let reset = if self.first_topics.contains(&key.0) {
                self.reset
            } else {
                At::Earliest
            };
            Ok(Place {
                position: position(committed, log, reset),
                committed,
                until: self.is_bounded.then_some(log.stable_end),
            })
        };
        let places = partitions.iter();
        let places = places.map(|partition| (partition.clone(), place(&key(partition))));
        Ok(places.collect_tree())
    }

    /// Does not retry, so that a leader that is not responding does not delay the other partitions.
    async fn query_offsets(
        &mut self,
        keys: &[Key],
        at: At,
        isolation: Isolation,
    ) -> Result<Offsets, ClientError> {
        let asked = self.client.offsets_now(keys, at, isolation).await;
        if let Some(error) = asked.failure.filter(|error| !error.is_transient()) {
            return Err(error);
        }
        let offset_of = |key: &Key| match asked.answers.get(key) {
            Some(Ok(found)) => found.offset.map_or(NO_OFFSET, Ok),
            Some(Err(code)) => Err(*code),
            None => Err(ErrorCode::LeaderNotAvailable),
        };
        let offsets = keys.iter().map(|key| (key.clone(), offset_of(key)));
        Ok(offsets.collect_tree())
    }
}

/// The error for a response without an offset. Every log has a start and an end, so this is
/// unexpected.
const NO_OFFSET: Result<i64, ErrorCode> = Err(ErrorCode::UnknownServerError);

fn key(partition: &GroupPartition) -> Key {
    let (topic, index) = partition;
    (topic.name.clone(), *index)
}

fn position(committed: Option<i64>, log: Log, reset: At) -> i64 {
    match committed {
        Some(offset) if (log.start..=log.end).contains(&offset) => offset,
        _ if reset == At::Earliest => log.start,
        _ => log.stable_end,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Retention may delete the record at the committed offset, and a truncated or new log may end
    /// before that offset.
    #[test]
    fn only_what_is_in_the_log_counts_as_committed() {
        let log = Log {
            start: 10,
            end: 20,
            stable_end: 18,
        };
        for (committed, earliest, latest) in [
            (None, 10, 18),
            (Some(9), 10, 18),
            (Some(10), 10, 10),
            // Committed by a reader with the other isolation level.
            (Some(19), 19, 19),
            (Some(20), 20, 20),
            (Some(21), 10, 18),
        ] {
            assert_eq!(position(committed, log, At::Earliest), earliest);
            assert_eq!(position(committed, log, At::Latest), latest);
        }
    }
}
