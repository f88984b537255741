//! Invariant N1: a leader whose disk hangs gives way without a loss, and sends its clients on.
#![cfg(target_os = "linux")]

use std::process::Child;
use std::thread::park_timeout;
use std::time::Duration;

use ottla::wire::error_code::ErrorCode;
use ottla::wire::messages::fetch::{FetchPartition, FetchRequest, FetchTopic};
use ottla::wire::messages::metadata::MetadataRequest;
use ottla_launch::NodeProcess;
use rustix::process::Signal;
use serde_json::Value;

use crate::lab::client::Client;
use crate::lab::problems::{Health as _, report};
use crate::lab::records::{PRODUCE_VERSION, batch, produce_request};
use crate::lab::run::{against, run_against, signal};
use crate::lab::{IDS, Lab, assert_says, until, until_answer};
use crate::repair::{create, shown, until_in_sync};
use crate::share::member::Member;

/// The node that leads the partition, and whose disk hangs.
const LEADER: i32 = 3;

/// With this setting of the topic, a sync of the partition hangs too. Without it, only the quorum's
/// log does.
const SYNCED_OFTEN: &[(&str, &str)] = &[("flush.ms", "100")];

/// A single controller would make all writes wait for the disk.
const WITHOUT_FLUSH_ON_ACK: &[&str] = &["-c", "flush.on.ack=false"];

fn start(mut lab: Lab, controller: i32, replicas: &[i32], settings: &[(&str, &str)]) -> Lab {
    lab.start_all();
    lab.let_control(controller);
    create(&lab, replicas, settings);
    lab.until_written(LEADER);
    lab
}

fn machines() -> Lab {
    let mut lab = Lab::three().with_machines();
    lab.configure("PLAINTEXT", &["offsets.topic.num.partitions=1"]);
    lab
}

/// Makes the syncs of these nodes hang, and starts a change of the metadata, which needs one.
fn hang(lab: &Lab, ids: &[i32]) -> Child {
    for id in ids {
        lab.set_machine(*id, "hangs", 1);
    }
    let first = lab.address(1).to_string();
    let change = "topic alter t --set retention.ms=-1";
    against(&first, change).spawn().unwrap()
}

/// Ends the hang, and returns the records once all `replicas` are in sync again.
fn recover(lab: &Lab, mut change: Child, replicas: &[i32]) -> Vec<String> {
    for id in IDS {
        lab.set_machine(id, "hangs", 0);
    }
    change.wait().unwrap();
    for id in IDS {
        until("the node has caught up", || {
            gives_metadata(&mut lab.connect(id))
        });
    }
    until("the leader accepts a write", || {
        lab.try_write(until_in_sync(lab, replicas)) == ErrorCode::None
    });
    // The leader may change once more, which the command follows.
    let records = lab.run("consume t --from-beginning --exit", "");
    records.lines().map(str::to_owned).collect()
}

/// Writes with `acks=1`. Returns the error and the leader that the answer names.
fn write(client: &mut Client, value: &str, timeout_ms: i32) -> (ErrorCode, i32) {
    let records = batch(&[value]);
    let mut request = produce_request("t", 1, &records);
    request.timeout_ms = timeout_ms;
    client.call(PRODUCE_VERSION, &request, |response| {
        let partition = &response.responses[0].partition_responses[0];
        (partition.error_code, partition.current_leader.leader_id)
    })
}

fn fetch(client: &mut Client) -> ErrorCode {
    let topic = FetchTopic {
        topic: "t".into(),
        partitions: vec![FetchPartition::default()],
        ..FetchTopic::default()
    };
    let request = FetchRequest {
        topics: vec![topic],
        ..FetchRequest::default()
    };
    client.call(12, &request, |it| it.responses[0].partitions[0].error_code)
}

fn gives_metadata(client: &mut Client) -> bool {
    let request = MetadataRequest::default();
    client.try_call(12, &request, |_| ()).is_some()
}

