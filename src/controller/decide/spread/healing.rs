//! Decides which unavailable replicas are replaced (invariant H1, decision 0062).
//!
//! The planner chooses the destinations. This file has the reasons to leave a replica alone.

use std::collections::BTreeMap;
use std::time::Duration;

use ottla_balance::{Draft, Flaw, Hindrance, Repairs, Room, heal};
use ottla_metadata::{BrokerId, PartitionImage};

use super::CONCURRENT_MOVES_MAX;
use super::situation::{Moves, Situation, final_replicas, sources, targets};
use crate::survey::Trouble;

/// Why an unavailable replica is not replaced, however long it waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Brake {
    Drained,
    NoLeader,
    /// Every other broker keeps a replica of the partition, or takes none.
    NoBroker,
    Off,
    TooManyDown,
    /// The unavailable replica may have the only copy of what the leader lacks.
    LeaderDamaged,
    /// The size of the partition is unknown.
    Unmeasured,
    /// Another move of the partition is copying.
    Moving,
    FewerRacks,
    /// The brokers that could take the replica have flaws, such as this one.
    Flawed(BrokerId, Flaw),
    NoSpace,
}

/// An unavailable replica that no move is taking away.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Absent {
    position: usize,
    pub(crate) broker: BrokerId,
    /// The time until it is replaced, or why it is not.
    pub(crate) outlook: Result<Duration, Brake>,
}

