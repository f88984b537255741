//! Protobuf schemas that Confluent's registry accepts. They were refused as long as registering
//! needed the approval of a compiler.

use base64::prelude::{BASE64_STANDARD, Engine};
use prost::Message as _;
use prost_reflect::DescriptorPool;
use prost_reflect::prost_types::FileDescriptorProto;
use serde_json::{Value, json};

use super::{fails, proto3};
use crate::EncodeValue as _;
use ottla_schema::Format::Protobuf;
use ottla_schema::Message::{First, Named};
use ottla_schema::admission::flaw;
use ottla_schema::{Import, Schema};

const DESCRIPTOR: &str = "google/protobuf/descriptor.proto";

#[track_caller]
fn parse(text: &str) -> Schema {
    Schema::parse(Protobuf, text, &[]).expect(text)
}

/// The canonical text on one line, without its first statement.
fn printed(schema: &Schema) -> String {
    let lines = schema.canonical().lines().skip(1).map(str::trim);
    let lines: Vec<_> = lines.filter(|line| !line.is_empty()).collect();
    lines.join(" ").replace('"', "'")
}

#[track_caller]
fn both_ways(schema: &Schema, value: &Value, bytes: &[u8]) {
    assert_eq!(schema.encode_value(&First, value).unwrap().1, bytes);
    assert_eq!(&schema.decode(&First, bytes).unwrap(), value);
}

