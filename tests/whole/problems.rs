//! The list of problems. The modules raise and cure the codes that no other test meets on its way.

mod cleanup;
mod cluster;
mod coordinators;
#[cfg(target_os = "linux")]
mod descriptors;
mod disks;
mod node;
mod store;

use serde_json::json;

use crate::lab::problems::{Health as _, report};
use crate::lab::secured::{ADMINISTRATOR, AUTHORIZER};
use crate::lab::{IDS, Lab, until_answer};
use crate::tiering;

const FEW_PARTITIONS: [&str; 2] = [
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];

#[test]
fn a_cluster_that_uses_every_feature_has_no_problem_before_and_after_a_rolling_restart() {
    let source = Lab::with(&FEW_PARTITIONS);
    source.run("produce copied", "a\n");
    let mut lab = Lab::three().with_keys();
    let settings = [
        AUTHORIZER,
        ADMINISTRATOR,
        "cluster.secret.file={}/secret.txt",
        "audit.log={}/audit.log",
        "backup.enable=true",
        "backup.interval.ms=10000",
        "backup.passphrase=a passphrase for backups",
    ];
    lab.listen(
        "SASL_SSL",
        &[&settings[..], &FEW_PARTITIONS, &tiering::SETTINGS].concat(),
    );
    for line in [
        "cluster health --wait --brokers 3",
        &format!(
            "mirror create m --source {} --sync-interval 1s",
            source.address(1)
        ),
        "topic create tiered -c remote.storage.enable=true -c local.retention.bytes=0",
        "topic create table -c cleanup.policy=compact",
        "topic create dlq.q -c errors.deadletterqueue.group.enable=true",
        "group config set q errors.deadletterqueue.topic.name=dlq.q",
        "topic create kept",
        "topic delete kept --yes",
    ] {
        lab.admin(line);
    }
    let work_and_check = |lab: &Lab| {
        lab.try_admin("produce tiered --transactional-id x", "a\n")
            .succeeded();
        lab.try_admin("produce table -K :", "key:value\n")
            .succeeded();
        for line in [
            "consume tiered -g g --from-beginning -n 1",
            "consume tiered --queue q --from-beginning --reject -n 1",
            "consume dlq.q -g letters --from-beginning -n 1",
            "mirror status m --wait --within 1m",
            "backup now",
            "remote sweep",
        ] {
            lab.admin(line);
        }
        let cluster = || report(&lab.try_admin("cluster health --json", ""));
        let none = json!({"healthy": true, "missing": [], "problems": [], "not_checked": []});
        cluster.until_health(|it| *it == none);
    };
    work_and_check(&lab);
    for id in IDS {
        lab.stop_and_restart(id);
        lab.admin("cluster health --wait --brokers 3");
    }
    work_and_check(&lab);
}

/// This checks A1.
#[test]
fn a_problem_that_the_user_may_not_see_is_not_checked() {
    let mut lab = Lab::alone().with_keys();
    lab.listen(
        "SASL_SSL",
        &[
            AUTHORIZER,
            ADMINISTRATOR,
            FEW_PARTITIONS[0],
            "num.io.threads=8",
        ],
    );
    let password_of_bob = "the password of bob";
    lab.write("bob.txt", password_of_bob);
    for line in [
        "cluster health --wait",
        "user create bob --new-password-file bob.txt",
        "acl add --allow bob --operation describe --cluster",
        "topic create jobs",
        "group config set secret errors.deadletterqueue.topic.name=dlq.missing",
        "consume jobs --queue secret -e",
    ] {
        lab.admin(line);
    }
    until_answer(
        || lab.admin_json("cluster health --wait"),
        |it| it["problems"].as_array().unwrap().len() == 2,
    );
    let health = report(&lab.try_as("bob", password_of_bob, "cluster health --wait --json", ""));
    assert_eq!(health["problems"], json!([]));
    let reason = health["not_checked"][0]["reason"].as_str().unwrap();
    assert!(
        reason.contains("(2), because you may not describe"),
        "{reason}"
    );
}
