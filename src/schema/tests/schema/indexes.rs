//! Protobuf's message indexes, where clients disagree on them.

use serde_json::json;

use super::{fails, proto3};
use ottla_schema::Message::{First, Indexes, Named};
use ottla_schema::indexes::doubt;
use ottla_schema::{Format, Schema};

/// Python's index 1 is `Charge`, and Java's is `Refund`. A refund of 70 was shown as a charge
/// of 70.
#[test]
fn a_record_that_fits_two_messages_is_not_guessed() {
    let unknown_field = b"\x08\x46\x48\x01".as_slice();
    let seventy = b"\x08\x46".as_slice();
    let inner = b"\x0a\x02\x10\x46".as_slice();
    for (charge, refund, payload, expected) in [
        ("int64 charged = 1;", "int64 refunded = 1;", seventy, None),
        ("int64 charged = 1;", "int64 refunded = 1;", b"", None),
        (
            "int64 charged = 1;",
            "int64 refunded = 1;",
            unknown_field,
            None,
        ),
        ("int64 sum = 1;", "sint64 sum = 1;", seventy, None),
        (
            "int64 sum = 1;",
            "int64 sum = 1;",
            seventy,
            Some(json!({"sum": 70})),
        ),
        (
            "int64 charged = 1;",
            "int64 refunded = 2;",
            seventy,
            Some(json!({"charged": 70})),
        ),
        (
            "int64 charged = 2;",
            "int64 refunded = 1;",
            seventy,
            Some(json!({"refunded": 70})),
        ),
        (
            "string card = 1;",
            "int64 refunded = 1;",
            unknown_field,
            Some(json!({"refunded": 70, "9": 1})),
        ),
        (
            "One one = 1;",
            "Two two = 1;",
            inner,
            Some(json!({"two": {"b": 70}})),
        ),
    ] {
        let schema = proto3(&format!(
            "message Payment {{ map<string, string> tags = 1; message Charge {{ {charge} }} message Refund {{ {refund} }} }}
            message One {{ int64 a = 1; }} message Two {{ int64 b = 2; }}"
        ));
        let decoded = schema.decode(&Indexes(vec![0, 1]), payload);
        match expected {
            Some(value) => assert_eq!(decoded.unwrap(), value),
            None => fails(decoded, "may be a Payment.Charge or a Payment.Refund"),
        }
    }
}

#[test]
fn a_producer_learns_which_messages_other_clients_would_mistake() {
    let schema = proto3(
        "message M { message Before {} map<bool, bool> m = 1; message A { message Deep {} } message B {} } message Top {}",
    );
    let about = |name: &str| doubt(&schema, &Named(name.to_owned()));
    assert_eq!(doubt(&schema, &First), None);
    for name in ["M", "M.Before", "Top"] {
        assert_eq!(about(name), None, "{name}");
    }
    for name in ["M.A.Deep", "M.B"] {
        assert!(about(name).unwrap().contains("may fail to read"), "{name}");
    }
    let warning = about("M.A").unwrap();
    assert!(
        warning.contains("may read these records as M.B"),
        "{warning}"
    );
}

#[test]
fn java_does_not_count_a_group() {
    let text = "message M { optional group G = 1 { optional bool g = 1; } message A { optional bool a = 2; } }";
    let schema = Schema::parse(Format::Protobuf, text, &[]).unwrap();
    for index in [0, 1] {
        let decoded = schema.decode(&Indexes(vec![0, index]), b"\x10\x01");
        assert_eq!(decoded.unwrap(), json!({"a": true}));
    }
    assert!(doubt(&schema, &Named("M.A".to_owned())).is_some());
}
