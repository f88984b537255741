//! One broker's part in a backup: it cuts and copies the partitions that it leads. `backup`
//! explains the order of the steps.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{AbortHandle, LocalBoxFuture, abortable, join_all};
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use ottla_broker::apply::partition_config;
use ottla_broker::transactions::HeldMarkers;
use ottla_metadata::mirror::NO_MIRROR;
use ottla_metadata::remote::{BackupRef, RemoteLog};
use ottla_metadata::{MetadataImage, TRANSACTION_TOPIC, TopicId, is_internal, schemas};
use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::copy::{Progress, Wanted};
use ottla_remote::name::{Directory, Name};
use ottla_remote::upload::CHUNK_BYTES;
use ottla_remote::{Error, Result};
use ottla_replica::ReplicaKey;
use ottla_replica::view::Led;
use ottla_runtime::task;
use ottla_storage::fs::File;
use ottla_storage::time::{MonoMillis, WallMillis};
use ottla_telemetry::clock;
use serde::{Deserialize, Serialize};

use super::judge::basis::{Anew, is_same_history};
use super::judge::cut::Log;
use super::partition::{Partition, offset};
use super::{Agent, local_error, rounds};

/// An attempt is dropped if the broker that directs it has been silent for this long.
const SILENCE_MAX: Duration = Duration::from_secs(30);

const PARTITIONS_AT_ONCE: usize = 16;

/// How long a cut waits for the logs of topics that were created during the attempt.
const OPEN_WITHIN: Duration = Duration::from_millis(500);

/// The generation, the newest complete and partial backups, and the copies that start from scratch.
type Basis = (u64, Option<BackupRef>, Option<String>, Anew);

#[derive(Serialize, Deserialize)]
pub(super) enum Step {
    /// Begins an attempt, once the broker's image has this version.
    Prepare {
        version: u64,
        generation: u64,
        anew: Anew,
        /// The object of a partial backup that is newer than the recorded ones.
        #[serde(default)]
        partial: Option<String>,
        /// Whether the attempt continues without the partitions that fail.
        #[serde(default)]
        may_be_partial: bool,
    },
    /// Asks whether `Prepare` or `Finish` has ended.
    Poll,
    Hold,
    Cut {
        is_internal: bool,
    },
    /// Cuts `_schemas` once more, so that the backup has the schema of each of its records.
    CutSchemas,
    /// Releases the held markers. Fails if the hold has already expired, unless the backup may be
    /// partial.
    Release,
    Finish,
    Collect,
    Forget,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Outcome {
    pub(super) is_working: bool,
    /// After `Hold`: see [`HeldMarkers::coordinators`]. After `Release`: the coordinators whose
    /// hold had expired.
    pub(super) coordinators: Vec<(i32, i32)>,
    /// After `Collect`.
    pub(super) logs: Vec<LogBackup>,
    /// After `Collect`: the partitions that have failed, with the reasons.
    pub(super) failures: Vec<(([u8; 16], i32), String)>,
    /// After `Collect`: the ends of the excluded partitions.
    pub(super) excluded: Vec<(([u8; 16], i32), i64)>,
}

#[derive(Default)]
pub(super) struct Cuts {
    attempt: RefCell<Option<Rc<Attempt>>>,
    /// The latest copy of each partition. It outlasts a failed attempt.
    copies: RefCell<BTreeMap<ReplicaKey, Progress>>,
    /// The basis for which `copies` is valid. A sweep deletes the copies that no backup references.
    basis: RefCell<Option<Basis>>,
}

#[derive(Default)]
struct Attempt {
    id: u64,
    generation: u64,
    heard_at: Cell<MonoMillis>,
    work: RefCell<Option<AbortHandle>>,
    failure: RefCell<Option<Error>>,
    held: RefCell<Option<HeldMarkers>>,
    cuts: RefCell<Vec<Cut>>,
    may_be_partial: bool,
    collected: RefCell<Outcome>,
}

/// One partition at one moment.
struct Cut {
    partition: Partition,
    remote_log: Option<RemoteLog>,
    wanted: Wanted,
    /// Keeps the segment files open, so that neither retention nor the cleaner can remove the
    /// records before they are uploaded.
    _pinned: Vec<Arc<dyn File>>,
}

impl Cuts {
    fn replace(&self, next: Option<Rc<Attempt>>) {
        if let Some(work) = self.attempt.replace(next).and_then(|it| it.work.take()) {
            work.abort();
        }
    }

