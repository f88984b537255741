//! A standby is an exact copy of a whole cluster, or says what it lacks.

mod pauses;
mod read_only;
mod switches;

use serde_json::{Value, json};

use super::{assert_has, create, guarded, mirror_of, node, run_all, source, status, verified};
use crate::lab::http::{http_get, http_socket};
use crate::lab::problems::Health as _;
use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, until_answer};

/// A node that is the standby of `source` through the mirror `m`, and has caught up.
fn standby_of(source: &Lab) -> Lab {
    let standby = node(&[]);
    standby.run(&create(source, "--standby"), "");
    verified(&standby);
    standby
}

fn records(lab: &Lab, topic: &str) -> String {
    lab.try_run(&format!("consume {topic} --from-beginning -e"), "")
        .stdout()
}

/// What a cluster says about everything that a standby copies, apart from the records.
fn description(lab: &Lab) -> Vec<String> {
    let lines = [
        "acl list",
        "quota list",
        "topic list",
        "group config list q",
        "schema list",
    ];
    let mut parts = lines.map(|line| lab.try_run(line, "").stdout()).to_vec();
    parts.push(lab.json("topic describe t")["topics"][0]["configs"].to_string());
    parts
}

#[track_caller]
fn await_equal(standby: &Lab, source: &Lab) {
    let expected = description(source);
    until_answer(|| description(standby), |it| *it == expected);
}

fn topic_id(lab: &Lab) -> Value {
    let id = status(lab)["topics"][0]["id"].clone();
    assert!(id.is_string());
    id
}

