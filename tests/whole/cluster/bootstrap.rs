//! How a cluster begins, and what disks that were lost, swapped or grown do to it. Row by row, no
//! process ends unasked.

use std::time::Duration;
use std::{fs, thread};

use ottla::clock::mono;
use ottla::wire::error_code::ErrorCode;
use ottla_launch::NodeCommand;
use rustix::process::Signal;

use crate::lab::problems::Health as _;
use crate::lab::run::{run_against, signal};
use crate::lab::{IDS, Lab, OTTLA, PATIENCE, at, free_address, free_addresses, named, until};

/// Long enough for a node that would begin a second cluster to do so.
const TEMPTATION: Duration = Duration::from_secs(2);

impl Lab {
    fn spawn_all(&mut self) {
        for id in IDS {
            self.spawn(id);
        }
    }

    /// Whether the nodes wait, and go on waiting, and each has said that with these words.
    fn are_held_up(&self, ids: &[i32], words: &[&str]) -> bool {
        ids.iter().all(|id| self.node(*id).says(words, PATIENCE)) && self.go_on_waiting(ids)
    }

    /// Whether none of the nodes begins to serve within [`TEMPTATION`].
    fn go_on_waiting(&self, ids: &[i32]) -> bool {
        let serves = |id: i32, within| self.node(id).says(&["listening on "], within);
        // The time passes for all of them while the first one is watched.
        !serves(ids[0], TEMPTATION) && !ids.iter().any(|id| serves(*id, Duration::ZERO))
    }

    /// The cluster that a node's disk belongs to.
    fn cluster_of(&self, id: i32) -> Option<String> {
        let properties = fs::read_to_string(self.data(id).join("meta.properties")).unwrap();
        let cluster = |line: &str| Some(line.strip_prefix("cluster.id=")?.to_owned());
        properties.lines().find_map(cluster)
    }

    /// All nodes are live in one cluster that does its work.
    fn assert_is_one_cluster(&mut self, topic: &str) {
        self.until_ready();
        self.until_live(&IDS);
        let clusters = IDS.map(|id| self.cluster_of(id).expect("the disk has a cluster"));
        assert_eq!([&clusters[1], &clusters[2]], [&clusters[0]; 2]);
        assert_eq!(self.create(3, topic), ErrorCode::None);
        self.until_known(topic);
    }

    /// The leader, whichever node that is, has changed the membership.
    fn until_leader_says(&self, words: &str) {
        let says = |id| self.node(id).says(&[words], Duration::ZERO);
        until(words, || IDS.into_iter().any(says));
    }

    /// Every node that runs knows the topic.
    fn until_known(&self, topic: &str) {
        for id in self.running() {
            until(&format!("node {id} knows {topic}"), || {
                self.shown(id, topic).is_some()
            });
        }
    }
}

#[test]
fn nodes_that_start_ten_seconds_apart_become_one_cluster() {
    let mut lab = Lab::three();
    // Each check that follows a wait takes the rest of the ten seconds.
    let wait = Duration::from_secs(10).saturating_sub(TEMPTATION);
    lab.spawn(1);
    thread::park_timeout(wait);
    assert!(lab.are_held_up(&[1], &["waiting for node 2, node 3"]));
    lab.spawn(2);
    thread::park_timeout(wait);
    assert!(lab.are_held_up(&[1, 2], &["waiting for node 3"]));
    lab.spawn(3);
    lab.assert_is_one_cluster("t");
}

#[test]
fn a_node_with_other_peers_holds_up_the_beginning_and_says_so() {
    let mut lab = Lab::three();
    let right = lab.commands[2].clone();
    // It thinks that node 1 is somewhere else.
    let mut addresses = lab.quorum.clone();
    addresses[0] = free_address();
    lab.commands[2] = lab.command(3, &named(&addresses));
    lab.spawn_all();
    assert!(lab.are_held_up(&[1, 2], &["node 3 was started with other --peers"]));
    assert!(lab.are_held_up(&[3], &["waiting for node 1"]));
    lab.stop(3);
    lab.commands[2] = right;
    lab.spawn(3);
    lab.assert_is_one_cluster("t");
}

#[test]
fn a_peer_that_is_not_to_be_found_is_named() {
    let mut lab = Lab::three();
    let peers = named(&lab.quorum).replace(",3@127.0.0.1:", ",3@node-3.invalid:");
    lab.commands[0] = lab.command(1, &peers);
    lab.spawn(1);
    assert!(lab.are_held_up(&[1], &["waiting for node-3.invalid to resolve"]));
}

