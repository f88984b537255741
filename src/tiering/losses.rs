//! Sends the findings of sweeps and verifications to all brokers, because any of them may become a
//! leader or the broker in charge.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use ottla_broker::findings::FindingsFile;
use ottla_metadata::feature::Feature;
use ottla_platform::collect::CollectTree as _;
use ottla_remote::manifest::Span;
use ottla_remote::name::{Directory, Kind, Name};
use ottla_remote::sweep::Swept;
use ottla_remote::{Bucket, Error, Result};
use ottla_replica::ReplicaKey;
use serde::{Deserialize, Serialize};

use super::judge::losses::{is_unneeded, with_losses};
use super::steps::{Step, parsed};
use super::{Agent, REPORT_EVERY};

const FILE: &str = "damaged-objects.json";
const DAMAGED_MAX: usize = 10_000;

/// The names of the objects that a verification has found damaged, each with the time of the
/// finding. The brokers store them, because a listing does not reveal damage.
#[derive(Default)]
pub(super) struct Losses(pub(super) RefCell<BTreeMap<String, i64>>);

#[derive(Serialize, Deserialize)]
pub(super) struct Report {
    damaged: BTreeMap<String, i64>,
    /// The lost objects that tiered partitions need now, each with its first and last offset.
    tiered: Vec<(String, i64, i64)>,
}

impl Losses {
    pub(super) fn note(&self, name: &Name, is_damaged: bool) {
        let mut all = self.0.borrow_mut();
        if !is_damaged {
            all.remove(&name.to_string());
        } else if all.len() < DAMAGED_MAX {
            all.entry(name.to_string())
                .or_insert_with(|| ottla_telemetry::clock::wall().as_millis());
        }
    }

    pub(super) fn nonces(&self) -> BTreeSet<u64> {
        self.0
            .borrow()
            .keys()
            .filter_map(|it| Some(Name::parse(it)?.nonce))
            .collect_tree()
    }
}

/// Loads the stored findings, and returns the task that saves them.
pub(super) async fn load(agent: Rc<Agent>) -> impl Future<Output = ()> {
    let mut file = FindingsFile::load(&agent.broker, FILE).await;
    agent.losses.0.replace(file.saved.clone());
    async move {
        loop {
            tokio::time::sleep(REPORT_EVERY / 4).await;
            if *agent.losses.0.borrow() != file.saved && agent.image().supports(Feature::Stamps) {
                let current = agent.losses.0.borrow().clone();
                file.save(current).await;
            }
        }
    }
}

/// The partition whose records the directory holds, if any.
pub(super) fn key_of(directory: Directory) -> Option<ReplicaKey> {
    let (topic, partition) = directory.partition()?;
    Some(ReplicaKey { topic, partition })
}

/// Downloads a chunk of a backup. Reports a lost chunk to the broker in charge, so that no further
/// backup builds on it.
pub(super) async fn read_chunk(
    agent: &Agent,
    directory: Directory,
    chunk: &Span,
) -> Result<bytes::Bytes> {
    let read = agent
        .connection()?
        .bucket
        .get(directory, Kind::Chunk, &chunk.object)
        .await;
    if read.as_ref().is_err_and(Error::is_loss) {
        let step = Step::Unreadable(directory.name(Kind::Chunk, &chunk.object).to_string());
        agent
            .send_step(
                ottla_broker::duty::broker_in_charge(&agent.image()).as_slice(),
                &step,
            )
            .await;
    }
    read
}

/// Records an object that another broker could not read, and discards the findings so that they are
/// computed again.
pub(super) fn on_unreadable(agent: &Agent, name: &str) {
    let is_new = !agent.losses.0.borrow().contains_key(name);
    if let Some(name) = Name::parse(name).filter(|_| is_new) {
        agent.losses.note(&name, true);
        agent.scheduler.findings.take();
    }
}

/// Collects the damaged objects that were found while another broker was in charge.
pub(super) async fn gather(agent: &Agent) {
    for answer in agent
        .send_step(&agent.live_brokers(), &Step::Damaged)
        .await
        .iter()
        .flatten()
    {
        agent
            .losses
            .0
            .borrow_mut()
            .append(&mut parsed(answer).unwrap_or_default());
    }
}

/// Reports the losses to all brokers after a sweep. `damaged` has the nonces of the damaged objects
/// that the sweep was given.
pub(super) async fn announce(
    agent: &Agent,
    bucket: &Bucket,
    swept: &Swept,
    damaged: &BTreeSet<u64>,
) -> Result<()> {
    let mut tiered = Vec::new();
    for directory in with_losses(swept) {
        if let Directory::Tier(topic, index) = directory
            && let Some(log) = agent.image().remote().log(topic, index).copied()
        {
            let mut losses = bucket.losses(directory, &log, damaged).await?;
            // Of the missing objects, report only the last. The leader finds the others in a
            // listing, and replaces them before the reported one.
            let last = losses.last().map(|(name, _)| *name);
            losses.retain(|(name, _)| damaged.contains(&name.nonce) || Some(*name) == last);
            tiered.extend(
                losses
                    .into_iter()
                    .map(|(name, offsets)| (name.to_string(), offsets.start, offsets.end - 1)),
            );
        }
    }
    let stays = |name: &str| Name::parse(name).is_some_and(|it| !is_unneeded(&it, damaged, swept));
    agent.losses.0.borrow_mut().retain(|name, _| stays(name));
    let report = Report {
        damaged: agent.losses.0.borrow().clone(),
        tiered,
    };
    // A broker that misses the report gets the next one.
    agent
        .send_step(&agent.live_brokers(), &Step::Lost(report))
        .await;
    Ok(())
}

pub(super) fn accept(agent: &Agent, report: Report) {
    if !agent.is_in_charge() {
        agent.losses.0.replace(report.damaged);
    }
    for (name, first, last) in report.tiered {
        if let Some(name) = Name::parse(&name)
            && let Some(key) = key_of(name.directory)
            && agent
                .broker
                .replicas
                .find(key.topic, key.partition)
                .is_some()
        {
            let message = format!(
                "the offsets {first} to {last} of {} cannot be read from the store: the object {name} is missing or damaged",
                agent.name_of(key)
            );
            agent
                .unreadable
                .add_object(key, name.nonce, first, last, message);
        }
    }
}
