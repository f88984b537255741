//! Brings one topic back from a backup into the running cluster (decision 0047).
//!
//! The metadata hold the whole state of a restore, and each leader continues at the end of its log. A restart or a failover therefore
//! needs no step of its own.

mod choice;
mod partition;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use ottla_platform::collect::CollectTree as _;
use ottla_remote::{Result, catalog};
use tokio::time::sleep;

pub(super) use self::choice::begin;
use super::partition::Partition;
use super::problems::Subject;
use super::steps::{Step, parsed};
use super::{Agent, local};
use crate::clock;
use crate::metadata::TopicId;
use crate::metadata::remote::RemoteChange;
use crate::replica::ReplicaKey;
use crate::task;

const LOOK_EVERY: Duration = Duration::from_millis(200);
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// Each of them holds one chunk in memory.
const PARTITIONS_AT_ONCE: usize = 8;

/// The leader epoch in which a partition was found complete, and its committed end.
type End = (i32, i64);

/// The partitions that this broker has completed, for each topic that is being restored.
#[derive(Default)]
pub(super) struct Restores(RefCell<BTreeMap<[u8; 16], BTreeMap<i32, End>>>);

impl Restores {
    pub(super) fn finished(&self, topic: [u8; 16]) -> Vec<(i32, End)> {
        self.0
            .borrow()
            .get(&topic)
            .cloned()
            .into_iter()
            .flatten()
            .collect()
    }
}

pub(super) async fn run(agent: Rc<Agent>) {
    let mut applied = agent.broker.applied.subscribe();
    loop {
        for (topic, _) in agent.image().restoring_topics() {
            agent
                .restores
                .0
                .borrow_mut()
                .entry(topic.id().to_bytes())
                .or_insert_with(|| {
                    task::spawn_local(work_on(agent.clone(), topic.id()));
                    BTreeMap::new()
                });
        }
        sleep(LOOK_EVERY).await;
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Runs until the topic is writable or deleted.
async fn work_on(agent: Rc<Agent>, id: TopicId) {
    let source = || {
        agent
            .image()
            .restoring_topics()
            .find(|(it, _)| it.id() == id)
            .map(|(_, it)| (it.complete_at, it.source_id))
    };
    let subject = Subject::Restore(ReplicaKey {
        topic: id,
        partition: crate::metadata::PartitionIndex::default(),
    });
    while let Some(source) = source() {
        let worked = async {
            copy(&agent, id, source).await?;
            finish(&agent, id).await
        }
        .await;
        agent.problems.note(
            subject,
            || format!("the topic {} cannot be restored: ", agent.topic_name(id)),
            &worked,
        );
        sleep(if agent.problems.of(subject).is_some() {
            RETRY_AFTER
        } else {
            LOOK_EVERY
        })
        .await;
    }
    agent.problems.clear(subject);
    agent.restores.0.borrow_mut().remove(&id.to_bytes());
}

/// Completes the partitions that this broker leads.
async fn copy(
    agent: &Rc<Agent>,
    id: TopicId,
    (backup_id, source_id): (i64, [u8; 16]),
) -> Result<()> {
    let (mut led, finished) = (
        agent.led(&|it| it.id() == id),
        BTreeMap::from_iter(agent.restores.finished(id.to_bytes())),
    );
    led.retain(|it| {
        finished
            .get(&it.key().partition.get())
            .is_none_or(|(epoch, _)| *epoch != it.epoch.get())
    });
    if led.is_empty() {
        return Ok(());
    }
    let (connection, gone) = (agent.connection()?, || {
        local(format!(
            "backup {backup_id} is gone: delete the topic, and restore it from another backup"
        ))
    });
    let entries = catalog::entries(&connection.bucket, &agent.image()).await?;
    let (backup, _) = entries
        .iter()
        .find(|it| it.id == backup_id)
        .ok_or_else(gone)?
        .read(&connection.bucket)
        .await?;
    let logs: BTreeMap<_, _> = backup
        .logs
        .into_iter()
        .filter(|it| it.topic == source_id)
        .map(|it| (it.partition, it))
        .collect_tree();
    let copies = stream::iter(led).map(async |partition: Partition| {
        let index = partition.key().partition.get();
        let end = partition::restore(
            agent,
            &partition,
            logs.get(&index).ok_or_else(gone)?,
            backup_id,
        )
        .await?;
        agent
            .restores
            .0
            .borrow_mut()
            .entry(id.to_bytes())
            .or_default()
            .insert(index, (partition.epoch.get(), end));
        Ok(())
    });
    copies
        .buffer_unordered(PARTITIONS_AT_ONCE)
        .fold(Ok(()), async |all: Result<()>, one| all.and(one))
        .await
}

/// The broker in charge makes the topic writable once all leaders have finished.
async fn finish(agent: &Agent, id: TopicId) -> Result<()> {
    let image = agent.image();
    let Some(topic) = image.topics().by_id(id).filter(|_| agent.is_in_charge()) else {
        return Ok(());
    };
    let answers = agent
        .ask(&agent.live_brokers(), &Step::Restored(id.to_bytes()))
        .await;
    let finished = answers
        .iter()
        .flatten()
        .flat_map(|it| parsed::<Vec<(i32, End)>>(it).unwrap_or_default());
    let finished: BTreeMap<_, _> = finished
        .map(|(index, end)| ((index, end.0), end))
        .collect_tree();
    if let Some(ends) = topic
        .partitions()
        .map(|(index, it)| finished.get(&(index.get(), it.leader_epoch.get())).copied())
        .collect()
    {
        agent
            .record(RemoteChange::FinishRestore {
                topic: id.to_bytes(),
                ends,
                now_ms: clock::wall().as_millis(),
            })
            .await?;
        tracing::info!(topic = &**topic.name(), "restored a topic from a backup");
    }
    Ok(())
}
