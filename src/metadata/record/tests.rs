//! Golden bytes and round trips of every fact; any bytes never panic.

use proptest::prelude::*;

use super::*;

/// One of each fact, every field set.
pub(crate) fn every_record() -> Vec<Record> {
    let state = PartitionState {
        replicas: vec![1, 2, 3],
        directories: vec![[1; 16], [2; 16], [3; 16]],
        isr: vec![1, 2],
        elr: vec![3],
        last_known_elr: vec![3],
        adding: vec![3],
        removing: vec![2],
        leader: 1,
        leader_epoch: 4,
        partition_epoch: 9,
        recovering: true,
    };
    let registration = BrokerRegistration {
        broker: 1,
        epoch: 7,
        incarnation: [8; 16],
        registered_at: 5,
        endpoints: vec![EndpointRecord {
            listener: "PLAINTEXT".to_owned(),
            host: "localhost".to_owned(),
            port: 9092,
            security_protocol: 0,
        }],
        rack: Some("r1".to_owned()),
        directories: vec![[9; 16]],
        feature_min: 1,
        feature_max: 1,
        fenced: true,
        in_controlled_shutdown: false,
    };
    vec![
        Record::FeatureLevel {
            name: FEATURE.to_owned(),
            level: 1,
        },
        Record::BrokerRegistration(registration),
        Record::BrokerChange(BrokerChange {
            broker: 1,
            epoch: 7,
            fenced: Some(false),
            in_controlled_shutdown: Some(true),
            directories: Some(vec![[9; 16]]),
        }),
        Record::BrokerRemoval {
            broker: 1,
            epoch: 7,
        },
        Record::Topic {
            id: [5; 16],
            name: "orders".to_owned(),
        },
        Record::Partition {
            topic: [5; 16],
            partition: 0,
            state,
        },
        Record::PartitionChange(PartitionChange {
            topic: [5; 16],
            partition: 0,
            replicas: Some(vec![1, 3]),
            directories: Some(vec![[1; 16], [3; 16]]),
            isr: Some(vec![1]),
            elr: Some(vec![]),
            last_known_elr: Some(vec![]),
            adding: Some(vec![]),
            removing: Some(vec![]),
            leader: Some(-1),
            leader_epoch: 5,
            partition_epoch: 10,
            recovering: Some(false),
        }),
        Record::TopicRemoval { id: [5; 16] },
        Record::Config {
            resource: Resource::Topic([5; 16]),
            key: "retention.ms".to_owned(),
            value: Some("1000".to_owned()),
        },
        Record::Config {
            resource: Resource::Broker(1),
            key: "k".to_owned(),
            value: None,
        },
        Record::Config {
            resource: Resource::Cluster,
            key: "k".to_owned(),
            value: None,
        },
        Record::ProducerIds {
            broker: 1,
            broker_epoch: 7,
            next: 1000,
        },
    ]
}

/// The bytes that each version wrote on the day it was made. They never change; a new version gets a file of its own.
const GOLDEN_V1: &[u8] = include_bytes!("golden-v1.bin");
const GOLDEN_V2: &[u8] = include_bytes!("golden-v2.bin");
const GOLDEN_V3: &[u8] = include_bytes!("golden-v3.bin");
const GOLDEN_V4: &[u8] = include_bytes!("golden-v4.bin");
const GOLDEN_V5: &[u8] = include_bytes!("golden-v5.bin");
const GOLDEN_V6: &[u8] = include_bytes!("golden-v6.bin");

/// One of each fact that version 4 has added.
pub(crate) fn security_records() -> Vec<Record> {
    use crate::metadata::acl::{Operation, PatternType, Permission, ResourceType};
    use crate::metadata::quota::EntityName;
    let acl = Acl {
        resource_type: ResourceType::TransactionalId,
        pattern_type: PatternType::Prefixed,
        name: "payments-".to_owned(),
        principal: "User:a-long-name".to_owned(),
        host: "10.1.0.0/16".to_owned(),
        operation: Operation::TwoPhaseCommit,
        permission: Permission::Allow,
    };
    let credential = Credential {
        salt: vec![1; 16],
        iterations: 4_096,
        stored_key: vec![2; 64],
        server_key: vec![3; 64],
    };
    let entity = QuotaEntity {
        user: Some(EntityName::Named("a-long-name".to_owned())),
        client_id: Some(EntityName::Default),
        ip: None,
    };
    vec![
        Record::Credential {
            user: "a-long-name".to_owned(),
            hash: ScramHash::Sha512,
            credential: Some(credential),
        },
        Record::Administrator {
            user: Some("a-long-name".to_owned()),
        },
        Record::Acl {
            acl,
            is_present: true,
        },
        Record::Quota {
            entity,
            key: QuotaKey::ControllerMutationRate,
            value: QuotaValue::new(2.5),
        },
    ]
}

#[test]
fn version_4_has_users_acls_and_quotas_and_no_older_one_takes_them() {
    let entry = |records| Entry {
        decided_on: 3,
        records,
    };
    let newest = entry([every_record(), vec![group_config()], security_records()].concat());
    assert_eq!(Entry::decode(GOLDEN_V4).unwrap(), newest);
    assert_eq!(newest.clone().encode(4).unwrap(), GOLDEN_V4);
    assert_eq!(Entry::decode(GOLDEN_V5).unwrap(), newest);
    assert_eq!(newest.encode(5).unwrap(), GOLDEN_V5);
    for record in security_records() {
        for level in 0..SECURITY_SINCE {
            assert_eq!(entry(vec![record.clone()]).encode(level), Err(NO_SECURITY));
        }
    }
}

#[test]
fn version_6_has_subscriptions_and_no_older_one_takes_them() {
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
    for level in 0..CLIENT_METRICS_SINCE {
        let encoded = entry(vec![subscription.clone()]).encode(level);
        assert_eq!(encoded, Err(NO_SUBSCRIPTIONS));
    }
}

/// A3: `ottla log` prints facts as `Debug` has them.
#[test]
fn a_credential_shows_neither_salt_nor_keys() {
    let shown = format!("{:?}", security_records()[0]);
    assert!(shown.contains("4096") && !shown.contains('['), "{shown}");
}

/// What version 2 has added.
fn group_config() -> Record {
    Record::Config {
        resource: Resource::Group("g".to_owned()),
        key: "k".to_owned(),
        value: Some("v".to_owned()),
    }
}

#[test]
fn every_version_reads_and_writes_its_golden_bytes() {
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
    newer.records.push(group_config());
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
fn a_newer_version_says_upgrade_me() {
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
fn every_changed_bit_is_noticed() {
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
    fn any_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = Entry::decode(&bytes);
    }

    /// Behind a valid frame, so that the archive itself is what is hostile.
    #[test]
    fn any_payload_never_panics(
        version in 1_u16..=2,
        payload in prop::collection::vec(any::<u8>(), 0..300),
        flips in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 0..8),
    ) {
        let _ = Entry::decode(&frame(MAGIC, version, &payload).unwrap());
        let golden = if version == 1 { GOLDEN_V1 } else { GOLDEN_V2 };
        let mut near = golden[FRAME_SIZE..].to_vec();
        for (at, byte) in flips {
            let at = at.index(near.len());
            near[at] = byte;
        }
        if let Ok(entry) = Entry::decode(&frame(MAGIC, version, &near).unwrap()) {
            let _ = crate::metadata::MetadataImage::default().apply(&entry);
        }
    }
}
