//! `ottla dev`: a cluster that comes and goes with one command.

use std::io::{BufRead as _, BufReader, Read as _};
use std::net::TcpStream;
use std::path::Path;
use std::process::Child;

use rustix::process::{Pid, Signal, test_kill_process};

use crate::lab::run::{Done, command, run_against, signal};
use crate::lab::until;

/// A cluster that runs, and what it printed.
struct Dev {
    process: Child,
    bootstrap: String,
}

impl Dev {
    fn start(temporary: &Path, arguments: &[&str]) -> Self {
        Self::start_with(temporary, arguments, &[])
    }

    fn start_with(temporary: &Path, arguments: &[&str], variables: &[(&str, &str)]) -> Self {
        let mut process = command(&["dev"])
            .args(arguments)
            .env("TMPDIR", temporary)
            .envs(variables.iter().copied())
            .spawn()
            .unwrap();
        let mut bootstrap = String::new();
        let output = process.stdout.as_mut().unwrap();
        BufReader::new(output).read_line(&mut bootstrap).unwrap();
        let bootstrap = bootstrap.trim_end().to_owned();
        Self { process, bootstrap }
    }

    fn run(&self, line: &str, input: &str) -> Done {
        run_against(&self.bootstrap, line, input)
    }

    /// Waits for the end; the exit code and the messages.
    fn end(mut self) -> (Option<i32>, String) {
        let mut messages = String::new();
        let stderr = self.process.stderr.as_mut().unwrap();
        stderr.read_to_string(&mut messages).unwrap();
        (self.process.wait().unwrap().code(), messages)
    }
}

fn is_empty(directory: &Path) -> bool {
    directory.read_dir().unwrap().next().is_none()
}

#[test]
fn one_node_comes_and_goes_without_a_trace() {
    let temporary = tempfile::tempdir().unwrap();
    let dev = Dev::start(temporary.path(), &["-c", "num.partitions=3"]);
    assert_eq!(dev.run("cluster health --wait --brokers 1", "").code(), 0);
    assert_eq!(dev.run("produce t", "line\n").code(), 0);
    assert_eq!(dev.run("consume t -o start -n 1", "").stdout(), "line\n");
    let topics = dev.run("topic list", "").stdout();
    assert_eq!(topics, "NAME  PARTITIONS  REPLICAS\nt     3           1\n");
    assert!(!is_empty(temporary.path()));
    signal(dev.process.id(), Signal::INT);
    let (code, messages) = dev.end();
    assert_eq!(code, Some(0), "{messages}");
    assert!(messages.contains("1 node serves"), "{messages}");
    assert!(is_empty(temporary.path()), "nothing stays");
}

#[test]
fn a_program_reads_one_line_of_json_and_closes_the_input_to_clean_up() {
    let temporary = tempfile::tempdir().unwrap();
    let mut dev = Dev::start(temporary.path(), &["--json", "--until-eof", "-n", "3"]);
    let ready: serde_json::Value = serde_json::from_str(&dev.bootstrap).unwrap();
    let bootstrap = ready["bootstrap"].as_str().unwrap();
    run_against(bootstrap, "topic create t --replication-factor 3", "").succeeded();
    assert!(
        Path::new(ready["directory"].as_str().unwrap())
            .join("node-3.log")
            .exists()
    );
    let third = ready["nodes"][2]["address"].as_str().unwrap();
    assert!(TcpStream::connect(third).is_ok());
    drop(dev.process.stdin.take());
    assert_eq!(dev.end().0, Some(0));
    assert!(is_empty(temporary.path()), "nothing stays");
    let pid = ready["nodes"][2]["pid"].as_i64().unwrap();
    assert!(test_kill_process(Pid::from_raw(pid.try_into().unwrap()).unwrap()).is_err());
}

#[test]
fn a_directory_that_was_named_keeps_its_data() {
    let directory = tempfile::tempdir().unwrap();
    let home = directory.path().to_str().unwrap();
    let dev = Dev::start(directory.path(), &["--dir", home]);
    assert_eq!(dev.run("produce t", "kept\n").code(), 0);
    signal(dev.process.id(), Signal::TERM);
    assert_eq!(dev.end().0, Some(0));
    let dev = Dev::start(directory.path(), &["--dir", home]);
    assert_eq!(dev.run("consume t -o start -n 1", "").stdout(), "kept\n");
    signal(dev.process.id(), Signal::TERM);
    assert_eq!(dev.end().0, Some(0));
}

