//! Tests of the metadata image: applying entries, digests, snapshots and deltas. They check
//! invariants M1 to M3 of docs/internals/invariants.md.

use proptest::prelude::*;

use super::*;
use crate::delta::MetadataDelta;
use crate::feature::Feature;
use crate::record::{
    BrokerChange, BrokerRegistration, Entry, FEATURE_MAX, PartitionChange, PartitionState, Resource,
};
use crate::{PartitionIndex, snapshot};

/// Generates records from a small set of ids and names, so that both valid and invalid records are
/// common.
pub(crate) fn arbitrary_record() -> impl Strategy<Value = Record> {
    let id = || (1_u8..6).prop_map(|n| [n; 16]);
    let brokers = || prop::collection::vec(0_i32..4, 0..4);
    let some_brokers = move || prop::option::of(brokers());
    let state =
        (brokers(), brokers(), brokers(), -1_i32..4).prop_map(|(replicas, isr, elr, leader)| {
            PartitionState {
                replicas,
                directories: vec![],
                isr,
                elr,
                last_known_elr: vec![],
                adding: vec![],
                removing: vec![],
                leader,
                leader_epoch: 0,
                partition_epoch: 0,
                recovering: false,
            }
        });
    let good_state = (0_i32..4).prop_map(|leader| PartitionState {
        replicas: vec![0, 1, 2, 3],
        directories: vec![],
        isr: vec![0, 1, 2, 3],
        elr: vec![],
        last_known_elr: vec![],
        adding: vec![],
        removing: vec![],
        leader,
        leader_epoch: 0,
        partition_epoch: 0,
        recovering: false,
    });
    let change = (
        id(),
        0_i32..3,
        some_brokers(),
        some_brokers(),
        prop::option::of(-1_i32..4),
        (0_i32..3, 0_i32..4),
    );
    let change = change.prop_map(
        |(topic, partition, isr, elr, leader, (leader_epoch, partition_epoch))| {
            Record::PartitionChange(PartitionChange {
                topic,
                partition,
                replicas: None,
                directories: None,
                isr,
                elr,
                last_known_elr: None,
                adding: None,
                removing: None,
                leader,
                leader_epoch,
                partition_epoch,
                recovering: None,
            })
        },
    );
    let registration = (0_i32..4, 0_i64..8, any::<bool>()).prop_map(|(broker, epoch, fenced)| {
        Record::BrokerRegistration(BrokerRegistration {
            broker,
            epoch,
            incarnation: [u8::try_from(epoch).unwrap() + 1; 16],
            registered_at: 1,
            endpoints: vec![],
            rack: None,
            directories: vec![[7; 16]],
            feature_min: 1,
            feature_max: 1,
            fenced,
            in_controlled_shutdown: false,
        })
    });
    let broker_change = (0_i32..4, 0_i64..8, any::<bool>()).prop_map(|(broker, epoch, fenced)| {
        Record::BrokerChange(BrokerChange {
            broker,
            epoch,
            fenced: Some(fenced),
            in_controlled_shutdown: None,
            directories: None,
        })
    });
    let resource = prop_oneof![
        3 => id().prop_map(Resource::Topic),
        1 => (0_i32..3).prop_map(Resource::Broker),
        1 => Just(Resource::Cluster),
    ];
    let config =
        (resource, "[a-c]", prop::option::of("[xy]")).prop_map(|(resource, key, value)| {
            Record::Config {
                resource,
                key,
                value,
            }
        });
    prop_oneof![
        4 => (id(), "[a-d._]{1,3}").prop_map(|(id, name)| Record::Topic { id, name }),
        1 => (id(), 0_i32..3, state).prop_map(|(topic, partition, state)| Record::Partition { topic, partition, state }),
        6 => (id(), 0_i32..3, good_state).prop_map(|(topic, partition, state)| Record::Partition { topic, partition, state }),
        6 => change,
        2 => id().prop_map(|id| Record::TopicRemoval { id }),
        3 => registration,
        2 => broker_change,
        1 => (0_i32..4, 0_i64..8).prop_map(|(broker, epoch)| Record::BrokerRemoval { broker, epoch }),
        4 => config,
        1 => (0_i64..5000).prop_map(|next| Record::ProducerIds { broker: 1, broker_epoch: 0, next }),
        1 => (0_u16..3).prop_map(|level| Record::FeatureLevel { name: FEATURE.to_owned(), level }),
    ]
}

