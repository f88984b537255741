//! Avro schemas as people and connectors write them: comments, the order of definitions, defaults,
//! decimals and wide unions.

use serde_json::{Value, json};

use super::{avro, fails, record};
use crate::EncodeValue as _;
use ottla_schema::Format::Avro;
use ottla_schema::Message::First;
use ottla_schema::{Import, Schema, SchemaError};

fn parse(text: &str) -> Result<Schema, SchemaError> {
    Schema::parse(Avro, &text.replace('\'', "\""), &[])
}

fn pair(name: &str, a: &Value, b: &Value) -> Value {
    json!({"type": "record", "name": name, "fields": [{"name": "a", "type": a}, {"name": "b", "type": b}]})
}

fn fixed(name: &str, size: usize) -> Value {
    json!({"type": "fixed", "name": name, "size": size})
}

#[test]
fn avro_comments_are_ignored_outside_strings() {
    for (text, canonical) in [
        ("/* 'Licence' \u{a9}\n// */ 'int' // end", "'int'"),
        ("[// one\r'int',/**/'long'/***/]", "['int','long']"),
        (
            r"{'type':'int','a':'http://b/*','c':'\'//\\'/*'*/}",
            r"{'type':'int','a':'http://b/*','c':'\'//\\'}",
        ),
    ] {
        assert_eq!(
            parse(text).unwrap().canonical(),
            canonical.replace('\'', "\"")
        );
    }
    fails(
        parse("/*\n\u{e9}*/ 'Item'"),
        "line 2, column 5: unknown type",
    );
    for text in ["'int' /*/", "'int' /", "# no\n'int'", "['int',/**/]"] {
        fails(parse(text), "invalid JSON");
    }
}

/// Other clients and earlier releases read the canonical text, and they need each definition at the
/// first use.
#[test]
fn an_avro_type_may_be_used_before_its_definition() {
    let id = fixed("Id", 1);
    let plain_id = fixed(".Id", 2);
    let shop_id = json!("shop.Id");
    let item = |id: &Value| record("stock.Item", id);
    for (written, ordered) in [
        (
            pair("shop.R", &json!("Id"), &id),
            pair("shop.R", &id, &shop_id),
        ),
        // The definition keeps its namespace when it moves.
        (
            pair("shop.R", &item(&shop_id), &id),
            pair("shop.R", &item(&fixed("shop.Id", 1)), &shop_id),
        ),
        // Each use keeps its meaning, although `shop.Id` now comes first and hides the `Id` without
        // a namespace.
        (
            pair(
                "shop.R",
                &json!([shop_id, plain_id]),
                &pair("S", &json!("Id"), &id),
            ),
            pair(
                "shop.R",
                &json!([id, plain_id]),
                &pair("S", &json!(".Id"), &shop_id),
            ),
        ),
    ] {
        let schema = avro(&written);
        assert_eq!(schema.canonical(), avro(&ordered).canonical());
        assert_eq!(schema.expanded(), avro(&ordered).expanded());
    }
    let text = format!("// Two ids.\n{}", pair("R", &json!("Id"), &id));
    let import = Import {
        name: "R",
        text: &text,
    };
    let schema = Schema::parse(Avro, "\"R\"", &[import]).unwrap();
    assert_eq!(
        schema.decode(&First, b"\0\xff").unwrap(),
        json!({"a": "AA==", "b": "/w=="})
    );
    assert_eq!(
        schema.expanded(),
        avro(&pair("R", &id, &json!("Id"))).expanded()
    );
    fails(parse(&json!(["Id", id]).to_string()), "contains Id twice");
    fails(
        parse(&pair("shop.R", &json!("Id"), &plain_id).to_string()),
        "unknown type \"Id\"",
    );
}

#[test]
fn a_chain_of_early_avro_uses_has_a_limit() {
    let chain = |length: usize| {
        let link = |n| record(&format!("T{n}"), &json!(format!("T{}", n + 1)));
        let last = fixed(&format!("T{length}"), 1);
        parse(
            &(0..length)
                .map(link)
                .chain([last])
                .collect::<Value>()
                .to_string(),
        )
    };
    chain(41).unwrap();
    for length in [42, 5000] {
        fails(chain(length), "define the types before you use them");
    }
}

