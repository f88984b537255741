//! The tables of changes, and the wording of the reasons.

use serde_json::json;

use super::{avro, json_schema, proto3, record};
use ottla_schema::{Format, Import, Schema};

fn check_table(format: Format, table: &str, complete: fn(&str) -> String) {
    let rows: Vec<_> = table
        .lines()
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    assert!(rows.len() >= 40);
    for row in rows {
        let cells: Vec<_> = row.split(" | ").collect();
        let parse = |text: &str| Schema::parse(format, text, &[]).expect(row);
        let old = parse(&complete(cells[1]));
        let new = parse(&complete(cells[2]));
        let backward = new.incompatibilities(&old);
        let forward = old.incompatibilities(&new);
        let verdict = match (backward.is_empty(), forward.is_empty()) {
            (true, true) => "full",
            (true, false) => "backward",
            (false, true) => "forward",
            (false, false) => "none",
        };
        assert_eq!(verdict, cells[0], "{row}: {backward:?} {forward:?}");
        for text in [new.canonical(), &new.normalized()] {
            assert_eq!(parse(text).canonical(), text);
            assert!(parse(text).incompatibilities(&new).is_empty(), "{row}");
        }
    }
}

#[test]
fn avro_changes() {
    check_table(Format::Avro, include_str!("avro.txt"), str::to_owned);
}

#[test]
fn json_schema_changes() {
    check_table(Format::Json, include_str!("json.txt"), str::to_owned);
}

#[test]
fn protobuf_changes() {
    check_table(Format::Protobuf, include_str!("protobuf.txt"), |text| {
        let syntax = if text.contains("required") { 2 } else { 3 };
        let start = if text.starts_with('{') {
            "message M"
        } else {
            ""
        };
        format!("syntax = 'proto{syntax}'; {start} {text}")
    });
}

#[test]
fn a_change_in_a_reference_is_reported_with_its_path() {
    for (format, text, import, [old, new], reason) in [
        (
            Format::Avro,
            &*record("Order", &json!("Item")).to_string(),
            &*record("Item", &json!(["null", "?"])).to_string(),
            ["long", "int"],
            "/a/a: the reader's union has no branch for the writer's long",
        ),
        (
            Format::Protobuf,
            "import 'Item'; message Order { optional Item a = 1; }",
            "syntax = 'proto3'; message Item { ? n = 1; }",
            ["bool", "float"],
            "/Item/n: field 1 is float for the reader, but bool for the writer",
        ),
        (
            Format::Json,
            r#"{"properties":{"a":{"$ref":"Item"}}}"#,
            r##"{"items":{"$ref":"#/n"},"n":{"maximum":?}}"##,
            ["9", "5"],
            "/a/items: the reader's maximum is 5, but the writer's is 9",
        ),
    ] {
        let parse = |part| {
            Schema::parse(
                format,
                text,
                &[Import {
                    name: "Item",
                    text: &import.replace('?', part),
                }],
            )
            .unwrap()
        };
        assert_eq!(parse(new).incompatibilities(&parse(old)), [reason]);
    }
}

#[test]
fn different_formats_are_incompatible() {
    let reasons = avro(&json!("int")).incompatibilities(&proto3("message M {}"));
    assert_eq!(
        reasons,
        ["the reader's schema type is AVRO, but the writer's is PROTOBUF"]
    );
}

/// `list` first passes on the assumption that `item` does, inside an alternative that is then
/// discarded.
#[test]
fn a_failed_assumption_about_a_cycle_is_withdrawn() {
    let schema = |first, maximum| {
        json_schema(&json!({
            "properties": {"first": first, "second": {"$ref": "#/list"}},
            "item": {"properties": {"more": {"$ref": "#/list"}, "n": {"maximum": maximum}}},
            "list": {"items": {"$ref": "#/item"}},
        }))
    };
    let reader = schema(json!({"anyOf": [{"$ref": "#/item"}, true]}), 1);
    assert_eq!(
        reader
            .incompatibilities(&schema(json!({"$ref": "#/item"}), 2))
            .len(),
        1
    );
}
