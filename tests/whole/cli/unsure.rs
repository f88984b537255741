//! A verdict needs complete evidence. Without it, a command says that it does not know.

use serde_json::{Value, json};

use super::secured::secured;
use crate::lab::{Lab, until_answer};

#[test]
fn what_a_failure_would_stop_is_unknown_beside_hidden_topics() {
    let lab = secured(&[]);
    lab.admin("topic create t");
    lab.try_admin("user create bob", "password").succeeded();
    let health = lab.try_as("bob", "password", "cluster health", "");
    assert_eq!((health.code(), &health.stdout()[..8]), (10, "unknown:"));
    lab.admin("acl add --allow bob --cluster --operation describe");
    let status = |flags| {
        let line = format!("cluster status {flags}");
        lab.try_as("bob", "password", &line, "").succeeded()
    };
    assert!(status("").contains("what a failure would stop is unknown"));
    for (operation, is_complete) in [("describe", false), ("describe-configs", true)] {
        lab.admin(&format!(
            "acl add --allow bob --topic * --operation {operation}"
        ));
        let report: Value = serde_json::from_str(&status("--json")).unwrap();
        assert_eq!(report["survival"]["complete"], is_complete, "{operation}");
    }
}

#[test]
fn without_a_quorum_brokers_that_do_not_answer_are_not_live() {
    let mut lab = Lab::start_three();
    lab.run("cluster health --wait --brokers 3", "");
    // A controller that outlives the second kill could still fence the first.
    let controller = lab.json("cluster status")["controller"].as_i64().unwrap();
    let controller = i32::try_from(controller).unwrap();
    lab.kill(controller);
    lab.kill(controller % 3 + 1);
    let report = until_answer(
        || lab.try_run("broker list --json --timeout 3s", "").stdout(),
        |it| it.contains("unreachable"),
    );
    let report: Value = serde_json::from_str(&report).unwrap();
    for broker in report["brokers"].as_array().unwrap() {
        let is_running = lab.running().iter().any(|id| broker["id"] == *id);
        assert_eq!(broker["state"] == "live", is_running, "{broker}");
        assert_eq!(broker["controller"], false);
    }
}

#[test]
fn a_diff_counts_what_it_has_not_compared() {
    let lab = secured(&[]);
    lab.admin("topic create t");
    lab.write("cluster.toml", lab.admin("export"));
    let said = || lab.try_admin("diff cluster.toml", "");
    assert!(
        !said().stderr().contains("undeclared"),
        "{}",
        said().stderr()
    );
    lab.try_admin("user create eve", "password").succeeded();
    lab.admin("acl add --allow eve --topic * --operation all");
    said().assert_said(0, &["not compared (acls: 1, users: 1)"]);
    let undeclared = &lab.admin_json("diff cluster.toml")["undeclared"];
    assert_eq!(
        json!([undeclared["users"], undeclared["topics"]]),
        json!([1, 0])
    );
}