#[test]
fn an_avro_definition_may_be_repeated_but_not_changed() {
    let first = "{'type':'record','name':'Item','p':1,'fields':[{'name':'a','q':1,'default':null,'type':['null','Item',
        {'type':'map','values':'int'},{'type':'fixed','name':'F','size':1},{'type':'enum','name':'E','symbols':['A','B']}]}]}";
    let both = |second: &str| {
        parse(&format!(
            "{{'type':'record','name':'R','fields':[{{'name':'a','type':{first}}},{{'name':'b','type':{second}}}]}}"
        ))
    };
    let once = both("'Item'").unwrap();
    for second in [
        first,
        &first.replace("'name'", "'doc':'d','aliases':['x'],'name'"),
    ] {
        assert_eq!(both(second).unwrap().canonical(), once.canonical());
    }
    for (old, new) in [
        ("'p':1", "'p':2"),
        ("'q':1", "'q':2"),
        ("'q':1", "'q':1,'order':'ignore'"),
        ("'a'", "'b'"),
        ("'default':null,", ""),
        ("'null','Item'", "'Item','null'"),
        ("'null','Item'", "'null','R'"),
        ("'B']}", "'B']},'int'"),
        ("'int'", "'long'"),
        ("'size':1", "'size':2"),
        (
            "'fixed','name':'F','size':1",
            "'record','name':'F','fields':[]",
        ),
        ("'A','B'", "'B','A'"),
    ] {
        fails(
            both(&first.replace(old, new)),
            "already defined in another way",
        );
    }
}

#[test]
fn an_avro_type_in_a_namespace_may_have_the_name_of_a_primitive() {
    let schema = avro(&pair(
        "shop.R",
        &fixed("long", 1),
        &json!(["long", "shop.long"]),
    ));
    for text in [schema.canonical(), &schema.expanded().unwrap()] {
        let decode = |bytes: &[u8]| parse(text).unwrap().decode(&First, bytes).unwrap();
        assert_eq!(decode(b"\0\0\x02")["b"], 1);
        assert_eq!(decode(b"\0\x02\xff")["b"], "/w==");
    }
    fails(parse(&fixed("long", 1).to_string()), "already defined");
}

fn with_default(field: &Value, default: &Value) -> Value {
    json!({"type": "record", "name": "R", "fields": [{"name": "a", "type": field, "default": default}]})
}

/// A `string` with the default null once passed the check, although no reader could read the old
/// records.
#[test]
fn only_an_avro_default_that_fits_its_type_counts() {
    let old = avro(&json!({"type": "record", "name": "R", "fields": []}));
    let inner = json!({"type": "record", "name": "Inner", "fields": [
        {"name": "x", "type": "int"}, {"name": "y", "type": "double", "default": "NaN"},
    ]});
    let size = json!({"type": "enum", "name": "Size", "symbols": ["S"]});
    for (field, usable, unusable) in [
        (json!("string"), json!([""]), json!([null, 0])),
        (json!("null"), json!([null]), json!(["null"])),
        (json!("boolean"), json!([false]), json!(["false", 0])),
        (
            json!("int"),
            json!([i32::MIN]),
            json!([1_u64 << 31, 1.5, "1"]),
        ),
        (json!("long"), json!([i64::MAX]), json!([u64::MAX, null])),
        (
            json!("float"),
            json!([0, 0.5, "0.5f", "-Infinity"]),
            json!(["", "inf", null]),
        ),
        (json!("bytes"), json!(["\u{ff}"]), json!([0, []])),
        (fixed("F", 2), json!(["ab", "\0"]), json!([0])),
        (size, json!(["S"]), json!(["M", 0])),
        (
            json!(["double", "null"]),
            json!([1, null]),
            json!(["1", "NaN"]),
        ),
        (
            json!({"type": "array", "items": "int"}),
            json!([[], [1]]),
            json!([[1, ""], {}, null]),
        ),
        (
            json!({"type": "map", "values": "int"}),
            json!([{}, {"k": 1}]),
            json!([{"k": ""}, []]),
        ),
        (
            inner,
            json!([{"x": 1}, {"x": 1, "z": 1}]),
            json!([{}, {"x": 1, "y": ""}]),
        ),
        (json!(["R", "null"]), json!([{"a": null}]), json!([{}])),
    ] {
        let reasons = |default| avro(&with_default(&field, default)).incompatibilities(&old);
        for default in usable.as_array().unwrap() {
            assert!(reasons(default).is_empty(), "{field} {default}");
        }
        for default in unusable.as_array().unwrap() {
            let expected = "/a: the writer lacks this field, and the reader's default does not fit";
            assert!(
                reasons(default).concat().starts_with(expected),
                "{field} {default}"
            );
        }
    }
}

