//! The answers of the REST API.

use serde_json::{Value, json};

use super::{World, primitive, record, with};

fn user_of(subject: &str) -> Value {
    with(
        record("User", &json!([{ "name": "part", "type": "Part" }])),
        "references",
        json!([{ "name": "Part", "subject": subject, "version": -1 }]),
    )
}

#[test]
fn equal_schemas_share_an_id_and_lists_take_their_parameters() {
    let mut world = World::new();
    assert_eq!(world.register("a", &primitive("int")), 1);
    assert_eq!(
        world.register(
            ":.:a",
            &json!({ "schema": "\u{feff}{ \"type\":\r\n\"int\" }" })
        ),
        1
    );
    assert_eq!(world.register("b%2Fc+d", &primitive("int")), 1);
    assert_eq!(world.register("a", &primitive("long")), 2);
    for (target, answer) in [
        (
            "/subjects?subjectPrefix=:*:&limit=-1",
            json!(["a", "b/c+d"]),
        ),
        ("/contexts/./subjects/?subjectPrefix=b%2F", json!(["b/c+d"])),
        ("/subjects/a/versions?offset=1", json!([2])),
        ("/subjects/a/versions?limit=1", json!([1])),
        ("/subjects/a/versions/latest/schema", json!("long")),
        ("/schemas/ids/1/schema", json!("int")),
        ("/schemas/ids/1/subjects", json!(["a", "b/c+d"])),
        (
            "/schemas/ids/2/versions",
            json!([{ "subject": "a", "version": 2 }]),
        ),
    ] {
        assert_eq!(world.get(target), answer, "{target}");
    }
    assert_eq!(world.get("/schemas?latestOnly=True")[0]["version"], 2);
    let found = world.call("POST /subjects/a?normalize=False", &primitive("int"));
    assert_eq!(
        world.get(&format!(
            "/schemas/guids/{}/schema",
            found["guid"].as_str().unwrap()
        )),
        "int"
    );
}

#[test]
fn refusals_have_confluents_codes_name_the_cause_and_write_nothing() {
    let mut world = World::new();
    world.register("a", &primitive("int"));
    let written = world.log.len();
    for (line, body, code, cause) in [
        (
            "GET /associations/resources/-/t",
            json!({}),
            404,
            "/associations",
        ),
        ("PUT /subjects", json!({}), 405, "PUT"),
        ("GET /subjects/b/versions", json!({}), 40401, "'b'"),
        ("GET /subjects/a/versions/2", json!({}), 40402, "2"),
        ("GET /schemas/ids/9", json!({}), 40403, "9"),
        ("GET /config/a", json!({}), 40408, "'a'"),
        ("GET /mode/a", json!({}), 40409, "'a'"),
        (
            "GET /subjects/a/versions/0",
            json!({}),
            42202,
            "The specified version '0' is not a valid version id. Allowed values are between [1, 2^31-1] and",
        ),
        (
            "GET /subjects/:.other:a/versions",
            json!({}),
            422,
            "contexts",
        ),
        (
            "DELETE /subjects//versions/1",
            json!({}),
            42208,
            "1 to 1024",
        ),
        ("POST /subjects/a", primitive("long"), 40403, "not found"),
        (
            "POST /subjects/a/versions",
            primitive("string"),
            409,
            "version 1",
        ),
        (
            "POST /subjects/a/versions",
            json!({ "schema": "{\n\n?" }),
            42201,
            "line 3",
        ),
        (
            "POST /subjects/a/versions",
            json!({ "schema": {} }),
            400,
            "string",
        ),
        (
            "POST /subjects/a/versions",
            with(primitive("long"), "schemaType", json!("XML")),
            42201,
            "XML",
        ),
        (
            "POST /subjects/a/versions",
            with(primitive("long"), "id", json!(5)),
            42205,
            "IMPORT",
        ),
        (
            "POST /subjects/b/versions",
            user_of("file:///part"),
            42201,
            "register it first",
        ),
        (
            "POST /subjects/b/versions",
            record(
                "R",
                &json!([{ "name": "n", "type": "int", "doc": "n".repeat(5000) }]),
            ),
            42209,
            "max.message.bytes",
        ),
        (
            "PUT /config",
            json!({ "compatibility": "SIDEWAYS" }),
            42203,
            "Invalid compatibility level. Valid values are none, backward, forward, full, backward_transitive,",
        ),
        ("PUT /config/a", json!({ "alias": "b" }), 422, "alias"),
        ("PUT /mode", json!({ "mode": "FORWARD" }), 42204, "FORWARD"),
        (
            "PUT /mode",
            json!({ "mode": "IMPORT" }),
            42205,
            "force=true",
        ),
    ] {
        let reply = world.call(line, &body);
        assert!(
            reply["error_code"] == code && reply["message"].as_str().unwrap().contains(cause),
            "{line}: {reply}"
        );
    }
    assert_eq!(world.log.len(), written);
}

