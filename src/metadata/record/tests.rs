//! Tests the record encoding with golden files and round trips, and checks that decoding arbitrary
//! bytes never panics.

use proptest::prelude::*;

use super::*;
use crate::testing::{every_record, security_records};

/// The reference encodings of format versions 1 to 11. Never change these files: add a new file for
/// a new version.
const GOLDEN_V1: &[u8] = include_bytes!("golden-v1.bin");
const GOLDEN_V2: &[u8] = include_bytes!("golden-v2.bin");
const GOLDEN_V3: &[u8] = include_bytes!("golden-v3.bin");
const GOLDEN_V4: &[u8] = include_bytes!("golden-v4.bin");
const GOLDEN_V5: &[u8] = include_bytes!("golden-v5.bin");
const GOLDEN_V6: &[u8] = include_bytes!("golden-v6.bin");
const GOLDEN_V7: &[u8] = include_bytes!("golden-v7.bin");
const GOLDEN_V8: &[u8] = include_bytes!("golden-v8.bin");
const GOLDEN_V9: &[u8] = include_bytes!("golden-v9.bin");
const GOLDEN_V10: &[u8] = include_bytes!("golden-v10.bin");
const GOLDEN_V11: &[u8] = include_bytes!("golden-v11.bin");

#[test]
fn users_acls_and_quotas_need_format_version_4() {
    let entry = |records| Entry {
        decided_on: 3,
        records,
    };
    let newest = entry(
        [
            every_record(),
            vec![group_config_record()],
            security_records(),
        ]
        .concat(),
    );
    assert_eq!(Entry::decode(GOLDEN_V4).unwrap(), newest);
    assert_eq!(newest.clone().encode(4).unwrap(), GOLDEN_V4);
    assert_eq!(Entry::decode(GOLDEN_V5).unwrap(), newest);
    assert_eq!(newest.encode(5).unwrap(), GOLDEN_V5);
    for record in security_records() {
        for level in 0..Feature::Security.level() {
            assert_eq!(
                entry(vec![record.clone()]).encode(level),
                Err(SECURITY_UNSUPPORTED_ERROR)
            );
        }
    }
}

#[test]
fn client_metrics_subscriptions_need_format_version_6() {
    let entry = |records| Entry {
        decided_on: 3,
        records,
    };
    let subscription = Record::Config {
        resource: Resource::ClientMetrics("g".to_owned()),
        key: "k".to_owned(),
        value: Some("v".to_owned()),
    };
    let mut newest = Entry::decode(GOLDEN_V5).unwrap();
    newest.records.push(subscription.clone());
    assert_eq!(Entry::decode(GOLDEN_V6).unwrap(), newest);
    assert_eq!(newest.encode(6).unwrap(), GOLDEN_V6);
    for level in 0..Feature::ClientMetrics.level() {
        let encoded = entry(vec![subscription.clone()]).encode(level);
        assert_eq!(encoded, Err(CLIENT_METRICS_UNSUPPORTED_ERROR));
    }
}

#[test]
fn unclean_election_records_need_format_version_7() {
    let election = Record::UncleanElection {
        topic: [5; 16],
        partition: 2,
        leader_epoch: 9,
    };
    let mut newest = Entry::decode(GOLDEN_V6).unwrap();
    newest.records.push(election.clone());
    assert_eq!(Entry::decode(GOLDEN_V7).unwrap(), newest);
    assert_eq!(newest.encode(7).unwrap(), GOLDEN_V7);
    for level in 0..Feature::Repair.level() {
        let entry = Entry {
            decided_on: 3,
            records: vec![election.clone()],
        };
        assert_eq!(
            entry.encode(level),
            Err(UNCLEAN_ELECTIONS_UNSUPPORTED_ERROR)
        );
    }
}