    pub(super) fn forget_abandoned(&self) {
        if self
            .attempt
            .borrow()
            .as_ref()
            .is_some_and(|it| clock::mono().since(it.heard_at.get()) > SILENCE_MAX)
        {
            self.replace(None);
        }
    }
}

pub(super) async fn take(agent: &Rc<Agent>, id: u64, step: Step) -> Result<Outcome> {
    if let Step::Prepare {
        generation,
        may_be_partial,
        ..
    } = step
    {
        agent.cuts.replace(Some(Rc::new(Attempt {
            id,
            generation,
            may_be_partial,
            ..Attempt::default()
        })));
    }
    let attempt = agent.cuts.attempt.borrow().clone().filter(|it| it.id == id);
    let attempt = attempt
        .ok_or_else(|| local_error("it has restarted, or another broker has begun a backup"))?;
    attempt.heard_at.set(clock::mono());
    let mut outcome = Outcome::default();
    match step {
        Step::Prepare {
            version,
            anew,
            partial,
            ..
        } => attempt
            .start(prepare(agent.clone(), attempt.clone(), version, anew, partial).boxed_local()),
        Step::Poll => attempt.failure.take().map_or(Ok(()), Err)?,
        Step::Hold => match agent.broker.hold_markers().await {
            Some(held) => {
                outcome.coordinators.clone_from(&held.coordinators);
                attempt.held.replace(Some(held));
            }
            None if attempt.may_be_partial => {}
            None => {
                return Err(local_error(
                    "its transactions have not completed in time: see `ottla txn list`",
                ));
            }
        },
        Step::Cut { is_internal } => cut_all(agent, &attempt, is_internal).await?,
        Step::CutSchemas => {
            for partition in agent.led(&|topic| **topic.name() == *schemas::TOPIC) {
                let key = partition.key();
                let mut cuts = attempt.cuts.borrow_mut();
                if let Some(at) = cuts.iter().position(|it| it.partition.key() == key) {
                    cuts.swap_remove(at);
                    attempt.note(
                        agent,
                        key,
                        Cut::of(agent, &partition).map(|cut| cuts.push(cut)),
                    )?;
                }
            }
        }
        Step::Release => match attempt.held.take() {
            Some(held) if held.is_held() => {}
            held if attempt.may_be_partial => {
                outcome.coordinators = held.map_or_default(|it| it.coordinators.clone());
            }
            _ => {
                return Err(local_error(
                    "the brokers have taken too long to cut their partitions",
                ));
            }
        },
        Step::Finish => attempt.start(finish(agent.clone(), attempt.clone()).boxed_local()),
        Step::Collect => outcome = attempt.collected.take(),
        Step::Forget => agent.cuts.replace(None),
    }
    outcome.is_working = attempt.work.borrow().is_some();
    Ok(outcome)
}

impl Attempt {
    /// The failure of one partition ends the attempt, unless the backup may be partial.
    fn note(&self, agent: &Agent, key: ReplicaKey, result: Result<()>) -> Result<()> {
        match result {
            Err(error) if self.may_be_partial && !matches!(error, Error::Store(_)) => {
                self.collected.borrow_mut().failures.push((
                    (key.topic.to_bytes(), key.partition.get()),
                    error.to_string(),
                ));
                Ok(())
            }
            result => {
                result.map_err(|error| local_error(format!("{}: {error}", agent.name_of(key))))
            }
        }
    }

