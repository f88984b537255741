//! Invariant Q5: a node that has partitions but has lost its metadata never begins a new history.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_jepsen::launch::NodeCommand;

use crate::lab::run::ottla;
use crate::lab::{IDS, Lab, OTTLA, assert_says, at, copy_directory, named};
use crate::node::refused_starts::start;
use crate::repair::{create, until_in_sync};

const WAITS: &str = "has partitions but not the cluster's metadata";

fn first_disk(lab: &Lab, id: i32) -> PathBuf {
    lab.path(&format!("first-{id}"))
}

/// Starts the node with the directories `before`, and then its usual one, which gets all partitions.
fn set_disks(lab: &mut Lab, id: i32, before: &[PathBuf]) {
    let mut command = NodeCommand::new(OTTLA).arguments(["node", "start", "--http", "off"]);
    for dir in before {
        let dir = dir.to_str().unwrap();
        command = command.arguments(["--data", dir, "-c", &format!("cordoned.log.dirs={dir}")]);
    }
    command = command.arguments(["--data", lab.data(id).to_str().unwrap()]);
    lab.commands[at(id)] = if lab.quorum.is_empty() {
        command.arguments(["--listen", &lab.address(id).to_string()])
    } else {
        let command = command.arguments(["--listen", "127.0.0.1:0"]);
        command.arguments(["--id", &id.to_string(), "--peers", &named(&lab.quorum)])
    };
}

fn list_both_disks(lab: &mut Lab, id: i32) {
    set_disks(lab, id, &[first_disk(lab, id)]);
}

/// Starts these nodes with two disks each, and writes one record.
fn with_record(mut lab: Lab, ids: &[i32]) -> Lab {
    for id in ids {
        list_both_disks(&mut lab, *id);
    }
    lab.start_all();
    create(&lab, ids, &[]);
    lab.run("produce t", "paid\n");
    lab
}

#[track_caller]
fn assert_has_record(lab: &Lab) {
    assert_eq!(lab.run("consume t --from-beginning --exit", ""), "paid\n");
}

fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    for entry in fs::read_dir(dir).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(contents(&path));
            found.insert(path, Vec::new());
        } else {
            found.insert(path.clone(), fs::read(path).unwrap());
        }
    }
    found
}

/// Regression: the node served no topics, was healthy, and set all its logs aside.
#[test]
fn a_single_node_without_its_first_disk_exits_and_changes_nothing() {
    let mut lab = with_record(Lab::alone(), &[1]);
    lab.stop(1);
    let before = contents(&lab.data(1));
    for _ in 0..2 {
        start(&lab.data(1), &["--http", "off"]).assert_failed(&[
            "hold partitions",
            "first in --data",
            "quorum recover --adopt-all",
        ]);
        assert!(contents(&lab.data(1)) == before, "it has changed a file");
    }
    lab.start_all();
    assert_has_record(&lab);
}

/// The steps of "Move the metadata to another disk" in docs/cluster.md.
#[test]
fn a_single_node_moves_its_metadata_by_a_copy_of_the_whole_directory() {
    let mut lab = with_record(Lab::alone(), &[1]);
    lab.stop(1);
    let moved = lab.path("moved");
    copy_directory(&first_disk(&lab, 1), &moved);
    fs::remove_dir_all(first_disk(&lab, 1)).unwrap();
    set_disks(&mut lab, 1, &[moved]);
    lab.start_all();
    assert_has_record(&lab);
    lab.run("cluster health --wait", "");
}

#[test]
fn a_single_node_whose_first_disk_is_lost_for_good_recovers_its_topics() {
    let mut lab = with_record(Lab::alone(), &[1]);
    lab.stop(1);
    let data = lab.data(1);
    ottla(&[
        "quorum",
        "recover",
        "--adopt-all",
        "--yes",
        "--data",
        data.to_str().unwrap(),
    ])
    .succeeded();
    set_disks(&mut lab, 1, &[]);
    lab.start_all();
    assert_has_record(&lab);
}

/// The first start leaves an empty quorum log and its note behind, which must not let the second
/// start create a quorum.
#[test]
fn nodes_that_all_lack_their_first_disk_wait_at_every_start() {
    let mut lab = with_record(Lab::three(), &IDS);
    for id in IDS {
        lab.stop(id);
        set_disks(&mut lab, id, &[]);
    }
    // A peer with nothing on its disk must not create a quorum either.
    let away = lab.path("away");
    for is_lowest_empty in [false, false, true] {
        if is_lowest_empty {
            fs::rename(lab.data(1), &away).unwrap();
        }
        for id in IDS {
            lab.spawn(id);
        }
        assert_says(lab.node(2), &[WAITS]);
        assert_says(lab.node(3), &[WAITS]);
        for id in IDS {
            assert!(!lab.node(id).says(&["leads the quorum"], Duration::ZERO));
            lab.kill(id);
        }
    }
    let alone = start(&lab.data(2), &["--http", "off", "--id", "2"]);
    assert_eq!(alone.code(), 1);
    assert!(alone.stderr().contains("hold partitions"));
    lab.wipe(1);
    fs::rename(away, lab.data(1)).unwrap();
    for id in IDS {
        list_both_disks(&mut lab, id);
    }
    lab.start_all();
    assert_has_record(&lab);
}

#[test]
fn one_node_without_its_first_disk_joins_the_others() {
    let mut lab = with_record(Lab::three(), &IDS);
    lab.stop(1);
    set_disks(&mut lab, 1, &[]);
    lab.start_all();
    until_in_sync(&lab, &IDS);
    assert_has_record(&lab);
}