#[test]
fn these_forms_are_printed_compared_and_used() {
    for (syntax, text, expected) in [
        (
            3,
            "package db-1.2shop.order-items; message M { N n = 1; map<bool, N> by-id = 2; } message N {}",
            "package db-1.2shop.order-items; message M { .db-1.2shop.order-items.N n = 1; \
             map<bool, .db-1.2shop.order-items.N> by-id = 2; } message N { }",
        ),
        (3, "message M { bool Mask0x2Dh = 1; }", ""),
        (
            3,
            "message M { string _id = 1; string id = 2; string ID = 3; }",
            "",
        ),
        (
            3,
            "message M { string _id = 1; optional string id = 2; }",
            "",
        ),
        (3, "message M { reserved '_id'; reserved 'a-b'; }", ""),
        (
            3,
            "message M { reserved 1 to 5; reserved 2; bool a = 1; }",
            "",
        ),
        (3, "message M { int32 a = 1 [default = 5]; }", ""),
        (3, "message M { bytes default = 1; }", ""),
        (3, "message M { bytes a = 1 [(b).default = 2]; }", ""),
        (3, "import 'absent.proto'; message M { }", ""),
        (
            2,
            "message M { option message_set_wire_format = true; extensions 4 to max; }",
            "",
        ),
        (3, "message M { } enum A { X = 0; } enum B { X = 0; }", ""),
        (3, "message M { .M.a a = 1; message a { } }", ""),
        (
            3,
            "option (a) = [1]; option b = 'c'; message M { option (d).e = -1.5; }",
            "",
        ),
        (
            3,
            "message M { bool a = 1 [(z) = X, deprecated = true, packed = 7,
            (y) = { s: '\u{e9}' \"\\n\" n: -1; m < [p.q]: 2.5 > n: [2] l [{}] }]; }",
            "message M { bool a = 1 [deprecated = true, (y) = { l: {  }, m: { [p.q]: 2.5 }, n: [-1, 2], s: '\u{e9}\\n' }, \
             (z) = X, packed = 7]; }",
        ),
        (
            2,
            "message M { extensions 5, 7 to 9 [(a) = 1]; extensions 20 [(b) = { c: 1; }]; }",
            "message M { extensions 20 [(b) = { c: 1 }]; extensions 5 [(a) = 1]; extensions 7 to 9 [(a) = 1]; }",
        ),
        (
            2,
            "message M { message A { } repeated group G = 1 [deprecated = true] { optional bool b = 1; } \
             message B { } oneof o { bool c = 2; group H = 3 { } } message C { } }",
            "",
        ),
        (
            2,
            "message M { extensions 9; } extend .M { optional group G = 9 { } } message N { }",
            "",
        ),
    ] {
        let schema = parse(&format!("syntax = 'proto{syntax}'; {text}"));
        let expected = if expected.is_empty() { text } else { expected };
        assert_eq!(printed(&schema), expected);
        assert!(flaw(&schema).is_none(), "{text}");
        for form in [schema.canonical(), &schema.normalized()] {
            let again = parse(form);
            assert_eq!(again.canonical(), form);
            assert!(again.incompatibilities(&schema).is_empty(), "{text}");
        }
        let described = parse(&schema.serialized().unwrap());
        assert_eq!(described.record_names(), schema.record_names());
        schema.decode(&First, b"").expect(text);
    }
}

#[test]
fn similar_fields_keep_their_names_in_records() {
    let schema = proto3(
        "message M { int32 _id = 1; optional int32 id = 2; int32 ID = 3; int32 user_name = 4; int32 username = 5; }",
    );
    let value = json!({"_id": 1, "id": 0, "ID": 3, "user_name": 0, "username": 5});
    both_ways(&schema, &value, b"\x08\x01\x10\0\x18\x03\x28\x05");
    let by_json_name = schema.encode_value(&First, &json!({"userName": 4}));
    assert_eq!(by_json_name.unwrap().1, b"\x20\x04");
    let twins = proto3("message M { int32 a_b = 1; int32 a__b = 2; }");
    both_ways(&twins, &json!({"a_b": 1, "a__b": 2}), b"\x08\x01\x10\x02");
    fails(twins.encode_value(&First, &json!({"aB": 1})), "no field");
    // Python refuses a descriptor in which a oneof has the name of a field.
    let bytes = BASE64_STANDARD
        .decode(schema.serialized().unwrap())
        .unwrap();
    let file = FileDescriptorProto::decode(&bytes[..]).unwrap();
    assert_eq!(file.message_type[0].oneof_decl[0].name(), "X_id");
}

/// The library ignored this option in source text, because it had not interpreted it yet.
#[test]
fn a_record_is_packed_as_its_schema_says() {
    let value = json!({"a": [1]});
    both_ways(
        &proto3("message M { repeated int32 a = 1 [packed = false]; }"),
        &value,
        b"\x08\x01",
    );
    both_ways(
        &parse("message M { repeated int32 a = 1 [packed = true]; }"),
        &value,
        b"\x0a\x01\x01",
    );
}

#[test]
fn enums_share_a_constant_in_records() {
    let schema = proto3(
        "package db-1; message M { A a = 1; B b = 2; C c = 3; }
        enum A { N = 0; X = 1; } enum B { N = 0; X = 2; } enum C { N = 0; X = 3; }",
    );
    let value = json!({"a": "X", "b": "X", "c": "X"});
    both_ways(&schema, &value, b"\x08\x01\x10\x02\x18\x03");
    schema
        .encode_value(&Named("db-1.M".to_owned()), &value)
        .unwrap();
}

#[test]
fn a_group_is_not_a_message_field() {
    let group = parse("message M { optional group G = 1 { optional int32 n = 1; } }");
    both_ways(&group, &json!({"g": {"n": 5}}), b"\x0b\x08\x05\x0c");
    assert_eq!(
        parse(&group.serialized().unwrap()).canonical(),
        group.canonical()
    );
    let message = parse("message M { optional G g = 1; message G { optional int32 n = 1; } }");
    assert_eq!(
        group.incompatibilities(&message),
        ["/M/g: field 1 is optional group .M.G for the reader, but optional .M.G for the writer"]
    );
    let changed = parse("message M { optional group G = 1 { optional string n = 1; } }");
    assert_eq!(changed.incompatibilities(&group).len(), 1);
}

/// Older Python clients register this file for every schema that has custom options.
#[test]
fn descriptor_proto_is_a_schema_like_any_other() {
    let file = DescriptorPool::global()
        .get_file_by_name(DESCRIPTOR)
        .unwrap();
    let schema = parse(&BASE64_STANDARD.encode(file.encode_to_vec()));
    assert!(flaw(&schema).is_none());
    assert!(schema.incompatibilities(&schema).is_empty());
    let value = json!({"file": []});
    both_ways(&schema, &value, b"");
    let user = format!(
        "import '{DESCRIPTOR}'; extend google.protobuf.FileOptions {{ optional float o = 5000; }} option (o) = 1;"
    );
    let import = Import {
        name: DESCRIPTOR,
        text: schema.canonical(),
    };
    let user = Schema::parse(Protobuf, &user, &[import]).unwrap();
    assert!(user.canonical().contains("option (o) = 1.0;"));
    // The library panics if a standard option has another type.
    let redefined = parse(
        "package google.protobuf; message M { repeated int32 a = 1 [packed = true]; }
        message FieldOptions { repeated bool packed = 2 [packed = true]; }",
    );
    both_ways(&redefined, &json!({"a": [1]}), b"\x0a\x01\x01");
}

/// A newer `protoc` writes options that the built-in `descriptor.proto` does not have.
#[test]
fn a_descriptor_loses_the_options_that_nothing_defines() {
    let schema = parse(&BASE64_STANDARD.encode(b"\x42\x06\x0a\x01p\xc0\x3e\x01"));
    assert_eq!(printed(&schema), "option java_package = 'p';");
}

/// Stored texts, and the ids that depend on them, were printed from the library's descriptors.
#[test]
fn defined_options_and_defaults_keep_their_canonical_text() {
    let accented = '\u{e9}';
    let schema = parse(&format!(
        r"package p; import '{DESCRIPTOR}';
        message O {{ optional int32 n = 1; repeated E e = 2; map<int32, string> m = 3; optional O o = 4; }}
        enum E {{ option allow_alias = true; A = 0; B = 1; }}
        extend google.protobuf.MessageOptions {{ repeated double d = 5001; optional O o = 5000; }}
        message M {{ option (d) = 2; option (o).o.n = 0x10; option (.p.d) = 1e30; option (o).e = B;
            option (o).m = {{ key: 1 }}; option deprecated = true;
            optional bytes a = 1 [default = '{accented}\0\'']; optional float b = 2 [default = 16777217];
            optional uint64 c = 3 [default = 0xffffffffffffffff]; optional E e = 4 [default = B];
            optional double f = 5 [default = -inf]; reserved 10 to 11; }}"
    ));
    let expected = r"message M { option deprecated = true; option (p.o) = { e: [B], m: [{ key: 1, value: '' }], o: { n: 16 } };
        option (p.d) = 2.0; option (p.d) = 1e30; reserved 10 to 11; optional bytes a = 1 [default = '\xc3\xa9\x00\''];
        optional float b = 2 [default = 16777216.0]; optional uint64 c = 3 [default = 18446744073709551615];
        optional .p.E e = 4 [default = B]; optional double f = 5 [default = -inf]; }";
    let expected: Vec<_> = expected.lines().map(str::trim).collect();
    let text = printed(&schema);
    assert!(text.contains(&expected.join(" ")), "{text}");
    assert_eq!(
        parse(&schema.serialized().unwrap()).canonical(),
        schema.canonical()
    );
}

