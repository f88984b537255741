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
