//! X8: once the source has contradicted the copy, neither records nor rights follow it until an
//! operator decides.

use ottla_launch::NodeCommand;

use super::{
    allows, assert_has, await_partition, await_records, create, guarded, read, run_all, status,
    verified,
};
use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, OTTLA, copy_directory, until, until_answer};

const GRANT: &str = "acl add --allow shop --operation read --topic t";
const QUESTION: &str = "shop read topic:t";

/// A source in which `shop` may read the record `a`, and its mirror.
fn pair() -> (Lab, Lab) {
    let source = guarded();
    run_all(&source, &["topic create t -p 1", GRANT]);
    source.run("produce t", "a\n");
    let target = guarded();
    target.run(&create(&source, ""), "");
    verified(&target);
    (source, target)
}

#[track_caller]
fn await_problem(lab: &Lab, words: &str) {
    until_answer(
        || status(lab)["problems"].to_string(),
        |it| it.contains(words),
    );
}

/// The mirror compared only the logs, and copied the snapshot's ACLs. No record is lost here, so
/// only the metadata show the snapshot.
#[test]
fn a_snapshot_of_the_source_undoes_no_revocation() {
    let (mut source, target) = pair();
    source.kill(1);
    copy_directory(&source.data(1), &source.path("snapshot"));
    source.start_all();
    source.run("acl remove --principal shop --yes", "");
    until("the revocation is copied", || !allows(&target, QUESTION));
    source.kill(1);
    source.wipe(1);
    copy_directory(&source.path("snapshot"), &source.data(1));
    source.start_all();
    source.run("produce t", "b\n");
    await_partition(&target, "state", "stopped");
    await_problem(&target, "--accept-source");
    assert!(!allows(&target, QUESTION));

    // Deleting the stopped topics decides nothing about the rights.
    target.run("topic delete t --yes", "");
    target
        .try_run("mirror resume m", "")
        .assert_failed(&["--accept-source"]);
    assert!(!allows(&target, QUESTION));
    let accepted = target.try_run("mirror resume m --accept-source --yes", "");
    assert_has(&(accepted.stdout() + &accepted.stderr()), &["User:shop"]);
    assert!(allows(&target, QUESTION));
    await_records(&target, "a\nb\n");
}

/// A cluster's incarnation was its id, which a configuration can repeat. The mirror then deleted
/// the only copy of the ACLs.
#[test]
fn a_source_that_starts_empty_with_its_old_id_takes_no_rights_away() {
    let mut source = Lab::alone();
    let listener = source.address(1).to_string();
    source.commands[0] = NodeCommand::new("env")
        .arguments([
            "CLUSTER_ID=c2hvcC1wcm9kdWN0aW9uMQ",
            OTTLA,
            "node",
            "start",
            "--http",
            "off",
            "--listen",
            &listener,
        ])
        .arguments([
            "-c",
            AUTHORIZER,
            "-c",
            "super.users=User:ANONYMOUS",
            "--data",
        ])
        .arguments([source.data(1)]);
    source.start_all();
    run_all(&source, &["topic create t -p 1", GRANT]);
    let target = guarded();
    target.run(&create(&source, ""), "");
    verified(&target);
    source.kill(1);
    source.wipe(1);
    source.start_all();
    await_problem(&target, "created anew");
    assert!(allows(&target, QUESTION));
}

/// ACLs followed the name, also while the copy of the name's earlier topic was stopped.
#[test]
fn the_rights_on_a_new_topic_do_not_open_the_records_of_its_predecessor() {
    let (source, target) = pair();
    run_all(
        &source,
        &[
            "topic delete t --yes",
            "acl add --allow early --operation read --topic t",
        ],
    );
    // A sync that has copied this ACL has also seen the one before it.
    source.run("acl add --allow witness --operation read --group g", "");
    until("a sync", || allows(&target, "witness read group:g"));
    run_all(
        &source,
        &[
            "topic create t -p 1",
            "acl add --allow late --operation read --topic *",
        ],
    );
    await_problem(&target, "created a new one");
    assert_eq!(read(&target), "a\n");
    for user in ["early", "late"] {
        assert!(!allows(&target, &format!("{user} read topic:t")), "{user}");
    }
    target.run("topic delete t --yes", "");
    until("the rights are copied", || {
        allows(&target, "early read topic:t") && allows(&target, "late read topic:t")
    });
}
