//! Simulates one faulty node that stays alive, and the controller's reaction to it (decisions 0044
//! and 0045).
//!
//! The checkups themselves are not simulated. Their conclusions come at random instead, so the
//! invariants must hold even if they are wrong.

use ottla::config::agreement;
use ottla::controller::Command;
use ottla::controller::command::Checkup;
use ottla::metadata::image::Ailment;

use super::node::broker;
use super::plan::{Act, Plan, Planned};
use super::world::World;
use crate::rng::Rng;

/// The kinds that histories with a faulty node must have seen as well.
pub(super) const KINDS: &[&str] = &[
    "quorum port closed to incoming calls",
    "quorum port closed to outgoing calls",
    "broker port closed to incoming calls",
    "broker port closed to outgoing calls",
    "limping process",
    "slow disk",
    "clock a year ahead",
    "clock a year behind",
    "node with settings that delete everything",
    "broker called silent",
    "broker called sick",
    "sidelined broker let back",
    "deleted records copied again",
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Port {
    Quorum,
    Broker,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    Close {
        port: Port,
        is_incoming: bool,
    },
    /// Only marks the fault. Separate pause events in the plan make the node limp.
    Limp,
    SlowDisk,
    Clock {
        days_ahead: i64,
    },
    CalledSilent,
    CalledSick(Ailment),
    Cure,
}

impl Plan {
    /// Gives half of the histories a faulty node, beside their other faults.
    pub(super) fn with_faulty_node(mut self) -> Self {
        let mut rng = Rng::new(self.seed.rotate_left(16)).fork();
        if rng.chance(50) {
            return self;
        }
        let node = rng.index(self.shape.nodes);
        let end = self.events.last().map_or(0, |last| last.at) + 1;
        self.shape.misconfigured = rng.chance(30).then_some(node);
        let mut add = |at, act| self.events.push(Planned { at, act });
        for _ in 0..=rng.below(4) {
            let at = rng.below(end);
            let lasts = 50 + rng.below(900);
            let is_incoming = rng.chance(50);
            let fault = match rng.below(5) {
                0 => Fault::Close {
                    port: Port::Quorum,
                    is_incoming,
                },
                1 => Fault::Close {
                    port: Port::Broker,
                    is_incoming,
                },
                2 => Fault::Limp,
                3 => Fault::SlowDisk,
                _ => Fault::Clock {
                    days_ahead: if rng.chance(50) { 365 } else { -365 },
                },
            };
            add(at, Act::Fault(node, fault));
            for paused in (at..at + lasts)
                .step_by(100)
                .filter(|_| fault == Fault::Limp)
            {
                add(paused, Act::Pause(node));
                add(paused + 90, Act::Resume(node));
            }
            let ailments = [Ailment::Slow, Ailment::Unreachable, Ailment::Isolated];
            let called = ailments
                .get(rng.index(4))
                .map_or(Fault::CalledSilent, |it| Fault::CalledSick(*it));
            let blamed = if rng.chance(80) {
                node
            } else {
                rng.index(self.shape.nodes)
            };
            add(at + rng.below(lasts), Act::Fault(blamed, called));
            add(at + lasts, Act::Fault(node, Fault::Cure));
        }
        self.events.sort_by_key(|planned| planned.at);
        self
    }
}

impl World<'_> {
    pub(super) fn fault(&mut self, node: usize, fault: Fault) {
        let id = broker(node);
        let image = self.quorum.image();
        let epoch = image.brokers().find(id).map_or_default(|it| it.epoch);
        let kind = match fault {
            Fault::Close { port, is_incoming } => {
                self.links.close(node, port, is_incoming);
                KINDS[2 * port as usize + usize::from(!is_incoming)]
            }
            Fault::Limp => "limping process",
            Fault::SlowDisk => {
                self.nodes[node].disk_slowness = 50 + self.rng.below(150);
                "slow disk"
            }
            Fault::Clock { days_ahead } => {
                self.nodes[node].set_days_ahead(days_ahead);
                if days_ahead > 0 {
                    "clock a year ahead"
                } else {
                    "clock a year behind"
                }
            }
            Fault::CalledSilent => {
                self.ask_controller(Command::Checkup(Checkup::Silent(id, epoch)));
                "broker called silent"
            }
            Fault::CalledSick(ailment) => {
                self.ask_controller(Command::Checkup(Checkup::Health(id, epoch, Some(ailment))));
                "broker called sick"
            }
            Fault::Cure => {
                self.links.reopen(node);
                self.nodes[node].disk_slowness = 0;
                self.nodes[node].set_days_ahead(0);
                if image.ailment(id).is_none() {
                    return;
                }
                self.ask_controller(Command::Checkup(Checkup::Health(id, epoch, None)));
                "sidelined broker let back"
            }
        };
        self.counts.add(kind);
    }

    /// Whether the node whose settings delete everything would hold the only replica. No other node
    /// could keep the records then.
    pub(super) fn is_misconfigured_alone(&self, replicas: &[i32]) -> bool {
        let misconfigured = self.plan.shape.misconfigured;
        misconfigured.is_some_and(|node| replicas == [broker(node).get()])
    }

    /// Makes the controller record the settings of all nodes, if they differ.
    pub(super) fn declare_settings(&mut self) {
        if self.plan.shape.misconfigured.is_some() {
            self.counts.add("node with settings that delete everything");
            for node in 0..self.nodes.len() {
                let settings = agreement::declare(self.config_of(node), None);
                self.ask_controller(Command::Checkup(Checkup::Settings(broker(node), settings)));
            }
        }
    }
}
