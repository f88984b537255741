//! Sample records for the tests of this crate and of the controller.

use crate::acl::{Acl, Operation, PatternType, Permission, ResourceType};
use crate::credential::{Credential, ScramHash};
use crate::quota::{EntityName, QuotaEntity, QuotaKey, QuotaValue};
use crate::record::{
    BrokerChange, BrokerRegistration, EndpointRecord, FEATURE, PartitionChange, PartitionState,
    Record, Resource,
};

/// Samples of every record type in format version 1.
pub fn every_record() -> Vec<Record> {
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

/// One sample of each record type that format version 4 added.
pub fn security_records() -> Vec<Record> {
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
