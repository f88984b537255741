//! Takes random layouts through growth, deaths, decommissions and outages, with the real rules for
//! replicas and votes, and checks what they survive at rest.

use std::collections::{BTreeMap, BTreeSet};

use ottla_balance::survival::Loss;
use ottla_balance::{Extent, draft};
use ottla_raft::members::{Change, Seating, Spreading, Step};
use ottla_raft::{LogIndex, Member, Metrics, NodeId, Replica, Term};
use proptest::collection::vec;
use proptest::prelude::*;

use super::zoned::{Zoned, number};
use super::*;
use crate::survival::outages;

const NODES_MAX: usize = 12;

fn node(id: BrokerId) -> NodeId {
    NodeId(number(id).into())
}

impl Zoned {
    fn running(&self) -> Vec<BrokerId> {
        let brokers = self.world.image.brokers().iter();
        brokers.filter(|it| !it.is_fenced).map(|it| it.id).collect()
    }

    fn rack_of(&self, id: BrokerId) -> String {
        self.world
            .image
            .brokers()
            .find(id)
            .unwrap()
            .rack
            .clone()
            .unwrap()
    }

    fn running_in(&self, loss: &Loss) -> Vec<BrokerId> {
        let mut ids = self.running();
        ids.retain(|id| [Loss::Node(*id), Loss::Rack(self.rack_of(*id))].contains(loss));
        ids
    }

    fn has_majority_without(&self, lost: &[BrokerId]) -> bool {
        let left = self
            .running()
            .into_iter()
            .filter(|id| self.voters.contains(id) && !lost.contains(id));
        2 * left.count() > self.voters.len()
    }

    /// The quorum as its leader sees it. Every fenced node counts as dead.
    fn quorum(&self, leader: NodeId) -> (Metrics, Seating) {
        let mut seating = Seating::default();
        let mut observers = BTreeMap::new();
        let mut replicas = BTreeMap::new();
        for broker in self.world.image.brokers().iter() {
            let id = node(broker.id);
            let directory = ottla_raft::DirectoryId([0; 16]);
            observers.insert(
                id,
                Member {
                    directory,
                    address: String::new(),
                },
            );
            let since_answer = (!broker.is_fenced).then_some(Duration::ZERO);
            replicas.insert(
                id,
                Replica {
                    log_end: Some(LogIndex(1)),
                    since_answer,
                    ..Replica::default()
                },
            );
            seating.joined.insert(id);
            seating.racks.insert(id, self.rack_of(broker.id));
            seating.dead.extend(broker.is_fenced.then_some(id));
        }
        seating.leaving.votes = self.world.image.leaving().map(node).collect();
        let voters: BTreeSet<_> = self.voters.iter().copied().map(node).collect();
        let metrics = Metrics {
            node: leader,
            term: Term(1),
            leader: Some(leader),
            log_end: LogIndex(1),
            high_watermark: LogIndex(1),
            applied: None,
            snapshot: None,
            purged: None,
            voters: observers
                .extract_if(.., |id, _| voters.contains(id))
                .collect(),
            voter_sets: vec![voters],
            observers,
            membership_at: None,
            replicas,
            is_disk_full: false,
        };
        (metrics, seating)
    }

    fn settle_votes(&mut self) {
        let spreading = Spreading {
            moves_votes: true,
            ..Spreading::default()
        };
        let can_lead = |id: &BrokerId| self.voters.contains(id) && self.world.image.may_vote(*id);
        let mut leader = node(self.running().into_iter().find(can_lead).unwrap());
        for _ in 0..20 {
            let (metrics, seating) = self.quorum(leader);
            match seating.next_step(&metrics, &[], &spreading) {
                None => return,
                Some(Step::Transfer(to)) => leader = to,
                Some(Step::Change(Change::Voters(after) | Change::FewerVotes(after))) => {
                    self.voters = after
                        .iter()
                        .map(|id| broker(id.0.try_into().unwrap()))
                        .collect();
                }
                Some(other) => panic!("{other:?}"),
            }
        }
        panic!("the votes do not come to rest");
    }

    fn rest(&mut self) {
        for _ in 0..50 {
            let before = self.world.image.clone();
            self.settle_votes();
            self.wait(30);
            self.catch_up();
            for id in before.leaving().filter(|id| before.has_node(*id)) {
                if !before.has_any_replica(id) && !self.voters.contains(&id) {
                    self.world
                        .change_broker(number(id), BrokerState::Unregistered);
                }
            }
            if self.world.image.to_records() == before.to_records() {
                return;
            }
        }
        panic!("the replicas do not come to rest");
    }

