//! Proves that this broker uses the same store as the other brokers, and that no other history of
//! the cluster uses that store (decision 0046). Until both are proved, the broker records no upload
//! and deletes no local copy.

use std::cell::{Cell, RefCell};

use ottla_metadata::feature::Feature;
use ottla_metadata::remote::RemoteChange;
use ottla_metadata::{BrokerEpoch, BrokerId};
use ottla_remote::name::{Directory, Kind};
use ottla_remote::{Error, Result, stamp};
use tokio::sync::Mutex;

use super::connection::Connection;
use super::judge::store::{Doubt, Proof};
use super::problems::Subject;
use super::steps::{Step, parsed};
use super::{Agent, local_error};

#[derive(Default)]
pub(super) struct Identity {
    /// The live brokers at the time of the latest proof that they share this broker's store.
    shared_with: RefCell<Option<Vec<(BrokerId, BrokerEpoch)>>>,
    /// Whether some of those brokers did not answer. Uploads do not wait for them, but the next
    /// check asks again.
    is_incomplete: Cell<bool>,
    proving: Mutex<()>,
    history: Cell<History>,
    /// How many renewals of the stamp have begun.
    renewals: Cell<u64>,
    /// The number and the result of the latest renewal. The lock is held while a renewal runs.
    renewed: Mutex<Option<(u64, Result<()>)>>,
}

/// The history that owned the store's stamp when this process last checked it.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum History {
    #[default]
    Unknown,
    Own,
    Other,
}

impl Agent {
    /// Whether both proofs have succeeded. An outage of the store does not change the result,
    /// because it casts no doubt on the earlier uploads.
    pub(super) fn trusts_store(&self) -> bool {
        self.identity.history.get() == History::Own && self.identity.shared_with.borrow().is_some()
    }

    /// Brings both proofs up to date. This takes one request unless something has changed.
    pub(super) async fn check_identity(&self, connection: &Connection) -> Result<()> {
        if self.identity.is_incomplete.take()
            && let Some(proved) = &mut *self.identity.shared_with.borrow_mut()
        {
            proved.clear();
        }
        self.prove_shared(connection).await?;
        if self.identity.history.get() != History::Own
            || !stamp::is_in_place(&connection.bucket, self).await?
        {
            self.stamp(connection).await?;
        }
        Ok(())
    }

    /// Proves that the live brokers share this broker's store, by asking them to find a new object.
    /// Does nothing if the latest proof covers all of them.
    pub(super) async fn prove_shared(&self, connection: &Connection) -> Result<()> {
        let _guard = self.identity.proving.lock().await;
        let image = self.image();
        // An older release cannot answer.
        let others = || {
            image.brokers().iter().filter(|it| {
                it.id != self.broker.id
                    && Feature::Stamps.exists_at(it.feature.max)
                    && image.lost_brokers().all(|id| id != it.id)
            })
        };
        let live: Vec<_> = others()
            .filter(|it| !it.is_fenced)
            .map(|it| (it.id, it.epoch))
            .collect();
        let proved = self.identity.shared_with.borrow().clone();
        if proved
            .as_ref()
            .is_some_and(|proved| live.iter().all(|it| proved.contains(it)))
        {
            return Ok(());
        }
        let ids: Vec<_> = live.iter().map(|(id, _)| *id).collect();
        let mut proof = Proof {
            answers: Vec::new(),
            other_count: others().count(),
            is_renewal: proved.is_some(),
        };
        if !ids.is_empty() {
            let answers = connection
                .cloud
                .with_token(async |nonce| self.send_step(&ids, &Step::Find(nonce)).await)
                .await?;
            for (id, answer) in ids.iter().zip(answers) {
                let sees_it: Option<bool> = answer.and_then(|it| parsed(&it)).ok();
                if sees_it.is_none() {
                    self.identity.is_incomplete.set(true);
                }
                proof.answers.push((*id, sees_it));
            }
        }
        match proof.judge() {
            Ok(()) => {
                self.identity.shared_with.replace(Some(live));
                Ok(())
            }
            Err(Doubt::Denied(id)) => {
                self.identity.shared_with.take();
                Err(local_error(format!(
                    "broker {id} does not see what this broker writes to {}, so one of them has a \
                     copy of the store. Uploads have stopped: give all brokers the same \
                     remote.storage.url and endpoint",
                    connection.cloud.url()
                )))
            }
            Err(Doubt::Unconfirmed) => Err(super::connection::error_after_startup(
                "uploads wait until enough other brokers have confirmed that they see this \
                 broker's object store: start the other brokers, and check their remote.storage \
                 settings",
            )),
        }
    }

    /// T5: waits for a renewal of the stamp that started after this call. Concurrent callers share
    /// one renewal.
    pub(super) async fn stamp(&self, connection: &Connection) -> Result<()> {
        let identity = &self.identity;
        let begun = identity.renewals.get();
        let mut latest = identity.renewed.lock().await;
        if let Some((_, result)) = latest.as_ref().filter(|(number, _)| *number > begun) {
            return result.clone();
        }
        identity.renewals.update(|it| it + 1);
        let result = Box::pin(stamp::renew(&connection.bucket, self)).await;
        if result.is_ok() {
            identity.history.set(History::Own);
        } else if result == Err(Error::OtherHistory) {
            match identity.history.get() {
                History::Unknown => self.stop_writes(connection).await?,
                // This process owned the stamp before, so the other history is a copy of the
                // cluster. The copy may not have noticed the conflict, so stop its sweeps.
                History::Own => {
                    connection
                        .cloud
                        .stop_other_sweeps(
                            &self.image().remote().store().cloned().unwrap_or_default(),
                        )
                        .await?;
                }
                History::Other => {}
            }
            identity.history.set(History::Other);
            self.problems.note(Subject::Store, String::new, &result);
        }
        *latest = Some((identity.renewals.get(), result.clone()));
        result
    }

    /// Stops writes to this broker's partitions if the store already has records at their next
    /// offsets.
    async fn stop_writes(&self, connection: &Connection) -> Result<()> {
        let image = self.image();
        for topic in image.topics().iter().filter(|it| image.is_tiered(it.id())) {
            let mut overtaken = Vec::new();
            for (index, _) in topic
                .partitions()
                .filter(|(_, it)| it.has_replica(self.broker.id))
            {
                let manifests = connection
                    .bucket
                    .list(Directory::Tier(topic.id(), index), Kind::Manifest)
                    .await?;
                if manifests.first().map(|it| it.number)
                    > image.remote().log(topic.id(), index).map(|it| it.end)
                {
                    overtaken.push((topic.id().to_bytes(), index.get()));
                }
            }
            if !overtaken.is_empty() {
                self.record(RemoteChange::Overtake(overtaken)).await?;
            }
        }
        Ok(())
    }
}
