//! Schemas that the registry can compare, but that clients cannot compile.

use serde_json::{Value, json};

use super::{World, with};

fn proto(text: &str) -> Value {
    json!({ "schemaType": "PROTOBUF", "schema": format!("syntax = 'proto3'; {text}") })
}

/// Java does not have this file, so it could not build a schema that the registry had accepted.
#[test]
fn a_flawed_schema_is_refused_unless_the_registry_takes_it_over() {
    let name = "google/type/localized_text.proto";
    let user = |more| {
        proto(&format!(
            "import '{name}'; message M {{ google.type.LocalizedText a = 1; {more} }}"
        ))
    };
    let mut world = World::new();
    assert_eq!(world.register("a", &user("")), -42201);
    let checked = world.call("POST /compatibility/subjects/a/versions", &user(""));
    assert_eq!(checked["error_code"], 42201);

    world.call("PUT /mode/a", &json!({ "mode": "IMPORT" }));
    assert_eq!(world.register("a", &with(user(""), "id", 7.into())), 7);
    world.call("PUT /mode/a", &json!({ "mode": "READWRITE" }));
    for subject in ["a", "b"] {
        assert_eq!(world.register(subject, &user("")), 7);
    }
    assert_eq!(world.register("a", &user("bool b = 2;")), -42201);

    world.register(
        "text",
        &proto("package google.type; message LocalizedText { string text = 1; }"),
    );
    let references = json!([{ "name": name, "subject": "text", "version": 1 }]);
    assert!(world.register("a", &with(user("bool b = 2;"), "references", references)) > 7);
}

/// A subject's default metadata becomes a part of the stored schema, but a producer does not send
/// it.
#[test]
fn a_flawed_schema_is_held_whatever_its_metadata_is() {
    let offer = proto("import 'google/type/localized_text.proto'; message M {}");
    let metadata = json!({ "properties": { "owner": "shop" } });
    let stored = with(with(offer.clone(), "metadata", metadata), "id", 7.into());
    let mut world = World::new();
    world.call("PUT /mode/a", &json!({ "mode": "IMPORT" }));
    assert_eq!(world.register("a", &stored), 7);
    world.call("PUT /mode/a", &json!({ "mode": "READWRITE" }));
    let checked = world.call("POST /compatibility/subjects/a/versions", &offer);
    assert_eq!(checked["is_compatible"], true);
    assert!(world.register("b", &offer) > 7);
}
