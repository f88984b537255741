//! `cordoned.log.dirs` keeps new replicas off brokers and directories.

use ottla::testing::Cluster;
use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::alter_replica_log_dirs::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use serde_json::json;

use crate::lab::Lab;

#[test]
fn a_broker_is_cordoned_and_released_at_run_time() {
    let lab = Lab::embedded(&Cluster::builder().nodes(3));
    let refused = |line: &str, words: &str| lab.try_run(line, "").assert_failed(&[words]);
    refused(
        "broker config set cordoned.log.dirs=/typo --id 2",
        "/typo is not a data directory",
    );
    refused("broker config set cordoned.log.dirs=*", "cordoned.log.dirs");

    lab.run("broker config set cordoned.log.dirs=* --id 2", "");
    lab.run("topic create t -p 6 --replication-factor 2", "");
    let described = lab.json("broker describe 2");
    assert_eq!(described["replicas"], 0);
    assert_eq!(described["directories"][0]["cordoned"], true);
    let table = lab.try_run("topic create u", "").stdout();
    assert!(table.contains("log directories cordoned"), "{table}");
    refused("reassign plan --replication-factor 3", "cordoned");

    lab.run("broker config unset cordoned.log.dirs --id 2", "");
    lab.run("topic create u --replication-factor 3", "");
}

#[test]
fn a_cordon_from_the_start_holds_until_one_at_run_time_replaces_it() {
    let mut lab = Lab::alone();
    let first = lab.data(1);
    let second = lab.path("second");
    let path = second.to_str().unwrap();
    let flags = ["--data", path, "-c", &format!("cordoned.log.dirs={path}")];
    lab.commands[0] = lab.commands[0].clone().arguments(flags);
    lab.start_all();
    let fill = |lab: &Lab, topic: &str| {
        lab.run(&format!("produce {topic}"), "record\n");
        [&first, &second].map(|dir| dir.join(format!("{topic}-0")).exists())
    };
    assert_eq!([fill(&lab, "a"), fill(&lab, "b")], [[true, false]; 2]);

    let request = AlterReplicaLogDirsRequest {
        dirs: vec![AlterReplicaLogDir {
            path: path.into(),
            topics: vec![AlterReplicaLogDirTopic {
                name: "a".into(),
                partitions: vec![0],
            }],
        }],
    };
    let code = lab.connect(1).call(2, &request, |response| {
        response.results[0].partitions[0].error_code
    });
    assert_eq!(code, ErrorCode::InvalidReplicaAssignment);
    let target = json!({"topic": "a", "partition": 0, "replicas": [1], "log_dirs": [path]});
    lab.write("plan.json", json!({"partitions": [target]}).to_string());
    let done = lab.try_run("reassign apply plan.json --force", "");
    let said = done.stdout() + &done.stderr();
    assert!(done.code() != 0 && said.contains("is cordoned"), "{said}");

    lab.run(
        &format!(
            "broker config set cordoned.log.dirs={} --id 1",
            first.display()
        ),
        "",
    );
    lab.stop_and_restart(1);
    assert_eq!(
        ["c", "d", "e"].map(|topic| fill(&lab, topic)),
        [[false, true]; 3]
    );
    assert_eq!(fill(&lab, "a"), [true, false]);
}
