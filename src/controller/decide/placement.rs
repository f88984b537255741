//! Places the replicas of new partitions, striping them across racks and then across the brokers of
//! each rack.
//!
//! Each partition takes its leader from the next rack that has an unfenced broker, and its
//! followers from the following racks in turn. The starting rack and each rack's starting broker
//! advance by one for each partition. With N unfenced brokers, the racks and brokers are shuffled
//! after every N partitions, so that a leader does not always get the same followers.
//!
//! - A partition's replicas are on distinct brokers, and the first replica's broker is never
//!   fenced.
//! - A broker whose directories are all in `cordoned.log.dirs` gets no replica. A broker with full
//!   disks gets a replica only if there are too few other brokers or racks.
//! - A partition uses every rack with free disk space before it uses any rack twice. Leaders rotate
//!   over racks and their unfenced brokers.

use std::collections::BTreeMap;

use ottla_metadata::image::{Assignments, Vacancy};
use ottla_metadata::{BrokerId, MetadataImage};

use crate::command::PlacementError;
use crate::decide::Draw;

/// A list of brokers that are selected in round-robin order.
#[derive(Debug, Default)]
struct RoundRobinBrokers {
    brokers: Vec<BrokerId>,
    start: usize,
    taken: usize,
}

impl RoundRobinBrokers {
    fn take_next_broker(&mut self) -> Option<BrokerId> {
        if self.taken >= self.brokers.len() {
            return None;
        }
        let at = self
            .start
            .wrapping_add(self.taken)
            .checked_rem(self.brokers.len())?;
        self.taken += 1;
        self.brokers.get(at).copied()
    }

    fn rotate_for_next_partition(&mut self) {
        self.taken = 0;
        self.start = self.start.wrapping_add(1);
    }
}

#[derive(Debug, Default)]
struct Rack {
    unfenced: RoundRobinBrokers,
    fenced: RoundRobinBrokers,
}

/// Chooses the replicas for one partition at a time.
#[derive(Debug)]
pub(super) struct ReplicaPlacer {
    racks: Vec<Rack>,
    full: RoundRobinBrokers,
    /// The brokers that have full disks, and whose rack has no usable broker with free space. The
    /// remaining brokers with full disks are in `full`.
    full_racks: RoundRobinBrokers,
    cordoned_count: usize,
    start: usize,
    unfenced_count: usize,
    until_shuffle: usize,
}

impl ReplicaPlacer {
    /// Creates a placer for the brokers that are neither shutting down nor being decommissioned. A
    /// drained or unhealthy broker is placed as a leader only if no other broker can lead.
    pub(super) fn new(image: &MetadataImage, draw: &mut Draw) -> Self {
        let assignments_of = |id| match image.assignments(id) {
            Assignments::All if image.ailment(id).is_some() => Assignments::Replicas,
            given => given,
        };
        let active = |vacancy| {
            let brokers = image.brokers().iter();
            brokers
                .filter(move |broker| broker.is_active() && image.vacancy(broker.id) == vacancy)
                .map(|broker| assignments_of(broker.id))
        };
        // Brokers with full disks are avoided only if another broker has room. Otherwise they get
        // replicas as usual.
        let has_room = active(Vacancy::Open).any(|it| it != Assignments::Nothing);
        let best = if has_room {
            Vacancy::Open
        } else {
            Vacancy::Full
        };
        let has_leaders = active(best).any(|it| it == Assignments::All);
        let mut full = RoundRobinBrokers::default();
        let mut cordoned_count = 0;
        let mut racks: BTreeMap<Option<&str>, Rack> = BTreeMap::new();
        for broker in image.brokers().iter() {
            let assignments = assignments_of(broker.id);
            if broker.in_controlled_shutdown || assignments == Assignments::Nothing {
                continue;
            }
            let vacancy = image.vacancy(broker.id);
            if vacancy == Vacancy::Cordoned {
                cordoned_count += 1;
                continue;
            }
            if vacancy == Vacancy::Full && has_room {
                full.brokers.push(broker.id);
                continue;
            }
            let rack = racks.entry(broker.rack.as_deref()).or_default();
            let leads_nothing = has_leaders && assignments == Assignments::Replicas;
            let ring = if broker.is_fenced || leads_nothing {
                &mut rack.fenced
            } else {
                &mut rack.unfenced
            };
            ring.brokers.push(broker.id);
        }
        let mut full_racks = RoundRobinBrokers::default();
        let is_in_full_rack = |id: &mut BrokerId| {
            let broker = image.brokers().find(*id);
            broker.is_some_and(|it| !racks.contains_key(&it.rack.as_deref()))
        };
        full_racks
            .brokers
            .extend(full.brokers.extract_if(.., is_in_full_rack));
        let mut racks: Vec<Rack> = racks.into_values().collect();
        for rack in &mut racks {
            rack.unfenced.start = draw.position(rack.unfenced.brokers.len());
            rack.fenced.start = draw.position(rack.fenced.brokers.len());
        }
        let unfenced_count = racks.iter().map(|rack| rack.unfenced.brokers.len()).sum();
        let start = draw.position(racks.len());
        Self {
            racks,
            full,
            full_racks,
            cordoned_count,
            start,
            unfenced_count,
            until_shuffle: unfenced_count,
        }
    }

