//! `ottla acl`, and that its verdicts are the node's.

use super::secured::{rows, secured};
use crate::lab::Lab;

const ALICE_PASSWORD: &str = "wonder";

#[track_caller]
fn assert_verdict(lab: &Lab, question: &str, verdict: &str) {
    let done = lab.try_admin(&format!("acl check {question}"), "");
    assert_eq!(done.stdout().trim_end(), verdict, "{}", done.stderr());
    assert_eq!(done.code(), i32::from(verdict.starts_with("denied")));
}

#[test]
fn the_shortcuts_are_what_a_producer_and_a_consumer_need() {
    let lab = secured(&[]);
    lab.try_admin("user create alice", ALICE_PASSWORD)
        .succeeded();
    lab.admin("topic create orders");
    for line in [
        "produce orders",
        "consume orders -e",
        "topic create more",
        "acl list",
        "cluster status",
    ] {
        lab.try_as("alice", ALICE_PASSWORD, line, "a\n")
            .assert_failed(&["ottla acl check"]);
    }
    let health = lab
        .try_as("alice", ALICE_PASSWORD, "cluster health", "")
        .stdout();
    assert!(health.contains("ottla acl check"), "{health}");
    let added =
        lab.admin("acl add --allow alice --producer --topic ord --transactional-id t --prefixed");
    assert_eq!(
        rows(&added),
        [
            "Allow User:alice * Write Topic Prefixed ord",
            "Allow User:alice * Create Topic Prefixed ord",
            "Allow User:alice * Describe Topic Prefixed ord",
            "Allow User:alice * Write TransactionalId Prefixed t",
            "Allow User:alice * Describe TransactionalId Prefixed t",
        ]
    );
    assert_eq!(lab.admin("acl list"), added);
    lab.try_as("alice", ALICE_PASSWORD, "produce orders", "a\n")
        .succeeded();
    lab.admin("acl add --allow User:alice --consumer --topic orders --group g");
    let read = lab.try_as(
        "alice",
        ALICE_PASSWORD,
        "consume orders -g g --from-beginning -n 1",
        "",
    );
    assert_eq!(read.succeeded(), "a\n");
    lab.try_as("alice", ALICE_PASSWORD, "consume orders -g other -e", "")
        .assert_failed(&["ottla acl check"]);
    lab.admin("acl add --deny alice --host 127.0.0.0/8 --operation write --topic *");
    lab.try_as("alice", ALICE_PASSWORD, "produce orders", "b\n")
        .assert_failed(&["ottla acl check"]);
}

#[test]
fn a_check_names_the_rule() {
    let lab = secured(&[
        "allow.everyone.if.no.acl.found=true",
        "super.users=User:root",
    ]);
    lab.admin("acl add --allow alice --operation read --topic ord --prefixed");
    lab.admin("acl add --deny * --host 10.0.0.7 --operation all --topic orders");
    let allowed = "allowed: the ACL \"Allow User:alice from * to Read Topic:ord (prefixed)\"";
    assert_verdict(&lab, "alice read topic:orders", allowed);
    assert_verdict(
        &lab,
        "User:alice DESCRIBE Topic:orders --host 10.0.0.8",
        allowed,
    );
    assert_verdict(
        &lab,
        "alice read topic:orders --host 10.0.0.7",
        "denied: the ACL \"Deny User:* from 10.0.0.7 to All Topic:orders\"",
    );
    assert_verdict(&lab, "alice write topic:orders", "denied: no ACL allows it");
    assert_verdict(&lab, "root write topic:orders", "allowed: a super user");
    assert_verdict(&lab, "admin alter cluster", "allowed: a super user");
    let open = "allowed: no ACL covers the resource, and allow.everyone.if.no.acl.found is true";
    assert_verdict(&lab, "bob read group:g", open);
    assert_verdict(&lab, "bob write transactional-id:t", open);
    assert!(
        lab.try_admin("acl check alice read topic:orders", "")
            .stderr()
            .contains("--host")
    );
    let checked = lab.admin_json("acl check alice read topic:orders");
    assert_eq!(
        (&checked["allowed"], &checked["acl"]["name"]),
        (&true.into(), &"ord".into())
    );
    assert_eq!(lab.try_admin("acl check alice read orders", "").code(), 2);
}

#[test]
fn only_what_is_named_is_removed() {
    let lab = secured(&[]);
    lab.admin("acl add --allow alice --allow bob --operation read --topic orders --topic *");
    lab.admin("acl add --deny alice --operation write --topic orders --topic pay --prefixed");
    let count = |flags: &str| rows(&lab.admin(&format!("acl list {flags}"))).len();
    assert_eq!(
        [
            "",
            "--topic orders",
            "--topic orders --prefixed",
            "--principal alice",
            "--allow alice",
            "--group g"
        ]
        .map(count),
        [6, 5, 1, 4, 2, 0]
    );
    let line = "acl remove --principal alice --topic orders";
    let unconfirmed = lab.try_admin(line, "");
    let said = unconfirmed.stderr();
    assert!(
        unconfirmed.code() == 1 && said.contains("User:alice") && said.contains("--yes"),
        "{said}"
    );
    lab.admin(&format!("{line} --dry-run"));
    lab.try_admin("acl remove --yes", "")
        .assert_failed(&["which ACLs"]);
    assert_eq!(count(""), 6);
    assert_eq!(
        rows(&lab.admin(&format!("{line} -y"))),
        ["Allow User:alice * Read Topic Literal orders"]
    );
    assert_eq!(count(""), 5);
    lab.try_admin(&format!("{line} -y"), "")
        .assert_failed(&["no ACL matches"]);
    lab.admin(&format!("{line} -y --if-exists"));
    lab.admin("acl remove --principal alice -y");
    assert_eq!(count(""), 2);
}

#[test]
fn acls_that_would_do_nothing_are_refused() {
    let mut lab = Lab::alone().with_keys();
    lab.listen("PLAINTEXT", &[]);
    for (flags, word) in [
        ("--operation read --topic t", "--allow"),
        ("--allow a --operation read", "--topic"),
        ("--allow a --topic t", "--operation"),
        (
            "--allow a --operation write --group g",
            "not an operation on a Group",
        ),
        ("--allow a --producer --topic t --group g", "--consumer"),
        ("--allow a --operation read --topic orders-*", "--prefixed"),
        (
            "--deny a --operation read --topic t --host laptop",
            "by IP address",
        ),
        (
            "--allow a --operation read --topic t",
            "authorizer.class.name",
        ),
    ] {
        lab.try_run(&format!("acl add {flags}"), "")
            .assert_failed(&[word]);
    }
    let open = lab.run("acl check a read topic:t", "");
    assert!(
        open.starts_with("allowed: the node has no authorizer"),
        "{open}"
    );
}

/// The command allowed what the node refuses even to a super user.
#[test]
fn with_a_cluster_secret_no_user_passes_the_check_for_cluster_action() {
    let lab = secured(&["cluster.secret.file={}/secret.txt"]);
    let checked = lab.try_admin("acl check admin cluster-action cluster", "");
    assert_eq!(checked.code(), 1);
    assert!(checked.stdout().contains("only for nodes"));
}