#[test]
fn restorable_topic_deletions_need_format_version_8() {
    let id = [5; 16];
    let marker = DeferredMarker {
        partitions: vec![0, 2],
        producer_epoch: 4,
        coordinator_epoch: 6,
        is_commit: true,
        transaction_version: 2,
    };
    let added = [
        Record::TopicDeletion {
            id,
            name: "orders".to_owned(),
            deleted_at: 1_000,
            kept_until: 2_000,
            next_broker_epoch: 7,
            next_producer_id: 3_000,
        },
        Record::DeferredMarker {
            topic: id,
            producer_id: 12,
            marker: Some(marker),
        },
        Record::TopicRestoration {
            id,
            name: "old-orders".to_owned(),
        },
        Record::TopicPurge {
            id,
            purged_at: Some(1_500),
        },
    ];
    let mut newest = Entry::decode(GOLDEN_V7).unwrap();
    newest.records.extend(added.clone());
    assert_eq!(newest.clone().encode(8).unwrap(), GOLDEN_V8);
    assert_eq!(Entry::decode(GOLDEN_V8).unwrap(), newest);
    for record in added {
        let entry = Entry {
            decided_on: 3,
            records: vec![record],
        };
        for level in 0..Feature::KeptTopics.level() {
            assert_eq!(
                entry.clone().encode(level),
                Err(RESTORABLE_DELETIONS_UNSUPPORTED_ERROR)
            );
        }
    }
}

#[test]
fn node_and_directory_records_need_format_version_9() {
    let value = NodeRecord {
        is_broker: false,
        has_joined: true,
        rack: Some("a".to_owned()),
        feature_min: 1,
        feature_max: 9,
        seat: crate::node::Seat::Withdrawn,
        ..NodeRecord::default()
    };
    let mut newest = Entry::decode(GOLDEN_V8).unwrap();
    newest
        .records
        .extend([Some(value), None].map(|value| Record::Node { node: 4, value }));
    newest.records.push(Record::DirectoryStates {
        broker: 4,
        full: vec![[7; 16]],
        cordoned: vec![[8; 16]],
    });
    assert_eq!(newest.clone().encode(9).unwrap(), GOLDEN_V9);
    assert_eq!(Entry::decode(GOLDEN_V9).unwrap(), newest);
    assert_eq!(newest.encode(8), Err(NODE_RECORDS_UNSUPPORTED_ERROR));
}

#[test]
fn mirrors_need_format_version_10_and_debug_output_hides_their_secrets() {
    use crate::mirror::{
        MirrorOptions, MirrorState, OpenTransaction, Phase, Promotion, Reversal, SourceSecret, Stop,
    };
    let texts = |text: &str| vec![text.to_owned()];
    let options = MirrorOptions {
        source: texts("kafka:9092"),
        topics: texts("t"),
        patterns: texts("p.*"),
        exclude: texts("x"),
        groups: texts("g"),
        copy_groups: true,
        copy_acls: false,
        copy_quotas: true,
        throttle: Some(5),
        replication_factor: Some(3),
        sync_interval_ms: 1000,
        allow_missed_deletes: false,
    };
    let mirror = Mirror {
        options,
        secret: SourceSecret("password".to_owned()),
        source_cluster: "c".to_owned(),
        state: MirrorState::Paused,
        promoted: texts("old"),
        acls: Vec::new(),
        quotas: vec![(
            QuotaEntity::default(),
            QuotaKey::ConsumerByteRate,
            QuotaValue::new(2.0).unwrap(),
        )],
    };
    let aborted = vec![OpenTransaction {
        partition: 0,
        producer_id: 1,
        producer_epoch: 2,
        coordinator_epoch: 3,
        first_offset: 4,
    }];
    let promotion = Promotion {
        at_ms: 9,
        forced: true,
        end_offsets: vec![7],
        first_epoch: 6,
        first_producer_id: 8,
        aborted,
    };
    let mut records = vec![
        Record::Topic {
            id: [3; 16],
            name: "t".to_owned(),
        },
        Record::of_mirror("m", &mirror),
    ];
    for phase in [
        Phase::Following,
        Phase::Frozen(1),
        Phase::Aborting(promotion.clone()),
        Phase::Promoted(promotion),
    ] {
        let value = Box::new(MirroredTopic {
            mirror: "m".to_owned(),
            source_id: [4; 16],
            phase,
            complete_at: 5,
            stops: vec![Stop {
                partition: 0,
                reason: "r".to_owned(),
            }],
            reversal: Some(Reversal {
                shared_ends: vec![1],
                first_epoch: 2,
                own_ends: vec![3],
            }),
        });
        records.push(Record::MirroredTopic {
            topic: [3; 16],
            value,
        });
    }
    let entry = Entry {
        decided_on: 0,
        records,
    };
    let image = crate::MetadataImage::default().apply(&entry).image;
    assert_eq!(
        image.mirrors().revision(),
        6_966_790_057_240_643_483,
        "stored snapshots have this digest"
    );
    let mut loaded = crate::MetadataImage::default();
    loaded.apply_records(&image.to_records()).unwrap();
    assert_eq!(loaded.mirrors(), image.mirrors());
    assert!(!format!("{entry:?}").contains("password"), "A3");
    assert_eq!(entry.clone().encode(10).unwrap(), GOLDEN_V10);
    assert_eq!(Entry::decode(GOLDEN_V10).unwrap(), entry);
    assert_eq!(entry.encode(9), Err(MIRRORS_UNSUPPORTED_ERROR));
}

