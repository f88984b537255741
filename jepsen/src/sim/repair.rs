//! The parts of a broker that find and repair damage: the scrubber, and the task that borrows lost
//! ranges from other replicas.

use ottla::replica::repair::{Lent, Need};
use ottla::replica::{Replica, ReplicaKey};
use ottla_storage::LogView;

use super::check::log_of;
use super::log_content::batches;
use super::machine::Ending;
use super::network::{Body, Message};
use super::node::{Node, broker, position};
use super::plan::{Damage, Harm, Target};
use super::world::World;

/// How many bytes a replica lends at most. A hole often takes several patches.
const LENT_BYTES_MAX: u64 = 600;

impl World<'_> {
    /// Asks another replica for each range that a replica of this node has lost.
    pub(super) fn borrow(&mut self, node: usize) {
        let Some(process) = self.process(node) else {
            return;
        };
        let image = process.publisher.image();
        let mut damaged = process.replicas.damaged();
        damaged.sort_by_key(|replica| replica.key());
        for replica in damaged {
            let key = replica.key();
            let topic = image.topics().by_id(key.topic);
            let partition = topic.and_then(|topic| topic.partition(key.partition));
            let mut others = partition.map_or_default(|it| it.replicas.clone());
            others.retain(|id| *id != broker(node));
            for need in replica.needs() {
                if let Some(donor) = others.get(self.rng.index(others.len())) {
                    self.send(&Message {
                        from: node,
                        to: position(*donor),
                        body: Body::Borrow(key, need),
                    });
                }
            }
        }
    }

    pub(super) fn lend(&mut self, node: usize, borrower: usize, key: ReplicaKey, need: Need) {
        let replica = self.process(node).and_then(|process| process.replica(key));
        if let Some(lent) = replica.and_then(|replica| replica.lend(&need, LENT_BYTES_MAX)) {
            self.send(&Message {
                from: node,
                to: borrower,
                body: Body::Lent(key, need, lent),
            });
        }
    }

    /// A donor that lacks the beginning of the range is asked for the rest, as a broker does.
    pub(super) fn patch(
        &mut self,
        node: usize,
        donor: usize,
        key: ReplicaKey,
        mut need: Need,
        lent: Lent,
    ) {
        if let Lent::Lacks { until } = lent {
            need.offsets.start = until;
            if !need.offsets.is_empty() {
                self.send(&Message {
                    from: node,
                    to: donor,
                    body: Body::Borrow(key, need),
                });
            }
        } else if let Some(replica) = self.process(node).and_then(|process| process.replica(key)) {
            self.patches.push(replica.patch(need, lent));
        }
    }

    /// Counts the patches that have been applied since the last call.
    pub(super) fn count_patches(&mut self) {
        self.patches.retain_mut(|patch| match patch.try_recv() {
            Ok(true) => {
                self.counts.add("range repaired from another replica");
                false
            }
            other => other == Err(tokio::sync::oneshot::error::TryRecvError::Empty),
        });
    }

    /// Scrubs a node's open logs. A node that had damage is whole again once a scrub finds none and
    /// it is in sync everywhere.
    pub(super) fn scrub(&mut self, node: usize) {
        let Some(machine) = self.nodes.get(node).filter(|machine| !machine.is_paused) else {
            return;
        };
        let Some(process) = &machine.process else {
            return;
        };
        let mut is_whole = true;
        for replica in process.all_replicas().values() {
            match log_of(&replica.view()).map(|log| scrub(&log)) {
                Some(Scrub::Intact) => is_whole &= is_undamaged(replica),
                Some(Scrub::Damaged) => {
                    self.counts.add("damage found by a scrub");
                    is_whole = false;
                }
                Some(Scrub::Incomplete) | None => is_whole = false,
            }
        }
        if is_whole && machine.is_injured() && self.has_no_hidden_damage(machine) {
            self.tell(|| format!("{} is whole again", node + 1));
            self.counts.add("node whole again after damage");
            self.oracle.forget_marks(node);
            if let Some(machine) = self.nodes.get_mut(node) {
                machine.injuries.clear();
            }
        }
        self.touch(node);
    }

    /// Whether a node whose logs pass a scrub has no damage left that the scrub could have missed.
    fn has_no_hidden_damage(&self, machine: &Node) -> bool {
        let image = self.quorum.image();
        let Some(process) = &machine.process else {
            return false;
        };
        let registered = image.brokers().find(machine.id).map(|it| it.epoch);
        let mut partitions = image.topics().iter().flat_map(|topic| topic.partitions());
        let is_in_sync = partitions.all(|(_, partition)| {
            !partition.has_replica(machine.id) || partition.isr.contains(&machine.id)
        });
        let is_in_view = machine.injuries.iter().all(|injury| {
            // A scrub does not read a log whose records are all deleted, but later appends go to
            // the same file.
            let replica = injury.log.and_then(|key| process.replica(key));
            let log = replica.and_then(|replica| log_of(&replica.view()));
            let is_unread = log.is_some_and(|log| log.log_start() == log.log_end());
            injury.hidden_from != Some(machine.boot) && (self.is_healed || !is_unread)
        });
        process.epoch == registered
            && process.applied() == image.version()
            && is_in_sync
            && is_in_view
    }

    /// Restarts the nodes whose damage only a start can find.
    pub(super) fn reveal_damage(&mut self) {
        for node in 0..self.nodes.len() {
            let is_hidden = self.nodes.get(node).is_some_and(|machine| {
                let mut injuries = machine.injuries.iter();
                injuries.any(|injury| injury.hidden_from == Some(machine.boot))
            });
            if is_hidden {
                self.end(node, Ending::Killed);
            }
        }
    }

    /// Flips a bit in a cluster at rest, for a history in which no planned damage could be done
    /// safely.
    pub(super) fn damage_at_rest(&mut self) {
        (self.degraded, self.wiped, self.armed) = Default::default();
        for node in 0..self.nodes.len() {
            let damage = Damage {
                target: Target::Segment,
                harm: Harm::FlipBit,
                seed: self.rng.next_u64(),
            };
            self.damage(node, damage);
        }
    }

    /// Simulates an operator who skips the offsets that the leaders still lack. The final check
    /// fails if any of those records were committed and not deleted.
    pub(super) fn skip_lost_records(&mut self) {
        for node in 0..self.nodes.len() {
            let damaged = self.process(node).map(|it| it.replicas.damaged());
            for replica in damaged.into_iter().flatten() {
                let holes = replica.condition().map_or_default(|it| it.holes);
                if !holes.is_empty() && self.leads(node, replica.key()) {
                    self.tell(|| format!("{} skips {holes:?}", node + 1));
                    for hole in &holes {
                        self.oracle.give_up(replica.key(), hole);
                    }
                    drop(replica.skip(holes));
                    self.touch(node);
                }
            }
        }
    }
}

enum Scrub {
    Intact,
    Damaged,
    /// A segment could not be read, because work on its files is under way.
    Incomplete,
}

fn scrub(log: &LogView) -> Scrub {
    if log.is_suspect() || log.holes().next().is_some() {
        return Scrub::Incomplete;
    }
    let mut next = Some(log.log_start()).filter(|start| *start < log.log_end());
    while let Some(from) = next {
        let step = log.scrub(from, 1 << 20);
        if step.is_damaged {
            return Scrub::Damaged;
        }
        if step.bytes == 0 {
            return Scrub::Incomplete;
        }
        next = step.next;
    }
    match batches(log, 0, u64::MAX) {
        Ok(_) => Scrub::Intact,
        Err(_) => Scrub::Incomplete,
    }
}

fn is_undamaged(replica: &Replica) -> bool {
    let condition = replica.condition();
    condition.is_some_and(|it| it.holes.is_empty() && !it.is_suspect && it.conflict.is_none())
}
