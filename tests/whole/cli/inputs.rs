//! Commands say so when an input has no effect, creates something, or is probably not what the user meant.

use serde_json::json;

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
