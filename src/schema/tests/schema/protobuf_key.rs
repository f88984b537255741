//! The key of a Protobuf schema, against a model of Java's printers. The proof
//! `schemas/java-finds-protobuf` uses the real Wire.

use ottla_schema::identity::{has_same_indexes, key};
use ottla_schema::{Format, Schema};

use crate::EncodeValue as _;

fn parse(text: &str) -> Schema {
    Schema::parse(Format::Protobuf, text, &[]).unwrap_or_else(|error| panic!("{error}\n{text}"))
}

fn proto2(text: &str) -> Schema {
    parse(&format!("syntax = 'proto2'; {text}"))
}

#[derive(Clone, Copy, PartialEq)]
enum Printer {
    /// The user's file.
    Author,
    /// Java has parsed the text.
    Text,
    /// Java has the descriptor of a generated class.
    Generated,
    /// Java has built a descriptor from the text, as it does for a `DynamicMessage`.
    Dynamic,
}

enum Member {
    Field(u64, &'static str),
    Map(u64),
    Oneof(u64),
    Message(u64, Vec<Self>),
    Enum(u64),
}

struct Generator {
    state: u64,
    last_number: u64,
}

impl Generator {
    fn below(&mut self, limit: u64) -> u64 {
        self.state = self
            .state
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.state >> 33) % limit
    }

    fn members(&mut self, depth: usize) -> Vec<Member> {
        (0..self.below(7)).map(|_| self.member(depth)).collect()
    }

    fn member(&mut self, depth: usize) -> Member {
        // A oneof takes two numbers.
        self.last_number += 2;
        let number = self.last_number;
        match self.below(8) {
            0 => Member::Field(number, "optional int64"),
            1 => Member::Field(number, "repeated Top"),
            2 | 3 => Member::Map(number),
            4 => Member::Oneof(number),
            5 | 6 if depth < 2 => Member::Message(number, self.members(depth + 1)),
            _ => Member::Enum(number),
        }
    }
}

fn print(members: &[Member], printer: Printer, label: &str) -> String {
    let has_descriptor = matches!(printer, Printer::Generated | Printer::Dynamic);
    // Java prints by rank: fields, oneofs, messages, the entry types that it has made up, enums.
    let mut parts = Vec::new();
    for member in members {
        match member {
            Member::Field(n, kind) => {
                let option = if has_descriptor {
                    ""
                } else {
                    " [lazy = false]"
                };
                parts.push((0, format!("{kind} f{n} = {n}{option};")));
            }
            Member::Map(n) if has_descriptor => {
                let (rank, entry) = match printer {
                    Printer::Dynamic => (3, format!("tags{n}Entry")),
                    _ => (2, format!("Tags{n}Entry")),
                };
                parts.push((0, format!("repeated {entry} tags{n} = {n};")));
                let fields = format!("{label} string key = 1; {label} .shop.Top value = 2;");
                parts.push((
                    rank,
                    format!("message {entry} {{ option map_entry = true; {fields} }}"),
                ));
            }
            Member::Map(n) => parts.push((0, format!("map<string, Top> tags{n} = {n};"))),
            Member::Oneof(n) => {
                parts.push((
                    1,
                    format!("oneof o{n} {{ bool b{n} = {}; Top a{n} = {n}; }}", n + 1),
                ));
            }
            Member::Message(n, inner) => {
                parts.push((
                    2,
                    format!("message M{n} {{ {} }}", print(inner, printer, label)),
                ));
            }
            Member::Enum(n) => parts.push((4, format!("enum E{n} {{ E{n}_A = 0; }}"))),
        }
    }
    if printer != Printer::Author {
        parts.sort_by_key(|(rank, _)| *rank);
    }
    let lines: Vec<_> = parts.into_iter().map(|(_, text)| text).collect();
    lines.join("\n")
}

