//! Records as JSON, against bytes that were worked out from the specifications.

use serde_json::{Value, json};

use super::{avro, fails, json_schema, proto3, record};
use crate::EncodeValue as _;
use ottla_schema::Message::{self, First};
use ottla_schema::{Schema, decode_raw_protobuf, id};

#[track_caller]
fn both_ways(schema: &Schema, value: &Value, bytes: &[u8]) {
    assert_eq!(&schema.decode(&First, bytes).unwrap(), value);
    assert_eq!(
        schema.encode_value(&First, value).unwrap().1,
        bytes,
        "{value}"
    );
}

fn logical(base: &str, name: &str) -> Value {
    json!({"type": base, "logicalType": name, "name": "F", "size": 2, "precision": 4, "scale": 2})
}

#[test]
fn avro_values() {
    let map = json!({"type": "map", "values": "int"});
    for (field, value, bytes) in [
        (
            json!("long"),
            json!(i64::MIN),
            &b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"[..],
        ),
        (json!("float"), json!(0.1), b"\xcd\xcc\xcc\x3d"),
        (json!("float"), json!("-Infinity"), b"\0\0\x80\xff"),
        (
            json!(["float", "double"]),
            json!({"float": 0.1}),
            b"\0\xcd\xcc\xcc\x3d",
        ),
        (json!(["null", "string"]), json!("x"), b"\x02\x02x"),
        (
            json!(["string", "bytes"]),
            json!({"bytes": "/w=="}),
            b"\x02\x02\xff",
        ),
        (
            json!(["int", map]),
            json!({"map": {"int": 1}}),
            b"\x02\x02\x06int\x02\0",
        ),
        (logical("bytes", "decimal"), json!("49.99"), b"\x04\x13\x87"),
        (logical("fixed", "decimal"), json!("-0.01"), b"\xff\xff"),
        (logical("int", "date"), json!("1969-12-31"), b"\x01"),
        (
            logical("int", "time-millis"),
            json!("00:00:00.001"),
            b"\x02",
        ),
        (logical("int", "time-millis"), json!(-1), b"\x01"),
        (
            logical("long", "timestamp-micros"),
            json!("1969-12-31T23:59:59.999999Z"),
            b"\x01",
        ),
        (
            logical("long", "timestamp-millis"),
            json!(i64::MAX),
            b"\xfe\xff\xff\xff\xff\xff\xff\xff\xff\x01",
        ),
    ] {
        let schema = avro(&record("R", &field));
        both_ways(&schema, &json!({"a": value}), bytes);
        fails(schema.decode(&First, &[bytes, b"\0"].concat()), "left over");
        fails(
            schema.decode(&First, &bytes[..bytes.len() - 1]),
            "ends within",
        );
    }
    both_ways(&avro(&json!("bytes")), &json!("/w=="), b"\xff");
    assert_eq!(
        avro(&map).decode(&First, b"\x01\x06\x02k\x04\0").unwrap(),
        json!({"k": 2})
    );
}

#[test]
fn avro_names_need_not_suit_the_library() {
    let state = json!({"type": "enum", "name": "State", "symbols": ["neuf", "pay\u{e9}"]});
    let inner = record("Inner", &json!(["Value", state]));
    let schema = avro(&record("db-1.Value", &inner));
    both_ways(
        &schema,
        &json!({"a": {"a": {"a": {"a": "pay\u{e9}"}}}}),
        b"\0\x02\x02",
    );
    for bytes in [&b"\x04"[..], b"\x02\x04", b"\x02\x01"] {
        fails(schema.decode(&First, bytes), "does not match");
    }
}

