//! Joins the metadata with a survey, and puts both into the planner's terms.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_balance::{Draft, Movable, Needs, Place, Room, Terms};
use ottla_config::{StaticConfig, agreement, healing};
use ottla_metadata::ids::Location;
use ottla_metadata::image::{Assignments, Vacancy};
use ottla_metadata::{
    BrokerId, BrokerImage, MetadataImage, PartitionImage, PartitionIndex, TopicImage,
};

use crate::PartitionKey;
use crate::survey::{Survey, Trouble};

/// The facts from which automatic moves are planned. The survey may be older than the image, so
/// only the image says whether a trouble exists.
pub(crate) struct Situation<'a> {
    pub(crate) fixed: &'a StaticConfig,
    pub(crate) image: &'a MetadataImage,
    pub(crate) survey: &'a Survey,
    /// All partitions, at the positions that the planner uses.
    pub(crate) rows: Vec<Row<'a>>,
    /// What each topic needs of a broker, by the topics' numbers.
    needs: Vec<Arc<Needs>>,
    pub(crate) heals: bool,
    pub(crate) wait: Duration,
}

/// One partition. It is displayed by its name.
#[derive(Clone, Copy)]
pub(crate) struct Row<'a> {
    topic_number: usize,
    pub(crate) topic: &'a TopicImage,
    pub(crate) index: PartitionIndex,
    pub(crate) partition: &'a PartitionImage,
}

/// Partitions and their new target replicas.
pub(super) type Moves<'a> = Vec<(Row<'a>, Vec<BrokerId>)>;

impl Row<'_> {
    fn key(&self) -> PartitionKey {
        (self.topic.id(), self.index)
    }
}

impl fmt::Display for Row<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic.name(), self.index)
    }
}

/// The replicas that the partition has after its move, if any.
pub(crate) fn final_replicas(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    let replicas = partition.replicas.iter().copied();
    replicas.filter(|id| !partition.removing_replicas.contains(id))
}

/// The new replicas for which the partition's move waits.
pub(crate) fn targets(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    let is_awaited = |id: &BrokerId| !partition.is_settled(*id) && !partition.isr.contains(id);
    final_replicas(partition).filter(is_awaited)
}

/// The old replicas that the partition's move takes away.
pub(crate) fn sources(partition: &PartitionImage) -> impl Iterator<Item = BrokerId> {
    let removing = partition.removing_replicas.iter().copied();
    removing.filter(|id| partition.is_settled(*id))
}

pub(crate) fn terms_of(image: &MetadataImage, broker: BrokerId) -> Terms {
    let values = agreement::replica_settings(image, broker);
    Terms::new(&values, agreement::is_undeclared(image, broker))
}

impl<'a> Situation<'a> {
    pub(crate) fn new(
        fixed: &'a StaticConfig,
        image: &'a MetadataImage,
        survey: &'a Survey,
    ) -> Self {
        let mut rows = Vec::new();
        let mut needs = Vec::new();
        for (topic_number, topic) in image.topics().iter().enumerate() {
            let own = image.topic_overrides(topic.id());
            needs.push(Arc::new(own.map_or_default(Needs::new)));
            rows.extend(topic.partitions().map(|(index, partition)| Row {
                topic_number,
                topic,
                index,
                partition,
            }));
        }
        let wait = healing::wait(fixed, image);
        Self {
            fixed,
            image,
            survey,
            rows,
            needs,
            heals: wait.is_some(),
            wait: wait.unwrap_or(healing::WAIT_DEFAULT),
        }
    }

    pub(crate) fn is_leaving(&self, id: BrokerId) -> bool {
        self.image.assignments(id) == Assignments::Nothing
    }

    pub(super) fn is_drained(&self, id: BrokerId) -> bool {
        self.image.assignments(id) == Assignments::Replicas
    }

    pub(crate) fn is_down(&self, id: BrokerId) -> bool {
        self.image.brokers().find(id).is_none_or(|it| it.is_fenced)
    }

    /// Whether the partition refuses writes with `acks=all`.
    pub(super) fn is_below_minimum(&self, row: &Row<'_>) -> bool {
        crate::survival::minimum_of(self.fixed, self.image, row.topic).is_missed_by(row.partition)
    }

    /// The size of the partition, or 0 if the disks were not measured.
    pub(super) fn size(&self, row: &Row<'_>) -> u64 {
        self.survey
            .disks
            .as_ref()
            .map_or(0, |it| it.size(row.key()))
    }

    /// Whether the disks were measured, but not this broker's.
    pub(crate) fn is_unmeasured(&self, id: BrokerId) -> bool {
        let disks = self.survey.disks.as_ref();
        disks.is_some_and(|it| it.space(id).is_none())
    }

