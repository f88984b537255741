//! Places the replicas of new partitions, striping them across racks and then across the brokers of
//! each rack.
//!
//! The partitions are placed in rounds, in each of which every broker that may lead does so once.
//! A partition takes its leader from the next rack that has such a broker left, and its followers
//! from the following racks in turn. Each rack supplies the broker that has the fewest replicas so
//! far. The racks and brokers are shuffled for each round, so that a leader does not always get the
//! same followers.
//!
//! - A partition's replicas are on distinct brokers, and the first replica's broker is neither
//!   fenced nor stopping.
//! - A broker whose directories are all in `cordoned.log.dirs` gets no replica. A broker with full
//!   disks gets a replica only if there are too few other brokers or racks.
//! - A partition uses every rack with free disk space before it uses any rack twice.
//! - A broker can be avoided, but only while that costs no replica, no running replica and no rack.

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

#[derive(Clone, Copy, Debug)]
struct Candidate {
    id: BrokerId,
    /// The replicas that this placer has given it.
    replicas: usize,
    /// Whether it has led a partition in the current round.
    has_led: bool,
}

#[derive(Clone, Debug, Default)]
struct Rack {
    /// The brokers that may lead.
    unfenced: Vec<Candidate>,
    fenced: Vec<Candidate>,
}

impl Rack {
    fn take_leader(&mut self) -> Option<BrokerId> {
        let waiting = self.unfenced.iter_mut().filter(|it| !it.has_led);
        let leader = waiting.min_by_key(|it| it.replicas)?;
        leader.has_led = true;
        leader.replicas += 1;
        Some(leader.id)
    }

    /// A broker that has yet to lead will get a replica for that, so it comes last among its equals.
    fn take_follower(&mut self, taken: &[BrokerId]) -> Option<BrokerId> {
        let follower = [&mut self.unfenced, &mut self.fenced]
            .into_iter()
            .find_map(|brokers| {
                let free = brokers.iter_mut().filter(|it| !taken.contains(&it.id));
                free.min_by_key(|it| (it.replicas, !it.has_led))
            })?;
        follower.replicas += 1;
        Some(follower.id)
    }
}

/// How many brokers and racks one partition can use.
#[derive(PartialEq, Eq)]
struct Spread {
    brokers: usize,
    unfenced_brokers: usize,
    racks: usize,
    unfenced_racks: usize,
}

impl Spread {
    fn of(racks: &[Rack], replication_factor: usize) -> Self {
        let count =
            |of: fn(&Rack) -> usize| racks.iter().map(of).sum::<usize>().min(replication_factor);
        Self {
            brokers: count(|rack| rack.unfenced.len() + rack.fenced.len()),
            unfenced_brokers: count(|rack| rack.unfenced.len()),
            racks: count(|_| 1),
            unfenced_racks: count(|rack| usize::from(!rack.unfenced.is_empty())),
        }
    }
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
    /// The rack that is asked first for the next leader.
    start: usize,
    unfenced_count: usize,
    /// The partitions that are left in the current round.
    round_left: usize,
}

impl ReplicaPlacer {
    /// Creates a placer for the brokers that are not being decommissioned. One that is stopping
    /// counts as fenced. A drained or unhealthy broker is placed as a leader only if no other broker
    /// can lead.
    pub(super) fn new(image: &MetadataImage) -> Self {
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
            if assignments == Assignments::Nothing {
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
            let brokers = if !broker.is_active() || leads_nothing {
                &mut rack.fenced
            } else {
                &mut rack.unfenced
            };
            brokers.push(Candidate {
                id: broker.id,
                replicas: 0,
                has_led: false,
            });
        }
        let mut full_racks = RoundRobinBrokers::default();
        let is_in_full_rack = |id: &mut BrokerId| {
            let broker = image.brokers().find(*id);
            broker.is_some_and(|it| !racks.contains_key(&it.rack.as_deref()))
        };
        full_racks
            .brokers
            .extend(full.brokers.extract_if(.., is_in_full_rack));
        let racks: Vec<Rack> = racks.into_values().collect();
        let unfenced_count = racks.iter().map(|rack| rack.unfenced.len()).sum();
        Self {
            racks,
            full,
            full_racks,
            cordoned_count,
            start: 0,
            unfenced_count,
            round_left: 0,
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

    /// Gives no replicas to as many of `brokers` as partitions with `replication_factor` replicas
    /// can do without.
    pub(super) fn avoid(
        &mut self,
        mut brokers: Vec<BrokerId>,
        replication_factor: usize,
        draw: &mut Draw,
    ) {
        // If some of them are needed, each topic gets other ones.
        draw.shuffle(&mut brokers);
        for id in brokers {
            let mut racks = self.racks.clone();
            for rack in &mut racks {
                rack.unfenced.retain(|it| it.id != id);
                rack.fenced.retain(|it| it.id != id);
            }
            racks.retain(|rack| !rack.unfenced.is_empty() || !rack.fenced.is_empty());
            if Spread::of(&racks, replication_factor) == Spread::of(&self.racks, replication_factor)
            {
                self.racks = racks;
            }
        }
        self.unfenced_count = self.racks.iter().map(|rack| rack.unfenced.len()).sum();
    }

    fn count_brokers_in_racks(&self) -> usize {
        let of = |rack: &Rack| rack.unfenced.len() + rack.fenced.len();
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
        if self.round_left == 0 {
            self.begin_round(draw);
        }
        self.round_left -= 1;
        let mut replicas = Vec::with_capacity(replication_factor);
        let mut leader_rack = self.start;
        for step in 0..self.racks.len() {
            let at = self.start.wrapping_add(step) % self.racks.len();
            if let Some(leader) = self.racks.get_mut(at).and_then(Rack::take_leader) {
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
            let follower = self
                .racks
                .get_mut(at)
                .and_then(|rack| rack.take_follower(&replicas));
            replicas.extend(follower);
        }
        replicas.extend((striped..replication_factor).filter_map(|_| {
            self.full_racks
                .take_next_broker()
                .or_else(|| self.full.take_next_broker())
        }));
        self.full.rotate_for_next_partition();
        self.full_racks.rotate_for_next_partition();
        self.start = leader_rack + 1;
        Ok(replicas)
    }

    fn begin_round(&mut self, draw: &mut Draw) {
        self.round_left = self.unfenced_count;
        draw.shuffle(&mut self.racks);
        for rack in &mut self.racks {
            draw.shuffle(&mut rack.unfenced);
            draw.shuffle(&mut rack.fenced);
            for broker in &mut rack.unfenced {
                broker.has_led = false;
            }
        }
    }
}
