//! Java prints a schema again before it looks it up. The canonical text used to decide, so many
//! such lookups failed with 40403.

use serde_json::{Value, json};

use super::log::foreign;
use super::{World, record, with};

fn proto(body: &str) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": format!("syntax = \"proto3\"; message M {{ {body} }}") })
}

/// Java drops the `name` of an array.
fn array(name: Option<&str>) -> Value {
    let plain = json!({ "type": "array", "items": "int" });
    match name {
        Some(name) => with(plain, "name", name.into()),
        None => plain,
    }
}

pub(super) fn avro(schema: &Value) -> Value {
    json!({ "schema": schema.to_string() })
}

pub(super) fn part(field_type: &Value) -> Value {
    json!({ "type": "record", "name": "Part", "fields": [{ "name": "n", "type": field_type }] })
}

pub(super) fn user(part: &Value) -> Value {
    record("User", &json!([{ "name": "part", "type": part }]))
}

/// Refers to version 1 of the subject `part`.
pub(super) fn referring_user() -> Value {
    let references = json!([{ "name": "Part", "subject": "part", "version": 1 }]);
    with(user(&json!("Part")), "references", references)
}

fn look_up(world: &mut World, body: &Value) -> Value {
    world.call("POST /subjects/a", body)["id"].clone()
}

#[test]
fn what_java_prints_finds_the_version_and_registers_no_other() {
    for (stored, printed) in [
        (avro(&array(Some("list"))), avro(&array(None))),
        (
            proto("oneof o { int32 a = 1; } int32 b = 2;"),
            proto("int32 b = 2; oneof o { int32 a = 1; }"),
        ),
    ] {
        let mut world = World::new();
        world.register("a", &stored);
        let text = world.get("/schemas/ids/1");
        assert_eq!(look_up(&mut world, &printed), 1, "{printed}");
        assert_eq!(world.register("a", &printed), 1, "{printed}");
        assert_eq!(world.get("/schemas/ids/1"), text);
    }
}

#[test]
fn a_change_that_java_keeps_makes_a_new_version() {
    let avro = "{'type':'record','name':'R','doc':'?','p':'?','fields':[{'name':'a','doc':'?','default':'?','p':['?'],
        'type':{'type':'string','p':{'q':'?'}}},{'name':'b','type':{'type':'fixed','name':'F','size':1,'doc':'?','p':'?'}}]}";
    let json = "{'description':'?','p':'?','properties':{'a':{'title':'?','default':'?'}}}";
    for (format, template) in [("AVRO", avro), ("JSON", json)] {
        let mut world = World::new();
        for changes in 0..=template.matches('?').count() {
            let text = template.replacen('?', "new", changes).replace('\'', "\"");
            let body = json!({ "schemaType": format, "schema": text });
            let id = i64::try_from(changes).unwrap() + 1;
            assert_eq!(world.register("a", &body), id, "{text}");
        }
    }
}

#[test]
fn what_java_prints_with_inline_types_finds_the_version_with_references() {
    let mut world = World::new();
    world.register("part", &avro(&part(&array(Some("list")))));
    world.register("a", &referring_user());
    assert_eq!(look_up(&mut world, &user(&part(&array(None)))), 2);
}

#[test]
fn a_registration_never_merges_schemas_whose_message_indexes_differ() {
    // The entry type of the map counts as a nested message.
    let stored = proto("message N {} map<string, int32> m = 1;");
    let printed = proto("map<string, int32> m = 1; message N {}");
    let mut world = World::new();
    world.register("a", &stored);
    assert_eq!(look_up(&mut world, &printed), 1);
    assert_eq!(world.register("a", &printed), 2);
    assert_eq!(look_up(&mut world, &stored), 1);
    assert_eq!(look_up(&mut world, &printed), 2);
}

#[test]
fn each_of_two_versions_with_one_key_is_found_by_its_own_text() {
    let log = vec![
        foreign("a", 1, 7, &format!("{:#}", array(Some("first")))),
        foreign("a", 2, 8, &array(Some("second")).to_string()),
    ];
    let mut world = World::loading(log, 0);
    for (name, id) in [(Some("first"), 7), (Some("second"), 8), (None, 8)] {
        assert_eq!(look_up(&mut world, &avro(&array(name))), id);
        assert_eq!(world.register("a", &avro(&array(name))), id);
    }
}

#[test]
fn a_text_with_inherited_metadata_wins_over_a_key_without_any() {
    let mut world = World::new();
    world.register("a", &avro(&array(Some("first"))));
    let second = avro(&array(Some("second")));
    let metadata = json!({ "properties": { "owner": "shop" } });
    assert_eq!(
        world.register("a", &with(second.clone(), "metadata", metadata)),
        2
    );
    assert_eq!(look_up(&mut world, &second), 2);
    assert_eq!(world.register("a", &second), 2);
}

/// The registry remembered a checksum of the version with its old reference, and ruled the version
/// out by it.
#[test]
fn a_version_is_found_after_another_registry_has_replaced_its_reference() {
    let mut world = World::new();
    world.register("part", &avro(&part(&json!("int"))));
    assert_eq!(world.register("a", &referring_user()), 2);
    assert_eq!(look_up(&mut world, &user(&part(&json!("int")))), 2);
    let replaced = part(&json!("long"));
    world.log.push(foreign("part", 1, 3, &replaced.to_string()));
    world.commit();
    assert_eq!(look_up(&mut world, &user(&replaced)), 2);
    assert!(look_up(&mut world, &user(&part(&json!("int")))).is_null());
}

#[test]
fn of_two_spellings_of_one_schema_the_exact_text_wins() {
    let texts = [format!("{:#}", array(None)), format!(" {}", array(None))];
    let log = vec![foreign("a", 1, 7, &texts[0]), foreign("a", 2, 8, &texts[1])];
    let mut world = World::loading(log, 0);
    let ids = texts.map(|text| look_up(&mut world, &json!({ "schema": text })));
    assert_eq!(ids, [7, 8]);
}
