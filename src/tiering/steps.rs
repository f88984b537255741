//! The requests that brokers send each other in `CoordinateRemote`. Every step is answered quickly,
//! and long work is polled.

use std::rc::Rc;

use futures_util::future::join_all;
use ottla_metadata::BrokerId;
use ottla_remote::Result;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::{Agent, cut, local_error, losses, restore, status, sweeps};

#[derive(Serialize, Deserialize)]
pub(super) enum Step {
    /// Returns the broker's own `RemoteStatus`.
    Status,
    /// Returns the broker's backup settings, in a form that can only be compared.
    Settings,
    /// Passes an operator's action to the broker in charge, which returns a `Ticket`.
    Order(String),
    /// A step of the backup attempt with this id.
    Backup(u64, cut::Step),
    /// Returns whether the broker's store has the object with this nonce. Older releases refuse
    /// this step and the following ones.
    Find(u64),
    /// Returns the broker's view of the expiry of backups, based on its clock and its settings.
    Retention,
    /// Tells the broker which objects are lost.
    Lost(losses::Report),
    /// Tells the broker in charge that the object of this name cannot be read.
    Unreadable(String),
    /// Returns the objects that the broker knows to be damaged.
    Damaged,
    /// Returns the partitions of this topic that the broker has restored.
    Restored([u8; 16]),
    /// Asks the broker's coordinator to store a group's positions in a restored topic. This needs
    /// feature level 20.
    Positions(restore::Parcel),
}

pub(super) fn json(value: &impl Serialize) -> Result<Vec<u8>> {
    serde_json::to_vec(value).map_err(local_error)
}

pub(super) fn parsed<T: DeserializeOwned>(json: &[u8]) -> Result<T> {
    serde_json::from_slice(json)
        .map_err(|error| local_error(format!("a message between brokers cannot be read: {error}")))
}

pub(super) async fn take(agent: &Rc<Agent>, step: &[u8]) -> Result<Vec<u8>> {
    match parsed(step)? {
        Step::Status => json(&status::of_broker(agent)),
        Step::Settings => json(&super::agreement::settings(agent).await?),
        Step::Find(nonce) => {
            let connection = agent.connection()?;
            connection.cloud.check_mark().await?;
            json(&connection.cloud.has_token(nonce).await?)
        }
        Step::Damaged => json(&*agent.losses.0.borrow()),
        Step::Unreadable(name) => {
            losses::on_unreadable(agent, &name);
            Ok(Vec::new())
        }
        Step::Retention => json(&sweeps::retention(agent)),
        Step::Lost(report) => {
            losses::accept(agent, report);
            Ok(Vec::new())
        }
        Step::Restored(topic) => json(&agent.restores.finished(topic)),
        Step::Positions(parcel) => json(&restore::accept(agent, parcel).await?),
        Step::Order(action) => json(&agent.order(&action).await?),
        Step::Backup(id, step) => json(&cut::take(agent, id, step).await?),
    }
}

impl Agent {
    pub(super) fn live_brokers(&self) -> Vec<BrokerId> {
        self.image()
            .brokers()
            .iter()
            .filter(|it| !it.is_fenced)
            .map(|it| it.id)
            .collect()
    }

    /// Sends `step` to all of `brokers` concurrently, and returns their answers in the same order.
    pub(super) async fn send_step(
        &self,
        brokers: &[BrokerId],
        step: &Step,
    ) -> Vec<Result<Vec<u8>>> {
        join_all(brokers.iter().map(async |id| {
            self.broker
                .coordinate_remote(*id, json(step)?)
                .await
                .map_err(|reason| local_error(format!("broker {id}: {reason}")))
        }))
        .await
    }
}
