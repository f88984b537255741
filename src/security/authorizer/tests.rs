//! A1: each rule of the authorizer, in a few words.

use core::net::Ipv4Addr;

use ottla_metadata::acl::Operation::{
    All, Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write,
};
use ottla_metadata::acl::Permission::{Allow, Deny};

use super::*;
use crate::groups::Groups;

pub(super) const ALICE: Caller<'static> = Caller {
    groups: &[],
    principal: "User:alice",
    address: IpAddr::V4(Ipv4Addr::new(10, 1, 2, 3)),
};

/// About a topic, for alice from anywhere. A name that ends with a dash is a prefix.
pub(super) fn acl(permission: Permission, operation: Operation, name: &str) -> Acl {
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

pub(super) fn with<T>(
    config: &AuthorizerConfig,
    acls: &[Acl],
    check: impl FnOnce(Authorizer<'_>) -> T,
) -> T {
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

pub(super) fn of_group(name: &str, acl: Acl) -> Acl {
    Acl {
        principal: format!("{GROUP}{name}"),
        ..acl
    }
}

#[test]
fn the_acls_of_a_callers_groups_count_like_its_own_and_any_deny_wins() {
    let groups = ["b", "d", "f"].map(str::to_owned);
    let member = Caller {
        groups: &groups,
        ..ALICE
    };
    let allow = |group| of_group(group, acl(Allow, Write, "t"));
    let deny = |group| of_group(group, acl(Deny, All, "*"));
    let own = |permission| acl(permission, Write, "t");
    let named_like_a_group = Acl {
        principal: "User:b".to_owned(),
        ..own(Allow)
    };
    for (acls, is_allowed) in [
        (vec![allow("d")], true),
        (vec![allow("a"), allow("c"), allow("e"), allow("g")], false),
        (
            vec![allow("*"), allow("D"), allow("dd"), allow("alice")],
            false,
        ),
        (vec![named_like_a_group], false),
        (vec![allow("b"), deny("a"), deny("e")], true),
        (vec![allow("b"), deny("f")], false),
        (vec![own(Allow), deny("b")], false),
        (vec![own(Deny), allow("b")], false),
    ] {
        with(&AuthorizerConfig::default(), &acls, |rules| {
            let verdict = rules.judge(member, Write, Resource::Topic("t"));
            assert_eq!(verdict.is_allowed(), is_allowed, "{acls:?}");
            assert_eq!(rules.may_write_any_topic(member), is_allowed, "{acls:?}");
        });
    }
    let config = AuthorizerConfig {
        super_users: ["Group:b".to_owned()].into(),
        ..AuthorizerConfig::default()
    };
    with(&config, &[], |rules| {
        assert_eq!(rules.judge(member, Read, Resource::Cluster), Verdict::NoAcl);
    });
}

#[test]
fn skipping_finds_the_acls_of_every_subset_of_groups() {
    let names = ["a", "ab", "b", "c", "d"];
    let subset = |bits: usize| {
        (0..names.len())
            .filter(move |at| bits >> at & 1 == 1)
            .map(|at| names[at])
    };
    for (of_acls, of_caller) in (0..32).flat_map(|one| (0..32).map(move |other| (one, other))) {
        let twice =
            |name| [Read, Write].map(|operation| of_group(name, acl(Allow, operation, "t")));
        let mut acls: Vec<_> = subset(of_acls).flat_map(twice).collect();
        acls.extend(
            ["Auditor:a", "Group", "Groups:a", "User:a"].map(|principal| Acl {
                principal: principal.to_owned(),
                ..acl(Allow, Read, "t")
            }),
        );
        acls.sort();
        let groups: Vec<_> = subset(of_caller).map(str::to_owned).collect();
        let expected: Vec<_> = subset(of_acls & of_caller).flat_map(twice).collect();
        assert!(
            of_groups(&acls, &groups).eq(&expected),
            "{of_acls} {of_caller}"
        );
    }
}

/// A5.
#[test]
fn a_group_that_the_caller_may_have_gives_only_its_denies() {
    let allow = |group| of_group(group, acl(Allow, Write, "t"));
    let deny = |group| of_group(group, acl(Deny, Write, "t"));
    let own = acl(Allow, Write, "t");
    let listed = Groups::of(&["a,b"], &["a", "b"], true);
    for (groups, acls, is_allowed) in [
        (Groups::unknown(), vec![own.clone(), allow("a")], true),
        (
            Groups::unknown(),
            vec![allow("a"), allow("\0"), allow("")],
            false,
        ),
        (Groups::unknown(), vec![own.clone(), deny("a")], false),
        (listed.clone(), vec![allow("a"), allow("\0a")], false),
        (listed.clone(), vec![allow("a,b"), deny("c")], true),
        (listed, vec![own, deny("b")], false),
    ] {
        let caller = Caller {
            groups: &groups,
            ..ALICE
        };
        with(&AuthorizerConfig::default(), &acls, |rules| {
            let verdict = rules.judge(caller, Write, Resource::Topic("t"));
            assert_eq!(verdict.is_allowed(), is_allowed, "{acls:?}");
            assert_eq!(rules.may_write_any_topic(caller), is_allowed, "{acls:?}");
        });
    }
}

#[test]
fn a_deny_for_an_address_in_lower_case_stops_every_spelling() {
    let about = |principal: &str, permission| Acl {
        principal: principal.to_owned(),
        ..acl(permission, Write, "t")
    };
    for (principal, acls, is_allowed) in [
        (
            "User:Kim@Corp",
            [about(EVERYBODY, Allow), about("User:kim@corp", Deny)],
            false,
        ),
        (
            "User:Kim@Corp",
            [about("User:kim@corp", Allow), about("User:a", Deny)],
            false,
        ),
        (
            "User:Kim",
            [about(EVERYBODY, Allow), about("User:kim", Deny)],
            true,
        ),
    ] {
        with(&AuthorizerConfig::default(), &acls, |rules| {
            let verdict = rules.judge(Caller { principal, ..ALICE }, Write, Resource::Topic("t"));
            assert_eq!(verdict.is_allowed(), is_allowed, "{acls:?}");
        });
    }
}
