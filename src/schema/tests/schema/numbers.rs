//! Numbers that a double cannot hold.

use serde_json::json;

use super::{avro, fails, json_schema, proto3, record};
use ottla_schema::Format::Json;
use ottla_schema::Message::First;
use ottla_schema::{Schema, exact};

/// Numbers of 16 and 17 digits used to be rounded in silence.
#[test]
fn a_decoded_number_is_the_stored_one() {
    let schema = json_schema(&json!(true));
    let decode = |text: &str| schema.decode(&First, text.as_bytes());
    for stored in [
        "90071992547409.93",
        "999999999999999.99",
        "-0.10000000000000001",
        "9007199254740993.0",
        "18446744073709551616",
        "100000000000000000001",
        "1e-400",
        "1E+400",
        "4.9e-324",
    ] {
        let record = format!(r#"{{"a\"1e999":["\\", {stored}]}}"#);
        assert_eq!(
            decode(&record).unwrap(),
            json!({"a\"1e999": ["\\", stored]})
        );
    }
    for (stored, shown) in [
        ("90071992547409.94", json!(90_071_992_547_409.94)),
        ("0.30000000000000004", json!(0.1 + 0.2)),
        ("12.500000000000000000", json!(12.5)),
        ("1E+2", json!(100.0)),
        ("0e999", json!(0.0)),
        ("18446744073709551615", json!(u64::MAX)),
    ] {
        assert_eq!(decode(stored).unwrap(), shown);
    }
    for invalid in ["{1e400 :1}", "01e400", "1.e400", "1e400e1", "\"1e400\\"] {
        fails(decode(invalid), "invalid JSON");
    }
}

/// Validation used to judge the nearest double, while the record got the given digits.
#[test]
fn validation_judges_the_digits_that_are_written() {
    for (schema, valid, invalid) in [
        (
            r#"{"maximum":100}"#,
            "99.999999999999999999",
            "100.000000000000000001",
        ),
        (
            r#"{"minimum":-1}"#,
            "-0.999999999999999999",
            "-1.000000000000000001",
        ),
        (r#"{"exclusiveMinimum":0}"#, "1e-400", "-1e-400"),
        (
            r#"{"exclusiveMaximum":9007199254740993}"#,
            "9007199254740992.5",
            "9007199254740993.0",
        ),
        (
            r#"{"type":"integer"}"#,
            "123456789012345678901234567890",
            "1.000000000000000001",
        ),
        (
            r#"{"multipleOf":0.01}"#,
            "90071992547409.93",
            "90071992547409.935",
        ),
        (
            r#"{"multipleOf":3}"#,
            "100000000000000000002",
            "100000000000000000001",
        ),
        (r#"{"multipleOf":0.0625}"#, "1e300", "1e-300"),
        (
            r#"{"const":90071992547409.93}"#,
            "9007199254740993e-2",
            "90071992547409.94",
        ),
        (
            r#"{"maximum":999999999999999.99}"#,
            "999999999999999.99",
            "1e15",
        ),
        (
            r#"{"uniqueItems":true}"#,
            "[0.1, 0.10000000000000001]",
            "[1e20,100000000000000000000]",
        ),
        (
            r#"{"properties":{"a":{"maximum":1}}}"#,
            r#"{"a":1.000000000000000001,"a":1}"#,
            r#"{"a":1,"a":1.000000000000000001}"#,
        ),
    ] {
        let parsed = Schema::parse(Json, schema, &[]).unwrap();
        let encode = |text: &str| exact::encode(&parsed, &First, text.as_bytes());
        assert_eq!(encode(valid).expect(schema).1, valid.as_bytes());
        assert!(encode(invalid).is_err(), "{schema} allows {invalid}");
    }
}

#[test]
fn a_schema_with_a_long_number_is_compatible_with_its_stored_text() {
    let offered = Schema::parse(Json, r#"{"maximum":90071992547409.93}"#, &[]).unwrap();
    let stored = Schema::parse(Json, offered.canonical(), &[]).unwrap();
    assert_eq!(stored.canonical(), r#"{"maximum":90071992547409.94}"#);
    assert!(offered.incompatibilities(&stored).is_empty());
    assert!(stored.incompatibilities(&offered).is_empty());
}

/// The field `a` after encoding and decoding.
fn written(schema: &Schema, number: &str) -> Result<String, String> {
    let json = format!(r#"{{"a":{number}}}"#);
    let (_, payload) =
        exact::encode(schema, &First, json.as_bytes()).map_err(|it| it.to_string())?;
    Ok(schema.decode(&First, &payload).unwrap()["a"].to_string())
}

/// A decimal used to get the digits of the nearest double if those were few.
#[test]
fn a_decimal_gets_all_digits_of_a_number() {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 17});
    let avro = avro(&record("R", &json!(["string", decimal, "double"])));
    let protobuf = proto3(
        "import 'confluent/type/decimal.proto'; message M { confluent.type.Decimal a = 1; }",
    );
    for number in ["0.10000000000000001", "-99999999999999.99999999999999999"] {
        assert_eq!(
            written(&avro, number),
            Ok(format!(r#"{{"bytes":"{number}"}}"#))
        );
        assert_eq!(written(&protobuf, number), Ok(format!("\"{number}\"")));
    }
    assert_eq!(
        written(&protobuf, "15e20").unwrap(),
        "\"1500000000000000000000\""
    );
    fails(written(&protobuf, "1e-999999999"), "/a: expected");
}

/// C prints the double 49.99 as 49.990000000000002.
#[test]
fn a_decimal_takes_a_double_that_was_printed_with_more_digits() {
    let decimal = json!({"type": "bytes", "logicalType": "decimal", "precision": 38, "scale": 2});
    let schema = avro(&record("R", &decimal));
    assert_eq!(written(&schema, "49.990000000000002").unwrap(), "\"49.99\"");
    for other in ["49.990000000000001", "90071992547409.938", "1e-400"] {
        fails(written(&schema, other), "scale 2");
    }
}

#[test]
fn a_floating_point_field_takes_the_nearest_double() {
    let wrapper =
        "import 'google/protobuf/wrappers.proto'; message M { google.protobuf.DoubleValue a = 1; }";
    for schema in [
        avro(&record("R", &json!("double"))),
        proto3("message M { double a = 1; }"),
        proto3(wrapper),
    ] {
        let amount = written(&schema, "90071992547409.93");
        assert_eq!(amount.unwrap(), "90071992547409.94");
    }
    for schema in [
        avro(&record("R", &json!(["null", "string", "float"]))),
        proto3("message M { float a = 1; }"),
    ] {
        assert_eq!(written(&schema, "0.10000000000000000001").unwrap(), "0.1");
    }
}

/// The text "49.99" used to be stored as 2242976300.09.
#[test]
fn a_decimal_of_the_rest_proxy_is_a_number_or_bytes_that_fit() {
    for (precision, json, expected) in [
        (6, "49.99", Ok("49.99")),
        (6, "-3", Ok("-3.00")),
        (18, "90071992547409.93", Ok("90071992547409.93")),
        (6, "49.999", Err("scale 2")),
        (6, "10000", Err("precision 6")),
        (6, r#""\u0013\u0087""#, Ok("49.99")),
        (6, r#""\u000fB?""#, Ok("9999.99")),
        (6, r#""\u000fB@""#, Err("precision 6")),
        (6, r#""\u00f0\u00bd\u00c1""#, Ok("-9999.99")),
        (6, r#""49.99""#, Err("without quotes")),
        (18, r#""49.99""#, Err("without quotes")),
        (18, r#""9.99""#, Err("without quotes")),
        (18, r#""-1200""#, Err("without quotes")),
        (18, r#""\u000049.99""#, Ok("2242976300.09")),
        (18, r#""12""#, Ok("125.94")),
        (18, r#""1.5""#, Ok("32230.93")),
        (18, r#""1234""#, Ok("8253734.92")),
    ] {
        let decimal =
            json!({"type": "bytes", "logicalType": "decimal", "precision": precision, "scale": 2});
        for schema in [avro(&decimal), avro(&json!(["null", decimal]))] {
            let encoded = ottla_schema::rest::encode(&schema, &First, json.as_bytes());
            match expected {
                Ok(shown) => assert_eq!(
                    schema.decode(&First, &encoded.expect(json).1).unwrap(),
                    shown
                ),
                Err(reason) => fails(encoded, reason),
            }
        }
    }
}
