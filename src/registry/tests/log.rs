//! What the registry writes, what it makes of another registry's records, and which ids it gives
//! out.

use ottla_coordinator::Machine as _;
use ottla_coordinator::core::Event;
use ottla_metadata::epochs;
use serde_json::{Value, json};

use super::{World, Written, offset, primitive, with};

pub(super) fn foreign(subject: &str, version: i32, id: i32, schema: &str) -> Written {
    let key = json!({ "keytype": "SCHEMA", "subject": subject, "version": version, "magic": 1 });
    let value = json!({ "subject": subject, "version": version, "id": id, "schema": schema, "deleted": false, "ts": 5 });
    (0, key.to_string(), Some(value.to_string()))
}

#[test]
fn the_records_have_confluents_bytes() {
    let mut world = World::new();
    world.register("a", &primitive("int"));
    world.call("PUT /config", &json!({ "compatibility": "FULL" }));
    world.call("PUT /mode/b", &json!({ "mode": "READONLY" }));
    world.delete("/subjects/a");
    let lines: Vec<_> = world
        .reloaded(0)
        .log
        .into_iter()
        .map(|(_, key, value)| format!("{key} {}", value.unwrap()))
        .collect();
    assert_eq!(
        lines,
        [
            concat!(
                r#"{"keytype":"SCHEMA","subject":"a","version":1,"magic":1} "#,
                r#"{"subject":"a","version":1,"id":1,"schema":"\"int\"","deleted":false}"#
            ),
            r#"{"keytype":"CONFIG","magic":0} {"compatibilityLevel":"FULL"}"#,
            r#"{"keytype":"MODE","subject":"b","magic":0} {"mode":"READONLY"}"#,
            r#"{"keytype":"DELETE_SUBJECT","subject":"a","magic":0} {"subject":"a","version":1}"#,
            r#"{"keytype":"NOOP","subject":"__ottla_highest_id","magic":0} {"id":1}"#,
        ]
    );
}

/// This checks G1.
#[test]
fn g1_nobody_learns_an_id_before_it_is_committed() {
    let mut world = World::new();
    world.register("a", &primitive("int"));
    let asks = ["long", "long", "double", "int"]
        .map(|it| world.begin("POST /subjects/a/versions", &primitive(it)));
    let ids = |world: &World| json!(asks.map(|it| world.reply(it)["id"].clone()));
    assert_eq!(ids(&world), json!([null, null, null, 1]));
    assert_eq!(world.get("/schemas/ids/2")["error_code"], 40403);
    world.commit();
    assert_eq!(ids(&world), json!([2, 2, null, 1]));

    let queued = world.begin("DELETE /subjects/a", &Value::Null);
    world.millis = 5000;
    world.handle(Event::Tick);
    assert_eq!(
        [asks[2], queued].map(|it| world.reply(it)["error_code"].clone()),
        [50002, 50302]
    );
    world.commit();
    assert_eq!(world.register("b", &primitive("string")), 4);

    world.begin("DELETE /subjects/a/versions/latest", &Value::Null);
    assert_eq!(
        world.machine.end()[0].1.status,
        500,
        "a broker must not repeat this deletion"
    );
}

/// This checks G2.
#[test]
fn g2_an_id_outlives_its_schema_and_compaction() {
    let mut world = World::new();
    world.register("a", &primitive("int"));
    world.delete("/subjects/a");
    world.delete("/subjects/a?permanent=true");
    let mut world = world.reloaded(5);
    assert_eq!(world.register("a", &primitive("string")), 2);
    world.call("PUT /mode/b", &json!({ "mode": "IMPORT" }));
    assert_eq!(
        world.register("b", &with(primitive("long"), "id", 1.into())),
        -42205
    );
    assert_eq!(
        world.register("b", &with(primitive("int"), "id", 1.into())),
        1
    );
    world.register("b", &with(primitive("long"), "id", i32::MAX.into()));
    assert_eq!(world.register("c", &primitive("bytes")), -42205);
}

#[test]
fn g2_ids_jump_once_after_a_fork_and_two_forks_differ() {
    let mut old = World::new();
    old.register("a", &primitive("int"));
    for epoch in [
        epochs::after_restore(0),
        epochs::after_import(0),
        epochs::above_source(0).unwrap(),
    ] {
        let mut one = old.reloaded(epoch);
        let mut later = old.reloaded(epoch);
        // A change that needs no id must not hide the fork.
        one.call("PUT /config", &json!({ "compatibility": "NONE" }));
        assert_eq!(
            one.reloaded(epoch + 1).register("a", &primitive("long")),
            100_002
        );
        later.millis = 60_000;
        assert_eq!(later.register("a", &primitive("float")), 106_002);
        assert_eq!(later.register("a", &primitive("double")), 106_003);
    }
    old.handle(Event::Committed(offset(old.log.len() + 2)));
    assert_eq!(
        old.register("a", &primitive("long")),
        100_002,
        "the log has lost its last batch"
    );
}