    /// What keeps a replica out of sync, if another broker would cure it. A replica that is offline
    /// in a working directory has no such trouble: it may have stopped to protect its records, and
    /// a move would delete them.
    pub(crate) fn trouble(&self, partition: &PartitionImage, id: BrokerId) -> Option<Trouble> {
        if partition.isr.contains(&id) {
            return None;
        }
        if self.is_down(id) {
            return Some(Trouble::Down);
        }
        let directory = partition.directory_of(id)?;
        if !self.image.is_unavailable(partition, id) {
            return self
                .image
                .is_full(id, Some(directory))
                .then_some(Trouble::Full);
        }
        let disks = self.survey.disks.as_ref();
        let has_failed = Location::of(directory) == Location::Directory
            || disks.is_some_and(|it| it.failed.contains(&id));
        has_failed.then_some(Trouble::Offline(directory))
    }

    /// How much longer moves wait for the end of a trouble.
    pub(crate) fn remaining(&self, id: BrokerId, trouble: Trouble) -> Duration {
        let surveyed = self.survey.remaining.get(&(id, trouble));
        surveyed.copied().unwrap_or(self.wait)
    }

    /// The targets of the partition's move that have been in trouble for the whole waiting time.
    pub(super) fn hopeless_targets(&self, partition: &PartitionImage) -> Vec<BrokerId> {
        let is_hopeless = |id: &BrokerId| {
            let trouble = self.trouble(partition, *id);
            trouble.is_some_and(|it| self.remaining(*id, it).is_zero())
        };
        targets(partition).filter(is_hopeless).collect()
    }

    /// The registered brokers.
    pub(crate) fn places(&self) -> BTreeMap<BrokerId, Place> {
        let disks = self.survey.disks.as_ref();
        let places = self.image.brokers().iter().map(|broker| {
            let space = disks.and_then(|it| it.space(broker.id));
            let place = Place {
                rack: broker.rack.clone(),
                room: self.room(broker),
                space: space.cloned().unwrap_or_default(),
                terms: terms_of(self.image, broker.id),
            };
            (broker.id, place)
        });
        let mut places: BTreeMap<_, _> = places.collect();
        let Some(disks) = disks else {
            return places;
        };
        for row in self.rows.iter().filter(|row| disks.size(row.key()) > 0) {
            for id in &row.partition.replicas {
                if let Some(place) = places.get_mut(id)
                    && !self.image.is_unavailable(row.partition, *id)
                {
                    place.space.incoming_bytes += disks.unmeasured_bytes(row.key(), *id);
                }
            }
        }
        places
    }

    fn room(&self, broker: &BrokerImage) -> Room {
        if self.is_leaving(broker.id) {
            Room::Leaving
        } else if self.image.vacancy(broker.id) != Vacancy::Open {
            Room::Closed
        } else if broker.is_active() && self.is_drained(broker.id) {
            Room::Drained
        } else if broker.is_active() {
            Room::Open
        } else if self.remaining(broker.id, Trouble::Down).is_zero() {
            Room::Closed
        } else {
            Room::Away
        }
    }

    /// The partition as it will be after its move, if any.
    pub(super) fn movable(&self, row: &Row<'_>) -> Movable {
        let partition = row.partition;
        let replicas: Vec<_> = final_replicas(partition).collect();
        let out_of_sync = final_replicas(partition).filter(|id| !partition.isr.contains(id));
        // A broker cannot have a second replica beside one that it is about to lose.
        let mut unusable = partition.removing_replicas.clone();
        unusable.retain(|id| {
            self.image.is_unavailable(partition, *id) || self.trouble(partition, *id).is_some()
        });
        let settled = partition.replicas.iter().copied();
        let settled = settled.filter(|id| partition.is_settled(*id));
        Movable {
            origin: partition.is_reassigning().then(|| settled.collect()),
            topic: row.topic_number,
            factor: replicas.len(),
            replicas,
            bytes: self.size(row),
            out_of_sync: out_of_sync.collect(),
            unusable,
            needs: self
                .needs
                .get(row.topic_number)
                .cloned()
                .unwrap_or_default(),
        }
    }

    /// All partitions, at their positions.
    pub(crate) fn movables(&self) -> Vec<Movable> {
        self.rows.iter().map(|row| self.movable(row)).collect()
    }

    pub(super) fn moves_of(&self, draft: Draft) -> Moves<'a> {
        let moves = draft.moves.into_iter();
        moves
            .filter_map(|one| Some((*self.rows.get(one.partition)?, one.replicas)))
            .collect()
    }
}
