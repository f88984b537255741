//! The first administrator, the audit log, and who may ask what over HTTP.

use std::io::Write as _;
use std::os::unix::fs::PermissionsExt as _;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::delete_topics::DeleteTopicsRequest;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use serde_json::{Value, json};

use super::sasl::{create_user, is_served, logged_in};
use super::secured;
use crate::lab::client::Client;
use crate::lab::http::{http_get, http_socket};
use crate::lab::problems::Health as _;
use crate::lab::records::create_topic;
use crate::lab::secured::{ADMINISTRATOR, AUTHORIZER, PASSWORD};
use crate::lab::{Lab, assert_says, until};

#[test]
fn the_first_administrator_stays_one_without_its_file() {
    let mut lab = secured("SASL_PLAINTEXT", &[AUTHORIZER]);
    lab.take(1).kill().unwrap();
    std::fs::remove_file(lab.path("admin.txt")).unwrap();
    lab.start_all();
    let node = lab.node(1);
    assert_eq!(
        create_topic(
            &mut logged_in(Client::connect(node.address()), "admin"),
            "t"
        ),
        ErrorCode::None
    );
    let raft = lab.data(1).join("raft").metadata().unwrap();
    assert_eq!(raft.permissions().mode() & 0o777, 0o700);
}

/// If the open cluster had any user, the password was ignored without a word.
#[test]
fn securing_a_cluster_creates_the_administrator_or_says_why_not() {
    let mut lab = Lab::alone().with_keys();
    lab.listen("PLAINTEXT", &[]);
    lab.run("user create shop", PASSWORD);
    lab.listen("PLAINTEXT", &[ADMINISTRATOR]);
    assert_says(lab.node(1), &["the cluster already has users"]);
    lab.until_problem("setting-unused", "setting:admin.password");
    lab.listen(
        "SASL_PLAINTEXT",
        &[ADMINISTRATOR, AUTHORIZER, "super.users=User:ANONYMOUS"],
    );
    lab.run("acl list --user admin --password-file admin.txt", "");
}

/// The connection was served for as long as the client kept it open.
#[test]
fn a_connection_outlasts_a_new_password_but_not_the_deletion_of_its_user() {
    let lab = secured("SASL_PLAINTEXT", &[]);
    let mut admin = logged_in(lab.connect(1), "admin");
    for name in ["bob", "carol", "dave"] {
        assert_eq!(create_user(&mut admin, name), ErrorCode::None);
    }
    let mut bob = logged_in(lab.connect(1), "bob");
    let mut carol = logged_in(lab.connect(1), "carol");
    assert_eq!(create_user(&mut admin, "carol"), ErrorCode::None);
    lab.run(
        "user delete admin bob dave --yes --user admin --password-file admin.txt",
        "",
    );
    assert!(!is_served(&mut bob));
    assert!(is_served(&mut carol));
    assert_says(lab.node(1), &["User:bob", "has been deleted"]);
}

/// The user came back at the next start, with the first password.
#[test]
fn the_deleted_administrator_is_warned_of_and_stays_deleted() {
    let mut lab = secured("SASL_PLAINTEXT", &[AUTHORIZER]);
    let run = |lab: &Lab, line: &str| {
        lab.try_run(
            &format!("{line} --user admin --password-file admin.txt"),
            "",
        )
    };
    assert_eq!(
        create_user(&mut logged_in(lab.connect(1), "admin"), "bob"),
        ErrorCode::None
    );
    assert!(
        !run(&lab, "user delete bob --yes")
            .stderr()
            .contains("no user with a password")
    );
    let said = run(&lab, "user delete admin --yes").stderr();
    assert!(
        said.contains("no user with a password can manage"),
        "{said}"
    );
    lab.stop_and_restart(1);
    assert_says(lab.node(1), &["is not created again"]);
    run(&lab, "topic list").assert_failed(&["invalid credentials"]);
}

/// The group's coordinator could not write the name, and dropped the groups of all other clients.
#[test]
fn a_name_that_grows_too_long_fails_only_its_own_request() {
    let lab = secured("PLAINTEXT", &["offsets.topic.num.partitions=1"]);
    lab.run("topic create t", "");
    lab.run(
        "group reset-offsets other --topic t --to-earliest --execute",
        "",
    );
    let name = [0xe9; 11_000];
    // OffsetCommit, version 2: offset 0 of partition 0 of the topic `t`.
    let header = [0, 8, 0, 2, 0, 0, 0, 1, 255, 255];
    let rest = [
        &[255; 4][..],
        &[0; 2],
        &[255; 8],
        &[0, 0, 0, 1, 0, 1, b't', 0, 0, 0, 1],
        &[0; 14],
    ]
    .concat();
    let mut client = lab.connect(1);
    client.send_frame(&[&header[..], &11_000_u16.to_be_bytes(), &name, &rest].concat());
    assert!(client.is_closed_by_the_node());
    lab.run(
        "group reset-offsets other --topic t --to-latest --execute",
        "",
    );
    assert!(!lab.node(1).output().concat().contains("is read back"));
}

