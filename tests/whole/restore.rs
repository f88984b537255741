//! `ottla cluster restore` from the backups of real nodes, in a `file://` store.

mod obstacles;

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::lab::run::{Done, finish};
use crate::lab::{IDS, Lab, assert_says, copy_directory, until, until_answer};

const SETTINGS: [&str; 5] = [
    "remote.storage.url=file://{}/store",
    "remote.log.manager.task.interval.ms=50",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "backup.passphrase=sesame",
];

pub(crate) fn restore(old: &Lab, new: &Lab, id: i32, flags: &str) -> Done {
    let store = old.path("store");
    new.try_run(
        &format!(
            "cluster restore --from file://{} --id {id} --data data-{id} {flags}",
            store.display()
        ),
        "",
    )
}

pub(crate) fn read(lab: &Lab, flags: &str) -> String {
    lab.run(&format!("consume {flags} --from-beginning --exit"), "")
}

pub(crate) fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            all.extend(files(&path));
        } else if let Ok(bytes) = fs::read(&path) {
            // A running node may have deleted its probe meanwhile.
            all.insert(path, bytes);
        }
    }
    all
}

/// The last object whose path contains `part`.
pub(crate) fn object(lab: &Lab, part: &str) -> (PathBuf, Vec<u8>) {
    files(&lab.path("store"))
        .into_iter()
        .rfind(|(path, _)| path.to_str().unwrap().contains(part))
        .unwrap()
}

/// This checks B1.
#[test]
fn b1_three_nodes_go_on_from_the_backup_of_one_without_its_open_transaction() {
    let old = Lab::with(&SETTINGS);
    for topic in ["orders", "emptied", "unwritten"] {
        old.run(&format!("topic create {topic}"), "");
    }
    old.run("produce emptied", "x\ny\n");
    old.run("topic trim emptied --all --yes", "");
    old.run("produce orders", "a\nb\n");
    old.run("topic trim orders --to-offset 1 --yes", "");
    old.run(
        "group reset-offsets billing --topic orders --to-latest --execute",
        "",
    );
    let mut producer = old.background("produce orders --transactional-id payer");
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"open\n")
        .unwrap();
    until_answer(|| read(&old, "orders"), |it| it == "b\nopen\n");
    old.run("produce orders", "c\n");
    let moment = old.json("backup now")["moment_ms"].clone();
    finish(producer, b"late\n").succeeded();

    let mut new = Lab::three();
    restore(&old, &new, 3, "--nodes 1,2").assert_failed(&["not in --nodes"]);
    for (id, nodes) in [(1, "1,2"), (2, "1,2,3"), (3, "3,2,1")] {
        let report: Value = serde_json::from_str(
            &restore(&old, &new, id, &format!("--nodes {nodes} --json")).succeeded(),
        )
        .unwrap();
        assert_eq!(
            (&report["moment_ms"], &report["done"]),
            (&moment, &true.into())
        );
        new.spawn(id);
    }
    for id in IDS {
        assert_says(new.node(id), &["not restored in the same way"]);
    }
    new.kill(1);
    restore(&old, &new, 1, "--nodes 1,2,3").assert_failed(&["not empty"]);
    new.wipe(1);
    restore(&old, &new, 1, "--nodes 1,2,3").succeeded();
    new.start_all();
    new.run("cluster health --wait --brokers 3", "");

    assert_eq!(read(&new, "orders --isolation read_committed"), "b\nc\n");
    let offsets = "group export-offsets billing";
    assert_eq!(new.run(offsets, ""), old.run(offsets, ""));
    for (topic, offset) in [("emptied", 2), ("unwritten", 0)] {
        new.run(&format!("produce {topic}"), "z\n");
        let record: Value = serde_json::from_str(&read(&new, &format!("{topic} --json"))).unwrap();
        assert_eq!(record["offset"], offset);
    }
    new.run("produce orders", "d\n");
    assert_eq!(read(&new, "orders"), "b\nopen\nc\nd\n");
}

/// This checks B2.
#[test]
fn b2_tiered_records_are_copied_out_of_a_prefix_that_is_only_read() {
    let mut old = Lab::with(&SETTINGS);
    old.run("topic create cold --config remote.storage.enable=true", "");
    old.run("produce cold", "a\nb\n");
    old.run("backup now", "");
    let inside = format!(
        "-c remote.storage.url={}/new",
        old.json("remote status")["url"].as_str().unwrap()
    );
    old.stop(1);
    let before = files(&old.path("store"));

    let mut new = Lab::alone();
    let own = format!(
        "-c remote.storage.url=file://{}",
        new.path("store").display()
    );
    restore(&old, &new, 1, "").assert_failed(&["cold is tiered", "remote.storage.url"]);
    restore(&old, &new, 1, &inside).assert_failed(&["must not write"]);
    let (chunk, bytes) = object(&old, ".chunk");
    fs::remove_file(&chunk).unwrap();
    restore(&old, &new, 1, &own).assert_failed(&["cold-0", "does not exist"]);
    fs::write(&chunk, "").unwrap();
    restore(&old, &new, 1, &own).assert_failed(&["checksum", "--skip-topic cold:0"]);
    restore(&old, &new, 1, "--skip-topic cold:1").assert_failed(&["does not have"]);
    let report = restore(&old, &new, 2, &format!("{own} --skip-topic cold:0")).succeeded();
    assert!(
        report.contains("left out: the offsets 0 to 1 of cold-0"),
        "{report}"
    );
    assert!(!new.data(1).exists());
    fs::write(chunk, bytes).unwrap();
    restore(&old, &new, 1, &own).succeeded();
    new.listen("PLAINTEXT", &SETTINGS);
    new.run("produce cold", "c\n");
    until("the records are copied", || {
        new.try_run("remote status --json", "")
            .stdout()
            .replace(' ', "")
            .contains("\"inherited_bytes\":0")
    });
    new.run("remote sweep", "");
    assert_eq!(files(&old.path("store")), before);

    drop(old);
    new.stop_and_restart(1);
    assert_eq!(read(&new, "cold"), "a\nb\nc\n");
}

