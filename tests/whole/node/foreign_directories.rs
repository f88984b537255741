//! A data directory that is not ottla's is refused, and left as it is: Apache Kafka's partitions
//! were once renamed to `...-stray`, and Kafka did not start there again.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use ottla::wire::error_code::ErrorCode;
use ottla_launch::NodeCommand;
use rustix::fs::{FlockOperation, fcntl_lock};

use super::refused_starts::{assert_refused, start};
use crate::lab::records::{batch, consume, create_topic, produce};
use crate::lab::{Lab, OTTLA};

const CLUSTER: &str = "version=1\ncluster.id=4L6g3nShT-eMCtK--X86sw\nnode.id=1\n";

fn plant(root: &Path, files: &[(&str, &str)]) {
    for (name, text) in files {
        let path = root.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
}

/// Everything below a directory, with its content.
fn tree(root: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut found = BTreeMap::new();
    let mut open = vec![root.to_owned()];
    while let Some(dir) = open.pop() {
        for entry in fs::read_dir(dir).unwrap() {
            let path = entry.unwrap().path();
            if path.is_dir() {
                open.push(path.clone());
                found.insert(path, Vec::new());
            } else {
                found.insert(path.clone(), fs::read(&path).unwrap());
            }
        }
    }
    found
}

/// A start with this directory is refused with these words, alone and as the second of two, and
/// changes nothing.
fn assert_left_alone(data: &Path, words: &[&str]) {
    let before = tree(data);
    let path = data.to_str().unwrap();
    assert_refused(&start(data, &[]), &[&[path], words].concat());
    let lab = tempfile::tempdir().unwrap();
    let first = lab.path().join("first");
    assert_refused(&start(&first, &["--data", path]), words);
    assert!(!first.exists(), "nothing is made elsewhere either");
    assert_eq!(tree(data), before);
}

#[test]
fn kafkas_directories() {
    let cases: [(&[(&str, &str)], &str); 5] = [
        (
            &[
                ("meta.properties", CLUSTER),
                (
                    "__cluster_metadata-0/partition.metadata",
                    "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ",
                ),
                (
                    "orders-0/partition.metadata",
                    "version: 0\ntopic_id: qFplaXl3QfS71RXkFFLHOw",
                ),
                ("orders-0/00000000000000000000.log", ""),
            ],
            "orders-0",
        ),
        // Formatted, and not started yet.
        (&[("meta.properties", CLUSTER)], "meta.properties"),
        // Of the time of ZooKeeper.
        (
            &[(
                "meta.properties",
                "#\n#Mon Nov 23 16:31:07 UTC 2020\nbroker.id=1\nversion=0\n",
            )],
            "meta.properties",
        ),
        (&[("orders-0/00000000000000000000.log", "")], "orders-0"),
        // A release of ottla that would have taken it was killed on the way.
        (
            &[
                ("meta.properties", CLUSTER),
                ("partition-journal", ""),
                (".ballast", ""),
                ("orders-0/00000000000000000000.log", ""),
            ],
            "orders-0",
        ),
    ];
    for (files, word) in cases {
        let lab = tempfile::tempdir().unwrap();
        plant(lab.path(), files);
        assert_left_alone(lab.path(), &["Apache Kafka", word, "ottla import kafka"]);
    }
}

#[test]
fn directories_of_other_people() {
    let lab = tempfile::tempdir().unwrap();
    let deleted = format!("photos-2023.{:032x}-delete", 7);
    let files = [(&*format!("{deleted}/a"), ""), ("photos-2024/b", "")];
    plant(lab.path(), &files);
    assert_left_alone(lab.path(), &[&format!("{deleted}, photos-2024"), "--data"]);
}

#[test]
fn a_link_leads_to_its_directory() {
    let lab = tempfile::tempdir().unwrap();
    let real = lab.path().join("real");
    let link = lab.path().join("link");
    symlink(&real, &link).unwrap();
    assert_refused(&start(&link, &[]), &["link", "leads nowhere"]);
    plant(&real, &[("meta.properties", CLUSTER)]);
    assert_left_alone(&link, &["Apache Kafka"]);
    fs::remove_file(real.join("meta.properties")).unwrap();
    let both = ["--data", real.to_str().unwrap()];
    assert_refused(&start(&link, &both), &["the same directory"]);
}

/// Java locks in another way than Rust.
#[test]
fn a_directory_that_kafka_has_locked() {
    let mut lab = Lab::start();
    let data = lab.data(1);
    let lock = File::options()
        .write(true)
        .open(data.join(".lock"))
        .unwrap();
    let try_lock = || fcntl_lock(&lock, FlockOperation::NonBlockingLockExclusive);
    assert!(try_lock().is_err(), "Kafka does not get ours either");
    lab.stop(1);
    try_lock().unwrap();
    assert_refused(&start(&data, &[]), &["data", "another process"]);
}

/// A start that is refused for the sake of the second directory cost the first one the proof of its
/// clean stop: all its logs were scanned.
#[test]
fn a_refused_start_leaves_a_clean_stop_clean() {
    let mut lab = Lab::start();
    let data = lab.data(1);
    lab.stop(1);
    let marker = || fs::read(data.join(".kafka_cleanshutdown")).unwrap();
    let before = marker();
    let other = Lab::start();
    let taken = other.data(1);
    let second = ["--data", taken.to_str().unwrap()];
    assert_refused(&start(&data, &second), &["belongs to cluster"]);
    assert_eq!(marker(), before);
}

#[test]
fn what_has_no_name_of_a_log_stays_beside_the_data() {
    let lab = tempfile::tempdir().unwrap();
    let data = lab.path().join("data");
    fs::create_dir_all(data.join("lost+found")).unwrap();
    plant(&data, &[("node.log", "what it said"), ("notes/a", "")]);
    let node = NodeCommand::node(OTTLA, &data).start().unwrap();
    node.stop().unwrap();
}

#[test]
fn a_directory_that_lost_its_journal_is_still_ottlas() {
    let mut lab = Lab::start();
    let mut client = lab.connect(1);
    create_topic(&mut client, "orders");
    let written = batch(&["one", "two"]);
    assert_eq!(
        produce(&mut client, "orders", -1, &written).0,
        ErrorCode::None
    );
    lab.stop(1);
    fs::remove_file(lab.data(1).join("partition-journal")).unwrap();
    lab.start_all();
    assert_eq!(consume(&mut lab.connect(1), "orders"), ["one", "two"]);
}