/// As a file of Kafka 4 has it. Each of three nodes began a cluster of its own, and all were
/// healthy.
#[test]
fn nodes_that_are_named_without_ids_become_one_cluster() {
    let mut lab = Lab::three();
    let quorum: Vec<String> = lab.quorum.iter().map(ToString::to_string).collect();
    lab.commands = IDS
        .map(|id| {
            let own = &quorum[at(id)];
            NodeCommand::new(OTTLA)
                .arguments(["node", "start", "--id", &id.to_string(), "--data"])
                .arguments([lab.data(id)])
                .arguments(["-c", "controller.listener.names=CONTROLLER", "-c"])
                .arguments([format!(
                    "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://{own}"
                )])
                .arguments(["-c"])
                .arguments([format!(
                    "controller.quorum.bootstrap.servers={}",
                    quorum.join(",")
                )])
        })
        .into();
    for id in [2, 1] {
        lab.spawn(id);
    }
    let missing = format!("waiting for {}: ", quorum[2]);
    assert!(lab.are_held_up(&[1, 2], &[&missing]));
    lab.spawn(3);
    lab.assert_is_one_cluster("t");
    // Who comes again finds the others without all of them, and a new disk is let in.
    for id in IDS {
        lab.stop(id);
    }
    for id in [1, 2] {
        lab.spawn(id);
    }
    lab.until_ready();
    lab.wipe(3);
    lab.spawn(3);
    lab.assert_is_one_cluster("u");
}

/// Without `--peers` it is a cluster of its own, which the others join once it is told of them.
#[test]
fn a_node_without_peers_is_alone_until_it_is_told_of_the_others() {
    let mut lab = Lab::three();
    let right = lab.commands[2].clone();
    lab.commands[2] = NodeCommand::node(OTTLA, &lab.data(3)).arguments(["--id", "3"]);
    lab.spawn_all();
    assert!(lab.are_held_up(&[1, 2], &["waiting for node 3"]));
    lab.until_serves(3);
    let alone = lab.cluster_of(3);
    lab.stop(3);
    lab.commands[2] = right;
    lab.spawn(3);
    lab.assert_is_one_cluster("t");
    assert_eq!(lab.cluster_of(1), alone);
}

#[test]
fn a_replacement_that_once_started_alone_serves_no_client() {
    let mut lab = Lab::start_three();
    lab.kill(3);
    lab.wipe(3);
    let address = free_address();
    let alone = NodeCommand::new(OTTLA)
        .arguments([
            "node",
            "start",
            "--id",
            "3",
            "--http",
            "off",
            "--listen",
            &address.to_string(),
            "--data",
        ])
        .arguments([lab.data(3)]);
    let mistaken = alone.clone().start().unwrap();
    run_against(&address.to_string(), "topic create orders", "").succeeded();
    mistaken.kill().unwrap();
    let own_cluster = lab.cluster_of(3);
    let [first, second, own] = [0, 1, 2].map(|index| lab.quorum[index].to_string());
    for (peers, are_others_late) in [
        (format!("voters={}", named(&lab.quorum)), true),
        (format!("bootstrap.servers={first},{second},{own}"), false),
    ] {
        let listed = alone.clone().arguments([
            "-c",
            &format!("controller.quorum.{peers}"),
            "--quorum-listen",
            &own,
        ]);
        if are_others_late {
            lab.kill(1);
            lab.kill(2);
        }
        let mut stray = listed.spawn().unwrap();
        if are_others_late {
            stray.wait_until_ready().unwrap();
            lab.spawn(1);
            lab.spawn(2);
            lab.until_ready();
        }
        let words = [
            "this node serves no clients",
            "with the topic orders",
            "If this node has the real records",
        ];
        assert!(stray.says(&words, PATIENCE));
        assert!(std::net::TcpStream::connect(address).is_err());
        lab.until_problem("peer-foreign", "address:");
        if !are_others_late {
            let newcomer = NodeCommand::node(OTTLA, &lab.data(4));
            let newcomer = newcomer.arguments([
                "--id",
                "4",
                "--roles",
                "broker",
                "--join",
                &format!("{own},{first}"),
            ]);
            newcomer.start().unwrap().stop().unwrap();
            assert_eq!(lab.cluster_of(4), lab.cluster_of(1));
        }
        stray.stop().unwrap();
    }
    assert_eq!(lab.cluster_of(3), own_cluster);
    lab.wipe(3);
    lab.spawn(3);
    lab.assert_is_one_cluster("t");
    lab.until_cured("peer-foreign");
}

