//! Removes unresponsive followers from ISRs, sidelines unhealthy brokers, and records the nodes'
//! settings and syncs (decision 0044).
//!
//! To *sideline* a broker is to mark it as unhealthy, and to remove it from leaderships and ISRs
//! where that is safe. The removal may take several steps. The mark is written in the first step,
//! so that no leader adds the broker back to an ISR between two steps.

use ottla_metadata::feature::Feature;
use ottla_metadata::image::{Ailment, BrokerImage, Condition};
use ottla_metadata::record::Record;
use ottla_metadata::{BrokerId, MetadataImage};

use super::brokers::{registration_if_epoch_current, update_matching_partitions};
use super::partitions::LeaderEligibility;
use super::recovery::uncleanly_restarted_replicas;
use super::{Decision, Settings};
use crate::command::Checkup;

/// Decides a report on a broker's health, on synced logs, or on a node's settings.
pub(super) fn handle_checkup(
    settings: &Settings,
    image: &MetadataImage,
    checkup: &Checkup,
) -> Decision<()> {
    let decided = match *checkup {
        _ if !image.supports(Feature::Checkups) => None,
        Checkup::Silent(id, epoch) => registration_if_epoch_current(image, id, epoch)
            .ok()
            .map(|_| remove_silent_follower(settings, image, id)),
        Checkup::Health(id, epoch, ailment) => registration_if_epoch_current(image, id, epoch)
            .ok()
            .and_then(|broker| set_broker_health(settings, image, broker, ailment)),
        // In a later version, a topic may have lost its durability and regained it.
        Checkup::Synced(version, ref brokers) => {
            (version == image.version()).then(|| (record_syncs(image, brokers), true))
        }
        Checkup::Settings(node, ref values) => {
            let is_new =
                image.has_node(node) && image.declared_settings().all(|it| it != (node, values));
            let node = node.get();
            let values = values.clone().into_iter().collect();
            is_new.then(|| (vec![Condition::Settings { node, values }.into()], true))
        }
    };
    let (records, is_last) = decided.unwrap_or((Vec::new(), true));
    Decision::step(records, (), is_last)
}

/// Lets elections rely on the logs that `brokers` have synced (decision 0059).
fn record_syncs(image: &MetadataImage, brokers: &[BrokerId]) -> Vec<Record> {
    let mut records = Vec::new();
    for topic in image.topics_inheriting_durability() {
        // A sync does not bring back what a crash has taken, so an election must still compare such
        // a log with the others.
        let crashed: Vec<_> = topic
            .partitions()
            .flat_map(|(_, it)| uncleanly_restarted_replicas(it))
            .collect();
        for broker in brokers {
            if !crashed.contains(broker) && !image.has_synced(topic.id(), *broker) {
                let synced = Condition::Synced {
                    topic: Box::new(topic.id().to_bytes()),
                    broker: broker.get(),
                };
                records.push(synced.into());
            }
        }
    }
    records
}

/// Removes the unresponsive broker `silent` from the ISRs in which it is a follower, but shrinks no
/// ISR below its minimum size. The broker keeps its leaderships until its session expires, because
/// it may still be acknowledging records that no other replica has.
fn remove_silent_follower(
    settings: &Settings,
    image: &MetadataImage,
    silent: BrokerId,
) -> (Vec<Record>, bool) {
    let mut records = Vec::new();
    let is_last = update_matching_partitions(
        settings,
        image,
        &mut records,
        LeaderEligibility::new(image),
        |partition| partition.isr.contains(&silent) && partition.leader != Some(silent),
        |update| update.remove_from_isr_if_above_minimum(silent),
    );
    (records, is_last)
}

/// Marks a broker as unhealthy, and takes it out of leaderships and ISRs where that is safe. If
/// `ailment` is `None`, removes the mark.
///
/// Returns the metadata records to commit, and the value for `Decision::is_last`. Returns `None` if
/// marking the broker would leave too few healthy brokers.
fn set_broker_health(
    settings: &Settings,
    image: &MetadataImage,
    broker: &BrokerImage,
    ailment: Option<Ailment>,
) -> Option<(Vec<Record>, bool)> {
    let id = broker.id;
    let mut records = Vec::new();
    if image.ailment(id) != ailment {
        let others = image.brokers().iter().filter(|other| other.id != id);
        let (sick, well): (Vec<_>, Vec<_>) =
            others.partition(|other| image.ailment(other.id).is_some());
        // Only a minority of the brokers may be marked as unhealthy. As an exception, one broker of
        // a two-broker cluster may be marked. That broker loses its leaderships but stays in its
        // ISRs, because the mark never shrinks an ISR below two members.
        let is_minority = sick.len() + 1 < well.len() || (sick.is_empty() && !well.is_empty());
        if ailment.is_some() && !is_minority {
            return None;
        }
        records.push(
            Condition::Sidelined {
                broker: id.get(),
                epoch: broker.epoch.get(),
                ailment,
            }
            .into(),
        );
    }
    let mut after = image.clone();
    // Ignoring an error is safe: the controller checks again that the records apply before it
    // commits them.
    let _ = after.apply_records(&records);
    let is_last = after.topics().load(id).in_sync == 0
        || update_matching_partitions(
            settings,
            &after,
            &mut records,
            LeaderEligibility::new(&after),
            |partition| partition.isr.contains(&id),
            |_| (),
        );
    Some((records, is_last))
}