/// Java prints the oneofs of a message after its other fields, and a lookup of that text failed
/// with 40403.
#[test]
fn whatever_java_prints_has_the_key_of_the_registered_schema() {
    let mut reordered = 0;
    for seed in 0..40 {
        let members = Generator {
            state: seed,
            last_number: 0,
        }
        .members(0);
        let (syntax, label) = if seed % 2 == 0 {
            (2, "optional")
        } else {
            (3, "")
        };
        let file = |printer| {
            let body = print(&members, printer, label);
            parse(&format!(
                "syntax = 'proto{syntax}'; package shop; message Top {{ {body} }}"
            ))
        };
        let registered = file(Printer::Author);
        for printer in [Printer::Text, Printer::Generated, Printer::Dynamic] {
            let printed = file(printer);
            assert_eq!(key(&printed), key(&registered), "seed {seed}");
            reordered += usize::from(printed.canonical() != registered.canonical());
            let indexes = |schema: &Schema, name: &String| {
                let message = ottla_schema::Message::Named(name.clone());
                schema
                    .encode_value(&message, &serde_json::json!({}))
                    .unwrap()
                    .0
            };
            let names = registered.record_names();
            let moves = names
                .iter()
                .any(|name| indexes(&printed, name) != indexes(&registered, name));
            assert!(
                !moves || !has_same_indexes(&printed, &registered),
                "seed {seed}"
            );
        }
        let serialized = parse(&registered.serialized().unwrap());
        assert_eq!(key(&serialized), key(&registered), "seed {seed}");
        assert!(has_same_indexes(&serialized, &registered), "seed {seed}");
    }
    assert!(reordered > 30, "only {reordered} texts needed the key");
}

#[test]
fn the_key_ignores_what_java_loses() {
    let options = "import 'google/protobuf/descriptor.proto'; extend google.protobuf.OneofOptions { optional bool must = 5000; }";
    let extended = "message A { extensions 1 to 9; } message B { extensions 1 to 9; }";
    let [a1, a2, b] = [("A", 1), ("A", 2), ("B", 3)]
        .map(|(name, n)| format!("extend {name} {{ optional bool x{n} = {n}; }}"));
    for (registered, printed) in [
        (
            "import public 'google/type/date.proto'; import 'google/type/money.proto';",
            "import 'google/type/money.proto'; import public 'google/type/date.proto';",
        ),
        (
            "import weak 'google/type/date.proto'; message M {}",
            "message M {}",
        ),
        (
            &format!("{extended} {a1} {b} {a2}"),
            &format!("{extended} {a1} {a2} {b}"),
        ),
        (
            &format!("{options} message M {{ oneof o {{ option (must) = true; bool a = 1; }} }}"),
            &format!("{options} message M {{ oneof o {{ bool a = 1; }} }}"),
        ),
        (
            "import 'confluent/meta.proto'; message M { optional M a = 1 [lazy = true, (confluent.field_meta).doc = '']; }",
            "import 'confluent/meta.proto'; message M { optional M a = 1; }",
        ),
        (
            "enum E { A = 0; reserved 5 to 1000000000; }",
            "enum E { A = 0; reserved 5 to max; }",
        ),
        (
            "message M { message N {} optional group G = 1 {} oneof o { group H = 2 {} bool b = 3; } optional bool a = 4; }",
            "message M { optional bool a = 4; oneof o { bool b = 3; group H = 2 {} } optional group G = 1 {} message N {} }",
        ),
        (
            "option (undefined) = { a: 1 b { c: 'x' 'y' } a: 2 d: [E] };",
            "option (undefined) = { a: [1, 2], b: { c: \"xy\" }, d: [E] };",
        ),
        (
            "message M { optional bytes a = 1 [default = 'abc']; optional bytes b = 2 [default = '']; }",
            "message M { optional bytes a = 1 [default = abc]; optional bytes b = 2 [default = ]; }",
        ),
        (
            r"message M { optional bytes a = 1 [default = 'a \x22\xff\0', json_name = 'j']; optional string b = 2 [default = '\0']; }",
            "message M { optional bytes a = 1 [default = a \"\u{ff}\0,\njson_name = 'j']; optional string b = 2 [default = \"\0\"]; }",
        ),
        (
            r"message M { optional bytes a = 1 [default = '\xff\n']; }",
            r"message M { optional bytes a = 1 [default = \377\n]; }",
        ),
    ] {
        assert_eq!(
            key(&proto2(registered)),
            key(&proto2(printed)),
            "{registered}"
        );
    }
}

