//! Partitions that move between nodes, by `ottla reassign` and `ottla topic alter`.

use serde_json::json;

use crate::lab::{Lab, named, until};

#[test]
fn a_topic_gets_replicas_moves_and_comes_back_with_all_its_records() {
    let lab = Lab::start_three();
    lab.run("topic create t -p 4 -r 1", "");
    let lines: Vec<_> = (0..2000).map(|number| number.to_string()).collect();
    lab.run("produce t", &lines.join("\n"));
    let read = || {
        let text = lab.run("consume t --from-beginning --exit", "");
        let mut numbers: Vec<u32> = text.lines().map(|line| line.parse().unwrap()).collect();
        numbers.sort_unstable();
        assert!(numbers.into_iter().eq(0..2000));
    };

    lab.run("topic alter t --replication-factor 3", "");
    let has_three = |replicas: Vec<Vec<i64>>| replicas.iter().all(|ids| ids.len() == 3);
    until("three replicas in sync", || {
        lab.whole("t").is_some_and(has_three)
    });
    read();

    lab.run(
        "reassign plan t --to 1,3 --replication-factor 2 --out there --back back",
        "",
    );
    let is_there = lab.try_run("reassign verify there", "").code() == 0;
    assert!(!is_there, "nothing was applied yet");
    // The report of `--wait` showed the moves as they began, and nothing said that they had ended.
    let applied = lab.try_run("reassign apply there --throttle 50MiB --wait", "");
    let table = applied.succeeded();
    assert!(
        table.lines().skip(1).all(|row| row.ends_with("done")),
        "{table}"
    );
    assert!(applied.stderr().contains("done: "), "{}", applied.stderr());
    assert_eq!(lab.run("reassign status", ""), "nothing moves\n");
    lab.run("reassign verify there", "");
    let moved = lab.whole("t").unwrap();
    assert!(moved.iter().flatten().all(|id| [1, 3].contains(id)));
    read();

    lab.run("reassign apply back --wait", "");
    assert!(has_three(lab.whole("t").unwrap()));
    read();
    let plan = lab.run("reassign plan --balance", "");
    assert!(
        plan.contains("nothing has to move") || plan.contains("copied"),
        "{plan}"
    );
}

/// A move without `--wait` kept its throttle for ever, and replaced the operator's own.
#[test]
fn the_controller_removes_the_throttle_of_a_move_and_no_other() {
    const KEY: &str = "leader.replication.throttled.replicas";
    let lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run(&format!("topic create t -p 1 -r 1 -c {KEY}=7:7"), "");
    lab.run(
        "broker config set --broker 1 leader.replication.throttled.rate=9000000",
        "",
    );
    // Naming a directory also sets the rate of moves between directories, which each broker ends.
    let target = json!({"topic": "t", "partition": 0, "replicas": [1, 2, 3], "log_dirs": [lab.data(1), "any", "any"]});
    let plan = json!({"partitions": [target]}).to_string();
    lab.run("reassign apply - --throttle 1MiB", &plan);
    until("only the operator's throttle is left", || {
        let settings = lab.run("topic describe t --configs", "");
        let mut words = settings.split_whitespace();
        words.any(|word| word == "7:7")
            && lab.json("reassign status")["throttle_bytes"] == 9_000_000
    });
}

/// Below level 24, the commands remove the throttle. `verify` and `cancel` removed the throttles of
/// all topics.
#[test]
fn a_finished_plan_leaves_the_throttles_of_other_topics() {
    const KEY: &str = "leader.replication.throttled.replicas";
    let lab = Lab::start_three();
    lab.until_live(&[1, 2, 3]);
    lab.run("cluster downgrade --to 23", "");
    lab.run("topic create t -r 1", "");
    lab.run(&format!("topic create other -c {KEY}=0:1"), "");
    lab.run("reassign plan t --replication-factor 3 --out plan", "");
    lab.run("reassign apply plan --throttle 1MiB", "");
    let is_throttled = |topic: &str| {
        let settings = lab.run(&format!("topic describe {topic} --configs"), "");
        settings
            .lines()
            .any(|line| line.contains(KEY) && line.contains("0:"))
    };
    until("the plan is throttled", || is_throttled("t"));
    until("the plan is carried out", || {
        lab.try_run("reassign verify plan", "").code() == 0
    });
    lab.run("reassign cancel plan", "");
    until("its throttle is gone", || !is_throttled("t"));
    assert!(is_throttled("other"));
    assert!(lab.run("reassign status", "").contains("throttled to 1"));

    lab.run(&format!("topic alter other --delete {KEY}"), "");
    lab.run("reassign verify plan", "");
    assert_eq!(lab.run("reassign status", ""), "nothing moves\n");
}

