//! Records with Protobuf's groups.

use serde_json::json;

use super::{fails, proto3};
use ottla_schema::Message::First;
use ottla_schema::decode_raw_protobuf;

#[test]
fn an_unknown_group_appears_by_its_numbers() {
    let payload = b"\x0b\x08\x05\x13\x14\x0c\x10\x01";
    let group = json!({"1": 5, "2": {}});
    assert_eq!(
        decode_raw_protobuf(payload).unwrap(),
        json!({"1": group, "2": 1})
    );
    let schema = proto3("message M { bool b = 2; }");
    assert_eq!(
        schema.decode(&First, payload).unwrap(),
        json!({"b": true, "1": group})
    );
    fails(
        schema.decode(&First, b"\x0b\x08\x05"),
        "ends within a group",
    );
    fails(schema.decode(&First, b"\x0c"), "has not started");
    let deep = [[0x0b].repeat(20_000), [0x0c].repeat(20_000)].concat();
    fails(schema.decode(&First, &deep), "levels of nesting");
}
