//! `ottla schema`, and records that are read and written by their schemas.

use serde_json::{Value, json};

use super::secured::{rows, secured};
use crate::lab::http::http_address;
use crate::lab::run::finish;
use crate::lab::secured::PASSWORD;
use crate::lab::{Lab, free_address};

const OLD: &str = r#"{"discount":500,"total":4999}"#;
const NEW: &str = r#"{"total":7,"tip":1}"#;
const ALL: &str = "--from-beginning -e";

fn record(fields: &[&str]) -> String {
    let field = |name: &&str| match *name {
        "tip" => json!({"name": name, "type": "long", "default": 0}),
        _ => json!({"name": name, "type": "long"}),
    };
    let fields: Vec<_> = fields.iter().map(field).collect();
    format!(
        "{:#}",
        json!({"type": "record", "name": "Order", "fields": fields})
    )
}

/// Registers the ids 1 and 2 for values and 3 for keys, and writes a record of each version.
fn orders() -> Lab {
    let lab = Lab::start();
    lab.write("1.avsc", record(&["discount", "total"]));
    lab.write("2.avsc", record(&["total", "tip"]));
    lab.write("key.avsc", record(&["id"]));
    for rest in ["t-value 1.avsc", "t-value 2.avsc", "t-key key.avsc"] {
        lab.run(&format!("schema register {rest}"), "");
    }
    lab.run("topic create t copy -p 1", "");
    lab.run(
        "produce t -K | --key-schema t-key --value-schema t-value:1",
        &format!("{{\"id\":10001}}|{OLD}"),
    );
    lab.run("produce t --value-schema-id 2", NEW);
    lab
}