#[test]
fn each_level_checks_its_directions_and_versions() {
    let mut world = World::new();
    world.call("PUT /config", &json!({ "compatibility": "none" }));
    world.register("a", &primitive("int"));
    world.register("a", &primitive("double"));
    world.register("a", &primitive("long"));
    for (level, admitted) in [
        ("NONE", "int long double string"),
        ("BACKWARD", "long double"),
        ("BACKWARD_TRANSITIVE", "double"),
        ("FORWARD", "int long"),
        ("FORWARD_TRANSITIVE", "int"),
        ("FULL", "long"),
        ("FULL_TRANSITIVE", ""),
    ] {
        let setting = json!({ "compatibility": level });
        assert_eq!(world.call("PUT /config/a", &setting), setting);
        assert_eq!(
            world.get("/config/a"),
            json!({ "compatibilityLevel": level })
        );
        for name in ["int", "long", "double", "string"] {
            let verdict = world.call("POST /compatibility/subjects/a/versions", &primitive(name));
            assert_eq!(
                verdict["is_compatible"],
                admitted.contains(name),
                "{level} {name}"
            );
        }
    }
    world.delete("/config/a");
    assert_eq!(world.register("a", &primitive("string")), 4);
}

#[test]
fn deletion_is_soft_first_and_spares_what_is_referenced() {
    let mut world = World::new();
    world.register("a", &record("Part", &json!([])));
    assert_eq!(world.register("b", &user_of("a")), 2);
    assert_eq!(world.get("/subjects/a/versions/1/referencedby"), json!([2]));
    for (target, answer) in [
        ("/subjects/a", json!(-42206)),
        ("/subjects/b?permanent=true", json!(-40405)),
        ("/subjects/b/versions/1?permanent=true", json!(-40407)),
        ("/subjects/b/versions/latest", json!(1)),
        ("/subjects/b/versions/1", json!(-40406)),
        ("/subjects/a", json!([1])),
        ("/subjects/a", json!(-40404)),
        ("/subjects/a?permanent=true", json!(-42206)),
    ] {
        assert_eq!(world.delete(target), answer, "{target}");
    }
    assert_eq!(
        (world.get("/subjects"), world.get("/subjects?deleted=true")),
        (json!([]), json!(["a", "b"]))
    );
    assert_eq!(world.get("/schemas/ids/2/schema")["name"], "User");
    assert_eq!(world.register("a", &record("Part", &json!([]))), 1);
    assert_eq!(world.get("/subjects/a/versions"), json!([2]));
    assert_eq!(world.delete("/subjects/b/versions/1?permanent=true"), 1);
    assert_eq!(world.get("/schemas/ids/2")["error_code"], 40403);
}

