//! The partitions of `--idle-partitions`, most of which never get a record.
//!
//! One client wakes a partition now and then, so that the nodes have to notice new records in a
//! partition that has been idle for a long time.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use ottla::clock;
use tokio::time::sleep;

use super::outcome::OperationError;
use super::replicas;
use super::scenario::met;
use super::shared::Shared;
use super::topic::{Place, TopicShape};
use super::worker::batch;
use crate::history::Key;
use crate::rng::Rng;

/// The partitions of one topic. Older releases refuse very large topics.
const TOPIC_PARTITIONS: u16 = 100;
/// Every second record goes to one of the first partitions, which therefore wake and fall idle many
/// times.
const FAVOURITES: u32 = 10;
/// The longest pause between two records.
const PAUSE_MS: u64 = 2000;
const TRY_EVERY: Duration = Duration::from_millis(50);

/// The idle partitions, which are numbered across their topics, and their client.
#[derive(Debug)]
pub(super) struct Idle {
    shared: Rc<Shared>,
    rng: Rng,
    count: u32,
    replication: usize,
    /// The partitions that were sent a record, each with its acknowledged values by offset.
    woken: BTreeMap<u32, BTreeMap<u64, i64>>,
}

/// The topic of an idle partition, and its index there.
fn locate(number: u32) -> (String, i32) {
    let size = u32::from(TOPIC_PARTITIONS);
    let name = format!("idle-{}", number / size + 1);
    (name, (number % size).cast_signed())
}

/// The topics that hold `count` partitions, each with its size.
fn topics(count: u32) -> impl Iterator<Item = (String, i32)> {
    let firsts = (0..count).step_by(TOPIC_PARTITIONS.into());
    firsts.map(move |first| {
        let size = (count - first).min(TOPIC_PARTITIONS.into());
        (locate(first).0, size.cast_signed())
    })
}

impl Idle {
    /// Creates the topics. Each of them may take as long as `within`.
    pub(super) async fn create(
        shared: Rc<Shared>,
        rng: Rng,
        count: u32,
        replication: i16,
        configs: &[(&str, &str)],
        within: Duration,
    ) -> Result<Self> {
        for (name, size) in topics(count) {
            let topic = TopicShape {
                name: name.as_str(),
                partitions: size,
                replication,
            };
            shared.create_topic(topic, configs, within).await?;
        }
        Ok(Self {
            shared,
            rng,
            count,
            replication: replication.try_into()?,
            woken: BTreeMap::new(),
        })
    }

    /// Works until the run is over.
    pub(super) async fn run(&mut self) {
        while self.count > 0 && !self.shared.is_over() {
            let among = if self.rng.chance(50) {
                self.count.min(FAVOURITES)
            } else {
                self.count
            };
            let number = u32::try_from(self.rng.below(among.into())).unwrap_or_default();
            // A write may fail under faults. `finish` requires one that succeeds.
            if self.write(number).await.is_ok() {
                self.shared.meet(met::IDLE_RECORD);
            }
            sleep(Duration::from_millis(self.rng.below(PAUSE_MS))).await;
        }
    }

    /// Checks that all partitions are in sync after the faults, and that each woken partition
    /// serves its acknowledged records and accepts a new one.
    pub(super) async fn finish(&mut self, until: Duration) {
        if let Err(problem) = self.examine(until).await {
            self.shared.problem(format!("{problem:#}"));
        }
    }

    /// After the nodes have stopped, the replicas of each partition that was woken hold the same
    /// batches.
    pub(super) fn check(&self, data: &BTreeMap<i32, [PathBuf; 2]>) -> Result<()> {
        let written = self.woken.iter().filter(|(_, values)| !values.is_empty());
        for (name, index) in written.map(|(number, _)| locate(*number)) {
            let keys = [Key(index.unsigned_abs().into())];
            for difference in replicas::differences(data, &name, &keys, self.replication)? {
                self.shared.problem(format!("topic {name}, {difference}"));
            }
        }
        Ok(())
    }

    async fn examine(&mut self, until: Duration) -> Result<()> {
        for (name, size) in topics(self.count) {
            let what = format!("topic {name} is not in sync after the faults");
            retry(&what, until, async || self.check_in_sync(&name, size).await).await?;
        }
        for number in self.woken.keys().copied().collect::<Vec<_>>() {
            let (name, index) = locate(number);
            // Reading comes first, because a new record would make up for a high watermark that is
            // stuck.
            let what = format!("{name}-{index} does not serve its records after the faults");
            retry(&what, until, async || self.read(number).await).await?;
            let what = format!("{name}-{index} takes no record after the faults");
            retry(&what, until, async || Ok(self.write(number).await?)).await?;
        }
        Ok(())
    }

    async fn check_in_sync(&self, name: &str, size: i32) -> Result<()> {
        let node = self.shared.any_node();
        let answer = self.shared.describe_on(node, name).await?;
        let response = answer.decode()?;
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        let in_sync = partitions
            .filter(|told| told.leader_id >= 0 && told.isr_nodes.len() >= self.replication)
            .count();
        ensure!(
            i32::try_from(in_sync)? == size,
            "node {node} reports a leader and a full ISR for {in_sync} of {size} partitions"
        );
        for _ in 0..size {
            self.shared.meet(met::IDLE_IN_SYNC);
        }
        Ok(())
    }

    async fn find(&self, number: u32) -> Result<(String, Place), OperationError> {
        let (name, index) = locate(number);
        let node = self.shared.any_node();
        let place = self.shared.find_partition_on(node, &name, index).await?;
        Ok((name, place))
    }

    async fn write(&mut self, number: u32) -> Result<(), OperationError> {
        let (name, place) = self.find(number).await?;
        let value = self.shared.next_value();
        let bytes = batch(&[value], None)?;
        let acknowledged = self.woken.entry(number).or_default();
        let offset = self.shared.append_to(&name, &place, bytes, -1).await?;
        if let Some(earlier) = acknowledged.insert(offset.cast_unsigned(), value.0) {
            self.shared.problem(format!(
                "{name}-{}: the values {earlier} and {} were acknowledged at offset {offset}",
                place.partition, value.0
            ));
        }
        Ok(())
    }

    async fn read(&self, number: u32) -> Result<()> {
        let (name, place) = self.find(number).await?;
        let found = self.shared.read_all(&name, &place).await?;
        for (offset, value) in self.woken.get(&number).into_iter().flatten() {
            ensure!(
                found.get(offset) == Some(value),
                "node {} lacks value {value}, which was acknowledged at offset {offset}",
                place.leader
            );
        }
        Ok(())
    }
}

/// Repeats an attempt until it succeeds or the time is over. It is made at least once.
async fn retry(
    problem: &str,
    until: Duration,
    mut attempt: impl AsyncFnMut() -> Result<()>,
) -> Result<()> {
    while let Err(cause) = attempt().await {
        if clock::uptime() >= until {
            return Err(anyhow!("{problem}: {cause}"));
        }
        sleep(TRY_EVERY).await;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_number_is_one_partition_of_the_topics() {
        for count in [0, 1, 100, 101, 250] {
            let created = topics(count)
                .flat_map(|(name, size)| (0..size).map(move |index| (name.clone(), index)));
            assert!(created.eq((0..count).map(locate)), "{count} partitions");
        }
    }
}
