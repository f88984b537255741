//! Problems of disks. Most nodes run inside the test, on disks whose faults the test controls.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;

use ottla::config::{NodeConfig, Sources};
use ottla::node::{Disks, Node};
use ottla_sim_disk::SimDisk;

use crate::lab::problems::Health as _;
use crate::lab::records::{batch, produce};
use crate::lab::{Lab, in_own_process};

fn start(address: SocketAddr, data: &SimDisk, quorum: &SimDisk) -> Node {
    let flags = [
        ("listeners", &*format!("PLAINTEXT://{address}")),
        ("log.dirs", "/a,/b"),
        ("cordoned.log.dirs", "/a"),
        ("http.listener", "off"),
        ("flush.on.ack", "true"),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()));
    let sources = Sources {
        flags: flags.into(),
        ..Sources::default()
    };
    let disks = Disks {
        storage: Arc::new(data.mount()),
        raft: Arc::new(quorum.mount()),
    };
    Node::start(NodeConfig::load(&sources).unwrap(), &disks).unwrap()
}

#[test]
fn a_disk_that_fills_up_hangs_or_fails_is_reported_until_it_works_again() {
    in_own_process(|address| {
        let data = SimDisk::new();
        let quorum = SimDisk::new();
        let lab = Lab::alone_at(address);
        let node = start(address, &data, &quorum);
        lab.run("produce t", "first\n");
        let write = || {
            let mut client = lab.connect(1);
            std::thread::spawn(move || produce(&mut client, "t", -1, &batch(&["more"])));
        };

        data.limit_space(Some(500 << 20));
        lab.until_problem("disk-low", "directory:/b");
        data.limit_space(Some(0));
        write();
        let full = lab.until_problem("disk-full", "directory:/b");
        assert!(full.to_string().contains("another program"), "{full}");
        data.limit_space(None);
        lab.until_cured("disk-full");
        lab.until_cured("disk-low");

        let (release, released) = std::sync::mpsc::sync_channel::<()>(0);
        data.during_next_sync(move || {
            let _ = released.recv();
        });
        write();
        lab.until_problem("disk-stalled", "directory:/");
        drop(release);
        lab.until_cured("disk-stalled");
        lab.run("cluster health --wait", "");
        lab.run("produce t", "again\n");

        data.fail_next_syncs(1);
        write();
        lab.until_problem("disk-failed", "directory:/b");
        lab.until_problem("replica-offline", "partition:t-0");
        lab.until_problem("partition-leaderless", "partition:t-0");
        assert!(!lab.health().to_string().contains("disk-missing"));
        node.stop();
        data.kill();
        let node = start(address, &data, &quorum);
        lab.until_cured("disk-failed");
        lab.until_cured("replica-offline");
        node.stop();
    });
}

/// Health said only that a replica was offline, and did not say which directory had to return.
#[test]
fn a_missing_directory_is_named_until_it_returns_or_is_given_up() {
    let mut lab = Lab::alone();
    let without_second = lab.commands[0].clone();
    let second = lab.path("second");
    let cordon = format!("cordoned.log.dirs={}", lab.data(1).display());
    lab.add_flags(1, &["--data", second.to_str().unwrap(), "-c", &cordon]);
    let with_second = lab.commands[0].clone();
    lab.start_all();
    lab.run("produce t", "first\n");
    let properties = fs::read_to_string(second.join("meta.properties")).unwrap();
    let mut lines = properties.lines();
    let id = lines
        .find_map(|it| it.strip_prefix("directory.id="))
        .unwrap();
    let assert_is_named = |lab: &Lab| {
        lab.until_problem("disk-missing", &format!("directory:{id}"));
        let said = lab.try_run("cluster health", "").stdout();
        for words in [
            "unhealthy: ",
            "broker 1 lacks the data directory",
            &format!("directory.id={id}"),
            "t-0 waits for broker 1 (running, but without a data directory",
            "mount the missing disk or list it in --data again, and restart",
            "give up its records with `ottla partition elect`",
        ] {
            assert!(said.contains(words), "{said}");
        }
    };

    lab.commands[0] = without_second;
    lab.stop_and_restart(1);
    assert_is_named(&lab);
    lab.commands[0] = with_second;
    lab.stop_and_restart(1);
    lab.until_cured("disk-missing");
    lab.run("cluster health --wait", "");
    assert_eq!(lab.run("consume t --from-beginning --exit", ""), "first\n");

    // A disk that is not mounted leaves an empty directory.
    lab.stop(1);
    fs::rename(&second, lab.path("unmounted")).unwrap();
    fs::create_dir(&second).unwrap();
    lab.start_all();
    assert_is_named(&lab);
    lab.run("partition elect t --replica 1 --yes", "");
    lab.until_cured("disk-missing");
}

#[test]
fn a_quorum_log_without_space_is_reported() {
    in_own_process(|address| {
        let data = SimDisk::new();
        let quorum = SimDisk::new();
        let lab = Lab::alone_at(address);
        let node = start(address, &data, &quorum);
        quorum.refuse_writes(true);
        // On a busy machine, an attempt can time out before it reaches the node.
        let after_attempt = || {
            lab.try_run("topic create t --timeout 1s", "");
            lab.health()
        };
        after_attempt.until_problem("quorum-disk-full", "node:1");
        quorum.refuse_writes(false);
        lab.until_cured("quorum-disk-full");
        node.stop();
    });
}
