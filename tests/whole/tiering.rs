//! Tiered storage on real nodes, with a `file://` store.

use std::fs;
use std::path::PathBuf;

use ottla::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::list_offsets::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use ottla_storage::time::WallMillis;

use crate::lab::problems::Health as _;
use crate::lab::records::{idempotent, produce};
use crate::lab::{Lab, assert_says, copy_directory, until, until_answer};
use crate::repair::{all_but, consumed, create, damage, fill, until_in_sync};
use crate::restore::files;

pub(crate) const SETTINGS: [&str; 2] = [
    "remote.storage.url=file://{}/store",
    "remote.log.manager.task.interval.ms=50",
];

/// A topic that keeps nothing on the local disk.
pub(crate) const ALL_REMOTE: [(&str, &str); 2] = [
    ("remote.storage.enable", "true"),
    ("local.retention.bytes", "0"),
];

const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING: i64 = -6;

/// What a node's replica of the topic `t` answers to `ListOffsets`.
fn offset(lab: &Lab, node: i32, timestamp: i64) -> i64 {
    let partitions = vec![ListOffsetsPartition {
        timestamp,
        ..ListOffsetsPartition::default()
    }];
    let request = ListOffsetsRequest {
        replica_id: -2,
        topics: vec![ListOffsetsTopic {
            name: "t".into(),
            partitions,
        }],
        ..ListOffsetsRequest::default()
    };
    lab.connect(node)
        .call(11, &request, |it| it.topics[0].partitions[0].offset)
}

#[track_caller]
pub(crate) fn until_local_start(lab: &Lab, node: i32, start: i64) {
    until_answer(|| offset(lab, node, EARLIEST_LOCAL), |it| *it == start);
}

pub(crate) fn chunks(lab: &Lab) -> Vec<PathBuf> {
    files(&lab.path("store"))
        .into_keys()
        .filter(|it| it.extension().is_some_and(|it| it == "chunk"))
        .collect()
}

#[track_caller]
pub(crate) fn until_status_says(lab: &Lab, text: &str) {
    until_answer(
        || lab.try_run("remote status --json", "").stdout(),
        |it| it.contains(text),
    );
}

/// The batch of an idempotent producer whose one record holds its sequence number.
pub(crate) fn numbered(sequence: i32, timestamp: WallMillis) -> Vec<u8> {
    idempotent(
        0,
        sequence,
        Some(sequence.to_string().as_bytes()),
        timestamp,
    )
}

#[test]
fn records_that_only_the_store_has_are_read_found_and_deleted() {
    let mut lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &ALL_REMOTE);
    let base = wall().as_millis() - 1000;
    for (sequence, time) in (0..).zip([10, 20, 50, 30]) {
        produce(
            &mut lab.connect(1),
            "t",
            -1,
            &numbered(sequence, WallMillis::from_millis(base + time)),
        );
        until_local_start(&lab, 1, i64::from(sequence) + 1);
    }
    lab.crash_and_restart(1);
    assert_eq!(consumed(&lab), [0, 1, 2, 3]);
    let asked = [
        EARLIEST,
        LATEST_TIERED,
        EARLIEST_PENDING,
        MAX_TIMESTAMP,
        0,
        base + 11,
        base + 30,
        base + 51,
    ];
    assert_eq!(
        asked.map(|it| offset(&lab, 1, it)),
        [0, 3, 4, 2, 0, 1, 2, -1]
    );

    lab.run("topic trim t --to-offset 2 --yes", "");
    assert_eq!((consumed(&lab), offset(&lab, 1, 0)), (vec![2, 3], 2));
    lab.run("remote sweep", "");
    assert_eq!(chunks(&lab).len(), 2);

    lab.run("topic alter t --set retention.bytes=1", "");
    until_answer(|| offset(&lab, 1, EARLIEST), |it| *it == 3);
    lab.run(
        "topic alter t --set remote.storage.enable=false --set remote.log.delete.on.disable=true",
        "",
    );
    assert_eq!(offset(&lab, 1, EARLIEST), 4);
    lab.run("remote sweep", "");
    assert_eq!(chunks(&lab).len(), 0);
}

