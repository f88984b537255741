//! A1: each rule of the authorizer, in a few words.

use ottla_metadata::acl::Operation::{
    All, Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write,
};
use ottla_metadata::acl::Permission::{Allow, Deny};

use super::*;

const ALICE: Caller<'static> = Caller {
    principal: "User:alice",
    address: IpAddr::V4(Ipv4Addr::new(10, 1, 2, 3)),
};

/// About a topic, for alice from anywhere. A name that ends with a dash is a prefix.
fn acl(permission: Permission, operation: Operation, name: &str) -> Acl {
    Acl {
        resource_type: ResourceType::Topic,
        pattern_type: if name.ends_with('-') {
            PatternType::Prefixed
        } else {
            PatternType::Literal
        },
        name: name.to_owned(),
        principal: ALICE.principal.to_owned(),
        host: WILDCARD.to_owned(),
        operation,
        permission,
    }
}

fn with<T>(config: &AuthorizerConfig, acls: &[Acl], check: impl FnOnce(Authorizer<'_>) -> T) -> T {
    let mut image = AclsImage::default();
    for acl in acls {
        image.insert(acl);
    }
    check(Authorizer {
        config,
        administrator: Some("admin"),
        acls: &image,
    })
}

fn may(acls: &[Acl], operation: Operation, topic: &str) -> bool {
    with(&AuthorizerConfig::default(), acls, |rules| {
        rules
            .judge(ALICE, operation, Resource::Topic(topic))
            .is_allowed()
    })
}

#[test]
fn names_match_literally_by_prefix_and_by_wildcard() {
    for (name, is_allowed) in [
        ("eu-1", true),
        ("eu-", true),
        ("*", true),
        ("eu", false),
        ("eu-1-", false),
        ("e*", false),
    ] {
        assert_eq!(
            may(&[acl(Allow, Read, name)], Read, "eu-1"),
            is_allowed,
            "{name}"
        );
    }
    let of_group = Acl {
        resource_type: ResourceType::Group,
        ..acl(Allow, All, "*")
    };
    assert!(!may(&[of_group], Read, "eu-1"));
}

#[test]
fn denying_wins_and_implies_nothing() {
    assert!(!may(
        &[acl(Allow, Read, "eu-1"), acl(Deny, All, "eu-")],
        Read,
        "eu-1"
    ));
    assert!(may(
        &[acl(Allow, All, "*"), acl(Deny, Read, "t")],
        Describe,
        "t"
    ));
    assert!(may(&[acl(Allow, Alter, "t")], Describe, "t"));
    assert!(may(&[acl(Allow, AlterConfigs, "t")], DescribeConfigs, "t"));
    assert!(!may(&[acl(Allow, AlterConfigs, "t")], Describe, "t"));
    assert!(!may(&[acl(Allow, Describe, "t")], Read, "t"));
}

#[test]
fn principal_and_host_must_both_match() {
    let cases = [
        ("User:*", "*", true),
        ("User:alic", "*", false),
        ("User:alice", "10.1.2.3", true),
        ("User:alice", "10.1.2.30", false),
        ("User:alice", "10.1.0.0/16", true),
        ("User:*", "10.2.0.0/16", false),
    ];
    for (principal, host, is_allowed) in cases {
        let acl = Acl {
            principal: principal.to_owned(),
            host: host.to_owned(),
            ..acl(Allow, Read, "t")
        };
        assert_eq!(
            may(&[acl], Read, "t"),
            is_allowed,
            "{principal} from {host}"
        );
    }
}

#[test]
fn super_users_pass_every_acl_and_anybodys_acl_closes_a_resource() {
    let config = AuthorizerConfig {
        super_users: ["User:root".to_owned()].into(),
        allows_without_acl: true,
    };
    let nobody = Acl {
        principal: EVERYBODY.to_owned(),
        ..acl(Deny, Write, "t")
    };
    with(&config, &[nobody], |rules| {
        for principal in ["User:root", "User:admin", principal::NODE] {
            let caller = Caller { principal, ..ALICE };
            assert_eq!(
                rules.judge(caller, Write, Resource::Topic("t")),
                Verdict::SuperUser
            );
        }
        assert_eq!(
            rules.judge(ALICE, Read, Resource::Topic("t")),
            Verdict::NoAcl
        );
        assert_eq!(
            rules.judge(ALICE, Read, Resource::Topic("u")),
            Verdict::Unprotected
        );
    });
}

#[test]
fn a_producer_id_needs_one_topic_that_is_not_denied() {
    let may_write = |acls: &[Acl]| {
        with(&AuthorizerConfig::default(), acls, |rules| {
            rules.may_write_any_topic(ALICE)
        })
    };
    assert!(!may_write(&[acl(Allow, Read, "t")]));
    assert!(may_write(&[acl(Allow, Write, "t")]));
    assert!(may_write(&[
        acl(Allow, Write, "eu-"),
        acl(Deny, Write, "eu-1-")
    ]));
    assert!(!may_write(&[
        acl(Allow, Write, "eu-1-"),
        acl(Deny, All, "eu-")
    ]));
    assert!(!may_write(&[acl(Allow, Write, "t"), acl(Deny, Write, "*")]));
}

#[test]
fn whoever_reads_dead_letters_must_be_allowed_to_read_their_source() {
    let directs = Acl {
        resource_type: ResourceType::Group,
        ..acl(Allow, AlterConfigs, "g")
    };
    let directs_from_office = Acl {
        host: "10.1.0.0/16".to_owned(),
        ..directs.clone()
    };
    let reads_letters = acl(Allow, Read, "dlq-t");
    let reads_prefix = acl(Allow, Read, "dlq-");
    let all_read_everything = Acl {
        principal: EVERYBODY.to_owned(),
        ..acl(Allow, Read, "*")
    };
    let reads_source = acl(Allow, Read, "t");
    let is_denied_source = acl(Deny, Read, "t");
    for (acls, is_found) in [
        (vec![&directs], false),
        (vec![&reads_prefix], true),
        (vec![&reads_letters], false),
        (vec![&directs, &reads_letters], true),
        (vec![&directs_from_office, &reads_letters], true),
        (vec![&directs, &reads_letters, &reads_source], false),
        (vec![&directs, &all_read_everything], false),
        (
            vec![&directs, &all_read_everything, &is_denied_source],
            true,
        ),
    ] {
        let acls: Vec<_> = acls.into_iter().cloned().collect();
        let found = with(&AuthorizerConfig::default(), &acls, |rules| {
            rules.dead_letter_eavesdropper("g", "t", "dlq-t")
        });
        assert_eq!(
            found.as_deref(),
            is_found.then_some(ALICE.principal),
            "{acls:?}"
        );
    }
}