#[test]
fn arguments_cannot_move_the_cursor() {
    let lab = secured("PLAINTEXT", &[]);
    for line in [
        "user delete \u{1b}[2J",
        "topic describe \u{1b}[2J",
        "topic list --\u{9b}2J",
    ] {
        let said = lab.try_run(line, "").stderr();
        assert!(
            said.contains("2J") && !said.contains(['\u{1b}', '\u{9b}']),
            "{said:?}"
        );
    }
}

/// A1, A3.
#[test]
fn administrative_acts_are_recorded_before_they_are_answered() {
    let lab = secured("SASL_PLAINTEXT", &[AUTHORIZER, "audit.log={}/audit"]);
    let node = lab.node(1);
    let connect = |name| logged_in(Client::connect(node.address()), name);
    assert_eq!(create_user(&mut connect("admin"), "bob"), ErrorCode::None);
    std::fs::rename(lab.path("audit"), lab.path("rotated")).unwrap();
    assert_eq!(
        create_topic(&mut connect("bob"), "t"),
        ErrorCode::TopicAuthorizationFailed
    );

    let last = |file| {
        let text = std::fs::read_to_string(lab.path(file)).unwrap();
        let line: Value = serde_json::from_str(text.lines().last().unwrap()).unwrap();
        assert!(
            line["address"].as_str().unwrap().starts_with("127.0.0.1:") && line["time"].is_string()
        );
        json!(
            ["principal", "api", "target", "detail", "allowed", "error"]
                .map(|field| line[field].clone())
        )
    };
    assert_eq!(
        last("rotated"),
        json!([
            "User:admin",
            "AlterUserScramCredentials",
            "User:bob",
            "set SCRAM-SHA-256",
            true,
            null
        ])
    );
    assert_eq!(
        last("audit"),
        json!([
            "User:bob",
            "CreateTopics",
            "Topic:t",
            null,
            false,
            "TOPIC_AUTHORIZATION_FAILED"
        ])
    );
    assert_eq!(
        lab.path("audit").metadata().unwrap().permissions().mode() & 0o777,
        0o600
    );
}

/// A1: under another name, a restored topic could be read by users whom the ACLs of its old name
/// keep out.
#[test]
fn restoring_and_purging_need_permissions_on_the_old_name() {
    let any_disk = "delete.topic.retention.free.percent=0";
    let lab = secured("SASL_PLAINTEXT", &[AUTHORIZER, any_disk]);
    let run = |user: &str, line: &str| {
        lab.try_run(
            &format!("{line} --user {user} --password-file admin.txt"),
            "",
        )
    };
    let allow = |topic: &str, operation: &str| {
        let line = format!("acl add --allow bob --topic {topic} --operation {operation}");
        run("admin", &line).succeeded();
    };
    for line in [
        "user create bob --new-password-file admin.txt",
        "topic create secret",
        "topic delete secret --yes",
    ] {
        run("admin", line).succeeded();
    }
    assert!(!run("bob", "topic deleted").succeeded().contains("secret"));
    allow("secret", "describe");
    let purged = run("bob", "topic purge secret --yes");
    assert!(purged.stdout().contains("TOPIC_AUTHORIZATION_FAILED"));
    let restore = "topic restore secret --as mine";
    for (topic, operation) in [
        ("mine", "create"),
        ("secret", "delete"),
        ("secret", "read"),
        ("mine", "write"),
    ] {
        run("bob", restore).assert_failed(&["TOPIC_AUTHORIZATION_FAILED"]);
        allow(topic, operation);
    }
    run("bob", restore).succeeded();
}

