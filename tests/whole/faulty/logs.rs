//! A replica whose log is not what the cluster expects of it.

use std::fs;

use super::FREQUENT_RETENTION;
use crate::lab::problems::Health as _;
use crate::lab::{Lab, PATIENCE, copy_directory, until};
use crate::repair::{all_but, consumed, create, fill, until_in_sync};

/// R12. The follower stayed in sync, and its election deleted the records on the other replicas
/// too.
#[test]
fn a_follower_that_has_deleted_too_much_copies_the_records_again() {
    for (trimmed, start) in [(70, 0), (120, 5)] {
        let mut lab = Lab::three();
        lab.listen("PLAINTEXT", &[FREQUENT_RETENTION]);
        fill(&lab, &[1, 2]);
        lab.run(&format!("topic trim t --to-offset {start} --yes"), "");
        // All nodes return to this state, except for the log of node 2.
        for id in [2, 1, 3] {
            lab.stop(id);
            copy_directory(&lab.data(id), &lab.data(id + 10));
        }
        lab.start_all();
        until_in_sync(&lab, &[1, 2]);
        lab.run(&format!("topic trim t --to-offset {trimmed} --yes"), "");
        for id in [2, 1, 3] {
            lab.stop(id);
        }
        for name in ["t-0", "partition-journal", ".kafka_cleanshutdown"] {
            let from = lab.data(2).join(name);
            let to = lab.data(12).join(name);
            drop(fs::remove_dir_all(&to));
            fs::rename(from, to).unwrap();
        }
        for id in [1, 2, 3] {
            lab.wipe(id);
            copy_directory(&lab.data(id + 10), &lab.data(id));
        }
        lab.start_all();
        assert!(lab.node(2).says(&["so it copies them again"], PATIENCE));
        lab.run("cluster health --wait --brokers 3", "");
        lab.stop(1);
        assert_eq!(consumed(&lab), all_but(&(0..start).collect::<Vec<_>>()));
    }
}

/// A second restart made the replica `intact`, so it was elected and the whole logs were truncated.
#[test]
fn doubt_about_the_end_of_a_log_outlasts_restarts_until_the_replica_is_in_sync() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &[]);
    fill(&lab, &[1, 2]);
    lab.kill(2);
    until_in_sync(&lab, &[1]);
    lab.kill(1);
    let journal = lab.data(2).join("partition-journal");
    let mut bytes = fs::read(&journal).unwrap();
    bytes[40] ^= 1;
    fs::write(journal, bytes).unwrap();
    let is_in_doubt = |lab: &Lab| {
        lab.try_run("partition elect t -p 0", "")
            .stdout()
            .contains("in-doubt")
    };
    lab.spawn(2);
    lab.until_serves(2);
    until("the replica is in doubt", || is_in_doubt(&lab));
    lab.stop_and_restart(2);
    until("it still is", || is_in_doubt(&lab));
    lab.until_health(|health| {
        let text = health.to_string();
        text.contains("replica of t-0 is in doubt")
            && text.contains("elect --unclean`, which loses")
    });
    until("it is listed for repair", || {
        lab.try_run("log repair", "").stdout().contains("in-doubt")
    });
    lab.start_all();
    until_in_sync(&lab, &[1, 2]);
    until("the doubt has ended", || !is_in_doubt(&lab));
}

/// The records outlived the purge, and no command showed them.
#[test]
fn the_log_of_a_replica_that_was_moved_away_is_reported_and_goes_with_its_topic() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &["delete.topic.retention.free.percent=0"]);
    create(&lab, &[1, 3], &[]);
    lab.until_written(1);
    lab.stop(3);
    lab.run(
        "reassign apply - --force",
        r#"{"version":1,"partitions":[{"topic":"t","partition":0,"replicas":[1,2]}]}"#,
    );
    until_in_sync(&lab, &[1, 2]);
    lab.start_all();
    lab.run("topic delete t --yes", "");
    lab.until_problem("stray-logs", "directory:");
    lab.run("topic purge t --yes", "");
    lab.until_cured("stray-logs");
    until("the files are gone", || {
        fs::read_dir(lab.data(3))
            .unwrap()
            .all(|it| !it.unwrap().file_name().to_string_lossy().starts_with("t-0"))
    });
}