#[test]
fn secrets_need_the_passphrase_and_without_them_the_first_user_is_created_again() {
    let settings = [&SETTINGS[..], &["admin.password.file={}/password"]].concat();
    let [mut old, mut new] = [Lab::alone(), Lab::alone()];
    old.write("password", "the old password");
    old.listen("PLAINTEXT", &settings);
    old.run("user create alice --new-password-file password", "");
    old.run("backup now", "");

    restore(&old, &new, 1, "").assert_failed(&["backup.passphrase", "--without-secrets"]);
    restore(&old, &new, 1, "-c backup.passphrase=barley").assert_failed(&["is not the passphrase"]);
    let report = restore(
        &old,
        &new,
        1,
        "-c backup.passphrase=sesame --dry-run --json",
    )
    .succeeded();
    assert!(report.contains("alice") && !new.data(1).exists());
    assert!(
        restore(&old, &new, 1, "--without-secrets")
            .succeeded()
            .contains("left out: users")
    );
    new.write("password", "the new password");
    new.listen("PLAINTEXT", &settings);
    let users = until_answer(|| new.run("user list", ""), |it| it.contains("admin"));
    assert!(!users.contains("alice"), "{users}");
}

#[test]
fn another_backup_than_the_newest_is_taken_only_by_its_id() {
    let old = Lab::with(&SETTINGS);
    let new = Lab::alone();
    restore(&old, &new, 1, "").assert_failed(&["holds no backup"]);
    let [first, second] = [(); 2].map(|()| old.json("backup now")["moment_ms"].to_string());
    let listed = restore(&old, &new, 1, "--list").succeeded();
    assert!(
        listed.contains(&first) && listed.contains(&second),
        "{listed}"
    );
    assert!(
        restore(&old, &new, 1, "--dry-run")
            .succeeded()
            .contains(&second)
    );

    let (newest, bytes) = object(&old, ".backup");
    fs::write(&newest, &bytes[1..]).unwrap();
    restore(&old, &new, 1, "").assert_failed(&["checksum", "--backup"]);
    fs::write(&newest, &bytes).unwrap();
    let other = old.path("store/other/backups");
    fs::create_dir_all(&other).unwrap();
    fs::write(other.join(newest.file_name().unwrap()), bytes).unwrap();
    restore(&old, &new, 1, "").assert_failed(&["several clusters", "store/other", "in 0 topics"]);
    restore(&old, &new, 1, "--backup 7").assert_failed(&["--list"]);
    assert!(
        restore(&old, &new, 1, &format!("--backup {first}"))
            .succeeded()
            .contains("ottla node start")
    );
}

/// The store was written at feature level 11, and is never written again. It has a tiered topic, a
/// plain one, and an encrypted user.
#[test]
fn the_objects_of_format_version_1_stay_readable() {
    let mut lab = Lab::alone();
    copy_directory(
        &Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/whole/restore/golden-v1"),
        &lab.path("store"),
    );
    let flags = format!(
        "-c backup.passphrase=sesame -c remote.storage.url=file://{}",
        lab.path("store").display()
    );
    restore(&lab, &lab, 1, &flags).succeeded();
    lab.listen("PLAINTEXT", &SETTINGS);
    assert_eq!(read(&lab, "cold"), "a\naborted\nb\n");
    assert_eq!(read(&lab, "cold --isolation read_committed"), "a\nb\n");
    assert_eq!(read(&lab, "plain"), "c\nd\n");
    assert!(lab.run("user list", "").contains("alice"));
}

/// Both replicas of a partition could land in one rack.
#[test]
fn a_restore_spreads_each_partition_over_the_named_racks() {
    let mut old = Lab::three();
    old.listen("PLAINTEXT", &SETTINGS);
    old.run("cluster health --wait --brokers 3", "");
    old.run("topic create t -p 6 -r 2", "");
    until("a backup is complete", || {
        old.try_run("backup now", "").code() == 0
    });
    let new = Lab::three();
    let preview = |flags: &str| {
        restore(
            &old,
            &new,
            3,
            &format!("--nodes 1,2,3 --dry-run --json {flags}"),
        )
    };
    let report =
        |flags: &str| -> Value { serde_json::from_str(&preview(flags).succeeded()).unwrap() };
    let spread = report("--racks 1=a,2=a,3=b");
    let mut topics = spread["topics"].as_array().unwrap().iter();
    assert_eq!(
        topics.find(|it| it["name"] == "t").unwrap()["local_replicas"],
        6
    );
    assert_eq!(
        spread["restore_id"],
        report("--racks 3=b,2=a,1=a")["restore_id"]
    );
    assert_ne!(
        spread["restore_id"],
        report("--racks 1=a,2=b,3=b")["restore_id"]
    );
    preview("--racks 1=a,3=b").assert_failed(&["exactly the brokers"]);
    preview("--racks 1=a,1=b,2=a,3=b").assert_failed(&["twice"]);
    preview("--racks 1=a,2=a,3=b --rack c").assert_failed(&["rack is c"]);
}
