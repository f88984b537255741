//! Invariant Q5: a node that lacks its metadata never begins a new history.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_launch::NodeCommand;

use crate::lab::problems::Health as _;
use crate::lab::run::ottla;
use crate::lab::{IDS, Lab, OTTLA, assert_says, at, copy_directory, free_addresses, named, until};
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

/// A stopped single node with one record, whose second directory has no partitions.
fn with_unused_second_disk() -> (Lab, PathBuf) {
    let mut lab = Lab::alone();
    let second = lab.path("second");
    let name = second.to_str().unwrap();
    let cordon = format!("cordoned.log.dirs={name}");
    lab.commands[0] = lab
        .command(1, "")
        .arguments(["--data", name, "-c", &cordon]);
    lab.start_all();
    create(&lab, &[1], &[]);
    lab.run("produce t", "paid\n");
    lab.stop(1);
    (lab, second)
}

/// Regression: the node was healthy and empty, and its second quorum log later displaced the logs
/// that had moved to that disk.
#[test]
fn a_single_node_on_its_unused_second_disk_exits_and_changes_nothing() {
    let (mut lab, second) = with_unused_second_disk();
    let before = contents(&second);
    for _ in 0..2 {
        start(&second, &["--http", "off"])
            .assert_failed(&["belongs to a cluster", "first in --data"]);
        assert!(contents(&second) == before, "it has changed a file");
    }
    lab.start_all();
    assert_has_record(&lab);
}

/// A node that waits for its peers leaves an empty quorum log behind.
#[test]
fn a_single_node_does_not_fill_an_empty_quorum_log_of_an_existing_cluster() {
    let (_lab, second) = with_unused_second_disk();
    let waiting = NodeCommand::new(OTTLA)
        .arguments(["node", "start", "--data", second.to_str().unwrap()])
        .arguments(["--listen", "127.0.0.1:0", "--http", "off", "--id", "1"])
        .arguments(["--peers", &named(&free_addresses())])
        .spawn()
        .unwrap();
    assert_says(&waiting, &["waiting for node 2"]);
    waiting.kill().unwrap();
    assert!(second.join("raft").exists());
    let alone = start(&second, &["--http", "off"]);
    assert_eq!(alone.code(), 1);
    assert!(alone.stderr().contains("belongs to a cluster"));
}

/// The steps of "When two directories hold metadata" in docs/cluster.md.
#[test]
fn a_single_node_with_two_quorum_logs_exits_until_one_is_moved_away() {
    let (mut lab, second) = with_unused_second_disk();
    let first = lab.data(1);
    let name = |dir: &Path| dir.to_str().unwrap().to_owned();
    let start_on =
        |one: &Path, other: &Path| start(one, &["--http", "off", "--data", &name(other)]);
    ottla(&["quorum", "recover", "--yes", "--data", &name(&second)]).succeeded();
    let before = [contents(&first), contents(&second)];
    for (one, other) in [(&first, &second), (&second, &first)] {
        start_on(one, other).assert_failed(&[&name(one), &name(other), "`raft` out of"]);
    }
    assert_eq!([contents(&first), contents(&second)], before);

    // One directory under two names has only one log, which must stay.
    let link = lab.path("link");
    std::os::unix::fs::symlink(&first, &link).unwrap();
    start_on(&first, &link).assert_failed(&["the same directory"]);

    fs::rename(second.join("raft"), lab.path("raft-of-second")).unwrap();
    lab.start_all();
    assert_has_record(&lab);
}

/// Regression: health advised removing the directory that had the only copy of the records.
#[test]
fn health_names_a_partition_whose_only_log_other_metadata_have_set_aside() {
    let mut lab = Lab::alone();
    let (first, second) = (lab.data(1), lab.path("second"));
    let name = second.to_str().unwrap();
    let cordon = format!("cordoned.log.dirs={}", first.display());
    lab.add_flags(1, &["--data", name, "-c", &cordon]);
    lab.start_all();
    create(&lab, &[1], &[]);
    lab.run("produce t", "paid\n");
    lab.stop(1);
    ottla(&["quorum", "recover", "--yes", "--data", name]).succeeded();
    let on_second_disk = NodeCommand::new(OTTLA)
        .arguments(["node", "start", "--data", name])
        .arguments(["--listen", "127.0.0.1:0", "--http", "off"])
        .spawn()
        .unwrap();
    until("the log is set aside", || !second.join("t-0").exists());
    on_second_disk.kill().unwrap();
    fs::rename(second.join("raft"), lab.path("raft-of-second")).unwrap();
    lab.start_all();
    let problem = lab.until_problem("stray-logs", "directory:").to_string();
    assert!(problem.contains("are missing from t-0"), "{problem}");
}

/// The start fails after it has stored the cluster id, because it cannot create the quorum's log.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_single_node_completes_its_interrupted_first_start() {
    let mut lab = Lab::alone().with_machines();
    fs::create_dir(lab.data(1)).unwrap();
    lab.set_machine(1, "read-only", 1);
    let line = "node start --data data-1 --listen 127.0.0.1:0 --http off";
    assert_eq!(lab.run_on_machine(1, line).code(), 1);
    let properties = fs::read_to_string(lab.data(1).join("meta.properties")).unwrap();
    assert!(properties.contains("cluster.id="), "{properties}");
    lab.start_all();
    lab.run("produce t", "paid\n");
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

    // Both directories now have a quorum's log, and the leader brings either one up to date.
    lab.stop(1);
    list_both_disks(&mut lab, 1);
    lab.start_all();
    assert_has_record(&lab);
}