#[test]
fn remote_logs_and_backups_need_format_version_11() {
    use crate::remote::{Extent, ObjectRef, Origin};
    let object = ObjectRef {
        number: 1,
        generation: 2,
        nonce: 3,
        size: 4,
        checksum: 5,
    };
    let origin = Some(Origin {
        url: "s3://b/p".to_owned(),
        first_own_generation: 6,
    });
    let log = RemoteLog {
        start: 10,
        end: 11,
        last_epoch: 12,
        leader_epoch: 13,
        manifest: Some(object),
        lineage: 14,
        bytes: 15,
        inherited_bytes: 16,
        max_timestamp: 17,
        newest_ms: 18,
        oldest: Extent {
            end: 19,
            bytes: 20,
            newest_ms: 21,
        },
    };
    let records = vec![
        Record::Topic {
            id: [7; 16],
            name: "t".to_owned(),
        },
        Record::Partition {
            topic: [7; 16],
            partition: 0,
            state: PartitionState {
                replicas: vec![0],
                isr: vec![0],
                ..PartitionState::default()
            },
        },
        Record::of_store(RemoteStore {
            id: Some("id".to_owned()),
            generation: 8,
            fence: 7,
            swept_at_ms: 9,
            is_held: true,
            origin,
        }),
        Record::RemoteLog {
            topic: [7; 16],
            partition: 0,
            value: Box::new(log),
        },
        Record::of_backup(BackupRef {
            object,
            bytes: 22,
            lacks_secrets: true,
        }),
    ];
    let (mut image, mut loaded) = <(crate::MetadataImage, crate::MetadataImage)>::default();
    image.apply_records(&records).unwrap();
    loaded.apply_records(&image.to_records()).unwrap();
    assert_eq!(loaded.remote(), image.remote());
    let entry = Entry {
        decided_on: 3,
        records,
    };
    assert_eq!(
        image.digest(),
        12_327_262_580_811_292_188,
        "stored snapshots have this digest"
    );
    assert_eq!(entry.clone().encode(11).unwrap(), GOLDEN_V11);
    assert_eq!(Entry::decode(GOLDEN_V11).unwrap(), entry);
    assert_eq!(entry.encode(10), Err(REMOTE_STORAGE_UNSUPPORTED_ERROR));
}

/// Invariant A3: `ottla log` prints records with `Debug`, so that output must not contain secrets.
#[test]
fn debug_output_of_a_credential_hides_its_salt_and_keys() {
    let shown = format!("{:?}", security_records()[0]);
    assert!(shown.contains("4096") && !shown.contains('['), "{shown}");
}

/// A group config, which format version 2 added.
fn group_config_record() -> Record {
    Record::Config {
        resource: Resource::Group("g".to_owned()),
        key: "k".to_owned(),
        value: Some("v".to_owned()),
    }
}

#[test]
fn the_encodings_of_format_versions_1_to_3_match_their_golden_files() {
    let entry = Entry {
        decided_on: 3,
        records: every_record(),
    };
    assert_eq!(Entry::decode(GOLDEN_V1).unwrap(), entry);
    assert_eq!(entry.clone().encode(1).unwrap(), GOLDEN_V1);
    assert_eq!(
        entry.clone().encode(0).unwrap(),
        GOLDEN_V1,
        "before anything is agreed on"
    );
    let mut newer = entry;
    newer.records.push(group_config_record());
    assert_eq!(Entry::decode(GOLDEN_V2).unwrap(), newer);
    assert_eq!(newer.clone().encode(2).unwrap(), GOLDEN_V2);
    assert_eq!(Entry::decode(GOLDEN_V3).unwrap(), newer);
    assert_eq!(newer.clone().encode(3).unwrap(), GOLDEN_V3);
    assert_eq!(
        newer.encode(1),
        Err(EncodeError::Unknown("configs of groups"))
    );
}

