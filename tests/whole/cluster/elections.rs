//! Elections that an operator requests, and those of replicas that are not known to be in sync.

use std::fs;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::elect_leaders::{ElectLeadersRequest, TopicPartitions};
use ottla::wire::messages::elect_replica::ElectReplicaRequest;
use rustix::process::Signal;

use crate::lab::run::signal;
use crate::lab::{IDS, Lab, assert_says, until};

const RECORDS: &str = "a\nb\nc\n";

impl Lab {
    /// Creates "t" with one partition and three records, and returns its replicas. The first one
    /// leads.
    fn fill(&self, replicas: usize) -> Vec<i32> {
        self.run(
            &format!("topic create t -p 1 -r {replicas} -c min.insync.replicas=1"),
            "",
        );
        self.run("produce t", RECORDS);
        self.shown(1, "t").unwrap().replicas
    }

    fn until_led_by(&self, leader: i32) {
        for id in self.running() {
            until(&format!("node {id} sees the leader {leader}"), || {
                self.shown(id, "t")
                    .is_some_and(|shown| shown.leader == leader)
            });
        }
    }

    fn records(&self) -> String {
        self.run("consume t --from-beginning --exit", "")
    }
}

/// The controller elected the last leader although its log was the shortest, and the other replicas
/// cut theirs to match.
#[test]
fn after_all_nodes_crashed_the_most_complete_log_leads() {
    let mut lab = Lab::start_three();
    let replicas = lab.fill(2);
    let last_leader = replicas[0];
    let follower = replicas[1];
    lab.take(follower).kill().unwrap();
    until("the follower is out of the ISR", || {
        lab.whole("t").is_none()
    });
    for id in lab.running() {
        lab.take(id).kill().unwrap();
    }
    // A power failure takes the records that were only in the page cache.
    let segment = lab.data(last_leader).join("t-0/00000000000000000000.log");
    fs::write(segment, "").unwrap();
    lab.start_all();
    until("both replicas are in sync", || lab.whole("t").is_some());
    assert_eq!(lab.records(), RECORDS);
}

/// Invariant C7. Without it, the offsets would wait for the third node, although their topic has a
/// leader.
#[test]
fn beside_a_durable_topic_two_of_three_crashed_nodes_serve_the_committed_offsets() {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &["offsets.topic.num.partitions=3"]);
    lab.run("topic create t -p 1 -r 3", "");
    lab.run("produce t", RECORDS);
    lab.run(
        "group reset-offsets g --topic t --to-offset 2 --execute",
        "",
    );
    lab.run("topic alter t --set flush.on.ack=true", "");
    for id in IDS {
        assert_says(
            lab.node(id),
            &["its earlier records are synced", "__consumer_offsets"],
        );
    }
    lab.run("cluster health --wait --brokers 3", "");
    for id in IDS {
        signal(lab.node(id).id(), Signal::STOP);
    }
    // The third node stays silent like a machine without power, so it is the last to leave the
    // ISRs.
    for id in [1, 2] {
        lab.kill(id);
    }
    lab.start_all();
    lab.kill(3);
    until("the group resumes at its offset", || {
        lab.try_run("consume t --group g --exit", "").stdout() == "c\n"
    });
}

#[test]
fn an_operator_elects_the_replica_that_answers_or_names_one() {
    let mut lab = Lab::start_three();
    let replicas = lab.fill(2);
    let first = replicas[0];
    let second = replicas[1];
    lab.stop(second);
    lab.take(first).kill().unwrap();
    lab.spawn(second);
    lab.until_serves(second);
    lab.until_led_by(-1);

    let elect = |lab: &Lab, through, replica_id| {
        let request = ElectReplicaRequest {
            topic: "t".into(),
            replica_id,
            timeout_ms: 30_000,
            ..ElectReplicaRequest::default()
        };
        let mut client = lab.connect(through);
        client.call(0, &request, |response| response.error_code)
    };
    for through in lab.running() {
        let refusal = ErrorCode::EligibleLeadersNotAvailable;
        assert_eq!(elect(&lab, through, first), refusal);
    }
    let unclean = ElectLeadersRequest {
        election_type: 1,
        topic_partitions: None,
        timeout_ms: 30_000,
    };
    let result = lab.connect(second).call(2, &unclean, |response| {
        response.replica_election_results[0].partition_result[0].error_code
    });
    assert_eq!(result, ErrorCode::None);
    lab.until_led_by(second);

    lab.start_all();
    until("both replicas are in sync", || lab.whole("t").is_some());
    assert_eq!(elect(&lab, second, first), ErrorCode::None);
    lab.until_led_by(first);
    assert_eq!(lab.records(), RECORDS);
}

/// A cluster in which the preferred replica of "t", which is also returned, is in sync but does not
/// lead.
fn led_by_another() -> (Lab, i32) {
    let mut lab = Lab::three();
    lab.listen("PLAINTEXT", &["auto.leader.rebalance.enable=false"]);
    let replicas = lab.fill(2);
    lab.stop_and_restart(replicas[0]);
    lab.until_led_by(replicas[1]);
    until("both replicas are in sync", || lab.whole("t").is_some());
    (lab, replicas[0])
}

/// The controller changed the partition twice in one epoch, and failed the request with an internal
/// error.
#[test]
fn a_request_may_name_a_topic_twice() {
    let (lab, preferred) = led_by_another();
    let named = TopicPartitions {
        topic: "t".into(),
        partitions: vec![0],
    };
    let request = ElectLeadersRequest {
        election_type: 0,
        topic_partitions: Some(vec![named.clone(), named]),
        timeout_ms: 30_000,
    };
    let code = lab.connect(1).call(2, &request, |it| it.error_code);
    assert_eq!(code, ErrorCode::None);
    lab.until_led_by(preferred);
}

#[test]
fn the_command_line_holds_preferred_and_unclean_elections() {
    let (mut lab, preferred) = led_by_another();
    let other = lab.shown(1, "t").unwrap().leader;
    let until_status = |lab: &Lab, flags: &str, status: &str| {
        until(&format!("{flags} says {status}"), || {
            let done = lab.try_run(&format!("partition elect t {flags}"), "");
            done.stdout().contains(status)
        });
    };
    until_status(&lab, "--preferred --dry-run", "would be elected");
    lab.until_led_by(other);
    until_status(&lab, "--preferred", "elected");
    lab.until_led_by(preferred);
    assert_eq!(lab.run("partition elect --preferred", ""), "");

    lab.run(&format!("broker drain {preferred}"), "");
    until_status(&lab, "--preferred --dry-run", "is drained");
    lab.run(&format!("broker recommission {preferred}"), "");
    until("the preferred broker can lead again", || {
        lab.try_run("partition elect t --preferred", "").code() == 0
    });
    lab.until_led_by(preferred);

    lab.stop(other);
    lab.kill(preferred);
    lab.spawn(other);
    lab.until_serves(other);
    lab.until_led_by(-1);
    assert_eq!(lab.try_run("partition elect --preferred", "").code(), 1);
    until_status(&lab, "--unclean --dry-run", "would be elected");
    lab.run(
        &format!("partition elect t --replica {other} --dry-run"),
        "",
    );
    assert_eq!(lab.try_run("partition elect --unclean", "").code(), 1);
    lab.until_led_by(-1);
    until_status(&lab, "--unclean --yes", "elected");
    lab.until_led_by(other);
    assert_eq!(lab.records(), RECORDS);
}
