//! Directs one backup (decision 0040).
//!
//! B1 follows from the order of the steps:
//!
//! 1. The brokers upload the bulk of their records, so that little is left after the cut.
//! 2. They finish the markers of all decided transactions, and hold further ones back.
//! 3. They note the high watermarks of the internal topics, and then those of all others. No committed offset is then ahead.
//! 4. They let the markers go on, and upload the rest. The store plays no part while markers are held.
//!
//! The cut counts only if an image from after it confirms that every leader and coordinator was the current one. If the last
//! attempt still lacks some partitions, it stores the others as a partial backup.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_client::remote::BackupInfo;
use ottla_platform::collect::CollectTree as _;
use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::name::{Directory, Kind, Name};
use ottla_remote::sweep::Swept;
use ottla_remote::{Error, Result};
use ottla_storage::time::WallMillis;
use tokio::time::sleep;

use super::cut::{Anew, Outcome, Step};
use super::steps::{self, parsed};
use super::{Agent, aside, local, status};
use crate::clock;
use crate::config::agreement;
use crate::metadata::feature::Feature;
use crate::metadata::remote::{RemoteChange, RemoteLog};
use crate::metadata::{
    BrokerId, MetadataImage, PartitionImage, PartitionIndex, TRANSACTION_TOPIC, TopicImage, schemas,
};
use crate::telemetry::listing::sentences;

/// The pauses between attempts, in milliseconds. A failover or a new topic spoils an attempt, and the next one reuses its uploads.
const PAUSES: [u64; 3] = [200, 1000, 3000];

const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_secs(1);

/// Whether a topic still has records under the prefix from which the cluster was restored. A backup must not depend on that prefix.
pub(super) fn awaits_copies(image: &MetadataImage) -> bool {
    image.remote().inherited_bytes() > 0
        && image.remote().logs().any(|((topic, _), log)| {
            log.inherited_bytes > 0 && image.topics().by_id(topic).is_some()
        })
}

/// The partial backup that this process has made last, and the generation in which its objects are known to exist.
#[derive(Default)]
pub(super) struct Basis(Cell<Option<(Name, u64)>>);

impl Basis {
    /// Carries it over this broker's own sweep, which has begun `generation`.
    pub(super) fn survive(&self, swept: &Swept, generation: u64) {
        let stays = |(name, before): &(Name, u64)| {
            before + 1 == generation && swept.backups.last().is_some_and(|it| it.id == name.number)
        };
        self.0.set(
            self.0
                .get()
                .filter(stays)
                .map(|(name, _)| (name, generation)),
        );
    }

    /// T3: the object on which the next backup may build, instead of the newest recorded backup.
    fn usable(&self, generation: u64, newest: Option<i64>) -> Option<String> {
        let (name, known_in) = self.0.get()?;
        (known_in == generation && Some(name.number) > newest).then(|| name.to_string())
    }
}

pub(super) async fn make(agent: &Agent, anew: &Anew, may_be_partial: bool) -> Result<BackupInfo> {
    let mut pauses = PAUSES.into_iter();
    loop {
        let attempt = Attempt {
            agent,
            id: uuid::Uuid::new_v4().as_u64_pair().0,
            brokers: agent.live_brokers(),
            may_be_partial: may_be_partial && pauses.len() == 0,
            failed: RefCell::default(),
        };
        let result = attempt.run(anew).await;
        // A broker that misses this forgets the attempt by itself.
        drop(attempt.ask(Step::Forget).await);
        match (result, pauses.next()) {
            (Err(Error::Outdated | Error::Local(_)), Some(pause)) => {
                sleep(Duration::from_millis(pause)).await;
            }
            (result, _) => return result,
        }
    }
}

struct Attempt<'a> {
    agent: &'a Agent,
    id: u64,
    brokers: Vec<BrokerId>,
    may_be_partial: bool,
    /// The brokers that have dropped out of a partial backup, with the reasons.
    failed: RefCell<BTreeMap<BrokerId, String>>,
}