#[test]
fn decoding_a_newer_format_version_fails_and_asks_for_an_upgrade() {
    let mut bytes = Entry {
        decided_on: 0,
        records: vec![],
    }
    .encode(FEATURE_MAX)
    .unwrap();
    bytes[4] += 1;
    let error = Entry::decode(&bytes).unwrap_err();
    assert_eq!(
        error,
        DecodeError::Newer {
            found: FEATURE_MAX + 1,
            supported: FEATURE_MAX
        }
    );
    assert!(error.to_string().contains("upgrade me"));
}

#[test]
fn decoding_rejects_every_bit_flip_and_truncation() {
    for golden in [GOLDEN_V1, GOLDEN_V2, GOLDEN_V3, GOLDEN_V4, GOLDEN_V5] {
        for at in 0..golden.len() * 8 {
            let mut bytes = golden.to_vec();
            bytes[at / 8] ^= 1 << (at % 8);
            assert!(Entry::decode(&bytes).is_err(), "bit {at}");
        }
        for cut in 0..golden.len() {
            assert!(Entry::decode(&golden[..cut]).is_err(), "cut at {cut}");
        }
    }
}

proptest! {
    #[test]
    fn decoding_arbitrary_bytes_never_panics(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = Entry::decode(&bytes);
    }

    /// The payload gets a valid header and checksum, so that the corrupt bytes reach the archive
    /// decoder.
    #[test]
    fn decoding_a_corrupt_payload_with_a_valid_header_never_panics(
        version in 1_u16..=2,
        payload in prop::collection::vec(any::<u8>(), 0..300),
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..8),
    ) {
        let _ = Entry::decode(&encode_frame(MAGIC, version, &payload).unwrap());
        let golden = if version == 1 { GOLDEN_V1 } else { GOLDEN_V2 };
        let mut near = golden[HEADER_SIZE..].to_vec();
        for (at, byte) in flips {
            let at = at.index(near.len());
            near[at] = byte;
        }
        if let Ok(entry) = Entry::decode(&encode_frame(MAGIC, version, &near).unwrap()) {
            let _ = crate::MetadataImage::default().apply(&entry);
        }
    }
}

#[test]
fn condition_records_need_version_14_and_keep_their_golden_bytes() {
    use crate::image::{Ailment, Condition};
    let values = vec![("log.retention.ms".to_owned(), "-1".to_owned())];
    let conditions = [
        Condition::Settings { node: 1, values },
        Condition::Sidelined {
            broker: 2,
            epoch: 7,
            ailment: Some(Ailment::Isolated),
        },
        Condition::Growing {
            topic: [3; 16],
            is_growing: true,
        },
    ];
    let entry = Entry {
        decided_on: 3,
        records: conditions.map(Record::from).into(),
    };

    let golden = include_bytes!("golden-v14.bin");
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(entry.clone().encode(14).unwrap(), golden);
    assert_eq!(entry.encode(13), Err(NODE_CONDITIONS_UNSUPPORTED_ERROR));
}

#[test]
fn reassignment_throttles_need_version_24_and_keep_their_golden_bytes() {
    use crate::image::MoveThrottle;
    use crate::{BrokerId, ConfigResource, TopicId};
    let topic = ConfigResource::Topic(TopicId::from_wire([3; 16]).unwrap());
    let broker = ConfigResource::Broker(BrokerId::from_wire(2).unwrap());
    let throttle = MoveThrottle {
        previous: Some("0:1".to_owned()),
        value: "*".to_owned(),
    };
    let entry = Entry {
        decided_on: 3,
        records: vec![
            MoveThrottle::record(&topic, "list", Some(throttle)),
            MoveThrottle::record(&broker, "rate", None),
        ],
    };
    let golden = include_bytes!("golden-v24.bin");
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(entry.clone().encode(24).unwrap(), golden);
    assert_eq!(
        entry.encode(23),
        Err(REASSIGNMENT_THROTTLES_UNSUPPORTED_ERROR)
    );
}

#[test]
fn syncs_need_version_25_and_keep_their_golden_bytes() {
    let synced = crate::image::Condition::Synced {
        topic: Box::new([3; 16]),
        broker: 2,
    };
    let entry = Entry {
        decided_on: 3,
        records: vec![synced.into()],
    };
    let golden = include_bytes!("golden-v25.bin");
    assert_eq!(entry.clone().encode(25).unwrap(), golden);
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(entry.encode(24), Err(SYNCS_UNSUPPORTED_ERROR));
}

