//! Tests the rules for changing one partition. Random changes check the epochs (invariant M2) and
//! the replica lists (invariant M3).

use ottla_metadata::record::{BrokerRegistration, Entry, FEATURE, PartitionState, Record};
use proptest::prelude::*;

use super::*;

const TOPIC: [u8; 16] = [1; 16];

fn broker(id: i32) -> BrokerId {
    BrokerId::from_wire(id).unwrap()
}

/// Builds metadata with one partition in `state`, and with brokers 1 to 4. Only the brokers in
/// `active` are unfenced.
fn image_with_partition(state: PartitionState, active: &[i32]) -> MetadataImage {
    let mut records = vec![Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level: 1,
    }];
    records.extend((1..=4).map(|id| {
        Record::BrokerRegistration(BrokerRegistration {
            broker: id,
            epoch: i64::from(id),
            incarnation: [1; 16],
            registered_at: 1,
            endpoints: vec![],
            rack: None,
            directories: vec![[0x90; 16]],
            feature_min: 1,
            feature_max: 1,
            fenced: !active.contains(&id),
            in_controlled_shutdown: false,
        })
    }));
    records.push(Record::Topic {
        id: TOPIC,
        name: "t".to_owned(),
    });
    records.push(Record::Partition {
        topic: TOPIC,
        partition: 0,
        state,
    });
    let outcome = MetadataImage::default().apply(&Entry {
        decided_on: 0,
        records,
    });
    assert_eq!(outcome.rejection, None);
    outcome.image
}

fn partition_state(replicas: &[i32], isr: &[i32], leader: i32) -> PartitionState {
    PartitionState {
        replicas: replicas.to_vec(),
        directories: vec![],
        isr: isr.to_vec(),
        elr: vec![],
        last_known_elr: vec![],
        adding: vec![],
        removing: vec![],
        leader,
        leader_epoch: 5,
        partition_epoch: 7,
        recovering: false,
    }
}

struct ElectionRules {
    min_isr: u32,
    is_unclean_election_allowed: bool,
}

const CLEAN_ELECTION_RULES: ElectionRules = ElectionRules {
    min_isr: 1,
    is_unclean_election_allowed: false,
};

