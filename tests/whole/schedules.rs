//! Schedule topics on real nodes. In all tests, the schedule `t` delivers to `out`.

mod copies;
mod faults;
mod targets;

use ottla::telemetry::clock::wall;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::delete_groups::DeleteGroupsRequest;
use ottla::wire::messages::delete_records::{
    DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic,
};
use serde_json::{Value, json};

use crate::http_produce::post;
use crate::lab::http::{http_address, http_get, http_socket, shows};
use crate::lab::problems::Health as _;
use crate::lab::transaction::Transactor;
use crate::lab::{Lab, until, until_answer};

const SMALL: [&str; 2] = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];
const REPLACES: &str = "-c schedule.replace=true";

fn node(settings: &[&str]) -> Lab {
    Lab::with(&[&SMALL, settings].concat())
}

fn create(lab: &Lab, flags: &str) {
    lab.run("topic create out -p 1", "");
    lab.run(
        format!("topic create t --deliver-to out {flags}").trim_end(),
        "",
    );
}

fn node_with_schedule(flags: &str) -> Lab {
    let lab = node(&[]);
    create(&lab, flags);
    lab
}

fn now_ms() -> i64 {
    wall().as_millis()
}

/// Writes `KEY:VALUE` with a time, and returns that time.
fn write_in(lab: &Lab, delay_ms: i64, record: &str) -> i64 {
    let due = now_ms() + delay_ms;
    lab.run(&format!("produce t -K : --at {due}"), record);
    due
}

fn until_past(due: i64) {
    until("the time has passed", || now_ms() > due);
}

