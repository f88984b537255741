//! The fallbacks for the calls of Linux. `OTTLA_PORTABLE=1 cargo test --test whole` runs the other
//! tests with them too.

use std::fs;
use std::io::{BufRead as _, BufReader};

use ottla::telemetry::facts::temporary_data_warning;

use crate::lab::run::{command, run_against};
use crate::lab::{Lab, OTTLA, until};

#[test]
fn a_portable_node_sends_large_records_and_stops_when_its_parent_is_killed() {
    let home = tempfile::tempdir().unwrap();
    let mut dev = command(&["dev", "--until-eof", "--dir", home.path().to_str().unwrap()])
        .env("OTTLA_PORTABLE", "1")
        .spawn()
        .unwrap();
    let mut bootstrap = String::new();
    let mut output = BufReader::new(dev.stdout.take().unwrap());
    output.read_line(&mut bootstrap).unwrap();
    let log = fs::read_to_string(home.path().join("node-1.log")).unwrap();
    assert!(log.contains("uses portable system calls"), "{log}");

    // The fallback for sendfile needs several calls for this record.
    let numbers: Vec<_> = (0..100_000).map(|number| number.to_string()).collect();
    let record = numbers.join(" ") + "\n";
    let run = |line, input| run_against(bootstrap.trim(), line, input).succeeded();
    run("produce t", &record);
    let is_intact = run("consume t -o start -n 1", "") == record;
    assert!(is_intact);

    dev.kill().unwrap();
    dev.wait().unwrap();
    until("the node stops cleanly", || {
        home.path().join("node-1/.kafka_cleanshutdown").exists()
    });
}

/// The node woke its accept threads by shutting their sockets down, which only Linux allows. So it
/// never stopped.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_node_stops_although_a_listening_socket_cannot_be_shut_down() {
    let mut lab = Lab::alone();
    lab.commands[0] = lab
        .like_macos()
        .arguments([OTTLA, "node", "start", "--http", "off", "--data"])
        .arguments([lab.data(1)])
        .arguments(["--listen", &lab.address(1).to_string()]);
    lab.start_all();
    lab.run("topic create t", "");
    lab.stop(1);
    assert!(lab.data(1).join(".kafka_cleanshutdown").exists());
}

/// On macOS, a node started beside a Kafka in Docker, and took over its local clients.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "needs LD_PRELOAD")]
fn a_node_does_not_share_its_port_where_the_system_allows_that() {
    let lab = Lab::alone();
    let start = lab
        .like_macos()
        .arguments([
            "LAB_SHARES_PORTS=1",
            OTTLA,
            "node",
            "start",
            "--http",
            "off",
        ])
        .arguments(["--listen", &lab.address(1).to_string(), "--data"]);
    let first = start.clone().arguments([lab.data(1)]).start().unwrap();
    let second = start.arguments([lab.data(2)]);
    let error = second.start().map(drop).unwrap_err().to_string();
    assert!(error.contains("already in use"), "{error}");

    let _lingering = lab.connect(1);
    lab.run("topic list", "");
    first.kill().unwrap();
    second.start().unwrap();
}

/// A node resolves the links in its directory's path, so it never warned of /tmp on macOS.
#[test]
fn the_temporary_directories_of_macos_are_known() {
    let warning = |path: &str| temporary_data_warning(path.as_ref());
    assert!(warning("/private/tmp/data").unwrap().contains("below /tmp"));
    assert!(warning("/private/var/folders/zz/T/data").is_some());
    assert_eq!(warning("/private/var/lib/ottla"), None);
}

/// The Finder leaves this file in a directory that it has shown.
#[test]
fn a_directory_with_only_the_finders_file_is_empty_enough_for_a_restore() {
    let lab = Lab::with(&crate::tiering::SETTINGS);
    lab.run("produce t", "a\n");
    lab.run("backup now", "");
    fs::create_dir(lab.path("restored")).unwrap();
    lab.write("restored/.DS_Store", "view");
    lab.write("store/.DS_Store", "view");
    let store = lab.path("store");
    lab.run(
        &format!(
            "cluster restore --from file://{} --data restored",
            store.display()
        ),
        "",
    );
}