#[test]
fn a_double_keeps_its_last_bit() {
    for schema in [
        avro(&record("R", &json!("double"))),
        proto3("message M { double a = 1; }"),
        json_schema(&json!(true)),
    ] {
        let spread = (1..500_u64).map(|n| f64::from_bits(n.wrapping_mul(0x9e37_79b9_7f4a_7c15)));
        for number in spread.filter(|it| it.is_finite()).chain([f64::MAX, 5e-324]) {
            let typed = format!(r#"{{"a":{number:e}}}"#).parse().unwrap();
            let (_, bytes) = schema.encode_value(&First, &typed).unwrap();
            let shown = schema.decode(&First, &bytes).unwrap()["a"].to_string();
            assert_eq!(shown.parse().map(f64::to_bits), Ok(number.to_bits()));
        }
    }
}

#[test]
fn avro_takes_tags_and_defaults() {
    let schema = avro(&json!({"type": "record", "name": "R", "fields": [
        {"name": "a", "type": ["int", "long"]},
        {"name": "b", "type": "bytes", "default": "\u{ff}"},
    ]}));
    assert_eq!(
        schema
            .encode_value(&First, &json!({"a": {"long": 2}}))
            .unwrap()
            .1,
        b"\x02\x04\x02\xff"
    );
}

#[test]
fn avro_text_prefers_a_string_and_a_default_takes_the_first_branch() {
    let schema = avro(&json!({"type": "record", "name": "R", "fields": [
        {"name": "a", "type": ["bytes", "string"], "default": "x"},
        {"name": "b", "type": ["float", "double"], "default": 0},
    ]}));
    let encode = |value| schema.encode_value(&First, &value).unwrap().1;
    assert_eq!(encode(json!({"a": "test"})), b"\x02\x08test\0\0\0\0\0");
    assert_eq!(encode(json!({})), b"\0\x02x\0\0\0\0\0");
}

#[test]
fn avro_neither_rounds_nor_drops() {
    let optional = json!(["null", record("R", &json!("int"))]);
    for (schema, value, reason) in [
        (json!("int"), json!(1_u64 << 31), "type int"),
        (json!("long"), json!(1.5), "type long"),
        (json!("float"), json!(16_777_217), "rounding"),
        (json!("float"), json!(f64::MAX), "rounding"),
        (json!("float"), json!(0.1_f64.next_up()), "rounding"),
        (json!("double"), json!(i64::MAX), "rounding"),
        (logical("bytes", "decimal"), json!("1.005"), "scale 2"),
        (logical("bytes", "decimal"), json!(100), "precision 4"),
        (
            logical("int", "time-millis"),
            json!("00:00:00.0001"),
            "precision",
        ),
        (
            optional.clone(),
            json!({"a": 1, "b": 1}),
            "R has no field \"b\"",
        ),
        (optional, json!({}), "/a: the field is missing"),
    ] {
        fails(avro(&schema).encode_value(&First, &value), reason);
    }
}

#[test]
fn protobuf_values() {
    for (field, value, bytes) in [
        ("int32", json!(0), &b""[..]),
        (
            "fixed64",
            json!(u64::MAX),
            b"\x09\xff\xff\xff\xff\xff\xff\xff\xff",
        ),
        ("repeated E", json!(["X", 7]), b"\x0a\x02\0\x07"),
        (
            "map<bool, bytes>",
            json!({"true": "/w=="}),
            b"\x0a\x05\x08\x01\x12\x01\xff",
        ),
        (
            "google.protobuf.Timestamp",
            json!("1970-01-01T00:00:01Z"),
            b"\x0a\x02\x08\x01",
        ),
        ("google.protobuf.BoolValue", json!(false), b"\x0a\0"),
        (
            "confluent.type.Decimal",
            json!("1.5"),
            b"\x0a\x07\x0a\x01\x0f\x10\x02\x18\x01",
        ),
    ] {
        both_ways(&proto3(&format!("import 'google/protobuf/timestamp.proto'; import 'google/protobuf/wrappers.proto';
                import 'confluent/types/decimal.proto'; enum E {{ X = 0; }} message M {{ {field} a = 1; }}")), &json!({"a": value}), bytes);
    }
}

#[test]
fn an_enum_number_with_aliases_gets_its_first_name() {
    let schema = proto3(
        "message M { repeated E a = 1; }
        enum E { option allow_alias = true; A = 0; B = 0; C = 1; D = 1; F = 1; G = 0; }",
    );
    both_ways(&schema, &json!({"a": ["A", "C"]}), b"\x0a\x02\0\x01");
}

#[test]
fn protobuf_drops_nothing() {
    let schema = proto3("message M { oneof o { uint32 a = 1; M b = 2; } }");
    assert_eq!(schema.decode(&First, b"\x18\x05").unwrap(), json!({"3": 5}));
    fails(schema.decode(&First, b"\x08\x05\0"), "tag");
    fails(
        schema.encode_value(&First, &json!({"c": 1})),
        "no field \"c\"",
    );
    fails(
        schema.encode_value(&First, &json!({"a": 1, "b": {}})),
        "only one",
    );
    fails(
        schema.encode_value(&First, &json!({"b": {"a": -1}})),
        "/b/a: expected",
    );
}

#[test]
fn indexes_may_count_map_entries_or_not() {
    let schema = proto3(
        "package p; message M { map<bool, bool> m = 1;
        message A { bool a = 1; } message B { bool b = 2; } }",
    );
    assert_eq!(schema.encode_value(&First, &json!({})).unwrap().0, [0]);
    assert_eq!(
        schema
            .encode_value(&Message::Named("M.B".into()), &json!({}))
            .unwrap()
            .0,
        [4, 0, 4]
    );
    for (index, tag, name) in [(2, 8, "a"), (4, 16, "b"), (0, 8, "a"), (2, 16, "b")] {
        let bytes = [4, 0, index, tag, 1];
        let (message, payload) = Message::read_indexes(&bytes).unwrap();
        assert_eq!(
            schema.decode(&message, payload).unwrap(),
            json!({name: true})
        );
    }
    fails(schema.decode(&Message::Indexes(vec![1]), b""), "no message");
    fails(Message::read_indexes(&[4, 0]), "indexes");
}

#[test]
fn protobuf_without_a_schema() {
    let shown = decode_raw_protobuf(b"\x08\x01\x08\x02\x12\x02hi\x1a\x02\x08\x03\x22\x02\0\xff");
    assert_eq!(
        shown.unwrap(),
        json!({"1": [1, 2], "2": "hi", "3": {"1": 3}, "4": "00 ff"})
    );
}

#[test]
fn json_values_are_validated() {
    let cases = json!([
        [{"type": ["integer", "null"]}, 1.0, 1.5, "alternatives"],
        [{"multipleOf": 0.01}, 49.99, 0.005, "multiple"],
        [{"exclusiveMinimum": 1}, "other type", 1, "exclusiveMinimum"],
        [{"maxLength": 1}, "\u{e9}", "ab", "maxLength"],
        [{"pattern": "^[\\w-]{1,255}$"}, "a-1", "\u{e9}", "a match"],
        [{"not": {"const": {"a": 1, "b": 2}}}, 1, {"b": 2, "a": 1}, "not"],
        [{"oneOf": [{"minimum": 1}, {"maximum": 2}]}, 3, 2, "only one"],
        [{"if": {"minimum": 5}, "then": {"enum": [7]}}, 1, 6, "listed"],
        [{"items": {"required": ["a"]}}, [{"a": 1}], [{}], "/0/a: this required"],
        [{"uniqueItems": true}, [1, "1"], [1, 1.0], "unique"],
        [{"items": {"enum": [0, 1e18]}}, [-0.0, 10_u64.pow(18)], [1], "listed"],
        [{"contains": {"const": 1}}, [2, 1], [2], "contains"],
        [{"dependencies": {"a": ["b"]}}, {}, {"a": 1}, "/b: "],
        [{"patternProperties": {"^a": true}, "additionalProperties": false}, {"ab": 1}, {"b": 1}, "/b: "],
    ]);
    for case in cases.as_array().unwrap() {
        let schema = json_schema(&case[0]);
        both_ways(&schema, &case[1], case[1].to_string().as_bytes());
        fails(
            schema.encode_value(&First, &case[2]),
            case[3].as_str().unwrap(),
        );
    }
    let schema = json_schema(&json!({"not": {"pattern": "(?=a)"}}));
    fails(schema.encode_value(&First, &json!("a")), "look-around");
    fails(schema.decode(&First, b"1 2"), "trailing");
    assert_eq!(
        schema.decode(&First, b"1.00000000000000000001").unwrap(),
        "1.00000000000000000001"
    );
}

#[test]
fn ids() {
    assert_eq!(
        id::split(&[0, 0, 0, 1, 2, 9]),
        Some((id::SchemaId::Number(258), &[9][..]))
    );
    assert_eq!(
        id::split(&[1; 17]).unwrap().0.to_string(),
        "01010101-0101-0101-0101-010101010101"
    );
    for bytes in [&[0; 4][..], &[1; 16], &[2; 20]] {
        assert_eq!(id::split(bytes), None);
    }
}
