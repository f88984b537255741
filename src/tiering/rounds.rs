//! Visits the tiered partitions that this broker leads, once in each round.
//!
//! A round never waits for the store. It applies retention as far as that is possible without the
//! store, and starts a task for each partition that needs the store.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use futures_util::{StreamExt, stream};
use ottla_client::remote::BrokerStatus;
use ottla_platform::collect::CollectTree as _;
use ottla_remote::copy::is_worth_tiering;
use ottla_remote::plan::Survey;
use ottla_remote::tier::{self, Leader};
use ottla_remote::{Error, Result};
use ottla_replica::ReplicaKey;
use ottla_runtime::task;
use tokio::sync::{Mutex, Semaphore};

use super::partition::Partition;
use super::problems::Subject;
use super::{Agent, local_error, unreadable};

/// The most partitions that are visited concurrently. `STEPS_MAX` is the most that use the store
/// concurrently.
const VISITS_MAX: usize = 8;
const STEPS_MAX: usize = 32;
const NOTES_MAX: usize = 10;

const URGENT_INTERVAL: std::time::Duration = std::time::Duration::from_secs(1);

/// This broker's upload state for each of its tiered partitions.
pub(super) struct Lanes {
    all: RefCell<BTreeMap<ReplicaKey, Rc<Lane>>>,
    step_permits: Semaphore,
}

#[derive(Default)]
struct Lane {
    /// Held during a step, so that a backup and a round do not upload the same records.
    step_lock: Mutex<()>,
    /// The segments that are due for upload, keyed by end offset. Each has its size and the time at
    /// which it became due.
    waiting: RefCell<BTreeMap<i64, (u64, i64)>>,
    /// The first offset of an open transaction that delays the upload of some of those segments.
    held_at: Cell<Option<i64>>,
}

impl Default for Lanes {
    fn default() -> Self {
        Self {
            all: RefCell::default(),
            step_permits: Semaphore::new(STEPS_MAX),
        }
    }
}

impl Lanes {
    fn of(&self, key: ReplicaKey) -> Rc<Lane> {
        self.all.borrow_mut().entry(key).or_default().clone()
    }

    pub(super) fn report(&self, agent: &Agent, status: &mut BrokerStatus) {
        for (key, lane) in &*self.all.borrow() {
            if let Some(offset) = lane
                .held_at
                .get()
                .filter(|_| status.notes.len() < NOTES_MAX)
            {
                status.notes.push(format!(
                    "an open transaction at offset {offset} holds up the uploads of {}: see \
                     `ottla txn list`",
                    agent.name_of(*key)
                ));
            }
            for (bytes, since) in lane.waiting.borrow().values() {
                status.waiting_segments += 1;
                status.waiting_bytes += bytes;
                status.waiting_since_ms = status.waiting_since_ms.into_iter().chain([*since]).min();
            }
        }
    }
}

impl Lane {
    fn note(&self, survey: &Survey) {
        let before = self.waiting.take();
        let mut start = survey.log.end;
        let unheld = Survey {
            stable_end: survey.high_watermark,
            ..survey.clone()
        };
        self.held_at
            .set((unheld.due().len() > survey.due().len()).then_some(survey.stable_end));
        let due = unheld.due().iter().map(|segment| {
            // Search a range, because an active segment may have grown since it became due.
            let known = before.range(start + 1..=segment.end.get()).next();
            start = segment.end.get();
            (
                start,
                (
                    segment.bytes,
                    known.map_or(survey.now.as_millis(), |(_, (_, since))| *since),
                ),
            )
        });
        self.waiting.replace(due.collect_tree());
    }
}

