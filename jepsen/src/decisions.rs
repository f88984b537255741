//! The invariants of the controller's decisions, checked for each record of the metadata log.
//!
//! Pure, and used for both simulated and real nodes. A wrong decision loses records only if the
//! right nodes fail right after it. These checks find it as soon as it is made.

use ottla::metadata::record::{Entry, Record};
use ottla::metadata::{
    BrokerEpoch, BrokerId, BrokerImage, MetadataDelta, MetadataImage, PartitionImage,
    RecoveryState, TopicId,
};

/// Checks an entry that applies to `before`. `has_crashed` returns whether the process of a broker
/// epoch exited without a clean shutdown.
pub(crate) fn check(
    before: &MetadataImage,
    entry: &Entry,
    has_crashed: impl Fn(BrokerEpoch) -> bool,
) -> Result<(), String> {
    let after = before.apply(entry).image;
    // A broker's partitions change before its registration does, so compare the images before and
    // after the whole entry.
    let keeps_its_data = |id: BrokerId| {
        let both = before.brokers().find(id).zip(after.brokers().find(id));
        both.is_some_and(|(old, new)| old.epoch == new.epoch && old.directories == new.directories)
    };
    let mut image = before.clone();
    for (at, record) in entry.records.iter().enumerate() {
        let is_election = |record: &Record| matches!(record, Record::UncleanElection { .. });
        let is_chosen = entry.records.get(at + 1).is_some_and(is_election);
        let single = Entry {
            decided_on: image.version().0,
            records: vec![record.clone()],
        };
        let next = image.apply(&single).image;
        let delta = MetadataDelta::between(&image, &next);
        for ((topic, index), change) in &delta.partitions {
            let is_change = !is_election(record)
                && !matches!(
                    record,
                    Record::OutsiderElection { .. } | Record::Handover { .. }
                );
            let Some(old) = change.old.as_ref().filter(|_| is_change) else {
                continue;
            };
            let new = &change.new;
            let is_for_mirror =
                new.leader_epoch > old.leader_epoch && changes_phase(before, &after, *topic);
            check_epochs(old, new, is_chosen || is_for_mirror)
                .and_then(|()| check_damaged(&after, new))
                .and_then(|()| {
                    check_replicas(
                        old,
                        new,
                        minimum(&image, *topic),
                        |id| is_active(&image, id),
                        |id| before.ailment(id).is_some() || after.ailment(id).is_some(),
                    )
                })
                .and_then(|()| check_elr(old, new, minimum(&image, *topic), keeps_its_data))
                .map_err(|what| {
                    let name = next.topics().by_id(*topic).map_or("", |one| one.name());
                    let old = state(old);
                    let new = state(new);
                    format!("{what}: {name}-{}: {old} -> {new}", index.get())
                })?;
        }
        for change in delta.brokers.values() {
            if let (Some(old), Some(new)) = (&change.old, &change.new) {
                check_registration(&next, old, new, has_crashed(old.epoch))?;
            }
        }
        image = next;
    }
    Ok(())
}

/// Whether a topic has entered another phase of a mirror, which raises its leader epochs (X2).
pub(crate) fn changes_phase(before: &MetadataImage, after: &MetadataImage, topic: TopicId) -> bool {
    let phase =
        |image: &MetadataImage| Some(std::mem::discriminant(&image.mirrors().topic(topic)?.phase));
    phase(before) != phase(after)
}

fn is_active(image: &MetadataImage, id: BrokerId) -> bool {
    image.brokers().find(id).is_some_and(|one| one.is_active())
}

/// `min.insync.replicas`: the tests set it on each of their topics.
fn minimum(image: &MetadataImage, topic: TopicId) -> usize {
    let set = image.topic_overrides(topic);
    let set = set.and_then(|set| set.get("min.insync.replicas")?.parse().ok());
    set.unwrap_or(1)
}

