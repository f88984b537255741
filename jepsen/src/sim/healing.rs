//! The cluster's histories with racks, nodes that die for good, and healing after one second.
//!
//! Every move that no client has asked for is checked against invariant H1. In the end, all
//! partitions must be whole without the dead nodes. An operator decommissions those only where
//! healing has a reason to wait. Half of the histories also balance automatically, and must come to
//! rest. Most have nodes whose settings differ, and some a producer that is faster than the throttle.

mod busy;
pub(super) mod odd_nodes;

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla::config::agreement;
use ottla::controller::command::{
    AlterConfigs, AlterResource, Checkup, ConfigChange, ConfigOp, LogSizes, NamedResource,
};
use ottla::controller::decide::{Draw, decide};
use ottla::controller::survey::{Clocks, Disks};
use ottla::controller::{Command, Sessions};
use ottla::metadata::record::Entry;
use ottla::metadata::{BrokerId, MetadataDelta, MetadataImage, PartitionImage};
use ottla::replica::ReplicaKey;

use super::call::Asked;
use super::check::Violation;
use super::disks::is_fault;
use super::node::{broker, position};
use super::plan::{Act, Plan, Planned};
use super::run::{Options, Report};
use super::simulated::{Outcome, Simulated};
use super::world::World;
use crate::decisions::state;
use crate::rng::Rng;
use odd_nodes::Lack;

const NODES: usize = 6;
/// Enough nodes remain for the quorum, and for every replica.
const DEATHS_MAX: usize = 2;

pub(super) const KINDS: &[&str] = &[
    "node dead for good",
    "second node dead for good",
    "dead replica replaced",
    "replica of a returning node replaced",
    "dead target replaced",
    "replica moved for balance",
    "whole again without an operator",
    "dead node decommissioned",
    Lack::Retention.kind(),
    Lack::Store.kind(),
    Lack::BatchLimit.kind(),
    Lack::Rack.kind(),
    "repair held back by a node's settings",
    "copy beside a producer that is faster than the throttle",
];

/// Runs histories.
pub fn run(options: &Options) -> Report {
    super::run::run::<HealingPlan>(options)
}

#[derive(Clone, Debug)]
struct HealingPlan(Plan);

impl Simulated for HealingPlan {
    const KINDS: &'static [&'static str] = KINDS;

    fn draw(seed: u64, events: usize) -> Self {
        let mut plan = Plan::draw_for(seed, events, Some(NODES));
        let mut rng = Rng::new(!seed);
        plan.shape.heals = true;
        plan.shape.racks = if rng.chance(80) { 3 } else { 0 };
        // Each new controller begins to wait again, so these histories have fewer other faults.
        let kept_percent = 5 + rng.below(40);
        for planned in &mut plan.events {
            let is_rare =
                is_fault(planned.act) || matches!(planned.act, Act::Start(_) | Act::Move { .. });
            if is_rare && !rng.chance(kept_percent) {
                planned.act = Act::Produce {
                    partition: 0,
                    to_all: true,
                };
            }
        }
        let end = plan.events.last().map_or(0, |last| last.at) + 1;
        let mut add = |at, act| plan.events.push(Planned { at, act });
        for at in [rng.below(end / 3), rng.below(end), end] {
            add(at, Act::Die(rng.index(NODES)));
        }
        if rng.chance(30) {
            let at = rng.below(end);
            for node in (rng.index(3)..NODES).step_by(3) {
                add(at, Act::Kill(node));
                add(at + 500 + rng.below(1500), Act::Start(node));
            }
        }
        plan.events.sort_by_key(|planned| planned.at);
        plan.shape.balances = rng.chance(50);
        plan.shape.lacks = Lack::draw(&mut rng, NODES);
        plan.shape.has_fast_producer = plan.shape.balances && rng.chance(25);
        if plan.shape.has_fast_producer {
            plan.shape.throttle = Some(busy::RATE);
            plan.shape.response_bytes = busy::RESPONSE_BYTES;
        }
        Self(plan)
    }

    fn event_count(&self) -> usize {
        self.0.event_count()
    }

    fn without(&self, at: usize, count: usize) -> Self {
        Self(self.0.without(at, count))
    }

    fn lines(&self) -> Vec<String> {
        self.0.lines()
    }

    fn play(&self, is_told: bool) -> Outcome {
        self.0.play(is_told)
    }
}

fn without(partition: &PartitionImage, some: &[BrokerId]) -> BTreeSet<BrokerId> {
    let replicas = partition.replicas.iter().copied();
    replicas.filter(|id| !some.contains(id)).collect()
}