#[test]
fn t1_without_its_store_a_node_starts_and_keeps_its_records_until_they_expire() {
    let mut lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_local_start(&lab, 1, 1);
    lab.stop(1);
    // This is what a volume that is not mounted looks like.
    fs::rename(lab.path("store"), lab.path("volume")).unwrap();
    fs::create_dir(lab.path("store")).unwrap();
    lab.start_all();
    lab.run("produce t", "1\n");
    until_status_says(&lab, "not the store that the cluster uses");
    until_answer(
        || {
            lab.try_run("remote status --json", "")
                .stdout()
                .replace(' ', "")
        },
        |it| it.contains("\"waiting_segments\":1"),
    );
    assert_eq!(lab.run("consume t --offset 1 --exit", ""), "1\n");
    assert_eq!(offset(&lab, 1, EARLIEST_LOCAL), 1);

    lab.run("topic alter t --set retention.ms=1", "");
    until_local_start(&lab, 1, 2);
    lab.run("topic alter t --set retention.ms=-1", "");
    lab.run("produce t", "2\n");
    copy_directory(&lab.path("volume"), &lab.path("store"));
    until_local_start(&lab, 1, 3);
    assert_eq!(consumed(&lab), [2]);
}

/// This checks T2.
#[test]
fn t2_a_damaged_object_is_reported_and_never_served() {
    let lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_local_start(&lab, 1, 1);
    let path = chunks(&lab).remove(0);
    let mut bytes = fs::read(&path).unwrap();
    // The batch's own CRC does not cover its base offset.
    bytes[7] ^= 1;
    fs::write(&path, &bytes).unwrap();
    let consumer = lab.background("consume t --from-beginning -n 1 -f %o");
    until_status_says(&lab, "does not match its checksum");
    bytes[7] ^= 1;
    fs::write(&path, bytes).unwrap();
    assert_eq!(
        consumer.wait_with_output().unwrap().stdout.trim_ascii(),
        b"0"
    );
    lab.until_cured("object-unreadable");
}

#[test]
fn a_damaged_local_segment_is_repaired_from_the_store() {
    let mut lab = Lab::with(&SETTINGS);
    fill(&lab, &[1]);
    lab.run("topic alter t --set remote.storage.enable=true", "");
    until_answer(|| offset(&lab, 1, LATEST_TIERED), |it| *it > 100);
    lab.stop(1);
    damage(&lab, 1, &[7, 70]);
    lab.start_all();
    assert_eq!(consumed(&lab), all_but(&[]));
    assert_says(
        lab.node(1),
        &["repaired a damaged range from the object store"],
    );
}

#[test]
fn a_follower_that_skips_tiered_records_still_knows_their_producers() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &SETTINGS);
    create(&lab, &[1, 2], &ALL_REMOTE);
    lab.stop(2);
    let records = numbered(0, wall());
    until("the batch is acknowledged", || {
        produce(&mut lab.connect(1), "t", -1, &records) == (ErrorCode::None, 0)
    });
    until_local_start(&lab, 1, 1);
    lab.start_all();
    until_in_sync(&lab, &[1, 2]);
    lab.stop(1);
    let repeated = until_answer(
        || produce(&mut lab.connect(2), "t", -1, &records),
        |it| it.0 == ErrorCode::None,
    );
    assert_eq!((repeated.1, consumed(&lab)), (0, vec![0]));
}

#[test]
fn an_empty_follower_can_begin_at_the_end_of_the_remote_log() {
    let mut lab = Lab::three();
    lab.listen(
        "PLAINTEXT",
        &[
            &SETTINGS[..],
            &["follower.fetch.last.tiered.offset.enable=true"],
        ]
        .concat(),
    );
    create(&lab, &[1, 2], &ALL_REMOTE[..1]);
    lab.stop(2);
    lab.run("produce t", "0\n1\n");
    // A backup uploads the active segment.
    lab.run("backup now", "");
    lab.run("produce t", "2\n");
    lab.start_all();
    until_in_sync(&lab, &[1, 2]);
    assert_eq!(
        [1, 2].map(|node| offset(&lab, node, EARLIEST_LOCAL)),
        [0, 2]
    );
}