/// Applies `update` to the image's only partition. Returns the partition's new state, or `None` if
/// nothing changed.
fn apply_update(
    image: &MetadataImage,
    rules: &ElectionRules,
    update: impl FnOnce(&mut PartitionUpdate<'_>),
) -> Option<PartitionImage> {
    let topic = TopicId::from_wire(TOPIC).unwrap();
    let index = PartitionIndex::ZERO;
    let old = image
        .topics()
        .by_id(topic)
        .unwrap()
        .partition(index)
        .unwrap();
    let min_isr = MinInsyncReplicas::Given(rules.min_isr);
    let unclean = rules.is_unclean_election_allowed;
    let mut begun = PartitionUpdate::new(old, LeaderEligibility::new(image), min_isr, unclean);
    update(&mut begun);
    let facts = begun.build_records(topic, index)?;
    let entry = Entry {
        decided_on: image.version().0,
        records: facts.into_iter().collect(),
    };
    let outcome = image.apply(&entry);
    assert_eq!(outcome.rejection, None);
    let partition = outcome
        .image
        .topics()
        .by_id(topic)
        .unwrap()
        .partition(index)
        .unwrap()
        .clone();
    Some(PartitionImage::clone(&partition))
}

#[test]
fn an_update_without_changes_produces_no_record() {
    let image = image_with_partition(partition_state(&[1, 2], &[1, 2], 1), &[1, 2]);
    assert_eq!(apply_update(&image, &CLEAN_ELECTION_RULES, |_| ()), None);
}

#[test]
fn the_current_leader_stays_although_another_is_preferred() {
    let image = image_with_partition(partition_state(&[1, 2], &[2, 1], 2), &[1, 2]);
    assert_eq!(apply_update(&image, &CLEAN_ELECTION_RULES, |_| ()), None);
}

#[test]
fn the_first_in_sync_replica_in_assignment_order_is_elected() {
    let image = image_with_partition(partition_state(&[3, 2, 1], &[1, 2, 3], 3), &[1, 2]);
    let after = apply_update(&image, &CLEAN_ELECTION_RULES, |update| {
        update.remove_from_isr(broker(3));
    })
    .unwrap();
    assert_eq!(after.leader, Some(broker(2)));
    assert_eq!(
        (after.leader_epoch.get(), after.partition_epoch.get()),
        (6, 8)
    );
}

#[test]
fn a_replica_on_an_offline_directory_is_not_elected() {
    let online = [0x90; 16];
    let offline = [0x91; 16];
    let directories = vec![online, offline, online];
    let with = PartitionState {
        directories,
        ..partition_state(&[1, 2, 3], &[1, 2, 3], 1)
    };
    let image = image_with_partition(with, &[2, 3]);
    let after = apply_update(&image, &CLEAN_ELECTION_RULES, |update| {
        update.remove_from_isr(broker(1));
    })
    .unwrap();
    assert_eq!(after.leader, Some(broker(3)));
}

#[test]
fn an_out_of_sync_replica_is_elected_only_if_unclean_elections_are_allowed() {
    let image = image_with_partition(partition_state(&[1, 2], &[1], 1), &[2]);
    let after = apply_update(&image, &CLEAN_ELECTION_RULES, |update| {
        update.remove_from_isr(broker(1));
    })
    .unwrap();
    assert_eq!((after.leader, after.isr.as_slice()), (None, [].as_slice()));
    assert_eq!(after.elr, [broker(1)]);
    let allowed = ElectionRules {
        is_unclean_election_allowed: true,
        ..CLEAN_ELECTION_RULES
    };
    let after = apply_update(&image, &allowed, |update| update.remove_from_isr(broker(1))).unwrap();
    assert_eq!(
        (after.leader, after.isr.as_slice()),
        (Some(broker(2)), [broker(2)].as_slice())
    );
    assert!(after.elr.is_empty() && after.last_known_elr.is_empty());
    assert_eq!(after.recovery_state, RecoveryState::Recovering);
}

#[test]
fn the_last_known_leader_is_elected_once_its_broker_is_unfenced() {
    let last = PartitionState {
        last_known_elr: vec![1],
        ..partition_state(&[1, 2], &[], -1)
    };
    let gone = image_with_partition(last.clone(), &[2]);
    assert_eq!(apply_update(&gone, &CLEAN_ELECTION_RULES, |_| ()), None);
    let back = image_with_partition(last, &[1, 2]);
    let after = apply_update(&back, &CLEAN_ELECTION_RULES, |_| ()).unwrap();
    assert_eq!(after.leader, Some(broker(1)));
    assert_eq!(after.recovery_state, RecoveryState::Recovering);
}

#[test]
fn an_election_from_the_elr_keeps_the_other_elr_members_while_below_min_isr() {
    let eligible = PartitionState {
        elr: vec![2, 3],
        ..partition_state(&[1, 2, 3], &[], -1)
    };
    let image = image_with_partition(eligible, &[3]);
    let two = ElectionRules {
        min_isr: 2,
        ..CLEAN_ELECTION_RULES
    };
    let after = apply_update(&image, &two, |_| ()).unwrap();
    assert_eq!(after.leader, Some(broker(3)));
    assert_eq!((after.isr, after.elr), (vec![broker(3)], vec![broker(2)]));
    // With a `min_isr` of 1, the new leader alone can advance the high watermark, so the ELR is
    // cleared.
    let after = apply_update(&image, &CLEAN_ELECTION_RULES, |_| ()).unwrap();
    assert!(after.elr.is_empty());
}

/// KAFKA-15665: all target replicas must be in sync. Removing a replica starts a new leader epoch.
#[test]
fn a_reassignment_completes_when_all_targets_are_in_sync() {
    let going = |isr: &[i32]| PartitionState {
        adding: vec![3],
        removing: vec![1],
        ..partition_state(&[3, 2, 1], isr, 1)
    };
    let waiting = image_with_partition(going(&[1, 2]), &[1, 2, 3]);
    assert_eq!(apply_update(&waiting, &CLEAN_ELECTION_RULES, |_| ()), None);
    let ready = image_with_partition(going(&[1, 2, 3]), &[1, 2, 3]);
    let after = apply_update(&ready, &CLEAN_ELECTION_RULES, |_| ()).unwrap();
    assert_eq!(after.replicas, [broker(3), broker(2)]);
    assert_eq!(after.isr, [broker(2), broker(3)]);
    assert!(!after.is_reassigning());
    assert_eq!(after.leader, Some(broker(3)));
    assert_eq!(after.leader_epoch.get(), 6);
}

/// A decommission waited for a broker that was down, although the move neither added nor removed
/// its replica.
#[test]
fn a_reassignment_waits_for_a_replica_that_stays_only_if_the_isr_would_shrink() {
    for (adding, is_complete) in [(vec![4], true), (vec![], false)] {
        let moving = PartitionState {
            adding,
            removing: vec![2],
            ..partition_state(&[1, 4, 3, 2], &[1, 2, 4], 1)
        };
        let image = image_with_partition(moving, &[1, 2, 4]);
        let after = apply_update(&image, &CLEAN_ELECTION_RULES, |_| ());
        let expected = is_complete.then(|| vec![broker(1), broker(4), broker(3)]);
        assert_eq!(after.map(|it| it.replicas), expected);
    }
}

proptest! {
    /// Whichever replica leaves the ISR, the partition's epochs and replica sets stay valid
    /// (invariants M2 and M3), and only an active broker is elected.
    #[test]
    fn any_isr_shrink_keeps_the_invariants(
        isr in prop::sample::subsequence(vec![1, 2, 3], 0..=3),
        is_led in any::<bool>(),
        active in prop::sample::subsequence(vec![1, 2, 3, 4], 0..=4),
        leaving in 1..=3_i32,
        is_lost in any::<bool>(),
        min_isr in 1..=3_u32,
        is_unclean_election_allowed in any::<bool>(),
    ) {
        let leader = if is_led { isr.first().copied().unwrap_or(-1) } else { -1 };
        let image = image_with_partition(partition_state(&[1, 2, 3], &isr, leader), &active);
        let rules = ElectionRules { min_isr, is_unclean_election_allowed };
        let after = apply_update(&image, &rules, |update| {
            if is_lost { update.remove_from_isr_and_elr(broker(leaving)) } else { update.remove_from_isr(broker(leaving)) }
        });
        // `apply_update` has applied the records to the image, which validates the epochs and
        // replica lists (invariants M2 and M3).
        let Some(after) = after else { return Ok(()) };
        if let Some(elected) = after.leader {
            prop_assert!(active.contains(&elected.get()));
        }
        let is_new = BrokerId::to_wire(after.leader) != leader;
        prop_assert_eq!(after.leader_epoch.get() == 6, is_new);
        prop_assert_eq!(after.partition_epoch.get(), 8);
        if after.recovery_state == RecoveryState::Recovered {
            let was = [isr.as_slice()].concat();
            prop_assert!(after.leader.is_none_or(|id| was.contains(&id.get())), "unclean, unsaid");
        }
        if is_lost && after.recovery_state == RecoveryState::Recovered {
            prop_assert!(!after.isr.contains(&broker(leaving)));
            prop_assert!(!after.elr.contains(&broker(leaving)));
        }
    }
}