impl<'a> Situation<'a> {
    /// Replaces the replicas whose time has come. Even with healing off, a move that takes such a
    /// replica away gets another target if it needs one.
    pub(super) fn healing_moves(&self) -> Moves<'a> {
        if self.survey.disks.is_none() || self.survey.overdue().next().is_none() {
            return Moves::new();
        }
        let mut due = Vec::new();
        let mut repairs = Repairs {
            count_max: CONCURRENT_MOVES_MAX,
            ..Repairs::default()
        };
        for (position, row) in self.rows.iter().enumerate() {
            let partition = row.partition;
            if !self.image.is_being_healed(partition) || partition.leader.is_none() {
                continue;
            }
            if self.is_copying(partition) {
                repairs.running.push(self.size(row));
            }
            if sources(partition).any(|id| self.is_lost(partition, id)) {
                let hopeless = self.hopeless_targets(partition).into_iter();
                due.extend(hopeless.map(|id| (position, id)));
            }
        }
        let absent = self.absent_replicas().into_iter();
        let lost = absent.filter(|it| it.outlook == Ok(Duration::ZERO));
        due.extend(lost.map(|it| (it.position, it.broker)));
        self.moves_of(self.replace(&due, repairs))
    }

    /// Whether a repair is copying, or is not blocked and due within `time`.
    pub(crate) fn has_repairs_within(&self, time: Duration) -> bool {
        let mut partitions = self.rows.iter().map(|row| row.partition);
        let is_due = |it: &Absent| it.outlook.is_ok_and(|left| left <= time);
        self.heals
            && (partitions.any(|it| self.image.is_being_healed(it) && self.is_copying(it))
                || self.forecast().iter().any(is_due))
    }

    /// What will become of each unavailable replica if nothing changes.
    pub(crate) fn forecast(&self) -> Vec<Absent> {
        let mut absent = self.absent_replicas();
        let free = absent.iter().filter(|it| it.outlook.is_ok());
        let free: Vec<_> = free.map(|it| (it.position, it.broker)).collect();
        let repairs = Repairs {
            count_max: usize::MAX,
            ..Repairs::default()
        };
        let draft = self.replace(&free, repairs);
        let moves = draft.moves.iter().map(|it| (it.partition, &it.replicas));
        let moves: BTreeMap<_, _> = moves.collect();
        for one in absent.iter_mut().filter(|it| it.outlook.is_ok()) {
            let stays = moves
                .get(&one.position)
                .is_none_or(|it| it.contains(&one.broker));
            one.outlook = match draft.held.get(&one.position).filter(|_| stays) {
                None => one.outlook,
                Some(Hindrance::TooFewBrokers(_)) => Err(Brake::NoBroker),
                Some(Hindrance::Flawed(id, flaw)) => Err(Brake::Flawed(*id, *flaw)),
                Some(Hindrance::NoSpace) => Err(Brake::NoSpace),
                Some(Hindrance::FewerRacks | Hindrance::RackDown(_)) => Err(Brake::FewerRacks),
            };
        }
        absent
    }

    /// Plans the replacement of replicas, each given by its partition's position and its broker.
    fn replace(&self, replicas: &[(usize, BrokerId)], mut repairs: Repairs) -> Draft {
        let positions = replicas.iter().map(|(position, _)| *position);
        let is_urgent = |position: &usize| {
            self.rows
                .get(*position)
                .is_some_and(|row| self.is_below_minimum(row))
        };
        repairs.urgent = positions.filter(is_urgent).collect();
        if replicas.is_empty()
            || (repairs.running.len() >= repairs.count_max && repairs.urgent.is_empty())
        {
            return Draft::default();
        }
        let mut places = self.places();
        for (id, place) in &mut places {
            if self.is_unmeasured(*id) || self.image.ailment(*id).is_some() {
                place.room = Room::Closed;
            }
        }
        let mut partitions = self.movables();
        for (position, broker) in replicas {
            if let Some(partition) = partitions.get_mut(*position) {
                partition.unusable.push(*broker);
            }
        }
        heal(&places, &partitions, repairs)
    }

    /// Ends the moves of healthy replicas to a lost broker or a full disk, which would hold up
    /// balancing for ever. Those replicas stay where they are.
    pub(super) fn reversals(&self) -> Moves<'a> {
        if !self.heals || self.survey.overdue().next().is_none() || self.are_too_many_down() {
            return Moves::new();
        }
        let moving = self
            .rows
            .iter()
            .filter(|row| row.partition.is_reassigning());
        let futile = moving.filter(|row| {
            let partition = row.partition;
            final_replicas(partition).count() == partition.settled_count()
                && sources(partition).all(|id| partition.isr.contains(&id) && !self.is_leaving(id))
                && self
                    .hopeless_targets(partition)
                    .iter()
                    .any(|id| !self.is_drained(*id))
        });
        let reversals = futile.map(|row| {
            let mut origin = row.partition.replicas.clone();
            origin.retain(|id| row.partition.is_settled(*id));
            (*row, origin)
        });
        reversals.collect()
    }

    fn absent_replicas(&self) -> Vec<Absent> {
        let are_too_many_down = self.are_too_many_down();
        let pause = self.pause();
        let mut absent = Vec::new();
        for (position, row) in self.rows.iter().enumerate() {
            let partition = row.partition;
            // Another target for a move would move that move's source.
            let has_source = sources(partition).next().is_some();
            let own =
                final_replicas(partition).filter(|id| partition.is_settled(*id) || !has_source);
            for broker in own {
                if let Some(left) = self.time_until_lost(partition, broker)
                    && !self.is_leaving(broker)
                {
                    let brake = self.brake(are_too_many_down, partition, broker);
                    let outlook = brake.map_or_else(|| Ok(left.max(pause)), Err);
                    absent.push(Absent {
                        position,
                        broker,
                        outlook,
                    });
                }
            }
        }
        absent
    }

    /// `None` if the replica is available. That includes one on a full disk, because the partition
    /// that has filled one disk would fill the next.
    fn time_until_lost(&self, partition: &PartitionImage, id: BrokerId) -> Option<Duration> {
        let trouble = self.trouble(partition, id)?;
        (trouble != Trouble::Full).then(|| self.remaining(id, trouble))
    }

    fn is_lost(&self, partition: &PartitionImage, id: BrokerId) -> bool {
        self.time_until_lost(partition, id) == Some(Duration::ZERO)
    }

    /// The survey's pause. A return that the survey has not seen yet pauses healing too.
    fn pause(&self) -> Duration {
        let mut overdue = self.survey.overdue();
        if overdue.any(|(id, trouble)| trouble == Trouble::Down && !self.is_down(id)) {
            return self.wait;
        }
        self.survey.pause
    }

    fn are_too_many_down(&self) -> bool {
        let loads = self.image.topics().loads();
        let holders: Vec<_> = loads.map(|(id, _)| id).collect();
        let down = holders.iter().filter(|id| self.is_down(**id)).count();
        3 * down > holders.len()
    }

    fn brake(
        &self,
        are_too_many_down: bool,
        partition: &PartitionImage,
        id: BrokerId,
    ) -> Option<Brake> {
        let leader = partition.leader;
        let mut brokers = self.image.brokers().iter();
        let reasons = [
            (self.is_drained(id), Brake::Drained),
            (leader.is_none(), Brake::NoLeader),
            (
                brokers.all(|it| final_replicas(partition).any(|id| id == it.id)),
                Brake::NoBroker,
            ),
            (!self.heals, Brake::Off),
            (are_too_many_down, Brake::TooManyDown),
            (
                leader.is_some_and(|it| partition.is_damaged(it)),
                Brake::LeaderDamaged,
            ),
            (
                leader.is_some_and(|it| self.is_unmeasured(it)),
                Brake::Unmeasured,
            ),
            (self.is_copying(partition), Brake::Moving),
        ];
        reasons
            .into_iter()
            .find_map(|(applies, brake)| applies.then_some(brake))
    }

    /// Whether a move of the partition can make progress.
    pub(crate) fn is_copying(&self, partition: &PartitionImage) -> bool {
        let has_intact_leader = partition.leader.is_some_and(|it| !partition.is_damaged(it));
        let can_copy =
            |id| !self.image.is_unavailable(partition, id) && self.trouble(partition, id).is_none();
        has_intact_leader && targets(partition).any(can_copy)
    }
}