/// Each lost schema took an editor and three calls with curl.
#[test]
fn lost_schemas_are_imported_with_their_ids_and_references() {
    let old = orders();
    old.write("list.avsc", r#"{"type":"array","items":"Order"}"#);
    old.run(
        "schema register list list.avsc --reference Order=t-value:2",
        "",
    );
    old.run("schema delete t-key --yes", "");
    let new = Lab::start();
    new.write("old.json", old.run(&format!("consume _schemas {ALL}"), ""));
    new.write("1.avsc", record(&["discount", "total"]));
    new.write("other.avsc", record(&["total"]));
    new.run("schema config t-value --mode IMPORT", "");
    new.run("schema register t-value 1.avsc --id 1 --version 1", "");
    new.run("schema register t-value other.avsc --id 3 --version 2", "");
    let import = |flags: &str| new.try_run(&format!("schema import old.json{flags}"), "");
    new.run("schema config t-value --mode READONLY", "");
    import("").assert_failed(&["t-value is read-only"]);
    new.run("schema config t-value --mode READWRITE", "");
    import(" --id 2,3").assert_failed(&["another schema with the id 3"]);
    import(" --id 4").assert_failed(&["needs version 2 of t-value"]);
    import(" --id 9").assert_failed(&["no schema with the id 9"]);
    import(" --dry-run").succeeded();
    assert_eq!(
        rows(&import("").succeeded()),
        ["t-value 3 2 2 imported", "list 1 1 4 imported"]
    );
    assert_eq!(new.json("schema show list")["references"][0]["version"], 3);
    for subject in ["t-value", "list"] {
        assert_eq!(
            new.json(&format!("schema config {subject}"))["mode"],
            "READWRITE"
        );
    }
    assert_eq!(import("").succeeded(), "nothing to import\n");
}

#[test]
fn schemas_are_listed_checked_compared_and_deleted() {
    let lab = orders();
    assert_eq!(
        rows(&lab.run("schema list", "")),
        ["t-key 1 3 AVRO", "t-value 2 2 AVRO"]
    );
    let text = format!("\u{feff}{}", lab.run("schema show --id 1", "")).replace('\n', "\r\n");
    lab.write(
        "windows.avsc",
        text.encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect::<Vec<_>>(),
    );
    assert_eq!(
        rows(&lab.run("schema register t-value windows.avsc", "")),
        ["t-value 1 1"]
    );
    lab.write("broken.avsc", "{\r\n\"type\" 1}");
    for verb in [
        "register t-value",
        "check t-value",
        "check new",
        "diff t-value",
    ] {
        lab.try_run(&format!("schema {verb} broken.avsc"), "")
            .assert_said(1, &["broken.avsc", "line 2"]);
    }

    lab.write("3.avsc", record(&["total", "tax"]));
    let checked = lab.try_run("schema check t-value 3.avsc", "");
    checked.assert_said(1, &["not compatible"]);
    assert!(checked.stdout().contains("tax"));
    assert_eq!(
        rows(&lab.run("schema config t-value --compatibility none", "")),
        ["t-value NONE READWRITE"]
    );
    lab.run("schema check t-value 3.avsc", "");
    assert!(
        lab.run("schema diff t-value", "")
            .contains("backward compatible: yes\nforward compatible: no")
    );

    lab.try_run("schema delete t-value", "")
        .assert_said(1, &["--yes"]);
    lab.run(
        "schema delete t-value --version latest --permanent --yes",
        "",
    );
    assert_eq!(lab.json("schema show t-value")["versions"], json!([1]));
    lab.run("schema config old --mode import", "");
    assert_eq!(
        rows(&lab.run("schema register old 3.avsc --id 70 --version 5", "")),
        ["old 5 70"]
    );
}

#[test]
fn each_record_is_decoded_and_searched_by_its_own_id() {
    let lab = orders();
    assert_eq!(lab.run("consume t -o 1 -e", ""), "\0\0\0\0\x02\x0e\x02\n");
    lab.run("produce t --input json", r#"{"value_base64":"DgI=","headers":[{"key":"__value_schema_id","value_base64":"AAAAAAI="}]}"#);
    assert_eq!(
        lab.run(&format!("consume t {ALL} --decode"), ""),
        format!("{OLD}\n{NEW}\n{NEW}\n")
    );
    for filter in ["-k 10001", "-k {\"id\":10001}", "-f total=4999", "-t 4999"] {
        let found = lab.json(&format!("find t --decode {filter}"));
        assert_eq!(found["records"][0]["value_decoded"].to_string(), OLD);
    }
    lab.try_run("find t --decode -f total=500", "")
        .assert_said(0, &["no match"]);
    lab.try_run(
        &format!(
            "find t --decode -f total=4999 --registry http://{}",
            free_address()
        ),
        "",
    )
    .assert_said(
        1,
        &["3 of the records could not be decoded", "a match may exist"],
    );

    lab.run("produce t", "\0\0\0\0\x63abc");
    let unknown = lab.try_run("consume t -o 3 -e --decode", "");
    unknown.assert_said(0, &["offset 3", "schema 99"]);
    assert_eq!(unknown.stdout(), "\0\0\0\0\x63abc\n");
}

#[test]
fn a_decoded_dump_keeps_its_bytes_unless_a_schema_is_named() {
    let lab = orders();
    let dump = lab.run(&format!("consume t {ALL} --decode --json"), "");
    lab.try_run("produce copy --json", &dump)
        .assert_said(0, &["the stored bytes are sent"]);
    let bytes = |topic| {
        lab.run(
            &format!("consume {topic} {ALL} -f %k{{hex}}:%v{{hex}}%n"),
            "",
        )
    };
    assert_eq!(bytes("copy"), bytes("t"));

    let mut edited: Value = serde_json::from_str(dump.lines().next().unwrap()).unwrap();
    edited["value_base64"] = Value::Null;
    edited["value_decoded"]["total"] = 1.into();
    lab.try_run("produce copy --json", &edited.to_string())
        .assert_said(1, &["--value-schema"]);
    lab.run(
        "produce copy --json --value-schema-id 1",
        &edited.to_string(),
    );
    assert_eq!(
        lab.run("consume copy -o 2 -e --decode", "").trim(),
        OLD.replace("4999", "1")
    );

    lab.write("values", format!("{NEW}\n{{\"tip\":1}}\n"));
    lab.try_run("produce t values --value-schema t-value", "")
        .assert_said(1, &["nothing was sent", "line 2", "total"]);
}

#[test]
fn references_are_followed_in_every_format() {
    let lab = Lab::start();
    for (format, name, inner, outer) in [
        (
            "avro",
            "M",
            r#"{"type":"record","name":"M","fields":[{"name":"c","type":"int"}]}"#,
            r#"{"type":"record","name":"O","fields":[{"name":"m","type":"M"}]}"#,
        ),
        (
            "protobuf",
            "m.proto",
            r#"syntax="proto3"; message M { int32 c = 1; }"#,
            r#"syntax="proto3"; import "m.proto"; message O { M m = 1; }"#,
        ),
        (
            "json",
            "m.json",
            r#"{"properties":{"c":{"type":"integer"}}}"#,
            r#"{"properties":{"m":{"$ref":"m.json"}}}"#,
        ),
    ] {
        lab.run(
            &format!("schema register shop/{format} - --format {format}"),
            inner,
        );
        lab.run(
            &format!(
                "schema register {format} - --format {format} --reference {name}=shop/{format}:1"
            ),
            outer,
        );
        let produce = format!("produce {format} --value-schema {format}");
        let value = r#"{"m":{"c":5}}"#;
        lab.run(&produce, value);
        lab.try_run(&produce, r#"{"m":{"c":"five"}}"#)
            .assert_said(1, &["line 1"]);
        assert_eq!(
            lab.run(&format!("consume {format} {ALL} --decode"), "")
                .trim(),
            value
        );
    }
}

#[test]
fn a_nested_message_with_a_disputed_index_gets_a_warning_in_both_directions() {
    let lab = Lab::start();
    lab.run(
        "schema register t-value - --format protobuf",
        r#"syntax = "proto3"; message Payment { map<string, string> tags = 1;
        message Charge { int64 charged = 1; } message Refund { int64 refunded = 1; } }"#,
    );
    lab.try_run(
        "produce t --value-schema t-value --value-message Payment.Charge",
        r#"{"charged":70}"#,
    )
    .assert_said(0, &["warning", "read these records as Payment.Refund"]);
    lab.try_run(&format!("consume t {ALL} --decode"), "")
        .assert_said(0, &["warning", r#"{"charged":70} or as {"refunded":70}"#]);
}

#[test]
fn an_outside_registry_gets_its_own_login_and_never_the_clusters() {
    let lab = Lab::start();
    let other = secured(&[]);
    let url = format!("http://{}", http_address(other.node(1), "http"));
    other
        .try_admin(&format!("schema list --registry {url}"), "")
        .assert_said(1, &["--registry-user"]);
    lab.write(
        "client.properties",
        format!("schema.registry.url={url}\nbasic.auth.user.info=admin:{PASSWORD}\n"),
    );
    let file = "--command-config client.properties";
    lab.run(
        &format!("schema register t-value - --format avro {file}"),
        &record(&["total", "tip"]),
    );
    lab.run(&format!("produce t --value-schema t-value {file}"), NEW);
    assert!(rows(&lab.run("schema list", "")).is_empty());

    lab.write("password", PASSWORD);
    let at_home = |line: &str| finish(lab.at_home(line).spawn().unwrap(), b"").succeeded();
    at_home(&format!(
        "profile create p -b {} --decode --registry {url} --registry-user admin --registry-password-file password",
        lab.address(1)
    ));
    at_home("topic list");
    assert_eq!(at_home(&format!("consume t {ALL}")).trim(), NEW);
    assert!(at_home(&format!("consume t {ALL} --decode=false")).starts_with('\0'));
}

#[test]
fn the_topic_of_an_outside_registry_is_taken_over_only_on_request() {
    let lab = Lab::start();
    lab.run("topic create _schemas -p 1 -c cleanup.policy=compact", "");
    assert!(lab.run("schema enable", "").contains("left alone"));
    lab.try_run("schema enable --take-over", "")
        .assert_said(1, &["--yes"]);
    let register = "schema register s - --format avro";
    lab.try_run(register, "\"int\"")
        .assert_said(1, &["--take-over"]);
    assert_eq!(
        lab.json("schema enable --take-over --yes")["taken_over"],
        true
    );
    lab.run(register, "\"int\"");
}

#[test]
fn acl_check_agrees_with_the_registry_about_subjects() {
    let lab = secured(&[]);
    lab.try_admin("user create alice", "wonder").succeeded();
    lab.admin("acl add --allow alice --operation write --subject money --topic t");
    lab.admin("acl add --deny alice --operation write --subject t-key");
    for (subject, code) in [("money", 0), ("t-value", 0), ("t-key", 1), ("t", 1)] {
        lab.try_admin(&format!("acl check alice write subject:{subject}"), "")
            .assert_said(code, &[]);
        lab.try_as(
            "alice",
            "wonder",
            &format!("schema register {subject} - --format avro"),
            "\"int\"",
        )
        .assert_said(code, &[]);
    }
    assert_eq!(rows(&lab.admin("acl list --subject t-key")).len(), 2);
    lab.admin("acl add --allow alice --operation write --subject *");
    lab.admin("acl check alice write subject:t");
    lab.try_admin("acl check alice write topic:other", "")
        .assert_said(1, &[]);
}
