//! X5: a mirror never widens access.

use super::{allows, assert_has, create, guarded, run_all, status, verified};
use crate::lab::secured::AUTHORIZER;
use crate::lab::{Lab, until_answer};

#[test]
fn local_and_excluded_topics_stay_closed() {
    let [source, target] = [guarded(), guarded()];
    run_all(
        &source,
        &[
            "topic create t payroll",
            "acl add --allow literal --operation read --topic payroll",
            "acl add --allow prefix --operation read --topic pay --prefixed",
            "acl add --allow wide --operation read --topic *",
            "acl add --allow boss --operation alter --cluster",
            "acl add --deny owner --operation read --topic *",
            "group config set q errors.deadletterqueue.topic.name=dlq.own",
        ],
    );
    run_all(
        &target,
        &[
            "topic create payroll dlq.own",
            "acl add --allow owner --operation read --topic *",
        ],
    );
    assert_has(
        &target.run(&create(&source, "--exclude payroll"), ""),
        &["User:literal", "User:prefix", "User:wide", "User:boss"],
    );
    verified(&target);
    for question in [
        "literal read topic:payroll",
        "prefix read topic:payroll",
        "wide read topic:payroll",
        "boss alter cluster",
        "owner read topic:t",
    ] {
        assert!(!allows(&target, question), "{question}");
    }
    assert!(allows(&target, "wide read topic:t") && allows(&target, "owner read topic:payroll"));
    assert_has(
        &status(&target)["notes"].to_string(),
        &["dlq.own is not copied"],
    );
}

#[test]
fn a_deny_on_a_subject_is_not_taken_for_a_fence() {
    let [source, target] = [guarded(), guarded()];
    run_all(
        &source,
        &[
            "topic create t",
            "acl add --allow app --operation write --topic t",
            "acl add --deny User:* --operation write --subject t-value",
        ],
    );
    target.run(&create(&source, ""), "");
    verified(&target);
    assert!(
        allows(&target, "app write subject:t-key") && !allows(&target, "app write subject:t-value")
    );
}

#[test]
fn an_allow_comes_with_its_denies_and_the_audit_log_names_every_change() {
    let source = guarded();
    let mut target = Lab::alone();
    target.listen(
        "PLAINTEXT",
        &[
            AUTHORIZER,
            "super.users=User:ANONYMOUS",
            "audit.log={}/audit",
        ],
    );
    run_all(
        &source,
        &[
            "topic create t",
            "acl add --allow analyst --operation read,write --topic *",
            "acl add --deny analyst --operation read --topic pii- --prefixed",
        ],
    );
    target.run(&create(&source, "--pattern .*"), "");
    run_all(
        &source,
        &[
            "acl add --deny analyst --operation write --topic t",
            "quota set user:carol --consume 1234",
            "topic alter t --set retention.ms=987654321",
        ],
    );
    verified(&target);
    assert!(
        allows(&target, "analyst read topic:future")
            && !allows(&target, "analyst read topic:pii-export")
            && !allows(&target, "analyst write topic:t")
    );

    target.run("topic create own", "");
    verified(&target);
    assert!(allows(&target, "analyst read topic:t") && !allows(&target, "analyst read topic:own"));
    assert_has(
        &std::fs::read_to_string(target.path("audit")).unwrap(),
        &[
            "Topic:t",
            "retention.ms=987654321",
            "add Deny User:analyst",
            "remove Allow User:analyst",
            "Quota:user=carol",
            &source.address(1).to_string(),
        ],
    );
}

#[test]
fn an_acl_from_before_the_upgrade_stays_and_is_reported() {
    let [source, target] = [guarded(), guarded()];
    run_all(
        &source,
        &[
            "topic create t",
            "acl add --allow wide --operation read --topic *",
        ],
    );
    assert!(super::downgrade(&target));
    run_all(
        &target,
        &[&create(&source, ""), "topic create own", "cluster upgrade"],
    );
    verified(&target);
    until_answer(
        || status(&target)["notes"].to_string(),
        |it| it.contains("already had it"),
    );
    assert!(allows(&target, "wide read topic:own"));
}

#[test]
fn the_source_cannot_change_the_rights_of_a_moved_application() {
    let [source, target] = [guarded(), guarded()];
    let by_hand = "acl add --allow clerk --operation read --topic shop.carts";
    run_all(
        &source,
        &[
            "topic create shop.orders shop.carts",
            "acl add --allow shop --operation write --topic shop. --prefixed",
            "acl add --allow shop --operation read --group billing",
            "acl add --allow fenced --operation write --topic shop. --prefixed",
            by_hand,
        ],
    );
    run_all(
        &target,
        &[
            &create(&source, ""),
            "mirror promote m --except shop.carts",
            by_hand,
        ],
    );
    run_all(
        &source,
        &[
            "acl remove --principal shop --yes",
            "acl remove --principal clerk --yes",
            "acl add --allow late --operation read --topic shop. --prefixed",
            "acl add --deny fenced --operation write --topic shop. --prefixed",
        ],
    );
    verified(&target);
    for question in [
        "shop write topic:shop.orders",
        "fenced write topic:shop.orders",
        "shop read group:billing",
        "clerk read topic:shop.carts",
        "late read topic:shop.carts",
    ] {
        assert!(allows(&target, question), "{question}");
    }
    assert!(
        !allows(&target, "shop write topic:shop.carts")
            && !allows(&target, "late read topic:shop.orders")
    );
    assert_has(&target.run("mirror verify m", ""), &["User:clerk"]);

    run_all(
        &target,
        &[
            "mirror promote m --force --yes",
            "acl remove --principal shop --yes",
            "mirror alter m --sync-interval 2s",
        ],
    );
    assert!(!allows(&target, "shop read group:billing"));
}

#[test]
fn no_topic_arrives_while_its_denies_cannot_be_read() {
    let source = super::node(&[AUTHORIZER, "allow.everyone.if.no.acl.found=true"]);
    let target = guarded();
    source.run("topic create t", "");
    target.run(&create(&source, ""), "");
    // With an ACL on the cluster, the mirror may no longer read the quotas.
    run_all(
        &source,
        &[
            "acl add --allow ANONYMOUS --operation alter --cluster",
            "topic create secret",
        ],
    );
    assert_has(
        &target.try_run("mirror verify m", "").stdout(),
        &["no new topic"],
    );
    assert!(!target.run("topic list", "").contains("secret"));
}
