//! Checks X5 and drills against the real authorizer, with random ACLs and topics.

use std::net::IpAddr;

use ottla_config::security::AuthorizerConfig;
use ottla_security::authorizer::{Authorizer, Caller, Resource};
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;

use super::*;

const SEEDS: u64 = 50;
const TOPICS: [&str; 6] = ["a", "a1", "ab", "ab1", "b", "b1"];
const FLAGS: [&str; 6] = [
    "",
    "",
    "--pattern=a.*",
    "--exclude=ab.*",
    "--exclude=b",
    "--topic=a1 --topic=b",
];

fn pick(random: &mut StdRng, choices: &[&'static str]) -> &'static str {
    choices.choose(random).copied().unwrap()
}

fn random_acl(random: &mut StdRng) -> String {
    let words = [
        pick(random, &["Allow", "Allow", "Deny"]),
        pick(random, &["bob", "bob", "*"]),
        pick(random, &["Read", "Write", "All"]),
        pick(
            random,
            &["*", "*", "a*", "ab*", "b*", "a", "a1", "ab1", "b"],
        ),
        pick(random, &["*", "*", "10.0.9.5"]),
    ];
    words.join(" ")
}

/// Everything that bob may do to a topic.
fn rights(cluster: &Cluster, topic: &str) -> BTreeSet<(Operation, IpAddr)> {
    let authorizer = Authorizer {
        config: &AuthorizerConfig::default(),
        administrator: None,
        acls: cluster.image.acls(),
    };
    let mut rights = BTreeSet::new();
    for operation in [Operation::Read, Operation::Write] {
        for address in [[10, 0, 9, 5], [10, 0, 1, 1]].map(IpAddr::from) {
            let caller = Caller {
                principal: "User:bob",
                address,
                groups: &[],
            };
            if authorizer
                .judge(caller, operation, Resource::Topic(topic))
                .is_allowed()
            {
                rights.insert((operation, address));
            }
        }
    }
    rights
}

/// Returns a cluster with the source's ACLs, except those that may be a fence for all producers.
fn without_fences(source: &Cluster) -> Cluster {
    let mut cluster = Cluster::default();
    for acl in source.image.acls().iter() {
        let denies_writing =
            acl.permission == Permission::Deny && acl.operation == Operation::Write;
        let is_fence = denies_writing && acl.principal == "User:*" && acl.host == "*";
        cluster.set(acl.clone(), !is_fence);
    }
    cluster
}

/// Changes the source's ACLs or one cluster's topics, or promotes a topic.
fn change(random: &mut StdRng, source: &mut Cluster, copy: &mut Cluster) {
    let topic = pick(random, &TOPICS);
    let lacks_topic = |cluster: &Cluster| cluster.image.topics().by_name(topic).is_none();
    match pick(
        random,
        &[
            "add", "add", "add", "remove", "topic", "topic", "local", "promote",
        ],
    ) {
        "add" => source.add(&random_acl(random)),
        "remove" => {
            if let Some(acl) = source.access().acls.unwrap().choose(random) {
                source.set(acl.clone(), false);
            }
        }
        "topic" if lacks_topic(source) => source.create_topic(topic),
        "local" if lacks_topic(copy) => copy.create_topic(topic),
        "promote" if copy.followed.contains(topic) => copy.promote_topic(topic),
        _ => {}
    }
}

#[test]
fn x5_the_copies_grant_what_the_source_grants_and_nothing_on_other_topics() {
    for seed in 0..SEEDS {
        let random = &mut StdRng::seed_from_u64(seed);
        let flags = pick(random, &FLAGS);
        let selection = Selection::of(&options(flags)).unwrap();
        let mut source = Cluster::with(pick(random, &TOPICS), &random_acl(random));
        let mut copy = Cluster::default();
        copy.follow(&source, flags);
        for step in 0..20 {
            change(random, &mut source, &mut copy);
            let before = TOPICS.map(|it| rights(&copy, it));
            copy.sync(&source);
            let promoted = copy.mirror().promoted;
            let unfenced = without_fences(&source);
            for (topic, before) in TOPICS.into_iter().zip(before) {
                let here = rights(&copy, topic);
                let exists = copy.image.topics().by_name(topic).is_some();
                let is_within_source = here.is_subset(&rights(&unfenced, topic));
                let holds = if promoted.iter().any(|it| it == topic) {
                    here == before
                } else if copy.followed.contains(topic) {
                    is_within_source && here.is_superset(&rights(&source, topic))
                } else if exists || !selection.has_topic(topic) {
                    here.is_empty()
                } else {
                    // If a Deny also covers a promoted topic, it is copied for each new topic only
                    // when the mirror creates that topic.
                    is_within_source || !promoted.is_empty()
                };
                assert!(
                    holds,
                    "seed {seed}, step {step}, topic {topic}: {:?} at the source gave {:?}",
                    source.access().acls,
                    copy.access().acls
                );
            }
        }
    }
}

#[test]
fn no_drill_changes_the_acls_of_the_active_cluster() {
    for seed in 0..SEEDS {
        let random = &mut StdRng::seed_from_u64(seed);
        let flags = pick(random, &FLAGS);
        let given: Vec<_> = (0..5).map(|_| random_acl(random)).collect();
        let mut east = Cluster::with("a1 ab b", &given.join(","));
        let mut west = Cluster::with(pick(random, &["", "a", "ab1", "b1", "c"]), "");
        west.follow(&east, flags);
        let before = east.access().acls;
        for _ in 0..2 {
            west.take_over(&mut east, flags);
            east.take_over(&mut west, flags);
            assert_eq!(east.access().acls, before, "seed {seed}");
        }
    }
}