    /// Compares each answer with what happens when those nodes are really fenced. Returns whether
    /// the cluster survives the loss of every rack.
    fn check_answers(&mut self) -> bool {
        let image = self.world.image.clone();
        let mut working = self.running();
        working.retain(|id| self.voters.contains(id));
        let mut survives = true;
        for outage in outages(
            &self.world.settings.fixed,
            &image,
            working,
            self.voters.len(),
        ) {
            let lost = self.running_in(&outage.loss);
            assert_eq!(outage.stops_quorum, !self.has_majority_without(&lost));
            for id in lost {
                self.stop(number(id));
            }
            let partitions = self
                .world
                .image
                .topics()
                .iter()
                .flat_map(|it| it.partitions());
            let stopped = partitions
                .enumerate()
                .filter(|(_, (_, it))| it.leader.is_none() || it.isr.len() < 2);
            assert_eq!(
                stopped.map(|(position, _)| position).collect::<Vec<_>>(),
                outage.partitions
            );
            survives &= !outage.stops_quorum && outage.partitions.is_empty();
            self.world.image = image.clone();
        }
        survives
    }

    fn check_at_rest(&mut self) {
        self.rest();
        let survives = self.check_answers();
        let running = self.running();
        let image = self.world.image.clone();
        let mut sizes: BTreeMap<String, usize> = BTreeMap::new();
        for id in &running {
            *sizes.entry(self.rack_of(*id)).or_default() += 1;
        }
        let mut holders = image.topics().loads().map(|(id, _)| id);
        if holders.any(|id| !running.contains(&id)) {
            // Three racks always have a destination, unless too many brokers are dead.
            return self.assert_warns(if sizes.len() >= 3 {
                "more than a third"
            } else {
                "healing-blocked"
            });
        }
        if self.voters.iter().any(|id| !running.contains(id)) {
            assert!(running.iter().all(|id| self.voters.contains(id)));
            return self.assert_warns("broker-lost");
        }
        let survey = self.survey();
        let situation =
            spread::situation::Situation::new(&self.world.settings.fixed, &image, &survey);
        let partitions: Vec<_> = situation.movables();
        assert_eq!(
            draft(&situation.places(), &partitions, Extent::Even, usize::MAX).moves,
            []
        );
        let count = self.voters.len();
        let seats: usize = sizes.values().map(|size| (count / 2).min(*size)).sum();
        if sizes.len() >= 3 {
            assert!(
                survives || seats < count || count.is_multiple_of(2),
                "{}",
                self.warnings()
            );
            assert_eq!(self.warnings().contains("rack-critical"), !survives);
        }
    }

    /// Stops nodes, unless that ends the quorum. Returns those that it has stopped.
    fn lose(&mut self, loss: &Loss) -> Vec<BrokerId> {
        let mut lost = self.running_in(loss);
        if !self.has_majority_without(&lost) {
            lost.clear();
        }
        for id in &lost {
            self.stop(number(*id));
        }
        lost
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(150))]

    #[test]
    fn a_cluster_at_rest_survives_every_rack_if_it_can_and_warns_otherwise(
        racks in "[abc]{3,12}|[abcd]{3,12}",
        voter_count in 3..=5_usize,
        events in vec((0..5_u8, 0..NODES_MAX, proptest::char::range('a', 'd')), 0..8),
    ) {
        let mut zoned = Zoned::new(&racks).with("123 231 312 123");
        zoned.world.create_topic(new_topic_with_counts("u", 8, 3)).unwrap();
        zoned.voters = zoned.running().into_iter().take(voter_count).collect();
        zoned.set("", "balance.enable", "true").unwrap();
        zoned.check_at_rest();
        for (new_id, (kind, choice, rack)) in (20..).zip(events) {
            let all: Vec<_> = zoned.world.image.brokers().iter().map(|it| it.id).collect();
            let chosen = all[choice % all.len()];
            let loads: Vec<_> = zoned.world.image.topics().loads().collect();
            let dead_holders = loads.iter().filter(|(_, load)| load.in_sync == 0).count();
            match kind {
                0 | 1 if all.len() < NODES_MAX => zoned.join(new_id, rack),
                // A third death could take a partition's last copy.
                2 if dead_holders < 2 => drop(zoned.lose(&Loss::Node(chosen))),
                // The controller refuses a decommission that leaves too few brokers.
                3 if zoned.has_majority_without(&[chosen]) => drop(zoned.decommission(number(chosen))),
                _ => {
                    let lost = zoned.lose(&Loss::Rack(rack.to_string()));
                    zoned.rest();
                    for id in lost {
                        zoned.start(number(id));
                    }
                }
            }
            zoned.check_at_rest();
        }
    }
}
