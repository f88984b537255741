//! `ottla client-metrics`.

use ottla::testing::Cluster;
use serde_json::json;

use super::secured::rows;
use crate::lab::Lab;

#[test]
fn a_subscription_is_created_changed_and_deleted() {
    let lab = Lab::embedded(&Cluster::builder());
    let run = |line: &str| lab.try_run(&format!("client-metrics {line}"), "");
    run("set s --interval 15s").assert_failed(&["--metrics"]);
    run("set s --metrics * --match user=a").assert_failed(&["client_id"]);
    let created = run("create s --metrics a.,b. --match client_id=orders-.*");
    assert_eq!(rows(&created.succeeded()), ["s created"]);
    run("set s").assert_failed(&["nothing to change"]);
    assert_eq!(
        rows(&run("set s --interval 15s").succeeded()),
        ["s changed"]
    );
    assert_eq!(
        lab.json("client-metrics list")["subscriptions"],
        json!([{"name": "s", "metrics": ["a.", "b."], "interval_ms": 15000, "match": ["client_id=orders-.*"]}])
    );
    run("set s --match=").succeeded();
    run("delete s").assert_failed(&["--yes"]);
    run("delete s other --yes").assert_failed(&["no subscription other"]);
    assert_eq!(rows(&run("list").succeeded()), ["s 15000ms a.,b. -"]);
    let deleted = run("delete s other --yes --if-exists").succeeded();
    assert_eq!(rows(&deleted), ["s deleted", "other absent"]);
    assert_eq!(lab.json("client-metrics list")["subscriptions"], json!([]));
}
