//! Directs one backup (decision 0040).
//!
//! B1 follows from the order of the steps:
//!
//! 1. The brokers upload the bulk of their records, so that little is left after the cut.
//! 2. They finish writing the markers of all decided transactions, and hold back further markers.
//! 3. They note the high watermarks of the internal topics, and then those of all other topics. No
//!    group's committed offset is then ahead of its partition's cut.
//! 4. They release the markers, and upload the rest. No request to the store is needed while
//!    markers are held.
//!
//! The cut is valid only if an image from after the cut confirms that every leader and coordinator
//! was the current one. If the last attempt still lacks some partitions, it stores the others as a
//! partial backup.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use ottla_client::remote::BackupInfo;
use ottla_config::agreement;
use ottla_metadata::feature::Feature;
use ottla_metadata::remote::RemoteChange;
use ottla_metadata::{BrokerId, MetadataImage, PartitionIndex, TopicId, schemas};
use ottla_remote::backup::Backup;
use ottla_remote::name::{Directory, Kind};
use ottla_remote::{Error, Result};
use ottla_replica::ReplicaKey;
use ottla_storage::LeaderEpoch;
use ottla_storage::time::WallMillis;
use ottla_telemetry::clock;
use ottla_telemetry::listing::sentences;
use tokio::time::sleep;

use super::cut::{Outcome, Step};
use super::judge::backup::{Dating, Reports, Verdict, known_lacks};
use super::judge::basis::{Anew, LastPartial};
use super::partition::offset;
use super::steps::{self, parsed};
use super::{Agent, local_error, run_blocking, status};

/// The pauses between attempts, in milliseconds. A failover or a new topic spoils an attempt, and
/// the next one reuses its uploads.
const PAUSES: [u64; 3] = [200, 1000, 3000];

const POLL_MIN: Duration = Duration::from_millis(10);
const POLL_MAX: Duration = Duration::from_secs(1);