fn arbitrary_log() -> impl Strategy<Value = Vec<(bool, Vec<Record>)>> {
    let entry = (
        prop::bool::weighted(0.9),
        prop::collection::vec(arbitrary_record(), 1..4),
    );
    prop::collection::vec(entry, 0..60).prop_map(drop_records_that_reuse_topic_ids)
}

/// Drops records that reuse the id of a removed topic, because real topic ids are never reused.
fn drop_records_that_reuse_topic_ids(
    mut log: Vec<(bool, Vec<Record>)>,
) -> Vec<(bool, Vec<Record>)> {
    let mut used = std::collections::BTreeSet::new();
    for (_, records) in &mut log {
        records.retain(|record| match record {
            Record::Topic { id, .. } => !used.contains(id),
            Record::TopicRemoval { id } => {
                used.insert(*id);
                true
            }
            _ => true,
        });
    }
    log
}

/// Applies a log and returns the image at every step. Each entry is `(is_current, records)`. If
/// `is_current` is false, the entry gets a wrong image version, so that it is rejected as stale.
fn replay_log(log: &[(bool, Vec<Record>)]) -> Vec<MetadataImage> {
    let mut images = vec![MetadataImage::default()];
    for (is_current, records) in log {
        let image = images.last().unwrap();
        let decided_on = image.version().0 + u64::from(!is_current);
        let outcome = image.apply(&Entry {
            decided_on,
            records: records.clone(),
        });
        if !is_current {
            assert!(matches!(outcome.rejection, Some(Rejection::Stale { .. })));
        }
        images.push(outcome.image);
    }
    images
}