/// While another replica leads, a damaged one is neither in the ISR nor in the ELR. The exception
/// is a leader that stops and has no intact successor.
fn check_damaged(image: &MetadataImage, new: &PartitionImage) -> Result<(), &'static str> {
    let Some(leader) = new.leader else {
        return Ok(());
    };
    let members = || new.isr.iter().chain(&new.elr).copied();
    let has_intact_successor = members().any(|id| is_active(image, id) && !new.is_damaged(id));
    if !is_active(image, leader) && !has_intact_successor {
        return Ok(());
    }
    if members().any(|id| new.is_damaged(id) && id != leader) {
        return Err("a damaged replica stays eligible although another one leads");
    }
    Ok(())
}

/// M2. `is_chosen` marks an unclean election, in which an operator may elect the current leader
/// again.
fn check_epochs(
    old: &PartitionImage,
    new: &PartitionImage,
    is_chosen: bool,
) -> Result<(), &'static str> {
    let must_rise = is_chosen
        || new.leader != old.leader
        || old.replicas.iter().any(|id| !new.has_replica(*id))
        || old.adding_replicas.iter().any(|id| new.is_settled(*id));
    if new.partition_epoch <= old.partition_epoch {
        Err("the partition epoch does not rise")
    } else if must_rise && new.leader_epoch <= old.leader_epoch {
        Err("the leader epoch does not rise")
    } else if !must_rise && new.leader_epoch != old.leader_epoch {
        Err("the leader epoch changes without a reason")
    } else {
        Ok(())
    }
}

/// Only active brokers join the ISR, and a move takes a replica away only when its new ones are in
/// sync or sidelined. It may leave another replica behind only with an ISR of the `minimum` size.
fn check_replicas(
    old: &PartitionImage,
    new: &PartitionImage,
    minimum: usize,
    is_active: impl Fn(BrokerId) -> bool,
    is_sidelined: impl Fn(BrokerId) -> bool,
) -> Result<(), &'static str> {
    let mut joined = new.isr.iter().filter(|id| !old.isr.contains(id));
    let is_removed = |id: &BrokerId| old.is_settled(*id) && !new.has_replica(*id);
    let has_minimum = new.isr.len() >= minimum.min(new.settled_count());
    let is_excused = |id: BrokerId| is_sidelined(id) || (has_minimum && old.is_settled(id));
    if joined.any(|id| !is_active(*id)) {
        Err("a broker that is fenced or stops joins the ISR")
    } else if old.replicas.iter().any(is_removed)
        && new
            .replicas
            .iter()
            .any(|id| !new.isr.contains(id) && !is_excused(*id))
    {
        Err("a replica is removed before enough others are in sync")
    } else {
        Ok(())
    }
}

/// KIP-966: a replica that leaves an ISR below the minimum with its data stays eligible to lead.
fn check_elr(
    old: &PartitionImage,
    new: &PartitionImage,
    minimum: usize,
    keeps_its_data: impl Fn(BrokerId) -> bool,
) -> Result<(), &'static str> {
    let is_short = new.isr.len() < minimum.min(new.settled_count());
    let is_forgotten = |id: &BrokerId| {
        !new.isr.contains(id)
            && !new.elr.contains(id)
            && new.directory_of(*id) == old.directory_of(*id)
            && !new.is_damaged(*id)
            && keeps_its_data(*id)
    };
    let is_clean = new.recovery_state == RecoveryState::Recovered;
    if is_short && is_clean && old.isr.iter().any(is_forgotten) {
        return Err("a replica leaves an ISR below the minimum and is not in the ELR");
    }
    Ok(())
}

/// A process keeps its broker epoch. A new process is in no ISR. After a crash it is in no ELR
/// either, because its logs may be shorter.
fn check_registration(
    image: &MetadataImage,
    old: &BrokerImage,
    new: &BrokerImage,
    has_crashed: bool,
) -> Result<(), String> {
    let id = new.id;
    if old.epoch == new.epoch {
        return Ok(());
    }
    if old.incarnation == new.incarnation {
        return Err(format!(
            "a process of broker {id} registered twice and got another epoch"
        ));
    }
    for topic in image.topics().iter() {
        for (index, partition) in topic.partitions() {
            let what = if partition.isr.contains(&id) {
                "restarted and is still in the ISR"
            } else if has_crashed && partition.elr.contains(&id) {
                "crashed and is still in the ELR"
            } else {
                continue;
            };
            return Err(format!(
                "broker {id} {what} of {}-{}",
                topic.name(),
                index.get()
            ));
        }
    }
    Ok(())
}

