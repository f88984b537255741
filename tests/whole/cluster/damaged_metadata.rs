//! The quorum's files or `meta.properties` are damaged, missing or older than they were.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ottla_raft::inspect::{self, Item};

use crate::lab::{IDS, Lab, assert_says, copy_directory, until};

const SEGMENT: &str = "raft/log/00000000000000000001.log";
const READ: &str = "consume kept --from-beginning --exit -f %v\\n";

fn change(path: &Path, change: impl FnOnce(&mut Vec<u8>)) {
    let mut bytes = fs::read(path).unwrap();
    change(&mut bytes);
    fs::write(path, bytes).unwrap();
}

/// Flips a bit in the last frame that is of this kind.
fn flip_last(data: &Path, is_it: fn(&Item) -> bool) {
    change(&data.join(SEGMENT), |bytes| {
        let frames = inspect::segment(bytes).map(Result::unwrap);
        let frame = frames.filter(|frame| is_it(&frame.item)).last().unwrap();
        bytes[usize::try_from(frame.position).unwrap() + 33] ^= 1;
    });
}

fn flip_last_entry(data: &Path) {
    flip_last(data, |item| matches!(item, Item::Entry { .. }));
}

fn snapshot(data: &Path) -> Option<PathBuf> {
    let files = fs::read_dir(data.join("raft/snapshots")).unwrap();
    let mut paths = files.map(|file| file.unwrap().path());
    paths.find(|path| path.extension().is_some_and(|it| it == "snapshot"))
}

impl Lab {
    /// Three nodes with the topic `kept`, whose three partitions have one replica each.
    fn with_single_replicas(settings: &[&str]) -> Self {
        let mut lab = Self::three();
        lab.listen("PLAINTEXT", settings);
        lab.until_live(&IDS);
        lab.run(
            "topic create kept --partitions 3 --replication-factor 1",
            "",
        );
        for partition in 0..3 {
            lab.run(&format!("produce kept --partition {partition}"), "one\n");
        }
        lab
    }

    fn count_said(&self, words: &str) -> usize {
        let lines = self
            .running()
            .into_iter()
            .flat_map(|id| self.node(id).output());
        lines.filter(|line| line.contains(words)).count()
    }

    fn replace_raft(&self, id: i32, from: i32) {
        fs::remove_dir_all(self.data(id).join("raft")).unwrap();
        copy_directory(&self.data(from).join("raft"), &self.data(id).join("raft"));
    }
}

#[test]
fn a_node_with_damaged_quorum_files_keeps_its_partitions_and_votes_again() {
    let faults: [fn(&Path); 5] = [
        |data| change(&snapshot(data).unwrap(), |bytes| bytes[30] ^= 1),
        flip_last_entry,
        |data| change(&data.join(SEGMENT), |bytes| bytes.truncate(100)),
        |data| fs::remove_file(data.join(SEGMENT)).unwrap(),
        |data| fs::remove_dir_all(data.join("raft")).unwrap(),
    ];
    let mut lab = Lab::with_single_replicas(&["metadata.log.max.snapshot.interval.ms=200"]);
    until("a snapshot", || snapshot(&lab.data(3)).is_some());
    for (before, fault) in faults.into_iter().enumerate() {
        lab.stop(3);
        fault(&lab.data(3));
        lab.start_all();
        assert_says(lab.node(3), &["raft", "keeps its partitions"]);
        until("node 3 votes", || {
            lab.count_said("node 3 has caught up and becomes a voter") > before
        });
        assert_eq!(lab.run(READ, ""), "one\none\none\n");
    }
    lab.take(1).kill().unwrap();
    lab.until_live(&[2, 3]);
    lab.run("topic create after --replication-factor 2", "");
}

/// Two empty logs must not outvote the only intact one, and a copy of that one must let them start.
#[test]
fn two_damaged_nodes_wait_until_they_are_given_the_intact_log() {
    let mut lab = Lab::with_single_replicas(&[]);
    for id in IDS {
        lab.stop(id);
    }
    for id in [1, 2] {
        flip_last_entry(&lab.data(id));
    }
    for id in IDS {
        lab.spawn(id);
    }
    for id in [1, 2] {
        assert_says(lab.node(id), &[SEGMENT, "Waiting for 2 other nodes"]);
    }
    for id in IDS {
        lab.take(id).kill().unwrap();
    }
    for id in [1, 2] {
        lab.replace_raft(id, 3);
    }
    lab.start_all();
    assert_eq!(lab.run(READ, ""), "one\none\none\n");
}

#[test]
fn a_single_node_recovers_what_it_can_and_otherwise_names_the_file() {
    let faults: [fn(&Path); 4] = [
        |data| fs::remove_file(data.join("meta.properties")).unwrap(),
        |data| change(&data.join("meta.properties"), |bytes| bytes[30] ^= 1),
        |data| change(&data.join("meta.properties"), |bytes| bytes.fill(0)),
        |data| flip_last(data, |item| matches!(item, Item::Vote { .. })),
    ];
    let mut lab = Lab::start();
    lab.run("topic create kept", "");
    lab.run("produce kept", "one\n");
    let data = lab.data(1);
    let identity = fs::read(data.join("meta.properties")).unwrap();
    lab.stop(1);
    let intact = fs::read(data.join(SEGMENT)).unwrap();
    flip_last_entry(&data);
    let refused = lab.commands[0].start().unwrap_err().to_string();
    for word in [SEGMENT, "are lost", "ottla quorum recover"] {
        assert!(refused.contains(word), "no {word:?} in: {refused}");
    }
    fs::write(data.join(SEGMENT), intact).unwrap();
    for fault in faults {
        fault(&data);
        lab.start_all();
        assert_eq!(lab.run(READ, ""), "one\n");
        lab.stop(1);
        assert_eq!(fs::read(data.join("meta.properties")).unwrap(), identity);
    }
}

/// With one voter down and another restored from a backup, a committed topic vanished, and the
/// voter that still had it hung without a word when it came back.
#[test]
fn the_node_with_the_newer_history_says_so_and_keeps_it() {
    let mut lab = Lab::start_three();
    lab.until_live(&IDS);
    lab.stop(3);
    lab.take(2).kill().unwrap();
    let yesterday = lab.path("yesterday");
    copy_directory(&lab.data(2), &yesterday);
    lab.spawn(2);
    lab.until_ready();
    lab.until_live(&[1, 2]);
    lab.run("topic create kept --replication-factor 2", "");
    lab.run("produce kept", "one\n");
    lab.take(1).kill().unwrap();
    lab.take(2).kill().unwrap();
    lab.wipe(2);
    fs::rename(yesterday, lab.data(2)).unwrap();
    for id in [2, 3] {
        lab.spawn(id);
    }
    lab.until_ready();
    assert_eq!(lab.shown(2, "kept"), None);
    lab.spawn(1);
    // The quorum or the controller notices it, whichever hears from the node first.
    assert_says(
        lab.node(1),
        &["restored from a backup", "To keep this node's metadata"],
    );
    assert!(!lab.node(1).says(&["stray"], Duration::ZERO));
    for id in IDS {
        lab.take(id).kill().unwrap();
    }
    for id in [2, 3] {
        lab.replace_raft(id, 1);
    }
    lab.start_all();
    until("the topic is back", || lab.shown(3, "kept").is_some());
}
