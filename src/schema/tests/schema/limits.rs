//! Input at and beyond the limits. Test threads have the stack of 2 MiB that must be enough.

use serde_json::{Value, json};

use super::{avro, fails, json_schema, proto3, record};
use crate::EncodeValue as _;
use ottla_schema::Format::{Avro, Json, Protobuf};
use ottla_schema::Message::First;
use ottla_schema::limits::{IMPORTS_MAX, SCHEMA_BYTES_MAX};
use ottla_schema::{Import, Schema, decode_raw_protobuf};

fn nest(open: &str, core: &str, close: &str, depth: usize) -> String {
    [&open.repeat(depth), core, &close.repeat(depth)].concat()
}

#[test]
fn sizes() {
    let text = " ".repeat(SCHEMA_BYTES_MAX - 2) + "{}";
    let import = Import {
        name: "a",
        text: &text,
    };
    Schema::parse(Json, &text, &[]).unwrap();
    fails(
        Schema::parse(Json, &format!("{text} "), &[]),
        "900001 bytes",
    );
    fails(
        Schema::parse(Json, "{}", &[import; 5]),
        "with its references",
    );
    fails(
        Schema::parse(Json, "{}", &[import; IMPORTS_MAX + 1]),
        "101 references",
    );
    fails(
        Schema::parse(Json, &json!({"anyOf": vec![true; 50_000]}).to_string(), &[]),
        "declarations",
    );
    let name = "a".repeat(1001);
    fails(
        Schema::parse(
            Avro,
            &record(&format!("{name}.R"), &json!("int")).to_string(),
            &[],
        ),
        "a name exceeds",
    );
    fails(
        Schema::parse(Protobuf, &format!("extend {name} {{}}"), &[]),
        "a name exceeds",
    );
    proto3(&format!(
        "option java_package = '{}';",
        "\u{e9}".repeat(100_000)
    ));
}

