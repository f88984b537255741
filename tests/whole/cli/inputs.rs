//! Commands say so when an input has no effect, creates something, or is probably not what the user
//! meant.

use rustix::process::Signal;
use serde_json::json;

use super::GROUPS;
use super::member::Consumer;
use crate::lab::Lab;

const ORDER: &str = r#"{"id":1,"total":"1250.50","day":"2026-03-01","at":1772323200000}"#;

/// A node whose topic `t` has an Avro subject and holds [`ORDER`].
fn typed() -> Lab {
    let lab = Lab::start();
    let schema = json!({"type": "record", "name": "Order", "fields": [
        {"name": "id", "type": "long"},
        {"name": "total", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "day", "type": {"type": "int", "logicalType": "date"}},
        {"name": "at", "type": {"type": "long", "logicalType": "timestamp-millis"}},
    ]});
    lab.run(
        "schema register t-value - --format avro",
        &schema.to_string(),
    );
    lab.run("produce t --value-schema t-value", ORDER);
    lab
}

fn count(lab: &Lab, search: &str) -> usize {
    lab.json(&format!("find {search}"))["records"]
        .as_array()
        .unwrap()
        .len()
}

/// Any text before `=` was the name of a field, so these searches reported "no match".
#[test]
fn find_understands_a_condition_or_says_why_not() {
    let lab = Lab::start();
    lab.run(
        "produce t -H tries=3",
        r#"{"total":150,"items":[{"name":"tea"}]}"#,
    );
    lab.run("produce t", r#"{"total":99}"#);
    for condition in [
        "-f total>=100",
        "-f .items[0].name==tea",
        "-H tries",
        "-H tries>2",
    ] {
        assert_eq!(count(&lab, &format!("t {condition}")), 1, "{condition}");
    }
    assert_eq!(count(&lab, "t -H tries=4"), 0);
    lab.try_run("find t -f total=1 -f totl=1", "")
        .assert_said(0, &["no searched record has the field `totl`"]);
    lab.try_run("find t -H trys", "")
        .assert_said(0, &["header `trys`"]);
    lab.try_run("find t -f total>=many", "")
        .assert_said(1, &["needs a number"]);
}

/// Without `--decode`, a search of Avro records reported "no match".
#[test]
fn find_uses_the_schema_of_a_topic() {
    let lab = typed();
    assert_eq!(count(&lab, "t -f id=1 -f total=1250.5"), 1);
    assert_eq!(count(&lab, "t -f id=1 --decode=false"), 0);
    lab.run("produce other --value-schema t-value", ORDER);
    lab.try_run("find other -f id=1", "")
        .assert_said(0, &["--decode"]);
}

/// Plain JSON entered an Avro topic without a word.
#[test]
fn produce_warns_about_plain_records_for_a_typed_topic() {
    let lab = typed();
    let encoded = lab.run("consume t -o start -e --json", "");
    assert_eq!(lab.try_run("produce t --json", &encoded).stderr(), "");
    assert_eq!(lab.try_run("produce t -Z -k gone", "\n").stderr(), "");
    lab.try_run("produce t", ORDER)
        .assert_said(0, &["--value-schema t-value"]);
}

#[test]
fn values_are_encoded_in_any_layout() {
    let lab = typed();
    let pretty = ORDER.replace(',', ",\r\n  ");
    let produce = "produce t --value-schema t-value";
    lab.run(produce, &format!("[{ORDER},{ORDER}]"));
    lab.run(produce, &format!("[\n{pretty},\n{ORDER}\n]\n{pretty}"));
    assert_eq!(count(&lab, "t -f id=1"), 6);
    lab.try_run(produce, &format!("{pretty}\n[\n{{}}]"))
        .assert_said(1, &["line 6", "id"]);
    lab.try_run(produce, "{\n")
        .assert_said(1, &["line 1", "the input ends"]);
}

#[test]
fn unlikely_times_and_ignored_logical_types_get_a_warning() {
    let lab = typed();
    let produce = |order: &str| lab.try_run("produce t --value-schema t-value", order);
    assert_eq!(produce(ORDER).stderr(), "");
    produce(&ORDER.replace("\"2026-03-01\"", "20260301")).assert_said(0, &["20260301", "9999"]);
    produce(&ORDER.replace("000}", "}")).assert_said(0, &["line 1", "1970-01-21"]);
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":"2"}"#;
    lab.try_run("schema register s - --format avro", decimal)
        .assert_said(0, &["plain bytes", "without quotes"]);
}

#[test]
fn a_dry_run_of_produce_checks_the_input_and_changes_nothing() {
    let lab = typed();
    let plain = lab.try_run("produce t --dry-run", "a\nb\n");
    plain.assert_said(0, &["--value-schema"]);
    assert_eq!(plain.stdout(), "would send 2 records to topic t\n");
    lab.try_run("produce new --dry-run --value-schema t-value", "{}")
        .assert_said(1, &["does not exist", "line 1"]);
    assert_eq!(count(&lab, "t"), 1);
    assert!(!lab.run("topic list", "").contains("new"));
}

#[test]
fn consume_points_to_the_flag_that_decodes() {
    let lab = typed();
    let plain = lab.try_run("consume t -o start -e", "");
    plain.assert_said(0, &["--decode"]);
    assert_eq!(
        lab.try_run("consume t -o start -e --decode=false", "")
            .stderr(),
        ""
    );
}

/// The expression was evaluated only at the start, and a deleted topic ended the command.
#[test]
fn an_expression_follows_new_and_deleted_topics() {
    let lab = Lab::with(GROUPS);
    lab.run("produce log-a", "old");
    lab.run(
        "group reset-offsets g --topic log-a --to-earliest --execute",
        "",
    );
    lab.run("group config set q share.auto.offset.reset=earliest", "");
    let mut consumers = ["-o -1", "--group g", "--queue q"]
        .map(|flags| Consumer::of(lab.background(&format!("consume -r log-.* {flags}"))));
    for consumer in &mut consumers {
        assert_eq!(consumer.line(), "old\n");
    }
    lab.run("produce other", "unwanted");
    lab.run("produce log-b", "first\nsecond");
    lab.run("topic delete log-a --yes", "");
    for mut consumer in consumers {
        assert_eq!(consumer.line(), "first\n");
        assert_eq!(consumer.line(), "second\n");
        assert_eq!(consumer.end(Signal::TERM), "");
    }
}

#[test]
fn a_dry_run_of_a_group_commits_nothing() {
    let lab = Lab::with(GROUPS);
    lab.run("produce t", "a\nb\n");
    lab.run("consume t --group g -o start -n 1", "");
    assert_eq!(lab.run("consume t --group g -e --dry-run", ""), "b\n");
    assert_eq!(lab.run("consume t --group g -e", ""), "b\n");
}

/// The reset of a misspelt group looked like a success.
#[test]
fn a_reset_says_that_it_creates_a_group() {
    let lab = Lab::with(GROUPS);
    lab.run("produce t", "a\nb\n");
    let reset = |flags: &str| lab.try_run(&format!("group reset-offsets g {flags}"), "");
    reset("--topic t --to-latest --dry-run").assert_said(0, &["would create it"]);
    reset("--topic t --to-latest --execute").assert_said(0, &["creates it"]);
    assert!(
        !reset("--to-time -1h --execute")
            .stderr()
            .contains("creates it")
    );
    lab.run("topic create u", "");
    reset("--topic u --to-latest --execute").succeeded();
    reset("--to-latest --execute").assert_said(1, &["t, u", "--all-topics"]);
    assert!(lab.run("group export-offsets g", "").contains("t,0,0"));
}

#[test]
fn quotes_and_an_unused_password_in_a_login_file_are_named() {
    let lab = Lab::start();
    let list = |file: &str| {
        lab.write("login", file);
        lab.try_run("topic list --command-config login", "")
    };
    list("security.protocol=\"PLAINTEXT\"").assert_said(1, &["quotes", "from security.protocol"]);
    list("sasl.username=a\nsasl.password=b").assert_said(0, &["password is not used"]);
}
