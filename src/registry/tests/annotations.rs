//! How metadata and rules are compared, numbered and hashed.

use md5::{Digest as _, Md5};
use serde_json::{Value, json};
use uuid::Uuid;

use super::{World, primitive, with};

fn ruled(rule: &Value) -> Value {
    with(
        primitive("int"),
        "ruleSet",
        json!({ "domainRules": [rule] }),
    )
}

#[test]
fn defaults_empty_members_and_the_order_of_tags_make_no_difference() {
    let mut world = World::new();
    let short = json!({ "name": "r", "tags": ["B", "A", "B"], "doc": null, "params": {} });
    let full = json!({ "name": "r", "kind": "TRANSFORM", "mode": "WRITEREAD", "tags": ["A", "B"], "disabled": false });
    for (rule, metadata) in [
        (&short, json!({ "properties": { "n": 1 }, "sensitive": [] })),
        (&full, json!({ "properties": { "n": "1" } })),
    ] {
        assert_eq!(
            world.register("a", &with(ruled(rule), "metadata", metadata)),
            1
        );
    }
    assert_eq!(
        world.get("/schemas/ids/1")["ruleSet"]["domainRules"][0],
        full
    );
    assert_eq!(
        world.register("a", &ruled(&with(full, "future", json!(1)))),
        2
    );
    assert_eq!(world.register("a", &ruled(&json!({ "tags": "A" }))), -42201);
}

#[test]
fn the_guid_covers_the_values_in_confluents_order() {
    let rule = json!({ "disabled": true, "expr": "e", "params": { "p": "q" }, "type": "CEL", "name": "r" });
    let metadata = json!({ "sensitive": ["s"], "properties": { "b": "2", "a": "1" }, "tags": { "f": ["Y", "X"] } });
    let reply = World::new().call(
        "POST /subjects/a/versions",
        &with(ruled(&rule), "metadata", metadata),
    );
    let sum = Md5::digest("\"int\"\u{1}fXYa1b2s\u{1}rTRANSFORMWRITEREADCELpqe\u{1}");
    assert_eq!(reply["guid"], Uuid::from_bytes(sum.into()).to_string());
}

#[test]
fn the_version_property_is_renumbered_and_a_lookup_may_lack_it() {
    for others in [json!({}), json!({ "owner": "shop" })] {
        let mut world = World::new();
        let metadata = |number: i64| {
            let properties = with(
                others.clone(),
                "confluent:version",
                number.to_string().into(),
            );
            json!({ "properties": properties })
        };
        let numbered = |name, number| with(primitive(name), "metadata", metadata(number));
        for (body, id) in [
            (numbered("int", 1), 1),
            (primitive("long"), 2),
            (numbered("double", 2), 3),
            (numbered("double", 4), 4),
        ] {
            assert_eq!(world.register("a", &body), id);
            assert_eq!(world.register("a", &body), id);
            assert_eq!(
                world.get("/subjects/a/versions/latest")["metadata"],
                metadata(id)
            );
        }
        for (body, id) in [
            (primitive("int"), json!(1)),
            (numbered("double", 3), json!(3)),
            (numbered("int", 2), Value::Null),
        ] {
            assert_eq!(world.call("POST /subjects/a", &body)["id"], id);
        }
    }
}
