//! Whether a node has started, and whether it is ready. Neither answer waits for a disk or another
//! node.
//!
//! Ready means that a rolling restart may go on to the next node. The metadata that say so are new
//! enough, because they show this process's registration, which took the last process out of every
//! in-sync set.

use std::sync::atomic::Ordering;

use serde::Serialize;

use super::{Monitor, remote};
use crate::broker::Broker;
use crate::metadata::{BrokerId, PartitionImage};
use crate::telemetry::listing::listed;

/// How far a node is in its life.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Phase {
    Opening,
    Joining,
    Recovering,
    Serving,
    Stopping,
}

impl Phase {
    /// The number of Kafka's `BrokerState`.
    pub(super) fn broker_state(self) -> i32 {
        match self {
            Self::Opening | Self::Joining => 1,
            Self::Recovering => 2,
            Self::Serving => 3,
            Self::Stopping => 7,
        }
    }
}

/// The answer to a probe.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Health {
    pub ok: bool,
    node: i32,
    phase: Phase,
    /// A sentence for people.
    pub status: String,
    logs_to_recover: usize,
    logs_recovered: usize,
    /// A damaged replica makes the node unready only by leaving its in-sync set. As the last member
    /// it stays in the set, because an unready node would stop serving the intact records too.
    damaged_replicas: usize,
    /// Problems with the object store. They never make the node unready, because it still serves
    /// its local records. Their texts may quote the store's answers, and probes may be anonymous,
    /// so only the number is here.
    remote_problems: usize,
}

impl Monitor {
    /// Always ok: a node that can't go on ends by itself, and a restart does not help one that is
    /// slow.
    pub(crate) fn liveness(&self) -> Health {
        Health {
            ok: true,
            ..self.startup()
        }
    }

    /// Ok once clients are served and every log is recovered.
    pub(crate) fn startup(&self) -> Health {
        let phase = self.phase();
        let total = self.logs_to_recover.get().copied().unwrap_or(0);
        let done = self
            .unrecovered()
            .map_or(0, |left| total.saturating_sub(left));
        Health {
            ok: matches!(phase, Phase::Serving | Phase::Stopping),
            node: self.config.node_id.get(),
            phase,
            status: match phase {
                Phase::Opening => "opening the data directories".to_owned(),
                Phase::Joining => "waiting for the quorum; the log says for which nodes".to_owned(),
                Phase::Recovering => format!("recovered {done} of {total} logs"),
                Phase::Serving => "serving".to_owned(),
                Phase::Stopping => "stopping".to_owned(),
            },
            logs_to_recover: total,
            logs_recovered: done,
            remote_problems: self
                .remote_status
                .load()
                .as_deref()
                .map_or(0, remote::problem_count),
            damaged_replicas: self
                .broker
                .get()
                .map_or(0, |broker| broker.replicas.damaged().len()),
        }
    }

    /// Ok while the node serves, is known to the controller, and is in sync wherever it should be.
    pub(crate) fn readiness(&self) -> Health {
        let health = self.startup();
        match self
            .broker
            .get()
            .filter(|_| health.phase == Phase::Serving)
            .map(|broker| check_broker(broker).and_then(|()| self.check_own_name()))
        {
            Some(Ok(())) => health,
            Some(Err(status)) => Health {
                ok: false,
                status,
                ..health
            },
            None => Health {
                ok: false,
                ..health
            },
        }
    }

    /// A rolling restart that outran a DNS cache would leave clients without any broker that they
    /// can reach (decision 0057).
    fn check_own_name(&self) -> Result<(), String> {
        if self.roster().is_own_dns_record_stale(crate::clock::mono()) {
            return Err(
                "serving, but DNS does not give this node's new address to all other nodes yet"
                    .to_owned(),
            );
        }
        Ok(())
    }

    pub(super) fn phase(&self) -> Phase {
        if self.is_stopping.load(Ordering::Acquire) {
            Phase::Stopping
        } else if self.logs_to_recover.get().is_none() {
            Phase::Opening
        } else if self.listeners.get().is_none() {
            Phase::Joining
        } else if self.unrecovered() > Some(0) {
            Phase::Recovering
        } else {
            Phase::Serving
        }
    }

    /// The logs of a directory that failed are never scanned.
    fn unrecovered(&self) -> Option<usize> {
        let dirs = self.broker.get()?.replicas.directories().iter();
        Some(
            dirs.filter(|dir| dir.failure().is_none())
                .map(|dir| dir.unrecovered().len())
                .sum(),
        )
    }
}

fn check_broker(broker: &Broker) -> Result<(), String> {
    let image = broker.metadata.image();
    let own = image.brokers().find(broker.id);
    if broker.config.roles.is_broker
        && !own.is_some_and(|own| own.is_active() && Some(own.epoch) == broker.epoch())
    {
        return Err("fenced by the controller".to_owned());
    }
    if let Some(problem) = broker.quorum_problem(&image) {
        return Err(problem.message);
    }
    if broker.security.admits_nobody() {
        return Err("serving, but without the keys that sign its clients' tokens".to_owned());
    }
    let load = image.topics().load(broker.id);
    if load.in_sync == load.replicas {
        return Ok(());
    }
    let behind = image.topics().iter().flat_map(|topic| {
        let behind = topic
            .partitions()
            .filter(|(_, partition)| is_behind(partition, broker.id));
        behind.map(|(index, _)| (topic.name(), index))
    });
    let named = listed(behind.map(|(topic, index)| format!("{topic}-{index}")));
    if named.is_empty() {
        return Ok(());
    }
    Err(format!("not in sync: {named}"))
}

/// A replica that a reassignment adds is not relied on yet. One that it removes is, until the
/// others make up the replication factor without it. An only replica has nobody to catch up with,
/// and the restart of another node cannot harm it.
fn is_behind(partition: &PartitionImage, me: BrokerId) -> bool {
    let is_replaced = partition.removing_replicas.contains(&me) && !partition.is_under_replicated();
    partition.is_settled(me)
        && !partition.isr.contains(&me)
        && !is_replaced
        && partition.replicas.len() > 1
}

#[cfg(test)]
mod tests {
    use ottla_storage::LeaderEpoch;

    use super::*;
    use crate::metadata::PartitionEpoch;
    use crate::metadata::image::RecoveryState;

    #[test]
    fn a_move_holds_up_readiness_only_for_replicas_that_are_relied_on() {
        let ids = |ids: &[i32]| {
            ids.iter()
                .map(|id| BrokerId::from_wire(*id).unwrap())
                .collect::<Vec<_>>()
        };
        let behind = |isr: &[i32]| {
            let moving = PartitionImage {
                replicas: ids(&[1, 2, 3, 4, 5]),
                adding_replicas: ids(&[4, 5]),
                removing_replicas: ids(&[2, 3]),
                isr: ids(isr),
                directories: Vec::new(),
                elr: Vec::new(),
                last_known_elr: Vec::new(),
                leader: None,
                leader_epoch: LeaderEpoch::ZERO,
                partition_epoch: PartitionEpoch::ZERO,
                recovery_state: RecoveryState::Recovered,
                unclean_epoch: None,
                outsider_epoch: None,
                lost_in: Vec::new(),
                is_handing_over: false,
            };
            (1..=6)
                .filter(|id| is_behind(&moving, ids(&[*id])[0]))
                .collect::<Vec<_>>()
        };
        assert!(behind(&[1, 2, 3]).is_empty());
        assert_eq!(behind(&[1, 2]), [3]);
        assert!(behind(&[1, 2, 4]).is_empty());
        assert_eq!(behind(&[2, 3, 4]), [1]);
    }
}