    fn start(self: &Rc<Self>, work: LocalBoxFuture<'static, Result<()>>) {
        let (work, handle) = abortable(work);
        let attempt = self.clone();
        self.work.replace(Some(handle));
        task::spawn_local(async move {
            attempt
                .failure
                .replace(work.await.ok().and_then(Result::err));
            attempt.work.take();
        });
    }
}

/// Whether a topic's records go into the backup.
fn is_copied(image: &MetadataImage, topic: TopicId) -> bool {
    !image.is_excluded_from_backups(topic) && image.mirrors().writer_of(topic) != Some(NO_MIRROR)
}

async fn cut_all(agent: &Rc<Agent>, attempt: &Attempt, internal: bool) -> Result<()> {
    let image = agent.image();
    let led = agent.led(&|topic| {
        &**topic.name() != TRANSACTION_TOPIC && is_internal(topic.name()) == internal
    });
    let opened = join_all(
        led.iter()
            .filter(|it| it.view().is_err())
            .map(Partition::open),
    );
    drop(tokio::time::timeout(OPEN_WITHIN, opened).await);
    for partition in led {
        let key = partition.key();
        if is_copied(&image, key.topic) {
            attempt.note(
                agent,
                key,
                Cut::of(agent, &partition).map(|cut| attempt.cuts.borrow_mut().push(cut)),
            )?;
            continue;
        }
        // The directing broker decides whether the backup needs this excluded partition's end
        // offset.
        let name = (key.topic.to_bytes(), key.partition.get());
        let mut collected = attempt.collected.borrow_mut();
        match partition
            .view()
            .and_then(|led| facts(agent, &partition, &led, None))
        {
            Ok(log) => collected.excluded.push((name, log.end_if_excluded().get())),
            Err(error) => collected.failures.push((name, error.to_string())),
        }
    }
    Ok(())
}

fn facts(
    agent: &Agent,
    partition: &Partition,
    led: &Led,
    remote_log: Option<RemoteLog>,
) -> Result<Log> {
    let key = partition.key();
    let may_have_more = partition.replica.is_tiered()
        && agent
            .image()
            .may_have_forgotten_uploads(key.topic, key.partition);
    let mut log = Log {
        local_start: led.log.log_start(),
        high_watermark: led.high_watermark(),
        epoch_start: led.state.epoch_start,
        remote_offsets: None,
        last_lost: None,
        may_have_more,
    };
    if let Some(remote_log) = remote_log {
        let last_lost = agent.unreadable.of(key).into_values().max();
        log.remote_offsets = Some(offset(remote_log.start)?..offset(remote_log.end)?);
        log.last_lost = last_lost.map(offset).transpose()?;
    }
    Ok(log)
}

impl Cut {
    fn of(agent: &Agent, partition: &Partition) -> Result<Self> {
        let seen_at = clock::wall();
        // Read the remote log before taking the view, so that the view includes the end of every
        // transaction in the remote log.
        let remote_log = agent.broker.remote.log(partition.key());
        let led = partition.view()?;
        let Range { start, end } = facts(agent, partition, &led, remote_log)?
            .judge()
            .map_err(local_error)?;
        let mut partition = partition.clone();
        partition.frozen_view = Some(led.log.clone());
        Ok(Self {
            partition,
            remote_log,
            wanted: Wanted {
                offsets: start.get()..end.get(),
                seen_at,
                compaction: None,
            },
            _pinned: led.log.pin(start),
        })
    }

    /// Returns the part of the latest copy that this cut can reuse. The settings are read here and
    /// not in `of`, because reading them is too slow while markers are held.
    async fn begin(&mut self, agent: &Agent, generation: u64) -> Result<Progress> {
        let config = partition_config(agent.broker.here(), &agent.image(), self.partition.key());
        let log = self
            .partition
            .frozen_view
            .as_ref()
            .filter(|_| config.cleanup.compact);
        self.wanted.compaction = log.map(|it| (it.size_bytes(), config.delete_retention));
        let key = self.partition.key();
        let mut progress = Progress::towards(
            agent.cuts.copies.borrow().get(&key).copied(),
            &self.wanted,
            &self.partition,
        );
        if progress.log.manifest.is_some() {
            let place = (Directory::Copies(key.topic, key.partition), generation);
            Box::pin(progress.refresh(
                &agent.connection()?.bucket,
                place,
                &self.wanted,
                &self.partition,
            ))
            .await?;
            agent.cuts.copies.borrow_mut().insert(key, progress);
        }
        Ok(progress)
    }