fn assert_gives_way(lab: &Lab) {
    let mut client = lab.connect(LEADER);
    let change = hang(lab, &[LEADER]);
    let mut acknowledged = Vec::new();
    until("the leader refuses a write", || {
        let value = format!("number {}", acknowledged.len());
        let (code, hint) = write(&mut client, &value, 30_000);
        if code == ErrorCode::None {
            acknowledged.push(value);
            return false;
        }
        assert_eq!(code, ErrorCode::NotLeaderOrFollower);
        assert_ne!(hint, LEADER);
        true
    });
    until("the leader refuses a fetch", || {
        fetch(&mut client) == ErrorCode::NotLeaderOrFollower
    });
    assert!(!gives_metadata(&mut client), "it names itself");
    // The command knows only the former leader.
    let former = lab.address(LEADER).to_string();
    run_against(
        &former,
        "produce t --no-idempotence --timeout 15s",
        "last\n",
    )
    .succeeded();
    let read = run_against(&former, "consume t --offset 0 -n 1 --timeout 15s", "");
    assert_eq!(read.succeeded(), "value\n");

    let records = recover(lab, change, &IDS);
    acknowledged.retain(|value| !records.contains(value));
    assert!(acknowledged.is_empty(), "lost: {acknowledged:?}");
}

#[test]
fn a_leader_whose_disk_hangs_sends_its_clients_on() {
    assert_gives_way(&start(machines(), 1, &[LEADER, 1, 2], SYNCED_OFTEN));
}

#[test]
fn a_leader_whose_metadata_hang_sends_its_clients_on() {
    assert_gives_way(&start(machines(), 1, &[LEADER, 1, 2], &[]));
}

#[test]
fn a_leader_whose_disk_hangs_sends_the_members_of_a_share_group_on() {
    let lab = start(machines(), 1, &[LEADER, 1, 2], SYNCED_OFTEN);
    let mut member = Member::join(&lab, LEADER, "worker");
    until("the member fetches", || !member.fetch_error().is_error());
    let change = hang(&lab, &[LEADER]);
    until("the leader refuses a fetch", || {
        member.fetch_error() == ErrorCode::NotLeaderOrFollower
    });
    // Only the first refusal comes from the end of the share partition.
    assert_eq!(member.fetch_error(), ErrorCode::NotLeaderOrFollower);
    recover(&lab, change, &IDS);
}

#[test]
fn a_leader_that_is_also_the_controller_sends_its_clients_on() {
    assert_gives_way(&start(machines(), LEADER, &[LEADER, 1, 2], SYNCED_OFTEN));
}

#[test]
fn a_leader_with_a_second_directory_sends_its_clients_on() {
    let mut lab = machines();
    let second = lab.path("second");
    lab.add_flags(LEADER, &["--data", second.to_str().unwrap()]);
    // The partition then lies beside the metadata, in the directory that hangs.
    let cordon = format!("cordoned.log.dirs={}", second.display());
    lab.add_flags(LEADER, &["--config", &cordon]);
    assert_gives_way(&start(lab, 1, &[LEADER, 1, 2], SYNCED_OFTEN));
}

/// With its follower frozen and its disk hanging, no majority can replace the leader.
#[test]
fn a_leader_whose_disk_hangs_acknowledges_nothing_that_its_follower_lacks() {
    let lab = start(machines(), 1, &[LEADER, 2], SYNCED_OFTEN);
    let mut client = lab.connect(LEADER);
    let change = hang(&lab, &[LEADER]);
    signal(lab.node(2).id(), Signal::STOP);
    until("a write waits for the follower", || {
        write(&mut client, "value", 200).0 == ErrorCode::RequestTimedOut
    });
    signal(lab.node(2).id(), Signal::CONT);
    recover(&lab, change, &[2, LEADER]);
}

/// Repeats `step` for two seconds, from the moment at which the leader has noticed the hang.
fn while_it_hangs(lab: &Lab, mut step: impl FnMut()) {
    assert_says(lab.node(LEADER), &["asks to be fenced"]);
    for _ in 0..20 {
        step();
        park_timeout(Duration::from_millis(100));
    }
}

#[test]
fn a_partition_that_nobody_else_can_lead_stays_readable() {
    let lab = start(machines(), 1, &[LEADER], SYNCED_OFTEN);
    let mut client = lab.connect(LEADER);
    let change = hang(&lab, &[LEADER]);
    assert_eq!(write(&mut client, "value", 30_000).0, ErrorCode::None);
    while_it_hangs(&lab, || assert_eq!(fetch(&mut client), ErrorCode::None));
    assert_eq!(recover(&lab, change, &[LEADER]).len(), 3);
}