#[test]
fn another_registrys_records_keep_their_ids_and_their_faults_are_reported() {
    let mut world = World::loading(
        vec![
            (0, r#"{"keytype":"NOOP","magic":0}"#.to_owned(), None),
            (
                0,
                r#"{"keytype":"FUTURE","magic":0}"#.to_owned(),
                Some("?".to_owned()),
            ),
            foreign("a", 1, 7, r#"{ "type" : "int" }"#),
        ],
        0,
    );
    assert_eq!(world.summary.trouble, None);
    assert_eq!(
        [
            world.register("a", &primitive("int")),
            world.register("a", &primitive("long"))
        ],
        [7, 8]
    );

    world.log.push(foreign(":.other:a", 1, 7, r#""bytes""#));
    world.commit();
    assert!(world.summary.trouble.as_ref().unwrap().contains("contexts"));
    assert_eq!(world.get("/schemas/ids/7/schema")["type"], "int");

    world.log.push(foreign("b", 1, 8, r#""string""#));
    world.commit();
    assert!(world.summary.trouble.as_ref().unwrap().contains("id 8"));
    assert_eq!(world.get("/schemas/ids/8")["error_code"], 409);
    assert_eq!(world.get("/schemas/ids/8/schema?subject=b"), "string");
    world.delete("/subjects/b");
    world.delete("/subjects/b?permanent=true");
    assert_eq!(world.get("/schemas/ids/8/schema"), "long");
}

#[test]
fn a_schema_that_ottla_cannot_parse_is_found_by_its_text() {
    let mut world = World::loading(vec![foreign("a", 1, 7, r#""odd""#)], 0);
    for line in [
        "POST /subjects/a",
        "POST /subjects/a?normalize=true",
        "POST /subjects/a/versions",
    ] {
        assert_eq!(world.call(line, &primitive("odd"))["id"], 7);
        assert_eq!(world.call(line, &primitive("other"))["error_code"], 42201);
    }
}

#[test]
fn a_schema_that_ottla_cannot_parse_goes_into_a_further_subject_unless_it_must_be_compared() {
    let mut world = World::loading(vec![foreign("a", 1, 7, r#""odd""#)], 0);
    assert_eq!(world.register("b", &primitive("odd")), 7);
    assert_eq!(world.register("c", &primitive("other")), -42201);
    assert_eq!(world.register("c", &primitive("int")), 8);
    assert_eq!(world.register("c", &primitive("odd")), -42201);
}

#[test]
fn a_stored_md5_is_the_guid_and_is_written_again() {
    let (_, key, _) = foreign("a", 1, 7, "");
    let value = json!({ "id": 7, "md5": "AAECAwQFBgcICQoLDA0ODw==", "schema": r#""int""# });
    let mut world = World::loading(vec![(0, key, Some(value.to_string()))], 0);
    assert_eq!(world.delete("/subjects/a/versions/1"), 1);
    assert_eq!(
        world.get("/schemas/ids/7")["guid"],
        "00010203-0405-0607-0809-0a0b0c0d0e0f"
    );
}

#[test]
fn compaction_does_not_bring_back_a_value_whose_key_was_spelled_differently() {
    let level = json!({ "compatibilityLevel": "NONE" });
    let config = json!({ "keytype": "CONFIG", "subject": null, "magic": 0 });
    let schema = json!({ "subject": "a", "version": 1, "magic": 1, "keytype": "SCHEMA" });
    let mut world = World::loading(
        vec![
            (0, config.to_string(), Some(level.to_string())),
            (0, schema.to_string(), foreign("a", 1, 7, r#""int""#).2),
        ],
        0,
    );
    for target in ["/config", "/subjects/a", "/subjects/a?permanent=true"] {
        world.delete(target);
    }
    let mut world = world.reloaded(0);
    assert_eq!(world.get("/config")["compatibilityLevel"], "BACKWARD");
    assert_eq!(world.get("/subjects?deleted=true"), json!([]));
}

#[test]
fn karapace_finds_the_values_that_it_needs() {
    let mut world = World::new();
    world.call("PUT /config", &json!({ "normalize": true }));
    assert_eq!(
        world.log[0].2.as_deref(),
        Some(r#"{"compatibilityLevel":"BACKWARD","normalize":true}"#)
    );
    world.register("a", &primitive("int"));
    world.delete("/subjects/a");
    world.delete("/subjects/a?permanent=true");
    assert!(
        world
            .log
            .iter()
            .all(|(_, key, value)| value.is_some() || !key.contains("DELETE_SUBJECT"))
    );
    world.register("a", &primitive("int"));
    assert_eq!(world.reloaded(0).get("/subjects/a/versions"), json!([1]));
}