#[test]
fn modes_limit_changes_and_an_import_keeps_ids() {
    let mut world = World::new();
    let import = |name, id: i32, version: i32| {
        with(
            with(primitive(name), "id", id.into()),
            "version",
            version.into(),
        )
    };
    world.call("PUT /mode", &json!({ "mode": "IMPORT" }));
    assert_eq!(world.register("a", &import("string", 70, 5)), 70);
    assert_eq!(world.register("a", &import("int", 9, 2)), 9);
    assert_eq!(world.register("b", &import("int", 9, 1)), 9);
    for refused in [
        import("long", 70, 6),
        import("long", 71, 5),
        primitive("long"),
    ] {
        assert_eq!(world.register("a", &refused), -42205);
    }
    assert_eq!(world.get("/subjects/a/versions"), json!([2, 5]));
    world.call("PUT /mode/a", &json!({ "mode": "READWRITE" }));
    world.call("PUT /mode", &json!({ "mode": "READONLY_OVERRIDE" }));
    assert_eq!(world.register("a", &primitive("string")), 70);
    assert_eq!(world.register("a", &primitive("bytes")), -42205);
    assert_eq!(world.delete("/subjects/a"), -42205);
    world.call("PUT /mode", &json!({ "mode": "READONLY" }));
    assert_eq!(world.register("a", &primitive("bytes")), 71);
}

#[test]
fn a_new_version_keeps_the_rules_and_normalization_ignores_the_order_of_keys() {
    let mut world = World::new();
    let rules = json!({ "domainRules": [{ "name": "encrypt", "kind": "TRANSFORM", "mode": "WRITE", "disabled": false }] });
    world.register(
        "a",
        &with(
            with(primitive("int"), "ruleSet", rules.clone()),
            "metadata",
            json!({ "properties": { "k": "v" } }),
        ),
    );
    assert_eq!(
        [
            world.register("a", &primitive("int")),
            world.register("a", &primitive("long"))
        ],
        [1, 2]
    );
    assert_eq!(world.get("/schemas/ids/2")["ruleSet"], rules);
    assert_eq!(world.get("/subjects/a/metadata?key=k&value=v")["id"], 2);
    assert_eq!(world.register("b", &primitive("long")), 3);

    let [one, other] = [
        r#"{"type":"string","title":"T"}"#,
        r#"{"title":"T","type":"string"}"#,
    ]
    .map(|it| json!({ "schemaType": "JSON", "schema": it }));
    assert_eq!(world.register("c", &one), 4);
    assert_eq!(
        world.call("POST /subjects/c?normalize=true", &other)["id"],
        4
    );
}

#[test]
fn a_caller_learns_nothing_about_a_hidden_subject() {
    let mut world = World::new();
    world.register("secret", &record("Part", &json!([])));
    world.hidden = "secret";
    assert_eq!(
        (world.get("/subjects"), world.get("/schemas")),
        (json!([]), json!([]))
    );
    for rest in ["", "/schema", "/subjects", "/versions", "/valid"] {
        assert_eq!(
            world.get(&format!("/schemas/ids/1{rest}"))["error_code"],
            40301
        );
    }
    assert_eq!(world.register("a", &user_of("secret")), -40301);
    world.register("a", &record("Part", &json!([])));
    assert_eq!(world.get("/schemas/ids/1/subjects"), json!(["a"]));
}

#[test]
fn an_avro_schema_with_inline_types_matches_the_version_with_references() {
    let mut world = World::new();
    world.register(
        "part",
        &record(
            "Part",
            &json!([{ "name": "n", "type": "int", "x": 1, "y": 2 }]),
        ),
    );
    assert_eq!(world.register("a", &user_of("part")), 2);
    let inline = |kind: &str| {
        let field = json!({ "name": "n", "type": kind, "y": 2, "x": 1 });
        let part = json!({ "type": "record", "name": "Part", "fields": [field] });
        record("User", &json!([{ "name": "part", "type": part }]))
    };
    assert_eq!(world.register("a", &inline("long")), 3);
    assert_eq!(world.call("POST /subjects/a", &inline("int"))["id"], 2);
    assert_eq!(world.register("a", &inline("int")), 2);
}

#[test]
fn only_a_permanent_deletion_drops_a_subjects_settings() {
    for target in ["/subjects/a", "/subjects/a/versions/1"] {
        let mut world = World::new();
        world.register("a", &primitive("int"));
        world.call("PUT /config/a", &json!({ "compatibility": "FULL" }));
        world.delete(target);
        assert_eq!(world.get("/config/a")["compatibilityLevel"], "FULL");
        world.delete(&format!("{target}?permanent=true"));
        assert_eq!(world.get("/config/a")["error_code"], 40408);
    }
}