#[test]
fn a_listener_that_some_brokers_lack_is_reported() {
    let mut lab = Lab::three();
    let listeners = format!(
        "listeners=PLAINTEXT://{},OUTSIDE://{}",
        free_address(),
        free_address()
    );
    lab.commands[0] = NodeCommand::new(OTTLA)
        .arguments([
            "node",
            "start",
            "--id",
            "1",
            "--http",
            "off",
            "--peers",
            &named(&lab.quorum),
            "-c",
            &listeners,
        ])
        .arguments([
            "-c",
            "listener.security.protocol.map=OUTSIDE:PLAINTEXT",
            "--data",
        ])
        .arguments([lab.data(1)]);
    lab.start_all();
    lab.until_problem("listeners-differ", "broker:3");
    lab.stop(1);
    lab.until_cured("listeners-differ");
}

/// A step of a node's beginning, by what it leaves behind.
type Step = (&'static str, fn(&Lab, i32) -> bool);

const STEPS: [Step; 7] = [
    ("a directory", |lab, id| lab.data(id).join(".lock").exists()),
    ("an identity", |lab, id| {
        lab.data(id).join("meta.properties").exists()
    }),
    ("a journal", |lab, id| {
        lab.data(id).join("partition-journal").exists()
    }),
    ("a cluster", |lab, id| {
        let file = fs::read_to_string(lab.data(id).join("meta.properties"));
        file.is_ok_and(|text| text.contains("cluster.id"))
    }),
    ("a quorum log", |lab, id| first_segment(lab, id).is_some()),
    ("a membership", |lab, id| {
        let address = b"127.0.0.1:";
        first_segment(lab, id).is_some_and(|log| {
            let mut windows = log.windows(address.len());
            windows.any(|window| window == address)
        })
    }),
    ("a service", |lab, id| {
        lab.node(id).says(&["listening on "], Duration::ZERO)
    }),
];

/// The beginning of a node's quorum log.
fn first_segment(lab: &Lab, id: i32) -> Option<Vec<u8>> {
    let log = lab.data(id).join("raft/log/00000000000000000001.log");
    let mut bytes = fs::read(log).ok()?;
    bytes.truncate(64 << 10);
    Some(bytes)
}

/// Kills `victims` as soon as the first of them has taken a step, each step of a beginning once.
fn killed_at_each_step(victims: &[i32]) {
    for (step, is_taken) in STEPS {
        let mut lab = Lab::three();
        lab.spawn_all();
        let deadline = mono().saturating_add(PATIENCE);
        while !is_taken(&lab, victims[0]) {
            assert!(mono() < deadline, "node {} never has {step}", victims[0]);
            thread::park_timeout(Duration::from_micros(500));
        }
        for id in victims {
            lab.take(*id).kill().unwrap();
        }
        for id in victims {
            lab.spawn(*id);
        }
        lab.assert_is_one_cluster("t");
    }
}

#[test]
fn the_node_that_begins_is_killed_at_each_step() {
    killed_at_each_step(&[1]);
}

#[test]
fn a_node_that_follows_is_killed_at_each_step() {
    killed_at_each_step(&[2]);
}

#[test]
fn all_nodes_are_killed_at_each_step() {
    killed_at_each_step(&[1, 2, 3]);
}

/// Node 2 may have what was committed, so node 1 and an empty node 3 are not enough for anything.
#[test]
fn a_voter_is_wiped_while_another_is_cut_off() {
    let mut lab = Lab::three();
    for id in IDS {
        let command = lab.command(id, &named(&lab.quorum));
        lab.commands[at(id)] =
            command.log_filter("info,openraft=off,ottla_raft=debug,ottla::quorum=debug");
        lab.spawn(id);
    }
    lab.assert_is_one_cluster("kept");
    signal(lab.node(2).id(), Signal::STOP);
    lab.take(3).kill().unwrap();
    lab.wipe(3);
    lab.spawn(3);
    lab.take(1).kill().unwrap();
    lab.spawn(1);
    // Node 1 looks for votes. It finds the new disk where the old one was, and asks it for none.
    let other = [
        "was not found where it was looked for",
        "is node 3 with directory",
    ];
    assert!(lab.node(1).says(&other, PATIENCE));
    assert!(lab.go_on_waiting(&[1, 3]));
    assert!(lab.node(1).says(
        &[
            "the quorum has no leader",
            "node 2 does not answer; node 3 runs with another data directory"
        ],
        PATIENCE
    ));
    assert!(!lab.node(3).says(&["leads the quorum"], Duration::ZERO));
    let voted = ["was asked for a vote", "is_granted=true"];
    assert!(!lab.node(3).says(&voted, Duration::ZERO));
    signal(lab.node(2).id(), Signal::CONT);
    lab.until_ready();
    lab.until_live(&IDS);
    lab.until_known("kept");
    // That such a line exists: the vote that made the leader of now.
    let has_voted = |id| lab.node(id).says(&voted, Duration::ZERO);
    assert!(has_voted(1) || has_voted(2));
    // The new disk gets a vote of its own in time, and with it the cluster does without node 2.
    lab.until_leader_says("node 3 has caught up and becomes a voter");
    lab.take(2).kill().unwrap();
    lab.until_live(&[1, 3]);
    assert_eq!(lab.create(3, "after"), ErrorCode::None);
}

/// What was committed may lie on the third disk alone: there is no second cluster, and what to do
/// is said.
#[test]
fn two_of_three_disks_are_wiped_while_the_third_node_is_down() {
    let mut lab = Lab::start_three();
    lab.assert_is_one_cluster("kept");
    let cluster = lab.cluster_of(3);
    for id in IDS {
        lab.take(id).kill().unwrap();
    }
    let saved = tempfile::tempdir().unwrap();
    fs::rename(lab.data(1), saved.path().join("1")).unwrap();
    lab.wipe(2);
    for id in [1, 2] {
        lab.spawn(id);
    }
    let words = [
        "waiting for node 3",
        "this node's disk is new, start a node that still has its data",
    ];
    assert!(lab.are_held_up(&[1, 2], &words));
    for id in [1, 2] {
        assert_eq!(lab.cluster_of(id), None);
    }
    // The third one's vote alone is not enough either, and it says whose is missing.
    lab.spawn(3);
    let words = [
        "the quorum has no leader",
        "node 1 runs with another data directory, or an emptied one; node 2 runs with another",
    ];
    assert!(lab.are_held_up(&[3], &words));
    assert!(lab.are_held_up(&[1, 2], &["this node's disk is new to the quorum"]));
    for id in [1, 2] {
        assert_eq!(lab.cluster_of(id), cluster);
    }
    // What it asks for is what helps.
    lab.stop(1);
    lab.wipe(1);
    fs::rename(saved.path().join("1"), lab.data(1)).unwrap();
    lab.spawn(1);
    lab.until_ready();
    lab.until_live(&IDS);
    lab.until_known("kept");
}

#[test]
fn the_directory_of_another_node_is_refused() {
    let mut lab = Lab::start_three();
    lab.assert_is_one_cluster("kept");
    for id in [1, 2] {
        lab.take(id).kill().unwrap();
    }
    let of_one = lab.data(1);
    let of_two = lab.data(2);
    let aside = lab.path("aside");
    fs::rename(&of_one, &aside).unwrap();
    fs::rename(&of_two, &of_one).unwrap();
    let refused = lab.commands[0].start().unwrap_err().to_string();
    for word in ["node 2", "--id", of_one.to_str().unwrap()] {
        assert!(refused.contains(word), "no {word:?} in: {refused}");
    }
    fs::rename(&of_one, &of_two).unwrap();
    fs::rename(&aside, &of_one).unwrap();
    for id in [1, 2] {
        lab.spawn(id);
    }
    lab.until_ready();
    lab.until_live(&IDS);
    lab.until_known("kept");
}

#[test]
fn a_node_alone_with_data_grows_to_three_voters() {
    let mut lab = Lab::three();
    let together = lab.commands[0].clone();
    lab.commands[0] = NodeCommand::node(OTTLA, &lab.data(1));
    lab.spawn(1);
    lab.until_ready();
    lab.run("topic create old", "");
    lab.run("produce old", "one\ntwo\n");
    let cluster = lab.cluster_of(1);
    lab.stop(1);
    lab.commands[0] = together;
    lab.start_all();
    lab.assert_is_one_cluster("new");
    assert_eq!(lab.cluster_of(3), cluster);
    let read = "consume old --from-beginning --exit -f %v\\n";
    assert_eq!(lab.run(read, ""), "one\ntwo\n");
    for id in [2, 3] {
        lab.until_leader_says(&format!("node {id} has caught up and becomes a voter"));
    }
    // So the two new ones can do without the first.
    lab.take(1).kill().unwrap();
    lab.until_live(&[2, 3]);
    assert_eq!(lab.create(2, "after"), ErrorCode::None);
    lab.start_all();
    lab.until_live(&IDS);
    assert_eq!(lab.run(read, ""), "one\ntwo\n");
}

/// Every machine got another address: `--peers` says where they are.
#[test]
fn a_cluster_that_has_moved_finds_itself() {
    let mut lab = Lab::start_three();
    lab.assert_is_one_cluster("kept");
    for id in IDS {
        lab.take(id).kill().unwrap();
    }
    let moved = named(&free_addresses());
    for id in IDS {
        lab.commands[at(id)] = lab.command(id, &moved);
    }
    lab.start_all();
    lab.until_live(&IDS);
    lab.until_known("kept");
    // Not only who was started so knows it: the membership does.
    lab.until_leader_says("node 3 is at");
}