    /// The number of brokers from which a new topic's default replication factor is derived. Full
    /// and cordoned brokers are included, because a temporary condition must not lower a topic's
    /// replication factor permanently.
    pub(super) fn broker_count(&self) -> usize {
        self.count_brokers_in_racks()
            + self.full.brokers.len()
            + self.full_racks.brokers.len()
            + self.cordoned_count
    }

    fn count_brokers_in_racks(&self) -> usize {
        let of = |rack: &Rack| rack.unfenced.brokers.len() + rack.fenced.brokers.len();
        self.racks.iter().map(of).sum()
    }

    /// Checks that there are enough usable brokers for `replication_factor` replicas, and that at
    /// least one of these brokers can lead.
    pub(super) fn check_replication_factor(
        &self,
        replication_factor: usize,
    ) -> Result<(), PlacementError> {
        if replication_factor == 0 {
            return Err(PlacementError::NotPositive);
        }
        let registered = self.broker_count();
        let cordoned = self.cordoned_count;
        let is_short = self.unfenced_count == 0 || replication_factor > registered - cordoned;
        if is_short && cordoned > 0 && replication_factor <= registered {
            return Err(PlacementError::Cordoned {
                wanted: replication_factor,
                cordoned,
            });
        }
        if self.unfenced_count == 0 {
            return Err(PlacementError::NobodyActive);
        }
        if replication_factor > registered {
            return Err(PlacementError::TooFewBrokers {
                wanted: replication_factor,
                registered,
            });
        }
        Ok(())
    }

    /// The replicas of the next partition, the leader first.
    pub(super) fn place_next_partition(
        &mut self,
        replication_factor: usize,
        draw: &mut Draw,
    ) -> Result<Vec<BrokerId>, PlacementError> {
        self.check_replication_factor(replication_factor)?;
        if self.until_shuffle == 0 {
            self.shuffle(draw);
        }
        self.until_shuffle -= 1;
        let mut replicas = Vec::with_capacity(replication_factor);
        let mut leader_rack = self.start;
        for step in 0..self.racks.len() {
            let at = self.start.wrapping_add(step) % self.racks.len();
            if let Some(leader) = self
                .racks
                .get_mut(at)
                .and_then(|rack| rack.unfenced.take_next_broker())
            {
                replicas.push(leader);
                leader_rack = at;
                break;
            }
        }
        // The leader's rack already has a replica, so the followers start at the next rack.
        let mut at = leader_rack;
        // If too few racks have free space, put one replica in a rack whose disks are all full,
        // rather than a second replica in another rack. A full disk is temporary, whereas the
        // placement is permanent. This is done only for a replication factor of at least 3.
        let needs_rack =
            replication_factor > self.racks.len().max(2) && !self.full_racks.brokers.is_empty();
        let striped =
            (replication_factor - usize::from(needs_rack)).min(self.count_brokers_in_racks());
        while replicas.len() < striped {
            at = at.wrapping_add(1) % self.racks.len();
            if let Some(rack) = self.racks.get_mut(at) {
                replicas.extend(
                    rack.unfenced
                        .take_next_broker()
                        .or_else(|| rack.fenced.take_next_broker()),
                );
            }
        }
        replicas.extend((striped..replication_factor).filter_map(|_| {
            self.full_racks
                .take_next_broker()
                .or_else(|| self.full.take_next_broker())
        }));
        self.full.rotate_for_next_partition();
        self.full_racks.rotate_for_next_partition();
        self.start = self.start.wrapping_add(1);
        for rack in &mut self.racks {
            rack.unfenced.rotate_for_next_partition();
            rack.fenced.rotate_for_next_partition();
        }
        Ok(replicas)
    }

    fn shuffle(&mut self, draw: &mut Draw) {
        self.until_shuffle = self.unfenced_count;
        if self.unfenced_count > 1 {
            draw.shuffle(&mut self.racks);
            for rack in &mut self.racks {
                draw.shuffle(&mut rack.unfenced.brokers);
                draw.shuffle(&mut rack.fenced.brokers);
            }
        }
    }
}