#[test]
fn a_leader_goes_on_serving_while_all_disks_hang() {
    let lab = start(machines(), 1, &[LEADER, 1, 2], SYNCED_OFTEN);
    let mut client = lab.connect(LEADER);
    let change = hang(&lab, &IDS);
    assert_eq!(write(&mut client, "value", 30_000).0, ErrorCode::None);
    while_it_hangs(&lab, || {
        assert_eq!(write(&mut client, "value", 30_000).0, ErrorCode::None);
        assert_eq!(fetch(&mut client), ErrorCode::None);
    });
    assert!(recover(&lab, change, &IDS).len() > 22);
}

/// The controller fences all brokers, and none of them can learn that it should lead.
#[test]
fn a_leader_stays_readable_while_only_the_controllers_disk_works() {
    let mut lab = machines();
    let _controller = lab.start_separate_controller(WITHOUT_FLUSH_ON_ACK);
    lab.start_all();
    create(&lab, &[LEADER, 1, 2], SYNCED_OFTEN);
    lab.until_written(LEADER);
    let mut client = lab.connect(LEADER);
    let change = hang(&lab, &IDS);
    assert_eq!(write(&mut client, "value", 30_000).0, ErrorCode::None);
    while_it_hangs(&lab, || assert_eq!(fetch(&mut client), ErrorCode::None));
    assert!(recover(&lab, change, &IDS).len() > 2);
}

/// Waits until health says that the partition waits for its leader, which hangs. Nothing may then
/// call that broker down, or advise starting it.
fn assert_hang_is_named(lab: &Lab) {
    let first = lab.address(1).to_string();
    let health = || report(&run_against(&first, "cluster health --json", ""));
    let wait = "the election for t-0 waits for broker 3 (running, but it hangs)";
    let health = health.until_health(|it| it["missing"].to_string().contains(wait));
    let missing = health["missing"].to_string();
    assert!(missing.contains("do not restart it"), "{missing}");
    assert!(
        missing.contains("\"down or fenced: broker 2\""),
        "{missing}"
    );
    for problem in health["problems"].as_array().unwrap() {
        let is_down = problem["code"] == "broker-down";
        let names_leader = problem["affects"].to_string().contains("broker:3");
        assert!(!(is_down && names_leader), "{problem}");
        let cure = problem["cure"].as_str().unwrap();
        let starts = ["and restart the broker", "start or repair broker 3"];
        assert!(!starts.iter().any(|it| cure.contains(it)), "{problem}");
    }
    let listed = run_against(&first, "partition elect t --json", "");
    assert!(listed.stderr().contains(wait), "{}", listed.stderr());
    let listed: Value = serde_json::from_str(&listed.stdout()).unwrap();
    assert_ne!(listed["partitions"][0]["replicas"][0]["state"], "down");
}

/// Invariant N4. Regression: the follower returned from the ELR while the leader's disk hung, and
/// was elected without the records that the leader had acknowledged alone. Health called the leader
/// down and advised starting it, which loses those records too.
#[test]
fn a_leader_that_is_alone_in_its_isr_is_not_replaced_for_a_hang() {
    let mut lab = machines();
    let _controller = lab.start_separate_controller(WITHOUT_FLUSH_ON_ACK);
    lab.start_all();
    let settings = [SYNCED_OFTEN, &[("min.insync.replicas", "2")]].concat();
    create(&lab, &[LEADER, 2], &settings);
    lab.until_written(LEADER);
    lab.stop(2);
    until_in_sync(&lab, &[LEADER]);
    let mut client = lab.connect(LEADER);
    let change = hang(&lab, &[LEADER]);
    assert_eq!(write(&mut client, "alone", 30_000).0, ErrorCode::None);
    let leader = || shown(&lab, 1).map(|it| it.leader);
    until("the leader is fenced", || leader() == Some(-1));
    let first = lab.address(1).to_string();
    let health = || report(&run_against(&first, "cluster health --json", ""));
    health.until_problem("broker-stalled", "broker:3");
    assert_hang_is_named(&lab);
    // The leader's own metadata still show it as the leader.
    let own = lab.address(LEADER).to_string();
    until("the leader's address gives the same advice", || {
        let said = run_against(&own, "cluster health", "").stdout();
        said.contains("wait for broker 3 (running, but it hangs)")
    });
    lab.spawn(2);
    lab.until_serves(2);
    while_it_hangs(&lab, || assert_eq!(shown(&lab, 1).unwrap().leader, -1));
    assert!(recover(&lab, change, &[2, LEADER]).contains(&"alone".to_owned()));
    lab.until_cured("broker-stalled");
}