#[test]
fn the_key_keeps_everything_else() {
    let text = "syntax = 'proto2'; package p; import 'confluent/meta.proto'; option java_package = 'j';
        message M { optional int32 a = 1 [default = 5]; repeated int32 b = 2 [packed = true]; oneof o { bool c = 3; bool d = 4; }
            map<string, N> e = 5; optional string f = 6 [json_name = 'g', (confluent.field_meta).tags = 'PII']; reserved 9;
            message N {} message O {} extensions 20 to 30; }
        message Second {} message Third {} enum E { X = 0; Y = 1; } extend M { optional bool x = 20; }
        service S { rpc R(M) returns (M); }";
    let original = key(&parse(text));
    for (old, new) in [
        ("package p", "package q"),
        ("'j'", "'k'"),
        ("int32 a", "sint32 a"),
        ("optional int32 a", "required int32 a"),
        ("a = 1", "a = 7"),
        ("a = 1", "z = 1"),
        ("default = 5", "default = 6"),
        ("packed = true", "packed = false"),
        ("bool d = 4; }", "} optional bool d = 4;"),
        ("bool d = 4; }", "} oneof q { bool d = 4; }"),
        ("bool c = 3; bool d = 4;", "bool d = 4; bool c = 3;"),
        ("map<string, N>", "map<int32, N>"),
        ("map<string, N>", "map<string, O>"),
        ("'g'", "'h'"),
        ("'PII'", "'PUBLIC'"),
        ("reserved 9", "reserved 10"),
        ("20 to 30", "20 to 31"),
        ("message N {} message O {}", "message O {} message N {}"),
        (
            "message Second {} message Third {}",
            "message Third {} message Second {}",
        ),
        ("X = 0; Y = 1;", "Y = 1; X = 0;"),
        ("x = 20", "x = 21"),
        ("returns (M)", "returns (stream M)"),
    ] {
        assert_ne!(key(&parse(&text.replace(old, new))), original, "{new}");
    }
    let group = proto2("message M { optional group G = 1 {} }");
    let message = proto2("message M { optional G g = 1; message G {} }");
    assert_ne!(key(&group), key(&message));
    assert_ne!(
        key(&proto2("message M { repeated int32 a = 1; }")),
        key(&parse(
            "syntax = 'proto3'; message M { repeated int32 a = 1; }"
        ))
    );
}

#[test]
fn indexes_are_the_same_only_if_every_client_says_so() {
    let map = "map<bool, bool> m = 1;";
    let field = "repeated MEntry m = 1;";
    let entry = "message MEntry { option map_entry = true; optional bool key = 1; optional bool value = 2; }";
    let oneof = "oneof o { bool b = 2; }";
    let inner = "message Inner {}";
    let group = "optional group G = 3 {}";
    for (one, other, expected) in [
        (
            format!("{oneof} {map} {inner}"),
            format!("{map} {oneof} {inner}"),
            true,
        ),
        (
            format!("{inner} {map}"),
            format!("{field} {inner} {entry}"),
            true,
        ),
        // Python counts the map.
        (format!("{inner} {map}"), format!("{map} {inner}"), false),
        (
            format!("{inner} {group}"),
            format!("{group} {inner}"),
            false,
        ),
        // Java counts only the spelled entry.
        (
            format!("{map} {inner}"),
            format!("{field} {entry} {inner}"),
            false,
        ),
    ] {
        for outer in ["message M { BODY }", "message Top { message M { BODY } }"] {
            let [a, b] = [&one, &other].map(|body| proto2(&outer.replace("BODY", body)));
            assert_eq!(key(&a), key(&b), "{one} and {other}");
            assert_eq!(has_same_indexes(&a, &b), expected, "{one} and {other}");
            assert_eq!(has_same_indexes(&b, &a), expected, "{one} and {other}");
        }
    }
}