/// A1: a fetch does not look at an idle partition again, unless the ACLs have changed.
#[test]
fn a_revoked_right_counts_for_idle_partitions_too() {
    let lab = secured("SASL_PLAINTEXT", &[AUTHORIZER]);
    let as_admin = |line: &str| {
        lab.run(
            &format!("{line} --user admin --password-file admin.txt"),
            "",
        )
    };
    as_admin("user create bob --new-password-file admin.txt");
    as_admin("topic create t");
    for session_epoch in [0, -1] {
        as_admin("acl add --allow bob --topic t --operation read");
        let mut bob = logged_in(lab.connect(1), "bob");
        let mut request = FetchRequest {
            session_epoch,
            topics: vec![FetchTopic {
                topic: "t".into(),
                partitions: vec![FetchPartition::default()],
                ..FetchTopic::default()
            }],
            ..FetchRequest::default()
        };
        let mut fetch = || {
            let (session_id, code) = bob.call(12, &request, |response| {
                let mut partitions = response
                    .responses
                    .iter()
                    .flat_map(|topic| &topic.partitions);
                let code = partitions.next().map(|data| data.error_code);
                (response.session_id, code.unwrap_or(ErrorCode::None))
            });
            if session_id != 0 {
                request.topics.clear();
                request.session_id = session_id;
                request.session_epoch += 1;
            }
            code
        };
        assert_eq!([(); 4].map(|()| fetch()), [ErrorCode::None; 4]);
        as_admin("acl remove --principal bob --topic t --yes");
        assert_eq!(fetch(), ErrorCode::TopicAuthorizationFailed);
    }
}

/// A user without any ACL could write gigabytes to the audit log with one request.
#[test]
fn a_request_that_fails_for_many_names_has_few_lines() {
    let lab = secured("PLAINTEXT", &[AUTHORIZER, "audit.log={}/audit"]);
    let node = lab.node(1);
    let request = DeleteTopicsRequest {
        topic_names: (0..1_000)
            .map(|number| format!("{number:01000}").into())
            .collect(),
        ..DeleteTopicsRequest::default()
    };
    assert_eq!(
        Client::connect(node.address()).call(5, &request, |response| response.responses.len()),
        1_000
    );
    let log = std::fs::read_to_string(lab.path("audit")).unwrap();
    assert!(
        log.len() < 20_000 && log.contains(r#""target":"980 more","allowed":false"#),
        "{log}"
    );
}

/// A1, A3.
#[test]
fn http_has_the_users_and_rules_of_the_clients() {
    let secret = format!("ssl.keystore.password={PASSWORD}");
    let jaas = format!("listener.name.x.plain.sasl.jaas.config=M required user_a=\"{PASSWORD}\";");
    let lab = secured(
        "SASL_SSL",
        &[
            AUTHORIZER,
            "http.listener=https://127.0.0.1:0",
            &secret,
            &jaas,
        ],
    );
    let node = lab.node(1);
    assert_eq!(
        create_user(
            &mut logged_in(lab.connect_tls(node.address()), "admin"),
            "bob"
        ),
        ErrorCode::None
    );
    let get = |path, login: Option<&str>| {
        http_get(
            lab.authority().encrypt(http_socket(node), None),
            path,
            login,
        )
    };
    let admin = format!("admin:{PASSWORD}");
    let bob = format!("bob:{PASSWORD}");
    for path in ["/metrics", "/debug/settings.jsonl", "/debug/node.log"] {
        let statuses =
            [None, Some("admin:wrong"), Some(&*bob), Some(&*admin)].map(|login| get(path, login).0);
        assert_eq!(statuses, [401, 401, 403, 200], "{path}");
        assert!(!get(path, Some(&admin)).1.contains(PASSWORD));
    }
    assert_eq!(get("/livez", None), (200, "{\"ok\":true}\n".to_owned()));
    assert!(get("/livez", Some(&admin)).1.contains("serving"));
}

#[test]
fn metrics_can_be_left_open() {
    let lab = secured("SASL_PLAINTEXT", &[AUTHORIZER, "http.anonymous=metrics"]);
    let node = lab.node(1);
    let statuses = ["/metrics", "/readyz", "/debug/node.log"]
        .map(|path| http_get(http_socket(node), path, None).0);
    assert_eq!(statuses, [200, 401, 401]);
}

/// A single node cannot log in to its own listener, so it must reach its controller directly.
#[test]
fn a_secured_single_node_ends_a_transaction_in_a_deleted_topic_and_purges_early() {
    let lab = secured("SASL_PLAINTEXT", &["delete.topic.retention.free.percent=0"]);
    let login = "--user admin --password-file admin.txt";
    let run = |line: &str| lab.run(&format!("{line} {login}"), "");
    run("topic create t -p 1");
    let mut producer = lab.background(&format!("produce t --transactional-id x {login}"));
    producer
        .stdin
        .as_mut()
        .unwrap()
        .write_all(b"open\n")
        .unwrap();
    run("consume t --from-beginning -n 1 --isolation read_uncommitted");
    producer.kill().unwrap();
    producer.wait().unwrap();
    run("topic delete t --yes");
    lab.run(&format!("produce u --transactional-id x {login}"), "next\n");

    run("broker config set delete.topic.retention.free.percent=100");
    until("the deleted topic is purged", || {
        !run("topic deleted --json").contains("topic_id")
    });
}
