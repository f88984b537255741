//! A1: each rule of the authorizer, in a few words.

use ottla_metadata::acl::Operation::{
    All, Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write,
};
use ottla_metadata::acl::Permission::{Allow, Deny};

use super::*;

const ALICE: Caller<'static> = Caller {
    principal: "User:alice",
    address: IpAddr::V4(core::net::Ipv4Addr::new(10, 1, 2, 3)),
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

fn with<T>(config: &AuthorizerConfig, acls: &[Acl], ask: impl FnOnce(Authorizer<'_>) -> T) -> T {
    let mut image = AclsImage::default();
    for acl in acls {
        image.insert(acl);
    }
    ask(Authorizer {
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