#[test]
fn an_unusable_avro_default_does_no_harm_until_it_is_needed() {
    let schema = avro(&with_default(&json!("string"), &Value::Null));
    assert!(schema.incompatibilities(&schema).is_empty());
    assert_eq!(schema.decode(&First, b"\x02x").unwrap(), json!({"a": "x"}));
    fails(schema.encode_value(&First, &json!({})), "(default)");
}

#[test]
fn an_avro_default_with_exponentially_many_readings_reaches_the_limit() {
    let mut other = with_default(&json!(["R", "S"]), &json!({}));
    other["name"] = "S".into();
    let new = avro(&with_default(&json!(["R", other]), &json!({})));
    let old = avro(&json!({"type": "record", "name": "R", "fields": []}));
    assert!(new.incompatibilities(&old).concat().contains("limit"));
}

#[test]
fn the_default_of_an_avro_double_may_be_a_string() {
    let schema = avro(&with_default(&json!("double"), &json!("1.5")));
    assert!(schema.canonical().contains(r#""default":"1.5""#));
    assert_eq!(
        schema.encode_value(&First, &json!({})).unwrap().1,
        1.5_f64.to_le_bytes()
    );
}

/// Such decimals once appeared as base64.
#[test]
fn an_avro_decimal_needs_only_its_scale() {
    for (mut decimal, shown) in [
        (json!({"precision": 3, "scale": 5}), "0.00123"),
        (json!({"scale": 2}), "1.23"),
        (json!({"precision": 3}), "123"),
        (json!({}), "ew=="),
        (json!({"scale": 0}), "ew=="),
        (json!({"precision": 3, "scale": "2"}), "ew=="),
    ] {
        decimal["type"] = "bytes".into();
        decimal["logicalType"] = "decimal".into();
        let schema = avro(&decimal);
        assert_eq!(schema.decode(&First, &[123]).unwrap(), shown);
        assert_eq!(schema.encode_value(&First, &json!(shown)).unwrap().1, [123]);
    }
}

/// Other clients treat such a decimal as bytes, and so did earlier releases.
#[test]
fn an_invalid_avro_decimal_also_takes_base64() {
    let invalid = json!({"type": "bytes", "logicalType": "decimal", "precision": 3, "scale": 5});
    let encode = |schema: &Value, text: &str| avro(schema).encode_value(&First, &json!(text));
    assert_eq!(encode(&invalid, "ew==").unwrap().1, [123]);
    fails(encode(&invalid, "1234"), "both a number and base64");
    let union = json!([invalid, "string"]);
    assert_eq!(encode(&union, "test").unwrap().1, b"\x02\x08test");
    assert_eq!(encode(&union, "0.001").unwrap().1, b"\x02\x0a0.001");
    let valid = json!({"type": "bytes", "logicalType": "decimal", "precision": 5, "scale": 5});
    fails(encode(&valid, "ew=="), "a decimal string");
}

/// Each of the writer's branches was once compared with each of the reader's, which exceeded the
/// limit of steps.
#[test]
fn wide_avro_unions_are_compared_by_name() {
    let union = |pattern: &str, count: usize| {
        let branch = |n: usize| record(&pattern.replace('?', &n.to_string()), &json!("int"));
        avro(&(0..count).map(branch).collect())
    };
    for pattern in ["shop.Event?", "table?.Value"] {
        let old = union(pattern, 3000);
        let new = union(pattern, 3001);
        assert_eq!(new.incompatibilities(&old), [""; 0]);
    }
    let old = union("shop.Event?", 3000);
    let moved = union("depot.Event?", 3001);
    assert_eq!(moved.incompatibilities(&old), [""; 0]);
    assert_eq!(
        old.incompatibilities(&moved),
        ["/: the reader's union has no branch for the writer's record depot.Event3000"]
    );
    let mut renamed = record("Sale", &json!("int"));
    renamed["aliases"] = json!(["shop.Event0"]);
    let reader = avro(&json!([
        "null",
        "int",
        record("shop.Event0", &json!("null")),
        renamed
    ]));
    assert_eq!(reader.incompatibilities(&union("shop.Event?", 1)), [""; 0]);
}
