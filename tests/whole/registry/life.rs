//! The registry through failovers, upgrades, a hand-over, restores and mirrors.

use std::time::Duration;

use ottla::clock::mono;
use ottla::wire::messages::metadata::{MetadataRequest, MetadataRequestTopic};
use serde_json::{Value, json};

use super::{assert_refused, call, register};
use crate::lab::http::{http_address, shows};
use crate::lab::problems::Health as _;
use crate::lab::{IDS, Lab, until_answer};
use crate::mirror::downgrade;
use crate::restore::restore;

#[track_caller]
fn assert_jumped(answer: &Value) {
    assert!(
        (100_001..1_100_010).contains(&answer["id"].as_i64().unwrap_or(0)),
        "{answer}"
    );
}

/// A node repeats a call for eight seconds, but the controller may notice a death only when the
/// broker's session ends, after nine. So the registry may be unavailable, but only after those
/// eight seconds.
fn call_during_failover(lab: &Lab, node: i32, line: &str) -> Value {
    let began = mono();
    let answer = call(lab, node, line);
    if answer["error_code"] != 50302 {
        return answer;
    }
    assert!(mono().since(began) >= Duration::from_secs(8), "{answer}");
    call(lab, node, line)
}

#[test]
fn every_node_serves_the_registry_while_each_one_is_killed_in_turn() {
    let mut lab = Lab::start_three();
    assert_eq!(call(&lab, 1, "GET /subjects"), json!([]));
    assert_refused(&register(&lab, 1, "s", "not a name"), 42201, "line 1");
    assert!(!lab.run("topic list", "").contains("_schemas"));
    for id in IDS {
        lab.run("cluster health --wait --brokers 3", "");
        assert_eq!(
            register(&lab, id, &format!("s{id}"), &format!("R{id}"))["id"],
            id
        );
        lab.kill(id);
        for other in lab.running() {
            let schema =
                call_during_failover(&lab, other, &format!("GET /schemas/ids/{id}/schema"));
            assert_eq!(schema["name"], format!("R{id}"), "{schema}");
        }
        lab.spawn(id);
        lab.until_serves(id);
    }
}

#[test]
fn an_upgrade_leaves_the_registry_off_and_its_topic_is_protected() {
    let lab = Lab::start();
    assert!(downgrade(&lab));
    assert_refused(&register(&lab, 1, "s", "A"), 40303, "ottla cluster upgrade");
    let fails = |line: &str, cause: &str| {
        let done = lab.try_run(line, "v\n");
        let said = done.stdout() + &done.stderr();
        assert!(done.code() == 1 && said.contains(cause), "{line}: {said}");
    };
    fails(
        "topic create t -c confluent.value.schema.validation=true",
        "level 18",
    );
    lab.run("cluster upgrade", "");
    assert_refused(
        &register(&lab, 1, "s", "A"),
        40303,
        "schema.registry.enable=false",
    );
    lab.run("schema enable", "");
    assert_eq!(register(&lab, 1, "s", "A")["id"], 1);
    shows(
        &http_address(lab.node(1), "http"),
        "/metrics",
        &["ottla_schema_versions 1"],
    );
    assert!(!downgrade(&lab));
    for (line, cause) in [
        ("produce _schemas --key k", "INVALID_TOPIC"),
        ("topic delete _schemas --yes", "delete.protection"),
        (
            "topic alter _schemas --set cleanup.policy=delete",
            "cleanup.policy=compact",
        ),
        (
            "topic alter _schemas --set flush.on.ack=false",
            "flush.on.ack=true",
        ),
        ("topic alter _schemas --partitions 2", "can't be changed"),
    ] {
        fails(line, cause);
    }
}

#[test]
fn an_outside_registrys_topic_is_only_read_until_it_is_handed_over() {
    let lab = Lab::start();
    lab.run("topic create _schemas -p 1 -c cleanup.policy=compact", "");
    assert_refused(&register(&lab, 1, "s", "A"), 42205, "--take-over");
    let produce =
        r#"produce _schemas --key {"keytype":"SCHEMA","subject":"old","version":1,"magic":1}"#;
    lab.run(produce, "damaged\n");
    lab.until_problem("schemas-not-served", "topic:_schemas");
    lab.run(
        produce,
        r#"{"subject":"old","version":1,"id":41,"schema":"\"int\""}"#,
    );
    lab.until_cured("schemas-not-served");
    assert_eq!(call(&lab, 1, "GET /schemas/ids/41/schema"), "int");
    assert_eq!(
        lab.run("consume _schemas --from-beginning --exit", "")
            .lines()
            .count(),
        2
    );
    lab.run("schema enable --take-over --yes", "");
    assert!(register(&lab, 1, "s", "A")["id"].as_i64() > Some(41));
}

