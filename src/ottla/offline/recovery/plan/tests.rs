//! The recovery of node 1, whose metadata know the voters 1 to 3 and the topic `t`.

use uuid::Uuid;

use super::*;
use crate::offline::fixtures::{TOPIC, broker, config, topic};
use crate::offline::import::image::at_level;

const UNKNOWN: TopicId = TopicId::new(Uuid::from_bytes([8; 16]));

fn request() -> RecoveryRequest {
    RecoveryRequest {
        config: config(""),
        is_dry_run: false,
        rejoin: None,
        survivors: Vec::new(),
        lost: Vec::new(),
        adopt: Vec::new(),
        adopts_all: false,
        keeps_records: false,
    }
}

fn log(name: &str, id: TopicId, partition: u32) -> ListedLog {
    ListedLog {
        topic: name.to_owned(),
        topic_id: id.to_string(),
        partition,
        directory_id: TOPIC.to_string(),
        bytes: 1,
        last_epoch: Some(0),
        displaced: false,
    }
}

fn inventory(node: i32, logs: Vec<ListedLog>) -> Inventory {
    Inventory {
        cluster_id: "own".to_owned(),
        node,
        generation: 0,
        metadata: None,
        logs,
    }
}

/// Node 1 has the logs of `t-0`, `t-1` and the unknown `u-0`.
fn recover(request: &RecoveryRequest) -> Result<(MetadataImage, Plan), RecoveryError> {
    let mut old = at_level(FEATURE_MAX);
    old.apply_records(&topic(&[&[1, 2], &[2, 1], &[1], &[2], &[4]]))
        .unwrap();
    let logs = vec![log("t", TOPIC, 0), log("t", TOPIC, 1), log("u", UNKNOWN, 0)];
    let voters = BTreeSet::from([1, 2, 3].map(broker));
    decide(
        request,
        &inventory(1, logs),
        &old,
        &voters,
        WallMillis::ZERO,
    )
}

#[test]
fn the_voters_are_lost_unless_they_have_reported_and_other_nodes_only_by_name() {
    // The partitions that are in sync, behind, empty and lost.
    for (survivor, lost, lost_nodes, partitions) in [
        (
            None,
            None,
            vec![2, 3],
            [vec![0, 4], vec![1], vec![2], vec![3]],
        ),
        (
            None,
            Some(4),
            vec![2, 3, 4],
            [vec![0], vec![1], vec![2], vec![3, 4]],
        ),
        (
            Some(2),
            None,
            vec![3],
            [vec![0, 1, 4], vec![], vec![2, 3], vec![]],
        ),
    ] {
        let request = RecoveryRequest {
            survivors: Vec::from_iter(survivor.map(|node| inventory(node, Vec::new()))),
            lost: Vec::from_iter(lost),
            ..request()
        };
        let (_, plan) = recover(&request).unwrap();
        assert_eq!(plan.lost_nodes, lost_nodes);
        let found = [plan.in_sync, plan.behind, plan.empty, plan.lost].map(|list| {
            list.into_iter()
                .flat_map(|it| it.partitions)
                .collect::<Vec<_>>()
        });
        assert_eq!(found, partitions, "{survivor:?} {lost:?}");
    }
}

#[test]
fn an_unknown_log_is_adopted_only_on_request() {
    for (adopt, adopts_all, is_adopted) in [
        (None, false, Some(false)),
        (None, true, Some(true)),
        (Some("u".to_owned()), false, Some(true)),
        (Some(UNKNOWN.to_string()), false, Some(true)),
        (Some("t".to_owned()), false, Some(false)),
        (Some("v".to_owned()), false, None),
    ] {
        let request = RecoveryRequest {
            adopt: Vec::from_iter(adopt),
            adopts_all,
            ..request()
        };
        let found = recover(&request).ok().map(|(new, plan)| {
            let exists = new.topics().by_id(UNKNOWN).is_some();
            assert_eq!(plan.unknown[0].adopted_as.is_some(), exists);
            exists
        });
        assert_eq!(found, is_adopted, "{:?} {adopts_all}", request.adopt);
    }
}