impl World<'_> {
    /// The most replicas that the nodes which never die can hold.
    pub(super) fn factor_max(&self) -> usize {
        self.nodes.len() - if self.plan.shape.heals { DEATHS_MAX } else { 0 }
    }

    /// A node dies only if no record depends on it, and if its rack keeps a node.
    pub(super) fn die(&mut self, node: usize) {
        let is_beside_dead = self.dead.iter().any(|other| other % 3 == node % 3);
        let is_needed = !self.may_degrade(node, true) && !self.has_stand_ins(node);
        if is_beside_dead || self.dead.len() == DEATHS_MAX || is_needed {
            return;
        }
        self.lose_disk(node);
        self.counts.add(if self.dead.is_empty() {
            "node dead for good"
        } else {
            "second node dead for good"
        });
        self.dead.insert(node);
    }

    /// Whether no node is short of records, and every partition has another replica in sync. With
    /// `min.insync.replicas=1`, only this shows that no record depends on the node.
    fn has_stand_ins(&self, node: usize) -> bool {
        let image = self.quorum.image();
        let mut partitions = image.topics().iter().flat_map(|it| it.partitions());
        self.degraded.is_empty()
            && self.armed.is_empty()
            && partitions.all(|(_, it)| it.isr.iter().any(|id| *id != broker(node)))
    }

    pub(super) fn has_dead_replica(&self, partition: &PartitionImage) -> bool {
        partition
            .replicas
            .iter()
            .any(|id| self.dead.contains(&position(*id)))
    }

    /// Plays the surveyor of the controller's node. The simulated disks have no limit.
    pub(super) fn survey(&mut self, node: usize) {
        let now = self.mono();
        let is_due = self.rng.chance(30);
        let declarations = self.missing_declarations();
        let Some(process) = self.nodes.get_mut(node).and_then(|it| it.process.as_mut()) else {
            return;
        };
        process.throttle.pace_healing(true);
        process.throttle.cover_all_moves(self.plan.shape.balances);
        let Some(controller) = process
            .controller
            .as_mut()
            .filter(|it| it.is_active && is_due)
        else {
            return;
        };
        let image = process.publisher.image();
        for declaration in declarations {
            controller.take(now, Asked::by_nobody(Command::Checkup(declaration)));
        }
        let mut survey = controller.clocks.survey(now, &self.settings, &image);
        if survey.needs_disks(&self.settings, &image) {
            survey.disks = Some(Arc::new(Disks::of_sizes(&image, LogSizes::default())));
            controller.take(
                now,
                Asked::by_nobody(Command::MoveReplicas(Arc::new(survey))),
            );
        }
    }

    /// The declarations that the checkups would deliver now. Each one may be late.
    fn missing_declarations(&mut self) -> Vec<Checkup> {
        let image = self.quorum.image();
        let mut missing = Vec::new();
        for node in 0..self.nodes.len() {
            let id = broker(node);
            let is_missing = image.has_node(id) && image.declared_settings().all(|it| it.0 != id);
            if is_missing && (node == 0 || self.rng.chance(20)) {
                missing.push(Checkup::Settings(
                    id,
                    agreement::declare(self.config_of(node), None),
                ));
            }
        }
        missing
    }

    pub(super) fn count_odd_nodes(&mut self) {
        for (_, lack) in &self.plan.shape.lacks {
            self.counts.add(lack.kind());
        }
    }

    /// Checks the moves that the controller starts in an entry, and tells the oracle their targets.
    pub(super) fn check_healing(
        &mut self,
        before: &MetadataImage,
        entry: &Entry,
    ) -> Result<(), Violation> {
        let mut image = before.clone();
        for record in &entry.records {
            let earlier = image.clone();
            let applied = image.apply_records(std::slice::from_ref(record));
            applied.map_err(|error| Violation::new("M1", error.to_string()))?;
            for (&(topic, partition), change) in
                &MetadataDelta::between(&earlier, &image).partitions
            {
                if let Some(old) = &change.old {
                    self.check_target(&earlier, ReplicaKey { topic, partition }, old, &change.new)?;
                }
            }
        }
        if !self.is_operator_here && image.leaving().next().is_some() {
            return Err(Violation::new(
                "H1",
                "a broker is decommissioned".to_owned(),
            ));
        }
        Ok(())
    }

    fn check_target(
        &mut self,
        image: &MetadataImage,
        key: ReplicaKey,
        old: &PartitionImage,
        new: &PartitionImage,
    ) -> Result<(), Violation> {
        let from = without(old, &old.removing_replicas);
        let to = without(new, &new.removing_replicas);
        let is_cancelled = to == without(old, &old.adding_replicas);
        if from == to
            || is_cancelled
            || !self
                .oracle
                .targets
                .insert((key, to.iter().map(|id| id.get()).collect()))
        {
            return Ok(());
        }
        let registration = |id: &BrokerId| image.brokers().find(*id);
        let racks = |ids: &BTreeSet<BrokerId>| {
            let racks = ids.iter().filter_map(registration).flat_map(|it| &it.rack);
            racks.collect::<BTreeSet<_>>().len()
        };
        let mut taken = from.difference(&to).filter_map(registration);
        let is_decommission = image.leaving().any(|id| old.has_replica(id));
        let is_whole = old.isr.len() == old.replicas.len() && !old.is_reassigning();
        let is_balancing = self.plan.shape.balances && is_whole && !is_decommission;
        let faults = [
            (to.len() != from.len(), "changes the factor"),
            (
                !is_balancing
                    && taken.any(|it| {
                        !it.is_fenced
                            && old.directory_of(it.id).is_some_and(|dir| it.is_online(dir))
                    }),
                "moves a healthy replica",
            ),
            (
                racks(&to) < racks(&from) && !is_decommission,
                "leaves a rack",
            ),
            (
                old.leader.is_none() && !is_decommission,
                "has no leader to copy from",
            ),
            (
                new.leader.is_some_and(|id| !old.isr.contains(&id)),
                "elects a replica that lags",
            ),
        ];
        if let Some((_, what)) = faults.iter().find(|(is_found, _)| *is_found) {
            let text = format!("an automatic move {what}: {} -> {}", state(old), state(new));
            return Err(Violation::new("H1", text));
        }
        let shape = &self.plan.shape;
        let origin = without(old, &old.adding_replicas);
        let flaw = shape.flaw_of_move((image, key.topic), (&origin, &from), &to, is_balancing);
        if let Some(what) = flaw.filter(|_| !is_decommission) {
            let text = format!("an automatic move {what}: {} -> {}", state(old), state(new));
            return Err(Violation::new("H3", text));
        }
        for id in from.difference(&to).filter(|_| !is_decommission) {
            self.counts.add(if is_balancing {
                "replica moved for balance"
            } else if !old.is_settled(*id) {
                "dead target replaced"
            } else if self.dead.contains(&position(*id)) {
                "dead replica replaced"
            } else {
                "replica of a returning node replaced"
            });
        }
        Ok(())
    }

    /// Checks that the controller would start no further move.
    pub(super) fn check_at_rest(&self) -> Result<(), Violation> {
        let image = self.quorum.image();
        let mut survey = Clocks::default().survey(self.mono(), &self.settings, &image);
        survey.disks = Some(Arc::new(Disks::of_sizes(&image, LogSizes::default())));
        let command = Command::MoveReplicas(Arc::new(survey));
        let decided = decide(
            &self.settings,
            &image,
            &command,
            &mut Draw::new(0),
            &Sessions::default(),
        );
        if decided.records.is_empty() {
            return Ok(());
        }
        let text = format!("the moves do not come to rest: {:?}", decided.records);
        Err(Violation::new("liveness", text))
    }

    fn has_full_substitute(&self, partition: &PartitionImage) -> bool {
        let is_free =
            |node: &usize| !self.dead.contains(node) && !partition.has_replica(broker(*node));
        let settled = without(partition, &partition.adding_replicas).into_iter();
        let mut dead = settled.map(position).filter(|it| self.dead.contains(it));
        dead.any(|dead| {
            let mut others = (0..self.nodes.len()).filter(is_free);
            others.any(|other| self.plan.shape.is_full_substitute(dead, other))
        })
    }

    /// The operator removes the dead nodes that healing has left with replicas. Healing must have
    /// had a reason for each of those.
    pub(super) fn decommission_dead_nodes(&mut self) -> Result<(), Violation> {
        let image = self.quorum.image();
        let mut holders: Vec<_> = self.dead.iter().map(|node| broker(*node)).collect();
        holders.retain(|id| image.has_any_replica(*id));
        let are_too_many = 3 * holders.len() > image.topics().loads().count();
        for (_, partition) in image.topics().iter().flat_map(|it| it.partitions()) {
            // A client's move waits for its dead target.
            let mut settled = without(partition, &partition.adding_replicas).into_iter();
            let is_only_target = settled.all(|id| !self.dead.contains(&position(id)));
            let has_reason = are_too_many || partition.leader.is_none() || is_only_target;
            if !self.has_dead_replica(partition) || has_reason {
                continue;
            }
            if self.plan.shape.lacks.is_empty() || self.has_full_substitute(partition) {
                let text = format!("a dead replica is not replaced: {}", state(partition));
                return Err(Violation::new("liveness", text));
            }
            self.counts.add("repair held back by a node's settings");
        }
        for id in holders {
            self.counts.add("dead node decommissioned");
            let leave = (
                "broker.assignments".to_owned(),
                ConfigOp::Set(Some("none".to_owned())),
            );
            let resources = vec![AlterResource {
                resource: NamedResource::Broker(id.to_string()),
                change: ConfigChange::Incremental(vec![leave]),
            }];
            self.ask_controller(Command::AlterConfigs(AlterConfigs {
                resources,
                validate_only: false,
            }));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn h1_dead_nodes_are_replaced_without_a_loss() {
        let mut replaced = 0;
        for seed in 1..=6 {
            let outcome = HealingPlan::draw(seed, 300).play(false);
            assert_eq!(outcome.violation, None, "seed {seed}");
            replaced += outcome.counts.of("dead replica replaced");
        }
        assert!(replaced > 0);
    }
}