fn digest_from_scratch(image: &MetadataImage) -> u64 {
    let mut rebuilt = MetadataImage::default();
    rebuilt.apply_records(&image.to_records()).unwrap();
    rebuilt
        .with_counters_from_snapshot(
            image.version(),
            image.rejected(),
            image.next_broker_epoch(),
            image.next_producer_id(),
        )
        .digest()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Invariant M1: equal logs produce equal digests, the incremental digest equals one computed
    /// from scratch, and different versions have different digests.
    #[test]
    fn the_incremental_digest_equals_a_digest_computed_from_scratch(log in arbitrary_log()) {
        let images = replay_log(&log);
        let again = replay_log(&log);
        for (image, other) in images.iter().zip(&again) {
            prop_assert_eq!(image.digest(), other.digest());
            prop_assert_eq!(image, other);
            prop_assert_eq!(image.digest(), digest_from_scratch(image));
        }
        for pair in images.windows(2) {
            // An applied entry changes both the version and the digest. A rejected entry changes
            // neither.
            let is_same_version = pair[0].version() == pair[1].version();
            prop_assert_eq!(pair[0].digest() == pair[1].digest(), is_same_version);
        }
    }

    /// Each broker's replica and leader counts are updated incrementally. They must equal the
    /// counts from a scan of all partitions.
    #[test]
    fn broker_loads_match_a_scan_of_all_partitions(log in arbitrary_log()) {
        for image in replay_log(&log) {
            for broker in (0..4).filter_map(BrokerId::from_wire) {
                let count = |has_role: &dyn Fn(&PartitionImage) -> bool| {
                    let all = image.topics().iter().flat_map(|topic| topic.partitions());
                    all.filter(|(_, partition)| has_role(partition)).count()
                };
                let walked = BrokerLoad {
                    replicas: count(&|it| it.has_replica(broker)),
                    settled: count(&|it| it.is_settled(broker)),
                    in_sync: count(&|it| it.isr.contains(&broker)),
                    led: count(&|it| it.leader == Some(broker)),
                    awaited: count(&|it| it.awaits(broker)),
                    lagging: count(&|it| it.leader.is_some() && it.is_settled(broker) && !it.isr.contains(&broker)),
                    displaced: count(&|it| it.replicas.first() == Some(&broker) && it.isr.contains(&broker) && it.leader != Some(broker)),
                };
                prop_assert_eq!(image.topics().load(broker), walked);
            }
        }
    }

    #[test]
    fn brokers_and_acls_never_change_unless_their_version_changes(log in arbitrary_log()) {
        let images = replay_log(&log);
        for (before, after) in images.iter().zip(&images[1..]) {
            if before.brokers_and_acls_version() == after.brokers_and_acls_version() {
                prop_assert_eq!(before.brokers(), after.brokers());
                prop_assert_eq!(before.acls(), after.acls());
                prop_assert_eq!(&before.features, &after.features);
            }
        }
        let last = images.last().unwrap();
        let loaded = snapshot::decode(&snapshot::encode(last).unwrap()).unwrap();
        prop_assert_eq!(loaded.brokers_and_acls_version(), last.version());
    }

    /// Invariant M1: equal images produce equal snapshots, and decoding a snapshot returns the
    /// original image.
    #[test]
    fn an_image_round_trips_through_a_snapshot(log in arbitrary_log()) {
        let images = replay_log(&log);
        let image = images.last().unwrap();
        let bytes = snapshot::encode(image).unwrap();
        let loaded = snapshot::decode(&bytes).unwrap();
        prop_assert_eq!(&loaded, image);
        prop_assert_eq!(loaded.digest(), image.digest());
        prop_assert_eq!(snapshot::encode(&loaded).unwrap(), bytes);
    }

    /// Invariants M2 and M3: every change raises the partition epoch, and the leader and replica
    /// lists stay consistent. A rejected entry changes only the count of rejections.
    #[test]
    fn every_image_keeps_the_invariants(log in arbitrary_log()) {
        let images = replay_log(&log);
        for pair in images.windows(2) {
            let before = &pair[0];
            let after = &pair[1];
            if after.rejected() > before.rejected() {
                prop_assert_eq!(before.version(), after.version());
                prop_assert!(MetadataDelta::between(before, after).is_empty());
            }
            for topic in after.topics().iter() {
                for (index, partition) in topic.partitions() {
                    let replicas = &partition.replicas;
                    prop_assert!(partition.isr.iter().all(|id| replicas.contains(id)));
                    prop_assert!(partition.elr.iter().all(|id| replicas.contains(id)));
                    prop_assert!(partition.elr.iter().all(|id| !partition.isr.contains(id)));
                    prop_assert!(partition.leader.is_none_or(|id| partition.isr.contains(&id)));
                    prop_assert_eq!(replicas.len(), partition.directories.len());
                    let old = before.topics().by_id(topic.id()).and_then(|t| t.partition(index));
                    if let Some(old) = old.filter(|old| *old != partition) {
                        prop_assert!(partition.partition_epoch > old.partition_epoch);
                        prop_assert!(partition.leader_epoch >= old.leader_epoch);
                    }
                }
            }
        }
    }

    /// The delta from an earlier image to the last image reports the changed topics, partitions,
    /// topic configs and brokers.
    #[test]
    fn applying_a_delta_yields_the_newer_image(log in arbitrary_log(), from in any::<prop::sample::Index>()) {
        let images = replay_log(&log);
        let old = &images[from.index(images.len())];
        let new = images.last().unwrap();
        let delta = MetadataDelta::between(old, new);
        let mut partitions = BTreeMap::new();
        for topic in old.topics().iter() {
            for (index, partition) in topic.partitions() {
                partitions.insert((topic.id(), index), partition.clone());
            }
        }
        partitions.retain(|(id, _), _| !delta.topics_deleted.contains_key(id));
        for (key, change) in &delta.partitions {
            prop_assert_eq!(partitions.insert(*key, change.new.clone()), change.old.clone());
        }
        let expected: BTreeMap<(TopicId, PartitionIndex), _> = new
            .topics()
            .iter()
            .flat_map(|t| t.partitions().map(|(i, p)| ((t.id(), i), p.clone())))
            .collect();
        prop_assert_eq!(partitions, expected);
        for topic in new.topics().iter() {
            let was_there = old.topics().by_id(topic.id()).is_some_and(|t| t.name() == topic.name())
                && !delta.topics_deleted.contains_key(&topic.id());
            prop_assert!(was_there || delta.topics_created.contains_key(&topic.id()));
            let resource = ConfigResource::Topic(topic.id());
            let is_same = old.configs().find(&resource) == new.configs().find(&resource);
            prop_assert_eq!(!is_same, delta.configs.contains(&resource));
        }
        for broker in new.brokers().iter() {
            let is_same = old.brokers().find(broker.id) == Some(broker);
            prop_assert_eq!(!is_same, delta.brokers.contains_key(&broker.id));
        }
    }

    #[test]
    fn a_damaged_snapshot_is_refused(log in arbitrary_log(), at in any::<prop::sample::Index>(), bit in 0..8_u32) {
        let images = replay_log(&log);
        let mut bytes = snapshot::encode(images.last().unwrap()).unwrap();
        let at = at.index(bytes.len());
        bytes[at] ^= 1 << bit;
        prop_assert!(snapshot::decode(&bytes).is_err());
        bytes.truncate(at);
        prop_assert!(snapshot::decode(&bytes).is_err());
    }
}

