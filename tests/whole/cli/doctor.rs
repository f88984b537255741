//! `ottla doctor` says what it could not check. The proof `monitoring/doctor-finds-mistakes` shows
//! what it finds.

use ottla::wire::api::ApiKey;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::describe_cluster::DescribeClusterResponse;
use ottla::wire::messages::describe_configs::{DescribeConfigsResponse, DescribeConfigsResult};
use serde_json::{Value, json};

use super::fake::{self, Fake, Reply};
use super::member::commit_in_epoch;
use crate::lab::run::run_against;
use crate::lab::secured::{ADMINISTRATOR, AUTHORIZER};
use crate::lab::{Lab, free_address};

#[test]
fn a_broker_that_reports_nothing_about_itself_passes_no_such_check() {
    const APIS: &[ApiKey] = &[
        ApiKey::Metadata,
        ApiKey::DescribeCluster,
        ApiKey::DescribeConfigs,
    ];
    let broker = Fake::bind();
    let address = broker.address();
    broker.serve(APIS, move |header, _, writer| {
        let version = header.version;
        match header.api {
            ApiKey::Metadata => fake::metadata(&[(1, address)], &[]).encode(writer, version),
            ApiKey::DescribeCluster => {
                let cluster = DescribeClusterResponse {
                    controller_id: 1,
                    ..DescribeClusterResponse::default()
                };
                cluster.encode(writer, version);
            }
            _ => {
                let refusal = DescribeConfigsResult {
                    error_code: ErrorCode::InvalidRequest,
                    ..DescribeConfigsResult::default()
                };
                let response = DescribeConfigsResponse {
                    throttle_time_ms: 0,
                    results: vec![refusal],
                };
                response.encode(writer, version);
            }
        }
        Reply::Answered
    });
    let said = run_against(&address.to_string(), "doctor", "").succeeded();
    assert!(said.contains("Apache Kafka or an older release"), "{said}");
    let end = "passed: connection, health\nno problems found, but some checks could not be made\n";
    assert!(said.ends_with(end), "{said}");
}

#[test]
fn a_cluster_that_is_not_there_is_a_finding_and_passes_nothing() {
    let done = run_against(&free_address().to_string(), "doctor --json", "");
    assert_eq!(done.code(), 10, "{}", done.stderr());
    let report: Value = serde_json::from_str(&done.stdout()).unwrap();
    assert_eq!(report["findings"][0]["check"], "connection");
    assert_eq!(report["passed"], json!([]));
}

/// A1
#[test]
fn a_user_without_rights_learns_nothing_about_the_node() {
    let mut lab = Lab::alone().with_keys();
    lab.listen("SASL_SSL", &[AUTHORIZER, ADMINISTRATOR, "num.io.threads=8"]);
    lab.admin("cluster health --wait");
    let found = lab.try_admin("doctor", "").stdout();
    assert!(found.contains("num.io.threads has no effect"), "{found}");

    lab.write("bob.txt", "the password of bob");
    lab.admin("user create bob --new-password-file bob.txt");
    let said = lab.try_as("bob", "the password of bob", "doctor", "");
    let said = said.succeeded();
    assert!(said.contains("CLUSTER_AUTHORIZATION_FAILED"), "{said}");
    assert!(said.contains("passed: connection\n"), "{said}");
    assert!(!said.contains("num.io.threads"), "{said}");
}

#[test]
fn advice_about_a_reachable_node_leaves_the_exit_code_alone() {
    let address = free_address();
    let mut lab = Lab::alone_at((std::net::Ipv4Addr::UNSPECIFIED, address.port()).into());
    lab.listen(
        "PLAINTEXT",
        &[
            "open.to.all=true",
            "flush.on.ack=false",
            &format!("advertised.listeners=PLAINTEXT://{address}"),
        ],
    );
    let run = |line| run_against(&address.to_string(), line, "").succeeded();
    run("cluster downgrade --to 24 --yes");
    let said = run("doctor");
    for words in [
        "without a login",
        "no backups",
        "flush.on.ack",
        "cluster upgrade",
    ] {
        assert!(
            said.lines()
                .any(|it| it.starts_with("advice: ") && it.contains(words)),
            "{words}: {said}"
        );
    }
}

/// The commits are those that remain when a power failure has taken the records 3 and 4.
#[test]
fn a_group_that_is_ahead_of_its_log_is_named_with_the_command_that_resets_it() {
    let mut lab = Lab::with(&["offsets.topic.num.partitions=1"]);
    lab.run("topic create t -p 1", "");
    lab.run("produce t", "a\nb\nc\n");
    lab.run(
        "group reset-offsets level --topic t --to-latest --execute",
        "",
    );
    commit_in_epoch(&lab, "level", "t", 3, 0);
    commit_in_epoch(&lab, "overtaken", "t", 5, 0);
    commit_in_epoch(&lab, "beyond", "t", 50, -1);
    lab.stop_and_restart(1);
    lab.run("produce t", "d\ne\nf\ng\n");

    let doctor =
        || -> Value { serde_json::from_str(&lab.try_run("doctor --json", "").stdout()).unwrap() };
    let has_passed = |report: &Value| {
        report["passed"]
            .as_array()
            .unwrap()
            .contains(&json!("groups"))
    };
    let report = doctor();
    assert!(!has_passed(&report), "{report}");
    assert!(!report.to_string().contains("group level"), "{report}");
    for (group, offset, part) in [("beyond", 7, "findings"), ("overtaken", 3, "warnings")] {
        let command =
            format!("group reset-offsets {group} --topic t:0 --to-offset {offset} --execute");
        assert!(report[part].to_string().contains(&command), "{report}");
        let describe = format!("group describe {group}");
        let warning = lab.try_run(&describe, "").stderr();
        assert!(warning.contains(&command), "{warning}");
        let row = &lab.json(&describe)["groups"][0]["partitions"][0];
        assert_eq!(
            row["reset_to_offset"] == offset,
            part == "findings",
            "{row}"
        );
        lab.run(&command, "");
    }
    assert!(has_passed(&doctor()));
}
