//! The compacted topics of a run.
//!
//! The topics take turns. Each gets records from an idempotent producer and from other producers,
//! so its cleaner always has work. After its turn a topic gets no more writes, so no later record
//! can hide a lost one.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Context as _, Result};
use ottla::clock;
use ottla::wire::error_code::ErrorCode;
use tokio::time::sleep;

use super::outcome::OperationError;
use super::replicas::{self, segments};
use super::shared::Shared;
use super::topic::{Place, TopicShape};
use crate::rng::Rng;
use crate::table::{self, Table};

/// The number of compacted topics.
const COUNT: u32 = 8;
/// The settings for a compacted topic whose segments roll quickly.
const CONFIGS: [(&str, &str); 4] = [
    ("cleanup.policy", "compact"),
    ("min.cleanable.dirty.ratio", "0"),
    ("segment.ms", "700"),
    ("file.delete.delay.ms", "100"),
];
/// The pause between two batches.
const PAUSE_MS: u64 = 40;
/// The number of keys in a topic: few enough that the cleaner has work, but enough that a lost
/// record is not always superseded later.
const KEYS: u64 = 128;

/// The writers of the topics.
#[derive(Debug)]
pub(super) struct Keyed {
    shared: Rc<Shared>,
    rng: Rng,
    replication: i16,
    configs: Vec<(&'static str, &'static str)>,
    topics: Vec<Topic>,
}

/// A topic and the state of its idempotent producer.
#[derive(Debug)]
struct Topic {
    name: String,
    table: Table,
}

impl Keyed {
    pub(super) fn new(
        shared: Rc<Shared>,
        rng: Rng,
        replication: i16,
        configs: &[(&'static str, &'static str)],
    ) -> Self {
        Self {
            shared,
            rng,
            replication,
            configs: configs.iter().chain(&CONFIGS).copied().collect(),
            topics: Vec::new(),
        }
    }

    /// Works until the run is over.
    pub(super) async fn run(&mut self) {
        let began = clock::uptime();
        let turn = self.shared.until.get().saturating_sub(began) / COUNT;
        for number in 1..=COUNT {
            let end = began + turn * number;
            // The idempotent producer stops before the others, so that its last records are
            // superseded and compacted away.
            let producer_end = end.saturating_sub(turn / 4);
            let name = format!("keyed-{number}");
            let shared = Rc::clone(&self.shared);
            let is_over = |end| clock::uptime() >= end || shared.is_over();
            let mut topic = None;
            while topic.is_none() && !is_over(end) {
                topic = self.create(&name).await.ok();
                pause(&mut self.rng).await;
            }
            let Some(mut topic) = topic else {
                continue;
            };
            let mut rng = self.rng.fork();
            let produce = async {
                while !is_over(producer_end) {
                    // After a failure, the next call sends the same batch again.
                    let _ = topic.put(&self.shared, &mut rng).await;
                    pause(&mut rng).await;
                }
            };
            let mut rng = self.rng.fork();
            let supersede = async {
                while !is_over(end) {
                    // No check depends on whether this record is written.
                    let _ = write_beside(&self.shared, &name, &mut rng).await;
                    pause(&mut rng).await;
                }
            };
            tokio::join!(produce, supersede);
            self.topics.push(topic);
        }
    }

    async fn create(&self, name: &str) -> Result<Topic, OperationError> {
        let node = self.shared.any_node();
        let topic = TopicShape {
            name,
            partitions: 1,
            replication: self.replication,
        };
        match self.shared.create_on(node, topic, &self.configs).await {
            // An earlier attempt may have created the topic.
            Ok(_) | Err(OperationError::Refused(ErrorCode::TopicAlreadyExists)) => {}
            Err(error) => return Err(error),
        }
        let (id, epoch) = self.shared.new_producer(node).await?;
        let mut table = Table::new(id, epoch, KEYS);
        if !self.shared.keeps_producers {
            table.allow_expiry();
        }
        Ok(Topic {
            name: name.to_owned(),
            table,
        })
    }

    /// Checks that the last topic's producer can continue once all faults are healed.
    pub(super) async fn finish(&mut self, until: Duration) {
        let Some(topic) = self.topics.last_mut() else {
            return;
        };
        while let Err(error) = topic.put(&self.shared, &mut self.rng).await {
            if clock::uptime() > until {
                self.shared.problem(format!(
                    "topic {} does not take its producer's next batch after the faults: {error}",
                    topic.name
                ));
                return;
            }
            sleep(Duration::from_millis(PAUSE_MS)).await;
        }
    }

    /// Checks that each stopped node has the latest record of each key.
    pub(super) fn check(&self, data: &BTreeMap<i32, [PathBuf; 2]>) -> Result<()> {
        for Topic { name, table } in &self.topics {
            let partition = format!("{name}-0");
            let logs = data.iter();
            let logs =
                logs.filter_map(|(node, dirs)| Some((node, replicas::find(dirs, &partition)?)));
            let logs: Vec<_> = logs.collect();
            let there = logs.len();
            if table.has_acknowledged() && there < usize::try_from(self.replication)? {
                self.shared
                    .problem(format!("topic {name}: only {there} nodes have a log"));
            }
            for (node, dir) in logs {
                let log = bytes(&dir).with_context(|| format!("read {}", dir.display()))?;
                if let Err(what) = table.check(&log) {
                    self.shared
                        .problem(format!("node {node}, topic {name}: {what}"));
                }
            }
        }
        Ok(())
    }
}

impl Topic {
    /// Makes one attempt to send the producer's current batch.
    async fn put(&mut self, shared: &Shared, rng: &mut Rng) -> Result<(), OperationError> {
        let place = find(shared, &self.name).await?;
        let batch = self.table.batch(clock::wall(), rng).to_vec();
        let offset = shared.append_to(&self.name, &place, batch, -1).await?;
        self.table.acknowledged(offset);
        Ok(())
    }
}

/// Sends a record of another producer.
async fn write_beside(shared: &Shared, name: &str, rng: &mut Rng) -> Result<(), OperationError> {
    let place = find(shared, name).await?;
    let value = shared.next_value().0.to_string();
    let batch = table::other_producers_batch(&value, KEYS, clock::wall(), rng);
    shared.append_to(name, &place, batch, 1).await?;
    Ok(())
}

async fn pause(rng: &mut Rng) {
    sleep(Duration::from_millis(rng.below(PAUSE_MS))).await;
}

async fn find(shared: &Shared, name: &str) -> Result<Place, OperationError> {
    shared.find_on(shared.any_node(), name).await
}

fn bytes(dir: &Path) -> Result<Vec<u8>> {
    let mut log = Vec::new();
    for segment in segments(dir)? {
        log.extend(std::fs::read(segment)?);
    }
    Ok(log)
}