#[test]
fn a_topic_is_found_by_its_name_or_a_colliding_name() {
    let mut image = MetadataImage::default();
    let names = ["a.b", "plain", "z_z"];
    let records: Vec<Record> = names
        .iter()
        .zip(1_u8..)
        .map(|(name, n)| Record::Topic {
            id: [n; 16],
            name: (*name).to_owned(),
        })
        .collect();
    image.apply_records(&records).unwrap();
    let topics = image.topics();
    assert_eq!(
        topics.by_name("plain").unwrap().id(),
        TopicId::from_wire([2; 16]).unwrap()
    );
    assert_eq!(
        topics.colliding_name("a_b").map(|name| &**name),
        Some("a.b")
    );
    assert_eq!(topics.colliding_name("a.b"), None);
    assert_eq!(topics.colliding_name("plai"), None);
    let from: Vec<&str> = topics
        .iter_from_name("b")
        .map(|topic| &**topic.name())
        .collect();
    assert_eq!(from, ["plain", "z_z"]);
    image
        .apply_records(&[Record::TopicRemoval { id: [1; 16] }])
        .unwrap();
    assert_eq!(image.topics().colliding_name("a_b"), None);
}

#[test]
fn removing_a_topic_removes_its_configs() {
    let id = [1; 16];
    let config = Record::Config {
        resource: Resource::Topic(id),
        key: "retention.ms".to_owned(),
        value: Some("1".to_owned()),
    };
    let mut image = MetadataImage::default();
    let empty = image.digest();
    image
        .apply_records(&[
            Record::Topic {
                id,
                name: "t".to_owned(),
            },
            config.clone(),
        ])
        .unwrap();
    assert!(
        image
            .topic_overrides(TopicId::from_wire(id).unwrap())
            .is_some()
    );
    image.apply_records(&[Record::TopicRemoval { id }]).unwrap();
    assert_eq!(image.digest(), empty);
    assert!(image.apply_records(&[config]).is_err());
}

#[test]
fn an_unsupported_feature_level_has_its_own_error() {
    let image = MetadataImage::default();
    let record = Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level: FEATURE_MAX + 1,
    };
    let outcome = image.apply(&Entry {
        decided_on: 0,
        records: vec![record],
    });
    let upgrade = Rejection::Invalid {
        position: 0,
        reason: RecordError::Upgrade(FEATURE_MAX + 1),
    };
    assert_eq!(outcome.rejection, Some(upgrade));
    assert!(upgrade.to_string().contains("upgrade me"));
}

/// Invariant M1: replaying a log always produces the same image, including the order of its
/// contents. Otherwise nodes could diverge unnoticed.
#[test]
fn every_replay_of_a_log_yields_the_same_image() {
    let registration = |broker: u8| BrokerRegistration {
        broker: i32::from(broker),
        epoch: i64::from(broker),
        incarnation: [broker; 16],
        registered_at: 1,
        endpoints: vec![],
        rack: None,
        directories: (1..=8).rev().map(|n| [broker * 16 + n; 16]).collect(),
        feature_min: 1,
        feature_max: 1,
        fenced: false,
        in_controlled_shutdown: false,
    };
    let mut records: Vec<_> = (1..=3)
        .map(|broker| Record::BrokerRegistration(registration(broker)))
        .collect();
    for id in (1..=8_u8).rev() {
        records.push(Record::Topic {
            id: [id; 16],
            name: format!("topic-{id}"),
        });
        for key in ["b", "a", "c"] {
            records.push(Record::Config {
                resource: Resource::Topic([id; 16]),
                key: key.to_owned(),
                value: Some("x".to_owned()),
            });
        }
    }
    let replay = || {
        let mut image = MetadataImage::default();
        image.apply_records(&records).unwrap();
        (image.digest(), snapshot::encode(&image).unwrap())
    };
    let first = replay();
    for _ in 0..10 {
        assert!(replay() == first, "two replays of one log differ");
    }
}

