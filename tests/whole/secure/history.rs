//! The history behind the console's charts, as `ottla cluster history` reads it.

use serde_json::Value;

use super::console::{command, post, sign_in};
use super::secured;
use crate::lab::secured::{AUTHORIZER, PASSWORD};
use crate::lab::{Lab, until_answer};

fn values(history: &Value, figure: &str) -> Vec<f64> {
    let series = history["series"][figure].as_array().into_iter().flatten();
    series.filter_map(Value::as_f64).collect()
}

/// The only history was in the coordinator's memory, so a rolling restart erased it.
#[test]
fn the_history_outlasts_a_rolling_restart_and_marks_it() {
    let mut lab = Lab::start_three();
    lab.run("topic create orders -p 3 -r 3", "");
    for partition in 0..3 {
        lab.run(
            &format!("produce orders --partition {partition}"),
            &"x\n".repeat(15),
        );
    }
    let until_history = |lab: &Lab, is_it: &dyn Fn(&Value) -> bool| {
        let ask = || {
            let done = lab.try_run("cluster history --topic orders --json", "");
            serde_json::from_str::<Value>(&done.stdout()).unwrap_or_default()
        };
        until_answer(ask, |it| {
            it["warnings"].as_array().is_some_and(Vec::is_empty) && is_it(it)
        })
    };
    for id in 1..=3 {
        until_history(&lab, &|_| true);
        lab.stop_and_restart(id);
    }
    // The 45 records make rates that add up to 3 per second.
    let history = until_history(&lab, &|it| {
        (values(it, "records_in").iter().sum::<f64>() - 3.0).abs() < 0.001
    });
    let events = history["events"].as_array().unwrap().iter();
    let restarts = events.filter(|it| it["kind"] == "restart");
    let restarted: Vec<_> = restarts.filter_map(|it| it["broker"].as_i64()).collect();
    assert_eq!(restarted, [1, 2, 3]);
}

#[test]
fn a_broker_with_a_cut_file_begins_a_new_history() {
    let mut lab = Lab::alone();
    lab.start_all();
    lab.stop(1);
    std::fs::write(lab.data(1).join("history.json"), r#"{"version":1,"hist"#).unwrap();
    lab.start_all();
    until_answer(
        || lab.try_run("cluster history", "").stdout(),
        |it| it.contains("began its history"),
    );
}

/// A1.
#[test]
fn a_user_sees_the_history_only_of_what_the_acls_allow() {
    let lab = secured("SASL_PLAINTEXT", &[AUTHORIZER]);
    let node = lab.node(1);
    let admin = sign_in(node, "admin", PASSWORD).unwrap();
    let reset = [
        "--topic=open",
        "--topic=hidden",
        "--to-earliest",
        "--execute",
    ];
    let grant = [
        "--allow=bob",
        "--topic=open",
        "--group=g",
        "--operation=describe",
    ];
    for step in [
        command("topic create", &["open"], &[], ""),
        command("topic create", &["hidden"], &[], ""),
        command("produce", &["open"], &[], "1"),
        command("produce", &["hidden"], &[], "1\n2"),
        command("user create", &["bob"], &[], PASSWORD),
        command("acl add", &[], &grant, ""),
    ] {
        assert_eq!(
            post(node, "run", &admin, &step).1["error"],
            Value::Null,
            "{step}"
        );
    }
    let reset = command("group reset-offsets", &["g"], &reset, "");
    until_answer(
        || post(node, "run", &admin, &reset).1,
        |it| it["error"].is_null(),
    );
    for (line, input) in [("queue create jobs", ""), ("produce jobs", "1\n")] {
        lab.run(
            &format!("{line} --user admin --password-file admin.txt"),
            input,
        );
    }
    let bob = sign_in(node, "bob", PASSWORD).unwrap();
    let history = |user: &str, flag: &str| {
        post(
            node,
            "run",
            user,
            &command("cluster history", &[], &[flag], ""),
        )
        .1
    };
    // The group has committed, but no sample has seen a member, and nobody has asked for it.
    until_answer(
        || values(&history(&admin, "--topic=hidden")["report"], "lag").pop(),
        |it| *it == Some(2.0),
    );
    let lag = |user: &str| values(&history(user, "--group=g")["report"], "lag").pop();
    until_answer(|| lag(&admin), |it| *it == Some(3.0));
    assert_eq!(lag(&bob), Some(1.0));
    // The queue has had no worker, and nobody has asked for it.
    until_answer(
        || values(&history(&admin, "--topic=jobs")["report"], "lag").pop(),
        |it| *it == Some(1.0),
    );
    assert_ne!(history(&admin, "--group=typo")["error"], Value::Null);
    assert_eq!(history(&bob, "--topic=open")["error"], Value::Null);
    for flag in ["--last=1h", "--broker=1", "--topic=hidden", "--group=other"] {
        let answer = history(&bob, flag);
        assert!(
            answer["error"].to_string().contains("AUTHORIZATION_FAILED"),
            "{flag}: {answer}"
        );
    }
}
