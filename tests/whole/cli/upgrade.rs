//! `ottla cluster upgrade` of a cluster whose authorizer has had no effect so far.

use ottla::metadata::feature::Feature;
use ottla::metadata::record::FEATURE;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::messages::update_features::{FeatureUpdateKey, UpdateFeaturesRequest};
use serde_json::{Value, json};

use crate::lab::Lab;
use crate::lab::secured::AUTHORIZER;

/// A plain node at the level before ACLs, restarted with these settings.
fn older_cluster(settings: &[&str]) -> Lab {
    const SAFE_DOWNGRADE: i8 = 2;
    let mut lab = Lab::alone().with_keys();
    lab.listen("PLAINTEXT", &[]);
    lab.run("cluster upgrade", "");
    let request = UpdateFeaturesRequest {
        feature_updates: vec![FeatureUpdateKey {
            feature: FEATURE.into(),
            max_version_level: Feature::Security.level().cast_signed() - 1,
            upgrade_type: SAFE_DOWNGRADE,
            ..FeatureUpdateKey::default()
        }],
        ..UpdateFeaturesRequest::default()
    };
    let code = lab.connect(1).call(1, &request, |answer| answer.error_code);
    assert_eq!(code, ErrorCode::None);
    lab.listen("PLAINTEXT", settings);
    lab
}

fn dry_run(lab: &Lab) -> Value {
    serde_json::from_str(&lab.run("cluster upgrade --dry-run --json", "")).unwrap()
}

#[test]
fn clients_that_would_be_denied_are_listed() {
    let lab = older_cluster(&[AUTHORIZER]);
    lab.run("topic create orders", "");
    lab.try_with("produce orders", &[], b"a\n").succeeded();
    let denial = json!({"principal": "User:ANONYMOUS", "address": "127.0.0.1", "operation": "Write", "resource": "Topic:orders"});
    let found = dry_run(&lab);
    assert!(
        found["enforcement"]["denials"]
            .as_array()
            .unwrap()
            .contains(&denial),
        "{found}"
    );
    let check = lab.try_run("acl check ANONYMOUS write topic:orders", "");
    assert!(
        check
            .stdout()
            .starts_with("denied after `ottla cluster upgrade`")
    );
    for line in ["cluster upgrade --dry-run", "cluster upgrade"] {
        let said = lab.run(line, "");
        for words in [
            "Topic:orders",
            "since it started",
            "super.users",
            "allow.everyone",
        ] {
            assert!(said.contains(words), "{said}");
        }
    }
    lab.try_with("produce orders", &[], b"a\n")
        .assert_failed(&["ottla acl check"]);
}

#[test]
fn an_upgrade_that_would_stop_replication_takes_force() {
    let lab = older_cluster(&[AUTHORIZER]);
    lab.run("topic create t", "");
    let as_follower = FetchRequest {
        replica_id: 2,
        topics: vec![FetchTopic {
            topic: "t".into(),
            partitions: vec![FetchPartition::default()],
            ..FetchTopic::default()
        }],
        ..FetchRequest::default()
    };
    lab.connect(1).call(12, &as_follower, |_| ());
    let refused = lab.try_run("cluster upgrade", "");
    let said = refused.stderr();
    assert!(
        refused.code() == 1 && said.contains("ClusterAction") && said.contains("--force"),
        "{said}"
    );
    let found = dry_run(&lab);
    assert_eq!(found["from"], Feature::Security.level() - 1);
    assert_eq!(found["enforcement"]["stops_replication"], true);
    assert!(
        lab.run("cluster upgrade --force", "")
            .contains(" now, it was ")
    );
}

#[test]
fn without_an_authorizer_nothing_is_said_of_it() {
    let lab = older_cluster(&[]);
    assert_eq!(dry_run(&lab)["enforcement"], Value::Null);
    lab.try_with("user create alice", &[], b"x")
        .assert_failed(&["cluster upgrade"]);
    assert_eq!(lab.run("cluster upgrade", "").lines().count(), 1);
}

#[test]
fn a_downgrade_deletes_metadata_only_if_that_is_confirmed() {
    let lab = Lab::start();
    lab.run("group config set g consumer.session.timeout.ms=50000", "");
    let highest = dry_run(&lab)["from"].take();
    let downgrade = |flags: &str| lab.try_run(&format!("cluster downgrade {flags}"), "");
    downgrade("--to 999").assert_failed(&["cluster upgrade"]);
    downgrade("--to 1 --yes").assert_failed(&["1 consumer groups", "--unsafe"]);
    assert!(!downgrade("--to 1").stderr().contains("Invalid update"));
    assert!(downgrade("--to 1 --unsafe").stderr().contains("add --yes"));
    let planned = downgrade("--to 1 --unsafe --dry-run").succeeded();
    assert!(planned.contains("configs of consumer groups"), "{planned}");
    assert_eq!(dry_run(&lab)["from"], highest);

    downgrade("--to 2").succeeded();
    assert!(downgrade("--to 2").succeeded().contains("already"));
    downgrade("--to 1 --unsafe --yes").succeeded();
    assert_eq!(dry_run(&lab)["from"], 1);
}
