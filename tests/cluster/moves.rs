//! Partitions that move between nodes, by `ottla reassign` and `ottla topic alter`.

use std::io::Write as _;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::{Lab, OTTLA, until};

impl Lab {
    /// Runs a command against the cluster; what it printed, and whether it succeeded.
    fn run(&self, line: &str, input: &str) -> (String, bool) {
        let addresses = self
            .running()
            .into_iter()
            .map(|id| self.address(id).to_string());
        let mut child = Command::new(OTTLA)
            .args(line.split_whitespace())
            .env("OTTLA_BOOTSTRAP", addresses.collect::<Vec<_>>().join(","))
            .current_dir(self.directory.path())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let mut stdin = child.stdin.take().unwrap();
        stdin.write_all(input.as_bytes()).unwrap();
        drop(stdin);
        let output = child.wait_with_output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();
        (text, output.status.success())
    }

    #[track_caller]
    pub(super) fn done(&self, line: &str, input: &str) -> String {
        let (text, is_done) = self.run(line, input);
        assert!(is_done, "{line}: {text}");
        text
    }

    /// The replicas of each partition of a topic, if all are in sync.
    pub(super) fn whole(&self, topic: &str) -> Option<Vec<Vec<i64>>> {
        let text = self.done(&format!("topic describe {topic} --json"), "");
        let described: Value = serde_json::from_str(&text).unwrap();
        let partitions = described["topics"][0]["partitions"].as_array().unwrap();
        let ids = |list: &Value| -> Vec<i64> {
            let ids = list.as_array().unwrap().iter();
            ids.map(|id| id.as_i64().unwrap()).collect()
        };
        let is_whole = |one: &&Value| ids(&one["isr"]).len() == ids(&one["replicas"]).len();
        let whole: Vec<_> = partitions.iter().filter(is_whole).collect();
        let replicas = whole.iter().map(|one| ids(&one["replicas"]));
        (whole.len() == partitions.len()).then(|| replicas.collect())
    }
}

#[test]
fn a_topic_gets_replicas_moves_and_comes_back_with_all_its_records() {
    let lab = Lab::start();
    lab.done("topic create t -p 4 -r 1", "");
    let lines: Vec<_> = (0..2000).map(|number| number.to_string()).collect();
    lab.done("produce t", &lines.join("\n"));
    let read = || {
        let text = lab.done("consume t --from-beginning --exit", "");
        let mut numbers: Vec<u32> = text.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..2000));
    };

    lab.done("topic alter t --replication-factor 3", "");
    let has_three = |replicas: Vec<Vec<i64>>| replicas.iter().all(|ids| ids.len() == 3);
    until("three replicas in sync", || {
        lab.whole("t").is_some_and(has_three)
    });
    read();

    lab.done(
        "reassign plan t --to 1,3 --replication-factor 2 --out there --back back",
        "",
    );
    let (_, is_there) = lab.run("reassign verify there", "");
    assert!(!is_there, "nothing was applied yet");
    lab.done("reassign apply there --throttle 50MiB --wait", "");
    lab.done("reassign verify there", "");
    let moved = lab.whole("t").unwrap();
    assert!(moved.iter().flatten().all(|id| [1, 3].contains(id)));
    read();

    lab.done("reassign apply back --wait", "");
    assert!(has_three(lab.whole("t").unwrap()));
    read();
    let plan = lab.done("reassign plan --balance", "");
    assert!(
        plan.contains("nothing has to move") || plan.contains("copied"),
        "{plan}"
    );
}

#[test]
fn a_move_to_a_node_that_is_away_can_be_taken_back() {
    let mut lab = Lab::start();
    lab.done("topic create t -p 1 -r 1", "");
    let home = lab.whole("t").unwrap()[0][0];
    let away = (1..=3).find(|id| i64::from(*id) != home).unwrap();
    lab.take(away).kill().unwrap();
    let plan = format!(
        r#"{{"version":1,"partitions":[{{"topic":"t","partition":0,"replicas":[{home},{away}]}}]}}"#
    );
    lab.done("reassign apply - --force", &plan);
    let status = lab.done("reassign status", "");
    assert!(status.contains("1 partitions move"), "{status}");
    assert!(status.contains("replication factor 1 to 2"), "{status}");
    // It takes writes meanwhile: what is not there yet does not count.
    lab.done("produce t", "a\n");
    lab.done("reassign cancel --all", "");
    assert_eq!(lab.done("reassign status", ""), "nothing moves\n");
    assert_eq!(lab.whole("t").unwrap(), [[home]]);
    assert_eq!(lab.done("consume t --from-beginning --exit", ""), "a\n");
}

#[test]
fn a_plan_with_one_bad_partition_changes_nothing() {
    let lab = Lab::start();
    lab.done(
        "topic create t -p 2 -r 2 --config min.insync.replicas=2",
        "",
    );
    let before = lab.whole("t").unwrap();
    let good = json!({"topic": "t", "partition": 0, "replicas": [1, 2, 3]});
    for (replicas, dirs, reason) in [
        (json!([1, 9]), json!([]), "there is no broker 9"),
        (json!([2, 2]), json!([]), "broker 2 is named twice"),
        (json!([1]), json!([]), "min.insync.replicas is 2"),
        (
            json!([1, 2]),
            json!(["/nowhere", "any"]),
            "no working directory /nowhere",
        ),
    ] {
        let bad = json!({"topic": "t", "partition": 1, "replicas": replicas, "log_dirs": dirs});
        let plan = json!({"partitions": [good, bad]}).to_string();
        let (text, is_done) = lab.run("reassign apply - --throttle 1MiB", &plan);
        assert!(!is_done && text.contains(reason), "{text}");
    }
    let foreign = json!({"cluster_id": "another", "partitions": [good]});
    assert!(!lab.run("reassign apply -", &foreign.to_string()).1);
    assert!(!lab.run("topic alter t --replication-factor 1", "").1);
    assert!(
        !lab.run("topic alter t --replication-factor 9 --partitions 3", "")
            .1
    );
    assert_eq!(lab.done("reassign status", ""), "nothing moves\n");
    assert_eq!(lab.whole("t").unwrap(), before);
}

#[test]
fn a_move_between_directories_is_shown_cancelled_and_carried_out() {
    let mut lab = Lab::new();
    let paths = [lab.data(1), lab.directory.path().join("second")];
    lab.commands[0] = lab
        .command(1, &lab.peers)
        .arguments(["--data", paths[1].to_str().unwrap()]);
    lab.start_all();
    lab.done("topic create t -p 1 -r 3", "");
    let records = format!("{}\n", "x".repeat(999)).repeat(3000);
    lab.done("produce t", &records);
    let plan = |to: usize| {
        let target = json!({"topic": "t", "partition": 0, "replicas": [1, 2, 3], "log_dirs": [paths[to], "any", "any"]});
        json!({"partitions": [target]}).to_string()
    };
    lab.done("reassign apply - --wait", &plan(0));
    lab.done("reassign apply - --throttle 1KiB", &plan(1));
    let status = lab.done("reassign status", "");
    assert!(
        status.contains("1 replicas move to other directories"),
        "{status}"
    );
    assert!(lab.done("reassign cancel --all", "").contains("cancelled"));
    lab.done("reassign verify -", &plan(0));
    lab.done("reassign apply - --wait", &plan(1));
    assert!(paths[1].join("t-0").is_dir() && !paths[0].join("t-0").exists());
    assert!(lab.done("consume t --from-beginning --exit", "") == records);
}