#[test]
fn nested_schemas() {
    for (format, open, core, limit) in [
        (Avro, r#"{"type":"array","items":"#, "\"int\"", 127),
        (Json, r#"{"not":"#, "true", 127),
        (Protobuf, "message M {", "", 31),
    ] {
        let parse = |depth| Schema::parse(format, &nest(open, core, "}", depth), &[]);
        let schema = parse(limit).unwrap();
        assert!(schema.incompatibilities(&schema).is_empty());
        fails(parse(limit + 1), "nesting");
        fails(parse(30_000), "nesting");
    }
    fails(
        Schema::parse(
            Protobuf,
            &nest("message M { option a = { > };", "", "}", 10_000),
            &[],
        ),
        "nesting",
    );
}

#[test]
fn nested_options() {
    let parse = |dots, depth| {
        let path = ".m".repeat(dots);
        let value = nest("m <", "", ">", depth);
        let text = format!("import 'google/protobuf/descriptor.proto'; message M {{ optional M m = 1; }}
            extend google.protobuf.FileOptions {{ optional M o = 5000; }} option (o){path} = {{ {value} }};");
        Schema::parse(Protobuf, &text, &[])
    };
    parse(0, 30).unwrap();
    for (dots, depth) in [(31, 30), (10_000, 0), (0, 10_000)] {
        fails(parse(dots, depth), "nesting");
    }
}

#[test]
fn public_imports_with_exponentially_many_paths() {
    let mut files = vec![("0".to_owned(), "package p;".to_owned())];
    for n in 0..60 {
        files.push((
            (n + 1).to_string(),
            format!("{} import public '{n}';", files[n].1),
        ));
    }
    let imports: Vec<_> = files
        .iter()
        .map(|(name, text)| Import { name, text })
        .collect();
    fails(
        Schema::parse(Protobuf, "import '60';", &imports),
        "public imports",
    );
}

/// Each type has two fields of the previous one, so a value without any bytes doubles at each step.
fn doubling(length: usize) -> Schema {
    let mut types = vec![record("T0", &json!("null"))];
    for n in 0..length {
        let fields = ["a", "b"].map(|name| json!({"name": name, "type": format!("T{n}")}));
        types.push(json!({"type": "record", "name": format!("T{}", n + 1), "fields": fields}));
    }
    Schema::parse(
        Avro,
        &format!("\"T{length}\""),
        &[Import {
            name: "T",
            text: &Value::from(types).to_string(),
        }],
    )
    .unwrap()
}

#[test]
fn chains_of_named_types() {
    let short = doubling(90);
    let long = doubling(1000);
    assert!(short.incompatibilities(&short).is_empty());
    assert!(long.incompatibilities(&long)[0].contains("limit"));
    fails(short.decode(&First, b""), "MiB");
    fails(long.decode(&First, b""), "nesting");
    // This is the deepest schema whose records, after the first, are decoded on the caller's stack.
    let shallow = doubling(14);
    let decode = || shallow.decode(&First, b"").unwrap();
    assert_eq!(decode(), decode());
}

#[test]
fn chains_and_cycles_of_references() {
    let chain = |length| {
        let link = |n| json!({"allOf": vec![json!({"$ref": format!("#/all/{n}")}); 2]});
        let all: Value = (1..=length).map(link).chain([json!(true)]).collect();
        json_schema(&json!({"$ref": "#/all/0", "all": all}))
    };
    let short = chain(60);
    let long = chain(1000);
    assert!(short.incompatibilities(&short).is_empty());
    assert!(long.incompatibilities(&long)[0].contains("limit"));
    fails(short.encode_value(&First, &json!(1)), "limit");
    fails(
        json_schema(&json!({"not": {"$ref": "#"}})).encode_value(&First, &json!(1)),
        "limit",
    );
}

#[test]
fn wide_comparisons() {
    let branches: Vec<_> = (0..2000).map(|n| json!({"const": n})).collect();
    let old = json_schema(&json!({"oneOf": branches}));
    assert!(old.incompatibilities(&old).is_empty());
    // No branch keeps its place or its shape, so each is tried against half of the others.
    let wider: Vec<_> = (0..2000).rev().map(|n| json!({"enum": [n, -1]})).collect();
    assert!(json_schema(&json!({"oneOf": wider})).incompatibilities(&old)[0].contains("limit"));
    assert_eq!(
        json_schema(&json!({"const": 1}))
            .incompatibilities(&json_schema(&json!({"enum": branches})))
            .len(),
        50
    );
}

#[test]
fn deep_records() {
    let list = avro(&record("R", &json!(["null", "R"])));
    let bytes = |depth| [vec![2; depth], vec![0]].concat();
    assert_eq!(
        list.encode_value(&First, &list.decode(&First, &bytes(49)).unwrap())
            .unwrap()
            .1,
        bytes(49)
    );
    fails(list.decode(&First, &bytes(100_000)), "nesting");
    let arrays = nest(r#"{"type":"array","items":"#, "\"int\"", "}", 127);
    let arrays = Schema::parse(Avro, &arrays, &[]).unwrap();
    let nested = |depth| arrays.decode(&First, &[vec![2; depth], vec![0; depth + 1]].concat());
    nested(100).unwrap();
    fails(nested(101), "nesting");
    let mut endless = record("R", &json!("R"));
    endless["fields"][0]["default"] = json!({});
    fails(avro(&endless).encode_value(&First, &json!({})), "nesting");

    let schema = proto3("message M { M m = 1; }");
    let bytes = |depth| {
        (0..depth).fold(Vec::new(), |inner, _| {
            let mut outer = Vec::new();
            prost::encoding::bytes::encode(1, &inner, &mut outer);
            outer
        })
    };
    let deepest = schema.decode(&First, &bytes(100)).unwrap();
    assert_eq!(schema.encode_value(&First, &deepest).unwrap().1, bytes(100));
    fails(
        schema.encode_value(&First, &json!({"m": deepest})),
        "nesting",
    );
    fails(schema.decode(&First, &bytes(5000)), "nesting");
    assert!(
        decode_raw_protobuf(&bytes(5000))
            .unwrap()
            .pointer(&"/1".repeat(50))
            .unwrap()
            .is_string()
    );
    fails(
        json_schema(&json!(true)).decode(&First, &[b'['; 5000]),
        "nesting",
    );
}

#[test]
fn large_records() {
    let huge = b"\xfe\xff\xff\xff\xff\xff\xff\xff\x7f";
    fails(
        avro(&json!({"type": "array", "items": "null"})).decode(&First, huge),
        "MiB",
    );
    fails(avro(&json!("string")).decode(&First, huge), "MiB");
    fails(
        proto3("message M { repeated M m = 1; }").decode(&First, &b"\x0a\0".repeat(200_000)),
        "MiB",
    );
    fails(
        json_schema(&json!(true)).decode(&First, format!("[{}0]", "0,".repeat(700_000)).as_bytes()),
        "MiB",
    );
}

#[test]
fn unions_with_exponentially_many_readings() {
    let schema = avro(&record("A", &json!(["A", record("B", &json!(["A", "B"]))])));
    fails(
        schema.encode_value(&First, &nest("{\"a\":", "1", "}", 45).parse().unwrap()),
        "limit",
    );
}
