//! `--dry-run` shows a change, fails where the change would, and leaves the cluster as it was.

use super::GROUPS;
use crate::lab::Lab;

const VIEWS: [&str; 12] = [
    "topic list",
    "topic offsets t",
    "topic deleted",
    "group export-offsets g",
    "group config list g",
    "user list",
    "quota list",
    "client-metrics list",
    "broker config list",
    "node log-level",
    "schema list",
    "schema config",
];

fn furnished() -> Lab {
    let lab = Lab::with(GROUPS);
    lab.write("int.avsc", r#""int""#);
    lab.write("long.avsc", r#""long""#);
    lab.write("string.avsc", r#""string""#);
    lab.write("password.txt", "password");
    for line in [
        "topic create t gone",
        "topic create guarded -c delete.protection=true",
        "produce gone password.txt",
        "topic delete gone --yes",
        "group reset-offsets g --topic t --to-earliest --execute",
        "group config set g share.delivery.count.limit=4",
        "user create alice --new-password-file password.txt",
        "client-metrics set all --metrics *",
        "schema register s int.avsc",
    ] {
        lab.run(line, "");
    }
    lab
}

#[test]
fn a_dry_run_shows_the_change_and_does_not_make_it() {
    let lab = furnished();
    let before = VIEWS.map(|view| lab.run(view, ""));
    for (line, shown) in [
        ("topic delete --regex t.*", "would-delete"),
        ("topic delete t --yes", "would-delete"),
        ("topic delete missing --if-exists", "absent"),
        ("topic purge gone", "would-purge"),
        ("topic restore gone", "would restore"),
        ("group delete g", "would-delete"),
        ("group delete-offsets g --topic t", "t-0"),
        ("group config set g share.delivery.count.limit=3", "3"),
        (
            "group config unset g share.delivery.count.limit",
            "(default)",
        ),
        (
            "user create bob --new-password-file password.txt",
            "would-create",
        ),
        (
            "user passwd alice --new-mechanism SCRAM-SHA-256",
            "would-change",
        ),
        ("user delete alice", "would-delete"),
        ("user allow-export alice", "would let User:alice"),
        ("quota set user:alice --produce 1MiB", "alice"),
        ("client-metrics set other --metrics *", "would-create"),
        ("client-metrics delete all", "would-delete"),
        ("broker recommission 1", "would let broker 1"),
        ("node log-level trace", "would set root"),
        ("cluster read-only", "would make"),
        ("schema register s long.avsc", "a new version"),
        ("schema register s int.avsc", "keep version 1"),
        ("schema delete s --permanent", "would delete all versions"),
        ("schema config --compatibility none", "to NONE"),
        ("bench produce t -n 5", "up to 5 records"),
    ] {
        let printed = lab.run(&format!("{line} --dry-run"), "");
        assert!(printed.contains(shown), "{line}: {printed}");
    }
    assert_eq!(VIEWS.map(|view| lab.run(view, "")), before);
    lab.run("produce t", "the cluster is still writable\n");
}

#[test]
fn a_dry_run_fails_if_the_change_would() {
    let lab = furnished();
    for line in [
        "topic delete missing --yes",
        "topic delete guarded --yes",
        "topic purge t --yes",
        "topic restore gone --as t",
        "group delete missing --yes",
        "group config set g share.delivery.count.limit=many",
        "user create alice",
        "user passwd alice --new-password-file missing.txt",
        "broker drain 7",
        "broker decommission 1 --yes",
        "quorum remove 1",
        "quorum transfer 7",
        "mirror pause missing",
        "mirror resume missing",
        "backup now",
        "remote attach --new",
        "schema register s string.avsc",
        "schema delete s --version 2 --yes",
    ] {
        let planned = lab.try_run(&format!("{line} --dry-run"), "");
        assert_eq!(planned.code(), 1, "{line}: {}", planned.stderr());
        assert_eq!(lab.try_run(line, "").code(), 1, "{line}");
    }
}

#[test]
fn a_dry_run_sees_that_deletion_is_disabled() {
    let lab = Lab::with(&["delete.topic.enable=false"]);
    lab.run("topic create t", "");
    let planned = lab.try_run("topic delete t --dry-run", "");
    assert_eq!(planned.code(), 1);
    assert!(planned.stdout().contains("TOPIC_DELETION_DISABLED"));
}