#[test]
fn g2_the_ids_of_skipped_records_are_not_given_out_again() {
    let mut lab = Lab::start();
    assert_eq!(register(&lab, 1, "A", "A")["id"], 1);
    lab.stop(1);
    std::fs::remove_dir_all(lab.data(1).join("_schemas-0")).unwrap();
    lab.start_all();
    let skip_and_register = || {
        lab.try_run("log repair _schemas -p 0 --skip-lost --yes", "");
        register(&lab, 1, "B", "B")
    };
    assert_jumped(&until_answer(skip_and_register, |it| it["id"].is_number()));
}

#[test]
fn a_client_that_asks_for_the_topic_does_not_create_it() {
    let lab = Lab::with(&["auto.create.topics.enable=true"]);
    let topics = ["_schemas", "t"].map(|name| MetadataRequestTopic {
        name: Some(name.into()),
        ..MetadataRequestTopic::default()
    });
    let request = MetadataRequest {
        topics: Some(topics.into()),
        allow_auto_topic_creation: true,
        ..MetadataRequest::default()
    };
    lab.connect(1).call(12, &request, |_| ());
    lab.run("topic describe t", "");
    assert_eq!(register(&lab, 1, "s", "A")["id"], 1);
}

#[test]
fn g2_a_restored_cluster_avoids_the_ids_that_came_after_its_backup() {
    let old = Lab::with(&["remote.storage.url=file://{}/store"]);
    // The first backup is older than the registry itself.
    for (name, restored) in [("A", json!([])), ("B", json!(["A"]))] {
        old.run("backup now", "");
        register(&old, 1, name, name);
        let mut new = Lab::alone();
        restore(&old, &new, 1, "").succeeded();
        new.start_all();
        assert_eq!(call(&new, 1, "GET /subjects"), restored);
        assert_jumped(&register(&new, 1, "new", "New"));
    }
}

#[test]
fn g2_a_standby_follows_and_its_reversal_names_the_schemas_that_it_missed() {
    let [old, new] = [(); 2].map(|()| Lab::with(&["offsets.topic.num.partitions=1"]));
    new.run(
        &format!(
            "mirror create m --source {} --sync-interval 1s",
            old.address(1)
        ),
        "",
    );
    assert_refused(&register(&new, 1, "A", "A"), 42205, "mirror m");
    for (name, id) in [("A", 1), ("B", 2)] {
        register(&old, 1, name, name);
        until_answer(|| register(&new, 1, name, name), |it| it["id"] == id);
    }
    assert_refused(&call(&new, 1, "DELETE /subjects/A"), 42205, "mirror m");
    new.run("mirror promote m --force --yes", "");
    assert_eq!(register(&old, 1, "late", "Late")["id"], 3);
    assert_jumped(&register(&new, 1, "new", "New"));
    let notes = old
        .json(&format!(
            "mirror create back --source {} --reverse --yes",
            new.address(1)
        ))
        .to_string();
    assert!(
        notes.contains("schema id 3 (subject late, version 1)") && !notes.contains("schema id 2"),
        "{notes}"
    );
    until_answer(
        || call(&old, 1, "GET /subjects"),
        |it| *it == json!(["A", "B", "new"]),
    );
}

#[test]
fn readers_are_warned_if_a_mirror_brings_ids_without_their_schemas() {
    let [source, target] = [(); 2].map(|()| Lab::with(&["offsets.topic.num.partitions=1"]));
    for (lab, topic) in [(&source, "copied"), (&target, "own")] {
        register(lab, 1, topic, topic);
        lab.run(&format!("topic create {topic} -p 1"), "");
        lab.run(&format!("produce {topic} --value-schema {topic}"), "{}\n");
    }
    target.run(
        &format!(
            "mirror create m --source {} --exclude _schemas",
            source.address(1)
        ),
        "",
    );
    until_answer(
        || target.try_run("mirror status m", "").stdout(),
        |it| it.contains("leaves out the source's schema registry"),
    );
    for command in ["consume --from-beginning --exit", "find"] {
        let warnings = |topic| {
            target
                .try_run(&format!("{command} --decode {topic}"), "")
                .stderr()
        };
        until_answer(|| warnings("copied"), |it| it.contains("wrong schemas"));
        assert!(!warnings("own").contains("wrong schemas"));
    }
}