impl Attempt<'_> {
    async fn run(&self, anew: &Anew) -> Result<BackupInfo> {
        let (agent, connection, first) = (self.agent, self.agent.connection()?, self.agent.image());
        let generation_of =
            |image: &MetadataImage| image.remote().store().map_or(0, |it| it.generation);
        let (generation, basis) = (
            generation_of(&first),
            first.remote().backups().last().map(|it| it.object.number),
        );
        self.tolerate(&lacks_of(&first, |topic, index, state| {
            check_ready(&first, topic, index, state)
        }))?;
        agent.confirm(&connection).await?;
        agent.check_identity(&connection).await?;
        let partial = agent.scheduler.basis.usable(generation, basis);
        self.work(Step::Prepare {
            version: first.version().0,
            generation,
            anew: anew.clone(),
            partial,
            may_be_partial: self.may_be_partial,
        })
        .await?;
        let moment_ms = self.moment_ms(&first, anew)?;
        let coordinators = self.ask(Step::Hold).await?.coordinators;
        self.ask(Step::Cut { is_internal: true }).await?;
        self.ask(Step::Cut { is_internal: false }).await?;
        if first.supports(Feature::Schemas)
            && agent.image().topics().by_name(schemas::TOPIC).is_some()
        {
            self.ask(Step::CutSchemas).await?;
        }
        let released = self.ask(Step::Release).await?;
        let image = agent.current_image(&connection).await?;
        self.work(Step::Finish).await?;
        let mut outcome = self.ask(Step::Collect).await?;
        outcome.coordinators = coordinators
            .into_iter()
            .filter(|it| !released.coordinators.contains(it))
            .collect();
        let (logs, lacks) = self.confirmed(&first, &image, outcome);
        self.tolerate(&lacks)?;
        let broker = Arc::clone(&agent.broker);
        let mut backup = aside(move || {
            let (passphrase, defaults) = (
                broker.config.remote.backup.passphrase.as_ref(),
                agreement::defaults(&broker.config_layers(&image, None), &image),
            );
            Backup::new(
                moment_ms,
                broker.admin.cluster_id.to_string(),
                &image,
                logs,
                passphrase,
            )?
            .with_defaults(defaults, image.feature_level())
        })
        .await?;
        backup.lacks = lacks;
        agent.stamp(&connection).await?;
        // T3: a sweep since the beginning may have deleted its objects. Any later one finds the backup in the store.
        let is_unswept = |image: &MetadataImage| {
            (generation_of(image) == generation)
                .then_some(())
                .ok_or(Error::Outdated)
        };
        is_unswept(&agent.image())?;
        let stored = connection.bucket.put_backup(generation, &backup).await?;
        if backup.lacks.is_empty() {
            agent
                .record(RemoteChange::AddBackup {
                    backup: stored,
                    basis,
                })
                .await?;
            tracing::info!(
                id = moment_ms,
                partitions = backup.logs.len(),
                bytes = stored.bytes,
                lacks_secrets = stored.lacks_secrets,
                "completed a backup"
            );
        } else {
            is_unswept(&*agent.current_image(&connection).await?)?;
            agent.scheduler.basis.0.set(Some((
                Directory::Backups.name(Kind::Partial, &stored.object),
                generation,
            )));
            tracing::warn!(
                id = moment_ms,
                lacks = sentences(&backup.lacks),
                "stored a partial backup"
            );
        }
        Ok(status::described(&backup))
    }

    fn tolerate(&self, lacks: &[String]) -> Result<()> {
        (lacks.is_empty() || self.may_be_partial)
            .then_some(())
            .ok_or_else(|| local(format!("a complete backup needs {}", sentences(lacks))))
    }

    /// The logs that the current leaders have cut, and what is lacking. The attempt began with the image `first`.
    fn confirmed(
        &self,
        first: &MetadataImage,
        image: &MetadataImage,
        outcome: Outcome,
    ) -> (Vec<LogBackup>, Vec<String>) {
        let mut cut: BTreeMap<_, _> = outcome
            .logs
            .into_iter()
            .map(|it| ((it.topic, it.partition, it.leader_epoch), it))
            .collect_tree();
        let (failures, ends, mut logs) = (
            BTreeMap::from_iter(outcome.failures),
            BTreeMap::from_iter(outcome.excluded),
            Vec::new(),
        );
        let lacks = lacks_of(image, |topic, index, state| {
            let (key, leader_epoch) = (
                (topic.id().to_bytes(), index.get()),
                state.leader_epoch.get(),
            );
            let empty = |end| LogBackup {
                topic: key.0,
                partition: key.1,
                leader_epoch,
                tier: None,
                copy: RemoteLog::empty_at(end),
            };
            if image.is_excluded_from_backups(topic.id()) {
                logs.push(empty(ends.get(&key).copied().unwrap_or(0)));
                return Ok(());
            }
            check_ready(image, topic, index, state)?;
            if let Some(reason) = failures
                .get(&key)
                .cloned()
                .or_else(|| self.failed.borrow().get(&state.leader?).cloned())
            {
                return Err(reason);
            }
            if &**topic.name() == TRANSACTION_TOPIC {
                return outcome
                    .coordinators
                    .contains(&(key.1, leader_epoch))
                    .then_some(())
                    .ok_or_else(|| "its transactions may be incomplete".to_owned());
            }
            let is_own = |it: &LogBackup| {
                it.tier
                    .is_none_or(|tier| image.is_tiered(topic.id()) && tier.inherited_bytes == 0)
            };
            // The first leader of a new partition had not heard of it at the cut, so it had no records.
            let was_empty = leader_epoch == 0
                && !ends.contains_key(&key)
                && state.leader.is_some_and(|it| self.brokers.contains(&it))
                && first
                    .existing_or_kept(topic.id())
                    .and_then(|it| it.partition(index))
                    .is_none();
            let log = cut
                .remove(&(key.0, key.1, leader_epoch))
                .or_else(|| was_empty.then(|| empty(0)));
            logs.push(
                log.filter(is_own)
                    .ok_or("it changed while the backup was being made")?,
            );
            Ok(())
        });
        (logs, lacks)
    }

    /// N2: the controller drops the backups that are dated after a new one. That takes other nodes' clocks, or an operator's order.
    fn moment_ms(&self, image: &MetadataImage, anew: &Anew) -> Result<i64> {
        let (now, newest) = (
            clock::wall(),
            image
                .remote()
                .backups()
                .last()
                .map_or(0, |it| it.object.number),
        );
        if now.as_millis() > newest || clock::agree(now, WallMillis::from_millis(newest)) {
            Ok(now.as_millis().max(newest + 1))
        } else if clock::is_trusted() && (self.brokers.len() > 1 || anew.all.is_some()) {
            Ok(now.as_millis())
        } else {
            Err(local(format!(
                "the clock of broker {} is behind the newest backup: correct it. If it is right, `ottla backup now --full` \
                 makes a backup anyway",
                self.agent.broker.id
            )))
        }
    }

    /// Has all brokers take a step, and joins their answers.
    async fn ask(&self, step: Step) -> Result<Outcome> {
        let mut all = Outcome::default();
        let brokers: Vec<_> = self
            .brokers
            .iter()
            .copied()
            .filter(|it| !self.failed.borrow().contains_key(it))
            .collect();
        for (id, answer) in brokers.iter().zip(
            self.agent
                .ask(&brokers, &steps::Step::Backup(self.id, step))
                .await,
        ) {
            let mut one: Outcome = match answer {
                Err(error) if self.may_be_partial && *id != self.agent.broker.id => {
                    self.failed.borrow_mut().insert(*id, error.to_string());
                    continue;
                }
                answer => parsed(&answer?)?,
            };
            all.failures.append(&mut one.failures);
            all.excluded.append(&mut one.excluded);
            all.is_working |= one.is_working;
            all.coordinators.append(&mut one.coordinators);
            all.logs.append(&mut one.logs);
        }
        Ok(all)
    }

    /// Starts a long step, and waits for its end.
    async fn work(&self, mut step: Step) -> Result<()> {
        let mut pause = POLL_MIN;
        while self.ask(step).await?.is_working {
            sleep(pause).await;
            (step, pause) = (Step::Poll, POLL_MAX.min(pause * 5 / 4));
        }
        Ok(())
    }
}

