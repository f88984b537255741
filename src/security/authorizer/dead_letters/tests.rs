//! Compares the check of dead letters with trying every combination of users and groups.

use ottla_config::security::AuthorizerConfig;
use ottla_metadata::acl::Operation::All;
use ottla_metadata::acl::{CLUSTER_NAME, ResourceType};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::super::tests::{ALICE, acl, of_group, with};
use super::*;
use crate::groups::Holders;

fn eavesdropper(acls: &[Acl], holders: Holders) -> Option<String> {
    let route = LetterRoute {
        group: "g".to_owned(),
        source: "t".to_owned(),
        letters: "dlq-t".to_owned(),
    };
    let group_rules = GroupRules {
        holders,
        has_subgroups: true,
    };
    with(&AuthorizerConfig::default(), acls, |rules| {
        rules.dead_letter_eavesdropper(&route, group_rules)
    })
}

fn on(resource_type: ResourceType, acl: Acl) -> Acl {
    Acl {
        resource_type,
        ..acl
    }
}

fn of_user(name: &str, acl: Acl) -> Acl {
    Acl {
        principal: format!("User:{name}"),
        ..acl
    }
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
        let found = eavesdropper(&acls, Holders::Nobody);
        assert_eq!(
            found.as_deref(),
            is_found.then_some(ALICE.principal),
            "{acls:?}"
        );
    }
}

#[test]
fn a_combination_of_groups_can_make_an_eavesdropper() {
    let team_reads = |name| of_group("team", acl(Allow, Read, name));
    let contractors = of_group("contractors", acl(Deny, Read, "t"));
    let directors = on(
        ResourceType::Group,
        of_group("ops", acl(Allow, AlterConfigs, "g")),
    );
    let administrators = on(
        ResourceType::Cluster,
        of_group("team", acl(Allow, All, CLUSTER_NAME)),
    );
    let denied = |name| of_user(name, acl(Deny, Read, "t"));
    for (acls, expected) in [
        (
            vec![team_reads("*"), of_group("outsiders", acl(Deny, Read, "*"))],
            None,
        ),
        (
            vec![team_reads("*"), contractors.clone()],
            Some("a member of Group:contractors and Group:team"),
        ),
        (
            vec![team_reads("*"), denied("kim@corp")],
            Some("User:kim@corp as a member of Group:team"),
        ),
        (vec![team_reads("*"), denied("reports")], None),
        (
            vec![team_reads("*"), denied("kim@corp"), administrators],
            None,
        ),
        (
            vec![team_reads("t"), team_reads("dlq-t"), contractors.clone()],
            None,
        ),
        (
            vec![team_reads("t"), team_reads("dlq-t"), contractors, directors],
            Some("a member of Group:contractors and Group:ops and Group:team"),
        ),
    ] {
        assert_eq!(
            eavesdropper(&acls, Holders::People).as_deref(),
            expected,
            "{acls:?}"
        );
        assert_eq!(eavesdropper(&acls, Holders::Nobody), None, "{acls:?}");
    }
}

#[test]
fn many_teams_with_equal_rights_are_few_tries_and_too_many_tries_count_as_a_leak() {
    let acls = |host: fn(usize) -> String| {
        let of_team = |number: usize| {
            let reads = [acl(Allow, Read, "*"), acl(Deny, Read, "*")].map(|acl| Acl {
                host: host(number),
                ..acl
            });
            reads.map(|acl| of_group(&format!("{}-{number}", acl.permission), acl))
        };
        (0..200).flat_map(of_team).collect::<Vec<_>>()
    };
    assert_eq!(
        eavesdropper(&acls(|_| "*".to_owned()), Holders::People),
        None
    );
    let unlike = acls(|number| format!("10.0.0.{number}"));
    assert_eq!(
        eavesdropper(&unlike, Holders::People).as_deref(),
        Some(TOO_MANY)
    );
}

#[test]
fn a_range_is_tried_beyond_a_host_that_is_denied() {
    let from = |host: &str, acl| Acl {
        host: host.to_owned(),
        ..acl
    };
    let acls = [
        from("10.0.0.0/8", acl(Allow, Read, "dlq-")),
        from("10.0.0.0/16", acl(Deny, Read, "dlq-")),
    ];
    let found = eavesdropper(&acls, Holders::Nobody);
    assert_eq!(found.as_deref(), Some(ALICE.principal));
}

#[test]
fn too_many_hosts_count_as_a_leak() {
    let reads = |number: u32| Acl {
        host: Ipv4Addr::from_bits(number * 2).to_string(),
        ..acl(Allow, Read, "*")
    };
    for (count, expected) in [(100, None), (1_000, Some(TOO_MANY))] {
        let acls: Vec<_> = (0..count).map(reads).collect();
        assert_eq!(eavesdropper(&acls, Holders::Nobody).as_deref(), expected);
    }
}