#[test]
fn a_flawed_schema_can_be_compared_but_not_registered() {
    for (text, reason) in [
        (
            "message M { bool a = 1;\nbool b = 1; }",
            "1: field number '1' is already used",
        ),
        (
            "message M { bool a = 1;\nbool a = 2; }",
            "1: name 'a' is defined twice",
        ),
        (
            "message M {}\nenum M { X = 0; }",
            "6: name 'M' is defined twice",
        ),
        (
            "import 'money.proto'; message M {\nMoney m = 1; }",
            "1: name 'Money' is not defined, and the import \"money.proto\" is not among",
        ),
        (
            "message M {\ngoogle.protobuf.Timestamp t = 1; }",
            "1: name 'google.protobuf.Timestamp' is defined in \"google/protobuf/timestamp.proto\"",
        ),
        (
            "message M {\n.google.type.PostalAddress a = 1; }",
            "1: name '.google.type.PostalAddress' is defined in",
        ),
        (
            "\nimport 'google/type/localized_text.proto';",
            "1: Confluent's Java client does not have",
        ),
    ] {
        let schema = proto3(text);
        fails(
            flaw(&schema).map_or(Ok(()), Err),
            &format!("line 2, column {reason}"),
        );
        assert!(flaw(&parse(schema.canonical())).is_some(), "{text}");
    }
    for second in ["b = 1", "a = 2 [json_name = 'b']"] {
        let twice = proto3(&format!("message M {{ bool a = 1; bool {second}; }}"));
        fails(twice.decode(&First, b""), "the schema does not compile");
    }
}

#[test]
fn a_missing_reference_can_be_added_in_the_next_version() {
    let name = "google/type/localized_text.proto";
    let own_copy =
        "syntax = 'proto3'; package google.type; message LocalizedText { string text = 1; }";
    for (name, import, field) in [
        (name, own_copy, "google.type.LocalizedText"),
        ("money.proto", "package p; message Money {}", "p.Money"),
    ] {
        let text = format!("syntax = 'proto3'; import '{name}'; message M {{ {field} a = 1; }}");
        let old = parse(&text);
        let new = Schema::parse(Protobuf, &text, &[Import { name, text: import }]).unwrap();
        assert!(flaw(&old).is_some() && flaw(&new).is_none(), "{name}");
        assert!(new.incompatibilities(&old).is_empty(), "{name}");
        for other in ["string", "M"] {
            let other = proto3(&format!("message M {{ {other} a = 1; }}"));
            assert_eq!(other.incompatibilities(&old).len(), 1, "{name}");
        }
    }
    let stored = proto3(&format!(
        "import '{name}'; message M {{ google.type.LocalizedText a = 1; }}"
    ));
    let value = json!({"a": {"text": "x", "language_code": ""}});
    both_ways(&stored, &value, b"\x0a\x03\x0a\x01x");
}

