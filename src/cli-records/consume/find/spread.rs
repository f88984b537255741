//! Notices that a key is in several partitions. Its newest record in one of them then says nothing
//! about its values in the others.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Result;
use ottla_client::partition_of_key;
use ottla_telemetry::listing::listed;
use tokio::time::Instant;

use super::results::Results;
use super::{Search, scans};
use crate::produce::crc32_partition;
use crate::produce::sampling::{Compaction, compaction};

/// How long a search that has its result goes on looking in other partitions.
const PROBE_WITHIN: Duration = Duration::from_secs(1);

/// The partitions in which the sought key was seen.
#[derive(Debug, Default)]
pub(super) struct Spread {
    /// The first key that has matched. A search may accept several spellings.
    key: Option<Vec<u8>>,
    partitions: BTreeSet<i32>,
}

impl Spread {
    pub(super) fn saw(&mut self, key: &[u8], partition: i32) {
        if self.key.get_or_insert_with(|| key.to_vec()) == key {
            self.partitions.insert(partition);
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        (self.partitions.len() > 1).then(|| {
            format!(
                "the key is in the partitions {}, so a value or a tombstone in one of them does not replace those in the others",
                listed(&self.partitions)
            )
        })
    }
}

impl Search<'_> {
    /// A search stops at its newest matches. In a compacted topic, this also looks for an older one in
    /// the partitions that clients choose for the key. It replaces the search's results.
    pub(super) async fn probe_other_partitions(&mut self, searched: &[i32]) -> Result<()> {
        let topic = &self.options.topic;
        let Some(key) = self
            .spread
            .key
            .as_ref()
            .filter(|_| self.spread.partitions.len() == 1)
        else {
            return Ok(());
        };
        let count = self.metadata.existing(topic)?.partition_count();
        let homes =
            [partition_of_key(key, count), crc32_partition(key, count)].map(u32::cast_signed);
        let mut others = searched.to_vec();
        others.retain(|it| homes.contains(it) && !self.spread.partitions.contains(it));
        if others.is_empty() || compaction(&mut self.client, topic).await == Compaction::Irrelevant
        {
            return Ok(());
        }
        let scans = scans(&mut self.client, self.options, &others).await?;
        self.results = Results::new(scans, 1, self.options.offset.is_some());
        self.deadline = self.deadline.min(Instant::now() + PROBE_WITHIN);
        self.run().await.map(drop)
    }
}
