//! JSON Schema: validation, references, wide comparisons, and the spellings that Jackson prints.

use serde_json::{Value, json};

use super::{fails, json_schema};
use crate::EncodeValue as _;
use ottla_schema::Format::Json;
use ottla_schema::Message::First;
use ottla_schema::{Import, Schema, identity};

const DRAFT_2020: &str = "https://json-schema.org/draft/2020-12/schema";

/// Validation used to decline dynamic references and most `unevaluated` keywords, and let the wrong
/// `$id` change the base URI.
#[test]
fn validation_follows_the_specification() {
    let cases: Value = include_str!("validation.json").parse().unwrap();
    let mut wrong = Vec::new();
    for case in cases.as_array().unwrap() {
        let name = &case["name"];
        let mut source = case["schema"].clone();
        let members = source.as_object_mut().unwrap();
        members
            .entry("$schema")
            .or_insert_with(|| DRAFT_2020.into());
        let Ok(schema) = Schema::parse(Json, &source.to_string(), &[]) else {
            wrong.push(format!("{name}: the schema is rejected"));
            continue;
        };
        for verdict in ["valid", "invalid"] {
            for value in case[verdict].as_array().unwrap() {
                if schema.encode_value(&First, value).is_ok() != (verdict == "valid") {
                    wrong.push(format!("{name}: {value} is {verdict}"));
                }
            }
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[test]
fn a_schema_extends_the_dynamic_anchor_of_its_reference() {
    let tree = json!({"$schema": DRAFT_2020, "$dynamicAnchor": "node",
        "properties": {"children": {"items": {"$dynamicRef": "#node"}}}});
    let strict = json!({"$schema": DRAFT_2020, "$dynamicAnchor": "node", "$ref": "tree.json", "unevaluatedProperties": false});
    let import = Import {
        name: "tree.json",
        text: &tree.to_string(),
    };
    let schema = Schema::parse(Json, &strict.to_string(), &[import]).unwrap();
    schema
        .encode_value(&First, &json!({"children": [{}]}))
        .unwrap();
    fails(
        schema.encode_value(&First, &json!({"children": [{"other": 1}]})),
        "/children/0/other: ",
    );
}

/// Earlier releases have registered these, although the specification gives their references no
/// target.
#[test]
fn references_that_resolve_only_leniently_stay_valid() {
    let inner = json!({"a": {"type": "string"}});
    for source in [
        json!({"allOf": [{"$id": "inner", "$ref": "#/definitions/a", "definitions": inner}]}),
        json!({"$ref": "#/definitions/a", "definitions": {"a": {"$id": "a", "$ref": "#/definitions/a", "definitions": inner}}}),
        json!({"$ref": "#/b/not", "b": {"$id": "b", "not": {"$ref": "#/definitions/a"}}, "definitions": inner}),
    ] {
        let schema = json_schema(&source);
        schema.encode_value(&First, &json!("x")).unwrap();
        fails(schema.encode_value(&First, &json!(1)), "type string");
    }
}

/// Each branch used to be tried against half of the others, which exceeded the limit of steps.
#[test]
fn thousands_of_branches_may_change_their_order() {
    let forms: [fn(usize) -> Value; 3] = [
        |n| json!({"const": n}),
        |n| json!({"type": "string", "const": format!("c{n}"), "title": "A constant"}),
        |n| json!({"type": "object", "properties": {"kind": {"type": "integer", "enum": [n]}}}),
    ];
    for form in forms {
        let mut branches: Vec<_> = (0..3000).map(form).collect();
        let old = json_schema(&json!({"oneOf": branches}));
        branches.push(form(3000));
        branches.reverse();
        let longer = json_schema(&json!({"oneOf": branches}));
        assert_eq!(longer.incompatibilities(&old), [""; 0]);
        branches.remove(1000);
        let reasons = json_schema(&json!({"oneOf": branches})).incompatibilities(&old);
        let missing = "/oneOf/2000: this branch has no compatible counterpart of its own";
        assert_eq!(reasons.last().unwrap(), missing);
    }
}

#[test]
fn the_key_ignores_what_jackson_respells() {
    let key = |text: &str| identity::key(&Schema::parse(Json, text, &[]).unwrap());
    let with_default = |value: &str| key(&format!(r#"{{"default":{value}}}"#));
    for (written, printed) in [
        ("-0.0", "0.0"),
        ("-0", "0"),
        ("1e0", "1"),
        ("1.5e1", "15"),
        ("1e2", "1E+2"),
        ("0.0000001", "1E-7"),
        ("1.2345678901234568e16", "12345678901234568"),
        (r#"[{"a":1,"b":2,"a":-0.0}]"#, r#"[{"a":0.0,"b":2}]"#),
        (r#""\u00e9\/\u001f""#, "\"\u{e9}/\\u001F\""),
    ] {
        assert_eq!(with_default(written), with_default(printed), "{written}");
    }
    for (one, other) in [
        ("1", "\"1\""),
        ("9007199254740993", "9007199254740992"),
        ("0.1", "0.10000000000000002"),
        ("1e30", "1e31"),
        ("[1,2]", "[2,1]"),
        // Only `normalize=true` ignores the order of keys.
        (r#"{"a":1,"b":2}"#, r#"{"b":2,"a":1}"#),
    ] {
        assert_ne!(with_default(one), with_default(other), "{one}");
    }
}
