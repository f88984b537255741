//! Canonical text, and the errors for malformed schemas.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;

use super::{avro, fails, proto3, record};
use crate::EncodeValue as _;
use ottla_schema::Format::{Avro, Json, Protobuf};
use ottla_schema::{Import, Message, Schema};

#[test]
fn avro_loses_its_spelling_and_keeps_its_content() {
    let text = r#"{"z":1,"connect.name":"v","name":"db-1.public.Value","doc":null,"type":"record","fields":[
        {"type":{"type":"string"},"doc":"d","name":"a","order":"ascending","default":null},
        {"name":"b","type":["db-1.public.Value",{"logicalType":"date","type":"int"}],"x":1.0715660391465826e-75}]}"#;
    let start = concat!(
        r#"{"type":"record","name":"Value","namespace":"db-1.public","fields":["#,
        r#"{"name":"a","type":"string","doc":"d","default":null},{"name":"b","#,
        r#""type":["Value",{"type":"int","logicalType":"date"}],"x":1.0715660391465826e-75}],"#
    );
    let schema = Schema::parse(
        Avro,
        &format!("\u{feff}{}", text.replace('\n', "\r\n")),
        &[],
    )
    .unwrap();
    assert_eq!(
        schema.canonical(),
        format!(r#"{start}"z":1,"connect.name":"v"}}"#)
    );
    assert_eq!(
        schema.normalized(),
        format!(r#"{start}"connect.name":"v","z":1}}"#)
    );
    assert_eq!(schema.record_names(), ["db-1.public.Value"]);
}

#[test]
fn avro_references_expand_to_the_inlined_form() {
    let id = json!({"type": "fixed", "name": "Id", "namespace": "", "size": 1, "z": 1, "a": 2});
    let item = |id| {
        record(
            "stock.Item",
            &json!([id, {"type": "map", "values": "Item"}]),
        )
    };
    let order = |item| {
        record(
            "shop.Order",
            &json!([{"type": "array", "items": item}, "stock.Item"]),
        )
    };
    let texts = [record("Unused", &id), item(json!("Id"))].map(|it| it.to_string());
    let imports = texts.each_ref().map(|text| Import { name: text, text });
    let referring = Schema::parse(Avro, &order(json!("stock.Item")).to_string(), &imports).unwrap();
    let inlined = avro(&order(item(id)));
    assert_eq!(referring.expanded(), Some(inlined.normalized()));
    assert_eq!(referring.expanded(), inlined.expanded());
    assert_eq!(proto3("").expanded(), None);
}

#[test]
fn a_long_chain_of_avro_types_has_no_inlined_form() {
    let mut chain = vec![record("T0", &json!("int"))];
    chain.extend((1..5000).map(|n| record(&format!("T{n}"), &json!(format!("T{}", n - 1)))));
    let text = &json!(chain).to_string();
    let expanded = |root| {
        Schema::parse(
            Avro,
            root,
            &[Import {
                name: "chain",
                text,
            }],
        )
        .unwrap()
        .expanded()
    };
    assert!(expanded(r#""T126""#).is_some());
    assert_eq!(expanded(r#""T4999""#), None);
}

#[test]
fn json_schema_is_sorted_only_when_normalized() {
    let schema = Schema::parse(Json, r#"{ "type": "null", "title": "T" }"#, &[]).unwrap();
    assert_eq!(schema.canonical(), r#"{"type":"null","title":"T"}"#);
    assert_eq!(schema.normalized(), r#"{"title":"T","type":"null"}"#);
    assert_eq!(schema.record_names(), ["T"]);
}

#[test]
fn protobuf_text_and_descriptors_have_one_canonical_text() {
    let parse = |text: &str| Schema::parse(Protobuf, text, &[]).unwrap();
    let text = include_str!("order.proto");
    let schema = parse(text);
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    for form in [
        text,
        &windows,
        include_str!("order.python"),
        include_str!("order.javascript"),
        &schema.serialized().unwrap(),
    ] {
        assert_eq!(parse(form).canonical(), include_str!("order.canonical"));
    }
    let normalized = parse(&schema.normalized());
    assert_eq!(normalized.canonical(), schema.normalized());
    assert_eq!(
        normalized.record_names(),
        [
            "shop.v1.Order",
            "shop.v1.Order.Before",
            "shop.v1.Order.Line",
            "shop.v1.Cancel"
        ]
    );
    assert_eq!(
        proto3("message M { bool b = 2; bool a = 1; }").normalized(),
        proto3("message M { bool a = 1; bool b = 2; }").canonical()
    );
}

#[test]
fn java_and_connect_have_spellings_of_their_own() {
    let java = proto3(
        "message M { repeated .M.AEntry a = 1 [(confluent.field_meta) = { doc: 'd' }];
        message AEntry { option map_entry = true; string key = 1; M value = 2; } }",
    );
    let usual = proto3(
        "import 'confluent/meta.proto';
        message M { map<string, M> a = 1 [(confluent.field_meta).doc = 'd']; }",
    );
    assert_eq!(java.canonical(), usual.canonical());
}

/// Java finds a nested message by counting the messages that the text declares.
#[test]
fn nested_messages_keep_the_positions_that_java_writes() {
    let declared = |text: &str| -> Vec<String> {
        let names = text
            .lines()
            .filter_map(|line| line.strip_prefix("  message "));
        names.map(|name| name.replace(" {", "")).collect()
    };
    for (syntax, label) in [(2, "optional"), (3, "")] {
        let parse = |map: &str| {
            let text = format!(
                "syntax = 'proto{syntax}'; message M {{ {map} message Inner {{}} map<bool, M> z = 2; }}"
            );
            Schema::parse(Protobuf, &text, &[]).unwrap()
        };
        let java = parse(&format!("repeated AEntry a = 1;
            message AEntry {{ option map_entry = true; {label} bool key = 1; {label} M value = 2; }}"));
        assert_eq!(declared(java.canonical()), ["AEntry", "Inner"]);
        assert_eq!(declared(&java.normalized()), ["Inner"]);
        let again = Schema::parse(Protobuf, java.canonical(), &[]).unwrap();
        assert_eq!(again.canonical(), java.canonical());
        let usual = parse("/* option map_entry */ map<bool, M> a = 1;");
        assert_eq!(declared(usual.canonical()), ["Inner"]);
        assert_eq!(usual.normalized(), java.normalized());
        let normalized = Schema::parse(Protobuf, &java.normalized(), &[]).unwrap();
        let inner = Message::Named("M.Inner".to_owned());
        let indexes = |schema: &Schema| schema.encode_value(&inner, &json!({})).unwrap().0;
        assert_eq!([&java, &normalized].map(indexes), [[4, 0, 2], [4, 0, 0]]);
    }
}

#[test]
fn common_imports_are_built_in() {
    for (directory, names) in [
        (
            "google/protobuf",
            "any api duration empty field_mask struct wrappers",
        ),
        (
            "google/type",
            "calendar_period color date datetime dayofweek decimal expr fraction interval",
        ),
        (
            "google/type",
            "latlng localized_text money month phone_number postal_address quaternion timeofday",
        ),
        ("confluent", "meta type/decimal types/decimal type/variant"),
    ] {
        for name in names.split(' ') {
            proto3(&format!("import '{directory}/{name}.proto';"));
        }
    }
}

#[test]
fn a_malformed_schema_gets_the_line_and_the_reason() {
    for (format, text, expected) in [
        (Avro, "['int',\n]", "1: invalid JSON"),
        (Avro, "['int',\n 'Item']", "2: unknown type \"Item\""),
        (Avro, "['int',\n'int']", "1: the union contains int twice"),
        (Avro, "\n{'type':'map'}", "1: the attribute \"values\""),
        (Avro, "{'type':'fixed','name':\n'a-b'}", "1: \"a-b\" is not"),
        (Json, "{'items':{'type':\n'int'}}", "1: unknown type"),
        (Json, "{'minimum':\n'1'}", "1: minimum must be"),
        (Json, "{'$ref':\n'item.json'}", "1: \"item.json\" is not in"),
        (Json, "\n{'$ref':'#'}", "1: $ref forms a cycle"),
        (
            Protobuf,
            "message M {\noptional bool = 1; }",
            "15: expected",
        ),
        (Protobuf, "message M {\noptional N a = 1; }", "10: name 'N'"),
        (Protobuf, "\nimport public 'default';", "1: the import"),
        (
            Protobuf,
            "// New.\nedition = '2023';",
            "1: Protobuf editions",
        ),
    ] {
        fails(
            Schema::parse(format, &text.replace('\'', "\""), &[]),
            &format!("line 2, column {expected}"),
        );
    }
}

/// `prost-reflect` panics on a syntax that it does not know.
#[test]
fn descriptors_with_another_syntax_are_rejected() {
    for (descriptor, reason) in [
        ("\x62\x06proto4", "the syntax must be"),
        ("\x62\x08editions", "editions are not supported"),
    ] {
        fails(
            Schema::parse(Protobuf, &BASE64_STANDARD.encode(descriptor), &[]),
            reason,
        );
    }
}