#[test]
fn a_report_that_cannot_be_right_stops_the_recovery() {
    let foreign = Inventory {
        cluster_id: "other".to_owned(),
        ..inventory(2, Vec::new())
    };
    let with_log = |name, partition| inventory(2, vec![log(name, UNKNOWN, partition)]);
    for (survivor, reason) in [
        (foreign, "another cluster"),
        (inventory(1, Vec::new()), "it is this node"),
        (inventory(3, Vec::new()), "--lost names it too"),
        (with_log("u", PARTITION_MAX + 1), "invalid name or id"),
        (with_log("u/v", 0), "invalid name or id"),
    ] {
        let request = RecoveryRequest {
            survivors: vec![survivor],
            lost: vec![3],
            ..request()
        };
        let error = recover(&request).err().unwrap().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn the_next_generation_is_above_that_of_every_survivor() {
    let in_generation = |generation| Inventory {
        generation,
        ..inventory(1, Vec::new())
    };
    for (own, other) in [(4, 1), (1, 4)] {
        let request = RecoveryRequest {
            survivors: vec![in_generation(other)],
            ..request()
        };
        assert_eq!(next_generation(&request, &in_generation(own)), 5);
    }
}

#[test]
fn t5_metadata_that_have_forgotten_the_store_hold_its_sweeps() {
    let old = at_level(FEATURE_MAX);
    let mut new = old.clone();
    hold_store(&old, &mut new).unwrap();
    assert!(
        new.remote()
            .store()
            .is_some_and(|it| it.is_held && it.id.is_none())
    );
}

#[test]
fn a_shared_name_goes_only_to_the_one_topic_without_displaced_logs() {
    let id = |topic: u8| TopicId::new(Uuid::from_bytes([topic; 16]));
    // The node, the name, the topic and whether the log is displaced, and then the topics that keep
    // their names.
    for (found, expected) in [
        (vec![(1, "u", 8, true)], vec![8]),
        (vec![(1, "u", 8, true), (1, "u", 9, false)], vec![9]),
        (vec![(1, "u", 8, false), (2, "u", 9, true)], vec![8]),
        (
            vec![(1, "u", 8, false), (2, "u", 8, true), (2, "u", 9, false)],
            vec![9],
        ),
        (vec![(1, "u", 8, false), (2, "u", 9, false)], vec![]),
        (vec![(1, "u", 8, true), (1, "u", 9, true)], vec![]),
        (
            vec![(1, "u", 7, true), (1, "u", 8, false), (2, "u", 9, false)],
            vec![],
        ),
        (vec![(1, "u.v", 8, false), (1, "u_v", 9, false)], vec![]),
        (vec![(1, "u", 8, false), (1, "v", 9, false)], vec![8, 9]),
    ] {
        let of_node = |node: i32| {
            let logs = found.iter().filter(|it| it.0 == node).map(|it| ListedLog {
                displaced: it.3,
                ..log(it.1, id(it.2), 0)
            });
            inventory(node, logs.collect())
        };
        let request = RecoveryRequest {
            survivors: vec![of_node(2)],
            adopts_all: true,
            ..request()
        };
        let old = at_level(FEATURE_MAX);
        let voters = BTreeSet::new();
        let (new, plan) = decide(&request, &of_node(1), &old, &voters, WallMillis::ZERO).unwrap();
        for &(_, name, topic, _) in &found {
            let adopted = new.topics().by_id(id(topic)).unwrap();
            let keeps_name = **adopted.name() == *name;
            assert_eq!(keeps_name, expected.contains(&topic), "{found:?}");
        }
        let is_contested = found.iter().any(|it| !expected.contains(&it.2));
        let warnings = warnings(&request, &of_node(1), &old, &plan);
        let is_warned = warnings.iter().any(|it| it.starts_with("several topics"));
        assert_eq!(is_warned, is_contested, "{found:?}");
    }
}