/// Names each partition for which `check` gives a reason.
fn lacks_of(
    image: &MetadataImage,
    mut check: impl FnMut(&TopicImage, PartitionIndex, &PartitionImage) -> Result<(), String>,
) -> Vec<String> {
    let mut lacks = Vec::new();
    for topic in image.topics().iter() {
        for (index, state) in topic.partitions() {
            lacks.extend(
                check(topic, index, state)
                    .err()
                    .map(|reason| format!("{}-{index} ({reason})", topic.name())),
            );
        }
    }
    lacks
}

/// Fails if the metadata show that a partition cannot be backed up.
fn check_ready(
    image: &MetadataImage,
    topic: &TopicImage,
    index: PartitionIndex,
    state: &PartitionImage,
) -> Result<(), String> {
    let id = topic.id();
    let reason = if image.is_excluded_from_backups(id) {
        return Ok(());
    } else if state.leader.is_none() {
        "it has no leader"
    } else if image
        .remote()
        .log(id, index)
        .is_some_and(|it| it.inherited_bytes > 0)
    {
        "the cluster is still copying tiered records from the prefix that it was restored from"
    } else if image
        .deletions()
        .find(id)
        .is_some_and(|it| it.unwritten().next().is_some())
    {
        "the restored topic still lacks transaction markers"
    } else if image.mirrors().writer_of(id) == Some(crate::metadata::mirror::NO_MIRROR) {
        "it is being restored from a backup"
    } else {
        return Ok(());
    };
    Err(reason.to_owned())
}
