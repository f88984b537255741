//! Tests what a standby deletes and grants, without running nodes.

use ottla_metadata::acl::{Operation, PatternType, ResourceType};
use ottla_metadata::mirror::{
    MirrorOptions, MirroredTopic, SourcePosition, SourceSecret, Standing,
};
use ottla_metadata::quota::{EntityName, QuotaEntity, QuotaKey, QuotaValue};
use ottla_metadata::record::{FEATURE, FEATURE_MAX};

use super::*;
use crate::create::new_mirror;
use crate::failover::promote::verdicts::tests::{following, promotion};

fn position(version: u64) -> SourcePosition {
    SourcePosition {
        incarnation: None,
        version,
        starts: Vec::new(),
    }
}

fn inventory(version: u64, topics: &[(u8, Option<&str>)]) -> Inventory {
    let ids = topics.iter().map(|(id, name)| {
        (
            TopicId::new(Uuid::from_bytes([*id; 16])).to_string(),
            name.map(str::to_owned),
        )
    });
    Inventory {
        level: FEATURE_MAX,
        position: position(version),
        is_read_only: false,
        standby_of: None,
        passwords: BTreeMap::new(),
        topics: ids.collect(),
        hidden_topics: 0,
        acl_groups: BTreeMap::new(),
        has_registry: true,
        users: BTreeMap::new(),
        administrator: None,
        user_export: None,
        credentials: Ok(0),
    }
}

fn mirror(name: &str) -> Record {
    Record::of_mirror(
        name,
        &new_mirror(MirrorOptions::default(), SourceSecret::default(), false),
    )
}

/// A cluster with the standby `m`, which has seen version 50 of its source.
fn standby(more: &[Record]) -> MetadataImage {
    let level = Record::FeatureLevel {
        name: FEATURE.to_owned(),
        level: FEATURE_MAX,
    };
    let standing = Standing {
        is_standby: true,
        position: Some(position(50)),
        ..Standing::default()
    };
    let mut image = MetadataImage::default();
    image
        .apply_records(&[
            level,
            mirror("m"),
            Record::of_mirror_standing("m", &standing),
        ])
        .unwrap();
    image.apply_records(more).unwrap();
    image
}

fn topic(name: &str, id: u8, state: Option<MirroredTopic>) -> Vec<Record> {
    let mut records = vec![Record::Topic {
        id: [id; 16],
        name: name.to_owned(),
    }];
    records.extend(state.map(|it| Record::MirroredTopic {
        topic: [id; 16],
        value: Box::new(it),
    }));
    records
}

fn with_topics() -> MetadataImage {
    let in_phase = |source_id, phase| {
        Some(MirroredTopic {
            phase,
            ..following("m", source_id)
        })
    };
    let topics = [
        topic("kept", 11, Some(following("m", 1))),
        topic("gone", 12, Some(following("m", 2))),
        topic("frozen", 13, in_phase(3, Phase::Frozen(9))),
        topic(
            "promoted",
            14,
            in_phase(4, Phase::Promoted(promotion(&[], false))),
        ),
        topic("local", 15, None),
        topic("__consumer_offsets", 16, None),
    ];
    standby(&topics.concat())
}

#[test]
fn a_copy_is_deleted_only_if_a_current_inventory_lacks_its_topic() {
    for (version, topics, expected) in [
        (50, &[(1, Some("kept")), (2, Some("gone"))][..], &[][..]),
        (50, &[(1, Some("kept"))], &["gone"]),
        (
            50,
            &[(1, None), (2, Some("restored-as-another"))],
            &["gone"],
        ),
        (60, &[], &["gone", "kept"]),
        (49, &[], &[]),
    ] {
        let deleted = deleted_topics(&with_topics(), "m", &inventory(version, topics));
        assert_eq!(
            deleted.keys().collect::<Vec<_>>(),
            expected,
            "{version} {topics:?}"
        );
    }
}

#[test]
fn the_own_topics_are_neither_copies_nor_the_coordinators() {
    assert_eq!(
        own_topics(&with_topics(), "m").keys().collect::<Vec<_>>(),
        ["local", "promoted"]
    );
}

fn acl(user: &str, permission: Permission) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        name: "*".to_owned(),
        principal: format!("User:{user}"),
        host: "*".to_owned(),
        operation: Operation::Write,
        permission,
    }
}

fn fact(user: &str, permission: Permission, is_present: bool) -> Record {
    Record::Acl {
        acl: acl(user, permission),
        is_present,
    }
}

#[test]
fn acls_become_equal_and_no_step_grants_more_than_either_side() {
    use Permission::{Allow, Deny};
    let image = standby(&[
        fact("both", Allow, true),
        fact("revoked", Allow, true),
        fact("pardoned", Deny, true),
        fact("broker", Allow, true),
    ]);
    let source = [acl("both", Allow), acl("granted", Allow), acl("*", Deny)];
    let facts = acl_facts(&image, &source, Some("User:broker"));
    let expected = [
        fact("*", Deny, true),
        fact("revoked", Allow, false),
        fact("granted", Allow, true),
        fact("pardoned", Deny, false),
    ];
    assert_eq!(facts, expected);
    let removals: Vec<_> = facts.iter().map(|it| is_removal(&image, it)).collect();
    assert_eq!(removals, [false, true, false, true]);
}

#[test]
fn quotas_become_equal() {
    let key = QuotaKey::ProducerByteRate;
    let quota = |user: &str, value: f64| {
        let mut entity = QuotaEntity::default();
        *entity.part_mut("user").unwrap() = Some(EntityName::from_wire(Some(user)));
        (entity, key, QuotaValue::new(value).unwrap())
    };
    let set = |(entity, key, value): Quota| Record::Quota {
        entity,
        key,
        value: Some(value),
    };
    let mut image = standby(
        &[
            quota("same", 1.0),
            quota("changed", 1.0),
            quota("removed", 1.0),
        ]
        .map(set),
    );
    let source = [
        quota("same", 1.0),
        quota("changed", 2.0),
        quota("added", 3.0),
    ];
    let facts = quota_facts(&image, &source);
    assert_eq!(facts.len(), 3);
    assert_eq!(facts.iter().filter(|it| is_removal(&image, it)).count(), 2);
    image.apply_records(&facts).unwrap();
    assert_eq!(image.quotas(), standby(&source.map(set)).quotas());
}

#[test]
fn a_standby_needs_a_source_that_shows_everything_and_no_other_mirror() {
    let whole = inventory(1, &[]);
    let old = Inventory {
        level: 19,
        ..whole.clone()
    };
    let hiding = Inventory {
        hidden_topics: 1,
        ..whole.clone()
    };
    assert_eq!(obstacle(&standby(&[]), "m", Some(&whole)), None);
    for (image, source, expected) in [
        (
            MetadataImage::default(),
            Some(&whole),
            "ottla cluster upgrade",
        ),
        (
            standby(&[mirror("other")]),
            Some(&whole),
            "the mirror other",
        ),
        (standby(&[]), None, "must be an ottla cluster"),
        (standby(&[]), Some(&old), "feature level 20"),
        (standby(&[]), Some(&hiding), "hides 1"),
    ] {
        assert!(
            obstacle(&image, "m", source).unwrap().contains(expected),
            "{expected}"
        );
    }
}