#[test]
fn a_snapshot_uses_the_format_version_of_the_feature_level() {
    let level = |level| Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level,
    };
    let group = Record::Config {
        resource: Resource::Group("g".to_owned()),
        key: "k".to_owned(),
        value: Some("v".to_owned()),
    };
    let mut image = MetadataImage::default();
    image.apply_records(&[level(1)]).unwrap();
    let bytes = snapshot::encode(&image).unwrap();
    assert_eq!(bytes[4], 1);
    assert_eq!(snapshot::decode(&bytes).unwrap().digest(), image.digest());
    image.apply_records(&[level(2), group]).unwrap();
    let bytes = snapshot::encode(&image).unwrap();
    assert_eq!(bytes[4], 2);
    let loaded = snapshot::decode(&bytes).unwrap();
    assert_eq!(loaded.digest(), image.digest());
    assert_eq!(loaded.group_overrides("g"), image.group_overrides("g"));
}

/// Invariant M1: a snapshot preserves the leader epoch at which an unclean election happened.
/// Lowering the feature level removes that epoch from the metadata image, because the image must
/// equal the one that an older release would build.
#[test]
fn the_epoch_of_an_unclean_election_survives_a_snapshot_but_not_a_downgrade() {
    let level = |level| Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level,
    };
    let election = |leader_epoch| Record::UncleanElection {
        topic: [5; 16],
        partition: 0,
        leader_epoch,
    };
    let is_creation =
        |record: &Record| matches!(record, Record::Topic { .. } | Record::Partition { .. });
    let mut records = crate::testing::every_record();
    records.retain(is_creation);
    records.push(level(Feature::Repair.level()));
    let mut plain = MetadataImage::default();
    plain.apply_records(&records).unwrap();
    let is_refused =
        |image: &MetadataImage, record| image.clone().apply_records(&[record]).is_err();
    assert!(is_refused(&plain, election(5)), "the leader epoch is 4");

    let mut image = plain.clone();
    image.apply_records(&[election(3)]).unwrap();
    assert!(is_refused(&image, election(2)), "the epoch only rises");
    assert_ne!(image.digest(), plain.digest());
    let loaded = snapshot::decode(&snapshot::encode(&image).unwrap()).unwrap();
    let topic = loaded.topics().by_name("orders").unwrap();
    let epoch = topic.partition(PartitionIndex::ZERO).unwrap().unclean_epoch;
    assert_eq!(epoch.unwrap().get(), 3);

    for each in [&mut image, &mut plain] {
        each.apply_records(&[level(Feature::Repair.level() - 1)])
            .unwrap();
    }
    assert_eq!(snapshot::encode(&image), snapshot::encode(&plain));
}

/// Invariant M1. A snapshot also contains the deleted topics that can be restored, so a downgrade
/// must clear their epochs too.
#[test]
fn the_epoch_of_an_outsider_election_survives_a_snapshot_but_not_a_downgrade() {
    let level = |level| Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level,
    };
    let election = |leader_epoch| Record::OutsiderElection {
        topic: [5; 16],
        partition: 0,
        leader_epoch,
    };
    let deletion = Record::TopicDeletion {
        id: [5; 16],
        name: "orders".to_owned(),
        deleted_at: 1_000,
        kept_until: 2_000,
        next_broker_epoch: 7,
        next_producer_id: 0,
    };
    for later in [Vec::new(), vec![deletion]] {
        let mut records = crate::testing::every_record();
        records.retain(|it| matches!(it, Record::Topic { .. } | Record::Partition { .. }));
        records.push(level(29));
        let mut plain = MetadataImage::default();
        plain.apply_records(&records).unwrap();
        let mut image = plain.clone();
        image.apply_records(&[election(3)]).unwrap();
        for refused in [2, 5] {
            assert!(image.clone().apply_records(&[election(refused)]).is_err());
        }
        let delta = MetadataDelta::between(&plain, &image);
        assert_eq!(delta.partitions.len(), 1);

        for each in [&mut image, &mut plain] {
            each.apply_records(&later).unwrap();
        }
        assert_ne!(image.digest(), plain.digest());
        let loaded = snapshot::decode(&snapshot::encode(&image).unwrap()).unwrap();
        let topic = loaded.existing_or_kept(TopicId::from_wire([5; 16]).unwrap());
        let partition = topic.unwrap().partition(PartitionIndex::ZERO).unwrap();
        assert_eq!(partition.outsider_epoch, Some(3.into()));
        assert_eq!(partition.unclean_epoch, None);

        for each in [&mut image, &mut plain] {
            each.apply_records(&[level(28)]).unwrap();
        }
        assert_eq!(
            snapshot::encode(&image).unwrap(),
            snapshot::encode(&plain).unwrap()
        );
    }
}