/// This checks T4.
#[test]
fn t4_uploaded_records_survive_an_unclean_election() {
    // The follower has no files at all, or a log that is too short.
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &SETTINGS);
    create(&lab, &[1, 2], &ALL_REMOTE);
    for (count, (leader, follower)) in (1..).zip([(1, 2), (2, 1)]) {
        lab.stop(follower);
        until_in_sync(&lab, &[leader]);
        lab.run("produce t", &format!("{}\n", count - 1));
        until_local_start(&lab, leader, count);
        lab.kill(leader);
        lab.spawn(follower);
        lab.until_serves(follower);
        until("the follower is elected", || {
            lab.try_run(&format!("partition elect t --replica {follower} --yes"), "")
                .code()
                == 0
        });
        assert_says(
            lab.node(follower),
            &["continues at the end of the remote log"],
        );
        assert_eq!(consumed(&lab), (0..count).collect::<Vec<_>>());
        lab.start_all();
        until_in_sync(&lab, &[1, 2]);
    }
}

/// This checks T3.
#[test]
fn t3_after_a_recovery_forgotten_uploads_are_found_and_sweeps_wait() {
    recover_with_stale("raft");
}

/// Such a node once rejected every manifest, because they all end above its log.
#[test]
fn t4_a_recovered_node_whose_log_is_stale_too_continues_behind_the_uploads() {
    recover_with_stale("");
}

/// Puts a part of the data directory back to its state before an upload and a sweep, and recovers
/// the quorum.
fn recover_with_stale(part: &str) {
    let mut lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_local_start(&lab, 1, 1);
    lab.stop(1);
    let metadata = lab.data(1).join(part);
    copy_directory(&metadata, &lab.path("stale"));
    lab.start_all();
    lab.run("produce t", "1\n");
    until_local_start(&lab, 1, 2);
    lab.run("remote sweep", "");
    lab.stop(1);
    fs::remove_dir_all(&metadata).unwrap();
    copy_directory(&lab.path("stale"), &metadata);
    lab.run("quorum recover --data data-1 --adopt-all --yes", "");

    lab.start_all();
    lab.run("produce t", "2\n");
    until_local_start(&lab, 1, 3);
    assert_eq!(consumed(&lab), [0, 1, 2]);
    assert!(
        lab.try_run("remote sweep", "")
            .stderr()
            .contains("add --yes")
    );
    lab.until_problem("sweeps-held", "store:");
    lab.until_cured("objects-missing");
    lab.run("remote sweep --yes", "");
    lab.until_cured("sweeps-held");
    assert_eq!(
        (
            chunks(&lab).len(),
            &lab.json("remote status")["sweeps_held"]
        ),
        (3, &false.into())
    );
}

#[test]
fn a_new_url_must_work_and_is_taken_while_nothing_is_stored() {
    let mut lab = Lab::with(&SETTINGS);
    until_status_says(&lab, "/store/");
    lab.stop(1);
    lab.write("file", "");
    let start = format!(
        "node start --data data-1 --listen 127.0.0.1:0 -c http.listener=127.0.0.1:0 -c remote.storage.url=file://{}",
        lab.path("file/below").display()
    );
    lab.try_run(&start, "")
        .assert_failed(&["file/below", "remote.storage.url"]);
    lab.listen(
        "PLAINTEXT",
        &["remote.storage.url=file://{}/other", SETTINGS[1]],
    );
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "0\n");
    until_local_start(&lab, 1, 1);
    assert_eq!(consumed(&lab), [0]);
}