const USERS: [&str; 4] = ["*", "kim@corp", "Kim@corp", "reports"];
const GROUPS: [&str; 4] = ["/a/*", "/a/b", "/c", "/d"];
const HOSTS: [&str; 4] = ["10.0.0.0", "10.0.0.2", "10.0.0.0/31", "10.0.0.0/30"];
const ADDRESSES: [&str; 5] = ["10.0.0.0", "10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.4"];

fn random_acl(random: &mut StdRng, has_hosts: bool) -> Acl {
    let permission = *[Allow, Allow, Deny].choose(random).unwrap();
    let mut acl = match random.random_range(0..8) {
        0 | 1 => on(ResourceType::Group, acl(permission, AlterConfigs, "g")),
        2 => on(ResourceType::Cluster, acl(permission, Alter, CLUSTER_NAME)),
        _ => acl(
            permission,
            Read,
            ["t", "t", "dlq-t", "dlq-", "*", "*"]
                .choose(random)
                .unwrap(),
        ),
    };
    if has_hosts && random.random_bool(0.4) {
        acl.host = (*HOSTS.choose(random).unwrap()).to_owned();
    }
    if random.random_bool(0.7) {
        of_group(GROUPS.choose(random).unwrap(), acl)
    } else {
        of_user(USERS.choose(random).unwrap(), acl)
    }
}

/// Every list of groups that a token can have, every set of groups in doubt, and unknown groups.
fn all_memberships() -> Vec<Groups> {
    let subset = |bits: usize| {
        let members = GROUPS
            .iter()
            .enumerate()
            .filter(|(at, _)| bits >> at & 1 == 1);
        members.map(|(_, name)| *name).collect::<Vec<_>>()
    };
    let both = |names: Vec<&str>| [Groups::of(&names, &[], true), Groups::of(&[], &names, true)];
    let subsets = (0..1 << GROUPS.len()).map(subset);
    subsets.flat_map(both).chain([Groups::unknown()]).collect()
}

/// The rule as the manual states it, for one user with these groups.
fn gets_forbidden_job(rules: Authorizer<'_>, principal: &str, groups: &[String]) -> bool {
    let from = |host: &str| Caller {
        principal,
        address: host.parse().unwrap(),
        groups,
    };
    let callers = ADDRESSES.iter().map(|it| from(it));
    let may = |operation, resource| {
        callers
            .clone()
            .any(|it| rules.judge(it, operation, resource).is_allowed())
    };
    let is_named = rules.acls.iter().any(|it| {
        it.name == "dlq-t" && it.permission == Allow && from(ADDRESSES[0]).is(&it.principal)
    });
    let is_exempt =
        may(Alter, Resource::Cluster) || (is_named && !may(AlterConfigs, Resource::Group("g")));
    may(Read, Resource::Topic("dlq-t")) && !may(Read, Resource::Topic("t")) && !is_exempt
}

fn anybody_gets_forbidden_job(acls: &[Acl], holders: Holders, memberships: &[Groups]) -> bool {
    let users = [
        ("kim@corp", true),
        ("Kim@corp", true),
        ("other@corp", true),
        ("reports", false),
        ("other", false),
    ];
    with(&AuthorizerConfig::default(), acls, |rules| {
        users.into_iter().any(|(name, is_person)| {
            // Without ACLs of its own, another spelling is not a user that the cluster knows.
            let principal = format!("User:{name}");
            if name == "Kim@corp" && acls.iter().all(|it| it.principal != principal) {
                return false;
            }
            let has_groups =
                holders == Holders::Anybody || (holders == Holders::People && is_person);
            let possible = if has_groups {
                memberships
            } else {
                &[Groups::NONE]
            };
            possible
                .iter()
                .any(|groups| gets_forbidden_job(rules, &principal, groups))
        })
    })
}

/// A1. Where ACLs name hosts, the search may also report a user that is denied only some of them.
#[test]
fn the_search_agrees_with_trying_every_user_in_every_set_of_groups() {
    let memberships = all_memberships();
    let mut leaks = 0;
    for seed in 0..4_000 {
        let mut random = StdRng::seed_from_u64(seed);
        let has_hosts = seed % 4 == 0;
        let count = random.random_range(1..10);
        let acls: Vec<_> = (0..count)
            .map(|_| random_acl(&mut random, has_hosts))
            .collect();
        let holders = [
            Holders::Nobody,
            Holders::People,
            Holders::People,
            Holders::Anybody,
        ];
        let holders = *holders.choose(&mut random).unwrap();
        let expected = anybody_gets_forbidden_job(&acls, holders, &memberships);
        let found = eavesdropper(&acls, holders);
        let is_cautious = has_hosts && found.is_some();
        assert!(
            found.is_some() == expected || is_cautious,
            "seed {seed}: {found:?} {holders:?} {acls:#?}"
        );
        leaks += usize::from(expected);
    }
    assert!((800..3_200).contains(&leaks), "{leaks}");
}
