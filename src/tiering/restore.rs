//! Restores one topic from a backup into the running cluster (decision 0047).
//!
//! 1. The broker in charge chooses the backup, and creates the topic in a frozen state (`begin`).
//! 2. It restores the groups' positions, and thaws the topic (`bring`).
//! 3. Each leader copies its partitions (`partition`).
//! 4. The broker in charge makes the topic writable (`promotion`).
//!
//! The metadata hold the whole state of a restore, and each leader continues at the end of its log.
//! A restart or a failover therefore needs no step of its own.

mod begin;
mod bring;
mod choice;
mod listing;
mod partition;
mod places;
mod positions;
mod promotion;
mod readers;
mod source;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use futures_util::{StreamExt, stream};
use ottla_metadata::mirror::MirroredTopic;
use ottla_metadata::remote::RemoteChange;
use ottla_metadata::{PartitionIndex, TopicId};
use ottla_remote::Result;
use ottla_replica::ReplicaKey;
use ottla_runtime::task;
use ottla_storage::{LeaderEpoch, Offset};
use ottla_telemetry::clock;
use tokio::time::sleep;

pub(super) use self::begin::begin;
pub(super) use self::bring::{Parcel, accept};
pub(super) use self::listing::list;
use self::promotion::{Completion, Facts, Verdict};
use self::source::Source;
use super::partition::Partition;
use super::problems::Subject;
use super::steps::{Step, parsed};
use super::{Agent, local_error};

const POLL_EVERY: Duration = Duration::from_millis(200);
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// The number of partitions that are processed concurrently. Each holds one chunk in memory.
const PARTITIONS_AT_ONCE: usize = 8;

/// A [`Completion`] in a message between brokers: the partition, its leader epoch and its end.
type Reported = (i32, (i32, i64));

#[derive(Default)]
pub(super) struct Restores {
    /// The partitions that this broker has completed, for each topic that is being restored.
    completed: RefCell<BTreeMap<[u8; 16], BTreeMap<PartitionIndex, Completion>>>,
    /// Held while positions are being stored. This keeps the background task from storing them
    /// first, so the command that began the restore can report them.
    positions_lock: tokio::sync::Mutex<()>,
}

impl Restores {
    pub(super) fn finished(&self, topic: [u8; 16]) -> Vec<Reported> {
        let completed = self.completed.borrow();
        let all = completed.get(&topic).into_iter().flat_map(BTreeMap::values);
        all.map(|it| (it.partition.get(), (it.epoch.get(), it.end.get())))
            .collect()
    }

    fn has_finished(&self, partition: &Partition) -> bool {
        let key = partition.key();
        let completed = self.completed.borrow();
        let found = completed
            .get(&key.topic.to_bytes())
            .and_then(|it| it.get(&key.partition));
        found.is_some_and(|it| it.epoch == partition.epoch)
    }
}

fn completion(reported: &Reported) -> Option<Completion> {
    let &(partition, (epoch, end)) = reported;
    Some(Completion {
        partition: PartitionIndex::from_wire(partition)?,
        epoch: LeaderEpoch::from_wire(epoch)?,
        end: Offset::from_wire(end)?,
    })
}

pub(super) async fn run(agent: Rc<Agent>) {
    let mut applied = agent.broker.applied.subscribe();
    loop {
        for (topic, _) in agent.image().restoring_topics() {
            agent
                .restores
                .completed
                .borrow_mut()
                .entry(topic.id().to_bytes())
                .or_insert_with(|| {
                    task::spawn_local(work_on(agent.clone(), topic.id()));
                    BTreeMap::new()
                });
        }
        sleep(POLL_EVERY).await;
        if applied.changed().await.is_err() {
            return;
        }
    }
}

/// Runs until the topic is writable or deleted.
async fn work_on(agent: Rc<Agent>, id: TopicId) {
    let state = || {
        agent
            .image()
            .restoring_topics()
            .find(|(it, _)| it.id() == id)
            .map(|(_, it)| it.clone())
    };
    let subject = Subject::Restore(ReplicaKey {
        topic: id,
        partition: PartitionIndex::default(),
    });
    while let Some(state) = state() {
        let worked = Box::pin(advance(&agent, id, &state)).await;
        agent.problems.note(
            subject,
            || format!("the topic {} cannot be restored: ", agent.topic_name(id)),
            &worked,
        );
        sleep(if agent.problems.of(subject).is_some() {
            RETRY_AFTER
        } else {
            POLL_EVERY
        })
        .await;
    }
    agent.problems.clear(subject);
    agent.restores.completed.borrow_mut().remove(&id.to_bytes());
}

async fn advance(agent: &Rc<Agent>, id: TopicId, state: &MirroredTopic) -> Result<()> {
    if agent.is_in_charge() && agent.image().awaits_positions(id) {
        bring::resume(agent, id, state).await?;
    }
    if !agent.image().awaits_positions(id) {
        copy(agent, id, state).await?;
    }
    finish(agent, id).await
}

/// Copies the unfinished partitions of the topic that this broker leads.
async fn copy(agent: &Rc<Agent>, id: TopicId, state: &MirroredTopic) -> Result<()> {
    let mut led = agent.led(&|it| it.id() == id);
    led.retain(|it| !agent.restores.has_finished(it));
    if led.is_empty() {
        return Ok(());
    }
    let listed = places::of_restore(agent, state.complete_at).await?;
    let source = Source::with_id(&listed.read().await?, state.source_id)?;
    let copies = stream::iter(led).map(async |partition: Partition| {
        let index = partition.key().partition;
        let log = source.as_ref().and_then(|it| it.logs.get(&index));
        let log = log.ok_or_else(|| {
            local_error(format!("the backup does not have the partition {index}"))
        })?;
        let completion = Completion {
            partition: index,
            epoch: partition.epoch,
            end: partition::restore(agent, &partition, &listed, log).await?,
        };
        let mut completed = agent.restores.completed.borrow_mut();
        completed
            .entry(id.to_bytes())
            .or_default()
            .insert(index, completion);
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
        .send_step(&agent.live_brokers(), &Step::Restored(id.to_bytes()))
        .await;
    let reports = answers.iter().flatten();
    let reports = reports.flat_map(|it| parsed::<Vec<Reported>>(it).unwrap_or_default());
    let facts = Facts {
        awaits_positions: image.awaits_positions(id),
        epochs: topic
            .partitions()
            .map(|(index, it)| (index, it.leader_epoch))
            .collect(),
        completions: reports.filter_map(|it| completion(&it)).collect(),
    };
    let name = &**topic.name();
    match facts.judge() {
        Verdict::AwaitPositions => {}
        Verdict::AwaitLeader(index) => {
            tracing::trace!(
                topic = name,
                partition = index.get(),
                "a restore waits for a leader"
            );
        }
        Verdict::Promote(completions) => {
            let ends = completions.iter().map(|it| (it.epoch.get(), it.end.get()));
            let change = RemoteChange::FinishRestore {
                topic: id.to_bytes(),
                ends: ends.collect(),
                now_ms: clock::wall().as_millis(),
            };
            agent.record(change).await?;
            tracing::info!(topic = name, "restored a topic from a backup");
        }
    }
    Ok(())
}