#[test]
fn a_cluster_and_a_copy_of_its_disks_stop_sweeping_once_one_notices_the_other() {
    let mut lab = Lab::with(&SETTINGS);
    let mut copy = Lab::alone();
    until_status_says(&lab, "/store/");
    lab.stop(1);
    copy_directory(&lab.data(1), &copy.data(1));
    lab.start_all();
    lab.run("remote sweep", "");
    copy.listen(
        "PLAINTEXT",
        &[&format!(
            "remote.storage.url=file://{}",
            lab.path("store").display()
        )],
    );
    for cluster in [&copy, &lab] {
        let error = cluster.try_run("remote sweep", "").stderr();
        assert!(
            error.contains("a sweep that this cluster has not made"),
            "{error}"
        );
    }
}

#[test]
fn a_backup_that_cannot_be_read_stops_deletions_until_it_is_given_up() {
    let lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &[]);
    lab.run("produce t", "0\n");
    lab.run("backup now", "");
    let backup = files(&lab.path("store"))
        .into_keys()
        .find(|it| it.extension().is_some_and(|it| it == "backup"))
        .unwrap();
    fs::write(&backup, "damaged").unwrap();
    let report = lab.try_run("remote sweep --json", "").stdout();
    assert!(
        report.contains("nothing was deleted") && chunks(&lab).len() == 1,
        "{report}"
    );
    fs::remove_file(backup).unwrap();
    lab.run("remote sweep", "");
    assert_eq!(chunks(&lab).len(), 0);
}

/// The library panics on these values, which would abort the node.
#[test]
fn settings_that_fit_no_request_are_refused() {
    let lab = Lab::alone();
    let endpoint = format!("http://{}", crate::lab::free_address());
    for (endpoint, region, key, word) in [
        ("http://127.0.0.1:90000", "r", "k", "endpoint"),
        (&endpoint, "r\u{1}", "k", "region"),
        (&endpoint, "r", "k\u{1}k", "control character"),
    ] {
        let settings = format!(
            "-c remote.storage.url=s3://b -c remote.storage.endpoint={endpoint} -c \
             remote.storage.region={region}x -c remote.storage.access.key={key} -c \
             remote.storage.secret.key=s"
        );
        lab.try_run(
            &format!("cluster restore --list --from s3://b {settings}"),
            "",
        )
        .assert_failed(&[word]);
    }
}

#[test]
fn a_broker_with_another_passphrase_says_so() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &SETTINGS);
    lab.stop(2);
    let usual = lab.commands[1].clone();
    lab.commands[1] = usual
        .clone()
        .arguments(["--config", "backup.passphrase=sesame"]);
    lab.start_all();
    until_status_says(&lab, "broker 1 differ in backup.passphrase:");
    lab.until_problem("backup-settings-differ", "node:2");
    lab.commands[1] = usual;
    lab.stop_and_restart(2);
    lab.until_cured("backup-settings-differ");
}

#[test]
fn only_a_full_backup_uploads_old_records_again() {
    let lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &[]);
    lab.run("produce t", "0\n");
    for (command, count) in [
        ("backup now", 1),
        ("backup now", 1),
        ("backup now --full", 2),
    ] {
        lab.run(command, "");
        assert_eq!(chunks(&lab).len(), count);
    }
}

#[test]
fn a_search_waits_for_the_store_and_is_incomplete_without_it() {
    let lab = Lab::with(&SETTINGS);
    create(&lab, &[1], &ALL_REMOTE);
    lab.run("produce t", "needle\n");
    until_local_start(&lab, 1, 1);
    let path = chunks(&lab).remove(0);
    let aside = lab.path("aside");
    fs::rename(&path, &aside).unwrap();
    for direction in ["", "-o start"] {
        let done = lab.try_run(&format!("find t --within 1s --json {direction}"), "");
        done.assert_failed(&["a match may exist"]);
        let found: serde_json::Value = serde_json::from_str(&done.stdout()).unwrap();
        assert!(
            found["timed_out"] == true && found["has_more"] == true,
            "{found}"
        );
    }
    fs::rename(aside, path).unwrap();
    assert_eq!(
        lab.json("find t --within 60s")["records"][0]["value"],
        "needle"
    );
}