/// Whether a topic still has records under the prefix from which the cluster was restored. A backup
/// must not depend on that prefix.
pub(super) fn awaits_copies(image: &MetadataImage) -> bool {
    image.remote().inherited_bytes() > 0
        && image.remote().logs().any(|((topic, _), log)| {
            log.inherited_bytes > 0 && image.topics().by_id(topic).is_some()
        })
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
        drop(attempt.run_step(Step::Forget).await);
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
        let agent = self.agent;
        let connection = agent.connection()?;
        let first = agent.image();
        let generation_of =
            |image: &MetadataImage| image.remote().store().map_or(0, |it| it.generation);
        let generation = generation_of(&first);
        let basis = first.remote().backups().last().map(|it| it.object.number);
        self.tolerate(&known_lacks(&first))?;
        agent.confirm(&connection).await?;
        agent.check_identity(&connection).await?;
        let partial = agent.scheduler.last_partial.get();
        let partial = partial.filter(|it| it.is_usable(generation, basis));
        self.work(Step::Prepare {
            version: first.version().0,
            generation,
            anew: anew.clone(),
            partial: partial.map(|it| it.name.to_string()),
            may_be_partial: self.may_be_partial,
        })
        .await?;
        let moment_ms = self.moment_ms(basis, anew)?;
        let held = self.run_step(Step::Hold).await?.coordinators;
        self.run_step(Step::Cut { is_internal: true }).await?;
        self.run_step(Step::Cut { is_internal: false }).await?;
        if first.supports(Feature::Schemas)
            && agent.image().topics().by_name(schemas::TOPIC).is_some()
        {
            self.run_step(Step::CutSchemas).await?;
        }
        let lapsed = self.run_step(Step::Release).await?.coordinators;
        let image = agent.current_image(&connection).await?;
        self.work(Step::Finish).await?;
        let collected = self.run_step(Step::Collect).await?;
        let Verdict { logs, lacks } = self
            .reports(collected, &held, &lapsed)?
            .judge(&first, &image);
        self.tolerate(&lacks)?;
        let broker = Arc::clone(&agent.broker);
        let mut backup = run_blocking(move || {
            let passphrase = broker.config.remote.backup.passphrase.as_ref();
            let defaults = agreement::defaults(&broker.config_layers(&image, None), &image);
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
        // T3: a sweep since the start of the attempt may have deleted the backup's objects. A later
        // sweep finds the backup in the store, and keeps them.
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
            agent.scheduler.last_partial.set(Some(LastPartial {
                name: Directory::Backups.name(Kind::Partial, &stored.object),
                known_in: generation,
            }));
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
            .ok_or_else(|| local_error(format!("a complete backup needs {}", sentences(lacks))))
    }

    /// Validates the brokers' answers, and converts them into `Reports`.
    fn reports(
        &self,
        collected: Outcome,
        held: &[(i32, i32)],
        lapsed: &[(i32, i32)],
    ) -> Result<Reports> {
        let mut reports = Reports {
            brokers: self.brokers.clone(),
            failed_brokers: self.failed.borrow().clone(),
            held: coordinators(held)?,
            lapsed: coordinators(lapsed)?,
            ..Reports::default()
        };
        for log in collected.logs {
            let key = key(log.topic, log.partition)?;
            let epoch = valid(LeaderEpoch::from_wire(log.leader_epoch))?;
            reports.logs.insert((key, epoch), log);
        }
        for ((topic, partition), reason) in collected.failures {
            reports
                .failed_partitions
                .insert(key(topic, partition)?, reason);
        }
        for ((topic, partition), end) in collected.excluded {
            reports.ends.insert(key(topic, partition)?, offset(end)?);
        }
        Ok(reports)
    }

    fn moment_ms(&self, newest: Option<i64>, anew: &Anew) -> Result<i64> {
        let dating = Dating {
            now: clock::wall(),
            is_trusted: clock::is_trusted(),
            broker_count: self.brokers.len(),
            is_full: anew.all.is_some(),
        };
        let moment = dating.moment(newest.map(WallMillis::from_millis));
        moment.map(WallMillis::as_millis).ok_or_else(|| {
            local_error(format!(
                "the clock of broker {} is behind the newest backup: correct it. If it is right, `ottla backup now --full` \
                 makes a backup anyway",
                self.agent.broker.id
            ))
        })
    }

    /// Asks all brokers that have not failed to run a step, and merges their answers.
    async fn run_step(&self, step: Step) -> Result<Outcome> {
        let mut all = Outcome::default();
        let brokers: Vec<_> = self
            .brokers
            .iter()
            .copied()
            .filter(|it| !self.failed.borrow().contains_key(it))
            .collect();
        for (id, answer) in brokers.iter().zip(
            self.agent
                .send_step(&brokers, &steps::Step::Backup(self.id, step))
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

    /// Starts a long step, and polls until all brokers have finished it.
    async fn work(&self, mut step: Step) -> Result<()> {
        let mut pause = POLL_MIN;
        while self.run_step(step).await?.is_working {
            sleep(pause).await;
            (step, pause) = (Step::Poll, POLL_MAX.min(pause * 5 / 4));
        }
        Ok(())
    }
}

fn valid<T>(value: Option<T>) -> Result<T> {
    value.ok_or_else(|| local_error("a broker has reported an invalid partition or leader epoch"))
}

fn key(topic: [u8; 16], partition: i32) -> Result<ReplicaKey> {
    Ok(ReplicaKey {
        topic: valid(TopicId::from_wire(topic))?,
        partition: valid(PartitionIndex::from_wire(partition))?,
    })
}

fn coordinators(reported: &[(i32, i32)]) -> Result<BTreeSet<(PartitionIndex, LeaderEpoch)>> {
    let mut all = BTreeSet::new();
    for &(index, epoch) in reported {
        let index = valid(PartitionIndex::from_wire(index))?;
        all.insert((index, valid(LeaderEpoch::from_wire(epoch))?));
    }
    Ok(all)
}
