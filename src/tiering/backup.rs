//! Directs one backup (decision 0040).
//!
//! B1 follows from the order of the steps:
//!
//! 1. The brokers upload the bulk of their records, so that little is left after the cut.
//! 2. They finish the markers of all decided transactions, and hold further ones back.
//! 3. They note the high watermarks of the internal topics, and then those of all others. No committed offset is then ahead.
//! 4. They let the markers go on, and upload the rest. The store plays no part while markers are held.
//!
//! The cut counts only if an image from after it confirms that every leader and coordinator was the current one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use ottla_remote::backup::{Backup, LogBackup};
use ottla_remote::{Error, Result};
use ottla_storage::time::WallMillis;
use tokio::time::sleep;

use super::cut::{Anew, Outcome, Step};
use super::steps::{self, parsed};
use super::{Agent, aside, local};
use crate::clock;
use crate::metadata::remote::{BackupRef, RemoteChange};
use crate::metadata::{BrokerId, MetadataImage, TRANSACTION_TOPIC};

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

pub(super) async fn make(agent: &Agent, anew: &Anew) -> Result<BackupRef> {
    let mut pauses = PAUSES.into_iter();
    loop {
        let attempt = Attempt {
            agent,
            id: uuid::Uuid::new_v4().as_u64_pair().0,
            brokers: agent.live_brokers(),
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
}

impl Attempt<'_> {
    async fn run(&self, anew: &Anew) -> Result<BackupRef> {
        let (agent, connection, first) = (self.agent, self.agent.connection()?, self.agent.image());
        let generation = first.remote().store().map_or(0, |it| it.generation);
        check_ready(&first)?;
        agent.confirm(&connection).await?;
        self.work(Step::Prepare {
            version: first.version().0,
            generation,
            anew: anew.clone(),
        })
        .await?;

        let moment_ms = self.moment_ms(&first, anew)?;
        let coordinators = self.ask(Step::Hold).await?.coordinators;
        self.ask(Step::Cut { is_internal: true }).await?;
        self.ask(Step::Cut { is_internal: false }).await?;
        self.ask(Step::Release).await?;
        let image = agent.current_image(&connection).await?;
        check_ready(&image)?;

        self.work(Step::Finish).await?;
        let logs = confirmed(&image, self.ask(Step::Collect).await?.logs, &coordinators)?;
        let broker = Arc::clone(&agent.broker);
        let backup = aside(move || {
            Backup::new(
                moment_ms,
                broker.admin.cluster_id.to_string(),
                &image,
                logs,
                broker.config.remote.backup.passphrase.as_ref(),
            )
        })
        .await?;
        let stored = connection.bucket.put_backup(generation, &backup).await?;
        agent
            .record(RemoteChange::AddBackup {
                backup: stored,
                basis: first.remote().backups().last().map(|it| it.object.number),
            })
            .await?;
        tracing::info!(
            id = moment_ms,
            partitions = backup.logs.len(),
            bytes = stored.bytes,
            lacks_secrets = stored.lacks_secrets,
            "completed a backup"
        );
        Ok(stored)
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
                 replaces the backups that are dated in the future",
                self.agent.broker.id
            )))
        }
    }

    /// Has all brokers take a step, and joins their answers.
    async fn ask(&self, step: Step) -> Result<Outcome> {
        let mut all = Outcome::default();
        for answer in self
            .agent
            .ask(&self.brokers, &steps::Step::Backup(self.id, step))
            .await
        {
            let mut one: Outcome = parsed(&answer?)?;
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

fn check_ready(image: &MetadataImage) -> Result<()> {
    if awaits_copies(image) {
        return Err(local(
            "the cluster is still copying tiered records from the prefix that it was restored from: see `ottla remote status`",
        ));
    }
    for topic in image.topics().iter() {
        if let Some((index, _)) = topic.partitions().find(|(_, it)| it.leader.is_none()) {
            return Err(local(format!(
                "{}-{index} has no leader, and a backup needs every partition",
                topic.name()
            )));
        }
        if image
            .deletions()
            .find(topic.id())
            .is_some_and(|it| it.unwritten().next().is_some())
        {
            return Err(local(format!(
                "the restored topic {} still lacks transaction markers",
                topic.name()
            )));
        }
    }
    Ok(())
}

/// The logs of the image's partitions, if their current leaders have cut all of them and held all coordinators.
fn confirmed(
    image: &MetadataImage,
    logs: Vec<LogBackup>,
    coordinators: &[(i32, i32)],
) -> Result<Vec<LogBackup>> {
    let mut cut: BTreeMap<_, _> = logs
        .into_iter()
        .map(|it| ((it.key(), it.leader_epoch), it))
        .collect();
    let mut logs = Vec::new();
    for topic in image.topics().iter() {
        for (index, state) in topic.partitions() {
            let changed = || {
                local(format!(
                    "{}-{index} was created or changed while the backup was being made",
                    topic.name()
                ))
            };
            if &**topic.name() == TRANSACTION_TOPIC {
                coordinators
                    .contains(&(index.get(), state.leader_epoch.get()))
                    .then_some(())
                    .ok_or_else(changed)?;
            } else {
                let log = cut.remove(&((topic.id(), index), state.leader_epoch.get()));
                logs.push(
                    log.filter(|it| {
                        it.tier.is_none_or(|tier| {
                            image.is_tiered(topic.id()) && tier.inherited_bytes == 0
                        })
                    })
                    .ok_or_else(changed)?,
                );
            }
        }
    }
    Ok(logs)
}