#[test]
fn pinned_voters_need_version_27_and_keep_their_golden_bytes() {
    let value = Some(NodeRecord {
        seat: crate::node::Seat::Pinned,
        ..Default::default()
    });
    let entry = Entry {
        decided_on: 3,
        records: vec![Record::Node { node: 2, value }],
    };
    let golden = include_bytes!("golden-v27.bin");
    assert_eq!(entry.clone().encode(27).unwrap(), golden);
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(entry.encode(26), Err(PINS_UNSUPPORTED_ERROR));
}

#[test]
fn leader_handovers_need_version_19_and_keep_their_golden_bytes() {
    let handovers = [true, false].map(|is_asked| Record::Handover {
        topic: [3; 16],
        partition: 2,
        is_asked,
    });
    let entry = Entry {
        decided_on: 3,
        records: handovers.into(),
    };
    let golden = include_bytes!("golden-v19.bin");
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(entry.clone().encode(19).unwrap(), golden);
    assert_eq!(entry.encode(18), Err(LEADER_HANDOVERS_UNSUPPORTED_ERROR));
}

#[test]
fn outsider_elections_need_version_29_and_keep_their_golden_bytes() {
    let entry = Entry {
        decided_on: 3,
        records: vec![Record::OutsiderElection {
            topic: [3; 16],
            partition: 2,
            leader_epoch: 9,
        }],
    };
    let golden = include_bytes!("golden-v29.bin");
    assert_eq!(entry.clone().encode(29).unwrap(), golden);
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(entry.encode(28), Err(OUTSIDER_ELECTIONS_UNSUPPORTED_ERROR));
}

#[test]
fn object_store_histories_need_version_15_and_keep_their_golden_bytes() {
    let history = StoreHistory {
        stamp: Some(crate::remote::Stamp {
            number: 7,
            nonce: 9,
        }),
        overtaken: vec![([3; 16], 2)],
    };
    let entry = Entry {
        decided_on: 3,
        records: vec![history.into()],
    };

    let golden = include_bytes!("golden-v15.bin");
    assert_eq!(entry.clone().encode(15).unwrap(), golden);
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(
        entry.encode(14),
        Err(OBJECT_STORE_HISTORY_UNSUPPORTED_ERROR)
    );
}

#[test]
fn histories_of_mirrors_need_version_16_and_keep_their_golden_bytes() {
    use crate::mirror::{MissedRecords, PromotedTopic};

    let history = MirrorHistory {
        source_incarnation: Some("east".to_owned()),
        is_reversal: true,
        shared_quotas: vec![(QuotaEntity::default(), QuotaKey::ConsumerByteRate)],
        group_settings: vec![(("g".to_owned(), "k".to_owned()), "v".to_owned())],
        promoted_topics: vec![PromotedTopic {
            name: "t".to_owned(),
            id: [3; 16],
            source_id: [4; 16],
            local_settings: vec![("k".to_owned(), "v".to_owned())],
        }],
        missed: vec![MissedRecords {
            topic: [3; 16],
            partition: 1,
            first: 5,
            last: 6,
            is_accepted: true,
        }],
        ..MirrorHistory::default()
    };
    let entry = Entry {
        decided_on: 3,
        records: vec![Record::of_mirror_history("m", &history)],
    };

    let golden = include_bytes!("golden-v16.bin");
    assert_eq!(entry.clone().encode(16).unwrap(), golden);
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(entry.encode(15), Err(MIRROR_HISTORIES_UNSUPPORTED_ERROR));
}

#[test]
fn standbys_need_version_20_and_keep_their_golden_bytes() {
    use crate::mirror::{BrokerStart, PasswordPair, SourcePosition};

    let standing = Standing {
        is_standby: true,
        is_contradicted: false,
        position: Some(SourcePosition {
            incarnation: Some([1; 16]),
            version: 70,
            starts: vec![BrokerStart {
                broker: 2,
                version: 9,
                process: [4; 16],
            }],
        }),
        passwords: vec![PasswordPair {
            user: "shop".to_owned(),
            there: 5,
            here: 6,
        }],
    };
    let site = Site {
        incarnation: Some([7; 16]),
        is_read_only: true,
        user_export: Some("User:standby".to_owned()),
    };
    let entry = Entry {
        decided_on: 3,
        records: vec![
            Record::of_mirror_standing("m", &standing),
            Record::Site(Box::new(site)),
        ],
    };
    let golden = include_bytes!("golden-v20.bin");
    assert_eq!(entry.clone().encode(20).unwrap(), golden);
    assert_eq!(Entry::decode(golden).unwrap(), entry);
    assert_eq!(entry.encode(19), Err(STANDBYS_UNSUPPORTED_ERROR));
}