/// Python's serializer counts this file as built in, and its producers could always register such a
/// schema.
#[test]
fn a_descriptor_needs_no_reference_to_localized_text() {
    let source = proto3(
        "import 'google/type/localized_text.proto'; message M { google.type.LocalizedText a = 1; }",
    );
    assert!(flaw(&source).is_some());
    assert!(flaw(&parse(&source.serialized().unwrap())).is_none());
}

/// The parser copies the options for each range, and the name of an extended message for each
/// field.
#[test]
fn what_the_parser_copies_is_limited() {
    let ranges = vec!["1"; 1000].join(",");
    let text = format!(
        "message M {{ extensions {ranges} [a = '{}']; }}",
        "x".repeat(1000)
    );
    fails(
        Schema::parse(Protobuf, &text, &[]),
        "options of extension ranges",
    );
    let text = format!("extend {} {{}}", "a-".repeat(1000));
    fails(Schema::parse(Protobuf, &text, &[]), "a name exceeds");
}

/// For the parser, only braces nest within the value of an option.
#[test]
fn an_open_bracket_does_not_lift_the_limit_on_copies() {
    let ranges = vec!["1 to 1"; 1000].join(",");
    let value = "x".repeat(1000);
    let text = format!("message M {{ option a = {{ [ }}; extensions {ranges} [a = '{value}']; }}");
    fails(
        Schema::parse(Protobuf, &text, &[]),
        "options of extension ranges",
    );
}

/// The library panics if a standard option has another type, and a message can stand for a part of
/// the package's name.
#[test]
fn a_nested_message_does_not_redefine_the_standard_options() {
    let schema = parse(
        "package google; message M { repeated int32 a = 1 [packed = true]; }
        message protobuf { message FieldOptions { repeated bool packed = 2 [packed = true]; } }",
    );
    both_ways(&schema, &json!({"a": [1]}), b"\x0a\x01\x01");
}

#[track_caller]
fn flawed(text: &str, reason: &str) -> Schema {
    let schema = parse(text);
    fails(flaw(&schema).map_or(Ok(()), Err), reason);
    assert!(flaw(&parse(schema.canonical())).is_some(), "{text}");
    assert!(schema.incompatibilities(&schema).is_empty(), "{text}");
    schema
}

#[test]
fn a_malformed_map_entry_is_an_ordinary_message() {
    let schema = flawed(
        "message M { repeated AEntry a = 1;\nmessage AEntry { option map_entry = true; optional bool key = 1; } }",
        "line 2, column 1: a map entry",
    );
    both_ways(&schema, &json!({"a": [{"key": true}]}), b"\x0a\x02\x08\x01");
}

/// The library would read and write it as a map, which is not a group.
#[test]
fn a_group_cannot_be_a_map_entry() {
    let text = "message M { repeated group G = 1 { option map_entry = true; optional bool key = 1; optional bool value = 2; } }";
    fails(Schema::parse(Protobuf, text, &[]), "a group cannot be");
}

#[test]
fn extensions_that_share_a_number_are_shown_by_it() {
    let schema = flawed(
        "message M { extensions 1; } extend M { optional int32 a = 1;\noptional bool b = 1; }",
        "line 2, column 1: another extension",
    );
    assert_eq!(schema.decode(&First, b"\x08\x01").unwrap(), json!({"1": 1}));
}

#[test]
fn a_new_enum_needs_distinct_constants() {
    flawed("\nenum E { }", "line 2, column 1: an enum must have");
    flawed(
        "enum E { A = 0;\nA = 1; }",
        "line 2, column 1: name 'A' is defined twice",
    );
}

#[test]
fn an_extension_or_a_method_may_lack_a_built_in_import() {
    for text in [
        "extend google.protobuf.FieldOptions { optional bool a = 5000; }",
        "message M { extensions 1; } extend M { optional google.type.Date a = 1; }",
        "message M { } service S { rpc R(M) returns (google.protobuf.Empty); }",
    ] {
        flawed(text, "import that file");
    }
}

#[test]
fn an_option_can_be_infinite() {
    for value in ["inf", "-inf", "nan"] {
        let schema = parse(&format!(
            "import '{DESCRIPTOR}'; extend google.protobuf.FileOptions {{ optional double o = 5000; }} option (o) = {value};"
        ));
        assert!(printed(&schema).contains(&format!("option (o) = {value};")));
        let described = parse(&schema.serialized().unwrap());
        assert_eq!(described.canonical(), schema.canonical());
        let undefined = format!("message M {{ double a = 1 [default = {value}]; }}");
        assert_eq!(printed(&proto3(&undefined)), undefined);
    }
}