/// The broker stays unfenced, and health advised restarting it because its replica was offline.
#[test]
fn health_names_the_hang_of_a_last_leaders_second_directory() {
    let mut lab = machines();
    let _controller = lab.start_separate_controller(WITHOUT_FLUSH_ON_ACK);
    // The metadata lie in the directory that works, and the partition in the one that hangs.
    let second = lab.path("second");
    let metadata = format!("metadata.log.dir={}", second.display());
    let cordon = format!("cordoned.log.dirs={}", second.display());
    lab.add_flags(LEADER, &["--data", second.to_str().unwrap()]);
    lab.add_flags(LEADER, &["--config", &metadata, "--config", &cordon]);
    lab.start_all();
    let settings = [SYNCED_OFTEN, &[("min.insync.replicas", "2")]].concat();
    create(&lab, &[LEADER, 2], &settings);
    lab.until_written(LEADER);
    lab.stop(2);
    until_in_sync(&lab, &[LEADER]);
    lab.set_machine(LEADER, "hangs", 1);
    let written = write(&mut lab.connect(LEADER), "alone", 30_000);
    assert_eq!(written.0, ErrorCode::None);
    assert_hang_is_named(&lab);
    lab.until_problem("replica-offline", "partition:t-0");
    lab.set_machine(LEADER, "hangs", 0);
    until_in_sync(&lab, &[LEADER]);
}

/// The quorum's leader, as broker 1 knows it.
fn active_controller(lab: &Lab) -> Option<i32> {
    let status = run_against(&lab.address(1).to_string(), "quorum status", "").stdout();
    status.lines().find_map(|line| {
        let mut words = line.split_whitespace();
        let id = words.next()?.parse().ok()?;
        (words.next() == Some("leader")).then_some(id)
    })
}

/// Invariant N4. Regression: the leader could not store the result of the quorum's election, so it
/// kept calling the old controller. Its session expired at the new one, which elected the follower.
///
/// `remove` returns the old controller if its process still exists.
fn assert_wait_survives(remove: fn(NodeProcess) -> Option<NodeProcess>) {
    const CONTROLLERS: [i32; 3] = [7, 8, 9];
    let mut lab = machines();
    let short_session = [
        "--config",
        "broker.session.timeout.ms=4000",
        "--config",
        "broker.heartbeat.interval.ms=500",
    ];
    let mut controllers = Vec::from(lab.start_separate_controllers(CONTROLLERS, &short_session));
    lab.start_all();
    create(&lab, &[LEADER, 2], &[("min.insync.replicas", "2")]);
    lab.until_written(LEADER);
    lab.stop(2);
    until_in_sync(&lab, &[LEADER]);
    let mut client = lab.connect(LEADER);
    assert_eq!(write(&mut client, "alone", 30_000).0, ErrorCode::None);
    let change = hang(&lab, &[LEADER]);
    let leader = |lab: &Lab| shown(lab, 1).unwrap().leader;
    until("the leader is fenced", || leader(&lab) == -1);
    lab.spawn(2);
    lab.until_serves(2);

    let old = until_answer(|| active_controller(&lab), Option::is_some);
    let position = CONTROLLERS.iter().position(|id| Some(*id) == old);
    let _frozen = remove(controllers.remove(position.unwrap()));
    until_answer(
        || active_controller(&lab),
        |new| new.is_some() && *new != old,
    );
    // This is longer than the session that the new controller grants at its start.
    for _ in 0..55 {
        assert_eq!(leader(&lab), -1);
        park_timeout(Duration::from_millis(100));
    }
    assert!(recover(&lab, change, &[2, LEADER]).contains(&"alone".to_owned()));
}

#[test]
fn the_wait_for_a_hung_leader_survives_a_stop_of_the_controller() {
    assert_wait_survives(|controller| {
        assert!(controller.stop().unwrap().success());
        None
    });
}

#[test]
fn the_wait_for_a_hung_leader_survives_a_kill_of_the_controller() {
    assert_wait_survives(|controller| {
        controller.kill().unwrap();
        None
    });
}

#[test]
fn the_wait_for_a_hung_leader_survives_a_frozen_controller() {
    assert_wait_survives(|controller| {
        signal(controller.id(), Signal::STOP);
        Some(controller)
    });
}
