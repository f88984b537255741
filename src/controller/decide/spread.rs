//! Starts automatic reassignments, in this order of priority:
//!
//! 1. A decommission moves all replicas off its broker at once.
//! 2. Healing replaces the replicas that have been unavailable for too long, a few at a time.
//! 3. With `balance.enable`, balancing moves a few partitions at a time, and only while all
//!    replicas are in sync and no reassignment is in progress.
//!
//! As in any reassignment, a broker keeps its replica until the replacement is in sync. A partition
//! without a destination holds up no other.

pub(crate) mod healing;
pub(crate) mod situation;

use ottla_balance::{Draft, Extent, Room, draft, plan};
use ottla_config::keys::broker_keys;
use ottla_config::{Layers, StaticConfig, agreement};
use ottla_metadata::feature::Feature;
use ottla_metadata::image::Vacancy;
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage, PartitionImage};

use crate::command::AlterConfigsError;
use crate::decide::partitions::PartitionUpdate;
use crate::decide::{Decision, RECORDS_PER_STEP_MAX, Settings};
use crate::survey::Survey;
use situation::{Moves, Row, Situation};

/// The name of the setting that enables automatic balancing of replicas.
pub(super) const BALANCE_ENABLE_KEY: &str = broker_keys::BALANCE_ENABLE.name;
/// The maximum number of partitions that healing or balancing copies at the same time. Only the
/// repairs of partitions that refuse writes can exceed it.
const CONCURRENT_MOVES_MAX: usize = 8;

/// Whether `balance.enable` is true, so that the controller spreads replicas evenly over the
/// brokers.
pub(crate) fn spreads_replicas(fixed: &StaticConfig, image: &MetadataImage) -> bool {
    let layers = Layers {
        cluster: image.cluster_overrides(),
        ..Layers::of_static(fixed)
    };
    let (value, _) = layers.broker_value(broker_keys::BALANCE_ENABLE);
    value.as_deref() == Some("true")
}

/// Starts the reassignments that are due, for at most `RECORDS_PER_STEP_MAX` partitions in a step.
pub(super) fn start_automatic_moves(
    settings: &Settings,
    image: &MetadataImage,
    survey: &Survey,
) -> Decision<()> {
    let is_outdated = survey
        .disks
        .as_ref()
        .is_some_and(|it| it.is_outdated(image));
    if is_outdated || !image.supports(Feature::Reassignments) {
        return Decision::last_step(Vec::new(), ());
    }
    let situation = Situation::new(&settings.fixed, image, survey);
    let mut moves = situation.moves_of(situation.decommissions());
    if moves.is_empty() {
        moves = situation.healing_moves();
    }
    if moves.is_empty() && spreads_replicas(&settings.fixed, image) {
        moves = if situation.is_ready_for_balancing() {
            situation.balancing_moves()
        } else {
            situation.reversals()
        };
    }
    let changes = moves.into_iter().take(RECORDS_PER_STEP_MAX);
    let changes = changes.filter_map(|(row, replicas)| {
        let mut update =
            PartitionUpdate::with_topic_settings(settings, image, row.topic, row.partition);
        update.start_reassignment(&replicas);
        update.build_records(row.topic.id(), row.index)
    });
    let records: Vec<Record> = changes.flatten().collect();
    let is_last = records.is_empty();
    Decision::step(records, (), is_last)
}

/// Checks that every replica on a broker that is being decommissioned can move to another broker.
///
/// # Errors
/// Returns an error that names a partition for which too few brokers remain.
pub(crate) fn check_leaving(image: &MetadataImage) -> Result<(), AlterConfigsError> {
    if !image.leaving().any(|id| image.has_any_replica(id)) {
        return Ok(());
    }
    let survey = Survey::default();
    let fixed = StaticConfig::default();
    let situation = Situation::new(&fixed, image, &survey);
    let mut places = situation.places();
    // A broker whose disks are full counts, because the decommission can wait for space there.
    for broker in image.brokers().iter().filter(|it| it.is_active()) {
        if let Some(place) = places.get_mut(&broker.id)
            && place.room == Room::Closed
            && image.vacancy(broker.id) == Vacancy::Full
        {
            place.room = Room::Open;
        }
    }
    let planned = plan(&places, &situation.leaving_partitions(), Extent::Needed);
    planned.map(drop).map_err(|error| {
        let row = situation.rows.get(error.partition);
        AlterConfigsError::NoRoom {
            partition: row.map_or_default(ToString::to_string),
            factor: error.factor,
            there: error.there,
        }
    })
}

impl<'a> Situation<'a> {
    /// The moves that decommissions need now. One that could lose records is held back.
    pub(crate) fn decommissions(&self) -> Draft {
        let image = self.image;
        if !image.leaving().any(|id| image.has_any_replica(id)) {
            return Draft::default();
        }
        let places = self.places();
        let partitions = self.leaving_partitions();
        let mut planned = draft(&places, &partitions, Extent::Needed, usize::MAX);
        planned.hold_back_losses(&places, &partitions);
        planned
    }

    /// All partitions, prepared so that only those of decommissions change.
    fn leaving_partitions(&self) -> Vec<ottla_balance::Movable> {
        let partitions = self.rows.iter().map(|row| {
            let mut movable = self.movable(row);
            if row.partition.replicas.iter().any(|id| self.is_leaving(*id)) {
                movable
                    .unusable
                    .extend(self.hopeless_targets(row.partition));
            } else {
                // The planner would replace a replica on an unregistered broker.
                let brokers = self.image.brokers();
                movable.replicas.retain(|id| brokers.find(*id).is_some());
                movable.factor = movable.replicas.len();
            }
            movable
        });
        partitions.collect()
    }

    /// Whether all replicas are in sync and intact, no reassignment is in progress, and all brokers
    /// are active, measured and have declared their settings. A fenced broker without replicas or a vote does not count.
    fn is_ready_for_balancing(&self) -> bool {
        let are_brokers_ready = self.image.brokers().iter().all(|it| {
            let is_needed =
                self.image.has_any_replica(it.id) || self.survey.voters.contains(&it.id);
            let is_known =
                !self.is_unmeasured(it.id) && !agreement::is_undeclared(self.image, it.id);
            (it.is_active() && is_known) || (it.is_fenced && !is_needed)
        });
        let mut partitions = self.rows.iter().map(|row| row.partition);
        self.survey.disks.is_some()
            && are_brokers_ready
            && partitions.all(|one| {
                let is_whole = one.isr.len() == one.replicas.len()
                    && !one.leader.is_some_and(|leader| one.is_damaged(leader));
                is_whole && !one.is_reassigning()
            })
    }

    /// Whether balancing is on, and a copy is under way or may be still to come.
    pub(super) fn has_copies_for_balance(&self) -> bool {
        let mut partitions = self.rows.iter().map(|row| row.partition);
        let copies = |(row, replicas): &(Row<'_>, Vec<BrokerId>)| {
            replicas.iter().any(|id| !row.partition.has_replica(*id))
        };
        spreads_replicas(self.fixed, self.image)
            && (self.survey.disks.is_none()
                || partitions.any(PartitionImage::is_reassigning)
                || self.balancing_moves().iter().any(copies))
    }

    fn balancing_moves(&self) -> Moves<'a> {
        // An upgraded cluster copies nothing new until its operator turns healing on.
        let extent = if self.heals {
            Extent::Even
        } else {
            Extent::EvenLoad
        };
        // A move that changes only the preferred leader copies no data, so it does not count.
        self.moves_of(draft(
            &self.places(),
            &self.movables(),
            extent,
            CONCURRENT_MOVES_MAX,
        ))
    }
}