#[test]
fn a_node_that_ends_unasked_ends_the_cluster() {
    let temporary = tempfile::tempdir().unwrap();
    let dev = Dev::start(temporary.path(), &["-c", "no.such.setting.of.kafka=1"]);
    assert_eq!(dev.bootstrap, "");
    let (code, messages) = dev.end();
    assert_eq!(code, Some(1), "{messages}");
    for words in ["node 1 exited unexpectedly", "no.such.setting.of.kafka"] {
        assert!(messages.contains(words), "{words} is not in: {messages}");
    }
    assert!(is_empty(temporary.path()), "nothing stays");
}

/// The process ids of the nodes.
fn nodes_of(dev: &Dev) -> Vec<u32> {
    let tasks = std::fs::read_dir(format!("/proc/{}/task", dev.process.id())).unwrap();
    let lists = tasks.map(|task| std::fs::read_to_string(task.unwrap().path().join("children")));
    let children: String = lists.flatten().collect();
    children
        .split_whitespace()
        .map(|it| it.parse().unwrap())
        .collect()
}

#[test]
fn a_person_can_kill_nodes_until_none_remains() {
    let temporary = tempfile::tempdir().unwrap();
    let dev = Dev::start(temporary.path(), &["-n", "3"]);
    dev.run("produce t", "before\n").succeeded();
    let nodes = nodes_of(&dev);
    signal(nodes[0], Signal::KILL);
    until("the node is noticed", || nodes_of(&dev).len() < 3);
    dev.run("produce t", "after\n").succeeded();
    assert_eq!(nodes_of(&dev), nodes[1..]);
    for node in &nodes[1..] {
        signal(*node, Signal::KILL);
    }
    let (code, messages) = dev.end();
    assert_eq!(code, Some(1), "{messages}");
    assert!(messages.contains("node 1 has stopped"), "{messages}");

    let for_a_program = Dev::start(temporary.path(), &["-n", "3", "--until-eof"]);
    signal(nodes_of(&for_a_program)[0], Signal::KILL);
    assert_eq!(for_a_program.end().0, Some(1));
}

#[test]
fn bootstrap_addresses_of_two_clusters_are_not_healthy() {
    let temporary = tempfile::tempdir().unwrap();
    let clusters = [(); 2].map(|()| Dev::start(temporary.path(), &["--until-eof"]));
    clusters[0].run("cluster health", "").succeeded();
    let both = format!("{},{}", clusters[0].bootstrap, clusters[1].bootstrap);
    let health = run_against(&both, "cluster health", "");
    assert_eq!(health.code(), 10);
    assert!(
        health.stdout().contains("belongs to cluster"),
        "{}",
        health.stdout()
    );
    for mut dev in clusters {
        drop(dev.process.stdin.take());
        assert!(dev.end().1.contains("standard input is closed"));
    }
}

#[test]
fn the_variables_of_an_application_do_not_stop_the_cluster() {
    let temporary = tempfile::tempdir().unwrap();
    let variables = [
        ("KAFKA_COMPRESSION_TYPE", "none"),
        ("KAFKA_ZOOKEEPER_CONNECT", "localhost:2181"),
        ("KAFKA_ADVERTISED_LISTENERS", "PLAINTEXT://127.0.0.1:1"),
        ("OTTLA_HOME", "/opt"),
        ("KAFKA_NUM_PARTITIONS", "4"),
    ];
    let dev = Dev::start_with(temporary.path(), &[], &variables);
    dev.run("produce t -p 3", "line\n").succeeded();
    signal(dev.process.id(), Signal::INT);
    let (_, messages) = dev.end();
    for words in [
        "KAFKA_COMPRESSION_TYPE",
        "export OTTLA_BOOTSTRAP=127.0.0.1:",
        "console is at http://127.0.0.1:",
    ] {
        assert!(messages.contains(words), "{messages}");
    }
}

#[test]
fn a_single_node_waits_for_the_disk_only_if_it_is_asked_to() {
    let temporary = tempfile::tempdir().unwrap();
    let asked = [("OTTLA_FLUSH_ON_ACK", "true")];
    for (variables, value) in [(&[][..], "false\n"), (&asked, "true\n")] {
        let dev = Dev::start_with(temporary.path(), &[], variables);
        dev.run("topic create t", "").succeeded();
        let found = dev.run("topic config get t flush.on.ack", "").succeeded();
        assert_eq!(found, value);
        signal(dev.process.id(), Signal::TERM);
        dev.end();
    }
}