/// A partition's state in a few words.
pub(crate) fn state(partition: &PartitionImage) -> String {
    let ids = |ids: &[BrokerId]| {
        let ids = ids.iter().map(|id| id.get().to_string());
        ids.collect::<Vec<_>>().join(",")
    };
    format!(
        "leader {} epoch {}/{} replicas {} isr {} elr {} last {}{}",
        BrokerId::to_wire(partition.leader),
        partition.leader_epoch,
        partition.partition_epoch.get(),
        ids(&partition.replicas),
        ids(&partition.isr),
        ids(&partition.elr),
        ids(&partition.last_known_elr),
        match partition.recovery_state {
            RecoveryState::Recovered => "",
            RecoveryState::Recovering => " recovering",
        },
    )
}

#[cfg(test)]
mod tests {
    use ottla::metadata::PartitionEpoch;
    use ottla_storage::LeaderEpoch;

    use super::*;

    fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter()
            .filter_map(|id| BrokerId::from_wire(*id))
            .collect()
    }

    /// A partition whose leader is the first replica in `isr`.
    fn partition(replicas: &[i32], isr: &[i32], epochs: (i32, i32)) -> PartitionImage {
        PartitionImage {
            replicas: ids(replicas),
            directories: Vec::new(),
            lost_in: Vec::new(),
            isr: ids(isr),
            elr: Vec::new(),
            last_known_elr: Vec::new(),
            adding_replicas: Vec::new(),
            removing_replicas: Vec::new(),
            leader: ids(isr).first().copied(),
            leader_epoch: LeaderEpoch::from_wire(epochs.0).unwrap(),
            partition_epoch: PartitionEpoch::from_wire(epochs.1).unwrap(),
            recovery_state: RecoveryState::Recovered,
            unclean_epoch: None,
            outsider_epoch: None,
            is_handing_over: false,
        }
    }

    #[test]
    fn the_leader_epoch_rises_with_the_leader_and_not_with_the_isr() {
        let old = partition(&[1, 2], &[1, 2], (0, 0));
        let is_right =
            |isr, epochs| check_epochs(&old, &partition(&[1, 2], isr, epochs), false).is_ok();
        assert!(is_right(&[1], (0, 1)) && is_right(&[2], (1, 1)));
        assert!(!is_right(&[1], (1, 1)) && !is_right(&[2], (0, 1)) && !is_right(&[1], (0, 0)));
    }

    #[test]
    fn replicas_come_and_go_only_when_it_is_safe() {
        let old = partition(&[1, 2, 3], &[1, 2], (0, 0));
        let grown = partition(&[1, 2, 3], &[1, 2, 3], (0, 1));
        assert!(check_replicas(&old, &grown, 2, |_| true, |_| false).is_ok());
        assert!(check_replicas(&old, &grown, 2, |id| id.get() != 3, |_| false).is_err());
        assert!(
            check_replicas(
                &old,
                &partition(&[1, 2], &[1, 2], (1, 1)),
                2,
                |_| true,
                |_| false
            )
            .is_ok()
        );
        assert!(
            check_replicas(
                &old,
                &partition(&[1, 3], &[1], (1, 1)),
                2,
                |_| true,
                |_| false
            )
            .is_err()
        );
        let moved = partition(&[1, 4, 3], &[1, 4], (1, 1));
        assert!(check_replicas(&old, &moved, 2, |_| true, |_| false).is_ok());
        let moved_early = partition(&[1, 2, 4], &[1, 2], (1, 1));
        assert!(check_replicas(&old, &moved_early, 2, |_| true, |_| false).is_err());
    }

    #[test]
    fn below_the_minimum_only_lost_data_ends_eligibility() {
        let old = partition(&[1, 2, 3], &[1, 2], (0, 0));
        let mut new = partition(&[1, 2, 3], &[1], (0, 1));
        assert!(check_elr(&old, &new, 2, |_| true).is_err());
        assert!(check_elr(&old, &new, 2, |_| false).is_ok());
        assert!(check_elr(&old, &new, 1, |_| true).is_ok());
        new.elr = ids(&[2]);
        assert!(check_elr(&old, &new, 2, |_| true).is_ok());
    }
}