#[test]
fn a_move_to_a_node_that_is_away_can_be_taken_back() {
    let mut lab = Lab::start_three();
    lab.run("topic create t -p 1 -r 1 -c min.insync.replicas=2", "");
    let home = lab.whole("t").unwrap()[0][0];
    let away = (1..=3).find(|id| i64::from(*id) != home).unwrap();
    lab.take(away).kill().unwrap();
    let plan = format!(
        r#"{{"version":1,"partitions":[{{"topic":"t","partition":0,"replicas":[{home},{away}]}}]}}"#
    );
    let planned = lab.run("reassign apply - --force --throttle 1MiB --dry-run", &plan);
    assert!(planned.contains("would move"), "{planned}");
    assert_eq!(lab.run("reassign status", ""), "nothing moves\n");
    lab.run("reassign apply - --force", &plan);
    for line in ["cancel --all", "throttle 1MiB", "auto on --throttle 1MiB"] {
        let planned = lab.run(&format!("reassign {line} --dry-run"), "");
        assert!(planned.contains("would "), "{planned}");
    }
    assert!(lab.json("reassign status")["throttle_bytes"].is_null());
    let status = lab.run("reassign status", "");
    assert!(status.contains("1 partitions move"), "{status}");
    assert!(status.contains("replication factor 1 to 2"), "{status}");
    // It takes writes meanwhile: what is not there yet does not count.
    lab.run("produce t", "a\n");
    let status = lab.json("cluster status");
    assert_eq!(status["under_min_isr_partitions"], 0);
    // The commands agree with the metrics that the partition has its replication factor.
    assert_eq!(status["under_replicated_partitions"], 0);
    let missing = status["missing"].to_string();
    assert!(missing.contains("an unfinished move: 1"), "{missing}");
    let listed = &lab.json("topic list")["topics"][0];
    assert_eq!(listed["under_replicated_partitions"], 0);
    let described = &lab.json("topic describe t")["topics"][0];
    assert_eq!(described["partitions"][0]["under_replicated"], false);
    lab.run("reassign cancel --all", "");
    assert_eq!(lab.run("reassign status", ""), "nothing moves\n");
    assert_eq!(lab.whole("t").unwrap(), [[home]]);
    assert_eq!(lab.run("consume t --from-beginning --exit", ""), "a\n");
}

#[test]
fn a_plan_with_one_bad_partition_changes_nothing() {
    let lab = Lab::start_three();
    lab.run(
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
        let done = lab.try_run("reassign apply - --throttle 1MiB", &plan);
        let text = done.stdout();
        assert!(done.code() != 0 && text.contains(reason), "{text}");
    }
    let foreign = json!({"cluster_id": "another", "partitions": [good]});
    assert_ne!(
        lab.try_run("reassign apply -", &foreign.to_string()).code(),
        0
    );
    assert_ne!(
        lab.try_run("topic alter t --replication-factor 1", "")
            .code(),
        0
    );
    assert_ne!(
        lab.try_run("topic alter t --replication-factor 9 --partitions 3", "")
            .code(),
        0
    );
    assert_eq!(lab.run("reassign status", ""), "nothing moves\n");
    assert_eq!(lab.whole("t").unwrap(), before);
}

#[test]
fn a_move_between_directories_is_shown_cancelled_and_carried_out() {
    let mut lab = Lab::three();
    let paths = [lab.data(1), lab.path("second")];
    lab.commands[0] = lab
        .command(1, &named(&lab.quorum))
        .arguments(["--data", paths[1].to_str().unwrap()]);
    lab.start_all();
    lab.run("topic create t -p 1 -r 3", "");
    let records = format!("{}\n", "x".repeat(999)).repeat(3000);
    lab.run("produce t", &records);
    let plan = |to: usize| {
        let target = json!({"topic": "t", "partition": 0, "replicas": [1, 2, 3], "log_dirs": [paths[to], "any", "any"]});
        json!({"partitions": [target]}).to_string()
    };
    lab.run("reassign apply - --wait", &plan(0));
    lab.run("reassign apply - --throttle 1KiB", &plan(1));
    let status = lab.run("reassign status", "");
    assert!(
        status.contains("1 replicas move to other directories"),
        "{status}"
    );
    assert!(lab.run("reassign cancel --all", "").contains("cancelled"));
    lab.run("reassign verify -", &plan(0));
    lab.run("reassign apply - --wait", &plan(1));
    assert!(paths[1].join("t-0").is_dir() && !paths[0].join("t-0").exists());
    assert_eq!(lab.run("consume t --from-beginning --exit", ""), records);
}

/// `--out` refused every existing file, so the command could not be repeated.
#[test]
fn a_plan_replaces_an_earlier_plan_but_no_other_file() {
    let lab = Lab::start();
    lab.run("topic create t", "");
    let plan = |flags: &str| lab.try_run(&format!("reassign plan --balance {flags}"), "");
    for _ in 0..2 {
        plan("--out plan --back back").succeeded();
    }
    plan("--out ./back --back back").assert_failed(&["the same file"]);
    lab.run("topic create other", "");
    plan("--out plan --back back").assert_failed(&["rollback plan"]);
    let rollback = std::fs::read(lab.path("back")).unwrap();
    plan("--out back").succeeded();
    assert_eq!(std::fs::read(lab.path("back.1")).unwrap(), rollback);
    lab.write("notes", "not a plan");
    plan("--out notes").assert_failed(&["not a reassignment plan"]);
}