/// An ordinary mirror took a Deny of Write for a fence, and needed every deletion to be repeated by
/// hand.
#[test]
fn a_standby_follows_every_change_and_keeps_deleted_topics_restorable() {
    let east = guarded();
    let west = node(&[
        AUTHORIZER,
        "super.users=User:ANONYMOUS",
        "schema.registry.enable=false",
    ]);
    east.write("schema.avsc", r#""string""#);
    run_all(
        &east,
        &[
            "topic create t gone reused __hidden -p 1 -c retention.ms=999999999",
            "acl add --allow admins --operation all --topic * --group * --cluster",
            "acl add --deny * --host 10.0.9.0/24 --operation write --topic t --prefixed",
            "quota set user:bob --consume 1000",
            "group config set q share.delivery.count.limit=3",
            "schema register t-value schema.avsc",
        ],
    );
    for topic in ["gone", "reused", "__hidden"] {
        east.run(&format!("produce {topic}"), "old\n");
    }
    west.run(&create(&east, "--standby"), "");
    verified(&west);
    await_equal(&west, &east);
    assert_has(&west.run("schema list", ""), &["t-value"]);
    assert_eq!(records(&west, "__hidden"), "old\n");

    run_all(
        &east,
        &[
            "acl add --deny * --operation write --topic *",
            "acl remove --principal admins --cluster --yes",
            "quota set user:bob --off",
            "group config unset q share.delivery.count.limit",
            "topic alter t --delete retention.ms --set max.message.bytes=5000",
            "topic delete gone reused --yes",
            "topic create reused -p 1",
        ],
    );
    east.run("produce reused", "new\n");
    await_equal(&west, &east);
    until_answer(|| records(&west, "reused"), |it| it == "new\n");
    verified(&west);

    for topic in ["gone", "reused"] {
        west.run(&format!("topic restore {topic} --as old-{topic}"), "");
        assert_eq!(records(&west, &format!("old-{topic}")), "old\n");
    }
    let found = until_answer(
        || status(&west),
        |it| it["differences"].to_string().contains("old-reused"),
    );
    assert_eq!(
        [&found["standby"], &found["healthy"], &found["complete"]],
        [true, false, false]
    );
    let verification = west.try_run("mirror verify m", "");
    assert_eq!(verification.code(), 1);
    assert_has(&verification.stdout(), &["difference:", "old-gone"]);
}

const OWN: [&str; 3] = [
    "topic create own -p 1",
    "acl add --allow stranger --operation read --topic own",
    "quota set user:visitor --consume 1000",
];

/// The command lists what [`OWN`] has created, and removes it only after a confirmation.
#[track_caller]
fn assert_removes_only_if_confirmed(lab: &Lab, command: &str) {
    let removed = ["own", "User:stranger", "visitor"];
    let before = [lab.json("acl list"), lab.json("topic list")];
    let preview = lab.json(&format!("{command} --dry-run"));
    assert_has(&preview["removals"].to_string(), &removed);
    assert_has(&preview["removals"].to_string(), &["keep it restorable"]);
    let unconfirmed = lab.try_run(command, "");
    assert_eq!(unconfirmed.code(), 1);
    assert_has(&unconfirmed.stderr(), &removed);
    assert_has(&unconfirmed.stderr(), &["--yes"]);
    assert_eq!([lab.json("acl list"), lab.json("topic list")], before);

    lab.run(&format!("{command} --yes"), "");
    verified(lab);
    assert_eq!(lab.json("mirror list")["mirrors"][0]["standby"], true);
    assert_eq!(lab.json("acl list")["acls"], json!([]));
    assert_eq!(lab.json("quota list")["quotas"], json!([]));
    assert_has(&lab.run("topic deleted", ""), &["own"]);
}

#[test]
fn creation_and_conversion_remove_nothing_without_confirmation() {
    let east = guarded();
    east.run("topic create t -p 1 -c delete.protection=true", "");
    east.run("produce t", "a\n");
    let west = guarded();
    run_all(&west, &OWN);
    assert_removes_only_if_confirmed(&west, &create(&east, "--standby"));
    west.run("topic delete t --dry-run", "");
    west.run("mirror delete m --delete-topics --yes", "");

    west.run(&create(&east, ""), "");
    verified(&west);
    run_all(&west, &OWN);
    let id = topic_id(&west);
    assert_removes_only_if_confirmed(&west, "mirror alter m --standby");
    assert_eq!(topic_id(&west), id);
    assert_eq!(records(&west, "t"), "a\n");
}

#[test]
fn a_standby_leaves_nothing_out() {
    let east = source();
    let west = mirror_of(&east);
    for line in [
        &create(&east, "--standby --no-acls"),
        "mirror alter m --standby --throttle 1MiB",
        "mirror alter m --dry-run --no-throttle",
    ] {
        assert_eq!(west.try_run(line, "").code(), 2, "{line}");
    }
    west.run("mirror alter m --exclude other", "");
    assert_eq!(west.try_run("mirror alter m --standby --yes", "").code(), 1);
    run_all(
        &west,
        &["mirror alter m --no-exclude", "mirror alter m --standby"],
    );
    for line in [
        "mirror alter m --exclude other",
        "mirror promote m --topic t",
    ] {
        west.try_run(line, "").assert_failed(&["standby"]);
    }
}

/// One promoted topic made the whole cluster writable beside its source.
#[test]
fn a_standby_refuses_to_promote_a_single_topic() {
    let east = source();
    east.run("topic create u -p 1", "");
    let west = standby_of(&east);
    west.try_run("mirror promote m --topic t --force --yes", "")
        .assert_failed(&["as a whole"]);
    assert_has(&west.try_run("topic create own", "").stdout(), &["standby"]);
}

/// The restored topic kept its id, so the standby never replaced the copy that had its old name.
#[test]
fn a_standby_follows_a_topic_that_is_restored_under_another_name() {
    let east = source();
    let west = standby_of(&east);
    west.run("mirror pause m", "");
    run_all(&east, &["topic delete t --yes", "topic restore t --as old"]);
    east.run("produce t", "new\n");
    west.run("mirror resume m", "");
    until_answer(|| records(&west, "t"), |it| it == "new\n");
    until_answer(|| records(&west, "old"), |it| it == "a\nb\n");
    verified(&west);
}

/// A topic that was created after a switch got the standby's retention, and no command had
/// mentioned that.
#[test]
fn creation_status_and_switch_name_a_default_that_differs() {
    let east = source();
    let west = node(&[]);
    let cure = "broker config set log.retention.ms=-1";
    east.run(cure, "");
    assert_has(&west.run(&create(&east, "--standby"), ""), &[cure]);
    let status = || west.try_run("mirror status m", "").stdout();
    until_answer(status, |it| it.contains(cure));
    assert_has(&west.run("mirror switch m --dry-run", ""), &[cure]);
    west.run(cure, "");
    until_answer(status, |it| !it.contains("default"));
}

/// It passed `ottla doctor`.
#[test]
fn a_paused_standby_is_a_warning() {
    let east = source();
    let west = standby_of(&east);
    west.run("mirror pause m", "");
    west.until_problem("standby-paused", "mirror:m");
    west.run("cluster health", "");
    west.run("mirror resume m", "");
    west.until_cured("standby-paused");
}

/// It connected and logged in again for each partition.
#[test]
fn a_verification_reuses_its_connections() {
    let east = source();
    east.run("topic create wide -p 100", "");
    let west = standby_of(&east);
    let connections = || -> u64 {
        let (_, metrics) = http_get(http_socket(east.node(1)), "/metrics", None);
        let samples = metrics.lines().filter_map(|it| it.rsplit_once(' '));
        samples
            .filter(|(name, _)| name.starts_with("ottla_connections_accepted_total"))
            .map(|(_, count)| count.parse::<u64>().unwrap())
            .sum()
    };
    let before = connections();
    west.run("mirror verify m", "");
    let opened = until_answer(connections, |it| *it > before) - before;
    assert!(opened < 50, "{opened} connections");
}