pub(super) async fn run(agent: Rc<Agent>) {
    loop {
        // Rounds are more frequent after a quorum recovery, because producers then wait for the
        // next round.
        let is_urgent = agent.image().remote().store().is_some_and(|it| it.is_held);
        let interval = agent.broker.config.remote.round_interval;
        tokio::time::sleep(if is_urgent {
            interval.min(URGENT_INTERVAL)
        } else {
            interval
        })
        .await;
        let image = agent.image();
        let mut led = agent.led(&|topic| image.is_tiered(topic.id()));
        led.sort_unstable_by_key(Partition::key);
        agent.lanes.all.borrow_mut().retain(|key, lane| {
            let is_led = led.binary_search_by_key(key, Partition::key).is_ok();
            if !is_led {
                lane.waiting.take();
                agent.problems.clear(Subject::Upload(*key));
                agent.problems.clear(Subject::Retention(*key));
            }
            is_led || Rc::strong_count(lane) > 1
        });
        stream::iter(led)
            .for_each_concurrent(VISITS_MAX, |partition| visit(&agent, partition))
            .await;
    }
}

async fn visit(agent: &Rc<Agent>, partition: Partition) {
    let key = partition.key();
    let agent = agent.clone();
    let lane = agent.lanes.of(key);
    let survey = tier::trim(&partition).await;
    agent.problems.note(
        Subject::Retention(key),
        || format!("retention cannot be applied to {}: ", agent.name_of(key)),
        &survey,
    );
    let Ok(survey) = survey else { return };
    lane.note(&survey);
    if !survey.needs_store() {
        agent.problems.clear(Subject::Upload(key));
    } else if lane.step_lock.try_lock().is_ok()
        && (survey.has_expired_chunk() || agent.problems.of(Subject::Store).is_none())
    {
        task::spawn_local(async move {
            loop {
                let stepped = step(&agent, &partition, 0).await;
                agent.problems.note(
                    Subject::Upload(key),
                    || format!("{} cannot be uploaded: ", agent.name_of(key)),
                    &stepped,
                );
                if stepped != Ok(true) {
                    break;
                }
            }
        });
    }
}

/// Takes one step, and returns whether another one should follow at once.
async fn step(agent: &Agent, partition: &Partition, forced_end: i64) -> Result<bool> {
    let lane = agent.lanes.of(partition.key());
    let _guards = (
        lane.step_lock.lock().await,
        agent.lanes.step_permits.acquire().await,
    );
    let connection = agent.connection()?;
    let mut partition = partition.clone();
    partition.connection = Some(connection.clone());
    let has_stepped = Box::pin(tier::advance(&connection.bucket, &partition, forced_end)).await?;
    let mut survey = tier::trim(&partition).await?;
    lane.note(&survey);
    // With no local retention at all, the active segment is always due. It waits for the next
    // round, or its objects would be tiny.
    survey.pending.retain(|it| it.is_sealed);
    Ok(has_stepped && (survey.needs_store() || survey.log.end < forced_end))
}

/// Uploads the segments that are due and applies local retention, without waiting for the next
/// round.
pub(super) async fn catch_up(agent: &Rc<Agent>, key: ReplicaKey) -> Result<()> {
    if let Some(problem) = agent.problems.of(Subject::Store) {
        return Err(local_error(problem));
    }
    let led = agent.led(&|topic| topic.id() == key.topic);
    let partition = led
        .iter()
        .find(|it| it.key() == key)
        .ok_or(Error::Outdated)?;
    while step(agent, partition, 0).await? {}
    Ok(())
}

/// Replaces lost objects, and moves the stable records of a partition into its remote log, so that
/// a backup does not need a second copy of them.
pub(super) async fn flush(agent: &Agent, partition: &Partition) -> Result<()> {
    let survey = partition.survey().await?;
    let is_left = || {
        agent
            .broker
            .remote
            .log(partition.key())
            .is_none_or(|it| it.end < survey.stable_end)
    };
    if !survey.lost.is_empty() {
        step(agent, partition, 0).await?;
        unreadable::recheck(agent, partition.key()).await;
    }
    let log = agent
        .broker
        .remote
        .log(partition.key())
        .unwrap_or(survey.log);
    let bytes = survey.pending.iter().map(|it| it.bytes).sum();
    if survey.may_have_forgotten
        || (log.end < survey.stable_end
            && is_worth_tiering(
                &agent.connection()?.bucket,
                partition.directory(),
                &log,
                bytes,
            )
            .await?)
    {
        while step(agent, partition, survey.stable_end).await? && is_left() {}
    }
    Ok(())
}