/// The values in the target, separated by spaces.
fn delivered(lab: &Lab) -> String {
    let values = lab.try_run("consume out --from-beginning -e", "").stdout();
    values.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[track_caller]
fn until_delivered(lab: &Lab, expected: &str) {
    until_answer(|| delivered(lab), |it| it == expected);
}

/// A partition delivers by due time. So once a record that is written now has arrived, every earlier
/// one has arrived too, if it ever will.
#[track_caller]
fn assert_delivered_so_far(lab: &Lab, expected: &str) {
    lab.run("produce t -K :", "end:end");
    let found = until_answer(|| delivered(lab), |it| it.ends_with("end"));
    assert_eq!(found.strip_suffix("end").unwrap().trim_end(), expected);
}

fn described(lab: &Lab) -> Value {
    serde_json::from_str(&lab.try_run("schedule describe t --json", "").stdout())
        .unwrap_or_default()
}

#[track_caller]
fn until_waiting(lab: &Lab, count: i64) -> Value {
    until_answer(|| described(lab), |it| it["waiting"] == count)
}

#[track_caller]
fn until_obstacle(lab: &Lab, words: &str) {
    let obstacle = || described(lab)["partitions"][0]["obstacle"].to_string();
    until_answer(obstacle, |it| it.contains(words));
}

/// Commands for many topics give each one's reason in its row.
#[track_caller]
fn assert_row_failed(done: &crate::lab::run::Done, reason: &str) {
    let printed = done.stdout() + &done.stderr();
    assert!(done.code() == 1 && printed.contains(reason), "{printed}");
}

/// Waits until the stored progress says that no record below `offset` waits.
#[track_caller]
fn until_progress(lab: &Lab, offset: i64) {
    let stored = || {
        lab.try_run("group describe ottla.schedule --json", "")
            .stdout()
    };
    until_answer(stored, |text| {
        let all: Value = serde_json::from_str(text).unwrap_or_default();
        all["groups"][0]["partitions"][0]["committed_offset"] == offset
    });
}

/// D1 and D2.
#[test]
fn records_arrive_by_their_due_times_and_name_their_origin() {
    let lab = node_with_schedule("-c schedule.delay.ms=1500");
    lab.run("produce t -K : --at +29d", "a:distant");
    let late = write_in(&lab, 4000, "b:late");
    lab.run(
        "produce t -K : -H trace=7 -H deliver-at=2001-01-01T00:00:00Z",
        "c:past",
    );
    let written = now_ms();
    lab.run("produce t -K :", "d:delayed");
    until_delivered(&lab, "past delayed late");
    let copies = lab.run("consume out --from-beginning -e --json", "");
    let copies: Vec<Value> = copies
        .lines()
        .map(|it| serde_json::from_str(it).unwrap())
        .collect();
    let headers =
        json!([{"key": "trace", "value": "7"}, {"key": "scheduled-from", "value": "t-0@2"}]);
    assert_eq!(
        (&copies[0]["key"], &copies[0]["headers"]),
        (&json!("c"), &headers)
    );
    assert!(copies[1]["timestamp"].as_i64().unwrap() >= written + 1500);
    assert!(copies[2]["timestamp"].as_i64().unwrap() >= late);

    let status = until_waiting(&lab, 1);
    assert_eq!(
        (&status["state"], &status["late_ms"]),
        (&json!("delivering"), &json!(0))
    );
    let listed = lab.json("schedule records t")["records"].clone();
    assert_eq!(
        (&listed[0]["value"], &listed[0]["due_ms"]),
        (&json!("distant"), &status["next_due_ms"])
    );
    assert!(
        lab.run("schedule list", "")
            .contains("t         out     delivering  1")
    );
}

#[test]
fn bad_times_and_ordinary_topics_are_refused_with_the_reason() {
    let lab = node_with_schedule("");
    for (line, reason) in [
        ("produce t -H deliver-at=1799398800", "looks like seconds"),
        ("produce t -H deliver-at=2027-01-08T09:00:00", "with a zone"),
        ("produce t -H deliver-at", "is not a time"),
        ("produce t --at +31d", "schedule.delay.max.ms"),
        ("produce out --at +1s", "the target of the schedule t"),
        ("produce missing --at +1s", "missing"),
        ("schedule cancel t --key k", "without schedule.replace"),
    ] {
        lab.try_run(line, "v").assert_failed(&[reason]);
    }
    assert!(!lab.run("topic list", "").contains("missing"));
    assert_delivered_so_far(&lab, "");
}

#[test]
fn http_takes_a_time_only_for_a_schedule() {
    let lab = node_with_schedule("");
    let due = jiff::Timestamp::from_millisecond(now_ms() + 86_400_000).unwrap();
    let zoned = due.display_with_offset(jiff::tz::offset(1));
    assert_eq!(
        post(
            &lab,
            &format!("/topics/t?key=k&deliver-at={zoned}"),
            "",
            "v"
        )
        .0,
        200
    );
    assert_eq!(until_waiting(&lab, 1)["next_due_ms"], due.as_millisecond());
    let header = format!("Deliver-At: {zoned}\r\n");
    assert_eq!(post(&lab, "/topics/t", &header, "v").0, 200);
    until_waiting(&lab, 2);
    for (path, reason) in [
        ("/topics/t?deliver-at=soon".to_owned(), "is not a time"),
        (format!("/topics/out?deliver-at={zoned}"), "not a schedule"),
        (
            format!("/topics/missing?deliver-at={zoned}"),
            "does not exist",
        ),
    ] {
        let (status, answer) = post(&lab, &path, "", "v");
        assert!(
            (400..500).contains(&status) && answer.to_string().contains(reason),
            "{status} {answer}"
        );
    }
    assert_delivered_so_far(&lab, "");
}

/// D3. The record for an earlier time is finished when the node restarts, and no step covers the one
/// that it has replaced.
#[test]
fn cancellations_and_replacements_hold_across_a_restart() {
    let mut lab = node_with_schedule(REPLACES);
    lab.try_run("produce t", "v").assert_failed(&["has no key"]);
    lab.run("produce t -K : --at +1h", "kept:distant");
    write_in(&lab, 6000, "a:replaced");
    let due = write_in(&lab, 6000, "b:cancelled");
    write_in(&lab, 0, "a:sooner");
    assert_eq!(
        lab.json("schedule records t --key b")["records"][0]["due_ms"],
        due
    );
    let cancelled = lab.json("schedule cancel t --key b");
    assert_eq!(
        (&cancelled["records"][0]["offset"], &cancelled["is_in_time"]),
        (&json!(2), &json!(true))
    );
    assert!(
        lab.run("schedule cancel t --key b", "")
            .contains("No record")
    );
    until_delivered(&lab, "sooner");
    lab.stop_and_restart(1);
    until_past(due);
    assert_delivered_so_far(&lab, "sooner");
}

/// D3. The cancellation lies behind the open transaction when its record is due.
#[test]
fn only_committed_records_count_and_an_open_transaction_delays_its_partition() {
    let lab = node_with_schedule(REPLACES);
    let mut producer = Transactor::start(&lab, "shop");
    let due = write_in(&lab, 3000, "a:cancelled");
    assert_eq!(
        [producer.begin(), producer.write("aborted")],
        [ErrorCode::None; 2]
    );
    lab.run("produce t -K : -Z", "a:");
    assert!(now_ms() < due, "the machine is too slow for this test");
    until_obstacle(&lab, "a transaction is open from offset 1 on");
    until_past(due + 500);
    assert_eq!(producer.abort(), ErrorCode::None);
    until("the next transaction begins", || {
        producer.begin() == ErrorCode::None
    });
    assert_eq!(
        [producer.write("committed"), producer.commit()],
        [ErrorCode::None; 2]
    );
    assert_delivered_so_far(&lab, "committed");
}

#[test]
fn a_paused_schedule_accepts_records_and_delivers_them_when_it_is_resumed() {
    let lab = node_with_schedule("");
    lab.run("schedule pause t", "");
    until_obstacle(&lab, "paused");
    lab.run("produce t", "a\nb\n");
    until_answer(
        || described(&lab),
        |it| it["waiting"] == 2 && it["late_ms"].as_i64() > Some(1000),
    );
    assert_eq!(delivered(&lab), "");
    shows(
        &http_address(lab.node(1), "http"),
        "/metrics",
        &["ottla_schedule_waiting_records{topic=\"t\"} 2"],
    );
    assert!(
        lab.try_run("schedule resume t", "")
            .stderr()
            .contains("delivered at once")
    );
    until_delivered(&lab, "a b");
}

#[test]
fn neither_retention_nor_a_user_deletes_waiting_records() {
    let lab = node(&[
        "log.retention.check.interval.ms=50",
        "log.cleanup.policy=compact,delete",
    ]);
    lab.run("topic create out witness -p 1 -c cleanup.policy=delete", "");
    lab.run("topic alter out --set retention.ms=-1", "");
    lab.run(
        "topic create t --deliver-to out -c schedule.paused=true",
        "",
    );
    for topic in ["t", "witness"] {
        lab.run(&format!("produce {topic}"), "a\n");
    }
    let warnings = lab
        .try_run("broker config set log.retention.ms=1 --yes", "")
        .stderr();
    assert!(
        warnings.contains("witness") && !warnings.contains(" t,"),
        "{warnings}"
    );
    until("retention has run", || {
        lab.run("consume witness --from-beginning -e", "")
            .is_empty()
    });
    lab.try_run("topic trim t --all --yes", "")
        .assert_failed(&["is a schedule"]);
    let request = DeleteRecordsRequest {
        topics: vec![DeleteRecordsTopic {
            name: "t".into(),
            partitions: vec![DeleteRecordsPartition {
                partition_index: 0,
                offset: -1,
            }],
        }],
        timeout_ms: 5000,
    };
    let code = lab
        .connect(1)
        .call(1, &request, |it| it.topics[0].partitions[0].error_code);
    assert_eq!(code, ErrorCode::PolicyViolation);
    lab.run("schedule resume t", "");
    until_delivered(&lab, "a");
}

#[test]
fn the_group_of_the_progress_is_reserved_and_has_no_lag() {
    let lab = node(&["offset.metadata.max.bytes=1"]);
    create(&lab, "");
    lab.run("produce t", "a\n");
    lab.run("produce t --at +1h", "b\n");
    until_progress(&lab, 1);
    lab.try_run("group delete ottla.schedule --yes", "")
        .assert_failed(&["only the brokers change it"]);
    let request = DeleteGroupsRequest {
        groups_names: vec!["ottla.schedule".into()],
    };
    let code = lab
        .connect(1)
        .call(1, &request, |it| it.results[0].error_code);
    assert_eq!(code, ErrorCode::GroupAuthorizationFailed);
    for kind in ["group", "queue"] {
        lab.try_run(&format!("consume t --{kind} ottla.schedule -n 1"), "")
            .assert_failed(&["AUTHORIZATION"]);
    }
    assert!(!lab.run("group list", "").contains("ottla.schedule"));
    assert!(
        lab.run("group list --internal", "")
            .contains("ottla.schedule")
    );
    lab.run(
        "group reset-offsets other --topic t --to-earliest --execute",
        "",
    );
    let metrics = || http_get(http_socket(lab.node(1)), "/metrics", None).1;
    assert!(!until_answer(metrics, |it| it.contains("group=\"other\"")).contains("ottla.schedule"));
    assert_eq!(lab.health()["problems"], json!([]));
}

#[test]
fn a_full_schedule_refuses_records_but_no_cancellation() {
    let lab = node(&["client.state.max.bytes=1048576"]);
    create(&lab, REPLACES);
    let mut written = 0;
    let refusal = loop {
        let lines: Vec<_> = (written..written + 2000)
            .map(|key| format!("{key}:v"))
            .collect();
        let done = lab.try_run(
            "produce t -K : --at +1h --no-idempotence",
            &lines.join("\n"),
        );
        if done.code() != 0 {
            break done;
        }
        written += 2000;
        assert!(written < 30_000, "the schedule has no limit");
        until_waiting(&lab, written);
    };
    refusal.assert_failed(&["It is full", "client.state.max.bytes"]);
    lab.until_problem("client-limit-near", "client:the schedule t");
    let keys: Vec<_> = (0..written).map(|key| format!("{key}:")).collect();
    lab.run("produce t -K : -Z --no-idempotence", &keys.join("\n"));
    lab.until_cured("client-limit-near");
    assert_delivered_so_far(&lab, "");
}

#[test]
fn files_declare_a_schedule_before_its_target() {
    let lab = node(&[]);
    let file = "[topic.a]\nschedule.target = \"b\"\n\n[topic.b]\npartitions = 3\n";
    lab.write("cluster.toml", file);
    let applied = lab.try_run("apply cluster.toml --yes", "");
    assert_eq!(
        (applied.code(), applied.stderr().contains("warning")),
        (0, false),
        "{}",
        applied.stderr()
    );
    lab.run("diff cluster.toml", "");
    let grown = lab.try_run("topic alter a --partitions 4 --dry-run", "");
    assert!(!(grown.succeeded() + &grown.stderr()).contains("ottla.schedule"));
    assert_eq!(
        lab.json("schedule describe a")["partitions"]
            .as_array()
            .unwrap()
            .len(),
        3
    );
    lab.write("cluster.toml", lab.run("export", ""));
    lab.run("diff cluster.toml", "");
    lab.write(
        "cluster.toml",
        file.replace("\n\n", "\nschedule.delay.ms = \"5s\"\n"),
    );
    lab.try_run("apply cluster.toml --yes", "")
        .assert_failed(&["cannot change"]);
    lab.write("cluster.toml", file.replace("= \"b\"", "= \"c\""));
    assert_row_failed(
        &lab.try_run("diff cluster.toml", ""),
        "only when a topic is created",
    );
}

#[test]
fn a_record_behind_an_open_transaction_is_not_called_missing() {
    let lab = node_with_schedule(REPLACES);
    let mut open = lab.background("produce t -k other --transactional-id open");
    std::io::Write::write_all(open.stdin.as_mut().unwrap(), b"v\n").unwrap();
    until_answer(|| described(&lab), |it| it["partitions"][0]["unread"] == 1);
    lab.run("produce t -k k --at +1h", "v");
    assert_eq!(lab.json("schedule records t")["is_complete"], false);
    assert!(lab.run("schedule cancel t --key k", "").contains("unknown"));
    open.kill().unwrap();
    open.wait().unwrap();
}

#[test]
fn a_node_without_schedules_starts_no_thread_for_them() {
    let lab = node(&[]);
    let has_thread = || {
        let threads = std::fs::read_dir(format!("/proc/{}/task", lab.node(1).id()));
        let mut names = threads
            .into_iter()
            .flatten()
            .flatten()
            .map(|it| std::fs::read(it.path().join("comm")));
        names.any(|it| it.is_ok_and(|name| name == b"delivery\n"))
    };
    lab.run("produce other", "a\n");
    until_past(now_ms() + 200);
    assert!(!has_thread());
    create(&lab, "");
    assert_delivered_so_far(&lab, "");
    assert_eq!(has_thread(), cfg!(target_os = "linux"));
}