    /// Uploads the next chunks, and returns whether the copy is complete.
    async fn step(&self, agent: &Agent, generation: u64, progress: &mut Progress) -> Result<bool> {
        let key = self.partition.key();
        let place = (Directory::Copies(key.topic, key.partition), generation);
        let stepped = Box::pin(progress.step(
            &agent.connection()?.bucket,
            place,
            &self.wanted,
            &self.partition,
        ))
        .await;
        match stepped {
            // The store has lost a part of the copy, so the next attempt starts a new copy.
            Err(Error::Missing(_) | Error::Damaged(_)) => {
                agent.cuts.copies.borrow_mut().remove(&key)
            }
            _ => agent.cuts.copies.borrow_mut().insert(key, *progress),
        };
        stepped
    }
}

async fn prepare(
    agent: Rc<Agent>,
    attempt: Rc<Attempt>,
    version: u64,
    anew: Anew,
    partial: Option<String>,
) -> Result<()> {
    let generation = attempt.generation;
    agent.await_version(version).await?;
    let connection = agent.connection()?;
    let newest = agent.image().remote().backups().last().copied();
    agent.confirm(&connection).await?;
    let basis = Some((generation, newest, partial.clone(), anew.clone()));
    if *agent.cuts.basis.borrow() != basis {
        let mut copies = BTreeMap::new();
        let mut earlier = Vec::new();
        // A history that was lost with the quorum may have swept the objects of the backups before
        // it.
        if let Some(newest) = newest.filter(|it| is_same_history(it.object.generation, generation))
        {
            earlier.push(connection.bucket.backup(&newest).await);
        }
        if let Some(name) = partial.as_deref().and_then(Name::parse) {
            earlier.push(connection.bucket.listed_backup(&name).await);
        }
        for backup in earlier
            .into_iter()
            .filter(|it| !it.as_ref().is_err_and(Error::is_loss))
        {
            let Backup {
                logs, moment_ms, ..
            } = backup?;
            for log in logs.iter().filter(|it| anew.builds_on(it)) {
                let (topic, partition) = log.key();
                copies.insert(
                    ReplicaKey { topic, partition },
                    Progress {
                        log: log.copy,
                        as_of: WallMillis::from_millis(moment_ms),
                    },
                );
            }
        }
        agent.cuts.copies.replace(copies);
        agent.cuts.basis.replace(basis);
    }
    let led = stream::iter(agent.led(&|topic| &**topic.name() != TRANSACTION_TOPIC)).map(Ok);
    led.try_for_each_concurrent(PARTITIONS_AT_ONCE, async |partition| {
        match upload_bulk(&agent, generation, &partition).await {
            // The later cut shows whether this change affects the backup.
            Err(Error::Outdated) => Ok(()),
            result => attempt.note(&agent, partition.key(), result),
        }
    })
    .await
}

/// Uploads the partition's current records ahead of the cut, unless they are too few to justify
/// separate requests.
async fn upload_bulk(agent: &Agent, generation: u64, partition: &Partition) -> Result<()> {
    let led = partition.open().await;
    if !is_copied(&agent.image(), partition.key().topic) {
        return Ok(());
    }
    let led = led?;
    if partition.replica.is_tiered() {
        rounds::flush(agent, partition).await?;
    }
    let goal = led.high_watermark().get();
    let size = led.log.size_bytes();
    let mut reached = 0;
    let bytes_each = size
        / led
            .log
            .log_end()
            .since(led.log.log_start())
            .unwrap_or(0)
            .max(1);
    drop(led);
    while size > CHUNK_BYTES && reached < goal {
        // Each step takes a new view, so that a long upload does not keep deleted segments on the
        // disk.
        let mut cut = Cut::of(agent, partition)?;
        let mut progress = cut.begin(agent, generation).await?;
        let is_little = u64::try_from(goal - progress.log.end)
            .unwrap_or(0)
            .saturating_mul(bytes_each.max(1))
            <= CHUNK_BYTES;
        // If the copy has shrunk, the cleaner has overtaken it. Only the fixed view of the final
        // cut can then complete it.
        if is_little || progress.log.end < reached {
            break;
        }
        cut.step(agent, generation, &mut progress).await?;
        reached = progress.log.end;
    }
    Ok(())
}

async fn finish(agent: Rc<Agent>, attempt: Rc<Attempt>) -> Result<()> {
    let cuts = stream::iter(attempt.cuts.take()).map(Ok);
    cuts.try_for_each_concurrent(PARTITIONS_AT_ONCE, async |mut cut| {
        let key = cut.partition.key();
        let copied = async {
            let mut progress = cut.begin(&agent, attempt.generation).await?;
            while !cut.step(&agent, attempt.generation, &mut progress).await? {}
            attempt.collected.borrow_mut().logs.push(LogBackup {
                topic: key.topic.to_bytes(),
                partition: key.partition.get(),
                leader_epoch: cut.partition.epoch.get(),
                tier: cut.remote_log,
                copy: progress.log,
            });
            Ok(())
        };
        attempt.note(&agent, key, copied.await)
    })
    .await?;
    agent.confirm(&*agent.connection()?).await
}
